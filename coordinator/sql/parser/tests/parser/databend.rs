//! Statement forms that appear in scripts written for Databend.

use stevedore_parser::ast::{ObjectRef, RelationTarget, Statement, TaskSchedule};
use stevedore_parser::variables::{Variables, text_literal};
use stevedore_parser::{parse, parse_with};

fn ok(sql: &str) -> Statement {
    parse(sql).unwrap_or_else(|error| panic!("{sql}: {error}"))
}

fn refused(sql: &str) -> String {
    match parse(sql) {
        Ok(statement) => panic!("{sql}: {statement:?}"),
        Err(error) => error.to_string(),
    }
}

/// The rendered text of a query.
fn rendered(sql: &str) -> String {
    match ok(sql) {
        Statement::Query(query) => query.sql,
        other => panic!("{sql}: {other:?}"),
    }
}

fn table(database: Option<&str>, name: &str) -> ObjectRef {
    ObjectRef { database: database.map(str::to_owned), name: name.to_owned() }
}

#[test]
fn settings_are_set_one_by_one_or_together() {
    let pairs = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    };
    for (sql, global, settings) in [
        ("SET timezone = 'Asia/Tokyo'", false, pairs(&[("timezone", "Asia/Tokyo")])),
        ("SET SESSION Max_Threads = 4", false, pairs(&[("max_threads", "4")])),
        ("SET GLOBAL max_threads = 4", true, pairs(&[("max_threads", "4")])),
        ("SET (a, b) = (1, 'x')", false, pairs(&[("a", "1"), ("b", "x")])),
        ("SET a = 1, b = 'x'", false, pairs(&[("a", "1"), ("b", "x")])),
        ("SET variable = 1", false, pairs(&[("variable", "1")])),
    ] {
        assert_eq!(ok(sql), Statement::Set { global, settings }, "{sql}");
    }
    for sql in ["UNSET timezone", "UNSET (timezone)", "UNSET SESSION timezone"] {
        assert_eq!(ok(sql), Statement::Unset { global: false, names: vec!["timezone".into()] }, "{sql}");
    }
    assert!(refused("SET (a, b) = (1)").contains("lists 2 settings but 1 values"));
    let Statement::WithSettings { settings, statement } = ok("SETTINGS (a = 1, b = 'x',) SELECT 1") else {
        panic!("not with settings")
    };
    assert_eq!(settings, pairs(&[("a", "1"), ("b", "x")]));
    assert!(matches!(*statement, Statement::Query(_)));
    assert!(refused("SETTINGS (a = 1) SET b = 2").contains("is not allowed before SET"));
}

#[test]
fn deeply_nested_statements_are_refused() {
    for outer in ["SETTINGS () ", "SETTINGS () CREATE TASK t AS "] {
        let error = refused(&(outer.repeat(400) + "SELECT 1"));
        assert!(error.contains("statements are nested more than 16 deep"), "{outer}: {error}");
    }
}

#[test]
fn variables_are_set_from_values_and_queries() {
    for (sql, expected, rendered) in [
        ("SET VARIABLE A = 1 + 1", &["a"][..], "SELECT 1 + 1 AS \"1 + 1\""),
        (
            "SET VARIABLE (a, b) = ('x', f(1, 2))",
            &["a", "b"],
            "SELECT 'x' AS \"'x'\", f(1, 2) AS \"f(1, 2)\"",
        ),
        ("SET VARIABLE (a, b) = (SELECT 3, 55)", &["a", "b"], "SELECT 3 AS \"3\", 55 AS \"55\""),
        ("SET VARIABLE a = (SELECT 3)", &["a"], "SELECT 3 AS \"3\""),
    ] {
        let Statement::SetVariables { names, query } = ok(sql) else { panic!("{sql}") };
        assert_eq!(names, expected, "{sql}");
        assert_eq!(query.sql, rendered, "{sql}");
    }
    assert_eq!(ok("UNSET VARIABLE a"), Statement::UnsetVariables { names: vec!["a".into()] });
    assert_eq!(
        ok("UNSET VARIABLE (a, B)"),
        Statement::UnsetVariables { names: vec!["a".into(), "b".into()] }
    );
    assert_eq!(ok("SHOW VARIABLES LIKE 'a%'"), Statement::ShowVariables { like: Some("a%".into()) });
    assert!(refused("SET VARIABLE (a, b) = (1)").contains("lists 2 variables but 1 values"));
    assert!(refused("SELECT $a").contains("variable 'a' is not set"));
}

