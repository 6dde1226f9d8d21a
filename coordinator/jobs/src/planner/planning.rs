//! Turns the files that a job has claimed into slices, then seals the job (marks its planning as finished).
//!
//! Takes the job's files, read from the state page by page, and the current worker capacity. Proposes commands of bounded
//! size as they fill up. Slices that a previous leader planned are kept, whatever capacity they were planned for; the rest
//! is planned for the current capacity. Neither files nor slices accumulate in memory, and no view of the state is held
//! while waiting for commands.

use std::time::Instant;

use stevedore_cluster::config::Scheduling;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::workers::WorkerCapacity;
use stevedore_state::command::{Command, NewSlice};
use stevedore_state::jobs::{self, Job, JobFile, SliceFile};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::diagnostic::Note;
use stevedore_types::file_format::FileFormat;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::ids::{JobId, SliceIndex};
use stevedore_types::splitting::{SplitRule, work_factor};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;

use super::copy::{Claimed, PROPOSAL_CONCURRENCY, record_of};
use super::plan::CopyPlan;
use super::slice_commands::{SliceCommands, planned, propose_in_order};
use super::slices::{FilePart, PackFile, PackRule, PackedSlice, Packer, PlannedParts};
use super::splitting::{can_split_under, split_rule};
use super::spread::fitted;

/// Claimed files read from the state at a time.
const FILES_PER_PAGE: usize = 1_000;

/// Plans slices for the claimed files that have none yet, then seals the job.
///
/// # Errors
/// Rejected commands (the job was cancelled in the meantime); a retryable conflict if a previous leader's in-flight commands
/// interleave with these.
pub(crate) async fn plan_and_seal(
    replica: &Replica,
    scheduling: &Scheduling,
    fleet: WorkerCapacity,
    job: JobId,
    plan: &CopyPlan,
    claimed: Claimed,
) -> Result<()> {
    let started = Instant::now();
    let SplitRule { format, skips_files, transform } = split_rule(plan);
    let (format, transform) = (format.clone(), transform.to_owned());
    let files = ClaimedFiles { replica: replica.clone(), job, format, skips_files, transform };
    let (files, slices) = plan_rest(replica, scheduling, fleet, files, claimed.notes).await?;
    tracing::info!(
        %job,
        files,
        slices,
        claiming_ms = claimed.took.as_millis() as u64,
        planning_ms = started.elapsed().as_millis() as u64,
        "listed, claimed and planned"
    );
    Ok(())
}

/// Returns the job's number of files and slices.
async fn plan_rest(
    replica: &Replica,
    scheduling: &Scheduling,
    fleet: WorkerCapacity,
    files: ClaimedFiles,
    notes: Vec<Note>,
) -> Result<(u32, u32)> {
    let job = files.job;
    let record = record_of(&*replica.read().await?, job)?;
    let (sender, commands) = mpsc::channel(PROPOSAL_CONCURRENCY);
    let slices = SliceCommands::new(job, SliceIndex(record.slices), sender);
    let packing = packed(pack_rule(scheduling, fleet), slices, record, files);
    propose_in_order(replica, job, ReceiverStream::new(commands)).await?;
    let (files, slices) = planned(packing).await?;
    replica
        .propose(Command::with_notes(job, notes, |notes| Command::SealJob { job, files, slices, notes }))
        .await?;
    Ok((files, slices))
}

/// Packs the files that have no slice yet, on a separate thread because the state is read from disk. Returns the job's
/// number of files and slices.
fn packed(
    rule: PackRule,
    mut slices: SliceCommands,
    record: Job,
    files: ClaimedFiles,
) -> JoinHandle<Result<(u32, u32)>> {
    tokio::task::spawn_blocking(move || {
        let files = files.pack(&record, rule, |slice| slices.add(new_slice(slice)))?;
        slices.finish().map(|slices| (files, slices))
    })
}

