//! The columns of a FROM clause, and how USING and NATURAL merge them.

use std::collections::HashSet;

use datafusion::common::JoinType;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Join, JoinConstraint, JoinOperator, ObjectName, TableFactor, Value,
};
use stevedore_compute::error::ambiguous_column;
use stevedore_types::{Error, Result};

use super::key_position::KeyPosition;
use crate::planning::names::last_part;
use crate::planning::relational::syntax::{self, escaped, quoted};

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Name {
    Known(String),
    /// A column such as `metadata$filename`, which NATURAL ignores.
    Hidden(String),
    /// The text of a select item whose name DataFusion generates.
    Generated(String),
}

impl Name {
    pub(super) fn known(&self) -> Option<&str> {
        match self {
            Self::Known(name) | Self::Hidden(name) => Some(name),
            Self::Generated(_) => None,
        }
    }
}

#[derive(Clone, PartialEq)]
pub(super) enum Role {
    Plain,
    /// The left key of a join. Its unqualified name and its place in `*` stand for the column of the named table.
    Key(String),
    /// The right key of a join, which only a qualified name refers to.
    Merged,
    /// A merged key that `*` still includes, as 0.3.0 did in some joins of three tables.
    Repeated,
}

#[derive(Clone)]
pub(super) struct Column {
    pub(super) table: String,
    pub(super) name: Name,
    pub(super) role: Role,
}

impl Column {
    /// The table that provides the value for the unqualified name.
    pub(super) fn source(&self) -> &str {
        if let Role::Key(table) = &self.role { table } else { &self.table }
    }

    pub(super) fn value(&self) -> Expr {
        Expr::CompoundIdentifier(vec![quoted(self.source()), quoted(self.name.known().unwrap_or_default())])
    }

    pub(super) fn is_called(&self, name: &str) -> bool {
        !matches!(self.role, Role::Merged | Role::Repeated) && self.name.known() == Some(name)
    }
}

pub(super) fn table_columns(table: &str, names: Vec<Name>) -> Vec<Column> {
    let mut seen = HashSet::new();
    let distinct = names.into_iter().map(|name| match name {
        Name::Known(name) if !seen.insert(name.clone()) => Name::Generated(name),
        other => other,
    });
    distinct.map(|name| Column { table: table.to_owned(), name, role: Role::Plain }).collect()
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
    position: KeyPosition,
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
        let first = left.iter().find(|column| column.name.known() == Some(name));
        let first_table = first.map(|column| column.table.clone()).unwrap_or_default();
        let (left, right) = (key(left, name, "left")?, key(right, name, "right")?);
        conditions.push(binary(left.value(), BinaryOperator::Eq, right.value()));
        let source = match kind {
            JoinType::Inner | JoinType::Left => left.source(),
            JoinType::Right => right.source(),
            JoinType::Full => {
                let [left, right, name] = [left.source(), right.source(), name].map(escaped);
                items.push(format!("coalesce({left}.{name}, {right}.{name}) AS {name}"));
                merged
            }
            _ => continue,
        };
        let source = source.to_owned();
        position.merge(left, right, &first_table, source)?;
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
    let on_the_right: HashSet<_> = right.iter().map(|column| &column.name).collect();
    let common = left.iter().filter(|column| on_the_right.contains(&column.name));
    let names = common.filter_map(|column| match &column.name {
        Name::Known(name) => Some(Ok(name.clone())),
        Name::Hidden(_) => None,
        Name::Generated(text) => {
            Some(Err(Error::not_supported(format!("NATURAL JOIN on {text}, which has no name of its own"))
                .hint("name it with AS")))
        }
    });
    names.collect()
}

fn key<'a>(columns: &'a mut [Column], name: &str, side: &str) -> Result<&'a mut Column> {
    let mut found = columns.iter_mut().filter(|column| column.is_called(name));
    match (found.next(), found.next()) {
        (Some(column), None) => Ok(column),
        (Some(_), Some(_)) => Err(ambiguous_column(name)),
        (None, _) => {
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
