//! The leader's background cleanup. It finalizes ledger entries, deletes the leftover files of ended jobs, trims old job
//! records, removes worker groups that are gone, and updates gauges.
//!
//! It runs periodically and when jobs end, proposes small commands, and deletes files that no table refers to. It never deletes
//! a file of a job that has not ended. It checks that with a linearizable read, and an ended job never restarts.

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use stevedore_cluster::background::EndedJobs;
use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::workers::Workers;
use stevedore_state::catalog::external::table_directory;
use stevedore_state::command::Command;
use stevedore_state::jobs::{self, Job, JobKind};
use stevedore_state::statements::{self, StatementCommand};
use stevedore_state::view::ReadView;
use stevedore_state::worker_groups::KnownGroup;
use stevedore_state::{catalog, external_catalogs, ledger, tasks, worker_groups};
use stevedore_tables::committer::sweep;
use stevedore_tables::context::Context;
use stevedore_types::clock::DAY_MS;
use stevedore_types::ids::JobId;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{ErrorKind, Result};
use tokio_util::sync::CancellationToken;

use super::job_change::rejects_tables;
use super::{external_upkeep, transactions, unload};
use crate::loads::reload::ReloadPlan;
use crate::planner::plan::JobPlan;
use crate::progress::{IN_DOUBT, phase_name};

/// How often a round runs.
const EVERY: Duration = Duration::from_secs(1);
/// Ledger entries that one command finalizes or sweeps.
const LEDGER_LIMIT: u32 = 500;
/// Jobs finalized per batch, provided that they have at most `SETTLED_ENTRIES` entries in total.
const SETTLED_JOBS: usize = 64;
const SETTLED_ENTRIES: u32 = 4 * LEDGER_LIMIT;
/// The maximum number of finalize and trim batches per round, enough to keep up with hundreds of jobs and thousands of
/// files per second.
const STEPS: usize = 16;
/// Jobs examined per trim batch, and records that one command trims.
const TRIM_JOBS: usize = 32;
const TRIM_RECORDS: u32 = 2_000;
/// Expired jobs examined per round.
const EXPIRED_JOBS: usize = STEPS * TRIM_JOBS;
/// Results of statements are kept this much longer than tickets are valid, since the clocks of coordinators differ.
const CLOCK_SKEW_MS: i64 = 3600 * 1000;
/// Slices read at a time.
const SLICES: usize = 256;
/// The maximum number of ended jobs queued for their first sweep. Any others are swept before they are trimmed.
const MAX_WAITING: usize = 10_000;

/// How often to record that a group has workers.
const NOTE_GROUPS_EVERY_MS: i64 = 3600 * 1000;
/// How long a group without workers is retained.
const REMEMBER_GROUPS_FOR_MS: i64 = 7 * DAY_MS;
/// How long a new leader waits for workers to connect before it considers any of them gone.
const SETTLED_AFTER_MS: i64 = 600 * 1000;

/// The cleanup state for one term as leader.
pub(super) struct JobCleanup {
    context: Context,
    workers: Arc<Workers>,
    led_since_ms: i64,
    /// Ended jobs, each with the time at which to sweep it.
    waiting: VecDeque<(i64, JobId)>,
    /// Jobs whose end has been counted.
    counted: HashSet<JobId>,
    /// The number of the last expired job examined, so that jobs that cannot be deleted yet do not block the others.
    expired_cursor: Option<u64>,
}

impl JobCleanup {
    pub(super) fn new(context: Context, workers: Arc<Workers>) -> Self {
        let led_since_ms = context.replica.now_ms();
        Self {
            context,
            workers,
            led_since_ms,
            waiting: VecDeque::new(),
            counted: HashSet::new(),
            expired_cursor: None,
        }
    }

    /// Runs until the term ends.
    pub(super) async fn run(mut self, term: CancellationToken) {
        let mut ended_jobs = EndedJobs::new(&self.context.replica);
        let mut rounds = self.context.replica.timer().interval(EVERY);
        loop {
            tokio::select! {
                () = term.cancelled() => return,
                // Missed jobs are swept before they are trimmed.
                ended = ended_jobs.next() => ended.iter().flatten().for_each(|job| self.note_end(job)),
                _ = rounds.tick() => if let Err(error) = self.round().await {
                    tracing::debug!(%error, "job cleanup was postponed");
                },
            }
        }
    }

