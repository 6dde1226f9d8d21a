//! No input makes the parser panic, hang or reveal a secret.

use proptest::prelude::*;
use stevedore_parser::ast::Statement;
use stevedore_parser::script::{completeness, split_script};
use stevedore_parser::variables::text_literal;
use stevedore_parser::{mask_secrets, parse, parse_script, parse_with};

const WORDS: &[&str] = &[
    "SELECT",
    "SETTINGS",
    "VARIABLE",
    "IDENTIFIER",
    "$x",
    "FROM",
    "WHERE",
    "WITH",
    "AS",
    "JOIN",
    "ON",
    "USING",
    "GROUP",
    "BY",
    "ORDER",
    "LIMIT",
    "UNION",
    "ALL",
    "COPY",
    "INTO",
    "CREATE",
    "TABLE",
    "STAGE",
    "CONNECTION",
    "FILE",
    "FORMAT",
    "FILE_FORMAT",
    "PATTERN",
    "FILES",
    "ON_ERROR",
    "TYPE",
    "CSV",
    "INSERT",
    "VALUES",
    "DEFAULT",
    "OVERWRITE",
    "ALTER",
    "ADD",
    "COLUMN",
    "CHECK",
    "CONSTRAINT",
    "SET",
    "OPTIONS",
    "SHOW",
    "DESC",
    "DROP",
    "IF",
    "NOT",
    "EXISTS",
    "OR",
    "REPLACE",
    "LIST",
    "REMOVE",
    "PUT",
    "GET",
    "EXPLAIN",
    "CAST",
    "TRY_CAST",
    "INT",
    "VECTOR",
    "TUPLE",
    "ARRAY",
    "CASE",
    "WHEN",
    "END",
    "OVER",
    "PARTITION",
    "LATERAL",
    "FLATTEN",
    "UNNEST",
    "INTERVAL",
    "AT",
    "TASK",
    "BEGIN",
    "a",
    "t",
    "x",
    "'str'",
    "'s3://b/x/'",
    "'@s/a'",
    "@s",
    "@s/p/q",
    "@~",
    "$1",
    "$2",
    "?",
    "1",
    "2.5",
    "\"q\"",
    "`b`",
    "(",
    ")",
    "(",
    ")",
    "[",
    "]",
    "{",
    "}",
    ",",
    ".",
    ":",
    "::",
    "=",
    "=>",
    "*",
    "+",
    "-",
    "%",
    "||",
    "<",
    ">",
    ";",
    "--c\n",
    "/*c*/",
    "NULL",
    "IN",
    "BETWEEN",
    "AND",
    "IS",
    "DISTINCT",
    "list_stage",
    "infer_schema",
    "MATCH_RECOGNIZE",
    "PIVOT",
    "fs:///tmp/*",
    "X'00'",
    "metadata$filename",
    "EXTRACT",
    "STRUCT",
    "MAP",
    "DATE",
    "TOP",
];

fn all(text: &str) {
    let _ = parse(text);
    let _ = parse_script(text);
    let _ = split_script(text);
    let _ = completeness(text);
    let _ = mask_secrets(text);
}

#[test]
fn secret_after_a_stray_quote_is_never_shown() {
    for junk in ["@\"", "\"", "@~\"", "'"] {
        let text = format!("CREATE CONNECTION c {junk} SECRET_ACCESS_KEY = 'hush+++hush' {junk}");
        let error = parse(&text).unwrap_err().to_string();
        assert!(!error.contains("hush"), "{error}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1500, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn arbitrary_text_never_panics(text in "\\PC{0,80}") {
        all(&text);
    }

    #[test]
    fn string_variable_expands_to_its_value(text in any::<String>()) {
        let variables = [("x".to_owned(), text_literal(&text))].into();
        let expected = Statement::Set { global: false, settings: vec![("a".to_owned(), text)] };
        prop_assert_eq!(parse_with("SET a = $x", &variables).unwrap(), expected);
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
        all(&String::from_utf8_lossy(&bytes));
    }

    #[test]
    fn arbitrary_words_never_panic(words in proptest::collection::vec(proptest::sample::select(WORDS), 0..25)) {
        all(&words.join(" "));
    }

    #[test]
    fn arbitrary_words_after_a_valid_prefix_never_panic(
        start in proptest::sample::select(&[
            "SELECT * FROM", "SELECT", "COPY INTO t FROM", "CREATE TABLE t (", "CREATE STAGE s", "INSERT INTO t VALUES (",
            "CREATE CONNECTION c STORAGE_TYPE = 's3'", "CREATE FILE FORMAT f TYPE = CSV", "WITH x AS (SELECT",
        ][..]),
        words in proptest::collection::vec(proptest::sample::select(WORDS), 0..15),
    ) {
        all(&format!("{start} {}", words.join(" ")));
    }

    #[test]
    fn a_string_survives_quoting_and_rendering(value in "\\PC{0,20}") {
        let quoted = value.replace('\\', "\\\\").replace('\'', "''");
        let expected = format!("VALUES ('{}')", value.replace('\'', "''"));
        match parse(&format!("VALUES ('{quoted}')")).unwrap() {
            stevedore_parser::Statement::Query(query) => prop_assert_eq!(query.sql, expected),
            other => prop_assert!(false, "{:?}", other),
        }
    }

    #[test]
    fn a_secret_never_shows(
        secret in "[a-zA-Z0-9/+]{12,20}",
        key in proptest::sample::select(&["SECRET_ACCESS_KEY", "aws_secret_key", "SESSION_TOKEN", "ACCOUNT_KEY", "CREDENTIAL"][..]),
        junk in "\\PC{0,10}",
    ) {
        let text = format!("CREATE CONNECTION c {junk} {key} = '{secret}' {junk}");
        // If the junk opens a comment or a string, the text after it is not an option.
        if !junk.contains("--") && !junk.contains("/*") && !junk.contains(['\'', '"', '`', '$']) {
            prop_assert!(!mask_secrets(&text).contains(&secret), "{}", mask_secrets(&text));
        }
        if let Err(error) = parse(&text) {
            prop_assert!(!error.to_string().contains(&secret), "{}", error);
        }
        if let Ok(statement) = parse(&text) {
            let shown = format!("{statement:?}");
            prop_assert!(!shown.contains(&secret), "{}", shown);
        }
    }
}

#[test]
fn deeply_nested_unfinished_statements_are_rejected_without_hanging() {
    for piece in [
        "(",
        "SELECT * FROM (",
        "((SELECT * FROM ",
        "CASE WHEN ",
        "f(",
        "[",
        "CAST(",
        "NOT ",
        "ARRAY[",
        "{'a': ",
    ] {
        for start in ["SELECT", "SELECT * FROM"] {
            let text = format!("{start} {}", piece.repeat(60));
            let (sender, result) = std::sync::mpsc::channel();
            std::thread::spawn(move || {
                all(&text);
                sender.send(parse(&text).is_err())
            });
            // Exponential backtracking would take years at this depth.
            let is_rejected = result.recv_timeout(std::time::Duration::from_secs(60));
            assert_eq!(is_rejected, Ok(true), "{start} {piece}…");
        }
    }
}
