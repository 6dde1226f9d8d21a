//! Finding a file by its checksum, and the guard against copies between concurrent jobs.

use stevedore_types::checksum::FileChecksum;

use super::*;
use crate::ledger::contents::{Content, ContentIndex};
use crate::ledger::{LedgerChange, LoadStep, TableLedger};

const CHECKSUM: u64 = 77;

impl World {
    /// A job that is ready to commit one file, whose ETag looks like a hash but is not one.
    fn read_file(&mut self, number: u128, table: TableId, name: &str, is_guarded: bool) -> JobId {
        let job = self.copy(number, table);
        let mut file = listed(name, 1);
        file.version.etag = Some(format!("{number:032x}"));
        self.claim_files(job, vec![file]);
        if is_guarded {
            self.ok(Command::LoadStep { job, step: LoadStep::GuardAgainstCopies });
        }
        self.plan(job, 1);
        self.ok(Command::ChangeLedger { job, change: LedgerChange::RecordChecksums([(0, CHECKSUM)].into()) });
        self.accept_all(job);
        job
    }

    /// The jobs that kept the group from committing.
    fn try_group(&mut self, table: TableId, jobs: &[JobId]) -> Vec<JobId> {
        match self.ok(Command::CommitJobs(self.group_command(table, jobs))) {
            CommandResult::GroupCommit(GroupCommitOutcome::Committed(_)) => Vec::new(),
            CommandResult::GroupCommit(GroupCommitOutcome::Ended(jobs)) => jobs,
            other => panic!("{other:?}"),
        }
    }

    fn original(&self, job: JobId, checksum: u64) -> Option<String> {
        let ledger = TableLedger::of_job(&self.job(job)).unwrap();
        let content = Content { size: version(1).size, listed: None, checksums: vec![checksum] };
        let mut index = ContentIndex::open(&self.state, ledger, None).unwrap()?;
        index.original(&self.state, &content, &mut |_| true).unwrap().map(|original| original.path)
    }
}

#[test]
fn a_committed_file_is_found_by_its_checksum_whatever_its_etag() {
    let mut world = World::new();
    let table = world.table("t");
    let job = world.read_file(1, table, "a.csv", false);
    assert_eq!(world.original(job, CHECKSUM), None);
    world.try_group(table, &[job]);
    assert_eq!(world.original(job, CHECKSUM), Some(listed("a.csv", 1).path));
    assert_eq!(world.original(job, CHECKSUM + 1), None);

    for number in 2..40 {
        let copy = world.read_file(number, table, &format!("{number}.csv"), false);
        world.end(copy, JobEnding::Cancelled);
    }
    assert_eq!(world.original(job, CHECKSUM), Some(listed("a.csv", 1).path));
}

#[test]
fn a_partial_checksum_tells_which_ranges_of_another_file_to_compare() {
    let mut world = World::new();
    let table = world.table("t");
    let job = world.copy(1, table);
    world.claim_files(job, vec![listed("a.parquet", 1)]);
    world.plan(job, 1);
    let checksum = FileChecksum { value: CHECKSUM, ranges: vec![4..6, 8..9] };
    let step = LoadStep::RecordPartialChecksums(vec![(FileIndex(0), checksum.clone())]);
    world.ok(Command::LoadStep { job, step });
    world.accept_all(job);
    world.try_group(table, &[job]);
    let ledger = TableLedger::of_job(&world.job(job)).unwrap();
    let index = ContentIndex::open(&world.state, ledger, None).unwrap().unwrap();
    assert_eq!(index.coverages(&world.state, version(1).size).unwrap(), [checksum.ranges]);
    assert_eq!(world.original(job, CHECKSUM), Some(listed("a.parquet", 1).path));
}

#[test]
fn a_guarded_job_commits_after_a_rival_only_once_it_is_compared_again() {
    for reads_first in [false, true] {
        let mut world = World::new();
        let table = world.table("t");
        let first = world.read_file(1, table, "a.csv", reads_first);
        let second = world.read_file(2, table, "b.csv", !reads_first);
        let (guarded, rival) = if reads_first { (first, second) } else { (second, first) };
        assert_eq!(world.try_group(table, &[rival, guarded]), [guarded]);
        assert_eq!(world.try_group(table, &[rival]), []);
        assert_eq!(world.try_group(table, &[guarded]), [guarded]);
        assert!(world.refused(Command::CommitJob(world.commit_command(guarded))).is_lost_race());

        let commit_number = world.job(rival).commit_number;
        for (commit_number, refused) in [(commit_number - 1, vec![guarded]), (commit_number, vec![])] {
            world.ok(Command::LoadStep { job: guarded, step: LoadStep::ConfirmNoCopies { commit_number } });
            assert_eq!(world.try_group(table, &[guarded]), refused);
        }
    }
}

#[test]
fn unguarded_jobs_and_files_of_other_partitions_commit_together() {
    for (names, is_guarded) in [(["a.csv", "b.csv"], false), (["day=1/a.csv", "day=2/a.csv"], true)] {
        let mut world = World::new();
        let table = world.table("t");
        let first = world.read_file(1, table, names[0], is_guarded);
        let second = world.read_file(2, table, names[1], is_guarded);
        assert_eq!(world.try_group(table, &[first, second]), []);
    }
}
