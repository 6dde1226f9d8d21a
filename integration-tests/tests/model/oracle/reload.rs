//! ALTER PIPE … RELOAD replaces the rows of a file at once, and only if nobody has deleted or updated any of them.

use stevedore_integration_tests::site::Row;

use super::delivery::{Delivery, Loader, State};
use super::table::id_of;
use super::{Check, Oracle, Rule};
use crate::model::content::delivery_of;
use crate::model::operations::{Opt, Options, Reloading};

/// The pipe's COPY, without the options that decide whether a file is due, or delete it.
pub fn reloader_of(pipe: &Options, reloading: Reloading) -> Loader {
    use Opt::*;
    let mut options = pipe.clone();
    options.retain(|option| {
        !matches!(option, Marker | SkipDelivery | SkipChanged | Replace | Append | FailChanged | Purge)
    });
    // It takes only the versions that were loaded.
    options.push(SkipChanged);
    if reloading == Reloading::Pattern {
        options.push(Pattern);
    }
    Loader { route: None, options }
}

fn is_untouched(row: &Row) -> bool {
    row["job"] != "NULL" && row["v"] != "updated" && row["note"] != "filled"
}

impl Oracle {
    /// That of a reload which may have committed since the table was last seen.
    pub(super) fn reloader(&self) -> Option<&Loader> {
        self.step.intents.iter().find_map(|intent| intent.reloader.as_ref())
    }

    /// Whether a reload explains that `removed` has rows of a file, which has new rows too.
    pub(super) fn is_reloaded(&self, number: usize, removed: &[&Row]) -> bool {
        let file = &self.deliveries[number];
        let replaced: Vec<&Row> =
            removed.iter().copied().filter(|row| delivery_of(id_of(row)) == number).collect();
        let is_replaced = |token: &String| replaced.iter().any(|row| row["token"] == *token);
        // A restore can return to an earlier endpoint, and so to an earlier load of the file.
        let is_whole = self.lost_histories > 1
            || file.load.as_ref().is_some_and(|load| load.tokens.iter().all(is_replaced));
        self.reloader().is_some()
            && file.state != State::Removed
            && !replaced.is_empty()
            && is_whole
            && replaced.iter().all(|row| is_untouched(row))
    }

    pub(super) fn see_reload(&mut self, number: usize, rows: &[Row]) -> Check {
        let file = &self.deliveries[number];
        let reloader = self.reloader().unwrap().clone();
        let mut loaders = vec![reloader.clone()];
        if file.possibly_loaded_with(Opt::Purge) {
            loaders.push(Loader { route: None, options: [reloader.options, vec![Opt::Purge]].concat() });
        }
        // A REVERT … FORGET and another load look the same.
        if matches!(file.state, State::New | State::Undecided) {
            loaders.extend(self.loaders());
        }
        self.deliveries[number].state = State::Undecided;
        self.step.reloaded.push(number);
        self.see_load(number, rows, loaders)
    }

    /// A file that fails can fail the whole statement.
    pub(super) fn may_fail_reload(&self, reloader: &Loader) -> bool {
        let mut files = self
            .deliveries
            .iter()
            .filter(|file| file.exists() && file.state != State::New && reloader.lists(file));
        files.any(|file| self.may_fail(reloader, file) || !file.content.is_complete())
    }

    /// The numbers of the deliveries that surely have no obstacle.
    pub fn reloadable(&self, reloading: Reloading) -> Vec<usize> {
        let knows_sources = !self.has_unknown_sources && self.lost_histories == 0 && !self.is_sealed;
        let Some(pipe) = self.pipe().filter(|_| knows_sources) else { return Vec::new() };
        let reloader = reloader_of(pipe, reloading);
        let is_reloadable = |file: &&Delivery| {
            let mut rows = self.rows.values().filter(|row| delivery_of(id_of(row)) == file.number);
            file.state == State::Loaded
                && file.exists()
                && reloader.selects(file)
                && !self.may_fail(&reloader, file)
                && !file.possibly_loaded_with(Opt::Purge)
                && self.is_intact(file)
                && rows.all(is_untouched)
                && self
                    .versions(&file.name)
                    .all(|old| old.number == file.number || old.state == State::Removed)
        };
        self.deliveries.iter().filter(is_reloadable).map(|file| file.number).collect()
    }

    /// After a reload that succeeded undisturbed, with what was [`Self::reloadable`] before it.
    pub fn check_reload(&self, reloading: Reloading, reloadable: &[usize], result: &[Row]) -> Check {
        let is_dry_run = reloading == Reloading::DryRun;
        for number in reloadable.iter().chain(&self.step.reloaded) {
            let file = &self.deliveries[*number];
            let rows = file.load.as_ref().unwrap().tokens.len().to_string();
            let report = result.iter().find(|report| report["file"] == file.name);
            let is_right = report.is_some_and(|report| {
                if is_dry_run {
                    report["status"] == "would_reload" && report["rows_before"] == rows
                } else {
                    report["status"] == "reloaded"
                        && report["rows_after"] == rows
                        && self.step.reloaded.contains(number)
                }
            });
            if !is_right {
                let reloaded = &self.step.reloaded;
                return Rule::WrongReload.broken(format!(
                    "{file} is reported as {report:?}; the deliveries {reloaded:?} were reloaded"
                ));
            }
        }
        Ok(())
    }
}
