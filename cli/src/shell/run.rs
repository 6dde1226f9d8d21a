//! Runs statements and scripts, and prints their results.

use std::io::Write;
use std::time::Instant;

use futures::{FutureExt, StreamExt};
use stevedore_parser::ast::{Statement as Parsed, TransactionControl};
use stevedore_parser::script::split_script_with_positions;
use stevedore_proto::v1;
use stevedore_types::diagnostic::{Diagnostic, Note};
use stevedore_types::wording::counted;
use stevedore_types::{Error, Result};

use super::export::Export;
use super::interrupt::ScriptState;
use super::output::screen::Seen;
use super::summary::{footer, lost, summary};
use super::watched::Watched;
use super::{Format, Options, mistakes, output, print_message, progress};
use crate::client::{Client, ResultRows, Statement};
use crate::load::file_queries::WithFiles;
use crate::transfer;

/// Starts an accepted statement and shows a progress bar until its rows are available.
pub async fn start(client: &Client, statement: &Statement, options: &Options) -> Result<ResultRows> {
    let running = client.run(statement);
    if !options.progress {
        return running.await;
    }
    let shown = async {
        match &statement.job_id {
            Some(job_id) => progress::follow(client, job_id).await,
            None => progress::follow_query(client, statement, Instant::now()).await,
        }
    };
    progress::beside(running, shown).await
}

/// Whether standard output is a file, where rows cannot collide with the bar. A pipe may lead back to the terminal.
fn prints_to_file() -> bool {
    std::fs::metadata("/dev/stdout").is_ok_and(|output| output.is_file())
}

/// Runs a statement and prints its result. A closed output pipe ends the rows and is not an error.
pub(crate) async fn run_statement(
    client: &Client,
    sql: &str,
    options: &Options,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    run_watched(client, sql, options, &ScriptState::default(), false, &mut Watched::new(out)).await
}

async fn run_watched(
    client: &Client,
    sql: &str,
    options: &Options,
    state: &ScriptState,
    is_in_transaction: bool,
    out: &mut Watched<'_>,
) -> Result<()> {
    out.is_closed = false;
    let started = Instant::now();
    let export = Export::parse(client, sql)?;
    let sql = export.as_ref().map_or(sql, |export| &export.query);
    let statement = WithFiles::load(client, sql, options, is_in_transaction).await?;
    let ran = match (&export, state.runs(None)) {
        (_, Err(interrupted)) => Err(interrupted),
        (Some(export), Ok(())) => export.run(client, &statement.sql, started, options, out).await,
        (None, Ok(())) => run_printed(client, &statement.sql, started, options, state, out).await,
    };
    let ran = statement.finish(ran).await;
    // Nothing is printed before a statement has taken effect, so a closed pipe loses only rows.
    if out.is_closed { Ok(()) } else { ran }
}

async fn run_printed(
    client: &Client,
    sql: &str,
    started: Instant,
    options: &Options,
    state: &ScriptState,
    out: &mut Watched<'_>,
) -> Result<()> {
    let only_one = |gives_rows: bool| {
        if gives_rows && options.format == Format::Parquet && out.is_begun {
            return Err(Error::invalid("a Parquet file can hold the rows of only one statement")
                .hint("run the other statements separately, or use another format"));
        }
        Ok(())
    };
    if let Some(statement) = transfer::of_statement(sql) {
        only_one(true)?;
        return run_transfer(client, &statement, started, options, out).await;
    }
    let statement = client.prepare(sql).await?;
    only_one(!statement.schema()?.fields().is_empty())?;
    state.runs(statement.job_id.as_deref())?;
    run_accepted(client, &statement, started, options, out).await
}

/// Runs an accepted statement and prints its result.
pub(super) async fn run_accepted(
    client: &Client,
    statement: &Statement,
    started: Instant,
    options: &Options,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    let rows = start(client, statement, options).await?;
    for note in &statement.notes {
        print_message(&format!("note: {note}"));
    }
    let gives_rows = !rows.schema.fields().is_empty();
    let seen = if options.progress && statement.job_id.is_none() && prints_to_file() {
        // Without yielding, batches that are always ready would starve the bar.
        let batches = rows.batches.then(|batch| tokio::task::yield_now().map(|()| batch)).boxed();
        let printing = print_rows(ResultRows { batches, schema: rows.schema }, options, out);
        progress::beside(printing, progress::follow_query(client, statement, started)).await?
    } else {
        print_rows(rows, options, out).await?
    };
    let elapsed = started.elapsed();
    let mut told = job_details(client, statement.job_id.as_deref()).await;
    told.notes.extend(statement.late_notes().iter().map(|text| Note::new(Diagnostic::default(), text)));
    if options.format == Format::Table {
        let summary = if gives_rows {
            summary(&seen, elapsed, options.timing)
        } else {
            footer(None, elapsed, options.timing)
        };
        writeln!(out, "{summary}{}", told.skipped)?;
        if let Some(lost) = lost(&seen) {
            writeln!(out, "{lost}")?;
        }
    }
    out.flush()?;
    told.print_notes();
    Ok(())
}

