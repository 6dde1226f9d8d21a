//! What can happen in a history. Any sequence is valid, so that the shrinker can remove any part.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::content::Content;

/// Files in this directory are on the user's machine. All others are in the stage.
pub const LOCAL: &str = "local/";

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Op {
    /// Writes a file with new rows, replacing any file of that name.
    Deliver(String, Content),
    /// The producer deletes a file.
    Withdraw(String),
    /// Writes the marker file of a directory.
    Mark(String),
    /// Drops the events that have not been sent yet.
    LoseEvents,
    EnableVersioning,
    /// Equal files get different ETags.
    EnableKms,
    /// Applies to the whole history: staged files have titles for HEADER_PATTERN, and local ones are NDJSON with `null` records.
    AddNoise,
    /// Applies to the whole history, which must have no archives: files are read in parts of about two rows.
    SplitFiles,
    /// Applies to the whole history: a job on a few data files has several slices.
    SmallSlices,
    /// Applies to the whole history: row changes write delete files, however small the data files are.
    MergeOnRead,
    /// Applies to the whole history: a keyed table follows the table.
    Key(Keying),
    /// From here on, REVERT and VERIFY FROM name the first keyed table, unless operations overlap.
    NameKeyedTable,
    /// Refreshes the keyed tables.
    ApplyChanges,
    CompactKeyed,
    /// Replaces the first keyed table with one that gains or loses its DELETE WHEN.
    ReplaceKeyed,
    /// Tries to replace it with one whose DELETE WHEN fails on every row.
    ReplaceKeyedBadly,
    /// Drops the pipe and all keyed tables but the first, whose CHANGE_RETENTION then seals and prunes the loads so far.
    Seal,
    /// Validates a copy of every staged delivery, which must be a duplicate exactly if the delivery is loaded.
    SendCopies,
    /// Validates a file with a NULL in the column `note`.
    SendNull,

    Load(Route, Options),
    /// A COPY or an upload between BEGIN and ROLLBACK. It must change nothing.
    RolledBackLoad(Route, Options),
    /// Sends the events, and lets the pipe list and load.
    Poll,
    CreatePipe(Options),
    DropPipe,
    Pause,
    Resume,
    Refresh,
    Retry,
    /// Dismisses all failed and skipped files. Takes effect only in a step of its own.
    Dismiss,
    Adopt(Adoption),
    Reload(Reloading),

    /// Changes the rows seen so far whose id has this remainder, modulo 4.
    Change(Dml, u32),
    /// INSERT OVERWRITE with the table's own rows.
    Deduplicate,
    Truncate,
    Revert(String, Reversal),
    Compact,
    RewriteFiles,
    /// Moves a stream's changes to another table.
    Consume,
    /// Sums the consumed changes of each row with REPLACE INTO.
    SumChanges,

    /// Replaces the table with a copy.
    Rebuild,
    /// Likewise, by renaming.
    Swap,
    /// Copies the rows to the table `spare`.
    CopyToSpare,
    /// SWAP WITH that table. Takes effect if there have been only loads since the copy.
    SwapWith,
    /// ALTER TABLE … ADOPT. Takes effect right after `Rebuild` or `Swap`.
    AdoptOnTable(Adoption),
    /// Replaces the table with an empty one.
    Recreate,
    DropAndUndrop,
    RenameAndBack,
    AddColumn,
    /// One that all rows satisfy.
    AddConstraint,
    /// Updates the rows in which `n` or `note` is NULL, as it is after a load.
    FillNulls,
    /// Forbids NULL in `note`, and gives later loads a default for it.
    SetNotNull {
        with_modify: bool,
    },
    DropNotNull,
    /// A type change that rewrites the data files.
    RewriteColumn,
    /// Promotes that column to BIGINT, or converts it back from VARCHAR.
    NumberColumn,
    /// SET PARTITION BY with these fields.
    Partition(String),
    /// CLUSTER BY with these columns.
    Cluster(String),
    DropClusterKey,
    EnableEvolution,
    RecreateStage,
    /// Changes the definitions of all objects with CREATE OR ALTER, which must not affect any row.
    Redeploy,
    ChangeEndpoint {
        alias: bool,
    },

    Restart,
    Backup,
    Restore,
    /// Holds an operation at a request to the store, and runs others meanwhile.
    During(Request, Box<Op>, Vec<Op>),
    /// Runs an operation while the store rejects some requests.
    Failing(Request, Refusal, Box<Op>),
}

impl Op {
    /// Whether the server does not notice it until the next operation.
    pub fn is_silent(&self) -> bool {
        matches!(
            self,
            Self::Deliver(..)
                | Self::Withdraw(_)
                | Self::LoseEvents
                | Self::EnableVersioning
                | Self::EnableKms
                | Self::AddNoise
                | Self::SplitFiles
                | Self::SmallSlices
                | Self::MergeOnRead
                | Self::Key(_)
                | Self::NameKeyedTable
        )
    }

