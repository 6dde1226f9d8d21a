//! Which loads of a change table CHANGE_RETENTION has sealed. Feature level 3.
//!
//! The record is a table property, so every version that lacks superseded rows also has their seal, even after a restore.

use iceberg::TableUpdate;
use iceberg::spec::TableMetadata;
use serde::{Deserialize, Serialize};
use stevedore_state::catalog::Table;
use stevedore_state::keyed::{KeyedDefinition, Ranking};
use stevedore_state::ledger::FileLoad;
use stevedore_types::clock::UnixMillis;
use stevedore_types::{Error, Result};

use super::{Committer, PendingCommit, check_writable};

const PROPERTY: &str = "stevedore.seals";
/// Each seal costs a pass over the table, so it advances only this often in one retention period.
const SEALS_PER_PERIOD: u64 = 8;

/// All rows up to this data sequence number belong to loads that had committed by this time. Snapshots cannot tell that, because
/// they expire sooner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watermark {
    pub time_ms: UnixMillis,
    pub sequence_number: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    pub through: Watermark,
    /// The only ranking for which the table still has all winners.
    ranking: Ranking,
    /// Whether the superseded rows are deleted.
    pub is_pruned: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Seals {
    /// Never moves back. Only TRUNCATE removes it.
    pub current: Option<Seal>,
    /// Oldest first. Each becomes the seal after the retention period.
    upcoming: Vec<Watermark>,
    /// Why the last attempt to delete superseded rows failed.
    pub error: Option<String>,
}

impl Seals {
    pub fn of(metadata: &TableMetadata) -> Result<Self> {
        let Some(stored) = metadata.properties().get(PROPERTY) else { return Ok(Self::default()) };
        serde_json::from_str(stored)
            .map_err(|error| Error::bad_data(format!("the table property '{PROPERTY}' is invalid: {error}")))
    }

    pub async fn load(committer: &Committer, table: &Table) -> Result<Self> {
        if table.is_external() {
            return Ok(Self::default());
        }
        Self::of(&*committer.head(&table.metadata_location).await?)
    }

    pub async fn plan_update(&self, committer: &Committer, base: &TableMetadata) -> Result<PendingCommit> {
        check_writable(base)?;
        let stored = serde_json::to_string(self).map_err(|error| Error::internal(error.to_string()))?;
        let update = TableUpdate::SetProperties { updates: [(PROPERTY.to_owned(), stored)].into() };
        Ok(PendingCommit::new(base, vec![update], committer.totals(base).await?))
    }

    pub(super) fn removal(base: &TableMetadata) -> Option<TableUpdate> {
        let removal = || TableUpdate::RemoveProperties { removals: vec![PROPERTY.to_owned()] };
        base.properties().contains_key(PROPERTY).then(removal)
    }

    /// The ids of the columns by which the sealed rows were compared.
    pub fn fields(&self) -> impl Iterator<Item = i32> {
        self.current.iter().flat_map(|seal| seal.ranking.fields())
    }

    pub fn covers(&self, load: &FileLoad) -> bool {
        load.is_live()
            && self.current.as_ref().is_some_and(|seal| load.by.loaded_on_ms <= seal.through.time_ms)
    }

    /// # Errors
    /// Invalid input if the table may have lost rows that win under this definition.
    pub fn check_definition(&self, definition: &KeyedDefinition) -> Result<()> {
        let has_same_ranking =
            self.current.as_ref().is_none_or(|seal| seal.ranking == Ranking::of(definition));
        if has_same_ranking || definition.follows_all_rows() {
            return Ok(());
        }
        Err(Error::invalid(
            "the change table may lack rows: CHANGE_RETENTION has sealed it for another ON, SEQUENCE BY, WITH TIES, \
             DELETE WHEN, RESYNC BY or UNCHANGED VALUE",
        )
        .hint("load the files into a new change table, or copy the remaining rows into one"))
    }

