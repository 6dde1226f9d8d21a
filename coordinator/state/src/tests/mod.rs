//! Tests the exactly-once rules, each with the interleaving that it guards against.
//!
//! - `claims`: two loads over the same files, chunks proposed again, changed files, FORCE, MAX_FILES.
//! - `attempts`: zombies, lost workers, inconsistent reports, faulty files, ON_ERROR.
//! - `columns`: field ids of columns that loads add, slices that run again.
//! - `endings`: commit against cancel, rebase, TRUNCATE, DROP and REPLACE during a load, PURGE.
//! - `group_commits`: several jobs in one table version, and jobs that drop out of it.
//! - `catalog`: DDL and its errors.
//! - `accounts`: users, roles, grants, ownership.
//! - `ledger_changes`: store aliases, adopted loads, rejected files, the history of repeated runs.
//! - `levels`: members of different versions.
//! - `cleanup`: retried proposals, finalizing, sweeping and trimming.
//! - `maintenance`: compactions that yield to statements.
//! - `pipes`: file records, batches, alerts, limits.
//! - `sessions`: concurrent changes, eviction.
//! - `statements`: retried statements that are not jobs.
//! - `statistics`: phase times, workers, files with errors, activity.
//! - `streams`: offsets that advance with their reader's commit.
//! - `tasks`: ticks that are consumed once, graphs, failures.
//! - `transactions`: several jobs in one commit, snapshots, conflicts, what ends a transaction.
//! - `warnings`: which notes are stored, how often, and for how long.
//! - `worker_groups`: which groups jobs and tasks may name, and when a group is removed.
//! - `sealing`: key rotation.
//! - `restore`: starting a new cluster from a backup.
//! - `properties`, `transaction_properties`: random logs.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod accounts;
mod alerts;
mod attempts;
mod catalog;
mod claims;
mod cleanup;
mod columns;
mod copies;
mod endings;
mod external;
mod external_catalogs;
mod group_commits;
mod ledger_changes;
mod levels;
mod maintenance;
mod members;
mod overlay;
mod pipes;
mod problems;
mod properties;
mod removal;
mod restore;
mod sealing;
mod sessions;
mod statements;
mod statistics;
mod streams;
mod tasks;
mod transaction_properties;
mod transactions;
mod warnings;
mod worker_groups;

use std::collections::BTreeMap;

use stevedore_types::feature_level::KNOWN_LEVEL;
use stevedore_types::file_identity::{FileEntry, FileVersion, StoreIdentity};
use stevedore_types::ids::{Attempt, AttemptKey, FileIndex, JobId, SliceIndex, SliceKey, TableId, WorkerId};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, ErrorKind};
use uuid::Uuid;

use crate::MemoryState;
use crate::command::*;
use crate::jobs::*;
use crate::ledger::LedgerEntry;
use crate::result::*;

/// A state that is driven command by command and keeps its log.
struct World {
    state: MemoryState,
    log: Vec<Envelope>,
    phases: BTreeMap<JobId, JobPhase>,
    now_ms: i64,
}

impl World {
    fn new() -> Self {
        let mut world = Self::blank();
        world.ok(Command::Bootstrap { cluster_id: "test".into() });
        world.ok(Command::RaiseLevel { level: KNOWN_LEVEL, version: "0".into() });
        world
    }

    fn blank() -> Self {
        Self { state: MemoryState::default(), log: Vec::new(), phases: BTreeMap::new(), now_ms: 1_000 }
    }

    fn run(&mut self, command: Command) -> CommandResult {
        self.now_ms += 1;
        let sequence = u64::try_from(self.log.len()).unwrap();
        let envelope = Envelope { proposer: "p1".into(), sequence, time_ms: self.now_ms, command };
        let envelope = Envelope::decode(&envelope.encode().unwrap()).unwrap();
        let result = self.state.apply(&envelope).unwrap();
        assert_eq!(CommandResult::decode(&result.encode().unwrap()).unwrap(), result);
        let known = self.phases.keys().copied();
        for id in known.chain(crate::jobs::live_jobs(&self.state).unwrap()).collect::<Vec<_>>() {
            let Some(phase) = crate::jobs::job(&self.state, id).unwrap().map(|job| job.phase) else {
                self.phases.remove(&id);
                continue;
            };
            let before = self.phases.insert(id, phase).unwrap_or(JobPhase::Claiming);
            assert!(before <= phase, "job {id} went back from {before:?} to {phase:?}");
            assert!(!before.is_ended() || before == phase, "job {id} ended twice");
        }
        self.log.push(envelope);
        result
    }

