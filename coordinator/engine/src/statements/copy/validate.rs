//! COPY INTO … VALIDATION_MODE: what a COPY would do, without running it.
//!
//! Takes a bound COPY and relays a worker's result. Reads the files that the COPY would load now according to the ledger, or
//! all non-empty files for RETURN_ALL_ERRORS. Never claims, records or writes anything, and creates no job.

use arrow::datatypes::SchemaRef;
use stevedore_jobs::planner::copy_questions::{CopyQuestion, copy_check};
use stevedore_jobs::planner::relations::MAX_QUERY_FILES;
use stevedore_jobs::planner::screening::Screening;
use stevedore_parser::ast::{CopyInto, ValidationMode};
use stevedore_proto::v1;
use stevedore_state::jobs::{ClaimRule, LoadOptions};
use stevedore_state::result::ClaimOutcome;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::schema::Column;
use stevedore_types::{Error, Result};

use super::bind::BoundCopy;
use super::load_options::selection_options;
use crate::core::Engine;
use crate::execution::Execution;
use crate::session::handle::StatementHandle;

fn question_of(mode: ValidationMode) -> CopyQuestion {
    match mode {
        ValidationMode::ReturnErrors | ValidationMode::ReturnAllErrors => CopyQuestion::Errors,
        ValidationMode::ReturnRejects => CopyQuestion::Rejects,
        ValidationMode::ReturnRows(max) => CopyQuestion::Rows(max),
    }
}

impl Engine {
    /// The columns that validation will return.
    pub(crate) async fn validation_schema(
        &self,
        handle: &StatementHandle,
        copy: &CopyInto,
    ) -> Result<SchemaRef> {
        let bound = self.bind_copy_plan(handle, copy).await?;
        let mode = copy.validation.unwrap_or(ValidationMode::ReturnErrors);
        // The rows also include the columns that the COPY would add.
        let columns = match mode {
            ValidationMode::ReturnRows(_) if bound.plan.evolution.is_some() => {
                self.new_columns(handle, &bound, &self.validated_files(&bound, false).await?).await?
            }
            _ => Vec::new(),
        };
        let check = self.check_of(&bound, &[], &columns, question_of(mode)).await?;
        self.workers.describe(&handle.group()?, &check).await
    }

    pub(crate) async fn validate(&self, handle: &StatementHandle, copy: &CopyInto) -> Result<Execution> {
        let bound = self.bind_copy_plan(handle, copy).await?;
        let mode = copy.validation.unwrap_or(ValidationMode::ReturnErrors);
        let files = self.validated_files(&bound, mode == ValidationMode::ReturnAllErrors).await?;
        let columns = self.new_columns(handle, &bound, &files).await?;
        self.relay(handle, &self.check_of(&bound, &files, &columns, question_of(mode)).await?).await
    }

    /// Builds the worker query that checks `files` for a COPY that adds `columns`.
    pub(crate) async fn check_of(
        &self,
        bound: &BoundCopy,
        files: &[FileEntry],
        columns: &[Column],
        question: CopyQuestion,
    ) -> Result<v1::QuerySpec> {
        let metadata = self.tables.metadata_of(&bound.table).await?;
        let source = self.stores.resolve(&*self.replica.local(), &bound.plan.source)?;
        copy_check(&source, &metadata, &bound.table_name, &bound.plan, files, columns, question)
    }

    async fn validated_files(&self, bound: &BoundCopy, all: bool) -> Result<Vec<FileEntry>> {
        let source = self.stores.resolve(&*self.replica.read().await?, &bound.plan.source)?;
        let rule = ClaimRule { force: all || bound.options.force(), max_files: bound.options.max_files };
        let options = LoadOptions {
            on_change: bound.options.on_change.filter(|_| !all),
            ..selection_options(&bound.options)
        };
        // Files whose rows were all rejected are read, to show why.
        let mut screening =
            Screening::open(&self.replica, &bound.table, &source, rule, &options, async { Ok(None) }).await?;
        let mut listing = source.files_to_load(bound.manifest)?;
        let mut files = Vec::new();
        while let Some(file) = listing.next().await? {
            if screening.holds_back(&file).await? {
                continue;
            }
            let taken = u32::try_from(files.len()).unwrap_or(u32::MAX);
            match screening.screen(&file, taken).await?.outcome {
                ClaimOutcome::Claimed(_) => {}
                // No later file in the listing would be loaded either.
                ClaimOutcome::OverMaxFiles => break,
                _ => continue,
            }
            files.push(file);
            if files.len() > MAX_QUERY_FILES {
                return Err(Error::exhausted(format!("more than {MAX_QUERY_FILES} files match"))
                    .hint("narrow the path, add PATTERN or FILES, or set MAX_FILES"));
            }
        }
        Ok(files)
    }
}
