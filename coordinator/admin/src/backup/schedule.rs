//! Scheduled backups, which the leader creates automatically.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stevedore_cluster::config::BackupSchedule;
use stevedore_cluster::leadership::while_leading;
use stevedore_cluster::node_stats::BackupStatus;
use stevedore_cluster::pause_point::pause_point;
use stevedore_storage::Store;
use stevedore_types::clock::UnixMillis;
use stevedore_types::{Error, Result};
use tokio_util::sync::CancellationToken;

use super::Backups;
use super::file::read_header;
use super::folder::{Backup, outdated};

/// How often to check whether a backup is due.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The delay after a failure.
const TRY_AGAIN_AFTER_MS: i64 = 60_000;
/// A backup's header fits in this many bytes at the start of the file.
const HEAD_BYTES: u64 = 64 << 10;

/// Creates backups whenever this node is the leader, until shutdown, and updates `status`.
pub async fn keep(
    backups: Backups,
    schedule: BackupSchedule,
    status: Arc<Mutex<BackupStatus>>,
    shutdown: CancellationToken,
) {
    while_leading(backups.replica.clone(), shutdown, move |term| {
        let (backups, status) = (backups.clone(), status.clone());
        async move {
            term.run_until_cancelled(lead(&backups, schedule, &status)).await;
            *status.lock() = BackupStatus::default();
        }
    })
    .await;
}

async fn lead(backups: &Backups, schedule: BackupSchedule, status: &Mutex<BackupStatus>) {
    let mut due_ms = 0;
    let mut keys = backups.keys.needed();
    loop {
        pause_point("backups").await;
        backups.replica.timer().sleep(POLL_INTERVAL).await;
        let now_ms = backups.replica.now_ms();
        let needed = backups.keys.needed();
        if needed != keys {
            keys = needed;
            due_ms = 0;
        }
        if now_ms < due_ms {
            continue;
        }
        due_ms = match round(backups, schedule, now_ms).await {
            Ok(newest) => {
                *status.lock() =
                    BackupStatus { newest: Some((newest.created_on_ms, newest.size)), failure: None };
                newest.created_on_ms + schedule.every_ms
            }
            Err(error) => {
                tracing::warn!(%error, "the scheduled backup failed");
                metrics::counter!("stevedore_backup_failures_total").increment(1);
                status.lock().failure = Some(error);
                now_ms + TRY_AGAIN_AFTER_MS
            }
        };
    }
}

/// Creates a backup if one is due, and deletes those past retention. Returns the newest.
async fn round(backups: &Backups, schedule: BackupSchedule, now_ms: UnixMillis) -> Result<Backup> {
    let mut known = backups.list().await?;
    let is_due = match known.first() {
        Some(newest) if now_ms < newest.created_on_ms + schedule.every_ms => {
            is_of_retired_key(&backups.warehouse, newest, &backups.keys.needed()).await?
        }
        _ => true,
    };
    if is_due {
        known.insert(0, backups.create().await?);
        for old in outdated(&schedule, &known, now_ms) {
            backups.warehouse.delete(&old.path).await?;
        }
    }
    known.into_iter().next().ok_or_else(|| Error::internal("the backup that was just created is missing"))
}

/// Whether a backup is encrypted with a key that the cluster no longer needs, and that the operator may therefore discard.
async fn is_of_retired_key(warehouse: &Store, backup: &Backup, needed: &[String]) -> Result<bool> {
    let file = warehouse.open_current(&backup.path).await?;
    let head = file.read_range(0..file.size().min(HEAD_BYTES)).await?;
    Ok(read_header(&mut &head[..]).is_ok_and(|(header, _)| !needed.contains(&header.key_id)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn a_backup_is_due_once_the_key_of_the_newest_is_retired() {
        let warehouse = Store::in_memory();
        let header = r#"{"cluster_id":"c","created_on_ms":0,"applied":1,"version":"1","key_id":"old"}"#;
        warehouse.put("b", format!("stevedore backup 1\n{header}\nsealed").into()).await.unwrap();
        let backup = Backup { path: "b".to_owned(), size: 0, created_on_ms: 0, applied: 1 };
        let keys = ["new", "old"].map(str::to_owned);
        // While secrets are still encrypted with the old key, a new backup would need it too.
        assert!(!is_of_retired_key(&warehouse, &backup, &keys).await.unwrap());
        assert!(is_of_retired_key(&warehouse, &backup, &keys[..1]).await.unwrap());
    }
}
