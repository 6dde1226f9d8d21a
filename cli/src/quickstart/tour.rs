//! The steps of the tour. Each statement is printed and run, and its result is shown and checked.

use std::io::Write;
use std::time::{Duration, Instant};

use arrow::array::RecordBatch;
use futures::{StreamExt, TryStreamExt};
use stevedore_types::error::ResultExt;
use stevedore_types::{Error, Result};

use super::folder::TourFolder;
use super::generate::{BAD_FILE_ROWS, BAD_LINE, Expected, delivery, late_file, late_file_name};
use super::statements as sql;
use crate::client::Client;
use crate::shell::{self, Options};

/// How long to wait for the pipe or the task.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A tour over a fresh instance.
pub(super) struct Tour<'a> {
    client: &'a Client,
    folder: &'a TourFolder,
    expected: Expected,
    out: &'a mut (dyn Write + Send),
    options: Options,
    steps: u32,
}

/// The rows of a statement, as strings.
struct ResultTable {
    columns: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl ResultTable {
    fn of(batches: &[RecordBatch]) -> Result<Self> {
        let mut answer = Self { columns: Vec::new(), rows: Vec::new() };
        for batch in batches {
            answer.columns = batch.schema().fields().iter().map(|field| field.name().clone()).collect();
            let columns = shell::cells(batch)?;
            for row in 0..batch.num_rows() {
                answer.rows.push(columns.iter().filter_map(|column| column.get(row).cloned()).collect());
            }
        }
        Ok(answer)
    }

    fn column(&self, name: &str) -> Result<Vec<&str>> {
        if self.rows.is_empty() {
            return Ok(Vec::new());
        }
        let index = self
            .columns
            .iter()
            .position(|column| column == name)
            .ok_or_else(|| Error::internal(format!("the result has no column '{name}'")))?;
        Ok(self.rows.iter().filter_map(|row| row.get(index)).map(String::as_str).collect())
    }

    fn sum(&self, name: &str) -> Result<u64> {
        let number = |text: &str| {
            text.parse::<u64>().map_err(|_| {
                Error::internal(format!("column '{name}' contains '{text}', which is not a count"))
            })
        };
        self.column(name)?.into_iter().map(number).sum()
    }
}

/// Fails unless `found` equals `expected`.
fn check<T: PartialEq + std::fmt::Debug>(what: &str, found: T, expected: T) -> Result<()> {
    if found == expected {
        return Ok(());
    }
    Err(Error::internal(format!("{what}: expected {expected:?}, found {found:?}")))
}

impl<'a> Tour<'a> {
    pub(super) fn new(
        client: &'a Client,
        folder: &'a TourFolder,
        expected: Expected,
        out: &'a mut (dyn Write + Send),
    ) -> Self {
        Self { client, folder, expected, out, options: Options::default(), steps: 0 }
    }

    /// Runs all steps in order.
    ///
    /// # Errors
    /// Fails at the first failed statement or unexpected result.
    pub(super) async fn run(mut self) -> Result<()> {
        self.stage().await?;
        self.load().await?;
        self.transform().await?;
        self.pipe().await?;
        self.task().await?;
        self.bad_row().await?;
        self.correction().await
    }

    fn print_heading(&mut self, heading: &str) -> Result<()> {
        self.steps += 1;
        Ok(writeln!(self.out, "\n── {}. {heading}", self.steps)?)
    }

    /// Prints a statement in full, runs it, prints its rows.
    async fn statement(&mut self, sql: &str) -> Result<ResultTable> {
        let indented = sql.replace('\n', "\n    ");
        writeln!(self.out, "  > {indented};")?;
        self.out.flush()?;
        let first_line = sql.lines().next().unwrap_or_default();
        self.run_statement(sql).await.context(|| format!("statement '{first_line} …'"))
    }

    async fn run_statement(&mut self, sql: &str) -> Result<ResultTable> {
        let started = Instant::now();
        let statement = self.client.prepare(sql).await?;
        let rows = shell::start(self.client, &statement, &self.options).await?;
        let batches: Vec<RecordBatch> = rows.batches.try_collect().await?;
        let elapsed = started.elapsed();
        let answer = ResultTable::of(&batches)?;
        if rows.schema.fields().is_empty() {
            return Ok(answer);
        }
        if !answer.rows.is_empty() {
            let batches = futures::stream::iter(batches.into_iter().map(Ok)).boxed();
            shell::render(&rows.schema, batches, &self.options, self.out).await?;
        }
        let told = shell::job_details(self.client, statement.job_id.as_deref()).await;
        let footer = shell::footer(Some(answer.rows.len() as u64), elapsed, true);
        writeln!(self.out, "{footer}{}", told.skipped)?;
        told.print_notes();
        Ok(answer)
    }

    /// A COPY that must load this many rows from this many files, without errors.
    async fn copy(&mut self, sql: &str, files: usize, rows: u64) -> Result<()> {
        let answer = self.statement(sql).await?;
        let what = sql.lines().next().unwrap_or_default();
        check(&format!("files loaded by '{what}'"), answer.rows.len(), files)?;
        check(&format!("rows loaded by '{what}'"), answer.sum("Rows_loaded")?, rows)?;
        check(&format!("errors seen by '{what}'"), answer.sum("Errors_seen")?, 0)
    }

    async fn stage(&mut self) -> Result<()> {
        self.print_heading("A stage points to files, which you can query before loading them")?;
        self.statement(sql::CREATE_CONNECTION).await?;
        let files = self.folder.files();
        let files =
            files.to_str().ok_or_else(|| Error::invalid("the path of the files is not valid UTF-8"))?;
        self.statement(&sql::create_stage(files)).await?;
        let listed = self.statement(sql::LIST).await?;
        check("files listed", listed.rows.len(), 2)?;
        check("rows of the preview", self.statement(sql::PREVIEW).await?.rows.len(), 2)
    }

