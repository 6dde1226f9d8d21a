//! Files with realistic names and versions, and the commands of the jobs that load them.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use serde_json::json;
use stevedore_state::command::{JobCommit, ListedFile, NewSlice, NewTable, TableCommit, TableContents};
use stevedore_state::jobs::{FileOutcome, FileReport, JobKind, JobSpec, SliceFile, SliceTotals};
use stevedore_state::ledger::{Checksums, LedgerChange, LedgerEntry, LoadedBy};
use stevedore_state::{Command, WriteBatch};
use stevedore_types::file_identity::{FileVersion, StoreIdentity};
use stevedore_types::ids::{Attempt, AttemptKey, FileIndex, JobId, SliceIndex, SliceKey, TableId, WorkerId};
use uuid::Uuid;

pub const TABLE: TableId = TableId(1);
const FILES_PER_COMMAND: usize = 150;

#[derive(Clone, Copy)]
pub struct Workload {
    /// Files numbered below this are written directly into the ledger.
    pub synthetic: u64,
    pub files_per_job: u64,
    /// Names are UUIDs, without directories by time.
    pub random_names: bool,
}

fn random(seed: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    seed.hash(&mut hasher);
    hasher.finish()
}

/// A thousand files arrive per second.
pub fn time_ms(file: u64) -> i64 {
    1_800_000_000_000 + file as i64
}

fn rows(file: u64) -> u64 {
    1 + random((file, "rows")) % 10_000
}

pub fn store() -> StoreIdentity {
    StoreIdentity { kind: "s3".into(), endpoint: "s3.amazonaws.com".into(), container: "lake".into() }
}

pub fn create_table() -> Command {
    Command::CreateTable(NewTable {
        database: "default".into(),
        name: "events".into(),
        uuid: Uuid::nil(),
        metadata_location: "0".into(),
        schema_id: 0,
        spec_id: 0,
        comment: String::new(),
        transient: false,
        options: Default::default(),
        if_not_exists: false,
        or_replace: false,
        contents: TableContents::default(),
    })
}

impl Workload {
    pub fn job(self, file: u64) -> JobId {
        let first = file - file % self.files_per_job;
        JobId(Uuid::from_u64_pair(
            ((time_ms(first) as u64) << 16) | (random(first) >> 52),
            random((first, "job")),
        ))
    }

    /// Synthetic files are numbered in name order, which with random names is not the order of their arrival.
    fn arrival(self, file: u64) -> u64 {
        if self.random_names && file < self.synthetic {
            random((file, "arrival")) % self.synthetic
        } else {
            file
        }
    }

    pub fn file(self, file: u64) -> ListedFile {
        let mut high = random((file, "high"));
        if self.random_names && file < self.synthetic {
            let step = u64::MAX / self.synthetic;
            high = file * step + high % step;
        }
        let id = Uuid::from_u64_pair(high, random((file, "low")));
        let name = match self.random_names {
            true => format!("{id}.json.gz"),
            false => format!("day=2027-01-15/hour={:02}/part-{file:09}-{id}.json.gz", file / 3_600_000),
        };
        let version = FileVersion {
            size: 1 + random((file, "size")) % 1_000_000,
            etag: Some(format!("\"{:016x}{:016x}\"", random((file, 1)), random((file, 2)))),
            version: None,
            last_modified_ms: time_ms(self.arrival(file)) / 1000 * 1000,
        };
        ListedFile { path: format!("landing/events/{name}"), name, version }
    }

    /// The ledger entries and checksum pages that loading these files would leave.
    pub fn synthetic_records(self, generation: u64, files: Range<u64>) -> WriteBatch {
        let ledger = [&b"Le"[..], &TABLE.0.to_be_bytes(), &generation.to_be_bytes()].concat();
        let mut batch = WriteBatch::default();
        for file in files {
            let (ListedFile { path, version, .. }, arrival) = (self.file(file), self.arrival(file));
            let loaded_by = Some(LoadedBy {
                job: self.job(arrival),
                file: FileIndex((arrival % self.files_per_job) as u32),
                version,
                rows: rows(file),
                errors: 0,
                loaded_on_ms: time_ms(arrival - arrival % self.files_per_job),
                commit_number: arrival / self.files_per_job,
                purged: false,
            });
            let entry = serde_json::to_vec(&LedgerEntry { loaded_by, claims: Vec::new() }).unwrap();
            batch.put([&ledger[..], &1_u32.to_be_bytes(), path.as_bytes()].concat(), entry);
            let index = (file % self.files_per_job) as u32;
            if index.is_multiple_of(64) {
                let page = checksums(file, index..(index + 64).min(self.files_per_job as u32));
                let key =
                    [&ledger[..], b"\0\0\0\0c", self.job(file).0.as_bytes(), &(index / 64).to_be_bytes()]
                        .concat();
                batch.put(key, serde_json::to_vec(&page).unwrap());
            }
        }
        batch
    }

