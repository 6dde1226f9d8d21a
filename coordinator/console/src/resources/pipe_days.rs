//! A pipe's rows and failures per day.

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::Serialize;
use stevedore_engine::monitor::time;
use stevedore_state::pipes::{DayTotals, KEPT_DAYS};
use stevedore_types::Result;
use stevedore_types::clock::{DAY_MS, UnixMillis};

use crate::user::User;

/// What a pipe has loaded on one day.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct PipeDay {
    /// Midnight in UTC.
    pub(crate) started_on: DateTime<Utc>,
    pub(crate) loaded_files: u64,
    pub(crate) loaded_rows: u64,
    pub(crate) rejected_rows: u64,
    /// The files that failed or were skipped on that day, even if they have been loaded or dismissed since.
    pub(crate) failed_files: u64,
}

/// Oldest first. The last one is today.
pub(crate) async fn list(user: &User, pipe: &str) -> Result<Vec<PipeDay>> {
    let recorded = user.monitor().pipe_days(&user.who(), pipe).await?;
    Ok(every_day(&recorded, user.engine().replica().now_ms()))
}

fn every_day(recorded: &[DayTotals], now_ms: UnixMillis) -> Vec<PipeDay> {
    let today_ms = now_ms - now_ms.rem_euclid(DAY_MS);
    let mut days = Vec::new();
    for days_ago in (0..KEPT_DAYS as i64).rev() {
        let start_ms = today_ms - days_ago * DAY_MS;
        let totals = recorded.iter().find(|day| day.start_ms == start_ms).cloned().unwrap_or_default();
        days.push(PipeDay {
            started_on: time(start_ms),
            loaded_files: totals.loaded_files,
            loaded_rows: totals.loaded_rows,
            rejected_rows: totals.rejected_rows,
            failed_files: totals.failed_files,
        });
    }
    days
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_without_loads_are_zero_and_older_days_are_omitted() {
        let recorded = [(70, 1), (71, 2), (100, 3)].map(|(day, loaded_rows)| DayTotals {
            start_ms: day * DAY_MS,
            loaded_rows,
            ..DayTotals::default()
        });
        let days = every_day(&recorded, 100 * DAY_MS + 5);
        let rows: Vec<u64> = days.iter().map(|day| day.loaded_rows).collect();
        assert_eq!(rows, [vec![2], vec![0; 28], vec![3]].concat());
        assert_eq!(days[29].started_on, time(100 * DAY_MS));
    }
}
