//! Decides when streams start a task that has no schedule.
//!
//! RESUME arms such a task by giving it a next tick, which is the earliest time of its next run. Releases without triggers
//! never did, so their tasks stay idle. Comparing offsets is only a cheap filter: the run evaluates WHEN as the task's owner.

use std::time::Duration;

use stevedore_cluster::background::NEVER;
use stevedore_parser::ast::ObjectRef;
use stevedore_parser::task::trigger_streams;
use stevedore_state::tasks::{self, RunState, Task, Tick};
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, streams};
use stevedore_types::Result;
use stevedore_types::backoff::Backoff;
use stevedore_types::clock::UnixMillis;
use uuid::Uuid;

const MIN_INTERVAL_MS: i64 = 1_000;
/// After runs that failed or consumed nothing.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(15 * 60));

/// For each stream, its offset and the current snapshot of its table.
#[derive(Default)]
struct Positions {
    offsets: Vec<Option<i64>>,
    heads: Vec<Option<i64>>,
    /// A stream or its table is gone. A run then fails, which reports it.
    is_broken: bool,
}

pub(super) enum Next {
    Take(Tick),
    WaitUntil(UnixMillis),
}

/// For one version of a task.
#[derive(Default)]
pub(super) struct Trigger {
    version: Option<u64>,
    streams: Vec<ObjectRef>,
    /// At the start of the last run.
    last: Option<Positions>,
    /// The number of consecutive runs that were delayed.
    delays: u32,
}

impl Trigger {
    pub(super) fn next(&mut self, view: &dyn ReadView, task: &Task, now_ms: UnixMillis) -> Result<Next> {
        let (Some(first_ms), Some(condition)) = (task.next_tick_ms, &task.definition.condition) else {
            return Ok(Next::WaitUntil(NEVER));
        };
        if self.version != Some(task.version) {
            *self = Self {
                version: Some(task.version),
                streams: trigger_streams(condition),
                last: None,
                delays: 0,
            };
        }
        if task.live.is_some() || task.graph.is_some() {
            return Ok(Next::WaitUntil(NEVER));
        }
        if first_ms > now_ms {
            return Ok(Next::WaitUntil(first_ms));
        }
        let now = self.positions(view, &task.definition.database)?;
        if now.offsets == now.heads && !now.is_broken {
            return Ok(Next::WaitUntil(NEVER));
        }
        let state = tasks::task_runs(view, Some(task.name.as_str()), None, 1)?.pop().map(|run| run.state);
        let has_progress = self.last.as_ref().is_none_or(|last| match state {
            Some(RunState::Skipped) => last.heads != now.heads,
            Some(RunState::Succeeded) => last.offsets != now.offsets,
            _ => false,
        });
        let delay_ms = BACKOFF.exponential(self.delays).as_millis() as i64;
        if !has_progress
            && let Some(ended_ms) = task.idle_since_ms
            && now_ms < ended_ms + delay_ms
        {
            return Ok(Next::WaitUntil(ended_ms + delay_ms));
        }
        self.delays = if has_progress { 0 } else { self.delays.saturating_add(1) };
        self.last = Some(now);
        Ok(Next::Take(Tick {
            name: task.name.clone(),
            task: task.id,
            version: task.version,
            first_ms,
            last_ms: now_ms,
            due: 1,
            next_ms: Some(now_ms + MIN_INTERVAL_MS),
            run: Uuid::now_v7(),
        }))
    }

    fn positions(&self, view: &dyn ReadView, database: &str) -> Result<Positions> {
        let mut positions = Positions::default();
        for name in &self.streams {
            if let Some(stream) =
                streams::stream(view, name.database.as_deref().unwrap_or(database), &name.name)?
                && let Some(table) = catalog::table_by_id(view, stream.table)?
                && table.dropped_on_ms.is_none()
            {
                positions.offsets.push(stream.offset);
                positions.heads.push(table.snapshot_id);
            } else {
                positions.is_broken = true;
            }
        }
        Ok(positions)
    }
}
