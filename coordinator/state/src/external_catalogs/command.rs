//! The commands on external catalogs and their tables.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stevedore_types::Error;
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::secret::Sealed;
use uuid::Uuid;

use super::{ExternalName, Marker, commits, define};
use crate::restore::RestoredFile;
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CatalogCommand {
    Create {
        name: String,
        params: BTreeMap<String, String>,
        secrets: BTreeMap<String, Sealed>,
        if_not_exists: bool,
        or_replace: bool,
        /// Becomes the cluster's [`writer`](super::writer) id, unless it has one.
        writer: Uuid,
    },
    Drop {
        name: String,
        if_exists: bool,
    },
    /// Gives a table a ledger, or records its new name.
    Link {
        uuid: Uuid,
        name: ExternalName,
    },
    /// A step of commit `number`. It is refused unless that is the table's next commit.
    Commit {
        table: TableId,
        number: u64,
        step: CommitStep,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CommitStep {
    /// Precedes each request that adds the rows of the jobs. The first one opens the commit.
    Attempt {
        jobs: Vec<JobId>,
        snapshot_id: i64,
    },
    /// Precedes the first request for an empty snapshot, which makes all attempts fail.
    Fence {
        token: i64,
    },
    /// Reports that the outcome cannot be determined.
    Doubt(Error),
    Settle(Settlement),
    /// Adds files of a commit that the table has and the state lacks, after a restore. No commit may be open.
    Recover {
        job: JobId,
        store: StoreIdentity,
        on_ms: UnixMillis,
        files: Vec<RestoredFile>,
    },
    /// Expects the marker that the table has now. No commit may be open.
    Accept {
        marker: Option<Marker>,
        /// CLEAR LOAD HISTORY.
        clears_ledger: bool,
    },
}

/// How the outcome of an open commit became known.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Settlement {
    /// The table has the marker of this attempt or fence.
    Applied { id: i64 },
    /// The catalog denied the only attempt.
    Denied { snapshot_id: i64, error: Error },
    /// The table has the marker of an attempt from before a restore, so no attempt of this commit can be applied.
    Superseded { id: i64 },
    /// RESOLVE JOB.
    Resolved { is_committed: bool },
}

impl CatalogCommand {
    /// The command's name in logs and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "create_catalog",
            Self::Drop { .. } => "drop_catalog",
            Self::Link { .. } => "link_external_table",
            Self::Commit { step, .. } => match step {
                CommitStep::Attempt { .. } => "attempt_external_commit",
                CommitStep::Fence { .. } => "fence_external_commit",
                CommitStep::Doubt(_) => "doubt_external_commit",
                CommitStep::Settle(_) => "settle_external_commit",
                CommitStep::Recover { .. } => "recover_external_commit",
                CommitStep::Accept { .. } => "accept_commit_marker",
            },
        }
    }
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &CatalogCommand) -> Outcome<CommandResult> {
    match command {
        CatalogCommand::Create { name, params, secrets, if_not_exists, or_replace, writer } => {
            define::set_writer(writes, *writer)?;
            define::create(writes, name, (params.clone(), secrets.clone()), *if_not_exists, *or_replace)
        }
        CatalogCommand::Drop { name, if_exists } => define::drop(writes, name, *if_exists),
        CatalogCommand::Link { uuid, name } => {
            define::require(writes, &name.catalog)?;
            let table = define::link(writes, *uuid, name)?.table;
            Ok(CommandResult::Table { table, created: true })
        }
        CatalogCommand::Commit { table, number, step } => {
            commits::run(writes, *table, *number, step).map(|()| CommandResult::Done)
        }
    }
}
