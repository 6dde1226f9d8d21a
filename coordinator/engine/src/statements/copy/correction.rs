//! ALTER PIPE … REPLACE FILES: the pipe's COPY for files that it holds, which reverts other files in the same commit.
//!
//! As in a reload, the files are read with the privileges of the pipe's owner, and the rows removed with those of the user.

use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::ReplaceFiles;
use stevedore_pipes::intake;
use stevedore_state::accounts::Object;
use stevedore_state::jobs::{self, FileStatusKind, Job};
use stevedore_state::pipes::{Pipe, PipeChange};
use stevedore_types::file_identity::FileEntry;
use stevedore_types::ids::JobId;
use stevedore_types::load_rules::Correction;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, ErrorKind, Result};

use super::acceptance;
use super::bind::BoundCopy;
use super::for_pipe::{owners_handle, pipe_copy};
use crate::core::Engine;
use crate::statements::pipes::find_pipe;

const UNCHANGED: &str = "nothing was changed, so the table keeps the earlier rows";

pub(crate) async fn run(
    engine: &Engine,
    handle: &StatementHandle,
    replace: &ReplaceFiles,
) -> Result<Execution> {
    let pipe = find_pipe(&*handle.state(&engine.replica).await?, &replace.pipe, replace.if_exists)?;
    let Some(pipe) = pipe else { return Ok(Execution::nothing()) };
    if !engine.job_exists(handle).await? {
        Box::pin(create_job(engine, handle, &pipe, replace)).await?;
    }
    let job = engine.job_result(JobId(handle.id)).await?;
    let paths = loaded_paths(engine, &job)?;
    // The pipe finds them in the ledger, and no longer holds them.
    for paths in intake::chunks(paths) {
        engine.replica.propose(pipe.change(PipeChange::Retry(paths))).await?;
    }
    Ok(Execution::nothing())
}

async fn create_job(
    engine: &Engine,
    handle: &StatementHandle,
    pipe: &Pipe,
    replace: &ReplaceFiles,
) -> Result<()> {
    let owner = StatementHandle { id: handle.id, ..owners_handle(&engine.replica, pipe)? };
    let (statement, owner) = pipe_copy(engine, &owner).await?;
    engine.wait_for_column_rewrite(&owner, &statement.table).await?;
    let mut copy = engine.bind_copy_plan(&owner, &statement).await?;
    check_table(engine, handle, &copy).await?;
    let files = held_files(engine, pipe, &copy, &replace.corrections).await?;
    acceptance::add_to_plan(&mut copy.plan, &*engine.replica.local(), pipe, &files)?;
    PlanOptions::update(&mut copy.plan.settings, |options| {
        options.load_rules.correction = Some(Correction { files, replaced: replace.loaded.clone() });
        options.load_rules.skips_deliveries = false;
    })?;
    let (spec, options) = engine.replacing_job(handle, &owner, copy).await?;
    engine.create_job_with(JobId(handle.id), spec, Some(options)).await?;
    Ok(())
}

async fn check_table(engine: &Engine, handle: &StatementHandle, copy: &BoundCopy) -> Result<()> {
    if let Some(external) = &copy.table.external {
        return Err(Error::not_supported(format!(
            "REPLACE FILES for the external table '{}'",
            external.name
        )));
    }
    let rights = engine.access.rights(&handle.who).await?;
    if rights.may(Privilege::Delete, &Object::Table(copy.table.id))? {
        return Ok(());
    }
    let message = format!("{} needs DELETE on table '{}' to replace files", rights.shown(), copy.table_name);
    Err(Error::denied(message).hint("the table's owner or an administrator can grant it"))
}

/// The current versions of files that the pipe has found, but not loaded.
async fn held_files(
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
                .hint(format!("{UNCHANGED}; system.pipe_files lists the files of the pipe")));
        }
        for record in records {
            match source.store.head(&record.path).await {
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    // The pipe then forgets the file, and its question.
                    let message = format!("file '{}' no longer exists", source.name_of(&record.path));
                    engine.replica.propose(pipe.change(PipeChange::Retry(vec![record.path]))).await?;
                    return Err(Error::not_found(message).hint(UNCHANGED));
                }
                file => files.push(file?),
            }
        }
    }
    Ok(files)
}

/// # Errors
/// The job has loaded no file, and so has replaced none.
fn loaded_paths(engine: &Engine, job: &Job) -> Result<Vec<String>> {
    let mut paths = Vec::new();
    let mut error =
        Error::conflict("another statement has loaded or reverted the corrections, or is loading them");
    for file in jobs::file_statuses(&*engine.replica.local(), job, None, job.files as usize)? {
        match file.status {
            FileStatusKind::Loaded | FileStatusKind::PartiallyLoaded => paths.push(file.path),
            _ if file.first_error.is_empty() => error = Error::bad_data("it has no rows").in_file(&file.name),
            _ => error = Error::bad_data(file.first_error).in_file(&file.name),
        }
    }
    if paths.is_empty() { Err(error.hint(UNCHANGED)) } else { Ok(paths) }
}