    /// Seals the watermarks that are old enough, and records `now` if another is due.
    pub fn advance(&mut self, now: Watermark, retention_ms: u64, definition: &KeyedDefinition) -> Result<()> {
        self.check_definition(definition)?;
        if self.next_watermark_ms(now.sequence_number, retention_ms).is_some_and(|due| due <= now.time_ms) {
            self.upcoming.push(now);
        }
        let is_due = |mark: &Watermark| mark.time_ms.saturating_add_unsigned(retention_ms) <= now.time_ms;
        let due = self.upcoming.partition_point(is_due);
        if let Some(through) = self.upcoming.drain(..due).next_back() {
            self.current = Some(Seal { through, ranking: Ranking::of(definition), is_pruned: false });
        }
        Ok(())
    }

    /// Extends the last watermark over a commit that only deleted rows. Otherwise each deletion would lead to another seal.
    pub fn skip_commit(&mut self, sequence_number: i64) {
        let last = self.upcoming.last_mut().or(self.current.as_mut().map(|seal| &mut seal.through));
        if let Some(last) = last.filter(|last| last.sequence_number + 1 == sequence_number) {
            last.sequence_number = sequence_number;
        }
    }

    /// When [`Self::advance`] next has an effect on a table that stays at this sequence number.
    pub fn next_advance_ms(&self, sequence_number: i64, retention_ms: u64) -> Option<UnixMillis> {
        let seal_ms = self.upcoming.first().map(|mark| mark.time_ms.saturating_add_unsigned(retention_ms));
        seal_ms.into_iter().chain(self.next_watermark_ms(sequence_number, retention_ms)).min()
    }

    fn next_watermark_ms(&self, sequence_number: i64, retention_ms: u64) -> Option<UnixMillis> {
        match self.upcoming.last().or(self.current.as_ref().map(|seal| &seal.through)) {
            None => (sequence_number > 0).then_some(UnixMillis::MIN),
            Some(last) => (sequence_number > last.sequence_number)
                .then(|| last.time_ms.saturating_add_unsigned(retention_ms / SEALS_PER_PERIOD)),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::ids::TableId;

    use super::*;

    /// Returns the sealed sequence number.
    fn advance(seals: &mut Seals, time_ms: i64, sequence_number: i64, retention_ms: u64) -> i64 {
        let definition = KeyedDefinition {
            change_table: TableId(1),
            key: vec![1],
            sequence: Vec::new(),
            delete_when: None,
            with_ties: false,
            resync_by: None,
            resync_scope: None,
            unchanged_value: None,
            partition: Vec::new(),
            settings: [].into(),
        };
        seals.advance(Watermark { time_ms, sequence_number }, retention_ms, &definition).unwrap();
        seals.current.as_ref().map_or(0, |seal| seal.through.sequence_number)
    }

    #[test]
    fn a_commit_is_sealed_within_an_eighth_after_its_retention() {
        let mut seals = Seals::default();
        for now in 1..1_000 {
            let age = now - advance(&mut seals, now, now, 80);
            assert!(if now <= 80 { age == now } else { (80..90).contains(&age) }, "{age} at {now}");
            assert!(seals.upcoming.len() <= 8);
        }
    }

    #[test]
    fn a_deletion_needs_no_further_seal_unless_a_load_preceded_it() {
        let mut seals = Seals::default();
        advance(&mut seals, 100, 5, 0);
        seals.skip_commit(6);
        assert_eq!(seals.next_advance_ms(6, 0), None);
        seals.skip_commit(8);
        assert_eq!(seals.next_advance_ms(8, 0), Some(100));
    }

    #[test]
    fn neither_a_longer_retention_nor_an_earlier_clock_moves_the_seal_back() {
        let mut seals = Seals::default();
        assert_eq!(advance(&mut seals, 100, 5, 0), 5);
        assert_eq!(seals.next_advance_ms(5, 0), None);
        assert_eq!(advance(&mut seals, 50, 6, 0), 5);
        assert_eq!(advance(&mut seals, 200, 6, u64::MAX), 5);
    }
}
