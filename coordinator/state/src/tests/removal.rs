use super::*;
use crate::jobs::{RemovalStep, RemovedLoad, RewrittenTable};
use crate::ledger::{LoadId, Removal, StoreLedger};

const BEGUN: CommandResult = CommandResult::Progress { done: true };

/// A table into which job 1 has loaded `a` and `b`.
fn loaded_table() -> (World, TableId) {
    let mut world = World::new();
    let table = world.table("t");
    let job = world.copy(1, table);
    world.claim(job, &["a", "b"]);
    world.load(job);
    (world, table)
}

fn begin(job: JobId, round: u32, removal: Removal) -> Command {
    Command::RemoveLoads { job, round, step: RemovalStep::Begin(removal) }
}

fn add(job: JobId, round: u32, file: u32) -> Command {
    let id = LoadId { job: job_id(1), file: FileIndex(file) };
    let load = RemovedLoad { id, name: String::new(), deleted: 1, updated: 0, unknown: 0, rejects: 0 };
    Command::RemoveLoads { job, round, step: RemovalStep::Add(vec![load]) }
}

impl World {
    fn revert(&mut self, number: u128, table: TableId) -> JobId {
        let job = self.copy_with(number, table, |spec| (spec.kind, spec.store) = (JobKind::Revert, None));
        self.ok(Command::SealJob { job, files: 0, slices: 0, notes: Vec::new() });
        job
    }

    /// Runs a round that removes one file of job 1, up to its commit.
    fn remove(&mut self, job: JobId, round: u32, removal: Removal, file: u32) {
        assert_eq!(self.ok(begin(job, round, removal)), BEGUN);
        self.ok(add(job, round, file));
        let table = self.job(job).table.unwrap();
        let tables =
            vec![RewrittenTable { table, metadata_location: "m".into(), slices: 1, keeps_updated: false }];
        self.ok(Command::RemoveLoads { job, round, step: RemovalStep::Run { tables, notes: Vec::new() } });
        self.accept_all(job);
    }
}

#[test]
fn a_removal_takes_effect_with_its_commit() {
    let (mut world, table) = loaded_table();
    let (cancelled, revert, copy) = (world.revert(2, table), world.revert(3, table), world.copy(4, table));
    world.remove(cancelled, 1, Removal::Forgotten, 1);
    assert_ne!(world.ok(begin(revert, 1, Removal::Reverted)), BEGUN);
    world.end(cancelled, JobEnding::Cancelled);
    world.remove(revert, 1, Removal::Reverted, 0);
    assert_eq!(world.claim(copy, &["a", "b"]), [ClaimOutcome::AlreadyLoaded; 2]);

    world.commit_with(world.commit_command(revert));
    assert_eq!(world.claim(copy, &["a", "b"]), [ClaimOutcome::Reverted, ClaimOutcome::AlreadyLoaded]);
    assert_eq!(
        world.claim_files(copy, vec![listed("a", 2), listed("b", 2)]),
        [claimed(0), ClaimOutcome::Changed]
    );
}

#[test]
fn only_the_last_round_counts() {
    let (mut world, table) = loaded_table();
    let revert = world.revert(2, table);
    world.remove(revert, 1, Removal::Forgotten, 0);
    let of_one_round = world.data_files(revert).len();
    world.ok(begin(revert, 2, Removal::Forgotten));
    world.refused(add(revert, 1, 0));
    world.refused(Command::BeginCommit { job: revert });
    world.refused(Command::CommitJob(world.commit_command(revert)));
    world.remove(revert, 3, Removal::Forgotten, 1);
    assert_eq!(world.data_files(revert).len(), of_one_round);
    world.commit_with(world.commit_command(revert));

    let copy = world.copy(3, table);
    assert_eq!(world.claim(copy, &["a", "b"]), [ClaimOutcome::AlreadyLoaded, claimed(0)]);
}

#[test]
fn loads_and_removals_outlive_their_jobs() {
    let (mut world, table) = loaded_table();
    let forced = [2, 3].map(|number| world.copy_with(number, table, |spec| spec.force = true));
    for job in forced {
        world.claim(job, &["a"]);
    }
    for job in forced {
        world.load(job);
    }
    let revert = world.revert(4, table);
    world.remove(revert, 1, Removal::Reverted, 0);
    world.commit_with(world.commit_command(revert));
    let loads = |world: &World| {
        let table = crate::catalog::table_by_id(&world.state, table).unwrap().unwrap();
        let loads = StoreLedger::open(&world.state, &table, &[store()])
            .unwrap()
            .loads(&world.state, "dir/a")
            .unwrap();
        loads.iter().map(|load| (load.by.job, load.is_live())).collect::<std::collections::BTreeSet<_>>()
    };
    let expected = [(job_id(1), false), (job_id(2), true), (job_id(3), true)].into();
    assert_eq!(loads(&world), expected);

    for job in [1, 2, 3].map(job_id) {
        world.ok(Command::SettleLedger { job, limit: 10 });
    }
    world.ok(Command::TrimJobs { before_ms: i64::MAX, limit: 1_000 });
    assert_eq!(crate::jobs::jobs(&world.state, None, 10).unwrap(), []);
    assert_eq!(loads(&world), expected);
}

#[test]
fn a_reused_name_reads_only_its_marked_loads() {
    let (mut world, table) = loaded_table();
    for number in 2..20 {
        let job = world.copy_with(number.into(), table, |spec| spec.force = true);
        world.claim_files(job, vec![listed("a", number)]);
        world.load(job);
    }
    let revert = world.revert(20, table);
    world.remove(revert, 1, Removal::Reverted, 0);
    world.commit_with(world.commit_command(revert));
    let copy = world.copy(21, table);
    assert_eq!(world.claim(copy, &["a"]), [ClaimOutcome::Reverted]);

    let record = crate::catalog::table_by_id(&world.state, table).unwrap().unwrap();
    let ledger = &crate::ledger::StoreLedger::all(&world.state, &record).unwrap()[0];
    let loads = ledger.deciding_loads(&world.state, &listed("a", 1).path).unwrap();
    // The last load is not finalized, so the entry still has the one before it.
    assert_eq!(loads.iter().map(|load| load.by.job).collect::<Vec<_>>(), [18, 1, 19].map(job_id));
}
