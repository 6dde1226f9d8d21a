//! The announcements of problems, when a new leader repeats the commands of the last one.

use super::tasks::create_webhook;
use super::*;
use crate::alerts::Kind;
use crate::problems::{
    Acknowledgement, Notice, Phase, ProblemCommand, ProblemKey, Subject, acknowledgements, open_problems,
    unsent_announcements,
};
use crate::tasks::TaskCommand;

fn key() -> ProblemKey {
    ProblemKey { subject: Subject::Task("t".into()), code: "task_failed".into() }
}

fn twice(world: &mut World, command: ProblemCommand) {
    world.ok(command.clone().into());
    world.ok(command.into());
}

fn open_and_announce(world: &mut World) {
    let notice = Notice {
        object_type: "task".into(),
        database: None,
        name: "t".into(),
        code: key().code,
        severity: "error".into(),
        cause: "a cause".into(),
        remedy: None,
        failed_files: 0,
        kind: Kind::Stalled,
        sender: None,
    };
    twice(world, ProblemCommand::Open(vec![(key(), 5)]));
    twice(world, ProblemCommand::Announce { integration: "hook".into(), notices: vec![(key(), notice)] });
}

fn send_all(world: &mut World) -> Vec<(u64, Phase)> {
    let mut sent = Vec::new();
    while let Some(next) = unsent_announcements(&world.state, "hook").unwrap().into_iter().next() {
        let (problem, phase) = (next.problem, next.unsent_phase().unwrap());
        twice(world, ProblemCommand::EndMessage { integration: "hook".into(), problem, phase });
        sent.push((problem, phase));
    }
    sent
}

#[test]
fn a_problem_is_opened_once_and_resolved_once() {
    let mut world = World::new();
    world.ok(create_webhook());
    open_and_announce(&mut world);
    assert_eq!(send_all(&mut world), [(1, Phase::Opened)]);
    open_and_announce(&mut world);
    assert_eq!(send_all(&mut world), []);
    twice(&mut world, ProblemCommand::Close(vec![key()]));

    // The webhook is down while the problem returns and ends.
    open_and_announce(&mut world);
    twice(&mut world, ProblemCommand::Close(vec![key()]));
    assert_eq!(send_all(&mut world), [(1, Phase::Resolved), (2, Phase::Opened), (2, Phase::Resolved)]);
    assert_eq!(open_problems(&world.state).unwrap(), []);
}

#[test]
fn a_webhook_with_the_name_of_a_dropped_one_inherits_no_messages() {
    let mut world = World::new();
    world.ok(create_webhook());
    open_and_announce(&mut world);
    world.ok(TaskCommand::DropIntegration { name: "hook".into(), if_exists: false }.into());
    world.ok(create_webhook());
    twice(&mut world, ProblemCommand::Close(vec![key()]));
    assert_eq!(send_all(&mut world), []);
}

#[test]
fn an_acknowledgement_resolves_its_problem_and_outlives_an_older_one() {
    let mut world = World::new();
    world.ok(create_webhook());
    open_and_announce(&mut world);
    let [older, newer] = [1, 2].map(|occurrence| vec![Acknowledgement { key: key(), occurrence }]);
    twice(&mut world, ProblemCommand::Acknowledge(newer.clone()));
    assert_eq!(send_all(&mut world), [(1, Phase::Opened), (1, Phase::Resolved)]);
    twice(&mut world, ProblemCommand::Forget(older));
    assert_eq!(acknowledgements(&world.state).unwrap(), newer);
    twice(&mut world, ProblemCommand::Forget(newer));
    assert_eq!(acknowledgements(&world.state).unwrap(), []);
}
