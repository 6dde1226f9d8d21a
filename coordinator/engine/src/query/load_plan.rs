//! `plan_load`, and the load planner's access to this cluster.
//!
//! The planner's queries are ordinary statements of the caller, so each is authorized and audited.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::util::display::array_value_to_string;
use futures::future::BoxFuture;
use futures::{FutureExt, TryStreamExt};
use stevedore_access::Needs;
use stevedore_bind::audited::begin_entry;
use stevedore_bind::formats::{copy_options_of, declared_format};
use stevedore_bind::names::{location_of, qualified};
use stevedore_bind::results::ColumnKind::Text;
use stevedore_bind::results::{Columns, batch_of};
use stevedore_bind::session::handle::{NO_SESSION, StatementHandle};
use stevedore_cluster::security::audit::Entry;
use stevedore_definitions::fixes::add_renames;
use stevedore_detect::plan::{
    Files, Layout, Listing, LoadRequest, Rows, Server, Settings, TableDescription, plan,
};
use stevedore_jobs::planner::shared_listing::SharedListing;
use stevedore_parser::ast::{Statement, TableFunction};
use stevedore_state::catalog::{self, Stage};
use stevedore_state::external_catalogs;
use stevedore_state::rules_upgrade::RulesUpgrade;
use stevedore_tables::stores::SourcePlan;
use stevedore_types::drift::SampleProfile;
use stevedore_types::location::hive_partitions::folder_values;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, ErrorKind, Result};

use super::paged_scan::Reader;
use super::relations::stands_for_url;
use crate::core::Engine;

const COLUMNS: Columns = &[
    ("file_format", Text),
    ("create_table", Text),
    ("copy_into", Text),
    ("save_format", Text),
    ("notes", Text),
    ("details", Text),
];
/// Limits the text of one query's result.
const MAX_BYTES: usize = 256 << 20;

pub struct PlanningServer<'a> {
    engine: &'a Engine,
    caller: StatementHandle,
    listing: Arc<SharedListing>,
}

impl<'a> PlanningServer<'a> {
    pub fn new(engine: &'a Engine, caller: &StatementHandle) -> Self {
        // Outside the caller's transaction, which a query for a missing table would fail.
        let caller = StatementHandle {
            who: caller.who.clone(),
            settings: caller.settings.clone(),
            traceparent: caller.traceparent.clone(),
            ..StatementHandle::new(
                String::new(),
                NO_SESSION.to_owned(),
                caller.user.clone(),
                caller.database.clone(),
            )
        };
        Self { engine, caller, listing: Arc::default() }
    }

    pub(super) async fn call(&self, call: &TableFunction, reader: Reader<'_>) -> Result<RecordBatch> {
        let request = LoadRequest::of_call(call)?;
        if matches!(reader, Reader::Description) {
            return batch_of(COLUMNS, &[]);
        }
        let mut plan = plan(self, &request).await?;
        if let Some(profile) = &mut plan.profile {
            add_renames(profile, plan.format.kind, plan.format.flattens_objects());
        }
        let (create_table, copy) =
            (plan.create_table(Layout::OneLine), plan.copy(&request.files, Layout::OneLine));
        // They contain arguments that nothing has checked yet.
        for sql in create_table.iter().chain([&copy]) {
            stevedore_parser::parse(sql).map_err(Error::without_position)?;
        }
        let notes: Vec<&str> = plan.notes.iter().map(|note| note.text.as_str()).collect();
        let details = serde_json::to_string(&plan)
            .map_err(|e| Error::internal(format!("a plan cannot be encoded: {e}")))?;
        let row = vec![
            plan.format.shown().into(),
            create_table.into(),
            copy.into(),
            plan.save_format.clone().into(),
            notes.join("\n").into(),
            details.into(),
        ];
        batch_of(COLUMNS, &[row])
    }

    /// Is authorized and audited as DESC TABLE. `table` is a SQL name.
    pub fn describe_table<'s>(&'s self, table: &'s str) -> BoxFuture<'s, Result<TableDescription>> {
        Box::pin(async move {
            let handle = self.statement(format!("DESC TABLE {table}"));
            let mut entry = begin_entry(&self.engine.audit, &handle);
            let description = match self.engine.parsed(&handle, &mut entry).await {
                Ok((Statement::DescTable { table }, handle)) => {
                    self.engine.listings.describe_table(&handle, &table).await
                }
                Ok(_) => Err(Error::invalid(format!("{table} is not the name of a table"))),
                Err(error) => Err(error),
            };
            entry.end(description).map_err(Error::without_position)
        })
    }

    fn statement(&self, sql: String) -> StatementHandle {
        StatementHandle { sql, ..self.caller.clone() }.fresh(0)
    }

    async fn rows_of(&self, statement: StatementHandle) -> Result<Rows> {
        match self.run(statement.clone()).await {
            Err(error) if self.listing.skip_archived(&error).await? => self.run(statement.fresh(0)).await,
            rows => rows,
        }
    }

