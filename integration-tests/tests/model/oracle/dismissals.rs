//! ALTER PIPE … DISMISS: the pipe neither loads nor reports a dismissed version.
//!
//! The rules for all unloaded files cover the rest: nothing purges it, and VERIFY names it.

use stevedore_integration_tests::site::Row;

use super::delivery::{Delivery, Dismissal, Loader, State};
use super::directories::are_siblings;
use super::{Check, Oracle, Rule};

impl Oracle {
    fn pipe_skips_deliveries(&self) -> bool {
        self.pipe().is_some_and(|options| Loader { route: None, options: options.clone() }.skips_deliveries())
    }

    /// With the pipe's files right before and after the statement.
    pub fn see_dismissal(&mut self, before: &[Row], after: &[Row]) -> Check {
        let has_deliveries = self.pipe_skips_deliveries();
        let is_given_up = |report: &&Row| matches!(report["state"].as_str(), "failed" | "skipped");
        if let Some(report) = before.iter().filter(is_given_up).find(|report| after.contains(report)) {
            return Rule::WrongDismissal.broken(format!("'{}' was not dismissed", report["file"]));
        }
        // Otherwise a record may be about an earlier version.
        let is_current = self.running_pipe().is_some() && !self.is_pipe_stopped;
        for report in after.iter().filter(|report| report["state"] == "dismissed" && !before.contains(report))
        {
            let file = self.deliveries.iter_mut().find(|file| file.exists() && file.name == report["file"]);
            if let Some(file) = file {
                let is_sure = is_current && !has_deliveries && file.state == State::New && !file.had_faults;
                file.dismissal = if is_sure { Dismissal::Sure } else { Dismissal::Possible };
            }
        }
        Ok(())
    }

    /// The pipe's records may have been lost, or have returned from a backup.
    pub(super) fn doubt_dismissals(&mut self) {
        for delivery in self.deliveries.iter_mut().filter(|delivery| delivery.dismissal == Dismissal::Sure) {
            delivery.dismissal = Dismissal::Possible;
        }
    }

    /// A new file does not load without the dismissed files of its directory.
    pub(super) fn has_dismissed_sibling(&self, file: &Delivery, reports: &[Row]) -> bool {
        let is_cause =
            |report: &Row| are_siblings(&report["file"], &file.name) && report["state"] == "dismissed";
        self.pipe_skips_deliveries() && reports.iter().any(is_cause)
    }
}
