//! Feature levels: which members stop at a level.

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
