//! The format options under which a held file may load: the difference between its detected format and that of the load.

use stevedore_types::diagnostic::setting::{NUMBER_OPTIONS, Setting, Settings};
use stevedore_types::drift::{Answer, Change, DetectedLayout, Profile, Question};
use stevedore_types::file_format::{FileFormat, FormatKind, quoted};

use super::values::DATE_OPTIONS;

/// Options that could drop or misplace the values of a later file without holding it. Patterns replace the counts of lines.
const UNSAFE_OPTIONS: [&str; 9] = [
    "SKIP_HEADER",
    "SKIP_FOOTER",
    "PARSE_HEADER",
    "ERROR_ON_COLUMN_COUNT_MISMATCH",
    "MISSING_FIELD_AS",
    "ENCODING_ERROR_MODE",
    "NULL_IF",
    "ALLOW_QUOTED_NULLS",
    "TYPE",
];
/// Detection does not state these if a file has their defaults, to which a feed may return.
const REVERSIBLE_OPTIONS: [&str; 4] = ["FIELD_DELIMITER", "RECORD_DELIMITER", "HEADER_PREFIX", "RECORD_PATH"];
/// Under a new value of these, files of the earlier layout still load.
const COMPATIBLE_OPTIONS: [&str; 7] = [
    "HEADER_PATTERN",
    "SKIP_HEADER",
    "FOOTER_PATTERN",
    "SKIP_REPEATED_HEADERS",
    "SKIP_RULE_LINES",
    "TRIM_SPACE",
    "SKIP_NULL_RECORDS",
];
/// With more of them, the pattern of a header would not survive a rename.
const NAMES_IN_HEADER_PATTERN: usize = 2;

/// Options by their names, with their values in SQL.
type Options = Vec<(String, String)>;

/// Another way to read a file. Only trying it shows whether it is right.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Layout {
    options: Options,
    /// Those that the file's numbers and dates seem to need too.
    notations: Options,
}

impl Layout {
    pub fn changes(&self) -> Vec<Change> {
        let change = |(option, value): (String, String)| Change::SetFormat { option, value };
        self.options.iter().cloned().map(change).collect()
    }

    /// The same with the detected notations. `None` if there are none.
    pub fn with_notations(&self) -> Option<Self> {
        let options = [&self.options[..], &self.notations].concat();
        (!self.notations.is_empty()).then_some(Self { options, notations: Vec::new() })
    }

    /// `changes` are those of this layout, with what the COPY needs besides.
    pub fn question(&self, changes: Vec<Change>) -> Question {
        let options: Vec<String> =
            self.options.iter().map(|(name, value)| format!("{name} = {value}")).collect();
        let is_compatible = self.options.iter().all(|(name, _)| COMPATIBLE_OPTIONS.contains(&name.as_str()));
        let effect = if is_compatible { "still load" } else { "may then be held" };
        let text = format!(
            "read this and all later files with {}; files of the earlier layout {effect}",
            options.join(" ")
        );
        let mut findings: Vec<&str> = self.options.iter().map(|(name, _)| describe_option(name)).collect();
        findings.dedup();
        Question::new(
            format!("it has {}", findings.join(" and ")),
            "Has the format changed?",
            vec![Answer::new(text, changes)],
        )
    }

    fn set(&mut self, option: &str, value: String) {
        if NUMBER_OPTIONS.contains(&option) || DATE_OPTIONS.contains(&option) {
            self.notations.push((option.to_owned(), value));
        } else {
            self.options.push((option.to_owned(), value));
        }
    }

    /// Keeps the pattern that the load has, so that earlier files still load.
    fn extend_pattern(&mut self, option: &str, used: &str, pattern: &str) {
        if used.is_empty() {
            self.set(option, quoted(pattern));
        } else if !used.contains(pattern) {
            self.set(option, quoted(&format!("{used}|{pattern}")));
        }
    }
}

fn describe_option(option: &str) -> &'static str {
    match option {
        "HEADER_PATTERN" | "SKIP_HEADER" | "HEADER_PREFIX" | "COMMENT_PREFIX" => {
            "other lines above its header"
        }
        "FOOTER_PATTERN" => "a new footer",
        "FIELD_DELIMITER" => "another delimiter",
        "RECORD_PATH" | "ROW_TAG" => "its records in another wrapper",
        "SHEET" => "its table on another sheet",
        "SHEET_PATTERN" => "rows on other sheets",
        "ENCODING" => "another encoding",
        _ if NUMBER_OPTIONS.contains(&option) || DATE_OPTIONS.contains(&option) => "another notation",
        _ => "another layout",
    }
}

