//! Finds the winners of some keys, as many as fit in memory. Takes batches, and does no I/O.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::RecordBatch;
use datafusion::logical_expr::Expr;
use stevedore_query::scans::positions::{Position, Positions};
use stevedore_types::Result;
use stevedore_types::schema::TableSchema;

use super::arrivals::{Arrivals, Outcome, OutcomesByFile};
use super::bounds::Bounds;
use super::columns::{RankedRows, Rules};
use super::encoding::{Arena, Span, encode};
use super::key_index::KeyIndex;
use super::ranks::{BestRanks, FileNames, Holders, Rank};

pub(super) struct Pass {
    pub(super) rules: Arc<Rules>,
    pub(super) keys: KeyIndex,
    key_bounds: Vec<Bounds>,
    /// Of the first sequence column. `None` if a change below it can win.
    sequence_bounds: Option<Bounds>,
    names: FileNames,
    /// Among the rows of the change table.
    best: BestRanks,
    /// Among the rows of the stream, inserted or lost. Empty if the keys are not from a stream.
    streamed: BestRanks,
    arrivals: Arrivals,
    /// By key, whether it is affected although its winner is the same. Empty if none is.
    reopened: Vec<bool>,
    /// The rows that the keys are from, unless they are from a stream.
    pub(super) own_rows: Positions,
    /// Rows that shared the greatest rank of their key when they were read, and are not settled yet.
    tied: Positions,
    /// The greatest values among the tied rows of some keys.
    tie_breakers: (HashMap<usize, Span>, Arena),
    /// The tied rows that win under WITH TIES.
    joint_winners: Positions,
    /// Whether only their values have decided between changes that have neither a sequence nor a file.
    pub(super) has_unordered_rows: bool,
}

impl Pass {
    pub(super) fn new(rules: Arc<Rules>) -> Result<Self> {
        Ok(Self {
            key_bounds: rules.keys.iter().map(Bounds::new).collect::<Result<_>>()?,
            sequence_bounds: rules.leading_sequence().map(Bounds::new).transpose()?,
            rules,
            keys: KeyIndex::default(),
            names: FileNames::default(),
            best: BestRanks::default(),
            streamed: BestRanks::default(),
            arrivals: Arrivals::default(),
            reopened: Vec::new(),
            own_rows: Positions::default(),
            tied: Positions::default(),
            tie_breakers: Default::default(),
            joint_winners: Positions::default(),
            has_unordered_rows: false,
        })
    }

    /// A key from a stream counts twice, for the lineage of the row that it replaces.
    pub(super) fn bytes(&self) -> usize {
        self.keys.bytes()
            + self.names.bytes()
            + self.best.bytes()
            + 2 * self.streamed.bytes()
            + self.arrivals.bytes()
            + self.reopened.len()
            + self.tie_breaker_bytes()
    }

    fn tie_breaker_bytes(&self) -> usize {
        self.tie_breakers.0.capacity() * size_of::<(usize, Span)>() + self.tie_breakers.1.bytes()
    }

    /// Adds rows of the change table, with their keys.
    pub(super) fn add_own(&mut self, batch: &RecordBatch) -> Result<()> {
        let rows = self.rules.ranked(batch)?;
        self.own_rows.extend(rows.keyed.positions());
        let keys = self.add_keys(&rows)?;
        self.compare(&rows, keys)
    }

    /// Adds the keys of a stream's rows.
    pub(super) fn add_streamed(&mut self, batch: &RecordBatch) -> Result<()> {
        let rows = self.rules.ranked(batch)?;
        if rows.are_deletes.true_count() > 0 {
            self.allow_any_sequence();
        }
        let keys = self.add_keys(&rows)?;
        self.streamed.resize(self.keys.len());
        let files = self.arrivals.start_batch(rows.streamed_files(), self.keys.len());
        self.each_rank(&rows, keys, |pass, row, key, rank| {
            let order = rank.compare(pass.streamed.rank(key), &pass.names);
            pass.arrivals.add_row(key, files[row], order, rows.are_deletes.value(row));
            if order.is_gt() {
                pass.streamed.replace(key, rank, Position::default(), false);
            }
        })
    }

