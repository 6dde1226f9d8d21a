//! A keyed table depends only on the rows that its change table has now, and not on how they got there.

use std::collections::{BTreeMap, BTreeSet};

use stevedore_integration_tests::site::Row;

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

    /// Includes those that delete their key.
    pub fn latest_changes(&self, keying: &Keying) -> Vec<&Row> {
        let mut by_key: BTreeMap<_, Vec<&Row>> = BTreeMap::new();
        for row in self.rows.values() {
            by_key.entry(values(row, &keying.key)).or_default().push(row);
        }
        let mut winners = Vec::new();
        for mut changes in by_key.into_values() {
            let sequence = |row| values(row, &keying.sequence);
            changes.sort_by_key(|&row| {
                (sequence(row), self.source_of(row), is_delete(keying, row), values(row, &["id", "v", "day"]))
            });
            let last = changes.pop().unwrap();
            winners.push(last);
            winners.extend(
                changes.into_iter().filter(|&row| keying.with_ties && sequence(row) == sequence(last)),
            );
        }
        winners
    }

    fn winners(&self, keying: &Keying) -> Vec<&Row> {
        self.latest_changes(keying).into_iter().filter(|row| !is_delete(keying, row)).collect()
    }

    pub fn is_sealed(&self) -> bool {
        self.is_sealed
    }

    /// Exactly the latest changes must remain, so that a late file has the same effect as before.
    pub fn see_pruned(&mut self, keying: &Keying, rows: &[Row]) -> Check {
        let (found, expected) = (described(rows.iter()), described(self.latest_changes(keying).into_iter()));
        if found != expected {
            return Rule::RowsLost.broken(format!("CHANGE_RETENTION left {found:?} instead of {expected:?}"));
        }
        self.rows.retain(|_, row| rows.contains(&*row));
        self.is_sealed = true;
        Ok(())
    }

    pub fn check_keyed(&self, keying: &Keying, rows: &[Row]) -> Check {
        let (table, mut tokens) = (&keying.table, BTreeSet::new());
        let (found, expected) = (described(rows.iter()), described(self.winners(keying).into_iter()));
        if found != expected {
            return Rule::WrongKeyedTable.broken(format!("{table} has {found:?} instead of {expected:?}"));
        }
        for row in rows {
            // This covers the source, and the columns that were added or converted.
            let change = self.rows.get(&row["token"]).filter(|_| tokens.insert(&row["token"]));
            if change != Some(row) {
                return Rule::WrongKeyedTable
                    .broken(format!("{table} has {row:?} for the change {change:?}"));
            }
        }
        Ok(())
    }
}
