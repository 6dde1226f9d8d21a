//! Binds the COPY of a pipe. This happens for each batch, so changes to its table, stage and privileges take effect.

use std::ops::Deref;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use stevedore_bind::formats::{copy_options_of, declared_format};
use stevedore_bind::legacy;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_bind::session::settings::WAREHOUSE;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::audit::Entry;
use stevedore_definitions::fixes::Loader;
use stevedore_jobs::planner::plan::EvolutionPlan;
use stevedore_jobs::planner::screening::{fingerprint, selection_digest};
use stevedore_parser::ast::{CopyInto, FileMonitoring, LocationRef, Statement};
use stevedore_pipes::bound::{Binder, BoundPipe, Hold};
use stevedore_pipes::settling::Settling;
use stevedore_pipes::{intake, listing};
use stevedore_state::accounts::sponsors::require_for_stage;
use stevedore_state::accounts::{self, Identity, Object, Rights};
use stevedore_state::catalog::{self, Stage, Table};
use stevedore_state::jobs::{JobSpec, LoadOptions};
use stevedore_state::pipes::{self, BatchFile, Pipe, PipeDefinition, Scope, StallCause};
use stevedore_tables::committer::options::evolution_rewrite_limit;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::clock::UnixMillis;
use stevedore_types::drift::LoadFix;
use stevedore_types::file_format::FileFormat;
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::ids::JobId;
use stevedore_types::privilege::Privilege;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::time::Instant;
use uuid::Uuid;

use super::policy::Policy;
use super::{acceptance, timezone};
use crate::core::Engine;

/// How long CREATE PIPE waits for the listing of the files that START_WITH = NEW excludes.
const BASELINE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

fn handle_for(definition: &PipeDefinition, user: String, who: Identity) -> StatementHandle {
    let mut settings = definition.settings.clone();
    settings.insert(WAREHOUSE.to_owned(), definition.warehouse.to_string());
    let handle = StatementHandle::new(
        definition.statement.clone(),
        "pipe".to_owned(),
        user,
        definition.database.clone(),
    );
    StatementHandle { id: Uuid::now_v7(), settings, who, ..handle }
}

/// Binds pipes with the engine's rules for COPY.
pub struct PipeBinder<E> {
    engine: E,
}

impl<E> PipeBinder<E> {
    pub fn new(engine: E) -> Self {
        Self { engine }
    }
}

#[async_trait]
impl<E: Deref<Target = Engine> + Send + Sync> Binder for PipeBinder<E> {
    async fn bind(&self, pipe: &Pipe) -> Result<BoundPipe> {
        bind_pipe(&self.engine, pipe).await
    }

    async fn bind_job(
        &self,
        pipe: &Pipe,
        job: JobId,
        files: &[BatchFile],
        is_retry: bool,
    ) -> Result<(JobSpec, LoadOptions)> {
        let engine = &*self.engine;
        let (copy, handle) =
            pipe_copy(engine, &StatementHandle { id: job.0, ..owners_handle(&engine.replica, pipe)? })
                .await?;
        engine.wait_for_column_rewrite(&handle, &copy.table).await?;
        let mut bound = engine.bind_copy_plan(&handle, &copy).await?;
        // The same sample would miss the same field again.
        if is_retry && bound.plan.format.kind.is_json() && bound.options.schema_evolution.is_none() {
            bound.plan.evolution = bound.plan.evolution.map(|_| EvolutionPlan::ALL_RECORDS);
        }
        let entries = files.iter().map(|file| &file.entry);
        acceptance::add_to_plan(&mut bound.plan, &*engine.replica.local(), pipe, entries)?;
        timezone::remember(engine, &handle, &copy, &bound).await;
        let (spec, mut options) = engine.copy_job(&handle, bound).await?;
        let table =
            spec.table.map(|id| catalog::table_by_id(&*engine.replica.local(), id)).transpose()?.flatten();
        if table.is_some_and(|table| (table.uuid, table.ledger_generation) != pipe.scope.ledger)
            || spec.store.as_ref() != Some(&pipe.scope.store)
            || options.naming.folder != pipe.scope.folder
        {
            return Err(Error::conflict("the pipe's table or stage was changed concurrently").retryable(true));
        }
        // A changed file fails by itself, not with its batch.
        if options.on_change == Some(OnChange::Error) {
            options.on_change = Some(OnChange::Skip);
        }
        Ok((JobSpec { max_files: None, ..spec }, options))
    }

    async fn find_fix(&self, pipe: &Pipe, file: &FileEntry, hold: &Hold) -> Result<LoadFix> {
        fix_for_pipe(&self.engine, pipe, file, hold).await
    }

