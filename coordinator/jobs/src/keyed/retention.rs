//! CHANGE_RETENTION: seals the old loads of change tables, and deletes the sealed rows that other sealed rows supersede.
//!
//! Never deletes a row because of a load that can still be removed. A job that begins to remove loads after a seal's commit sees
//! the seal, and the deletion waits for those that began earlier.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use iceberg::spec::TableMetadata;
use stevedore_cluster::background::{self, NEVER, Pacer};
use stevedore_cluster::proposal::JobCreated;
use stevedore_cluster::supervisor::panic_as_error;
use stevedore_cluster::watched;
use stevedore_iceberg::row_lineage::JOB_ID;
use stevedore_state::accounts::{Identity, Object, Rights};
use stevedore_state::catalog::Table;
use stevedore_state::command::Command;
use stevedore_state::jobs;
use stevedore_state::keyed::{self, KeyedTable};
use stevedore_state::view::ReadView;
use stevedore_tables::catalog::{Effects, TableChanges};
use stevedore_tables::commit::{Attempt, CommitRunner, Locking, Operation};
use stevedore_tables::committer::seals::{Seals, Watermark};
use stevedore_tables::context::Context;
use stevedore_tables::locks;
use stevedore_types::backoff::Backoff;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};

use super::refresher::rules_of;
use super::resync::Resync;
use crate::refresh::drop_beaten_job;

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(3_600));

/// The longest CHANGE_RETENTION among the keyed tables of a change table.
pub struct Policy {
    keyed: KeyedTable,
    retention_ms: u64,
}

impl Policy {
    /// # Errors
    /// Why the retention cannot be applied.
    pub fn of(view: &Arc<dyn ReadView>, change_table: TableId) -> Result<Option<Self>> {
        let policies = keyed::keyed_tables_of(&**view, change_table)?.into_iter().filter_map(|keyed| {
            keyed.options.change_retention_ms.map(|retention_ms| Self { keyed, retention_ms })
        });
        let Some(policy) = policies.max_by_key(|policy| policy.retention_ms) else { return Ok(None) };
        // UNDROP can bring back a table with another key.
        keyed::retention_conflict(&**view, change_table)?.map_or(Ok(()), Err)?;
        let owner = Rights::of(view.clone(), &Identity::of_owner(policy.keyed.owner(&**view)?))?;
        if !owner.may(Privilege::Delete, &Object::Table(change_table))? {
            return Err(Error::denied("the keyed table's owner needs DELETE on the change table"));
        }
        Ok(Some(policy))
    }
}

/// Runs on the leader until the future is dropped.
pub(super) async fn run(context: &Context) {
    let prune = |table: TableId| Pruner { context: context.clone(), table, idle: None, failures: 0 }.run();
    background::for_each(&context.replica, watched::tables(), |table| Some(table.id), prune).await;
}

/// Applies the retention of one change table.
struct Pruner {
    context: Context,
    table: TableId,
    /// With this metadata location and retention, nothing is due before this time.
    idle: Option<((String, u64), UnixMillis)>,
    failures: u32,
}

impl Pruner {
    async fn run(mut self) {
        let mut pacer = Pacer::new(&self.context.replica, format!("pruning change table {}", self.table));
        loop {
            pacer.run(self.step()).await;
        }
    }

    async fn step(&mut self) -> Result<UnixMillis> {
        // `system.keyed_tables` reports the error.
        let Ok(Some(policy)) = Policy::of(&self.context.replica.local(), self.table) else {
            return Ok(NEVER);
        };
        let result = Box::pin(panic_as_error(self.apply(policy))).await;
        self.failures = if result.is_ok() { 0 } else { self.failures + 1 };
        let due_ms = result.unwrap_or_else(|error| {
            tracing::warn!(table = %self.table, %error, "could not apply CHANGE_RETENTION yet");
            0
        });
        self.context.replica.timer().sleep(BACKOFF.exponential(self.failures)).await;
        Ok(due_ms)
    }

    /// Returns when more is due.
    async fn apply(&mut self, policy: Policy) -> Result<UnixMillis> {
        let Context { replica, committer, .. } = &self.context;
        // A seal could rule out the definition of a table that is being built.
        if !keyed::builds_of(&*replica.local(), self.table)?.is_empty() {
            return Ok(NEVER);
        }
        let version = (keyed::record(&*replica.local(), self.table)?.metadata_location, policy.retention_ms);
        if let Some((known, until_ms)) = &self.idle
            && *known == version
            && replica.now_ms() < *until_ms
        {
            return Ok(*until_ms);
        }
        let metadata = committer.load(&version.0).await?;
        let seals = Seals::of(&metadata)?;
        let next_ms = seals.next_advance_ms(metadata.last_sequence_number(), policy.retention_ms);
        if next_ms.is_some_and(|due_ms| due_ms <= replica.now_ms()) {
            self.advance().await?;
        } else if seals.current.is_none_or(|seal| seal.is_pruned) {
            let until_ms = next_ms.unwrap_or(NEVER);
            self.idle = Some((version, until_ms));
            return Ok(until_ms);
        }
        self.prune().await?;
        Ok(0)
    }

