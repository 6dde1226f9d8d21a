//! Checks that the title which was detected in one file of a query is as long in the others.

use futures::{StreamExt, stream};
use stevedore_decode::sniff::Detection;
use stevedore_files::infer::FileDetection;
use stevedore_files::read::is_fault_of_file;
use stevedore_proto::v1::{FileTask, StageScan};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::{Error, Result};

use super::stage_scan::StageReader;

/// The number of files that are examined at once, and in total if no lines are skipped, so that no row can be lost.
pub(super) const FILES: usize = 16;

/// `format` is what was detected for the scan.
///
/// # Errors
/// Bad data if the format would skip rows of a file, or read its title as rows.
pub(super) async fn check(scan: &StageScan, format: &FileFormat, reader: &dyn StageReader) -> Result<()> {
    let has_title = format.skip_header > 0;
    // Without a title, a header must be in the first line, which the decoder checks.
    if !format.kind.is_delimited() || !has_title && (format.parse_header || scan.files.len() < 2) {
        return Ok(());
    }
    let files =
        scan.files.iter().filter(|file| file.size > 0).take(if has_title { usize::MAX } else { FILES });
    let detections: Vec<_> = files.map(|file| detect(scan, file, reader)).collect();
    // A workbook is held in memory as a whole.
    let mut detections =
        stream::iter(detections).buffered(if format.kind == FormatKind::Xlsx { 1 } else { FILES });
    let mut first = None;
    while let Some(members) = detections.next().await {
        for file in members? {
            let first: &FileDetection = first.get_or_insert_with(|| file.clone());
            if differ(&first.detection, &file.detection) {
                let [a, b] = [first, &file]
                    .map(|file| format!("{} in '{}'", file.detection.look.format.skip_header, file.name));
                return Err(Error::bad_data(format!(
                    "the files have different numbers of title lines: {a}, {b}"
                ))
                .hint("query them separately, or declare a FILE_FORMAT with SKIP_HEADER"));
            }
        }
    }
    Ok(())
}

pub(super) async fn detect(
    scan: &StageScan,
    file: &FileTask,
    reader: &dyn StageReader,
) -> Result<Vec<FileDetection>> {
    let scan = StageScan {
        files: vec![file.clone()],
        storage: scan.storage.clone(),
        file_format: String::new(),
        ..*scan
    };
    match reader.detect(&scan, 1).await {
        // The query reports a bad file if it gets that far.
        Err(error) if is_fault_of_file(&error) => Ok(Vec::new()),
        found => found,
    }
}

/// Detection says little about a file that has no rows, or in which it finds no fields.
fn differ(first: &Detection, other: &Detection) -> bool {
    let (a, b) = (&first.look.format, &other.look.format);
    let lines_above = |format: &FileFormat| format.skip_header + u64::from(format.parse_header);
    let is_table = other.look.records > 0 && other.fields >= first.fields.min(2);
    is_table && a.skip_header != b.skip_header && lines_above(a) != lines_above(b)
}
