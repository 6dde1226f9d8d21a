//! Shell commands other than SQL, modeled on the meta-commands of other database shells.

use std::path::PathBuf;

use clap::ValueEnum;
use stevedore_parser::quote;
use stevedore_parser::script::{Completeness, completeness};

use super::{Format, syntax};

/// The output of `help`.
pub(super) const HELP: &str = "\
Statements end with ';' and may span lines. Use the arrow keys for history and Tab to complete.
  \\d [table]       list tables, or describe one     \\x        expanded display (one statement: \\G)
  \\dt [pattern]    list tables (.tables)            \\rows N   set the row limit (40), or \\rows all
  .schema [table]  show CREATE TABLE statements     \\pager    send results to $PAGER
  \\l               list databases                   \\timing   show elapsed time
  \\c database      use a database                   .mode F   table, csv, tsv, json or markdown
  \\i FILE          run a file of statements         \\q        quit (exit, Ctrl-D)
  help STATEMENT   show the syntax of a statement, such as help copy
  Ctrl-C           clear the line, or cancel the running statement
To get started:
  SHOW TABLES;   SHOW STAGES;   DESC TABLE t;   LIST @stage;
  SELECT * FROM @stage/path/ (FILE_FORMAT => 'PARQUET') LIMIT 5;
  COPY INTO t FROM @stage/path/ FILE_FORMAT = (TYPE = PARQUET);
";

/// A line that is not SQL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Command {
    Help,
    /// Print the syntax of statements.
    Syntax(String),
    /// Exit the shell.
    Leave,
    /// Run the equivalent statement.
    Sql(String),
    /// Print the CREATE TABLE statement of one table, or of all tables.
    Definitions(Option<String>),
    /// Turn expanded display (one field per line) on or off. Here and in the next two variants, `None` toggles.
    Expanded(Option<bool>),
    /// Whether to show elapsed time.
    Timing(Option<bool>),
    /// Whether results go to a pager.
    Pager(Option<bool>),
    /// The number of rows to show, or `None` for all.
    Rows(Option<usize>),
    /// Set the output format.
    Format(Format),
    /// Run the statements of a file.
    File(PathBuf),
    /// Print this message and do nothing else.
    Refused(String),
}

/// Parses a line as a command. Returns `None` if it is SQL.
pub(super) fn command(line: &str) -> Option<Command> {
    let line = line.trim().trim_end_matches(';').trim_end();
    let (word, argument) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    let argument = argument.trim();
    let lower = word.to_ascii_lowercase();
    let name = match lower.as_str() {
        "exit" | "quit" if argument.is_empty() => lower.as_str(),
        "help" | "?" => "help",
        _ => lower.strip_prefix(['\\', '.'])?,
    };
    let given = (!argument.is_empty()).then(|| argument.to_owned());
    Some(match (name, given) {
        ("help" | "h" | "?", None) => Command::Help,
        ("help" | "h" | "?", Some(topic)) => match syntax::help(&topic) {
            Some(text) => Command::Syntax(text),
            None => rejection(&format!(
                "no help for '{topic}'; try a statement, such as 'help copy' or 'help create stage'"
            )),
        },
        ("exit" | "quit" | "q", _) => Command::Leave,
        ("d" | "d+", Some(name)) if name.starts_with('@') => Command::Sql(format!("DESC STAGE {name}")),
        ("d" | "d+", Some(name)) => Command::Sql(format!("DESC TABLE {name}")),
        ("d" | "d+" | "dt" | "dt+" | "tables", pattern) => Command::Sql(show_tables(pattern.as_deref())),
        ("l" | "list" | "databases" | "dn", _) => Command::Sql("SHOW DATABASES".to_owned()),
        ("du", _) => Command::Sql("SHOW USERS".to_owned()),
        ("c" | "connect" | "u" | "use", Some(name)) => Command::Sql(format!("USE {name}")),
        ("schema", name) => Command::Definitions(name),
        ("x", state) => switch(state, Command::Expanded),
        ("timing" | "timer", state) => switch(state, Command::Timing),
        ("pager", state) => switch(state, Command::Pager),
        ("rows" | "maxrows", count) => rows(count.as_deref()),
        ("mode" | "format", format) => mode(format.as_deref()),
        ("i" | "read", Some(file)) => Command::File(file.into()),
        ("copy" | "import", _) => rejection(
            "use 'stevedore load FILES --into TABLE' for local files, or COPY INTO for files in a stage",
        ),
        ("df", _) => {
            rejection("press Tab to complete function names; docs/guide/functions.md describes them")
        }
        ("c" | "connect" | "u" | "use" | "i" | "read", None) => rejection(&format!("{word} requires a name")),
        _ => rejection(&format!("unknown command {word}; type 'help' for a list")),
    })
}

