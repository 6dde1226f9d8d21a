//! The problem of a data directory that is a copy.

use stevedore_state::accounts::Object;
use stevedore_state::copied_directory::{CopiedDirectory, PROBLEM_CODE, copied_directory};
use stevedore_state::keyed;
use stevedore_state::problems::{ProblemKey, Subject};
use stevedore_types::Result;

use super::Check;
use crate::finding::{Delay, Finding};
use crate::problem::ProblemKind;
use crate::target::Target;

pub(super) fn problem_key(copy: &CopiedDirectory) -> ProblemKey {
    ProblemKey { subject: Subject::Coordinator(copy.coordinator_id.0), code: PROBLEM_CODE.to_owned() }
}

impl Check<'_> {
    pub(super) fn copied_directory(&mut self) -> Result<()> {
        if !self.facts.scope.is_whole {
            return Ok(());
        }
        let Some(copy) = copied_directory(self.view)? else { return Ok(()) };
        let target = Target::new(problem_key(&copy).subject, &copy.coordinator_name, Object::Everything);
        let kind =
            if self.has_waiting_external_table()? { ProblemKind::Cluster } else { ProblemKind::Warning };
        let cause = format!(
            "{}. If the original is no longer used, the remedy allows purges and refreshes; files that were kept until then stay",
            copy.describe()
        );
        self.report(
            Finding::new(&target, PROBLEM_CODE, kind, cause).with_remedy(copy.remedy()).delayed(Delay::Short),
        );
        Ok(())
    }

    fn has_waiting_external_table(&self) -> Result<bool> {
        for table in self.facts.scope.keyed_tables.iter().map(|keyed| keyed.table) {
            if keyed::record(self.view, table)?.is_external()
                && keyed::status(self.view, table)?.pending_since_ms.is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
