//! Feature levels: which members stop at a level, and what is omitted at lower levels.

use super::*;
use crate::level::{feature_level, require_known_level};
use crate::view::WriteBatch;

fn raise(level: u32) -> Command {
    Command::RaiseLevel { level, version: "99.1".into() }
}

#[test]
fn a_member_that_does_not_know_the_level_ends_at_the_raising_and_never_starts_again() {
    let mut world = World::new();
    let before = world.state.clone();
    let envelope =
        Envelope { proposer: "p2".into(), sequence: 1, time_ms: 1, command: raise(KNOWN_LEVEL + 1) };
    let error = world.state.apply(&envelope).unwrap_err().to_string();
    assert!(error.contains("Stevedore 99.1"), "{error}");
    assert_eq!(world.state, before);
    require_known_level(&world.state).unwrap();

    // The state as a newer version would leave it, on disk or in a snapshot.
    let mut batch = WriteBatch::default();
    batch.put("Ml", format!("{{\"level\":{},\"version\":\"99.1\",\"more\":1}}", KNOWN_LEVEL + 1));
    world.state.write(&batch);
    let error = require_known_level(&world.state).unwrap_err().to_string();
    assert!(error.contains("Stevedore 99.1"), "{error}");
}

#[test]
fn the_level_never_falls() {
    let mut world = World::blank();
    assert_eq!(feature_level(&world.state).unwrap(), 0);
    world.ok(raise(1));
    world.ok(raise(0));
    assert_eq!(feature_level(&world.state).unwrap(), 1);
}

#[test]
fn below_a_level_commands_say_less_and_do_what_they_did() {
    let job = job_id(1);
    let file = FileIndex(0);
    let notes = vec!["a note".to_owned()];
    let with_news = [
        Command::CreateQueryJob { job, spec: copy_spec(TableId(1)) },
        Command::SealJob { job, files: 1, slices: 1, notes: notes.clone() },
        Command::RecordPurged { job, files: vec![(file, PurgeOutcome::Kept)], notes },
    ];
    for command in with_news {
        assert_eq!(command.level(), 1, "{command:?}");
        assert_eq!(command.clone().at_level(1), command);
        assert_eq!(command.at_level(0).level(), 0);
    }
    let purged = Command::RecordPurged { job, files: vec![(file, PurgeOutcome::Kept)], notes: Vec::new() };
    let known = Command::RecordPurged { job, files: vec![(file, PurgeOutcome::Changed)], notes: Vec::new() };
    assert_eq!(purged.at_level(0), known);

    // A command that an older level cannot express is not proposed.
    let compaction = JobSpec { kind: JobKind::Compact, ..copy_spec(TableId(1)) };
    assert_eq!(Command::CreateJob { job, spec: compaction }.at_level(0).level(), 1);
}
