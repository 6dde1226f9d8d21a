use stevedore_types::diagnostic::{Code, Note};

use super::*;
use crate::warnings::{self, Finding, Findings, MAX_PER_JOB, MAX_PER_TABLE, Warning};

fn with_finding(command: Command, job: JobId, text: &str) -> Command {
    let mut findings = Findings::default();
    findings.push(Finding::of_file(FileIndex(0), Code::UNMATCHED_FIELDS, text));
    command.diagnosed(JobDiagnostics { layout: None, job, notes: Vec::new(), errors: Vec::new(), findings })
}

fn notes(code: &Code, count: usize) -> Vec<Note> {
    (0..count).map(|n| Note::new(code.clone(), format!("note {n}"))).collect()
}

fn stored(world: &World, table: TableId) -> Vec<Warning> {
    warnings::of_table(&world.state, table).unwrap()
}

fn load_with_notes(world: &mut World, number: u128, table: TableId, notes: Vec<Note>) -> JobId {
    let job = world.ready(number, table, |_| {});
    world.ok(Command::add_notes(job, notes));
    world.commit(job);
    job
}

#[test]
fn only_the_accepted_attempt_of_a_committed_job_leaves_warnings() {
    let mut world = World::new();
    let table = world.table("t");
    for number in [1, 2] {
        let job = world.copy(number, table);
        world.claim(job, &["a.csv"]);
        world.plan(job, 1);
        let lost = world.lease(job, 0, "w1");
        world.ok(with_finding(chunk(lost, 0, vec![loaded(0, 0, 2)], Vec::new()), job, "lost"));
        world.ok(Command::ReleaseSlice { attempt: lost, reason: "lost".into(), failure: false });
        let attempt = world.lease(job, 0, "w2");
        let report = with_finding(world.whole_report(attempt), job, "found");
        world.ok(report.clone());
        assert_eq!(stored(&world, table), []);
        if number == 1 {
            world.end(job, JobEnding::Aborted(Error::bad_data("another file is bad")));
        } else {
            world.commit(job);
        }
        world.ok(report);
    }
    let [warning] = &stored(&world, table)[..] else { panic!("not one warning") };
    assert_eq!((warning.job, warning.message.as_str()), (Some(job_id(2)), "found"));
    assert_eq!(warning.file, Some(world.statuses(job_id(2))[0].name.clone()));
}

#[test]
fn limits_apply_to_each_table_and_code_and_are_reported() {
    let mut world = World::new();
    let (quiet, noisy) = (world.table("quiet"), world.table("noisy"));
    load_with_notes(&mut world, 1, quiet, notes(&Code::CHANGED_FILE, 1));
    load_with_notes(&mut world, 2, noisy, notes(&Code::SCHEMA_CHANGED, 1));
    for number in 3..15 {
        load_with_notes(&mut world, number, noisy, notes(&Code::CHANGED_FILE, MAX_PER_JOB + 5));
    }
    assert_eq!(stored(&world, quiet).len(), 1);
    let all = stored(&world, noisy);
    assert_eq!(all.len(), MAX_PER_TABLE + 2);
    assert_eq!((all[0].shown_code(), all[0].omitted), (Code::WARNINGS_OMITTED, 5));
    assert_eq!(all.last().unwrap().code, Code::SCHEMA_CHANGED);
    assert_eq!(all.iter().map(Warning::count).sum::<u64>(), 1 + 12 * (MAX_PER_JOB as u64 + 5));
    let shown = job_notes(&world.state, &world.job(job_id(3))).unwrap();
    assert_eq!(shown.last().unwrap().diagnostic.code, Code::WARNINGS_OMITTED);
}

#[test]
fn warnings_outlive_their_job_and_a_restore_until_they_are_old() {
    let mut world = World::new();
    let table = world.table("t");
    let job = load_with_notes(&mut world, 1, table, notes(&Code::UNMATCHED_FIELDS, 2));
    world.ok(Command::SettleLedger { job, limit: 10 });
    world.ok(Command::ForgetJobs { jobs: vec![job] });
    world.ok(Command::TrimJobs { before_ms: 0, limit: 100 });
    assert_eq!(crate::jobs::job(&world.state, job).unwrap(), None);
    let restored = crate::restore::begin(&world.state, world.now_ms, "new").unwrap();
    world.state.write(&restored);
    assert_eq!(stored(&world, table).len(), 2);
    world.ok(Command::TrimJobs { before_ms: world.now_ms, limit: 100 });
    assert_eq!(
        world.state.pairs().filter(|(key, _)| key.starts_with(b"Jw")).count(),
        1,
        "only the counter remains"
    );
}

#[test]
fn runs_that_load_nothing_repeat_a_warning_only_after_hours() {
    let mut world = World::new();
    let table = world.table("t");
    for hour in 0..24 {
        let job = world.copy(hour + 1, table);
        let seal = |notes| Command::SealJob { job, files: 0, slices: 0, notes };
        world.ok(Command::with_notes(job, notes(&Code::CHANGED_FILE, 1), seal));
        world.now_ms += 3_600_000;
    }
    assert_eq!(stored(&world, table).len(), 2);
}

#[test]
fn a_lasting_condition_is_one_warning_that_stays_recent() {
    const DAY_MS: i64 = 24 * 3_600_000;
    let mut world = World::new();
    let table = world.table("t");
    for day in 1..=10 {
        world.now_ms += DAY_MS;
        load_with_notes(&mut world, day, table, notes(&Code::UNMATCHED_FIELDS, 1));
        assert!(stored(&world, table)[0].time_ms > world.now_ms - DAY_MS / 2);
    }
    let [warning] = &stored(&world, table)[..] else { panic!("not one warning") };
    assert!(warning.message.starts_with("note 0 (in 10 files"), "{}", warning.message);

    world.now_ms += 9 * DAY_MS;
    load_with_notes(&mut world, 11, table, notes(&Code::UNMATCHED_FIELDS, 1));
    assert_eq!(stored(&world, table).len(), 2);
}
