//! The built-in catalog: it writes the metadata files itself, and swaps a table's metadata location by a Raft command.

use std::collections::HashSet;

use async_trait::async_trait;
use stevedore_cluster::proposal::{Proposal, unexpected};
use stevedore_cluster::replica::Replica;
use stevedore_state::catalog::Table;
use stevedore_state::catalog::external::ExternalCommand;
use stevedore_state::command::{
    Command, FieldIds, GroupCommit, JobCommit, NewTable, TableChange, TableChangeKind, TableCommit,
    TableContents,
};
use stevedore_state::ledger::LoadStep;
use stevedore_state::redefine::Redefinition;
use stevedore_state::result::{
    self, CommandResult, GroupCommitOutcome, TableCommitOutcome, TransactionOutcome,
};
use stevedore_state::transactions::{self, JobPreparation, TransactionCommand};
use stevedore_types::ids::TransactionId;
use stevedore_types::{Error, Result};

use super::{
    CommitOutcome, Conflict, Effects, ExternalTable, Receipt, Rejection, TableCatalog, TableChanges,
    TableVersion,
};
use crate::committer::{Committer, Prepared};

/// The record of a prepared job keeps the names of its files up to this size. If its transaction is rolled back, the others
/// stay until orphan file cleanup.
const MAX_RECORDED_NAME_BYTES: usize = 24 * 1024;

pub(crate) struct ReplicatedCatalog<'a> {
    pub(crate) replica: &'a Replica,
    pub(crate) committer: &'a Committer,
}

/// The last metadata file that was written for the changes of a table.
struct NewVersion<'a> {
    changes: &'a TableChanges,
    prepared: Prepared,
}

#[async_trait]
impl TableCatalog for ReplicatedCatalog<'_> {
    async fn load(&self, table: &Table) -> Result<TableVersion> {
        let location = table.metadata_location.clone();
        Ok(TableVersion { metadata: self.committer.load(&location).await?, location })
    }

    async fn commit(&self, tables: &mut [TableChanges], effects: Effects) -> CommitOutcome {
        let written = async {
            let versions = self.write_versions(tables).await?;
            Ok((command(&versions, &effects)?, versions))
        };
        let (command, versions) = match written.await {
            Ok(written) => written,
            Err(error) => return CommitOutcome::Rejected(Rejection::Failed(error)),
        };
        let proposal = match &effects {
            Effects::Statement { statement, .. } | Effects::External { statement, .. } => {
                self.replica.submit_statement(statement.clone(), command).await
            }
            _ => self.replica.submit(command).await,
        };
        match proposal {
            Proposal::Applied(result) if is_committed(&result) => {
                CommitOutcome::Committed(self.receipt(result, &versions, &effects).await)
            }
            proposal => not_applied(proposal, versions.iter().flat_map(|version| version.changes.files())),
        }
    }
}

impl ReplicatedCatalog<'_> {
    async fn write_versions<'a>(&self, tables: &'a mut [TableChanges]) -> Result<Vec<NewVersion<'a>>> {
        let mut versions = Vec::new();
        for changes in tables {
            let mut last: Option<Prepared> = None;
            for pending in &changes.pending {
                let location = last.as_ref().map_or(&changes.base.location, |last| &last.metadata_location);
                let prepared = match location.is_empty() {
                    true => self.committer.write_first_version(&changes.base.metadata, pending).await?,
                    false => self.committer.write_version(location, pending).await?,
                };
                changes.metadata_files.push(prepared.metadata_location.clone());
                last = Some(prepared);
            }
            versions.extend(last.map(|prepared| NewVersion { changes, prepared }));
        }
        Ok(versions)
    }

    /// A job or transaction that has committed before reports that commit, so the files of this attempt may be unused.
    async fn receipt(
        &self,
        result: CommandResult,
        versions: &[NewVersion<'_>],
        effects: &Effects,
    ) -> Receipt {
        let (summaries, snapshot_id) = match result {
            CommandResult::Commit(result::CommitOutcome::Committed(summary)) => {
                let snapshot_id = summary.snapshot_id;
                (vec![summary], snapshot_id)
            }
            CommandResult::GroupCommit(GroupCommitOutcome::Committed(summaries)) => (summaries, None),
            CommandResult::Transaction(TransactionOutcome::Prepared { snapshot_id }) => {
                (Vec::new(), snapshot_id)
            }
            _ => (Vec::new(), None),
        };
        let mut receipt = Receipt { summaries, ..Receipt::default() };
        let is_repeated = versions.first().is_some_and(|own| own.prepared.snapshot_id != snapshot_id);
        for NewVersion { changes, prepared } in versions {
            match effects {
                Effects::Job { .. } | Effects::Prepare { .. } if is_repeated => {
                    receipt.unused.extend(changes.files());
                }
                Effects::Transaction { id, .. } => {
                    let committed = self.committed_locations(*id).await;
                    if committed.is_ok_and(|locations| !locations.contains(&prepared.metadata_location)) {
                        receipt.unused.extend(changes.files());
                    }
                }
                Effects::Prepare { .. } | Effects::CreateTable { .. } | Effects::Fence => {}
                Effects::Job { .. }
                | Effects::Jobs { .. }
                | Effects::Rejects { .. }
                | Effects::Statement { .. }
                | Effects::External { .. }
                | Effects::Maintenance { .. } => {
                    receipt.outdated.extend_from_slice(&prepared.outdated);
                }
            }
        }
        receipt
    }

    async fn committed_locations(&self, id: TransactionId) -> Result<HashSet<String>> {
        let tables = transactions::transaction_tables(&*self.replica.read().await?, id)?;
        Ok(tables.into_iter().filter_map(|table| table.committed_location).collect())
    }
}

