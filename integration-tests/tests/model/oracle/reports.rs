//! Checks an idle site: what had to be loaded is loaded, and the pipe, VERIFY, rejects and streams tell the truth.

use std::collections::BTreeMap;

use stevedore_integration_tests::site::Row;

use super::delivery::{Delivery, Dismissal, Loader, State};
use super::directories::waits_for_sibling;
use super::table::id_of;
use super::{Check, Oracle, Rule};
use crate::model::content::{Content, bad_record, delivery_of};
use crate::model::operations::{Opt, Options, Route};

/// Whether the webhook has heard of such a problem, and not of its end.
fn has_open_incident(alerts: &[String], code: &str) -> bool {
    let last = alerts.iter().rfind(|alert| alert.contains(&format!(r#""code":"{code}""#)));
    last.is_some_and(|alert| !alert.contains("PROBLEM_RESOLVED"))
}

impl Oracle {
    pub(super) fn unloaded(&self, loader: &Loader) -> impl Iterator<Item = &Delivery> {
        self.deliveries
            .iter()
            .filter(|file| file.exists() && file.state == State::New && loader.selects(file))
    }

    /// After a load that succeeded undisturbed.
    pub fn check_load(&self, route: Route, options: &Options) -> Check {
        let loader = &Loader { route: Some(route), options: options.clone() };
        for file in self.unloaded(loader).filter(|file| !self.may_withhold(loader, file)) {
            if !self.must_wait(loader, file) && !self.may_skip(loader, file) && !self.may_fail(loader, file) {
                return Rule::NeverLoaded.broken(format!("{route:?} {options:?} did not load {file}"));
            }
        }
        Ok(())
    }

    pub fn check_pipe(&mut self, status: &Row, files: &[Row], alerts: &[String]) -> Check {
        let (state, reason) = (status["state"].as_str(), &status["state_reason"]);
        self.is_pipe_stopped = state == "STOPPED_WOULD_RELOAD";
        let pipe = &match (state, self.running_pipe()) {
            ("RUNNING", Some(pipe)) => pipe,
            ("PAUSED", None) => return Ok(()),
            ("STOPPED_WOULD_RELOAD", _) if self.may_stop() && reason.contains("ADOPT") => return Ok(()),
            _ => return Rule::WrongPipeState.broken(format!("{state}: {reason}")),
        };
        for file in self.unloaded(pipe) {
            let Some(report) = files.iter().find(|report| report["file"] == file.name) else {
                return Rule::NeverLoaded.broken(format!("the pipe neither loads nor reports {file}"));
            };
            let state = report["state"].as_str();
            if file.dismissal == Dismissal::Sure && state != "dismissed" {
                return Rule::WrongDismissal.broken(format!("{file} was dismissed, but is {state}"));
            }
            let has_cause = match state {
                "dismissed" => file.dismissal != Dismissal::Never,
                "waiting" => {
                    self.must_wait(pipe, file)
                        || self.may_await_new_marker(pipe, file)
                        || waits_for_sibling(pipe, file, files)
                        || self.has_unfinished_sibling(pipe, file)
                        || self.has_dismissed_sibling(file, files)
                }
                "skipped" => self.may_skip(pipe, file),
                "failed" => self.may_fail(pipe, file) || file.may_stay_failed,
                _ => false,
            };
            if !has_cause {
                return Rule::WronglyHeldBack.broken(format!("{file} is {state}: {}", report["reason"]));
            }
            if !matches!(state, "waiting" | "dismissed") && !has_open_incident(alerts, "files_failed") {
                return Rule::SilentlySkipped.broken(format!("{file} is {state} without an alert"));
            }
        }
        for file in self.deliveries.iter_mut().filter(|file| file.exists()) {
            file.may_stay_failed =
                files.iter().any(|report| report["file"] == file.name && report["state"] == "failed");
        }
        Ok(())
    }

    fn may_stop(&self) -> bool {
        let was_cleared = self.deliveries.iter().any(|file| file.is_in_cleared_history);
        (self.lost_histories > 0 || was_cleared) && !self.rows.is_empty() && !self.step.has_adopted
    }

    pub(super) fn is_intact(&self, file: &Delivery) -> bool {
        self.has_all_rows(file) && file.content.is_complete()
    }

    /// Whether no row of its load has been removed.
    pub(super) fn has_all_rows(&self, file: &Delivery) -> bool {
        file.load.as_ref().is_some_and(|load| load.tokens.iter().all(|token| self.rows.contains_key(token)))
    }

    pub fn check_verify(&self, report: &[Row]) -> Check {
        for file in
            self.deliveries.iter().filter(|file| file.version.is_some() && !file.name.ends_with(".part"))
        {
            let status = report.iter().find(|row| row["file"] == file.name).map(|row| row["status"].as_str());
            // A restore can return to an earlier endpoint, from which the file was loaded too.
            let has_earlier_load = self.lost_histories > 1
                && self
                    .rows
                    .values()
                    .any(|row| delivery_of(id_of(row)) == file.number && Some(&row["job"]) != file.job());
            let counts = (file.exists() || file.state == State::Loaded) && !has_earlier_load;
            if counts && matches!(status, None | Some("ok")) && !self.is_intact(file) {
                return Rule::VerifyPasses
                    .broken(format!("VERIFY says {status:?}, but rows of {file} are missing"));
            }
            let is_sound = |version: &Delivery| match version.state {
                State::Loaded => self.is_intact(version),
                State::New | State::Removed => version.number != file.number,
                State::Forgotten | State::Undecided => false,
            };
            let passes = status == Some("ok") || (self.is_sealed && status == Some("sealed"));
            let is_countable = !file.is_withdrawn && !self.has_unknown_sources && self.lost_histories == 0;
            if is_countable && self.versions(&file.name).all(is_sound) && !passes {
                return Rule::VerifyFails.broken(format!("VERIFY says {status:?} for {file}"));
            }
        }
        Ok(())
    }

    fn with_rejects(&self) -> impl Iterator<Item = &Delivery> {
        self.deliveries
            .iter()
            .filter(|file| file.content == Content::BadRow && file.surely_loaded_with(Opt::Rejects))
    }

    pub fn expects_rejects(&self) -> bool {
        self.with_rejects().next().is_some()
    }

    pub fn check_rejects(&self, rejects: &[Row]) -> Check {
        for (file, job) in self.with_rejects().filter_map(|file| Some((file, file.job()?))) {
            let record = bad_record(file.number);
            let found =
                rejects.iter().filter(|row| row["job"] == *job && row["raw_record"] == record).count();
            let expected = match file.state {
                State::Loaded => 1..=1,
                State::Removed | State::New => 0..=0,
                State::Forgotten | State::Undecided => 0..=1,
            };
            if !expected.contains(&found) {
                return Rule::WrongRejects.broken(format!("{file} has {found} rejected rows"));
            }
        }
        Ok(())
    }

    /// The changes that were consumed must add up to the table.
    pub fn check_stream(&self, mirror: &[Row]) -> Check {
        let mut excess: BTreeMap<_, i32> =
            self.rows.iter().map(|(token, row)| ((token, &row["v"]), -1)).collect();
        for row in mirror {
            *excess.entry((&row["token"], &row["v"])).or_default() += row["weight"].parse::<i32>().unwrap();
        }
        excess.retain(|_, count| *count != 0);
        if excess.is_empty() {
            Ok(())
        } else {
            Rule::WrongStream.broken(format!("the consumer is off by {excess:?}"))
        }
    }
}
