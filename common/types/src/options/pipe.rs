//! The options of CREATE PIPE and ALTER PIPE.

use super::ValueType::{Bool, Duration, Keyword, Number, Object, Text};
use super::{OptionSpec, option};

pub const MAX_BATCH_SIZE: u32 = 50_000;

#[rustfmt::skip]
pub const OPTIONS: &[OptionSpec] = &[
    option("AUTO_INGEST", Bool, "Finds new files automatically.").default("FALSE"),
    option("BATCH_SIZE", Number { min: 1, max: MAX_BATCH_SIZE as u64 },
        "The maximum number of files in a batch. A full batch does not wait.")
        .default("5000"),
    option("COMMENT", Text, "A description of the pipe.").default("''"),
    option("ERROR_INTEGRATION", Object, "A webhook for this pipe alone. Prefer one with WATCH."),
    option("IDLE_ALERT_AFTER", Duration, "Raises an alert when no file has arrived for this long."),
    option("INTEGRATION", Object, "The event source that announces files."),
    option("LIST_INTERVAL", Duration, "The pause between listings, which otherwise adapts to the location."),
    option("MAX_DELAY", Duration, "How long a file waits for others to join its batch.").default("5 SECOND"),
    option("PIPE_EXECUTION_PAUSED", Bool,
        "A paused pipe finishes its batch, and then only collects files.")
        .default("FALSE"),
    option("START_WITH", Keyword(&["EXISTING", "NEW"]),
        "NEW skips the files that exist now, unless they change or you name them.")
        .default("EXISTING"),
    option("WAREHOUSE", Object, "The workers that load the files; by default those of the session."),
];
