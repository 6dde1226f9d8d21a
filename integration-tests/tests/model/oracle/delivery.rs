//! What is known about each version of each file, and which loads may or must take it.

use std::collections::BTreeSet;
use std::fmt;

use super::{Oracle, Setting};
use crate::model::content::{self, Content};
use crate::model::operations::{LOCAL, Op, Opt, Options, Route, rescues, skips_deliveries};

/// What the table's load history must say about a delivery.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum State {
    New,
    Loaded,
    /// Reverted or replaced. It must not load again.
    Removed,
    /// Loaded into an earlier table or from an earlier endpoint. A COPY that accepts the warning may load it again,
    /// but a pipe must ask first.
    Forgotten,
    /// It may load once more, but need not: the user allowed that, or the order of two operations is unknown.
    Undecided,
}

/// Whether the pipe has dismissed a delivery.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Dismissal {
    Never,
    /// It was dismissed, but that may have ended.
    Possible,
    Sure,
}

pub struct Delivery {
    pub number: usize,
    pub name: String,
    pub content: Content,
    pub state: State,
    /// Its version in the store. A local file has none.
    pub version: Option<usize>,
    /// The producer has overwritten or deleted it.
    pub is_withdrawn: bool,
    pub is_purged: bool,
    /// The directory of PURGE_TO has its content.
    pub is_archived: bool,
    /// It may have been loaded before the table was emptied, so ADOPT HISTORY may mark it.
    pub is_in_cleared_history: bool,
    /// A statement may have removed its rows before they were seen.
    pub may_be_removed: bool,
    /// A REVERT has named it, although it may have been replaced before.
    pub may_be_reverted: bool,
    /// It had a reason to fail since the last RETRY.
    pub may_stay_failed: bool,
    /// The store has rejected requests since its delivery, so the pipe may not know its version.
    pub had_faults: bool,
    pub dismissal: Dismissal,
    pub load: Option<Load>,
}

/// The latest load of a delivery.
pub struct Load {
    pub tokens: BTreeSet<String>,
    pub job: Option<String>,
    /// One of these did it.
    pub loaders: Vec<Loader>,
    /// It met faults, or was adopted by another table, so its PURGE may not count.
    pub is_disturbed: bool,
}

impl Delivery {
    pub fn exists(&self) -> bool {
        !self.is_withdrawn && !self.is_purged
    }

    pub fn job(&self) -> Option<&String> {
        self.load.as_ref()?.job.as_ref()
    }

    pub fn surely_loaded_with(&self, option: Opt) -> bool {
        self.load.as_ref().is_some_and(|load| load.loaders.iter().all(|loader| loader.has(option)))
    }

    pub fn possibly_loaded_with(&self, option: Opt) -> bool {
        self.load.as_ref().is_some_and(|load| load.loaders.iter().any(|loader| loader.has(option)))
    }

    /// Whether the load history must know that PURGE has deleted it.
    pub fn is_surely_purged(&self) -> bool {
        self.is_purged && self.load.as_ref().is_some_and(|load| !load.is_disturbed)
    }

    /// Whether the next file of this name is a new delivery, rather than a change.
    fn frees_its_name(&self) -> bool {
        let is_undisturbed = self.load.as_ref().is_some_and(|load| !load.is_disturbed);
        self.state == State::Loaded
            && (self.is_purged
                || (self.surely_loaded_with(Opt::Purge) && self.content.is_complete() && is_undisturbed))
    }
}

impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "'{}' (ids from {}, {:?}, {:?})",
            self.name,
            content::ids(self.number)[0],
            self.content,
            self.state
        )
    }
}

/// A statement or pipe that loads files.
#[derive(Debug, Clone)]
pub struct Loader {
    /// `None` is the pipe.
    pub route: Option<Route>,
    pub options: Options,
}

impl Loader {
    pub fn has(&self, option: Opt) -> bool {
        self.options.contains(&option)
    }

    pub fn lists(&self, Delivery { name, .. }: &Delivery) -> bool {
        name.starts_with(LOCAL) == (self.route == Some(Route::Upload))
            && !name.ends_with(".part")
            && (!self.has(Opt::Pattern) || name.ends_with("a.csv"))
    }

    pub fn selects(&self, delivery: &Delivery) -> bool {
        self.lists(delivery) && (!self.has(Opt::FirstDay) || delivery.name.starts_with("day=1/"))
    }

    /// Whether ON_WARNING stops a delivery, if the table takes its column `extra` or not.
    pub fn is_warned_of(&self, delivery: &Delivery, takes_extra: bool) -> bool {
        let has_warning = match delivery.content {
            Content::OpenQuote | Content::Truncated => true,
            Content::Wide => {
                !takes_extra
                    && !rescues(&self.options)
                    && !self.has(Opt::FirstDay)
                    && !self.has(Opt::RowFilter)
            }
            _ => false,
        };
        has_warning && !self.has(Opt::AcceptWarned)
    }

    /// Whether ON_WARNING has its default, which also stops the files that would double or bring back rows.
    pub fn stops_at_any_warning(&self) -> bool {
        ![Opt::SkipWarned, Opt::AbortWarned, Opt::AcceptWarned].into_iter().any(|option| self.has(option))
    }

    /// That is the default of a pipe with a marker.
    pub fn skips_deliveries(&self) -> bool {
        let has_default = self.route.is_none() && !self.has(Opt::Continue) && !self.has(Opt::SkipFile);
        skips_deliveries(&self.options) || (has_default && self.has(Opt::Marker))
    }

