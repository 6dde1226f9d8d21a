//! Statements on pipes.

use stevedore_parser::ast::{CreateMode, GivenName, PipeFiles, PipeOption as O, PipeStatement, Statement};
use stevedore_parser::variables::Variables;
use stevedore_parser::{parse, parse_with};

fn pipe(sql: &str) -> PipeStatement {
    match parse_with(sql, &Variables::from([("day".into(), "'d=1/'".into())])).unwrap() {
        Statement::Pipe(statement) => statement,
        other => unreachable!("{other:?}"),
    }
}

#[test]
fn create_takes_options_in_any_order_and_keeps_the_text_of_its_copy() {
    let copy = "copy INTO lake.d.t FROM (SELECT a AS b FROM @s WHERE comment = 'x') FORCE = FALSE";
    for body in [copy.to_owned(), format!("( {copy} );")] {
        let sql = format!(
            "CREATE OR REPLACE PIPE P comments = 'c', MAX_DELAY = 0 LIST_INTERVAL = 2 MINUTES START_WITH = new \
             INTEGRATION = 'Q' ERROR_INTEGRATION = Hook AUTO_INGEST = TRUE AS {body}"
        );
        let PipeStatement::Create(create) = pipe(&sql) else { panic!("{sql}") };
        assert_eq!((&*create.name, create.mode, &*create.text), ("p", CreateMode::OrReplace, copy));
        assert_eq!(create.copy.table.to_string(), "lake.d.t");
        let expected = [
            O::Comment("c".into()),
            O::MaxDelay(Some(0)),
            O::ListInterval(Some(120_000)),
            O::StartWith { only_new_files: true },
            O::Integration(Some(GivenName::Text("Q".into()))),
            O::ErrorIntegration(Some(GivenName::Exact("hook".into()))),
            O::AutoIngest(true),
        ];
        assert_eq!(create.options, expected);
    }
}

#[test]
fn alter_selects_the_files_to_queue() {
    for (action, files) in [
        ("REFRESH PREFIX = $day", PipeFiles::Refresh { prefix: "d=1/".into(), modified_after: None }),
        ("RETRY", PipeFiles::Retry(None)),
        ("RETRY FILES = ('a', 'b')", PipeFiles::Retry(Some(vec!["a".into(), "b".into()]))),
    ] {
        let expected = PipeStatement::Queue { name: "p".into(), if_exists: true, files };
        assert_eq!(pipe(&format!("ALTER PIPE IF EXISTS p {action}")), expected);
    }
}

#[test]
fn errors_point_at_their_cause() {
    for (marked, expected) in [
        ("CREATE PIPE p ^AWS_SNS_TOPIC = 'arn' AS", "subscribe an SQS queue"),
        ("CREATE PIPE p ^SETTLE_TIME = 1 SECOND AS", "option of the COPY"),
        ("CREATE PIPE p ^MARKER_FILE = '_SUCCESS' AS", "option of the COPY"),
        ("CREATE PIPE p ^SCHEDULE = 1 MINUTE AS", "allowed: AUTO_INGEST"),
        ("CREATE PIPE p COMMENT = 'a' ^COMMENTS = 'b' AS", "given twice"),
        ("CREATE PIPE p ^START_WITH = ALL AS", "allowed: EXISTING, NEW"),
        ("CREATE PIPE p ^LIST_INTERVAL = 99 MILLISECOND AS", "at least 100 MILLISECOND"),
        ("CREATE PIPE p BATCH_SIZE = ^-1 AS", "a number of files"),
        ("CREATE PIPE d^.p AS", "does not belong to a database"),
        ("CREATE PIPE p ^COPY INTO t FROM @s", "AS COPY INTO"),
        ("CREATE PIPE p AS^", "expected COPY INTO"),
        ("CREATE PIPE p AS ^INSERT INTO t FROM @s", "expected COPY INTO"),
        ("CREATE PIPE p AS ^COPY INTO @s FROM t", "must load a table"),
        ("CREATE PIPE p AS ^COPY INTO t FROM (SELECT ? FROM @s)", "parameters"),
        ("CREATE PIPE p AS COPY INTO t FROM @s PATTERN = ^$x", "$x in a pipe"),
        ("CREATE PIPE p AS COPY INTO t FROM @s ^MAX_DELAY = 0", "write it before AS"),
        ("CREATE PIPE p AS COPY INTO t FROM @s ^FILES = ('a')", "cannot have FILES"),
        ("CREATE PIPE p AS COPY INTO t FROM @s COPY_OPTIONS = (^FORCE = TRUE)", "cannot have FORCE"),
        ("CREATE PIPE p AS COPY INTO t FROM @s ^MAX_FILES = 1", "BATCH_SIZE"),
        ("CREATE PIPE p AS COPY INTO t FROM @s ^ON_ERROR = ABORT_2", "SKIP_FILE"),
        ("CREATE PIPE p AS COPY INTO t FROM @s ^VALIDATION_MODE = RETURN_ROWS", "cannot have"),
        ("ALTER PIPE p ^SUSPEND", "PIPE_EXECUTION_PAUSED"),
        ("ALTER PIPE p SET^", "the name of an option"),
        ("ALTER PIPE p SET ^AUTO_INGEST = TRUE", "cannot be altered"),
        ("ALTER PIPE p UNSET ^START_WITH", "cannot be altered"),
        ("ALTER PIPE p REFRESH PREFIX = 'a' ^PREFIX = 'b'", "given twice"),
        ("ALTER PIPE p RETRY FILES = ^('../a')", "not a relative path"),
        ("ALTER PIPE p RELOAD PATTERN = ^1", "a regular expression"),
        ("ALTER PIPE p RELOAD ^FILES = ('a')", "FILES"),
        ("ALTER PIPE p REPLACE FILES = ('a')^", "WITH"),
        ("ALTER PIPE p DISMISS FILES = ^('../a/')", "not a relative path"),
    ] {
        let error = parse(&marked.replace('^', "")).unwrap_err().to_string();
        let position = format!("line 1, column {}", marked.find('^').unwrap() + 1);
        assert!(error.contains(expected) && error.contains(&position), "{marked}: {error}");
    }
    let long = format!("CREATE PIPE p AS COPY INTO t FROM (SELECT '{}' FROM @s)", "x".repeat(20_000));
    assert!(parse(&long).unwrap_err().to_string().contains("at most 16384"));
}
