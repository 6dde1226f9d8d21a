//! The files that the pipes of a change table know and have not loaded. With RESYNC BY, they may be parts of a full load, so they
//! decide when a refresh may remove the rows that it lacks.

use stevedore_state::catalog::{self, Table};
use stevedore_state::keyed::{self, KeyedTable};
use stevedore_state::pipes::{self, FileState};
use stevedore_state::view::ReadView;
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, Result};

/// Files that arrive later than this after a refresh was due do not delay it, because a busy pipe always has some.
const ARRIVAL_WINDOW_MS: i64 = 3_600_000;
/// A failed refresh waits this long for files that are no longer held, but have not loaded either.
const RETRY_WINDOW_MS: i64 = 300_000;

/// Empty for a table without RESYNC BY.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Backlog {
    has_held_files: bool,
    /// When the oldest of the other files was received.
    queued_since_ms: Option<UnixMillis>,
}

impl Backlog {
    pub(super) fn read(view: &dyn ReadView, keyed: &KeyedTable) -> Result<Self> {
        match catalog::table_by_id(view, keyed.definition.change_table)? {
            Some(changes) => Self::of(view, keyed, &changes),
            None => Ok(Self::default()),
        }
    }

    fn of(view: &dyn ReadView, keyed: &KeyedTable, changes: &Table) -> Result<Self> {
        let mut backlog = Self::default();
        if keyed.definition.resync_by.is_none() {
            return Ok(backlog);
        }
        for pipe in pipes::pipes(view)?.iter().filter(|pipe| pipe.scope.ledger.0 == changes.uuid) {
            let progress = pipes::progress(view, pipe.id)?;
            backlog.has_held_files |=
                FileState::ALL.into_iter().any(|state| state.is_final() && progress.count(state) > 0);
            let queued_since_ms = pipes::oldest_wait(view, pipe.id)?.map(|file| file.received_on_ms);
            backlog.queued_since_ms = backlog.queued_since_ms.into_iter().chain(queued_since_ms).min();
        }
        Ok(backlog)
    }

    fn has_queued_by(self, moment_ms: UnixMillis) -> bool {
        self.queued_since_ms.is_some_and(|since_ms| since_ms <= moment_ms)
    }
}

/// Whether held files would fail the refresh of a full load.
pub fn waits_for_held_files(view: &dyn ReadView, keyed: &KeyedTable) -> Result<bool> {
    Ok(Backlog::read(view, keyed)?.has_held_files)
}

#[derive(Clone, Copy)]
pub(super) enum UnloadedFiles {
    None,
    Queued,
    Failed,
}

impl UnloadedFiles {
    /// `changes` must be from the same view, or its snapshot could lack a file that has left the queue.
    pub(super) fn find(view: &dyn ReadView, keyed: &KeyedTable, changes: &Table) -> Result<Self> {
        let backlog = Backlog::of(view, keyed, changes)?;
        if backlog.has_held_files {
            return Ok(Self::Failed);
        }
        let pending_since_ms = keyed::status(view, keyed.table)?.pending_since_ms.unwrap_or(UnixMillis::MAX);
        let due_ms = pending_since_ms.saturating_add_unsigned(keyed.options.max_delay_ms());
        let last_arrival_ms = due_ms.saturating_add(ARRIVAL_WINDOW_MS);
        Ok(if backlog.has_queued_by(last_arrival_ms) { Self::Queued } else { Self::None })
    }

    /// Whether a refresh may remove the rows that a full load lacks. Only an automatic one waits for queued files.
    pub(super) fn check(self, is_automatic: bool, sql_name: &str) -> Result<()> {
        match self {
            Self::Failed => {
                let message = "a new full load may be incomplete: a pipe of the change table has held files";
                let hint = format!(
                    "fix or dismiss the files in system.pipe_files, or accept the load with ALTER TABLE {sql_name} REFRESH FULL"
                );
                Err(Error::invalid(message).hint(hint))
            }
            Self::Queued if is_automatic => {
                Err(Error::cancelled("a new full load is still being loaded")
                    .diagnosed(Code::STALE_KEYED_TABLE))
            }
            Self::Queued | Self::None => Ok(()),
        }
    }
}

/// Whether a refresh only has to wait for queued files, which is not a failure.
pub(super) fn is_postponed(error: &Error) -> bool {
    error.has_code(&Code::STALE_KEYED_TABLE)
}

/// What has become of the held files since a table's refreshes began to fail. A new leader forgets a release, and backs off.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Hold {
    #[default]
    None,
    Held,
    /// They were fixed or dismissed at this time.
    Released(UnixMillis),
}

impl Hold {
    pub(super) fn observe(&mut self, backlog: Backlog, now_ms: UnixMillis) {
        if backlog.has_held_files {
            *self = Self::Held;
        } else if *self == Self::Held {
            *self = Self::Released(now_ms);
        }
    }

    /// When a failed refresh is repeated, if that is sooner or later than after its backoff.
    pub(super) fn retry_ms(self, backlog: Backlog, failed_ms: UnixMillis) -> Option<UnixMillis> {
        match self {
            // A file that is tried again counts as a new arrival, for which the refresh itself may not wait.
            Self::Released(at_ms) if failed_ms <= at_ms && backlog.has_queued_by(at_ms) => {
                Some(at_ms + RETRY_WINDOW_MS)
            }
            Self::Released(at_ms) if failed_ms <= at_ms => Some(at_ms),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_refresh_is_repeated_once_the_held_files_have_loaded() {
        let mut hold = Hold::default();
        // Each row has the time, the backlog, the time of the last failure, and the expected time of the retry.
        for (now_ms, has_held_files, queued_since_ms, failed_ms, expected) in [
            (10, false, None, 5, None),
            (20, true, None, 15, None),
            (30, false, Some(29), 15, Some(30 + RETRY_WINDOW_MS)),
            (40, true, None, 15, None),
            (50, false, Some(50), 15, Some(50 + RETRY_WINDOW_MS)),
            (60, false, Some(55), 15, Some(50)),
            (70, false, None, 65, None),
        ] {
            let backlog = Backlog { has_held_files, queued_since_ms };
            hold.observe(backlog, now_ms);
            assert_eq!(hold.retry_ms(backlog, failed_ms), expected, "at {now_ms}");
        }
    }
}