    fn ok(&mut self, command: Command) -> CommandResult {
        self.run(command).into_result().unwrap()
    }

    fn refused(&mut self, command: Command) -> Error {
        match self.run(command) {
            CommandResult::Refused(error) => error,
            other => panic!("not refused: {other:?}"),
        }
    }

    fn table(&mut self, name: &str) -> TableId {
        match self.ok(Command::CreateTable(new_table(name))) {
            CommandResult::Table { table, created: true } => table,
            other => panic!("{other:?}"),
        }
    }

    fn copy(&mut self, number: u128, table: TableId) -> JobId {
        self.copy_with(number, table, |_| {})
    }

    fn copy_with(&mut self, number: u128, table: TableId, change: impl FnOnce(&mut JobSpec)) -> JobId {
        let job = job_id(number);
        let record = crate::catalog::table_by_id(&self.state, table).unwrap().unwrap();
        let mut spec = copy_spec(table);
        spec.epoch = record.epoch;
        change(&mut spec);
        match self.ok(Command::CreateJob { job, spec }) {
            CommandResult::JobCreated { job, .. } => job,
            other => panic!("{other:?}"),
        }
    }

    fn claim(&mut self, job: JobId, names: &[&str]) -> Vec<ClaimOutcome> {
        let files = names.iter().map(|name| listed(name, 1)).collect();
        self.claim_files(job, files)
    }

    fn claim_files(&mut self, job: JobId, files: Vec<ListedFile>) -> Vec<ClaimOutcome> {
        let chunk = self.job(job).chunks;
        match self.ok(Command::ClaimFiles { job, chunk, files }) {
            CommandResult::Claims(outcomes) => outcomes,
            other => panic!("{other:?}"),
        }
    }

    /// Plans every claimed file, `per_slice` to a slice, and finishes planning.
    fn plan(&mut self, job: JobId, per_slice: usize) {
        let files: Vec<SliceFile> =
            (0..self.job(job).files).map(|n| SliceFile::whole(FileIndex(n))).collect();
        let slices: Vec<NewSlice> =
            files.chunks(per_slice).map(|files| NewSlice { files: files.to_vec(), bytes: 10 }).collect();
        self.ok(Command::PlanSlices { job, first: SliceIndex(0), slices });
        let Job { files, slices, .. } = self.job(job);
        self.ok(Command::SealJob { job, files, slices, notes: Vec::new() });
    }

    fn lease(&mut self, job: JobId, slice: u32, worker: &str) -> AttemptKey {
        match self.ok(lease(job, slice, worker, false)) {
            CommandResult::Leased { attempt } => attempt_key(job, slice, attempt.0),
            other => panic!("{other:?}"),
        }
    }

    /// Runs and accepts every pending slice, with two rows per file.
    fn accept_all(&mut self, job: JobId) {
        for slice in crate::jobs::pending_slices(&self.state, job, None, usize::MAX).unwrap() {
            let attempt = self.lease(job, slice.0, "w");
            let report = self.whole_report(attempt);
            self.ok(report);
        }
    }

    /// A single-chunk report that loads everything into one data file.
    fn whole_report(&self, attempt: AttemptKey) -> Command {
        let files = crate::jobs::slice_files(&self.state, attempt.slice).unwrap();
        let reports: Vec<FileReport> = files.iter().map(|file| loaded(file.file.0, file.part, 2)).collect();
        let json = format!("{{\"data-file-of\":\"{attempt}\"}}");
        report(attempt, 0, reports, vec![json])
    }

    /// Creates a load of one file that is ready to commit.
    fn ready(&mut self, number: u128, table: TableId, change: impl FnOnce(&mut JobSpec)) -> JobId {
        let job = self.copy_with(number, table, change);
        self.claim(job, &[&format!("f{number}.csv")]);
        self.plan(job, 1);
        self.accept_all(job);
        self.ok(Command::BeginCommit { job });
        job
    }

