//! The problems of pipes.

use stevedore_bind::legacy;
use stevedore_parser::legacy::require_current;
use stevedore_pipes::fixes::{fixes_of, is_held_for_change};
use stevedore_pipes::pace::max_listing_interval_ms;
use stevedore_pipes::pipe_status::{PipeState, WITHHELD, blockers, current_warehouse};
use stevedore_state::pipes::{
    self, ALERT_AT_ATTEMPT, FileState, Origin, Pipe, PipeDefinition, PipeFile, Progress,
};
use stevedore_state::{catalog, keyed};
use stevedore_types::clock::UnixMillis;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Result, quote};

use super::{Check, NO_WORKERS, PAUSE_LIMIT_MS, SLACK_MS, outdated_sql};
use crate::finding::{Delay, Finding, HOUR_MS, format_duration};
use crate::problem::ProblemKind;
use crate::target::Target;

pub(super) const STALLED: &str = "pipe_stalled";
pub(super) const IDLE: &str = "pipe_idle";
pub(super) const FILES_FAILED: &str = "files_failed";
pub(super) const DELIVERY_HELD: &str = "delivery_held";

/// The files of each state that are read. They are in the order in which they are due, which for waiting files is not their age.
const SAMPLES: [(FileState, usize); 4] = [
    (FileState::Pending, 50),
    (FileState::Settling, 200),
    (FileState::Waiting, 2_000),
    (FileState::Retrying, 200),
];
const RELATED_TABLES: &str =
    " The other tables of this export advance meanwhile, so a join with this one can mix two dates.";
const FAILED_SAMPLE: usize = 50;
/// A backfill may take this long, if its batches keep committing.
const BACKLOG_LIMIT_MS: i64 = 24 * HOUR_MS;
/// A log may be appended to for a whole day before it settles.
const GROWTH_LIMIT_MS: i64 = 48 * HOUR_MS;

struct PipeCheck {
    pipe: Pipe,
    target: Target,
    progress: Progress,
    /// A sample of the files that the pipe still intends to load.
    pending: Vec<PipeFile>,
}

impl PipeCheck {
    /// Errors and the names of files need MONITOR.
    fn guarded(&self, code: &str, kind: ProblemKind, cause: String) -> Finding {
        Finding::new(&self.target, code, kind, cause).guarded(
            Privilege::Monitor,
            self.target.object.clone(),
            WITHHELD,
        )
    }

    fn failure(&self, code: &str, kind: ProblemKind, cause: String) -> Finding {
        self.guarded(code, kind, cause).latest(self.progress.last_error.as_ref().map(|(on_ms, _)| *on_ms))
    }

    fn name_of<'a>(&self, file: &'a PipeFile) -> &'a str {
        self.pipe.scope.name_of(&file.path)
    }

    fn last_load_ms(&self) -> UnixMillis {
        self.progress.last_load.as_ref().map_or(0, |(on_ms, _)| *on_ms)
    }

    fn alter(&self, action: &str) -> String {
        format!("ALTER PIPE {} {action}", self.target.sql_name)
    }

    /// `files` introduces the name of the `example`.
    fn without_fix(&self, files: &str, example: &PipeFile, related: &str) -> Finding {
        let mut cause = format!("{files} '{}': {}", self.name_of(example), example.reason);
        let is_held = is_held_for_change(example);
        if is_held {
            cause = format!("{cause}; {}", self.choices_for_changed(example));
        }
        if !related.is_empty() {
            cause = format!("{cause}.{related}");
        }
        // Retrying does not load a changed file, and only its owner knows which version is right.
        let can_retry = !is_held && example.state != FileState::Skipped;
        self.failure(FILES_FAILED, ProblemKind::FailedFiles, cause)
            .with_remedy(can_retry.then(|| self.alter("RETRY")))
    }

    fn choices_for_changed(&self, file: &PipeFile) -> String {
        let dismiss = self.alter(&format!("DISMISS FILES = ({})", quote::literal(self.name_of(file))));
        format!(
            "set ON_CHANGE in the pipe's COPY with CREATE OR ALTER PIPE, or keep the loaded rows with {dismiss}"
        )
    }
}

