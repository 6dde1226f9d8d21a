//! Reads the values of winners, and replaces their placeholders with the values of their [donors](super::placeholders).

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::compute::interleave;
use datafusion::execution::memory_pool::MemoryReservation;
use futures::TryStreamExt;
use futures::stream::{self, BoxStream};
use stevedore_query::scans::positions::{Position, Positions, ScanScope};
use stevedore_types::Result;
use stevedore_types::diagnostic::Note;

use super::Keyed;
use super::columns::quoted;
use super::memory::reserve;
use super::placeholders::Donors;
use super::scans::Batches;
use super::warnings::unavailable_value_note;
use crate::slice::missing;

/// Placeholders stand for large values. A batch whose donors take more than this is halved.
const MAX_DONOR_BYTES: usize = 32 << 20;

pub(super) struct WinnerRows {
    batches: Batches,
    /// With the index of their column in a batch.
    donors: Vec<(usize, Donors)>,
    /// The rest of a halved batch, with the next rows last.
    halves: Vec<RecordBatch>,
    memory: MemoryReservation,
}

impl Keyed<'_> {
    /// `list` starts with the position and the key.
    pub(super) async fn read_winners(&self, list: Vec<String>, winners: Positions) -> Result<WinnerRows> {
        let mut donors = Vec::new();
        for of_column in self.donors_of(&winners).await? {
            let name = quoted(&of_column.column);
            if let Some(index) = list.iter().rposition(|item| *item == name) {
                donors.push((index, of_column));
            }
        }
        let (batches, _) = self.read(&self.changes, list, ScanScope::Rows(winners)).await?;
        let memory = self.runner.engine.reservation("unchanged values");
        Ok(WinnerRows { batches, donors, halves: Vec::new(), memory })
    }

    /// The values of one column of the `winners`. Returns `None` if several of them take too much memory.
    async fn with_donated_values(
        &self,
        own: &ArrayRef,
        winners: &[Position],
        donors: &Donors,
        memory: &MemoryReservation,
    ) -> Result<Option<ArrayRef>> {
        let with_donor = |row: usize| Some((donors.of_winner(winners[row])?, row));
        let rows_by_donor: BTreeMap<Position, usize> = (0..winners.len()).filter_map(with_donor).collect();
        let scope = ScanScope::Rows(rows_by_donor.keys().copied().collect());
        let list = self.rules.select_keyed([quoted(&donors.column)]);
        let (mut batches, _) = self.read(&self.changes, list, scope).await?;
        let mut arrays = vec![Arc::clone(own)];
        let mut places: Vec<(usize, usize)> = (0..winners.len()).map(|row| (0, row)).collect();
        while let Some(batch) = batches.try_next().await? {
            let rows = self.rules.keyed(&batch)?;
            let values = rows.rest.first().ok_or_else(|| missing("the unchanged values of its rows"))?;
            let bytes = memory.size() + values.to_data().get_slice_memory_size()?;
            if bytes > self.own_memory().min(MAX_DONOR_BYTES) && winners.len() > 1 {
                return Ok(None);
            }
            reserve(memory, bytes)?;
            for (index, donor) in rows.positions().enumerate() {
                let row =
                    rows_by_donor.get(&donor).ok_or_else(|| missing("the row for an unchanged value"))?;
                places[*row] = (arrays.len(), index);
            }
            arrays.push(Arc::clone(values));
        }
        let arrays: Vec<&dyn Array> = arrays.iter().map(|values| values.as_ref()).collect();
        Ok(Some(interleave(&arrays, &places)?))
    }
}

impl WinnerRows {
    /// A warning for each column in which a placeholder remains.
    pub(super) fn notes(&self) -> Vec<Note> {
        let incomplete = self.donors.iter().filter(|(_, donors)| donors.is_incomplete);
        incomplete.map(|(_, donors)| unavailable_value_note(&donors.column.name)).collect()
    }

    pub(super) fn into_stream<'a>(self, keyed: &'a Keyed<'a>) -> BoxStream<'a, Result<RecordBatch>> {
        Box::pin(stream::try_unfold(self, move |mut rows| async move {
            let next = rows.next_batch(keyed).await;
            next.map(|batch| batch.map(|batch| (batch, rows)))
        }))
    }

    pub(super) async fn next_batch(&mut self, keyed: &Keyed<'_>) -> Result<Option<RecordBatch>> {
        if self.donors.is_empty() {
            return self.batches.try_next().await;
        }
        if self.halves.is_empty() {
            self.halves.extend(self.batches.try_next().await?);
        }
        while let Some(batch) = self.halves.pop() {
            if let Some(filled) = self.fill(keyed, &batch).await? {
                return Ok(Some(filled));
            }
            let middle = batch.num_rows() / 2;
            self.halves.push(batch.slice(middle, batch.num_rows() - middle));
            self.halves.push(batch.slice(0, middle));
        }
        Ok(None)
    }

    /// Returns `None` if the batch must be halved.
    async fn fill(&mut self, keyed: &Keyed<'_>, batch: &RecordBatch) -> Result<Option<RecordBatch>> {
        self.memory.free();
        let winners: Vec<Position> = keyed.rules.keyed(batch)?.positions().collect();
        let mut columns = batch.columns().to_vec();
        for (index, donors) in &self.donors {
            let values =
                keyed.with_donated_values(batch.column(*index), &winners, donors, &self.memory).await?;
            let Some(values) = values else { return Ok(None) };
            columns[*index] = values;
        }
        Ok(Some(RecordBatch::try_new(batch.schema(), columns)?))
    }
}
