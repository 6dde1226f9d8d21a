//! Implicitly casts a string that is combined with a number, date or boolean, as in `$1 + 1` and `$2 > 10` on the fields of a
//! CSV file.
//!
//! In arithmetic, a string becomes a DOUBLE. In an ordering comparison with a number, it becomes a number. A string that is not
//! a number causes an error that quotes it. An equality comparison between a table column and a number compares strings, so
//! `'abc' = 5` is false there. Fields of CSV and TSV files are strings whatever they represent, so they are marked to
//! distinguish them from table columns.
//!
//! Takes the operands of an operator and returns them with the string wrapped in a cast.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use datafusion::common::ExprSchema;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, Operator, ScalarUDF, lit};
use stevedore_compute::functions::{CAST, NUMBER, is_variant, type_of};
use stevedore_types::sql_type::SqlType;

/// Marks the columns that hold fields of text files.
const OF_TEXT_FILE: &str = "stevedore.of_text_file";

/// Marks a column of a CSV or TSV file, whose strings may represent numbers or dates.
pub fn of_text_file(column: Field) -> Field {
    if *column.data_type() != DataType::Utf8 {
        return column;
    }
    column.with_metadata([(OF_TEXT_FILE.to_owned(), String::new())].into())
}

/// How an operator uses its operands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Use {
    Compute,
    Order,
    Equate,
    /// AND, OR.
    Decide,
}

impl Use {
    fn of(op: Operator) -> Option<Self> {
        Some(match op {
            Operator::Plus | Operator::Minus | Operator::Multiply | Operator::Divide | Operator::Modulo => {
                Self::Compute
            }
            Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => Self::Order,
            Operator::Eq | Operator::NotEq | Operator::IsDistinctFrom | Operator::IsNotDistinctFrom => {
                Self::Equate
            }
            Operator::And | Operator::Or => Self::Decide,
            _ => return None,
        })
    }
}

#[derive(Debug)]
pub(crate) struct TextCoercion {
    cast: Arc<ScalarUDF>,
    number: Arc<ScalarUDF>,
}

impl TextCoercion {
    /// Looks up the functions that it needs among the session's.
    pub(crate) fn new(functions: &[Arc<ScalarUDF>]) -> Option<Self> {
        let find = |name: &str| functions.iter().find(|function| function.name() == name).cloned();
        Some(Self { cast: find(CAST)?, number: find(NUMBER)? })
    }

    fn as_type(&self, expr: Expr, ty: &SqlType) -> Expr {
        let arguments = vec![expr, lit(ty.to_string())];
        Expr::ScalarFunction(ScalarFunction::new_udf(Arc::clone(&self.cast), arguments))
    }

    /// Converts a string expression to a number.
    pub(crate) fn as_number(&self, expr: Expr) -> Expr {
        Expr::ScalarFunction(ScalarFunction::new_udf(Arc::clone(&self.number), vec![expr]))
    }

    /// Returns both operands after coercion, and whether either changed.
    pub(crate) fn sides(
        &self,
        op: Operator,
        left: Expr,
        right: Expr,
        schema: &dyn ExprSchema,
    ) -> (Expr, Expr, bool) {
        let Some(used) = Use::of(op) else { return (left, right, false) };
        let (of_left, of_right) = (TextType::of(&left, schema), TextType::of(&right, schema));
        let (Some(of_left), Some(of_right)) = (of_left, of_right) else { return (left, right, false) };
        let to_left = self.target(used, op, &left, &of_left, &of_right);
        let to_right = self.target(used, op, &right, &of_right, &of_left);
        let changed = to_left.is_some() || to_right.is_some();
        (self.read(left, to_left), self.read(right, to_right), changed)
    }

    fn read(&self, expr: Expr, target: Option<CoercedType>) -> Expr {
        match target {
            None => expr,
            Some(CoercedType::Number) => self.as_number(expr),
            Some(CoercedType::Type(ty)) => self.as_type(expr, &ty),
        }
    }

