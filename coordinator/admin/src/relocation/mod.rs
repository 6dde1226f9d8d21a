//! Keeps the tables of a local warehouse readable after it has been moved, copied or mounted elsewhere.
//!
//! Iceberg metadata has absolute locations. Before a single coordinator serves anything, it rewrites them in the files and then
//! in the state. Each step can be repeated, so an interrupted start leaves the rest to the next one. Nothing under a former root
//! is read or written.

mod copies;
mod files;
mod position_deletes;

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::replica::Replica;
use stevedore_state::command::{Command, JobEnding};
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, jobs};
use stevedore_storage::{Warehouse, canonical_uri};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result};

use self::files::Files;

/// The file in the data directory that lists the roots which metadata may name. There is only one, except during a relocation.
const ROOTS_FILE: &str = "warehouse-root";
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Notices a copied data directory, and relocates the tables if the warehouse is not where it was at the last start.
pub async fn run(replica: &Replica, warehouse: &Warehouse, data_dir: &Path) -> Result<()> {
    // This comes first, because the former locations of the tables may be all that leads to the original.
    copies::detect(replica, warehouse, data_dir).await?;
    let location = warehouse.store().root();
    if !is_alone(replica) || location.kind() != StoreKind::Fs {
        return Ok(());
    }
    let root = format!("/{}", location.path());
    let roots_file = data_dir.join(ROOTS_FILE);
    let mut roots = read_roots(&roots_file).await?;
    if roots.iter().eq([&root]) {
        return Ok(());
    }
    let view = current_state(replica).await?;
    let locations =
        catalog::past_and_present_tables(&*view)?.into_iter().map(|table| table.metadata_location);
    let tables = blocking({
        let root = root.clone();
        move || Ok(Tables::find(locations, &root))
    })
    .await?;
    if tables.are_elsewhere {
        return Ok(());
    }
    roots.extend(tables.former_roots.iter().cloned());
    roots.insert(root.clone());
    if roots.len() > 1 && !tables.metadata_folders.is_empty() {
        write_roots(&roots_file, &roots).await?;
        let files = Files::new(root.clone(), roots);
        let relocated = relocate(replica, tables, files, data_dir).await;
        relocated.map_err(|error| {
            error
                .context(format!("updating the tables that have moved to '{root}'"))
                .hint("make the directory writable, with some free space, and start again")
        })?;
    }
    write_roots(&roots_file, &BTreeSet::from([root])).await
}

fn is_alone(replica: &Replica) -> bool {
    let members = replica.status().borrow().membership.clone();
    members.learners.is_empty() && members.voters.iter().eq([&replica.id().0])
}

async fn relocate(replica: &Replica, tables: Tables, files: Files, data_dir: &Path) -> Result<()> {
    let root = files.root().to_owned();
    tracing::info!(
        root,
        tables = tables.metadata_folders.len(),
        "the warehouse has moved; updating its tables"
    );
    // Their delete files name data files by the former root, and are in no manifest yet.
    for job in jobs::live_jobs(&*replica.local())? {
        let error = Error::unavailable("the warehouse was moved while the job ran; nothing was loaded");
        replica.propose(Command::EndJob { job, end: JobEnding::Aborted(error) }).await?;
    }
    let journal = data_dir.join("unused-files");
    blocking(move || files.rewrite(&tables.metadata_folders, &journal)).await?;
    pause_point("relocated-files").await;
    for from in tables.former_roots {
        replica.propose(Command::RelocateWarehouse { from, to: root.clone() }).await?;
    }
    Ok(())
}

/// What the catalog's locations say about the warehouse.
#[derive(Debug, Default)]
struct Tables {
    /// The directories of the metadata files that are under the current root.
    metadata_folders: BTreeSet<PathBuf>,
    former_roots: BTreeSet<String>,
    /// The catalog has tables, but none of them is here: this is another warehouse, not the same one in a new place.
    are_elsewhere: bool,
}

impl Tables {
    fn find(locations: impl Iterator<Item = String>, root: &str) -> Self {
        let (mut tables, mut is_any_missing) = (Self::default(), false);
        for location in locations {
            let location = canonical_uri(&location);
            let Some((former, file)) = location.strip_prefix("file://").and_then(|path| split(path, root))
            else {
                is_any_missing = true;
                continue;
            };
            tables.metadata_folders.extend(file.parent().map(Path::to_owned));
            tables.former_roots.extend((former != root).then(|| former.to_owned()));
        }
        tables.are_elsewhere = is_any_missing && tables.metadata_folders.is_empty();
        tables
    }
}

/// Finds the file under `root` that a path ends with. Returns the start of the path, and that file.
fn split<'a>(path: &'a str, root: &str) -> Option<(&'a str, PathBuf)> {
    let ends_of_roots = path.match_indices('/').map(|(slash, _)| slash + 1);
    let mut candidates = path.starts_with(root).then_some(root.len()).into_iter().chain(ends_of_roots);
    candidates.find_map(|end| {
        let file = Path::new(root).join(&path[end..]);
        file.is_file().then(|| (&path[..end], file))
    })
}

/// The state with all of the log applied. A single coordinator elects itself at once.
async fn current_state(replica: &Replica) -> Result<std::sync::Arc<dyn ReadView>> {
    let read = async {
        loop {
            match replica.read().await {
                Ok(view) => return view,
                Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
            }
        }
    };
    tokio::select! {
        view = read => Ok(view),
        ended = replica.handle().ended() => {
            ended.map_err(|error| error.context("the Raft node stopped"))?;
            Err(Error::unavailable("the Raft node stopped"))
        }
    }
}

async fn read_roots(path: &Path) -> Result<BTreeSet<String>> {
    match tokio::fs::read_to_string(path).await {
        Ok(text) => Ok(text.lines().map(str::to_owned).collect()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        Err(error) => Err(Error::from(error).context(format!("file '{}'", path.display()))),
    }
}

async fn write_roots(path: &Path, roots: &BTreeSet<String>) -> Result<()> {
    let text: String = roots.iter().flat_map(|root| [root, "\n"]).collect();
    let path = path.to_owned();
    blocking(move || stevedore_types::local_file::write(&path, text)).await
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let ended = tokio::task::spawn_blocking(work).await;
    ended.map_err(|error| Error::internal(format!("relocating the warehouse: {error}")))?
}
