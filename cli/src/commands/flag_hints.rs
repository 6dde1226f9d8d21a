//! Says what to write instead of the flags and subcommands of other tools.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Command, Error};
use stevedore_parser::completion;

/// The subcommand, flags that it lacks, and the hint.
const HINTS: &[(&str, &[&str], &str)] = &[
    (
        "load",
        &["--primary-key", "--merge-key", "--unique-key", "--upsert"],
        "to keep one row per key, use --key COLUMN",
    ),
    ("load", &["--update-key"], "to choose the newest row of a key, use --key with --sequence-by COLUMN"),
    ("load", &["--add-new-columns", "--schema-evolution"], "to add new fields as columns, use --evolve"),
    (
        "load",
        &["--mode", "--overwrite", "--truncate", "--full-refresh", "--write-disposition", "--if-exists"],
        "a load appends new files; --replace replaces all rows, --on-change replace those of changed files, and --key keeps \
         one row per key",
    ),
    (
        "load",
        &["--delimiter", "--sep", "--separator", "--delim", "-d"],
        "use --format-options \"FIELD_DELIMITER = ';'\"",
    ),
    (
        "load",
        &["--sheet", "--sheet-name", "--sheets", "--all-sheets"],
        "use --format-options \"SHEET = 'name'\" for one sheet, SHEET_PATTERN for several, or --tables '{table}' for a \
         table of each",
    ),
    ("load", &["--encoding", "--charset"], "use --format-options \"ENCODING = 'windows-1252'\""),
    ("load", &["--skip", "--skip-rows", "--skiprows"], "use --format-options \"SKIP_HEADER = 2\""),
    ("load", &["--null", "--nullstr", "--na-values"], "use --format-options \"NULL_IF = ('NA')\""),
    ("load", &["--quote", "--quotechar"], "use --format-options \"QUOTE = '|'\""),
    ("load", &["--date-format", "--dateformat"], "use --format-options \"DATE_FORMAT = 'DD.MM.YYYY'\""),
    ("load", &["--no-header"], "use --header=no"),
    (
        "load",
        &["--names", "--column-names"],
        "to name the fields of a file without a header, use --columns id,name",
    ),
    ("load", &["--dtype", "--schema"], "to set the types of a new table, use --types 'zip=VARCHAR'"),
    ("load", &["--table", "--target", "--tgt-object"], "name the table with --into TABLE"),
    (
        "sql",
        &["-A", "-t", "-F", "--no-align", "--tuples-only", "--no-header"],
        "for plain values, use --format tsv or --format csv; to omit the header, add | tail -n +2",
    ),
    ("sql", &["--csv", "--json"], "use --format csv or --format json"),
    ("sql", &["-d", "--dbname", "--schema"], "use --database NAME"),
    ("sql", &["-p", "--host", "--port"], "use --addr grpc://HOST:PORT"),
    ("sql", &["-U", "-u", "--username"], "use --user NAME"),
    ("sql", &["-q", "--query"], "pass the statements in quotes, without a flag"),
];

/// Subcommands that the program lacks, and the hint.
const COMMAND_HINTS: &[(&[&str], &str)] = &[
    (
        &["query", "select", "exec", "execute", "run", "shell", "repl"],
        "run statements with: stevedore sql 'SELECT 1'",
    ),
    (
        &["export", "dump", "unload"],
        "write a result to a file with: stevedore sql 'SELECT * FROM t' -o t.csv",
    ),
    (&["import", "ingest", "copy", "insert"], "load files with: stevedore load orders.csv --into orders"),
    (&["tables", "show", "list", "ls"], "list tables with: stevedore sql 'SHOW TABLES'"),
    (
        &["preview", "head", "inspect"],
        "look at a file with: stevedore sql --data-dir data \"FROM 'orders.csv' LIMIT 10\"",
    ),
    (
        &["describe", "desc", "schema", "columns"],
        "list a table's columns with: stevedore sql 'DESCRIBE orders'",
    ),
    (
        &["revert", "undo", "rollback"],
        "remove the rows of a file with: stevedore sql \"REVERT FILE 'monday.csv' IN orders\"",
    ),
    (&["history", "loads"], "list the loaded files with: stevedore sql \"FROM copy_history('orders')\""),
    (
        &["pipe", "pipes"],
        "list pipes with: stevedore sql 'FROM system.pipes'; stevedore init writes new ones",
    ),
    (&["optimize", "compact"], "merge small files with: stevedore sql 'OPTIMIZE TABLE orders COMPACT'"),
    (
        &["serve", "server", "start", "ui"],
        "start a server and its console with: stevedore local --data-dir data",
    ),
];

