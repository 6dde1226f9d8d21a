//! What text means beside a number, a date or a boolean: it is read as one, as in `$1 + 1` and `$2 > 10` over the
//! fields of a CSV file.
//!
//! Text that is computed with is a DOUBLE, text that is put in order with a number is a number; one that is none is an
//! error that names it. Where a column of a table is only held to be equal to a number, texts are compared, as always:
//! there `'abc' = 5` is false. The fields of CSV and TSV files, which are text whatever they mean, are marked as such.
//! Comes in: the sides of an operator. Goes out: the same, the text under a cast.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use datafusion::common::ExprSchema;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, Operator, ScalarUDF, lit};
use stevedore_types::sql_type::SqlType;

use crate::query::functions::{CAST, NUMBER, is_variant, type_of};

/// Marks the columns that hold fields of text files.
const OF_TEXT_FILE: &str = "stevedore.of_text_file";

/// The column of a CSV or TSV file: its text may mean a number or a date.
pub(crate) fn of_text_file(column: Field) -> Field {
    if *column.data_type() != DataType::Utf8 {
        return column;
    }
    column.with_metadata([(OF_TEXT_FILE.to_owned(), String::new())].into())
}

/// What an operator does with its sides.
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

/// See the module.
#[derive(Debug)]
pub(crate) struct TextCoercion {
    cast: Arc<ScalarUDF>,
    number: Arc<ScalarUDF>,
}

impl TextCoercion {
    /// Takes its functions from those of the session.
    pub(crate) fn new(functions: &[Arc<ScalarUDF>]) -> Option<Self> {
        let find = |name: &str| functions.iter().find(|function| function.name() == name).cloned();
        Some(Self { cast: find(CAST)?, number: find(NUMBER)? })
    }

    fn as_type(&self, expr: Expr, ty: &SqlType) -> Expr {
        let arguments = vec![expr, lit(ty.to_string())];
        Expr::ScalarFunction(ScalarFunction::new_udf(Arc::clone(&self.cast), arguments))
    }

    /// The number that a text is.
    pub(crate) fn as_number(&self, expr: Expr) -> Expr {
        Expr::ScalarFunction(ScalarFunction::new_udf(Arc::clone(&self.number), vec![expr]))
    }

    /// Both sides of an operator, and whether one of them has changed.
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

    /// What a side is read as beside the other.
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

    /// A text that is to lie between two numbers, or to be one of some.
    pub(crate) fn among(&self, op: Operator, expr: Expr, others: &[Expr], schema: &dyn ExprSchema) -> Expr {
        let Some(used) = Use::of(op) else { return expr };
        let Some(ty) = TextType::of(&expr, schema) else { return expr };
        let of_others: Option<Vec<TextType>> =
            others.iter().map(|other| TextType::of(other, schema)).collect();
        let of_others = of_others.unwrap_or_default();
        let Some(first) = of_others.first() else { return expr };
        // Beside other texts it stays one.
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

/// A type, as far as text beside it cares.
enum TextType {
    Text {
        /// Whether it comes from a file whose fields all are text.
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
    /// `None`: not known yet.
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

/// Neither rounds large integers (as DOUBLE does) nor fractions (as BIGINT does).
fn compared_as(number: &DataType) -> SqlType {
    if number.is_floating() { SqlType::Float64 } else { SqlType::Decimal(38, 10) }
}

/// Whether the value is that of such a field, or made of it.
fn is_field(expr: &Expr, schema: &dyn ExprSchema) -> bool {
    let is_marked = |expr: &Expr| match expr {
        Expr::Column(column) => {
            schema.metadata(column).is_ok_and(|metadata| metadata.contains_key(OF_TEXT_FILE))
        }
        _ => false,
    };
    expr.exists(|expr| Ok(is_marked(expr))).unwrap_or(false)
}

/// Whether this is the literal of a number in quotes.
fn is_number(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(text, _) => {
            let text = text.try_as_str().flatten().unwrap_or_default();
            text.trim().parse::<f64>().is_ok_and(f64::is_finite)
        }
        _ => false,
    }
}
