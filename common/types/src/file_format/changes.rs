//! CHANGE_FORMAT: the fields that it adds, and the options that it implies or excludes.

use super::{ChangeFormat, ChangeVersion, FileFormat, FormatKind};
use crate::error::{Error, Result};
use crate::location::split_directory;

impl ChangeFormat {
    /// Text that sorts in the order of the changes.
    pub const SEQUENCE: &str = "_sequence";
    pub const DELETED: &str = "_deleted";
    /// The recommended name of the column for [`Self::DELETED`], which Iceberg reserves.
    pub const IS_DELETED: &str = "_is_deleted";
    /// On one row of a full load, the sequence below which all changes are void.
    pub const RESYNC: &str = "_resync";
    /// The table or partition that an event is from.
    pub const SOURCE_TABLE: &str = "_source_table";
    /// The length of the time with which a sequence of DMS begins.
    pub const TIME_LENGTH: usize = 26;
    pub const DIFFERENT_TIMES: &str = "the rows of a full load have different times, so changes that were made during it are lost; \
        set UseTaskStartTimeForFullLoadTimestamp=true on the S3 endpoint of DMS, and run the full load again";
    pub const SHARED_POSITION: &str = "several statements have one position in the binary log, so their order is unknown; \
        set binlog_transaction_compression=OFF (MariaDB: binlog_legacy_event_pos=ON), and take a new snapshot";

    fn file_types(self) -> &'static [FormatKind] {
        match self {
            Self::Debezium => &[FormatKind::Ndjson, FormatKind::Json, FormatKind::Avro, FormatKind::Parquet],
            Self::Dms => &[FormatKind::Csv, FormatKind::Parquet],
            Self::Datastream => &[FormatKind::Ndjson, FormatKind::Json, FormatKind::Avro],
        }
    }
}

/// What the name of a file says about its place in a full load of AWS DMS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FullLoadFile {
    /// Of its table or segment.
    pub is_first: bool,
    /// The load is parallel.
    pub is_segment: bool,
}

impl FullLoadFile {
    /// Recognizes `LOAD0000000A.csv` and `SEGMENT2_LOAD00000001.csv`.
    pub fn from_path(path: &str) -> Option<Self> {
        let (prefix, rest) = split_directory(path).1.split_once("LOAD")?;
        let (number, _) = rest.split_once('.').filter(|(number, _)| number.len() == 8)?;
        let number = u32::from_str_radix(number, 16).ok()?;
        let is_segment = prefix.starts_with("SEGMENT") && prefix.ends_with('_');
        (is_segment || prefix.is_empty()).then_some(Self { is_first: number == 1, is_segment })
    }
}

impl FileFormat {
    /// Whether records have [`ChangeFormat::SOURCE_TABLE`].
    pub fn has_source_table(&self) -> bool {
        self.change_format == Some(ChangeFormat::Debezium)
    }

    /// Whether two types have the notation of [`ChangeVersion::V1`].
    pub fn has_old_change_notations(&self) -> bool {
        self.change_version == Some(ChangeVersion::V1)
    }

    /// Whether CHANGE_FORMAT adds this field, and a table need not have it.
    pub fn is_optional_change_field(&self, name: &str) -> bool {
        match name {
            ChangeFormat::RESYNC => self.change_format.is_some(),
            ChangeFormat::SOURCE_TABLE => self.has_source_table(),
            _ => false,
        }
    }

    /// Sets the options that CHANGE_FORMAT implies, and refuses those that contradict it.
    pub(super) fn apply_change_format(&mut self) -> Result<()> {
        let Some(producer) = self.change_format else { return Ok(()) };
        if producer != ChangeFormat::Dms && !self.change_time_field.is_empty() {
            return Err(Error::invalid(format!("CHANGE_FORMAT = {producer} takes no CHANGE_TIME_FIELD"))
                .hint("remove it; only AWS DMS has such a column"));
        }
        if self.flatten_objects {
            return Err(Error::not_supported(format!("FLATTEN_OBJECTS with CHANGE_FORMAT = {producer}"))
                .hint("remove FLATTEN_OBJECTS; the columns of a change are those of its source table"));
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_a_full_load_are_known_by_their_names() {
        for (path, expected) in [
            ("t/LOAD00000001.csv.gz", Some((true, false))),
            ("LOAD0000000A.parquet", Some((false, false))),
            ("SEGMENT12_LOAD00000001.csv", Some((true, true))),
            ("UPLOAD00000001.csv", None),
            ("LOAD00000001.csv/20260302-120100123.csv", None),
            ("LOAD1.csv", None),
        ] {
            let found = FullLoadFile::from_path(path).map(|file| (file.is_first, file.is_segment));
            assert_eq!(found, expected, "{path}");
        }
    }
}
