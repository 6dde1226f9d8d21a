//! Finds the layout that the files of a load by position are compared with, and reports the one for the next load.

use std::hash::Hasher;
use std::sync::Arc;

use futures::StreamExt;
use siphasher::sip::SipHasher13;
use stevedore_decode::spec::DecodeSpec;
use stevedore_files::read::read_file;
use stevedore_proto::v1::{FileOutcome, FileReport};
use stevedore_types::field_layout::LoadedLayout;

use super::{Input, Transforms};

/// The first files of a load that are tried, in case they have no rows or are held.
const MAX_TRIED_FILES: usize = 4;
/// The layout must fit in a command, together with the reports of other files.
const MAX_LAYOUT_BYTES: usize = 16 << 10;

impl Transforms {
    /// Stored in the ledger, so it must not change between releases.
    fn statement_digest(&self) -> u64 {
        let mut hasher = SipHasher13::new();
        hasher.write(self.source.transform.as_bytes());
        hasher.write(&self.format.skip_header.to_le_bytes());
        if self.rules.contract.rules.has_column_list || self.source.transform.is_empty() {
            self.field_ids.iter().for_each(|id| hasher.write(&id.to_le_bytes()));
        }
        hasher.finish()
    }
}

impl Input {
    fn transforms_with_layouts(&self) -> Option<&Transforms> {
        self.transforms.as_deref().filter(|_| self.transform.spec().compares_layouts())
    }

    /// Takes the layout of the last file from the location, or else that of the load's first file.
    pub(super) async fn expect_layout(&self) {
        let Some(transforms) = self.transforms_with_layouts() else { return };
        let layouts = &transforms.rules.layouts;
        if let Ok(loaded) = serde_json::from_str::<LoadedLayout>(&transforms.source.loaded_layout)
            && loaded.statement == transforms.statement_digest()
        {
            return layouts.expect(loaded.layout);
        }
        let first_files = &transforms.source.sample_files;
        if first_files.len() < 2 {
            return;
        }
        let spec = Arc::new(DecodeSpec {
            findings: None,
            batch_rows: 1,
            records_per_member: Some(1),
            ..self.transform.spec().clone()
        });
        for file in first_files.iter().filter(|file| file.size > 0).take(MAX_TRIED_FILES) {
            // The load itself reports a file that cannot be read.
            read_file(file.clone(), self.store.clone(), Arc::clone(&spec), self.resources.clone())
                .next()
                .await;
            if let Some(first) = layouts.latest() {
                return layouts.expect(first.layout);
            }
        }
    }

    pub(super) fn report_layout(&self, reports: &mut [FileReport]) {
        let Some(transforms) = self.transforms_with_layouts() else { return };
        let last_loaded = reports.iter_mut().rfind(|report| report.outcome() == FileOutcome::Loaded);
        let Some((report, latest)) = last_loaded.zip(transforms.rules.layouts.latest()) else { return };
        let loaded = LoadedLayout { statement: transforms.statement_digest(), layout: latest.layout };
        let json = serde_json::json!(loaded).to_string();
        if json.len() <= MAX_LAYOUT_BYTES && json != transforms.source.loaded_layout {
            report.layout = json;
        }
    }
}
