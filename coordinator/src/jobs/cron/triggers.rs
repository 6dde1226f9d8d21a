//! Decides when streams start a task that has no schedule.
//!
//! RESUME arms such a task by giving it a next tick, which is the earliest time of its next run. Releases without triggers
//! never did, so their tasks stay idle. Comparing offsets is only a cheap filter: the run evaluates WHEN as the task's owner.

use std::collections::HashMap;
use std::time::Duration;

use stevedore_parser::ast::ObjectRef;
use stevedore_parser::task::trigger_streams;
use stevedore_state::tasks::{self, RunState, Task, Tick};
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, streams};
use stevedore_types::Result;
use stevedore_types::backoff::Backoff;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TaskId;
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

struct Trigger {
    version: u64,
    streams: Vec<ObjectRef>,
    /// At the start of the last run.
    last: Option<Positions>,
    /// The number of consecutive runs that were delayed.
    delays: u32,
}

#[derive(Default)]
pub(super) struct Triggers(HashMap<TaskId, Trigger>);

impl Triggers {
    pub(super) fn due_ticks(
        &mut self,
        view: &dyn ReadView,
        tasks: &[Task],
        now_ms: UnixMillis,
    ) -> Result<Vec<Tick>> {
        let (mut known, mut ticks) = (std::mem::take(&mut self.0), Vec::new());
        for task in tasks.iter().filter(|task| task.definition.schedule.is_none()) {
            let (Some(first_ms), Some(condition)) = (task.next_tick_ms, &task.definition.condition) else {
                continue;
            };
            let version = task.version;
            let trigger = known.remove(&task.id).filter(|trigger| trigger.version == version);
            let mut trigger = trigger.unwrap_or_else(|| Trigger {
                version,
                streams: trigger_streams(condition),
                last: None,
                delays: 0,
            });
            let is_idle = task.live.is_none() && task.graph.is_none();
            if is_idle && first_ms <= now_ms && trigger.fires(view, task, now_ms)? {
                ticks.push(Tick {
                    name: task.name.clone(),
                    task: task.id,
                    version,
                    first_ms,
                    last_ms: now_ms,
                    due: 1,
                    next_ms: Some(now_ms + MIN_INTERVAL_MS),
                    run: Uuid::now_v7(),
                });
            }
            self.0.insert(task.id, trigger);
        }
        Ok(ticks)
    }
}

impl Trigger {
    fn fires(&mut self, view: &dyn ReadView, task: &Task, now_ms: UnixMillis) -> Result<bool> {
        let now = self.positions(view, &task.definition.database)?;
        if now.offsets == now.heads && !now.is_broken {
            return Ok(false);
        }
        let state = tasks::task_runs(view, Some(task.name.as_str()), None, 1)?.pop().map(|run| run.state);
        let has_progress = self.last.as_ref().is_none_or(|last| match state {
            Some(RunState::Skipped) => last.heads != now.heads,
            Some(RunState::Succeeded) => last.offsets != now.offsets,
            _ => false,
        });
        let delay_ms = BACKOFF.exponential(self.delays).as_millis() as i64;
        if !has_progress && task.idle_since_ms.is_some_and(|ended_ms| now_ms < ended_ms + delay_ms) {
            return Ok(false);
        }
        self.delays = if has_progress { 0 } else { self.delays.saturating_add(1) };
        self.last = Some(now);
        Ok(true)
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
