//! The files that VALIDATION_MODE reads: those that a COPY would claim.

use std::collections::HashMap;

use stevedore_proto::v1;
use stevedore_state::result::ClaimOutcome;
use stevedore_status::file_note;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::{Error, Result};

use super::{Load, Preview};
use crate::planner::relations::MAX_QUERY_FILES;

#[derive(Debug)]
pub struct ValidatedFiles {
    pub files: Vec<FileEntry>,
    /// Why ON_WARNING stops some of them, by position.
    stopped: HashMap<u32, v1::FileNote>,
}

impl ValidatedFiles {
    /// # Errors
    /// Those of the listing; ON_WARNING = ABORT applies to a note that the result would not show.
    pub async fn select(load: &Load) -> Result<Self> {
        let mut preview = Preview::open(load).await?;
        let mut files = Vec::new();
        while let Some((file, screened)) = preview.next().await? {
            match screened.outcome {
                ClaimOutcome::Claimed(_) => {}
                ClaimOutcome::Empty if preview.listing.selector.is_held(&file.path)? => {}
                // No later file in the listing would be loaded either.
                ClaimOutcome::OverMaxFiles => break,
                _ => continue,
            }
            if files.len() == MAX_QUERY_FILES {
                return Err(Error::exhausted(format!("more than {MAX_QUERY_FILES} files match"))
                    .hint("narrow the path, add PATTERN or FILES, or set MAX_FILES"));
            }
            files.push(file);
        }
        let notes = preview.listing.file_notes();
        let held = preview.finish().await?.held;
        let mut stopped = HashMap::new();
        for (position, file) in (0..).zip(&files) {
            stopped.extend(held.get(&file.path).map(|note| (position, file_note(note))));
        }
        if stopped.is_empty() {
            load.rules.on_warning.check(&notes)?;
        }
        Ok(Self { files, stopped })
    }

    /// Adds the notes to a check of these files.
    pub fn annotate(self, mut spec: v1::QuerySpec) -> v1::QuerySpec {
        if let Some(copy) = spec.check.as_mut().and_then(|check| check.copy.as_mut()) {
            copy.listing_notes = self.stopped;
        }
        spec
    }
}
