//! How well a dialect explains records.

use super::SEPARATORS;
use crate::sniff::long_delimiters::SYMBOLS;
use crate::sniff::records::{Cell, Record};
use crate::sniff::separators::{is_number_with_commas, usual_width};
use crate::sniff::table_top::text as cell_text;
use crate::sniff::title::is_typed;

/// The highest [`tidiness`].
pub(super) const TIDY: usize = 10;

/// In how many tenths of the fields no part of a delimiter or a stray quote is left at either end.
pub(super) fn tidiness(table: &[Record<'_>]) -> usize {
    // Half of a doubled delimiter leaves every second field empty.
    let has_gaps = |record: &Record<'_>| record.cells.iter().skip(1).step_by(2).all(|cell| cell.is_empty());
    if 10 * table.iter().filter(|record| has_gaps(record)).count() >= 9 * table.len()
        && table.iter().any(|record| record.cells.len() > 2)
    {
        return 0;
    }
    let is_leftover = |c: char| c == '"' || c.is_control() || SEPARATORS.contains(c) || SYMBOLS.contains(c);
    let is_tidy = |cell: &&Cell<'_>| {
        let text = cell.text();
        let unsigned = text.strip_prefix('+').filter(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
        cell.is_quoted()
            || !(unsigned.unwrap_or(&text).starts_with(is_leftover) || text.ends_with(is_leftover))
    };
    let cells = || table.iter().flat_map(|record| &record.cells);
    (TIDY * cells().filter(is_tidy).count()).div_ceil(cells().count().max(1))
}

/// How well records are explained: the columns of numbers or dates that the `other` delimiter would not split, then all columns.
pub(super) fn fit(table: &[Record<'_>], other: &str) -> (usize, usize) {
    let (width, _) = usual_width(table);
    let rows = table.get(1..).unwrap_or_default();
    let is_whole = |value: &str| !value.contains(other) || other == "," && is_number_with_commas(value);
    let is_clean =
        |column: &usize| is_typed(rows, *column) && rows.iter().all(|row| is_whole(&cell_text(row, *column)));
    ((0..width).filter(is_clean).count(), width)
}