/// Prints rows in the chosen format.
async fn print_rows(rows: ResultRows, options: &Options, out: &mut (dyn Write + Send)) -> Result<Seen> {
    match &options.screen {
        Some(screen) if options.format == Format::Table && !rows.schema.fields().is_empty() => {
            output::screen::show(&rows.schema, rows.batches, screen, out).await
        }
        _ => {
            let rows = output::render(&rows.schema, rows.batches, options, out).await?;
            Ok(Seen { rows, shown: rows, ..Seen::default() })
        }
    }
}

/// Runs PUT or GET and prints its rows.
pub(super) async fn run_transfer(
    client: &Client,
    statement: &stevedore_parser::ast::Statement,
    started: Instant,
    options: &Options,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    let batch = transfer::run(client, statement, options.progress).await?;
    let rows = ResultRows { schema: batch.schema(), batches: futures::stream::iter([Ok(batch)]).boxed() };
    let seen = print_rows(rows, options, out).await?;
    if options.format == Format::Table {
        writeln!(out, "{}", summary(&seen, started.elapsed(), options.timing))?;
    }
    out.flush()?;
    Ok(())
}

/// Information from a job's record that is not in its result rows.
#[derive(Debug, Default)]
pub(crate) struct JobDetails {
    /// The skipped files, for the result's last line. Empty if there are none.
    pub(crate) skipped: String,
    notes: Vec<Note>,
}

impl JobDetails {
    /// Prints each note to standard error.
    pub(crate) fn print_notes(&self) {
        for note in &self.notes {
            print_message(&format!("{}: {note}", crate::json_output::label(note)));
        }
    }
}

/// Fetches the record of a statement's job, if it ran as one. Errors are ignored.
pub(crate) async fn job_details(client: &Client, job_id: Option<&str>) -> JobDetails {
    let Some(job_id) = job_id else { return JobDetails::default() };
    let request = v1::GetJobRequest { job_id: job_id.to_owned(), idempotency_key: String::new() };
    match client.jobs().get_job(request).await.map(tonic::Response::into_inner) {
        Ok(job) => {
            JobDetails { notes: client.job_diagnostics(&job).await.notes, skipped: skipped_text(job.skipped) }
        }
        Err(_) => JobDetails::default(),
    }
}

fn skipped_text(skipped: impl IntoIterator<Item = (String, u64)>) -> String {
    let mut parts: Vec<String> = skipped
        .into_iter()
        .filter(|(_, count)| *count > 0)
        .map(|(reason, count)| format!("{} {}", counted(count, "file"), reason.replace('_', " ")))
        .collect();
    parts.sort();
    if parts.is_empty() { String::new() } else { format!(" skipped: {}", parts.join(", ")) }
}

/// Runs statements separated by `;` and stops at the first failure. The error's position is shown on standard error.
///
/// # Errors
/// The first failure, with its line in the script.
pub(crate) async fn run_script(
    client: &Client,
    text: &str,
    options: &Options,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    run_interruptible(client, text, options, &ScriptState::default(), out).await
}

/// Like [`run_script`], but keeps `state` up to date.
pub(crate) async fn run_interruptible(
    client: &Client,
    text: &str,
    options: &Options,
    state: &ScriptState,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    let statements = match split_script_with_positions(text) {
        Ok(statements) => statements,
        Err(error) => return Err(print_excerpt(text, error)),
    };
    let count = statements.len();
    let mut open = false;
    let mut out = Watched::new(out);
    for (place, sql) in statements {
        if let Err(error) = run_watched(client, &sql, options, state, open, &mut out).await {
            // Report the statement's error, even if the earlier output cannot be flushed.
            let _ = out.flush();
            return Err(print_excerpt(text, stevedore_parser::script::error_in_script(error, place, count)));
        }
        open = transaction_open_after(&sql, open);
    }
    if open {
        print_message(
            "warning: the open transaction was rolled back; end the statements with COMMIT to keep it",
        );
    }
    Ok(())
}

/// Whether a transaction is open after a statement that succeeded.
pub(super) fn transaction_open_after(sql: &str, open: bool) -> bool {
    match stevedore_parser::parse(sql) {
        Ok(Parsed::Transaction(control)) => control == TransactionControl::Begin,
        _ => open,
    }
}

fn print_excerpt(text: &str, error: Error) -> Error {
    if let Some(excerpt) = mistakes::excerpt(text, &error) {
        print_message(excerpt.trim_end_matches('\n'));
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_that_leaves_a_transaction_open_is_noticed() {
        let open = |statements: &[&str]| {
            statements.iter().fold(false, |open, sql| transaction_open_after(sql, open))
        };
        assert!(open(&["BEGIN", "INSERT INTO t VALUES (1)"]));
        assert!(open(&["COMMIT", "START TRANSACTION", "SELECT 1"]));
        assert!(!open(&["BEGIN", "INSERT INTO t VALUES (1)", "COMMIT"]));
        assert!(!open(&["BEGIN", "ROLLBACK", "SELECT 1"]));
    }

    #[test]
    fn what_a_load_left_out_is_told() {
        assert_eq!(skipped_text([]), "");
        let skipped = [("already_loaded".to_owned(), 2), ("changed".to_owned(), 1), ("empty".to_owned(), 0)];
        assert_eq!(skipped_text(skipped), " skipped: 1 file changed, 2 files already loaded");
    }
}
