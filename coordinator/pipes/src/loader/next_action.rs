//! Decides what the loader of a pipe does next. Does no I/O.
//!
//! A step has two decisions. [`next_action`] needs only the replicated state. If it chooses [`Action::Bind`], the loader binds
//! the pipe's statement, and [`bound_action`] decides with the result.

use stevedore_cluster::background::NEVER;
use stevedore_state::pipes::FileState;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::JobId;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// The job of a batch is running, or its result is not recorded yet. Leaves this state when the batch is finished.
    Loading(JobId),
    /// The next file would be loaded twice. Leaves this state when that file is gone or safe, or a user has decided.
    Stopped,
    /// ON_WARNING = ABORT has failed a batch. Leaves this state when the file, the table or the pipe changes.
    Aborted,
    /// A user has paused the pipe, or START_WITH = NEW still waits for the first listing.
    Suspended,
    /// Loads the next batch when it is due.
    Ready,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    FinishBatch(JobId),
    SleepUntil(UnixMillis),
    /// Binds the pipe, and then loads a batch of the files in this state, if there is one. A pipe that loads nothing is bound
    /// too, so that a broken one stalls, and a fixed one continues.
    Bind {
        due_files: Option<FileState>,
    },
}

/// When the next batch starts, and the state of its files.
pub(super) type NextBatch = Option<(UnixMillis, FileState)>;

/// When the pipe loads next, unless its state changes.
pub(super) fn load_time(state: State, next_batch: NextBatch) -> UnixMillis {
    match (state, next_batch) {
        (State::Ready, Some((at_ms, _))) => at_ms,
        _ => NEVER,
    }
}

pub(super) fn next_action(
    state: State,
    next_batch: NextBatch,
    next_check_ms: UnixMillis,
    now_ms: UnixMillis,
) -> Action {
    let load_ms = load_time(state, next_batch);
    if let State::Loading(job) = state {
        Action::FinishBatch(job)
    } else if load_ms <= now_ms {
        Action::Bind { due_files: next_batch.map(|(_, files)| files) }
    } else if next_check_ms <= now_ms {
        Action::Bind { due_files: None }
    } else {
        Action::SleepUntil(load_ms.min(next_check_ms))
    }
}

/// What differs between a new binding and the one that the loader has worked with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Nothing,
    /// The table or the options of the load, so held files may load now.
    Rules,
    /// The location or the ledger, which every record of a file refers to.
    Scope,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BoundAction {
    AdoptScope,
    RetryHeldFiles,
    RecheckStop,
    RecheckAbort,
    /// Clears a stall whose cause is gone, and loads the files that are due.
    Proceed,
}

pub(super) fn bound_action(state: State, change: Change) -> BoundAction {
    match (change, state) {
        (Change::Scope, _) => BoundAction::AdoptScope,
        (Change::Rules, _) => BoundAction::RetryHeldFiles,
        (Change::Nothing, State::Stopped) => BoundAction::RecheckStop,
        (Change::Nothing, State::Aborted) => BoundAction::RecheckAbort,
        (Change::Nothing, State::Loading(_) | State::Suspended | State::Ready) => BoundAction::Proceed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixMillis = 100;
    const JOB: JobId = JobId(uuid::Uuid::nil());
    const FILES: FileState = FileState::Retrying;

    #[test]
    fn only_a_ready_pipe_loads_and_every_pipe_is_checked() {
        let load = Action::Bind { due_files: Some(FILES) };
        let check = Action::Bind { due_files: None };
        for (state, batch_ms, check_ms, expected) in [
            (State::Loading(JOB), Some(50), 50, Action::FinishBatch(JOB)),
            (State::Loading(JOB), None, 300, Action::FinishBatch(JOB)),
            (State::Ready, Some(100), 300, load),
            (State::Ready, Some(50), 50, load),
            (State::Ready, Some(200), 100, check),
            (State::Ready, Some(200), 300, Action::SleepUntil(200)),
            (State::Ready, Some(300), 200, Action::SleepUntil(200)),
            (State::Ready, None, 300, Action::SleepUntil(300)),
            (State::Suspended, Some(50), 300, Action::SleepUntil(300)),
            (State::Suspended, Some(50), 50, check),
            (State::Stopped, Some(50), 300, Action::SleepUntil(300)),
            (State::Stopped, Some(50), 50, check),
            (State::Aborted, Some(50), 300, Action::SleepUntil(300)),
            (State::Aborted, Some(50), 50, check),
        ] {
            let action = next_action(state, batch_ms.map(|ms| (ms, FILES)), check_ms, NOW);
            assert_eq!(action, expected, "{state:?} {batch_ms:?} {check_ms}");
        }
    }

    #[test]
    fn a_change_of_the_binding_comes_before_everything_else() {
        for (state, change, expected) in [
            (State::Stopped, Change::Scope, BoundAction::AdoptScope),
            (State::Ready, Change::Scope, BoundAction::AdoptScope),
            (State::Aborted, Change::Rules, BoundAction::RetryHeldFiles),
            (State::Suspended, Change::Rules, BoundAction::RetryHeldFiles),
            (State::Stopped, Change::Nothing, BoundAction::RecheckStop),
            (State::Aborted, Change::Nothing, BoundAction::RecheckAbort),
            (State::Suspended, Change::Nothing, BoundAction::Proceed),
            (State::Ready, Change::Nothing, BoundAction::Proceed),
        ] {
            assert_eq!(bound_action(state, change), expected, "{state:?} {change:?}");
        }
    }
}
