//! SETTLE_TIME and MARKER_FILE: holds back the files of a listing that may be incomplete.

use stevedore_cluster::replica::Replica;
use stevedore_state::jobs::LoadOptions;
use stevedore_state::ledger::{FileLoad, Verdicts, VersionStatus};
use stevedore_state::view::ReadView;
use stevedore_storage::{FileTally, Marker, MarkerFiles};
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::Result;
use stevedore_types::clock::Clock;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_identity::{FileEntry, FileVersion};

/// The latest modification time of a settled file.
pub(super) fn settled_until_ms(options: &LoadOptions, clock: &dyn Clock) -> Option<i64> {
    let settle_time_ms = options.settle_time_ms.filter(|ms| *ms > 0)?;
    Some(clock.to_real_ms(clock.now_ms().saturating_sub_unsigned(settle_time_ms)))
}

pub const SPENT_MARKER: &str = "the MARKER_FILE belongs to an earlier delivery, and must be written again";

/// Whether a new file has arrived after a marker that has already released other files.
pub fn is_marker_spent(
    view: &dyn ReadView,
    verdicts: &Verdicts,
    marker: &Marker,
    path: &str,
    version: &FileVersion,
) -> Result<bool> {
    /// Bounds the search among paths that are only claimed.
    const EXAMINED_PATHS: usize = 100;
    if version.last_modified_ms <= marker.written_by_ms
        || verdicts.of(view, path, version)?.status != VersionStatus::New
    {
        return Ok(false);
    }
    for earlier in verdicts.ledger().paths(view, &marker.directory, None, EXAMINED_PATHS)? {
        if verdicts.ledger().loads(view, &earlier)?.iter().any(FileLoad::is_live) {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) struct Readiness {
    after_marker: FileTally,
    cutoff_ms: Option<i64>,
    markers: Option<MarkerFiles>,
    recent: FileTally,
    unmarked: FileTally,
}

impl Readiness {
    /// Returns `None` if all files are ready. The call must precede the listing.
    pub(super) fn of(source: &ResolvedSource, options: &LoadOptions, clock: &dyn Clock) -> Option<Self> {
        // A pipe applies both options before it forms a batch.
        if options.pipe.is_some() {
            return None;
        }
        let cutoff_ms = settled_until_ms(options, clock);
        let markers = options
            .marker_file
            .as_ref()
            .map(|name| MarkerFiles::new(source.store.clone(), &source.prefix, name));
        let (recent, unmarked) = Default::default();
        (cutoff_ms.is_some() || markers.is_some()).then_some(Self {
            after_marker: FileTally::default(),
            cutoff_ms,
            markers,
            recent,
            unmarked,
        })
    }

    pub(super) async fn holds_back(
        &mut self,
        replica: &Replica,
        verdicts: &Verdicts,
        file: &FileEntry,
    ) -> Result<bool> {
        if let Some(markers) = &mut self.markers {
            if markers.is_marker(&file.path) {
                return Ok(true);
            }
            let Some(marker) = markers.marker_of(&file.path).await? else {
                self.unmarked.add(&file.path);
                return Ok(true);
            };
            if is_marker_spent(&*replica.local(), verdicts, &marker, &file.path, &file.version)? {
                self.after_marker.add(&file.path);
                return Ok(true);
            }
        }
        let is_recent = self.cutoff_ms.is_some_and(|cutoff| file.version.last_modified_ms > cutoff);
        if is_recent {
            self.recent.add(&file.path);
        }
        Ok(is_recent)
    }

    pub(super) fn notes(&self, name_of: impl Fn(&str) -> String) -> Vec<Note> {
        [
            (&self.unmarked, "the MARKER_FILE is missing"),
            (&self.after_marker, SPENT_MARKER),
            (&self.recent, "SETTLE_TIME has not passed since the last change"),
        ]
        .into_iter()
        .filter_map(|(files, reason)| {
            files.noted(Code::NOT_READY, format!("not loaded yet because {reason}"), &name_of)
        })
        .collect()
    }
}
