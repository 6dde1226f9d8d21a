//! Suggests format options for a file that fails from the start.
//!
//! Takes the events of a file being loaded and passes them on. If the first record or the whole file has an error, advice from
//! format detection is appended to it. If a file yields no records although detection finds some, it fails, so a load never
//! skips it silently. Files that load successfully incur no cost here.

use std::sync::atomic::{AtomicU32, Ordering};

use stevedore_decode::charset::encoding_advice;
use stevedore_decode::fault::{Fault, FaultKind};
use stevedore_decode::sniff::Detection;
use stevedore_decode::spec::DecodeSpec;
use stevedore_files::infer::detect_failed_file;
use stevedore_files::read::{FileEvent, WorkerResources, is_fault_of_file};
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, Result, remedy};

use super::copy::Ready;
use super::unreadable::is_unreadable;
use crate::transform::BadRow;

/// Errors that name their own remedy.
const EXPLAINED_CODES: [Code; 3] = [Code::CONTAINER_ERROR, Code::GARBLED_TEXT, Code::INVALID_ENCODING];
/// Regular expressions have no negation, so the pattern lists the endings other than `fest`.
const MANIFEST_ADVICE: &str = "it is a Redshift manifest: skip it with PATTERN = '.*([^t]|[^s]t|[^e]st|[^f]est)', or load \
    the files that it lists with the MANIFEST option";

/// Whether the invalid value is the name of its column, as in a repeated header.
fn is_column_name(fault: &Fault) -> bool {
    fault
        .value
        .as_deref()
        .zip(fault.column_name())
        .is_some_and(|(value, name)| value.eq_ignore_ascii_case(name))
}

fn is_manifest(task: &FileTask, found: &Detection) -> bool {
    let has_entries =
        found.look.format.record_path == "entries" || found.first_record.iter().any(|key| key == "entries");
    task.name.ends_with("manifest") && has_entries
}

/// Runs format detection on files that fail.
#[derive(Debug)]
pub(super) struct FormatAdvisor {
    store: Store,
    spec: DecodeSpec,
    resources: WorkerResources,
    /// The last file whose row errors received advice. One detection per file is enough.
    advised: AtomicU32,
}

impl FormatAdvisor {
    pub(super) fn new(store: Store, spec: DecodeSpec, resources: WorkerResources) -> Self {
        Self { store, spec, resources, advised: AtomicU32::new(u32::MAX) }
    }

    /// With the header that the load has recognized, which therefore needs no advice.
    fn format(&self) -> FileFormat {
        self.spec.of_recognized_header().map_or_else(|| self.spec.format.clone(), |by_name| by_name.format)
    }

    /// Adds advice to the event if it needs any.
    pub(super) async fn advise(&self, task: &FileTask, event: Ready) -> Ready {
        match event {
            Ready::Rows(mut rows) => {
                // An error in the first record suggests wrong options, as does invalid UTF-8 in any record.
                // A record that FLATTEN could expand was read as intended.
                let is_telling = |error: &BadRow| {
                    (error.row == 0 && task.range_start == 0 && !error.is_item)
                        || error.fault.is_invalid_utf8
                        || error.fault.has_line_advice
                        || is_column_name(&error.fault)
                };
                if let Some(first) = rows.errors.first_mut().filter(|error| is_telling(error))
                    && self.advised.swap(task.file, Ordering::Relaxed) != task.file
                    && let Some(advice) = self.advice(task, Some(&first.fault)).await
                    && (advice.diagnostic.option.is_none() || advice.diagnostic.option != first.fault.option)
                {
                    first.fault.advise(advice.text, advice.diagnostic.option.as_deref());
                    first.fault.remedies.add_all(&advice.diagnostic.remedies);
                }
                Ready::Rows(rows)
            }
            Ready::Other(FileEvent::Failed(error))
                if is_fault_of_file(&error)
                    && !is_unreadable(&error)
                    && !EXPLAINED_CODES.iter().any(|code| error.has_code(code)) =>
            {
                Ready::Other(FileEvent::Failed(match self.advice(task, None).await {
                    Some(advice) => advised(&error, advice),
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
    async fn detect_format(&self, task: &FileTask) -> Option<Result<Detection>> {
        // Detection would describe a member that is not being loaded.
        if !self.spec.format.member_pattern.is_empty() {
            return None;
        }
        Some(detect_failed_file(task, &self.store, &self.format(), &self.resources).await)
    }

    /// `fault` is that of a row, unless the whole file has failed.
    async fn advice(&self, task: &FileTask, fault: Option<&Fault>) -> Option<Note> {
        let has_invalid_text =
            fault.is_some_and(|fault| fault.is_invalid_utf8 || fault.kind == FaultKind::InvalidEncoding);
        let found = match self.detect_format(task).await {
            Some(Ok(found)) => found,
            Some(Err(error))
                if error.has_code(&Code::INVALID_ENCODING) && self.spec.format.kind.is_text() =>
            {
                return Some(encoding_advice());
            }
            _ => return has_invalid_text.then(encoding_advice),
        };
        if is_manifest(task, &found) {
            return Some(Note::new(Code::MANIFEST, MANIFEST_ADVICE));
        }
        match found.unfit {
            // A damaged Parquet file is binary data too.
            Some(unfit) if !self.spec.format.kind.is_text() && unfit.is_binary() => None,
            Some(unfit) if self.spec.format.has_fields() => Some(unfit.note()),
            // The invalid bytes may be beyond the part of the file that was examined.
            _ => (found.advice(&self.format()).map(|advice| self.with_stated_header(advice)))
                .or_else(|| has_invalid_text.then(encoding_advice)),
        }
    }

    /// If a header is only expected by default, SKIP_HEADER counts it too, unless the format states PARSE_HEADER.
    fn with_stated_header(&self, advice: Note) -> Note {
        if self.format().parse_header
            && !self.spec.format.is_explicit("PARSE_HEADER")
            && let Some(options) = &advice.diagnostic.option
            && options.contains("SKIP_HEADER")
            && !options.contains("PARSE_HEADER")
            && let Some(cause) = advice.text.strip_suffix(options)
        {
            let text = remedy!("{}`{} PARSE_HEADER = TRUE`", cause, options);
            return Note::suggesting(advice.diagnostic.code, text);
        }
        advice
    }

    /// Returns an error if the file contains records but none was decoded.
    async fn missed(&self, task: &FileTask) -> Option<Error> {
        let found = self.detect_format(task).await?.ok().filter(|found| found.look.records > 0)?;
        let look = &found.look;
        // Detection takes lines of `null` for CSV.
        if self.spec.format.skip_null_records && !look.format.kind.is_json() {
            return None;
        }
        // Tombstones may be objects too.
        if self.spec.format.skip_null_records && self.spec.format.change_format.is_some() {
            return None;
        }
        let no_data = |format: &FileFormat| format.skip_header + u64::from(format.parse_header);
        if no_data(&look.format) + look.records as u64 <= no_data(&self.format()) {
            return None;
        }
        Some(advised(
            &Error::bad_data("the file contains records, but these options yield none"),
            found.advice(&self.format())?,
        ))
    }
}

fn advised(error: &Error, advice: Note) -> Error {
    let code = if error.has_code(&Code::UNRELATED_FILE) { Code::UNRELATED_FILE } else { Code::FILE_ERROR };
    error.with_text(format!("{}; {advice}", error.message_with_context())).diagnosed(Diagnostic {
        option: advice.diagnostic.option,
        remedies: advice.diagnostic.remedies,
        ..code.into()
    })
}
