//! The files whose paths a WHERE excludes, as `WHERE year = 2025` does those in `year=2024/`. They are left for a later load, so they
//! must not count towards MAX_FILES.

use std::collections::HashSet;

use arrow::array::{AsArray, RecordBatch};
use futures::{FutureExt, TryStreamExt};
use stevedore_state::worker_level::worker_level;
use stevedore_types::Result;
use stevedore_types::file_identity::FileEntry;

use super::{Load, Reader};
use crate::planner::copy_questions::{CopyQuestion, copy_check};

pub(super) const FILES_PER_REQUEST: usize = 1_000;
const WORKER_LEVEL: u32 = 7;

/// Whether the listing must leave them out. Otherwise the workers do.
pub(super) fn matter_to(load: &Load) -> Result<bool> {
    let has_select = load.reader.as_ref().is_some_and(|reader| reader.plan.transform.is_some());
    Ok(has_select && load.rule.max_files.is_some() && worker_level(&*load.replica.local())? >= WORKER_LEVEL)
}

/// Returns their names.
pub(super) async fn among(load: &Load, files: &[FileEntry]) -> Result<HashSet<String>> {
    let Some(Reader { context, group, table_name, plan, metadata }) = &load.reader else {
        return Ok(HashSet::new());
    };
    let question =
        copy_check(&load.source, metadata, table_name, plan, files, &[], CopyQuestion::UnwantedFiles)?;
    let ask = || async { context.directory.run(group, &question).await?.1.try_collect().await }.boxed();
    let batches: Vec<RecordBatch> = load.ask_workers(ask).await?;
    let names = batches.iter().filter_map(|batch| batch.columns().first()?.as_string_opt::<i32>());
    Ok(names.flatten().flatten().map(str::to_owned).collect())
}
