//! ALTER PIPE … ACCEPT FILES: lets single versions of held files load despite some bad values or rows.

use std::collections::BTreeMap;

use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::planner::plan::CopyPlan;
use stevedore_parser::ast::AcceptFiles;
use stevedore_pipes::intake;
use stevedore_state::keyed::keyed_tables_of;
use stevedore_state::pipes::{self, Pipe, PipeStep};
use stevedore_state::view::ReadView;
use stevedore_types::drift::Acceptance;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::schema::TableSchema;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::bind::BoundCopy;
use super::fixes::key_columns;
use super::for_pipe::{owners_handle, pipe_copy};
use crate::core::Engine;
use crate::statements::pipes::find_pipe;

/// The plan of each load of the file contains them.
const MAX_ANSWER_BYTES: usize = 64 << 10;

pub(crate) async fn run(
    engine: &Engine,
    handle: &StatementHandle,
    accept: &AcceptFiles,
) -> Result<Execution> {
    let pipe = find_pipe(&*handle.state(&engine.replica).await?, &accept.pipe, accept.if_exists)?;
    let Some(pipe) = pipe else { return Ok(Execution::nothing()) };
    if accept.acceptance.to_sql().len() > MAX_ANSWER_BYTES {
        return Err(Error::exhausted(format!("the values of ACCEPT FILES exceed {MAX_ANSWER_BYTES} bytes")));
    }
    let (statement, owner) = pipe_copy(engine, &owners_handle(&engine.replica, &pipe)?).await?;
    let copy = engine.bind_copy_plan(&owner, &statement).await?;
    let acceptance = bind_columns(engine, &copy, &accept.acceptance).await?;
    for files in intake::chunks(held_versions(engine, &pipe, &copy, &accept.files).await?) {
        engine.replica.propose(pipe.step(PipeStep::Accept { files, acceptance: acceptance.clone() })).await?;
    }
    Ok(Execution::nothing())
}

/// Returns the answer with the table's spelling of its columns.
async fn bind_columns(engine: &Engine, copy: &BoundCopy, given: &Acceptance) -> Result<Acceptance> {
    let schema = TableSchema::from_metadata(&*engine.tables.metadata_of(&copy.table).await?)?;
    let keys = key_columns(&keyed_tables_of(&*engine.replica.local(), copy.table.id)?, &schema);
    let find = |name: &String| {
        let missing =
            || Error::invalid(format!("table '{}' has no column '{name}'", copy.table_name)).about(name);
        schema.column(name).ok_or_else(missing)
    };
    let mut acceptance = Acceptance { rejects_records: given.rejects_records, ..Acceptance::default() };
    for name in &given.rejecting_columns {
        acceptance.rejecting_columns.insert(find(name)?.name.clone());
    }
    for (name, values) in &given.null_values {
        let column = find(name)?;
        if keys.contains(&column.name) {
            return Err(Error::invalid(format!(
                "column '{name}' is the key or sequence of a keyed table, so it cannot be NULL"
            ))
            .hint("use REJECT ROWS, or correct the file"));
        }
        if column.ty == SqlType::String {
            return Err(Error::invalid(format!("column '{name}' is VARCHAR, so it rejects no value"))
                .hint("to load a word as NULL from all files, use ALTER TABLE … MODIFY COLUMN … NULL_IF"));
        }
        acceptance.null_values.insert(column.name.clone(), values.clone());
    }
    Ok(acceptance)
}

/// The versions that have failed. The store is asked only for a file that is being tried again.
async fn held_versions(
    engine: &Engine,
    pipe: &Pipe,
    copy: &BoundCopy,
    names: &[String],
) -> Result<Vec<FileEntry>> {
    let source = engine.stores.resolve(&*engine.replica.local(), &copy.plan.source)?;
    let mut files = Vec::new();
    for name in names {
        let records = intake::records_named(&engine.replica, pipe, name).await?;
        if records.is_empty() {
            return Err(Error::not_found(format!("pipe '{}' holds no file '{name}'", pipe.name))
                .hint("system.pipe_files lists the files of the pipe"));
        }
        for record in records {
            files.push(match record.version().cloned() {
                Some(version) => FileEntry { path: record.path, version },
                None => source.store.head(&record.path).await?,
            });
        }
    }
    Ok(files)
}

/// Makes the plan honor the pipe's answers for these versions of its files.
pub(super) fn add_to_plan<'a>(
    plan: &mut CopyPlan,
    view: &dyn ReadView,
    pipe: &Pipe,
    files: impl IntoIterator<Item = &'a FileEntry>,
) -> Result<()> {
    if !pipes::has_accepted_files(view, pipe.id)? {
        return Ok(());
    }
    let mut accepted = BTreeMap::new();
    for file in files {
        if let Some(acceptance) = pipes::acceptance(view, pipe.id, file)? {
            accepted.insert(file.path.clone(), acceptance);
        }
    }
    PlanOptions::update(&mut plan.settings, |options| options.load_rules.accepted = accepted)
}
