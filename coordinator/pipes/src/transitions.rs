//! How the record of a pipe's file changes. Pure logic.

use std::time::Duration;

use stevedore_jobs::planner::screening::{CHANGED_UNDER_PURGE, NOW_EMPTY};
use stevedore_state::pipes::{FileState, FileUpdate, Origin, PipeFile};
use stevedore_types::Error;
use stevedore_types::backoff::Backoff;
use stevedore_types::clock::{DAY_MS, UnixMillis};
use stevedore_types::diagnostic::Code;
use stevedore_types::file_identity::{FileVersion, OnChange};

use crate::ledger_status::LedgerStatus;

pub(crate) const MAX_ATTEMPTS: u32 = 3;
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(120)).with_factor(4);
const WAIT_BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(600));
/// An upload that has not changed for this long is taken to be complete, since the event of its end can be lost.
const UPLOAD_TIMEOUT_MS: i64 = 3_600_000;
/// After this time, a file that is still empty is left to the listings.
const COPY_TIMEOUT_MS: i64 = 300_000;
const MAX_REASON_CHARS: usize = 1_000;

/// Shortens a message for the state.
pub(crate) fn clipped(message: impl ToString) -> String {
    message.to_string().chars().take(MAX_REASON_CHARS).collect()
}

/// Whether a file stays failed or skipped. One that was never attempted was only held back by the ledger, which may have changed.
pub(crate) fn is_given_up(file: &PipeFile, status: LedgerStatus) -> bool {
    file.state.is_final()
        && status != LedgerStatus::Done
        && (file.attempts > 0 || status != LedgerStatus::New)
}

/// Whether the file was retried, or has replaced a dismissed version, and has not been attempted since. Such a file ends the
/// dismissal of its delivery.
pub(crate) fn is_reopened(file: &PipeFile) -> bool {
    file.origin == Origin::Retry && file.attempts == 0 && !file.state.is_final()
}

/// A file that is being examined.
pub(crate) struct Transition {
    pub(crate) file: PipeFile,
    pub(crate) now_ms: UnixMillis,
}

impl Transition {
    /// Another version starts over.
    pub(crate) fn observe(mut self, version: &FileVersion) -> Self {
        if self.is_outdated_by(version) {
            let file = &mut self.file;
            if file.state.is_final() {
                file.received_on_ms = self.now_ms;
            }
            (file.state, file.attempts) = (FileState::Pending, 0);
            file.observed = Some((version.clone(), self.now_ms));
        }
        self
    }

    /// The store has another version than the one that the record is about.
    pub(crate) fn is_outdated_by(&self, version: &FileVersion) -> bool {
        !self.file.version().is_some_and(|known| known.same_content(version))
    }

    /// Ends a dismissal. No batch may have a dismissed file, so the file is examined again first.
    pub(crate) fn requeued(mut self) -> FileUpdate {
        self.file.attempts = 0;
        self.put(FileState::Pending, self.now_ms, "")
    }

    /// Also ends the dismissal of the file's delivery.
    pub(crate) fn reopened(mut self) -> FileUpdate {
        self.file.origin = Origin::Retry;
        self.requeued()
    }

    /// The file was in a batch, whatever its record says.
    pub(crate) fn attempted(mut self) -> Self {
        self.file.state = FileState::Pending;
        self
    }

    fn observed_ms(&self) -> UnixMillis {
        self.file.observed.as_ref().map_or(self.now_ms, |(_, since_ms)| *since_ms)
    }

    /// Holds back a file whose content the store has yet to complete.
    pub(crate) fn unfinished(
        &self,
        status: LedgerStatus,
        is_uploading: bool,
        may_fill: bool,
    ) -> Option<FileUpdate> {
        let unchanged_ms = self.now_ms - self.observed_ms();
        let is_empty = self.file.version().is_some_and(|version| version.size == 0);
        if self.file.state.is_final() || (status == LedgerStatus::Done && !is_empty) {
            None
        } else if is_uploading && unchanged_ms < UPLOAD_TIMEOUT_MS {
            Some(self.wait("the upload has not ended"))
        } else {
            (is_empty && may_fill && unchanged_ms < COPY_TIMEOUT_MS)
                .then(|| self.wait("the file is empty, and a copy may still fill it"))
        }
    }

    /// Returns `None` if the observed version is to be loaded now.
    pub(crate) fn obstacle(
        &self,
        status: LedgerStatus,
        settle_time_ms: u64,
        missing_marker: Option<&str>,
    ) -> Option<FileUpdate> {
        let settled_ms = self.observed_ms().saturating_add_unsigned(settle_time_ms);
        match status {
            LedgerStatus::Done => Some(self.done()),
            _ if is_given_up(&self.file, status) => Some(self.give_up(self.file.state, &self.file.reason)),
            LedgerStatus::ClaimedBy(job) => Some(self.wait(&format!("job {job} is loading the file"))),
            _ if settle_time_ms > 0 && settled_ms > self.now_ms => Some(self.put(
                FileState::Settling,
                settled_ms,
                "the file must stay unchanged for SETTLE_TIME",
            )),
            LedgerStatus::Emptied => Some(self.give_up(FileState::Skipped, NOW_EMPTY)),
            _ => {
                missing_marker.map(|name| self.wait(&format!("the marker file '{name}' does not exist yet")))
            }
        }
    }