    async fn is_superseded(&self, pipe: &Pipe, name: &str) -> Result<bool> {
        is_superseded_in_pipe(&self.engine, pipe, name).await
    }

    fn bind_stage(&self, stage: &Stage) -> Result<ResolvedSource> {
        let Engine { replica, stores, .. } = &*self.engine;
        let view = replica.local();
        let owner = Identity::of_owner(accounts::owner(&*view, &Object::Stage(stage.id))?);
        let rights = Rights::of(view.clone(), &owner)?;
        require_for_stage(&rights, stage, Privilege::Read, stores.allows_ambient_credentials())?;
        let location = LocationRef::Stage { name: stage.name.clone(), path: String::new() };
        stores.resolve(&*view, &stores.plan(&*view, &stage.creator, &location, None, None)?.0)
    }

    fn monitoring_of(&self, stage: &Stage) -> Result<FileMonitoring> {
        Ok(copy_options_of(&stage.copy_options)?.monitoring)
    }

    async fn stall_cause(&self, pipe: &Pipe) -> StallCause {
        let engine = &*self.engine;
        let Ok(handle) = owners_handle(&engine.replica, pipe) else { return StallCause::Statement };
        let Ok((Statement::CopyIntoTable(copy), _)) = engine.parse(&handle) else {
            return StallCause::Statement;
        };
        let is_missing = |error: Error| error.kind() == ErrorKind::NotFound;
        if stage_of_copy(&engine.replica, &copy).is_err_and(is_missing) {
            StallCause::MissingStage
        } else if engine
            .tables
            .resolve_table(&*engine.replica.local(), &handle, &copy.table)
            .await
            .is_err_and(is_missing)
        {
            StallCause::MissingTable
        } else {
            StallCause::Statement
        }
    }
}

/// Boxed, so that it is compiled in this crate and not in that of the binder's type.
fn fix_for_pipe<'a>(
    engine: &'a Engine,
    pipe: &'a Pipe,
    file: &'a FileEntry,
    hold: &'a Hold,
) -> BoxFuture<'a, Result<LoadFix>> {
    Box::pin(async move {
        let (copy, handle) = pipe_copy(engine, &owners_handle(&engine.replica, pipe)?).await?;
        let mut bound = engine.bind_copy_plan(&handle, &copy).await?;
        acceptance::add_to_plan(&mut bound.plan, &*engine.replica.local(), pipe, [file])?;
        let accepted = pipes::all_accepted(&*engine.replica.local(), pipe.id)?;
        engine.fix_for_file(&handle, &copy, bound, file, hold, Loader::Pipe(&accepted)).await
    })
}

fn is_superseded_in_pipe<'a>(
    engine: &'a Engine,
    pipe: &'a Pipe,
    name: &'a str,
) -> BoxFuture<'a, Result<bool>> {
    Box::pin(async move {
        let (copy, handle) = pipe_copy(engine, &owners_handle(&engine.replica, pipe)?).await?;
        let bound = engine.bind_copy_plan(&handle, &copy).await?;
        engine.is_superseded(&handle, &copy, &bound, name).await
    })
}

/// Checks that the user who creates a pipe can run its statement, and returns the files that it selects.
pub(crate) async fn pipe_scope(
    engine: &Engine,
    creator: &StatementHandle,
    definition: &PipeDefinition,
) -> Result<Scope> {
    let handle = handle_for(definition, creator.user.clone(), creator.who.clone());
    let (copy, handle) = pipe_copy(engine, &handle).await?;
    let bound = bind_pipe_copy(engine, &handle, &copy).await?;
    let root = bound.source.store.root();
    if root.kind().is_http() {
        return Err(Error::not_supported("a pipe on an HTTP location, which cannot be listed")
            .hint("run the COPY on a schedule with CREATE TASK"));
    }
    let is_local = bound.source.is_internal() || root.kind() == StoreKind::Fs;
    if (is_local || root.kind() == StoreKind::Sftp) && definition.integration.is_some() {
        return Err(Error::invalid(
            "INTEGRATION requires a location in a bucket, because events name a bucket and a key",
        )
        .hint("omit INTEGRATION, and the pipe polls the location"));
    }
    Ok(bound.scope)
}

