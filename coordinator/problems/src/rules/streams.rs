//! The problems of streams. They have no ERROR_INTEGRATION, so those of the tasks that consume them receive them.

use std::collections::BTreeMap;

use chrono::{DateTime, SecondsFormat};
use stevedore_jobs::schedule::Ticks;
use stevedore_scripts::streams::consumed_streams;
use stevedore_scripts::triggers::has_trigger;
use stevedore_state::keyed;
use stevedore_state::problems::{self, Subject, Takeover};
use stevedore_state::rebuilds::origins;
use stevedore_state::streams::Stream;
use stevedore_state::tasks::Task;
use stevedore_types::clock::UnixMillis;
use stevedore_types::{Result, quote};

use super::tasks;
use super::{Check, PAUSE_LIMIT_MS, SLACK_MS, TABLE_REPLACED};
use crate::finding::{Delay, Finding, format_duration};
use crate::inspector::StreamBacklog;
use crate::problem::ProblemKind;
use crate::target::Target;

const UNREADABLE: &str = "stream_unreadable";
const BEHIND: &str = "stream_behind";
/// For those who paste the remedy without reading the cause.
const LOSS_COMMENT: &str =
    "/* skips the lost changes: first bring the tables that the stream feeds up to date */";
const REPETITION_COMMENT: &str = "/* may repeat consumed rows: first suspend the stream's consumers, and check its rows before you resume them */";
const REPETITION: &str = "; a query has filled the new table, so a new stream repeats consumed rows if they were copied or loaded \
    into it after it took the name, as are the files that arrived between a copy and its swap";

/// The tasks that consume each stream, by its database and name.
type Consumers<'a> = BTreeMap<(String, String), Vec<&'a Task>>;

/// A table that has taken the name of another one.
pub(super) struct Successor {
    pub(super) target: Target,
    pub(super) since_ms: UnixMillis,
    has_copied_rows: bool,
}

impl Check<'_> {
    pub(super) fn streams(&mut self, all_tasks: &[Task]) -> Result<()> {
        let mut suspects = Vec::new();
        for (database, stream) in &self.facts.scope.streams {
            let target = Target::from_stream(database, stream);
            let Some(backlog) = self.facts.backlogs.get(&stream.id) else {
                self.leave_undecided(&target, &[UNREADABLE, BEHIND, TABLE_REPLACED]);
                continue;
            };
            let broken = self.broken_stream(stream, &target, backlog)?;
            let waits_since_ms =
                backlog.oldest_change_ms.map(|change_ms| change_ms.max(stream.updated_on_ms));
            let waits_since_ms = waits_since_ms.filter(|since_ms| self.now_ms - since_ms > SLACK_MS);
            if broken.is_some() || waits_since_ms.is_some() {
                suspects.push((target, broken, waits_since_ms));
            }
        }
        if suspects.is_empty() {
            return Ok(());
        }
        let all_consumers = self.consumers(all_tasks)?;
        for (target, broken, waits_since_ms) in suspects {
            let name = (target.database.clone().unwrap_or_default(), target.name.clone());
            let consumers = all_consumers.get(&name).map_or(&[][..], Vec::as_slice);
            if let Some(finding) = broken {
                self.report(
                    consumers
                        .iter()
                        .filter(|task| task.started)
                        .fold(finding, |finding, task| finding.involving(task)),
                );
            }
            if let Some(finding) =
                waits_since_ms.and_then(|since_ms| self.backlog(&target, since_ms, consumers, all_tasks))
            {
                self.report(finding);
            }
        }
        Ok(())
    }

    fn consumers<'a>(&self, all_tasks: &'a [Task]) -> Result<Consumers<'a>> {
        let mut consumers = Consumers::new();
        for task in all_tasks {
            for stream in consumed_streams(self.view, task)? {
                consumers.entry((stream.database.unwrap_or_default(), stream.name)).or_default().push(task);
            }
        }
        Ok(consumers)
    }

    fn broken_stream(
        &self,
        stream: &Stream,
        target: &Target,
        backlog: &StreamBacklog,
    ) -> Result<Option<Finding>> {
        let name = format!("'{}.{}'", target.database.as_deref().unwrap_or_default(), target.name);
        let takeover = problems::takeover(self.view, stream.table, stream.created_on_ms)?;
        if let Some(successor) = self.successor(takeover)? {
            let table = &successor.target.sql_name;
            let mut cause = format!(
                "stream {name} follows the table that was {table}, and misses the rows of the one that has this name now"
            );
            let remedy = if backlog.oldest_change_ms.is_some() {
                cause.push_str("; consume its remaining changes before you replace it");
                None
            } else if backlog.is_readable && successor.has_copied_rows {
                cause.push_str(REPETITION);
                Some(format!("{} {REPETITION_COMMENT}", replace_stream(stream, target, &successor)))
            } else if backlog.is_readable {
                Some(replace_stream(stream, target, &successor))
            } else {
                cause.push_str(&describe_loss(&successor));
                Some(format!("{} {LOSS_COMMENT}", replace_stream(stream, target, &successor)))
            };
            let finding = Finding::new(target, TABLE_REPLACED, ProblemKind::Stream, cause)
                .with_remedy(remedy)
                .since(successor.since_ms)
                .acknowledgeable(successor.since_ms.unsigned_abs());
            return Ok(Some(finding));
        }
        Ok(backlog.invalid_reason.as_ref().map(|reason| {
            let state = if backlog.is_readable { "is at risk" } else { "cannot be read" };
            // An acknowledged risk does not hide the loss that follows it.
            Finding::new(target, UNREADABLE, ProblemKind::Stream, format!("stream {name} {state}: {reason}"))
                .acknowledgeable(u64::from(!backlog.is_readable))
        }))
    }

    /// Returns `None` unless the followers of the other table miss anything.
    pub(super) fn successor(&self, takeover: Option<Takeover>) -> Result<Option<Successor>> {
        let Some(Takeover { table, since_ms, is_in_use: true }) = takeover else { return Ok(None) };
        let has_copied_rows = origins(self.view, &keyed::record(self.view, table)?)?.has_copied_rows;
        Ok(self.tables.target(self.view, table)?.map(|target| Successor {
            target,
            since_ms,
            has_copied_rows,
        }))
    }

    /// A stream that only clients consume has no settings that could explain its wait, or fail to.
    fn backlog(
        &self,
        target: &Target,
        since_ms: UnixMillis,
        consumers: &[&Task],
        all_tasks: &[Task],
    ) -> Option<Finding> {
        let mut chains: Vec<Chain<'_>> = consumers.iter().map(|task| Chain::new(task, all_tasks)).collect();
        if chains.iter().any(|chain| chain.suspended().is_none()) {
            chains.retain(|chain| chain.suspended().is_none());
        }
        let deadlines: Option<Vec<UnixMillis>> =
            chains.iter().map(|chain| chain.deadline_ms(since_ms)).collect();
        if deadlines?.into_iter().max()? >= self.now_ms {
            return None;
        }
        let chain = chains.first()?;
        let waited = format_duration(self.now_ms - since_ms);
        let waiting = format!("changes in stream {} have waited for {waited}", target.sql_name);
        let behind = |cause| {
            Finding::new(target, BEHIND, ProblemKind::Stream, cause).since(since_ms).acknowledgeable(0)
        };
        let finding = match chain.suspended() {
            Some(task) => behind(format!("{waiting}, because task '{}' is suspended", task.name))
                .with_remedy(format!("ALTER TASK {} RESUME", quote::identifier(&task.name))),
            None => {
                let task = chain.consumer;
                let cause = format!("{waiting}, although task '{}' should have consumed them", task.name);
                behind(cause).involving(task)
            }
        };
        let of_task = |task: &Task| self.found(&Subject::Task(task.name.clone()), tasks::CODES);
        Some(finding.delayed(Delay::Extended).explained_by(chain.tasks().find_map(of_task)))
    }
}