    pub(crate) fn done(&self) -> FileUpdate {
        FileUpdate::Remove(self.file.path.clone(), self.file.revision)
    }

    /// The store has no such file. That is expected after a purge, and of an upload that was abandoned or renamed.
    pub(crate) fn missing(mut self, is_expected: bool) -> FileUpdate {
        if is_expected
            || self.file.state.is_final()
            || matches!(self.file.origin, Origin::AmbiguousEvent | Origin::Retry)
        {
            return self.done();
        }
        self.file.observed = None;
        self.failed(
            &Error::not_found("the file does not exist")
                .hint("it was deleted or renamed before it was loaded"),
        )
    }

    pub(crate) fn failed(mut self, error: &Error) -> FileUpdate {
        if self.file.state.is_final() {
            return self.wait_in(self.file.state, &self.file.reason);
        }
        let backoff_ms = RETRY_BACKOFF.exponential(self.file.attempts).as_millis() as i64;
        self.file.attempts = self.file.attempts.saturating_add(1);
        // A rejected password or a changed host key is not the file's fault.
        let may_pass = error.is_transient() || error.has_code(&Code::STORE_UNAVAILABLE);
        if self.file.attempts >= MAX_ATTEMPTS && !may_pass {
            return self.give_up(FileState::Failed, &error.to_string());
        }
        self.put(FileState::Retrying, self.now_ms + backoff_ms, &error.to_string())
    }

    /// A job that has committed did not claim the file.
    pub(crate) fn not_claimed(
        mut self,
        status: LedgerStatus,
        has_failed: bool,
        on_change: Option<OnChange>,
        purges: bool,
        is_external: bool,
    ) -> FileUpdate {
        let changed = if is_external {
            "the file has changed since it was loaded (ON_CHANGE = APPEND adds its rows; only a table that follows one of \
             Stevedore's own can take corrections)"
        } else if purges {
            CHANGED_UNDER_PURGE
        } else if on_change == Some(OnChange::Error) {
            "the file has changed since it was loaded (ON_CHANGE = REPLACE replaces its rows, and APPEND adds to them)"
        } else {
            "the file has changed since it was loaded (ON_CHANGE = REPLACE replaces its rows)"
        };
        match status {
            LedgerStatus::Done => self.done(),
            LedgerStatus::Changed => {
                self.file.attempts = 0;
                self.give_up(
                    if on_change == Some(OnChange::Error) { FileState::Failed } else { FileState::Skipped },
                    changed,
                )
            }
            LedgerStatus::Emptied => self.give_up(FileState::Skipped, NOW_EMPTY),
            LedgerStatus::ClaimedBy(job) => self.wait(&format!("job {job} is loading the file")),
            // The job did not read it again, because the result would be the same.
            LedgerStatus::New if has_failed => {
                let earlier = (self.file.attempts > 0).then(|| self.file.reason.clone());
                self.failed(&Error::bad_data(earlier.unwrap_or_else(|| {
                    "an earlier load rejected the file, and the file, statement and table are unchanged (copy_history shows the error)".to_owned()
                })))
            }
            LedgerStatus::New => self.wait("another job had claimed the file"),
        }
    }

    /// Another file of its delivery has failed. That counts as one attempt, however often it happens.
    pub(crate) fn withheld(mut self, reason: &str) -> FileUpdate {
        self.file.attempts = self.file.attempts.max(1);
        self.wait(reason)
    }

    /// ON_WARNING = ABORT has stopped the pipe at this file, which stays in the queue.
    pub(crate) fn aborted(mut self, error: &Error) -> FileUpdate {
        self.file.attempts = 1;
        self.put(FileState::Pending, self.file.due_ms.min(self.now_ms), &error.to_string())
    }

    pub(crate) fn wait(&self, reason: &str) -> FileUpdate {
        self.wait_in(FileState::Waiting, reason)
    }

    /// The longer a file has waited, the less often it is examined.
    fn wait_in(&self, state: FileState, reason: &str) -> FileUpdate {
        let waited = Duration::from_millis((self.now_ms - self.file.received_on_ms).max(0).unsigned_abs());
        let pause_ms = WAIT_BACKOFF.proportional(waited, 2).as_millis() as i64;
        self.put(state, self.now_ms + pause_ms, reason)
    }

    /// The file is examined once a day, so that its record does not outlive it.
    pub(crate) fn give_up(&self, state: FileState, reason: &str) -> FileUpdate {
        self.put(state, self.now_ms + DAY_MS, reason)
    }

