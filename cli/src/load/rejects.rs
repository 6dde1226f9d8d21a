//! `--rejects`: fetches the rows that a committed load has rejected.
//!
//! The server reads the files that had errors once more, with VALIDATION_MODE. Unlike a rejects table, this needs no further
//! privilege and stores nothing on the server.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, RecordBatch, StringArray, TimestampMicrosecondArray};
use arrow::compute::{filter_record_batch, is_not_null};
use arrow::datatypes::{Schema, SchemaRef};
use futures::future::OptionFuture;
use futures::{StreamExt, TryStreamExt};
use stevedore_detect::plan::{Choice, Files, Layout, Plan};
use stevedore_proto::v1;
use stevedore_types::quote::spreadsheet_text;
use stevedore_types::rejects::COLUMNS;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, ErrorKind, Result};

use super::interrupt::Interrupt;
use super::remedies::client_text;
use super::upload::Ready;
use super::{blocking, counted, job, print_note, rejects_file};
use crate::client::Client;
use crate::shell::{self, Format, Options};

const MODE: &str = "RETURN_REJECTS";

pub(super) struct Rejects<'a> {
    pub(super) client: &'a Client,
    pub(super) files: &'a Files,
    pub(super) is_listable: bool,
    pub(super) plan: &'a Plan,
    pub(super) ready: &'a Ready,
    pub(super) path: &'a Path,
}

impl Rejects<'_> {
    /// Fails if the server could not return the rejected rows after the load. Reads no file.
    pub(super) async fn check_server(&self) -> Result<()> {
        self.client.prepare(&self.statement(self.files)).await.map(drop).map_err(Error::without_position)
    }

    /// # Errors
    /// Always of the kind storage, after which a load is not retried.
    pub(super) async fn save(
        &self,
        job: &v1::Job,
        interrupt: Option<&Interrupt>,
        is_committed: bool,
    ) -> Result<()> {
        let interrupted = OptionFuture::from(interrupt.map(Interrupt::asked));
        let saved = tokio::select! {
            saved = self.fetch_and_append(job, is_committed) => saved,
            Some(()) = interrupted => Err(Error::cancelled("interrupted")),
        };
        saved.map_err(|error| {
            let (path, cause) = (self.path.display(), error.message_with_context());
            let (state, hint) = match is_committed {
                true => (
                    "has committed",
                    client_text!("`--dry-run --force` shows the first ones; `--on-change replace --force` reloads the files"),
                ),
                false => {
                    ("is part of the open transaction", "ROLLBACK, and load the files outside a transaction".to_owned())
                }
            };
            Error::new(
                ErrorKind::Storage,
                format!("the load {state}, but its rejected rows were not written to '{path}': {cause}"),
            )
            .hint(hint)
        })
    }

    async fn fetch_and_append(&self, job: &v1::Job, is_committed: bool) -> Result<()> {
        let files = job::files(self.client, &job.job_id, |file| file.errors_seen > 0, usize::MAX).await?;
        let names = files.iter().map(|file| (&*file.path, self.ready.shown(&file.path))).collect();
        let schema = Arc::new(Schema::new(COLUMNS.map(|(name, ty)| ty.to_field(name, true)).to_vec()));
        let batches = futures::stream::iter(self.selections(&files))
            .then(|files| async move { self.client.stream(&self.statement(&files)).await })
            .map_ok(|rows| rows.batches)
            .try_flatten()
            .map(|batch| completed(&batch?, &schema, &names, job));
        let (mut csv, options) =
            (tempfile::tempfile()?, Options { format: Format::Csv, ..Options::default() });
        let rows = shell::render(&schema, batches.boxed(), &options, &mut csv).await?;
        let errors: u64 = files.iter().map(|file| file.errors_seen).sum();
        if rows < errors && !is_committed {
            return Err(Error::conflict(
                "a file has changed, or a bad value is in a column that is not committed yet",
            ));
        }
        let path = self.path.to_owned();
        blocking(move || rejects_file::append(&path, csv)).await?;
        if rows > 0 {
            print_note(&format!("added {} to '{}'", counted(rows, "rejected row"), self.path.display()));
        }
        // A load stops counting the errors of a file when it skips the file.
        if rows < errors || (rows > errors && files.iter().all(|file| file.status != "failed")) {
            print_note(&format!(
                "the load rejected {}, but reading the files again found {rows}; a file or the table may have changed",
                counted(errors, "row")
            ));
        }
        Ok(())
    }

    fn statement(&self, files: &Files) -> String {
        self.plan.copy_with(files, &[format!("FORCE = TRUE VALIDATION_MODE = {MODE}")], Layout::OneLine)
    }

    /// Selections that cover these files of the job, each small enough for one statement.
    fn selections(&self, files: &[v1::JobFile]) -> Vec<Files> {
        let all = self.files;
        if !files.is_empty() && all.choice == Choice::All && !self.is_listable {
            return vec![all.clone()];
        }
        all.only(files.iter().map(|file| file.path.as_str())).groups()
    }
}

/// Keeps the rows of the files in `names`, gives them the names that the user knows, and adds the columns `job` and `time`.
fn completed(
    batch: &RecordBatch,
    schema: &SchemaRef,
    names: &BTreeMap<&str, String>,
    job: &v1::Job,
) -> Result<RecordBatch> {
    let files = batch.columns().first().and_then(|files| files.as_string_opt::<i32>());
    let files = files.ok_or_else(|| Error::internal("the server returned no file names"))?;
    let files: StringArray = files.iter().map(|file| names.get(file?)).collect();
    let is_wanted = is_not_null(&files)?;
    let time =
        TimestampMicrosecondArray::from_value(job.created_at_ms.saturating_mul(1000), batch.num_rows());
    let mut columns: Vec<ArrayRef> = vec![Arc::new(files)];
    columns.extend(batch.columns().iter().skip(1).cloned());
    columns.push(Arc::new(StringArray::new_repeated(&job.job_id, batch.num_rows())));
    columns.push(Arc::new(time.with_data_type(SqlType::Timestamp.to_arrow())));
    for column in &mut columns {
        if let Some(texts) = column.as_string_opt::<i32>() {
            *column = Arc::new(StringArray::from_iter(texts.iter().map(|text| text.map(spreadsheet_text))));
        }
    }
    Ok(filter_record_batch(&RecordBatch::try_new(Arc::clone(schema), columns)?, &is_wanted)?)
}
