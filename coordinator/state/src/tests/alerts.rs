//! Grouped alerts: when they are due, their bounds, and the order of failures and recoveries.

use super::tasks::{create, create_webhook, definition};
use super::*;
use crate::alerts::{AlertOptions, Group, Kind, Sender, details, due_groups};
use crate::tasks::{RunEnd, TaskCommand, TaskDefinition};

const INTERVAL_MS: i64 = 300_000;

fn sender() -> Sender {
    Sender::Task("t".into())
}

fn world_with_task() -> World {
    let mut world = World::new();
    let Command::Task(webhook) = create_webhook() else { unreachable!() };
    let options = AlertOptions { events: [Kind::Recoveries].into(), ..AlertOptions::default() };
    world.ok(webhook.with_alert_options(&AlertOptions::default(), options).into());
    world.ok(create("t", TaskDefinition { error_integration: Some("hook".into()), ..definition(None, &[]) }));
    world
}

fn run(world: &mut World, error: Option<&str>) {
    let execute = TaskCommand::Execute { name: "t".into(), run: Uuid::from_u128(world.log.len() as u128) };
    let CommandResult::TaskRun { run: Some(run) } = world.ok(execute.into()) else { panic!("no run") };
    let end = error.map_or(RunEnd::Succeeded, |error| RunEnd::Failed(Error::invalid(error)));
    world.ok(TaskCommand::EndRun { run, end, query: None }.into());
}

fn seal(world: &mut World) -> Option<Group> {
    let group = due_groups(&world.state, &sender(), world.now_ms).unwrap().into_iter().next()?;
    world.ok(TaskCommand::SealAlerts { sender: sender(), group: group.number }.into());
    Some(group)
}

/// The kind, count and number of details of each message that is due.
fn send(world: &mut World) -> Vec<(Kind, u64, usize)> {
    let mut sent = Vec::new();
    while let Some(group) = seal(world) {
        sent.push((group.kind(), group.count, details(&world.state, group.number).unwrap().len()));
        world.ok(TaskCommand::EndAlerts { sender: sender(), group: group.number }.into());
    }
    sent
}

#[test]
fn repeats_wait_for_the_interval_and_never_change_a_sealed_message() {
    let world = &mut world_with_task();
    run(world, Some("first"));
    seal(world).unwrap();
    (0..70).for_each(|n| run(world, Some(&n.to_string())));
    assert_eq!(send(world), [(Kind::FailedRuns, 1, 1)]);
    world.now_ms += INTERVAL_MS;
    assert_eq!(send(world), [(Kind::FailedRuns, 70, 50)]);
    assert_eq!(crate::tasks::notifications(&world.state, 1).unwrap(), []);
}

#[test]
fn the_last_message_of_a_flapping_task_is_its_state() {
    let world = &mut world_with_task();
    let mut after = |pause_ms, errors: &[Option<&str>]| {
        world.now_ms += pause_ms;
        errors.iter().for_each(|error| run(world, *error));
        send(world)
    };
    let (bad, good) = (Some("same"), None);
    assert_eq!(after(0, &[good, bad]), [(Kind::FailedRuns, 1, 1)]);
    assert_eq!(after(0, &[bad, bad, good, good]), [(Kind::FailedRuns, 2, 1), (Kind::Recoveries, 1, 1)]);
    assert_eq!(after(0, &[bad, good, bad, good]), []);
    assert_eq!(after(INTERVAL_MS, &[bad]), [(Kind::FailedRuns, 3, 1)]);
}

#[test]
fn failures_and_recoveries_never_overtake_each_other() {
    let world = &mut world_with_task();
    let due = |world: &World| -> Vec<Kind> {
        due_groups(&world.state, &sender(), world.now_ms).unwrap().iter().map(Group::kind).collect()
    };
    run(world, Some("first"));
    let failure = seal(world).unwrap();
    run(world, None);
    assert_eq!(due(world), [Kind::FailedRuns]);
    world.ok(TaskCommand::EndAlerts { sender: sender(), group: failure.number }.into());
    seal(world).unwrap();
    run(world, Some("second"));
    world.now_ms += INTERVAL_MS;
    assert_eq!(due(world), [Kind::Recoveries]);
}

#[test]
fn dropping_a_task_and_its_webhook_leaves_only_the_counter() {
    let world = &mut world_with_task();
    run(world, Some("secret"));
    world.ok(TaskCommand::Drop { name: "t".into(), if_exists: false }.into());
    world.ok(TaskCommand::DropIntegration { name: "hook".into(), if_exists: false }.into());
    assert_eq!(crate::keys::scan_all(&world.state, b"N").unwrap().len(), 1);
}
