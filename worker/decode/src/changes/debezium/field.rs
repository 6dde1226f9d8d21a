//! Turns the value of a source column into the JSON that the table's column reads.

use stevedore_types::file_format::FileFormat;
use stevedore_types::sql_type::SqlType;

use super::schema::Encoding;
use super::values::ValueWriter;
use super::{Operation, unavailable};
use crate::errors::cut;
use crate::parse::Reason;

pub(super) struct Field<'a> {
    encoding: Encoding,
    /// The type of the column that takes it, if any.
    pub(super) target: Option<&'a SqlType>,
}

impl<'a> Field<'a> {
    /// `declared` is `None` without a schema.
    pub(super) fn new(declared: Option<&Encoding>, target: Option<&'a SqlType>, format: &FileFormat) -> Self {
        let encoding = match (declared, target) {
            (Some(Encoding::Json), Some(SqlType::String)) => Encoding::Plain,
            // Such a column has the bytes of earlier rows.
            (Some(Encoding::Bits { .. }), Some(SqlType::Binary)) => Encoding::Base64,
            (Some(declared), _) => declared.clone(),
            (None, _) => Encoding::from_target(target, format),
        };
        Self { encoding, target }
    }

    /// `operation` is `None` if only the type of the value matters.
    pub(super) fn write(
        &self,
        value: &str,
        operation: Option<Operation>,
        values: &mut ValueWriter,
        out: &mut String,
    ) -> Result<(), Reason> {
        if !unavailable::is_placeholder(value) {
            return values.write(&self.encoding, value, out);
        }
        out.push_str(match operation {
            None | Some(Operation::Delete) => "null",
            Some(operation) => unavailable::marker(self.target, operation)?,
        });
        Ok(())
    }
}

pub(super) fn describe_invalid_value(name: &str, value: &str, reason: Reason) -> String {
    format!("field '{}' has the value {}: {reason}", cut(name), cut(value))
}
