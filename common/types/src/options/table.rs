//! The options of CREATE TABLE and ALTER TABLE SET OPTIONS. A table stores their names and keywords in lower case.

use std::collections::BTreeMap;

use super::ValueType::{self, Bool, Keyword, Number, Size, Text};
use super::{OptionSpec, find_option, option};
use crate::{Error, Result};

/// Accepted for scripts of other systems, and never stored.
pub const CHANGE_TRACKING: &str = "CHANGE_TRACKING";

// As they are stored.
pub const EDITION: &str = "edition";
pub const STRICT: &str = "strict";
pub const SCHEMA_EVOLUTION: &str = "enable_schema_evolution";
pub const EVOLUTION_REWRITE_LIMIT: &str = "evolution_rewrite_limit";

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
    option("ENABLE_SCHEMA_EVOLUTION", Bool, "Lets loads add and widen columns.").default("FALSE"),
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
    option("LOAD_FORMAT", Text, "The format options that the table remembers for later loads.").default("''"),
    option("COMPRESS_METADATA", Bool, "Writes metadata files with gzip, which older readers may not open.").default("FALSE"),
    option("WRITE_MODE", WRITE_MODE, "Whether statements rewrite data files or write delete files.")
        .default("COPY_ON_WRITE"),
    option("DELETE_MODE", WRITE_MODE, "Overrides WRITE_MODE for DELETE."),
    option("UPDATE_MODE", WRITE_MODE, "Overrides WRITE_MODE for UPDATE."),
    option("MERGE_MODE", WRITE_MODE, "Overrides WRITE_MODE for MERGE INTO."),
    option("DEFER_REWRITES", Bool, "Makes merge-on-read statements leave all rewriting to compaction.").default("FALSE"),
    option("STRICT", Bool,
        "TRUE is short for three defaults of the table's loads: `PARSE_HEADER = TRUE`, `LOSSLESS = TRUE`, and in JSON and XML \
         `MISSING_FIELD_AS = FIELD_DEFAULT`."),
    option("ALLOW_EXTERNAL_REWRITES", Bool, "Lets other engines rewrite loaded rows, which ends REVERT for their files.")
        .default("FALSE"),
    option("EVOLUTION_REWRITE_LIMIT", Size { min: 0, max: 1 << 50 },
        "The size in bytes up to which schema evolution may rewrite a table to widen a column.")
        .default("10000000000"),
    option("ALLOW_FORMAT_UPGRADE", Bool, "Lets other engines upgrade the table to Iceberg version 3, which ends REVERT.")
        .default("FALSE"),
    option("EDITION", Number { min: 1, max: 2 }, "2 is short for `STRICT = TRUE ENABLE_SCHEMA_EVOLUTION = TRUE`."),
];

/// An option and its value, as they are stored.
type Stored = (&'static str, &'static str);

/// Each is short for other options. An option that the table states wins.
const SHORTHANDS: &[(Stored, &[Stored])] =
    &[((EDITION, "2"), &[(STRICT, "true"), (SCHEMA_EVOLUTION, "true")])];

/// These have no effect on the stored tables and definitions that have them, and a new statement cannot use them.
const REMOVED: &[Stored] = &[(EDITION, "1"), (STRICT, "false")];

/// The options that accept what `STRICT = FALSE` and `EDITION = 1` accepted.
pub(crate) const REPLACEMENTS: &str = "remove it, and state what a load may accept: LOSSLESS = FALSE, ON_CHANGE or ON_WARNING in the COPY, or \
                                PARSE_HEADER, MISSING_FIELD_AS or ERROR_ON_UNKNOWN_FIELD = FALSE in its file format";

pub fn is_removed(name: &str, value: &str) -> bool {
    REMOVED.contains(&(name, value))
}

/// # Errors
/// Invalid input that names the options which replace it, if this value has been removed.
pub fn refuse_removed(name: &str, value: &str) -> Result<()> {
    if !is_removed(name, value) {
        return Ok(());
    }
    let option = format!("{name} = {value}").to_ascii_uppercase();
    Err(Error::invalid(format!("{option} is no longer supported, because all tables follow the same rules"))
        .hint(REPLACEMENTS))
}

/// The options of a table with each shorthand replaced by what it stands for, and without removed values.
pub fn expanded(options: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut expanded = options.clone();
    for ((shorthand, value), implied) in SHORTHANDS {
        if expanded.get(*shorthand).is_some_and(|stated| stated == value) {
            expanded.remove(*shorthand);
            for (name, value) in *implied {
                expanded.entry((*name).to_owned()).or_insert_with(|| (*value).to_owned());
            }
        }
    }
    expanded.retain(|name, value| !is_removed(name, value));
    expanded
}

/// The value that a table has for an option: the stated one, that of a shorthand, or the default. Keywords may be in either case.
pub fn value(options: &BTreeMap<String, String>, name: &str) -> Option<String> {
    expanded(options).remove(name).or_else(|| Some(find_option(OPTIONS, name)?.default?.to_owned()))
}

pub fn is_enabled(options: &BTreeMap<String, String>, name: &str) -> bool {
    value(options, name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}
