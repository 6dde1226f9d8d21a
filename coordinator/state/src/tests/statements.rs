use super::*;
use crate::statements::{self, StatementCommand, StatementKey};

fn key(id: u128, user: &str) -> StatementKey {
    StatementKey { id: Uuid::from_u128(id), user: user.to_owned() }
}

fn drop_table() -> Command {
    Command::DropTable { database: "default".into(), name: "t".into(), if_exists: false }
}

fn run(statement: StatementKey, command: Command) -> Command {
    Command::Statement(StatementCommand::Run { statement, command: Box::new(command) })
}

fn has_table(world: &World) -> bool {
    crate::catalog::table(&world.state, "default", "t").unwrap().is_some()
}

fn apply_as(world: &mut World, proposer: String, command: Command) -> CommandResult {
    world.state.apply(&Envelope { proposer, sequence: 1, time_ms: world.now_ms, command }).unwrap()
}

#[test]
fn a_result_outlives_the_windows_of_proposers() {
    let mut world = World::new();
    world.table("t");
    let first = world.ok(run(key(1, "ada"), drop_table()));
    world.table("t");
    for proposer in 0..2 * crate::dedup::PROPOSERS {
        apply_as(&mut world, proposer.to_string(), Command::Noop);
    }
    assert_eq!(world.ok(run(key(1, "ada"), drop_table())), CommandResult::Repeated(Box::new(first.clone())));
    assert!(has_table(&world));
    assert_eq!(world.ok(run(key(1, "bob"), drop_table())), first, "another user's id is another statement");
}

#[test]
fn a_refusal_is_a_result_and_a_lost_race_is_not() {
    let mut world = World::new();
    let refusal = CommandResult::Refused(world.refused(run(key(1, ""), drop_table())));
    let table = world.table("t");
    assert_eq!(world.ok(run(key(1, ""), drop_table())), CommandResult::Repeated(Box::new(refusal)));

    let record = crate::catalog::table_by_id(&world.state, table).unwrap().unwrap();
    let truncate = |expected_location: &str| {
        let change = TableChange {
            table,
            uuid: record.uuid,
            epoch: record.epoch,
            expected_location: expected_location.to_owned(),
            new_location: "next".into(),
            kind: TableChangeKind::Truncate,
            schema_id: 0,
            spec_id: 0,
            contents: TableContents::default(),
            new_field_ids: None,
        };
        run(key(2, ""), Command::CommitTable(change))
    };
    assert!(matches!(
        world.ok(truncate("stale")),
        CommandResult::TableCommit(TableCommitOutcome::Moved { .. })
    ));
    let committed = world.ok(truncate(&record.metadata_location));
    assert!(matches!(committed, CommandResult::TableCommit(TableCommitOutcome::Committed { .. })));
    assert_eq!(world.ok(truncate("next")), CommandResult::Repeated(Box::new(committed)));
}

#[test]
fn a_statement_that_ran_before_the_upgrade_is_not_repeated() {
    let mut world = World::new();
    world.table("t");
    let first = apply_as(&mut world, key(1, "ada").proposer(), drop_table());
    world.table("t");
    assert_eq!(world.ok(run(key(1, "ada"), drop_table())), CommandResult::Repeated(Box::new(first)));
    assert!(has_table(&world));
}

#[test]
fn old_results_are_deleted_in_batches() {
    let mut world = World::new();
    for id in 0..4 {
        world.ok(run(key(id, ""), Command::Noop));
    }
    let trim = Command::Statement(StatementCommand::Trim { before_ms: world.now_ms, limit: 2 });
    let kept = |world: &World| -> Vec<u128> {
        (0..4).filter(|id| statements::result(&world.state, &key(*id, "")).unwrap().is_some()).collect()
    };
    assert_eq!(world.ok(trim.clone()), CommandResult::Progress { done: false });
    assert_eq!(kept(&world), [2, 3]);
    assert_eq!(world.ok(trim), CommandResult::Progress { done: true });
    assert_eq!(kept(&world), [3]);
}
