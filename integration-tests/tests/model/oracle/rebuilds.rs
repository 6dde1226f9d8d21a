//! SWAP WITH and ALTER TABLE … ADOPT, which give a copy of the rows the load history of their table.

use std::collections::BTreeSet;

use super::delivery::{Loader, State};
use super::{Intent, Oracle};
use crate::model::operations::{Adoption, Op, Opt, Options, Route};

/// The table `spare`, for as long as `t` has had nothing but loads since the copy.
pub struct Spare {
    tokens: BTreeSet<String>,
    /// A load may have purged files or replaced rows, so that the swap must be refused.
    may_be_outdated: bool,
}

fn purges_or_replaces(options: &Options) -> bool {
    options.contains(&Opt::Purge) || options.contains(&Opt::Replace)
}

impl Oracle {
    /// Called when an operation begins. A swap or an adoption is drawn only where its effect can be predicted.
    pub(super) fn track_rebuilds(&mut self, op: &Op) {
        match op {
            Op::Redeploy | Op::RolledBackLoad(..) | Op::Dismiss | Op::Restart => return,
            Op::Deliver(..) | Op::Mark(_) | Op::LoseEvents | Op::Poll | Op::SwapWith => {}
            Op::Load(route, options) => {
                if let Some(spare) = &mut self.spare {
                    spare.may_be_outdated |= *route == Route::Upload || purges_or_replaces(options);
                }
            }
            _ => self.spare = None,
        }
        self.is_just_rebuilt = false;
    }

    pub(super) fn copy_to_spare(&mut self) {
        let tokens = self.rows.keys().cloned().collect();
        self.spare = Some(Spare { tokens, may_be_outdated: self.pipe().is_some_and(purges_or_replaces) });
    }

    /// The rows that were loaded after the copy.
    pub(super) fn tokens_after_copy(&self) -> Option<BTreeSet<String>> {
        let spare = self.spare.as_ref()?;
        Some(self.rows.keys().filter(|token| !spare.tokens.contains(*token)).cloned().collect())
    }

    pub(super) fn may_refuse_swap(&self) -> bool {
        self.spare.as_ref().is_some_and(|spare| spare.may_be_outdated)
    }

    /// The history is not lost, so the pipe has no reason to stop.
    pub(super) fn swap_with_spare(&mut self, intent: &Intent) {
        self.spare = None;
        self.has_stream = false;
        self.evolves = false;
        self.has_unknown_sources = true;
        self.doubt_dismissals();
        let unloaded = if self.lost_histories == 0 { State::New } else { State::Undecided };
        for delivery in &mut self.deliveries {
            if delivery.load.take_if(|load| !load.tokens.is_disjoint(&intent.tokens)).is_some() {
                delivery.state = unloaded;
            }
        }
        self.doubt_purges();
    }

    /// There may be nothing to adopt.
    pub(super) fn may_refuse_adoption(&self) -> bool {
        self.rows.is_empty()
            || self.lost_histories > 1
            || self.deliveries.iter().all(|delivery| delivery.state != State::Forgotten)
    }

    pub(super) fn adopt_on_table(&mut self, adoption: Adoption) {
        let was_cleared = self.deliveries.iter().any(|delivery| delivery.is_in_cleared_history);
        // Otherwise the pipe may have another reason to stay stopped.
        let is_only_loss = self.lost_histories == 1;
        self.step.has_adopted = is_only_loss && !was_cleared;
        self.has_unread_files |= adoption == Adoption::Files;
        self.doubt_dismissals();
        self.doubt_purges();
        let stage = Loader { route: Some(Route::Copy), options: Options::new() };
        for delivery in &mut self.deliveries {
            let is_listed = delivery.exists() && stage.lists(delivery);
            delivery.state = match (adoption, delivery.state) {
                (Adoption::History, State::Forgotten) if is_only_loss => State::Loaded,
                (Adoption::History | Adoption::Nothing, State::Forgotten) => State::Undecided,
                (Adoption::History, State::New) if delivery.is_in_cleared_history => State::Undecided,
                (Adoption::Files, State::Forgotten) if is_listed => State::Loaded,
                (Adoption::Files, State::New) if is_listed => State::Undecided,
                (_, state) => state,
            };
        }
    }

    /// The name of an adopted file may not be free for another.
    fn doubt_purges(&mut self) {
        for load in self.deliveries.iter_mut().filter_map(|delivery| delivery.load.as_mut()) {
            load.is_disturbed = true;
        }
    }
}
