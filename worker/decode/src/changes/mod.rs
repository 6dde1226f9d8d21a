//! CHANGE_FORMAT: unwraps the records of change data capture tools.
//!
//! Each record becomes the source row's fields plus [`FIELDS`], before any name is matched, so binding, inference and rejects work
//! as for other files. Blocks are decoded in parallel, so a record never depends on another. One that cannot be ordered is a bad row.
//!
//! `debezium`, `dms` and `datastream` have the producers' rules. `json`, `delimited` and `columnar` apply them to a file type.

pub(crate) mod columnar;
pub(crate) mod datastream;
mod debezium;
pub(crate) mod delimited;
pub(crate) mod dms;
mod full_load;
pub(crate) mod json;

use stevedore_types::file_format::ChangeFormat;
use stevedore_types::sql_type::SqlType;

pub use self::delimited::envelope_positions;
pub use self::full_load::{empty_full_load_note, keep_first_resync};
use crate::spec::{ColumnSource, DecodeSpec, OutputColumn};

/// The fields that every record gains.
pub const FIELDS: [(&str, SqlType); 3] = [
    (ChangeFormat::SEQUENCE, SqlType::String),
    (ChangeFormat::DELETED, SqlType::Boolean),
    (ChangeFormat::RESYNC, SqlType::String),
];

/// The type of one of [`FIELDS`].
pub fn field_type(name: &str) -> Option<SqlType> {
    FIELDS.into_iter().find(|(field, _)| field.eq_ignore_ascii_case(name)).map(|(_, ty)| ty)
}

/// Refuses a source column that one of [`FIELDS`] would hide.
pub(crate) fn check_field_name(name: &str) -> Result<(), String> {
    if name.starts_with('_') && field_type(name).is_some() {
        return Err(format!(
            "the source has a column '{name}', which CHANGE_FORMAT adds itself; rename or exclude it in the producer"
        ));
    }
    Ok(())
}

/// A table may lack `_resync`, so records have it only on request.
pub(crate) fn wants_resync(spec: &DecodeSpec) -> bool {
    let is_reader =
        |column: &OutputColumn| column.source == ColumnSource::WholeRow || reads_resync(column, spec);
    spec.raw_records || spec.matched_columns().iter().any(is_reader)
}

fn reads_resync(column: &OutputColumn, spec: &DecodeSpec) -> bool {
    let ColumnSource::Name(name) = &column.source else { return false };
    spec.contract.names_of(name).any(|name| name.eq_ignore_ascii_case(ChangeFormat::RESYNC))
}
