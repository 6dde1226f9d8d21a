//! Traces the values of an expression to the fields that they derive from.

use std::collections::BTreeSet;

use arrow::datatypes::{DataType, Field};
use datafusion::common::{Column, DFSchema, DFSchemaRef, ScalarValue};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan, Operator, TryCast};
use stevedore_compute::functions::cast::{Edit, FieldFormat, PLAIN_NUMBER, target_of};
use stevedore_compute::functions::{VARIANT_GET, argument_cast};
use stevedore_decode::cast::natural_type;
use stevedore_types::sql_type::SqlType;

use super::{CellType, edits};

/// Where the values of a column or an expression come from.
#[derive(Debug, Clone)]
pub enum Origin {
    Field(FieldFormat),
    /// A column of numbers or times in a workbook or a delimited file, which a query receives as strings.
    Cell(FieldFormat, CellType),
    /// The literals whose value can depend on the notation.
    Literals(BTreeSet<String>),
    /// A table, a path or a computation.
    Other,
}

impl Origin {
    pub(super) fn format(self) -> Option<FieldFormat> {
        match self {
            Self::Field(format) | Self::Cell(format, _) => Some(format),
            Self::Literals(_) | Self::Other => None,
        }
    }

    fn of_literal(value: &ScalarValue) -> Self {
        let text = (!value.is_null()).then(|| match value {
            ScalarValue::Float64(Some(number)) => format!("{number:?}"),
            _ => value.cast_to(&DataType::Utf8).as_ref().unwrap_or(value).to_string(),
        });
        Self::Literals(
            text.into_iter().filter(|text| !text.is_empty() && text.parse::<i8>().is_err()).collect(),
        )
    }

    pub(super) fn after(self, edit: Edit) -> Self {
        match self {
            Self::Cell(format, ty) if edit == Edit::Select => Self::Cell(format.after(edit), ty),
            Self::Field(format) | Self::Cell(format, _) => Self::Field(format.after(edit)),
            Self::Literals(_) if matches!(edit, Edit::Cut | Edit::Normalize | Edit::Unknown) => Self::Other,
            other => other,
        }
    }

    /// The origin of a value that can be any of these.
    pub(super) fn any(origins: impl Iterator<Item = Self>) -> Self {
        use Origin::{Cell, Field, Literals, Other};
        origins.fold(Literals(BTreeSet::new()), |a, b| match (a, b) {
            (Literals(mut a), Literals(b)) => {
                a.extend(b);
                Literals(a)
            }
            (Cell(a, ty), Cell(b, other)) if let Some(ty) = ty.or(other) => Cell(a.or(b), ty),
            (Cell(a, ty), Literals(b)) | (Literals(b), Cell(a, ty)) => Cell(a.or_literals(b), ty),
            (Field(a), Literals(b)) | (Literals(b), Field(a)) => Field(a.or_literals(b)),
            (Field(a) | Cell(a, _), Field(b) | Cell(b, _)) => Field(a.or(b)),
            (Field(a) | Cell(a, _), Other) | (Other, Field(a) | Cell(a, _)) => Field(a.or_sql()),
            (Other | Literals(_), Other | Literals(_)) => Other,
        })
    }
}

/// What the expressions of a plan node can refer to.
pub(super) struct Scope {
    schema: DFSchema,
    pub(super) inputs: Vec<(DFSchemaRef, Vec<Origin>)>,
}

impl Scope {
    pub(super) fn new(plan: &LogicalPlan) -> Self {
        Self { schema: merge_schema(&plan.inputs()), inputs: Vec::new() }
    }

    pub(super) fn column(&self, column: &Column) -> Origin {
        let found = self
            .inputs
            .iter()
            .find_map(|(schema, origins)| origins.get(schema.maybe_index_of_column(column)?));
        found.cloned().unwrap_or(Origin::Other)
    }

    pub(super) fn type_of(&self, expr: &Expr) -> Option<SqlType> {
        natural_type(&expr.to_field(&self.schema).ok()?.1).ok()
    }

    pub(super) fn origin(&self, expr: &Expr) -> Origin {
        match expr {
            Expr::Column(column) => self.column(column),
            Expr::Literal(value, _) => Origin::of_literal(value),
            Expr::Alias(alias) => self.origin(&alias.expr),
            Expr::Case(case) => {
                let results = case.when_then_expr.iter().map(|(_, result)| result).chain(&case.else_expr);
                Origin::any(results.map(|result| self.origin(result))).after(Edit::Select)
            }
            Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => {
                match sql_type(field.data_type()) {
                    Some(SqlType::String) => self.origin(expr),
                    Some(to) => self.of_cast(expr, &to),
                    None => Origin::Other,
                }
            }
            Expr::BinaryExpr(binary) if binary.op == Operator::StringConcat => {
                self.of_call("concat", &edits::concatenated(expr))
            }
            Expr::ScalarFunction(call) => match target_of(call).filter(|_| call.name() != PLAIN_NUMBER) {
                Some(to) => self.of_cast(&call.args[0], &to),
                None if self.parses_json(call) => {
                    let edit = edits::of_first_argument(call.name()).unwrap_or(Edit::Unknown);
                    self.origin(&call.args[0]).after(Edit::ToJson).after(edit)
                }
                None => self.of_call(call.name(), &Vec::from_iter(&call.args)),
            },
            Expr::AggregateFunction(call) => {
                self.of_call(call.func.name(), &Vec::from_iter(&call.params.args))
            }
            Expr::WindowFunction(call) => self.of_call(call.fun.name(), &Vec::from_iter(&call.params.args)),
            _ => Origin::Other,
        }
    }

    /// Whether a call reads a string as JSON without a cast, as a path does.
    fn parses_json(&self, call: &ScalarFunction) -> bool {
        (call.name() == VARIANT_GET || matches!(argument_cast(&call.func, 0), Some((SqlType::Variant, _))))
            && self.type_of(&call.args[0]) == Some(SqlType::String)
    }

    fn of_cast(&self, value: &Expr, to: &SqlType) -> Origin {
        let edit = match to {
            SqlType::String => Edit::ToString,
            SqlType::Date
            | SqlType::Timestamp
            | SqlType::TimestampTz
            | SqlType::Boolean
            | SqlType::Binary => return Origin::Other,
            _ if !has_text(to) => Edit::ToNumber,
            _ if self.type_of(value) == Some(SqlType::String) => Edit::ToJson,
            _ => Edit::Select,
        };
        self.origin(value).after(edit)
    }

    fn of_call(&self, name: &str, arguments: &[&Expr]) -> Origin {
        let Some((edit, values)) = edits::of_function(name, arguments) else { return Origin::Other };
        Origin::any(values.into_iter().map(|value| self.origin(value))).after(edit)
    }
}

pub(super) fn sql_type(data_type: &DataType) -> Option<SqlType> {
    natural_type(&Field::new("", data_type.clone(), true)).ok()
}

/// Whether values of the type contain text that is not parsed yet.
pub(super) fn has_text(ty: &SqlType) -> bool {
    match ty {
        SqlType::String | SqlType::Variant => true,
        SqlType::Array(value) | SqlType::Map(_, value) => has_text(value),
        SqlType::Tuple(fields) => fields.iter().any(|(_, ty)| has_text(ty)),
        _ => false,
    }
}