    /// The commands of the job whose first file is `first`, up to its commit.
    pub fn load(self, first: u64) -> Vec<Command> {
        let (job, count) = (self.job(first), self.files_per_job as u32);
        let columns: Vec<_> =
            (0..10).map(|id| json!({"id": id, "name": format!("column_{id}"), "type": "long"})).collect();
        let plan =
            json!({"columns": columns, "metadata": format!("s3://lake/events/metadata/{first}-{job}.json")});
        let spec = JobSpec::without_files(
            JobKind::Copy,
            "COPY INTO events FROM @landing".into(),
            plan.to_string(),
            Default::default(),
        );
        let spec = JobSpec { table: Some(TABLE), epoch: 1, store: Some(store()), ..spec };
        let mut commands = vec![Command::CreateLoadJob { job, spec, options: Box::default() }];
        let mut files: Vec<_> = (first..first + self.files_per_job).map(|file| self.file(file)).collect();
        files.sort_by(|a, b| a.path.cmp(&b.path));
        for (chunk, files) in (0..).zip(files.chunks(FILES_PER_COMMAND)) {
            commands.push(Command::ClaimFiles { job, chunk, files: files.to_vec() });
        }
        let (slice, files) = (SliceIndex(0), (0..count).map(FileIndex).map(SliceFile::whole).collect());
        commands.extend([
            Command::PlanSlices { job, first: slice, slices: vec![NewSlice { files, bytes: 1 }] },
            Command::SealJob { job, files: count, slices: 1, notes: Vec::new() },
            Command::LeaseSlice {
                job,
                slice,
                worker: WorkerId("w".into()),
                incarnation: "i".into(),
                steal: false,
            },
            Command::ChangeLedger { job, change: LedgerChange::RecordChecksums(checksums(first, 0..count)) },
        ]);
        commands.extend(reports(SliceKey { job, slice }, first, count));
        let version = (first - self.synthetic) / self.files_per_job;
        let table = TableCommit {
            table: TABLE,
            uuid: Uuid::nil(),
            epoch: 1,
            expected_location: version.to_string(),
            new_location: (version + 1).to_string(),
            schema_id: 0,
            spec_id: 0,
            new_schema_id: None,
            overwrite: false,
            contents: TableContents { snapshot_id: Some((random(first) >> 1) as i64), ..Default::default() },
        };
        commands.extend([
            Command::BeginCommit { job },
            Command::CommitJob(JobCommit { job, tables: vec![table], new_table: None }),
        ]);
        commands
    }
}

fn checksums(seed: u64, files: Range<u32>) -> Checksums {
    files.map(|file| (file, random((seed, file, "checksum")))).collect()
}

/// Reports all files as loaded into one data file.
fn reports(slice: SliceKey, first: u64, count: u32) -> Vec<Command> {
    let report = |file| {
        let rows = rows(first + u64::from(file));
        FileReport {
            file: FileIndex(file),
            part: 0,
            outcome: FileOutcome::Loaded,
            rows,
            errors: 0,
            first_error: String::new(),
            first_error_line: 0,
            lines: rows,
            note: String::new(),
        }
    };
    let files: Vec<_> = (0..count).map(report).collect();
    let rows = files.iter().map(|file| file.rows).sum();
    let statistics: Vec<_> =
        (0..40).map(|key| json!({"key": key % 10, "value": random((first, key)) % 100_000})).collect();
    let data_file =
        json!({"file_path": format!("s3://lake/events/data/{slice}.parquet"), "statistics": statistics});
    let command = |(sequence, chunk): (usize, &[FileReport])| {
        let last = (sequence + 1) * FILES_PER_COMMAND >= files.len();
        Command::StageReport {
            attempt: AttemptKey { slice, attempt: Attempt(1) },
            sequence: sequence as u32,
            files: chunk.to_vec(),
            data_files: Vec::from_iter(last.then(|| data_file.to_string())),
            removed_files: Vec::new(),
            last,
            totals: last.then(|| SliceTotals {
                files: count.into(),
                rows,
                data_files: 1,
                ..Default::default()
            }),
        }
    };
    files.chunks(FILES_PER_COMMAND).enumerate().map(command).collect()
}
