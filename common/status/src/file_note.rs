//! The note on one file, as workers and coordinators exchange it.

use stevedore_proto::v1::FileNote;
use stevedore_types::diagnostic::Note;

pub fn file_note(note: &Note) -> FileNote {
    FileNote { diagnostic: Some(crate::diagnostic_message(&note.diagnostic)), text: note.text.clone() }
}
