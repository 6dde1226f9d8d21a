//! How the type of an existing column can grow without a rewrite, and what workers know about a load that changes the schema.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use super::{Column, widens_to};
use crate::error::{Error, Result};
use crate::merged_type::{MAX_DIGITS, merged};
use crate::sql_type::SqlType::{self, Array, Decimal, Int64, Map, Tuple};

/// Bounds the work for objects whose keys are data.
const MAX_NEW_FIELDS: usize = 1_000;

/// Sent among the properties of a load's target table, and never stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EvolutionScope {
    pub has_rows: bool,
    /// The columns that the table does not have yet.
    pub new: Vec<String>,
    /// The columns that only files without loaded rows have. They are decoded, so that those files fail as before, but not written.
    pub unwritten: Vec<Column>,
    /// The files were not inspected for new columns. The slice fails with `unexamined_drift` if they may need any.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unexamined: bool,
}

impl EvolutionScope {
    const PROPERTY: &str = "stevedore.evolution-scope";

    /// `None` if an older coordinator has sent the properties.
    pub fn of(properties: &HashMap<String, String>) -> Result<Option<Self>> {
        let scope = properties.get(Self::PROPERTY).map(|text| serde_json::from_str(text)).transpose();
        scope.map_err(|e| Error::internal(format!("cannot parse the scope of a schema evolution: {e}")))
    }

    pub fn property(&self) -> Result<(String, String)> {
        let text = serde_json::to_string(self)
            .map_err(|e| Error::internal(format!("cannot encode the scope of a schema evolution: {e}")))?;
        Ok((Self::PROPERTY.to_owned(), text))
    }
}

/// Like [`widens_to`] at any depth, and tuples may gain fields. Iceberg does not allow map keys to change.
pub fn extends_to(from: &SqlType, to: &SqlType) -> bool {
    match (from, to) {
        (Array(from), Array(to)) => extends_to(from, to),
        (Map(key, from), Map(same, to)) => key == same && extends_to(from, to),
        (Tuple(from), Tuple(to)) => {
            from.iter().all(|(name, from)| to.iter().any(|(other, to)| other == name && extends_to(from, to)))
        }
        _ => widens_to(from, to),
    }
}

/// The position of the tuple field that receives a file's field.
pub fn field_position(fields: &[(String, SqlType)], name: &str) -> Option<usize> {
    let is_same = |other: &str| {
        other.eq_ignore_ascii_case(name) || (!name.is_ascii() && other.to_lowercase() == name.to_lowercase())
    };
    let names = || fields.iter().map(|(name, _)| name.as_str());
    names().position(|other| other == name).or_else(|| names().position(is_same))
}

/// Extends `ty` for values of the type `found`, as far as Iceberg allows. `ty` began as the table's type `base`.
pub fn widen(base: &SqlType, ty: &mut SqlType, found: &SqlType) {
    match (base, ty, found) {
        (Array(base), Array(ty), Array(found)) | (Map(_, base), Map(_, ty), Map(_, found)) => {
            widen(base, ty, found)
        }
        (Tuple(base), Tuple(fields), Tuple(found)) => {
            let by_position = found.len() == base.len()
                && found.iter().all(|(name, _)| field_position(base, name).is_none());
            for (position, (name, found)) in found.iter().enumerate() {
                match field_position(base, name).or(by_position.then_some(position)) {
                    Some(index) => widen(&base[index].1, &mut fields[index].1, found),
                    None => add_field(fields, base.len(), name, found.clone()),
                }
            }
        }
        (_, ty, _) => {
            if let Some(wider) = promoted(ty, found) {
                *ty = wider;
            }
        }
    }
}

/// Adds a field after the first `known` ones, or merges its type with that of the same new field.
pub fn add_field(fields: &mut Vec<(String, SqlType)>, known: usize, name: &str, found: SqlType) {
    let new = &mut fields[known..];
    match field_position(new, name) {
        Some(index) => {
            new[index].1 = merged(Some(new[index].1.clone()), Some(found)).unwrap_or(SqlType::String)
        }
        None if name.is_empty() || new.len() >= MAX_NEW_FIELDS => {}
        None => fields.push((name.to_owned(), found)),
    }
}

fn promoted(ty: &SqlType, found: &SqlType) -> Option<SqlType> {
    match (ty, found) {
        (Decimal(precision, scale), Decimal(digits, fraction)) => {
            let needed = digits.saturating_sub(*fraction).saturating_add(*scale).min(MAX_DIGITS);
            (needed > *precision).then_some(Decimal(needed, *scale))
        }
        _ if widens_to(found, ty) => None,
        _ if widens_to(ty, found) => Some(found.clone()),
        // A signed and an unsigned integer.
        _ => (widens_to(ty, &Int64) && widens_to(found, &Int64)).then_some(Int64),
    }
}

/// One way in which a type extends another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// The names of the column and its nested fields, joined by dots.
    pub path: String,
    /// `None` for a new column or field.
    pub from: Option<SqlType>,
    pub to: SqlType,
}

impl std::fmt::Display for Difference {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.from {
            Some(from) => write!(f, "widened '{}' from {from} to {}", self.path, self.to),
            None => write!(f, "added '{}' ({})", self.path, self.to),
        }
    }
}

pub fn differences(path: &str, from: Option<&SqlType>, to: &SqlType) -> Vec<Difference> {
    match (from, to) {
        (Some(Array(from)), Array(to)) | (Some(Map(_, from)), Map(_, to)) => {
            differences(path, Some(from), to)
        }
        (Some(Tuple(from)), Tuple(to)) => {
            let old = |name| field_position(from, name).map(|index| &from[index].1);
            to.iter().flat_map(|(name, to)| differences(&format!("{path}.{name}"), old(name), to)).collect()
        }
        _ if from == Some(to) => Vec::new(),
        _ => vec![Difference { path: path.to_owned(), from: from.cloned(), to: to.clone() }],
    }
}

pub fn adds_fields(from: &SqlType, to: &SqlType) -> bool {
    differences("", Some(from), to).iter().any(|difference| difference.from.is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_widen_only_as_iceberg_allows() -> Result<()> {
        for (base, files, expected) in [
            ("INT", &["BIGINT", "SMALLINT"][..], "BIGINT"),
            ("INT", &["INT UNSIGNED"], "BIGINT"),
            ("INT", &["DOUBLE", "VARCHAR", "BIGINT UNSIGNED"], "INT"),
            ("ARRAY(FLOAT)", &["ARRAY(DOUBLE)"], "ARRAY(DOUBLE)"),
            ("DECIMAL(5, 2)", &["DECIMAL(6, 1)", "DECIMAL(9, 6)"], "DECIMAL(7, 2)"),
            ("MAP(INT, INT)", &["MAP(BIGINT, BIGINT)"], "MAP(INT, BIGINT)"),
            (
                "TUPLE(a INT)",
                &["TUPLE(b INT, A BIGINT)", "TUPLE(a INT, B DOUBLE)"],
                "TUPLE(a BIGINT, b DOUBLE)",
            ),
            ("TUPLE(a INT)", &["TUPLE(col1 BIGINT)"], "TUPLE(a BIGINT)"),
        ] {
            let base = SqlType::parse(base)?;
            let mut ty = base.clone();
            for found in files {
                widen(&base, &mut ty, &SqlType::parse(found)?);
            }
            assert_eq!(ty, SqlType::parse(expected)?);
            assert!(extends_to(&base, &ty) && extends_to(&ty, &base) == (ty == base), "{base} to {ty}");
        }
        Ok(())
    }
}
