//! Reads the change table, its stream and the keyed table, and passes their batches to the CPU threads.

use std::sync::Arc;

use arrow::array::RecordBatch;
use datafusion::logical_expr::Expr;
use futures::future::try_join_all;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};
use stevedore_iceberg::table_file::TableFile;
use stevedore_proto::v1::{KeyedWork, QuerySpec, Relation, TableScan, relation};
use stevedore_query::scans::origins::Origins;
use stevedore_query::scans::positions::ScanScope;
use stevedore_query::scans::source_columns::CONCURRENT_FOOTERS;
use stevedore_query::scans::table_files::{ParquetFiles, Reuse};
use stevedore_query::scans::table_scan::{DataFileInfo, IcebergTable};
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::{Result, quote};

use super::{Keyed, reuse_for};
use crate::slice::{SliceRunner, missing};

pub(super) type Batches = BoxStream<'static, Result<RecordBatch>>;

pub(super) fn relation_of<'a>(query: &'a QuerySpec, name: &str) -> Result<&'a Relation> {
    query
        .relations
        .iter()
        .find(|relation| relation.name == name)
        .ok_or_else(|| missing("one of its relations"))
}

pub(super) fn scan_of<'a>(query: &'a QuerySpec, name: &str) -> Result<&'a TableScan> {
    match &relation_of(query, name)?.relation {
        Some(relation::Relation::Table(scan)) => Ok(scan),
        _ => Err(missing("one of its tables")),
    }
}

/// A numbered scan of a whole table, so that positions mean the same in all slices. Its files have their order names.
pub(super) struct Table {
    relation: Relation,
    pub(super) schema: TableSchema,
    pub(super) files: Vec<DataFileInfo>,
    pub(super) table: IcebergTable,
}

impl Table {
    pub(super) async fn open(
        runner: &SliceRunner,
        query: &QuerySpec,
        work: &KeyedWork,
        name: &str,
    ) -> Result<Self> {
        let scan = scan_of(query, name)?.clone();
        let mut scan =
            TableScan { numbered: true, part: 0, parts: 1, current_columns: true, order_names: true, ..scan };
        if name == work.changes
            && let Ok(Relation { relation: Some(relation::Relation::Stream(stream)), .. }) =
                relation_of(query, &work.stream)
        {
            // This is the current snapshot. Naming it caches the metadata with the history that the stream needs.
            scan.snapshot_id = stream.to_snapshot;
        }
        let reuse = reuse_for(work);
        let table = runner.engine.table(&scan).await?.with_reuse(reuse);
        let table = Self {
            relation: Relation { name: name.to_owned(), relation: Some(relation::Relation::Table(scan)) },
            schema: TableSchema::from_metadata(&table.metadata())?,
            files: table.file_list().await?,
            table,
        };
        if reuse == Reuse::SmallFiles && table.table.parquet_files().is_remote() {
            table.cache_newest_files().await;
        }
        Ok(table)
    }

    /// Some of the data and delete files of the last commit.
    fn newest_files(&self) -> Vec<&TableFile> {
        let all = self.files.iter().flat_map(|file| file.deletes.iter().chain([&file.file]));
        let newest = all.clone().map(|file| file.sequence).max();
        all.filter(|file| Some(file.sequence) == newest).take(CONCURRENT_FOOTERS).collect()
    }

    /// Fetches the newest files together. The scans of a refresh would miss them in the cache one after another.
    async fn cache_newest_files(&self) {
        let store = self.table.parquet_files();
        let mut reads = Vec::new();
        for file in self.newest_files() {
            reads.push(store.footer(file.entry.file_path(), file.entry.file_size_in_bytes()).boxed());
        }
        // A scan reports the error if it needs the file.
        if let Err(error) = try_join_all(reads).await {
            tracing::debug!(%error, "the newest files of a table were not cached");
        }
    }

    /// The column that a scan selects by this name.
    pub(super) fn column_like(&self, name: &str) -> Option<&Column> {
        self.schema.columns.iter().find(|column| column.name.to_lowercase() == name.to_lowercase())
    }

