//! Converts a Parquet row group into a row group of a table, column by column on the CPU pool.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use stevedore_decode::parquet::{
    EncodedRowGroup, GroupBytes, ParquetFile, PassthroughTarget, RowGroupColumn, RowGroupTask, StoredPlan,
};
use stevedore_storage::CachedRange;
use stevedore_types::Result;

use super::pieces::Content;
use super::resources::CpuPool;

/// How the CPU pool's threads obtain the columns of a row group.
#[derive(Clone)]
pub(super) enum Fetch {
    Together(GroupBytes),
    WhenNeeded(CachedRange),
}

impl Fetch {
    /// The bytes of the row group, or of a part of it.
    pub(super) fn of(&self, task: &RowGroupTask) -> Result<GroupBytes> {
        match self {
            Self::Together(bytes) => Ok(bytes.clone()),
            Self::WhenNeeded(cached) => task.fetched(
                task.byte_ranges.iter().map(|range| cached.read(range.clone())).collect::<Result<_>>()?,
            ),
        }
    }
}

/// Converts the columns of a row group for the table, in parallel. Returns `None` if it must be loaded row by row.
pub(super) async fn encoded_row_group(
    file: &Arc<ParquetFile>,
    task: &Arc<RowGroupTask>,
    bytes: Fetch,
    plan: StoredPlan,
    target: Arc<PassthroughTarget>,
    cpu: &CpuPool,
) -> Result<Option<Content>> {
    let (plan, next) = (Arc::new(plan), Arc::new(AtomicUsize::new(0)));
    let columns: Arc<Mutex<Vec<(usize, RowGroupColumn)>>> = Arc::default();
    let jobs = (0..cpu.threads().min(plan.len())).map(|_| {
        let (file, task, bytes, target) =
            (Arc::clone(file), Arc::clone(task), bytes.clone(), Arc::clone(&target));
        let (plan, next, columns) = (Arc::clone(&plan), Arc::clone(&next), Arc::clone(&columns));
        // Each job takes the next free column, so that a slow column does not delay the others.
        cpu.run(move || {
            loop {
                let Some(&index) = plan.order().get(next.fetch_add(1, Ordering::Relaxed)) else {
                    return Ok(());
                };
                let bytes = bytes.of(&file.column_task(&task, &plan, index))?;
                match file.stored_column(&task, &bytes, &plan, &target, index) {
                    Some(column) => columns.lock().push((index, column)),
                    // The remaining columns need not start.
                    None => next.store(plan.len(), Ordering::Relaxed),
                }
            }
        })
    });
    futures::future::try_join_all(jobs).await?;
    let mut columns = std::mem::take(&mut *columns.lock());
    if columns.len() != plan.len() {
        return Ok(None);
    }
    columns.sort_by_key(|(index, _)| *index);
    let columns = columns.into_iter().map(|(_, column)| column).collect();
    let group = EncodedRowGroup { rows: plan.rows(), columns, input_bytes: task.input_bytes() };
    let row_numbers = plan.row_numbers(task.first_row);
    let (has_checks, file, task) = (target.defaults.has_checks(), Arc::clone(file), Arc::clone(task));
    let checked = move || {
        let values = |index| {
            let bytes = bytes.of(&file.column_task(&task, &plan, index)).ok()?;
            file.stored_values(&task, &bytes, &plan, index)
        };
        Ok(target.defaults.accepts(&group, &values).then(|| Content::Stored(Box::new(group), row_numbers)))
    };
    if has_checks { cpu.run(checked).await } else { checked() }
}
