//! The tables of `system` and `information_schema`: the catalog as rows that any SELECT can read.
//!
//! Reads the state, and table metadata if columns are requested. Objects that the query names are looked up, not listed. Rows
//! contain no secrets: whatever SHOW masks is masked here too. The tables are read-only, and never list a dropped table.

use futures::{StreamExt, TryStreamExt};
use stevedore_bind::columns::system::{SCHEMATA, SYSTEM_VIEW, VIRTUAL_DATABASES, VIRTUAL_TABLES, columns_of};
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::members::members;
use stevedore_cluster::worker_directory::group_of;
use stevedore_parser::ColumnValues;
use stevedore_parser::completion::keywords;
use stevedore_proto::v1::WorkerStatus;
use stevedore_state::accounts::{Object, Rights, Seen};
use stevedore_state::catalog::views::View;
use stevedore_state::catalog::{self, Table};
use stevedore_state::pipes;
use stevedore_state::view::ReadView;
use stevedore_types::privilege::Privilege;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::fixes::fix_rows;
use super::keyed_tables::keyed_row;
use super::like::Like;
use super::load_history::load_history_rows;
use super::load_warnings::warning_rows;
use super::lookup::{Lookup, by_name};
use super::members::member_row;
use super::pipe_files::pipe_file_rows;
use super::scan::{Row, RowStream, Scan, stream_of};
use super::tables::VIEW;
use super::views::{schema_of_view, view_row};
use super::{Listings, objects, tasks, transactions};
use crate::history::stream_summaries::SummaryDetail;

/// The number of metadata files read concurrently.
const METADATA_READS: usize = 16;

/// The engine and the type of every table.
const ENGINE: &str = "ICEBERG";
const BASE_TABLE: &str = "BASE TABLE";

/// A table with its database's name.
type Named = (String, Table);

fn kind_of(table: &Table) -> &'static str {
    if table.transient { "TRANSIENT TABLE" } else { "TABLE" }
}

fn position(index: usize) -> Value {
    Value::Int(i64::try_from(index + 1).unwrap_or(i64::MAX))
}

fn table_row(catalog: &str, (database, table): Named) -> Vec<Value> {
    let kind = kind_of(&table);
    let options: Vec<String> =
        table.options.iter().map(|(name, value)| format!("{name} = '{value}'")).collect();
    vec![
        database.into(),
        table.name.into(),
        table.id.0.into(),
        table.uuid.to_string().into(),
        kind.into(),
        Value::Int(table.created_on_ms),
        Value::Int(table.updated_on_ms),
        table.num_rows.into(),
        table.data_size.into(),
        table.snapshot_id.map(|id| id.to_string()).into(),
        table.metadata_location.into(),
        options.join(" ").into(),
        table.comment.into(),
        ENGINE.into(),
        ENGINE.into(),
        "".into(),
        if table.transient { "TRANSIENT" } else { "" }.into(),
        BASE_TABLE.into(),
        catalog.into(),
    ]
}

/// A view in `system.tables`.
fn table_row_of_view(catalog: &str, (database, view): (String, View)) -> Vec<Value> {
    let mut row = vec![database.into(), view.name.into(), view.id.0.into(), Value::Null, VIEW.into()];
    row.extend([view.created_on_ms; 2].map(Value::Int));
    // Rows, size, snapshot and metadata.
    row.extend([Value::Null, Value::Null, Value::Null, Value::Null]);
    row.extend(["", &view.definition.comment, VIEW, VIEW, "", "", VIEW, catalog].map(Value::from));
    row
}

