//! Counts the stored warnings of all loads. The labels are only pipes and codes, so files and tables add no series.

use std::time::Duration;

use stevedore_cluster::replica::Replica;
use stevedore_state::alerts::Kind;
use stevedore_state::warnings::{self, Warning};
use stevedore_types::Result;

use crate::labels;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const PAGE: usize = 500;

const REJECTED_ROWS: &str = "stevedore_rejected_rows_total";
const SKIPPED_FILES: &str = "stevedore_skipped_files_total";
const SCHEMA_CHANGES: &str = "stevedore_schema_changes_total";
const WARNINGS: &str = "stevedore_load_warnings_total";

/// Runs on the leader until the future is dropped. Earlier leaders have counted the warnings that exist when it starts.
pub(crate) async fn run(replica: Replica) {
    for name in [REJECTED_ROWS, SKIPPED_FILES, SCHEMA_CHANGES, WARNINGS] {
        metrics::counter!(name).increment(0);
    }
    loop {
        if let Err(error) = follow(&replica).await {
            tracing::error!(%error, "could not read the warnings of loads");
        }
        replica.timer().sleep(POLL_INTERVAL).await;
    }
}

async fn follow(replica: &Replica) -> Result<()> {
    let mut counted = warnings::last_number(&*replica.local())?;
    loop {
        let page = warnings::after(&*replica.local(), counted, PAGE)?;
        page.iter().for_each(count);
        counted = page.last().map_or(counted, |last| last.number);
        if page.len() == PAGE {
            tokio::task::yield_now().await;
        } else {
            replica.timer().sleep(POLL_INTERVAL).await;
        }
    }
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
