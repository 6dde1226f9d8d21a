use super::*;

/// Returns the suggestions at the cursor, which is marked with `|`.
fn at(text: &str) -> Expected {
    let position = text.find('|').unwrap_or(text.len());
    expected(&text.replacen('|', "", 1), position)
}

fn table(name: &str) -> ObjectRef {
    ObjectRef { database: None, name: name.to_owned() }
}

#[test]
fn keywords_are_not_suggested_where_a_name_is_required() {
    let tables = Names::Tables(None);
    let any = Names::Relations;
    for (text, names) in [
        ("SELECT * FROM |", &any),
        ("SELECT * FROM a, |", &any),
        ("SELECT * FROM a LEFT JOIN b|", &any),
        ("SELECT (SELECT max(x) FROM |", &any),
        ("COPY INTO |", &any),
        ("INSERT INTO |", &tables),
        ("SHOW TABLES; UPDATE or|", &tables),
        ("DROP TABLE IF EXISTS |", &tables),
        ("TRUNCATE TABLE |", &tables),
        ("SHOW COLUMNS FROM |", &tables),
        ("SHOW TABLES FROM |", &Names::Databases),
        ("USE |", &Names::Databases),
        ("COPY INTO t FROM |", &Names::Locations),
        ("LIST |", &Names::Locations),
        ("DROP STAGE |", &Names::Stages),
        ("SELECT * FROM system.|", &Names::Tables(Some("system".to_owned()))),
    ] {
        let expected = at(text);
        assert_eq!((expected.names.as_ref(), expected.words.len()), (Some(names), 0), "{text}");
    }
}

#[test]
fn stages_are_suggested_after_the_at_sign() {
    let expected = at("COPY INTO t FROM @land-in|");
    assert_eq!((expected.names, expected.start), (Some(Names::Stages), 18));
    assert_eq!(at("LIST @landing/2024|").names, None);
}

#[test]
fn columns_are_those_of_the_tables_that_the_statement_names() {
    let columns = |text: &str| match at(text).names {
        Some(Names::Columns(tables, functions)) => {
            (tables.into_iter().map(|table| table.name).collect::<Vec<_>>(), functions)
        }
        other => panic!("{text}: {other:?}"),
    };
    let both = || vec!["orders".to_owned(), "items".to_owned()];
    assert_eq!(columns("SELECT | FROM orders JOIN items USING (id)"), (both(), true));
    assert_eq!(
        columns("SELECT 1; SELECT * FROM orders o, items WHERE o.id = |; SELECT 1 FROM x"),
        (both(), true)
    );
    assert_eq!(columns("SELECT o.| FROM orders AS o, items"), (vec!["orders".to_owned()], false));
    assert_eq!(columns("SELECT round(pr| FROM items"), (vec!["items".to_owned()], true));
    assert_eq!(columns("INSERT INTO orders (id, |"), (vec!["orders".to_owned()], false));
    assert_eq!(columns("UPDATE orders SET |"), (vec!["orders".to_owned()], true));
    assert_eq!(columns("SELECT id FROM orders GROUP BY |"), (vec!["orders".to_owned()], true));
    assert_eq!(
        at("SELECT x FROM a.\"B\" WHERE |").names,
        Some(Names::Columns(vec![ObjectRef { database: Some("a".to_owned()), ..table("B") }], true))
    );
}

#[test]
fn keywords_are_suggested_where_valid() {
    for (text, word, is_there) in [
        ("|", "SELECT", true),
        ("|", "KILL", true),
        ("KILL |", "QUERY", true),
        ("SHOW |", "JOBS", true),
        ("SHOW |", "PROCESSLIST", true),
        ("SELECT 1; |", "COPY INTO", true),
        ("SELECT |", "DISTINCT", true),
        ("SELECT |", "FROM", false),
        ("SELECT a |", "FROM", true),
        ("SELECT * |", "FROM", true),
        ("SELECT a * |", "FROM", false),
        ("SELECT a FROM t |", "WHERE", true),
        ("SELECT a FROM t WHERE |", "LIMIT", false),
        ("SELECT a FROM t WHERE a = 1 |", "LIMIT", true),
        ("SELECT a FROM t ORDER |", "BY", true),
        ("CREATE |", "TABLE", true),
        ("CREATE TABLE t (a |", "VARCHAR", true),
        ("SELECT cast(a AS |", "VARCHAR", true),
        ("COPY INTO t FROM @s/x/ |", "FILE_FORMAT", true),
        ("COPY INTO t FROM @s FILE_FORMAT = (|", "TYPE", true),
        ("COPY INTO t FROM @s FILE_FORMAT = (TYPE = |", "PARQUET", true),
        ("COPY INTO t FROM @s ON_ERROR = |", "CONTINUE", true),
        ("CREATE STAGE s |", "URL", true),
        ("COPY INTO t FROM @s |", "EMPTY_FILE_COLUMN", true),
        ("COPY INTO t FROM @s ON_CHANGE = |", "REPLACE", true),
        ("COPY INTO t FROM @s FILE_FORMAT = (TYPE = XLSX |", "SHEET", true),
        ("CREATE PIPE p |", "AUTO_INGEST", true),
        ("CREATE PIPE p START_WITH = |", "NEW", true),
        ("CREATE OR REPLACE PIPE p AS |", "COPY INTO", true),
        ("CREATE PIPE p AS COPY INTO t FROM @s |", "SETTLE_TIME", true),
        ("ALTER PIPE p |", "REFRESH", true),
        ("ALTER PIPE p SET |", "MAX_DELAY", true),
        ("CREATE NOTIFICATION INTEGRATION q TYPE = |", "SQS", true),
    ] {
        assert_eq!(at(text).words.contains(&word), is_there, "{text} {:?}", at(text));
    }
}

#[test]
fn new_names_and_literals_get_no_suggestions() {
    for text in [
        "CREATE TABLE |",
        "CREATE TABLE IF NOT EXISTS |",
        "CREATE TABLE t (|",
        "CREATE TABLE t (a INT, |",
        "SELECT a AS |",
        "SELECT 'fr|",
        "SELECT 12|",
        "SELECT * FROM t LIMIT |",
    ] {
        let expected = at(text);
        assert_eq!((expected.names, expected.words), (None, vec![]), "{text}");
    }
}