/// The rows of `information_schema.tables`.
fn information_tables(state: &dyn ReadView, catalog: &str, lookup: Lookup<'_>) -> Result<Vec<Vec<Value>>> {
    let row = |[database, name, kind, engine]: [&str; 4], facts: [Value; 4]| {
        [catalog, database, name, kind]
            .map(Value::from)
            .into_iter()
            .chain(facts)
            .chain([engine.into()])
            .collect()
    };
    let mut rows = Vec::new();
    for (database, table) in lookup.tables(state)? {
        let facts =
            [table.created_on_ms.into(), table.num_rows.into(), table.data_size.into(), table.comment.into()];
        rows.push(row([&database, &table.name, BASE_TABLE, ENGINE], facts));
    }
    for (database, view) in lookup.views(state)? {
        let facts = [view.created_on_ms.into(), Value::Null, Value::Null, view.definition.comment.into()];
        rows.push(row([&database, &view.name, VIEW, VIEW], facts));
    }
    for (database, name, _) in VIRTUAL_TABLES {
        rows.push(row([database, name, SYSTEM_VIEW, SYSTEM_VIEW], [const { Value::Null }; 4]));
    }
    Ok(rows)
}

fn column_row(database: &str, table: &str, index: usize, column: Column) -> Vec<Value> {
    vec![
        database.into(),
        table.into(),
        column.name.into(),
        position(index),
        column.ty.to_string().into(),
        column.nullable.into(),
        column.default.into(),
        column.comment.into(),
        table.into(),
        column.ty.to_string().into(),
    ]
}

/// The precision in decimal digits, the radix, the scale, and for timestamps the number of fractional second digits.
fn numbers_of(ty: &SqlType) -> [Value; 4] {
    let exact =
        |precision: i64, scale: i64| [Value::Int(precision), Value::Int(10), Value::Int(scale), Value::Null];
    match ty {
        SqlType::Decimal(precision, scale) => exact(i64::from(*precision), i64::from(*scale)),
        SqlType::Timestamp | SqlType::TimestampTz => [Value::Null, Value::Null, Value::Null, Value::Int(6)],
        _ => [Value::Null, Value::Null, Value::Null, Value::Null],
    }
}

fn information_column(catalog: &str, schema: &str, table: &str, index: usize, column: Column) -> Vec<Value> {
    let [precision, radix, scale, second] = numbers_of(&column.ty);
    vec![
        catalog.into(),
        schema.into(),
        table.into(),
        column.name.into(),
        position(index),
        column.default.clone().into(),
        if column.nullable { "YES" } else { "NO" }.into(),
        column.ty.to_string().into(),
        Value::Null,
        precision,
        radix,
        scale,
        second,
        column.comment.into(),
        Value::Int(column.nullable.into()),
        column.default.into(),
        column.ty.to_string().into(),
    ]
}

fn worker_row(worker: WorkerStatus) -> Vec<Value> {
    let state = match (worker.connected, worker.running) {
        (false, _) => "DISCONNECTED",
        (true, 0) => "IDLE",
        (true, _) => "RUNNING",
    };
    let group = group_of(&worker).to_string();
    vec![
        worker.worker_id.into(),
        worker.flight_address.into(),
        worker.version.into(),
        state.into(),
        group.into(),
        i64::from(worker.cores).into(),
        worker.memory_budget.into(),
        worker.memory_used.into(),
        i64::from(worker.slots).into(),
        i64::from(worker.running).into(),
        worker.last_heartbeat_ms.into(),
        worker.disk_free.into(),
        worker.memory_free.into(),
        Some(worker.trouble).filter(|trouble| !trouble.is_empty()).into(),
        i64::from(worker.feature_level).into(),
    ]
}

fn schema_row(catalog: &str, name: &str) -> Vec<Value> {
    let mut row = vec![catalog.into(), name.into()];
    row.resize(SCHEMATA.len(), Value::Null);
    row
}

fn database_row(database: catalog::Database) -> Row {
    vec![
        database.name.into(),
        database.id.0.into(),
        Value::Int(database.created_on_ms),
        database.comment.into(),
    ]
}

