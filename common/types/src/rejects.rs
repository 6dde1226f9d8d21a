//! The table that receives the rejected rows of a COPY (the option REJECTS).

use strum::IntoStaticStr;

use crate::sql_type::SqlType;

/// The names and types of its columns. All are nullable.
pub const COLUMNS: [(&str, SqlType); 9] = [
    ("file", SqlType::String),
    ("line", SqlType::Int64),
    ("row", SqlType::Int64),
    ("column", SqlType::String),
    ("error_code", SqlType::String),
    ("message", SqlType::String),
    ("raw_record", SqlType::String),
    ("job", SqlType::String),
    ("time", SqlType::Timestamp),
];

/// Why a row or a file was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr)]
#[non_exhaustive]
#[strum(serialize_all = "snake_case")]
pub enum RejectCode {
    /// A value cannot be converted to its type, or would be changed by the conversion.
    InvalidValue,
    /// A NOT NULL column has no value.
    NullValue,
    /// A CSV or TSV record has too many or too few fields.
    ColumnCount,
    /// A required field is neither in the record nor in the file's path.
    MissingField,
    /// A field matches no column, under ERROR_ON_UNKNOWN_FIELD.
    UnknownField,
    /// The record violates the syntax of its format.
    MalformedRecord,
    /// The record has bytes that are invalid in the file's encoding.
    InvalidEncoding,
    /// An expression of the SELECT or WHERE failed, other than by a cast.
    ExpressionError,
    /// The file, or the rest of it, cannot be read.
    FileError,
    /// The row violates a CHECK constraint.
    CheckViolation,
}

impl RejectCode {
    /// The value of the column `error_code`. Users' queries depend on these names.
    pub fn name(self) -> &'static str {
        self.into()
    }
}
