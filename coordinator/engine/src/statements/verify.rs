//! VERIFY: reconciles the files at a location with a table's ledger and its rows. Changes nothing.
//!
//! The location is listed first. The ledger and the table are then read at one point of the log, so a concurrent commit is seen
//! in both or in neither.

use std::collections::BTreeMap;

use stevedore_bind::columns::statements::VERIFY;
use stevedore_bind::execution::Execution;
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::supervisor::blocking;
use stevedore_jobs::loads::inventory::{Inventory, InventoryFile};
use stevedore_jobs::loads::row_counts::{RowCounter, RowCounts};
use stevedore_parser::ast::{ListFiles, ObjectRef, RelationRef, RelationTarget};
use stevedore_state::catalog;
use stevedore_state::ledger::{FileLoad, LoadId, LoadOutcome, VersionStatus, latest_live};
use stevedore_tables::committer::seals::Seals;
use stevedore_types::{Error, Result};

use crate::core::Engine;

impl Engine {
    pub(crate) async fn verify(
        &self,
        handle: &StatementHandle,
        name: &ObjectRef,
        at: &ListFiles,
    ) -> Result<Execution> {
        let view = self.replica.read().await?;
        let table = self.tables.resolve_table(&*view, handle, name).await?.into_record();
        let (plan, _) = self.stores.plan(&*view, &handle.user, &at.location, None, at.pattern.clone())?;
        let source = self.stores.resolve(&*view, &plan)?;
        drop(view);
        let listing = Inventory::list(&self.replica, "VERIFY", &table, &source, None).await?;

        let view = self.replica.read().await?;
        // An external table has no record before its first load.
        let table = catalog::table_by_id(&*view, table.id)?.unwrap_or(table);
        let record = table.clone();
        let files = blocking(move || listing.with_loads(&*view, &record)).await??;

        let (context, group) = (self.context(), handle.group()?);
        let mut counter = RowCounter::new(&context, &group, &table);
        if table.is_external() {
            let relation = RelationRef { name: String::new(), target: RelationTarget::Table(name.clone()) };
            let planned = self.plan_relations_of(handle, &[relation]).await?.pop();
            counter.version = planned.ok_or_else(|| Error::internal("the table was not planned"))?.target;
        }
        let loads: Vec<&FileLoad> = files.values().flat_map(|file| &file.loads).collect();
        let counts = counter.with_unknown(&loads).await?;
        let seals = Seals::load(&context.committer, &table).await?;
        Ok(Execution::streamed(
            VERIFY,
            files.into_iter().map(move |(path, file)| row_of(&file, source.name_of(&path), &counts, &seals)),
        ))
    }
}

fn row_of(
    file: &InventoryFile,
    name: &str,
    counts: &BTreeMap<LoadId, RowCounts>,
    seals: &Seals,
) -> Vec<Value> {
    let live = || file.loads.iter().filter(|load| load.is_live());
    let counted = || file.loads.iter().filter_map(|load| counts.get(&load.by.id()));
    let loaded: u64 = live().map(|load| load.by.rows).sum();
    let (found, unknown): (u64, u64) =
        (counted().map(|counts| counts.rows).sum(), counted().map(|counts| counts.unknown).sum());
    let attempt = |outcome| {
        let version = file.listed.as_ref()?;
        file.loads.iter().rfind(|load| load.is_attempt_at(version, outcome))
    };
    let mut rejected: u64 = live().map(|load| load.by.errors).sum();
    let sealed: u64 = live().filter(|load| seals.covers(load)).map(|load| load.by.rows).sum();
    let by_rows = if !(found..=found + unknown + sealed).contains(&loaded) {
        "rows_differ"
    } else if file.is_incomplete {
        "incomplete"
    } else if sealed > 0 {
        "sealed"
    } else if unknown > 0 {
        "uncounted"
    } else {
        "ok"
    };
    // Updated rows may have been kept. Others return if another engine rolls the table back.
    let has_returned = |load: &FileLoad| {
        load.is_reverted && counts.get(&load.by.id()).is_some_and(|counts| counts.rows > counts.updated)
    };
    let reverted = if file.loads.iter().any(has_returned) { "rows_differ" } else { "reverted" };
    let status = match &file.listed {
        None => match latest_live(&file.loads) {
            None => reverted,
            Some(load) if load.by.purged => by_rows,
            Some(_) => "missing_in_stage",
        },
        Some(version) => match (VersionStatus::of(&file.loads, version), attempt(LoadOutcome::Failed)) {
            (VersionStatus::Loaded, _) => by_rows,
            (VersionStatus::Reverted, _) => reverted,
            (_, Some(failed)) => {
                rejected = failed.by.errors;
                "failed"
            }
            (VersionStatus::Changed, None) => "changed",
            (VersionStatus::New, None) if version.size == 0 || attempt(LoadOutcome::Empty).is_some() => {
                by_rows
            }
            (VersionStatus::New, None) => "not_loaded",
        },
    };
    vec![name.into(), status.into(), loaded.into(), rejected.into(), (unknown == 0).then_some(found).into()]
}
