#![allow(clippy::unwrap_used)]

use super::*;

fn merged(applied: &str, script: &str, server: &str) -> String {
    let text = edited(script, &server_changes(applied, script, server).unwrap()).unwrap();
    crate::task::parse(&text).unwrap();
    text
}

fn table(columns: &str) -> String {
    format!("CREATE OR ALTER TABLE t ({columns}) STRICT = TRUE")
}

#[test]
fn a_part_is_the_servers_unless_the_script_has_changed_it() {
    for (applied, script, server, expected) in [
        ("a INT8, b TEXT", "a INT8, b TEXT", "a TINYINT NULL, b VARCHAR NULL", "a INT8, b TEXT"),
        ("a INT, b INT", "a INT, b BIGINT", "a VARCHAR NULL, b INT NULL", "a VARCHAR, b BIGINT"),
        ("a INT", "a BIGINT", "a VARCHAR NULL", "a BIGINT"),
        ("a INT", "a INT, c INT", "a INT NULL, b DATE NULL", "a INT, b DATE NULL, c INT"),
        ("a INT, b INT", "a INT, b INT", "x INT NULL, b INT NULL", "x INT NULL, b INT"),
        ("a INT, b INT", "a INT, b INT", "a INT NULL", "a INT"),
        ("a INT, b INT", "a INT", "a INT NULL, b INT NULL", "a INT"),
        ("a INT NOT NULL", "a INT NOT NULL", "a INT NULL DEFAULT NULL", "a INT DEFAULT NULL"),
        (
            "a INT NULL DEFAULT 1",
            "a INT NULL DEFAULT 1",
            "a INT NOT NULL DEFAULT 1",
            "a INT NOT NULL DEFAULT 1",
        ),
        (
            "a INT",
            "a INT COMMENT 'x'",
            "a INT NULL ALIASES ('b') NULL_IF ('-')",
            "a INT COMMENT 'x' ALIASES ('b') NULL_IF ('-')",
        ),
        (
            "a INT CHECK (a > 0)",
            "a INT CHECK (a > 0)",
            "a INT NULL, CONSTRAINT c CHECK (a > 0)",
            "a INT CHECK (a > 0)",
        ),
        ("a INT CHECK (a > 0)", "a INT", "a INT NULL, CONSTRAINT c CHECK (a > 0)", "a INT"),
        ("a INT", "a INT", "a INT NULL, CONSTRAINT c CHECK (a > 0)", "a INT, CONSTRAINT c CHECK (a > 0)"),
    ] {
        let server = format!("CREATE TABLE t ({server}) strict = 'true'");
        assert_eq!(merged(&table(applied), &table(script), &server), table(expected), "{server}");
    }
}

#[test]
fn comments_and_layout_stay() {
    let script = "CREATE OR ALTER TABLE t (\n    a INT, -- the key\n    gone INT,\n    b INT  -- in cents\n) STRICT = TRUE";
    let server =
        "CREATE TABLE t (a INT NULL, b DECIMAL(38, 4) NULL, c DATE NULL) CLUSTER BY (a) strict = 'true'";
    assert_eq!(
        merged(script, script, server),
        "CREATE OR ALTER TABLE t (\n    a INT, -- the key\n    b DECIMAL(38, 4),  -- in cents\n    c DATE NULL\n) STRICT = TRUE CLUSTER BY (a)"
    );
}

