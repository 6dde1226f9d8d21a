//! Restricts the Parquet scan of a data file to some of its rows, by position.
//!
//! A plan holds at most a bitmap for each file. The reader's row selection is far larger, so it is built when the file is opened.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use datafusion::common::internal_err;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::config::ConfigOptions;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::parquet::{ParquetAccessPlan, RowGroupAccessPlanFilter};
use datafusion::datasource::physical_plan::{FileOpener, FileScanConfig, FileSource};
use datafusion::datasource::table_schema::TableSchema;
use datafusion::error::Result as DfResult;
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::object_store::ObjectStore;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::projection::ProjectionExprs;
use datafusion::physical_plan::DisplayFormatType;
use datafusion::physical_plan::filter_pushdown::{FilterPushdownPropagation, PushedDown};
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion_datasource::morsel::{MorselPlan, MorselPlanner, Morselizer};
use parquet::arrow::arrow_reader::RowSelection;
use stevedore_compute::error::to_datafusion;
use stevedore_compute::execution::wrapped_exec::ExpressionVisitor;
use stevedore_iceberg::table_file::TableFile;
use stevedore_types::Result;
use tokio::sync::OnceCell;

use super::deletes;
use super::row_set::RowSet;
use super::table_files::ParquetFiles;

/// Ascending ranges of positions, none of them empty.
pub(super) type Runs = Box<dyn Iterator<Item = Range<u64>> + Send>;

#[derive(Debug)]
pub(super) enum Rows {
    Only(Arc<RowSet>),
    Except(RowSet),
    /// All but those in a [cumulative](deletes::cumulative) delete file, which is read when it is first needed.
    ExceptFile(TableFile, OnceCell<RowSet>),
}

/// The rows of a data file that a scan returns.
#[derive(Debug)]
pub(crate) struct SelectedRows {
    pub(super) store: ParquetFiles,
    pub(super) data: TableFile,
    pub(super) rows: Rows,
}

impl SelectedRows {
    pub(super) fn count(&self) -> u64 {
        let all = self.data.entry.record_count();
        match &self.rows {
            Rows::Only(rows) => rows.count(),
            Rows::Except(deleted) => all.saturating_sub(deleted.count()),
            Rows::ExceptFile(delete, _) => all.saturating_sub(delete.entry.record_count()),
        }
    }

    pub(super) fn unread_delete_file(&self) -> Option<&TableFile> {
        match &self.rows {
            Rows::ExceptFile(delete, read) if !read.initialized() => Some(delete),
            _ => None,
        }
    }

    pub(super) async fn runs(&self) -> Result<Runs> {
        let deleted = match &self.rows {
            Rows::Only(rows) => {
                return Ok(Box::new(rows.runs()));
            }
            Rows::Except(deleted) => deleted,
            Rows::ExceptFile(delete, read) => {
                read.get_or_try_init(|| deletes::read_cumulative(&self.store, delete, &self.data)).await?
            }
        };
        Ok(runs_between(deleted.clone()))
    }

    async fn access_plan(&self, part: &PartitionedFile) -> Result<ParquetAccessPlan> {
        let footer = self.store.footer(self.data.entry.file_path(), self.data.entry.file_size_in_bytes());
        let (footer, runs) = futures::try_join!(footer, self.runs())?;
        let mut groups = RowGroupAccessPlanFilter::new(ParquetAccessPlan::new_all(footer.num_row_groups()));
        if let Some(range) = &part.range {
            groups.prune_by_range(footer.row_groups(), range, Default::default());
        }
        let sizes = footer.row_groups().iter().map(|group| u64::try_from(group.num_rows()).unwrap_or(0));
        Ok(select(groups.build(), sizes, runs))
    }
}

/// The last run has no end.
pub(super) fn runs_between(deleted: RowSet) -> Runs {
    let mut next = 0;
    let before = move |row: u64| std::mem::replace(&mut next, row.saturating_add(1))..row;
    Box::new(deleted.into_positions().chain([u64::MAX]).map(before).filter(|run| !run.is_empty()))
}

fn select(
    mut plan: ParquetAccessPlan,
    group_sizes: impl Iterator<Item = u64>,
    runs: Runs,
) -> ParquetAccessPlan {
    let (mut runs, mut start) = (runs.peekable(), 0_u64);
    for (index, rows) in group_sizes.enumerate() {
        let end = start.saturating_add(rows);
        let within = std::iter::from_fn(|| {
            let run = runs.peek_mut().filter(|run| run.start < end)?;
            let part = (run.start - start) as usize..(run.end.min(end) - start) as usize;
            run.start = end;
            runs.next_if(Range::is_empty);
            Some(part)
        });
        let is_read = plan.should_scan(index);
        let selection = RowSelection::from_consecutive_ranges(within.filter(|_| is_read), rows as usize);
        if !selection.selects_any() {
            plan.skip(index);
        } else if selection.skipped_row_count() > 0 {
            plan.scan_selection(index, selection);
        }
        start = end;
    }
    plan
}

