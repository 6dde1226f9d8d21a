//! Replays the logs of released versions. Each command must encode to the same bytes, and the resulting state must be
//! byte-identical to that of the version that wrote the log.
//!
//! A failure means that members of two versions would diverge during an upgrade. A new effect or field needs a new feature
//! level, as described in the module `stevedore_state::command`. `released_logs/level-<n>.zst` is recorded by
//! `integration-tests/tests/record_level.rs`. The log of a released level is frozen by its checksum. The log of the open level
//! is recorded again whenever that level changes.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};
use stevedore_state::level::feature_level;
use stevedore_state::{Envelope, MemoryState, apply};
use stevedore_types::feature_level::{KNOWN_LEVEL, RELEASED_LEVEL};

/// SHA-256 of the log of each released level.
const FROZEN: [&str; RELEASED_LEVEL as usize + 1] = [
    "2dbb95a8f82c92ad7b450a0b9d9f9db4120e860410233c80e670cdad3672dec9",
    "40d7e090e5b4a75cbe7c2886fec2a720cf6214f9e64c98256f54bf3922d76d26",
    "ba0319ec43a361f439bc28076304ed6f0510210a1273092dfd25b14fa21cc8c9",
    "53823c7367ee98aeb83035e0759abe976e984a8a688d4ec11ed3591c1955f8c5",
    "dc9a29dba375c6d941a65b0f314e5b771ee1b90364bcd718bf4ba1ff844ae38f",
    "33049b3d2e4a015eeac1307b3ad60571327802fd067877e929e0763cd9aa40f5",
    "5780eede4f87c2d8105fa932c0fac9392f227dc2645f248cf6f9b843a566da56",
];

fn recorded(level: u32) -> Vec<u8> {
    let path = format!("{}/tests/released_logs/level-{level}.zst", env!("CARGO_MANIFEST_DIR"));
    std::fs::read(&path).unwrap_or_else(|error| panic!("{path}: {error}; record it"))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn replay(level: u32) {
    let packed = recorded(level);
    let text = String::from_utf8(zstd::decode_all(&*packed).unwrap()).unwrap();
    let mut lines = text.lines();
    let mut state = MemoryState::default();
    let mut commands = 0;
    for line in lines.by_ref() {
        // The last line has only an index.
        let Some((index, command)) = line.split_once(' ') else { break };
        let envelope = Envelope::decode(command.as_bytes()).unwrap();
        let encoded = String::from_utf8(envelope.encode().unwrap()).unwrap();
        assert_eq!(encoded, command, "level {level}, entry {index}: the command is written otherwise now");
        let needed = envelope.command.level();
        let current = feature_level(&state).unwrap();
        assert!(needed <= current, "level {level}, entry {index}: {command} needs level {needed} now");
        let applied = apply(&state, index.parse().unwrap(), &envelope).unwrap();
        state.write(&applied.batch);
        commands += 1;
    }
    assert!(commands > 100, "{commands} commands");
    assert_eq!(feature_level(&state).unwrap(), level);
    let wanted: BTreeMap<&str, &str> = lines.map(|line| line.split_once(' ').unwrap()).collect();
    let found: BTreeMap<String, _> = state.pairs().map(|(key, value)| (hex(key), value)).collect();
    for (key, value) in &wanted {
        let is_binary = value.starts_with("0x");
        let text = found.get(*key).map(|bytes| {
            if is_binary { format!("0x{}", hex(bytes)).into() } else { String::from_utf8_lossy(bytes) }
        });
        assert_eq!(text.as_deref(), Some(*value), "level {level}: the record at {key}");
    }
    assert_eq!(found.len(), wanted.len(), "level {level}: there are records that the version did not have");
}

#[test]
fn every_released_level_comes_to_the_state_that_it_came_to() {
    (0..=KNOWN_LEVEL).for_each(replay);
}

#[test]
fn logs_of_released_levels_never_change() {
    for (level, frozen) in (0..).zip(FROZEN) {
        let found = hex::encode(Sha256::digest(recorded(level)));
        assert_eq!(
            found, frozen,
            "level {level} is released: restore its log, and change level {KNOWN_LEVEL}"
        );
    }
}
