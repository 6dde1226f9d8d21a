//! A slice report, and how it is split into chunks that fit in a replicated command.

use stevedore_proto::v1::{Diagnostic, FileNote, FileReport, ReportChunk, SliceRef, SliceTotals};

/// The size limit of a chunk as JSON in the replicated command, which must stay under 64 KiB.
const CHUNK_BYTES: usize = 44 << 10;
/// The JSON size of a file's report, excluding its first error and its note: only field names and numbers.
const FILE_BYTES: usize = 256;
/// The JSON size for a whole file without errors or a note, whose other fields are omitted.
const GOOD_FILE_BYTES: usize = 88;
/// The additional JSON size of a checksum.
const CHECKSUM_BYTES: usize = 32;
/// The JSON size of one range of a partial checksum.
const RANGE_BYTES: usize = 48;
/// The maximum number of characters kept of an error message.
const ERROR_LENGTH: usize = 2000;
/// The maximum number of characters kept of a note.
const NOTE_LENGTH: usize = 300;

/// The result of an attempt. Its data files are durable but not yet in any snapshot.
#[derive(Debug, Clone, PartialEq)]
pub struct SliceReport {
    /// One report per file task, in order. Empty for a query.
    pub files: Vec<FileReport>,
    /// Iceberg data files as JSON.
    pub data_files: Vec<String>,
    /// The locations of the data files that `data_files` replace.
    pub removed_files: Vec<String>,
    pub totals: SliceTotals,
}

impl SliceReport {
    /// Splits the report into ordered chunks. There is always at least the last chunk, which has the totals.
    pub fn chunks(self, slice: &SliceRef) -> Vec<ReportChunk> {
        let empty = || ReportChunk { slice: Some(slice.clone()), ..ReportChunk::default() };
        let mut chunks = Vec::new();
        let mut chunk = empty();
        let mut bytes = 0;
        let mut make_room = |chunk: &mut ReportChunk, bytes: &mut usize, size: usize| {
            if *bytes > 0 && *bytes + size > CHUNK_BYTES {
                chunks.push(std::mem::replace(chunk, empty()));
                *bytes = 0;
            }
            *bytes += size;
        };
        for mut file in self.files {
            shorten(&mut file.first_error, ERROR_LENGTH);
            shorten(&mut file.note, NOTE_LENGTH);
            let texts = json_bytes(&file.first_error)
                + json_bytes(&file.note)
                + file.error_diagnostic.as_ref().map_or(0, diagnostic_bytes)
                + file
                    .note_diagnostic
                    .as_ref()
                    .map_or(0, |note| diagnostic_bytes(note) + json_bytes(&file.note));
            let is_good =
                file.part == 0 && file.errors == 0 && file.first_error.is_empty() && file.note.is_empty();
            let size = if is_good { GOOD_FILE_BYTES } else { FILE_BYTES + texts };
            // The command may have a remedy twice: in the note and in the first error.
            let remedies: usize = file.remedies.iter().map(|remedy| 2 * json_bytes(remedy)).sum();
            let size = size + bound_notes(&mut file.warnings) + remedies + file.fetched.len() * RANGE_BYTES;
            make_room(&mut chunk, &mut bytes, size + file.checksum.map_or(0, |_| CHECKSUM_BYTES));
            chunk.files.push(file);
        }
        for data_file in self.data_files {
            make_room(&mut chunk, &mut bytes, json_bytes(&data_file));
            chunk.data_files.push(data_file);
        }
        for location in self.removed_files {
            make_room(&mut chunk, &mut bytes, json_bytes(&location));
            chunk.removed_files.push(location);
        }
        chunk.last = true;
        chunk.totals = Some(self.totals);
        chunks.push(chunk);
        for (sequence, chunk) in chunks.iter_mut().enumerate() {
            chunk.sequence = sequence as u32;
        }
        chunks
    }
}

/// Returns the JSON size of what is kept.
fn bound_notes(notes: &mut Vec<FileNote>) -> usize {
    const MAX_NOTES: usize = 8;
    const NAMES_AND_NUMBERS: usize = 48;
    notes.truncate(MAX_NOTES);
    notes.iter_mut().for_each(|note| shorten(&mut note.text, NOTE_LENGTH));
    let bytes = |note: &FileNote| {
        NAMES_AND_NUMBERS + json_bytes(&note.text) + note.diagnostic.as_ref().map_or(0, diagnostic_bytes)
    };
    notes.iter().map(bytes).sum()
}