#[test]
fn variables_are_allowed_wherever_literals_are() {
    let variables: Variables = [
        ("pattern", text_literal(r".*[.]csv")),
        ("place", text_literal("@s/in/")),
        ("table", text_literal("db.t")),
        ("limit", "-7".to_owned()),
    ]
    .map(|(name, value)| (name.to_owned(), value))
    .into();
    let with = |sql: &str| parse_with(sql, &variables).unwrap_or_else(|error| panic!("{sql}: {error}"));
    let Statement::CopyIntoTable(copy) = with("COPY INTO IDENTIFIER($table) FROM $place PATTERN = $pattern")
    else {
        panic!("no COPY")
    };
    assert_eq!(copy.table, table(Some("db"), "t"));
    assert_eq!(copy.pattern.as_deref(), Some(".*[.]csv"));
    assert_eq!(copy.location().to_string(), "@s/in/");
    let Statement::Query(query) =
        with("SELECT $limit, $1 FROM $place (PATTERN => $pattern) WHERE $2 > $limit")
    else {
        panic!("no query")
    };
    assert_eq!(query.sql, "SELECT -7 AS \"$limit\", \"$1\" FROM \"__rel_0\" WHERE \"$2\" > -7");
    assert!(matches!(&query.relations[0].target, RelationTarget::Stage(stage) if stage.positions == [1, 2]));
}

