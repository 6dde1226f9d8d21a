//! ON_ERROR = SKIP_DELIVERY: the files of a marked directory load in one job, or not at all. And directories whose loaded files
//! are all gone, which ON_CHANGE treats like one changed file.

use stevedore_integration_tests::site::Row;

use super::delivery::{Delivery, Loader, State};
use super::{Check, Oracle, Rule, Setting};
use crate::model::operations::Opt;

pub fn are_siblings(a: &str, b: &str) -> bool {
    a != b && a.split('/').next() == b.split('/').next()
}

/// Whether the pipe has given up on another file of the directory.
pub fn waits_for_sibling(pipe: &Loader, file: &Delivery, reports: &[Row]) -> bool {
    let is_cause = |report: &Row| {
        are_siblings(&report["file"], &file.name) && matches!(report["state"].as_str(), "failed" | "skipped")
    };
    pipe.skips_deliveries() && reports.iter().any(is_cause)
}

impl Oracle {
    fn siblings(&self, file: &Delivery) -> impl Iterator<Item = &Delivery> {
        self.deliveries.iter().filter(|other| !other.is_withdrawn && are_siblings(&other.name, &file.name))
    }

    /// Whether `old` is in the directory of `new`, and no file has its name any more.
    pub(super) fn has_vanished_beside(&self, old: &Delivery, new: &Delivery) -> bool {
        are_siblings(&old.name, &new.name) && !self.versions(&old.name).any(Delivery::exists)
    }

    /// Whether the directory has lost a loaded file, and has none left from another job. A purged file does not count as lost.
    pub(super) fn may_overwrite_directory(&self, file: &Delivery) -> bool {
        let is_lost = |old: &Delivery| {
            self.has_vanished_beside(old, file)
                && !matches!(old.state, State::New | State::Removed)
                && !old.is_surely_purged()
        };
        let is_left = |other: &Delivery| {
            other.exists()
                && other.state == State::Loaded
                && other.job().is_some()
                && other.job() != file.job()
        };
        self.deliveries.iter().any(is_lost) && !self.siblings(file).any(is_left)
    }

    pub(super) fn has_unfinished_sibling(&self, loader: &Loader, file: &Delivery) -> bool {
        loader.skips_deliveries() && self.siblings(file).any(|other| other.name.ends_with(".part"))
    }

    /// Whether it, or a file that must load with it, is newer than a marker that may have released other files.
    pub(super) fn may_await_new_marker(&self, loader: &Loader, file: &Delivery) -> bool {
        let marker = self.marked.iter().find(|(directory, _)| file.name.starts_with(*directory));
        let Some((directory, earlier)) = marker.filter(|_| loader.has(Opt::Marker)) else { return false };
        let is_late = file.number >= *earlier
            || (loader.skips_deliveries() && self.siblings(file).any(|other| other.number >= *earlier));
        is_late
            && self
                .deliveries
                .iter()
                .any(|other| other.name.starts_with(directory) && other.state != State::New)
    }

    pub(super) fn may_withhold(&self, loader: &Loader, file: &Delivery) -> bool {
        self.has_unfinished_sibling(loader, file)
            || self.may_await_new_marker(loader, file)
            || loader.skips_deliveries()
                && self.siblings(file).any(|other| {
                    loader.lists(other) && (self.may_fail(loader, other) || self.may_skip(loader, other))
                })
    }

    /// `loaded` has the files whose rows have just appeared. Outside calm steps, a sibling may be late or hidden.
    pub(super) fn check_whole_directories(&self, loaded: &[usize]) -> Check {
        if self.step.setting != Setting::Calm {
            return Ok(());
        }
        for file in loaded.iter().map(|number| &self.deliveries[*number]) {
            let loaders = &file.load.as_ref().unwrap().loaders;
            for other in self.siblings(file) {
                let belongs = loaders.iter().all(|loader| loader.skips_deliveries() && loader.selects(other));
                let is_left = other.exists() && other.state == State::New;
                let is_apart =
                    self.loaders().len() == 1 && loaded.contains(&other.number) && other.job() != file.job();
                if belongs && (is_left || is_apart) {
                    return Rule::PartialDirectory.broken(format!("{file} was loaded without {other}"));
                }
            }
        }
        Ok(())
    }
}
