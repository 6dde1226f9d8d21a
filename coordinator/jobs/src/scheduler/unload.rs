//! Finishes an unload: publishes its files, and deletes leftovers.
//!
//! Accepted slices write their files under hidden names. This module renames them to the names that users see, then proposes
//! the command that ends the job. Renaming can be repeated from the start: a file whose hidden name is gone has already been
//! renamed. Once a job has ended, whatever its outcome, files that remain under hidden names are deleted. If only some files
//! could be renamed, those are deleted too, unless they may have replaced others.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt};
use stevedore_state::command::{Command, JobCommit};
use stevedore_state::jobs::{self, Job, JobKind, JobPhase};
use stevedore_state::result::CommitOutcome;
use stevedore_state::view::ReadView;
use stevedore_storage::{ListOptions, UNFINISHED};
use stevedore_tables::context::Context;
use stevedore_tables::stores::{ResolvedSource, Stores};
use stevedore_types::location::directory_of;
use stevedore_types::unloaded_file::{NAME_PREFIX, UnloadedFile, has_generated_name};
use stevedore_types::{Error, ErrorKind, Result};

use crate::planner::plan::{JobPlan, UnloadPlan};

/// Files renamed or deleted concurrently.
const CONCURRENCY: usize = 16;

fn folder_of(stores: &Stores, view: &dyn ReadView, plan: &UnloadPlan) -> Result<(ResolvedSource, String)> {
    let source = stores.resolve(view, &plan.target)?;
    let folder = plan.folder(&source.prefix).to_owned();
    Ok((source, folder))
}

/// The files of a job whose slices are accepted.
pub fn unloaded_files(view: &dyn ReadView, job: &Job) -> Result<Vec<UnloadedFile>> {
    jobs::data_files(view, job)?.written.iter().map(|file| UnloadedFile::parse(file)).collect()
}

/// Waits for the earlier unloads into the same directories, if one of the two deletes files, or until `job` has ended.
pub(super) async fn wait_for_earlier(context: &Context, job: &Job, plan: &UnloadPlan) -> Result<()> {
    let replica = &context.replica;
    let (target, folder) = folder_of(&context.stores, &*replica.local(), plan)?;
    let live = jobs::live_jobs(&*replica.local())?;
    for id in live {
        let other = jobs::job(&*replica.local(), id)?;
        if !other.is_some_and(|other| other.kind == JobKind::Unload && other.number < job.number) {
            continue;
        }
        let JobPlan::Unload(other) = JobPlan::of(context, &context.spec(id)?).await? else { continue };
        // An unload whose location is gone publishes nothing.
        let Ok((other_target, other_folder)) = folder_of(&context.stores, &*replica.local(), &other) else {
            continue;
        };
        let overlaps = target.identity == other_target.identity
            && (folder.starts_with(&other_folder) || other_folder.starts_with(&folder));
        if overlaps && (plan.overwrite || other.overwrite) {
            tokio::select! {
                ended = replica.wait_for_job(id) => ended?,
                ended = replica.wait_for_job(job.id) => ended?,
            };
        }
    }
    Ok(())
}

/// Publishes the files, then ends the job.
///
/// # Errors
/// Storage; rejected commands.
pub(super) async fn commit(context: &Context, job: &Job, plan: &UnloadPlan) -> Result<()> {
    let ((source, folder), files) = {
        let view = context.replica.read().await?;
        (folder_of(&context.stores, &*view, plan)?, unloaded_files(&*view, job)?)
    };
    let (store, folder) = (&source.store, &folder);
    let written = files.iter().map(|file| format!("{folder}{}", file.name)).collect();
    futures::stream::iter(files)
        .map(|file| async move {
            let (hidden, name) = (format!("{folder}{}", file.hidden), format!("{folder}{}", file.name));
            match store.rename(&hidden, &name).await {
                Err(error) if error.kind() == ErrorKind::NotFound => match store.head(&name).await {
                    Ok(there) if there.version.size == file.bytes => Ok(()),
                    _ => Err(error.context(format!(
                        "file '{}' was deleted before it could be given its final name",
                        file.name
                    ))),
                },
                other => other,
            }
        })
        .buffer_unordered(CONCURRENCY)
        .try_collect::<()>()
        .await?;
    if plan.overwrite {
        let deleted = delete_earlier_files(&source, plan, &written).await;
        deleted.map_err(|error| error.context("OVERWRITE cannot delete the files of an earlier unload"))?;
    }
    let commit = JobCommit { job: job.id, tables: Vec::new(), new_table: None };
    context.replica.propose_for::<CommitOutcome>(Command::CommitJob(commit)).await?;
    tracing::info!(job = %job.id, rows = job.rows, "unloaded");
    Ok(())
}

/// Leaves the `written` files as the only ones of an unload in their directories. Other partitions stay.
async fn delete_earlier_files(
    target: &ResolvedSource,
    plan: &UnloadPlan,
    written: &BTreeSet<String>,
) -> Result<()> {
    let store = &target.store;
    if plan.raw_path {
        return if written.is_empty() { store.delete(&target.prefix).await } else { Ok(()) };
    }
    let mut directories: BTreeSet<&str> = written.iter().map(|path| directory_of(path)).collect();
    if !plan.partitioned {
        directories.insert(&target.prefix);
    }
    let list = |directory: &&str| store.list(&format!("{directory}{NAME_PREFIX}"), ListOptions::default());
    let listings = Vec::from_iter(directories.iter().map(list));
    let is_earlier = |path: &String| {
        has_generated_name(path) && directories.contains(directory_of(path)) && !written.contains(path)
    };
    futures::stream::iter(listings)
        .flatten_unordered(CONCURRENCY)
        .boxed()
        .try_filter(|file| std::future::ready(is_earlier(&file.path)))
        .try_for_each_concurrent(CONCURRENCY, |file| async move { store.delete(&file.path).await })
        .await
}

/// Deletes the files that an ended job left under hidden names, and the already renamed files of an aborted job. Returns
/// the number deleted.
pub(super) async fn sweep(stores: &Stores, view: &dyn ReadView, job: &Job, plan: &UnloadPlan) -> Result<u64> {
    let (source, folder) = match folder_of(stores, view, plan) {
        Ok(found) => found,
        // The connection was dropped, so the files can no longer be reached.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
        Err(error) => return Err(error),
    };
    let store = &source.store;
    // Names that contain the job's id cannot belong to anything else.
    let published =
        if job.phase == JobPhase::Aborted && plan.include_query_id && !plan.raw_path && !plan.overwrite {
            unloaded_files(view, job)?
        } else {
            Vec::new()
        };
    let published = published.into_iter().map(|file| Ok(format!("{folder}{}", file.name)));
    store
        .list(&format!("{folder}{UNFINISHED}unload-{}-", job.id), ListOptions::default())
        .map_ok(|file| file.path)
        .chain(futures::stream::iter(published))
        .map(|path| async move {
            store.delete(&path?).await?;
            Ok::<u64, Error>(1)
        })
        .buffer_unordered(CONCURRENCY)
        .try_fold(0, |sum, one| std::future::ready(Ok(sum + one)))
        .await
}