    fn note_end(&mut self, job: &Job) {
        if self.counted.len() >= MAX_WAITING {
            self.counted.clear();
        }
        // A job is reported again when its ledger entries are finalized, which may happen under a later leader.
        if !self.counted.insert(job.id) {
            return;
        }
        if job.ended_on_ms.is_some_and(|ended_on_ms| ended_on_ms >= self.led_since_ms) {
            metrics::counter!("stevedore_jobs_ended_total", "outcome" => job.phase.as_str()).increment(1);
        }
        if self.waiting.len() < MAX_WAITING {
            // Workers that still run one of its slices are asked to stop. Give them one lease period to receive that.
            let due = self.context.replica.now_ms() + self.context.scheduling.lease_ms;
            self.waiting.push_back((due, job.id));
        }
    }

    async fn round(&mut self) -> Result<()> {
        pause_point("housekeeping").await;
        self.measure()?;
        for _ in 0..STEPS {
            if !self.finalize_ledger().await? {
                break;
            }
        }
        while let Some((due, job)) = self.waiting.front().copied()
            && due <= self.context.replica.now_ms()
        {
            self.waiting.pop_front();
            if let Err(error) = self.sweep(job).await {
                tracing::info!(%job, %error, "could not delete a job's leftover files yet");
            }
        }
        transactions::clean_up(&self.context).await?;
        self.keep_groups().await?;
        self.trim_statements().await?;
        self.forget_expired().await?;
        for _ in 0..STEPS {
            if jobs::has_details_to_trim(&*self.context.replica.local())? {
                self.context.replica.propose(Command::TrimJobs { before_ms: 0, limit: TRIM_RECORDS }).await?;
            } else if self.trim().await? == 0 {
                break;
            }
        }
        Ok(())
    }

    /// Finalizes ledger entries (makes them explicit) and clears those left by a TRUNCATE, in small batches. Returns
    /// whether another batch should follow.
    async fn finalize_ledger(&self) -> Result<bool> {
        let replica = &self.context.replica;
        let (mut commands, mut entries) = (Vec::new(), 0);
        for id in jobs::unsettled_jobs(&*replica.local(), SETTLED_JOBS)? {
            let job = jobs::job(&*replica.local(), id)?;
            entries += job.map_or(0, |job| job.files.saturating_sub(job.settled_files).min(LEDGER_LIMIT));
            if entries > SETTLED_ENTRIES {
                break;
            }
            commands.push(Command::SettleLedger { job: id, limit: LEDGER_LIMIT });
        }
        let is_full = commands.len() == SETTLED_JOBS || entries >= LEDGER_LIMIT;
        for table in ledger::sweepable_ledgers(&*replica.local(), 4)? {
            commands.push(Command::SweepLedger { table, limit: LEDGER_LIMIT });
        }
        try_join_all(commands.into_iter().map(|command| replica.propose(command))).await?;
        Ok(is_full || !ledger::sweepable_ledgers(&*replica.local(), 1)?.is_empty())
    }

    /// Records which groups have workers, and removes a group that has had none for a long time and that nothing refers to.
    async fn keep_groups(&self) -> Result<()> {
        let replica = &self.context.replica;
        let now_ms = replica.now_ms();
        let known = worker_groups::worker_groups(&*replica.local())?;
        let upkeep = worker_group_changes(&known, &self.workers.groups(), now_ms, now_ms - self.led_since_ms);
        for command in upkeep {
            if let Command::ForgetWorkerGroup { group, .. } = &command
                && worker_groups::user_of(&*replica.local(), group)?.is_some()
            {
                continue;
            }
            match replica.propose(command).await {
                // Something now refers to the group, so it stays.
                Err(error) if error.kind() == ErrorKind::Conflict => {}
                // Workers reconnected after their group was dropped, and the limit on groups has been reached since.
                Err(error) if error.kind() == ErrorKind::ResourceExhausted => {
                    tracing::warn!(%error, "could not register a worker group, so statements cannot use it");
                }
                result => {
                    result?;
                }
            }
        }
        Ok(())
    }

