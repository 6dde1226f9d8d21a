//! The interactive shell.
//!
//! Reads lines from the terminal, and prints errors and results that fit its width. Ctrl-C cancels the running statement
//! without exiting the shell.

use std::io::{IsTerminal, Write};
use std::path::Path;
use std::time::Instant;

use console::Term;
use stevedore_parser::quote;
use stevedore_parser::script::split_script_with_positions;
use stevedore_proto::v1;
use stevedore_types::{Error, ErrorKind, Result};

use super::commands::{self, Command};
use super::completion::Completion;
use super::editor::{Input, Reader};
use super::export::Export;
use super::output::screen::Screen;
use super::output::terminal::Escaping;
use super::pager::Pager;
use super::{Options, mistakes, print_message, run};
use crate::client::{Client, Statement};
use crate::load::file_queries::{FolderAccess, WithFiles};
use crate::transfer;

/// The default row limit, which `\rows` changes.
const ROWS: usize = 40;

/// Reads statements from the terminal and runs them until the user exits.
///
/// # Errors
/// Fails if the terminal cannot be read. Statement errors are printed instead.
pub(crate) async fn prompt(client: &Client, options: &Options) -> Result<()> {
    let reader = Reader::start(Completion::new(client.clone(), tokio::runtime::Handle::current()))?;
    let mut shell = Shell {
        client,
        options: options.clone(),
        rows: Some(ROWS),
        expanded: false,
        pager: false,
        in_transaction: false,
    };
    println!("Stevedore {}. Type 'help' for help, 'exit' to quit.", env!("CARGO_PKG_VERSION"));
    loop {
        match reader.next(shell.in_transaction).await {
            Input::Text(text) => match (commands::command(&text), commands::expanded(&text)) {
                (Some(Command::Leave), _) => return Ok(()),
                (Some(command), _) => shell.obey(command).await?,
                (None, Some(sql)) => {
                    let before = std::mem::replace(&mut shell.expanded, true);
                    shell.run_text(sql).await?;
                    shell.expanded = before;
                }
                (None, None) => shell.run_text(&text).await?,
            },
            Input::Cleared => {}
            Input::End => return Ok(()),
            Input::Failed(error) => {
                return Err(Error::internal(format!("reading the terminal: {error}")));
            }
        }
    }
}

/// The user's settings and the state of the session.
struct Shell<'a> {
    client: &'a Client,
    options: Options,
    /// Maximum number of rows shown, or `None` for all.
    rows: Option<usize>,
    expanded: bool,
    pager: bool,
    in_transaction: bool,
}

fn on(state: bool) -> &'static str {
    if state { "on" } else { "off" }
}

