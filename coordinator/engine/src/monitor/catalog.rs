//! Rows of system tables, read without a query and therefore without a worker.

use arrow::array::RecordBatch;
use futures::FutureExt;
use futures::future::BoxFuture;
use stevedore_bind::columns::system::columns_of;
use stevedore_bind::names::existing_table;
use stevedore_bind::results::batch_of;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ColumnValues;
use stevedore_parser::ast::ObjectRef;
use stevedore_problems::{ObjectType, Problem, ProblemFilter, ProblemObject};
use stevedore_proto::v1::WorkerStatus;
use stevedore_state::accounts::{Identity, Seen};
use stevedore_state::{catalog, external_catalogs, keyed};
use stevedore_types::Result;
use stevedore_types::drift::PipeFix;
use tokio_util::sync::CancellationToken;

use super::Monitor;
use crate::history::stream_summaries::SummaryDetail;
use crate::listing::fixes::visible_fixes;
use crate::listing::lookup::Lookup;
use crate::listing::tasks;

pub(super) fn handle_of(who: &Identity) -> StatementHandle {
    let handle = StatementHandle::new(String::new(), String::new(), String::new(), String::new());
    StatementHandle { who: who.clone(), ..handle }
}

impl Monitor {
    /// The rows that a user sees in a table of `system` that describes the catalog.
    pub async fn system_table(&self, who: &Identity, name: &str) -> Result<Vec<RecordBatch>> {
        self.system_rows(who, name, &ColumnValues::default()).await
    }

    /// Like [`Self::system_table`], for the rows that have the `wanted` values.
    pub fn system_rows<'a>(
        &'a self,
        who: &Identity,
        name: &'a str,
        wanted: &'a ColumnValues,
    ) -> BoxFuture<'a, Result<Vec<RecordBatch>>> {
        let handle = handle_of(who);
        Box::pin(async move {
            let scan = self.listings.system_scan(&handle, "system", name, wanted).await?;
            scan.read_all().await
        })
    }

    /// `system.streams`, without reading the tables of consumed streams. Their offsets are NULL.
    pub async fn stream_lags(&self, who: &Identity) -> Result<RecordBatch> {
        let view = self.access.seen(who).await?;
        let rows =
            self.listings.stream_rows(&*view, Lookup::default(), SummaryDetail::LagOnly).boxed().await?;
        batch_of(columns_of("system", "streams")?, &rows)
    }

    /// A part of `system.keyed_tables` that has this table, if it is keyed, and those that follow it.
    pub async fn keyed_tables_around(
        &self,
        who: &Identity,
        database: &str,
        name: &str,
    ) -> Result<Vec<RecordBatch>> {
        let view = self.access.seen(who).await?;
        let mut names = vec![name.to_owned()];
        if let Some(table) = catalog::table(&*view, database, name)? {
            for follower in keyed::keyed_tables_of(&*view, table.id)? {
                names.push(keyed::record(&*view, follower.table)?.name);
            }
        }
        self.system_rows(who, "keyed_tables", &ColumnValues::one_of("name", names)).await
    }

    /// One table's row of `system.table_health`.
    pub async fn table_health(&self, who: &Identity, database: &str, name: &str) -> Result<RecordBatch> {
        let name = ObjectRef { database: Some(database.to_owned()), name: name.to_owned() };
        let table = existing_table(&*self.access.seen(who).await?, &handle_of(who), &name)?;
        let row = self.listings.health_of(database, &table).boxed().await?;
        batch_of(columns_of("system", "table_health")?, &[row])
    }

    /// The newest rows of `task_history`: the runs of a task, or without one, the last ended run of each task.
    pub async fn task_runs(&self, who: &Identity, task: Option<&str>) -> Result<Vec<RecordBatch>> {
        let rights = self.access.rights(who).await?;
        let awaited = self.listings.awaited(&*Seen::by(&rights)).await?;
        tasks::newest_runs(rights, task, awaited).boxed().await
    }

    /// The external catalogs that a user may see.
    pub async fn catalog_names(&self, who: &Identity) -> Result<Vec<String>> {
        let catalogs = external_catalogs::catalogs(&*self.access.seen(who).await?)?;
        Ok(catalogs.into_iter().map(|catalog| catalog.name).collect())
    }

    /// What needs attention, the most urgent first.
    pub async fn problems(&self, who: &Identity, filter: &ProblemFilter) -> Result<Vec<Problem>> {
        self.listings.surveyor.list(self.access.rights(who).await?, filter).await
    }

    /// The fixes for the held files of the pipes that the user may monitor.
    pub async fn fixes(&self, who: &Identity) -> Result<Vec<PipeFix>> {
        visible_fixes(&self.access.rights(who).await?)
    }

    /// A part of [`Self::problems`] that has all those of one object, and of the keyed tables that follow it.
    pub async fn problems_around(
        &self,
        who: &Identity,
        object_type: ObjectType,
        database: Option<&str>,
        name: &str,
    ) -> Result<Vec<Problem>> {
        let object =
            ProblemObject { object_type, database: database.map(str::to_owned), name: name.to_owned() };
        self.listings.surveyor.list_around(self.access.rights(who).await?, object).await
    }

    /// Records and announces problems whenever this coordinator is the leader, until shutdown.
    pub fn watch_problems(&self, shutdown: CancellationToken) -> BoxFuture<'static, ()> {
        stevedore_problems::watch(self.listings.surveyor.clone(), shutdown)
    }

    /// The workers of the groups that a user may see.
    pub async fn workers(&self, who: &Identity) -> Result<Vec<WorkerStatus>> {
        self.listings.visible_workers(&self.access.rights(who).await?).await
    }
}
