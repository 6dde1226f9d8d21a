//! Commits of other engines, to one or several tables, through the common commit path.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use iceberg::TableUpdate;
use iceberg::spec::TableMetadataRef;
use stevedore_access::{Need, Needs, On};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_iceberg::ancestry::Ancestry;
use stevedore_jobs::keyed::guards::check_foreign_commit;
use stevedore_state::accounts::{Rights, Seen};
use stevedore_state::catalog::external::{COMMENT, CommitWarning};
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::TableChangeKind;
use stevedore_state::view::ReadView;
use stevedore_state::{keyed, statements, streams, transactions};
use stevedore_tables::catalog::{Conflict, Effects, ExternalTable, TableChanges, TableVersion};
use stevedore_tables::commit::{Attempt, CommitRunner, Finished, Locking, Operation};
use stevedore_tables::committer::{ExternalCommit, ExternalPlan, Reservations, format_upgrade};
use stevedore_tables::context::Context;
use stevedore_tables::staging::Staging;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::TableId;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, ErrorKind, Result};

use super::{Authorized, RestCatalog, TableName};
use crate::statement_results::key_of;

/// The replicated command must hold two locations for each table.
const MAX_TABLES: usize = 50;

/// The snapshots of a table that streams and open transactions need.
fn needed_snapshots(
    rights: &Rights,
    table: &Table,
    metadata: &TableMetadataRef,
) -> Result<HashMap<i64, String>> {
    let view = &**rights.view();
    let mut starts = Vec::new();
    for (database, stream) in streams::streams_on(view, table.id)? {
        starts.push((stream.offset, streams::mention(&*Seen::by(rights), &database, &stream)?));
    }
    for keyed in keyed::keyed_tables_of(view, table.id)? {
        starts.push((keyed.offset(view)?, "a keyed table".to_owned()));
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

enum Base {
    Existing(TableId),
    Staged(TableVersion),
}

struct Target {
    name: TableName,
    base: Base,
    commit: Arc<ExternalCommit>,
}

struct Planned {
    changes: TableChanges,
    table: ExternalTable,
    /// What it needs beyond the privileges that were checked before planning.
    privileges: BTreeSet<Privilege>,
}

struct CommitTables<'a> {
    catalog: &'a RestCatalog,
    handle: &'a StatementHandle,
    entry: &'a mut Entry,
    targets: Vec<Target>,
}

impl CommitTables<'_> {
    /// Returns `None` if the table has the change already.
    async fn plan_target(
        &self,
        view: &dyn ReadView,
        attempt: &Attempt<'_>,
        Target { name, base, commit }: &Target,
    ) -> Result<Option<Planned>> {
        let (table, base) = match base {
            Base::Existing(id) => {
                let table = catalog::table_by_id(view, *id)?.filter(|table| table.dropped_on_ms.is_none());
                let table = table.ok_or_else(|| name.missing())?;
                let base = attempt.catalog.load(&table).await?;
                (Some(table), base)
            }
            Base::Staged(base) => match catalog::table(view, &name.database, &name.name)? {
                Some(table) if table.uuid == base.metadata.uuid() => return Ok(None),
                Some(_) => return Err(name.taken()),
                None => (None, base.clone()),
            },
        };
        let mut reserved = Reservations::default();
        if let Some(table) = &table {
            reserved.last_field_id = table.last_field_id;
            if commit.updates().iter().any(|update| matches!(update, TableUpdate::RemoveSnapshots { .. })) {
                let rights = self.catalog.access.rights(&self.handle.who).await?;
                reserved.snapshots = needed_snapshots(&rights, table, &base.metadata)?;
            }
        }
        let Context { committer, stores, replica, .. } = &self.catalog.context;
        let planned = committer.plan_external(
            stores.warehouse().store(),
            &base.metadata,
            commit,
            reserved,
            replica.now_ms(),
        );
        let Some(plan) = planned.await? else { return Ok(None) };
        if let Some(table) = &table {
            check_foreign_commit(view, table.id, &base.metadata, &plan)?;
        }
        let ExternalPlan { pending, metadata, replaces, privileges, lost_sources } = plan;
        let comment = metadata.properties().get(COMMENT);
        let is_new_comment = comment != base.metadata.properties().get(COMMENT);
        let comment = comment.cloned().unwrap_or_default();
        let upgrade =
            table.as_ref().map(|table| format_upgrade::admit(&base.metadata, &metadata, &table.options));
        let upgrade = upgrade.transpose()?.flatten();
        let changes = TableChanges::new(base, pending);
        let Some(table) = table else {
            let TableName { database, name } = name.clone();
            let table = ExternalTable::Created { database, name, comment };
            return Ok(Some(Planned { changes, table, privileges: BTreeSet::new() }));
        };
        for field in metadata.current_schema().as_struct().fields() {
            if let Some(error) = streams::hides_column(view, table.id, &field.name)? {
                return Err(error);
            }
        }
        let loss = lost_sources.map(|lost| lost.admit(&table.options)).transpose()?;
        // An upgrade ends all that a loss of sources does.
        let warning = upgrade
            .map(|message| (Code::UPGRADED_FORMAT, message))
            .or(loss.map(|message| (Code::LOST_SOURCES, message)));

        let warning = warning.map(|(code, message)| CommitWarning { table: table.id, code, message });
        let kind = match replaces {
            true => TableChangeKind::Truncate,
            false => TableChangeKind::Alter { comment: is_new_comment.then_some(comment) },
        };
        let privileges = &privileges - &commit.declared_privileges();
        Ok(Some(Planned { changes, table: ExternalTable::Changed { table, kind, warning }, privileges }))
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
        let view = self.catalog.context.replica.read().await.map_err(unknown)?;
        let statement = key_of(self.handle);
        if let Some(first) = statements::result(&*view, &statement)? {
            return first.into_result().map(|_| None);
        }
        let mut tables = Vec::new();
        for target in &self.targets {
            let planned = self.plan_target(&*view, attempt, target).await;
            let in_context = |error: Error| match error.kind() {
                ErrorKind::NotFound | ErrorKind::AlreadyExists => error,
                // Clients match on the start of the message.
                ErrorKind::Conflict => error.with_text(format!("{error} (table '{}')", target.name)),
                _ => error.context(format!("table '{}'", target.name)),
            };
            if let Some(Planned { changes, table, privileges }) = planned.map_err(in_context)? {
                attempt.tables.push(changes);
                tables.push(table);
                self.catalog.require_more(self.handle, target, privileges, self.entry).await?;
            }
        }
        let owner = self.handle.asked_by.as_ref().map(|asked| asked.owner.clone());
        Ok((!tables.is_empty()).then_some(Effects::External { statement, owner, tables }))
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
                    commit
                        .declared_privileges()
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
                let commit = Arc::new(commit);
                if let Some(base) = self.base_of(&handle, &rights, &name, &commit).await? {
                    targets.push(Target { base, name, commit });
                }
            }
            drop(rights);
            let locking = match targets.as_slice() {
                [Target { base: Base::Existing(table), .. }] => Locking::Table(*table),
                _ => Locking::AfterConflict,
            };
            let mut commit = CommitTables { catalog: self, handle: &handle, entry, targets };
            match CommitRunner::new(&self.context, locking).run(&mut commit).await? {
                Finished::TooManyConflicts => Err(Error::conflict("the table changes too often")),
                Finished::Ended(reason) => Err(reason),
                Finished::Committed(_) | Finished::NothingToCommit => {
                    for Target { base, .. } in &commit.targets {
                        if let Base::Staged(staged) = base {
                            Staging(&self.context).release(&staged.metadata).await;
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
        handle: &StatementHandle,
        rights: &Rights,
        name: &TableName,
        commit: &Arc<ExternalCommit>,
    ) -> Result<Option<Base>> {
        if !commit.creates() {
            return Ok(Some(Base::Existing(name.resolve(rights)?.id)));
        }
        let staged = self.table_to_create(handle, name, commit).await?;
        Ok(staged.map(|metadata| {
            Base::Staged(TableVersion { location: String::new(), metadata: metadata.into() })
        }))
    }

    async fn require_more(
        &self,
        handle: &StatementHandle,
        Target { name, base, .. }: &Target,
        privileges: BTreeSet<Privilege>,
        entry: &mut Entry,
    ) -> Result<()> {
        if privileges.is_empty() {
            return Ok(());
        }
        let rights = self.access.rights(&handle.who).await?;
        let named = name.resolve(&rights)?.id;
        if !matches!(base, Base::Existing(id) if *id == named) {
            return Err(Error::conflict(format!("table '{name}' was renamed during the commit")));
        }
        let mut needs = Needs::default();
        privileges.into_iter().for_each(|privilege| needs.relation(privilege, &name.object()));
        self.access.require_of(&rights, handle, &needs, entry).map(drop)
    }
}
