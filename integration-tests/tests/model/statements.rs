//! The SQL of the operations.

use stevedore_integration_tests::site::{ARCHIVE, STAGE, create_pipe};
use uuid::Uuid;

use super::operations::{
    Adoption, Dml, Keying, Op, Opt, Options, Reloading, Reversal, rescues, skips_deliveries,
};
use super::oracle::Intent;

/// `token` identifies one load of a row. Copies of the table keep it, and a second load gets another.
const COLUMNS: &str = "(id INT CHECK (id >= 0), v VARCHAR, n INT CHECK (n::INT = 0), p TUPLE(a INT), \
                       rest VARIANT, token VARCHAR DEFAULT uuid(), note VARCHAR)";

const FORMAT: &str = "TYPE = CSV PARSE_HEADER = TRUE MISSING_FIELD_AS = FIELD_DEFAULT";

/// No delivery is a duplicate or empty, so those codes must never stop one.
const WARNINGS: &str = "(unmatched_fields, incomplete_file, duplicate_content, empty_file)";

/// Makes `mirror` equal to the table. The weights of a row add up to the number of its copies.
pub const START_STREAM: [&str; 2] = [
    "CREATE OR REPLACE STREAM changes ON TABLE t APPEND_ONLY = FALSE",
    "CREATE OR REPLACE TABLE mirror AS SELECT token, v, 1::INT AS weight FROM t",
];

pub const PENDING_CHANGES: &str = "SELECT token, v, change$action FROM changes ORDER BY 1, 2, 3";

pub const MERGE_ON_READ: [&str; 2] = [
    "ALTER TABLE t SET OPTIONS (WRITE_MODE = MERGE_ON_READ, DEFER_REWRITES = TRUE)",
    "ALTER TABLE mirror SET OPTIONS (WRITE_MODE = MERGE_ON_READ, DEFER_REWRITES = TRUE)",
];

pub fn unique_name() -> String {
    format!("x{}", Uuid::new_v4().simple())
}

pub fn copy(options: &Options) -> String {
    let purge_to = format!("PURGE_TO = 's3://{ARCHIVE}'");
    let (mut source, mut clauses) = ("FROM @s", Vec::new());
    let tolerates_errors =
        options.contains(&Opt::Continue) || options.contains(&Opt::SkipFile) || skips_deliveries(options);
    for option in options {
        match option {
            Opt::Continue => clauses.push("ON_ERROR = CONTINUE"),
            Opt::SkipFile => clauses.push("ON_ERROR = SKIP_FILE"),
            Opt::Rejects => clauses.extend(tolerates_errors.then_some("REJECTS = rejects")),
            Opt::SkipChanged => clauses.push("ON_CHANGE = SKIP"),
            Opt::Replace => clauses.push("ON_CHANGE = REPLACE"),
            Opt::Append => clauses.push("ON_CHANGE = APPEND"),
            Opt::FailChanged => clauses.push("ON_CHANGE = ERROR"),
            Opt::SkipWarned => clauses.extend(["ON_WARNING = SKIP_FILE", WARNINGS]),
            Opt::AbortWarned => clauses.extend(["ON_WARNING = ABORT", WARNINGS]),
            Opt::AcceptWarned => clauses.push("ON_WARNING = CONTINUE"),
            Opt::Rescue => clauses.extend(rescues(options).then_some("RESCUED_DATA_COLUMN = rest")),
            Opt::FieldCount => clauses.push("FILE_FORMAT = (FORMAT_NAME = 'two_fields')"),
            Opt::Purge if options.contains(&Opt::Archive) => clauses.push(&purge_to),
            Opt::Purge => clauses.push("PURGE = TRUE"),
            Opt::Marker => clauses.push("MARKER_FILE = '_SUCCESS'"),
            Opt::SkipDelivery => {
                clauses.extend(skips_deliveries(options).then_some("ON_ERROR = SKIP_DELIVERY"))
            }
            Opt::Pattern => clauses.push("PATTERN = '.*a[.]csv'"),
            Opt::FirstDay => source = "(id, v) FROM (SELECT id, v FROM @s WHERE day = 1)",
            Opt::RowFilter => source = "(id, v) FROM (SELECT id, v FROM @s WHERE v <> 'first')",
            Opt::Archive | Opt::Events | Opt::SmallBatches | Opt::InTransaction => {}
        }
    }
    format!("COPY INTO t {source} {}", clauses.join(" "))
}

