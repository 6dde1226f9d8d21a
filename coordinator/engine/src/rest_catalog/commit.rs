//! Commits of other engines, to one or several tables, through the common commit path.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use iceberg::TableUpdate;
use iceberg::spec::{MAIN_BRANCH, Operation as SnapshotOperation, TableMetadataRef};
use stevedore_cluster::security::audit::Entry;
use stevedore_iceberg::ancestry::Ancestry;
use stevedore_state::accounts::{Grantee, Rights};
use stevedore_state::catalog::external::COMMENT;
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::TableChangeKind;
use stevedore_state::statements::{self, StatementKey};
use stevedore_state::view::ReadView;
use stevedore_state::{streams, transactions};
use stevedore_tables::catalog::{Conflict, Effects, ExternalTable, TableChanges, TableVersion};
use stevedore_tables::commit::{Attempt, CommitRunner, Finished, Locking, Operation};
use stevedore_tables::committer::{EXTERNAL_PREFIX, ExternalPlan, Reservations};
use stevedore_tables::context::Context;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::TableId;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use super::{Authorized, ExternalCommit, RestCatalog, TableName, check_new_name};
use crate::access::{Need, Needs, On};
use crate::session::handle::StatementHandle;
use crate::statement_results::key_of;

/// The replicated command must hold two locations for each table.
const MAX_TABLES: usize = 50;

/// The privileges that a commit to an existing table needs.
fn privileges(commit: &ExternalCommit) -> BTreeSet<Privilege> {
    use Privilege as P;
    let of_update = |update: &TableUpdate| -> &[Privilege] {
        match update {
            TableUpdate::AddSnapshot { snapshot } => match snapshot.summary().operation {
                SnapshotOperation::Append => &[P::Insert],
                SnapshotOperation::Delete => &[P::Delete],
                // A snapshot does not show whether it updates rows, or deletes some and inserts others.
                SnapshotOperation::Overwrite | SnapshotOperation::Replace => &[P::Insert, P::Delete],
            },
            TableUpdate::SetSnapshotRef { reference, .. }
                if commit.snapshots().any(|snapshot| snapshot.snapshot_id() == reference.snapshot_id) =>
            {
                &[]
            }
            // A rollback removes rows and brings others back.
            TableUpdate::SetSnapshotRef { ref_name, .. } if ref_name == MAIN_BRANCH => {
                &[P::Insert, P::Delete]
            }
            TableUpdate::RemoveSnapshotRef { ref_name } if ref_name == MAIN_BRANCH => &[P::Drop],
            // Trino adds statistics after each write.
            TableUpdate::SetStatistics { .. } | TableUpdate::SetPartitionStatistics { .. } => &[P::Insert],
            // The commit marker of another cluster.
            TableUpdate::SetProperties { updates }
                if updates.keys().all(|key| key.starts_with(EXTERNAL_PREFIX)) =>
            {
                &[P::Insert]
            }
            _ => &[P::Alter],
        }
    };
    commit.updates().iter().flat_map(of_update).copied().collect()
}

/// The snapshots of a table that streams and open transactions need.
fn needed_snapshots(
    view: &dyn ReadView,
    table: &Table,
    metadata: &TableMetadataRef,
) -> Result<HashMap<i64, String>> {
    let mut starts = Vec::new();
    for (database, stream) in streams::streams_on(view, table.id)? {
        starts.push((stream.offset, format!("stream '{database}.{}'", stream.name)));
    }
    for transaction in transactions::open_transactions(view)? {
        match transactions::version_at_begin(view, &transaction, table.clone()) {
            Ok(version) => starts.push((version.snapshot_id, format!("transaction {}", transaction.id))),
            // The table is newer than the transaction.
            Err(error) if error.kind() == ErrorKind::Conflict => {}
            Err(error) => return Err(error),
        }
    }
    let ancestry = Ancestry::of(metadata);
    let history: Vec<i64> =
        ancestry.steps_to(metadata.current_snapshot_id()).map(|step| step.snapshot.snapshot_id()).collect();
    let place = |(start, user): (Option<i64>, String)| {
        Some((history.iter().position(|id| Some(*id) == start)?, user))
    };
    let Some((oldest, user)) = starts.into_iter().filter_map(place).max() else { return Ok(HashMap::new()) };
    Ok(history.iter().take(oldest + 1).map(|id| (*id, user.clone())).collect())
}