    /// Whether it changes only how the rows are stored, which streams must not show.
    pub fn reorganizes(&self) -> bool {
        matches!(
            self,
            Self::Compact
                | Self::RewriteFiles
                | Self::RewriteColumn
                | Self::NumberColumn
                | Self::Partition(_)
                | Self::Cluster(_)
                | Self::DropClusterKey
        )
    }

    pub fn applies_changes(&self) -> bool {
        match self {
            Self::During(_, held, others) => {
                held.applies_changes() || others.iter().any(Self::applies_changes)
            }
            Self::Failing(.., op) => op.applies_changes(),
            _ => matches!(self, Self::ApplyChanges | Self::ReplaceKeyed | Self::ReplaceKeyedBadly),
        }
    }
}

/// The definition of a keyed table.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Keying {
    pub table: String,
    pub key: Vec<String>,
    pub sequence: Vec<String>,
    pub with_ties: bool,
    /// A row whose id is a multiple of 3 deletes its key.
    pub deletes: bool,
    /// RESYNC BY names the first sequence column, so only its greatest value counts.
    #[serde(default)]
    pub resyncs: bool,
    /// The value of `v` that is the UNCHANGED VALUE.
    #[serde(default)]
    pub placeholder: Option<String>,
    /// Otherwise changes accumulate until [`Op::ApplyChanges`].
    pub is_automatic: bool,
    pub options: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Route {
    Copy,
    Task,
    Upload,
}

pub type Options = Vec<Opt>;

/// An option of a load or pipe.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Opt {
    Continue,
    SkipFile,
    Rejects,
    SkipChanged,
    Replace,
    Append,
    FailChanged,
    /// ON_WARNING = SKIP_FILE, only for the warnings about a file's content.
    SkipWarned,
    AbortWarned,
    /// ON_WARNING = CONTINUE.
    AcceptWarned,
    /// RESCUED_DATA_COLUMN. Takes effect without a WHERE.
    Rescue,
    /// FIELD_COUNT = 2.
    FieldCount,
    Purge,
    /// PURGE_TO. Takes effect with `Purge`.
    Archive,
    Marker,
    /// Takes effect with `Marker`, and without another ON_ERROR.
    SkipDelivery,
    /// A PATTERN for the files named `a.csv`.
    Pattern,
    /// A WHERE for the directory `day=1`.
    FirstDay,
    /// A WHERE that drops the first row of each file.
    RowFilter,
    Events,
    SmallBatches,
    /// A COPY or an upload runs between BEGIN and COMMIT.
    InTransaction,
}

pub fn rescues(options: &Options) -> bool {
    options.contains(&Opt::Rescue) && !options.contains(&Opt::FirstDay) && !options.contains(&Opt::RowFilter)
}

pub fn skips_deliveries(options: &Options) -> bool {
    [Opt::SkipDelivery, Opt::Marker].iter().all(|option| options.contains(option))
        && ![Opt::Continue, Opt::SkipFile].iter().any(|option| options.contains(option))
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Dml {
    Delete,
    Update,
    /// Deletes with MERGE INTO.
    Merge,
    /// Deletes with REPLACE INTO.
    Replace,
    /// Deletes with INSERT OVERWRITE.
    Overwrite,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Reversal {
    File,
    Forget,
    AllDeliveries,
    /// The job that last loaded the file.
    Job,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Adoption {
    History,
    Nothing,
    Files,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Reloading {
    All,
    /// Only the files named `a.csv`.
    Pattern,
    DryRun,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Request {
    List,
    Read,
    Write,
    Commit,
    Purge,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Refusal {
    Denied,
    Missing,
    Internal,
    Busy,
}

/// Printed as one JSON value for each step.
#[derive(Debug, Clone, PartialEq)]
pub struct Script(pub Vec<Op>);

impl Script {
    pub fn keyings(&self) -> Vec<Keying> {
        self.0
            .iter()
            .filter_map(|op| if let Op::Key(keying) = op { Some(keying.clone()) } else { None })
            .collect()
    }

    /// Those after [`Op::ReplaceKeyed`].
    pub fn replaced_keyings(&self) -> Vec<Keying> {
        let mut keyings = self.keyings();
        if let Some(first) = keyings.first_mut() {
            first.deletes = !first.deletes;
        }
        keyings
    }

    pub fn parse(text: &str) -> Self {
        Self(serde_json::Deserializer::from_str(text).into_iter().map(Result::unwrap).collect())
    }
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|op| writeln!(f, "    {}", serde_json::to_string(op).unwrap()))
    }
}