fn new_slice(slice: PackedSlice) -> NewSlice {
    let file = |part: FilePart| SliceFile {
        file: part.file,
        range_start: part.start,
        range_end: part.end,
        part: part.part,
        parts: part.parts,
    };
    NewSlice { bytes: slice.bytes, files: slice.parts.into_iter().map(file).collect() }
}

/// Reads a job's claimed files from the state.
struct ClaimedFiles {
    replica: Replica,
    job: JobId,
    format: FileFormat,
    skips_files: bool,
    transform: String,
}

impl ClaimedFiles {
    /// Passes each file to `take`, in order. Returns the number of files.
    fn each(&self, mut take: impl FnMut(&dyn ReadView, PackFile) -> Result<()>) -> Result<u32> {
        let rule =
            SplitRule { format: &self.format, skips_files: self.skips_files, transform: &self.transform };
        let may_span_slices = jobs::load_options(&*self.replica.local(), self.job)?.lets_files_span_slices();
        let (mut files, mut after) = (0, None);
        loop {
            let view = self.replica.local();
            let page = jobs::job_files(&*view, self.job, after, FILES_PER_PAGE)?;
            let Some((last, _)) = page.last() else { return Ok(files) };
            after = Some(*last);
            files += page.len() as u32;
            for (file, JobFile { path, version, .. }) in page {
                let entry = FileEntry { path, version };
                let splittable = may_span_slices && can_split_under(rule, &entry);
                take(&*view, PackFile { file, size: entry.version.size, splittable })?;
            }
        }
    }

    /// Estimates the work of files that total `bytes`, from the first page of them.
    fn work(&self, bytes: u64) -> Result<u64> {
        let (mut size, mut work) = (0u128, 0u128);
        for (_, file) in jobs::job_files(&*self.replica.local(), self.job, None, FILES_PER_PAGE)? {
            size += u128::from(file.version.size);
            work += u128::from(file.version.size) * u128::from(work_factor(&self.format, &file.path));
        }
        Ok(u64::try_from(work * u128::from(bytes) / size.max(1)).unwrap_or(u64::MAX))
    }

    /// Packs the files that have no slice yet. Returns the total number of files.
    fn pack(
        &self,
        record: &Job,
        rule: PackRule,
        mut add: impl FnMut(PackedSlice) -> Result<()>,
    ) -> Result<u32> {
        let bytes = record.bytes;
        let mut packer = Packer::new(fitted(rule, bytes, self.work(bytes)?), bytes, bytes);
        let files = self.each(|view, file| {
            // Parts that a previous leader has planned.
            let planned = match record.planned_files > 0 {
                true => jobs::planned_parts(view, self.job, file.file)?,
                false => None,
            };
            let planned = planned.map(|(planned, parts)| PlannedParts { planned, parts });
            packer.push(file, planned, &mut add)
        })?;
        packer.finish(&mut add)?;
        Ok(files)
    }
}

