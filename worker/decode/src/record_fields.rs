//! Locates the fields of one [source record](crate::source_records), so that a report can point at one of them.

use std::ops::Range;

use stevedore_types::file_format::FileFormat;

use crate::cells::{Cell, Cells};
use crate::csv::cells::{CsvCells, FieldRules};
use crate::csv::dialect::Dialect;
use crate::csv::tokens::{Tokeniser, Tokens};
use crate::json::scan::{skip_space, skip_value_of};

const MAX_NESTING: usize = 128;

#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Field {
    /// The bytes of the value, including its quotes.
    pub range: Range<usize>,
    /// The value without quotes and escapes. `None` if it is NULL, or an empty CSV field.
    pub text: Option<String>,
    /// The key of a JSON member.
    pub key: Option<Box<Field>>,
}

/// The fields of a CSV, TSV or fixed-width record.
pub fn delimited(record: &str, format: &FileFormat) -> Vec<Field> {
    let (bytes, dialect, rules) = (record.as_bytes(), &Dialect::new(format), &FieldRules::new(format));
    let mut count = 0;
    dialect.walk(bytes, 0, |_| count += 1);
    let mut tokens = Tokens::new(count, None, 1);
    Tokeniser::new(dialect, bytes, 1, false).fill(&mut tokens, 1);
    if tokens.rows() == 0 {
        return Vec::new();
    }
    let field = |position| {
        let (start, end) = tokens.field(0, position, dialect.delimiter.len());
        let range = start..end as usize;
        record.get(range.clone())?;
        let cells = CsvCells { bytes, tokens: &tokens, dialect, rules, position, is_string: false };
        let text = match cells.text(0, &mut Vec::new()) {
            Cell::Text(text) | Cell::Bad(text, _) => Some(String::from_utf8_lossy(text).into_owned()),
            Cell::Null | Cell::Default => None,
        };
        Some(Field { range, text, key: None })
    };
    (0..count).map_while(field).collect()
}

/// The members or elements of the JSON object or array at byte `start`, up to the first syntax error.
pub fn json(record: &str, start: usize) -> Vec<Field> {
    let bytes = record.as_bytes();
    let value_after = |at: usize, separator: u8| {
        let at = skip_space(bytes, at);
        (bytes.get(at) == Some(&separator)).then(|| json_value(record, skip_space(bytes, at + 1)))?
    };
    let is_object = bytes.get(skip_space(bytes, start)) == Some(&b'{');
    let field_after = |at: usize, separator: u8| {
        let first = value_after(at, separator)?;
        if !is_object {
            return Some(first);
        }
        let value = value_after(first.range.end, b':')?;
        Some(Field { key: Some(Box::new(first)), ..value })
    };
    let first = field_after(start, if is_object { b'{' } else { b'[' });
    std::iter::successors(first, |field| field_after(field.range.end, b',')).collect()
}

fn json_value(record: &str, start: usize) -> Option<Field> {
    let (end, _) = skip_value_of::<true>(record.as_bytes(), start, MAX_NESTING).ok()?;
    let written = record.get(start..end)?;
    let text = serde_json::from_str(written).unwrap_or_else(|_| Some(written.to_owned()));
    Some(Field { range: start..end, text, key: None })
}
