//! Exposes the changes between two snapshots of a table as a relation: the rows of a stream.
//!
//! Takes two snapshots. Returns the table's current columns, followed by each row's action, whether it is half of an update,
//! and its row id. Manifests that both snapshots share are skipped, so the cost is proportional to the changes. The relation is
//! a plan on the files that are in only one of the snapshots, and filters and projections are pushed into it:
//!
//! - Files added by an append contain new rows.
//! - Rewritten files record when each row was inserted and last changed. If neither happened after the first snapshot, the row
//!   only moved and is skipped.
//! - Removed files contain the old rows. Rows that only moved are skipped by comparison with the rewritten files
//!   (`compared_scan`), which keeps one bit per row in memory.
//! - If a file in both snapshots has gained position deletes, those rows count as a removed file.
//! - An append-only stream needs no comparison.
//! - The changes before and after another engine's compaction are found separately.
//!
//! Never guesses: a snapshot that does not record what happened to each row fails the query.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::catalog::view::ViewTable;
use datafusion::common::{Column, TableReference};
use datafusion::datasource::provider_as_source;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, lit};
use iceberg::spec::{Operation, SnapshotRef, TableMetadata};
use stevedore_compute::error::from_datafusion;
use stevedore_iceberg::position_deletes::DeleteIndex;
use stevedore_iceberg::row_lineage;
use stevedore_iceberg::table_file::TableFile;
use stevedore_iceberg::table_metadata::History;
use stevedore_proto::v1::{StreamScan, TableScan};
use stevedore_types::error::ResultExt;
use stevedore_types::{Error, Result};

use super::compared_scan::{ComparedTable, IS_UPDATED};
use super::deletes;
use super::manifests::{ChangedFiles, MetadataReader, SnapshotFiles};
use super::numbered_scan::{Number, NumberedTable};
use super::origins::Origins;
use super::source_columns::SourceColumn;
use super::table_files::ParquetFiles;
use super::table_scan::IcebergTable;
use crate::planning::spelling::planned_names;

/// The plan's names for the files that are only in the later snapshot, and only in the earlier one.
const NEW: &str = "new";
const OLD: &str = "old";

/// Returns the relation and the spellings of its visible columns. Runs on the I/O runtime.
///
/// # Errors
/// Fails if a snapshot no longer exists, if one between the two does not record what happened to each row, or on a storage
/// error.
pub(crate) async fn provider(
    scan: &StreamScan,
    store: ParquetFiles,
    cache: &Arc<MetadataReader>,
    origins: &Arc<Origins>,
    source_columns: &[SourceColumn],
) -> Result<(Arc<dyn TableProvider>, Vec<(String, String)>)> {
    let location = &scan.metadata_location;
    let metadata = cache.table(&store.file_io, location, History::Whole).await?;
    let range = (scan.from_snapshot, scan.to_snapshot);
    let ranges =
        row_lineage::explained_ranges(&metadata, range, scan.append_only).map_err(|unexplained| {
            Error::invalid(format!("cannot determine the changes to the table: {unexplained}"))
                .hint("recreate the stream: CREATE OR REPLACE STREAM …")
        })?;
    let current = TableScan {
        metadata_location: location.clone(),
        order_names: scan.order_names,
        ..TableScan::default()
    };
    let table = IcebergTable::open(store.clone(), &current, Arc::clone(cache)).await?;
    let mut changed = Vec::new();
    for (from, to) in ranges {
        let from = metadata.snapshot_by_id(from).filter(|_| from != 0);
        let Some(to) = metadata.snapshot_by_id(to) else { continue };
        let files = async {
            let mut files = cache.changed_files(&store.file_io, &metadata, from, to).await?;
            if let Some(from) = from.filter(|_| !scan.append_only) {
                add_deleted_rows(&mut files, &store, cache, &metadata, from).await?;
            }
            Ok::<_, Error>(files)
        };
        changed.push((from, files.await.context(|| "reading the changes to a table".to_owned())?));
    }
    let names: Vec<String> = table.spelling().into_iter().map(|(_, name)| name).collect();
    let spelt: Vec<&str> =
        names.iter().map(String::as_str).chain(stevedore_types::schema::CHANGE_COLUMNS).collect();
    let planned = planned_names(spelt.iter().copied());
    let hidden = Number::hidden(&table, source_columns);
    let changes = Changes { table, hidden, names: planned.clone(), origins: Arc::clone(origins) };
    let plan = changes.plan(&metadata, changed, scan.append_only).map_err(|e| from_datafusion(&e))?;
    let spelling = planned.into_iter().zip(spelt.into_iter().map(str::to_owned)).collect();
    Ok((Arc::new(ViewTable::new(plan, None)), spelling))
}

/// Adds to the removed files the rows that new position deletes name in the other files of `from`.
async fn add_deleted_rows(
    ChangedFiles { added, removed }: &mut ChangedFiles,
    store: &ParquetFiles,
    cache: &MetadataReader,
    metadata: &TableMetadata,
    from: &SnapshotRef,
) -> Result<()> {
    let known: HashSet<&str> =
        removed.data.iter().chain(&removed.deletes).map(|file| file.entry.file_path()).collect();
    let is_other = |file: &TableFile| !known.contains(file.entry.file_path());
    let mut new = added.deletes.clone();
    new.retain(|delete| deletes::is_positional(delete) && is_other(delete));
    if new.is_empty() {
        return Ok(());
    }
    let (new, mut affected) = (DeleteIndex::new(new), Vec::new());
    for data in cache.files(&store.file_io, metadata, from).await?.data {
        let deletes: Vec<TableFile> = new.of(&data, metadata).cloned().collect();
        if !deletes.is_empty() && is_other(&data) {
            affected.push((data, deletes));
        }
    }
    // The scan skips the rows that were already deleted in `from`.
    let mut deleted = deletes::positions(store, &affected).await?;
    for (data, _) in affected {
        if let Some((location, rows)) = deleted.remove_entry(data.entry.file_path()) {
            removed.only_rows.insert(location, Arc::new(rows));
            removed.data.push(data);
        }
    }
    Ok(())
}