fn is_committed(result: &CommandResult) -> bool {
    matches!(
        result,
        CommandResult::Commit(result::CommitOutcome::Committed(_))
            | CommandResult::GroupCommit(GroupCommitOutcome::Committed(_))
            | CommandResult::TableCommit(TableCommitOutcome::Committed { .. })
            | CommandResult::Transaction(TransactionOutcome::Prepared { .. } | TransactionOutcome::Committed)
            // The recorded result of a statement that had nothing to change.
            | CommandResult::Done
    )
}

/// The outcome of a proposal that is not known to have committed `files`.
fn not_applied(proposal: Proposal, files: impl Iterator<Item = String>) -> CommitOutcome {
    let is_certain = matches!(proposal, Proposal::NotApplied(_));
    let conflict = match proposal.into_result() {
        // A statement that was sent again gets its first result.
        Ok(result) if is_committed(&result) => {
            let unused = if is_certain { files.collect() } else { Vec::new() };
            return CommitOutcome::Committed(Receipt { unused, ..Receipt::default() });
        }
        // Ending is final, so no earlier attempt has committed either.
        Ok(
            CommandResult::Commit(result::CommitOutcome::Aborted(reason))
            | CommandResult::Transaction(TransactionOutcome::RolledBack(reason)),
        ) => return CommitOutcome::Rejected(Rejection::Ended(reason)),
        Ok(
            CommandResult::Commit(result::CommitOutcome::Moved { table, .. })
            | CommandResult::Transaction(TransactionOutcome::Moved { table, .. }),
        ) => Ok(Conflict::StaleBase(Some(table))),
        Ok(
            CommandResult::GroupCommit(GroupCommitOutcome::Moved { .. })
            | CommandResult::TableCommit(TableCommitOutcome::Moved { .. }),
        ) => Ok(Conflict::StaleBase(None)),
        Ok(CommandResult::GroupCommit(GroupCommitOutcome::Ended(jobs))) => Ok(Conflict::JobsEnded(jobs)),
        Ok(other) => return CommitOutcome::Unknown(Err(unexpected("a commit", &other))),
        Err(error) => Err(error),
    };
    match conflict {
        Ok(conflict) if is_certain => CommitOutcome::Conflict(conflict),
        Err(error) if is_certain => CommitOutcome::Rejected(Rejection::Failed(error)),
        conflict => CommitOutcome::Unknown(conflict),
    }
}

