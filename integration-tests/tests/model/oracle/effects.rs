//! What each operation does to the load history and the catalog, and when it may fail.

use stevedore_integration_tests::site::Row;

use super::delivery::{Delivery, Dismissal, Loader, State};
use super::reload::reloader_of;
use super::table::id_of;
use super::{Check, Intent, Oracle, Outcome, Rule, Setting};
use crate::model::operations::{Adoption, Dml, Op, Opt, Reloading, Reversal, Route};
use crate::model::statements;

impl Oracle {
    /// Returns `None` if there is nothing to apply the operation to.
    pub fn begin(&mut self, op: &Op) -> Option<Intent> {
        self.operations += 1;
        let (tokens, job, deliveries) = Default::default();
        let mut intent = Intent {
            number: self.operations,
            op: op.clone(),
            tokens,
            job,
            deliveries,
            reloader: None,
            is_done: false,
        };
        let tokens = |selects: &dyn Fn(&Row) -> bool| {
            self.rows.values().filter(|row| selects(row)).map(|row| row["token"].clone()).collect()
        };
        match op {
            Op::Poll | Op::DropPipe | Op::Pause | Op::Refresh | Op::Retry | Op::Adopt(_) | Op::Reload(_)
                if self.pipe().is_none() =>
            {
                return None;
            }
            Op::Dismiss if self.pipe().is_none() || self.step.setting != Setting::Calm => return None,
            Op::ReplaceKeyed | Op::ReplaceKeyedBadly if !self.can_replace_keyed() => return None,
            Op::Resume if !self.catalog.is_paused => return None,
            Op::Adopt(Adoption::History | Adoption::Nothing) if !self.is_pipe_stopped => return None,
            Op::Load(Route::Upload, _) if self.deliveries.iter().all(|file| file.version.is_some()) => {
                return None;
            }
            Op::Change(_, remainder) => intent.tokens = tokens(&|row| id_of(row) % 4 == *remainder),
            Op::Reload(reloading) if *reloading != Reloading::DryRun => {
                intent.reloader = self.pipe().map(|pipe| reloader_of(pipe, *reloading));
            }
            // An empty copy gets no history.
            Op::CopyToSpare if self.rows.is_empty() => return None,
            Op::SwapWith => intent.tokens = self.tokens_after_copy()?,
            Op::AdoptOnTable(_) if !self.is_just_rebuilt => return None,
            Op::Truncate | Op::Recreate => intent.tokens = tokens(&|_| true),
            Op::Revert(name, reversal) => {
                if *reversal == Reversal::Job {
                    intent.job = Some(self.versions(name).rev().find_map(Delivery::job)?.clone());
                }
                for delivery in &self.deliveries {
                    if delivery.state == State::Loaded && intent.reverts(delivery) {
                        intent.deliveries.push(delivery.number);
                        intent.tokens.extend(delivery.load.iter().flat_map(|load| load.tokens.clone()));
                    }
                }
            }
            _ => {}
        }
        // These can remove the pipe's record of a file.
        if matches!(
            op,
            Op::CreatePipe(_) | Op::DropPipe | Op::Restore | Op::Adopt(_) | Op::ChangeEndpoint { .. }
        ) {
            self.doubt_dismissals();
        }
        self.doubt_not_null(op);
        self.track_rebuilds(op);
        self.step.intents.push(intent.clone());
        Some(intent)
    }

    pub fn end(&mut self, intent: &Intent, outcome: &Outcome) -> Check {
        let index = self.step.intents.iter().position(|known| known.number == intent.number).unwrap();
        if let Outcome::Failed(error) = outcome {
            // A failed statement explains no change.
            self.step.intents.remove(index);
            if self.step.setting == Setting::Calm && !self.may_refuse(intent, error) {
                return Rule::UnexpectedError.broken(format!("{:?}: {error}", intent.op));
            }
            return Ok(());
        }
        let is_done = *outcome == Outcome::Done;
        self.step.intents[index].is_done = is_done;
        if is_done && self.step.setting == Setting::Calm && self.reverts_purged_deliveries(intent) {
            return Rule::RowsLost
                .broken(format!("{:?} removed several deliveries, some of them purged", intent.op));
        }
        self.track_nulls(&intent.op, is_done);
        if intent.op == Op::Consume && is_done && self.step.setting == Setting::Calm {
            self.may_have_stream_removals = false;
        }
        if is_done && intent.op == Op::ReplaceKeyedBadly {
            return Rule::WrongKeyedTable.broken("a build that must fail has succeeded");
        }
        self.track_keyed_definition(&intent.op, is_done);
        self.apply(intent, is_done);
        Ok(())
    }

