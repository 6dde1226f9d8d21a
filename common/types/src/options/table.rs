//! The options of CREATE TABLE and ALTER TABLE SET OPTIONS. A table stores their names and keywords in lower case.

use std::collections::BTreeMap;

use super::ValueType::{self, Bool, Keyword, Number, Size, Text};
use super::{OptionSpec, find_option, option};
use crate::edition::Edition;

/// Accepted for scripts of other systems, and never stored.
pub const CHANGE_TRACKING: &str = "CHANGE_TRACKING";

/// As it is stored.
pub const EDITION: &str = "edition";

const WRITE_MODE: ValueType = Keyword(&["COPY_ON_WRITE", "MERGE_ON_READ"]);

#[rustfmt::skip]
pub const OPTIONS: &[OptionSpec] = &[
    option("AUTO_OPTIMIZE", Bool, "Maintains the table automatically.").default("TRUE"),
    option("DATA_RETENTION_NUM_SNAPSHOTS_TO_KEEP", Number { min: 1, max: 10_000 },
        "A history with more Iceberg snapshots is thinned, because every commit rewrites their list.")
        .default("500"),
    option("DATA_RETENTION_PERIOD_IN_HOURS", Number { min: 0, max: 87_600 },
        "How long a superseded Iceberg snapshot is kept. The newest 100 never expire by age.")
        .default("120"),
    option("ENABLE_SCHEMA_EVOLUTION", Bool, "Lets loads add and widen columns.").default("FALSE").edition_default("TRUE"),
    option("RECOMPRESS", Bool,
        "FALSE copies Parquet columns even if encoding them again would shrink them: less CPU time, a larger table.")
        .default("TRUE"),
    option("STORAGE_SERIALIZATION_POLICY", Keyword(&["OPTIMIZED", "COMPATIBLE"]),
        "COMPATIBLE writes only plain and dictionary encodings in version 1 pages. Use it for Spark with Iceberg before 1.10, or if \
         a reader reports an unsupported encoding.")
        .default("OPTIMIZED"),
    option("TARGET_FILE_SIZE", Size { min: 1 << 20, max: 8 << 30 },
        "The size of data files in bytes. The default is the coordinator's `target_file_bytes`, normally 256 MiB."),
    option(CHANGE_TRACKING, Bool, "Every table tracks its changes, so only TRUE is accepted.").default("TRUE"),
    option("LOAD_FORMAT", Text, "The format options that the table remembers for later loads.").default("''").level(2),
    option("COMPRESS_METADATA", Bool, "Writes metadata files with gzip, which older readers may not open.").default("FALSE").level(3),
    option("WRITE_MODE", WRITE_MODE, "Whether statements rewrite data files or write delete files.")
        .default("COPY_ON_WRITE").level(3),
    option("DELETE_MODE", WRITE_MODE, "Overrides WRITE_MODE for DELETE.").level(3),
    option("UPDATE_MODE", WRITE_MODE, "Overrides WRITE_MODE for UPDATE.").level(3),
    option("MERGE_MODE", WRITE_MODE, "Overrides WRITE_MODE for MERGE INTO.").level(3),
    option("DEFER_REWRITES", Bool, "Makes merge-on-read statements leave all rewriting to compaction.").default("FALSE").level(3),
    option("STRICT", Bool, "Holds a file whose values would be changed, lost or misplaced.")
        .default("FALSE").edition_default("TRUE").level(4),
    option("ALLOW_EXTERNAL_REWRITES", Bool, "Lets other engines rewrite loaded rows, which ends REVERT for their files.")
        .default("TRUE").strict_default("FALSE").level(4),
    option("EVOLUTION_REWRITE_LIMIT", Size { min: 0, max: 1 << 50 },
        "The size in bytes up to which schema evolution may rewrite a strict table to widen a column.")
        .default("0").edition_default("10000000000").level(5),
    option("ALLOW_FORMAT_UPGRADE", Bool, "Lets other engines upgrade the table to Iceberg version 3, which ends REVERT.")
        .default("TRUE").edition_default("FALSE").level(5),
    option("EDITION", Number { min: 1, max: 2 }, "The set of defaults that loads follow. An option that is stated still wins.")
        .default("1").level(6),
];

pub fn edition(options: &BTreeMap<String, String>) -> Edition {
    match options.get(EDITION) {
        // A newer version may have written the properties of an external table.
        Some(number) => Edition::parse(number).unwrap_or(Edition::NEWEST),
        None => Edition::First,
    }
}

/// The value that a table has for an option: the stated one, or else the default of its edition. Keywords may be in either case.
pub fn value<'a>(options: &'a BTreeMap<String, String>, name: &str) -> Option<&'a str> {
    if let Some(stated) = options.get(name) {
        return Some(stated);
    }
    let spec = find_option(OPTIONS, name)?;
    match edition(options) {
        Edition::First => spec.default,
        Edition::Second => spec.edition_default.or(spec.default),
    }
}

pub fn is_enabled(options: &BTreeMap<String, String>, name: &str) -> bool {
    value(options, name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}