    fn commit(&mut self, job: JobId) -> CommitOutcome {
        self.ok(Command::BeginCommit { job });
        let commit = self.commit_command(job);
        self.commit_with(commit)
    }

    fn commit_with(&mut self, commit: JobCommit) -> CommitOutcome {
        match self.ok(Command::CommitJob(commit)) {
            CommandResult::Commit(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    fn commit_command(&self, job: JobId) -> JobCommit {
        let table = self.table_commit(self.job(job).table.unwrap(), &[job]);
        JobCommit { job, tables: vec![table], new_table: None }
    }

    fn group_command(&self, table: TableId, jobs: &[JobId]) -> GroupCommit {
        GroupCommit { jobs: jobs.to_vec(), table: self.table_commit(table, jobs) }
    }

    /// Builds a table version that contains the rows of `jobs`.
    fn table_commit(&self, table: TableId, jobs: &[JobId]) -> TableCommit {
        let table = crate::catalog::table_by_id(&self.state, table).unwrap().unwrap();
        let rows: u64 = jobs.iter().map(|job| self.job(*job).rows).sum();
        let names: Vec<String> = jobs.iter().map(ToString::to_string).collect();
        TableCommit {
            table: table.id,
            uuid: table.uuid,
            epoch: table.epoch,
            expected_location: table.metadata_location.clone(),
            new_location: format!("{}+{}", table.metadata_location, names.join("+")),
            schema_id: 0,
            spec_id: 0,
            new_schema_id: None,
            overwrite: false,
            contents: TableContents { snapshot_id: Some(7), num_rows: table.num_rows + rows, data_size: 1 },
        }
    }

    fn load(&mut self, job: JobId) -> CommitOutcome {
        self.plan(job, 1);
        self.accept_all(job);
        self.commit(job)
    }

    fn end(&mut self, job: JobId, end: JobEnding) -> JobPhase {
        match self.ok(Command::EndJob { job, end }) {
            CommandResult::Job { phase } => phase,
            other => panic!("{other:?}"),
        }
    }

    fn truncate(&mut self, table: TableId) {
        let record = crate::catalog::table_by_id(&self.state, table).unwrap().unwrap();
        let change = table_change(&record, "truncated", TableChangeKind::Truncate);
        self.ok(Command::CommitTable(change));
    }

    fn job(&self, job: JobId) -> Job {
        crate::jobs::job(&self.state, job).unwrap().unwrap()
    }

    fn entry(&self, table: TableId, name: &str) -> LedgerEntry {
        let table = crate::catalog::table_by_id(&self.state, table).unwrap().unwrap();
        crate::ledger::ledger_entry(&self.state, &table, &store(), &format!("dir/{name}")).unwrap()
    }

    /// The whole load history, read in pages.
    fn history(&self, table: TableId, limit: usize) -> Vec<HistoryEntry> {
        let table = crate::catalog::table_by_id(&self.state, table).unwrap().unwrap();
        let (mut entries, mut after) = (Vec::new(), None);
        loop {
            let (page, next) = crate::jobs::load_history(&self.state, &table, after, limit).unwrap();
            entries.extend(page);
            match next {
                Some(next) => after = Some(next),
                None => return entries,
            }
        }
    }

    fn statuses(&self, job: JobId) -> Vec<FileStatus> {
        crate::jobs::file_statuses(&self.state, &self.job(job), None, usize::MAX).unwrap()
    }

    fn data_files(&self, job: JobId) -> Vec<String> {
        crate::jobs::data_files(&self.state, &self.job(job)).unwrap().written
    }
}

fn history_name(entry: &HistoryEntry) -> String {
    match &entry.file {
        HistoryFile::Taken(file) => file.name.clone(),
        HistoryFile::Skipped { name, .. } => name.clone(),
    }
}

fn store() -> StoreIdentity {
    StoreIdentity { kind: "s3".into(), endpoint: "http://one".into(), container: "bucket".into() }
}

fn new_table(name: &str) -> NewTable {
    NewTable {
        database: "default".into(),
        name: name.into(),
        uuid: Uuid::from_u128(u128::from_be_bytes(*b"0123456789abcdef") ^ name.len() as u128),
        metadata_location: format!("wh/{name}/v0"),
        schema_id: 0,
        spec_id: 0,
        comment: String::new(),
        transient: false,
        options: BTreeMap::new(),
        if_not_exists: false,
        or_replace: false,
        contents: TableContents::default(),
    }
}

fn table_change(table: &crate::catalog::Table, suffix: &str, kind: TableChangeKind) -> TableChange {
    TableChange {
        table: table.id,
        uuid: table.uuid,
        epoch: table.epoch,
        expected_location: table.metadata_location.clone(),
        new_location: format!("{}+{suffix}", table.metadata_location),
        kind,
        schema_id: 0,
        spec_id: 0,
        contents: TableContents::default(),
        new_field_ids: None,
    }
}

fn copy_spec(table: TableId) -> JobSpec {
    JobSpec {
        kind: JobKind::Copy,
        statement: "COPY INTO t FROM @s".into(),
        table: Some(table),
        table_name: "default.t".into(),
        epoch: 1,
        schema_id: 0,
        spec_id: 0,
        store: Some(store()),
        on_error: OnError::default(),
        force: false,
        purge: false,
        max_files: None,
        idempotency_key: None,
        request: String::new(),
        consumes: Vec::new(),
        plan: "{}".into(),
        transaction: None,
        group: WorkerGroup::default(),
        asked_by: None,
    }
}

fn job_id(number: u128) -> JobId {
    JobId(Uuid::from_u128(number))
}

/// A file version whose content is identified by a number.
fn version(content: u64) -> FileVersion {
    FileVersion { size: 100, etag: Some(format!("e{content}")), version: None, last_modified_ms: 5 }
}

fn listed(name: &str, content: u64) -> ListedFile {
    ListedFile { path: format!("dir/{name}"), name: name.into(), version: version(content) }
}

fn lease(job: JobId, slice: u32, worker: &str, steal: bool) -> Command {
    Command::LeaseSlice {
        job,
        slice: SliceIndex(slice),
        worker: WorkerId(worker.into()),
        incarnation: "i1".into(),
        steal,
    }
}

fn attempt_key(job: JobId, slice: u32, attempt: u32) -> AttemptKey {
    AttemptKey { slice: SliceKey { job, slice: SliceIndex(slice) }, attempt: Attempt(attempt) }
}

fn loaded(file: u32, part: u32, rows: u64) -> FileReport {
    FileReport {
        file: FileIndex(file),
        part,
        outcome: FileOutcome::Loaded,
        rows,
        errors: 0,
        first_error: String::new(),
        first_error_line: 0,
        lines: rows,
        note: String::new(),
    }
}

fn with_errors(mut report: FileReport, errors: u64, line: u64) -> FileReport {
    report.errors = errors;
    report.first_error = "invalid value 'b' for column 1 (b INT): invalid digit".into();
    report.first_error_line = line;
    report.lines = report.rows + errors;
    report
}

/// A single-chunk report with matching totals.
fn report(attempt: AttemptKey, sequence: u32, files: Vec<FileReport>, data_files: Vec<String>) -> Command {
    let totals = SliceTotals {
        files: files.len() as u64,
        rows: files.iter().map(|file| file.rows).sum(),
        data_files: data_files.len() as u64,
        input_bytes: 10,
        output_bytes: 5,
        errors: files.iter().map(|file| file.errors).sum(),
        ..SliceTotals::default()
    };
    let removed_files = Vec::new();
    let totals = Some(totals);
    Command::StageReport { attempt, sequence, files, data_files, removed_files, last: true, totals }
}

fn chunk(attempt: AttemptKey, sequence: u32, files: Vec<FileReport>, data_files: Vec<String>) -> Command {
    let removed_files = Vec::new();
    Command::StageReport { attempt, sequence, files, data_files, removed_files, last: false, totals: None }
}

fn claimed(index: u32) -> ClaimOutcome {
    ClaimOutcome::Claimed(FileIndex(index))
}