/// If the input ends with `\G` or `\gx`, which request expanded display, returns the statements before it.
pub(super) fn expanded(text: &str) -> Option<&str> {
    let text = text.trim_end();
    let sql = text.strip_suffix("\\G").or_else(|| text.strip_suffix("\\gx"))?;
    (completeness(&format!("{sql};")) == Completeness::Complete).then_some(sql)
}

fn rejection(text: &str) -> Command {
    Command::Refused(text.to_owned())
}

/// In `pattern`, `*` matches any characters. The pattern may start with a database name and a dot.
fn show_tables(pattern: Option<&str>) -> String {
    let Some(pattern) = pattern else { return "SHOW TABLES".to_owned() };
    let (database, pattern) = match pattern.split_once('.') {
        Some((database, pattern)) => (format!(" FROM {database}"), pattern),
        None => (String::new(), pattern),
    };
    let like = match pattern {
        "" | "*" => String::new(),
        pattern => format!(" LIKE {}", quote::literal(&pattern.replace('*', "%"))),
    };
    format!("SHOW TABLES{database}{like}")
}

fn switch(state: Option<String>, command: fn(Option<bool>) -> Command) -> Command {
    match state.as_deref().map(str::to_ascii_lowercase).as_deref() {
        None => command(None),
        Some("on") => command(Some(true)),
        Some("off") => command(Some(false)),
        Some(_) => rejection("expected 'on' or 'off'"),
    }
}

fn rows(count: Option<&str>) -> Command {
    match count.map(|count| (count, count.parse())) {
        Some((_, Ok(count))) if count > 0 => Command::Rows(Some(count)),
        Some(("all" | "ALL", _)) => Command::Rows(None),
        _ => rejection("expected a number of rows or 'all'"),
    }
}

fn mode(format: Option<&str>) -> Command {
    let format = format.unwrap_or("");
    match Format::from_str(format, true) {
        Ok(Format::Parquet) => {
            rejection("to write a Parquet file, use 'stevedore sql --format parquet --output FILE -c …'")
        }
        Ok(format) => Command::Format(format),
        Err(_) if format.eq_ignore_ascii_case("line") => Command::Expanded(Some(true)),
        Err(_) => rejection("expected table, csv, tsv, json or markdown"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sql(text: &str) -> Option<Command> {
        Some(Command::Sql(text.to_owned()))
    }

    #[test]
    fn lines_are_sql_except_for_commands() {
        for line in ["SELECT 'exit'", "", "exit now", "SHOW TABLES;", "-- \\d"] {
            assert_eq!(command(line), None, "{line}");
        }
        assert_eq!(command(" EXIT; "), Some(Command::Leave));
        assert_eq!(command("\\q"), Some(Command::Leave));
        for line in ["help", "?", "\\?", ".help", "\\h"] {
            assert_eq!(command(line), Some(Command::Help), "{line}");
        }
        assert!(
            matches!(command("help copy;"), Some(Command::Syntax(text)) if text.starts_with("COPY INTO"))
        );
        assert!(matches!(command("help me"), Some(Command::Refused(text)) if text.contains("'me'")));
        assert!(matches!(command("\\nope"), Some(Command::Refused(text)) if text.contains("\\nope")));
    }

    #[test]
    fn what_other_shells_list_is_a_statement_here() {
        assert_eq!(command("\\dt"), sql("SHOW TABLES"));
        assert_eq!(command(".tables or*"), sql("SHOW TABLES LIKE 'or%'"));
        assert_eq!(command("\\dt system.*"), sql("SHOW TABLES FROM system"));
        assert_eq!(command("\\d shop.\"My Orders\""), sql("DESC TABLE shop.\"My Orders\""));
        assert_eq!(command("\\d @landing"), sql("DESC STAGE @landing"));
        assert_eq!(command("\\c shop;"), sql("USE shop"));
        assert_eq!(command(".schema t"), Some(Command::Definitions(Some("t".to_owned()))));
    }

    #[test]
    fn a_statement_may_ask_for_a_line_a_field() {
        assert_eq!(expanded("SELECT 1\\G\n"), Some("SELECT 1"));
        assert_eq!(expanded("SELECT 1 \\gx"), Some("SELECT 1 "));
        assert_eq!(expanded("SELECT 'a\\G"), None);
        assert_eq!(expanded("SELECT 1;"), None);
    }

    #[test]
    fn switches_turn_or_are_set() {
        assert_eq!(command("\\x"), Some(Command::Expanded(None)));
        assert_eq!(command("\\timing OFF"), Some(Command::Timing(Some(false))));
        assert!(matches!(command("\\x maybe"), Some(Command::Refused(_))));
        assert_eq!(command("\\rows all"), Some(Command::Rows(None)));
        assert_eq!(command(".maxrows 5"), Some(Command::Rows(Some(5))));
        assert!(matches!(command("\\rows 0"), Some(Command::Refused(_))));
        assert_eq!(command(".mode CSV"), Some(Command::Format(Format::Csv)));
    }
}