/// The tables that need only the state, as the user sees it.
fn catalog_rows(
    view: &dyn ReadView,
    handle: &StatementHandle,
    database: &str,
    name: &str,
    wanted: &ColumnValues,
) -> Result<Vec<Row>> {
    let catalog = handle.facts().catalog;
    let names = wanted.get("name");
    let in_system = Lookup::new(wanted, "database", "name");
    let in_standard = Lookup::new(wanted, "table_schema", "table_name");
    Ok(match (database, name) {
        ("system", "transactions") => transactions::transaction_rows(view)?,
        ("system", "databases") => by_name(view, names, catalog::database, catalog::databases)?
            .into_iter()
            .map(database_row)
            .collect(),
        ("system", "tables") => {
            let tables = in_system.tables(view)?.into_iter().map(|table| table_row(catalog, table));
            let views = in_system.views(view)?.into_iter().map(|found| table_row_of_view(catalog, found));
            tables.chain(views).collect()
        }
        ("system", "views") => {
            in_system.views(view)?.into_iter().map(|found| view_row(view, found)).collect::<Result<_>>()?
        }
        // There are no temporary tables. SQLAlchemy queries this whenever it reflects a database.
        ("system", "temporary_tables") => Vec::new(),
        ("system", "connections") => {
            let connections = by_name(view, names, catalog::connection, catalog::connections)?;
            connections.iter().map(objects::connection_row).collect()
        }
        ("system", "stages") => {
            let stages = by_name(view, names, catalog::stage, catalog::stages)?;
            stages.iter().map(|stage| objects::stage_row(view, stage)).collect::<Result<_>>()?
        }
        ("system", "file_formats") => {
            let formats = by_name(view, names, catalog::file_format, catalog::file_formats)?;
            formats.into_iter().map(objects::file_format_row).collect()
        }
        ("system", "settings") => objects::setting_rows(handle).collect(),
        ("information_schema", "keywords") => keywords().into_iter().map(|word| vec![word.into()]).collect(),
        ("information_schema", "schemata") => {
            let databases = by_name(view, wanted.get("schema_name"), catalog::database, catalog::databases)?;
            let all = databases.iter().map(|database| database.name.as_str()).chain(VIRTUAL_DATABASES);
            all.map(|name| schema_row(catalog, name)).collect()
        }
        ("information_schema", "tables") => information_tables(view, catalog, in_standard)?,
        ("information_schema", "views") => {
            let to_row = |(database, found): (String, View)| -> Row {
                [catalog, &database, &found.name, &found.definition.query, "NONE", "NO"]
                    .map(Value::from)
                    .into()
            };
            in_standard.views(view)?.into_iter().map(to_row).collect()
        }
        _ => return Err(Error::internal(format!("'{database}.{name}' has columns but no row source"))),
    })
}

