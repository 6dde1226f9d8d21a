//! External catalogs: a commit that may have been sent holds its jobs and their files until it is settled.

use super::*;
use crate::external_catalogs::{self, CatalogCommand, CommitStep, ExternalName, Link, Marker, Settlement};

fn create(name: &str) -> Command {
    Command::Catalog(CatalogCommand::Create {
        name: name.into(),
        params: BTreeMap::new(),
        secrets: BTreeMap::new(),
        if_not_exists: false,
        or_replace: false,
        writer: Uuid::new_v4(),
    })
}

fn drop_catalog(name: &str) -> Command {
    Command::Catalog(CatalogCommand::Drop { name: name.into(), if_exists: false })
}

fn link(catalog: &str, table: &str) -> Command {
    let name = ExternalName { catalog: catalog.into(), database: "db".into(), table: table.into() };
    Command::Catalog(CatalogCommand::Link { uuid: Uuid::from_u128(5), name })
}

fn step(table: TableId, number: u64, step: CommitStep) -> Command {
    Command::Catalog(CatalogCommand::Commit { table, number, step })
}

fn attempt(jobs: &[JobId], snapshot_id: i64) -> CommitStep {
    CommitStep::Attempt { jobs: jobs.to_vec(), snapshot_id }
}

fn applied(id: i64) -> CommitStep {
    CommitStep::Settle(Settlement::Applied { id })
}

impl World {
    /// A linked table with two jobs in commit 1, whose first attempt has snapshot 11.
    fn committing() -> (Self, TableId, [JobId; 2]) {
        let mut world = Self::new();
        world.ok(create("lake"));
        let CommandResult::Table { table, .. } = world.ok(link("lake", "t")) else { panic!("no table") };
        let jobs = [world.ready(1, table, |_| {}), world.ready(2, table, |_| {})];
        world.ok(step(table, 1, attempt(&jobs, 11)));
        (world, table, jobs)
    }

    fn link(&self, table: TableId) -> Link {
        external_catalogs::link(&self.state, table).unwrap().unwrap()
    }
}

#[test]
fn a_cancelled_job_commits_if_its_attempt_wins() {
    let (mut world, table, jobs) = World::committing();
    world.ok(step(table, 1, attempt(&jobs, 12)));
    assert_eq!(world.end(jobs[0], JobEnding::Cancelled), JobPhase::Committing);
    world.refused(step(table, 1, attempt(&jobs, 13)));
    world.ok(step(table, 1, CommitStep::Fence { token: 19 }));
    world.refused(step(table, 1, applied(13)));
    world.ok(step(table, 1, applied(11)));
    for (job, file) in jobs.into_iter().zip(["f1.csv", "f2.csv"]) {
        assert_eq!(world.job(job).committed.unwrap().snapshot_id, Some(11));
        assert_eq!(world.entry(table, file).loaded_by.unwrap().job, job);
    }
    assert_eq!(world.link(table).markers, [Marker { number: 1, id: 11 }]);
    // A former leader can neither repeat the commit nor add its jobs to the next one.
    world.refused(step(table, 1, attempt(&jobs, 14)));
    world.refused(step(table, 2, attempt(&jobs, 14)));
}

#[test]
fn a_fence_ends_only_the_jobs_that_were_to_end() {
    let (mut world, table, [cancelled, other]) = World::committing();
    world.end(cancelled, JobEnding::Cancelled);
    assert_eq!(world.entry(table, "f1.csv").claims.len(), 1);
    world.ok(step(table, 1, CommitStep::Fence { token: 19 }));
    world.refused(step(table, 1, CommitStep::Fence { token: 20 }));
    world.ok(step(table, 1, applied(19)));
    assert_eq!(world.job(cancelled).phase, JobPhase::Cancelled);
    assert_eq!(world.entry(table, "f1.csv"), LedgerEntry::default());
    assert!(external_catalogs::was_sent(&world.state, cancelled).unwrap());

    world.ok(step(table, 2, attempt(&[other], 21)));
    world.ok(step(table, 2, applied(21)));
    assert_eq!(world.job(other).phase, JobPhase::Committed);
}

