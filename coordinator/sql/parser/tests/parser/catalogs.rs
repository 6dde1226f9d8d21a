//! Statements on external catalogs, and the catalogs in names.

use stevedore_parser::ast::{CatalogStatement, Statement};
use stevedore_parser::session::Session;
use stevedore_parser::variables::Variables;
use stevedore_parser::{mask_for_record, parse, parse_in_catalog};

/// The `Debug` form of a statement in a session of `catalog`, and the catalogs that it names.
fn resolved(sql: &str, catalog: Option<&str>) -> (String, Vec<String>) {
    let session = Session { user: "", database: "", catalog: "", version: None };
    let (statement, named) = parse_in_catalog(sql, &Variables::new(), &session, catalog).unwrap();
    (format!("{statement:?}"), named.into_iter().collect())
}

#[test]
fn every_name_gets_the_catalog_of_the_session_unless_it_states_one() {
    for sql in [
        "SELECT * FROM {}.t",
        "SELECT * FROM {}.t AT (SNAPSHOT => '1')",
        "COPY INTO {}.t FROM @s",
        "COPY INTO @s FROM {}.t",
        "INSERT INTO t SELECT * FROM {}.u",
        "CREATE TABLE t LIKE {}.u",
        "SETTINGS (timezone = 'UTC') DELETE FROM {}.t",
        "CREATE STREAM s ON TABLE {}.t",
        "SHOW COLUMNS FROM t FROM {}",
        "GRANT SELECT ON {}.* TO ROLE r",
        "ALTER TABLE {}.t CLEAR LOAD HISTORY",
        "USE {}",
    ] {
        for (name, session, database, named) in [
            ("Lake.db", None, "lake.db", &["lake"][..]),
            ("db", Some("lake"), "lake.db", &[]),
            ("other.db", Some("lake"), "other.db", &["other"]),
            ("default.db", Some("lake"), "db", &[]),
            ("system", Some("lake"), "system", &[]),
        ] {
            let (statement, catalogs) = resolved(&sql.replace("{}", name), session);
            assert!(statement.contains(&format!("\"{database}\"")), "{sql} with {name}: {statement}");
            assert_eq!(catalogs, named, "{sql} with {name}");
        }
    }
}

#[test]
fn the_argument_of_a_history_function_is_resolved_too() {
    let (statement, _) = resolved("SELECT * FROM copy_history('db.t')", Some("lake"));
    assert!(statement.contains(r#"\"lake.db\".\"t\""#), "{statement}");
    assert_eq!(stevedore_parser::parse_table_name("lake.db.t").unwrap().database.unwrap(), "lake.db");
}

#[test]
fn secret_options_are_separated_and_masked() {
    let sql = "CREATE CATALOG lake TYPE = ICEBERG CONNECTION = (TYPE = 'rest' URI = 'https://c' TOKEN = 'hidden1', \
               \"header.X-Key\" = 'hidden2' AWS_ACCESS_KEY_ID = 'hidden3' \"s3.secret-access-key\" = 'hidden4')";
    let statement = parse(sql).unwrap();
    assert!(!format!("{statement:?} {}", mask_for_record(sql)).contains("hidden"));
    let Statement::Catalog(statement) = statement else { panic!("{statement:?}") };
    let CatalogStatement::Create { options, .. } = *statement else { panic!("{statement:?}") };
    assert_eq!(Vec::from_iter(options.params.keys()), ["address"]);
    assert_eq!(options.get("header.x-key"), Some("hidden2"));
}

#[test]
fn invalid_options_are_named() {
    for (options, reason) in [
        ("WAREHOUSE = 'w'", "needs the option ADDRESS"),
        ("TYPE = 'glue' ADDRESS = 'https://c'", "glue.<region>"),
        ("ADDRESS = 'https://c' URI = 'https://d'", "'address' is given twice"),
        ("ADDRESS = 'https://u:p@c'", "contains a user name or password"),
        ("ADDRESS = 'https://c' TOKENS = 't'", "unknown catalog option 'tokens'"),
        ("ADDRESS = 'https://c' TOKEN = 't' CREDENTIAL = 'c'", "cannot be used together"),
        ("ADDRESS = 'https://c' SCOPE = 's'", "'scope' needs 'credential'"),
        (
            r#"ADDRESS = 'https://c' "rest.auth.type" = 'google' "rest.signing-name" = 'glue'"#,
            r#"'rest.signing-name' needs "rest.auth.type" = 'sigv4'"#,
        ),
        (
            r#"ADDRESS = 'https://c' "rest.auth.type" = 'Google' "rest.signing-region" = 'us-east-1'"#,
            r#"'rest.signing-region' needs "rest.auth.type" = 'sigv4'"#,
        ),
        (
            "ADDRESS = 'https://c' ACCESS_DELEGATION = 'remote-signing'",
            "must be 'vended-credentials' or 'none'",
        ),
    ] {
        let error =
            parse(&format!("CREATE CATALOG lake TYPE = ICEBERG CONNECTION = ({options})")).unwrap_err();
        assert!(error.to_string().contains(reason) && error.position().is_some(), "{options}: {error}");
    }
    assert!(parse("DROP CATALOG default").unwrap_err().to_string().contains("built-in"));
}
