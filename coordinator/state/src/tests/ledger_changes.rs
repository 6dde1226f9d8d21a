use super::*;
use crate::ledger::{LedgerChange, StoreLedger};

fn other_store() -> StoreIdentity {
    StoreIdentity { endpoint: "https://one".into(), ..store() }
}

fn change(job: JobId, change: LedgerChange) -> Command {
    Command::ChangeLedger { job, change }
}

#[test]
fn linked_stores_share_claims_and_loads_until_truncate() {
    let mut world = World::new();
    let table = world.table("t");
    let first = world.copy(1, table);
    let second = world.copy_with(2, table, |spec| spec.store = Some(other_store()));
    assert_eq!(world.claim(first, &["a"]), [claimed(0)]);
    // The first job started before the link was recorded, but the link still applies to it.
    world.ok(change(second, LedgerChange::LinkStores(vec![store()])));
    assert_eq!(world.claim(second, &["a", "b"]), [ClaimOutcome::ClaimedBy(first), claimed(0)]);
    assert_eq!(world.claim(first, &["b"]), [ClaimOutcome::ClaimedBy(second)]);
    world.load(second);
    assert_eq!(world.claim(first, &["b"]), [ClaimOutcome::AlreadyLoaded]);

    world.truncate(table);
    let first = world.copy(3, table);
    let second = world.copy_with(4, table, |spec| spec.store = Some(other_store()));
    assert_eq!([world.claim(first, &["a"]), world.claim(second, &["a"])], [[claimed(0)], [claimed(0)]]);
}

#[test]
fn a_link_and_its_current_target_are_one_file() {
    let link = |path: &str, target: &str| {
        LedgerChange::LinkFiles(vec![(format!("dir/{path}"), Some(format!("dir/{target}")))])
    };
    let mut world = World::new();
    let table = world.table("t");
    let (first, second) = (world.copy(1, table), world.copy(2, table));
    world.ok(change(first, link("latest", "monday")));
    assert_eq!(world.claim(first, &["monday", "latest"]), [claimed(0), ClaimOutcome::AlreadyLoaded]);
    assert_eq!(world.claim(second, &["latest"]), [ClaimOutcome::ClaimedBy(first)]);
    world.load(first);

    world.ok(change(second, link("latest", "tuesday")));
    assert_eq!(world.claim(second, &["latest"]), [claimed(0)]);
    world.load(second);
    let third = world.copy(3, table);
    world.ok(change(third, link("newest", "tuesday")));
    assert_eq!(world.claim(third, &["tuesday", "newest"]), [ClaimOutcome::AlreadyLoaded; 2]);
}

#[test]
fn two_users_who_upload_a_file_share_one_claim() {
    let mut world = World::new();
    let table = world.table("t");
    let first = world.copy(1, table);
    let second = world.copy_with(2, table, |spec| spec.store = Some(other_store()));
    let upload = ListedFile { path: "stevedore-load/1.2.a.csv".into(), ..listed("a", 1) };
    let files = vec![upload, listed("b", 1)];
    assert_eq!(world.claim_files(first, files.clone()), [claimed(0), claimed(1)]);
    assert_eq!(world.claim_files(second, files), [ClaimOutcome::ClaimedBy(first), claimed(0)]);
}

#[test]
fn an_adopted_load_counts_and_replaces_none() {
    let mut world = World::new();
    let table = world.table("t");
    let first = world.copy(1, table);
    world.claim(first, &["a"]);
    world.load(first);
    let load = world.entry(table, "a").loaded_by.unwrap();
    let other = crate::ledger::LoadedBy { version: version(2), commit_number: 0, ..load.clone() };
    let second = world.copy(2, table);
    world.ok(change(second, LedgerChange::AdoptLoads(vec![("dir/a".into(), other), ("dir/b".into(), load)])));
    assert_eq!(world.claim(second, &["a", "b"]), [ClaimOutcome::AlreadyLoaded; 2]);
}

#[test]
fn a_rejection_holds_for_one_version_and_one_fingerprint() {
    let mut world = World::new();
    let table = world.table("t");
    let job = world.copy(1, table);
    world.claim(job, &["a"]);
    let record = LedgerChange::RecordRejections { fingerprint: "f".into(), files: vec![FileIndex(0)] };
    world.ok(change(job, record.clone()));
    let record_of_table = crate::catalog::table_by_id(&world.state, table).unwrap().unwrap();
    let ledger = StoreLedger::open(&world.state, &record_of_table, &[store()]).unwrap();
    let holds = |content, fingerprint| {
        ledger.was_rejected(&world.state, "dir/a", &version(content), fingerprint).unwrap()
    };
    assert_eq!([holds(1, "f"), holds(2, "f"), holds(1, "g")], [true, false, false]);
    world.truncate(table);
    assert_eq!(world.refused(change(job, record)).kind(), ErrorKind::Conflict);
}

#[test]
fn runs_that_load_nothing_leave_the_history() {
    let mut world = World::new();
    let table = world.table("t");
    let mut lengths = Vec::new();
    for number in 1..=40 {
        let job = world.copy(number, table);
        // Two schedules alternate, each with its own changed file.
        let changed = listed(if number % 2 == 0 { "even" } else { "odd" }, if number <= 2 { 1 } else { 2 });
        world.claim_files(job, vec![listed("same", 1), changed]);
        world.load(job);
        lengths.push(world.history(table, 10).len());
    }
    assert_eq!(lengths[19], lengths[39]);
    let history = world.history(table, 10);
    let taken = history.iter().filter(|entry| matches!(entry.file, HistoryFile::Taken(_)));
    assert_eq!(taken.map(history_name).collect::<Vec<_>>(), ["even", "same", "odd"]);
    assert_eq!(world.job(job_id(5)).skipped[&SkipReason::AlreadyLoaded], 1);
}
