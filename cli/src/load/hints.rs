//! Rewrites the format options in the server's hints and notes as flags that can be pasted into a shell.

use std::sync::LazyLock;

use regex::{Captures, Regex};
use stevedore_sql::load::options;
use stevedore_sql::load::plan::shell_quoted;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, ErrorKind};

use super::Load;

/// Matches consecutive format options with their values.
static OPTIONS: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let mut names: Vec<&str> =
        FormatKind::ALL.iter().flat_map(|kind| kind.traits().options).copied().collect();
    names.sort_unstable();
    names.dedup();
    let string = r"'(?:[^'\\]|\\.|'')*'";
    let option =
        format!(r"(?:TYPE|{}) = (?:{string}|\((?:{string}|[^')])*\)|[A-Za-z0-9_]+)", names.join("|"));
    Regex::new(&format!(r"\b{option}(?: {option})*")).ok()
});

/// Replaces the options in `text` with the flags that set them.
pub(crate) fn with_flags(text: &str) -> String {
    if text.contains(" = ")
        && let Some(pattern) = &*OPTIONS
    {
        return pattern.replace_all(text, |list: &Captures<'_>| flags(&list[0])).into_owned();
    }
    text.to_owned()
}

fn flags(list: &str) -> String {
    let (mut flags, mut others) = (Vec::new(), Vec::new());
    for (name, value) in options(list).unwrap_or_default() {
        match name.as_str() {
            "TYPE" => flags.push(format!("--format {}", value.to_lowercase())),
            "PARSE_HEADER" if value.eq_ignore_ascii_case("true") => flags.push("--header".to_owned()),
            "PARSE_HEADER" => flags.push("--header=no".to_owned()),
            _ => others.push(format!("{name} = {value}")),
        }
    }
    if !others.is_empty() {
        flags.push(format!("--format-options {}", shell_quoted(&others.join(" "))));
    }
    flags.join(" ")
}

/// Replaces the copy options in `text` with their flags.
pub(super) fn with_copy_flags(text: &str) -> String {
    text.replace("ON_CHANGE = REPLACE", "--on-change replace")
        .replace("ON_CHANGE = APPEND", "--on-change append")
        .replace("FORCE = TRUE", "--force")
}

/// Replaces the options that handle bad rows and warnings with their flags.
fn with_policy_flags(text: &str) -> String {
    static EXCEPTION: LazyLock<Option<Regex>> =
        LazyLock::new(|| Regex::new(r"ON_WARNING = (\w+ EXCEPT \([a-z_, ]+\)) in the COPY").ok());
    let text = text.replace("ON_ERROR = CONTINUE with REJECTS", "--rejects FILE");
    let text = text.replace("STRICT = TRUE on the table", "--strict");
    let flag = |found: &Captures<'_>| format!("--on-warning '{}'", found[1].to_lowercase());
    EXCEPTION.iter().fold(text, |text, pattern| pattern.replace_all(&text, flag).into_owned())
}

/// What to add to a note or an error, because SQL has no such remedy.
pub(super) fn for_code(code: &str, load: &Load) -> &'static str {
    if code != Code::DUPLICATE_CONTENT.as_str() {
        ""
    } else if load.replace {
        "; remove the copy, or skip it with --exclude"
    } else {
        "; if all files of the table have moved, --replace loads them again, in place of its rows"
    }
}

/// Applies [`for_code`] to the error of a load that a warning has stopped.
pub(super) fn with_code_hint(error: Error, load: &Load) -> Error {
    let aborted = error.diagnostic().filter(|found| found.code == Code::WARNING_ABORT);
    let more = aborted.and_then(|found| found.value.as_deref()).map_or("", |code| for_code(code, load));
    if more.is_empty() {
        return error;
    }
    let hint = format!("{}{more}", error.hint_text().unwrap_or("nothing was loaded"));
    error.hint(hint)
}

/// Applies [`with_flags`] to an error about the contents of a file.
pub(crate) fn error_with_flags(error: Error) -> Error {
    match error.kind() {
        // The options in its message describe the files, and are not suggestions.
        ErrorKind::BadData if error.has_code(&Code::FILES_DIFFER) => {
            error.hint_text().map(with_flags).into_iter().fold(error, Error::hint)
        }
        ErrorKind::BadData => error.reworded(with_flags).reworded(with_policy_flags),
        _ => error,
    }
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
            ("CURRENCY_SYMBOL = '$'", r#"--format-options "CURRENCY_SYMBOL = '\$'""#),
            (
                "TYPE = CSV NULL_IF = ('a)', '') PARSE_HEADER = true QUOTE = NONE; X = 1",
                r#"--format csv --header --format-options "NULL_IF = ('a)', '') QUOTE = NONE"; X = 1"#,
            ),
        ] {
            assert_eq!(with_flags(note), expected);
        }
    }
}