pub(super) fn parse_with_hints(program: Command, arguments: &[OsString]) -> Result<ArgMatches, Error> {
    let subcommand = arguments.iter().skip(1).find(|argument| program.find_subcommand(argument).is_some());
    program.try_get_matches_from(arguments).map_err(|mut error| {
        let flag_hint =
            || subcommand.and_then(|subcommand| find_hint(subcommand.to_str()?, &error)).map(str::to_owned);
        if let Some(hint) = find_command_hint(&error).or_else(flag_hint) {
            error.remove(ContextKind::SuggestedSubcommand);
            error.remove(ContextKind::SuggestedArg);
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint.into()]));
        }
        error
    })
}

fn find_command_hint(error: &Error) -> Option<String> {
    let name = error.get(ContextKind::InvalidSubcommand)?.to_string().to_lowercase();
    if let Some((_, hint)) = COMMAND_HINTS.iter().find(|(names, _)| names.contains(&name.as_str())) {
        return Some((*hint).to_owned());
    }
    let first_words = completion::expected("", 0).words;
    let word = first_words.iter().find(|word| word.eq_ignore_ascii_case(&name))?;
    Some(format!("{word} starts a SQL statement; run it with: stevedore sql \"{word} …\""))
}

fn find_hint(subcommand: &str, error: &Error) -> Option<&'static str> {
    let flag = error
        .get(ContextKind::InvalidArg)
        .filter(|_| error.kind() == ErrorKind::UnknownArgument)?
        .to_string();
    let (.., hint) =
        HINTS.iter().find(|(name, flags, _)| *name == subcommand && flags.contains(&flag.as_str()))?;
    Some(hint)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use clap::CommandFactory;

    use super::*;
    use crate::commands::Cli;

    #[test]
    fn a_guessed_subcommand_gets_one_hint() {
        for (names, hint) in COMMAND_HINTS {
            for name in *names {
                let arguments = ["stevedore", *name].map(OsString::from);
                let message = parse_with_hints(Cli::command(), &arguments).unwrap_err().to_string();
                assert!(message.contains(hint) && message.matches("tip:").count() == 1, "{message}");
            }
        }
    }

    #[test]
    fn a_statement_as_a_subcommand_is_a_usage_error_that_names_sql() {
        let arguments = ["stevedore", "drop", "table", "t"].map(OsString::from);
        let error = parse_with_hints(Cli::command(), &arguments).unwrap_err();
        assert!(error.to_string().contains("stevedore sql \"DROP …\""), "{error}");
        assert_eq!(error.exit_code(), 2);
    }

    #[test]
    fn every_hint_is_shown_and_names_only_existing_flags() {
        let program = Cli::command();
        for (subcommand, flags, hint) in HINTS {
            for flag in *flags {
                let arguments = ["stevedore", *subcommand, *flag].map(OsString::from);
                let message = parse_with_hints(program.clone(), &arguments).unwrap_err().to_string();
                assert!(message.contains(hint) && message.matches("tip:").count() == 1, "{message}");
            }
            let command = program.find_subcommand(subcommand).unwrap();
            for named in hint.split([' ', '=']).filter_map(|word| word.strip_prefix("--")) {
                assert!(command.get_arguments().any(|known| known.get_long() == Some(named)), "{hint}");
            }
        }
    }
}