/// The statements of an operation that consists only of SQL, separated by semicolons. REVERT names `target`.
pub fn of(intent: &Intent, target: &str) -> String {
    let rows = || {
        let tokens: String = intent.tokens.iter().map(|token| format!(", '{token}'")).collect();
        format!("token IN (''{tokens})")
    };
    let copy_of = |table: &str| {
        format!("{COLUMNS} PARTITION BY (v) AS SELECT id, v, 0, NULL, rest, token, note FROM {table}")
    };
    let name = unique_name();
    match &intent.op {
        Op::Load(_, options) => copy(options),
        Op::CreatePipe(options) => {
            let events = if options.contains(&Opt::Events) { "INTEGRATION = 'events'" } else { "" };
            let size = if options.contains(&Opt::SmallBatches) { "BATCH_SIZE = 1" } else { "" };
            create_pipe(&format!("{events} {size}"), &copy(options))
        }
        Op::DropPipe => "DROP PIPE p".into(),
        Op::Pause => "ALTER PIPE p SET PIPE_EXECUTION_PAUSED = TRUE".into(),
        Op::Resume => "ALTER PIPE p SET PIPE_EXECUTION_PAUSED = FALSE".into(),
        Op::Refresh => "ALTER PIPE p REFRESH".into(),
        Op::Retry => "ALTER PIPE p RETRY".into(),
        Op::Dismiss => "ALTER PIPE p DISMISS".into(),
        Op::Adopt(what) => format!("ALTER PIPE p ADOPT {}", format!("{what:?}").to_uppercase()),
        Op::Reload(Reloading::All) => "ALTER PIPE p RELOAD".into(),
        Op::Reload(Reloading::Pattern) => "ALTER PIPE p RELOAD PATTERN = '.*a[.]csv'".into(),
        Op::Reload(Reloading::DryRun) => "ALTER PIPE p RELOAD DRY RUN".into(),
        Op::Change(Dml::Delete, _) => format!("DELETE FROM t WHERE {}", rows()),
        Op::Change(Dml::Update, _) => format!("UPDATE t SET v = 'updated' WHERE {}", rows()),
        Op::Change(Dml::Merge, _) => format!(
            "MERGE INTO t USING (SELECT token FROM t WHERE {}) AS d ON t.token = d.token WHEN MATCHED THEN DELETE",
            rows()
        ),
        Op::Change(Dml::Replace, _) => format!(
            "REPLACE INTO t (token) ON (token) DELETE WHEN gone SELECT token, true AS gone FROM t WHERE {}",
            rows()
        ),
        Op::Change(Dml::Overwrite, _) => format!("INSERT OVERWRITE t SELECT * FROM t WHERE NOT ({})", rows()),
        Op::Deduplicate => "INSERT OVERWRITE t SELECT DISTINCT * FROM t".into(),
        Op::Truncate => "TRUNCATE TABLE t".into(),
        Op::Revert(file, reversal) => match reversal {
            Reversal::File => format!("REVERT FILE '{file}' IN {target} ON_UPDATED = DELETE"),
            Reversal::Forget => format!("REVERT FILE '{file}' IN {target} FORGET ON_UPDATED = DELETE"),
            Reversal::AllDeliveries => format!("REVERT FILE '{file}' IN {target} ALL DELIVERIES ON_UPDATED = DELETE"),
            Reversal::Job => format!("REVERT JOB '{}' IN {target} ON_UPDATED = DELETE", intent.job.as_ref().unwrap()),
        },
        Op::Compact => "OPTIMIZE TABLE t ALL".into(),
        Op::RewriteFiles => "OPTIMIZE TABLE t REWRITE".into(),
        Op::Consume => {
            "INSERT INTO mirror SELECT token, v, CASE WHEN change$action = 'INSERT' THEN 1 ELSE -1 END FROM changes".into()
        }
        Op::SumChanges => "REPLACE INTO mirror ON (token, v) DELETE WHEN total = 0 \
                           SELECT token, v, sum(weight) AS total FROM mirror WHERE v IS NOT NULL GROUP BY token, v"
            .into(),
        Op::Rebuild => format!("CREATE OR REPLACE TABLE t {}", copy_of("t")),
        Op::Swap => format!("CREATE TABLE fresh {}; RENAME TABLE t TO {name}; RENAME TABLE fresh TO t", copy_of("t")),
        Op::CopyToSpare => format!("CREATE OR REPLACE TABLE spare {}", copy_of("t")),
        Op::SwapWith => "ALTER TABLE t SWAP WITH spare".into(),
        Op::AdoptOnTable(Adoption::History) => "ALTER TABLE t ADOPT HISTORY".into(),
        Op::AdoptOnTable(Adoption::Files) => "ALTER TABLE t ADOPT FILES FROM @s".into(),
        Op::AdoptOnTable(Adoption::Nothing) => "ALTER TABLE t ADOPT NOTHING".into(),
        Op::Recreate => create_table(),
        Op::DropAndUndrop => "DROP TABLE t; UNDROP TABLE t".into(),
        Op::RenameAndBack => format!("RENAME TABLE t TO {name}; RENAME TABLE {name} TO t"),
        Op::AddColumn => format!("ALTER TABLE t ADD COLUMN {name} INT"),
        Op::AddConstraint => format!("ALTER TABLE t ADD CHECK (v <> '{name}')"),
        Op::FillNulls => "UPDATE t SET n = 0, note = 'filled' WHERE n IS NULL OR note IS NULL".into(),
        Op::SetNotNull { with_modify: true } => "ALTER TABLE t MODIFY COLUMN note NOT NULL DEFAULT 'none'".into(),
        Op::SetNotNull { with_modify: false } => {
            "ALTER TABLE t MODIFY COLUMN note DEFAULT 'none'; ALTER TABLE t ALTER COLUMN note SET NOT NULL".into()
        }
        Op::DropNotNull => {
            "ALTER TABLE t ALTER COLUMN note DROP NOT NULL; ALTER TABLE t MODIFY COLUMN note DEFAULT NULL".into()
        }
        Op::RewriteColumn => "ALTER TABLE t MODIFY COLUMN n VARCHAR".into(),
        Op::NumberColumn => "ALTER TABLE t MODIFY COLUMN n BIGINT".into(),
        Op::Partition(fields) => format!("ALTER TABLE t SET PARTITION BY ({fields})"),
        Op::Cluster(columns) => format!("ALTER TABLE t CLUSTER BY ({columns})"),
        Op::DropClusterKey => "ALTER TABLE t DROP CLUSTER KEY".into(),
        Op::EnableEvolution => "ALTER TABLE t SET OPTIONS (ENABLE_SCHEMA_EVOLUTION = TRUE)".into(),
        Op::RecreateStage => format!("DROP STAGE s; {}", create_stage()),
        op => unreachable!("{op:?} is not a statement"),
    }
}

