//! Prints the detected format and any uncertain guesses. SQL options in the server's notes are rewritten as flags.

use std::sync::LazyLock;

use regex::{Captures, Regex};
use stevedore_types::Error;

use super::compare::HeaderChoice;
use super::report::FileReport;
use crate::load::format::FormatOptions;
use crate::load::print_message;

/// Matches an option that overrides a guess, with its value.
static OPTION: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let names = "FIELD_DELIMITER|QUOTE|DATE_ORDER|DECIMAL_SEPARATOR|ESCAPE|ENCODING|SKIP_HEADER|COMMENT_PREFIX|ERROR_ON_COLUMN_COUNT_MISMATCH";
    Regex::new(&format!(r"\b(?:{names}) = (?:'(?:[^'\\]|\\.)*'|\w+)")).ok()
});

/// Replaces each option in `text` with the flag that sets it, quoted for a shell.
pub(super) fn with_flags(text: &str) -> String {
    let text = text.replace("PARSE_HEADER = FALSE", "--header=no").replace("PARSE_HEADER = TRUE", "--header");
    let flag = |option: &Captures<'_>| {
        format!("--format-options \"{}\"", option[0].replace(r"\\", r"\\\\").replace('"', "\\\""))
    };
    match &*OPTION {
        Some(option) => option.replace_all(&text, flag).into_owned(),
        None => text,
    }
}

pub(super) fn with_flags_in_hint(error: Error) -> Error {
    match error.hint_text().filter(|_| error.kind() == stevedore_types::ErrorKind::BadData).map(with_flags) {
        Some(hint) => error.hint(hint),
        None => error,
    }
}

/// Prints the format and the notes of the files that it was detected from. `header` is `None` for JSON.
pub(super) fn print(format: &FormatOptions, files: &[FileReport], header: Option<HeaderChoice>) {
    let mut notes: Vec<String> = Vec::new();
    if let (Some(HeaderChoice::NotColumns), Some(file)) =
        (header, files.iter().find(|file| file.field_count > 0))
    {
        notes.push(format!(
            "the first line ({}) matches no column of the table and is assumed to be a row; SKIP_HEADER = {} \
             skips it",
            file.display_record(),
            format.skipped_lines().parse::<u64>().unwrap_or_default() + 1
        ));
    }
    let is_header_open = matches!(header, Some(HeaderChoice::Guessed(_)));
    for note in files.iter().flat_map(|file| file.problem.iter().chain(&file.notes)) {
        // Another file may have resolved what is ambiguous in this one.
        let is_settled = !is_header_open && note.contains("PARSE_HEADER = ")
            || ["DATE_ORDER", "DECIMAL_SEPARATOR"]
                .iter()
                .any(|option| format.has_option(option) && note.contains(&format!("stay text; {option}")));
        if !notes.contains(note) && !is_settled {
            notes.push(note.clone());
        }
    }
    notes.iter().for_each(|note| print_message(&format!("note: {}", with_flags(note))));
    print_message(&format!("format: {}", format.shown()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_become_flags_that_a_shell_passes_unchanged() {
        for (note, expected) in [
            ("PARSE_HEADER = FALSE loads it", "--header=no loads it"),
            ("use SKIP_HEADER = 2", r#"use --format-options "SKIP_HEADER = 2""#),
            (r"FIELD_DELIMITER = '\t' or 'x'", r#"--format-options "FIELD_DELIMITER = '\t'" or 'x'"#),
            (r#"QUOTE = '"' keeps"#, r#"--format-options "QUOTE = '\"'" keeps"#),
            (r"ESCAPE = '\\' reads", r#"--format-options "ESCAPE = '\\\\'" reads"#),
        ] {
            assert_eq!(with_flags(note), expected);
        }
    }
}
