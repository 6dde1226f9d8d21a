//! The health of keyed tables, as `system.keyed_tables`, the metrics and the list of problems report it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use stevedore_jobs::keyed::retention::Policy;
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::catalog::{self, Table};
use stevedore_state::keyed::{self, KeyedStatus, KeyedTable};
use stevedore_state::problems;
use stevedore_state::view::ReadView;
use stevedore_tables::committer::seals::Seals;
use stevedore_tables::context::Context;
use stevedore_types::clock::UnixMillis;
use stevedore_types::privilege::Privilege;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, ErrorKind, Result};

const METADATA_TIMEOUT: Duration = Duration::from_secs(2);
pub const WITHHELD: &str = "withheld: the error may quote a value, and needs SELECT on the change table";

/// The error of a refresh as the user may see it.
pub fn redacted_refresh_error(rights: &Rights, keyed: &keyed::KeyedTable, error: Error) -> Error {
    use ErrorKind::{BadData, Internal, InvalidInput, Unsupported};
    let may_select =
        rights.may(Privilege::Select, &Object::Table(keyed.definition.change_table)).unwrap_or(false);
    match error.kind() {
        kind @ (BadData | Internal | InvalidInput | Unsupported) if !may_select => Error::new(kind, WITHHELD),
        _ => error,
    }
}

pub struct Health {
    pub status: KeyedStatus,
    /// The age of the oldest change that is not applied.
    pub lag_ms: u64,
    /// Why the table cannot be refreshed.
    pub error: Option<String>,
}

impl Health {
    pub fn read(
        view: &dyn ReadView,
        keyed: &KeyedTable,
        has_workers: bool,
        now_ms: UnixMillis,
    ) -> Result<Self> {
        let status = keyed::status(view, keyed.table)?;
        let lag_ms = status.pending_since_ms.map_or(0, |since_ms| (now_ms - since_ms).max(0).unsigned_abs());
        let error = match &status.failure {
            Some(failure) => Some(failure.error.to_string()),
            None => (!has_workers && lag_ms > keyed.options.max_delay_ms())
                .then(|| format!("warehouse '{}' has no workers", keyed.options.warehouse)),
        };
        Ok(Self { status, lag_ms, error })
    }

    pub fn state(&self) -> &'static str {
        match (&self.error, self.status.running, self.status.pending_since_ms) {
            (Some(_), ..) => "FAILING",
            (None, Some(_), _) => "REFRESHING",
            (None, None, Some(_)) => "PENDING",
            (None, None, None) => "CURRENT",
        }
    }
}

/// A keyed table as one user sees it.
pub struct KeyedReport {
    pub database: String,
    pub table: Table,
    pub keyed: KeyedTable,
    pub change_database: Option<String>,
    pub change_table: String,
    pub health: Health,
    /// Another table has taken the name of its change table, and is in use.
    pub is_left_behind: bool,
    pub sealed_through_ms: Option<UnixMillis>,
    /// Why CHANGE_RETENTION deletes no rows.
    pub retention_error: Option<String>,
}

impl KeyedReport {
    /// The keyed tables among `visible`, which has the names of their databases. `workers` is `None` if they are unknown.
    pub async fn all(
        context: &Context,
        rights: &Rights,
        visible: Vec<(String, Table)>,
        workers: Option<&BTreeSet<WorkerGroup>>,
    ) -> Result<Vec<Self>> {
        let (view, mut reports) = (&**rights.view(), Vec::new());
        let databases = catalog::databases(view)?;
        for (database, table) in visible {
            let Some(keyed) = keyed::keyed_table(view, table.id)? else { continue };
            let changes = keyed::record(view, keyed.definition.change_table)?;
            let has_workers = workers.is_none_or(|groups| groups.contains(&keyed.options.warehouse));
            let mut health = Health::read(view, &keyed, has_workers, context.replica.now_ms())?;
            let (sealed_through_ms, mut retention_error) = retention(context, rights.view(), &changes).await;
            if !rights.may(Privilege::Select, &Object::Table(changes.id))? {
                let is_denial =
                    |failure: &keyed::Failure| failure.error.kind() == ErrorKind::PermissionDenied;
                if health.status.failure.as_ref().is_some_and(|failure| !is_denial(failure)) {
                    health.error = Some(WITHHELD.to_owned());
                }
                retention_error = retention_error.map(|_| WITHHELD.to_owned());
            }
            let change_database = databases.iter().find(|database| database.id == changes.database);
            let takeover = problems::change_table_takeover(view, &keyed)?;
            reports.push(Self {
                database,
                table,
                keyed,
                change_database: change_database.map(|database| database.name.clone()),
                change_table: changes.name,
                health,
                is_left_behind: takeover.is_some_and(|takeover| takeover.is_in_use),
                sealed_through_ms,
                retention_error,
            });
        }
        Ok(reports)
    }
}

/// The time of the seal, and any error. Reads the warehouse only for a change table that has a retention.
pub async fn retention(
    context: &Context,
    view: &Arc<dyn ReadView>,
    changes: &Table,
) -> (Option<UnixMillis>, Option<String>) {
    let Some(policy) = Policy::of(view, changes.id).transpose() else { return (None, None) };
    // The status must also be available during a warehouse outage, which is reported separately.
    let seals = tokio::time::timeout(METADATA_TIMEOUT, Seals::load(&context.committer, changes)).await;
    match seals.unwrap_or_else(|_| Ok(Seals::default())) {
        Ok(seals) => (
            seals.current.map(|seal| seal.through.time_ms),
            policy.err().map(|error| error.to_string()).or(seals.error),
        ),
        Err(error) => (None, Some(error.to_string())),
    }
}
