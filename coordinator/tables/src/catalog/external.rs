//! Commits to a table of an external catalog exactly once. The README in this directory describes the protocol.
//!
//! Each request is recorded in the replicated state before it is sent, and sets the commit marker. Only the table's state
//! decides the outcome, never the status of a response.

use std::time::Duration;

use async_trait::async_trait;
use iceberg::spec::{MAIN_BRANCH, TableMetadata};
use iceberg::{TableRequirement, TableUpdate};
use parking_lot::Mutex;
use stevedore_cluster::pause_point::pause_point;
use stevedore_state::catalog::Table;
use stevedore_state::command::Command;
use stevedore_state::external_catalogs::{self, CatalogCommand, CommitStep, Link, Marker, Settlement};
use stevedore_state::jobs;
use stevedore_state::view::ReadView;
use stevedore_types::ids::TableId;
use stevedore_types::quote::qualified;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use super::external_records::LedgerEffect;
use super::{
    CommitOutcome, Conflict, Effects, Receipt, Rejection, TableCatalog, TableChanges, TableVersion,
    external_records,
};
use crate::committer::{Committer, EXTERNAL_PREFIX};
use crate::context::Context;
use crate::external::{self, ExternalTable};

/// A table that is missing or has an unexpected marker is loaded again after these pauses, since the response may be stale.
const RELOAD_PAUSES_MS: [u64; 6] = [20, 80, 200, 400, 800, 1500];
const CANCELLATION_POLL: Duration = Duration::from_millis(250);

pub struct RestCatalog<'a> {
    context: &'a Context,
    observed: Mutex<Option<Observed>>,
    /// Why the last request that was sent failed.
    failure: Mutex<Option<Error>>,
}

/// A version of the table that has none of the open commit's attempts, and the state that was read before it.
#[derive(Clone)]
pub struct Observed {
    pub link: Link,
    pub table: ExternalTable,
    pub committer: Committer,
    writer: Uuid,
}

/// What a version of the table says about its commits.
#[derive(Debug, PartialEq, Eq)]
enum Evidence {
    /// The last settled commit is the newest one.
    Unchanged,
    /// This attempt or fence of the open commit was applied.
    Applied(i64),
    /// Nothing has been committed yet, and the table has no marker.
    Unmarked,
    Unexpected,
}

fn property(writer: Uuid) -> String {
    format!("{EXTERNAL_PREFIX}{writer}")
}

/// This cluster's marker in a table.
pub fn marker_of(metadata: &TableMetadata, writer: Uuid) -> Option<Marker> {
    Marker::parse(metadata.properties().get(&property(writer))?)
}

fn set_marker(writer: Uuid, marker: Marker) -> TableUpdate {
    TableUpdate::SetProperties { updates: [(property(writer), marker.to_string())].into() }
}

fn evidence(link: &Link, marker: Option<Marker>, has_snapshot: impl Fn(i64) -> bool) -> Evidence {
    if let Some(open) = &link.open {
        let is_marked = |id: i64| marker == Some(Marker { number: link.number + 1, id });
        // A snapshot proves success even if the marker was lost. Its absence proves nothing: it may have expired.
        let attempt = open.attempts.iter().copied().find(|id| is_marked(*id) || has_snapshot(*id));
        if let Some(id) = attempt.or(open.fence.filter(|token| is_marked(*token))) {
            return Evidence::Applied(id);
        }
    }
    match marker {
        Some(marker) if link.markers.contains(&marker) => Evidence::Unchanged,
        None if link.open.is_none() && link.markers.contains(&Marker::PROBE) => Evidence::Unmarked,
        _ => Evidence::Unexpected,
    }
}

fn evidence_in(link: &Link, writer: Uuid, metadata: &TableMetadata) -> Evidence {
    evidence(link, marker_of(metadata, writer), |id| metadata.snapshot_by_id(id).is_some())
}

/// The link of an external table, and the cluster's writer id.
pub fn require_link(view: &dyn ReadView, table: TableId) -> Result<(Link, Uuid)> {
    let found = external_catalogs::link(view, table)?.zip(external_catalogs::writer(view)?);
    found.ok_or_else(|| Error::internal(format!("table {table} is not in an external catalog")))
}

fn unexpected(link: &Link, found: Option<Marker>) -> Error {
    let expected: Vec<String> = link.markers.iter().map(Marker::to_string).collect();
    Error::conflict(format!(
        "table '{}' has an unexpected commit marker: {}, instead of {}",
        link.name,
        found.map_or_else(|| "none".to_owned(), |marker| marker.to_string()),
        expected.join(" or ")
    ))
    .hint(format!(
        "the catalog was restored, or the property was changed: compare the table with copy_history, then run RESOLVE TABLE {}",
        qualified([&*link.name.catalog, &link.name.database, &link.name.table])
    ))
}

