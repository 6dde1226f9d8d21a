//! Rescues the columns of Parquet, ORC, Avro and Arrow files.

use std::sync::Arc;

use arrow::array::{ArrayRef, StringBuilder};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::nested::has_tuple;
use super::{RescueWriter, key_of};
use crate::cast::tuple_plan;
use crate::columnar::{ColumnOrigin, FileColumn, Output};
use crate::limits::TextLimits;
use crate::spec::DecodeSpec;
use crate::variant::JsonWriter;

/// The columns of a file that the table does not take whole.
pub(crate) struct RescuedColumns(Vec<RescuedColumn>);

struct RescuedColumn {
    index: usize,
    key: String,
    /// The part that is loaded, if any.
    loaded: Option<SqlType>,
}

impl RescuedColumns {
    /// Returns `None` if the outputs take everything.
    ///
    /// # Errors
    /// A column has no SQL type.
    pub(crate) fn new(columns: &[FileColumn], outputs: &[Output]) -> Result<Option<Self>> {
        let mut targets = vec![None; columns.len()];
        for output in outputs {
            if let ColumnOrigin::Column(index) = output.source {
                targets[index] = Some(&output.ty);
            }
        }
        let mut rescued = Vec::new();
        for (index, (column, target)) in columns.iter().zip(targets).enumerate() {
            let own = column.natural_type()?;
            let loaded = target.map(|target| loaded_part(&own, target));
            if loaded != Some(own) {
                rescued.push(RescuedColumn { index, key: key_of(&column.name), loaded });
            }
        }
        Ok((!rescued.is_empty()).then_some(Self(rescued)))
    }

    pub(crate) fn indexes(&self) -> impl Iterator<Item = usize> {
        self.0.iter().map(|column| column.index)
    }

    /// The objects of a batch. `values` has a writer for each of [`Self::indexes`].
    pub(crate) fn objects(&self, values: &[JsonWriter], rows: usize, spec: &DecodeSpec) -> Result<ArrayRef> {
        let (mut writer, mut objects, mut json) =
            (RescueWriter::new(spec), StringBuilder::new(), String::new());
        for row in 0..rows {
            let object = writer.record(|out| {
                for (column, values) in self.0.iter().zip(values) {
                    json.clear();
                    values.write(row, &mut json);
                    out.member(column.key.as_bytes(), |out| match &column.loaded {
                        Some(ty) => out.remainder(json.trim_ascii().as_bytes(), ty),
                        None => out.value(json.as_bytes()),
                    });
                }
            });
            if objects.values_slice().len() + object.map_or(0, <[u8]>::len) > TextLimits::LARGEST_RECORD {
                return Err(Error::exhausted(format!(
                    "the rescued fields of {rows} rows take more than 1 GiB"
                )));
            }
            objects.append_option(object.map(String::from_utf8_lossy));
        }
        Ok(Arc::new(objects.finish()))
    }
}

/// `from` without the tuple fields that a cast drops. Strings and VARIANTs may have any fields, so they take the target's.
fn loaded_part(from: &SqlType, to: &SqlType) -> SqlType {
    match (from, to) {
        _ if !has_tuple(to) => from.clone(),
        (SqlType::Array(from), SqlType::Array(to)) => SqlType::Array(loaded_part(from, to).into()),
        (SqlType::Map(key, from), SqlType::Map(_, to)) => {
            SqlType::Map(key.clone(), loaded_part(from, to).into())
        }
        (SqlType::Tuple(from), SqlType::Tuple(to)) => {
            let plan = tuple_plan(from, to).unwrap_or_default();
            let loaded = from.iter().enumerate().filter_map(|(index, (name, ty))| {
                let target = plan.iter().position(|source| *source == Some(index))?;
                Some((name.clone(), loaded_part(ty, &to[target].1)))
            });
            SqlType::Tuple(loaded.collect())
        }
        _ => to.clone(),
    }
}