/// The detected layout, and then the one that the file's error names. `used` is the format of the load.
pub fn possible_layouts(profile: &Profile, used: &FileFormat) -> Vec<Layout> {
    let suggested = profile.stop.as_ref().and_then(|stop| Settings::parse(stop.options.as_deref()?));
    let detected = profile
        .layout
        .as_ref()
        .filter(|_| !profile.lacks_only_sheets())
        .map(|detected| difference(detected, used));
    let mut layouts: Vec<Layout> =
        detected.into_iter().chain(suggested.map(|options| from_error(&options, used))).collect();
    layouts.retain(|layout| !layout.options.is_empty());
    layouts.dedup();
    layouts
}

/// Whether the file is of another type than the load reads, so that its names and values mean nothing.
pub fn is_of_other_type(profile: &Profile, used: &FileFormat) -> bool {
    profile.layout.as_ref().is_some_and(|found| used.kind.is_delimited() && !found.format.kind.is_delimited())
}

fn difference(DetectedLayout { format: found, first_record }: &DetectedLayout, used: &FileFormat) -> Layout {
    let mut layout = Layout::default();
    let kind = if can_read(used.kind, found) { used.kind } else { found.kind };
    if kind != used.kind {
        layout.set("TYPE", kind.to_string());
    }
    let mut options: Vec<&str> = found.explicit.iter().map(String::as_str).collect();
    options.extend(REVERSIBLE_OPTIONS.into_iter().filter(|option| !found.is_explicit(option)));
    options.retain(|option| kind.traits().options.contains(option) && !UNSAFE_OPTIONS.contains(option));
    for option in options {
        let value = found.option_text(option);
        match option {
            "FOOTER_PATTERN" => layout.extend_pattern(option, &used.footer_pattern, &found.footer_pattern),
            _ if value != used.option_text(option)
                && !layout.options.iter().any(|(known, _)| known == option) =>
            {
                layout.set(option, value);
            }
            _ => {}
        }
    }
    let has_other_title = found.skip_header != used.skip_header || !used.header_pattern.is_empty();
    let needs_pattern = match used.parse_header {
        true => has_other_title,
        // The load would recognize the header, were it not for the lines above it.
        false => {
            !used.is_explicit("PARSE_HEADER") && found.parse_header && found.skip_header > used.skip_header
        }
    };
    if kind.is_delimited() && found.header_prefix.is_empty() && needs_pattern {
        add_header_pattern(&mut layout, first_record, used);
    }
    layout
}

fn can_read(used: FormatKind, found: &FileFormat) -> bool {
    match (used, found.kind) {
        (FormatKind::Json, FormatKind::Ndjson)
        | (FormatKind::Csv, FormatKind::Tsv)
        | (FormatKind::Tsv, FormatKind::Csv) => true,
        (FormatKind::Ndjson, FormatKind::Json) => !found.record_path.is_empty(),
        (used, found) => used == found,
    }
}

/// The pattern matches the first names, with any delimiter and quotes.
fn add_header_pattern(layout: &mut Layout, header: &[String], used: &FileFormat) {
    let names = header.iter().filter_map(|name| name.trim().lines().next()).take(NAMES_IN_HEADER_PATTERN);
    let names: Vec<String> = names.map(regex::escape).collect();
    let is_found = !used.header_pattern.is_empty()
        && regex::Regex::new(&used.header_pattern)
            .is_ok_and(|pattern| pattern.is_match(&header.join(&used.field_delimiter)));
    if names.is_empty() || is_found {
        return;
    }
    layout.extend_pattern("HEADER_PATTERN", &used.header_pattern, &format!(r"^\W*{}", names.join(r"\W+")));
    if used.skip_header > 0 {
        layout.set("SKIP_HEADER", "0".to_owned());
    }
}

fn from_error(options: &Settings, used: &FileFormat) -> Layout {
    let mut layout = Layout::default();
    for Setting { name, value } in &options.0 {
        // An error's other encodings are only examples, and most of them would load any file as the wrong letters.
        let is_example = name == "ENCODING" && value != "'UTF-8'";
        if is_example || UNSAFE_OPTIONS.contains(&name.as_ref()) {
            continue;
        }
        let earlier = used.option_text(name);
        let patterns = earlier.strip_suffix('\'').zip(value.strip_prefix('\''));
        match patterns.filter(|_| name == "FOOTER_PATTERN" && !used.footer_pattern.is_empty()) {
            Some((start, end)) => layout.set(name, format!("{start}|{end}")),
            None => layout.set(name, value.to_string()),
        }
    }
    layout
}
