//! UNCHANGED VALUE: finds the *partial* changes, which have the placeholder, and the *donors* that have their values.
//!
//! The donor for a column is the key's greatest change that has a value in it, unless a greater one is a delete. So it is the
//! winner of an ordinary pass in which those changes outrank all others.

use std::sync::Arc;

use arrow::array::{AsArray, RecordBatch};
use datafusion::execution::memory_pool::MemoryReservation;
use stevedore_query::scans::positions::{Position, Positions, ScanScope};
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Result, quote};

use super::Keyed;
use super::all_winners::Tombstones;
use super::columns::{Rules, quoted};
use super::memory::reserve;
use super::pass::Pass;
use crate::slice::missing;

/// A column that can have the placeholder.
pub(super) struct PlaceholderColumn {
    column: Column,
    /// Never NULL.
    condition: String,
}

impl PlaceholderColumn {
    pub(super) fn all(changes: &TableSchema, rules: &Rules, placeholder: &str) -> Vec<Self> {
        if placeholder.is_empty() {
            return Vec::new();
        }
        let is_value = |column: &&Column| !rules.keys.contains(column) && !rules.sequence.contains(column);
        changes.columns.iter().filter(is_value).filter_map(|column| Self::new(column, placeholder)).collect()
    }

    fn new(column: &Column, placeholder: &str) -> Option<Self> {
        let name = quoted(column);
        let text = quote::worker_literal(placeholder);
        let comparison = match &column.ty {
            SqlType::String => format!("{name} = {text}"),
            SqlType::Binary => {
                let digits: Vec<String> = placeholder.bytes().map(|byte| format!("{byte:02x}")).collect();
                format!("{name} = X'{}'", digits.concat())
            }
            SqlType::Variant => format!("as_string({name}) = {text}"),
            SqlType::Array(element) if **element == SqlType::String => format!("{name} = make_array({text})"),
            _ => return None,
        };
        Some(Self { column: column.clone(), condition: format!("({comparison}) IS TRUE") })
    }
}

/// Where some winners get their values for one column.
pub(super) struct Donors {
    pub(super) column: Column,
    /// Each winner and its donor, sorted.
    pairs: Vec<(Position, Position)>,
    /// Whether a winner has no donor, and so keeps the placeholder.
    pub(super) is_incomplete: bool,
    _memory: MemoryReservation,
}

impl Donors {
    pub(super) fn of_winner(&self, winner: Position) -> Option<Position> {
        let index = self.pairs.binary_search_by_key(&winner, |(winner, _)| *winner).ok()?;
        Some(self.pairs[index].1)
    }
}

fn add_partial((rules, found): &mut (Arc<Rules>, Vec<Positions>), batch: &RecordBatch) -> Result<()> {
    let rows = rules.keyed(batch)?;
    for (found, flags) in found.iter_mut().zip(rows.rest) {
        let flags = flags.as_boolean_opt().ok_or_else(|| missing("the placeholders of its rows"))?;
        found.extend(flags.values().set_indices().map(|row| rows.position(row)));
    }
    Ok(())
}

impl Keyed<'_> {
    /// Those of `changes` that have the placeholder in any column.
    pub(super) async fn partial_changes(&self, changes: Positions) -> Result<Positions> {
        let mut all = Positions::default();
        for (_, partial) in self.partial_by_column(ScanScope::Rows(changes)).await? {
            all.add(&partial);
        }
        Ok(all)
    }

    /// Omits the columns that have no placeholder in the scope.
    async fn partial_by_column(&self, scope: ScanScope) -> Result<Vec<(&PlaceholderColumn, Positions)>> {
        if self.placeholders.is_empty() {
            return Ok(Vec::new());
        }
        let list = self.rules.select_keyed(self.placeholders.iter().map(|column| column.condition.clone()));
        let (batches, _) = self.read(&self.changes, list, scope).await?;
        let found = vec![Positions::default(); self.placeholders.len()];
        let (_, found) = self.fold(batches, (Arc::clone(&self.rules), found), add_partial).await?;
        Ok(self.placeholders.iter().zip(found).filter(|(_, partial)| !partial.is_empty()).collect())
    }

    /// The same work, in which the donors for a column win.
    fn donor_search(&self, column: &PlaceholderColumn) -> Self {
        Self {
            rules: Arc::new(self.rules.preferring_values(&column.condition)),
            placeholders: Vec::new(),
            changes: Arc::clone(&self.changes),
            target: Arc::clone(&self.target),
            key_cache: self.key_cache.clone(),
            pass_memory: self.runner.engine.reservation("keys of changes with placeholders"),
            result_memory: self.runner.engine.reservation("positions of unchanged values"),
            ..*self
        }
    }

    pub(super) async fn donors_of(&self, winners: &Positions) -> Result<Vec<Donors>> {
        let mut donors = Vec::new();
        for (column, partial) in self.partial_by_column(ScanScope::Rows(winners.clone())).await? {
            donors.push(Box::pin(self.donor_search(column).pair_with_donors(&column.column, partial)).await?);
        }
        Ok(donors)
    }

    async fn pair_with_donors(self, column: &Column, partial: Positions) -> Result<Donors> {
        let count = partial.count() as usize;
        reserve(&self.result_memory, count * size_of::<(Position, Position)>())?;
        let mut pairs = Vec::with_capacity(count);
        let (mut batches, _) =
            self.read(&self.changes, self.rules.select_ranked(), ScanScope::Rows(partial)).await?;
        loop {
            let (pass, is_last) = self.start_pass(&mut batches, Pass::add_own).await?;
            // So far, each key has only its partial winner.
            let winners: Vec<_> = (0..pass.keys.len()).map(|key| pass.sole_winner(key)).collect();
            let (pass, _) = self.finish_pass(pass).await?;
            let found =
                winners.into_iter().enumerate().filter_map(|(key, winner)| winner.zip(pass.sole_winner(key)));
            pairs.extend(found.filter(|(winner, donor)| winner != donor));
            self.pass_memory.free();
            if is_last {
                break;
            }
        }
        pairs.sort_unstable();
        Ok(Donors {
            column: column.clone(),
            is_incomplete: pairs.len() < count,
            pairs,
            _memory: self.result_memory,
        })
    }

    /// The donors in the slice's share of the change table, and the deletes that keep older changes from becoming donors.
    pub(super) async fn own_donors(&self) -> Result<Positions> {
        let mut donors = Positions::default();
        let scope = self.changes.files_where(|_, _| true, Vec::new());
        for (column, _) in self.partial_by_column(scope).await? {
            let search = self.donor_search(column);
            donors.add(&Box::pin(search.own_rows(Tombstones::Keep)).await?.winners);
        }
        Ok(donors)
    }
}
