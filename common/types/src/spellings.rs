//! What users of other databases write, and what it is called here.
//!
//! A name with one meaning is an alias. Anything else has a hint, which is looked up only after a statement has been refused.
//! The options of file formats depend on their values, and are translated in `file_format::snowflake`.

use Answer::{Alias, Hint};
use Kind::{
    Aggregate, Column, Database, Feature, Function, OptionName, Syntax, Table, TableFunction, Type, Variable,
};

use crate::Error;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Type,
    Function,
    Aggregate,
    TableFunction,
    /// A keyword that is taken for a column.
    Column,
    /// A built-in variable of a script.
    Variable,
    /// A schema that is taken for a database.
    Database,
    /// A table that does not exist. Those of `system` are named with their database.
    Table,
    /// An option of a stage, a table, a task or COPY INTO.
    OptionName,
    /// What a "not supported" or "not supported yet" error names.
    Feature,
    /// A pattern of tokens. Those before `…` start the statement, apart from OR REPLACE and OR ALTER. Those after it surround the
    /// syntax error, whose position `^` marks; without `^`, they may be anywhere. `_` is any token.
    Syntax,
}

#[derive(Clone, Copy)]
enum Answer {
    Alias(&'static str),
    Hint(&'static str),
}

pub const GLOBAL_NAMES: &str =
    "names of stages, file formats, pipes and tasks are global: write the name without a database or schema";
pub const NO_SCHEMAS: &str =
    "a database has no schemas: of database.schema, keep one name, and write schema.table or database.table";
pub const NO_TABLE_STAGES: &str = "a table has no stage: write CREATE STAGE, or use your own stage @~";

const UNIQUE_KEY: Answer = Hint(
    "remove it; to keep one row per key, use MERGE INTO or a keyed table: CREATE OR REPLACE TABLE k FROM CHANGES … ON (…) \
     creates one, or changes its key",
);
const FOREIGN_KEY: Answer = Hint("remove it; references between tables are not enforced");
const GENERATED_KEY: Answer =
    Hint("write VARCHAR DEFAULT uuid(), or number the rows with row_number() in INSERT … SELECT");
const CLUSTERING: Answer =
    Hint("remove it; to let filters skip files, give the table PARTITION BY (…) or CLUSTER BY (…)");
const VACUUM: Answer = Hint("write OPTIMIZE TABLE t, or VACUUM DROP TABLE for the files of dropped tables");
const MAINTENANCE: Answer = Hint("write OPTIMIZE TABLE t, which compacts files and expires snapshots");
const PARTITIONING: Answer = Hint("write ALTER TABLE t SET PARTITION BY (…), and list all fields");
const COMPUTED_COLUMN: Answer = Hint("compute the value in the SELECT of COPY INTO or INSERT, or in a view");
const DELETE_QUALIFY: Answer = Hint(
    "write WHERE (id) IN (SELECT id FROM t QUALIFY …), where id differs in every row; for loaded rows, use \
     source$job, source$file, source$row",
);
const SHOW_SUBQUERY: Answer = Hint(
    "SHOW cannot be a subquery: select from a table such as system.problems; SHOW TABLES FROM system lists them",
);
const LOAD_WARNINGS: Answer =
    Hint("write SELECT * FROM system.load_warnings, or SHOW PROBLEMS for those that need attention");
const CONNECTION: Answer = Hint("use CREATE CONNECTION, and put its CONNECTION_NAME in CONNECTION = (…)");
const PIVOT: Answer = Hint(
    "group the rows, and write an aggregate for each column: sum(amount) FILTER (WHERE region = 'eu') AS eu",
);
const UNPIVOT: Answer = Hint(
    "write a SELECT for each column, and join them with UNION ALL: SELECT id, 'eu' AS region, eu AS amount FROM t",
);
const ASOF_JOIN: Answer = Hint(
    "write JOIN b ON a.id = b.id AND a.ts >= b.ts, and keep the latest match with \
     QUALIFY row_number() OVER (PARTITION BY a.id, a.ts ORDER BY b.ts DESC) = 1",
);
const ROW_COUNT: Answer = Hint(
    "keep the statement's result: LET r RESULTSET := UPDATE …; FOR c IN r DO n := c.\"number of rows updated\"; END FOR",
);

#[rustfmt::skip]
const SPELLINGS: &[(Kind, &[&str], Answer)] = &[
    (Type, &["INT2"], Alias("SMALLINT")),
    (Type, &["INT4"], Alias("INT")),
    (Type, &["FLOAT8"], Alias("DOUBLE")),
    (Type, &["NVARCHAR", "NCHAR", "VARCHAR2"], Alias("VARCHAR")),
    (Type, &["BYTEA"], Alias("BINARY")),
    (Type, &["JSONB"], Alias("VARIANT")),
    (Type, &["TIMESTAMP_NTZ", "TIMESTAMPNTZ", "TIMESTAMP_LTZ", "TIMESTAMPLTZ"], Alias("TIMESTAMP")),
    (Type, &["TIMESTAMPTZ"], Alias("TIMESTAMP_TZ")),
    (Type, &["ARRAY"], Hint("write VARIANT for a JSON array, or ARRAY(T), as in ARRAY(VARCHAR)")),
    (Type, &["OBJECT", "STRUCT"], Hint("write VARIANT for a JSON object, or TUPLE(a T, …) for fixed fields")),
    (Type, &["UUID"], Hint("write VARCHAR")),
    (Type, &["TIME", "TIMETZ"], Hint("write VARCHAR for a time of day, or TIMESTAMP with its date")),
    (Type, &["SERIAL", "BIGSERIAL"], GENERATED_KEY),

    (Function, &["ceiling"], Alias("ceil")),
    (Function, &["endswith"], Alias("ends_with")),
    (Function, &["gen_random_uuid", "uuid_string"], Alias("uuid")),
    (Function, &["lcase"], Alias("lower")),
    (Function, &["len"], Alias("length")),
    (Function, &["md5_hex"], Alias("md5")),
    (Function, &["rand"], Alias("random")),
    (Function, &["sign"], Alias("signum")),
    (Function, &["startswith"], Alias("starts_with")),
    (Function, &["to_timestamp_tz", "to_timestamp_ltz"], Alias("to_timestamp")),
    (Function, &["truncate"], Alias("trunc")),
    (Function, &["try_to_timestamp_tz", "try_to_timestamp_ltz"], Alias("try_to_timestamp")),
    (Function, &["ucase"], Alias("upper")),
    (Function, &["charindex"], Hint("write locate(part, s)")),
    (Function, &["current_role"], Hint("SHOW ROLES marks the current role in is_current")),
    (Function, &["current_schema"], Hint("write current_database()")),
    (Function, &["get_ddl"], Hint("write SHOW CREATE TABLE t, or the same for another kind of object")),
    (Function, &["getdate", "sysdate"], Hint("write now()")),
    (Function, &["nullifzero"], Hint("write nullif(x, 0)")),
    (Function, &["strftime"], Hint("write to_string(d, '%Y-%m-%d')")),
    (Function, &["strptime"], Hint("write to_timestamp(s, '%Y-%m-%d')")),
    (Function, &["zeroifnull"], Hint("write coalesce(x, 0)")),

    (Aggregate, &["any", "any_value"], Alias("first_value")),
    (Aggregate, &["approx_count_distinct"], Alias("approx_distinct")),
    (Aggregate, &["group_array", "list"], Alias("array_agg")),
    (Aggregate, &["group_concat", "listagg"], Alias("string_agg")),
    (Aggregate, &["std", "stddev_samp"], Alias("stddev")),
    (Aggregate, &["variance_pop"], Alias("var_pop")),
    (Aggregate, &["variance_samp"], Alias("var_samp")),

    (TableFunction, &["numbers_mt"], Alias("numbers")),
    (TableFunction, &["system$stream_has_data", "system$stream_status"], Alias("stream_status")),
    (TableFunction, &["system$task_history"], Alias("task_history")),
    (TableFunction, &["generator"], Hint("write numbers(n)")),
    (TableFunction, &["information_schema.copy_history"], Hint("write copy_history('t'), and filter it with WHERE")),
    (TableFunction, &["information_schema.task_history"], Hint("write task_history()")),
    (TableFunction, &["split_to_table"], Hint("write unnest(split(s, ',')) AS parts (value)")),
    (TableFunction, &["validate", "validate_pipe_load"],
        Hint("COPY INTO lists bad rows with VALIDATION_MODE = RETURN_ERRORS, and keeps them with REJECTS = <table>")),

    (Column, &["all"], Hint("for ORDER BY ALL, list the columns or their positions: ORDER BY 1, 2")),
    (Column, &["sqlrowcount"], ROW_COUNT),
    (Variable, &["sqlrowcount"], ROW_COUNT),

    (Database, &["public"], Hint("a database has no schemas: omit PUBLIC from names, and remove USE SCHEMA PUBLIC")),

    (Table, &["show"], SHOW_SUBQUERY),
    (Table, &["system.warnings"], LOAD_WARNINGS),

    (OptionName, &["CREDENTIALS"], Hint("put ACCESS_KEY_ID and SECRET_ACCESS_KEY in CONNECTION = (…)")),
    (OptionName, &["DATA_RETENTION_TIME_IN_DAYS"], Hint("set the table's DATA_RETENTION_PERIOD_IN_HOURS")),
    (OptionName, &["DIRECTORY"], Hint("remove it; list_stage(location => '@stage') returns the files of any stage")),
    (OptionName, &["ENCRYPTION"], Hint("remove it; reading files with SSE-S3 or SSE-KMS needs no option")),
    (OptionName, &["FILE_PROCESSOR"], Hint("use a FILE_FORMAT")),
    (OptionName, &["INCLUDE_METADATA"], Hint("load FROM (SELECT *, metadata$filename, metadata$file_row_number FROM …)")),
    (OptionName, &["SIZE_LIMIT"], Hint("MAX_FILES limits how much one statement loads")),
    (OptionName, &["STORAGE_INTEGRATION"], CONNECTION),
    (OptionName, &["USER_TASK_MANAGED_INITIAL_WAREHOUSE_SIZE"], Hint("remove it; a task runs on the cluster's workers")),
    (OptionName, &["USER_TASK_MINIMUM_TRIGGER_INTERVAL_IN_SECONDS"], Hint("remove it; to space out the runs, add a SCHEDULE")),
    (OptionName, &["USER_TASK_TIMEOUT_MS"], Hint("write statement_timeout = <seconds>, which limits each statement")),

    (Feature, &["PRIMARY KEY", "PRIMARY KEY on a column", "UNIQUE", "UNIQUE on a column"], UNIQUE_KEY),
    (Feature, &["FOREIGN KEY", "REFERENCES on a column"], FOREIGN_KEY),
    (Feature, &["AUTOINCREMENT on a column", "AUTO_INCREMENT on a column", "IDENTITY on a column", "CREATE SEQUENCE"], GENERATED_KEY),
    (Feature, &["AS on a column"], COMPUTED_COLUMN),
    (Feature, &["QUALIFY in DELETE"], DELETE_QUALIFY),
    (Feature, &["CREATE INDEX"], CLUSTERING),
    (Feature, &["CREATE TEMPORARY TABLE"], Hint("write CREATE TABLE, and DROP TABLE afterwards")),
    (Feature, &["CREATE TEMPORARY STAGE"], Hint("write CREATE STAGE, or use your own stage @~")),
    (Feature, &["ATTACH TABLE"], Hint("for an Iceberg table, write CREATE TABLE t FROM ICEBERG '<metadata file>'")),
    (Feature, &["VACUUM"], VACUUM),
    (Feature, &["SELECT INTO"], Hint("for a variable, write x := (SELECT …); for a table, write CREATE TABLE t AS SELECT …")),
    (Feature, &["CREATE DYNAMIC TABLE", "CREATE MATERIALIZED VIEW"],
        Hint("write CREATE VIEW, or store the rows with CREATE TASK k SCHEDULE = 5 MINUTE AS INSERT OVERWRITE t SELECT …")),
    (Feature, &["PIVOT"], PIVOT),
    (Feature, &["UNPIVOT"], UNPIVOT),
    (Feature, &["ASOF JOIN"], ASOF_JOIN),
    (Feature, &["SEMI JOIN"], Hint("write LEFT SEMI JOIN")),
    (Feature, &["ANTI JOIN"], Hint("write LEFT ANTI JOIN")),
    (Feature, &["ALTER TABLE UNSET OPTIONS"], Hint("SET the option to its default; SET COMMENT = '' removes a comment")),
    (Feature, &["ALTER TABLE FLASHBACK"],
        Hint("undo a load with REVERT JOB, or write INSERT OVERWRITE t SELECT * FROM t AT (SNAPSHOT => '<id>')")),

    (Syntax, &["… STAGE _ ^ .", "… FORMAT _ ^ .", "… PIPE _ ^ .", "… TASK _ ^ .", "… AFTER _ ^ ."], Hint(GLOBAL_NAMES)),
    (Syntax, &["_ STAGE … EXISTS _ ^ .", "_ FILE … EXISTS _ ^ .", "_ PIPE … EXISTS _ ^ .", "_ TASK … EXISTS _ ^ ."], Hint(GLOBAL_NAMES)),
    (Syntax, &["… FILE_FORMAT _ _ ^ .", "… FORMAT_NAME _ _ ^ .", "… AFTER _ , _ ^ .", "… AFTER _ , _ , _ ^ ."], Hint(GLOBAL_NAMES)),
    (Syntax, &["_ STORAGE INTEGRATION"], CONNECTION),
    (Syntax, &["CREATE … ^ CLONE"], Hint("copy a table with CREATE TABLE copy AS SELECT * FROM t, which starts a new load history")),
    (Syntax, &["CREATE … ^ USING TEMPLATE"],
        Hint("`stevedore load` creates a table from files, and infer_schema(location => '@stage') returns their columns")),
    (Syntax, &["CREATE … ^ GENERATED _ AS IDENTITY", "CREATE … ^ GENERATED BY DEFAULT"], GENERATED_KEY),
    (Syntax, &["CREATE … ^ GENERATED ALWAYS AS (", "ALTER TABLE … ^ GENERATED ALWAYS AS ("], COMPUTED_COLUMN),
    (Syntax, &["CREATE … ^ PRIMARY KEY", "CREATE … ^ UNIQUE", "CREATE … ^ CONSTRAINT _ PRIMARY KEY"], UNIQUE_KEY),
    (Syntax, &["CREATE … ^ FOREIGN KEY", "CREATE … ^ REFERENCES"], FOREIGN_KEY),
    (Syntax, &["CREATE TABLE _ CLUSTER BY"], Hint("write CLUSTER BY (…) after the columns, and before AS")),
    (Syntax, &["CREATE … ^ COLLATE"], Hint("remove it; to ignore letter case, compare lower(s)")),
    (Syntax, &["CREATE … ^ COPY GRANTS FROM CHANGES", "CREATE TABLE _ FROM CHANGES … ^ COPY GRANTS", "CREATE TABLE _ . _ FROM CHANGES … ^ COPY GRANTS"],
        Hint("remove it; a keyed table that is replaced keeps its grants if it follows the same change table")),
    (Syntax, &["CREATE … ^ COPY GRANTS"], Hint("remove it; CREATE OR ALTER changes an object and keeps its grants")),
    (Syntax, &["CREATE SCHEMA … ^ COMMENT", "CREATE DATABASE … ^ COMMENT", "CREATE TRANSIENT SCHEMA", "CREATE TRANSIENT DATABASE"],
        Hint("write only CREATE DATABASE and the name")),
    (Syntax, &["CREATE SECURE VIEW"],
        Hint("remove SECURE; readers need SELECT only on the view, but its definition is not hidden")),
    (Syntax, &["CREATE PROCEDURE … ^ EXECUTE AS CALLER"], Hint("remove it; a procedure always runs with its caller's privileges")),
    (Syntax, &["CREATE PROCEDURE … ^ EXECUTE AS OWNER"],
        Hint("remove it, and grant the callers what the body needs; a procedure always runs with its caller's privileges")),
    (Syntax, &["CREATE STREAM … ^ INSERT_ONLY"], Hint("write APPEND_ONLY")),
    (Syntax, &["CREATE STREAM … ON ^ STAGE"], Hint("to load the new files of a stage, write CREATE PIPE")),
    (Syntax, &["CREATE STREAM … ^ SHOW_INITIAL_ROWS"],
        Hint("remove it; create the stream before the first load, or copy the existing rows with INSERT … SELECT")),
    (Syntax, &["ALTER TABLE … PARTITION ^ FIELD", "ALTER TABLE … ^ PARTITION BY"], PARTITIONING),
    (Syntax, &["ALTER TABLE … ^ REPLACE PARTITION FIELD", "ALTER TABLE … SET PROPERTIES ^ PARTITIONING"], PARTITIONING),
    (Syntax, &["ALTER TABLE … SET PROPERTIES ^ SORTED_BY"], Hint("write ALTER TABLE t CLUSTER BY (…)")),
    (Syntax, &["ALTER TABLE … SET PROPERTIES ^ _", "ALTER TABLE … SET TBLPROPERTIES ^ _"], Hint("write SET OPTIONS (NAME = value, …)")),
    (Syntax, &["ALTER TABLE … ^ EXECUTE OPTIMIZE", "ALTER TABLE … ^ EXECUTE EXPIRE_SNAPSHOTS"], MAINTENANCE),
    (Syntax, &["CALL … ^ . REWRITE_DATA_FILES", "CALL … ^ . SYSTEM . REWRITE_DATA_FILES"], MAINTENANCE),
    (Syntax, &["CALL … ^ . EXPIRE_SNAPSHOTS", "CALL … ^ . SYSTEM . EXPIRE_SNAPSHOTS"], MAINTENANCE),
    (Syntax, &["ALTER TABLE … DROP COLUMN _ ^ ,", "ALTER TABLE … DROP _ ^ ,", "ALTER TABLE … DROP COLUMNS ^ _"],
        Hint("write one ALTER TABLE t DROP COLUMN c for each column")),
    (Syntax, &["ALTER TABLE … SET KEY ^ _", "ALTER TABLE … SET PRIMARY ^ KEY", "ALTER TABLE … IDENTIFIER ^ FIELDS"],
        Hint("only a keyed table has a key: CREATE OR REPLACE TABLE k FROM CHANGES … ON (…) creates one, or changes its key")),
    (Syntax, &["ALTER TABLE … ^ DROP DEFAULT"], Hint("write SET DEFAULT NULL, or omit the DEFAULT in CREATE OR ALTER TABLE")),
    (Syntax, &["ALTER TABLE … MODIFY COLUMN _ ^ SET", "ALTER TABLE … MODIFY COLUMN _ ^ DROP"], Hint("write ALTER instead of MODIFY")),
    (Syntax, &["ALTER TABLE … MODIFY _ ^ SET", "ALTER TABLE … MODIFY _ ^ DROP"], Hint("write ALTER instead of MODIFY")),
    (Syntax, &["ALTER TABLE … ^ USING"], Hint("write ALTER COLUMN c TYPE t USING c::t, which lets values change as in CAST")),
    (Syntax, &["ALTER PIPE … SET AS ^ _"], Hint("write CREATE OR ALTER PIPE p … AS COPY INTO …, and repeat the pipe's options")),
    (Syntax, &["ALTER PIPE _ RELOAD … ^ FORCE", "ALTER PIPE IF EXISTS _ RELOAD … ^ FORCE"],
        Hint("to reload all files and undo later deletes and updates, run the pipe's COPY with FORCE = TRUE ON_CHANGE = REPLACE")),
    (Syntax, &["DROP … ^ CASCADE"], Hint("remove CASCADE; a database is always dropped with its contents, and a table without its views")),
    (Syntax, &["DROP … ^ ,"], Hint("write one DROP for each object")),
    (Syntax, &["TRUNCATE … IF ^ EXISTS"], Hint("write TRUNCATE TABLE t, after CREATE TABLE IF NOT EXISTS if it may be missing")),
    (Syntax, &["INSERT … ^ ON CONFLICT", "INSERT … ^ ON DUPLICATE", "INSERT OR"], Hint("write REPLACE INTO t ON (key) …, or MERGE INTO")),
    (Syntax, &["INSERT … ^ BY NAME"], Hint("list the columns: INSERT INTO t (a, b) SELECT a, b …")),
    (Syntax, &["… ^ RETURNING", "DELETE … RETURNING ^ _"], Hint("remove RETURNING, and read the rows with a separate SELECT")),
    (Syntax, &["DELETE … ^ QUALIFY", "DELETE … QUALIFY ^ _"], DELETE_QUALIFY),
    (Syntax, &["… FROM ( SHOW", "… JOIN ( SHOW", "… AS ( SHOW"], SHOW_SUBQUERY),
    (Syntax, &["SHOW WARNINGS"], LOAD_WARNINGS),
    (Syntax, &["GRANT … ^ TABLES IN", "REVOKE … ^ TABLES IN"], Hint("write ON <database>.*, which covers existing and future tables")),
    (Syntax, &["SHOW GRANTS TO"], Hint("write SHOW GRANTS FOR ROLE r, or FOR USER u")),
    (Syntax, &["SET TIME ZONE"], Hint("write SET timezone = 'Europe/Berlin'")),
    (Syntax, &["ELSIF"], Hint("write ELSEIF")),
    (Syntax, &["COPY … COPY ^ _"],
        Hint("load with COPY INTO t FROM 'fs:///dir/a.csv' FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE), and export with \
              COPY INTO 'fs:///dir/' FROM (SELECT …); stevedore sql --data-dir also takes plain paths, and COPY … TO 'out.csv'")),
    (Syntax, &["CREATE SECRET", "CREATE PERSISTENT SECRET", "CREATE TEMPORARY SECRET"],
        Hint("write CREATE CONNECTION c STORAGE_TYPE = 's3' ACCESS_KEY_ID = '…' SECRET_ACCESS_KEY = '…', and give a stage or URL \
              CONNECTION = (CONNECTION_NAME = 'c')")),
    (Syntax, &["PIVOT"], PIVOT),
    (Syntax, &["UNPIVOT"], UNPIVOT),
    (Syntax, &["… ASOF JOIN"], ASOF_JOIN),
    (Syntax, &["DESC SELECT", "DESCRIBE SELECT"],
        Hint("typeof(x) returns the type of an expression, and infer_schema(location => '@stage') the columns of files")),
    (Syntax, &["VACUUM … ^ VACUUM"], VACUUM),
    (Syntax, &["SUMMARIZE"], Hint("write DESC t for the columns, and SELECT count(c), min(c), max(c) FROM t for their values")),
];

impl Kind {
    fn entries(self) -> impl Iterator<Item = (&'static str, Answer)> {
        let rows = SPELLINGS.iter().filter(move |(kind, ..)| *kind == self);
        rows.flat_map(|(_, spellings, answer)| spellings.iter().map(|spelling| (*spelling, *answer)))
    }

    /// Each accepted spelling, with our name.
    pub fn aliases(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.entries().filter_map(|(spelling, answer)| match answer {
            Alias(name) => Some((spelling, name)),
            Hint(_) => None,
        })
    }

    /// Each refused spelling, with its hint.
    pub fn hints(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.entries().filter_map(|(spelling, answer)| match answer {
            Hint(hint) => Some((spelling, hint)),
            Alias(_) => None,
        })
    }

    pub fn resolve_alias(self, written: &str) -> Option<&'static str> {
        self.aliases().find(|(spelling, _)| spelling.eq_ignore_ascii_case(written)).map(|(_, name)| name)
    }

    pub fn hint_for(self, written: &str) -> Option<&'static str> {
        self.hints().find(|(spelling, _)| spelling.eq_ignore_ascii_case(written)).map(|(_, hint)| hint)
    }

    /// Replaces the hint of an error, if there is one for what was written.
    pub fn explain(self, written: &str, error: Error) -> Error {
        match self.hint_for(written) {
            Some(hint) => error.hint(hint),
            None => error,
        }
    }
}

/// [`Error::not_supported_yet`], with the alternative if there is one.
pub fn missing_feature(feature: &str) -> Error {
    Feature.explain(feature, Error::not_supported_yet(feature))
}