    pub fn refuses_header(&self, delivery: &Delivery) -> bool {
        self.has(Opt::FieldCount) && delivery.content == Content::Wide
    }

    pub fn loads_changes(&self) -> bool {
        self.has(Opt::Replace) || self.has(Opt::Append)
    }

    pub fn ids(&self, delivery: &Delivery) -> Vec<u32> {
        let readable = content::ids(delivery.number).into_iter().take(delivery.content.readable_rows());
        readable.skip(usize::from(self.has(Opt::RowFilter))).collect()
    }
}

impl Oracle {
    pub fn next_delivery(&self) -> usize {
        self.deliveries.len()
    }

    pub fn deliver(&mut self, name: &str, content: Content, version: Option<usize>) {
        self.withdraw(name);
        self.deliveries.push(Delivery {
            number: self.deliveries.len(),
            name: name.to_owned(),
            content,
            state: State::New,
            version,
            is_withdrawn: false,
            is_purged: false,
            is_archived: false,
            is_in_cleared_history: false,
            may_be_removed: false,
            may_be_reverted: false,
            may_stay_failed: false,
            had_faults: false,
            dismissal: Dismissal::Never,
            load: None,
        });
    }

    pub(super) fn withdraw(&mut self, name: &str) {
        self.deliveries.iter_mut().filter(|old| old.name == name).for_each(|old| old.is_withdrawn = true);
    }

    /// Oldest first.
    pub(super) fn versions(&self, name: &str) -> impl DoubleEndedIterator<Item = &Delivery> {
        self.deliveries.iter().filter(move |delivery| delivery.name == name)
    }

    pub(super) fn running_pipe(&self) -> Option<Loader> {
        self.pipe()
            .filter(|_| !self.catalog.is_paused)
            .map(|options| Loader { route: None, options: options.clone() })
    }

    /// All that may have committed since the table was last seen.
    pub(super) fn loaders(&self) -> Vec<Loader> {
        let statements = self.step.intents.iter().filter_map(|intent| match &intent.op {
            Op::Load(route, options) => Some(Loader { route: Some(*route), options: options.clone() }),
            _ => None,
        });
        // It may have replaced a load that was never seen.
        let reloader = self.reloader().filter(|_| self.step.setting == Setting::Overlap).cloned();
        statements.chain(self.running_pipe()).chain(self.step.former_pipes.clone()).chain(reloader).collect()
    }

    /// The latest earlier version that the load history may have.
    pub(super) fn predecessor<'a>(&'a self, delivery: &'a Delivery) -> Option<&'a Delivery> {
        let is_recorded = |old: &Delivery| !matches!(old.state, State::New | State::Removed);
        self.versions(&delivery.name).rfind(|old| old.number < delivery.number && is_recorded(old))
    }

    fn may_be_changed(&self, delivery: &Delivery) -> bool {
        self.predecessor(delivery).is_some_and(|old| !old.frees_its_name())
    }

    pub(super) fn must_wait(&self, loader: &Loader, delivery: &Delivery) -> bool {
        loader.has(Opt::Marker) && !self.marked.keys().any(|directory| delivery.name.starts_with(directory))
    }

    pub(super) fn may_skip(&self, loader: &Loader, delivery: &Delivery) -> bool {
        loader.has(Opt::SkipChanged) && self.may_be_changed(delivery)
    }

    pub(super) fn may_fail(&self, loader: &Loader, delivery: &Delivery) -> bool {
        let replaces = loader.has(Opt::Replace) && self.predecessor(delivery).is_some();
        (delivery.content.has_errors() && !loader.has(Opt::Continue))
            || matches!(delivery.content, Content::Truncated | Content::Rejected)
            || loader.refuses_header(delivery)
            || loader.is_warned_of(delivery, self.evolves && loader.route.is_some())
            || (replaces && (!delivery.content.is_complete() || self.has_unknown_sources))
            || (!loader.loads_changes() && !loader.has(Opt::SkipChanged) && self.may_be_changed(delivery))
            || (loader.has(Opt::Replace)
                && self.may_overwrite_directory(delivery)
                && self.may_keep_rows(delivery))
            || (loader.stops_at_any_warning() && self.may_double_or_revive_rows(loader, delivery))
    }

    /// Whether a replacement of a directory's rows may be refused.
    fn may_keep_rows(&self, delivery: &Delivery) -> bool {
        self.has_unknown_sources || !delivery.content.is_complete()
    }

    fn may_double_or_revive_rows(&self, loader: &Loader, delivery: &Delivery) -> bool {
        let may_be_duplicate = matches!(delivery.state, State::Forgotten | State::Undecided);
        let reuses_kept_name = self.predecessor(delivery).is_some_and(|old| {
            old.possibly_loaded_with(Opt::Purge) && !old.is_purged && !loader.loads_changes()
        });
        let overwrites = self.may_overwrite_directory(delivery);
        let is_doubtful_replacement = loader.has(Opt::Replace)
            && self.deliveries.iter().any(|old| {
                let is_replaced = (old.name == delivery.name && old.number < delivery.number)
                    || (overwrites && self.has_vanished_beside(old, delivery));
                is_replaced
                    && !matches!(old.state, State::New | State::Removed)
                    && (!self.has_all_rows(old) || self.has_keys())
            });
        may_be_duplicate
            || reuses_kept_name
            || (overwrites && !loader.loads_changes())
            || is_doubtful_replacement
    }
}
