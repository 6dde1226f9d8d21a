//! How much COPY and pipes have loaded over time.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_access::row_values::table_object;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::accounts::{Identity, Rights};
use stevedore_state::activity::{Loaded, Series};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use strum::IntoStaticStr;

use super::{Monitor, time};

#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ActivityFilter {
    pub period: Period,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Period {
    /// 60 buckets of one minute.
    Hour,
    /// 72 buckets of 20 minutes.
    #[default]
    Day,
    /// 84 buckets of 2 hours.
    Week,
    /// 60 buckets of 12 hours.
    Month,
}

impl Period {
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    fn series(self) -> Series {
        match self {
            Self::Hour => Series::HOUR,
            Self::Day => Series::DAY,
            Self::Week => Series::WEEK,
            Self::Month => Series::MONTH,
        }
    }
}

/// What COPY and pipes have loaded, by the time of the commit. Rows that were removed later still count.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct Activity {
    pub period: Period,
    pub bucket_seconds: u64,
    pub total: Volume,
    /// Oldest first. The last one is not complete yet.
    pub buckets: Vec<Bucket>,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct Bucket {
    pub started_on: DateTime<Utc>,
    #[serde(flatten)]
    pub volume: Volume,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct Volume {
    pub rows: u64,
    /// The stored size of `files`.
    pub bytes: u64,
    /// Source files, except those that failed or were skipped.
    pub files: u64,
    /// Includes the errors of failed files, but not those of their retries.
    pub rejected_rows: u64,
}

impl From<Loaded> for Volume {
    fn from(Loaded { rows, bytes, files, rejected_rows }: Loaded) -> Self {
        Self { rows, bytes, files, rejected_rows }
    }
}

fn read_activity(rights: &Rights, period: Period, now_ms: UnixMillis) -> Result<Activity> {
    let (view, series) = (&**rights.view(), period.series());
    let (mut visible, mut total, mut buckets) = (BTreeMap::new(), Loaded::default(), Vec::new());
    for start_ms in series.starts(now_ms) {
        let mut sum = Loaded::default();
        for (table, loaded) in series.bucket(view, start_ms)? {
            let is_visible = match visible.entry(table) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(entry) => *entry.insert(rights.sees(&table_object(view, table)?)?),
            };
            if is_visible {
                sum += loaded;
            }
        }
        total += sum;
        buckets.push(Bucket { started_on: time(start_ms), volume: sum.into() });
    }
    Ok(Activity {
        period,
        bucket_seconds: series.bucket_ms().unsigned_abs() / 1_000,
        total: total.into(),
        buckets,
    })
}

impl Monitor {
    /// Sums over the tables that the user may see, whoever loaded them.
    pub async fn activity(&self, who: &Identity, filter: &ActivityFilter) -> Result<Activity> {
        let (rights, period, now_ms) = (self.access.rights(who).await?, filter.period, self.replica.now_ms());
        blocking(move || read_activity(&rights, period, now_ms)).await?
    }
}
