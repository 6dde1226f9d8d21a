//! The leader's driver for scheduled tasks. It takes due ticks and executes all live runs, including those that an earlier
//! leader began.
//!
//! The replicated state records which runs exist. The driver only tracks in memory which of them it is executing. That is
//! discarded when the term ends, and the next leader resumes the interrupted statements.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use stevedore_bind::legacy;
use stevedore_cluster::background::{self, NEVER, Pacer, Turns, sleep_until_due};
use stevedore_cluster::leadership::while_leading;
use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::supervisor::propagate_panic;
use stevedore_cluster::watched;
use stevedore_engine::Engine;
use stevedore_jobs::schedule::Ticks;
use stevedore_jobs::webhooks;
use stevedore_state::command::Command;
use stevedore_state::tasks::{self, Schedule, Task, TaskCommand, Tick};
use stevedore_tables::stores::Stores;
use stevedore_types::clock::{DAY_MS, UnixMillis};
use stevedore_types::ids::{TaskId, TaskRun};
use stevedore_types::{ErrorKind, Result};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::run;
use super::triggers::{Next, Trigger};

/// After a tick that was not recorded.
const RETRY_MS: i64 = 500;
const CONCURRENT_TICKS: usize = 32;
/// The interval between checks for old runs, and the number of runs that one command deletes.
const TRIM_EVERY: Duration = Duration::from_secs(30);
const TRIM_RUNS: u32 = 500;

/// One coordinator's task driver. It is active only while its node is the leader.
pub struct CronDriver {
    engine: Arc<Engine>,
    stores: Arc<Stores>,
    history_days: i64,
    ticks: Semaphore,
}

/// The tick that is due for a task, if any. With an interval schedule, a tick waits until the previous run has ended.
pub(super) fn due_tick(task: &Task, now_ms: UnixMillis, run: Uuid) -> Result<Option<Tick>> {
    let (Some(schedule), Some(first_ms)) = (&task.definition.schedule, task.next_tick_ms) else {
        return Ok(None);
    };
    let busy = task.live.is_some() || task.graph.is_some();
    if !task.started || first_ms > now_ms || (busy && matches!(schedule, Schedule::Interval { .. })) {
        return Ok(None);
    }
    let due = Ticks::of(schedule)?.due(first_ms, now_ms);
    Ok(Some(Tick {
        name: task.name.clone(),
        task: task.id,
        version: task.version,
        first_ms,
        last_ms: due.last_ms,
        due: due.count,
        next_ms: due.next_ms,
        run,
    }))
}

impl CronDriver {
    /// Statements run through `engine`. Runs are retained for `history_days`.
    pub fn new(engine: Arc<Engine>, stores: Arc<Stores>, history_days: i64) -> Arc<Self> {
        Arc::new(Self { engine, stores, history_days, ticks: Semaphore::new(CONCURRENT_TICKS) })
    }

    /// Runs until shutdown, and drives tasks whenever the node is the leader.
    pub async fn run(self: Arc<Self>, shutdown: CancellationToken) {
        let leader = self.engine.replica().clone();
        while_leading(leader, shutdown, |term| self.clone().lead(term)).await;
    }

    async fn lead(self: Arc<Self>, term: CancellationToken) {
        let replica = self.engine.replica();
        let select = |task: Task| task.next_tick_ms.map(|_| (task.id, task.name));
        let schedule = |(_, name): (TaskId, String)| self.clone().schedule(name);
        let mut runs = JoinSet::new();
        tokio::select! {
            () = term.cancelled() => {}
            () = background::for_each(replica, watched::tasks(), select, schedule) => {}
            () = self.execute_runs(&mut runs) => {}
            () = self.keep_trimmed() => {}
            () = webhooks::deliver(replica.clone(), self.stores.clone()) => {}
        }
        runs.shutdown().await;
    }

    async fn schedule(self: Arc<Self>, name: String) {
        let mut trigger = Trigger::default();
        let mut pacer = Pacer::new(self.engine.replica(), format!("scheduling task '{name}'"));
        loop {
            pacer.run(self.take_due_tick(&name, &mut trigger)).await;
        }
    }

    /// Returns when the next tick may be due.
    async fn take_due_tick(&self, name: &str, trigger: &mut Trigger) -> Result<UnixMillis> {
        pause_point("task-driver").await;
        let replica = self.engine.replica();
        let view = replica.local();
        let Some(task) = tasks::task(&*view, name)? else { return Ok(NEVER) };
        if legacy::task_suspension(&*view, &task)?.is_some() {
            return Ok(NEVER);
        }
        let now_ms = replica.now_ms();
        let next = match due_tick(&task, now_ms, Uuid::now_v7())? {
            Some(tick) => Next::Take(tick),
            None if task.definition.schedule.is_none() => trigger.next(&*view, &task, now_ms)?,
            None => Next::WaitUntil(task.next_tick_ms.filter(|next_ms| *next_ms > now_ms).unwrap_or(NEVER)),
        };
        drop(view);
        match next {
            Next::WaitUntil(due_ms) => Ok(due_ms),
            Next::Take(tick) => {
                self.take(tick).await;
                Ok(now_ms + RETRY_MS)
            }
        }
    }

    /// A run is not aborted when it leaves the live runs, because it must still cancel its statement.
    async fn execute_runs(&self, runs: &mut JoinSet<TaskRun>) {
        let replica = self.engine.replica();
        let mut driven = HashSet::new();
        let turns = Turns::for_statements();
        loop {
            let (live, reads) = replica.track(async { tasks::live_task_runs(&*replica.local()) }).await;
            let live = live.inspect_err(|error| tracing::error!(%error, "could not read the runs of tasks"));
            for number in live.unwrap_or_default() {
                if driven.insert(number) {
                    let engine = self.engine.clone();
                    let turns = turns.clone();
                    runs.spawn(async move {
                        run::carry_out(&engine, number, &turns).await;
                        number
                    });
                }
            }
            tokio::select! {
                () = sleep_until_due(replica, &reads, NEVER) => {}
                Some(ended) = runs.join_next() => if let Some(run) = propagate_panic(ended) {
                    driven.remove(&run);
                },
            }
        }
    }

    async fn keep_trimmed(&self) {
        let mut rounds = self.engine.replica().timer().interval(TRIM_EVERY);
        loop {
            rounds.tick().await;
            if let Err(error) = self.trim().await {
                tracing::debug!(%error, "could not delete old runs yet");
            }
        }
    }

    async fn take(&self, tick: Tick) {
        let _permit = self.ticks.acquire().await;
        let name = tick.name.clone();
        let taken = self.engine.replica().propose(Command::Task(TaskCommand::TakeTick(tick))).await;
        match taken {
            Ok(_) => metrics::counter!("stevedore_task_ticks_total").increment(1),
            // The task was altered or dropped in the meantime, or is already running.
            Err(error) if matches!(error.kind(), ErrorKind::Conflict | ErrorKind::NotFound) => {
                tracing::debug!(task = name, %error, "a tick was rejected");
            }
            Err(error) => tracing::warn!(task = name, %error, "could not record a tick yet"),
        }
    }

    /// Deletes one batch of runs that ended long ago.
    async fn trim(&self) -> Result<()> {
        let replica = self.engine.replica();
        let before_ms = replica.now_ms() - self.history_days * DAY_MS;
        if tasks::has_old_task_runs(&*replica.local(), before_ms)? {
            let command = TaskCommand::TrimRuns { before_ms, limit: TRIM_RUNS };
            replica.propose(Command::Task(command)).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
