//! The notes of a query's stage scans, on their way from a worker to the user.

use prost::Message;
use stevedore_proto::v1::QueryNotes;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};

use crate::{note_message, note_of};

/// Leaves room for the overhead of JSON in a replicated command.
const MAX_BYTES: usize = 12 << 10;
/// The number of notes that a client gets, as for a job.
const MAX_SHOWN: usize = 8;

/// Adds a note for each file, unless it is known. Beyond the limit, only the first note of a code is kept.
pub fn add(all: &mut QueryNotes, note: &Note) {
    let (code, mut omitted) = (note.diagnostic.code.as_str(), note.unnamed_files);
    for (file, text) in note.by_file() {
        let diagnostic = Diagnostic { file: file.map(str::to_owned), ..note.diagnostic.clone() };
        let message = note_message(&Note::new(diagnostic, text));
        if all.notes.contains(&message) {
            continue;
        }
        let has_code =
            all.notes.iter().filter_map(|known| known.diagnostic.as_ref()).any(|known| known.code == code);
        if has_code && all.encoded_len() + message.encoded_len() > MAX_BYTES {
            omitted += 1;
        } else {
            all.notes.push(message);
        }
    }
    if omitted > 0 {
        *all.omitted.entry(code.to_owned()).or_default() += omitted;
    }
}

/// All notes. The first of each code counts the omitted ones.
pub fn by_file(all: &QueryNotes) -> Vec<Note> {
    let mut omitted = all.omitted.clone();
    let counted = |note: Note| Note {
        unnamed_files: omitted.remove(note.diagnostic.code.as_str()).unwrap_or(0),
        ..note
    };
    all.notes.iter().map(note_of).map(counted).collect()
}

/// The notes for a client: each text once, and the first of each code before the others.
pub fn shown(all: &QueryNotes) -> Vec<Note> {
    let (mut first, mut others) = (Vec::<Note>::new(), Vec::<Note>::new());
    for note in all.notes.iter().map(note_of) {
        if first.iter().all(|known| known.diagnostic.code != note.diagnostic.code) {
            first.push(note);
        } else if first.iter().chain(&others).all(|known| known.text != note.text) {
            others.push(note);
        }
    }
    first.append(&mut others);
    if first.len() > MAX_SHOWN {
        first.truncate(MAX_SHOWN - 1);
        first.push(Note::new(Code::WARNINGS_OMITTED, "there are more notes: read fewer files to see them"));
    }
    first
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frequent_code_hides_no_other_and_what_is_cut_is_counted() {
        let mut all = QueryNotes::default();
        for n in 0..1_000 {
            add(&mut all, &Note::new(Code::UNMATCHED_FIELDS, format!("field {n}")));
        }
        add(&mut all, &Note::new(Code::UNREAD_PARTS, "a sheet"));
        add(&mut all, &Note::new(Code::UNREAD_PARTS, "a sheet"));
        assert!(all.encoded_len() < MAX_BYTES + 100);
        assert_eq!(by_file(&all).iter().map(|note| 1 + note.unnamed_files).sum::<u64>(), 1_001);
        let shown = shown(&all);
        assert_eq!((shown.len(), shown[1].text.as_str()), (MAX_SHOWN, "a sheet"));
        assert_eq!(shown[MAX_SHOWN - 1].diagnostic.code, Code::WARNINGS_OMITTED);
    }
}
