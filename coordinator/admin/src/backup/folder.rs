//! The location, naming and retention of backups in the warehouse.

use chrono::{DateTime, NaiveDateTime};
use futures::TryStreamExt;
use stevedore_cluster::config::BackupSchedule;
use stevedore_storage::{ListOptions, Store};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;

use super::file::Header;

const FOLDER: &str = "_stevedore/backups";
const SUFFIX: &str = ".backup";
/// With this format, names sort chronologically.
const TIME: &str = "%Y-%m-%dT%H-%M-%S%.3fZ";

/// A backup in the warehouse.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    /// Relative to the warehouse.
    pub path: String,
    /// In bytes.
    pub size: u64,
    pub created_on_ms: UnixMillis,
    /// The index of the last log entry that the state includes.
    pub applied: u64,
}

impl Backup {
    pub fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    fn of(path: String, size: u64) -> Option<Self> {
        let name = path.rsplit('/').next()?.strip_suffix(SUFFIX)?;
        let (time, applied) = name.rsplit_once('_')?;
        let created_on_ms = NaiveDateTime::parse_from_str(time, TIME).ok()?.and_utc().timestamp_millis();
        let applied = applied.parse().ok()?;
        Some(Self { path, size, created_on_ms, applied })
    }
}

/// The file name of a backup.
pub fn name(header: &Header) -> String {
    let time = DateTime::from_timestamp_millis(header.created_on_ms).unwrap_or_default();
    format!("{}_{}{SUFFIX}", time.format(TIME), header.applied)
}

/// The path in the warehouse of the backup with this name.
pub(crate) fn path_of(name: &str) -> String {
    format!("{FOLDER}/{name}")
}

/// Lists the backups in a warehouse, newest first. Files with other names are ignored.
pub async fn list(warehouse: &Store) -> Result<Vec<Backup>> {
    let files = warehouse.list(&format!("{FOLDER}/"), ListOptions::default());
    let backups = files.try_filter_map(|file| async move { Ok(Backup::of(file.path, file.version.size)) });
    let mut backups: Vec<Backup> = backups.try_collect().await?;
    backups.sort_by_key(|backup| std::cmp::Reverse((backup.created_on_ms, backup.applied)));
    Ok(backups)
}

/// Returns the backups that are past retention. `backups` must be sorted newest first.
pub(crate) fn outdated<'a>(
    schedule: &BackupSchedule,
    backups: &'a [Backup],
    now_ms: UnixMillis,
) -> Vec<&'a Backup> {
    let is_over = |(index, backup): &(usize, &Backup)| {
        *index > 0 && (*index >= schedule.keep || backup.created_on_ms < now_ms - schedule.keep_ms)
    };
    backups.iter().enumerate().filter(is_over).map(|(_, backup)| backup).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn backup(created_on_ms: UnixMillis) -> Backup {
        let header = Header {
            cluster_id: String::new(),
            created_on_ms,
            applied: 7,
            version: String::new(),
            key_id: String::new(),
        };
        Backup::of(path_of(&name(&header)), 1).unwrap()
    }

    #[tokio::test]
    async fn backups_are_known_by_their_names() {
        let warehouse = Store::in_memory();
        let (old, new) = (backup(1_766_000_000_123), backup(1_766_000_000_124));
        assert_eq!(old.name(), "2025-12-17T19-33-20.123Z_7.backup");
        for path in [&old.path, &new.path, &format!("{FOLDER}/notes.txt")] {
            warehouse.put(path, "x".into()).await.unwrap();
        }
        assert_eq!(list(&warehouse).await.unwrap(), [new, old]);
    }

    #[test]
    fn backups_expire_by_count_and_age_except_the_last() {
        let backups: Vec<Backup> = [50, 40, 30, 20].map(backup).into();
        let times = |keep, keep_ms, now_ms| -> Vec<UnixMillis> {
            let schedule = BackupSchedule { every_ms: 1, keep, keep_ms };
            outdated(&schedule, &backups, now_ms).iter().map(|backup| backup.created_on_ms).collect()
        };
        assert_eq!(times(3, 1_000, 60), [20]);
        assert_eq!(times(9, 25, 60), [30, 20]);
        assert_eq!(times(0, 1, 1_000), [40, 30, 20]);
    }
}
