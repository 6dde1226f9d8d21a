//! The data files that a job's accepted slices have reported.

use stevedore_types::ids::SliceIndex;
use stevedore_types::{Error, Result};

use crate::jobs::{Job, SliceState, slice};
use crate::keys::{self, Key};
use crate::view::ReadView;

/// Records read at a time.
const PAGE: usize = 1_000;

/// What the accepted slices of a job have written, and what that stands for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DataFiles {
    /// As the workers describe them: Iceberg JSON; of an unload, which name each is to get.
    pub written: Vec<String>,
    /// Locations of data files whose rows are in the written ones, as far as they are still there.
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

/// Texts under a prefix that the slice and a number within it follow.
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

/// The location of a removed file, if this is what the report says of it: at feature level 0 they are told among those
/// that were written, and reports of that time may be read later.
fn removed_at_level_0(reported: &str) -> Option<String> {
    #[derive(serde::Deserialize)]
    struct Removed {
        removed: String,
    }
    // Data files are described at length; the others in a few words.
    let is_short = reported.starts_with("{\"removed\":");
    is_short.then(|| serde_json::from_str::<Removed>(reported).ok()).flatten().map(|file| file.removed)
}
