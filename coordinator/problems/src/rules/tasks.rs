//! The problems of tasks.

use stevedore_bind::legacy;
use stevedore_scripts::streams::stream_problem;
use stevedore_scripts::triggers::why_blocked;
use stevedore_state::tasks::{self, RunState, Task};
use stevedore_types::{ErrorKind, Result};

use super::{Check, NO_WORKERS, SLACK_MS, outdated_sql};
use crate::finding::{Cause, Delay, Finding, format_duration};
use crate::problem::ProblemKind;
use crate::target::Target;

pub(super) const FAILED: &str = "task_failed";
const CANNOT_RUN: &str = "task_cannot_run";
const OVERDUE: &str = "task_overdue";
const STREAM_MISUSED: &str = "stream_misused";
pub(super) const CODES: &[&str] =
    &[FAILED, NO_WORKERS, CANNOT_RUN, OVERDUE, STREAM_MISUSED, outdated_sql::OUTDATED_SQL];

/// A run may take this many times as long as the slowest successful one among the last `COMPARED_RUNS`.
const SLOWDOWN_LIMIT: i64 = 3;
const COMPARED_RUNS: usize = 50;

fn resume(task: &Target) -> String {
    format!("ALTER TASK {} RESUME", task.sql_name)
}

impl Check<'_> {
    pub(super) fn tasks(&mut self, all: &[Task]) -> Result<()> {
        let may_have_streams = !self.facts.scope.is_whole || !self.facts.backlogs.is_empty();
        for task in all {
            let target = Target::from_task(task);
            if let Some(error) = legacy::task_suspension(self.view, task)? {
                self.report(outdated_sql::finding(&target, ProblemKind::Failing, &error));
                continue;
            }
            self.failed_run(task, &target)?;
            if task.live.is_some() && self.lacks_workers(&task.definition.warehouse) {
                let finding =
                    self.no_workers(&target, ProblemKind::Failing, &task.definition.warehouse, true);
                self.report(finding);
            }
            if let Some(finding) = self.blocked(task, &target, all)? {
                self.report(finding);
            }
            if let Some(finding) = self.overdue_run(task, &target)? {
                self.report(finding.explained_by(self.found(&target.subject, &[NO_WORKERS])));
            }
            // Parsing the body is the largest cost of this rule.
            if may_have_streams && let Some(cause) = stream_problem(self.view, task) {
                let finding = Finding::new(&target, STREAM_MISUSED, ProblemKind::Failing, cause);
                self.report(finding.acknowledgeable(0));
            }
        }
        Ok(())
    }

    /// A task that has not succeeded or been resumed since a run failed. Suspending it acknowledges the failure.
    fn failed_run(&mut self, task: &Task, target: &Target) -> Result<()> {
        if task.failures == 0 {
            return Ok(());
        }
        let run = tasks::last_failed_run(self.view, task)?;
        let failed_on_ms = run.as_ref().and_then(|run| run.completed_on_ms);
        if !task.started && !task.has_suspended_itself() && task.last_suspended_on_ms > failed_on_ms {
            return Ok(());
        }
        let error = run.as_ref().and_then(|run| run.error.as_ref());
        // Missing workers are a problem of their own, and the next run may succeed once they are back.
        let is_outage = error.is_some_and(|error| error.kind() == ErrorKind::Unavailable);
        let (suffix, remedy) = match task.has_suspended_itself() {
            true => ("; the task has suspended itself", resume(target)),
            false => ("", format!("EXECUTE TASK {}", target.sql_name)),
        };
        let finding = Finding::new(target, FAILED, ProblemKind::Failing, "")
            .with_remedy(remedy)
            .since(failed_on_ms)
            .latest(failed_on_ms)
            .acknowledgeable(run.as_ref().map_or(0, |run| run.number.0))
            .delayed(if is_outage { Delay::Extended } else { Delay::None });
        self.report(Finding { cause: Cause::FailedRun { run: run.map(Box::new), suffix }, ..finding });
        Ok(())
    }

    fn blocked(&self, task: &Task, target: &Target, all: &[Task]) -> Result<Option<Finding>> {
        let cannot_run =
            |cause: String| Finding::new(target, CANNOT_RUN, ProblemKind::Failing, cause).acknowledgeable(0);
        if let Some(blocked) = why_blocked(task, all) {
            return Ok(Some(cannot_run(blocked.cause).with_remedy(blocked.remedy)));
        }
        let Some(since_ms) = tasks::interrupted_on(self.view, &task.name)? else { return Ok(None) };
        let finding = match task.started {
            true => cannot_run(
                "a change has removed its SCHEDULE, AFTER or trigger, so only EXECUTE TASK runs it"
                    .to_owned(),
            ),
            false => cannot_run("OR REPLACE has left it suspended".to_owned()).with_remedy(resume(target)),
        };
        Ok(Some(finding.since(since_ms)))
    }

    /// A run that does not end, or that does not begin at its time.
    fn overdue_run(&self, task: &Task, target: &Target) -> Result<Option<Finding>> {
        let overdue = |cause: String| {
            Finding::new(target, OVERDUE, ProblemKind::Failing, cause).delayed(Delay::Extended)
        };
        let Some(run) = task.live.map(|number| tasks::task_run(self.view, number)).transpose()?.flatten()
        else {
            let is_idle = task.definition.schedule.is_some() && task.graph.is_none();
            let missed_ms = task.next_tick_ms.filter(|tick_ms| is_idle && self.now_ms - tick_ms > SLACK_MS);
            return Ok(missed_ms.map(|tick_ms| {
                overdue(format!("its run is overdue by {}", format_duration(self.now_ms - tick_ms)))
                    .since(tick_ms)
            }));
        };
        let began_ms = run.begun_on_ms.unwrap_or(run.scheduled_on_ms);
        let elapsed_ms = self.now_ms - began_ms;
        if elapsed_ms <= SLACK_MS || elapsed_ms <= SLOWDOWN_LIMIT * self.slowest_run_ms(task)? {
            return Ok(None);
        }
        let cause = format!(
            "its run has not ended after {}: SHOW JOBS has its statement",
            format_duration(elapsed_ms)
        );
        Ok(Some(overdue(cause).since(began_ms).acknowledgeable(run.number.0)))
    }

    fn slowest_run_ms(&self, task: &Task) -> Result<i64> {
        let runs = tasks::task_runs(self.view, Some(&task.name), None, COMPARED_RUNS)?;
        let successes = runs.iter().filter(|run| run.state == RunState::Succeeded);
        Ok(successes.filter_map(|run| Some(run.completed_on_ms? - run.begun_on_ms?)).max().unwrap_or(0))
    }
}