    /// Whether an operation has a reason to fail although nothing disturbs it.
    fn may_refuse(&self, intent: &Intent, error: &str) -> bool {
        match &intent.op {
            Op::Load(route, options) => {
                let loader = Loader { route: Some(*route), options: options.clone() };
                let mut files = self.deliveries.iter().filter(|file| file.exists() && loader.lists(file));
                files.any(|file| file.state != State::Loaded && self.may_fail(&loader, file))
            }
            Op::SetNotNull { .. } => self.may_have_nulls(),
            Op::ReplaceKeyedBadly => true,
            Op::NumberColumn => {
                error.contains("has unconsumed updates or deletes") && self.may_have_stream_removals
            }
            Op::Reload(_) => intent.reloader.as_ref().is_some_and(|reloader| self.may_fail_reload(reloader)),
            Op::SwapWith => self.may_refuse_swap(),
            Op::AdoptOnTable(_) => self.may_refuse_adoption(),
            Op::Revert(..) => {
                let may_be_purged =
                    |number: &usize| self.deliveries[*number].possibly_loaded_with(Opt::Purge);
                intent.deliveries.is_empty()
                    || self.has_unknown_sources
                    || self.lost_histories > 0
                    || (intent.needs_consent() && intent.deliveries.iter().any(may_be_purged))
            }
            _ => false,
        }
    }

    fn reverts_purged_deliveries(&self, intent: &Intent) -> bool {
        intent.needs_consent() && intent.deliveries.iter().any(|number| self.deliveries[*number].is_purged)
    }

    fn apply(&mut self, intent: &Intent, is_done: bool) {
        if matches!(intent.op, Op::CreatePipe(_) | Op::DropPipe | Op::Pause | Op::Restore) {
            self.step.former_pipes.extend(self.running_pipe().filter(|_| self.step.setting != Setting::Calm));
        }
        match &intent.op {
            Op::Withdraw(name) => self.withdraw(name),
            Op::Mark(directory) => drop(self.marked.insert(directory.clone(), self.deliveries.len())),
            Op::CreatePipe(options) => {
                (self.catalog.pipe, self.catalog.is_paused) = (Some(options.clone()), false)
            }
            Op::DropPipe => {
                (self.catalog.pipe, self.catalog.is_paused) = (None, false);
                self.catalog.dropped_pipes += 1;
            }
            Op::Pause | Op::Resume => self.catalog.is_paused = intent.op == Op::Pause,
            Op::Retry => self.deliveries.iter_mut().for_each(|delivery| delivery.may_stay_failed = false),
            Op::Adopt(adoption) => self.adopt(*adoption),
            Op::Deduplicate | Op::Change(Dml::Overwrite, _) => self.has_unknown_sources = true,
            Op::Truncate => self.clear_history(),
            Op::Revert(_, reversal) => self.revert(intent, *reversal, is_done),
            Op::Rebuild | Op::Swap => {
                (self.has_stream, self.evolves, self.has_unknown_sources) = (false, false, true);
                self.lose_history(|_| true);
                self.is_just_rebuilt = is_done && self.step.setting == Setting::Calm;
            }
            Op::CopyToSpare => self.copy_to_spare(),
            Op::SwapWith => self.swap_with_spare(intent),
            Op::AdoptOnTable(adoption) => self.adopt_on_table(*adoption),
            Op::Recreate => {
                (self.has_stream, self.evolves) = (false, false);
                self.lost_histories += 1;
                self.clear_history();
            }
            Op::EnableEvolution => self.evolves = true,
            Op::ChangeEndpoint { alias: false } => {
                self.catalog.store = intent.number;
                self.lose_history(|delivery| delivery.version.is_some());
            }
            Op::Backup => self.backup = self.catalog.clone(),
            Op::Restore => {
                let lost = std::mem::replace(&mut self.catalog, self.backup.clone());
                self.catalog.pipe.take_if(|_| lost.dropped_pipes != self.backup.dropped_pipes);
                self.catalog.dropped_pipes = lost.dropped_pipes;
                let has_changed =
                    self.pipe().map(statements::copy) != lost.pipe.as_ref().map(statements::copy);
                self.catalog.is_paused = self.pipe().is_some() && (lost.is_paused || has_changed);
                if lost.store != self.catalog.store {
                    self.lose_history(|delivery| delivery.version.is_some());
                }
            }
            _ => {}
        }
    }

