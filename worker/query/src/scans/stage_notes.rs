//! Passes on what the readers of a stage scan discard, as notes of the query.

use std::sync::Arc;
use std::task::Poll;

use futures::{StreamExt, stream};
use stevedore_compute::execution::progress::ScanProgress;
use stevedore_decode::findings::{FileKey, Findings};
use stevedore_files::read::findings_key;
use stevedore_proto::v1::FileTask;
use stevedore_types::diagnostic::Code;

use super::stage_scan::Batches;

/// Reports the files that have ended when it is dropped.
pub(super) struct StageNotes {
    pub(super) findings: Arc<Findings>,
    files: Vec<(FileKey, String)>,
    progress: Arc<ScanProgress>,
}

impl StageNotes {
    pub(super) fn new(files: &[FileTask], progress: Arc<ScanProgress>) -> Self {
        let files = files.iter().map(|file| (findings_key(file), file.name.clone())).collect();
        Self { findings: Arc::default(), files, progress }
    }

    /// Reports before the stream ends, or when a LIMIT drops it.
    pub(super) fn after(self, batches: Batches) -> Batches {
        let mut notes = Some(self);
        let end = stream::poll_fn(move |_| {
            drop(notes.take());
            Poll::Ready(None)
        });
        batches.chain(end).boxed()
    }
}

impl Drop for StageNotes {
    fn drop(&mut self) {
        for (key, name) in &self.files {
            let mut notes = self.findings.of_file(*key).notes;
            // The query itself says what it selects.
            notes.retain(|note| note.diagnostic.code != Code::UNSELECTED_PARTS);
            notes.iter_mut().for_each(|note| note.diagnostic.file = Some(name.clone()));
            self.progress.add_notes(notes);
        }
    }
}
