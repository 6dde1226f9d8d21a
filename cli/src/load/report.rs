//! The final report of a load: one row per file and a summary line.
//!
//! Nothing here can fail the load, because its rows are already committed. A closed pipe is ignored, and any other printing
//! error becomes a note.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{ErrorKind as IoKind, Write};
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{Int64Array, RecordBatch, StringArray};
use arrow::datatypes::{DataType, Field, Schema};
use futures::StreamExt;
use serde_json::json;
use stevedore_engine::monitor::fate_from_wire;
use stevedore_proto::v1;
use stevedore_types::Result;
use stevedore_types::diagnostic::Remedies;
use stevedore_types::file_fate::FileFate;
use stevedore_types::wording::plural;

use super::{job, print_note, remedies};
use crate::client::Client;
use crate::json_output;
use crate::shell::{self, Format, Options};

/// A load that has committed.
pub(super) struct Report<'a> {
    pub(super) job: &'a v1::Job,
    pub(super) remedies: &'a Remedies,
    /// The table, as the user wrote it.
    pub(super) table: &'a str,
    /// Number of files that were not uploaded because the table had already loaded them.
    pub(super) known: u64,
    /// Maps a file's name in the job to the name that the user knows.
    pub(super) shown: &'a (dyn Fn(&str) -> String + Sync),
    pub(super) took: Duration,
    /// Whether to print only the summary line, and the first bad row as a note.
    pub(super) is_brief: bool,
}

/// The fields of `--json`, before anything is loaded.
pub(crate) fn json_fields() -> serde_json::Value {
    json!({
        "job_id": null, "rows": 0, "files": 0, "rejected_rows": 0, "rejected_files": 0, "replaced_rows": 0,
        "skipped_files": {}, "file_errors": [], "report": "", "warning_codes": [],
    })
}

/// A writer that discards output once the pipe is closed.
struct UntilClosed<'a> {
    out: &'a mut (dyn Write + Send),
    closed: bool,
}

impl UntilClosed<'_> {
    fn pass<T>(&mut self, result: std::io::Result<T>, instead: T) -> std::io::Result<T> {
        match result {
            Err(error) if error.kind() == IoKind::BrokenPipe => {
                self.closed = true;
                Ok(instead)
            }
            other => other,
        }
    }
}

impl Write for UntilClosed<'_> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        if self.closed {
            return Ok(bytes.len());
        }
        let written = self.out.write(bytes);
        self.pass(written, bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        if self.closed {
            return Ok(());
        }
        let flushed = self.out.flush();
        self.pass(flushed, ())
    }
}

/// Calls `print`, and reports any error as a note instead of failing.
pub(super) async fn print_all(
    out: &mut (dyn Write + Send),
    print: impl AsyncFnOnce(&mut (dyn Write + Send)) -> Result<()>,
) {
    let mut out = UntilClosed { out, closed: false };
    if let Err(error) = print(&mut out).await {
        print_note(&format!("the load succeeded, but its report cannot be shown: {error}"));
    }
}

