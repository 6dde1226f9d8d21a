//! Finds the symbolic links among the local files that a COPY is about to claim, so that the ledger knows a file under all its paths.

use std::path::{Path, PathBuf};

use stevedore_cluster::replica::Replica;
use stevedore_state::ledger::StoreLedger;
use stevedore_types::{Error, Result};

/// Returns the paths whose target differs from the one in the ledger, each with its current target (`None` if it is not a link).
pub(super) async fn changed_links(
    replica: &Replica,
    ledger: &StoreLedger,
    paths: Vec<String>,
) -> Result<Vec<(String, Option<String>)>> {
    let found = tokio::task::spawn_blocking(move || targets(paths)).await;
    let found = found.map_err(|e| Error::internal(format!("resolving symbolic links: {e}")))?;
    ledger.changed_links(&*replica.local(), found)
}

/// Paths have no leading slash. A path that cannot be resolved is used as is: reading it reports the problem.
fn targets(paths: Vec<String>) -> Vec<(String, Option<String>)> {
    // Files in the same directory are listed consecutively.
    let (mut folder, mut real_folder) = (PathBuf::new(), PathBuf::new());
    let mut target_of = |path: &str| {
        let listed = Path::new("/").join(path);
        let real = if listed.is_symlink() {
            listed.canonicalize().ok()?
        } else {
            let parent = listed.parent()?;
            if parent != folder {
                (real_folder, folder) = (parent.canonicalize().ok()?, parent.to_owned());
            }
            real_folder.join(listed.file_name()?)
        };
        real.to_str()?.strip_prefix('/').filter(|real| *real != path).map(str::to_owned)
    };
    let with_target = |path: String| {
        let target = target_of(&path);
        (path, target)
    };
    paths.into_iter().map(with_target).collect()
}
