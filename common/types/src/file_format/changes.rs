//! CHANGE_FORMAT: the fields that it adds, and the options that it implies or excludes.

use super::{ChangeFormat, FileFormat, FormatKind};
use crate::error::{Error, Result};

impl ChangeFormat {
    /// Text that sorts in the order of the changes.
    pub const SEQUENCE: &str = "_sequence";
    pub const DELETED: &str = "_deleted";
    /// On one row of a full load, the sequence below which all changes are void.
    pub const RESYNC: &str = "_resync";

    fn file_types(self) -> &'static [FormatKind] {
        match self {
            Self::Debezium => &[FormatKind::Ndjson, FormatKind::Json],
            Self::Dms => &[FormatKind::Csv, FormatKind::Parquet],
            Self::Datastream => &[FormatKind::Ndjson, FormatKind::Json, FormatKind::Avro],
        }
    }
}

impl FileFormat {
    /// Sets the options that CHANGE_FORMAT implies, and refuses those that contradict it.
    pub(super) fn apply_change_format(&mut self) -> Result<()> {
        let Some(producer) = self.change_format else { return Ok(()) };
        if !producer.file_types().contains(&self.kind) {
            let allowed: Vec<&str> = producer.file_types().iter().map(|kind| kind.as_str()).collect();
            return Err(Error::invalid(format!(
                "CHANGE_FORMAT = {producer} does not support TYPE = {}; allowed: {}",
                self.kind,
                allowed.join(", ")
            )));
        }
        let (option, value) = match self.kind {
            FormatKind::Csv => ("PARSE_HEADER", &mut self.parse_header),
            FormatKind::Ndjson | FormatKind::Json => ("SKIP_NULL_RECORDS", &mut self.skip_null_records),
            _ => ("USE_LOGIC_TYPE", &mut self.use_logic_type),
        };
        let was_set = std::mem::replace(value, true);
        if !was_set && self.is_explicit(option) {
            return Err(Error::invalid(format!("CHANGE_FORMAT = {producer} contradicts {option} = FALSE"))
                .hint("remove one of them"));
        }
        // Format detection keeps only explicit options.
        if !was_set && self.kind == FormatKind::Csv {
            self.explicit.push(option.to_owned());
        }
        Ok(())
    }
}
