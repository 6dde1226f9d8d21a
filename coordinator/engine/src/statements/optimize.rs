//! OPTIMIZE TABLE.
//!
//! Runs the leader's automatic table maintenance (`tables::maintenance`) immediately and in full. Any coordinator can run it: a
//! job compacts the files, and a metadata commit expires old snapshots. Unlike the leader, it first rewrites the files that do not
//! have the table's partitioning or cluster key.

use stevedore_bind::columns::statements::OPTIMIZE_TABLE;
use stevedore_bind::execution::Execution;
use stevedore_bind::names::{existing_table, qualified};
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::maintenance::compaction::{Candidates, CompactionMode, Rewrite};
use stevedore_jobs::maintenance::{compaction, history};
use stevedore_parser::ast::{ObjectRef, OptimizeWhat};
use stevedore_state::catalog::Table;
use stevedore_tables::committer::gc;
use stevedore_tables::context::Context;
use stevedore_types::{ErrorKind, Result};

use crate::core::Engine;

/// The `action` value in the result of COMPACT.
const COMPACT_ACTION: &str = "write files together";
/// That of the additional row for files that were repartitioned or sorted.
const LAYOUT_ACTION: &str = "repartition or sort files";
/// How many times a compaction yields to statements that change rows.
pub(super) const MAX_TRIES: u32 = 5;

/// A row of the result: the action, a count, and bytes.
type Done = (String, u64, Option<u64>);

pub(super) fn done(action: &str, count: u64, bytes: Option<u64>) -> Done {
    (action.to_owned(), count, bytes)
}

pub(super) fn result_of(done: Vec<Done>) -> Result<Execution> {
    let row =
        |(action, count, bytes): Done| -> Vec<Value> { vec![action.into(), count.into(), bytes.into()] };
    Execution::rows(OPTIMIZE_TABLE, &done.into_iter().map(row).collect::<Vec<_>>())
}

impl Engine {
    pub(crate) async fn optimize(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        what: OptimizeWhat,
        dry_run: bool,
    ) -> Result<Execution> {
        let (database, name) = qualified(handle, table);
        let name = format!("{database}.{name}");
        let context = self.context();
        let mut rows = Vec::new();
        let mut layout_row = None;
        if what != OptimizeWhat::Purge {
            let current = existing_table(&*self.replica.read().await?, handle, table)?;
            let misplaced = Rewrite::of_misplaced(&context, &current).await?;
            let (files, bytes) = misplaced.size();
            if files > 0 {
                layout_row = Some(done(LAYOUT_ACTION, files, Some(bytes)));
            }
            if dry_run {
                let mut candidates = Candidates::of(&context, &current).await?;
                candidates.exclude(&misplaced);
                let (files, bytes) = candidates.backlog(CompactionMode::Full).size();
                rows.push(done(COMPACT_ACTION, files, Some(bytes)));
            } else {
                if files > 0 {
                    self.run_rewrite(handle, table, &misplaced).await?;
                }
                rows.push(self.compact(handle, &context, table, &name).await?);
            }
        }
        if what != OptimizeWhat::Compact {
            let table = existing_table(&*self.replica.read().await?, handle, table)?;
            if what == OptimizeWhat::Purge {
                gc::require_enabled(&*context.committer.head(&table.metadata_location).await?, &name)?;
            }
            rows.extend(purge(&context, &table, dry_run).await?);
        }
        // It comes last, so that the other rows keep their positions.
        rows.extend(layout_row);
        self.proposer.save(handle, &rows).await?;
        result_of(rows)
    }

    /// The result of an OPTIMIZE TABLE that has already run.
    pub(crate) async fn repeated_optimize(&self, handle: &StatementHandle) -> Result<Option<Execution>> {
        self.proposer.saved(handle).await?.map(result_of).transpose()
    }

    async fn compact(
        &self,
        handle: &StatementHandle,
        context: &Context,
        table: &ObjectRef,
        name: &str,
    ) -> Result<Done> {
        let (mut files, mut bytes) = (0, 0);
        let mut tries = 0;
        let mut left = None;
        loop {
            let table = existing_table(&*self.replica.read().await?, handle, table)?;
            let candidates = Candidates::of(context, &table).await?;
            // Bound the work, which would never end if others keep writing.
            let left = left.get_or_insert(2 * candidates.count());
            let compaction = candidates.compaction(CompactionMode::Full);
            let size = compaction.size();
            if size.0 == 0 || *left == 0 {
                return Ok(done(COMPACT_ACTION, files, Some(bytes)));
            }
            let job = match compaction::start(context, &table, name, &compaction).await? {
                Some(job) => job,
                // The leader's own compaction is running. Wait, then check what it has left.
                None => {
                    tokio::time::sleep(std::time::Duration::from_millis(200)).await;
                    continue;
                }
            };
            match self.job_result(job).await {
                Ok(job) => {
                    (files, bytes) = (files + size.0, bytes + size.1);
                    *left = if compaction.has_paid(&job) { left.saturating_sub(size.0) } else { 0 };
                }
                Err(error) if error.kind() == ErrorKind::Conflict && tries < MAX_TRIES => tries += 1,
                Err(error) => return Err(error),
            }
        }
    }
}

/// Removes old snapshots, and files that no version of the table references.
async fn purge(context: &Context, table: &Table, dry_run: bool) -> Result<[Done; 2]> {
    let moment = history::moment(context).await?;
    let expired = history::expired(context, table, moment).await?;
    let mut deleted = 0;
    if !expired.is_empty() && !dry_run {
        let left = history::expire(context, table, &expired).await?;
        deleted = left.metadata.len() + left.data.len();
        history::delete_later(context, left);
    }
    let orphans = history::orphans(context, table).await?;
    deleted += orphans.len();
    if !dry_run {
        history::delete_orphans(context, table, &orphans).await?;
    }
    Ok([done("expire snapshots", expired.len() as u64, None), done("delete files", deleted as u64, None)])
}
