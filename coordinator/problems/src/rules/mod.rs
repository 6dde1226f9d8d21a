//! The rules that decide what a problem is. They read one view of the state, and what the survey has gathered beforehand.
//!
//! Each kind of object has rules for the errors that it knows of, and one for work that has waited too long for any reason.

mod copied_directory;
mod keyed;
mod outdated_sql;
mod pipes;
pub(crate) mod processes;
mod stages;
mod streams;
mod tasks;
mod warnings;
mod webhooks;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use stevedore_proto::v1::{CoordinatorStatus, WorkerStatus};
use stevedore_state::jobs;
use stevedore_state::problems::{ProblemKey, Subject};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{StreamId, TableId};
use stevedore_types::worker_group::WorkerGroup;

use crate::finding::{Delay, Finding, HOUR_MS};
use crate::inspector::StreamBacklog;
use crate::problem::ProblemKind;
use crate::scope::Scope;
use crate::target::{TableNames, Target};

/// Work may wait this much longer than the settings of its object explain.
const SLACK_MS: i64 = HOUR_MS;
/// Work may wait this long for a paused pipe or a suspended task.
const PAUSE_LIMIT_MS: i64 = 24 * HOUR_MS;
const NO_WORKERS: &str = "no_workers";
const TABLE_REPLACED: &str = "table_replaced";

/// What is known from outside the state.
pub(crate) struct Facts {
    pub(crate) view: Arc<dyn ReadView>,
    pub(crate) scope: Scope,
    pub(crate) now_ms: UnixMillis,
    /// `None` leaves out load warnings.
    pub(crate) warnings_since_ms: Option<UnixMillis>,
    pub(crate) coordinators: Vec<CoordinatorStatus>,
    /// `None` if the leader did not respond.
    pub(crate) workers: Option<Vec<WorkerStatus>>,
    pub(crate) autoscaled: BTreeSet<WorkerGroup>,
    /// Lacks the streams whose tables could not be read.
    pub(crate) backlogs: HashMap<StreamId, StreamBacklog>,
    /// By change table. Lacks those that could not be read in time.
    pub(crate) retention_errors: HashMap<TableId, Option<String>>,
    /// The statements that make keyed tables follow the tables that have taken the names of their change tables. Lacks those for
    /// external tables, and those that could not be rendered in time.
    pub(crate) keyed_replacements: HashMap<TableId, String>,
}

#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) open: Vec<Finding>,
    /// These are not open now, but have not been shown to be resolved either. Failed files are being retried, for example.
    pub(crate) undecided: BTreeSet<ProblemKey>,
}

struct Check<'a> {
    facts: &'a Facts,
    view: &'a dyn ReadView,
    now_ms: UnixMillis,
    tables: TableNames,
    with_workers: Option<BTreeSet<WorkerGroup>>,
    /// The warehouses without workers for which work is waiting.
    starved: BTreeSet<WorkerGroup>,
    findings: Findings,
}

/// May read all pipes, tasks and recent warnings, so it must not run on an async thread.
pub(crate) fn apply(facts: &Facts) -> Result<Findings> {
    let view = &*facts.view;
    let mut check = Check {
        facts,
        view,
        now_ms: facts.now_ms,
        tables: TableNames::read(view)?,
        with_workers: facts.workers.as_deref().map(processes::warehouses_with_workers),
        starved: BTreeSet::new(),
        findings: Findings::default(),
    };
    // Any task may be the consumer that explains an old backlog.
    let is_old =
        |backlog: &StreamBacklog| backlog.oldest_change_ms.is_some_and(|ms| facts.now_ms - ms > SLACK_MS);
    let lacks_consumers = !facts.scope.is_whole && facts.backlogs.values().any(is_old);
    let all_tasks = if lacks_consumers { &stevedore_state::tasks::tasks(view)? } else { &facts.scope.tasks };
    // Later rules refer to the problems that earlier ones have found.
    check.copied_directory()?;
    check.pipes()?;
    check.stages()?;
    check.tasks(all_tasks)?;
    check.streams(all_tasks)?;
    check.keyed_tables()?;
    check.views()?;
    check.load_warnings()?;
    check.webhooks()?;
    check.warehouses()?;
    let mut findings = check.findings;
    findings.open.extend(processes::find(&facts.coordinators, facts.workers.as_deref().unwrap_or_default()));
    Ok(findings)
}

impl Check<'_> {
    fn report(&mut self, finding: Finding) {
        self.findings.open.push(finding);
    }

    fn leave_undecided(&mut self, target: &Target, codes: &[&str]) {
        for code in codes {
            let key = ProblemKey { subject: target.subject.clone(), code: (*code).to_owned() };
            self.findings.undecided.insert(key);
        }
    }

    /// The first problem of the object that has one of the codes.
    fn found(&self, subject: &Subject, codes: &[&str]) -> Option<ProblemKey> {
        let is_wanted =
            |found: &&Finding| found.target.subject == *subject && codes.contains(&found.code.as_str());
        self.findings.open.iter().find(is_wanted).map(Finding::key)
    }

    fn lacks_workers(&self, warehouse: &WorkerGroup) -> bool {
        self.with_workers.as_ref().is_some_and(|groups| !groups.contains(warehouse))
    }

    /// A warehouse may be scaled to zero while nothing waits for it, so that is not announced.
    fn no_workers(
        &mut self,
        target: &Target,
        kind: ProblemKind,
        warehouse: &WorkerGroup,
        has_work: bool,
    ) -> Finding {
        let finding =
            Finding::new(target, NO_WORKERS, kind, format!("warehouse '{warehouse}' has no workers"));
        if !has_work {
            return finding.delayed(Delay::Indefinite);
        }
        self.starved.insert(warehouse.clone());
        let subject = Subject::Warehouse(warehouse.to_string());
        let of_warehouse = ProblemKey { subject, code: NO_WORKERS.to_owned() };
        finding.delayed(self.start_delay(warehouse)).explained_by(Some(of_warehouse))
    }

    fn start_delay(&self, warehouse: &WorkerGroup) -> Delay {
        if self.facts.autoscaled.contains(warehouse) { Delay::Extended } else { Delay::Long }
    }

    fn warehouses(&mut self) -> Result<()> {
        for (warehouse, slots) in jobs::wanted_slots(self.view)? {
            if slots > 0 && self.lacks_workers(&warehouse) {
                self.starved.insert(warehouse);
            }
        }
        for warehouse in std::mem::take(&mut self.starved) {
            let cause = format!("work is waiting, and it has no workers: start one with --group {warehouse}");
            let finding =
                Finding::new(&Target::from_warehouse(&warehouse), NO_WORKERS, ProblemKind::Cluster, cause);
            self.report(finding.delayed(self.start_delay(&warehouse)));
        }
        Ok(())
    }
}
