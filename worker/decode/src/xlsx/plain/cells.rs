//! Reads the cells of plain rows. Returns `None` for a cell that is unusual or invalid.

use std::ops::ControlFlow;

use calamine::{CellErrorType, DataRef};

use super::tags::{Tags, push_unescaped, without_entities};
use crate::xlsx::workbook::{GRID, contains};

/// Longer numbers are neither rows nor indexes that a workbook can have.
const MAX_DIGITS: usize = 9;
const MAX_COLUMN_LETTERS: usize = 3;

pub(super) enum Value {
    /// With its style, which may make it a date.
    Number(f64, Option<u32>),
    /// An index of the shared strings.
    Shared(u32),
    Other(DataRef<'static>),
}

pub(super) struct Cell {
    /// The zero-based row and column.
    pub(super) position: (u32, u32),
    pub(super) value: Value,
    pub(super) has_formula: bool,
}

/// The position of the next cell, unless it states one.
#[derive(Default)]
pub(super) struct Cursor {
    row: u32,
    column: u32,
}

impl Cursor {
    /// `rows` must consist of whole rows.
    #[inline]
    pub(super) fn read(
        &mut self,
        rows: &str,
        each: &mut impl FnMut(Cell) -> ControlFlow<()>,
    ) -> Option<ControlFlow<()>> {
        let mut tags = Tags(rows);
        while !tags.is_empty() {
            tags.opens("<row").then_some(())?;
            let has_end_tag = tags.attributes(|name, value| {
                if name == b"r" {
                    self.row = number(value)?.checked_sub(1)?;
                }
                Some(())
            })?;
            while has_end_tag && !tags.eat("</row>") {
                if each(self.cell(&mut tags)?).is_break() {
                    return Some(ControlFlow::Break(()));
                }
            }
            (self.row, self.column) = (self.row.checked_add(1)?, 0);
        }
        Some(ControlFlow::Continue(()))
    }

    #[inline(always)]
    fn cell(&mut self, tags: &mut Tags<'_>) -> Option<Cell> {
        let (mut position, mut style, mut kind) = ((self.row, self.column), None, &b"n"[..]);
        tags.opens("<c").then_some(())?;
        let has_end_tag = tags.attributes(|name, value| {
            match name {
                b"r" => position = position_of(value)?,
                b"s" => style = Some(number(value)?),
                b"t" => kind = value,
                _ => {}
            }
            Some(())
        })?;
        contains(GRID, position).then_some(())?;
        self.column = position.1 + 1;
        let mut cell = Cell { position, value: Value::Other(DataRef::Empty), has_formula: false };
        while has_end_tag && !tags.eat("</c>") {
            if tags.opens("<v") {
                let has_end_tag = tags.attributes(|_, _| Some(()))?;
                cell.value = value_of(tags.content(has_end_tag, "</v>")?, kind, style)?;
            } else if tags.opens("<f") {
                let has_end_tag = tags.attributes(|_, _| Some(()))?;
                tags.content(has_end_tag, "</f>")?;
                cell.has_formula = true;
            } else {
                tags.eat("<is>").then_some(())?;
                let mut text = String::new();
                tags.string("</is>", &mut text)?;
                cell.value = Value::Other(DataRef::String(text));
            }
        }
        Some(cell)
    }
}

#[inline(always)]
fn value_of(text: &str, kind: &[u8], style: Option<u32>) -> Option<Value> {
    Some(match kind {
        b"n" | b"s" if text.is_empty() => Value::Other(DataRef::Empty),
        b"n" => Value::Number(fast_float2::parse(text).ok()?, style),
        b"s" => Value::Shared(number(text.as_bytes())?),
        _ => Value::Other(other_value(text, kind)?),
    })
}

fn other_value(text: &str, kind: &[u8]) -> Option<DataRef<'static>> {
    let text = without_entities(text)?;
    Some(match (kind, &*text) {
        (b"b", "0" | "1") => DataRef::Bool(text == "1"),
        (b"d", _) => DataRef::DateTimeIso(text.into_owned()),
        (b"e", _) => DataRef::Error(text.parse().unwrap_or_else(|_| CellErrorType::Other(text.to_string()))),
        (b"str", _) => {
            let mut unescaped = String::new();
            push_unescaped(&text, &mut unescaped)?;
            DataRef::String(unescaped)
        }
        _ => return None,
    })
}

#[inline(always)]
fn number(digits: &[u8]) -> Option<u32> {
    let add = |number: u32, digit: &u8| digit.is_ascii_digit().then(|| 10 * number + u32::from(digit - b'0'));
    (1..=MAX_DIGITS).contains(&digits.len()).then_some(())?;
    digits.iter().try_fold(0, add)
}

/// Reads a name such as `B3`.
#[inline(always)]
fn position_of(name: &[u8]) -> Option<(u32, u32)> {
    let letters = name.iter().take(MAX_COLUMN_LETTERS).take_while(|letter| letter.is_ascii_uppercase());
    let (count, column) =
        letters.fold((0, 0), |(count, column), letter| (count + 1, 26 * column + u32::from(letter - b'@')));
    Some((number(&name[count..])?.checked_sub(1)?, column.checked_sub(1)?))
}
