//! Notes: non-fatal information about a load for its user.
//!
//! Workers add notes about files that loaded, which count once their slice is accepted. The leader adds notes while listing.
//! Only the first few are kept, truncated and without duplicates. [`crate::warnings`] has them for each file.

/// Maximum number of notes per job.
pub const MAX_NOTES: usize = 8;

/// Maximum length of a note, in characters.
pub const MAX_NOTE_CHARS: usize = 300;

/// Adds a note as one truncated line, unless it is a duplicate or the limit is reached.
pub(crate) fn add(notes: &mut Vec<String>, note: &str) {
    let short = shortened(note);
    if !short.is_empty() && notes.len() < MAX_NOTES && !notes.contains(&short) {
        notes.push(short);
    }
}

/// The text as it is stored.
pub(crate) fn shortened(note: &str) -> String {
    one_line(note, MAX_NOTE_CHARS)
}

pub(crate) fn one_line(note: &str, max_chars: usize) -> String {
    let note = note.trim();
    let plain = |c: char| if c.is_control() { ' ' } else { c };
    let mut short: String = note.chars().take(max_chars).map(plain).collect();
    if note.chars().nth(max_chars).is_some() {
        short.pop();
        short.push('…');
    }
    short
}

pub(crate) fn add_all<'a>(notes: &mut Vec<String>, new: impl IntoIterator<Item = &'a String>) {
    for note in new {
        add(notes, note);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_are_few_short_and_each_there_once() {
        let mut notes = Vec::new();
        for note in ["", "  ", "one", "one ", "two\nlines"] {
            add(&mut notes, note);
        }
        assert_eq!(notes, ["one", "two lines"]);
        let long = "ü".repeat(MAX_NOTE_CHARS + 1);
        add(&mut notes, &long);
        add(&mut notes, &long);
        assert_eq!(notes.len(), 3);
        assert!(notes[2].chars().count() == MAX_NOTE_CHARS && notes[2].ends_with("ü…"), "{}", notes[2]);
        add_all(&mut notes, &(0..20).map(|n| format!("note {n}")).collect::<Vec<_>>());
        assert_eq!(notes.len(), MAX_NOTES);
        assert_eq!(notes[7], "note 4");
    }
}
