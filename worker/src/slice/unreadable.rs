//! Files that their store does not deliver. Their content may be valid, so they are neither rejected nor partially loaded.

use stevedore_files::read::version_of;
use stevedore_proto::v1::{CopySource, FileOutcome, FileReport};
use stevedore_status::diagnostic_of;
use stevedore_storage::Store;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, ErrorKind};

use super::SliceFailure;

/// The store through which a load reads its files.
pub(super) fn for_load(store: &Store, source: &CopySource) -> Store {
    let files = source.scan.iter().flat_map(|scan| &scan.files).filter(|task| task.size > 0);
    store.for_load(
        source.skips_unreadable.then(|| files.map(|task| (task.path.clone(), version_of(task))).collect()),
    )
}

pub(super) fn is_unreadable(error: &Error) -> bool {
    store_code(error).is_some()
}

pub(super) fn store_code(error: &Error) -> Option<Code> {
    let code = error.diagnostic().map(|found| found.code.clone()).filter(Code::is_of_store);
    // Reads from the page cache bypass the store, and report a changed file themselves.
    code.or((error.kind() == ErrorKind::Conflict).then_some(Code::UNREADABLE_FILE))
}

pub(super) fn is_reported_unreadable(report: &FileReport) -> bool {
    report.error_diagnostic.as_ref().is_some_and(|diagnostic| diagnostic_of(diagnostic).code.is_of_store())
}

/// Discards an attempt that has written a part of an unreadable file. The next attempt finds the file missing from its start, or
/// reads all of it. A pipe's batch fails instead, so that the pipe sets the file aside.
pub(super) fn discard_attempt(name: &str, report: FileReport, skips_unreadable: bool) -> SliceFailure {
    let diagnostic = report.error_diagnostic.as_ref().map(diagnostic_of).unwrap_or_default();
    SliceFailure {
        error: Error::storage(&report.first_error).diagnosed(diagnostic).in_file(name),
        permanent: skips_unreadable,
        file: Some(FileReport { outcome: FileOutcome::LeftOut.into(), rows: 0, ..report }),
    }
}