/// Completes CREATE PIPE. Files that failed with a replaced statement are retried.
pub(crate) async fn start_pipe(replica: &Replica, name: &str) -> Result<()> {
    let Some(pipe) = pipes::pipe(&*replica.read().await?, name)? else { return Ok(()) };
    intake::retry(replica, &pipe, None).await?;
    let deadline = Instant::now() + BASELINE_TIMEOUT;
    loop {
        let progress = pipes::progress(&*replica.local(), pipe.id)?;
        if !progress.needs_baseline(&pipe) || progress.listing_error().is_some() || Instant::now() > deadline
        {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the number of files queued.
pub(crate) async fn refresh_pipe(
    engine: &Engine,
    pipe: &Pipe,
    prefix: &str,
    modified_after: Option<UnixMillis>,
) -> Result<u64> {
    listing::refresh(&engine.replica, pipe, bind_pipe(engine, pipe).await?, prefix, modified_after).await
}

pub(crate) async fn bind_pipe(engine: &Engine, pipe: &Pipe) -> Result<BoundPipe> {
    let (copy, handle) = pipe_copy(engine, &owners_handle(&engine.replica, pipe)?).await?;
    bind_pipe_copy(engine, &handle, &copy).await
}

pub(super) fn owners_handle(replica: &Replica, pipe: &Pipe) -> Result<StatementHandle> {
    let view = &*replica.local();
    let owner = accounts::owner(view, &Object::Pipe(pipe.id))?;
    // The pipe must not read the user stage (`@~`) of a later user with its creator's name.
    let is_replaced =
        accounts::user(view, &pipe.user)?.is_some_and(|user| user.took_name_after(pipe.created_on_ms));
    let user = if is_replaced { format!("{} (dropped)", pipe.user) } else { pipe.user.clone() };
    let handle = handle_for(&legacy::pipe_definition(view, pipe)?, user, Identity::of_owner(owner));
    Ok(StatementHandle { defined_on_ms: Some(pipe.defined_on_ms()), ..handle })
}

pub(super) fn stage_of_copy(replica: &Replica, copy: &CopyInto) -> Result<Option<Stage>> {
    let LocationRef::Stage { name, .. } = copy.location() else { return Ok(None) };
    catalog::require_stage(&*replica.local(), name).map(Some)
}

/// The format in which a COPY reads files. Unlike binding, this works while its columns do not fit the table.
pub(crate) fn format_of_copy(
    replica: &Replica,
    table: &Table,
    copy: &CopyInto,
    defined_on_ms: UnixMillis,
) -> Result<FileFormat> {
    let stage = stage_of_copy(replica, copy)?;
    let view = &*replica.local();
    Policy::of_table(view, table, Some(defined_on_ms))?.format(declared_format(
        view,
        copy.file_format.as_ref(),
        stage.as_ref(),
    )?)
}

/// Parses and authorizes the statement.
pub(super) async fn pipe_copy(
    engine: &Engine,
    handle: &StatementHandle,
) -> Result<(Box<CopyInto>, StatementHandle)> {
    let (Statement::CopyIntoTable(mut copy), handle) = engine.parsed(handle, &mut Entry::default()).await?
    else {
        return Err(Error::invalid("the statement of a pipe must be COPY INTO a table"));
    };
    copy.options.is_of_pipe = true;
    Ok((copy, handle))
}

pub(crate) async fn bind_pipe_copy(
    engine: &Engine,
    handle: &StatementHandle,
    copy: &CopyInto,
) -> Result<BoundPipe> {
    let bound = engine.bind_copy_plan(handle, copy).await?;
    engine.existing_rejects(handle, &bound.options).await?;
    let source = engine.stores.resolve(&*engine.replica.local(), &bound.plan.source)?;
    let scope = Scope {
        ledger: (bound.table.uuid, bound.table.ledger_generation),
        store: source.identity.clone(),
        folder: source.naming().folder,
        prefix: source.prefix.clone(),
        pattern: copy.pattern.clone(),
        marker_file: bound.options.marker_file.clone(),
    };
    let rules = bound.plan.rules()?;
    let of_rows = fingerprint(&bound.plan, &*engine.tables.metadata_of(&bound.table).await?)?;
    let rewrite_limit = evolution_rewrite_limit(&bound.table.options);
    Ok(BoundPipe {
        rules_digest: format!("{of_rows} {rewrite_limit} {}", bound.options),
        digest: selection_digest(&bound.plan, &source)?,
        transform: bound.plan.transform.map(|transform| transform.sql),
        rules,
        purges: bound.options.purge(),
        settling: Settling::new(&scope, bound.options.settle_time_ms),
        scope,
        source,
        is_external: bound.table.external.is_some(),
        table: bound.table.into_record(),
        on_change: bound.options.on_change,
    })
}
