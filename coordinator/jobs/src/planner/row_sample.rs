//! Asks a worker for the first rows that a COPY would load from a file.

use arrow::array::RecordBatch;
use futures::TryStreamExt;
use iceberg::spec::TableMetadata;
use stevedore_state::jobs::{ErrorMode, OnError};
use stevedore_tables::context::Context;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::Result;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::load_rules::WarningAction;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::worker_group::WorkerGroup;

use super::copy_questions::{CopyQuestion, copy_check};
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
        let mut settings = self.plan.settings.clone();
        PlanOptions::update(&mut settings, |options| {
            options.load_rules.on_warning.action = WarningAction::Continue
        })?;
        let plan = CopyPlan {
            evolution: None,
            on_error: OnError { mode: ErrorMode::Abort, limit: 0 },
            settings,
            ..self.plan.clone()
        };
        let files = std::slice::from_ref(file);
        let request = copy_check(
            self.source,
            self.metadata,
            self.table_name,
            &plan,
            files,
            &[],
            CopyQuestion::Rows(Some(limit)),
        )?;
        let (_, batches) = self.context.directory.run(self.group, &request).await?;
        batches.try_collect().await
    }
}
