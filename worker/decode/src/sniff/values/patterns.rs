//! Detects DATE_FORMAT and TIMESTAMP_FORMAT for columns whose values all match one well-known pattern.

use stevedore_types::datetime_pattern::Element;
use stevedore_types::diagnostic::Note;
use stevedore_types::file_format::{FileFormat, quoted};
use stevedore_types::remedy;

use super::dates::{UNKNOWN_CENTURY, UNLIKELY_YEARS};
use super::{Column, is_unset, values_of};
use crate::parse::notation::{Notation, type_of};
use crate::parse::pattern::KnownPattern;
use crate::sniff::guesses::guess;
use crate::sniff::records::Record;
use crate::sniff::set;

pub(super) fn detect(
    format: &mut FileFormat,
    table: &[Record<'_>],
    columns: &[Column],
    notes: &mut Vec<Note>,
) {
    let asked = format.clone();
    for (place, column) in columns.iter().enumerate() {
        let Some(first) = values_of(table, place).next() else { continue };
        let first = first.trim();
        if type_of(first.as_bytes(), Notation::of(&asked)).is_some() {
            continue;
        }
        let reads_all = |known: &KnownPattern| {
            values_of(table, place).all(|text| known.read(text.trim().as_bytes()).is_some())
        };
        let Some(known) =
            KnownPattern::matching(first.as_bytes()).find(|known| known.is_clear && reads_all(known))
        else {
            continue;
        };
        let elements = known.pattern.elements();
        let has_time = elements.contains(&Element::Minute);
        let option = if has_time { "TIMESTAMP_FORMAT" } else { "DATE_FORMAT" };
        let is_unlikely = |text: &str| {
            known.year(text.trim().as_bytes()).is_some_and(|year| UNLIKELY_YEARS.contains(&year))
        };
        if elements.contains(&Element::ShortYear)
            && is_unset(&asked, option)
            && let Some(value) = values_of(table, place).find(|text| is_unlikely(text))
        {
            notes.push(column.kept_as_text(
                &value,
                UNKNOWN_CENTURY,
                &format!("{option} = {}", quoted(&known.text)),
            ));
            continue;
        }
        if !is_unset(format, option) {
            continue;
        }
        let value = if has_time { &mut format.timestamp_format } else { &mut format.date_format };
        value.clone_from(&known.text);
        set(format, option);
        let years = if elements.contains(&Element::ShortYear) { " from 1970 to 2069" } else { "" };
        notes.push(guess(remedy!(
            "values like {} are assumed to be dates{}; use `{} = AUTO` to keep them as text",
            first,
            years,
            option
        )));
    }
}
