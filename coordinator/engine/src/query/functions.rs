//! Table functions: rows that the coordinator produces, and file inspections that a worker performs.

use arrow::array::RecordBatch;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use futures::StreamExt;
use stevedore_bind::change_table::ChangeTable;
use stevedore_bind::columns::system::{COPY_HISTORY, TASK_HISTORY};
use stevedore_bind::formats::declared_format;
use stevedore_bind::names::location_of;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::planner::plan::{RelationTarget, SchemaQuestion};
use stevedore_parser::ast::{
    FileFormatRef, FunctionArg, ListFiles, LocationRef, ObjectRef, Statement, TableFunction,
};
use stevedore_state::accounts::Rights;
use stevedore_state::catalog;
use stevedore_state::view::ReadView;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::privilege::Privilege;
use stevedore_types::quote::literal;
use stevedore_types::{Error, Result};

use super::load_plan::PlanningServer;
use super::paged_scan::Reader;
use super::relations::{choose_folder_columns, ipc_stream, rows_target};
use crate::core::Engine;
use crate::listing::load_history::copy_history_rows;
use crate::listing::scan::Scan;
use crate::listing::snapshots;

impl Engine {
    pub(super) async fn plan_function(
        &self,
        view: &dyn ReadView,
        handle: &StatementHandle,
        relation: &str,
        reader: Reader<'_>,
        function: &TableFunction,
    ) -> Result<RelationTarget> {
        let text = |name: &str| function.named(name).and_then(FunctionArg::text).map(str::to_owned);
        let count = |name: &str| function.named(name).and_then(FunctionArg::count);
        let first = || function.arguments.first().and_then(|(_, value)| value.text()).map(str::to_owned);
        if function.name == "plan_load" {
            return rows_target(&[PlanningServer::new(self, handle).call(function, reader).await?]);
        }
        if function.name == "task_history" {
            let filter = reader.filter(handle, relation, TASK_HISTORY);
            let scan = self.listings.task_history(handle, function, &filter.values).await?;
            return self.plan_scan(handle, &filter, scan).await;
        }
        if function.name == "stream_status" {
            let rows = self.listings.stream_status(view, handle, function).await?;
            return rows_target(&rows);
        }
        if function.name == "system$pipe_status" {
            let pipe = stevedore_parser::parse_table_name(&first().unwrap_or_default())?;
            return rows_target(&[self.listings.pipe_status(handle, &pipe.name).await?]);
        }
        if function.name == "copy_history" {
            let name = text("table_name").or_else(first).unwrap_or_default();
            let name = stevedore_parser::parse_table_name(&name)?;
            let table = self.tables.resolve_table(view, handle, &name).await?;
            if !matches!(reader, Reader::Description) {
                note_change_table_history(self, handle, &name)?;
            }
            let filter = reader.filter(handle, relation, COPY_HISTORY);
            let rows = copy_history_rows(&self.replica, table.into_record(), count("result_limit"));
            let scan = Scan::new("copy_history", COPY_HISTORY, &filter.values, rows);
            return self.plan_scan(handle, &filter, scan).await;
        }
        if function.name == "system.snapshots" {
            let name = text("table_name").or_else(first).unwrap_or_default();
            let name = stevedore_parser::parse_table_name(&name)?;
            let table = self.tables.resolve_table(view, handle, &name).await?;
            let metadata = self.tables.metadata_of(&table).await?;
            let rows = snapshots::rows(&metadata, &name, count("result_limit"))?;
            return rows_target(&rows);
        }
        let location = text("location")
            .or_else(first)
            .ok_or_else(|| Error::invalid(format!("{} needs location => '@stage[/path]'", function.name)))?;
        let location = location_of(&location, text("connection"))?;
        let format = || text("file_format").map(|text| format_of(view, &text)).transpose();
        let (format, question) = match function.name.as_str() {
            "list_stage" => {
                return Ok(RelationTarget::Rows(self.listed_rows(handle, location, text("pattern")).await?));
            }
            "infer_schema" => {
                let question = SchemaQuestion::InferSchema {
                    max_files: count("max_file_count"),
                    max_records: count("max_records_per_file"),
                };
                (format()?, question)
            }
            "infer_format" => {
                let question = SchemaQuestion::InferFormat { max_files: count("max_file_count") };
                (format()?, question)
            }
            "inspect_parquet" => {
                let parquet = FileFormat::defaults(FormatKind::Parquet);
                (Some(FileFormatRef::Inline(Box::new(parquet))), SchemaQuestion::InspectParquet)
            }
            name => {
                return Err(
                    Error::not_found(format!("the table function '{name}' does not exist")).about(name)
                );
            }
        };
        let (mut source, stage) = self.stores.plan(view, &handle.user, &location, None, text("pattern"))?;
        let folders = match function.named("hive_partitioning") {
            Some(FunctionArg::Bool(on)) => Some(*on),
            _ => None,
        };
        choose_folder_columns(&mut source, folders, stage.as_ref())?;
        let format = declared_format(view, format.as_ref(), stage.as_ref())?;
        Ok(RelationTarget::Schema { source, format, question })
    }

    async fn listed_rows(
        &self,
        handle: &StatementHandle,
        location: LocationRef,
        pattern: Option<String>,
    ) -> Result<String> {
        let mut listed = self.listings.list_files(handle, &ListFiles { location, pattern }).await?;
        let mut batches = vec![RecordBatch::new_empty(listed.schema.clone())];
        while let Some(batch) = listed.batches.next().await {
            batches.push(batch?);
        }
        Ok(BASE64.encode(ipc_stream(&batches)?))
    }
}

/// The argument `file_format`: the name of a format, or its options as `infer_format` returns them.
fn format_of(view: &dyn ReadView, text: &str) -> Result<FileFormatRef> {
    let name = text.to_lowercase();
    if !text.contains('=') || catalog::file_format(view, &name)?.is_some() {
        return Ok(FileFormatRef::Named(name));
    }
    match stevedore_parser::parse(&format!("CREATE FILE FORMAT f {text}")) {
        Ok(Statement::CreateFileFormat { format, .. }) => Ok(FileFormatRef::Inline(format)),
        Ok(_) => Err(Error::internal("the options of a file format were parsed as another statement")),
        // The error's position does not refer to the user's statement.
        Err(error) => {
            let unplaced = Error::new(error.kind(), format!("file_format: {}", error.message()));
            Err(error.hint_text().into_iter().fold(unplaced, Error::hint))
        }
    }
}

/// If `copy_history` names a keyed table, adds a note that names the table which has the history.
fn note_change_table_history(engine: &Engine, handle: &StatementHandle, table: &ObjectRef) -> Result<()> {
    let rights = Rights::of(engine.replica.local(), &handle.who)?;
    let remedy = match ChangeTable::find(&rights, handle, table, Privilege::Select) {
        Ok(None) => return Ok(()),
        Ok(Some(changes)) => format!("use copy_history({})", literal(&changes.name.in_sql())),
        Err(reason) => reason.to_string(),
    };
    let text = format!("the files of a keyed table are loaded into its change table: {remedy}");
    engine.workers.put_notes(handle.id, &handle.user, vec![Note::new(Code::CHANGE_TABLE, text)]);
    Ok(())
}