impl<'a> RestCatalog<'a> {
    pub fn new(context: &'a Context) -> Self {
        Self { context, observed: Mutex::default(), failure: Mutex::default() }
    }

    /// What the last successful [`TableCatalog::load`] found.
    pub fn observed(&self) -> Result<Observed> {
        self.observed
            .lock()
            .clone()
            .ok_or_else(|| Error::internal("the table was not loaded before its commit"))
    }

    pub fn last_failure(&self) -> Option<Error> {
        self.failure.lock().clone()
    }

    /// Whether a load can begin on this version without [`TableCatalog::load`].
    pub fn is_expected(link: &Link, writer: Uuid, metadata: &TableMetadata) -> bool {
        matches!(evidence_in(link, writer, metadata), Evidence::Unchanged | Evidence::Applied(_))
    }

    /// Proposes a step of the commit that follows `link`. Conflict, if the state has moved on.
    pub async fn propose(&self, link: &Link, step: CommitStep) -> Result<()> {
        let command = CatalogCommand::Commit { table: link.table, number: link.number + 1, step };
        self.context.replica.propose(Command::Catalog(command)).await.map(drop)
    }

    /// Records that an attempt or fence was applied. Another coordinator may have done so first.
    async fn confirm(&self, link: &Link, writer: Uuid, id: i64) -> Result<()> {
        pause_point("external-confirm").await;
        let jobs = link.open.iter().filter(|open| open.attempts.contains(&id)).flat_map(|open| &open.jobs);
        let jobs: Vec<_> = jobs.copied().collect();
        let number = link.number + 1;
        let after = Link { number, markers: vec![Marker { number, id }], open: None, ..link.clone() };
        let effect = if jobs.is_empty() { LedgerEffect::None } else { LedgerEffect::Loaded(id) };
        external_records::write_outcome(self.context, writer, &after, effect).await?;
        match self.propose(link, CommitStep::Settle(Settlement::Applied { id })).await {
            Err(error) if error.kind() == ErrorKind::Conflict => return Ok(()),
            settled => settled?,
        }
        for job in jobs {
            let rows = jobs::job(&*self.context.replica.local(), job)?.map_or(0, |job| job.rows);
            tracing::info!(%job, rows, table = %link.name, "committed");
            metrics::counter!("stevedore_rows_loaded_total").increment(rows);
        }
        Ok(())
    }

    /// Adds the commit with this marker to the ledger, if the cluster sent it and was then restored from a backup. Returns
    /// whether it did.
    pub async fn recover(&self, link: &Link, writer: Uuid, marker: Option<Marker>) -> Result<bool> {
        let is_open = |id| link.open.as_ref().is_some_and(|open| open.attempts.contains(&id));
        let Some(marker) = marker.filter(|marker| marker.number == link.number + 1 && !is_open(marker.id))
        else {
            return Ok(false);
        };
        let record =
            external_records::read_attempt(self.context.stores.warehouse().store(), link.uuid, marker)
                .await?;
        let Some((location, bytes)) = record else { return Ok(false) };
        let steps = tokio::task::spawn_blocking(|| external_records::recovery_steps(location, bytes)).await;
        let steps = steps.map_err(|e| Error::internal(format!("reading a load record: {e}")))??;
        let after = Link { number: marker.number, markers: vec![marker], open: None, ..link.clone() };
        external_records::write_outcome(self.context, writer, &after, LedgerEffect::Loaded(marker.id))
            .await?;
        let close = link.open.as_ref().map(|_| CommitStep::Settle(Settlement::Superseded { id: marker.id }));
        let accept = CommitStep::Accept { marker: Some(marker), clears_ledger: false };
        for step in close.into_iter().chain(steps).chain([accept]) {
            match self.propose(link, step).await {
                // Another statement has done it.
                Err(error) if error.kind() == ErrorKind::Conflict => break,
                proposed => proposed?,
            }
        }
        Ok(true)
    }

