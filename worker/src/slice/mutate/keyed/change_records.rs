//! Changes as records of [partitions](super::partitions), and the greatest record of a key. Does no I/O.

use std::cmp::Ordering;

use stevedore_query::scans::positions::Position;

use super::encoding::{Arena, Span};
use super::partitions::{RecordBuffer, take_field};
use super::ranks::{FileNames, Rank};

/// Consecutive rows of a file that differ only in their values. Under WITH TIES, that can be a whole batch.
#[derive(Clone, Copy)]
pub(super) struct ChangeRecord<'a> {
    pub(super) rank: Rank<'a>,
    pub(super) first: Position,
    pub(super) rows: u16,
    pub(super) is_delete: bool,
    /// The change is ranked by its values, and has neither a sequence nor a file.
    pub(super) is_unordered: bool,
}

impl<'a> ChangeRecord<'a> {
    #[inline]
    fn write(&self, key: u128, records: &mut RecordBuffer) {
        let mut fixed = [0; 23];
        fixed[..8].copy_from_slice(&self.first.to_bits().to_le_bytes());
        fixed[8..16].copy_from_slice(&self.rank.record.to_le_bytes());
        fixed[16..20].copy_from_slice(&self.rank.name.to_le_bytes());
        fixed[20..22].copy_from_slice(&self.rows.to_le_bytes());
        fixed[22] = u8::from(self.is_delete) | u8::from(self.is_unordered) << 1;
        records.push(key, [fixed.as_slice(), self.rank.sequence]);
    }

    #[inline]
    pub(super) fn read(mut payload: &'a [u8]) -> Self {
        let first = Position::from_bits(u64::from_le_bytes(take_field(&mut payload)));
        let record = i64::from_le_bytes(take_field(&mut payload));
        let name = u32::from_le_bytes(take_field(&mut payload));
        let rows = u16::from_le_bytes(take_field(&mut payload));
        let flags = u8::from_le_bytes(take_field(&mut payload));
        let rank = Rank { sequence: payload, name, record };
        Self { rank, first, rows, is_delete: flags & 1 != 0, is_unordered: flags & 2 != 0 }
    }

    fn is_continued_by(&self, next: &Self) -> bool {
        self.rank == next.rank
            && self.is_delete == next.is_delete
            && self.first.to_bits() + u64::from(self.rows) == next.first.to_bits()
            && self.rows < u16::MAX
    }
}

/// Takes records of one row each, with their keys, and merges those that it can.
pub(super) fn write_changes<'a>(
    mut changes: impl Iterator<Item = (u128, ChangeRecord<'a>)>,
    records: &mut RecordBuffer,
) {
    let Some((mut open_key, mut open)) = changes.next() else { return };
    for (key, change) in changes {
        if key == open_key && open.is_continued_by(&change) {
            open.rows += 1;
        } else {
            open.write(open_key, records);
            open_key = key;
            open = change;
        }
    }
    open.write(open_key, records);
}

/// A record with the greatest rank of its key.
#[derive(Default)]
pub(super) struct Greatest {
    payload: Span,
    /// Whether several rows have that rank.
    pub(super) is_tied: bool,
    /// Whether unordered changes of the key have different values.
    pub(super) has_unordered_rows: bool,
}

impl Greatest {
    #[inline]
    pub(super) fn record<'a>(&self, arena: &'a Arena) -> ChangeRecord<'a> {
        ChangeRecord::read(arena.get(self.payload))
    }

    #[inline]
    pub(super) fn add(&mut self, arena: &mut Arena, payload: &[u8], names: &FileNames) {
        let change = ChangeRecord::read(payload);
        let order = if arena.get(self.payload).is_empty() {
            Ordering::Greater
        } else {
            let greatest = self.record(arena).rank;
            self.has_unordered_rows |= change.is_unordered && change.rank.sequence != greatest.sequence;
            change.rank.compare(greatest, names)
        };
        match order {
            Ordering::Less => {}
            Ordering::Equal => self.is_tied = true,
            Ordering::Greater => {
                arena.set(&mut self.payload, payload);
                self.is_tied = change.rows > 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_adjacent_rows_of_one_key_rank_and_kind_are_merged() {
        // The key, row, sequence, and whether it is a delete.
        let changes = [
            (1, 0, "a", false),
            (1, 1, "a", false),
            (1, 3, "a", false),
            (1, 4, "a", true),
            (1, 5, "b", true),
            (2, 6, "b", true),
            (2, 7, "b", true),
        ];
        let changes = changes.map(|(key, row, sequence, is_delete)| {
            let rank = Rank { sequence: sequence.as_bytes(), name: 0, record: 0 };
            (
                key,
                ChangeRecord { rank, first: Position::new(1, row), rows: 1, is_delete, is_unordered: false },
            )
        });
        let mut buffer = RecordBuffer::default();
        write_changes(changes.into_iter(), &mut buffer);
        let records = buffer.records().map(|(_, payload)| ChangeRecord::read(payload));
        let runs = Vec::from_iter(records.map(|record| (record.first.row(), record.rows)));
        assert_eq!(runs, [(0, 2), (3, 1), (4, 1), (5, 1), (6, 2)]);
    }
}
