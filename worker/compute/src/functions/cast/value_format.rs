//! The options of a file format that determine the value of a field.

use stevedore_decode::parse::epoch_unit::Epochs;
use stevedore_decode::parse::notation::Notation;
use stevedore_decode::spec::CastOptions;
use stevedore_types::file_format::{DateOrder, FileFormat};
use stevedore_types::sql_type::SqlType;

/// The default is SQL's own notation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct ValueFormat {
    pub(super) notation: Notation,
    nan_display: Option<String>,
    /// EPOCH_UNIT, unless it is AUTO.
    pub(super) epochs: Option<Epochs>,
}

impl ValueFormat {
    pub(super) fn of(format: &FileFormat) -> Self {
        let binary = format.is_explicit("BINARY_FORMAT").then_some(format.binary_format);
        Self {
            notation: Notation { binary, ..Notation::of(format) },
            nan_display: Some(format.nan_display.clone()).filter(|text| text != "NaN"),
            epochs: Epochs::stated(format.epoch_unit),
        }
    }

    /// SQL's notation. It keeps the type of the file, so it equals a format without options.
    pub(super) fn sql(&self) -> Self {
        Self { notation: Notation { source: self.notation.source, ..Notation::default() }, ..Self::default() }
    }

    /// SQL's notation, with numbers that still count in this format's unit.
    pub(super) fn plain(&self) -> Self {
        Self { epochs: self.epochs.clone(), ..self.sql() }
    }

    /// Whether a value of the type can be read differently than in SQL.
    pub(super) fn affects(&self, to: &SqlType) -> bool {
        let has_dates = self.notation.has_patterns() || self.notation.date_order != DateOrder::Ymd;
        match to {
            SqlType::Timestamp | SqlType::TimestampTz if self.notation.has_day_serials() => true,
            SqlType::Date | SqlType::Timestamp | SqlType::TimestampTz => has_dates || self.epochs.is_some(),
            SqlType::Binary => self.notation.binary.is_some(),
            SqlType::Array(element) => self.affects(element),
            SqlType::Vector(_) => self.affects(&SqlType::Float32),
            SqlType::Map(key, value) => self.affects(key) || self.affects(value),
            SqlType::Tuple(fields) => fields.iter().any(|(_, ty)| self.affects(ty)),
            _ => {
                to.is_numeric()
                    && (self.notation.has_amounts()
                        || self.notation.rejects_ambiguous
                        || self.nan_display.is_some())
            }
        }
    }

    pub(super) fn options(&self, statement: &CastOptions) -> CastOptions {
        CastOptions {
            notation: self.notation,
            nan_display: self.nan_display.clone(),
            epochs: self.epochs.as_ref().unwrap_or(&statement.epochs).clone(),
            ..statement.clone()
        }
    }
}
