//! ALTER TABLE … SWAP WITH and ADOPT.

use stevedore_bind::execution::Execution;
use stevedore_bind::external::ResolvedTable;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_definitions::rebuild_notes::{self, Described};
use stevedore_jobs::planner::query_inputs::file_set;
use stevedore_parser::ast::{LocationRef, ObjectRef, TableAdopted, TableAdoption};
use stevedore_pipes::table_adoption;
use stevedore_state::catalog::Table;
use stevedore_state::command::Command;
use stevedore_state::jobs::{self, JobKind, JobSpec};
use stevedore_state::keyed;
use stevedore_state::ledger::Adoption;
use stevedore_state::rebuilds::{Baseline, Decision, RebuildCommand, SwapSide, history_to_carry, origins};
use stevedore_tables::stores::SourcePlan;
use stevedore_types::diagnostic::Note;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use super::adopt;
use super::checks::advice;
use crate::core::Engine;
use crate::jobs::query_job;
use crate::listing::tasks::time_of_text;

fn require_own_table(table: ResolvedTable, statement: &str) -> Result<Table> {
    if table.external.is_some() {
        return Err(Error::not_supported(format!("{statement} for a table of an external catalog")));
    }
    Ok(table.into_record())
}

pub(crate) async fn swap(
    engine: &Engine,
    handle: &StatementHandle,
    table: &ObjectRef,
    if_exists: bool,
    other: &ObjectRef,
) -> Result<Execution> {
    const STATEMENT: &str = "ALTER TABLE … SWAP WITH";
    let Some(first) = engine.table_to_alter(handle, table, if_exists).await? else {
        return Ok(Execution::nothing());
    };
    let first = require_own_table(first, STATEMENT)?;
    let second = engine.tables.resolve_table(&*engine.replica.read().await?, handle, other).await?;
    let second = require_own_table(second, STATEMENT)?;
    let side = |table: &Table, other: &Table| -> Result<SwapSide> {
        let adopted = history_to_carry(&*engine.replica.local(), table, other)?;
        Ok(SwapSide { table: table.id, database: table.database, name: table.name.clone(), adopted })
    };
    let sides = [side(&first, &second)?, side(&second, &first)?];
    let directions = [(&first, &second, sides[0].adopted), (&second, &first, sides[1].adopted)];
    let mut rebuilt = Vec::new();
    for (new, old, carried) in directions {
        let baseline = origins(&*engine.replica.local(), new)?.baseline_in(old);
        if baseline.is_some() {
            rebuilt.push((new, old, baseline));
        }
        if let Some(copied) = carried {
            let adoptions = table_adoption::of_copy(&*engine.replica.local(), old, &copied)?;
            adopt_histories(engine, handle, new, adoptions).await?;
        }
    }
    engine.proposer.propose_once(handle, Command::Rebuild(RebuildCommand::Swap(sides))).await?;
    // If neither is known to be the copy, both names may be in use.
    if rebuilt.is_empty() {
        rebuilt.extend(directions.map(|(new, old, _)| (new, old, None)));
    }
    let mut notes = Vec::new();
    for (new, old, baseline) in rebuilt {
        // The swap has succeeded, even if its notes cannot be read.
        notes.extend(advice("swapped tables", swap_notes(engine, handle, old, new, baseline).await));
    }
    if !notes.is_empty() {
        engine.workers.put_notes(handle.id, &handle.user, notes);
    }
    Ok(Execution::nothing())
}

async fn swap_notes(
    engine: &Engine,
    handle: &StatementHandle,
    old: &Table,
    new: &Table,
    baseline: Option<Baseline>,
) -> Result<Vec<Note>> {
    // Loads may have committed while the statement ran.
    let old_location = keyed::record(&*engine.replica.read().await?, old.id)?.metadata_location;
    let old_metadata = engine.committer.head(&old_location).await?;
    let new_metadata = engine.committer.head(&new.metadata_location).await?;
    let rights = engine.access.rights(&handle.who).await?;
    let old = Described { table: old, metadata: &old_metadata, keyed_options: None };
    let new = Described { table: new, metadata: &new_metadata, keyed_options: None };
    rebuild_notes::of_swap(&rights, old, new, baseline)
}

pub(crate) async fn adopt_into_table(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &TableAdoption,
) -> Result<Execution> {
    const STATEMENT: &str = "ALTER TABLE … ADOPT";
    let before_ms = statement.before.as_ref().map(|text| time_of_text(handle, "BEFORE", text)).transpose()?;
    let Some(table) = engine.table_to_alter(handle, &statement.table, statement.if_exists).await? else {
        return adopt::result(0);
    };
    let table = require_own_table(table, STATEMENT)?;
    keyed::check_writable(&*engine.replica.local(), table.id)?;
    let (files, decision) = match &statement.adopted {
        TableAdopted::Nothing => (0, Decision::All),
        TableAdopted::History => {
            let adoptions = table_adoption::of_history(
                &*engine.replica.local(),
                engine.replica.clock(),
                &table,
                before_ms,
            )?;
            (adopt_histories(engine, handle, &table, adoptions).await?, Decision::OtherHistories)
        }
        TableAdopted::Files(at) => {
            let (source, _) = engine.stores.plan(
                &*engine.replica.local(),
                &handle.user,
                &at.location,
                None,
                at.pattern.clone(),
            )?;
            let selected = file_set(&source, &engine.stores.resolve(&*engine.replica.local(), &source)?);
            let adoption = table_adoption::of_files(before_ms);
            (run_adoption(engine, handle, &table, source, adoption).await?, Decision::Files(selected))
        }
    };
    let decide = RebuildCommand::Decide { table: table.id, generation: table.ledger_generation, decision };
    engine.proposer.propose_once(handle, Command::Rebuild(decide)).await?;
    adopt::result(files)
}

async fn adopt_histories(
    engine: &Engine,
    handle: &StatementHandle,
    table: &Table,
    adoptions: Vec<Adoption>,
) -> Result<u32> {
    let mut files = 0;
    for adoption in adoptions {
        // Every COPY has a location, but this one lists none. The user's own stage needs no credentials.
        let unused = LocationRef::UserStage { path: String::new() };
        let (source, _) = engine.stores.plan(&*engine.replica.local(), &handle.user, &unused, None, None)?;
        files += run_adoption(engine, handle, table, source, adoption).await?;
    }
    Ok(files)
}

/// Returns the number of marked files.
async fn run_adoption(
    engine: &Engine,
    handle: &StatementHandle,
    table: &Table,
    source: SourcePlan,
    adoption: Adoption,
) -> Result<u32> {
    let resolved = engine.stores.resolve(&*engine.replica.local(), &source)?;
    let (job, store) = match adoption.from.first() {
        Some(history) => {
            (table_adoption::job_id(handle.id, history, adoption.through_commit), history.store.clone())
        }
        None => (JobId(handle.id), resolved.identity.clone()),
    };
    let is_new = jobs::job(&*engine.replica.read().await?, job)?.is_none();
    if is_new {
        let plan = engine.store_plan(job, table_adoption::plan(source, handle.settings.clone())).await?;
        let table_name = keyed::full_name(&*engine.replica.local(), table.id)?;
        let spec = JobSpec {
            table: Some(table.id),
            table_name,
            epoch: table.epoch,
            schema_id: table.schema_id,
            spec_id: table.spec_id,
            store: Some(store),
            ..query_job(JobKind::Copy, handle, plan)?
        };
        table_adoption::create_job(&engine.replica, job, spec, resolved.naming(), adoption).await?;
    }
    Ok(engine.job_result(job).await?.files)
}
