//! The data files that a job's accepted slices have reported.

use stevedore_types::ids::SliceIndex;
use stevedore_types::{Error, Result};

use crate::jobs::{Job, SliceState, slice};
use crate::keys::{self, Key};
use crate::view::ReadView;

/// Records per scan.
const PAGE: usize = 1_000;

/// The data files that a job's accepted slices have written, and those that they replace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DataFiles {
    /// The workers' descriptions: Iceberg JSON, or for an unload, the final name of each file.
    pub written: Vec<String>,
    /// Locations of the replaced data files. Their remaining rows are in the written files.
    pub removed: Vec<String>,
}

/// The data files of a job's accepted slices, in order.
pub fn data_files(view: &dyn ReadView, job: &Job) -> Result<DataFiles> {
    let mut files = DataFiles::default();
    for reported in of_accepted_slices(view, job, &keys::data_files(job.id))? {
        match removed_at_level_0(&reported) {
            Some(location) => files.removed.push(location),
            None => files.written.push(reported),
        }
    }
    files.removed.extend(of_accepted_slices(view, job, &keys::removed_files(job.id))?);
    Ok(files)
}

/// The data files that one slice replaces, if it is accepted. Not for reports of feature level 0.
pub fn removed_by_slice(view: &dyn ReadView, job: &Job, slice: SliceIndex) -> Result<Vec<String>> {
    of_accepted_slices(view, job, &keys::removed_files(job.id).u32(slice.0))
}

/// Returns the strings of accepted slices under `prefix`. Each key ends with a slice index and a number within the slice.
fn of_accepted_slices(view: &dyn ReadView, job: &Job, prefix: &Key) -> Result<Vec<String>> {
    let mut texts = Vec::new();
    let mut after = None;
    let mut last_slice = None;
    loop {
        let page = view.scan(prefix, after.as_deref(), PAGE)?;
        for (key, value) in &page {
            let index = SliceIndex(keys::last_u32(&key[..key.len().saturating_sub(4)])?);
            let counts = match last_slice {
                Some((last, counts)) if last == index => counts,
                _ => slice(view, job.id, index)?.is_some_and(|s| s.state == SliceState::Accepted),
            };
            last_slice = Some((index, counts));
            if counts {
                let text = std::str::from_utf8(value)
                    .map_err(|_| Error::internal(format!("a data file of job {} is no text", job.id)))?;
                texts.push(text.to_owned());
            }
        }
        match page.last() {
            Some((key, _)) if page.len() == PAGE => after = Some(key.clone()),
            _ => return Ok(texts),
        }
    }
}

/// Returns the location if this entry describes a removed file. At feature level 0, removed files are reported among the
/// written ones, and such reports may still be read at later levels.
fn removed_at_level_0(reported: &str) -> Option<String> {
    #[derive(serde::Deserialize)]
    struct Removed {
        removed: String,
    }
    // Check the prefix first, to avoid parsing the long descriptions of written files.
    let is_short = reported.starts_with("{\"removed\":");
    is_short.then(|| serde_json::from_str::<Removed>(reported).ok()).flatten().map(|file| file.removed)
}
