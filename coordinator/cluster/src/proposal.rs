//! The three outcomes of a proposal: applied, certainly not applied, and unknown.
//!
//! Files that were written for a command may be deleted only after the second. A result alone does not prove it: if an
//! earlier attempt may have reached the log, a later one can report a conflict with that attempt's own commit.

use stevedore_state::result::{
    ClaimOutcome, ColumnsOutcome, CommandResult, CommitOutcome, GroupCommitOutcome, TableCommitOutcome,
    TransactionOutcome,
};
use stevedore_types::ids::JobId;
use stevedore_types::{Error, ErrorKind, Result};

/// The outcome of a proposal, with the result or error for the caller.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub enum Proposal {
    /// The change is in the state.
    Applied(CommandResult),
    /// The change is not in the state and never will be: it was rejected, lost a race, or did not reach the log.
    NotApplied(Result<CommandResult>),
    /// The change may be in the state, now or later.
    Unknown(Result<CommandResult>),
}

impl Proposal {
    /// Classifies the state's result. `in_doubt`: an earlier attempt may have reached the log.
    pub(crate) fn of_result(result: CommandResult, in_doubt: bool) -> Self {
        let (is_applied, result) = match result {
            CommandResult::Repeated(first) => (false, first.into_result()),
            result => (is_applied(&result), result.into_result()),
        };
        match result {
            Ok(result) if is_applied => Self::Applied(result),
            Err(error) if error.kind() == ErrorKind::OutcomeUnknown => Self::Unknown(Err(error)),
            result if in_doubt => Self::Unknown(result),
            result => Self::NotApplied(result),
        }
    }

    /// Classifies the error after which the command `name` is not retried.
    pub(crate) fn of_error(name: &str, error: Error, in_doubt: bool) -> Self {
        if !in_doubt {
            return Self::NotApplied(Err(error));
        }
        let message = format!("command {name} was proposed, its outcome is not known: {error}");
        Self::Unknown(Err(
            Error::outcome_unknown(message).hint("check the object's state before trying again")
        ))
    }

    /// Returns the result, and turns a rejection into an error.
    pub fn into_result(self) -> Result<CommandResult> {
        match self {
            Self::Applied(result) => Ok(result),
            Self::NotApplied(result) | Self::Unknown(result) => result,
        }
    }
}

/// The part of a [`CommandResult`] that the proposer of a certain command expects.
pub trait TypedResult: Sized {
    fn of(result: CommandResult) -> Result<Self, Box<CommandResult>>;
}

macro_rules! typed_results {
    ($($ty:ty: $pattern:pat => $value:expr),* $(,)?) => {$(
        impl TypedResult for $ty {
            fn of(result: CommandResult) -> Result<Self, Box<CommandResult>> {
                match result {
                    $pattern => Ok($value),
                    other => Err(Box::new(other)),
                }
            }
        }
    )*};
}

pub struct JobCreated {
    pub job: JobId,
    pub existing: bool,
}

pub struct ReportStaged;

typed_results! {
    Vec<ClaimOutcome>: CommandResult::Claims(outcomes) => outcomes,
    ColumnsOutcome: CommandResult::Columns(outcome) => outcome,
    CommitOutcome: CommandResult::Commit(outcome) => outcome,
    JobCreated: CommandResult::JobCreated { job, existing } => JobCreated { job, existing },
    ReportStaged: CommandResult::Staged { .. } => ReportStaged,
    TransactionOutcome: CommandResult::Transaction(outcome) => outcome,
}

pub fn unexpected(command: &str, result: &CommandResult) -> Error {
    Error::internal(format!("unexpected result of {command}: {result:?}"))
}

fn is_applied(result: &CommandResult) -> bool {
    !matches!(
        result,
        CommandResult::Refused(_)
            | CommandResult::Table { created: false, .. }
            | CommandResult::TableCommit(TableCommitOutcome::Moved { .. })
            | CommandResult::Commit(CommitOutcome::Moved { .. } | CommitOutcome::Aborted(_))
            | CommandResult::GroupCommit(GroupCommitOutcome::Moved { .. } | GroupCommitOutcome::Ended(_))
            | CommandResult::Transaction(
                TransactionOutcome::Moved { .. } | TransactionOutcome::RolledBack(_)
            )
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::ids::TableId;

    use super::*;

    #[test]
    fn a_rejection_is_certain_only_if_no_earlier_attempt_can_have_been_applied() {
        for result in [
            CommandResult::Refused(Error::already_exists("table 't' exists already")),
            CommandResult::Table { table: TableId(1), created: false },
            CommandResult::TableCommit(TableCommitOutcome::Moved { current_location: "v2".into() }),
            CommandResult::GroupCommit(GroupCommitOutcome::Ended(vec![JobId::generate()])),
        ] {
            let returned = result.clone().into_result();
            assert_eq!(Proposal::of_result(result.clone(), false), Proposal::NotApplied(returned.clone()));
            assert_eq!(Proposal::of_result(result, true), Proposal::Unknown(returned));
        }
    }

    #[test]
    fn a_repeated_statement_returns_its_first_result_and_applies_nothing() {
        let first = CommandResult::TableCommit(TableCommitOutcome::Committed { epoch: 1 });
        assert_eq!(Proposal::of_result(first.clone(), true), Proposal::Applied(first.clone()));
        let repeated = CommandResult::Repeated(Box::new(first.clone()));
        assert_eq!(Proposal::of_result(repeated.clone(), false), Proposal::NotApplied(Ok(first.clone())));
        assert_eq!(Proposal::of_result(repeated, true), Proposal::Unknown(Ok(first)));
    }

    #[test]
    fn a_result_that_is_no_longer_kept_is_unknown() {
        let error = Error::outcome_unknown("too old");
        let proposal = Proposal::of_result(CommandResult::Refused(error.clone()), false);
        assert_eq!(proposal, Proposal::Unknown(Err(error)));
    }
}
