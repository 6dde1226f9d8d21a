//! Carries the [floor](super::resync) from one automatic refresh to the next, because its queries read the whole full load.
//!
//! If statistics show that the rows appended since set no floor and are not below one, those queries would find nothing new.

use iceberg::spec::{DataFile, Datum, Operation, TableMetadata};
use parking_lot::Mutex;
use stevedore_iceberg::ancestry::Ancestry;
use stevedore_tables::committer::Committer;
use stevedore_types::Result;

/// The floor of one keyed table, in the leader's memory.
#[derive(Default)]
pub(super) struct LastFloor(Mutex<Option<Floor>>);

/// What a floor depends on, besides the rows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct FloorColumns {
    pub(super) schema_id: i32,
    pub(super) resync_by: i32,
    pub(super) sequence: i32,
    pub(super) scope: Option<i32>,
}

struct Floor {
    snapshot: i64,
    is_void: String,
    bound: FloorBound,
}

/// What statistics show about the values of RESYNC BY.
struct FloorBound {
    columns: FloorColumns,
    /// No floor exceeds it. `None` if the column has only NULLs.
    greatest: Option<Datum>,
}

impl FloorBound {
    fn has_values(&self, file: &DataFile) -> bool {
        file.null_value_counts().get(&self.columns.resync_by) != Some(&file.record_count())
    }

    /// Returns false if the file has no comparable bound.
    fn add(&mut self, file: &DataFile) -> bool {
        if !self.has_values(file) {
            return true;
        }
        let Some(upper) = file.upper_bounds().get(&self.columns.resync_by) else { return false };
        let greatest = self.greatest.get_or_insert_with(|| upper.clone());
        let Some(order) = upper.partial_cmp(greatest) else { return false };
        if order.is_gt() {
            *greatest = upper.clone();
        }
        true
    }

    /// Whether no row of a new file sets a floor or is below one.
    fn is_unaffected_by(&self, file: &DataFile) -> bool {
        let least = file.lower_bounds().get(&self.columns.sequence);
        !self.has_values(file)
            && self.greatest.as_ref().is_none_or(|greatest| least.is_some_and(|least| least >= greatest))
    }
}

impl LastFloor {
    /// Takes the condition for the void changes of the current snapshot.
    pub(super) async fn remember(
        &self,
        committer: &Committer,
        changes: &TableMetadata,
        columns: FloorColumns,
        is_void: String,
    ) {
        let Some(snapshot) = changes.current_snapshot_id() else { return };
        let mut bound = FloorBound { columns, greatest: None };
        let is_bounded = committer.all_live_files_pass(changes, &mut |file| bound.add(file)).await;
        match is_bounded {
            Ok(true) => *self.0.lock() = Some(Floor { snapshot, is_void, bound }),
            Ok(false) => {}
            Err(error) => tracing::debug!(%error, "the statistics of a full load were not read"),
        }
    }

    /// The condition for the void changes of the current snapshot, if it is known that they are those of `applied`.
    pub(super) async fn if_unchanged(
        &self,
        committer: &Committer,
        changes: &TableMetadata,
        columns: FloorColumns,
        applied: Option<i64>,
    ) -> Option<String> {
        let floor = self.0.lock().take()?;
        if Some(floor.snapshot) != applied || floor.bound.columns != columns {
            return None;
        }
        let holds = floor.still_holds(committer, changes).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "the statistics of new changes were not read");
            false
        });
        if !holds {
            return None;
        }
        let is_void = floor.is_void.clone();
        *self.0.lock() = Some(Floor { snapshot: changes.current_snapshot_id()?, ..floor });
        Some(is_void)
    }
}

impl Floor {
    async fn still_holds(&self, committer: &Committer, changes: &TableMetadata) -> Result<bool> {
        /// The manifests of these are read in turn. For more, the queries are faster.
        const MAX_COMMITS: usize = 32;
        let steps = Vec::from_iter(
            Ancestry::of(changes).steps_to(changes.current_snapshot_id()).take(MAX_COMMITS + 1),
        );
        let Some(count) = steps.iter().position(|step| step.snapshot.snapshot_id() == self.snapshot) else {
            return Ok(false);
        };
        for step in &steps[..count] {
            let holds = match step.snapshot.summary().operation {
                _ if step.gap.snapshots > 0 => false,
                Operation::Replace => true,
                Operation::Append => {
                    let mut is_harmless = |file: &DataFile| self.bound.is_unaffected_by(file);
                    committer.all_added_files_pass(changes, &step.snapshot, &mut is_harmless).await?
                }
                Operation::Overwrite | Operation::Delete => false,
            };
            if !holds {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use iceberg::spec::{DataContentType, DataFileBuilder, DataFileFormat};

    use super::*;

    const COLUMNS: FloorColumns = FloorColumns { schema_id: 0, resync_by: 1, sequence: 2, scope: None };

    /// Two rows.
    fn file(nulls: u64, greatest_floor: Option<Datum>, least_sequence: Option<Datum>) -> DataFile {
        DataFileBuilder::default()
            .content(DataContentType::Data)
            .file_path(String::new())
            .file_format(DataFileFormat::Parquet)
            .file_size_in_bytes(1)
            .record_count(2)
            .null_value_counts([(COLUMNS.resync_by, nulls)].into())
            .upper_bounds(greatest_floor.map(|value| (COLUMNS.resync_by, value)).into_iter().collect())
            .lower_bounds(least_sequence.map(|value| (COLUMNS.sequence, value)).into_iter().collect())
            .build()
            .unwrap()
    }

    #[test]
    fn only_changes_that_are_proven_to_follow_every_full_load_leave_the_floor() {
        let long = |value: i64| Some(Datum::long(value));
        let mut bound = FloorBound { columns: COLUMNS, greatest: None };
        assert!(bound.is_unaffected_by(&file(2, None, None)));
        for floor in [5, 7, 6] {
            assert!(bound.add(&file(0, long(floor), None)));
        }
        assert!(!bound.add(&file(1, None, None)));
        for (new, is_unaffected) in [
            (file(2, None, long(7)), true),
            (file(2, None, long(6)), false),
            (file(2, None, None), false),
            (file(2, None, Some(Datum::string("9"))), false),
            (file(1, long(9), long(9)), false),
        ] {
            assert_eq!(bound.is_unaffected_by(&new), is_unaffected, "{new:?}");
        }
    }
}
