//! Filter pushdown for Parquet row groups. Pages that cannot contain a matching row are not fetched, and the filter's columns
//! are decoded before the other columns are fetched.
//!
//! Takes a filter and a sequence of row groups, and returns the rows of each that may match. A technique that does not help (an
//! index that prunes nothing, a filter that most rows pass) is eventually abandoned. An index that is inconsistent with its row
//! group is ignored. If the rows are destined for a table and enough of them pass, they are returned as an encoded row group of
//! that table.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use stevedore_decode::parquet::{
    GroupBytes, ParquetFile, PassthroughTarget, PrunedPages, RowFilter, RowGroupTask, StoredPlan,
};
use stevedore_types::{ErrorKind, Result};

use super::columnar::Ranges;
use super::passthrough::{Fetch, encoded_row_group};
use super::pieces::Content;
use super::resources::CpuPool;

/// Smaller row groups are fetched whole, because requesting their index would cost as much.
const MIN_BYTES_FOR_PAGE_INDEX: u64 = 256 * 1024;
/// After this many consecutive indexes prune nothing, no more are fetched for the file.
const MAX_USELESS_INDEXES: usize = 4;

/// The filtering state for the row groups of one file.
pub(super) struct Filtering {
    filter: Arc<dyn RowFilter>,
    target: Option<Arc<PassthroughTarget>>,
    file_size: u64,
    /// Whether fewer than half of the rows passed when the filter was evaluated.
    selective: AtomicBool,
    /// The number of consecutive indexes that pruned nothing.
    in_vain: AtomicUsize,
}

impl Filtering {
    pub(super) fn new(
        filter: Arc<dyn RowFilter>,
        target: Option<Arc<PassthroughTarget>>,
        file_size: u64,
    ) -> Self {
        Self { filter, target, file_size, selective: AtomicBool::new(true), in_vain: AtomicUsize::new(0) }
    }

    /// Whether any technique is still worth trying.
    pub(super) fn helps(&self) -> bool {
        self.selective.load(Ordering::Relaxed) || self.indexes_help()
    }

    fn indexes_help(&self) -> bool {
        self.in_vain.load(Ordering::Relaxed) < MAX_USELESS_INDEXES
    }

    /// Reads the rows of a row group that may pass the filter.
    pub(super) async fn read(
        &self,
        file: &Arc<ParquetFile>,
        task: &RowGroupTask,
        ranges: &Ranges,
        cpu: &CpuPool,
    ) -> Result<Content> {
        let group = Group { file, task, ranges, cpu };
        let Some(pages) = self.pages(&group).await? else { return self.rows(&group, None).await };
        if pages.count == 0 {
            return Ok(no_rows());
        }
        match self.rows(&group, Some(Arc::new(pages))).await {
            Err(error) if error.kind() == ErrorKind::BadData => {
                tracing::debug!(%error, "reading a row group without its page index");
                self.in_vain.store(MAX_USELESS_INDEXES, Ordering::Relaxed);
                self.rows(&group, None).await
            }
            read => read,
        }
    }

    /// The pages that may contain a matching row; `None` if no index provides this.
    async fn pages(&self, group: &Group<'_>) -> Result<Option<PrunedPages>> {
        let Group { file, task, ranges, cpu } = group;
        if task.input_bytes() < MIN_BYTES_FOR_PAGE_INDEX || !self.indexes_help() {
            return Ok(None);
        }
        let indexes = file.index_ranges(task, self.filter.as_ref(), self.file_size);
        let Some(byte_ranges) = indexes else { return Ok(None) };
        let indexes = RowGroupTask { byte_ranges, ..RowGroupTask::clone(task) };
        let fetched = indexes.fetched(ranges.read(&indexes.byte_ranges).await?)?;
        let (file, filter) = (Arc::clone(file), Arc::clone(&self.filter));
        let pages = cpu.run(move || Ok(file.pruned_pages(&indexes, filter.as_ref(), &fetched))).await?;
        match pages.as_ref().is_some_and(|pages| pages.skips(task)) {
            true => self.in_vain.store(0, Ordering::Relaxed),
            false => _ = self.in_vain.fetch_add(1, Ordering::Relaxed),
        }
        Ok(pages)
    }

