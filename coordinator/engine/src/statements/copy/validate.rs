//! COPY INTO … VALIDATION_MODE: what a COPY would do, without running it.
//!
//! Takes a bound COPY and relays a worker's result. Reads the files that the COPY would load now according to the ledger, or
//! all non-empty files for RETURN_ALL_ERRORS. Never claims, records or writes anything, and creates no job.

use arrow::datatypes::SchemaRef;
use futures::FutureExt;
use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::planner::copy_questions::{CopyQuestion, copy_check};
use stevedore_jobs::selector::Purpose;
use stevedore_jobs::selector::validation::ValidatedFiles;
use stevedore_parser::ast::{CopyInto, ValidationMode};
use stevedore_proto::v1;
use stevedore_types::Result;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::schema::Column;

use super::bind::BoundCopy;
use crate::core::Engine;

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
        let mut bound = self.bind_copy_plan(handle, copy).await?;
        let mode = copy.validation.unwrap_or(ValidationMode::ReturnErrors);
        // The rows also include the columns that the COPY would add.
        let new_columns = match mode {
            ValidationMode::ReturnRows(_) => {
                let files = self.validated_files(handle, &bound, false).await?.files;
                self.forecast(handle, copy, &mut bound, &files, &files).boxed().await?
            }
            _ => Vec::new(),
        };
        let check = self.check_of(&bound, &[], &new_columns, question_of(mode)).await?;
        self.workers.describe(&handle.group()?, &check).await
    }

    pub(crate) async fn validate(&self, handle: &StatementHandle, copy: &CopyInto) -> Result<Execution> {
        let mut bound = self.bind_copy_plan(handle, copy).await?;
        let mode = copy.validation.unwrap_or(ValidationMode::ReturnErrors);
        let selected = self.validated_files(handle, &bound, mode == ValidationMode::ReturnAllErrors).await?;
        let files = &selected.files;
        let new_columns = self.forecast(handle, copy, &mut bound, files, files).boxed().await?;
        let check = self.check_of(&bound, files, &new_columns, question_of(mode)).await?;
        self.relay(handle, &selected.annotate(check)).await
    }

    /// Builds the worker query that checks `files` for a COPY that adds `columns`.
    pub(crate) async fn check_of(
        &self,
        bound: &BoundCopy,
        files: &[FileEntry],
        columns: &[Column],
        question: CopyQuestion,
    ) -> Result<v1::QuerySpec> {
        let metadata = self.target_metadata(bound).await?;
        let source = self.stores.resolve(&*self.replica.local(), &bound.plan.source)?;
        copy_check(&source, &metadata, &bound.table_name, &bound.plan, files, columns, question)
    }

    async fn validated_files(
        &self,
        handle: &StatementHandle,
        bound: &BoundCopy,
        all: bool,
    ) -> Result<ValidatedFiles> {
        let mut load = self.previewed_load(handle, bound, Purpose::Validation).await?;
        if all {
            load.rule.force = true;
            load.options.on_change = None;
        }
        ValidatedFiles::select(&load).await
    }
}
