//! `stevedore sql`: runs statements on a server or an embedded instance.

use std::io::{IsTerminal, Read};
use std::path::PathBuf;

use clap::Args;
use stevedore_types::{Error, Result};

use super::server::ServerArgs;
use crate::client::Client;
use crate::json_output;
use crate::load::{file_queries, json_fields};
use crate::shell::{self, Escaping, Format, Options, Target};

#[derive(Debug, Args)]
pub(super) struct SqlArgs {
    #[command(flatten)]
    server: ServerArgs,
    /// Statements to run, separated by ';'. Without any, opens the shell, or reads standard input if it is not a terminal.
    #[arg(value_name = "SQL", value_parser = parse_statements, conflicts_with_all = ["execute", "file"])]
    statements: Option<String>,
    /// The statements, as a flag.
    #[arg(
        short = 'e',
        visible_short_alias = 'c',
        long = "execute",
        visible_alias = "command",
        conflicts_with = "file"
    )]
    execute: Option<String>,
    /// Run the statements in this file.
    #[arg(short = 'f', long = "file")]
    file: Option<PathBuf>,
    /// Start in this database, written as in USE.
    #[arg(long)]
    database: Option<String>,
    /// The output format [default: by the extension of --output, or else table]
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Write the results to this file, compressed if its name ends in .gz. It appears only after all statements succeed.
    #[arg(short = 'o', long)]
    output: Option<PathBuf>,
    /// The string for NULL in CSV and TSV [default: \N in TSV; an empty field in CSV, where the empty string is ""]
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,
    /// For the Python module: print the statement as JSON, with tables in place of its files, and keep those until standard
    /// input ends. Without `-e`, the first line of standard input is the statement, as a JSON string.
    #[arg(long, hide = true)]
    hold_files: bool,
    /// For the Python module: its connection has an open transaction.
    #[arg(long, hide = true, requires = "hold_files")]
    in_transaction: bool,
}

/// A single word is more likely a file, a database or a part of a statement without quotes.
fn parse_statements(text: &str) -> Result<String, &'static str> {
    if !text.trim().contains(char::is_whitespace) {
        return Err(
            "put statements in quotes, as in stevedore sql 'SELECT 1'; name a file with -f, and a database with --database",
        );
    }
    Ok(text.to_owned())
}

pub(super) async fn run(args: SqlArgs) -> Result<()> {
    if args.hold_files {
        json_output::begin(json_fields());
    }
    let target = Target::choose(args.output.as_deref(), args.format)?;
    let script = args.script()?;
    let folders = match (&script, std::env::current_dir()) {
        (Some(script), Ok(current)) if args.server.is_embedded() => file_queries::folders(script, &current),
        _ => Vec::new(),
    };
    let run = async |mut client: Client| {
        client.reads_files = args.server.is_embedded() || args.hold_files;
        let ran = speak(&args, &client, script.as_deref(), target).await;
        client.close().await;
        ran
    };
    args.server.run(folders, run).await
}

impl SqlArgs {
    /// Returns the statements to run, or `None` to open the shell.
    fn script(&self) -> Result<Option<String>> {
        match (self.execute.as_ref().or(self.statements.as_ref()), &self.file) {
            (Some(text), _) => Ok(Some(text.clone())),
            (None, Some(file)) => std::fs::read_to_string(file)
                .map(Some)
                .map_err(|e| Error::from(e).context(format!("file '{}'", file.display()))),
            (None, None) if self.hold_files => {
                let mut line = String::new();
                std::io::stdin().read_line(&mut line)?;
                serde_json::from_str(&line)
                    .map_err(|error| Error::invalid(format!("the statement is not valid text: {error}")))
            }
            (None, None) if !std::io::stdin().is_terminal() => {
                let mut text = String::new();
                std::io::stdin().read_to_string(&mut text)?;
                Ok(Some(text))
            }
            (None, None) => Ok(None),
        }
    }
}

async fn speak(args: &SqlArgs, client: &Client, script: Option<&str>, target: Target) -> Result<()> {
    if let Some(database) = &args.database {
        let used = client.query(&format!("USE {database}")).await;
        used.map_err(|error| error.without_position().context("--database"))?;
    }
    let mut options = Options { format: target.format, null: args.null.clone(), ..Options::default() };
    if args.output.is_some() {
        options.max_rows = shell::ALL_ROWS;
    }
    match script {
        Some(sql) if args.hold_files => {
            let statement = file_queries::WithFiles::load(client, sql, &options, args.in_transaction).await?;
            let held = hold(&statement.sql).await;
            statement.finish(held).await
        }
        Some(text) => run_script(args, client, text, &options, target).await,
        None if args.output.is_some() || options.format == Format::Parquet => Err(Error::invalid(
            "--output and --format parquet require statements from an argument, -f or standard input",
        )),
        None => shell::prompt(client, &options).await,
    }
}

async fn hold(sql: &str) -> Result<()> {
    json_output::set("statement", sql);
    json_output::finish(None);
    let wait = tokio::task::spawn_blocking(|| std::io::copy(&mut std::io::stdin(), &mut std::io::sink()));
    wait.await.map_err(|error| Error::internal(format!("reading standard input: {error}")))??;
    Ok(())
}

async fn run_script(
    args: &SqlArgs,
    client: &Client,
    text: &str,
    options: &Options,
    target: Target,
) -> Result<()> {
    let state = shell::ScriptState::default();
    let _listening = state.listen(client.clone())?;
    let Some(path) = &args.output else {
        if options.format == Format::Parquet && std::io::stdout().is_terminal() {
            return Err(
                Error::invalid("cannot write Parquet to a terminal").hint("specify a file with --output")
            );
        }
        let mut out = Escaping::new(std::io::stdout(), options.format);
        return shell::run_interruptible(client, text, options, &state, &mut out).await;
    };
    let mut file = target.create(path)?;
    shell::run_interruptible(client, text, options, &state, file.writer()).await?;
    file.finish()
}
