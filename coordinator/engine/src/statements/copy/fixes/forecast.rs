//! Predicts the automatic fixes of a COPY, so that EXPLAIN and VALIDATION_MODE judge files by the table that would load them.

use arrow::array::AsArray;
use futures::{FutureExt, TryStreamExt};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_definitions::fixes::Loader;
use stevedore_jobs::planner::copy_questions::CopyQuestion;
use stevedore_parser::ast::{CopyInto, OnError};
use stevedore_types::Result;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::schema::Column;

use super::super::bind::BoundCopy;
use super::rehearsal::Rehearsal;
use super::search::Finding;
use super::{applies_fixes, search};
use crate::core::Engine;
use crate::jobs::MAX_RUNS;

impl Engine {
    /// Binds the COPY to the table that the fixes for the `checked` files would leave, and returns the columns that `files` would then
    /// add or widen.
    pub(in super::super) async fn forecast(
        &self,
        handle: &StatementHandle,
        copy: &CopyInto,
        bound: &mut BoundCopy,
        files: &[FileEntry],
        checked: &[FileEntry],
    ) -> Result<Vec<Column>> {
        let new_columns = self.new_columns(handle, bound, files).await?;
        let rules = bound.plan.rules()?;
        let is_fixed = !checked.is_empty()
            && (bound.plan.evolution.is_some() || !rules.provisional.is_empty())
            && bound.options.on_error() == OnError::Abort
            && applies_fixes(handle)
            && self.require_alter(handle, copy).await.is_ok();
        if !is_fixed {
            return Ok(new_columns);
        }
        for file in self.first_failing_files(handle, bound, checked, &new_columns).await? {
            let rehearsal = Rehearsal::new(self, handle, copy, bound, file).boxed().await?;
            if let Finding::Fix(fix) = search::find_fix(&rehearsal, "", Loader::Copy).boxed().await?
                && fix.questions.is_empty()
            {
                let (metadata, plan) = rehearsal.outcome_of(&fix.changes).boxed().await?;
                bound.fixed_table = Some(metadata.into());
                bound.plan = plan;
            }
        }
        match bound.fixed_table {
            Some(_) => self.new_columns(handle, bound, files).await,
            None => Ok(new_columns),
        }
    }

    /// As many as a COPY would fix.
    async fn first_failing_files<'f>(
        &self,
        handle: &StatementHandle,
        bound: &BoundCopy,
        files: &'f [FileEntry],
        new_columns: &[Column],
    ) -> Result<Vec<&'f FileEntry>> {
        let source = self.stores.resolve(&*self.replica.local(), &bound.plan.source)?;
        let check = self.check_of(bound, files, new_columns, CopyQuestion::Errors).await?;
        let (_, mut errors) = self.workers.run(&handle.group()?, &check).await?;
        let mut failing: Vec<&FileEntry> = Vec::new();
        while let Some(batch) = errors.try_next().await? {
            let Some(names) = batch.column_by_name("file").and_then(|names| names.as_string_opt::<i32>())
            else {
                continue;
            };
            for name in names.iter().flatten() {
                let has_name = |file: &&FileEntry| source.name_of(&file.path) == name;
                if !failing.iter().any(has_name) {
                    failing.extend(files.iter().find(has_name));
                }
                if failing.len() + 1 == MAX_RUNS as usize {
                    return Ok(failing);
                }
            }
        }
        Ok(failing)
    }
}
