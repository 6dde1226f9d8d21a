//! Finds the deliveries that a producer has written again under new file names, as Spark does when it reruns a job.
//!
//! A loaded file is superseded if it is gone, and no loaded file is left untouched in its delivery, or in its own directory if that
//! has new files. So files that expire one by one keep their rows, and so do files that PURGE has deleted.

use std::collections::{BTreeMap, HashMap, HashSet};

use futures::TryStreamExt;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::ledger::StoreLedger;
use stevedore_storage::{ListOptions, MarkerFiles};
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::location::directory_of;
use stevedore_types::{Error, Result, remedy};

use super::{Load, SelectedFiles};

/// Files read from the state at a time.
const PAGE: usize = 1_000;

#[derive(Debug, Clone, Default)]
pub(super) struct Reruns {
    /// The path of each superseded file, with that of a new file of its delivery.
    pub(super) superseded: BTreeMap<String, String>,
    /// The paths of the job's files in those deliveries.
    pub(super) new_paths: HashSet<String>,
}

impl Reruns {
    /// Examines the deliveries of the files. Once those `are_read`, their markers must still exist.
    pub(super) async fn find(load: &Load, files: &SelectedFiles, are_read: bool) -> Result<Self> {
        let Load { replica, table, source, .. } = load;
        let mut reruns = Self::default();
        let (Some(marker_file), false) = (&load.options.marker_file, source.store.root().kind().is_http())
        else {
            return Ok(reruns);
        };
        for (directory, new_paths) in paths_by_delivery(load, files, marker_file, are_read).await? {
            let ledger = StoreLedger::open(&*replica.local(), table, std::slice::from_ref(&source.identity))?;
            let mut gone = loaded_times(replica, ledger, directory.clone()).await?;
            if gone.is_empty() {
                continue;
            }
            let mut untouched = Vec::new();
            let mut listing = source.store.list(&directory, ListOptions::default());
            while let Some(file) = listing.try_next().await? {
                let loaded_ms = gone.remove(&file.path);
                if loaded_ms.is_some_and(|ms| is_same_time(ms, file.version.last_modified_ms)) {
                    untouched.push(file.path);
                }
            }
            let superseded = superseded_paths(gone.into_keys().collect(), &untouched, &new_paths);
            if !superseded.is_empty() {
                reruns.superseded.extend(superseded.into_iter().map(|path| (path, new_paths[0].clone())));
                reruns.new_paths.extend(new_paths);
            }
        }
        Ok(reruns)
    }

    /// The warning for a file that would add its rows to those of the superseded files.
    pub(super) fn note_for(&self, path: &str) -> Option<Note> {
        let text = remedy!(
            "its delivery was written again under new names, and the table has the rows of the earlier files (\
                    `ON_CHANGE = REPLACE` replaces them, and APPEND keeps them)"
        );
        self.new_paths.contains(path).then(|| Note::new(Code::REWRITTEN_DELIVERY, text))
    }
}

/// A time from an HTTP header has whole seconds.
fn is_same_time(loaded_ms: i64, listed_ms: i64) -> bool {
    loaded_ms == listed_ms || loaded_ms == listed_ms - listed_ms % 1000
}

async fn paths_by_delivery(
    load: &Load,
    files: &SelectedFiles,
    marker_file: &str,
    are_read: bool,
) -> Result<BTreeMap<String, Vec<String>>> {
    let mut markers = MarkerFiles::new(load.source.store.clone(), &load.source.prefix, marker_file);
    let mut deliveries: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut after = None;
    loop {
        let page = files.page(&*load.replica.local(), after, PAGE)?;
        let Some((last, _)) = page.last() else { return Ok(deliveries) };
        after = Some(*last);
        for (index, file) in page {
            if files.is_withheld(&*load.replica.local(), index)? {
                continue;
            }
            match markers.directory_of(&file.path).await? {
                Some(directory) => deliveries.entry(directory.to_owned()).or_default().push(file.path),
                None if !are_read => {}
                None => {
                    let error =
                        Error::conflict("its MARKER_FILE was deleted during the load").in_file(&file.name);
                    return Err(
                        error.hint("nothing was changed; load it again when the delivery is complete")
                    );
                }
            }
        }
    }
}

/// The modification times of the files under a directory whose rows are in the table, unless PURGE applied to them.
async fn loaded_times(
    replica: &Replica,
    ledger: StoreLedger,
    directory: String,
) -> Result<HashMap<String, i64>> {
    let view = replica.local();
    blocking(move || {
        let mut times = HashMap::new();
        ledger.visit_paths(&*view, &directory, &mut |path| {
            let loads = ledger.loads(&*view, path)?;
            let latest = loads.iter().filter(|load| load.is_live()).max_by_key(|load| load.by.commit_number);
            if let Some(load) = latest
                && !ledger.table().had_purge(&*view, &load.by)?
            {
                times.insert(path.to_owned(), load.by.version.last_modified_ms);
            }
            Ok(())
        })?;
        Ok(times)
    })
    .await?
}

fn superseded_paths(mut gone: Vec<String>, untouched: &[String], new: &[String]) -> Vec<String> {
    let new: HashSet<&String> = new.iter().collect();
    let kept: HashSet<&str> =
        untouched.iter().filter(|path| !new.contains(path)).map(|path| directory_of(path)).collect();
    let written: HashSet<&str> = new.iter().map(|path| directory_of(path)).collect();
    if !kept.is_empty() {
        gone.retain(|path| written.contains(directory_of(path)) && !kept.contains(directory_of(path)));
    }
    gone
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rewritten_directory_supersedes_files() {
        let paths = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        for (case, gone, untouched, new, expected) in [
            ("a rerun", "d/a d/b", "", "d/c", "d/a d/b"),
            ("a rerun with fewer parts in the same second", "d/b", "d/a", "d/a", "d/b"),
            ("old files expire", "d/a", "d/b", "d/c", ""),
            ("one partition is rewritten, and another expires", "1/a 3/a", "2/a", "3/b", "3/a"),
        ] {
            assert_eq!(
                superseded_paths(paths(gone), &paths(untouched), &paths(new)),
                paths(expected),
                "{case}"
            );
        }
    }
}
