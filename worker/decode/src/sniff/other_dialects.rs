//! Looks for a delimiter, quote, escape or line ending beyond the usual ones, if the best usual dialect explains the text badly.
//!
//! Any symbol is a candidate, so most findings are only proposed. A list of dates, addresses, paths or codes also has the same
//! symbols in every line, and stays one column.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{FileFormat, FormatKind, quoted};
use stevedore_types::remedy;

use super::cells::Class;
use super::guesses::doubt;
use super::long_delimiters::{MAX_CHARS, SYMBOLS};
use super::records::{Cell, Record, records};
use super::separators::{is_number_with_commas, separation, splits_times, usual_width};
use super::table_top::{FirstRecord, MAX_PREAMBLE_ROWS, first_record, text as cell_text};
use super::title::is_typed;
use super::{option_text, set, spaces};

/// Limits on the text that candidates are taken from, and on the records that they are tried on.
const SCANNED_BYTES: usize = 8 << 10;
const TRIED_RECORDS: usize = 200;
const MAX_CANDIDATES: usize = 24;
/// The highest [`tidiness`].
const TIDY: usize = 10;
/// The share of lines that a delimiter must split equally.
const MIN_SHARE: f64 = 0.95;
/// These join the parts of dates, paths, addresses and codes.
const JOINERS: &str = r".-_/\+:@";
/// These rarely occur inside a value.
const SEPARATORS: &str = ",;|~^§¦¬";
/// These come in pairs.
const BRACKETS: &str = "()[]{}<>\"'“”„‘’«»";
/// What programs put before the line break, so that values can contain line breaks.
const ENDING_SYMBOLS: &str = "|~^&*#@!$;+";
const MAX_ENDING_BYTES: usize = 8;

/// How the usual dialects read a text.
pub(super) struct Reading<'r, 'a> {
    pub(super) format: &'r FileFormat,
    /// Without a likely footer.
    pub(super) text: &'a str,
    pub(super) is_whole: bool,
    /// The records below the titles.
    pub(super) table: &'r [Record<'a>],
    /// Whether the line above `table` has been skipped, and may be the header of another dialect.
    pub(super) has_title: bool,
    pub(super) is_delimiter_open: bool,
}

pub(super) enum Finding {
    /// A header and its typed values prove this delimiter.
    Delimiter(String),
    Doubt(Note),
}

/// The records of a text in another format, if nearly all have the same number of fields.
struct Table<'a> {
    format: FileFormat,
    titles: usize,
    records: Vec<Record<'a>>,
}

