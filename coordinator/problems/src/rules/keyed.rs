//! The problems of keyed tables.

use stevedore_jobs::keyed::waits_for_held_files;
use stevedore_pipes::keyed_status::{Health, WITHHELD};
use stevedore_state::accounts::Object;
use stevedore_state::copied_directory::copied_directory;
use stevedore_state::keyed::KeyedTable;
use stevedore_state::{external_catalogs, problems, streams};
use stevedore_types::privilege::Privilege;
use stevedore_types::{ErrorKind, Result};

use super::copied_directory::problem_key;
use super::{Check, SLACK_MS, TABLE_REPLACED};
use crate::finding::{Delay, Finding, format_duration};
use crate::problem::ProblemKind;
use crate::target::Target;

const RETENTION_BLOCKED: &str = "retention_blocked";

fn guarded(finding: Finding, keyed: &KeyedTable) -> Finding {
    finding.guarded(Privilege::Select, Object::Table(keyed.definition.change_table), WITHHELD)
}

impl Check<'_> {
    pub(super) fn keyed_tables(&mut self) -> Result<()> {
        for keyed in &self.facts.scope.keyed_tables {
            let Some(target) = self.tables.target(self.view, keyed.table)? else { continue };
            self.refreshes(keyed, &target)?;
            self.replaced_change_table(keyed, &target)?;
            match self.facts.retention_errors.get(&keyed.definition.change_table) {
                Some(Some(error)) => {
                    let cause = format!("CHANGE_RETENTION deletes no rows: {error}");
                    let finding = Finding::new(&target, RETENTION_BLOCKED, ProblemKind::Warning, cause);
                    self.report(guarded(finding, keyed).acknowledgeable(0));
                }
                None if keyed.options.change_retention_ms.is_some() => {
                    self.leave_undecided(&target, &[RETENTION_BLOCKED])
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn refreshes(&mut self, keyed: &KeyedTable, target: &Target) -> Result<()> {
        let warehouse = &keyed.options.warehouse;
        let Health { status, lag_ms, .. } = Health::read(self.view, keyed, true, self.now_ms)?;
        // It would fail again, and the problem of the pipe has the remedy.
        let is_blocked = status.failure.is_some() && waits_for_held_files(self.view, keyed)?;
        let refresh = format!("ALTER TABLE {} REFRESH", target.sql_name);
        let remedy = (!is_blocked).then(|| refresh.clone());
        let mut explanation = None;
        if let Some(copy) = copied_directory(self.view)?
            && external_catalogs::link(self.view, keyed.table)?.is_some()
        {
            explanation = Some(problem_key(&copy));
        } else if let Some(failure) = status.failure {
            // Another engine has changed its rows.
            let needs_rebuild = failure.error.kind() == ErrorKind::Conflict
                && !failure.error.is_retryable()
                && external_catalogs::link(self.view, keyed.table)?.is_some();
            let mut finding = Finding::new(
                target,
                "refresh_failed",
                ProblemKind::RefreshFailing,
                failure.error.to_string(),
            )
            .with_remedy(if needs_rebuild { Some(format!("{refresh} FULL")) } else { remedy.clone() })
            .since(failure.since_ms)
            .latest(failure.last_ms)
            .delayed(Delay::Short);
            if failure.error.kind() != ErrorKind::PermissionDenied {
                finding = guarded(finding, keyed);
            }
            explanation = Some(finding.key());
            self.report(finding);
        } else if self.lacks_workers(warehouse) && lag_ms > keyed.options.max_delay_ms() {
            let finding = self.no_workers(target, ProblemKind::RefreshFailing, warehouse, true);
            explanation = Some(finding.key());
            self.report(finding);
        }
        if lag_ms > keyed.options.max_delay_ms().saturating_add_signed(SLACK_MS) {
            let cause = format!("a change has waited for {}", format_duration(lag_ms.cast_signed()));
            let finding = Finding::new(target, "refresh_behind", ProblemKind::Behind, cause)
                .with_remedy(remedy)
                .since(status.pending_since_ms)
                .latest(status.pending_since_ms)
                .delayed(Delay::Extended)
                .explained_by(explanation);
            self.report(finding);
        }
        Ok(())
    }

    fn replaced_change_table(&mut self, keyed: &KeyedTable, target: &Target) -> Result<()> {
        let Some(successor) = self.successor(problems::change_table_takeover(self.view, keyed)?)? else {
            return Ok(());
        };
        let table = &successor.target.sql_name;
        let mut cause = format!(
            "it follows the table that was {table}, and misses the changes in the one that has this name now: \
             create it again FROM CHANGES {table}"
        );
        if !streams::streams_on(self.view, keyed.table)?.is_empty() {
            cause.push_str("; consume its streams first, because that discards their unconsumed changes");
        }
        let finding = Finding::new(target, TABLE_REPLACED, ProblemKind::Behind, cause)
            .with_remedy(self.facts.keyed_replacements.get(&keyed.table).cloned())
            .since(successor.since_ms)
            .acknowledgeable(successor.since_ms.unsigned_abs());
        self.report(finding);
        Ok(())
    }
}