    fn put(&self, state: FileState, due_ms: UnixMillis, reason: &str) -> FileUpdate {
        FileUpdate::Put(PipeFile { state, due_ms, reason: clipped(reason), ..self.file.clone() })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn version(size: u64) -> FileVersion {
        FileVersion { size, etag: None, version: None, last_modified_ms: 0 }
    }

    fn announced(origin: Origin) -> Transition {
        let file = PipeFile {
            path: "a.csv".into(),
            state: FileState::Pending,
            origin,
            revision: 1,
            received_on_ms: 0,
            due_ms: 0,
            observed: None,
            attempts: 0,
            reason: String::new(),
        };
        Transition { file, now_ms: 0 }
    }

    fn when_due(update: FileUpdate) -> Transition {
        let FileUpdate::Put(file) = update else { panic!("the record was removed") };
        Transition { now_ms: file.due_ms, file }
    }

    fn after_failures(count: usize, error: &Error) -> Transition {
        (0..count).fold(announced(Origin::Event), |file, _| when_due(file.observe(&version(1)).failed(error)))
    }

    #[test]
    fn a_bad_file_fails_after_three_attempts_until_it_changes() {
        let error = Error::bad_data("not a number");
        let retrying = after_failures(2, &error);
        assert_eq!((retrying.file.state, retrying.now_ms), (FileState::Retrying, 10_000));

        let same = after_failures(3, &error).observe(&version(1));
        let failed = when_due(same.obstacle(LedgerStatus::New, 0, None).unwrap());
        assert_eq!((failed.file.state, failed.file.reason.as_str()), (FileState::Failed, "not a number"));
        assert_eq!(failed.observe(&version(2)).obstacle(LedgerStatus::New, 0, None), None);
    }

    #[test]
    fn a_changed_file_loads_once_the_ledger_allows_it() {
        for on_change in [None, Some(OnChange::Error)] {
            let held = when_due(announced(Origin::Event).not_claimed(
                LedgerStatus::Changed,
                false,
                on_change,
                false,
                false,
            ));
            assert!(when_due(held.obstacle(LedgerStatus::Changed, 0, None).unwrap()).file.state.is_final());
            assert_eq!(held.obstacle(LedgerStatus::New, 0, None), None);
        }
    }

    #[test]
    fn a_dismissed_file_is_reopened_only_by_another_version() {
        let dismissed = after_failures(3, &Error::bad_data("not a number"));
        assert!(!dismissed.is_outdated_by(&version(1)) && !is_reopened(&dismissed.file));
        assert!(dismissed.is_outdated_by(&version(2)));

        let corrected = when_due(dismissed.observe(&version(2)).reopened());
        assert_eq!((corrected.file.state, corrected.file.reason.as_str()), (FileState::Pending, ""));
        assert_eq!(corrected.obstacle(LedgerStatus::New, 0, None), None);

        // It still reopens its delivery after it has waited for the marker, but not after the delivery has failed again.
        let waiting = when_due(corrected.obstacle(LedgerStatus::New, 0, Some("_SUCCESS")).unwrap());
        assert!(is_reopened(&waiting.file));
        assert!(!is_reopened(&when_due(waiting.withheld("another file is bad")).file));
    }

    #[test]
    fn an_outage_never_fails_a_file() {
        assert_eq!(after_failures(100, &Error::unavailable("no route")).file.state, FileState::Retrying);
    }

    #[test]
    fn a_growing_file_settles_again() {
        let examine =
            |file: Transition, size| file.observe(&version(size)).obstacle(LedgerStatus::New, 5_000, None);
        let first = when_due(examine(announced(Origin::Listing), 1).unwrap());
        let second = when_due(examine(first, 2).unwrap());
        assert_eq!((second.file.state, second.now_ms), (FileState::Settling, 10_000));
        assert_eq!(examine(second, 2), None);
    }

    #[test]
    fn an_unfinished_file_waits_for_a_limited_time() {
        let waited_ms = |size, status, is_uploading| {
            let mut file = announced(Origin::Event).observe(&version(size));
            while let Some(update) = file.unfinished(status, is_uploading, true) {
                file = when_due(update);
            }
            file.now_ms
        };
        assert!(waited_ms(1, LedgerStatus::New, true) >= UPLOAD_TIMEOUT_MS);
        assert!((COPY_TIMEOUT_MS..UPLOAD_TIMEOUT_MS).contains(&waited_ms(0, LedgerStatus::Done, false)));
        assert_eq!([waited_ms(1, LedgerStatus::Done, true), waited_ms(1, LedgerStatus::New, false)], [0, 0]);
    }

    #[test]
    fn a_missing_file_is_reported_only_if_rows_may_be_lost() {
        assert_eq!(when_due(announced(Origin::Event).missing(false)).file.state, FileState::Retrying);
        for (origin, is_expected) in
            [(Origin::Event, true), (Origin::AmbiguousEvent, false), (Origin::Retry, false)]
        {
            assert_eq!(announced(origin).missing(is_expected), announced(origin).done());
        }
    }
}
