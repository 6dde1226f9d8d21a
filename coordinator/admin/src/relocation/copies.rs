//! Tells a copied data directory from a moved one: the original of a copy is still in its place.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stevedore_cluster::replica::Replica;
use stevedore_state::command::{Command, JobEnding};
use stevedore_state::copied_directory::{CopiedDirectory, copied_directory};
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, keyed};
use stevedore_storage::{Warehouse, canonical_uri};
use stevedore_types::{Error, Result};

use super::{blocking, current_state, is_alone};

const LAST_START_FILE: &str = "last-start";
const ORIGIN_FILE: &str = "warehouse-origin";

/// Where a data directory was started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Place {
    data_dir: String,
    /// A URI without a final slash.
    warehouse: String,
    /// The random id of the Raft store, which a copy shares with its original.
    incarnation: String,
}

impl Place {
    /// `None` if the file is missing or damaged.
    fn of_last_start(data_dir: &Path) -> std::io::Result<Option<Self>> {
        match std::fs::read(data_dir.join(LAST_START_FILE)) {
            Ok(json) => Ok(serde_json::from_slice(&json).ok()),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Where a version before 0.7.0 has last started this directory, as far as that shows.
    fn before_upgrade(&self, view: &dyn ReadView) -> Result<Option<Self>> {
        let at = |data_dir: &str, warehouse: String| Self {
            data_dir: data_dir.to_owned(),
            warehouse,
            ..self.clone()
        };
        // Version 0.6.0 writes this file if the warehouse is outside the data directory.
        if let Ok(origin) = std::fs::read_to_string(Path::new(&self.data_dir).join(ORIGIN_FILE))
            && let Some((data_dir, warehouse)) = origin.split_once('\n')
        {
            if was_started_as_copy(Path::new(&self.data_dir)) {
                return Ok(None);
            }
            let scheme = if warehouse.starts_with('/') { "file://" } else { "" };
            return Ok(Some(at(data_dir, format!("{scheme}{}", warehouse.trim_end_matches('/')))));
        }
        for table in catalog::past_and_present_tables(view)? {
            let location = canonical_uri(&table.metadata_location);
            // A restore continues in the warehouse of the data directory that it replaces.
            if location.starts_with(&format!("{}/", self.warehouse)) {
                continue;
            }
            if let Some((data_dir, _)) =
                location.strip_prefix("file://").and_then(|path| path.rsplit_once("/warehouse/"))
            {
                return Ok(Some(at(data_dir, format!("file://{data_dir}/warehouse"))));
            }
        }
        Ok(None)
    }

    fn find_original(&self, view: &dyn ReadView, last_start: Option<Self>) -> Result<Option<Self>> {
        let former = match last_start {
            Some(place) => Some(place),
            None => self.before_upgrade(view)?,
        };
        let Some(former) = former else { return Ok(None) };
        // A known copy keeps its original, but may have got a warehouse of its own.
        let known = copied_directory(view)?.map(|copy| Self { data_dir: copy.original, ..former.clone() });
        Ok(known.into_iter().chain([former]).find_map(|place| self.original_at(place)))
    }

    /// The original that is still at the former place of this directory.
    fn original_at(&self, former: Self) -> Option<Self> {
        let (here, there) = (Path::new(&self.data_dir), Path::new(&former.data_dir));
        // Links and mounts give one directory several paths.
        let store_id =
            |data_dir: &Path| data_dir.join("raft").metadata().ok().map(|store| (store.dev(), store.ino()));
        if store_id(there).is_none() || store_id(there) == store_id(here) {
            return None;
        }
        // An unrelated data directory may have taken the place of one that has moved.
        match Self::of_last_start(there) {
            Ok(Some(place)) => {
                (place.incarnation == self.incarnation).then_some(Self { data_dir: former.data_dir, ..place })
            }
            Ok(None) => {
                let keys = [here, there].map(|data_dir| std::fs::read(data_dir.join("sealing.key")).ok());
                let are_unrelated = matches!(&keys, [Some(own), Some(other)] if own != other);
                (!are_unrelated).then_some(former)
            }
            Err(error) => {
                tracing::warn!(directory = former.data_dir, %error, "an unreadable data directory is taken for the original");
                Some(former)
            }
        }
    }
}

/// Whether version 0.6.0 has already run this copy, whose work an upgrade must not stop. It writes both files at each start of an
/// original, but only the second at that of a copy.
fn was_started_as_copy(data_dir: &Path) -> bool {
    let modified = |name: &str| data_dir.join(name).metadata().and_then(|file| file.modified()).ok();
    let (Some(origin), Some(start)) = (modified(ORIGIN_FILE), modified("warehouse-url")) else {
        return false;
    };
    start > origin + Duration::from_secs(1)
}

/// Records a copy in the state. A member of a larger cluster is never one: it replaces its original.
pub(super) async fn detect(replica: &Replica, warehouse: &Warehouse, data_dir: &Path) -> Result<()> {
    let data_dir = tokio::fs::canonicalize(data_dir).await?;
    let here = Place {
        data_dir: data_dir.to_string_lossy().into_owned(),
        warehouse: warehouse.root_uri(),
        incarnation: replica.handle().incarnation().to_owned(),
    };
    let record = data_dir.join(LAST_START_FILE);
    let last_start = blocking(move || Ok(Place::of_last_start(&data_dir)?)).await?;
    if last_start.as_ref() == Some(&here) {
        return Ok(());
    }
    if is_alone(replica) {
        record_copy(replica, here.clone(), last_start).await?;
    }
    write_place(record, &here).await
}

async fn record_copy(replica: &Replica, here: Place, last_start: Option<Place>) -> Result<()> {
    let view = current_state(replica).await?;
    let warehouse = here.warehouse.clone();
    let Some(original) = blocking(move || here.find_original(&*view, last_start)).await? else {
        return Ok(());
    };
    let copy = CopiedDirectory {
        coordinator_id: replica.id(),
        coordinator_name: replica.peers().me().name.clone(),
        original: original.data_dir,
        shares_warehouse: original.warehouse == warehouse,
    };
    tracing::warn!("{}; {}", copy.describe(), copy.hint());
    replica.propose(Command::RecordCopiedDirectory { copy: Some(copy) }).await?;
    abort_external_refreshes(replica).await
}

/// The original continues those that were running when it was copied.
async fn abort_external_refreshes(replica: &Replica) -> Result<()> {
    let view = replica.local();
    for table in keyed::keyed_tables(&*view)?.into_iter().map(|keyed| keyed.table) {
        if let Some(job) = keyed::status(&*view, table)?.running
            && keyed::record(&*view, table)?.is_external()
        {
            let error = Error::unavailable("the data directory was copied while the refresh ran");
            replica.propose(Command::EndJob { job, end: JobEnding::Aborted(error) }).await?;
        }
    }
    Ok(())
}

async fn write_place(record: PathBuf, place: &Place) -> Result<()> {
    let json =
        serde_json::to_vec(place).map_err(|error| Error::internal(format!("encoding a path: {error}")))?;
    blocking(move || stevedore_types::local_file::write(&record, &json)).await
}