    /// The type to cast one operand to, given the other.
    fn target(
        &self,
        used: Use,
        op: Operator,
        expr: &Expr,
        ty: &TextType,
        other: &TextType,
    ) -> Option<CoercedType> {
        let TextType::Text { of_file } = *ty else { return None };
        match (used, other) {
            (Use::Compute, TextType::Text { .. } | TextType::Number(_)) => Some(CoercedType::Number),
            (Use::Compute, TextType::Date) if op == Operator::Minus => Some(CoercedType::Type(SqlType::Date)),
            (Use::Compute, TextType::Timestamp | TextType::Interval) => {
                Some(CoercedType::Type(SqlType::Timestamp))
            }
            (Use::Order, TextType::Number(number)) => Some(CoercedType::Type(compared_as(number))),
            (Use::Equate, TextType::Number(number)) if of_file || is_number(expr) => {
                Some(CoercedType::Type(compared_as(number)))
            }
            (Use::Order | Use::Equate, TextType::Date) if of_file => Some(CoercedType::Type(SqlType::Date)),
            (Use::Order | Use::Equate, TextType::Timestamp) if of_file => {
                Some(CoercedType::Type(SqlType::Timestamp))
            }
            (Use::Order | Use::Equate | Use::Decide, TextType::Boolean) => {
                Some(CoercedType::Type(SqlType::Boolean))
            }
            _ => None,
        }
    }

    /// Coerces a string that is tested against numbers with BETWEEN or IN.
    pub(crate) fn coerce_against_numbers(
        &self,
        op: Operator,
        expr: Expr,
        others: &[Expr],
        schema: &dyn ExprSchema,
    ) -> Expr {
        let Some(used) = Use::of(op) else { return expr };
        let Some(ty) = TextType::of(&expr, schema) else { return expr };
        let of_others: Option<Vec<TextType>> =
            others.iter().map(|other| TextType::of(other, schema)).collect();
        let of_others = of_others.unwrap_or_default();
        let Some(first) = of_others.first() else { return expr };
        // If any other operand is a string, it stays a string.
        if of_others.iter().any(|other| matches!(other, TextType::Text { .. })) {
            return expr;
        }
        let target = self.target(used, op, &expr, &ty, first);
        self.read(expr, target)
    }
}

enum CoercedType {
    Number,
    Type(SqlType),
}

/// The classification of a type for string coercion.
enum TextType {
    Text {
        /// Whether it comes from a file whose fields are all strings.
        of_file: bool,
    },
    Number(DataType),
    Date,
    Timestamp,
    Interval,
    Boolean,
    Other,
}

impl TextType {
    /// Returns `None` if the type is not known yet.
    fn of(expr: &Expr, schema: &dyn ExprSchema) -> Option<Self> {
        Some(match type_of(expr, schema).ok()? {
            _ if is_variant(expr, schema) => Self::Other,
            DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => {
                Self::Text { of_file: is_field(expr, schema) }
            }
            ty if ty.is_numeric() => Self::Number(ty),
            DataType::Date32 | DataType::Date64 => Self::Date,
            DataType::Timestamp(..) => Self::Timestamp,
            DataType::Interval(_) | DataType::Duration(_) => Self::Interval,
            DataType::Boolean => Self::Boolean,
            _ => Self::Other,
        })
    }
}

/// The chosen type rounds neither large integers (as DOUBLE does) nor fractions (as BIGINT does).
fn compared_as(number: &DataType) -> SqlType {
    if number.is_floating() { SqlType::Float64 } else { SqlType::Decimal(38, 10) }
}

/// Whether the expression is a field of a text file, or is computed from one.
fn is_field(expr: &Expr, schema: &dyn ExprSchema) -> bool {
    let is_marked = |expr: &Expr| match expr {
        Expr::Column(column) => {
            schema.metadata(column).is_ok_and(|metadata| metadata.contains_key(OF_TEXT_FILE))
        }
        _ => false,
    };
    expr.exists(|expr| Ok(is_marked(expr))).unwrap_or(false)
}

/// Whether this is a string literal that contains a number.
fn is_number(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(text, _) => {
            let text = text.try_as_str().flatten().unwrap_or_default();
            text.trim().parse::<f64>().is_ok_and(f64::is_finite)
        }
        _ => false,
    }
}
