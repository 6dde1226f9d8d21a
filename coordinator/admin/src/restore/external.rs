//! Recovers which files were loaded into external tables after a backup. It does not contact their catalogs: a commit whose
//! outcome has no record is recovered when its table is loaded next.

use std::collections::HashSet;

use futures::{StreamExt, TryStreamExt, stream};
use stevedore_raft::seed::Seed;
use stevedore_state::external_catalogs::{self, Marker};
use stevedore_state::ledger::LoadId;
use stevedore_state::restore;
use stevedore_storage::{ListOptions, Store};
use stevedore_tables::catalog::external_records::{FOLDER, parse_path, read_attempt};
use stevedore_tables::committer::load_record::{self, Line};
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::{Error, Result};

use super::loads::{self, Records};

const CONCURRENCY: usize = 32;

/// Replays the records that are newer than the backup, and adds a message to `gaps` if some are missing.
pub(super) async fn replay(
    seed: &Seed,
    warehouse: &Store,
    unpurged: &HashSet<LoadId>,
    backup_ms: UnixMillis,
    now_ms: UnixMillis,
    gaps: &mut Vec<String>,
) -> Result<()> {
    let number_of = |uuid| {
        Ok::<_, Error>(external_catalogs::link_by_uuid(&seed.view(), uuid)?.map_or(0, |link| link.number))
    };
    let mut files: Vec<(_, FileEntry)> = Vec::new();
    let mut listing = warehouse.list(&format!("{FOLDER}/"), ListOptions::default());
    while let Some(file) = listing.try_next().await? {
        if let Some((uuid, number)) = parse_path(&file.path)
            && number > number_of(uuid)?
        {
            files.push(((uuid, number), file));
        }
    }
    files.sort_by_key(|(key, _)| *key);
    let reads = files.into_iter().map(|(_, file)| async move {
        let bytes = warehouse.open(&file.path, &file.version).await?.read_all(file.version.size).await?;
        let location = warehouse.uri(&file.path);
        let first = load_record::lines(location.clone(), bytes.clone())?.next().transpose()?;
        let Some(Line::Link { writer, link, attempt }) = first else {
            return Err(Error::bad_data(format!("{location} is not a load record of an external table")));
        };
        let record = match attempt {
            Some(id) => read_attempt(warehouse, link.uuid, Marker { number: link.number, id }).await?,
            None => Some((location, bytes)),
        };
        Ok((writer, link, record))
    });
    let mut reads = stream::iter(reads).buffered(CONCURRENCY);
    while let Some((writer, link, record)) = reads.try_next().await? {
        if record.is_none() || link.number > number_of(link.uuid)? + 1 {
            gaps.push(format!(
                "table '{}': load records are missing, so some files may be loaded again",
                link.name
            ));
        }
        seed.write(&restore::put_link(&seed.view(), now_ms, writer, &link)?)?;
        if let Some((link, (location, bytes))) =
            external_catalogs::link_by_uuid(&seed.view(), link.uuid)?.zip(record)
        {
            loads::replay(
                seed,
                link.table,
                Records::single(location, bytes),
                unpurged,
                backup_ms,
                now_ms,
                &mut Vec::new(),
            )?;
        }
    }
    Ok(())
}