fn command(versions: &[NewVersion<'_>], effects: &Effects) -> Result<Command> {
    let version = || match versions {
        [version] => Ok(version),
        _ => Err(Error::internal(format!("a single-table commit has changes for {} tables", versions.len()))),
    };
    Ok(match effects {
        Effects::Job { job, tables, overwrite } => {
            let commit = |(version, table): (&NewVersion<'_>, _)| TableCommit {
                overwrite: *overwrite,
                ..version.table_commit(table)
            };
            Command::CommitJob(JobCommit {
                job: *job,
                tables: versions.iter().zip(tables).map(commit).collect(),
                new_table: None,
            })
        }
        Effects::Jobs { jobs, table } => {
            Command::CommitJobs(GroupCommit { jobs: jobs.clone(), table: version()?.table_commit(table) })
        }
        Effects::Rejects { job, table } => Command::LoadStep {
            job: *job,
            step: LoadStep::CommitRejects(Box::new(version()?.table_commit(table))),
        },
        Effects::CreateTable { job, table, replaced } => {
            let table = NewTable {
                transient: table.transient,
                options: table.options.clone(),
                if_not_exists: table.if_not_exists,
                or_replace: table.or_replace,
                ..version()?.new_table(&table.database, &table.name, &table.comment)
            };
            Command::CommitJob(JobCommit {
                job: *job,
                tables: replaced.iter().map(unchanged).collect(),
                new_table: Some(table),
            })
        }
        Effects::Statement { table, kind, adds_columns, attributes, .. } => {
            let version = version()?;
            let ids = FieldIds { after: table.last_field_id, last: version.prepared.last_column_id };
            let change = version.table_change(table, kind.clone());
            let change = TableChange { new_field_ids: adds_columns.then_some(ids), ..change };
            match attributes.clone() {
                Some(attributes) => {
                    Command::Redefine(Redefinition::Table { change: Box::new(change), attributes })
                }
                None => Command::CommitTable(change),
            }
        }
        Effects::Fence => return Err(Error::internal("the built-in catalog needs no fence")),
        Effects::Maintenance { table } => {
            Command::CommitTable(version()?.table_change(table, TableChangeKind::Maintenance))
        }
        Effects::Prepare { job, table, shape } => {
            let version = version()?;
            Command::Transaction(TransactionCommand::Prepare(JobPreparation {
                job: *job,
                table: *table,
                expected_location: version.changes.base.location.clone(),
                new_location: version.prepared.metadata_location.clone(),
                new_schema_id: version.new_schema_id(),
                contents: version.prepared.contents(),
                shape: *shape,
                written: version.recorded_names(),
            }))
        }
        Effects::Transaction { id, tables } => {
            let rebased = |own: &TableCommit| {
                let version =
                    versions.iter().find(|version| version.changes.base.metadata.uuid() == own.uuid);
                version.map_or_else(|| own.clone(), |version| version.rebased(own))
            };
            Command::Transaction(TransactionCommand::Commit {
                id: *id,
                tables: tables.iter().map(rebased).collect(),
            })
        }
        Effects::External { owner, tables, .. } => {
            let command = external_command(versions, tables);
            match owner.clone() {
                Some(owner) => Command::Owned { owner, command: Box::new(command) },
                None => command,
            }
        }
    })
}

/// A commit that only requires the table to be at this version.
fn unchanged(table: &Table) -> TableCommit {
    TableCommit {
        table: table.id,
        uuid: table.uuid,
        epoch: table.epoch,
        expected_location: table.metadata_location.clone(),
        new_location: table.metadata_location.clone(),
        schema_id: table.schema_id,
        spec_id: table.spec_id,
        new_schema_id: None,
        overwrite: false,
        contents: TableContents {
            snapshot_id: table.snapshot_id,
            num_rows: table.num_rows,
            data_size: table.data_size,
        },
    }
}

fn external_command(versions: &[NewVersion<'_>], tables: &[ExternalTable]) -> Command {
    let (mut created, mut changed) = (Vec::new(), Vec::new());
    let mut warnings = Vec::new();
    for (version, table) in versions.iter().zip(tables) {
        match table {
            ExternalTable::Created { database, name, comment } => {
                created.push(version.new_table(database, name, comment));
            }
            ExternalTable::Changed { table, kind, warning } => {
                warnings.extend(warning.clone());
                let ids = FieldIds { after: table.last_field_id, last: version.prepared.last_column_id };
                let new_field_ids =
                    (ids.last > version.changes.base.metadata.last_column_id()).then_some(ids);
                changed.push(TableChange { new_field_ids, ..version.table_change(table, kind.clone()) });
            }
        }
    }
    match warnings.is_empty() {
        true => Command::External(ExternalCommand::Commit { created, changed }),
        false => Command::CommitWithWarnings { created, changed, warnings },
    }
}

impl NewVersion<'_> {
    fn new_table(&self, database: &str, name: &str, comment: &str) -> NewTable {
        NewTable {
            database: database.to_owned(),
            name: name.to_owned(),
            uuid: self.changes.base.metadata.uuid(),
            metadata_location: self.prepared.metadata_location.clone(),
            schema_id: self.prepared.schema_id,
            spec_id: self.prepared.spec_id,
            comment: comment.to_owned(),
            transient: false,
            options: Default::default(),
            if_not_exists: false,
            or_replace: false,
            contents: self.prepared.contents(),
        }
    }

    fn table_commit(&self, table: &Table) -> TableCommit {
        TableCommit {
            table: table.id,
            uuid: table.uuid,
            epoch: table.epoch,
            expected_location: self.changes.base.location.clone(),
            new_location: self.prepared.metadata_location.clone(),
            schema_id: self.prepared.base_schema_id,
            spec_id: self.prepared.spec_id,
            new_schema_id: self.new_schema_id(),
            overwrite: false,
            contents: self.prepared.contents(),
        }
    }

    fn table_change(&self, table: &Table, kind: TableChangeKind) -> TableChange {
        TableChange {
            table: table.id,
            uuid: table.uuid,
            epoch: table.epoch,
            expected_location: self.changes.base.location.clone(),
            new_location: self.prepared.metadata_location.clone(),
            kind,
            schema_id: self.prepared.schema_id,
            spec_id: self.prepared.spec_id,
            contents: self.prepared.contents(),
            new_field_ids: None,
        }
    }

    /// The commit of a transaction's `own` version of the table, with this version in its place.
    fn rebased(&self, own: &TableCommit) -> TableCommit {
        let adds_columns = own.new_schema_id.is_some();
        TableCommit {
            expected_location: self.changes.base.location.clone(),
            new_location: self.prepared.metadata_location.clone(),
            schema_id: if adds_columns { own.schema_id } else { self.prepared.schema_id },
            spec_id: self.prepared.spec_id,
            new_schema_id: adds_columns.then_some(self.prepared.schema_id),
            contents: self.prepared.contents(),
            ..own.clone()
        }
    }

    /// The new schema, if the rows added columns.
    fn new_schema_id(&self) -> Option<i32> {
        (self.prepared.schema_id != self.prepared.base_schema_id).then_some(self.prepared.schema_id)
    }

    /// The files of the version that fit into a job's record, the metadata file first.
    fn recorded_names(&self) -> Vec<String> {
        let mut bytes = 0;
        let fits = |location: &&String| {
            bytes += location.len();
            bytes <= MAX_RECORDED_NAME_BYTES
        };
        self.prepared.written.iter().rev().take_while(fits).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(proposal: Proposal) -> CommitOutcome {
        not_applied(proposal, ["written".to_owned()].into_iter())
    }

    #[test]
    fn a_conflict_or_refusal_is_unknown_if_an_earlier_attempt_may_have_been_applied() {
        let ended = || Ok(CommandResult::GroupCommit(GroupCommitOutcome::Ended(Vec::new())));
        let conflict = || Conflict::JobsEnded(Vec::new());
        assert_eq!(outcome(Proposal::NotApplied(ended())), CommitOutcome::Conflict(conflict()));
        assert_eq!(outcome(Proposal::Unknown(ended())), CommitOutcome::Unknown(Ok(conflict())));
        let error = || Error::unavailable("no leader");
        assert_eq!(
            outcome(Proposal::NotApplied(Err(error()))),
            CommitOutcome::Rejected(Rejection::Failed(error()))
        );
        assert_eq!(outcome(Proposal::Unknown(Err(error()))), CommitOutcome::Unknown(Err(error())));
    }

    #[test]
    fn the_files_of_a_repeated_statement_are_unused_only_if_its_first_run_was_another_attempt() {
        let first = || Ok(CommandResult::TableCommit(TableCommitOutcome::Committed { epoch: 1 }));
        let receipt = Receipt { unused: vec!["written".to_owned()], ..Receipt::default() };
        assert_eq!(outcome(Proposal::NotApplied(first())), CommitOutcome::Committed(receipt));
        assert_eq!(outcome(Proposal::Unknown(first())), CommitOutcome::Committed(Receipt::default()));
    }
}
