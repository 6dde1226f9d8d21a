//! Pipes, corrections and table changes in combination, one scenario each. The model test draws such histories at random.

mod adoption;
mod answers;
mod bad_files;
mod change_retention;
mod column_changes;
mod constraints;
mod copies;
mod corrections;
mod dismissal;
mod fixes;
mod held_files;
mod idle;
mod keyed;
mod layout;
mod overwrites;
mod pipe_reload;
mod polls;
mod problems;
mod purge;
mod reloads;
mod rewritten_directories;
mod selection;
mod snapshots;
mod stage_monitor;
mod store_faults;
mod swaps;
mod warnings;

use stevedore_integration_tests::files;

const NONE: [&str; 0] = [];

/// A gzip file that breaks off after the rows with these ids.
fn truncated_gzip(ids: impl IntoIterator<Item = u32>) -> Vec<u8> {
    let rows: String = ids.into_iter().map(|id| format!("{id},x\n")).collect();
    [&files::gzip(rows.as_bytes()), &files::gzip(b"0,unreadable\n")[..11]].concat()
}

#[track_caller]
fn assert_contains(text: impl ToString, part: &str) {
    let text = text.to_string();
    assert!(text.contains(part), "'{part}' is not in: {text}");
}