impl Listings {
    /// The rows of a table of `system` or `information_schema` that the user may see, and that have the `wanted` values.
    ///
    /// # Errors
    /// Not found; storage.
    pub(crate) async fn system_scan<'a>(
        &'a self,
        handle: &'a StatementHandle,
        database: &str,
        name: &str,
        wanted: &'a ColumnValues,
    ) -> Result<Scan<'a>> {
        let columns = columns_of(database, name)?;
        let rights = self.access.rights(&handle.who).await?;
        let seen = Seen::by(&rights);
        let view = &*seen;
        let replica = &self.context.replica;
        let names = wanted.get("name");
        let objects = Lookup::new(wanted, "database", "name");
        let tables = Lookup::new(wanted, "database", "table_name");
        let rows: RowStream<'a> = match (database, name) {
            ("system", "jobs") => return self.job_scan(handle, &rights, wanted).await,
            ("system", "audit_log") => return self.audit_scan(handle, &rights, wanted).await,
            ("system", "load_history") => load_history_rows(replica, &rights, tables.load_targets(&rights)?)?,
            ("system", "load_warnings") => {
                warning_rows(rights.clone(), Lookup::new(wanted, "database", "table").load_targets(&rights)?)
            }
            ("system", "fixes") => stream_of(fix_rows(&rights)?),
            ("system", "pipe_files") => pipe_file_rows(replica, &rights, wanted.get("pipe"))?,
            ("system", "pipes") => {
                let found = by_name(view, names, pipes::pipe, pipes::pipes)?;
                stream_of(self.pipe_rows(&rights, found).await?)
            }
            ("system", "keyed_tables") => {
                stream_of(self.keyed_reports(&rights, objects).await?.into_iter().map(keyed_row).collect())
            }
            ("system", "problems") => stream_of(self.problem_rows(&rights, &Like::all()).await?),
            ("system", "streams") => {
                stream_of(self.stream_rows(view, objects, SummaryDetail::WithOffset).await?)
            }
            ("system", "task_history") => tasks::run_rows(rights.clone(), names, self.awaited(view).await?),
            ("system", "tasks") => stream_of(tasks::task_rows(view, names, &self.awaited(view).await?)?),
            ("system", "table_health") => self.health_rows(tables.tables(view)?).await?,
            ("system", "functions") => stream_of(self.function_rows(handle).await?),
            ("system", "columns") => {
                let lookup = Lookup { names: tables.names.or(wanted.get("table")), ..tables };
                self.schema_rows(view, lookup, column_row)?
            }
            ("information_schema", "columns") => {
                let catalog = handle.facts().catalog;
                let lookup = Lookup::new(wanted, "table_schema", "table_name");
                self.schema_rows(view, lookup, move |database, table, index, column| {
                    information_column(catalog, database, table, index, column)
                })?
            }
            ("system", "warehouses") => {
                stream_of(self.warehouse_rows(&rights).await?.into_iter().map(|(_, row)| row).collect())
            }
            ("system", "members") if rights.may(Privilege::Super, &Object::Everything)? => {
                stream_of(members(replica).await.into_iter().map(member_row).collect())
            }
            ("system", "members") => stream_of(Vec::new()),
            ("system", "workers") => {
                stream_of(self.visible_workers(&rights).await?.into_iter().map(worker_row).collect())
            }
            _ => stream_of(catalog_rows(view, handle, database, name, wanted)?),
        };
        Ok(Scan::new(&format!("{database}.{name}"), columns, wanted, rows))
    }

    /// The workers of the warehouses that a user may see.
    pub(crate) async fn visible_workers(&self, rights: &Rights) -> Result<Vec<WorkerStatus>> {
        let mut visible = Vec::new();
        for worker in self.context.directory.listed().await? {
            if rights.sees(&Object::Warehouse(group_of(&worker)))? {
                visible.push(worker);
            }
        }
        Ok(visible)
    }

    /// One row for each column of the tables, then of the views. `to_row` also takes the database, the table and the index.
    fn schema_rows<'a>(
        &'a self,
        view: &dyn ReadView,
        lookup: Lookup<'_>,
        to_row: impl Fn(&str, &str, usize, Column) -> Row + Send + 'a,
    ) -> Result<RowStream<'a>> {
        let of_views = lookup
            .views(view)?
            .into_iter()
            .map(|(database, found)| Ok((database, found.name.clone(), schema_of_view(&found))));
        let of_tables =
            futures::stream::iter(lookup.tables(view)?).map(move |(database, table)| async move {
                let schema = self.listed_schema(&table).await?.unwrap_or(TableSchema { columns: Vec::new() });
                Ok::<_, Error>((database, table.name, schema))
            });
        let schemas = of_tables.buffered(METADATA_READS).chain(futures::stream::iter(of_views));
        let rows = schemas.map_ok(move |(database, table, schema)| {
            let columns = schema.columns.into_iter().enumerate();
            stream_of(columns.map(|(index, column)| to_row(&database, &table, index, column)).collect())
        });
        Ok(rows.try_flatten().boxed())
    }
}
