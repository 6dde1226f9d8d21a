//! Compactions and commits that only expire snapshots never block a statement.

use super::transactions::txn_id;
use super::*;
use crate::transactions::TableChangeShape;

#[test]
fn a_compaction_gives_way_to_a_job_that_changes_rows() {
    let mut world = World::new();
    let table = world.table("t");
    let change = world.ready(1, table, |spec| spec.kind = JobKind::Update);
    let late = world.ready(2, table, |spec| spec.kind = JobKind::Compact);
    assert!(matches!(world.commit(late), CommitOutcome::Aborted(error) if error.is_lost_race()));
    assert!(matches!(world.commit(change), CommitOutcome::Committed(_)));
    let next = world.ready(3, table, |spec| spec.kind = JobKind::Compact);
    assert!(matches!(world.commit(next), CommitOutcome::Committed(_)));
}

#[test]
fn an_open_transaction_that_changed_rows_keeps_the_version_that_it_rests_on() {
    let mut world = World::new();
    let table = world.table("t");
    let id = world.begin(1, None);
    assert_eq!(id, txn_id(1));
    let change = world.ready(1, table, |spec| spec.transaction = Some(id));
    world.prepare(id, change, TableChangeShape::Overwritten);
    let record = crate::catalog::table_by_id(&world.state, table).unwrap().unwrap();
    let upkeep = |record| Command::CommitTable(table_change(record, "upkeep", TableChangeKind::Maintenance));
    assert!(world.refused(upkeep(&record)).is_lost_race());
    let compaction = world.ready(2, table, |spec| spec.kind = JobKind::Compact);
    assert!(matches!(world.commit(compaction), CommitOutcome::Aborted(_)));
    let commit = world.commit_of(id);
    world.ok(Command::Transaction(commit));
    assert_eq!(world.transaction(id).ended_on_ms, Some(world.now_ms));
    let record = crate::catalog::table_by_id(&world.state, table).unwrap().unwrap();
    world.ok(upkeep(&record));
}