/// The UUID of the staged table that a commit creates.
fn staged_uuid(commit: &ExternalCommit) -> Option<Uuid> {
    commit.updates().iter().find_map(|update| match update {
        TableUpdate::AssignUuid { uuid } => Some(*uuid),
        _ => None,
    })
}

enum Base {
    Existing(TableId),
    Staged(TableVersion),
}

struct Target {
    name: TableName,
    base: Base,
    commit: Arc<ExternalCommit>,
}

struct CommitTables<'a> {
    context: &'a Context,
    statement: StatementKey,
    owner: Option<Grantee>,
    targets: Vec<Target>,
}

impl CommitTables<'_> {
    /// Returns `None` if the table has the change already.
    async fn plan_target(
        &self,
        view: &dyn ReadView,
        attempt: &Attempt<'_>,
        Target { name, base, commit }: &Target,
    ) -> Result<Option<(TableChanges, ExternalTable)>> {
        let (table, base) = match base {
            Base::Existing(id) => {
                let table = catalog::table_by_id(view, *id)?.filter(|table| table.dropped_on_ms.is_none());
                let table = table.ok_or_else(|| name.missing())?;
                let base = attempt.catalog.load(&table).await?;
                (Some(table), base)
            }
            Base::Staged(base) => match catalog::table(view, &name.database, &name.name)? {
                Some(table) if table.uuid == base.metadata.uuid() => return Ok(None),
                Some(_) => {
                    return Err(Error::already_exists(format!("table '{name}' already exists"))
                        .diagnosed(Code::EXISTING_TABLE));
                }
                None => (None, base.clone()),
            },
        };
        let mut reserved = Reservations::default();
        if let Some(table) = &table {
            reserved.last_field_id = table.last_field_id;
            if commit.updates().iter().any(|update| matches!(update, TableUpdate::RemoveSnapshots { .. })) {
                reserved.snapshots = needed_snapshots(view, table, &base.metadata)?;
            }
        }
        let Context { committer, stores, replica, .. } = self.context;
        let planned = committer.plan_external(
            stores.warehouse().store(),
            &base.metadata,
            commit,
            reserved,
            replica.now_ms(),
        );
        let Some(ExternalPlan { pending, metadata }) = planned.await? else { return Ok(None) };
        let comment = metadata.properties().get(COMMENT);
        let is_new_comment = comment != base.metadata.properties().get(COMMENT);
        let comment = comment.cloned().unwrap_or_default();
        let Some(table) = table else {
            let TableName { database, name } = name.clone();
            return Ok(Some((
                TableChanges::new(base, pending),
                ExternalTable::Created { database, name, comment },
            )));
        };
        for field in metadata.current_schema().as_struct().fields() {
            if let Some(error) = streams::hides_column(view, table.id, &field.name)? {
                return Err(error);
            }
        }
        let kind = match commit.replaces() {
            true => TableChangeKind::Truncate,
            false => TableChangeKind::Alter { comment: is_new_comment.then_some(comment) },
        };
        Ok(Some((TableChanges::new(base, pending), ExternalTable::Changed { table, kind })))
    }
}

#[async_trait]
impl Operation for CommitTables<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        // The conflict may have been with this very commit, whose response was lost.
        let unknown = |error: Error| match attempt.conflict {
            Some(Conflict::StaleBase(_)) => {
                Error::outcome_unknown(format!("the commit may be applied: {error}"))
            }
            _ => error,
        };
        let view = self.context.replica.read().await.map_err(unknown)?;
        if let Some(first) = statements::result(&*view, &self.statement)? {
            return first.into_result().map(|_| None);
        }
        let mut tables = Vec::new();
        for target in &self.targets {
            let planned = self.plan_target(&*view, attempt, target).await;
            let in_context = |error: Error| match error.kind() {
                ErrorKind::NotFound | ErrorKind::AlreadyExists => error,
                _ => error.context(format!("table '{}'", target.name)),
            };
            if let Some((changes, table)) = planned.map_err(in_context)? {
                attempt.tables.push(changes);
                tables.push(table);
            }
        }
        let (statement, owner) = (self.statement.clone(), self.owner.clone());
        Ok((!tables.is_empty()).then_some(Effects::External {
            statement,
            attempt: attempt.number,
            owner,
            tables,
        }))
    }
}