    /// Deletes one batch of the results of statements that can no longer be retried.
    async fn trim_statements(&self) -> Result<()> {
        let replica = &self.context.replica;
        let mut before_ms = replica.now_ms() - self.context.scheduling.retry_period_ms() - CLOCK_SKEW_MS;
        let view = replica.local();
        if !statements::has_results_before(&*view, before_ms)? {
            return Ok(());
        }
        // An interrupted task run retries its current statement, however long the cluster was down.
        for number in tasks::live_task_runs(&*view)? {
            if let Some(begun_on_ms) = tasks::task_run(&*view, number)?.and_then(|run| run.begun_on_ms) {
                before_ms = before_ms.min(begun_on_ms - CLOCK_SKEW_MS);
            }
        }
        let is_due = statements::has_results_before(&*view, before_ms)?;
        drop(view);
        if is_due {
            replica
                .propose(Command::Statement(StatementCommand::Trim { before_ms, limit: TRIM_RECORDS }))
                .await?;
        }
        Ok(())
    }

    /// Sweeps jobs that ended long ago once more, then deletes their records. Returns the number of jobs examined.
    async fn trim(&self) -> Result<usize> {
        let before_ms = self.context.replica.now_ms() - self.context.scheduling.job_history_days * DAY_MS;
        let old = jobs::ended_before(&*self.context.replica.local(), before_ms, TRIM_JOBS)?;
        let Some(last) = old.last().and_then(|job| job.ended_on_ms) else {
            // Warnings outlive the jobs that expire early.
            if stevedore_state::warnings::has_before(&*self.context.replica.local(), before_ms)? {
                self.context.replica.propose(Command::TrimJobs { before_ms, limit: TRIM_RECORDS }).await?;
            }
            return Ok(0);
        };
        for job in &old {
            self.delete_files(job.id).await?;
        }
        // Trim only the jobs that were just swept, and at least one of them.
        let first = old.first().and_then(|job| job.ended_on_ms).unwrap_or(last);
        let before_ms = if old.len() < TRIM_JOBS { before_ms } else { last.max(first + 1) };
        self.context.replica.propose(Command::TrimJobs { before_ms, limit: TRIM_RECORDS }).await?;
        Ok(old.len())
    }

    /// Sweeps and deletes one page of the jobs that have expired early.
    async fn forget_expired(&mut self) -> Result<()> {
        let replica = &self.context.replica;
        let expired = jobs::expired_jobs(&*replica.local(), self.expired_cursor, EXPIRED_JOBS)?;
        self.expired_cursor = expired.get(EXPIRED_JOBS - 1).map(|job| job.number);
        let stopped_before_ms = replica.now_ms() - self.context.scheduling.lease_ms;
        let mut jobs = Vec::new();
        for job in expired.into_iter().filter(Job::is_finalized) {
            // This is the last sweep, so no worker may still be writing.
            if job.ended_on_ms < Some(stopped_before_ms) || committed_all_it_wrote(&*replica.local(), job.id)?
            {
                match self.delete_files(job.id).await {
                    Ok(()) => jobs.push(job.id),
                    Err(error) => {
                        tracing::debug!(job = %job.id, %error, "could not delete an expired job's files yet");
                        self.expired_cursor = Some(job.number);
                        break;
                    }
                }
            }
        }
        if !jobs.is_empty() {
            replica.propose(Command::ForgetJobs { jobs }).await?;
        }
        Ok(())
    }

    /// Deletes a job's leftover files and its plan, which only its records lead to.
    async fn delete_files(&self, id: JobId) -> Result<()> {
        match self.sweep(id).await {
            // The warehouse no longer has the table at all.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            swept => swept?,
        }
        let spec = jobs::job_spec(&*self.context.replica.local(), id)?;
        let inline = spec.and_then(|spec| JobPlan::inline(&spec.plan));
        let warehouse = self.context.stores.warehouse().store();
        let may_be_reload = match &inline {
            Some(JobPlan::Copy(plan)) => plan.rules()?.is_reload,
            Some(_) => false,
            None => true,
        };
        if may_be_reload {
            warehouse.delete(&ReloadPlan::path(id)).await?;
        }
        if inline.is_none() {
            warehouse.delete(&format!("jobs/{id}/plan.json")).await?;
        }
        Ok(())
    }

