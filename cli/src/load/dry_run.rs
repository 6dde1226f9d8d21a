//! `--dry-run`: prints the files that a load would read, and their first bad rows.

use std::io::Write;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, StringArray};
use arrow::datatypes::DataType;
use futures::{StreamExt, TryStreamExt};
use stevedore_detect::plan::{Files, Layout, Plan};
use stevedore_jobs::selector::ClientFacts;
use stevedore_parser::quote::literal;
use stevedore_storage::skipped_changed;
use stevedore_types::Result;
use stevedore_types::diagnostic::Remedies;
use stevedore_types::file_identity::OnChange;
use stevedore_types::printable::printable;

use super::changes::changed_error;
use super::remedies::{client_text, render_text};
use super::upload::Ready;
use super::{Load, client_facts, print_diagnosed, print_note, rows_of};
use crate::client::Client;
use crate::shell::{self, Format, Options};

const MAX_ERRORS: usize = 10;
/// Files without bad rows are read to the end, so this bounds the cost of a dry run.
const MAX_CHECKED_FILES: usize = 100;

pub(super) struct DryRun<'a> {
    pub(super) client: &'a Client,
    pub(super) load: &'a Load,
    pub(super) plan: &'a Plan,
    pub(super) files: &'a Files,
    pub(super) ready: &'a Ready,
    pub(super) options: &'a Options,
}

impl DryRun<'_> {
    pub(super) async fn print(&self, out: &mut (dyn Write + Send)) -> Result<()> {
        let explanation = self.explain().await?;
        self.render(&explanation, out).await?;
        for note in self.ready.notes(self.load) {
            print_diagnosed(note.diagnostic, &note.text);
        }
        if self.options.format == Format::Table {
            self.print_problems(&explanation, out)?;
            self.print_errors(out).await?;
            writeln!(out, "{}", client_text!("nothing was changed or loaded (`--dry-run`)"))?;
        }
        Ok(())
    }

    async fn explain(&self) -> Result<Vec<RecordBatch>> {
        // EXPLAIN needs a table, and there is none yet.
        if self.plan.new_columns.is_some() {
            let files = self.files.in_function();
            return self
                .client
                .query(&format!("SELECT name, size FROM list_stage({files}) ORDER BY name"))
                .await;
        }
        let batches = self.explain_copy().await?;
        if self.load.on_change == Some(OnChange::Error) {
            for row in rows_of(&batches)? {
                if let [section, name, status, ..] = row.as_slice()
                    && section == "file"
                    && status == "changed"
                {
                    return Err(changed_error(name));
                }
            }
        }
        Ok(batches)
    }

    async fn explain_copy(&self) -> Result<Vec<RecordBatch>> {
        let sql = format!("EXPLAIN {}", self.plan.copy(self.files, Layout::OneLine));
        if let Some(facts) = client_facts::setting(self.load, self.ready).await? {
            let sql = format!("SETTINGS ({} = {}) {sql}", ClientFacts::SETTING, literal(&facts));
            return self.client.query(&sql).await;
        }
        self.client.query(&sql).await
    }

    /// The table cuts long texts short.
    fn print_problems(&self, explanation: &[RecordBatch], out: &mut (dyn Write + Send)) -> Result<()> {
        for row in rows_of(explanation)? {
            if let [section, _, status, _, detail] = row.as_slice()
                && section == "problem"
                && status == "error"
            {
                writeln!(out, "the load would fail: {}", printable(&self.ready.shown(detail), &[]))?;
            }
        }
        Ok(())
    }

    async fn print_errors(&self, out: &mut (dyn Write + Send)) -> Result<()> {
        if self.plan.new_columns.is_some() {
            print_note("the rows were not checked, because the table does not exist yet");
            return Ok(());
        }
        match self.first_errors().await {
            Ok(errors) if errors.is_empty() => {
                writeln!(out, "no bad rows found (up to {MAX_CHECKED_FILES} files are checked)")?
            }
            Ok(errors) => {
                writeln!(out, "first bad rows (up to {MAX_ERRORS}):")?;
                self.render(&errors, out).await?;
            }
            // As in EXPLAIN, a problem of the load is a result of the dry run.
            Err(error) => print_note(&format!(
                "the rows were not checked: {}",
                self.ready.shown(&error.message_with_context())
            )),
        }
        Ok(())
    }

    async fn first_errors(&self) -> Result<Vec<RecordBatch>> {
        let sql = format!(
            "{} MAX_FILES = {MAX_CHECKED_FILES} VALIDATION_MODE = RETURN_ERRORS",
            self.plan.copy(self.files, Layout::OneLine)
        );
        let mut batches = self.client.stream(&sql).await?.batches;
        let (mut first, mut left) = (Vec::new(), MAX_ERRORS);
        while left > 0
            && let Some(batch) = batches.try_next().await?
        {
            let rows = batch.num_rows().min(left);
            first.extend((rows > 0).then(|| batch.slice(0, rows)));
            left -= rows;
        }
        Ok(first)
    }

    async fn render(&self, batches: &[RecordBatch], out: &mut (dyn Write + Send)) -> Result<()> {
        let Some(schema) = batches.first().map(RecordBatch::schema) else { return Ok(()) };
        // EXPLAIN returns only text, and this is its note about the options of a load.
        let remedies = Remedies::from(&skipped_changed());
        let shown = |text: &str| render_text(&self.ready.shown(text), &remedies);
        let batches: Vec<_> = batches.iter().map(|batch| renamed(batch, &shown)).collect();
        shell::render(&schema, futures::stream::iter(batches).boxed(), self.options, out).await.map(drop)
    }
}

/// Applies `shown` to every string in the batch.
fn renamed(batch: &RecordBatch, shown: &dyn Fn(&str) -> String) -> Result<RecordBatch> {
    let columns = batch.columns().iter().map(|column| match column.data_type() {
        DataType::Utf8 => {
            let texts = column.as_string::<i32>().iter().map(|text| text.map(shown));
            std::sync::Arc::new(texts.collect::<StringArray>()) as ArrayRef
        }
        _ => column.clone(),
    });
    Ok(RecordBatch::try_new(batch.schema(), columns.collect())?)
}