fn shorten(text: &mut String, characters: usize) {
    if let Some((end, _)) = text.char_indices().nth(characters) {
        text.truncate(end);
        text.push('…');
    }
}

fn diagnostic_bytes(Diagnostic { code, file, line: _, column, value, option }: &Diagnostic) -> usize {
    const NAMES_AND_NUMBERS: usize = 112;
    let fields = [file, column, value, option].into_iter().flatten();
    NAMES_AND_NUMBERS + code.len() + fields.map(|text| json_bytes(text)).sum::<usize>()
}

/// The size of a string in JSON, including escapes.
fn json_bytes(text: &str) -> usize {
    text.chars()
        .map(|c| match c {
            '"' | '\\' => 2,
            c if c.is_ascii_control() => 6,
            c => c.len_utf8(),
        })
        .sum::<usize>()
        + 3
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use prost::Message;

    use super::*;

    fn empty(totals: SliceTotals) -> SliceReport {
        SliceReport { files: Vec::new(), data_files: Vec::new(), removed_files: Vec::new(), totals }
    }

    #[test]
    fn chunks_are_small_and_hold_everything_once_and_in_order() {
        let files: Vec<FileReport> = (0..3000)
            .map(|n| FileReport {
                file: n,
                first_error: "x".repeat((n % 50) as usize),
                ..FileReport::default()
            })
            .collect();
        let data_files: Vec<String> = (0..50).map(|n| format!("{n}{}", "d".repeat(20_000))).collect();
        let totals = SliceTotals { files: 3000, rows: 7, ..SliceTotals::default() };
        let report = SliceReport { files: files.clone(), data_files: data_files.clone(), ..empty(totals) };
        let slice = SliceRef { job_id: "j".into(), slice: 1, attempt: 1 };
        let chunks = report.chunks(&slice);
        assert!(chunks.len() > 20);
        assert!(chunks.iter().all(|chunk| chunk.encoded_len() < 48 << 10));
        assert!(chunks.iter().map(|chunk| chunk.sequence).eq(0..chunks.len() as u32));
        assert!(chunks.iter().rev().skip(1).all(|chunk| !chunk.last && chunk.totals.is_none()));
        assert_eq!(chunks.last().unwrap().totals, Some(totals));
        assert!(chunks.iter().flat_map(|chunk| chunk.files.clone()).eq(files));
        assert!(chunks.iter().flat_map(|chunk| chunk.data_files.clone()).eq(data_files));
    }

    #[test]
    fn chunks_are_small_as_commands_too() {
        let file = FileReport {
            file: u32::MAX,
            outcome: 1,
            rows: u64::MAX,
            errors: u64::MAX,
            first_error: "invalid value \"x\" for column 1".into(),
            first_error_line: u64::MAX,
            lines: u64::MAX,
            part: u32::MAX,
            note: "column \"y\" is not in the table".into(),
            checksum: Some(u64::MAX),
            is_incomplete: true,
            ..FileReport::default()
        };
        let text = serde_json::to_string(&file.first_error).unwrap();
        assert_eq!(json_bytes(&file.first_error), text.len() + 1);
        let note = serde_json::to_string(&file.note).unwrap();
        let names = [
            "file",
            "part",
            "outcome",
            "rows",
            "errors",
            "first_error",
            "first_error_line",
            "lines",
            "note",
            "is_incomplete",
        ];
        let numbers = 2 * 10 + 4 * 20 + "partially_loaded".len() + "true".len();
        let most = names.iter().map(|name| name.len() + 4).sum::<usize>() + numbers + 2;
        assert!(most <= FILE_BYTES, "{most}");
        let totals = SliceTotals::default();
        let report = SliceReport { files: vec![file; 1000], ..empty(totals) };
        for chunk in report.chunks(&SliceRef::default()) {
            assert!(chunk.files.len() * (FILE_BYTES + CHECKSUM_BYTES + text.len() + note.len()) < 48 << 10);
        }
    }

    #[test]
    fn a_report_of_nothing_is_one_chunk() {
        let report = empty(SliceTotals::default());
        let chunks = report.chunks(&SliceRef::default());
        assert_eq!(chunks.len(), 1);
        assert!(chunks[0].last);
    }
}