    /// Deletes the data files of an ended job that its commit did not add.
    async fn sweep(&self, id: JobId) -> Result<()> {
        if committed_all_it_wrote(&*self.context.replica.local(), id)? {
            return Ok(());
        }
        let view = self.context.replica.read().await?;
        let Some(job) = jobs::job(&*view, id)?.filter(|job| job.phase.is_ended()) else { return Ok(()) };
        let committed = job.phase.is_committed();
        if job.kind == JobKind::Unload {
            return self.sweep_unload(&*view, &job).await;
        }
        let mut kept = HashSet::new();
        if committed {
            for file in jobs::data_files(&*view, &job)?.written {
                kept.insert(sweep::file_name(&sweep::path_of(&file)?).to_owned());
            }
        }
        let (metadata_location, never_was) = match job.table {
            Some(table) if external_catalogs::link(&*view, table)?.is_some() => {
                external_upkeep::sweep(&self.context, &*view, job.clone(), kept.clone())?;
                (None, false)
            }
            Some(table) => (metadata_of(&*view, table)?, false),
            None => (self.planned_table(&*view, &job).await?, !committed),
        };
        let mut locations = Vec::from_iter(metadata_location);
        for table in rejects_tables(&*view, &job)? {
            locations.extend(metadata_of(&*view, table)?);
        }
        drop(view);
        let mut swept = 0;
        for location in locations {
            let store = self.context.stores.table_store(&location);
            let folder = store.path_of_uri(table_directory(&location).trim_end_matches('/'))?;
            swept += if never_was {
                sweep::sweep_table(&store, &folder).await?
            } else {
                sweep::sweep_job(&store, &folder, id, &kept).await?
            };
        }
        if swept > 0 {
            tracing::info!(job = %id, files = swept, "deleted a job's leftover files");
            metrics::counter!("stevedore_files_swept_total").increment(swept);
        }
        Ok(())
    }

    /// Deletes the files that an unload left under hidden names.
    async fn sweep_unload(&self, view: &dyn ReadView, job: &Job) -> Result<()> {
        let Some(spec) = jobs::job_spec(view, job.id)? else { return Ok(()) };
        let stores = &self.context.stores;
        if let JobPlan::Unload(plan) = JobPlan::load(&spec.plan, stores.warehouse().store()).await? {
            let swept = unload::sweep(stores, view, job, &plan).await?;
            if swept > 0 {
                tracing::info!(job = %job.id, files = swept, "deleted an unload's leftover files");
            }
        }
        Ok(())
    }

    /// The table that a CREATE TABLE AS would have created.
    async fn planned_table(&self, view: &dyn ReadView, job: &Job) -> Result<Option<String>> {
        let Some(spec) = jobs::job_spec(view, job.id)? else { return Ok(None) };
        let plan = JobPlan::load(&spec.plan, self.context.stores.warehouse().store()).await?;
        Ok(plan.new_table().map(|new| new.metadata_location.clone()))
    }

    fn measure(&self) -> Result<()> {
        metrics::gauge!("stevedore_feature_level").set(f64::from(self.context.replica.level()?));
        metrics::gauge!("stevedore_workers").set(self.workers.views(|_| false).len() as f64);
        let view = self.context.replica.local();
        let groups = worker_groups::worker_groups(&*view)?.into_iter().map(|known| known.group);
        let wanted = jobs::wanted_slots(&*view)?;
        for group in groups.chain([WorkerGroup::default()]) {
            let slots = wanted.get(&group).copied().unwrap_or_default();
            metrics::gauge!("stevedore_wanted_slots", "warehouse" => group.to_string()).set(slots as f64);
            let workers = self.workers.fleet(&group).workers;
            metrics::gauge!("stevedore_warehouse_workers", "warehouse" => group.to_string())
                .set(f64::from(workers));
        }
        let mut by_phase: BTreeMap<&'static str, (u32, i64)> = BTreeMap::new();
        let now_ms = self.context.replica.now_ms();
        for id in jobs::live_jobs(&*view)? {
            if let Some(job) = jobs::job(&*view, id)? {
                let (count, oldest_ms) = by_phase.entry(phase_name(&job, job.phase)).or_default();
                *count += 1;
                *oldest_ms = (*oldest_ms).max(now_ms - job.created_on_ms);
            }
        }
        for phase in ["claiming", "running", "committing", "purging", IN_DOUBT] {
            let (count, oldest_ms) = by_phase.get(phase).copied().unwrap_or_default();
            metrics::gauge!("stevedore_live_jobs", "phase" => phase).set(f64::from(count));
            metrics::gauge!("stevedore_oldest_job_seconds", "phase" => phase).set(oldest_ms as f64 / 1000.0);
        }
        Ok(())
    }
}