impl RestCatalog {
    /// Commits to all of the tables or to none.
    ///
    /// # Errors
    /// Conflict if a requirement fails; invalid input; not found; permission denied; outcome unknown.
    pub async fn commit_tables(
        &self,
        handle: &StatementHandle,
        commits: Vec<(TableName, ExternalCommit)>,
    ) -> Result<()> {
        let mut entry = self.catalog_entry(handle, "COMMIT");
        let committed = self.commit_for(handle, commits, &mut entry).await;
        let outcome = match &committed {
            Ok(()) => "committed",
            Err(error) => error.kind().as_str(),
        };
        metrics::counter!("stevedore_catalog_commits_total", "outcome" => outcome).increment(1);
        entry.end(committed)
    }

    /// Boxed, so that it is compiled in this crate and not in its caller's.
    fn commit_for<'a>(
        &'a self,
        handle: &'a StatementHandle,
        commits: Vec<(TableName, ExternalCommit)>,
        entry: &'a mut Entry,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let names: HashSet<&TableName> = commits.iter().map(|(name, _)| name).collect();
            if names.len() < commits.len() || commits.len() > MAX_TABLES {
                return Err(Error::invalid(format!(
                    "a commit may name at most {MAX_TABLES} tables, each once"
                )));
            }
            let mut needs = Needs::default();
            for (name, commit) in &commits {
                if commit.creates() {
                    needs.on(Privilege::Create, On::DatabaseOf(name.object()));
                } else {
                    needs.0.push(Need::Sight(On::Relation(name.object())));
                    privileges(commit)
                        .into_iter()
                        .for_each(|privilege| needs.relation(privilege, &name.object()));
                }
            }
            let Some(Authorized { handle, rights }) = self.authorize_change(handle, &needs, entry).await?
            else {
                return Ok(());
            };
            let mut targets = Vec::new();
            for (name, commit) in commits {
                if let Some(base) = self.base_of(&rights, &name, &commit).await? {
                    targets.push(Target { base, name, commit: commit.into() });
                }
            }
            drop(rights);
            let locking = match targets.as_slice() {
                [Target { base: Base::Existing(table), .. }] => Locking::Table(*table),
                _ => Locking::AfterConflict,
            };
            let owner = handle.asked_by.as_ref().map(|asked| asked.owner.clone());
            let mut commit =
                CommitTables { context: &self.context, statement: key_of(&handle), owner, targets };
            match CommitRunner::new(&self.context, locking).run(&mut commit).await? {
                Finished::TooManyConflicts => Err(Error::conflict("the table changes too often")),
                Finished::Ended(reason) => Err(reason),
                Finished::Committed(_) | Finished::NothingToCommit => {
                    for Target { base, .. } in &commit.targets {
                        if let Base::Staged(staged) = base {
                            self.context
                                .committer
                                .discard_staged(
                                    self.context.stores.warehouse().store(),
                                    staged.metadata.uuid(),
                                )
                                .await;
                        }
                    }
                    Ok(())
                }
            }
        })
    }

    /// Returns `None` if the commit has created the table already.
    async fn base_of(
        &self,
        rights: &Rights,
        name: &TableName,
        commit: &ExternalCommit,
    ) -> Result<Option<Base>> {
        if !commit.creates() {
            return Ok(Some(Base::Existing(name.resolve(rights)?.id)));
        }
        check_new_name("table", &name.name)?;
        let uuid = staged_uuid(commit);
        let staged = match uuid {
            Some(uuid) => {
                self.context
                    .committer
                    .copy_staged_metadata(self.context.stores.warehouse().store(), uuid)
                    .await?
            }
            None => None,
        };
        if let Some(staged) = staged {
            let version =
                TableVersion { location: staged.metadata_location, metadata: staged.metadata.into() };
            return Ok(Some(Base::Staged(version)));
        }
        match catalog::table(&*self.context.replica.read().await?, &name.database, &name.name)? {
            Some(table) if Some(table.uuid) == uuid => Ok(None),
            Some(_) => Err(Error::already_exists(format!("table '{name}' already exists"))
                .diagnosed(Code::EXISTING_TABLE)),
            None => Err(Error::invalid(format!("table '{name}' was not staged with this UUID"))
                .hint("create it with stage-create first")),
        }
    }
}
