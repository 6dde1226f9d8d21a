//! The strings to which a condition confines columns, so that objects can be looked up instead of listed.

use std::collections::{BTreeMap, BTreeSet};

use sqlparser::ast::{BinaryOperator, Expr, Value};

use super::conditions::terms;

/// The possible values of some columns. It holds only for VARCHAR columns: `1 = '01'` is true.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ColumnValues(BTreeMap<String, BTreeSet<String>>);

impl ColumnValues {
    /// `column IN (values)`.
    pub fn one_of(column: &str, values: impl IntoIterator<Item = String>) -> Self {
        Self(BTreeMap::from([(column.to_owned(), values.into_iter().collect())]))
    }

    /// `None` if the column may have any value.
    pub fn get(&self, column: &str) -> Option<&BTreeSet<String>> {
        self.0.get(column)
    }

    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        for (column, mut values) in other.0 {
            if let Some(own) = self.0.get(&column) {
                values.retain(|value| own.contains(value));
            }
            self.0.insert(column, values);
        }
        self
    }

    pub(super) fn or(mut self, mut other: Self) -> Self {
        self.0.retain(|column, _| other.0.contains_key(column));
        for (column, values) in &mut self.0 {
            values.extend(other.0.remove(column).unwrap_or_default());
        }
        self
    }

    /// The condition has unqualified columns, and no outer parentheses.
    pub(super) fn from_condition(condition: &Expr, parameters: &[Option<String>]) -> Self {
        let of_term = |term: &Expr| Self::from_condition(term, parameters);
        let of_list = |column: &Expr, list: &[Expr]| {
            let Expr::Identifier(name) = column else { return None };
            let values: Option<Vec<String>> =
                list.iter().map(|value| string_value(value, parameters)).collect();
            Some(Self::one_of(&name.value, values?))
        };
        let found = match condition {
            Expr::BinaryOp { op: op @ BinaryOperator::And, .. } => {
                terms(condition, op).into_iter().map(of_term).reduce(Self::and)
            }
            Expr::BinaryOp { op: op @ BinaryOperator::Or, .. } => {
                terms(condition, op).into_iter().map(of_term).reduce(Self::or)
            }
            Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => {
                of_list(left, std::slice::from_ref(&**right))
                    .or_else(|| of_list(right, std::slice::from_ref(&**left)))
            }
            Expr::InList { expr, list, negated: false } => of_list(expr, list),
            _ => None,
        };
        found.unwrap_or_default()
    }
}

fn string_value(expr: &Expr, parameters: &[Option<String>]) -> Option<String> {
    let Expr::Value(value) = expr else { return None };
    match &value.value {
        Value::SingleQuotedString(text) => Some(text.clone()),
        Value::Placeholder(name) => {
            let number: usize = name.strip_prefix('$')?.parse().ok()?;
            parameters.get(number.checked_sub(1)?)?.clone()
        }
        _ => None,
    }
}
