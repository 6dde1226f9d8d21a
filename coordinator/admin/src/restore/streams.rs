//! Restores streams: their definitions and offsets from the checkpoint, advanced by the commits after it.

use std::collections::HashMap;

use stevedore_raft::seed::Seed;
use stevedore_state::streams::{self, Stream, StreamMove};
use stevedore_state::{catalog, restore};
use stevedore_tables::committer::Committer;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TableId;
use uuid::Uuid;

use crate::backup::checkpoint::{Checkpoint, StreamState};

/// Removes the backup's streams, whose names tables may have taken since, and returns them.
pub(super) fn remove_all(seed: &Seed, now_ms: UnixMillis) -> Result<Vec<Stream>> {
    let mut removed = Vec::new();
    for database in catalog::databases(&seed.view())? {
        removed.extend(streams::streams_of(&seed.view(), database.id)?);
    }
    for stream in &removed {
        seed.write(&restore::remove_stream(&seed.view(), now_ms, stream)?)?;
    }
    Ok(removed)
}

pub(super) struct Streams<'a> {
    pub(super) committer: &'a Committer,
    pub(super) seed: &'a Seed,
    pub(super) checkpoint: &'a Checkpoint,
    /// Whether the checkpoint includes every consumption that left no record in a table.
    pub(super) is_checkpoint_current: bool,
    /// The ids of the restored tables.
    pub(super) tables: &'a HashMap<Uuid, TableId>,
    /// The consumptions recorded by the tables' commits.
    pub(super) moves: &'a [StreamMove],
    pub(super) now_ms: UnixMillis,
}

impl Streams<'_> {
    /// Returns the restored streams; those with an uncertain offset are described in `warnings`.
    pub(super) async fn restore(&self, warnings: &mut Vec<String>) -> Result<Vec<Stream>> {
        let mut restored = Vec::new();
        for StreamState { database, table_uuid, stream } in &self.checkpoint.streams {
            let id = table_uuid.and_then(|uuid| self.tables.get(&uuid)).unwrap_or(&stream.table);
            let table = catalog::table_by_id(&self.seed.view(), *id)?;
            // Its table was both created and dropped after the backup.
            let Some(table) = table.filter(|table| Some(table.uuid) == *table_uuid) else { continue };
            // It was dropped, and a table that is newer than the checkpoint has its name.
            if catalog::table(&self.seed.view(), database, &stream.name)?.is_some() {
                continue;
            }
            let mut stream = Stream { table: table.id, ..stream.clone() };
            if table.dropped_on_ms.is_none() {
                let metadata = self.committer.load(&table.metadata_location).await?;
                let sequence_of = |id| metadata.snapshot_by_id(id).map(|snapshot| snapshot.sequence_number());
                let moves: Vec<_> =
                    self.moves.iter().filter(|step| step.stream == stream.id).copied().collect();
                let name = format!("{database}.{}", stream.name);
                match furthest(stream.offset, &moves, sequence_of) {
                    Some(offset) => stream.offset = offset,
                    None => {
                        stream.offset = table.snapshot_id;
                        warnings.push(format!(
                            "stream '{name}': it was consumed up to a snapshot that its table no longer has; the restore \
                             moves it to the table's current snapshot"
                        ));
                    }
                }
                if !self.is_checkpoint_current && stream.offset != table.snapshot_id {
                    warnings.push(format!(
                        "stream '{name}': the warehouse has no current checkpoint, so it is unknown whether its pending \
                         changes were already consumed; the restore keeps them pending"
                    ));
                }
            }
            self.seed.write(&restore::put_stream(&self.seed.view(), self.now_ms, database, &stream)?)?;
            restored.push(stream);
        }
        Ok(restored)
    }
}

/// The newest snapshot among `offset` and the ends of `moves`, which may have gaps. `None` if the stream was consumed from
/// there to a snapshot that the table does not have.
fn furthest(
    offset: Option<i64>,
    moves: &[StreamMove],
    sequence_of: impl Fn(i64) -> Option<i64>,
) -> Option<Option<i64>> {
    let position = |offset: Option<i64>| offset.and_then(&sequence_of);
    let ends = moves.iter().map(|step| step.to).filter(|to| position(*to) > position(offset));
    let furthest = ends.max_by_key(|to| position(*to)).unwrap_or(offset);
    let is_missing = |offset: Option<i64>| offset.is_some() && position(offset).is_none();
    let leaves_table = moves.iter().any(|step| step.from == furthest && is_missing(step.to));
    (is_missing(furthest) || !leaves_table).then_some(furthest)
}

#[cfg(test)]
mod tests {
    use stevedore_types::ids::StreamId;

    use super::*;

    /// The table has the snapshots 90, 80, … 50, in this order.
    fn after(offset: Option<i64>, moves: &[(Option<i64>, i64)]) -> Option<Option<i64>> {
        let step =
            |(from, to): &(Option<i64>, i64)| StreamMove { stream: StreamId(1), from: *from, to: Some(*to) };
        let moves: Vec<_> = moves.iter().map(step).collect();
        furthest(offset, &moves, |id| (50..=90).contains(&id).then_some(100 - id))
    }

    #[test]
    fn a_stream_moves_to_the_furthest_consumption_despite_gaps_and_never_backwards() {
        assert_eq!(after(None, &[]), Some(None));
        assert_eq!(after(None, &[(Some(70), 60), (Some(90), 80)]), Some(Some(60)));
        assert_eq!(after(Some(50), &[(None, 90), (Some(90), 80)]), Some(Some(50)));
        assert_eq!(after(Some(99), &[(Some(99), 95), (Some(95), 80)]), Some(Some(80)));
    }

    #[test]
    fn a_consumption_beyond_the_restored_table_is_detected() {
        assert_eq!(after(Some(60), &[(Some(60), 50), (Some(50), 40)]), None);
    }
}
