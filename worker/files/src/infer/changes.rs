//! The columns of change files whose types are declared rather than inferred: those in Debezium's schemas, and those that
//! CHANGE_FORMAT adds.

use std::collections::HashMap;

use stevedore_decode::changes::{added_fields, envelope_positions, field_type};
use stevedore_types::Result;
use stevedore_types::file_format::FileFormat;
use stevedore_types::sql_type::SqlType;

use super::column_type::ColumnType;
use super::columns::FileColumn;
use super::wider_types::WiderTypes;

/// The types that the records of one file have declared so far.
#[derive(Debug, Clone, Default)]
pub(super) struct DeclaredTypes {
    /// Most records repeat the declaration of the previous one.
    last: String,
    types: HashMap<String, ColumnType>,
}

impl DeclaredTypes {
    /// Takes a JSON array of pairs of a name and a SQL type.
    pub(super) fn add(&mut self, declaration: &str, mut wider: Option<&mut WiderTypes>) {
        if declaration == self.last {
            return;
        }
        declaration.clone_into(&mut self.last);
        for (name, ty) in serde_json::from_str::<Vec<(String, SqlType)>>(declaration).unwrap_or_default() {
            if let Some(wider) = &mut wider {
                wider.add_type(&name, &ty);
            }
            self.types.entry(name).or_default().add(ty.into());
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        for (name, ty) in other.types {
            self.types.entry(name).or_default().add(ty);
        }
    }

    /// Turns the sampled columns of a file into those of its unwrapped records. `header` is empty for JSON.
    pub(super) fn apply(
        mut self,
        format: &FileFormat,
        header: &[String],
        columns: &mut Vec<FileColumn>,
    ) -> Result<()> {
        if columns.is_empty() {
            return Ok(());
        }
        let hidden = if header.is_empty() { Vec::new() } else { envelope_positions(header, format)? };
        for (position, mut column) in std::mem::take(columns).into_iter().enumerate() {
            if !hidden.contains(&position)
                && field_type(&column.name).is_none()
                && !format.is_optional_change_field(&column.name)
            {
                column.ty = self.types.remove(&column.name).unwrap_or(column.ty);
                columns.push(column);
            }
        }
        columns.extend(added_fields(format).map(|(name, ty)| FileColumn {
            name: name.to_owned(),
            ty: ty.into(),
            nullable: true,
        }));
        Ok(())
    }
}

/// DMS writes a DOUBLE as `+2.5e+04`. Inference takes any other text with a plus sign for a code.
pub(super) fn without_plus_sign<'a>(text: &'a str, format: &FileFormat) -> &'a str {
    let is_double = |number: &&str| number.contains('e') && number.parse::<f64>().is_ok();
    let number = text.strip_prefix('+').filter(|_| format.change_format.is_some());
    number.filter(is_double).unwrap_or(text)
}
