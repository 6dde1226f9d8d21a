//! Results of statements that are not jobs, by statement id, so that a retried statement runs once.
//!
//! A statement's command and its result are written together, and the first result wins. Results expire by age only:
//! neither other statements nor restarts displace them.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use uuid::Uuid;

use crate::command::Command;
use crate::result::{CommandResult, TableCommitOutcome};
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet};
use crate::{apply, keys};

/// Identifies a statement across its retries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatementKey {
    /// The id of its handle.
    pub id: Uuid,
    /// Empty without accounts. Clients can choose ids, so each user has separate results.
    pub user: String,
}

impl StatementKey {
    /// The proposer of the statement's commands below [`LEVEL`].
    pub(crate) fn proposer(&self) -> String {
        format!("statement-{}", self.id.simple())
    }
}

/// A change to the recorded results. For a statement that already has a result, `Run` and `Record` change nothing and return
/// [`CommandResult::Repeated`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StatementCommand {
    /// Applies a command and records its result, unless it lost a race and must be proposed again.
    Run {
        /// The statement that proposes it.
        statement: StatementKey,
        /// The statement's change.
        command: Box<Command>,
    },
    /// Records a result that the engine reached without a command.
    Record {
        /// The statement that has this result.
        statement: StatementKey,
        /// What retries return.
        result: Box<CommandResult>,
    },
    /// Deletes old results, oldest first.
    Trim {
        /// Recorded before this time.
        before_ms: UnixMillis,
        /// The maximum number of results to delete.
        limit: u32,
    },
}

impl StatementCommand {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Run { statement: _, command } => command.name(),
            Self::Record { .. } => "record_statement",
            Self::Trim { .. } => "trim_statements",
        }
    }
}

/// An entry of the index by time.
#[derive(Serialize, Deserialize)]
struct Recorded {
    statement: StatementKey,
    on_ms: UnixMillis,
}

/// The result of a statement that has run.
pub fn result(view: &dyn ReadView, statement: &StatementKey) -> Result<Option<CommandResult>> {
    // The statement that creates the first user is retried by that user.
    for user in [statement.user.as_str(), ""] {
        if let Some(result) = keys::read(view, &keys::statement_result(statement.id, user))? {
            return Ok(Some(result));
        }
    }
    // It may have run before the cluster was upgraded.
    let proposed = keys::read_all(view, &keys::proposal_results(&statement.proposer()))?;
    Ok(proposed.into_iter().find(is_final))
}

/// Whether a result was recorded before this time.
pub fn has_results_before(view: &dyn ReadView, before_ms: UnixMillis) -> Result<bool> {
    Ok(!recorded_before(view, before_ms, 1)?.is_empty())
}

fn recorded_before(view: &dyn ReadView, before_ms: UnixMillis, limit: usize) -> Result<Vec<Recorded>> {
    let oldest = view.scan(&keys::statements_by_time(), None, limit)?;
    let mut oldest: Vec<Recorded> =
        oldest.iter().map(|(key, value)| keys::decode(key, value)).collect::<Result<_>>()?;
    oldest.retain(|recorded| recorded.on_ms < before_ms);
    Ok(oldest)
}

fn is_final(result: &CommandResult) -> bool {
    match result {
        CommandResult::Refused(error) => !error.is_retryable(),
        CommandResult::TableCommit(TableCommitOutcome::Moved { .. }) | CommandResult::Repeated(_) => false,
        _ => true,
    }
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &StatementCommand) -> Outcome<CommandResult> {
    if let Some(statement) = statement_of(command)
        && let Some(first) = result(writes.view(), statement)?
    {
        return Ok(CommandResult::Repeated(Box::new(first)));
    }
    match command {
        StatementCommand::Run { statement: _, command } => apply::run(writes, command),
        StatementCommand::Record { statement: _, result } => Ok((**result).clone()),
        StatementCommand::Trim { before_ms, limit } => {
            let limit = usize::try_from(*limit).unwrap_or(usize::MAX);
            for Recorded { statement, on_ms } in recorded_before(writes.view(), *before_ms, limit)? {
                writes.delete(keys::statement_result(statement.id, &statement.user));
                writes.delete(keys::statement_by_time(on_ms, statement.id, &statement.user));
            }
            Ok(CommandResult::Progress { done: !has_results_before(writes.view(), *before_ms)? })
        }
    }
}

/// Records the result of [`run`]. This is a separate step because the writes of a refused command are discarded.
pub(crate) fn record(
    writes: &mut WriteSet<'_>,
    command: &StatementCommand,
    result: &CommandResult,
) -> Result<()> {
    let Some(statement) = statement_of(command).filter(|_| is_final(result)) else { return Ok(()) };
    let recorded = Recorded { statement: statement.clone(), on_ms: writes.now_ms };
    writes.put(keys::statement_by_time(recorded.on_ms, statement.id, &statement.user), &recorded)?;
    writes.put(keys::statement_result(statement.id, &statement.user), result)
}

fn statement_of(command: &StatementCommand) -> Option<&StatementKey> {
    match command {
        StatementCommand::Run { statement, .. } | StatementCommand::Record { statement, .. } => {
            Some(statement)
        }
        StatementCommand::Trim { .. } => None,
    }
}