impl Check<'_> {
    pub(super) fn pipes(&mut self) -> Result<()> {
        for pipe in self.facts.scope.pipes.iter().cloned() {
            let progress = pipes::progress(self.view, pipe.id)?;
            let mut pending = Vec::new();
            for (state, limit) in SAMPLES.into_iter().filter(|(state, _)| progress.count(*state) > 0) {
                pending.extend(pipes::files_in_state(self.view, pipe.id, state, UnixMillis::MAX, limit)?);
            }
            let check = PipeCheck { target: Target::from_pipe(&pipe), pipe, progress, pending };
            if let Err(error) = require_current(&legacy::pipe_definition(self.view, &check.pipe)?.statement) {
                self.report(outdated_sql::finding(&check.target, ProblemKind::Stalled, &error));
                continue;
            }
            if check.pipe.definition.is_paused {
                self.forgotten_pause(&check);
                self.paused_failures(&check);
                continue;
            }
            self.blockers(&check)?;
            self.failed_files(&check)?;
            self.overdue_files(&check);
            self.overdue_listing(&check)?;
            self.idleness(&check);
        }
        Ok(())
    }

    fn forgotten_pause(&mut self, check: &PipeCheck) {
        let Some(since_ms) = check.pending.iter().map(|file| file.received_on_ms).min() else { return };
        if self.now_ms - since_ms > PAUSE_LIMIT_MS {
            let cause = format!(
                "it is paused, and files have waited for {}",
                format_duration(self.now_ms - since_ms)
            );
            let finding = Finding::new(&check.target, "pipe_paused", ProblemKind::Stalled, cause)
                .with_remedy(check.alter("SET PIPE_EXECUTION_PAUSED = FALSE"))
                .since(since_ms)
                .acknowledgeable(0);
            self.report(finding);
        }
    }

    /// Pausing a pipe hides its failures, but does not resolve them.
    fn paused_failures(&mut self, check: &PipeCheck) {
        let progress = &check.progress;
        if progress.stall.is_some() {
            self.leave_undecided(&check.target, &[STALLED]);
        }
        let has_attempts = check.pending.iter().any(|file| file.attempts > 0 || file.origin == Origin::Retry);
        if has_attempts || progress.count(FileState::Failed) + progress.count(FileState::Skipped) > 0 {
            self.leave_undecided(&check.target, &[FILES_FAILED, DELIVERY_HELD]);
        }
    }

    fn blockers(&mut self, check: &PipeCheck) -> Result<()> {
        let (pipe, progress) = (&check.pipe, &check.progress);
        let mut blockers = blockers(self.view, pipe, progress, self.with_workers.as_ref(), str::to_owned)?;
        blockers.sort();
        let mut is_stalled = false;
        for (state, cause) in blockers {
            let finding = match state {
                PipeState::NoWorkers => {
                    let warehouse = current_warehouse(self.view, pipe, progress)?;
                    let has_work = progress.batch.is_some();
                    self.no_workers(&check.target, ProblemKind::Stalled, &warehouse, has_work)
                }
                PipeState::IntegrationDisabled => {
                    let source =
                        quote::identifier(pipe.definition.integration.as_deref().unwrap_or_default());
                    Finding::new(&check.target, "events_unavailable", ProblemKind::Stalled, cause)
                        .with_remedy(format!("ALTER NOTIFICATION INTEGRATION {source} SET ENABLED = TRUE"))
                }
                PipeState::IntegrationError => {
                    check.guarded("events_unavailable", ProblemKind::Stalled, cause)
                }
                _ if is_stalled => continue,
                _ => {
                    is_stalled = true;
                    check.failure(STALLED, ProblemKind::Stalled, cause).delayed(Delay::Short)
                }
            };
            self.report(finding);
        }
        Ok(())
    }

    fn failed_files(&mut self, check: &PipeCheck) -> Result<()> {
        let keeps_failing =
            |file: &&PipeFile| file.state == FileState::Retrying && file.attempts >= ALERT_AT_ATTEMPT;
        let mut examples = Vec::new();
        let mut count = 0;
        for state in [FileState::Failed, FileState::Skipped] {
            if check.progress.count(state) > 0 {
                count += check.progress.count(state);
                examples.extend(pipes::files_in_state(
                    self.view,
                    check.pipe.id,
                    state,
                    UnixMillis::MAX,
                    FAILED_SAMPLE,
                )?);
            }
        }
        count += check.pending.iter().filter(keeps_failing).count() as u64;
        let is_withheld = |file: &&PipeFile| file.state == FileState::Waiting && file.attempts > 0;
        let is_retried = |file: &PipeFile| file.state == FileState::Retrying || file.origin == Origin::Retry;

        let latest = examples.iter().max_by_key(|file| file.received_on_ms);
        if let Some(file) = latest.or_else(|| check.pending.iter().find(keeps_failing)) {
            let files = if count == 1 {
                "1 file is held:".to_owned()
            } else {
                format!("{count} files are held, such as")
            };
            let related = if self.has_related_snapshots(&check.pipe)? { RELATED_TABLES } else { "" };
            let finding = match fixes_of(self.view, &check.pipe)?.first() {
                Some(shared) => {
                    let cause = format!("{files} '{}': {}{related}", shared.files[0], shared.fix.summary());
                    let remedy = shared.recommended_statements()?.map(|statements| statements.join("; "));
                    check.failure(FILES_FAILED, ProblemKind::FailedFiles, cause).with_fix(remedy)
                }
                None => check.without_fix(&files, file, related),
            };
            let finding = finding.delayed(Delay::None);
            self.report(Finding { failed_files: count, ..finding });
            self.leave_undecided(&check.target, &[DELIVERY_HELD]);
        } else if let Some(file) = check.pending.iter().find(is_withheld) {
            let finding = check.guarded(DELIVERY_HELD, ProblemKind::FailedFiles, file.reason.clone());
            // While the file at fault is retried, its failure is still to be announced.
            let is_retrying = check.progress.count(FileState::Retrying) > 0;
            let delay = if is_retrying { Delay::Indefinite } else { Delay::Short };
            self.report(finding.since(file.received_on_ms).delayed(delay));
        }
        if check.pending.iter().any(is_retried) {
            self.leave_undecided(&check.target, &[FILES_FAILED, DELIVERY_HELD]);
        }
        Ok(())
    }

    /// Whether the pipe loads snapshots, and other pipes load other tables from its stage. Each commits alone.
    fn has_related_snapshots(&self, pipe: &Pipe) -> Result<bool> {
        let own = &pipe.scope;
        let Some(table) = catalog::table_by_uuid(self.view, own.ledger.0)? else { return Ok(false) };
        if !keyed::keyed_tables_of(self.view, table.id)?.iter().any(|keyed| keyed.definition.with_ties) {
            return Ok(false);
        }
        let is_related = |Pipe { scope, .. }: &Pipe| {
            scope.store == own.store && scope.folder == own.folder && scope.ledger != own.ledger
        };
        Ok(pipes::pipes(self.view)?.iter().any(is_related))
    }

    fn overdue_files(&mut self, check: &PipeCheck) {
        let definition = &check.pipe.definition;
        let overdue = check
            .pending
            .iter()
            .filter(|file| is_overdue(file, definition, check.last_load_ms(), self.now_ms));
        let Some(file) = overdue.min_by_key(|file| file.received_on_ms) else { return };
        let reason = match file.state {
            FileState::Pending => format!("{} files are pending", check.progress.pending_files()),
            _ => file.reason.clone(),
        };
        let waited = format_duration(self.now_ms - file.received_on_ms);
        let cause = format!("file '{}' has waited for {waited}: {reason}", check.name_of(file));
        let is_for_producer = file.state == FileState::Waiting && file.attempts == 0;
        let explanations: &[&str] = match file.state {
            _ if is_for_producer => &[STALLED],
            FileState::Waiting | FileState::Retrying => &[STALLED, NO_WORKERS, FILES_FAILED, DELIVERY_HELD],
            _ => &[STALLED, NO_WORKERS],
        };
        let finding = check
            .guarded("files_waiting", ProblemKind::Stalled, cause)
            .since(file.received_on_ms)
            .acknowledgeable(file.received_on_ms.unsigned_abs())
            .delayed(if is_for_producer { Delay::Long } else { Delay::Extended })
            .explained_by(self.found(&check.target.subject, explanations));
        self.report(finding);
    }

    fn overdue_listing(&mut self, check: &PipeCheck) -> Result<()> {
        if !check.pipe.definition.auto_ingest {
            return Ok(());
        }
        let last = check.progress.listing.as_ref();
        // A listing waits while the pipe works off its backlog.
        let progress_ms = if check.progress.backlog() > 0 { check.last_load_ms() } else { 0 };
        let since_ms = last.map_or(0, |last| last.ended_on_ms).max(check.pipe.created_on_ms).max(progress_ms);
        let pace = pipes::listing_pace(self.view, check.pipe.id, &check.progress)?;
        let expected_ms = last.map_or(0, |last| max_listing_interval_ms(&check.pipe, last, &pace));
        if since_ms.saturating_add_unsigned(expected_ms).saturating_add(SLACK_MS) < self.now_ms {
            let cause =
                format!("no listing of its files has ended for {}", format_duration(self.now_ms - since_ms));
            let finding = Finding::new(&check.target, "listing_overdue", ProblemKind::Stalled, cause)
                .since(since_ms)
                .delayed(Delay::Extended)
                .explained_by(self.found(&check.target.subject, &[STALLED]));
            self.report(finding);
        }
        Ok(())
    }

    fn idleness(&mut self, check: &PipeCheck) {
        if check.progress.is_idle(&check.pipe, self.now_ms) {
            let since_ms = check.progress.idle_since(&check.pipe);
            let idle = format_duration(self.now_ms - since_ms);
            let cause = format!("no file has arrived within IDLE_ALERT_AFTER: none for {idle}");
            let finding = Finding::new(&check.target, IDLE, ProblemKind::Idle, cause)
                .since(since_ms)
                .acknowledgeable(since_ms.unsigned_abs())
                .delayed(Delay::Short)
                .explained_by(self.found(&check.target.subject, &[STALLED]));
            self.report(finding);
        }
    }
}