impl Shell<'_> {
    async fn obey(&mut self, command: Command) -> Result<()> {
        match command {
            Command::Help => print!("{}", commands::HELP),
            Command::Syntax(text) => print!("{text}"),
            Command::Leave => {}
            Command::Sql(sql) => self.run_text(&sql).await?,
            Command::Definitions(table) => {
                if let Err(error) = self.print_definitions(table).await {
                    failed("", &error);
                }
            }
            Command::Expanded(state) => {
                self.expanded = state.unwrap_or(!self.expanded);
                println!("expanded display: {}", on(self.expanded));
            }
            Command::Timing(state) => {
                self.options.timing = state.unwrap_or(!self.options.timing);
                println!("timing: {}", on(self.options.timing));
            }
            Command::Pager(state) => {
                self.pager = state.unwrap_or(!self.pager);
                println!("pager: {}", on(self.pager));
            }
            Command::Rows(rows) => {
                self.rows = rows;
                println!("rows: {}", rows.map_or("all".to_owned(), |rows| rows.to_string()));
            }
            Command::Format(format) => self.options.format = format,
            Command::File(file) => self.run_file(&file).await?,
            Command::Refused(text) => print_message(&text),
        }
        Ok(())
    }

    async fn run_file(&mut self, file: &Path) -> Result<()> {
        match std::fs::read_to_string(file) {
            Ok(text) => self.run_text(&text).await,
            Err(error) => {
                failed("", &Error::from(error).context(format!("file '{}'", file.display())));
                Ok(())
            }
        }
    }

    /// Prints the CREATE TABLE statement of one table, or of all tables in the database.
    async fn print_definitions(&self, table: Option<String>) -> Result<()> {
        let first_column = async |sql: &str, column: usize| -> Result<Vec<String>> {
            let mut texts = Vec::new();
            for batch in self.client.query(sql).await? {
                texts.extend(super::cells(&batch)?.into_iter().nth(column).unwrap_or_default());
            }
            Ok(texts)
        };
        let tables = match table {
            Some(table) => vec![table],
            None => first_column("SHOW TABLES", 0).await?.iter().map(|name| quote::name(name)).collect(),
        };
        for table in tables {
            for definition in first_column(&format!("SHOW CREATE TABLE {table}"), 1).await? {
                println!("{definition};");
            }
        }
        Ok(())
    }

    /// The options for the next result. They are recomputed because the terminal may have been resized.
    fn options(&self) -> Options {
        let width = match std::io::stdout().is_terminal() && !self.pager {
            true => Some(usize::from(Term::stdout().size().1)),
            false => None,
        };
        let rows = self.rows.filter(|_| width.is_some());
        Options { screen: Some(Screen { width, rows, expanded: self.expanded }), ..self.options.clone() }
    }

    /// Runs the entered statements and prints any error.
    async fn run_text(&mut self, text: &str) -> Result<()> {
        let statements = match split_script_with_positions(text) {
            Ok(statements) => statements,
            Err(error) => {
                failed(text, &error);
                return Ok(());
            }
        };
        let count = statements.len();
        for (place, sql) in statements {
            if let Err(error) = self.run_with_files(&sql).await {
                failed(text, &stevedore_parser::script::error_in_script(error, place, count));
                break;
            }
            self.in_transaction = run::transaction_open_after(&sql, self.in_transaction);
            std::io::stdout().flush()?;
        }
        Ok(())
    }

    async fn run_with_files(&self, sql: &str) -> Result<()> {
        let started = Instant::now();
        let _access = FolderAccess::grant(self.client, sql);
        let export = Export::parse(self.client, sql)?;
        let sql = export.as_ref().map_or(sql, |export| &export.query);
        let statement = WithFiles::load(self.client, sql, &self.options, self.in_transaction).await?;
        let mut out = std::io::stdout();
        let ran = match &export {
            Some(export) => tokio::select! {
                ran = export.run(self.client, &statement.sql, started, &self.options, &mut out) => ran,
                _ = tokio::signal::ctrl_c() => Err(cancelled()),
            },
            None => self.run_cancellable(&statement.sql, started).await,
        };
        statement.finish(ran).await
    }

    async fn run_cancellable(&self, sql: &str, started: Instant) -> Result<()> {
        let options = self.options();
        if let Some(transfer) = transfer::of_statement(sql) {
            let mut out = Escaping::new(std::io::stdout(), options.format);
            return tokio::select! {
                moved = run::run_transfer(self.client, &transfer, started, &options, &mut out) => moved,
                _ = tokio::signal::ctrl_c() => Err(cancelled()),
            };
        }
        let statement = tokio::select! {
            statement = self.client.prepare(sql) => statement?,
            _ = tokio::signal::ctrl_c() => return Err(cancelled()),
        };
        if !self.pager || statement.schema()?.fields().is_empty() {
            return self.run_accepted(&statement, started, &options, &mut std::io::stdout()).await;
        }
        let mut pager = Pager::new();
        let ran = self.run_accepted(&statement, started, &options, &mut pager).await;
        // Quitting the pager before the last row is not an error.
        if pager.wait()? { Ok(()) } else { ran }
    }

    /// On Ctrl-C, a query is dropped, which ends it. A job is cancelled, and its statement then returns the outcome.
    async fn run_accepted(
        &self,
        statement: &Statement,
        started: Instant,
        options: &Options,
        out: &mut (dyn Write + Send),
    ) -> Result<()> {
        let mut out = Escaping::new(out, options.format);
        let running = run::run_accepted(self.client, statement, started, options, &mut out);
        tokio::pin!(running);
        tokio::select! {
            result = &mut running => return result,
            _ = tokio::signal::ctrl_c() => {}
        }
        let Some(job_id) = statement.job_id.clone() else { return Err(cancelled()) };
        let answer = async {
            match self.client.jobs().cancel_job(v1::CancelJobRequest { job_id: job_id.clone() }).await {
                // The statement's result shows whether the cancellation came in time.
                Ok(_) => running.await,
                Err(status) => {
                    let error = stevedore_status::error_of_status(&status);
                    if error.kind() == ErrorKind::NotFound { Err(cancelled()) } else { Err(error) }
                }
            }
        };
        tokio::select! {
            answer = answer => answer,
            _ = tokio::signal::ctrl_c() => {
                Err(Error::cancelled(format!("stopped waiting for job {job_id}, which may still be running; SHOW JOBS shows its outcome")))
            }
        }
    }
}

fn cancelled() -> Error {
    Error::cancelled("the statement was cancelled")
}

/// Prints an error and its position in `text`.
fn failed(text: &str, error: &Error) {
    if let Some(excerpt) = mistakes::excerpt(text, error) {
        print_message(excerpt.trim_end_matches('\n'));
    }
    print_message(&format!("error: {}", error.message_with_context()));
    if let Some(hint) = error.hint_text() {
        print_message(&format!("hint: {hint}"));
    }
}
