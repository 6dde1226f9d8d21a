//! Decides whether what a user sees is correct, by the rules of the manual. It does no I/O and shares no code with the product.
//!
//! It does not predict which of two overlapping operations wins. Instead, each row that appears or disappears needs an operation
//! that explains it ([`table`]), and each file that stays unloaded needs a true reason ([`reports`]).

mod copies;
mod delivery;
mod directories;
mod dismissals;
mod effects;
mod keyed;
mod nulls;
mod problems;
mod rebuilds;
mod reload;
mod replacement;
mod reports;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use stevedore_integration_tests::site::Row;

use self::delivery::{Delivery, Dismissal, Loader};
use self::nulls::Nulls;
pub use self::problems::check_pipe_problems;
use self::rebuilds::Spare;
use self::replacement::KeyedHistory;
use super::operations::{Op, Options, Route};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    RowsLost,
    RowsDoubled,
    RowsNotRemoved,
    WrongValue,
    /// The source columns of a row have changed, although no query has copied it.
    WrongSource,
    /// A NOT NULL column has or takes a NULL, or another column rejects one.
    WrongNulls,
    /// No running load could have loaded exactly these rows.
    WrongLoad,
    /// SKIP_DELIVERY has loaded only a part of a directory.
    PartialDirectory,
    PurgedUnloaded,
    /// PURGE_TO has deleted a file without keeping a copy.
    NotArchived,
    NeverLoaded,
    /// A file is reported as failed, skipped or waiting without a cause.
    WronglyHeldBack,
    SilentlySkipped,
    /// DISMISS has left a file out, or the pipe loads or reports a dismissed one.
    WrongDismissal,
    WrongPipeState,
    /// Rows are held up, and no open problem names the object.
    SilentStop,
    /// A problem is open although nothing is held up.
    FalseAlarm,
    VerifyPasses,
    VerifyFails,
    WrongRejects,
    /// RELOAD has left out a file without a cause, or its result is untrue.
    WrongReload,
    WrongStream,
    WrongKeyedTable,
    UnexpectedError,
    Hang,
}

impl Rule {
    pub fn broken(self, detail: impl Into<String>) -> Check {
        Err(Violation { rule: self, detail: detail.into() })
    }
}

pub struct Violation {
    pub rule: Rule,
    detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.rule, self.detail)
    }
}

pub type Check<T = ()> = Result<T, Violation>;

#[derive(Debug, PartialEq)]
pub enum Outcome {
    Done,
    Failed(String),
    /// The server crashed.
    Unknown,
}

/// The circumstances of a step.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub enum Setting {
    #[default]
    Calm,
    Overlap,
    Faults,
}

/// An operation, bound to the table as it was when the operation began.
#[derive(Clone)]
pub struct Intent {
    number: usize,
    pub op: Op,
    /// The rows that it must remove or update.
    pub tokens: BTreeSet<String>,
    /// The job that it reverts.
    pub job: Option<String>,
    /// The deliveries that it reverts.
    deliveries: Vec<usize>,
    /// How it reloads files.
    reloader: Option<Loader>,
    is_done: bool,
}

/// What a restore resets to the time of the backup.
#[derive(Clone, Default)]
struct Catalog {
    pipe: Option<Options>,
    is_paused: bool,
    /// Tells a replaced pipe from one that was dropped and created again.
    dropped_pipes: usize,
    /// Differs between endpoints that are not aliases.
    store: usize,
}

/// What is known only until the site is idle again.
#[derive(Default)]
struct Step {
    setting: Setting,
    /// The operations whose effects may still appear.
    intents: Vec<Intent>,
    /// Earlier definitions of the pipe, whose last batch may still commit.
    former_pipes: Vec<Loader>,
    /// The deliveries that a reload has replaced.
    reloaded: Vec<usize>,
    has_lost_history: bool,
    has_adopted: bool,
}

#[derive(Default)]
pub struct Oracle {
    deliveries: Vec<Delivery>,
    /// The table as last seen, by token.
    rows: BTreeMap<String, Row>,
    /// The directories that have a marker file, with the number of deliveries before it was last written.
    marked: BTreeMap<String, usize>,
    catalog: Catalog,
    backup: Catalog,
    step: Step,
    operations: usize,
    /// How often the table or the endpoint was replaced.
    lost_histories: usize,
    /// Rows were copied by a query, so the table may not know their files.
    has_unknown_sources: bool,
    is_sealed: bool,
    keyed: KeyedHistory,
    spare: Option<Spare>,
    /// ADOPT FILES has run, which does not record the contents of the files.
    has_unread_files: bool,
    is_just_rebuilt: bool,
    has_stream: bool,
    /// Rows were updated or removed since the stream was last consumed.
    may_have_stream_removals: bool,
    evolves: bool,
    nulls: Nulls,
    is_pipe_stopped: bool,
}

impl Oracle {
    pub fn pipe(&self) -> Option<&Options> {
        self.catalog.pipe.as_ref()
    }

    pub fn has_dismissals(&self) -> bool {
        self.deliveries.iter().any(|delivery| delivery.dismissal != Dismissal::Never)
    }

    pub fn tokens(&self) -> Vec<String> {
        self.rows.keys().cloned().collect()
    }

    pub fn may_run_task(&self) -> bool {
        self.step
            .intents
            .iter()
            .any(|intent| !intent.is_done && matches!(intent.op, Op::Load(Route::Task, _)))
    }

    /// Returns whether the table needs a new stream, which the caller then creates.
    pub fn start_stream(&mut self) -> bool {
        !std::mem::replace(&mut self.has_stream, true)
    }

    pub fn setting(&self) -> Setting {
        self.step.setting
    }

    pub fn enter(&mut self, setting: Setting) {
        self.step.setting = setting;
        if setting == Setting::Faults {
            for delivery in &mut self.deliveries {
                delivery.may_stay_failed = true;
                delivery.had_faults = true;
            }
            // The store may report a dismissed file as missing.
            self.doubt_dismissals();
        }
    }

    pub fn end_step(&mut self) {
        self.step = Step::default();
        for delivery in self.deliveries.iter_mut().filter(|delivery| delivery.exists()) {
            delivery.may_be_removed = false;
        }
    }
}
