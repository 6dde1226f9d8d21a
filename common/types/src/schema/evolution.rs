//! How one type of a column extends another, and what workers know about a load that changes the schema.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use super::{Column, widens_to};
use crate::error::{Error, Result};
use crate::sql_type::SqlType::{self, Array, Map, Tuple};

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

/// Whether a type has fields or elements that can change their own types.
pub fn has_parts(ty: &SqlType) -> bool {
    matches!(ty, Array(_) | Map(..) | Tuple(_))
}

/// Replaces each scalar type within `ty`, except those of map keys. Paths are those of a [`Difference`].
pub fn with_scalars(path: &str, ty: &SqlType, replace: &mut dyn FnMut(&str, &SqlType) -> SqlType) -> SqlType {
    match ty {
        Array(element) => Array(with_scalars(path, element, replace).into()),
        Map(key, value) => Map(key.clone(), with_scalars(path, value, replace).into()),
        Tuple(fields) => Tuple(
            fields
                .iter()
                .map(|(name, ty)| (name.clone(), with_scalars(&format!("{path}.{name}"), ty, replace)))
                .collect(),
        ),
        scalar => replace(path, scalar),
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
