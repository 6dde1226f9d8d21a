//! How a pipe lists its location, and what that costs. Feature level 6.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::FileEntry;

use super::{PipeId, Progress, keys};
use crate::keys::read;
use crate::view::ReadView;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListingPace {
    pub mode: ListingMode,
    /// From the last listing to the next. `None` unless the pipe shares the budget of its stage.
    pub pause_ms: Option<u64>,
    /// At this pace. Zero in a store that does not charge for requests.
    pub requests_per_day: u64,
    pub sweep: Sweep,
    /// `None` while a poll would skip nothing.
    pub poll_start: Option<PollStart>,
    /// The name of the first file that a poll did not find, or would not have.
    pub late_file: Option<String>,
}

/// What the next listing covers, and why.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ListingMode {
    /// The pipe is outside the budget: it has LIST_INTERVAL, or its requests are free.
    #[default]
    Unbudgeted,
    /// Sweeps find the files whose events were lost.
    Events,
    /// A poll would save little: the location is small, or PURGE empties it.
    Small,
    /// It has a [late file](ListingPace::late_file).
    Unordered,
    /// A delivery or a snapshot may be arriving, whose files belong together.
    Delivering,
    /// The only mode that does not list everything each time.
    Polling,
}

/// The last complete listing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sweep {
    pub started_on_ms: UnixMillis,
    pub duration_ms: u64,
    pub requests: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PollStart {
    /// A poll lists the paths that sort after this one.
    pub after: String,
    /// The file that follows, if a poll covers only a part of its directory. If it is gone, the directory may have been overwritten.
    pub first_file: Option<FileEntry>,
}

/// CREATE OR REPLACE PIPE clears the last listing, and so starts over.
pub fn listing_pace(view: &dyn ReadView, pipe: PipeId, progress: &Progress) -> Result<ListingPace> {
    if progress.listing.is_none() {
        return Ok(ListingPace::default());
    }
    Ok(read(view, &keys::listing_pace(pipe))?.unwrap_or_default())
}