    fn clear_history(&mut self) {
        // A load that was never seen may have ended a dismissal.
        if self.step.setting != Setting::Calm {
            self.doubt_dismissals();
        }
        for delivery in &mut self.deliveries {
            delivery.is_in_cleared_history |=
                delivery.state != State::New || self.step.setting != Setting::Calm;
            (delivery.state, delivery.load, delivery.may_be_removed) = (State::New, None, true);
        }
    }

    fn lose_history(&mut self, is_affected: fn(&Delivery) -> bool) {
        self.lost_histories += 1;
        self.step.has_lost_history = true;
        for delivery in self.deliveries.iter_mut().filter(|delivery| is_affected(delivery)) {
            delivery.state = match delivery.state {
                State::Loaded => State::Forgotten,
                State::Removed => State::Undecided,
                state => state,
            };
        }
    }

    fn adopt(&mut self, adoption: Adoption) {
        let pipe = Loader { route: None, options: self.pipe().unwrap().clone() };
        self.step.has_adopted = true;
        self.has_unread_files |= adoption == Adoption::Files;
        self.has_unknown_sources |= adoption != Adoption::Nothing;
        let keeps_purge = pipe.has(Opt::Purge)
            && self.deliveries.iter().all(|file| file.load.is_none() || file.surely_loaded_with(Opt::Purge));
        for delivery in self.deliveries.iter_mut().filter(|delivery| delivery.version.is_some()) {
            if let Some(load) = &mut delivery.load {
                load.is_disturbed |= adoption == Adoption::History && !keeps_purge;
            }
            delivery.state = match (adoption, delivery.state) {
                (Adoption::Nothing, State::Forgotten) => State::Undecided,
                (Adoption::History, State::Forgotten) if self.lost_histories == 1 => State::Loaded,
                (Adoption::History, State::New) if delivery.is_in_cleared_history => State::Undecided,
                (Adoption::Files, State::New) if delivery.exists() && pipe.lists(delivery) => {
                    State::Undecided
                }
                (_, state) => state,
            };
        }
    }

    fn revert(&mut self, intent: &Intent, reversal: Reversal, is_done: bool) {
        let overlaps = self.step.setting == Setting::Overlap;
        let may_have_other_job = reversal == Reversal::Job && self.reloader().is_some();
        for delivery in self.deliveries.iter_mut().filter(|delivery| intent.reverts(delivery)) {
            let is_seen = delivery.load.as_ref().is_some_and(|load| load.tokens.is_subset(&intent.tokens));
            delivery.state = match delivery.state {
                State::Loaded if !is_done || !is_seen || may_have_other_job => State::Undecided,
                State::Removed if !is_done => State::Undecided,
                State::Loaded | State::Removed if reversal == Reversal::Forget => State::New,
                State::Loaded | State::Removed => State::Removed,
                State::New if !overlaps => continue,
                State::New | State::Forgotten | State::Undecided => State::Undecided,
            };
            (delivery.may_be_removed, delivery.may_be_reverted) = (true, true);
            if delivery.dismissal == Dismissal::Sure {
                delivery.dismissal = Dismissal::Possible;
            }
        }
    }
}

impl Intent {
    pub(super) fn reverts(&self, delivery: &Delivery) -> bool {
        match &self.op {
            Op::Revert(_, Reversal::Job) => delivery.job() == self.job.as_ref(),
            Op::Revert(name, _) => delivery.name == *name,
            _ => false,
        }
    }

    /// Whether it is a REVERT FILE of several deliveries, without ALL DELIVERIES.
    fn needs_consent(&self) -> bool {
        matches!(self.op, Op::Revert(_, Reversal::File | Reversal::Forget)) && self.deliveries.len() > 1
    }
}