impl<'a> Reading<'_, 'a> {
    pub(super) fn find_other(&self, is_asked: &dyn Fn(&str) -> bool) -> Option<Finding> {
        let head = &self.text[..self.text.floor_char_boundary(SCANNED_BYTES)];
        let mut delimiters = if self.is_delimiter_open { frequent_symbols(head) } else { Vec::new() };
        delimiters
            .retain(|delimiter| !delimiter.contains([self.format.quote, self.format.escape.unwrap_or('"')]));
        let is_open = |option: &str| self.format.kind == FormatKind::Csv && !is_asked(option);
        let quote = || is_open("QUOTE").then(|| self.other_quote(head, &delimiters))?;
        let ending = || is_open("RECORD_DELIMITER").then(|| self.other_ending())?;
        let escape = || {
            (is_open("ESCAPE") && !(self.format.quoting_disabled && is_asked("QUOTE")))
                .then(|| self.other_escape())?
        };
        let doubt = ending().or_else(quote).map(Finding::Doubt);
        doubt.or_else(|| self.other_delimiter(&delimiters)).or_else(|| escape().map(Finding::Doubt))
    }

    /// The format with other values for some options. Its quoting is detected again, unless it is one of them.
    fn variant(&self, options: &[&str], change: impl FnOnce(&mut FileFormat)) -> FileFormat {
        let mut format = self.format.clone();
        change(&mut format);
        options.iter().for_each(|option| set(&mut format, option));
        separation(&format, self.text, self.is_whole).format
    }

    fn table_in(&self, format: FileFormat) -> Option<Table<'a>> {
        let found = records(&format, self.text, self.is_whole, TRIED_RECORDS);
        let mut records = found.records;
        let is_remark = |record: &Record<'_>| record.filled() < 2;
        let titles = records.iter().take(MAX_PREAMBLE_ROWS).take_while(|record| is_remark(record)).count();
        records.drain(..titles);
        records.pop_if(|last| last.cells.len() == 1);
        let width = records.first()?.cells.len();
        let equal = records.iter().filter(|record| record.cells.len() == width).count();
        let is_regular = equal as f64 >= MIN_SHARE * records.len() as f64
            && 2 * records.iter().filter(|record| is_remark(record)).count() < records.len();
        (is_regular && !found.is_unclosed && records.len() > 1).then_some(Table { format, titles, records })
    }

    fn other_delimiter(&self, delimiters: &[String]) -> Option<Finding> {
        let own = &self.format.field_delimiter;
        let (width, _) = usual_width(self.table);
        let first_width = self.table.first().map_or(0, |first| first.cells.len());
        let is_ragged = self.table.iter().any(|record| record.cells.len() != first_width);
        let others = delimiters.iter().filter(|other| *other != own);
        let tables = others.filter_map(|other| {
            let format =
                self.variant(&["FIELD_DELIMITER"], |format| format.field_delimiter.clone_from(other));
            self.table_in(format).filter(|table| table.has_fields(self.text))
        });
        let best = tables.max_by_key(|table| {
            (tidiness(&table.records), Reverse(table.titles), table.has_header(), fit(&table.records, own))
        })?;
        let other = &best.format.field_delimiter;
        let has_lost_header = self.has_title && best.titles == 0;
        let is_unexplained = width < 2 || (is_ragged || has_lost_header) && best.width() >= width;
        let (tidiness, own_tidiness) = (tidiness(&best.records), tidiness(self.table));
        let is_better = is_unexplained
            || tidiness == TIDY && own_tidiness < TIDY
            || fit(&best.records, own) > fit(self.table, other);
        // A few values may end with a symbol.
        if !is_better || tidiness + 1 < own_tidiness {
            return None;
        }
        let is_usual = [",", ";", "|", "\t"].contains(&other.as_str());
        if is_unexplained && best.has_header() && best.records.len() > 2 && !is_usual && !best.is_joined() {
            return Some(Finding::Delimiter(other.clone()));
        }
        let reading = match width {
            0 | 1 => "each line is assumed to be a single value".to_owned(),
            _ => format!("the delimiter is assumed to be {}", quoted(own)),
        };
        Some(Finding::Doubt(doubt(remedy!(
            "{}, but {} splits the lines into {} fields; use `{}` for that",
            reading,
            quoted(other),
            best.width(),
            option_text(&best.format, "FIELD_DELIMITER")
        ))))
    }

    fn other_quote(&self, head: &str, delimiters: &[String]) -> Option<Note> {
        let own = &self.format.field_delimiter;
        let mut counts = [0_usize; 128];
        head.bytes().filter(u8::is_ascii_punctuation).for_each(|byte| counts[usize::from(byte)] += 1);
        let quotes = (0..128).map(char::from).filter(|quote| {
            counts[*quote as usize] >= 4 && *quote != self.format.quote && !"\"()[]{}<>\\".contains(*quote)
        });
        let pairs = quotes.flat_map(|quote| {
            let delimiters = std::iter::once(own).chain(delimiters);
            delimiters
                .filter(move |delimiter| surrounds_fields(head, delimiter, quote))
                .map(move |delimiter| (delimiter, quote))
        });
        let tables = pairs.filter_map(|(delimiter, quote)| {
            let format = self.variant(&["FIELD_DELIMITER", "QUOTE"], |format| {
                (format.field_delimiter, format.quote, format.quoting_disabled) =
                    (delimiter.clone(), quote, false);
            });
            self.table_in(format).filter(Table::has_enclosed_columns)
        });
        let table =
            tables.max_by_key(|table| (tidiness(&table.records), table.format.field_delimiter.len()))?;
        let mut options = option_text(&table.format, "QUOTE");
        if table.format.field_delimiter != *own {
            options = format!("{} {options}", option_text(&table.format, "FIELD_DELIMITER"));
        }
        Some(doubt(remedy!(
            "{} encloses the texts of several columns, and is kept in the values; use `{}` to remove it",
            quoted(&table.format.quote.to_string()),
            options
        )))
    }

    /// A symbol before the quotes that break their fields.
    fn other_escape(&self) -> Option<Note> {
        let is_broken = |record: &&Record<'_>| record.cells.iter().any(|cell| cell.is_broken());
        // Such quotes may have been taken for ordinary characters.
        let quoting = FileFormat { quoting_disabled: false, ..self.format.clone() };
        let requoted = self
            .format
            .quoting_disabled
            .then(|| records(&quoting, self.text, self.is_whole, TRIED_RECORDS).records);
        let line = requoted.as_deref().unwrap_or(self.table).iter().find(is_broken)?.text;
        let quote = self.format.quote;
        let is_symbol = |c: &char| c.is_ascii_punctuation() && !self.format.field_delimiter.contains(*c);
        let mut escapes = line.split(quote).filter_map(|before| before.chars().next_back()).filter(is_symbol);
        let format = escapes.find_map(|escape| {
            let format = FileFormat { escape: Some(escape), ..quoting.clone() };
            let found = records(&format, self.text, self.is_whole, usize::MAX);
            (!found.is_unclosed && !found.records.iter().any(|record| is_broken(&record))).then_some(format)
        })?;
        Some(doubt(remedy!(
            "some quotes in values are not doubled, but follow a symbol; use `{}` if that escapes them",
            option_text(&format, "ESCAPE")
        )))
    }

    fn other_ending(&self) -> Option<Note> {
        let (text, delimiter) = (self.text, self.format.field_delimiter.as_str());
        let opens_fields = |symbol: char| {
            let mut fields = text.lines().take(TRIED_RECORDS).flat_map(|line| line.split(delimiter));
            fields.any(|field| {
                field.strip_prefix(symbol).is_some_and(|rest| rest.starts_with(char::is_alphanumeric))
            })
        };
        let (ending, ended_lines) = common_ending(text)?;
        // The rest is the quote of the last field.
        let ending = ending.trim_start_matches(delimiter).trim_start_matches(opens_fields);
        if ending.len() < 2 {
            return None;
        }
        let format = FileFormat { record_delimiter: format!("{ending}\n"), ..self.format.clone() };
        // A delimiter ends lines too, if the last field is empty.
        let is_delimiter =
            4 * text.matches(ending).count() > 5 * ended_lines || is_run_of_delimiters(ending, text);
        // Other lines end inside a value.
        let is_last_ended = !self.is_whole || text.trim_end().ends_with(ending);
        if 3 * ended_lines < text.lines().count() && !self.is_table_with(&format.record_delimiter) {
            return None;
        }
        let text = remedy!(
            "lines end with '{}', which stays in the last column; use `{}` to remove it",
            ending,
            option_text(&format, "RECORD_DELIMITER")
        );
        (is_last_ended && !is_delimiter && self.format.record_delimiter == "\n")
            .then(|| Note::suggesting(Code::DOUBTFUL_DIALECT, text))
    }

    /// Whether some usual delimiter splits such records equally.
    fn is_table_with(&self, record_delimiter: &str) -> bool {
        let format = FileFormat {
            record_delimiter: record_delimiter.to_owned(),
            ..FileFormat::defaults(FormatKind::Csv)
        };
        let table = self.table_in(separation(&format, self.text, self.is_whole).format);
        table.is_some_and(|table| table.width() > 1)
    }
}

