//! Counts the stored warnings of all loads. The labels are only pipes and codes, so files and tables add no series.

use stevedore_cluster::background::{NEVER, Pacer};
use stevedore_cluster::replica::Replica;
use stevedore_state::alerts::Kind;
use stevedore_state::warnings::{self, Warning};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;

use crate::labels;

const PAGE: usize = 500;

const REJECTED_ROWS: &str = "stevedore_rejected_rows_total";
const SKIPPED_FILES: &str = "stevedore_skipped_files_total";
const SCHEMA_CHANGES: &str = "stevedore_schema_changes_total";
const WARNINGS: &str = "stevedore_load_warnings_total";

/// Runs on the leader until the future is dropped. Earlier leaders have counted the warnings that exist when it starts.
pub(crate) async fn run(replica: &Replica) {
    for name in [REJECTED_ROWS, SKIPPED_FILES, SCHEMA_CHANGES, WARNINGS] {
        metrics::counter!(name).increment(0);
    }
    let mut counted = None;
    let mut pacer = Pacer::new(replica, "counting the warnings of loads");
    loop {
        pacer.run(async { count_page(replica, &mut counted) }).await;
    }
}

/// `counted` is the number of the last warning that was counted.
fn count_page(replica: &Replica, counted: &mut Option<u64>) -> Result<UnixMillis> {
    let view = &*replica.local();
    let counted = counted.get_or_insert(warnings::last_number(view)?);
    let page = warnings::after(view, *counted, PAGE)?;
    page.iter().for_each(count);
    *counted = page.last().map_or(*counted, |last| last.number);
    Ok(if page.len() == PAGE { 0 } else { NEVER })
}

fn count(warning: &Warning) {
    let mut labels =
        Vec::from_iter(warning.pipe.as_ref().map(|(id, name)| ("pipe", labels::of_id_or_name(*id, name))));
    let (name, amount) = match Kind::of_code(&warning.code) {
        None => return,
        Some(Kind::RejectedRows) => (REJECTED_ROWS, warning.rejected_rows),
        Some(Kind::SkippedFiles) => (SKIPPED_FILES, warning.count()),
        Some(Kind::SchemaChanges) => (SCHEMA_CHANGES, warning.count()),
        Some(_) => {
            labels.push(("code", warning.code.as_str().to_owned()));
            (WARNINGS, warning.count())
        }
    };
    metrics::counter!(name, &labels).increment(amount);
}
