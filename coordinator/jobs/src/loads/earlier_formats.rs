//! Decides which loads a pipe would now read with a format that an answer has meant only for later files. Pure logic.

use stevedore_state::ledger::LoadedBy;
use stevedore_state::pipes::{FormatAnswer, OptionChange};
use stevedore_types::file_format::FileFormat;

/// These only split a file, or accept more files. An earlier file has the same values under them, or fails and keeps its rows.
const HARMLESS_OPTIONS: [&str; 7] = [
    "TYPE",
    "COMPRESSION",
    "FIELD_DELIMITER",
    "RECORD_DELIMITER",
    "SKIP_REPEATED_HEADERS",
    "ERROR_ON_COLUMN_COUNT_MISMATCH",
    "CURRENCY_SYMBOL",
];
/// Without these, only values that have one meaning are valid. So they are harmless until they replace a stated value.
/// Under a legacy encoding, a file in UTF-8 is held.
const NOTATION_OPTIONS: [&str; 5] =
    ["ENCODING", "DATE_ORDER", "DATE_FORMAT", "TIMESTAMP_FORMAT", "THOUSANDS_SEPARATOR"];

/// The changes of the named options that can give other values to a file that loaded with the format `before`.
pub fn value_changing_options<'a>(
    options: impl IntoIterator<Item = &'a str>,
    before: &FileFormat,
    after: &FileFormat,
) -> Vec<OptionChange> {
    let mut changes = Vec::new();
    for option in options {
        let is_first_notation = NOTATION_OPTIONS.contains(&option) && !before.is_explicit(option);
        let change = OptionChange {
            option: option.to_owned(),
            before: before.option_text(option),
            after: after.option_text(option),
        };
        if !HARMLESS_OPTIONS.contains(&option) && !is_first_notation && change.before != change.after {
            changes.push(change);
        }
    }
    changes
}

/// The answers whose options the user has not changed since, oldest first.
pub struct EarlierFormats(Vec<FormatAnswer>);

impl EarlierFormats {
    pub fn new(answers: &[FormatAnswer], current: &FileFormat) -> Self {
        let is_in_effect = |answer: &&FormatAnswer| {
            let option = &answer.change.option;
            let last = answers.iter().rfind(|other| other.change.option == *option);
            last.is_some_and(|last| last.change.after == current.option_text(option))
        };
        Self(answers.iter().filter(is_in_effect).cloned().collect())
    }

    /// An option that the load had another value of than the pipe has now.
    pub(super) fn change_since(&self, load: &LoadedBy) -> Option<OptionChange> {
        self.0.iter().find_map(|answer| {
            let option = &answer.change.option;
            let mut later =
                self.0.iter().filter(|other| other.change.option == *option && other.follows(load));
            let first = later.next()?;
            let last = later.next_back().unwrap_or(first);
            let change = OptionChange { after: last.change.after.clone(), ..first.change.clone() };
            (change.before != change.after).then_some(change)
        })
    }
}
