//! The scans of a pass.

use std::sync::Arc;

use arrow::array::RecordBatch;
use datafusion::logical_expr::Expr;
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

/// Where to search for which keys of a pass.
pub(super) struct Search<'a> {
    pub(super) table: &'a Table,
    /// With their ascending indexes.
    pub(super) files: Vec<(u32, &'a DataFileInfo)>,
    /// Conditions by which statistics may exclude some of the files.
    pub(super) bounds: Vec<Expr>,
    pub(super) is_wanted: fn(&Pass, usize) -> bool,
}

/// The rows that a search has found.
#[derive(Default)]
pub(super) struct Found {
    pub(super) rows: Positions,
    /// Each row with the number of its key, if the caller asks for them. Only for tables with one row for each key.
    pub(super) keys: Option<Vec<(Position, usize)>>,
}

impl Found {
    fn add(&mut self, matches: impl Iterator<Item = (Position, usize)>) {
        let keys = &mut self.keys;
        let matches = matches.inspect(|found| keys.iter_mut().for_each(|keys| keys.push(*found)));
        self.rows.extend(matches.map(|(position, _)| position));
    }

    fn bytes(&self) -> usize {
        self.rows.bytes() + self.keys.as_deref().map_or(0, size_of_val)
    }
}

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
        let files =
            Vec::from_iter((0..).zip(&changes.files).filter(|(index, file)| has_others(*index, file)));
        let search = Search { table: changes, files, bounds, is_wanted: |_, _| true };
        let (pass, rivals) = self.search(pass, search, Found::default()).await?;
        let (rivals, _) =
            self.read_cached(changes, self.rules.select_ranked(), ScanScope::Rows(rivals.rows)).await?;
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

    /// Adds the rows that have a wanted key of the pass, other than its own. Reads at most the key columns.
    pub(super) async fn search(
        &self,
        pass: Pass,
        search: Search<'_>,
        mut found: Found,
    ) -> Result<(Pass, Found)> {
        let Search { table, files, bounds, is_wanted } = search;
        if !(0..pass.keys.len()).any(|key| is_wanted(&pass, key)) {
            return Ok((pass, found));
        }
        let (mut large, small): (Vec<_>, Vec<_>) =
            files.into_iter().partition(|(_, file)| self.suits_digests(file, pass.keys.len()));
        let mut scanned = Vec::from_iter(small.into_iter().map(|(index, _)| index));
        if !large.is_empty() {
            let session = self.runner.engine.session(&self.query.settings)?;
            let files = Vec::from_iter(large.iter().map(|(_, file)| file.file.clone()));
            let mut may_match = table.table.files_may_match(&session, &bounds, &files).into_iter();
            large.retain(|_| may_match.next() != Some(false));
        }
        let has_large_files = !large.is_empty();
        let digests =
            move |pass: &mut Pass| Ok(has_large_files.then(|| Self::wanted_digests(pass, is_wanted)));
        let (pass, wanted) = self.on_cpu(pass, digests).await?;
        if let Some(wanted) = wanted {
            for (index, _) in large {
                match self.search_digests(table, index, &wanted).await? {
                    Some(matches) => found.add(matches.into_iter()),
                    None => scanned.push(index),
                }
            }
            scanned.sort_unstable();
        }
        let add = move |(pass, found): &mut (Pass, Found), batch: &RecordBatch| {
            let rows = pass.rules.keyed(batch)?;
            let range = || rows.positions().min().zip(rows.positions().max());
            if pass.own_rows.is_empty()
                || range().is_some_and(|(first, last)| !pass.own_rows.covers(first, last))
            {
                let matches =
                    pass.keys.find(&rows.keys)?.into_iter().filter(|(_, key)| is_wanted(pass, *key));
                found.add(matches.map(|(row, key)| (rows.position(row), key)));
            }
            Ok(())
        };
        let (keys, _) =
            self.read_cached(table, self.rules.select_keyed([]), ScanScope::Files(scanned, bounds)).await?;
        let (pass, found) = self.fold(keys, (pass, found), add).await?;
        reserve(&self.pass_memory, pass.bytes() + found.bytes())?;
        let rows = found.rows.without(&pass.own_rows);
        Ok((pass, Found { rows, ..found }))
    }
}
