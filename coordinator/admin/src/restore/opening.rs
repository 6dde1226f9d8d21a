//! Finds the backup to restore, copies it to the local disk, and decrypts it.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use futures::TryStreamExt;
use stevedore_cluster::config::CoordinatorConfig;
use stevedore_raft::seed::Seed;
use stevedore_state::level;
use stevedore_storage::{ReadAhead, Store};
use stevedore_types::secret::SealingKey;
use stevedore_types::{Error, Result};
use tokio::io::AsyncWriteExt;

use super::BackupSource;
use crate::backup::file::{Header, read_header, read_state};
use crate::backup::folder;
use crate::sealing;

/// Creates a new store from a backup, at the given path.
pub(super) async fn open(
    config: &CoordinatorConfig,
    warehouse: &Store,
    source: &BackupSource,
    raft_dir: &Path,
) -> Result<(Seed, Header)> {
    let keys = sealing::existing_keys(config)?.ok_or_else(|| {
        Error::invalid(
            "the sealing key is not set: a backup can only be decrypted with the key of its cluster",
        )
        .hint(
            "set sealing_key, --sealing-key or STEVEDORE_SEALING_KEY; a coordinator that generated its \
                 own key stores it in 'sealing.key' in its data directory",
        )
    })?;
    let name = name_of(source, warehouse).await?;
    let (file, copy) = match source {
        BackupSource::File(path) => {
            (File::open(path).map_err(|e| Error::from(e).context(format!("backup '{name}'")))?, None)
        }
        BackupSource::Named(_) | BackupSource::Newest => {
            let path = config.data_dir.join("backup.partial");
            (download(warehouse, &folder::path_of(&name), &path).await?, Some(path))
        }
    };
    let raft_dir = raft_dir.to_owned();
    let planted = tokio::task::spawn_blocking(move || {
        plant(&raft_dir, &keys, file).map_err(|error| error.context(format!("backup '{name}'")))
    })
    .await;
    if let Some(path) = copy {
        std::fs::remove_file(path)?;
    }
    planted.map_err(|e| Error::internal(format!("reading a backup: {e}")))?
}

async fn name_of(source: &BackupSource, warehouse: &Store) -> Result<String> {
    match source {
        BackupSource::File(path) => Ok(path.display().to_string()),
        BackupSource::Named(name) => Ok(name.clone()),
        BackupSource::Newest => {
            let newest = folder::list(warehouse).await?.first().map(|newest| newest.name().to_owned());
            newest.ok_or_else(|| {
                Error::not_found(format!("there is no backup in {}", warehouse.root_uri()))
                    .hint("specify a backup file")
            })
        }
    }
}

/// Downloads a backup from the warehouse to the local disk.
async fn download(store: &Store, from: &str, to: &Path) -> Result<File> {
    let copy = async {
        let file = store.open_current(from).await?;
        let mut pieces = file.chunks(0..file.size(), ReadAhead::default());
        let mut out = tokio::fs::File::create(to).await?;
        while let Some(piece) = pieces.try_next().await? {
            out.write_all(&piece).await?;
        }
        out.flush().await?;
        Ok::<_, Error>(File::open(to)?)
    };
    copy.await.map_err(|e| e.context(format!("reading the backup {}", store.uri(from))))
}

fn plant(raft_dir: &Path, keys: &[SealingKey], file: File) -> Result<(Seed, Header)> {
    let mut input = BufReader::with_capacity(1 << 20, file);
    let (header, head) = read_header(&mut input)?;
    let key = keys.iter().find(|key| key.id() == header.key_id).ok_or_else(|| {
        let ids = Vec::from_iter(keys.iter().map(SealingKey::id)).join(", ");
        Error::denied(format!(
            "it is encrypted with sealing key {}, but the configured key is {ids}",
            header.key_id
        ))
        .hint(
            "set sealing_key to the key that the cluster used at the time, or to several keys: the matching \
             one is used",
        )
    })?;
    let mut state = read_state(key, &head, input)?;
    let seed = Seed::plant(raft_dir, &mut state)?;
    level::require_known_level(&seed.view())?;
    Ok((seed, header))
}
