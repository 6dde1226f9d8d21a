//! The queues of alerts end with feature level 6. The released logs cover their rules.

use super::tasks::{create, create_webhook, definition};
use super::*;
use crate::alerts::{AlertOptions, Kind};
use crate::keys::scan_all;
use crate::tasks::{RunEnd, TaskCommand, TaskDefinition};

fn fail_run(world: &mut World) {
    let execute = TaskCommand::Execute { name: "t".into(), run: Uuid::from_u128(world.log.len() as u128) };
    let CommandResult::TaskRun { run: Some(run) } = world.ok(execute.into()) else { panic!("no run") };
    world.ok(TaskCommand::EndRun { run, end: RunEnd::Failed(Error::invalid("why")), query: None }.into());
}

/// Counts their records, which do not include the options of webhooks.
fn queued(world: &World) -> usize {
    let count = |prefix: &[u8]| scan_all(&world.state, prefix).unwrap().len();
    count(b"N") - count(b"Ni") + count(&crate::keys::notifications())
}

#[test]
fn level_7_deletes_the_queues_and_adds_nothing_to_them() {
    for events in [vec![], vec![Kind::Recoveries]] {
        let world = &mut World::blank();
        world.ok(Command::Bootstrap { cluster_id: "test".into() });
        world.ok(Command::RaiseLevel { level: 6, version: "0".into() });
        let Command::Task(webhook) = create_webhook() else { unreachable!() };
        let options = AlertOptions { events: events.into_iter().collect(), ..AlertOptions::default() };
        world.ok(webhook.with_alert_options(&AlertOptions::default(), options.clone()).into());
        world.ok(create(
            "t",
            TaskDefinition { error_integration: Some("hook".into()), ..definition(None, &[]) },
        ));
        fail_run(world);
        assert!(queued(world) > 0);

        world.ok(Command::RaiseLevel { level: 7, version: "0".into() });
        assert_eq!(queued(world), 0);
        fail_run(world);
        assert_eq!(queued(world), 0);
        assert_eq!(crate::alerts::options(&world.state, "hook").unwrap(), options);
    }
}