#[test]
fn the_options_of_a_pipe_and_of_its_copy_merge_one_by_one() {
    let pipe = |options: &str, format: &str, copy: &str| {
        format!(
            "CREATE OR ALTER PIPE p {options} AS\nCOPY INTO t FROM (SELECT a = 1, * FROM @s) FILE_FORMAT = ({format}) {copy}"
        )
    };
    let applied = pipe("AUTO_INGEST = FALSE MAX_DELAY = 60 SECOND", "TYPE = CSV", "ON_CHANGE = ERROR");
    let script =
        pipe("AUTO_INGEST = FALSE MAX_DELAY = 60 SECOND", "TYPE = CSV QUOTE = NONE", "ON_CHANGE = ERROR");
    let server =
        pipe("MAX_DELAY = 1 MINUTE BATCH_SIZE = 5", "TYPE = CSV DATE_ORDER = DMY", "ON_CHANGE = REPLACE");
    assert_eq!(
        merged(&applied, &script, &format!("SETTINGS (timezone = 'UTC') {server}")),
        pipe(
            "AUTO_INGEST = FALSE MAX_DELAY = 60 SECOND BATCH_SIZE = 5",
            "TYPE = CSV QUOTE = NONE DATE_ORDER = DMY",
            "ON_CHANGE = REPLACE"
        )
    );
}

#[test]
fn options_are_set_within_a_copy() {
    for (options, clauses, expected) in [
        ("PURGE = TRUE -- x", "ON_CHANGE = APPEND", Some("PURGE = TRUE ON_CHANGE = APPEND -- x")),
        (
            "FILE_FORMAT = (TYPE = CSV, QUOTE = '|')",
            "FILE_FORMAT = (QUOTE = NONE)",
            Some("FILE_FORMAT = (TYPE = CSV, QUOTE = NONE)"),
        ),
        (
            "FILE_FORMAT = (FORMAT_NAME = 'f')",
            "FILE_FORMAT = (TYPE = CSV)",
            Some("FILE_FORMAT = (TYPE = CSV)"),
        ),
        (
            "PURGE = TRUE",
            "FILE_FORMAT = (TYPE = CSV QUOTE = NONE)",
            Some("PURGE = TRUE FILE_FORMAT = (TYPE = CSV QUOTE = NONE)"),
        ),
        ("PURGE = TRUE", "FILE_FORMAT = (QUOTE = NONE)", None),
        ("PURGE = TRUE", "INTO u PURGE = FALSE", None),
    ] {
        let result = with_copy_options(&format!("COPY INTO t FROM @s {options}"), clauses);
        assert_eq!(
            result.ok(),
            expected.map(|options| format!("COPY INTO t FROM @s {options}")),
            "{clauses}"
        );
    }
}

#[test]
fn the_default_write_mode_of_a_keyed_table_is_no_change() {
    let script = "CREATE OR ALTER TABLE k FROM CHANGES t ON (id)";
    for (mode, changes) in [("merge_on_read", 0), ("copy_on_write", 1)] {
        let server = format!("CREATE TABLE k FROM CHANGES t ON (id) write_mode = '{mode}'");
        assert_eq!(server_changes(script, script, &server).unwrap().len(), changes);
    }
}

fn described(edits: Result<Vec<Edit>>) -> Vec<String> {
    edits.unwrap().iter().map(Edit::to_string).collect()
}

#[test]
fn a_conflict_is_a_part_that_both_have_changed_differently() {
    for (script, server, expected) in [
        ("a BIGINT", "a VARCHAR NULL", vec!["column a VARCHAR"]),
        ("a BIGINT", "a BIGINT NULL", vec![]),
        ("a BIGINT", "a INT NULL", vec![]),
        ("a INT COMMENT 'x'", "a VARCHAR NULL", vec![]),
    ] {
        let conflicts = conflicting_changes(&table("a INT"), &table(script), &table(server));
        assert_eq!(described(conflicts), expected, "{script}; {server}");
    }
}

#[test]
fn the_options_of_a_stage_change_one_by_one() {
    let script = "CREATE OR ALTER STAGE s URL = 'fs:///a/' COPY_OPTIONS = (on_change = skip MAX_FILES = 5)";
    let server =
        "CREATE STAGE s URL = 'fs:///a/' COPY_OPTIONS = (MAX_FILES = 5 PURGE = TRUE ON_CHANGE = REPLACE)";
    assert_eq!(described(server_changes(script, script, server)), ["PURGE = TRUE", "ON_CHANGE = REPLACE"]);
    assert_eq!(described(unmentioned_parts(script, server)), ["PURGE = TRUE"]);
}