/// The AT clause for the time when the table took the name.
fn at_takeover(successor: &Successor) -> String {
    let start = DateTime::from_timestamp_millis(successor.since_ms).unwrap_or_default();
    format!("AT (TIMESTAMP => '{}')", start.to_rfc3339_opts(SecondsFormat::Millis, true))
}

/// The new stream starts when its table took the name, so that it has the rows that the old one has missed since.
fn replace_stream(stream: &Stream, target: &Target, successor: &Successor) -> String {
    format!(
        "CREATE OR REPLACE STREAM {} ON TABLE {} {}{}",
        target.sql_name,
        successor.target.sql_name,
        at_takeover(successor),
        if stream.append_only { "" } else { " APPEND_ONLY = FALSE" }
    )
}

/// No stream shows the rows that a table was created with. The query returns exactly those that precede the new stream.
fn describe_loss(successor: &Successor) -> String {
    format!(
        "; its unconsumed changes are lost, and a new stream shows neither them nor any rows that the new table started with: \
         first bring the tables that it feeds up to date with those rows, which are SELECT * FROM {} {}",
        successor.target.sql_name,
        at_takeover(successor)
    )
}

/// A task, and those that must run before it.
struct Chain<'a> {
    consumer: &'a Task,
    /// Ends with the root of the graph.
    predecessors: Vec<&'a Task>,
}

impl<'a> Chain<'a> {
    /// Follows a started predecessor where there is one. `all` is sorted by name, and has no cycles.
    fn new(consumer: &'a Task, all: &'a [Task]) -> Self {
        let named =
            |name: &String| all.binary_search_by(|task| task.name.cmp(name)).ok().map(|index| &all[index]);
        let before =
            |task: &&'a Task| task.definition.after.iter().filter_map(named).max_by_key(|task| task.started);
        Self { consumer, predecessors: std::iter::successors(before(&consumer), before).collect() }
    }

    fn tasks(&self) -> impl Iterator<Item = &'a Task> {
        std::iter::once(self.consumer).chain(self.predecessors.iter().copied())
    }

    fn suspended(&self) -> Option<&'a Task> {
        self.tasks().find(|task| !task.started)
    }

    /// By when a change should have been consumed: after two runs. `None` if only EXECUTE TASK starts the graph.
    fn deadline_ms(&self, change_ms: UnixMillis) -> Option<UnixMillis> {
        let root = self.predecessors.last().unwrap_or(&self.consumer);
        let from_ms = self.tasks().map(|task| task.last_committed_on_ms).fold(change_ms, i64::max);
        let consumed_ms = match &root.definition.schedule {
            Some(schedule) => {
                let ticks = Ticks::of(schedule).ok()?;
                ticks.first(ticks.first(from_ms).ok()?).ok()?
            }
            None => has_trigger(&root.definition).then_some(from_ms)?,
        };
        Some(consumed_ms.saturating_add(if self.suspended().is_some() { PAUSE_LIMIT_MS } else { SLACK_MS }))
    }
}
