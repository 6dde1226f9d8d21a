//! Group commits: either all jobs commit in one table version, or none does and the result gives the reason.

use stevedore_types::ids::StreamId;

use super::*;
use crate::streams::{NewStream, StreamCommand, StreamMove};

impl World {
    fn commit_group(&mut self, commit: GroupCommit) -> GroupCommitOutcome {
        match self.ok(Command::CommitJobs(commit)) {
            CommandResult::GroupCommit(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    fn stream_on(&mut self, table: TableId) -> StreamId {
        let stream = NewStream {
            database: "default".into(),
            name: "s".into(),
            table,
            append_only: true,
            offset: None,
            comment: String::new(),
            owner: "root".into(),
        };
        let create = StreamCommand::Create { stream, if_not_exists: false, or_replace: false };
        match self.ok(Command::Stream(create)) {
            CommandResult::Created { id, .. } => StreamId(id),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn each_job_has_its_own_result_and_ledger_entries() {
    let mut world = World::new();
    let (table, source) = (world.table("t"), world.table("source"));
    let stream = world.stream_on(source);
    let consumes = vec![StreamMove { stream, from: None, to: Some(3) }];
    let plain = world.ready(1, table, |_| {});
    let reader = world.ready(2, table, |spec| spec.consumes = consumes);
    let purging = world.ready(3, table, |spec| spec.purge = true);
    let commit = world.group_command(table, &[plain, reader, purging]);
    let GroupCommitOutcome::Committed(summaries) = world.commit_group(commit.clone()) else {
        panic!("not committed")
    };
    assert_eq!(
        summaries.iter().map(|summary| (summary.rows, summary.snapshot_id)).collect::<Vec<_>>(),
        [(2, Some(7)), (2, Some(7)), (2, Some(7))]
    );
    assert_eq!(world.job(plain).committed.as_ref(), summaries.first());
    assert_eq!(world.job(purging).phase, JobPhase::Purging);
    assert_eq!(crate::streams::stream(&world.state, "default", "s").unwrap().unwrap().offset, Some(3));
    for (job, file) in [(plain, "f1.csv"), (reader, "f2.csv"), (purging, "f3.csv")] {
        assert_eq!(world.entry(table, file).loaded_by.unwrap().job, job, "{file}");
    }
    assert_eq!(world.rows(table), 6);
    // A leader that missed the result proposes again, and nothing changes.
    assert_eq!(world.commit_group(commit), GroupCommitOutcome::Ended(vec![plain, reader, purging]));
    assert_eq!(world.rows(table), 6);
}

#[test]
fn a_job_that_has_ended_or_cannot_commit_leaves_the_others_for_another_try() {
    let mut world = World::new();
    let (table, source) = (world.table("t"), world.table("source"));
    let stream = world.stream_on(source);
    let consumes = vec![StreamMove { stream, from: Some(9), to: Some(10) }];
    let good = world.ready(1, table, |_| {});
    let cancelled = world.ready(2, table, |_| {});
    let late = world.ready(3, table, |spec| spec.consumes = consumes);
    let commit = world.group_command(table, &[good, cancelled, late]);
    world.end(cancelled, JobEnding::Cancelled);
    assert_eq!(world.commit_group(commit), GroupCommitOutcome::Ended(vec![cancelled, late]));
    assert_eq!(world.job(late).phase, JobPhase::Aborted);
    assert!(world.job(late).error.unwrap().to_string().contains("consumed by another statement"));
    assert_eq!((world.rows(table), world.job(good).phase), (0, JobPhase::Committing));
    let commit = world.group_command(table, &[good]);
    assert!(matches!(world.commit_group(commit), GroupCommitOutcome::Committed(_)));
    assert_eq!(world.rows(table), 2);
}

#[test]
fn a_table_that_moved_is_built_on_and_one_that_was_truncated_ends_its_loads() {
    let mut world = World::new();
    let table = world.table("t");
    let jobs = [world.ready(1, table, |_| {}), world.ready(2, table, |_| {})];
    let stale = world.group_command(table, &jobs);
    let other = world.ready(3, table, |_| {});
    world.commit(other);
    let current_location =
        crate::catalog::table_by_id(&world.state, table).unwrap().unwrap().metadata_location;
    assert_eq!(world.commit_group(stale.clone()), GroupCommitOutcome::Moved { current_location });
    world.truncate(table);
    assert_eq!(world.commit_group(stale), GroupCommitOutcome::Ended(jobs.to_vec()));
    assert_eq!(world.job(jobs[0]).phase, JobPhase::Aborted);
}

#[test]
fn what_must_commit_alone_is_refused() {
    let mut world = World::new();
    let (table, other) = (world.table("t"), world.table("other"));
    let stream = world.stream_on(other);
    let consumes = || vec![StreamMove { stream, from: None, to: Some(1) }];
    let first = world.ready(1, table, |spec| spec.consumes = consumes());
    let second = world.ready(2, table, |spec| spec.consumes = consumes());
    let elsewhere = world.ready(3, other, |_| {});
    let deletion = world.ready(4, table, |spec| spec.kind = JobKind::Delete);
    let running = world.copy(5, table);
    for (jobs, why) in [
        (vec![first, first], "a job cannot commit twice"),
        (vec![first, second], "a stream that another one consumes"),
        (vec![first, elsewhere], "cannot commit together"),
        (vec![first, deletion], "cannot commit together"),
        (vec![first, running], "cannot commit yet"),
    ] {
        let commit = world.group_command(table, &jobs);
        let error = world.refused(Command::CommitJobs(commit));
        assert!(error.to_string().contains(why), "{error}");
    }
    let mut overwrite = world.group_command(table, &[first]);
    overwrite.table.overwrite = true;
    world.refused(Command::CommitJobs(overwrite));
    assert_eq!(world.rows(table), 0);
}