/// How the files of a COPY are packed.
pub fn pack_rule(scheduling: &Scheduling, fleet: WorkerCapacity) -> PackRule {
    PackRule {
        slots: fleet.slots,
        workers: fleet.workers,
        lane_bytes: scheduling.lane_bytes(),
        slice_bytes: scheduling.slice_bytes,
        slice_files: scheduling.slice_files,
        split_above_bytes: scheduling.split_above_bytes,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::collections::BTreeSet;
    use std::sync::Arc;

    use futures::StreamExt;
    use stevedore_cluster::config::Peer;
    use stevedore_cluster::peers::Peers;
    use stevedore_cluster::state_machine::CommandMachine;
    use stevedore_raft::{NoTransport, NodeConfig, RaftNode, Start};
    use stevedore_state::command::{ListedFile, NewTable, TableContents};
    use stevedore_state::jobs::{JobKind, JobPhase, JobSpec, OnError};
    use stevedore_state::result::CommandResult;
    use stevedore_status::Dialer;
    use stevedore_types::clock::SystemClock;
    use stevedore_types::file_format::FormatKind;
    use stevedore_types::file_identity::{FileVersion, StoreIdentity};
    use stevedore_types::ids::{FileIndex, NodeId, SliceKey};
    use stevedore_types::worker_group::WorkerGroup;
    use uuid::Uuid;

    use super::*;

    /// A leader whose state is in memory.
    async fn leader() -> Replica {
        let node = NodeConfig::new(NodeId(1), "test", vec![NodeId(1)]);
        let node =
            RaftNode::start(node, Start::OpenOrBootstrap, CommandMachine, Arc::new(NoTransport)).unwrap();
        node.status().wait_for(|status| status.leads_with_current_state).await.unwrap();
        let peers = Peers::new("test", Peer::unknown(NodeId(1)), &[], Dialer::default()).unwrap();
        let replica = Replica::new(node, peers, Arc::new(SystemClock));
        let raise =
            Command::RaiseLevel { level: stevedore_types::feature_level::KNOWN_LEVEL, version: "0".into() };
        replica.propose(raise).await.unwrap();
        replica.propose(Command::Bootstrap { cluster_id: "test".to_owned() }).await.unwrap();
        replica
    }

    const SMALL: u32 = 3_000;
    const LARGE: u64 = 40 << 30;

    /// A COPY that has claimed a large file, many small ones, and another large one.
    async fn claimed_job(replica: &Replica) -> JobId {
        let table = NewTable {
            database: "default".to_owned(),
            name: "t".to_owned(),
            uuid: Uuid::from_u128(1),
            metadata_location: "wh/t/v0".to_owned(),
            schema_id: 0,
            spec_id: 0,
            comment: String::new(),
            transient: false,
            options: std::collections::BTreeMap::new(),
            if_not_exists: false,
            or_replace: false,
            contents: TableContents::default(),
        };
        let CommandResult::Table { table, .. } = replica.propose(Command::CreateTable(table)).await.unwrap()
        else {
            panic!("no table")
        };
        let job = JobId(Uuid::from_u128(2));
        let spec = JobSpec {
            kind: JobKind::Copy,
            statement: "COPY INTO t FROM @s".to_owned(),
            table: Some(table),
            table_name: "default.t".to_owned(),
            epoch: 1,
            schema_id: 0,
            spec_id: 0,
            store: Some(StoreIdentity {
                kind: "s3".to_owned(),
                endpoint: "http://one".to_owned(),
                container: "bucket".to_owned(),
            }),
            on_error: OnError::default(),
            force: false,
            purge: false,
            max_files: None,
            idempotency_key: None,
            request: String::new(),
            consumes: Vec::new(),
            transaction: None,
            group: WorkerGroup::default(),
            asked_by: None,
            plan: "{}".to_owned(),
        };
        replica.propose(Command::CreateJob { job, spec }).await.unwrap();
        let file = |n: u32| {
            let size = if n == 0 || n > SMALL { LARGE } else { 1 << 20 };
            let name = format!("{n:06}.parquet");
            let version =
                FileVersion { size, etag: Some("e".to_owned()), version: None, last_modified_ms: 1 };
            ListedFile { path: name.clone(), name, version }
        };
        let files: Vec<ListedFile> = (0..SMALL + 2).map(file).collect();
        for (chunk, files) in (0..).zip(files.chunks(100)) {
            replica.propose(Command::ClaimFiles { job, chunk, files: files.to_vec() }).await.unwrap();
        }
        job
    }

    async fn plan(replica: &Replica, job: JobId, fleet: WorkerCapacity) -> Result<()> {
        let files = ClaimedFiles {
            replica: replica.clone(),
            job,
            format: FileFormat::defaults(FormatKind::Parquet),
            skips_files: false,
            transform: String::new(),
        };
        plan_rest(replica, &Scheduling::default(), fleet, files, Vec::new()).await.map(|_| ())
    }

    /// Retries retryable errors, as the job driver does.
    async fn plan_at_last(replica: &Replica, job: JobId, fleet: WorkerCapacity) {
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(120);
        while let Err(error) = plan(replica, job, fleet).await {
            assert!(std::time::Instant::now() < deadline, "planning keeps failing: {error}");
            if record_of(&*replica.local(), job).unwrap().phase > JobPhase::Claiming {
                return;
            }
            assert!(error.is_retryable(), "{error}");
            tokio::task::yield_now().await;
        }
    }

    /// Every byte of every file is in one slice.
    fn assert_planned(replica: &Replica, job: JobId) {
        let view = replica.local();
        let record = record_of(&*view, job).unwrap();
        assert_eq!((record.phase, record.files), (JobPhase::Running, SMALL + 2));
        let mut whole = BTreeSet::new();
        let mut ranges = vec![Vec::new(), Vec::new()];
        for slice in 0..record.slices {
            let key = SliceKey { job, slice: SliceIndex(slice) };
            for file in jobs::slice_files(&*view, key).unwrap() {
                if file.parts == 1 {
                    assert!(whole.insert(file.file.0), "file {} has two slices", file.file);
                } else {
                    ranges[usize::from(file.file != FileIndex(0))].push((file.range_start, file.range_end));
                }
            }
        }
        assert_eq!(whole, (1..=SMALL).collect());
        for ranges in ranges {
            assert_eq!((ranges[0].0, ranges[ranges.len() - 1].1), (0, LARGE));
            assert!(ranges.windows(2).all(|pair| pair[0].1 == pair[1].0), "{ranges:?}");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "slow"]
    async fn new_leader_resumes_planning_with_any_worker_count() {
        let (many, one) =
            (WorkerCapacity { workers: 30, slots: 120 }, WorkerCapacity { workers: 1, slots: 2 });
        for (before, after) in [(many, one), (one, many)] {
            // The commands that the previous leader would have sent. Only the first `arrived` of them arrive in time.
            let sent: Vec<Command> = {
                let replica = leader().await;
                let job = claimed_job(&replica).await;
                let (sender, receiver) = mpsc::channel(PROPOSAL_CONCURRENCY);
                let packing = packed(
                    pack_rule(&Scheduling::default(), before),
                    SliceCommands::new(job, SliceIndex(0), sender),
                    record_of(&*replica.local(), job).unwrap(),
                    ClaimedFiles {
                        replica: replica.clone(),
                        job,
                        format: FileFormat::defaults(FormatKind::Parquet),
                        skips_files: false,
                        transform: String::new(),
                    },
                );
                let sent = ReceiverStream::new(receiver).collect().await;
                packing.await.unwrap().unwrap();
                sent
            };
            assert!(sent.len() > 3, "{}", sent.len());
            for arrived in 0..=sent.len() {
                let replica = leader().await;
                let job = claimed_job(&replica).await;
                for command in &sent[..arrived] {
                    replica.propose(command.clone()).await.unwrap();
                }
                let planned_before = record_of(&*replica.local(), job).unwrap().slices;
                plan(&replica, job, after).await.unwrap();
                assert_planned(&replica, job);
                assert!(record_of(&*replica.local(), job).unwrap().slices >= planned_before);
                // The rest comes too late.
                for command in &sent[arrived..] {
                    replica.propose(command.clone()).await.unwrap_err();
                }
                assert_planned(&replica, job);
                replica.handle().shutdown(true).await.unwrap();
            }
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn concurrent_planners_plan_each_file_once() {
        for _ in 0..3 {
            let replica = leader().await;
            let job = claimed_job(&replica).await;
            tokio::join!(
                plan_at_last(&replica, job, WorkerCapacity { workers: 30, slots: 120 }),
                plan_at_last(&replica, job, WorkerCapacity { workers: 1, slots: 2 }),
                plan_at_last(&replica, job, WorkerCapacity { workers: 3, slots: 9 }),
            );
            assert_planned(&replica, job);
            replica.handle().shutdown(true).await.unwrap();
        }
    }
}