    /// Sets the first marker, so that a catalog which does not keep it is found out before any rows are sent.
    async fn probe(&self, table: &ExternalTable, writer: Uuid) -> Result<Error> {
        let metadata = table.metadata();
        let requirements = [
            TableRequirement::UuidMatch { uuid: metadata.uuid() },
            // A late probe must not replace the marker of a commit.
            TableRequirement::RefSnapshotIdMatch {
                r#ref: MAIN_BRANCH.to_owned(),
                snapshot_id: metadata.current_snapshot_id(),
            },
        ];
        let context = format!("setting the commit marker of table '{}'", table.name);
        match table.commit(&requirements, &[set_marker(writer, Marker::PROBE)]).await {
            Ok(_) => Ok(Error::not_supported(format!(
                "a catalog that does not keep the table property {}",
                property(writer)
            ))
            .context(context)
            .hint("without this commit marker, files cannot be loaded exactly once")),
            Err(failure) if failure.is_refused => Err(failure.error.context(context)),
            Err(failure) => Ok(failure.error.context(context)),
        }
    }

    async fn send(&self, changes: &TableChanges, effects: Effects) -> Result<CommitOutcome> {
        let Observed { link, table, writer, .. } = self.observed()?;
        let [pending] = &changes.pending[..] else {
            return Err(Error::internal("a commit has several versions"));
        };
        let is_attempt = matches!(effects, Effects::Jobs { .. });
        let (id, step) = match (effects, pending.snapshot_id()) {
            (Effects::Jobs { jobs, .. }, Some(snapshot_id)) => {
                (snapshot_id, CommitStep::Attempt { jobs, snapshot_id })
            }
            (Effects::Fence, Some(snapshot_id)) => {
                let token = link.open.as_ref().and_then(|open| open.fence).unwrap_or(snapshot_id);
                (token, CommitStep::Fence { token })
            }
            _ => return Err(Error::internal("only snapshots can be committed to an external catalog")),
        };
        let marker = Marker { number: link.number + 1, id };
        if let CommitStep::Attempt { jobs, .. } = &step {
            external_records::write_attempt(self.context, link.uuid, marker, jobs).await?;
        }
        pause_point("external-record").await;
        match self.propose(&link, step).await {
            Err(error) if error.kind() == ErrorKind::Conflict => {
                return Ok(CommitOutcome::Conflict(Conflict::StaleBase(None)));
            }
            recorded => recorded?,
        }

        pause_point("external-send").await;
        let mut updates = pending.updates.clone();
        updates.push(set_marker(writer, marker));
        let sent = tokio::select! {
            biased;
            sent = table.commit(&pending.requirements, &updates) => sent,
            () = self.cancellation(&link), if is_attempt => Err(Error::cancelled("a job of the commit was cancelled").into()),
        };
        let decide = async {
            let (recorded, _) = require_link(&*self.context.replica.read().await?, link.table)?;
            match sent {
                Ok(after) if evidence_in(&recorded, writer, after.metadata()) == Evidence::Applied(id) => {
                    return self.confirm(&recorded, writer, id).await.map(|()| true);
                }
                Ok(_) => {
                    *self.failure.lock() = Some(Error::conflict("the catalog's response lacks the commit"))
                }
                Err(failure) => {
                    tracing::info!(table = %link.name, error = %failure.error, "a commit failed, or its response was lost");
                    *self.failure.lock() = Some(failure.error.clone());
                    if failure.is_refused && link.open.is_none() {
                        return self.withdraw(&recorded, writer, &table, id, failure.error).await;
                    }
                }
            }
            Ok(false)
        };
        Ok(match decide.await {
            Ok(true) => CommitOutcome::Committed(Receipt::default()),
            Ok(false) => CommitOutcome::Unknown(Ok(Conflict::StaleBase(None))),
            Err(error) => CommitOutcome::Unknown(Err(error)),
        })
    }

    /// Waits until a job of the open commit is to end, so that its fence need not wait for a slow response.
    async fn cancellation(&self, link: &Link) {
        loop {
            tokio::time::sleep(CANCELLATION_POLL).await;
            let now = require_link(&*self.context.replica.local(), link.table);
            if now.is_ok_and(|(now, _)| now.open.is_some_and(|open| !open.endings.is_empty())) {
                return;
            }
        }
    }

    /// Ends a commit whose only attempt was denied or throttled, which needs no fence. Returns false if the table
    /// contradicts that.
    async fn withdraw(
        &self,
        link: &Link,
        writer: Uuid,
        table: &ExternalTable,
        snapshot_id: i64,
        error: Error,
    ) -> Result<bool> {
        let is_changed =
            |now: ExternalTable| evidence_in(link, writer, now.metadata()) != Evidence::Unchanged;
        if table.refreshed().await.is_ok_and(is_changed) {
            return Ok(false);
        }
        let error = if error.hint_text().is_none() {
            error.hint("nothing was loaded; run the statement again")
        } else {
            error
        };
        let error = error.context(format!("committing to table '{}'", link.name));
        self.propose(link, CommitStep::Settle(Settlement::Denied { snapshot_id, error })).await.map(|()| true)
    }
}

