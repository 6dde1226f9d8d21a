//! The scans of a pass.

use std::sync::Arc;

use arrow::array::RecordBatch;
use futures::TryStreamExt;
use stevedore_query::scans::positions::{Position, Positions, ScanScope};
use stevedore_query::scans::table_scan::DataFileInfo;
use stevedore_types::Result;

use super::Keyed;
use super::memory::reserve;
use super::pass::Pass;
use super::scans::{Batches, Table};

/// Keeps the numbers of keys within 32 bits.
const MAX_KEYS: usize = 1 << 30;

impl Keyed<'_> {
    fn is_full(&self, pass: &Pass) -> bool {
        let is_busy = self.free_shared_memory() == 0;
        is_busy && pass.bytes() > self.own_memory() || pass.keys.len() > MAX_KEYS
    }

    /// Starts a pass with as many batches as fit. Also returns whether it took the last one.
    pub(super) async fn start_pass(
        &self,
        batches: &mut Batches,
        add: fn(&mut Pass, &RecordBatch) -> Result<()>,
    ) -> Result<(Pass, bool)> {
        let mut pass = Pass::new(Arc::clone(&self.rules))?;
        while let Some(batch) = batches.try_next().await? {
            (pass, ()) = self.on_cpu(pass, move |pass| add(pass, &batch)).await?;
            reserve(&self.pass_memory, pass.bytes())?;
            if self.is_full(&pass) {
                return Ok((pass, false));
            }
        }
        Ok((pass, true))
    }

    /// Compares all other changes of the pass's keys, and returns the winners.
    pub(super) async fn finish_pass(&self, mut pass: Pass) -> Result<(Pass, Positions)> {
        let (changes, max_bytes) = (&self.changes, self.own_memory());
        tracing::debug!(keys = pass.keys.len(), bytes = pass.bytes(), "comparing changes by key");
        let bounds = pass.winner_conditions(&changes.schema);
        let with_keys = self.files_with_origins(&pass).await?;
        let has_others = |index, file: &DataFileInfo| {
            let (first, last) = (Position::new(index, 0), Position::new(index, file.rows.saturating_sub(1)));
            !pass.own_rows.covers(first, last)
                && with_keys.as_ref().is_none_or(|files| files.contains(&index))
        };
        let scope = changes.files_where(has_others, bounds);
        let (pass, rivals) = self.search(pass, changes, scope, |_, _| true).await?;
        let (rivals, _) =
            self.read_cached(changes, self.rules.select_ranked(), ScanScope::Rows(rivals)).await?;
        let mut pass = self.fold(rivals, pass, Pass::add_rivals).await?;
        if !self.placeholders.is_empty() {
            // An outdated change can supply, or take away, the value for a winner's placeholder.
            let partial = self.partial_changes(pass.unaffected_winners()).await?;
            pass.reopen(&partial);
        }
        while let Some(tied) = pass.take_tied() {
            let (tied, _) = self.read(changes, self.rules.select_tied(), ScanScope::Rows(tied)).await?;
            pass = self.fold(tied, pass, move |pass, batch| pass.settle(batch, max_bytes)).await?;
            reserve(&self.pass_memory, pass.bytes())?;
        }
        self.on_cpu(pass, |pass| Ok(pass.winners())).await
    }

    /// Finds the rows that have a wanted key of the pass, other than its own. Reads only the key columns.
    pub(super) async fn search(
        &self,
        pass: Pass,
        table: &Table,
        scope: ScanScope,
        is_wanted: fn(&Pass, usize) -> bool,
    ) -> Result<(Pass, Positions)> {
        if !(0..pass.keys.len()).any(|key| is_wanted(&pass, key)) {
            return Ok((pass, Positions::default()));
        }
        let add = move |(pass, found): &mut (Pass, Positions), batch: &RecordBatch| {
            let rows = pass.rules.keyed(batch)?;
            let range = || rows.positions().min().zip(rows.positions().max());
            if pass.own_rows.is_empty()
                || range().is_some_and(|(first, last)| !pass.own_rows.covers(first, last))
            {
                let matches =
                    pass.keys.find(&rows.keys)?.into_iter().filter(|(_, key)| is_wanted(pass, *key));
                found.extend(matches.map(|(row, _)| rows.position(row)));
            }
            Ok(())
        };
        let (keys, _) = self.read_cached(table, self.rules.select_keyed([]), scope).await?;
        let (pass, found) = self.fold(keys, (pass, Positions::default()), add).await?;
        reserve(&self.pass_memory, pass.bytes() + found.bytes())?;
        let found = found.without(&pass.own_rows);
        Ok((pass, found))
    }
}
