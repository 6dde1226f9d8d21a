//! Selects the files that VALIDATION_MODE reads, as a COPY would claim them.

use std::collections::HashMap;

use stevedore_cluster::replica::Replica;
use stevedore_proto::v1;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{ClaimRule, LoadOptions};
use stevedore_state::ledger::TableLedger;
use stevedore_state::result::ClaimOutcome;
use stevedore_status::file_note;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::diagnostic::warnings::OnWarning;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_identity::FileEntry;
use stevedore_types::ids::FileIndex;
use stevedore_types::{Error, Result};

use super::duplicates::Duplicates;
use super::relations::MAX_QUERY_FILES;
use super::row_sample::RowSampler;
use super::screening::Screening;

#[derive(Debug, Default)]
pub struct ValidatedFiles {
    pub files: Vec<FileEntry>,
    /// Why ON_WARNING stops some of them, by position.
    stopped: HashMap<u32, v1::FileNote>,
}

impl ValidatedFiles {
    /// # Errors
    /// Those of the listing; ON_WARNING = ABORT applies to a note that the result would not show.
    pub async fn select(
        replica: &Replica,
        table: &Table,
        source: &ResolvedSource,
        rule: ClaimRule,
        options: &LoadOptions,
        on_warning: &OnWarning,
        sampler: Option<&RowSampler<'_>>,
    ) -> Result<Self> {
        // Files whose rows were all rejected are read, to show why.
        let mut screening =
            Screening::open(replica, table, source, rule, options, async { Ok(None) }).await?;
        let mut duplicates =
            Duplicates::open(replica, TableLedger::of(table), source, options.on_change, on_warning)?;
        duplicates.sampler = sampler;
        let (mut listing, mut selected) = (source.files_to_load(options.manifest)?, Self::default());
        while let Some(file) = listing.next().await? {
            if screening.holds_back(&file).await? {
                continue;
            }
            let mut screened = screening.screen(&file, selected.files.len() as u32).await?;
            match screened.outcome {
                ClaimOutcome::Claimed(_) => {}
                ClaimOutcome::Empty if on_warning.first_of(&screened.notes).is_some() => {}
                // No later file in the listing would be loaded either.
                ClaimOutcome::OverMaxFiles => break,
                _ => continue,
            }
            if !rule.force && on_warning.applies_to(&Code::DUPLICATE_CONTENT) {
                screened.notes.extend(duplicates.check(FileIndex(selected.files.len() as u32), &file).await?);
            }
            selected.add(file, on_warning.first_of(&screened.notes))?;
        }
        if selected.stopped.is_empty() {
            on_warning.check(&screening.notes())?;
            on_warning.check(&listing.typed_notes(|path| source.name_of(path).to_owned()))?;
        }
        Ok(selected)
    }

    fn add(&mut self, file: FileEntry, stopping: Option<&Note>) -> Result<()> {
        if self.files.len() == MAX_QUERY_FILES {
            return Err(Error::exhausted(format!("more than {MAX_QUERY_FILES} files match"))
                .hint("narrow the path, add PATTERN or FILES, or set MAX_FILES"));
        }
        self.stopped.extend(stopping.map(|note| (self.files.len() as u32, file_note(note))));
        self.files.push(file);
        Ok(())
    }

    /// Adds the notes to a check of these files.
    pub fn annotate(self, mut spec: v1::QuerySpec) -> v1::QuerySpec {
        if let Some(copy) = spec.check.as_mut().and_then(|check| check.copy.as_mut()) {
            copy.listing_notes = self.stopped;
        }
        spec
    }
}