#[async_trait]
impl TableCatalog for RestCatalog<'_> {
    /// Also settles the open commit if the table shows its outcome.
    async fn load(&self, record: &Table) -> Result<TableVersion> {
        let Context { replica, stores, committer, .. } = self.context;
        let mut pauses = RELOAD_PAUSES_MS.into_iter();
        loop {
            // The state is read first, so that a table without the last settled commit is never taken for current.
            let view = replica.read().await?;
            let (link, writer) = require_link(&*view, record.id)?;
            let client = external::client(stores, &*view, &link.name.catalog)?;
            drop(view);
            let error = match ExternalTable::reload(client, &link.name, link.uuid).await {
                Ok(table) => match evidence_in(&link, writer, table.metadata()) {
                    Evidence::Unchanged => {
                        let (location, metadata) =
                            (table.metadata_location().to_owned(), table.metadata().clone());
                        let committer = table.committer(stores, committer).await?;
                        *self.observed.lock() = Some(Observed { link, table, committer, writer });
                        return Ok(TableVersion { location, metadata });
                    }
                    Evidence::Applied(id) => {
                        self.confirm(&link, writer, id).await?;
                        continue;
                    }
                    Evidence::Unmarked => self.probe(&table, writer).await?,
                    Evidence::Unexpected => {
                        let marker = marker_of(table.metadata(), writer);
                        if self.recover(&link, writer, marker).await? {
                            continue;
                        }
                        unexpected(&link, marker)
                    }
                },
                Err(error) if error.kind() == ErrorKind::NotFound => error,
                Err(error) => return Err(error),
            };
            tokio::time::sleep(Duration::from_millis(pauses.next().ok_or(error)?)).await;
        }
    }

    /// `Committed` means that the open commit was settled. The state has the outcome of each job.
    async fn commit(&self, tables: &mut [TableChanges], effects: Effects) -> CommitOutcome {
        let sent = match &*tables {
            [changes] => self.send(changes, effects).await,
            _ => Err(Error::internal("a commit to an external catalog has several tables")),
        };
        sent.unwrap_or_else(|unsent| CommitOutcome::Rejected(Rejection::Failed(unsent)))
    }

    fn committer(&self) -> Option<Committer> {
        self.observed.lock().as_ref().map(|observed| observed.committer.clone())
    }
}

#[cfg(test)]
mod tests {
    use stevedore_state::external_catalogs::{ExternalName, OpenCommit};

    use super::*;

    fn link(number: u64, id: i64, open: Option<OpenCommit>) -> Link {
        let name = ExternalName { catalog: "c".into(), database: "d".into(), table: "t".into() };
        Link {
            table: TableId(1),
            uuid: Uuid::nil(),
            name,
            number,
            markers: vec![Marker { number, id }],
            open,
        }
    }

    #[test]
    fn the_marker_or_a_recorded_snapshot_decides() {
        let open = OpenCommit { attempts: vec![21, 22], fence: Some(29), ..OpenCommit::default() };
        let link = link(1, 11, Some(open));
        for (marker, snapshot, expected) in [
            ("1:11", 11, Evidence::Unchanged),
            ("2:21", 0, Evidence::Applied(21)),
            ("2:29", 0, Evidence::Applied(29)),
            ("1:11", 22, Evidence::Applied(22)),
            ("", 22, Evidence::Applied(22)),
            ("", 0, Evidence::Unexpected),
            ("0:0", 0, Evidence::Unexpected),
            ("2:23", 23, Evidence::Unexpected),
            ("3:21", 0, Evidence::Unexpected),
        ] {
            assert_eq!(evidence(&link, Marker::parse(marker), |id| id == snapshot), expected, "{marker}");
        }
    }

    #[test]
    fn only_a_table_without_commits_is_probed() {
        let open = OpenCommit { attempts: vec![11], ..OpenCommit::default() };
        let unmarked = |link| evidence(&link, None, |_| false);
        assert_eq!(unmarked(link(0, 0, None)), Evidence::Unmarked);
        assert_eq!(unmarked(link(0, 0, Some(open))), Evidence::Unexpected);
        assert_eq!(unmarked(link(1, 11, None)), Evidence::Unexpected);
    }
}