    /// Includes the rows that delete files have removed.
    pub(super) fn rows(&self) -> u64 {
        self.files.iter().map(|file| file.rows).sum()
    }

    pub(super) fn files_where(
        &self,
        wanted: impl Fn(u32, &DataFileInfo) -> bool,
        bounds: Vec<Expr>,
    ) -> ScanScope {
        let files = (0..).zip(&self.files).filter(|(index, file)| wanted(*index, file));
        ScanScope::Files(files.map(|(index, _)| index).collect(), bounds)
    }
}

impl Keyed<'_> {
    /// Also returns the names of the origins in the rows' lineage.
    pub(super) async fn read(
        &self,
        table: &Table,
        list: Vec<String>,
        scope: ScanScope,
    ) -> Result<(Batches, Arc<Origins>)> {
        self.read_files(table.table.parquet_files(), table, list, scope).await
    }

    /// Like [`Self::read`], for the keys, ranks and lineage that successive refreshes read from the same files.
    pub(super) async fn read_cached(
        &self,
        table: &Table,
        list: Vec<String>,
        scope: ScanScope,
    ) -> Result<(Batches, Arc<Origins>)> {
        let files = table.table.parquet_files();
        let cache = self.key_cache.clone().filter(|_| files.is_remote());
        self.read_files(files.with_cache(cache), table, list, scope).await
    }

    async fn read_files(
        &self,
        files: ParquetFiles,
        table: &Table,
        list: Vec<String>,
        scope: ScanScope,
    ) -> Result<(Batches, Arc<Origins>)> {
        if scope.is_empty() {
            return Ok((futures::stream::empty().boxed(), Arc::default()));
        }
        let (engine, query) = (&self.runner.engine, self.select(&table.relation, list));
        let planned = engine.plan_on(&query, Some(files)).await?.limited_to(scope);
        let origins = planned.origins();
        Ok((engine.execute(planned).await?.boxed(), origins))
    }

    pub(super) async fn read_stream(&self) -> Result<Batches> {
        let mut stream = relation_of(self.query, &self.work.stream)?.clone();
        if let Some(relation::Relation::Stream(scan)) = &mut stream.relation {
            scan.order_names = true;
        }
        let query = self.select(&stream, self.rules.select_streamed());
        let planned = self.runner.engine.plan_on(&query, Some(self.changes.table.parquet_files())).await?;
        Ok(self.runner.engine.execute(planned).await?.boxed())
    }

    fn select(&self, relation: &Relation, list: Vec<String>) -> QuerySpec {
        let list = list.iter().enumerate().map(|(index, item)| format!("{item} AS \"__column_{index}\""));
        let mut sql =
            format!("SELECT {} FROM {}", Vec::from_iter(list).join(", "), quote::name(&relation.name));
        if !self.work.filter.is_empty() {
            sql = format!("{sql} WHERE {}", self.work.filter);
        }
        QuerySpec {
            sql,
            relations: vec![relation.clone()],
            settings: self.query.settings.clone(),
            traceparent: self.query.traceparent.clone(),
            ..QuerySpec::default()
        }
    }

    /// Lends `state` to a step on the CPU threads.
    pub(super) async fn on_cpu<S: Send + 'static, T: Send + 'static>(
        &self,
        mut state: S,
        step: impl FnOnce(&mut S) -> Result<T> + Send + 'static,
    ) -> Result<(S, T)> {
        self.runner.resources.cpu.run(move || step(&mut state).map(|result| (state, result))).await
    }

    pub(super) async fn fold<S: Send + 'static>(
        &self,
        mut batches: Batches,
        mut state: S,
        add: impl Fn(&mut S, &RecordBatch) -> Result<()> + Copy + Send + 'static,
    ) -> Result<S> {
        while let Some(batch) = batches.try_next().await? {
            (state, ()) = self.on_cpu(state, move |state| add(state, &batch)).await?;
        }
        Ok(state)
    }
}
