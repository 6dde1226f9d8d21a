//! Suggests format options for a file that fails from the start.
//!
//! Takes the events of a file being loaded and passes them on. If the first record or the whole file has an error, advice from
//! format detection is appended to it. If a file yields no records although detection finds some, it fails, so a load never
//! skips it silently. Files that load successfully incur no cost here.

use std::sync::atomic::{AtomicU32, Ordering};

use stevedore_decode::sniff::{Detection, difference};
use stevedore_decode::spec::RowError;
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;
use stevedore_types::Error;
use stevedore_types::file_format::FileFormat;

use super::copy::Ready;
use crate::infer::detect_file;
use crate::read::{FileEvent, WorkerResources, is_fault_of_file};

/// For invalid bytes beyond the part of a file that is examined.
fn encoding_advice(error: &RowError) -> Option<String> {
    let advice = "if the file has another encoding, specify it, as in ENCODING = 'windows-1252'";
    error.message.ends_with("invalid UTF-8").then(|| advice.to_owned())
}

/// Runs format detection on files that fail.
#[derive(Debug)]
pub(super) struct FormatAdvisor {
    store: Store,
    format: FileFormat,
    resources: WorkerResources,
    /// The last file whose row errors received advice. One detection per file is enough.
    advised: AtomicU32,
}

impl FormatAdvisor {
    pub(super) fn new(store: Store, format: FileFormat, resources: WorkerResources) -> Self {
        Self { store, format, resources, advised: AtomicU32::new(u32::MAX) }
    }

    /// Adds advice to the event if it needs any.
    pub(super) async fn advise(&self, task: &FileTask, event: Ready) -> Ready {
        match event {
            Ready::Rows(mut rows) => {
                // An error in the first record suggests wrong options, as does invalid UTF-8 in any record.
                let is_telling = |error: &RowError| {
                    (error.row == 0 && task.range_start == 0) || error.message.contains("UTF-8")
                };
                if let Some(first) = rows.errors.first_mut().filter(|error| is_telling(error))
                    && self.advised.swap(task.file, Ordering::Relaxed) != task.file
                    && let Some(advice) = self.advice(task).await.or_else(|| encoding_advice(first))
                {
                    first.message = format!("{}; {advice}", first.message);
                }
                Ready::Rows(rows)
            }
            Ready::Other(FileEvent::Failed(error)) if is_fault_of_file(&error) => {
                Ready::Other(FileEvent::Failed(match self.advice(task).await {
                    Some(advice) => {
                        let said = format!("{}; {advice}", error.message_with_context());
                        Error::new(error.kind(), said).retryable(error.is_retryable())
                    }
                    None => error,
                }))
            }
            Ready::Other(FileEvent::Finished(totals))
                if totals.rows == 0 && task.size > 0 && task.range_end == 0 =>
            {
                match self.missed(task).await {
                    Some(error) => Ready::Other(FileEvent::Failed(error)),
                    None => Ready::Other(FileEvent::Finished(totals)),
                }
            }
            event => event,
        }
    }

    /// Advice is best effort. If detection fails, the file already has its own error.
    async fn detect_format(&self, task: &FileTask) -> Option<Detection> {
        detect_file(task, &self.store, None, &self.resources).await.ok()
    }

    async fn advice(&self, task: &FileTask) -> Option<String> {
        let found = self.detect_format(task).await?;
        match found.unfit {
            // A damaged Parquet file is binary data too.
            Some(_) if !self.format.kind.is_text() && found.look.likely_encoding.is_some() => None,
            Some(unfit) if self.format.has_fields() => Some(unfit.to_string()),
            _ => difference(&self.format, &found.look),
        }
    }

    /// Returns an error if the file contains records but none was decoded.
    async fn missed(&self, task: &FileTask) -> Option<Error> {
        let look = self.detect_format(task).await.map(|found| found.look).filter(|look| look.records > 0)?;
        let no_data = |format: &FileFormat| format.skip_header + u64::from(format.parse_header);
        if no_data(&look.format) + look.records as u64 <= no_data(&self.format) {
            return None;
        }
        let advice = difference(&self.format, &look)?;
        Some(Error::bad_data(format!("the file contains records, but these options yield none; {advice}")))
    }
}