    async fn run(&self, statement: StatementHandle) -> Result<Rows> {
        let engine = self.engine.clone();
        // On its own task, because a thread's stack may not hold one statement within another.
        let (task, execution) = async move { engine.execute(&statement).await }.remote_handle();
        tokio::spawn(self.listing.scope(task));
        let mut batches = execution.await.map_err(Error::without_position)?.batches;
        let (mut rows, mut bytes) = (Rows::new(), 0);
        while let Some(batch) = batches.try_next().await? {
            for row in 0..batch.num_rows() {
                let cells = batch.columns().iter().map(|column| array_value_to_string(column, row));
                let cells = cells.collect::<Result<Vec<_>, _>>()?;
                bytes += cells.iter().map(String::len).sum::<usize>();
                if bytes > MAX_BYTES {
                    return Err(Error::exhausted("there are too many files or columns to examine")
                        .hint("select fewer files"));
                }
                rows.push(cells);
                tokio::task::consume_budget().await;
            }
        }
        Ok(rows)
    }

    /// Requires READ on the stage.
    async fn source(&self, files: &Files) -> Result<(SourcePlan, Option<Stage>)> {
        let (location, pattern) = files.location_and_pattern();
        let (location, mut needs) = (location_of(&location, None)?, Needs::default());
        needs.files(&location, Privilege::Read);
        self.engine.access.require(&self.caller, &needs, &mut Entry::default()).await?;
        self.engine.stores.plan(&*self.engine.replica.local(), &self.caller.user, &location, None, pattern)
    }

    /// What the table contributes, whether or not it exists.
    fn table_settings(&self, table: &str) -> Result<Settings> {
        // Parsing a statement applies the session's catalog to the name.
        let parsed = self.engine.parse(&self.statement(format!("DESC TABLE {table}")));
        let (Statement::DescTable { table }, _) = parsed.map_err(Error::without_position)? else {
            return Ok(Settings::default());
        };
        let (database, name) = qualified(&self.caller, &table);
        let view = &*self.engine.replica.local();
        let upgrade = RulesUpgrade::read(view)?;
        Ok(Settings {
            is_external: external_catalogs::split(view, &database)?.is_some(),
            may_have_inferred_types: catalog::table(view, &database, &name)?
                .is_some_and(|table| upgrade.was_lenient(&table)),
            ..Settings::default()
        })
    }
}

impl Server for PlanningServer<'_> {
    fn query(&self, sql: String) -> BoxFuture<'_, Result<Rows>> {
        Box::pin(self.rows_of(self.statement(sql)))
    }

    fn query_profile(&self, sql: String) -> BoxFuture<'_, Result<SampleProfile>> {
        Box::pin(async move {
            let mut statement = self.statement(sql);
            PlanOptions { wants_profile: true, ..PlanOptions::default() }.add_to(&mut statement.settings);
            let cells = self.rows_of(statement).await?.concat();
            serde_json::from_str(cells.first().map_or("", String::as_str))
                .map_err(|error| Error::internal(format!("a worker returned an invalid profile: {error}")))
        })
    }

    fn find_table<'a>(&'a self, table: &'a str) -> BoxFuture<'a, Result<Option<TableDescription>>> {
        Box::pin(async move {
            match self.describe_table(table).await {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
                description => description.map(Some),
            }
        })
    }

    fn settings<'a>(&'a self, files: &'a Files, table: Option<&'a str>) -> BoxFuture<'a, Result<Settings>> {
        Box::pin(async move {
            let (source, stage) = self.source(files).await?;
            let mut url_keys = Vec::new();
            if stage.as_ref().is_some_and(stands_for_url) {
                let source = self.engine.stores.resolve(&*self.engine.replica.local(), &source)?;
                url_keys = folder_values(&source.naming().folder);
            }
            let format = declared_format(&*self.engine.replica.local(), None, stage.as_ref())?;
            Ok(Settings {
                file_format: format.map(|format| format.to_string()).unwrap_or_default(),
                copy_options: stage
                    .map(|stage| copy_options_of(&stage.copy_options))
                    .transpose()?
                    .unwrap_or_default(),
                kind_by_name: None,
                url_keys,
                ..table.map(|table| self.table_settings(table)).transpose()?.unwrap_or_default()
            })
        })
    }

    fn list<'a>(&'a self, files: &'a Files, limit: usize) -> BoxFuture<'a, Result<Listing>> {
        Box::pin(async move {
            let (plan, _) = self.source(files).await?;
            let source = self.engine.stores.resolve(&*self.engine.replica.local(), &plan)?;
            let (mut listing, mut entries) = (source.data_files()?, Vec::new());
            while entries.len() <= limit
                && let Some(file) = listing.next().await?
            {
                if file.version.size > 0 {
                    entries.push(file);
                }
            }
            let is_complete = entries.len() <= limit;
            let files = entries
                .iter()
                .map(|file| (source.name_of(&file.path).to_owned(), file.version.size))
                .collect();
            self.listing.keep(&plan, &source, entries.into(), is_complete);
            Ok(Listing { is_complete, files, notes: source.notes(&listing) })
        })
    }
}