impl Report<'_> {
    /// Prints the file rows and the summary line.
    ///
    /// # Errors
    /// Fails if writing fails or the server is unreachable.
    pub(super) async fn print(
        &self,
        client: &Client,
        options: &Options,
        out: &mut (dyn Write + Send),
    ) -> Result<()> {
        self.record_counts();
        let files = self.files(client, options.max_rows).await?;
        let rejected_rows: u64 = files.iter().map(|file| file.errors_seen).sum();
        let failed = files.iter().filter(|file| file.status == "failed").count() as u64;
        json_output::set("rejected_rows", rejected_rows);
        json_output::set("rejected_files", failed);
        for file in files.iter().filter(|file| file.errors_seen > 0) {
            let line = (file.first_error_line > 0).then_some(file.first_error_line);
            json_output::push(
                "file_errors",
                json!({ "file": file.path, "errors": file.errors_seen, "line": line, "message": file.first_error }),
            );
        }
        if self.is_brief {
            if let Some(file) = files.iter().find(|file| !file.first_error.is_empty()) {
                let line = (file.first_error_line > 0).then(|| format!(", line {}", file.first_error_line));
                print_note(&format!(
                    "first error: file '{}'{}: {}",
                    file.path,
                    line.unwrap_or_default(),
                    file.first_error
                ));
            }
        } else if !files.is_empty() || options.format != Format::Table {
            let batch = batch_of(&files)?;
            let (schema, rows) = (batch.schema(), futures::stream::iter([Ok(batch)]).boxed());
            shell::render(&schema, rows, options, out).await?;
        }
        if options.format == Format::Table {
            if let Some(states) = self.file_states(&files).filter(|_| !self.is_brief) {
                writeln!(out, "{states}")?;
            }
            writeln!(out, "{}{}", self.line(options.timing), rejected(rejected_rows, failed))?;
        }
        out.flush()?;
        Ok(())
    }

    fn record_counts(&self) {
        let progress = self.job.progress.unwrap_or_default();
        let mut skipped = self.job.skipped.clone();
        *skipped.entry("already_loaded".to_owned()).or_default() += self.known;
        skipped.retain(|_, count| *count > 0);
        json_output::set("rows", self.job.rows_loaded);
        json_output::set("files", progress.files_total);
        json_output::set("rejected_rows", progress.errors);
        json_output::set("replaced_rows", self.job.rows_deleted);
        json_output::set("skipped_files", json!(skipped));
    }

    /// Returns the first files that were loaded or failed, sorted by name. If there were errors, returns all of them so that
    /// the errors can be counted.
    async fn files(&self, client: &Client, most: usize) -> Result<Vec<v1::JobFile>> {
        // Nothing was new, so there was no job.
        if self.job.job_id.is_empty() {
            return Ok(Vec::new());
        }
        let most = if self.job.progress.unwrap_or_default().errors > 0 { usize::MAX } else { most };
        let was_read =
            |file: &v1::JobFile| matches!(file.status.as_str(), "loaded" | "partially_loaded" | "failed");
        let mut files = job::files(client, &self.job.job_id, was_read, most).await?;
        for file in &mut files {
            file.path = (self.shown)(&file.path);
            file.first_error = remedies::render_text(&file.first_error, self.remedies);
        }
        files.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(files)
    }

    /// The line `files: 1 partially loaded, 2 held`, if any file is not loaded in full. `files` includes all that have errors.
    fn file_states(&self, files: &[v1::JobFile]) -> Option<String> {
        let read = files.iter().map(|file| (&file.status, 1));
        let skipped = self.job.skipped.iter().map(|(reason, count)| (reason, *count));
        let mut counts: BTreeMap<FileFate, u64> = BTreeMap::new();
        for (status, count) in read.chain(skipped).filter(|(_, count)| *count > 0) {
            let fate = fate_from_wire(status);
            if let Some(fate @ (FileFate::Pending | FileFate::PartiallyLoaded | FileFate::Held)) = fate {
                *counts.entry(fate).or_default() += count;
            }
        }
        let mut states = Vec::new();
        for (fate, count) in counts {
            states.push(format!("{} {}", indicatif::HumanCount(count), fate.as_str().replace('_', " ")));
        }
        (!states.is_empty()).then(|| format!("files: {}", states.join(", ")))
    }

    /// The summary line: what was loaded, replaced and skipped.
    fn line(&self, timing: bool) -> String {
        let skipped: u64 = self.job.skipped.values().sum();
        let progress = self.job.progress.unwrap_or_default();
        let mut line = match (progress.files_total, skipped + self.known) {
            (0, _) => format!("nothing new to load into {}", self.table),
            (files, _) => format!(
                "loaded {} from {} into {}",
                counted(self.job.rows_loaded, "row"),
                counted(files, "file"),
                self.table
            ),
        };
        if timing {
            let _ = write!(line, " ({})", shell::duration(self.took));
        }
        if self.job.rows_deleted > 0 {
            let _ = write!(line, "; replaced: {}", counted(self.job.rows_deleted, "row"));
        }
        let text = |reason: &str| match reason {
            "claimed" => "that another job is loading".to_owned(),
            "changed" => "changed since the last load".to_owned(),
            reason => reason.replace('_', " "),
        };
        let mut reasons: Vec<(String, u64)> =
            self.job.skipped.iter().map(|(reason, count)| (text(reason), *count)).collect();
        match reasons.iter_mut().find(|(reason, _)| reason == "already loaded") {
            Some((_, count)) => *count += self.known,
            None => reasons.push(("already loaded".to_owned(), self.known)),
        }
        reasons.sort();
        let reasons = reasons.into_iter().filter(|(_, count)| *count > 0);
        let reasons: Vec<String> =
            reasons.map(|(reason, count)| format!("{} {reason}", counted(count, "file"))).collect();
        if !reasons.is_empty() {
            let _ = write!(line, "; skipped: {}", reasons.join(", "));
        }
        line
    }
}

/// The end of the summary line: `; rejected: 3 rows, 1 file`. Empty without errors.
fn rejected(rows: u64, files: u64) -> String {
    match (rows, files) {
        (0, 0) => String::new(),
        (rows, 0) => format!("; rejected: {}", counted(rows, "row")),
        (rows, failed) => format!("; rejected: {}, {}", counted(rows, "row"), counted(failed, "file")),
    }
}