    async fn rows(&self, group: &Group<'_>, pages: Option<Arc<PrunedPages>>) -> Result<Content> {
        let Group { file, task, ranges, cpu } = *group;
        let selective = self.selective.load(Ordering::Relaxed);
        let first =
            selective.then(|| file.first_part(task, self.filter.as_ref(), pages.as_deref())).flatten();
        let Some(first) = first else {
            // The filter uses all columns, or is better left to the statement.
            let pages = pages.filter(|pages| pages.skips(task));
            let task = match &pages {
                Some(pages) => file.pruned_task(task, pages),
                None => task.clone(),
            };
            let fetched = ranges.read(&task.byte_ranges).await?;
            let file = Arc::clone(file);
            return cpu
                .run(move || {
                    Ok(Content::Batches(Box::new(file.decode_parts(
                        vec![(task, fetched)],
                        pages.as_deref(),
                        None,
                    )?)))
                })
                .await;
        };
        let looked_at = ranges.read(&first.byte_ranges).await?;
        let passed = {
            let (file, filter, pages) = (Arc::clone(file), Arc::clone(&self.filter), pages.clone());
            let (first, looked_at) = (first.clone(), looked_at.clone());
            cpu.run(move || file.passing_rows(&first, &looked_at, filter.as_ref(), pages.as_deref())).await?
        };
        if passed.count == 0 {
            return Ok(no_rows());
        }
        if let Some(target) = &self.target
            && let Some(plan) = file.filtered_plan(task.row_group, target, &passed)
        {
            return self.stored(group, (first, looked_at), plan, Arc::clone(target)).await;
        }
        let looked_through = pages.as_ref().map_or(task.rows, |pages| pages.count);
        let selected = if passed.count <= looked_through / 2 {
            let pages = pages.clone();
            Some(cpu.run(move || Ok(passed.selected(pages.as_deref()))).await?)
        } else {
            self.selective.store(false, Ordering::Relaxed);
            None
        };
        let rest = file.rest_part(task, self.filter.as_ref(), pages.as_deref(), selected.as_ref());
        let others = ranges.read(&rest.byte_ranges).await?;
        let file = Arc::clone(file);
        let parts = vec![(first, looked_at), (rest, others)];
        cpu.run(move || {
            Ok(Content::Batches(Box::new(file.decode_parts(parts, pages.as_deref(), selected)?)))
        })
        .await
    }

    /// Returns the matching rows as an encoded row group of the table, or all rows as batches if one is invalid. The filter's
    /// columns are already fetched.
    async fn stored(
        &self,
        group: &Group<'_>,
        (first, looked_at): (RowGroupTask, Vec<Bytes>),
        plan: StoredPlan,
        target: Arc<PassthroughTarget>,
    ) -> Result<Content> {
        let Group { file, task, ranges, cpu } = *group;
        let bytes = match ranges.cached(task) {
            Some(cached) => Fetch::WhenNeeded(cached),
            None => {
                let rest = file.rest_part(task, self.filter.as_ref(), None, None).byte_ranges;
                let fetched = looked_at.into_iter().chain(ranges.read(&rest).await?);
                Fetch::Together(GroupBytes::fetched(
                    first.byte_ranges.into_iter().chain(rest).zip(fetched).collect(),
                ))
            }
        };
        let (file, task) = (Arc::clone(file), Arc::new(task.clone()));
        match encoded_row_group(&file, &task, bytes.clone(), plan, target, cpu).await? {
            Some(group) => Ok(group),
            None => {
                cpu.run(move || Ok(Content::Batches(Box::new(file.decode_group(&task, bytes.of(&task)?)?))))
                    .await
            }
        }
    }
}

fn no_rows() -> Content {
    Content::Batches(Box::new(std::iter::empty()))
}

/// A row group and the resources needed to read it.
#[derive(Clone, Copy)]
struct Group<'a> {
    file: &'a Arc<ParquetFile>,
    task: &'a RowGroupTask,
    ranges: &'a Ranges,
    cpu: &'a CpuPool,
}