    async fn advance(&self) -> Result<()> {
        let replica = &self.context.replica;
        self.update(&|seals, table, metadata| {
            let Some(policy) = Policy::of(&replica.local(), table.id)? else { return Ok(()) };
            // An earlier leader's clock may have been ahead.
            let time_ms = replica.now_ms().max(table.updated_on_ms);
            let now = Watermark { time_ms, sequence_number: metadata.last_sequence_number() };
            seals.advance(now, policy.retention_ms, &policy.keyed.definition)
        })
        .await
    }

    /// Deletes the superseded rows, and records the outcome.
    async fn prune(&self) -> Result<()> {
        let job = JobId::generate();
        let Some(outcome) = self.delete_superseded(job).await.transpose() else { return Ok(()) };
        self.update(&|seals, _, metadata| {
            if let Some(seal) = &mut seals.current {
                seal.is_pruned |= outcome.as_ref().is_ok_and(|through| *through == seal.through);
                seals.error =
                    outcome.as_ref().err().filter(|error| !error.is_lost_race()).map(Error::to_string);
            }
            let id = job.to_string();
            let own = metadata
                .snapshots()
                .find(|snapshot| snapshot.summary().additional_properties.get(JOB_ID) == Some(&id));
            if let Some(snapshot) = own {
                seals.skip_commit(snapshot.sequence_number());
            }
            Ok(())
        })
        .await?;
        outcome.map(drop)
    }

    /// Returns the seal that was applied, or `None` if nothing can be done now.
    async fn delete_superseded(&self, job: JobId) -> Result<Option<Watermark>> {
        let context = &self.context;
        let _lock = locks::after_row_changes(context, self.table).await?;
        // Locks can be lost. It is this one view that shows the seal, the rows, and that no job is removing loads.
        let view = context.replica.read().await?;
        let (Ok(Some(Policy { keyed, .. })), None) =
            (Policy::of(&view, self.table), jobs::row_change(&*view, self.table)?)
        else {
            return Ok(None);
        };
        let (table, name) = (keyed::record(&*view, self.table)?, keyed::full_name(&*view, self.table)?);
        drop(view);
        let seals = Seals::load(&context.committer, &table).await?;
        seals.check_definition(&keyed.definition)?;
        let Some(seal) = seals.current.filter(|seal| !seal.is_pruned) else { return Ok(None) };
        let mut sealed = format!("\"__target_updated\" <= {}", seal.through.sequence_number);
        if let Some(resync) =
            Resync::open(context, &keyed.definition, &table, &keyed.options.warehouse).await?
        {
            sealed = resync.without_floor_rows(sealed).await?;
        }
        let rules = rules_of(&keyed.definition, &*context.committer.head(&table.metadata_location).await?);
        let spec =
            drop_beaten_job(context, job, rules, &table, &name, keyed.options.warehouse, sealed).await?;
        let JobCreated { job, .. } = context.replica.propose_for(Command::CreateJob { job, spec }).await?;
        let job = context.replica.wait_for_job(job).await?;
        jobs::job_error(&job).map_or(Ok(job.phase.is_committed().then_some(seal.through)), Err)
    }

    async fn update(&self, change: Change<'_>) -> Result<()> {
        let mut commit = SealCommit { context: &self.context, table: self.table, change };
        let finished = CommitRunner::new(&self.context, Locking::Table(self.table)).run(&mut commit).await?;
        finished.or_conflict(&self.table.to_string()).map(drop)
    }
}

type Change<'a> = &'a (dyn Fn(&mut Seals, &Table, &TableMetadata) -> Result<()> + Sync);

struct SealCommit<'a> {
    context: &'a Context,
    table: TableId,
    change: Change<'a>,
}

#[async_trait]
impl Operation for SealCommit<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        let table = keyed::record(&*self.context.replica.read().await?, self.table)?;
        let base = attempt.catalog.load(&table).await?;
        let old = Seals::of(&base.metadata)?;
        let mut new = old.clone();
        (self.change)(&mut new, &table, &base.metadata)?;
        if new == old {
            return Ok(None);
        }
        let pending = new.plan_update(&self.context.committer, &base.metadata).await?;
        attempt.tables.push(TableChanges::new(base, pending));
        Ok(Some(Effects::Maintenance { table }))
    }
}
