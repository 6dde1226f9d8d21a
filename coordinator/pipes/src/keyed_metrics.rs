//! Publishes the stored status of keyed tables as metrics.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use stevedore_cluster::replica::Replica;
use stevedore_jobs::scheduler::job_driver::Driver as Scheduler;
use stevedore_state::keyed::{self, KeyedStatus};
use stevedore_types::Result;
use stevedore_types::ids::TableId;

use crate::keyed_status::Health;
use crate::labels;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const REFRESHES: &str = "stevedore_keyed_table_refreshes_total";
const ROWS: &str = "stevedore_keyed_table_rows_total";

type Statuses = HashMap<TableId, KeyedStatus>;

/// Runs on the leader until the future is dropped. Earlier leaders have counted the refreshes before it starts.
pub(crate) async fn run(replica: Replica, scheduler: Arc<Scheduler>) {
    let mut counted = None;
    loop {
        match publish(&replica, &scheduler, counted.as_ref()).await {
            Ok(statuses) => counted = Some(statuses),
            Err(error) => tracing::error!(%error, "could not read the status of keyed tables"),
        }
        replica.timer().sleep(POLL_INTERVAL).await;
    }
}

async fn publish(replica: &Replica, scheduler: &Scheduler, counted: Option<&Statuses>) -> Result<Statuses> {
    let (view, mut statuses, of_new_table) = (replica.local(), Statuses::new(), KeyedStatus::default());
    for keyed in keyed::keyed_tables(&*view)? {
        let has_workers = scheduler.has_workers(&keyed.options.warehouse);
        let Health { status, lag_ms, error } = Health::read(&*view, &keyed, has_workers, replica.now_ms())?;
        let table = labels::of_table(keyed.table, &keyed::full_name(&*view, keyed.table)?);
        let before = counted.map_or(&status, |all| all.get(&keyed.table).unwrap_or(&of_new_table));
        count(&table, before, &status);
        let labels = [("table", table)];
        metrics::gauge!("stevedore_keyed_table_lag_seconds", &labels).set(lag_ms as f64 / 1000.0);
        metrics::gauge!("stevedore_keyed_table_max_delay_seconds", &labels)
            .set(keyed.options.max_delay_ms() as f64 / 1000.0);
        metrics::gauge!("stevedore_keyed_table_failing", &labels).set(f64::from(error.is_some()));
        statuses.insert(keyed.table, status);
        tokio::task::yield_now().await;
    }
    Ok(statuses)
}

fn count(table: &str, before: &KeyedStatus, now: &KeyedStatus) {
    let add = |name: &'static str, label: &'static str, value: &str, total: fn(&KeyedStatus) -> u64| {
        let labels = [("table", table.to_owned()), (label, value.to_owned())];
        metrics::counter!(name, &labels).increment(total(now).saturating_sub(total(before)));
    };
    add(REFRESHES, "outcome", "committed", |status| status.refreshes);
    add(REFRESHES, "outcome", "failed", |status| status.failed_refreshes);
    add(ROWS, "action", "inserted", |status| status.rows.inserted);
    add(ROWS, "action", "updated", |status| status.rows.updated);
    add(ROWS, "action", "deleted", |status| status.rows.deleted);
}