    async fn load(&mut self) -> Result<()> {
        self.print_heading("COPY INTO loads files into an Iceberg table, each exactly once")?;
        self.statement(sql::CREATE_EVENTS).await?;
        self.copy(sql::COPY_EVENTS, 2, self.expected.frames).await?;
        self.copy(sql::COPY_EVENTS, 0, 0).await
    }

    async fn transform(&mut self) -> Result<()> {
        self.print_heading("A load can select and cast columns; VARIANT holds JSON")?;
        self.statement(sql::CREATE_PAYLOADS).await?;
        self.copy(sql::COPY_PAYLOADS, 2, self.expected.payloads).await?;
        let fast = self.statement(sql::FAST_PEDESTRIANS).await?;
        check("pedestrians seen first above 100 km/h", fast.sum("frames")?, self.expected.fast_pedestrians)
    }

    async fn pipe(&mut self) -> Result<()> {
        self.print_heading("A pipe loads files as they arrive, and a stream returns the new rows")?;
        self.statement(sql::CREATE_PIPE).await?;
        self.statement(sql::CREATE_STREAM).await?;
        writeln!(self.out, "A file arrives: {}", late_file_name())?;
        let (folder, expected) = (self.folder.files(), self.expected.clone());
        super::blocking(move || late_file(&folder, &expected)).await?;
        self.wait_for("the pipe", sql::NEW_FRAMES).await?;
        let new = self.statement(sql::NEW_FRAMES).await?;
        check("rows of the stream", new.sum("frames")?, self.expected.late_frames)
    }

    async fn task(&mut self) -> Result<()> {
        self.print_heading("A task consumes the stream on a schedule; EXECUTE TASK runs it now")?;
        for statement in [sql::CREATE_RISKY, sql::CREATE_TASK, sql::RESUME_TASK, sql::EXECUTE_TASK] {
            self.statement(statement).await?;
        }
        self.wait_for("the task", sql::ENDED_RUNS).await?;
        let risky = self.statement(sql::RISKY).await?;
        check("rows that the task collected", risky.sum("collected")?, self.expected.late_risky)?;
        check("rows left in the stream", risky.sum("pending")?, 0)
    }

    /// Waits until the query `count` no longer returns 0.
    async fn wait_for(&self, what: &str, count: &str) -> Result<()> {
        let started = Instant::now();
        loop {
            let answer = ResultTable::of(&self.client.query(count).await?)?;
            if answer.rows.first().and_then(|row| row.first()).is_some_and(|count| count != "0") {
                return Ok(());
            }
            if started.elapsed() > TIMEOUT {
                return Err(Error::internal(format!("{what} did not finish within {TIMEOUT:?}")));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    async fn bad_row(&mut self) -> Result<()> {
        self.print_heading("A file with a bad row: ON_ERROR = CONTINUE skips the row, and REJECTS keeps it")?;
        self.deliver(Some(BAD_LINE)).await?;
        self.statement(sql::CREATE_VENDOR_EVENTS).await?;
        let answer = self.statement(sql::COPY_DELIVERY).await?;
        check("files of the load with a bad row", answer.rows.len(), 1)?;
        check("rows of the load with a bad row", answer.sum("Rows_loaded")?, BAD_FILE_ROWS - 1)?;
        check("errors of the load with a bad row", answer.sum("Errors_seen")?, 1)?;
        check("line of the bad row", answer.sum("First_error_line")?, BAD_LINE)?;
        check("line of the rejected row", self.statement(sql::REJECTS).await?.sum("line")?, BAD_LINE)
    }

    async fn correction(&mut self) -> Result<()> {
        self.print_heading("The corrected file arrives under the same name, and replaces its earlier rows")?;
        self.deliver(None).await?;
        self.copy(sql::COPY_DELIVERY, 1, BAD_FILE_ROWS).await?;
        let verified = self.statement(sql::VERIFY).await?;
        check("status of the corrected file", verified.column("status")?, vec!["ok"])?;
        check("rows of the corrected file", verified.sum("rows_in_table")?, BAD_FILE_ROWS)
    }

    async fn deliver(&mut self, bad_line: Option<u64>) -> Result<()> {
        let folder = self.folder.files();
        super::blocking(move || delivery(&folder, bad_line)).await
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use arrow::array::{ArrayRef, StringArray, UInt64Array};

    use super::*;

    #[test]
    fn an_answer_is_read_by_column_over_all_its_batches() {
        let files: ArrayRef = Arc::new(StringArray::from(vec!["a", "b"]));
        let rows: ArrayRef = Arc::new(UInt64Array::from(vec![2, 5]));
        let batch = RecordBatch::try_from_iter([("File", files), ("Rows_loaded", rows)]).unwrap();
        let answer = ResultTable::of(&[batch.clone(), batch.slice(0, 1)]).unwrap();
        assert_eq!(answer.sum("Rows_loaded").unwrap(), 9);
        assert_eq!(answer.column("File").unwrap(), ["a", "b", "a"]);
        assert!(answer.column("Errors").is_err() && answer.sum("File").is_err());
        assert_eq!(ResultTable::of(&[]).unwrap().sum("Rows_loaded").unwrap(), 0);
    }

    #[test]
    fn a_wrong_result_says_what_was_expected() {
        assert!(check("rows", 1, 1).is_ok());
        assert_eq!(check("rows", 1, 2).unwrap_err().message(), "rows: expected 2, found 1");
    }
}
