//! The rows of `system.keyed_tables`.

use stevedore_bind::results::Value;
use stevedore_parser::ast::duration_text;
use stevedore_pipes::keyed_status::KeyedReport;
use stevedore_state::accounts::Rights;
use stevedore_state::keyed;
use stevedore_types::Result;

use super::Listings;
use super::lookup::Lookup;

const LEFT_BEHIND: &str = "it misses the changes of the table that has taken the name of its change table; SHOW PROBLEMS has the remedy";

pub(super) fn keyed_row(report: KeyedReport) -> Vec<Value> {
    let (state, status, options) = (report.health.state(), report.health.status, report.keyed.options);
    let (last, num_rows) =
        (status.last_refresh, (!report.table.is_external()).then_some(report.table.num_rows));
    let left_behind = report.is_left_behind.then(|| LEFT_BEHIND.to_owned());
    vec![
        report.database.into(),
        report.table.name.into(),
        state.into(),
        (report.health.lag_ms / 1_000).into(),
        report.health.error.or(left_behind).into(),
        status.failure.map(|failure| failure.since_ms).into(),
        num_rows.into(),
        status.rows.inserted.into(),
        status.rows.updated.into(),
        status.rows.deleted.into(),
        status.refreshes.into(),
        status.failed_refreshes.into(),
        last.map(|last| last.ended_on_ms).into(),
        status.running.or(last.map(|last| last.job)).map(|job| job.to_string()).into(),
        report.change_database.into(),
        report.change_table.into(),
        duration_text(options.max_delay_ms()).into(),
        options.warehouse.to_string().into(),
        options.error_integration.into(),
        options.change_retention_ms.map(duration_text).into(),
        report.sealed_through_ms.into(),
        report.retention_error.into(),
    ]
}

impl Listings {
    pub(super) async fn keyed_reports(
        &self,
        rights: &Rights,
        lookup: Lookup<'_>,
    ) -> Result<Vec<KeyedReport>> {
        if lookup.names.is_none() && keyed::keyed_tables(&**rights.view())?.is_empty() {
            return Ok(Vec::new());
        }
        let visible = lookup.load_targets(rights)?;
        KeyedReport::all(&self.context, rights, visible, self.warehouses_with_workers().await.as_ref()).await
    }
}
