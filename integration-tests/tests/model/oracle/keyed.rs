//! A keyed table depends only on the rows that its change table has now, and not on how they got there.

use std::collections::{BTreeMap, BTreeSet};

use stevedore_integration_tests::site::Row;
use stevedore_types::schema::special_names::ORIGIN;

use super::table::id_of;
use super::{Check, Oracle, Rule};
use crate::model::content::delivery_of;
use crate::model::operations::{Keying, LOCAL};

/// Compares numbers by value, and strings by their bytes.
fn values<'a>(row: &'a Row, columns: &[impl AsRef<str>]) -> Vec<(Option<u32>, &'a str)> {
    columns.iter().map(|column| row[column.as_ref()].as_str()).map(|text| (text.parse().ok(), text)).collect()
}

fn is_delete(keying: &Keying, row: &Row) -> bool {
    keying.deletes && id_of(row).is_multiple_of(3)
}

fn is_partial(keying: &Keying, row: &Row) -> bool {
    keying.placeholder.as_ref() == Some(&row["v"])
}

/// Includes those that delete their key.
fn latest<'a>(keying: &Keying, history: &[&'a Row]) -> Vec<&'a Row> {
    if !keying.with_ties {
        return vec![history[0]];
    }
    let greatest = values(history[0], &keying.sequence);
    history.iter().copied().filter(|row| values(row, &keying.sequence) == greatest).collect()
}

fn last_complete<'a>(keying: &Keying, history: &[&'a Row]) -> Option<&'a Row> {
    history.iter().copied().find(|row| is_delete(keying, row) || !is_partial(keying, row))
}

/// Any of several loads of one record may win.
fn described<'a>(rows: impl Iterator<Item = &'a Row>) -> Vec<String> {
    let mut rows: Vec<_> = rows.map(|row| format!("{} {} {}", row["id"], row["v"], row["day"])).collect();
    rows.sort();
    rows
}

impl Oracle {
    /// The file name and record number, unless a query has copied the row.
    fn source_of(&self, row: &Row) -> Option<(&str, u32)> {
        let (id, file) = (id_of(row), &self.deliveries[delivery_of(id_of(row))]);
        (row["job"] != "NULL").then(|| (file.name.trim_start_matches(LOCAL), file.content.record_of(id)))
    }

    /// The changes of each key, greatest first.
    fn histories<'a>(&self, keying: &Keying, rows: Vec<&'a Row>) -> Vec<Vec<&'a Row>> {
        let mut by_key: BTreeMap<_, Vec<&Row>> = BTreeMap::new();
        for row in rows {
            by_key.entry(values(row, &keying.key)).or_default().push(row);
        }
        for changes in by_key.values_mut() {
            changes.sort_by_key(|&row| {
                (
                    values(row, &keying.sequence),
                    self.source_of(row),
                    is_delete(keying, row),
                    values(row, &["id", "v", "day"]),
                )
            });
            changes.reverse();
        }
        by_key.into_values().collect()
    }

    /// The rows that have the greatest value of RESYNC BY, and all others.
    fn split_at_floor(&self, keying: &Keying) -> (Vec<&Row>, Vec<&Row>) {
        let column = &keying.sequence[..usize::from(keying.resyncs)];
        let floor = self.rows.values().map(|row| values(row, column)).max().unwrap_or_default();
        self.rows.values().partition(|row| keying.resyncs && values(row, column) == floor)
    }

    /// What CHANGE_RETENTION must keep.
    pub fn retained_changes(&self, keying: &Keying) -> Vec<&Row> {
        let (mut retained, others) = self.split_at_floor(keying);
        for history in self.histories(keying, others) {
            retained.extend(latest(keying, &history));
            retained.extend(last_complete(keying, &history).filter(|row| *row != history[0]));
        }
        retained
    }

    fn winners(&self, keying: &Keying) -> Vec<Row> {
        if keying.key.is_empty() && !keying.with_ties {
            return self.rows.values().cloned().collect();
        }
        let (at_floor, others) = self.split_at_floor(keying);
        let mut winners = Vec::new();
        for history in self.histories(keying, if keying.resyncs { at_floor } else { others }) {
            let donor = last_complete(keying, &history).filter(|row| !is_delete(keying, row));
            for change in latest(keying, &history).into_iter().filter(|row| !is_delete(keying, row)) {
                let mut winner = change.clone();
                if let Some(donor) = donor.filter(|_| is_partial(keying, change)) {
                    winner.insert("v".to_owned(), donor["v"].clone());
                }
                winners.push(winner);
            }
        }
        winners
    }

    pub fn is_sealed(&self) -> bool {
        self.is_sealed
    }

    /// Exactly the latest changes must remain, so that a late file has the same effect as before.
    pub fn see_pruned(&mut self, keying: &Keying, rows: &[Row]) -> Check {
        let (found, expected) =
            (described(rows.iter()), described(self.retained_changes(keying).into_iter()));
        if found != expected {
            return Rule::RowsLost.broken(format!("CHANGE_RETENTION left {found:?} instead of {expected:?}"));
        }
        self.rows.retain(|_, row| rows.contains(&*row));
        self.is_sealed = true;
        Ok(())
    }

    pub fn check_keyed(&self, keying: &Keying, rows: &[Row]) -> Check {
        let (table, mut tokens) = (&keying.table, BTreeSet::new());
        let (found, expected) = (described(rows.iter()), described(self.winners(keying).iter()));
        if found != expected {
            return Rule::WrongKeyedTable.broken(format!("{table} has {found:?} instead of {expected:?}"));
        }
        for mut row in rows.iter().cloned() {
            // VERIFY checks a follower's own column.
            row.remove(ORIGIN);
            // This covers the source, and the columns that were added or converted.
            let change = self.rows.get(&row["token"]).filter(|_| tokens.insert(row["token"].clone()));
            let mut change = change.cloned();
            if let Some(change) = change.as_mut().filter(|change| is_partial(keying, change)) {
                change.insert("v".to_owned(), row["v"].clone());
            }
            if change.as_ref() != Some(&row) {
                return Rule::WrongKeyedTable
                    .broken(format!("{table} has {row:?} for the change {change:?}"));
            }
        }
        Ok(())
    }
}
