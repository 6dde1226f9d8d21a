use super::*;
use crate::activity::{Loaded, Series};

fn left_out(file: u32, part: u32) -> FileReport {
    FileReport { outcome: FileOutcome::LeftOut, ..with_errors(loaded(file, part, 0), 1, 1) }
}

impl World {
    fn tolerant_copy(&mut self, names: &[&str]) -> JobId {
        let table = self.table("t");
        let job = self.copy_with(1, table, |spec| spec.on_error.mode = ErrorMode::Continue);
        self.claim(job, names);
        job
    }

    fn activity(&self, series: Series) -> Vec<Loaded> {
        let starts = series.starts(self.now_ms).filter(|start| *start >= 0);
        starts.flat_map(|start| series.bucket(&self.state, start).unwrap()).map(|(_, sums)| sums).collect()
    }

    fn names_with_errors(&self, job: JobId) -> Vec<String> {
        let (mut names, mut after) = (Vec::new(), None);
        loop {
            let (page, next) = files_with_errors(&self.state, &self.job(job), after, 1).unwrap();
            names.extend(page.into_iter().map(|file| file.name));
            after = next;
            if after.is_none() {
                return names;
            }
        }
    }
}

#[test]
fn only_the_accepted_attempt_counts() {
    let mut world = World::new();
    let job = world.tolerant_copy(&["a", "b", "c"]);
    world.plan(job, 3);
    let planned_on_ms = world.now_ms;
    let lost = world.lease(job, 0, "lost");
    world.ok(chunk(lost, 0, vec![left_out(0, 0), left_out(1, 0)], Vec::new()));
    world.ok(lease(job, 0, "w", true));
    let files = vec![loaded(0, 0, 2), left_out(1, 0), with_errors(loaded(2, 0, 3), 4, 1)];
    world.ok(report(attempt_key(job, 0, 2), 0, files, Vec::new()));
    let expected = JobStatistics {
        planned_on_ms,
        first_leased_on_ms: Some(planned_on_ms + 1),
        accepted_on_ms: Some(world.now_ms),
        purged_on_ms: None,
        failed_files: 1,
        failed_bytes: 100,
    };
    assert_eq!(world.activity(Series::HOUR), []);
    world.commit(job);
    world.commit(job);

    assert_eq!(job_statistics(&world.state, job).unwrap(), Some(expected));
    let shares = worker_shares(&world.state, job).unwrap();
    let shares: Vec<_> = shares.iter().map(|share| (&*share.worker.0, share.slices, share.rows)).collect();
    assert_eq!(shares, [("lost", 0, 0), ("w", 1, 5)]);
    assert_eq!(world.names_with_errors(job), ["b", "c"]);
    assert_eq!(world.activity(Series::HOUR), [Loaded { rows: 5, bytes: 200, files: 2, rejected_rows: 5 }]);
}

#[test]
fn splitting_a_slice_discards_its_failed_files() {
    let mut world = World::new();
    let job = world.tolerant_copy(&["a", "b"]);
    world.plan(job, 2);
    for _ in 0..MAX_SLICE_FAILURES {
        let attempt = world.lease(job, 0, "w");
        world.ok(chunk(attempt, 0, vec![left_out(0, 0)], Vec::new()));
        world.ok(Command::ReleaseSlice { attempt, reason: "lost".into(), failure: true });
    }
    world.accept_all(job);
    world.commit(job);
    assert_eq!(world.activity(Series::DAY)[0].files, 2);
}

#[test]
fn a_file_in_parts_fails_only_if_all_of_them_do() {
    let mut world = World::new();
    let job = world.tolerant_copy(&["a", "b"]);
    let part =
        |n: u32| SliceFile { file: FileIndex(n / 2), range_start: 0, range_end: 50, part: n % 2, parts: 2 };
    let slices = vec![NewSlice { files: (0..4).map(part).collect(), bytes: 200 }];
    world.ok(Command::PlanSlices { job, first: SliceIndex(0), slices });
    world.ok(Command::SealJob { job, files: 2, slices: 1, notes: Vec::new() });
    let attempt = world.lease(job, 0, "w");
    world.ok(report(
        attempt,
        0,
        vec![left_out(0, 0), loaded(0, 1, 2), left_out(1, 0), left_out(1, 1)],
        Vec::new(),
    ));
    assert_eq!(job_statistics(&world.state, job).unwrap().unwrap().failed_files, 1);
}

#[test]
fn a_job_planned_before_level_2_has_no_statistics_but_lists_its_errors() {
    let mut world = World::blank();
    world.ok(Command::Bootstrap { cluster_id: "test".into() });
    let job = world.tolerant_copy(&["a", "b", "c"]);
    world.plan(job, 3);
    world.ok(Command::RaiseLevel { level: 2, version: "0".into() });
    let attempt = world.lease(job, 0, "w");
    world.ok(report(attempt, 0, vec![left_out(0, 0), loaded(1, 0, 2), left_out(2, 0)], Vec::new()));
    world.commit(job);
    assert_eq!(job_statistics(&world.state, job).unwrap(), None);
    assert_eq!(worker_shares(&world.state, job).unwrap(), []);
    assert_eq!(world.names_with_errors(job), ["a", "c"]);
}

#[test]
fn activity_outlives_jobs_and_restores_and_expires_by_age() {
    let mut world = World::new();
    let (table, other) = (world.table("t"), world.table("other"));
    for number in 1..=2 {
        let job = world.ready(number, table, |_| {});
        world.commit(job);
        world.ok(Command::SettleLedger { job, limit: 9 });
        world.ok(Command::ForgetJobs { jobs: vec![job] });
        world.now_ms += 60_000;
    }
    world.state.write(&crate::restore::begin(&world.state, world.now_ms, "new").unwrap());
    let rows = |series| world.activity(series).iter().map(|sums| sums.rows).collect::<Vec<_>>();
    assert_eq!((rows(Series::HOUR), rows(Series::MONTH)), (vec![2, 2], vec![4]));

    world.now_ms += 31 * 24 * 3_600_000;
    let job = world.ready(3, other, |_| {});
    world.commit(job);
    assert_eq!(world.state.pairs().filter(|(key, _)| key[0] == b'A').count(), 4);
}
