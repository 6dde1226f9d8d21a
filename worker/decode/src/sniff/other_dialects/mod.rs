//! Looks for a delimiter, quote, escape or line ending beyond the usual ones, if the best usual dialect explains the text badly.
//!
//! Any symbol is a candidate, so most findings are only proposed. A list of dates, addresses, paths or codes also has the same
//! symbols in every line, and stays one column.

mod candidates;
mod scores;
mod table;

use std::cmp::Reverse;

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{FileFormat, FormatKind, quoted};
use stevedore_types::remedy;

use self::candidates::{common_ending, frequent_symbols, is_run_of_delimiters, surrounds_fields};
use self::scores::{TIDY, fit, tidiness};
use self::table::Table;
use super::guesses::doubt;
use super::records::{Record, records};
use super::separators::{separation, usual_width};
use super::table_top::MAX_PREAMBLE_ROWS;
use super::{option_text, set};

/// Limits on the text that candidates are taken from, and on the records that they are tried on.
const SCANNED_BYTES: usize = 8 << 10;
const TRIED_RECORDS: usize = 200;
/// The share of lines that a delimiter must split equally.
const MIN_SHARE: f64 = 0.95;
/// These rarely occur inside a value.
const SEPARATORS: &str = ",;|~^§¦¬";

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

impl<'a> Reading<'_, 'a> {
    pub(super) fn find_other(&self, is_asked: &dyn Fn(&str) -> bool) -> Option<Finding> {
        let head = &self.text[..self.text.floor_char_boundary(SCANNED_BYTES)];
        let mut delimiters = if self.is_delimiter_open { frequent_symbols(head) } else { Vec::new() };
        delimiters
            .retain(|delimiter| !delimiter.contains([self.format.quote, self.format.escape.unwrap_or('"')]));
        let is_csv = self.format.kind == FormatKind::Csv;
        if is_csv
            && !is_asked("RECORD_DELIMITER")
            && let Some(doubt) = self.other_ending()
        {
            return Some(Finding::Doubt(doubt));
        }
        if is_csv
            && !is_asked("QUOTE")
            && let Some(doubt) = self.other_quote(head, &delimiters)
        {
            return Some(Finding::Doubt(doubt));
        }
        if let Some(finding) = self.other_delimiter(&delimiters) {
            return Some(finding);
        }
        let has_declined_quotes = self.format.quoting_disabled && is_asked("QUOTE");
        if !is_csv || is_asked("ESCAPE") || has_declined_quotes {
            return None;
        }
        self.other_escape().map(Finding::Doubt)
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
