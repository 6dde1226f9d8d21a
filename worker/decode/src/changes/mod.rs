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
pub(crate) mod times;

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{ChangeFormat, FileFormat};
use stevedore_types::sql_type::SqlType;

pub use self::delimited::envelope_positions;
pub use self::full_load::{empty_full_load_note, examine_full_load};
use crate::parse::Reason;
use crate::spec::{ColumnSource, DecodeSpec, OutputColumn};

pub(crate) const DECIMAL_WITHOUT_SCHEMA: Reason = "a decimal in Base64 needs its schema; write Avro or Parquet, or set \
    decimal.handling.mode=string on the connector, or state BINARY_FORMAT = BASE64 if the column has the source's scale";

/// The fields that every record gains.
pub const FIELDS: [(&str, SqlType); 3] = [
    (ChangeFormat::SEQUENCE, SqlType::String),
    (ChangeFormat::DELETED, SqlType::Boolean),
    (ChangeFormat::RESYNC, SqlType::String),
];

/// [`FIELDS`], and those that only this format adds.
pub fn added_fields(format: &FileFormat) -> impl Iterator<Item = (&'static str, SqlType)> {
    let table = format.has_source_table().then_some((ChangeFormat::SOURCE_TABLE, SqlType::String));
    FIELDS.into_iter().chain(table)
}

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

/// A table may lack some of the added fields, so records have those only on request.
fn wants_field(spec: &DecodeSpec, field: &str) -> bool {
    let is_reader =
        |column: &OutputColumn| column.source == ColumnSource::WholeRow || reads_field(column, field, spec);
    spec.raw_records || spec.matched_columns().iter().any(is_reader)
}

fn reads_field(column: &OutputColumn, field: &str, spec: &DecodeSpec) -> bool {
    let ColumnSource::Name(name) = &column.source else { return false };
    spec.contract.names_of(name).any(|name| name.eq_ignore_ascii_case(field))
}

/// Reports that the file shows a setting of its producer under which rows can be wrong.
fn report_unsafe_setting(spec: &DecodeSpec, text: &str) {
    spec.report_note(Note::new(Code::UNSAFE_CHANGES, text));
}