impl Table<'_> {
    fn width(&self) -> usize {
        self.records[0].width()
    }

    fn has_header(&self) -> bool {
        first_record(&self.records[0], &self.records[1..]) == FirstRecord::NamesAboveValues
    }

    fn has_column_of_values(&self) -> bool {
        (0..self.width()).any(|column| is_typed(&self.records, column))
    }

    /// Whether the delimiter may also join the parts of one value.
    fn is_joined(&self) -> bool {
        let is_word = |text: &str| text.contains(|c: char| c.is_alphabetic() && !c.is_ascii_hexdigit());
        let has_words = || self.records.iter().any(|record| is_word(record.text));
        match self.format.field_delimiter.as_str() {
            "@" => self.width() == 2,
            "::" => self.width() == 2 || !self.has_column_of_values(),
            ":" => self.width() == 2 || !has_words() || splits_times(&self.records),
            other => JOINERS.contains(other) && other.len() == 1,
        }
    }

    /// Whether the delimiter separates fields, and is neither punctuation nor a part of the values in a list.
    fn has_fields(&self, text: &str) -> bool {
        let delimiter = self.format.field_delimiter.as_str();
        let is_address = |record: &Record<'_>| {
            let is_scheme = |scheme: &str| scheme.chars().all(|c| c.is_ascii_alphanumeric());
            record.text.split_once("://").is_some_and(|(scheme, _)| is_scheme(scheme))
        };
        if delimiter.starts_with(|c: char| SEPARATORS.contains(c) || c.is_control()) {
            let is_punctuation = matches!(delimiter, "," | ";") && spaces::follow_every(delimiter, text);
            return !is_punctuation && self.records.len() >= self.titles;
        }
        if self.records.iter().any(|record| record.cells.iter().any(|cell| cell.is_quoted())) {
            return true;
        }
        if self.is_joined() {
            return self.titles == 0 && self.has_header();
        }
        let is_in_addresses = "?&=#%".contains(delimiter) && self.records.iter().all(is_address);
        let is_list = is_in_addresses || spaces::follow_every(delimiter, text);
        // Below the name of a list, the symbol may belong to a unit: `12°C`.
        let varies = |column: usize| {
            self.records.iter().any(|row| cell_text(row, column) != cell_text(&self.records[0], column))
        };
        self.has_header() || !is_list && (self.titles == 0 || self.width() > 2 || varies(0) && varies(1))
    }

    /// Whether the quote encloses every text of several columns.
    fn has_enclosed_columns(&self) -> bool {
        // In `a~|~b~|~c`, the bars seem to enclose `~b~`.
        let is_text = |text: &str| {
            text.contains(char::is_alphanumeric) && !text.starts_with(&self.format.field_delimiter)
        };
        let is_enclosed = |column: &usize| {
            let cells = || self.records.iter().filter_map(|record| record.cells.get(*column));
            cells().any(|cell| cell.is_quoted() && is_text(&cell.text()))
                && cells().all(|cell| cell.is_quoted() || cell.class() != Class::Text)
        };
        let mut cells = self.records.iter().flat_map(|record| &record.cells);
        !cells.any(|cell| cell.is_broken()) && (0..self.width()).filter(is_enclosed).count() > 1
    }
}

