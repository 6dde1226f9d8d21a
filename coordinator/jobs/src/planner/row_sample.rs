//! Asks a worker for the first rows that a COPY would load from a file.

use arrow::array::RecordBatch;
use futures::{TryStreamExt, stream};
use iceberg::spec::TableMetadata;
use stevedore_state::jobs::{ErrorMode, OnError};
use stevedore_tables::committer::assign_ids;
use stevedore_tables::context::Context;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::load_rules::WarningAction;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::schema::Column;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{ErrorKind, Result};

use super::copy_questions::{CopyQuestion, copy_check};
use super::evolution::{Inspection, inspect_files};
use super::plan::CopyPlan;

pub struct RowSampler<'a> {
    pub context: &'a Context,
    pub group: &'a WorkerGroup,
    pub table_name: &'a str,
    pub plan: &'a CopyPlan,
    pub source: &'a ResolvedSource,
    pub metadata: &'a TableMetadata,
}

impl RowSampler<'_> {
    /// The rows have the table's current columns. A bad row among them is an error, and warnings are ignored.
    pub(crate) async fn first_rows(&self, file: &FileEntry, limit: u64) -> Result<Vec<RecordBatch>> {
        self.rows(file, limit, ErrorMode::Abort, &[]).await
    }

    /// The first row that would load, also if the file needs new columns. `None` if there is none, or if the file is damaged.
    pub(crate) async fn first_valid_row(&self, file: &FileEntry) -> Result<Option<RecordBatch>> {
        let row = first_of(self.rows(file, 1, ErrorMode::Continue, &[]).await)?;
        let (None, Some(evolution)) = (&row, &self.plan.evolution) else { return Ok(row) };
        let with_new_columns = async {
            let Self { context, group, source, plan, metadata, .. } = *self;
            let schema = metadata.current_schema();
            let inspection = Inspection::against(metadata, schema)?;
            let files = stream::iter([Ok(file.clone())]);
            let found =
                inspect_files(&context.directory, group, source, plan, evolution, files, &inspection).await?;
            let mut columns = found.changes(metadata, schema)?;
            if columns.is_empty() {
                return Ok(Vec::new());
            }
            assign_ids(&mut columns, metadata.last_column_id());
            self.rows(file, 1, ErrorMode::Continue, &columns).await
        };
        first_of(with_new_columns.await)
    }

    async fn rows(
        &self,
        file: &FileEntry,
        limit: u64,
        mode: ErrorMode,
        columns: &[Column],
    ) -> Result<Vec<RecordBatch>> {
        let mut settings = self.plan.settings.clone();
        PlanOptions::update(&mut settings, |options| {
            options.load_rules.on_warning.action = WarningAction::Continue
        })?;
        let plan = CopyPlan {
            evolution: self.plan.evolution.filter(|_| !columns.is_empty()),
            on_error: OnError { mode, limit: 0 },
            settings,
            ..self.plan.clone()
        };
        let files = std::slice::from_ref(file);
        let question = CopyQuestion::Rows(Some(limit));
        let request =
            copy_check(self.source, self.metadata, self.table_name, &plan, files, columns, question)?;
        let (_, batches) = self.context.directory.run(self.group, &request).await?;
        batches.try_collect().await
    }
}

/// The load meets the same fault of the file, and reports it.
fn first_of(rows: Result<Vec<RecordBatch>>) -> Result<Option<RecordBatch>> {
    use ErrorKind::{
        BadData, Conflict, InvalidInput, NotFound, PermissionDenied, ResourceExhausted, Unsupported,
    };
    let of_file =
        [BadData, Conflict, InvalidInput, NotFound, PermissionDenied, ResourceExhausted, Unsupported];
    match rows {
        Err(error) if of_file.contains(&error.kind()) && !error.is_transient() => Ok(None),
        rows => Ok(rows?.into_iter().find(|batch| batch.num_rows() > 0)),
    }
}
