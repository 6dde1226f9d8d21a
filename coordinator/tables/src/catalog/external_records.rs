//! The load records of external tables, from which their ledgers are rebuilt after a restore.
//!
//! They are in the cluster's own warehouse, because the owner of an external table deletes files that it does not know. Each
//! attempt has a record of its files, and each commit number a record of its outcome.

use bytes::Bytes;
use stevedore_state::external_catalogs::{CommitStep, Link, Marker};
use stevedore_state::restore::RestoredFile;
use stevedore_state::{CHUNK_BYTES, jobs};
use stevedore_storage::Store;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use crate::committer::Loads;
use crate::committer::load_record::{self, Line, LineWriter};
use crate::context::Context;
use crate::loaded_files::loads_of;

pub const FOLDER: &str = "_stevedore/external";

/// What a commit number did to the ledger.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LedgerEffect {
    None,
    /// It added the files of the attempt with this snapshot id.
    Loaded(i64),
    Cleared,
}

/// The table and the commit number of the record of an outcome.
pub fn parse_path(path: &str) -> Option<(Uuid, u64)> {
    let (uuid, number) = path.strip_prefix(FOLDER)?.trim_start_matches('/').split_once('/')?;
    Some((uuid.parse().ok()?, number.parse().ok()?))
}

fn attempt_path(table: Uuid, Marker { number, id }: Marker) -> String {
    format!("{FOLDER}/{table}/{number:020}-{id}")
}

/// Records the files that an attempt loads, before it is sent.
pub(super) async fn write_attempt(
    context: &Context,
    table: Uuid,
    marker: Marker,
    ids: &[JobId],
) -> Result<()> {
    let mut bytes = LineWriter::new()?.finish()?.to_vec();
    for id in ids {
        let Some(job) = jobs::job(&*context.replica.local(), *id)? else { continue };
        if let Loads::Of(lines) = loads_of(context, &job, &context.spec(*id)?).await? {
            bytes.extend_from_slice(&lines);
        }
    }
    context.stores.warehouse().store().put(&attempt_path(table, marker), bytes.into()).await
}

/// The location and the content of an attempt's record; `None` if there is none.
pub async fn read_attempt(warehouse: &Store, table: Uuid, marker: Marker) -> Result<Option<(String, Bytes)>> {
    let path = attempt_path(table, marker);
    match warehouse.open_current(&path).await {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        file => Ok(Some((warehouse.uri(&path), file?.read_all(u64::MAX).await?))),
    }
}

/// Records that a table has reached the state `link`.
pub async fn write_outcome(context: &Context, writer: Uuid, link: &Link, effect: LedgerEffect) -> Result<()> {
    let attempt = if let LedgerEffect::Loaded(id) = effect { Some(id) } else { None };
    let mut lines = LineWriter::new()?;
    lines.add(&Line::Link { writer, link: Box::new(link.clone()), attempt })?;
    if effect == LedgerEffect::Cleared {
        lines.add(&Line::Forgotten)?;
    }
    let path = format!("{FOLDER}/{}/{:020}", link.uuid, link.number);
    context.stores.warehouse().store().put(&path, lines.finish()?).await
}

/// The commands that add the files of an attempt's record to the ledger. Blocks.
pub(super) fn recovery_steps(location: String, bytes: Bytes) -> Result<Vec<CommitStep>> {
    let (mut steps, mut job, mut size) = (Vec::new(), None, 0);
    for line in load_record::lines(location, bytes)? {
        match line? {
            Line::Job { id, store, on_ms } => {
                (job, size) = (store.map(|store| (id, store, on_ms)), CHUNK_BYTES)
            }
            Line::File(file) => {
                // PURGE starts only after the outcome has been recorded.
                let file = RestoredFile { purged: false, ..file.into() };
                let bytes = serde_json::to_vec(&file)
                    .map_err(|e| Error::internal(format!("encoding a file: {e}")))?;
                if let Some((job, store, on_ms)) = job.as_ref().filter(|_| size + bytes.len() > CHUNK_BYTES) {
                    steps.push(CommitStep::Recover {
                        job: *job,
                        store: store.clone(),
                        on_ms: *on_ms,
                        files: Vec::new(),
                    });
                    size = 0;
                }
                if let Some(CommitStep::Recover { files, .. }) = steps.last_mut() {
                    files.push(file);
                    size += bytes.len();
                }
            }
            Line::After(_)
            | Line::Forgotten
            | Line::Stream(_)
            | Line::Ledger(_)
            | Line::Link { .. }
            | Line::Aliases(_)
            | Line::Facts(_)
            | Line::Unread(..)
            | Line::PartialChecksum(..) => {}
        }
    }
    Ok(steps)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::file_identity::FileVersion;
    use stevedore_types::ids::FileIndex;
    use stevedore_types::location::internal_identity;

    use super::*;
    use crate::committer::load_record::LoadedFile;

    #[test]
    fn a_large_record_is_recovered_in_small_commands_that_keep_each_file_with_its_job() {
        let mut lines = LineWriter::new().unwrap();
        for (job, files) in [(1, 1_000), (2, 1)] {
            lines
                .add(&Line::Job {
                    id: JobId(Uuid::from_u128(job)),
                    store: Some(internal_identity("s")),
                    on_ms: 0,
                })
                .unwrap();
            for index in 0..files {
                let version = FileVersion { size: 1, etag: None, version: None, last_modified_ms: 0 };
                let path = format!("{job}/{index}");
                let file =
                    LoadedFile { index: FileIndex(index), path, version, rows: 1, errors: 0, purged: false };
                lines.add(&Line::File(file)).unwrap();
            }
        }
        let mut count = 0;
        for step in recovery_steps(String::new(), lines.finish().unwrap()).unwrap() {
            assert!(serde_json::to_vec(&step).unwrap().len() < CHUNK_BYTES + 1024);
            let CommitStep::Recover { job, files, .. } = step else { unreachable!() };
            assert!(files.iter().all(|file| file.path.starts_with(&format!("{}/", job.0.as_u128()))));
            count += files.len();
        }
        assert_eq!(count, 1_001);
    }
}
