//! Rewrites joins with USING and NATURAL into joins with ON.
//!
//! DataFusion keeps the key of whichever table sorts first by name, even where it is NULL. Here the two keys become one column at
//! the position of the left one. Its value is the left key, the right key in a right join, and either in a full join.

use std::collections::HashSet;

use datafusion::common::JoinType;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Join, JoinConstraint, JoinOperator, ObjectName, TableFactor, TableWithJoins, Value,
};
use stevedore_compute::error::ambiguous_column;
use stevedore_types::schema::SOURCE_COLUMNS;
use stevedore_types::{Error, Result, quote};

use super::last_part;
use super::scope::{Column, Role, Visibility, find_columns};
use crate::planning::relational::syntax;

pub(super) fn merges_keys(from: &mut TableWithJoins) -> bool {
    let is_inside = |factor: &mut TableFactor| match factor {
        TableFactor::NestedJoin { table_with_joins, .. } => merges_keys(table_with_joins),
        _ => false,
    };
    is_inside(&mut from.relation)
        || from.joins.iter_mut().any(|join| {
            matches!(constraint_of(join), Some((_, JoinConstraint::Using(_) | JoinConstraint::Natural)))
                || is_inside(&mut join.relation)
        })
}

pub(super) fn constraint_of(join: &mut Join) -> Option<(JoinType, &mut JoinConstraint)> {
    use JoinOperator as J;
    Some(match &mut join.join_operator {
        J::Join(on) | J::Inner(on) => (JoinType::Inner, on),
        J::Left(on) | J::LeftOuter(on) => (JoinType::Left, on),
        J::Right(on) | J::RightOuter(on) => (JoinType::Right, on),
        J::FullOuter(on) => (JoinType::Full, on),
        J::Semi(on) | J::LeftSemi(on) => (JoinType::LeftSemi, on),
        J::Anti(on) | J::LeftAnti(on) => (JoinType::LeftAnti, on),
        J::RightSemi(on) => (JoinType::RightSemi, on),
        J::RightAnti(on) => (JoinType::RightAnti, on),
        _ => return None,
    })
}

/// Replaces USING or NATURAL with ON. For a full join, returns a further join that computes the keys as the table `merged`.
pub(super) fn merge_keys(
    kind: JoinType,
    constraint: &mut JoinConstraint,
    left: &mut [Column],
    right: &mut [Column],
    merged: &str,
) -> Result<Option<Join>> {
    let mut names = match constraint {
        JoinConstraint::Using(names) => names.iter().map(key_name).collect::<Result<_>>()?,
        JoinConstraint::Natural => common_names(left, right)?,
        JoinConstraint::On(_) | JoinConstraint::None => return Ok(None),
    };
    let mut seen = HashSet::new();
    names.retain(|name| seen.insert(name.clone()));
    let (mut conditions, mut items) = (Vec::new(), Vec::new());
    for name in &names {
        let (left, right) = (key(left, name, "left")?, key(right, name, "right")?);
        conditions.push(binary(left.value(), BinaryOperator::Eq, right.value()));
        let source = match kind {
            JoinType::Inner | JoinType::Left => left.source(),
            JoinType::Right => right.source(),
            JoinType::Full => {
                let [left, right, name] = [left.source(), right.source(), name].map(quote::name);
                items.push(format!("coalesce({left}.{name}, {right}.{name}) AS {name}"));
                merged
            }
            _ => continue,
        };
        left.role = Role::Key(source.to_owned());
        right.role = Role::Merged;
    }
    *constraint = JoinConstraint::On(all_of(&conditions));
    (!items.is_empty()).then(|| lateral(&items, merged)).transpose()
}

fn key_name(name: &ObjectName) -> Result<String> {
    last_part(name)
        .filter(|_| name.0.len() == 1)
        .ok_or_else(|| Error::invalid(format!("USING takes column names without a table, not {name}")))
}

fn common_names(left: &[Column], right: &[Column]) -> Result<Vec<String>> {
    let on_the_right: HashSet<_> = right.iter().map(|column| (&column.name, column.visibility)).collect();
    let common = left.iter().filter(|column| on_the_right.contains(&(&column.name, column.visibility)));
    let names = common.filter_map(|Column { name, visibility, .. }| match visibility {
        Visibility::Visible => Some(Ok(name.clone())),
        Visibility::Hidden => None,
        Visibility::Unnamed => {
            Some(Err(Error::not_supported(format!("NATURAL JOIN on {name}, which has no name of its own"))
                .hint("name it with AS")))
        }
    });
    names.collect()
}

fn key<'a>(columns: &'a mut [Column], name: &str, side: &str) -> Result<&'a mut Column> {
    match find_columns(columns, None, name)[..] {
        [index] => {
            if SOURCE_COLUMNS.contains(&name) {
                columns[index].visibility = Visibility::Visible;
            }
            Ok(&mut columns[index])
        }
        [_, _, ..] => Err(ambiguous_column(name)),
        [] => {
            Err(Error::invalid(format!("column '{name}' of USING is missing on the {side} side of the join"))
                .about(name))
        }
    }
}

fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}

/// A balanced tree, because a natural join can have thousands of keys.
fn all_of(conditions: &[Expr]) -> Expr {
    match conditions.split_at(conditions.len() / 2) {
        ([], []) => Expr::value(Value::Boolean(true)),
        ([], [only]) => only.clone(),
        (left, right) => binary(all_of(left), BinaryOperator::And, all_of(right)),
    }
}

fn lateral(items: &[String], table: &str) -> Result<Join> {
    let subquery = syntax::parse(&format!("SELECT {}", items.join(", ")))?;
    let relation =
        TableFactor::Derived { lateral: true, subquery, alias: Some(syntax::alias(table)), sample: None };
    Ok(Join { relation, global: false, join_operator: JoinOperator::CrossJoin(JoinConstraint::None) })
}