#[test]
fn paths_access_by_name_key_and_index() {
    for (sql, path) in [
        ("SELECT v:a.0.b FROM t", r#"["a",{"field":0},"b"]"#),
        ("SELECT v:a[0].b FROM t", r#"["a",0,"b"]"#),
        ("SELECT v['a']['b'] FROM t", r#"["a","b"]"#),
        ("SELECT v.1 FROM t", r#"[{"field":1}]"#),
        ("SELECT t.v.1.2 FROM t", r#"[{"field":1},{"field":2}]"#),
    ] {
        let rendered = rendered(sql);
        assert!(rendered.contains(&format!("'{path}')")), "{sql}: {rendered}");
    }
    // The engine handles subscripts. A name after a subscript is a field.
    assert!(rendered("SELECT a[1].b FROM t").contains("__variant_get(\"a\"[1], '[\"b\"]')"));
    assert!(rendered("SELECT a[1].5 FROM t").contains("__variant_get(\"a\"[1], '[{\"field\":5}]')"));
    assert!(rendered("SELECT f(a).b FROM t").contains("__variant_get(f(\"a\"), '[\"b\"]')"));
    assert!(rendered("SELECT a[1][2] FROM t").contains("\"a\"[1][2]"));
    assert!(refused("SELECT a[1].f(2) FROM t").contains("expected a field name after the dot"));
}

#[test]
fn braces_are_maps() {
    assert!(rendered("SELECT {'k': 7}").starts_with("SELECT MAP {'k': 7}"));
    let nested = rendered("SELECT {'k': v:a, 1: {'b': [c:d, 2]}} FROM t");
    assert!(nested.contains("MAP {'k': __variant_get(\"v\", '[\"a\"]')"), "{nested}");
    assert!(nested.contains("MAP {'b': [__variant_get(\"c\", '[\"d\"]'), 2]}"), "{nested}");
    assert!(rendered("SELECT MAP {'k': 7}, {}").starts_with("SELECT MAP {'k': 7} AS"));
}

#[test]
fn commas_between_options_are_optional() {
    for sql in [
        "COPY INTO t FROM 's3://b/' CONNECTION = (ACCESS_KEY_ID = 'a' SECRET_ACCESS_KEY = 'b',) FILES = ('a', 'b',)",
        "COPY INTO t FROM @s FILE_FORMAT = (TYPE = CSV, SKIP_HEADER = 1 FIELD_DELIMITER = ';',)",
        "CREATE STAGE s FILE_FORMAT = (TYPE = CSV,), COPY_OPTIONS = (PURGE = true, FORCE = true,)",
        "SELECT $1 FROM @s (FILE_FORMAT => 'csv' PATTERN => 'a',)",
        "SELECT * FROM s WITH (CONSUME = TRUE MAX_BATCH_SIZE = 5,)",
        "CREATE FILE FORMAT f (TYPE = CSV, SKIP_HEADER = 1,)",
        "ALTER TABLE t SET OPTIONS (ENABLE_SCHEMA_EVOLUTION = TRUE CHANGE_TRACKING = TRUE,)",
    ] {
        ok(sql);
    }
    assert!(refused("CREATE CONNECTION c STORAGE_TYPE = 's3',").contains("the name of an option"));
}

#[test]
fn names_may_begin_with_the_catalog() {
    let expected = table(Some("db"), "t");
    let drop = Statement::DropTable { table: expected.clone(), if_exists: false };
    assert_eq!(ok("DROP TABLE default.db.t"), drop);
    assert_eq!(ok("DROP TABLE db.t ALL"), drop);
    assert_eq!(ok("USE default.db"), Statement::Use { database: "db".into() });
    let Statement::Query(query) = ok("SELECT default.db.t.a, db.t.b, t.c FROM Default.db.t") else {
        panic!("no query")
    };
    assert_eq!(query.relations[0].target, RelationTarget::Table(expected));
    assert_eq!(query.sql, "SELECT \"t\".\"a\", \"t\".\"b\", \"t\".\"c\" FROM \"__rel_0\" AS \"t\"");
}

#[test]
fn every_table_tracks_its_changes() {
    let Statement::CreateTable(create) = ok("CREATE TABLE t (a INT) CHANGE_TRACKING = TRUE") else {
        panic!("no table")
    };
    assert!(create.options.is_empty());
    assert!(
        refused("CREATE TABLE t (a INT) CHANGE_TRACKING = FALSE").contains("every table tracks its changes")
    );
}

#[test]
fn databend_stream_syntax_is_accepted() {
    let expected = rendered("SELECT stream_status('s') AS x");
    assert_eq!(rendered("SELECT SYSTEM$STREAM_HAS_DATA('s') AS x"), expected);
    let Statement::Query(query) = ok("CALL system$stream_status('db.s')") else { panic!("no query") };
    assert_eq!(query.sql, "SELECT * FROM \"__rel_0\"");
    ok("CREATE TASK k WHEN SYSTEM$STREAM_HAS_DATA('s') AS SELECT 1");
    assert!(
        refused("COPY INTO t FROM (SELECT system$stream_has_data('s') FROM @s)").contains("cannot transform")
    );
}

#[test]
fn a_cron_schedule_is_in_utc_unless_it_says_otherwise() {
    let Statement::CreateTask(create) =
        ok("CREATE TASK k SCHEDULE = USING CRON '0 0 9 * * * 2030' COMMENT = 'x' AS SELECT 1")
    else {
        panic!("no task")
    };
    let (expression, timezone) = ("0 0 9 * * * 2030".to_owned(), "UTC".to_owned());
    assert_eq!(create.options.schedule, Some(TaskSchedule::Cron { expression, timezone }));
}

#[test]
fn a_window_ordered_by_a_constant_has_no_order() {
    assert_eq!(
        rendered("SELECT row_number() OVER (PARTITION BY a ORDER BY (SELECT NULL)) AS n FROM t"),
        rendered("SELECT row_number() OVER (PARTITION BY a) AS n FROM t")
    );
}