/// `1 row`, `1,000 rows`.
pub(crate) fn counted(count: u64, what: &str) -> String {
    format!("{} {}", indicatif::HumanCount(count), plural(count, what))
}

fn batch_of(files: &[v1::JobFile]) -> Result<RecordBatch> {
    let schema = Schema::new(vec![
        Field::new("File", DataType::Utf8, true),
        Field::new("Rows_loaded", DataType::Int64, true),
        Field::new("Errors_seen", DataType::Int64, true),
        Field::new("First_error", DataType::Utf8, true),
        Field::new("First_error_line", DataType::Int64, true),
    ]);
    let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    let has_error = |file: &v1::JobFile| file.errors_seen > 0 && !file.first_error.is_empty();
    let first = |file| has_error(file).then_some(file.first_error.as_str());
    let line = |file: &v1::JobFile| {
        (file.errors_seen > 0 && file.first_error_line > 0).then(|| number(file.first_error_line))
    };
    Ok(RecordBatch::try_new(
        Arc::new(schema),
        vec![
            Arc::new(files.iter().map(|file| Some(file.path.as_str())).collect::<StringArray>()),
            Arc::new(files.iter().map(|file| Some(number(file.rows_loaded))).collect::<Int64Array>()),
            Arc::new(files.iter().map(|file| Some(number(file.errors_seen))).collect::<Int64Array>()),
            Arc::new(files.iter().map(first).collect::<StringArray>()),
            Arc::new(files.iter().map(line).collect::<Int64Array>()),
        ],
    )?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    struct Closed(IoKind);

    impl Write for Closed {
        fn write(&mut self, _: &[u8]) -> std::io::Result<usize> {
            Err(self.0.into())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Err(self.0.into())
        }
    }

    #[test]
    fn a_closed_pipe_is_no_failure() {
        let mut pipe = Closed(IoKind::BrokenPipe);
        let mut out = UntilClosed { out: &mut pipe, closed: false };
        writeln!(out, "row").unwrap();
        out.flush().unwrap();
        let mut full = Closed(IoKind::StorageFull);
        assert!(writeln!(UntilClosed { out: &mut full, closed: false }, "row").is_err());
    }

    #[test]
    fn the_states_of_files_are_counted_if_one_needs_attention() {
        let cases = [
            (&["loaded"][..], &[("already_loaded", 2), ("empty", 1), ("reverted", 1)][..], None),
            (&["loaded"], &[("changed", 0), ("claimed", 0)], None),
            (&["loaded", "failed"], &[("changed", 2)], Some("files: 3 held")),
            (&["partially_loaded"], &[("rejected", 2)], Some("files: 1 partially loaded, 2 held")),
            (&["loaded"], &[("over_max_files", 1200)], Some("files: 1,200 pending")),
        ];
        for (statuses, skipped, expected) in cases {
            let files: Vec<v1::JobFile> = statuses
                .iter()
                .map(|status| v1::JobFile { status: (*status).to_owned(), ..Default::default() })
                .collect();
            let job = v1::Job {
                skipped: skipped.iter().map(|(reason, count)| ((*reason).to_owned(), *count)).collect(),
                ..Default::default()
            };
            let report = Report {
                job: &job,
                remedies: &Remedies::default(),
                table: "t",
                known: 0,
                shown: &str::to_owned,
                took: Duration::ZERO,
                is_brief: false,
            };
            assert_eq!(report.file_states(&files).as_deref(), expected);
        }
    }

    #[test]
    fn the_last_line_says_what_was_loaded_and_what_was_not() {
        let line = |files_total, rows_loaded, skipped: &[(&str, u64)], known| {
            let skipped = skipped.iter().map(|(reason, count)| ((*reason).to_owned(), *count)).collect();
            let progress = Some(v1::Progress { files_total, ..Default::default() });
            let job = v1::Job { progress, rows_loaded, skipped, ..Default::default() };
            let shown = |name: &str| name.to_owned();
            let took = Duration::from_millis(12);
            Report {
                job: &job,
                remedies: &Remedies::default(),
                table: "t",
                known,
                shown: &shown,
                took,
                is_brief: false,
            }
            .line(known == 0)
        };
        assert_eq!(line(1, 1, &[], 0), "loaded 1 row from 1 file into t (12 ms)");
        assert_eq!(
            line(2, 1500, &[("already_loaded", 1), ("changed", 2)], 3),
            "loaded 1,500 rows from 2 files into t; skipped: 4 files already loaded, 2 files changed since the last \
             load"
        );
        assert_eq!(line(0, 0, &[], 1), "nothing new to load into t; skipped: 1 file already loaded");
    }
}
