//! Finds columns that only look like numbers with separators: lists, addresses, codes, and numbers with three decimals.

use std::net::Ipv4Addr;

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{DecimalSeparator, FileFormat, FormatKind};
use stevedore_types::remedy;

use super::amounts::thousands_separator;
use super::{Column, values_of};
use crate::parse::notation::Notation;
use crate::sniff::option_text;
use crate::sniff::records::Record;

/// Marks the columns whose commas are no evidence of a decimal comma, such as the answers `1,3` and `1,10`.
pub(super) fn find_lists(
    format: &FileFormat,
    table: &[Record<'_>],
    columns: &mut [Column],
    notes: &mut Vec<Note>,
) {
    // Spreadsheets write semicolons precisely where the comma is the decimal separator.
    let expects_commas = format.field_delimiter == ";";
    let has_points = format.field_delimiter == ","
        && columns.iter().any(|column| column.texts + column.decimal_commas == 0 && column.either_points > 0);
    let stay_text = columns.iter().any(Column::is_of_numbers_with_points);
    let may_be_lists = |column: &Column| values_of(table, column.place).all(|text| may_be_list(&text));
    let is_proven = columns.iter().any(|column| column.is_of_numbers_with_commas() && !may_be_lists(column));
    for column in columns.iter_mut().filter(|column| column.is_of_numbers_with_commas()) {
        let values = || values_of(table, column.place);
        if values().any(|text| text.matches(',').count() > 1) {
            column.has_lists = true;
        } else if !stay_text
            && may_be_lists(column)
            && let Some(value) = values().find(|text| text.contains(','))
        {
            let is_uneven = is_unevenly_padded(table, column);
            column.has_lists = !expects_commas && (is_uneven || has_points && !is_proven);
            if column.has_lists {
                notes.push(column.kept_as_text(&value, "may be lists", "DECIMAL_SEPARATOR = ','"));
            } else if is_uneven || !expects_commas {
                let reading = remedy!("as numbers; use `DECIMAL_SEPARATOR = '.'` if they are lists");
                notes.push(column.ambiguous(Code::AMBIGUOUS_NUMBERS, &value, reading));
            }
        }
    }
}

/// Whether all items are positive integers.
fn may_be_list(text: &str) -> bool {
    text.trim().split(',').all(|item| !item.starts_with('0') && item.parse::<u32>().is_ok())
}

/// Programs pad all fractions with zeros or none, so they do not write both `1,10` and `1,3`.
fn is_unevenly_padded(table: &[Record<'_>], column: &Column) -> bool {
    let values = || values_of(table, column.place);
    let digits = |text: &str| text.trim().split_once(',').map_or(0, |(_, fraction)| fraction.len());
    let padded = values().filter(|text| text.ends_with('0')).map(|text| digits(&text)).max().unwrap_or(0);
    values().any(|text| digits(&text) < padded)
}

/// The note for a column that the detected separators convert, although only other columns show them.
pub(super) fn unproven(format: &FileFormat, table: &[Record<'_>], column: &Column) -> Option<Note> {
    let (option, is_proven) = match format.decimal_separator {
        DecimalSeparator::Comma => (
            "DECIMAL_SEPARATOR",
            column.decimal_commas > 0 || format.field_delimiter == ";" && column.is_of_thousands(),
        ),
        DecimalSeparator::Point if format.thousands_separator.is_empty() => return None,
        DecimalSeparator::Point => ("THOUSANDS_SEPARATOR", thousands_separator(column).is_some()),
    };
    // The number cells of a workbook have their values in any notation.
    let changes_points =
        format.decimal_separator == DecimalSeparator::Comma && format.kind != FormatKind::Xlsx;
    let (values, notation) = (|| values_of(table, column.place), Notation::of(format));
    if is_proven || column.amounts.has_currency() || !values().all(|text| notation.is_number(text.as_bytes()))
    {
        return None;
    }
    let value =
        values().find(|text| text.trim().parse::<f64>().is_err() || changes_points && text.contains('.'))?;
    let option = option_text(format, option);
    Some(if values().all(|text| is_code(text.trim())) {
        column.kept_as_text(&value, "may be addresses or codes", &option)
    } else if column.either_points == column.values {
        column.kept_as_text(&value, "may have a decimal point", &option)
    } else {
        let reading = remedy!("like those of other columns; set `{}` to confirm that", option);
        column.ambiguous(Code::AMBIGUOUS_NUMBERS, &value, reading)
    })
}

/// `10.100.200.150`, `555 123 456`, `101,102,103`.
fn is_code(text: &str) -> bool {
    let mut groups = text.split(|c: char| !c.is_ascii_digit());
    text.parse::<Ipv4Addr>().is_ok() || groups.clone().count() > 2 && groups.all(|group| group.len() == 3)
}