/// Whether a file has waited much longer than the pipe's settings explain. IDLE_ALERT_AFTER states how long its producer may take.
fn is_overdue(
    file: &PipeFile,
    definition: &PipeDefinition,
    last_load_ms: UnixMillis,
    now_ms: UnixMillis,
) -> bool {
    let producer_ms = definition.idle_alert_after_ms.map(|ms| i64::try_from(ms).unwrap_or(i64::MAX));
    let exceeds = |from_ms: UnixMillis, limit_ms: i64| {
        from_ms.saturating_add_unsigned(definition.max_delay_ms()).saturating_add(limit_ms) < now_ms
    };
    match file.state {
        FileState::Waiting => exceeds(file.received_on_ms, producer_ms.unwrap_or(SLACK_MS)),
        FileState::Settling => {
            let last_change_ms = file.observed.as_ref().map_or(file.received_on_ms, |(_, on_ms)| *on_ms);
            let keeps_changing =
                last_change_ms - file.received_on_ms > producer_ms.unwrap_or(GROWTH_LIMIT_MS);
            keeps_changing || exceeds(file.due_ms, SLACK_MS)
        }
        FileState::Pending => {
            exceeds(file.received_on_ms.max(last_load_ms), SLACK_MS)
                || exceeds(file.received_on_ms, BACKLOG_LIMIT_MS)
        }
        // A file that keeps failing is a problem of its own.
        _ => exceeds(file.due_ms, SLACK_MS),
    }
}

