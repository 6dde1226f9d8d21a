//! The options of CREATE TABLE and ALTER TABLE SET OPTIONS. A table stores their names and keywords in lower case.

use super::ValueType::{self, Bool, Keyword, Number, Size, Text};
use super::{OptionSpec, option};

/// Accepted for scripts of other systems, and never stored.
pub const CHANGE_TRACKING: &str = "CHANGE_TRACKING";

const WRITE_MODE: ValueType = Keyword(&["COPY_ON_WRITE", "MERGE_ON_READ"]);

#[rustfmt::skip]
pub const OPTIONS: &[OptionSpec] = &[
    option("AUTO_OPTIMIZE", Bool, "Maintains the table automatically.").default("TRUE"),
    option("DATA_RETENTION_NUM_SNAPSHOTS_TO_KEEP", Number { min: 1, max: 10_000 }, "The maximum number of snapshots.")
        .default("500"),
    option("DATA_RETENTION_PERIOD_IN_HOURS", Number { min: 0, max: 87_600 }, "How long a superseded snapshot is kept.")
        .default("120"),
    option("ENABLE_SCHEMA_EVOLUTION", Bool, "Lets loads add and widen columns.").default("FALSE"),
    option("RECOMPRESS", Bool, "Encodes a Parquet column again if its copy would be much larger.").default("TRUE"),
    option("STORAGE_SERIALIZATION_POLICY", Keyword(&["OPTIMIZED", "COMPATIBLE"]), "Which encodings new data files may use.")
        .default("OPTIMIZED"),
    option("TARGET_FILE_SIZE", Size { min: 1 << 20, max: 8 << 30 }, "The target size of data files."),
    option(CHANGE_TRACKING, Bool, "Every table tracks its changes, so only TRUE is accepted.").default("TRUE"),
    option("LOAD_FORMAT", Text, "The format options that the table remembers for later loads.").default("''").level(2),
    option("COMPRESS_METADATA", Bool, "Writes metadata files with gzip.").default("FALSE").level(3),
    option("WRITE_MODE", WRITE_MODE, "Whether statements rewrite data files or write delete files.")
        .default("COPY_ON_WRITE").level(3),
    option("DELETE_MODE", WRITE_MODE, "Overrides WRITE_MODE for DELETE.").level(3),
    option("UPDATE_MODE", WRITE_MODE, "Overrides WRITE_MODE for UPDATE.").level(3),
    option("MERGE_MODE", WRITE_MODE, "Overrides WRITE_MODE for MERGE INTO.").level(3),
    option("DEFER_REWRITES", Bool, "Makes merge-on-read statements leave all rewriting to compaction.").default("FALSE").level(3),
    option("STRICT", Bool, "Holds a file whose values would be changed, lost or misplaced.").default("FALSE").level(4),
    option("ALLOW_EXTERNAL_REWRITES", Bool, "Lets other engines rewrite loaded rows, which ends REVERT for their files.")
        .default("TRUE").strict_default("FALSE").level(4),
    option("EVOLUTION_REWRITE_LIMIT", Size { min: 0, max: 1 << 50 }, "The largest strict table that schema evolution rewrites to widen a column.")
        .default("0").level(5),
    option("ALLOW_FORMAT_UPGRADE", Bool, "Lets other engines upgrade the table to Iceberg version 3, which ends REVERT.")
        .default("TRUE").level(5),
];
