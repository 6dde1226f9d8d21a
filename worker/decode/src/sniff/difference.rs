//! Suggests, for an error message, the options that a format needs in order to read a file.

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{FileFormat, FormatKind, quoted};
use stevedore_types::remedy;

use super::guesses::guess;
use super::{Confidence, Detection, SniffResult, option_text, set};
use crate::released_messages::record_path_note;

/// Describes the main difference between the `used` format and the detected one, followed by all options to set, so that one
/// retry succeeds. Returns `None` if detection finds nothing that explains why the file's records fail to load.
pub fn difference(used: &FileFormat, look: &SniffResult) -> Option<String> {
    let of_path = record_path_note(&look.notes).map(|text| Note::new(Code::RECORD_PATH, text));
    advice(used, look, of_path.as_ref()).map(|note| note.text)
}

impl Detection {
    /// Like [`difference`], with the options as a field.
    pub fn advice(&self, used: &FileFormat) -> Option<Note> {
        let is_of_path = |note: &&Note| {
            note.diagnostic.code == Code::RECORD_PATH && self.look.format.kind != FormatKind::Xml
        };
        advice(used, &self.look, self.notes.iter().find(is_of_path))
    }
}

fn advice(used: &FileFormat, look: &SniffResult, of_path: Option<&Note>) -> Option<Note> {
    let found = &suggested(used, look);
    let is_readable = match (used.kind, found.kind) {
        (FormatKind::Json, FormatKind::Ndjson) => true,
        (FormatKind::Ndjson, FormatKind::Json) => !found.record_path.is_empty(),
        // Without options that only one of them has, either reads the file.
        (FormatKind::Tsv, FormatKind::Csv) => !["QUOTE", "ESCAPE", "BRACKET_QUOTES", "ALLOW_QUOTED_NULLS"]
            .iter()
            .any(|name| found.is_explicit(name)),
        (used, found) => used == found,
    };
    if !is_readable {
        return Some(guess(remedy!("the file looks like {}: `{}`", found.kind, found)));
    }
    if used.record_path.is_empty()
        && found.record_path.is_empty()
        && let Some(note) = of_path
    {
        return Some(note.clone());
    }
    let mut names: Vec<&str> = found.explicit.iter().map(String::as_str).collect();
    // The default may be the value to return to.
    let defaults: &[&str] = match used.kind {
        FormatKind::Csv if !used.quoting_disabled => &["FIELD_DELIMITER", "QUOTE"],
        FormatKind::Csv | FormatKind::Tsv => &["FIELD_DELIMITER"],
        _ => &[],
    };
    names.splice(..0, defaults.iter().copied().filter(|name| !found.is_explicit(name)));
    names.retain(|name| used.option_text(name) != found.option_text(name));
    let cause = names.iter().find_map(|name| cause(name, used, found))?;
    let options: Vec<String> = names.iter().map(|name| option_text(found, name)).collect();
    let options = options.join(" ");
    Some(guess(remedy!("{}: `{}`", cause, options)))
}

/// The detected format, adjusted to how the statement matches columns.
fn suggested(used: &FileFormat, look: &SniffResult) -> FileFormat {
    let mut found = look.format.clone();
    // A row element is certain only if it is the default one.
    if used.kind == FormatKind::Xml && used.row_tag.is_empty() && look.confidence == Confidence::Sure {
        found.row_tag.clear();
    }
    if !used.kind.is_delimited() || !found.kind.is_delimited() || !found.header_prefix.is_empty() {
        return found;
    }
    found.explicit.retain(|name| name != "PARSE_HEADER" && name != "SKIP_HEADER");
    if used.parse_header {
        set(&mut found, "PARSE_HEADER");
    } else {
        // A single line could be either a header or data.
        let lines_above =
            if look.records > 0 { found.skip_header + u64::from(found.parse_header) } else { 0 };
        found.skip_header = lines_above.max(used.skip_header);
    }
    found.parse_header = used.parse_header;
    if used.header_pattern.is_empty() && (found.skip_header > 0 || used.skip_header > 0) {
        set(&mut found, "SKIP_HEADER");
    }
    found
}

/// Explains an option that differs. Returns `None` for options about values, whose errors have their own hints.
fn cause(option: &str, used: &FileFormat, found: &FileFormat) -> Option<String> {
    Some(match option {
        "RECORD_PATH" => "the records are inside a JSON object".to_owned(),
        "ROW_TAG" => format!("if the rows are the <{}> elements", found.row_tag),
        "RECORD_DELIMITER" if found.record_delimiter == "\r" => {
            "lines end with a carriage return only".to_owned()
        }
        "FIELD_DELIMITER" if !found.has_fields() => "each line looks like a single value".to_owned(),
        "FIELD_DELIMITER" => format!(
            "the delimiter looks like {}, not {}",
            quoted(&found.field_delimiter),
            quoted(&used.field_delimiter)
        ),
        "FIELD_WIDTHS" if used.field_widths.is_empty() => "the fields are aligned in columns".to_owned(),
        "QUOTE" if found.quoting_disabled => "quotes are a part of the values".to_owned(),
        "QUOTE" => format!("fields are quoted with {}", found.quote),
        "BRACKET_QUOTES" => "some fields are enclosed in brackets".to_owned(),
        "ESCAPE" => "quotes, delimiters or line breaks inside fields are escaped with a backslash".to_owned(),
        "TRIM_SPACE" => "fields are padded with whitespace".to_owned(),
        "COMMENT_PREFIX" => format!("lines that begin with {} are comments", found.comment_prefix),
        "HEADER_PREFIX" => format!("the header begins with {}", found.header_prefix),
        "SKIP_HEADER" if used.parse_header => format!("the header is on line {}", found.skip_header + 1),
        "SKIP_HEADER" if found.skip_header == 1 => {
            "the first line is a header (PARSE_HEADER matches its names; skipping it loads by position)"
                .to_owned()
        }
        "SKIP_HEADER" => format!("the first {} lines are not data", found.skip_header),
        "SKIP_RULE_LINES" => "some lines consist of dashes".to_owned(),
        "SKIP_REPEATED_HEADERS" => "the header is repeated".to_owned(),
        "FOOTER_PATTERN" if used.skip_footer == 0 => "the last lines are not data".to_owned(),
        _ => return None,
    })
}