/// The inputs of the plan.
struct Changes {
    table: IcebergTable,
    /// Planned names of the relation's visible columns.
    names: Vec<String>,
    hidden: Vec<Number>,
    origins: Arc<Origins>,
}

impl Changes {
    /// Takes the first snapshot and the changed files of each range.
    fn plan(
        &self,
        metadata: &TableMetadata,
        changed: Vec<(Option<&SnapshotRef>, ChangedFiles)>,
        append_only: bool,
    ) -> DfResult<LogicalPlan> {
        let mut branches = Vec::new();
        for (from, files) in changed {
            branches.extend(self.branches(metadata, files, from, append_only)?);
        }
        let mut branches = branches.into_iter();
        let first = branches.next().map_or_else(|| self.inserted(SnapshotFiles::default()), Ok)?;
        branches.try_fold(first, |all, branch| all.union(branch.build()?))?.build()
    }

    fn inserted(&self, files: SnapshotFiles) -> DfResult<LogicalPlanBuilder> {
        self.rows(self.scan(NEW, files)?, NEW, "INSERT", lit(false))
    }

    fn branches(
        &self,
        metadata: &TableMetadata,
        files: ChangedFiles,
        from: Option<&SnapshotRef>,
        append_only: bool,
    ) -> DfResult<Vec<LogicalPlanBuilder>> {
        let ChangedFiles { added, removed } = files;
        let Some(from) = from else { return Ok(vec![self.inserted(added)?]) };
        let since = from.sequence_number();
        let later = |number: Number| number_of(NEW, number).gt(lit(since));
        let (appended, rewritten) = by_origin(metadata, added);
        let mut branches = vec![self.inserted(appended)?];
        let (written, gone) = (!rewritten.data.is_empty(), !removed.data.is_empty());
        if append_only {
            if written {
                let rows = self.scan(NEW, rewritten)?.filter(later(Number::Added))?;
                branches.push(self.rows(rows, NEW, "INSERT", lit(false))?);
            }
        } else {
            if gone {
                branches.push(if written {
                    let (old, new) = (self.numbered(removed), self.numbered(rewritten.clone()));
                    let compared = ComparedTable::new(old, new, since);
                    let rows = scan(OLD, Arc::new(compared))?;
                    self.rows(rows, OLD, "DELETE", Expr::Column(column(OLD, IS_UPDATED)))?
                } else {
                    self.rows(self.scan(OLD, removed)?, OLD, "DELETE", lit(false))?
                });
            }
            if written {
                let rows = self.scan(NEW, rewritten)?.filter(later(Number::Updated))?;
                let was_there = !later(Number::Added);
                branches.push(self.rows(rows, NEW, "INSERT", was_there)?);
            }
        }
        Ok(branches)
    }

    fn numbered(&self, files: SnapshotFiles) -> NumberedTable {
        let numbers = [&Number::ALL[..], &[Number::RowId], &self.hidden].concat();
        NumberedTable::new(
            self.table.with_files(files).with_own_read_ahead(),
            numbers,
            Arc::clone(&self.origins),
        )
    }

    fn scan(&self, side: &str, files: SnapshotFiles) -> DfResult<LogicalPlanBuilder> {
        scan(side, Arc::new(self.numbered(files)))
    }

    /// The columns of the relation.
    fn rows(
        &self,
        rows: LogicalPlanBuilder,
        side: &str,
        action: &str,
        is_update: Expr,
    ) -> DfResult<LogicalPlanBuilder> {
        let schema = self.table.schema();
        let of_table = schema.fields().iter().map(|field| Expr::Column(column(side, field.name())));
        let columns = of_table.chain([lit(action), is_update, number_of(side, Number::RowId)]);
        let visible = columns.zip(&self.names).map(|(column, name)| column.alias(name));
        let hidden = self.hidden.iter().map(|number| number_of(side, *number).alias(number.name()));
        rows.project(visible.chain(hidden).collect::<Vec<_>>())
    }
}

fn column(side: &str, name: &str) -> Column {
    Column::new(Some(TableReference::bare(side)), name)
}

fn scan(side: &str, table: Arc<dyn TableProvider>) -> DfResult<LogicalPlanBuilder> {
    LogicalPlanBuilder::scan(TableReference::bare(side), provider_as_source(table), None)
}

fn number_of(side: &str, number: Number) -> Expr {
    Expr::Column(column(side, number.name()))
}

/// Splits the files into those added by appends, which contain only new rows, and the rest.
fn by_origin(metadata: &TableMetadata, mut files: SnapshotFiles) -> (SnapshotFiles, SnapshotFiles) {
    let is_append = |id: i64| {
        metadata.snapshot_by_id(id).is_some_and(|snapshot| snapshot.summary().operation == Operation::Append)
    };
    let (appended, rewritten) =
        files.data.drain(..).partition(|file| file.entry.snapshot_id().is_some_and(is_append));
    (SnapshotFiles { data: appended, ..files.clone() }, SnapshotFiles { data: rewritten, ..files })
}
