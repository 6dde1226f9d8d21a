//! Publishes the stored status of keyed tables as metrics.

use std::collections::HashMap;
use std::sync::Arc;

use stevedore_cluster::background::{self, NEVER, Pacer};
use stevedore_cluster::replica::Replica;
use stevedore_cluster::watched;
use stevedore_jobs::scheduler::job_driver::Driver as Scheduler;
use stevedore_state::keyed::{self, KeyedStatus};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TableId;

use crate::keyed_status::Health;
use crate::labels;
use crate::pipe_metrics::pause_after_gauges;

const REFRESHES: &str = "stevedore_keyed_table_refreshes_total";
const ROWS: &str = "stevedore_keyed_table_rows_total";

/// Runs on the leader until the future is dropped. Earlier leaders have counted the refreshes before it starts.
pub(crate) async fn run(replica: &Replica, scheduler: &Arc<Scheduler>) {
    let mut at_start = all_statuses(replica).unwrap_or_else(|error| {
        tracing::error!(%error, "could not read the status of keyed tables");
        HashMap::new()
    });
    let measure = |table: TableId| {
        let replica = replica.clone();
        let scheduler = scheduler.clone();
        let mut counted = at_start.remove(&table).unwrap_or_default();
        async move {
            let mut pacer = Pacer::new(&replica, format!("measuring keyed table {table}"));
            loop {
                pacer.run(publish(&replica, &scheduler, table, &mut counted)).await;
            }
        }
    };
    background::for_each(replica, watched::keyed_tables(), |keyed| Some(keyed.table), measure).await;
}

fn all_statuses(replica: &Replica) -> Result<HashMap<TableId, KeyedStatus>> {
    let view = &*replica.local();
    keyed::keyed_tables(view)?
        .iter()
        .map(|keyed| Ok((keyed.table, keyed::status(view, keyed.table)?)))
        .collect()
}

async fn publish(
    replica: &Replica,
    scheduler: &Scheduler,
    id: TableId,
    counted: &mut KeyedStatus,
) -> Result<UnixMillis> {
    let view = replica.local();
    let Some(keyed) = keyed::keyed_table(&*view, id)? else { return Ok(NEVER) };
    if keyed::record(&*view, id)?.dropped_on_ms.is_some() {
        return Ok(NEVER);
    }
    let has_workers = scheduler.has_workers(&keyed.options.warehouse);
    let Health { status, lag_ms, error } = Health::read(&*view, &keyed, has_workers, replica.now_ms())?;
    let table = labels::of_table(id, &keyed::full_name(&*view, id)?);
    drop(view);
    count(&table, counted, &status);
    *counted = status;
    let labels = [("table", table)];
    metrics::gauge!("stevedore_keyed_table_lag_seconds", &labels).set(lag_ms as f64 / 1000.0);
    metrics::gauge!("stevedore_keyed_table_max_delay_seconds", &labels)
        .set(keyed.options.max_delay_ms() as f64 / 1000.0);
    metrics::gauge!("stevedore_keyed_table_failing", &labels).set(f64::from(error.is_some()));
    Ok(pause_after_gauges(replica, counted.pending_since_ms.is_some()).await)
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