/// In how many tenths of the fields no part of a delimiter or a stray quote is left at either end.
fn tidiness(table: &[Record<'_>]) -> usize {
    // Half of a doubled delimiter leaves every second field empty.
    let has_gaps = |record: &Record<'_>| record.cells.iter().skip(1).step_by(2).all(|cell| cell.is_empty());
    if 10 * table.iter().filter(|record| has_gaps(record)).count() >= 9 * table.len()
        && table.iter().any(|record| record.cells.len() > 2)
    {
        return 0;
    }
    let is_leftover = |c: char| c == '"' || c.is_control() || SEPARATORS.contains(c) || SYMBOLS.contains(c);
    let is_tidy = |cell: &&Cell<'_>| {
        cell.is_quoted() || !(cell.text().starts_with(is_leftover) || cell.text().ends_with(is_leftover))
    };
    let cells = || table.iter().flat_map(|record| &record.cells);
    (TIDY * cells().filter(is_tidy).count()).div_ceil(cells().count().max(1))
}

/// How well records are explained: the columns of numbers or dates that the `other` delimiter would not split, then all columns.
fn fit(table: &[Record<'_>], other: &str) -> (usize, usize) {
    let (width, _) = usual_width(table);
    let rows = table.get(1..).unwrap_or_default();
    let is_whole = |value: &str| !value.contains(other) || other == "," && is_number_with_commas(value);
    let is_clean =
        |column: &usize| is_typed(rows, *column) && rows.iter().all(|row| is_whole(&cell_text(row, *column)));
    ((0..width).filter(is_clean).count(), width)
}

/// The symbols that are in many lines, and the sequences of those from which long delimiters are made.
fn frequent_symbols(text: &str) -> Vec<String> {
    let is_symbol =
        |c: char| !c.is_alphanumeric() && (c == '\t' || !c.is_whitespace()) && !BRACKETS.contains(c);
    // The number of lines with each candidate, and the last of them.
    let mut found: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    let mut lines = 0;
    for line in text.split(['\n', '\r']).filter(|line| !line.is_empty()) {
        lines += 1;
        for (start, symbol) in line.match_indices(is_symbol) {
            let run = line[start..]
                .bytes()
                .take(MAX_CHARS)
                .take_while(|byte| ENDING_SYMBOLS.as_bytes().contains(byte) && *byte != b';');
            let sequences = (2..=run.count()).map(|length| &line[start..start + length]);
            let colons = line[start..].starts_with("::").then_some("::");
            for candidate in std::iter::once(symbol).chain(sequences).chain(colons) {
                let (count, last) = found.entry(candidate).or_default();
                *count += usize::from(*last != lines);
                *last = lines;
            }
        }
    }
    let mut frequent =
        Vec::from_iter(found.into_iter().filter(|(_, (count, _))| *count > 1 && 3 * count >= lines));
    frequent.sort_by_key(|(_, (count, _))| Reverse(*count));
    frequent.into_iter().take(MAX_CANDIDATES).map(|(candidate, _)| candidate.to_owned()).collect()
}

/// Whether `quote` could both open and close some fields.
fn surrounds_fields(text: &str, delimiter: &str, quote: char) -> bool {
    !delimiter.is_empty()
        && !delimiter.contains(quote)
        && text.contains(&format!("{delimiter}{quote}"))
        && text.contains(&format!("{quote}{delimiter}"))
}

/// Whether the lines without this ending have as many of its only symbol as those with it, whose last fields are then empty.
fn is_run_of_delimiters(ending: &str, text: &str) -> bool {
    let symbol = &ending[..1];
    let count = |line: &&str| line.matches(symbol).count();
    let (ended, others): (Vec<&str>, Vec<&str>) =
        text.lines().take(TRIED_RECORDS).partition(|line| line.ends_with(ending));
    let alike = others.iter().filter(|line| Some(count(line)) == ended.first().map(count)).count();
    ending.trim_start_matches(symbol).is_empty() && 2 * alike > others.len()
}

/// The commonest end of two or more symbols, and the number of its lines, if there are several.
fn common_ending(text: &str) -> Option<(&str, usize)> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for line in text.lines() {
        let symbols = &line[line.trim_end_matches(|c| ENDING_SYMBOLS.contains(c)).len()..];
        for start in symbols.len().saturating_sub(MAX_ENDING_BYTES)..symbols.len().saturating_sub(1) {
            *counts.entry(&symbols[start..]).or_default() += 1;
        }
    }
    counts.into_iter().filter(|(_, count)| *count > 1).max_by_key(|(ending, count)| (*count, ending.len()))
}
