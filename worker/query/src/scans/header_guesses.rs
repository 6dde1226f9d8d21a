//! Notes when the rows of a query depend on a guess about the first lines of its files.

use futures::future::try_join_all;
use stevedore_files::infer::FileDetection;
use stevedore_proto::v1::StageScan;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_format::FormatKind;

use super::hive_partitions::is_same_name;
use super::relations::Mentions;
use super::stage_scan::{StageReader, position};
use super::titles;

/// `first` is the file from which the scan's format was detected.
pub(super) async fn notes(
    scan: &StageScan,
    first: &FileDetection,
    mentions: &Mentions,
    reader: &dyn StageReader,
) -> Result<Vec<Note>> {
    let format = &first.detection.look.format;
    let header = &first.detection.first_record;
    let mut notes = Vec::new();
    // A query that uses a name of the header confirms it.
    if !header.iter().any(|field| mentions.names.iter().any(|name| is_same_name(name, field))) {
        let guess =
            first.detection.diagnostics().into_iter().find(|note| note.diagnostic.code == Code::HEADER_GUESS);
        notes.extend(guess.map(|guess| file_note(first, &guess.text)));
    }
    // The decoder checks the other headers only for fields that are read by name. Workbooks are too costly to examine.
    let reads_positions = mentions.names.iter().any(|name| position(name).is_some());
    if !reads_positions || !format.parse_header || format.kind == FormatKind::Xlsx {
        return Ok(notes);
    }
    let others = scan.files.iter().filter(|file| file.size > 0).take(titles::FILES).skip(1);
    let detections: Vec<_> = others.map(|file| titles::detect(scan, file, reader)).collect();
    for other in try_join_all(detections).await?.iter().flatten() {
        if other.detection.first_record.iter().zip(header).any(|(field, name)| !is_same_name(field, name)) {
            let text = format!(
                "the first line is skipped as a header, but differs from that of '{}'; query the files separately",
                first.name
            );
            notes.push(file_note(other, &text));
        }
    }
    Ok(notes)
}

fn file_note(file: &FileDetection, text: &str) -> Note {
    Note::new(
        Diagnostic::from(Code::HEADER_GUESS).with_file(&file.name),
        format!("file '{}': {text}", file.name),
    )
}