#[cfg(test)]
mod tests {
    use stevedore_types::file_identity::FileVersion;

    use super::*;

    #[test]
    fn a_file_is_overdue_when_no_setting_explains_its_wait() {
        use FileState::{Pending, Retrying, Settling, Waiting};
        // All times are in hours after the file was received.
        for (state, max_delay, idle_alert_after, changed, due, last_load, now, expected) in [
            (Pending, 0, None, 0, 0, 0, 1, false),
            (Pending, 0, None, 0, 0, 0, 2, true),
            (Pending, 6, None, 0, 0, 0, 7, false),
            (Pending, 0, Some(25), 0, 0, 0, 2, true),
            (Pending, 0, None, 0, 0, 20, 20, false),
            (Pending, 0, None, 0, 0, 25, 25, true),
            (Retrying, 0, None, 0, 2, 0, 2, false),
            (Retrying, 0, None, 0, 2, 4, 4, true),
            (Waiting, 0, None, 0, 2, 0, 2, true),
            (Waiting, 0, Some(25), 0, 20, 0, 20, false),
            (Waiting, 0, Some(25), 0, 26, 0, 26, true),
            (Settling, 0, None, 0, 12, 0, 11, false),
            (Settling, 0, None, 0, 12, 0, 14, true),
            (Settling, 0, None, 24, 25, 0, 24, false),
            (Settling, 0, None, 49, 50, 0, 49, true),
            (Settling, 0, Some(2), 3, 4, 0, 3, true),
        ] {
            let version = FileVersion { size: 1, etag: None, version: None, last_modified_ms: 0 };
            let file = PipeFile {
                path: "a.csv".to_owned(),
                state,
                origin: Origin::Listing,
                revision: 1,
                received_on_ms: 0,
                due_ms: due * HOUR_MS,
                observed: Some((version, changed * HOUR_MS)),
                attempts: 0,
                reason: String::new(),
            };
            let in_ms = |hours: u64| hours * HOUR_MS.unsigned_abs();
            let definition = PipeDefinition {
                max_delay_ms: Some(in_ms(max_delay)),
                idle_alert_after_ms: idle_alert_after.map(in_ms),
                ..PipeDefinition::default()
            };
            assert_eq!(
                is_overdue(&file, &definition, last_load * HOUR_MS, now * HOUR_MS),
                expected,
                "{file:?} {definition:?} at {now}"
            );
        }
    }
}