pub fn create_table() -> String {
    format!("CREATE OR REPLACE TABLE t {COLUMNS}")
}

/// Keys and sequences must be NOT NULL. `day` comes from a file's directory.
pub fn create_change_table() -> String {
    create_table()
        .replace("id INT", "id INT NOT NULL DEFAULT 0")
        .replace("v VARCHAR", "v VARCHAR NOT NULL DEFAULT '', day INT NOT NULL DEFAULT 0")
}

pub fn create_keyed_table(keying: &Keying) -> String {
    let list = |clause: &str, columns: &[String]| match columns {
        [] => String::new(),
        _ => format!("{clause} ({})", columns.join(", ")),
    };
    format!(
        "CREATE TABLE {} FROM CHANGES t {} {} {} {} {} {} MAX_DELAY = {} {}",
        keying.table,
        list("ON", &keying.key),
        list("SEQUENCE BY", &keying.sequence),
        if keying.with_ties { "WITH TIES" } else { "" },
        if keying.deletes { "DELETE WHEN id % 3 = 0" } else { "" },
        list("RESYNC BY", &keying.sequence[..usize::from(keying.resyncs)]),
        keying.placeholder.as_ref().map(|text| format!("UNCHANGED VALUE '{text}'")).unwrap_or_default(),
        if keying.is_automatic { "0" } else { "24 HOUR" },
        keying.options,
    )
}

pub fn replace_keyed_table(keying: &Keying) -> String {
    create_keyed_table(keying).replacen("CREATE", "CREATE OR REPLACE", 1)
}

pub fn replace_keyed_table_badly(keying: &Keying) -> String {
    replace_keyed_table(&Keying { deletes: true, ..keying.clone() }).replace("id % 3", "v::INT")
}

pub fn read(table: &str) -> String {
    format!("SELECT *, source$job AS job, source$file AS file, source$row AS record FROM {table}")
}

pub fn refresh(keying: &Keying) -> String {
    format!("ALTER TABLE {} REFRESH", keying.table)
}

pub fn create_formats(has_titles: bool, splits: bool) -> [String; 2] {
    let members = if splits { "" } else { "MEMBER_PATTERN = 'selected.csv'" };
    let header = if has_titles { "HEADER_PATTERN = '^id,v'" } else { "" };
    [("feed", ""), ("two_fields", "FIELD_COUNT = 2")]
        .map(|(name, count)| format!("CREATE FILE FORMAT {name} {FORMAT} {members} {header} {count}"))
}

pub fn validate_files(directory: &str) -> String {
    format!(
        "COPY INTO t FROM 's3://{directory}' CONNECTION = (CONNECTION_NAME = 'lake') FILE_FORMAT = (FORMAT_NAME = 'feed') \
         ON_WARNING = SKIP_FILE (duplicate_content) VALIDATION_MODE = RETURN_ERRORS"
    )
}

pub fn create_stage() -> String {
    format!(
        "CREATE OR REPLACE STAGE s URL = 's3://{STAGE}' CONNECTION = (CONNECTION_NAME = 'lake') \
         FILE_FORMAT = (FORMAT_NAME = 'feed')"
    )
}