#[test]
fn a_denial_ends_a_commit_only_if_there_was_no_other_attempt() {
    let denied =
        |snapshot_id| CommitStep::Settle(Settlement::Denied { snapshot_id, error: Error::denied("no") });
    let (mut world, table, jobs) = World::committing();
    world.ok(step(table, 1, attempt(&jobs, 12)));
    world.refused(step(table, 1, denied(12)));

    let (mut world, table, jobs) = World::committing();
    world.ok(step(table, 1, denied(11)));
    assert_eq!(jobs.map(|job| world.job(job).phase), [JobPhase::Aborted; 2]);
    assert_eq!((world.link(table).number, world.link(table).markers), (0, vec![Marker::PROBE]));
}

#[test]
fn only_a_commit_in_doubt_is_resolved_and_the_table_must_then_agree() {
    for (is_committed, phase, marker) in
        [(true, JobPhase::Committed, Marker { number: 1, id: 11 }), (false, JobPhase::Aborted, Marker::PROBE)]
    {
        let (mut world, table, jobs) = World::committing();
        let resolve = step(table, 1, CommitStep::Settle(Settlement::Resolved { is_committed }));
        world.refused(resolve.clone());
        world.ok(step(table, 1, CommitStep::Doubt(Error::outcome_unknown("gone"))));
        assert!(jobs.iter().all(|job| world.job(*job).doubt().is_some()));
        world.ok(resolve);
        assert_eq!(jobs.map(|job| world.job(job).phase), [phase; 2]);
        assert_eq!(world.job(jobs[0]).error.is_none(), is_committed);
        assert_eq!(world.link(table).markers, [marker]);
    }
}

#[test]
fn the_ledger_follows_the_uuid_until_it_is_cleared() {
    let (mut world, table, _) = World::committing();
    let clear = |number| step(table, number, CommitStep::Accept { marker: None, clears_ledger: true });
    world.ok(create("other"));
    for waits in [clear(1), drop_catalog("lake"), link("other", "t")] {
        assert_eq!(world.refused(waits).kind(), ErrorKind::Conflict);
    }
    world.ok(step(table, 1, applied(11)));
    world.ok(drop_catalog("lake"));
    assert_eq!(world.ok(link("other", "renamed")), CommandResult::Table { table, created: true });
    assert!(world.entry(table, "f1.csv").loaded_by.is_some());

    let running = world.copy(3, table);
    world.ok(clear(2));
    assert_eq!(world.job(running).phase, JobPhase::Aborted);
    assert_eq!(world.entry(table, "f1.csv"), LedgerEntry::default());
}

#[test]
fn recovering_a_commit_aborts_the_loads_that_could_repeat_it() {
    let (mut world, table, _) = World::committing();
    let version = listed("lost.csv", 1).version;
    let file = crate::restore::RestoredFile {
        path: listed("lost.csv", 1).path,
        file: FileIndex(0),
        version,
        rows: 2,
        errors: 0,
        purged: false,
    };
    let recover = CommitStep::Recover { job: job_id(9), store: store(), on_ms: 1, files: vec![file] };
    world.refused(step(table, 1, recover.clone()));
    world.ok(step(table, 1, applied(11)));
    let running = world.copy(3, table);
    world.claim(running, &["lost.csv"]);
    world.ok(step(table, 2, recover));
    assert_eq!(world.job(running).phase, JobPhase::Aborted);
    world.ok(Command::SettleLedger { job: running, limit: 10 });
    assert_eq!(world.entry(table, "lost.csv").loaded_by.unwrap().job, job_id(9));
}

#[test]
fn a_commit_is_not_superseded_by_its_own_attempt() {
    let (mut world, table, jobs) = World::committing();
    let superseded = |id| step(table, 1, CommitStep::Settle(Settlement::Superseded { id }));
    world.refused(superseded(11));
    world.ok(superseded(12));
    assert_eq!(jobs.map(|job| world.job(job).phase), [JobPhase::Aborted; 2]);
    assert_eq!((world.link(table).number, world.link(table).open), (0, None));
}

#[test]
fn a_dotted_name_belongs_to_one_catalog() {
    let database = |name: &str| Command::CreateDatabase {
        name: name.into(),
        if_not_exists: false,
        or_replace: false,
        comment: String::new(),
    };
    let mut world = World::new();
    world.ok(database("old.db"));
    world.refused(create("old"));
    world.ok(create("lake"));
    world.refused(database("lake.db"));
    world.ok(drop_catalog("lake"));
    let of_session = |database| external_catalogs::catalog_of_session(&world.state, database).unwrap();
    assert_eq!([of_session("lake.db"), of_session("old.db")], [Some("lake"), None]);
}
