//! The pipes, tasks and views that are suspended because their SQL had another meaning in 0.3.0.

use stevedore_bind::legacy;
use stevedore_parser::legacy::require_current;
use stevedore_state::catalog::{self, views};
use stevedore_state::level::feature_level;
use stevedore_types::feature_level::KNOWN_LEVEL;
use stevedore_types::{Error, Result};

use super::Check;
use crate::finding::Finding;
use crate::problem::ProblemKind;
use crate::target::Target;

pub(super) const OUTDATED_SQL: &str = "outdated_sql";

pub(super) fn finding(target: &Target, kind: ProblemKind, error: &Error) -> Finding {
    Finding::new(target, OUTDATED_SQL, kind, format!("it is suspended: {error}"))
}

impl Check<'_> {
    pub(super) fn views(&mut self) -> Result<()> {
        // Coordinators of the previous release cannot record the problem of a view.
        if !self.facts.scope.is_whole || feature_level(self.view)? < KNOWN_LEVEL {
            return Ok(());
        }
        for database in catalog::databases(self.view)? {
            for view in views::of_database(self.view, database.id)? {
                if let Err(error) = require_current(&legacy::view_definition(self.view, &view)?.query) {
                    self.report(finding(
                        &Target::from_view(&database.name, &view),
                        ProblemKind::Failing,
                        &error,
                    ));
                }
            }
        }
        Ok(())
    }
}