/// A Parquet source whose files may have [`SelectedRows`] as their extension.
pub(super) struct SelectingSource {
    pub(super) source: Arc<dyn FileSource>,
    /// Such a scan accepts no filters from joins and sorts. It would evaluate them for each row, and not only prune with them.
    pub(super) is_lookup: bool,
}

impl SelectingSource {
    fn around(&self, source: Arc<dyn FileSource>) -> Arc<dyn FileSource> {
        Arc::new(Self { source, is_lookup: self.is_lookup })
    }
}

impl FileSource for SelectingSource {
    fn create_file_opener(
        &self,
        _: Arc<dyn ObjectStore>,
        _: &FileScanConfig,
        _: usize,
    ) -> DfResult<Arc<dyn FileOpener>> {
        internal_err!("Parquet files are read as morsels")
    }

    fn create_morselizer(
        &self,
        store: Arc<dyn ObjectStore>,
        config: &FileScanConfig,
        partition: usize,
    ) -> DfResult<Box<dyn Morselizer>> {
        // DataFusion forgets the row selection when it prunes row groups by a limit. The stream of files still applies the limit.
        let mut config = config.clone();
        config.limit = None;
        Ok(Box::new(SelectingMorselizer(self.source.create_morselizer(store, &config, partition)?.into())))
    }

    fn apply_expressions(&self, visit: ExpressionVisitor<'_>) -> DfResult<TreeNodeRecursion> {
        self.source.apply_expressions(visit)
    }

    fn table_schema(&self) -> &TableSchema {
        self.source.table_schema()
    }

    fn with_batch_size(&self, batch_size: usize) -> Arc<dyn FileSource> {
        self.around(self.source.with_batch_size(batch_size))
    }

    fn with_memory_pool(&self, pool: &Arc<dyn MemoryPool>) -> Option<Arc<dyn FileSource>> {
        self.source.with_memory_pool(pool).map(|source| self.around(source))
    }

    fn filter(&self) -> Option<Arc<dyn PhysicalExpr>> {
        self.source.filter()
    }

    fn projection(&self) -> Option<&ProjectionExprs> {
        self.source.projection()
    }

    fn metrics(&self) -> &ExecutionPlanMetricsSet {
        self.source.metrics()
    }

    fn file_type(&self) -> &str {
        self.source.file_type()
    }

    fn fmt_extra(&self, format: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        self.source.fmt_extra(format, f)
    }

    fn try_pushdown_filters(
        &self,
        filters: Vec<Arc<dyn PhysicalExpr>>,
        config: &ConfigOptions,
    ) -> DfResult<FilterPushdownPropagation<Arc<dyn FileSource>>> {
        if self.is_lookup {
            return Ok(FilterPushdownPropagation::with_parent_pushdown_result(vec![
                PushedDown::No;
                filters.len()
            ]));
        }
        let mut pushed = self.source.try_pushdown_filters(filters, config)?;
        pushed.updated_node = pushed.updated_node.map(|source| self.around(source));
        Ok(pushed)
    }

    fn try_pushdown_projection(&self, projection: &ProjectionExprs) -> DfResult<Option<Arc<dyn FileSource>>> {
        Ok(self.source.try_pushdown_projection(projection)?.map(|source| self.around(source)))
    }
}

#[derive(Debug)]
struct SelectingMorselizer(Arc<dyn Morselizer>);

impl Morselizer for SelectingMorselizer {
    fn plan_file(&self, file: PartitionedFile) -> DfResult<Box<dyn MorselPlanner>> {
        match file.extensions.get_arc::<SelectedRows>() {
            Some(rows) => Ok(Box::new(SelectedFile { file, rows, reader: Arc::clone(&self.0) })),
            None => self.0.plan_file(file),
        }
    }
}

/// A file whose selection has yet to be read.
struct SelectedFile {
    file: PartitionedFile,
    rows: Arc<SelectedRows>,
    reader: Arc<dyn Morselizer>,
}

impl fmt::Debug for SelectedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.file.fmt(f)
    }
}

impl MorselPlanner for SelectedFile {
    fn plan(self: Box<Self>) -> DfResult<Option<MorselPlan>> {
        Ok(Some(MorselPlan::new().with_pending_planner(async move {
            let plan = self.rows.access_plan(&self.file).await.map_err(to_datafusion)?;
            self.reader.plan_file(self.file.with_extension(plan))
        })))
    }
}

#[cfg(test)]
mod tests {
    use datafusion::datasource::physical_plan::parquet::RowGroupAccess::{Scan, Selection, Skip};
    use parquet::arrow::arrow_reader::RowSelector;

    use super::*;

    #[test]
    fn deleted_positions_become_a_selection_of_each_row_group() {
        let runs = runs_between(RowSet::from_iter([0, 3, 4, 6, 13]));
        let plan = select(
            ParquetAccessPlan::new(vec![Scan, Scan, Skip, Scan, Scan]),
            [3, 2, 4, 2, 3].into_iter(),
            runs,
        );
        let (one, two) = (RowSelector::skip(1), RowSelector::select(2));
        assert_eq!(
            plan.inner(),
            [Selection(vec![one, two].into()), Skip, Skip, Scan, Selection(vec![two, one].into())]
        );
    }
}