    /// Adds further rows of the change table that have known keys.
    pub(super) fn add_rivals(&mut self, batch: &RecordBatch) -> Result<()> {
        let rows = self.rules.ranked(batch)?;
        self.compare(&rows, self.keys.find(&rows.keyed.keys)?)
    }

    /// Needed if a row that a key is from may no longer exist, so that an older change can win.
    pub(super) fn allow_any_sequence(&mut self) {
        self.sequence_bounds = None;
    }

    fn add_keys(&mut self, rows: &RankedRows<'_>) -> Result<Vec<(usize, usize)>> {
        let of_keys = self.key_bounds.iter_mut().zip(&rows.keyed.keys);
        for (bounds, values) in of_keys.chain(self.sequence_bounds.iter_mut().zip(rows.sequence)) {
            bounds.extend(values)?;
        }
        let keys = self.keys.insert(&rows.keyed.keys)?;
        self.best.resize(self.keys.len());
        Ok(keys)
    }

    fn each_rank(
        &mut self,
        rows: &RankedRows<'_>,
        keys: Vec<(usize, usize)>,
        mut take: impl FnMut(&mut Self, usize, usize, Rank<'_>),
    ) -> Result<()> {
        let (sequences, names) = (encode(rows.sequence)?, self.names.numbers(rows.names));
        for (row, key) in keys {
            let rank =
                Rank { sequence: sequences.row(row).data(), name: names[row], record: rows.record(row) };
            take(self, row, key, rank);
        }
        Ok(())
    }

    fn compare(&mut self, rows: &RankedRows<'_>, keys: Vec<(usize, usize)>) -> Result<()> {
        let (mut earlier, mut later) = (Vec::new(), Vec::new());
        // Only then do the key and the sequence identify a change.
        let counts_copies = !self.rules.with_ties && !self.rules.sequence.is_empty() && self.is_from_stream();
        self.each_rank(rows, keys, |pass, row, key, rank| {
            if counts_copies && rank.sequence == pass.streamed.rank(key).sequence {
                pass.arrivals.add_copy(key);
            }
            match rank.compare(pass.best.rank(key), &pass.names) {
                Ordering::Less => {}
                Ordering::Greater => {
                    pass.best.replace(key, rank, rows.keyed.position(row), rows.are_deletes.value(row))
                }
                Ordering::Equal => {
                    let best = &mut pass.best.of_keys[key];
                    if std::mem::replace(&mut best.holders, Holders::Several) == Holders::One {
                        earlier.push(best.position);
                    }
                    later.push(rows.keyed.position(row));
                }
            }
        })?;
        self.tied.extend(earlier.into_iter().chain(later));
        Ok(())
    }

    /// Conditions that every row with one of the keys meets.
    pub(super) fn key_conditions(&mut self, table: &TableSchema) -> Vec<Expr> {
        self.key_bounds.iter_mut().filter_map(|bounds| bounds.conditions(table)).flatten().collect()
    }

    /// Conditions that every winner meets.
    pub(super) fn winner_conditions(&mut self, changes: &TableSchema) -> Vec<Expr> {
        let sequence = self.sequence_bounds.as_mut().and_then(|bounds| bounds.conditions(changes));
        self.key_conditions(changes).into_iter().chain(sequence.map(|[lower, _]| lower)).collect()
    }

    fn is_from_stream(&self) -> bool {
        !self.streamed.of_keys.is_empty()
    }

    /// Whether a key's winners may have changed. A change that beats all rows of the stream has won before, too.
    pub(super) fn is_affected(&self, key: usize) -> bool {
        !self.is_from_stream()
            || self.best.rank(key).compare(self.streamed.rank(key), &self.names).is_le()
            || self.reopened.get(key) == Some(&true)
    }

    pub(super) fn unaffected_winners(&self) -> Positions {
        let unaffected = (0..self.keys.len()).filter(|key| !self.is_affected(*key));
        unaffected.filter_map(|key| self.sole_winner(key)).collect()
    }

    /// Makes the keys of these winners affected, and those whose winner is unknown until ties are settled.
    pub(super) fn reopen(&mut self, winners: &Positions) {
        let keys = self.best.of_keys.iter();
        self.reopened = keys
            .map(|best| best.holders == Holders::Several || winners.covers(best.position, best.position))
            .collect();
    }

    /// Adds what has become of the stream's rows. `has_row` says whether the keyed table has a row for an affected key.
    pub(super) fn count_outcomes(&self, totals: &mut OutcomesByFile, has_row: impl Fn(usize) -> bool) {
        self.arrivals.count_into(totals, |key| {
            let best = &self.best.of_keys[key];
            if !self.is_affected(key) {
                Outcome::LosesTo(best.position)
            } else if best.is_delete || has_row(key) {
                Outcome::Supersedes
            } else {
                Outcome::AddsKey
            }
        });
    }

    /// The rows to pass to [`Self::settle`] next.
    pub(super) fn take_tied(&mut self) -> Option<Positions> {
        self.tie_breakers = Default::default();
        Some(std::mem::take(&mut self.tied)).filter(|tied| !tied.is_empty())
    }

    /// Decides between rows of equal rank. Once their values take `max_bytes`, the rows of further keys remain tied.
    pub(super) fn settle(&mut self, batch: &RecordBatch, max_bytes: usize) -> Result<()> {
        let (rows, mut greatest) = (self.rules.ranked(batch)?, Vec::new());
        self.each_rank(&rows, self.keys.find(&rows.keyed.keys)?, |pass, row, key, rank| {
            if rank.compare(pass.best.rank(key), &pass.names).is_eq() && pass.is_affected(key) {
                greatest.push((row, key));
            }
        })?;
        if !self.rules.with_ties {
            return self.break_ties(&rows, greatest, max_bytes);
        }
        greatest.retain(|(row, _)| !rows.are_deletes.value(*row));
        self.joint_winners.extend(greatest.into_iter().map(|(row, _)| rows.keyed.position(row)));
        Ok(())
    }

    /// The position decides between identical rows, so that every slice and pass chooses the same one.
    fn break_ties(
        &mut self,
        rows: &RankedRows<'_>,
        keys: Vec<(usize, usize)>,
        max_bytes: usize,
    ) -> Result<()> {
        let (values, mut deferred) = (encode(rows.values)?, Vec::new());
        for (row, key) in keys {
            let (values, position) = (values.row(row).data(), rows.keyed.position(row));
            if self.tie_breaker_bytes() > max_bytes && !self.tie_breakers.0.contains_key(&key) {
                deferred.push(position);
                continue;
            }
            let ((spans, arena), best) = (&mut self.tie_breakers, &mut self.best.of_keys[key]);
            let span = spans.entry(key).or_default();
            let greatest = arena.get(*span);
            if self.rules.sequence.is_empty() && !rows.has_file(row) {
                self.has_unordered_rows |= !greatest.is_empty() && greatest != values;
            }
            if (values, position) > (greatest, best.position) {
                arena.set(span, values);
                (best.position, best.is_delete, best.holders) =
                    (position, rows.are_deletes.value(row), Holders::One);
            }
        }
        self.tied.extend(deferred);
        Ok(())
    }

    pub(super) fn sole_winner(&self, key: usize) -> Option<Position> {
        let best = &self.best.of_keys[key];
        (best.holders == Holders::One && !best.is_delete).then_some(best.position)
    }

    /// The winners of the affected keys, once all ties are settled.
    pub(super) fn winners(&self) -> Positions {
        let affected = (0..self.keys.len()).filter(|key| self.is_affected(*key));
        let mut winners: Positions = affected.filter_map(|key| self.sole_winner(key)).collect();
        winners.add(&self.joint_winners);
        winners
    }
}
