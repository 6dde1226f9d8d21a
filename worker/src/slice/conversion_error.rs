//! Finds the option that would let a type change convert a value that it has rejected. The coordinator turns it into a statement.

use arrow::array::ArrayRef;
use arrow::datatypes::Field;
use stevedore_compute::functions::cast::{FieldFormat, cast_column};
use stevedore_decode::cast::CastContext;
use stevedore_decode::fault::Fault;
use stevedore_decode::spec::CastOptions;
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::schema::Column;
use stevedore_types::{Error, Result, quote};

/// The format options that apply to stored strings.
const NOTATION_OPTIONS: [&str; 6] = [
    "DECIMAL_SEPARATOR",
    "THOUSANDS_SEPARATOR",
    "CURRENCY_SYMBOL",
    "DATE_ORDER",
    "DATE_FORMAT",
    "TIMESTAMP_FORMAT",
];

/// A value, and the arguments of the cast that rejected it.
pub(super) struct RejectedValue<'a> {
    /// Has one row.
    pub(super) value: ArrayRef,
    pub(super) field: &'a Field,
    pub(super) format: Option<&'a FieldFormat>,
    pub(super) column: &'a Column,
    pub(super) options: &'a CastOptions,
    pub(super) context: &'a CastContext,
}

impl RejectedValue<'_> {
    pub(super) fn explain(&self, mut fault: Fault) -> Result<Error> {
        // Only the format of a text file makes the cast suggest options.
        let csv = FieldFormat::declared(&FileFormat::defaults(FormatKind::Csv));
        if self.fault_of_plain_cast(self.format)?.is_none() {
            let column = quote::identifier(&self.column.name);
            fault.option = Some(format!("USING {column}::{}", self.column.ty));
        } else if let Some(advised) =
            self.fault_of_plain_cast(self.format.or(csv.as_ref()))?.filter(suggests_notation)
        {
            fault = advised;
        } else if fault.option.is_some() {
            // Options such as NULL_IF apply only to loads.
            fault = self.fault_of_plain_cast(None)?.unwrap_or(fault);
        }
        Ok(Error::bad_data(fault.to_string()).diagnosed(fault.diagnostic()))
    }

    fn fault_of_plain_cast(&self, format: Option<&FieldFormat>) -> Result<Option<Fault>> {
        let options = CastOptions { lossless: false, ..self.options.clone() };
        let cast = cast_column(format, &self.value, self.field, &self.column.ty, &options, self.context)?;
        Ok(cast.rejects.into_iter().next().map(|(_, fault)| fault))
    }
}

fn suggests_notation(fault: &Fault) -> bool {
    let option = fault.option.as_deref().unwrap_or_default();
    NOTATION_OPTIONS.into_iter().any(|name| option.starts_with(name))
}