/// The changes to record, given the known groups and those that have workers now.
fn worker_group_changes(
    known: &[KnownGroup],
    living: &BTreeSet<WorkerGroup>,
    now_ms: i64,
    led_for_ms: i64,
) -> Vec<Command> {
    let seen: BTreeMap<&WorkerGroup, i64> = known.iter().map(|known| (&known.group, known.seen_ms)).collect();
    let mut commands = Vec::new();
    for group in living.iter().filter(|group| !group.is_default()) {
        if seen.get(group).is_none_or(|seen_ms| now_ms - seen_ms >= NOTE_GROUPS_EVERY_MS) {
            commands.push(Command::NoteWorkerGroup { group: group.clone() });
        }
    }
    let unseen_since_ms = now_ms - REMEMBER_GROUPS_FOR_MS;
    let gone = known.iter().filter(|known| known.seen_ms < unseen_since_ms && !living.contains(&known.group));
    if led_for_ms >= SETTLED_AFTER_MS {
        commands.extend(
            gone.map(|known| Command::ForgetWorkerGroup { group: known.group.clone(), unseen_since_ms }),
        );
    }
    commands
}

/// Whether a job has committed, and no attempt of it ever failed, was lost or was discarded.
fn committed_all_it_wrote(view: &dyn ReadView, job: JobId) -> Result<bool> {
    if !jobs::job(view, job)?.is_some_and(|job| job.phase.is_committed() && job.cut_slices == 0) {
        return Ok(false);
    }
    let mut after = None;
    loop {
        let page = jobs::slices(view, job, after, SLICES)?;
        if page.iter().any(|(_, slice)| slice.attempt.0 > 1 || slice.failures > 0) {
            return Ok(false);
        }
        match page.last() {
            Some((last, _)) if page.len() == SLICES => after = Some(*last),
            _ => return Ok(true),
        }
    }
}

fn metadata_of(view: &dyn ReadView, table: stevedore_types::ids::TableId) -> Result<Option<String>> {
    Ok(catalog::table_by_id(view, table)?.map(|table| table.metadata_location))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn group(name: &str) -> WorkerGroup {
        WorkerGroup::parse(name).unwrap()
    }

    fn known(name: &str, seen_ms: i64) -> KnownGroup {
        KnownGroup { group: group(name), created_on_ms: 0, seen_ms }
    }

    #[test]
    fn groups_are_noted_while_they_have_workers_and_forgotten_long_after() {
        let now = 30 * DAY_MS;
        let living = BTreeSet::from([WorkerGroup::default(), group("new"), group("fresh"), group("old")]);
        let note = |name: &str| Command::NoteWorkerGroup { group: group(name) };
        let unseen_since_ms = now - REMEMBER_GROUPS_FOR_MS;
        let records = [
            known("away", unseen_since_ms),
            known("fresh", now - NOTE_GROUPS_EVERY_MS + 1),
            known("gone", unseen_since_ms - 1),
            known("old", 0),
        ];
        let upkeep = |led_for_ms| worker_group_changes(&records, &living, now, led_for_ms);
        let noted = [note("new"), note("old")];
        assert_eq!(upkeep(SETTLED_AFTER_MS - 1), noted);
        let forget = Command::ForgetWorkerGroup { group: group("gone"), unseen_since_ms };
        assert_eq!(upkeep(SETTLED_AFTER_MS), [&noted[..], &[forget]].concat());
    }
}
