//! Functions that search a string for a substring.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListBuilder, StringArray, StringBuilder};
use arrow::buffer::OffsetBuffer;
use memchr::memmem::Finder;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::byte_of;
use crate::functions::bounded::check_size;
use crate::functions::call::{Call, Column};

/// The argument to search for. Preparing a search takes longer than searching a short string, so rows share it.
struct Needles<'a> {
    texts: Column<'a, StringArray>,
    last: &'a str,
    finder: Finder<'a>,
}

impl<'a> Needles<'a> {
    fn new(call: &'a Call<'_>, index: usize) -> Result<Self> {
        Ok(Self { texts: call.text(index)?, last: "", finder: Finder::new("") })
    }

    #[inline]
    fn at(&mut self, row: usize) -> &Finder<'a> {
        let text = self.texts.at(row);
        if !std::ptr::eq(text, self.last) && text != self.last {
            (self.last, self.finder) = (text, Finder::new(text));
        }
        &self.finder
    }
}

/// Like [`str::split`], but the empty string occurs nowhere.
fn parts<'t>(text: &'t str, separator: &Finder<'_>) -> impl Iterator<Item = &'t str> {
    let (mut rest, length) = (Some(text), separator.needle().len());
    std::iter::from_fn(move || {
        let text = rest?;
        let end = separator.find(text.as_bytes()).filter(|_| length > 0);
        rest = end.map(|end| &text[end + length..]);
        Some(end.map_or(text, |end| &text[..end]))
    })
}

pub(super) fn replace(call: &Call<'_>) -> Result<ArrayRef> {
    let (source, mut old, replacements) = (call.text(0)?, Needles::new(call, 1)?, call.text(2)?);
    if call.is_constant(1)
        && call.is_constant(2)
        && let ([old], [new]) = (old.texts.at(0).as_bytes(), replacements.at(0).as_bytes())
    {
        return Ok(Arc::new(replace_byte(call.raw(0)?.0.as_string(), *old, *new)?));
    }
    let mut added = 0;
    call.texts(|row, out| {
        let (mut kept, new) = (parts(source.at(row), old.at(row)), replacements.at(row));
        out.extend(kept.next());
        for part in kept {
            added += new.len();
            check_size(call.name, added, call.rows())?;
            out.extend([new, part]);
        }
        Ok(true)
    })
}

/// No length changes, so all rows are converted in one pass.
fn replace_byte(texts: &StringArray, old: u8, new: u8) -> Result<StringArray> {
    let offsets = texts.value_offsets();
    let bytes = &texts.value_data()[offsets[0] as usize..offsets[texts.len()] as usize];
    let bytes: Vec<u8> = bytes.iter().map(|byte| if *byte == old { new } else { *byte }).collect();
    let offsets = OffsetBuffer::new(offsets.iter().map(|offset| offset - offsets[0]).collect());
    Ok(StringArray::try_new(offsets, bytes.into(), texts.nulls().cloned())?)
}

pub(super) fn split(call: &Call<'_>) -> Result<ArrayRef> {
    let (source, mut separators) = (call.text(0)?, Needles::new(call, 1)?);
    let element = SqlType::String.to_field("element", true);
    let mut builder = ListBuilder::new(StringBuilder::new()).with_field(element);
    for row in 0..call.rows() {
        let text = separators.texts.get(row).and(source.get(row));
        builder.append_option(text.map(|text| parts(text, separators.at(row)).map(Some)));
    }
    Ok(Arc::new(builder.finish()))
}

/// A negative position counts from the end. A part that does not exist is empty.
pub(super) fn split_part(call: &Call<'_>) -> Result<ArrayRef> {
    let (source, mut separators, positions) = (call.text(0)?, Needles::new(call, 1)?, call.int(2)?);
    call.texts(|row, out| {
        let (text, position) = (source.at(row), positions.at(row));
        let skipped = (position.unsigned_abs() as usize).checked_sub(1);
        let skipped = skipped.ok_or_else(|| Error::invalid("field position must not be zero"))?;
        let separator = separators.texts.at(row);
        out.extend(match separator.as_bytes() {
            [byte] if position < 0 => text.rsplit(char::from(*byte)).nth(skipped),
            [_, ..] if position < 0 => text.rsplit(separator).nth(skipped),
            _ => parts(text, separators.at(row)).nth(skipped),
        });
        Ok(true)
    })
}

pub(super) fn locate(call: &Call<'_>) -> Result<ArrayRef> {
    let (mut wanted, source, from) = (Needles::new(call, 0)?, call.text(1)?, call.optional_int(2)?);
    call.integers(|row| {
        let (wanted, text) = (wanted.at(row), source.at(row));
        let from = from.as_ref().map_or(1, |from| from.at(row));
        let Some(skipped) = usize::try_from(from).ok().filter(|from| *from > 0) else { return Ok(Some(0)) };
        if skipped > 1 && skipped > text.chars().count() + 1 {
            return Ok(Some(0));
        }
        let start = byte_of(text, skipped);
        let found = wanted.find(&text.as_bytes()[start..]);
        Ok(Some(found.map_or(0, |at| from + text[start..start + at].chars().count() as i64)))
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn parts_are_those_of_the_standard_library(text in "[abé]{0,40}", separator in "[abé]{1,3}") {
            prop_assert!(parts(&text, &Finder::new(&separator)).eq(text.split(&separator)));
            prop_assert!(parts(&text, &Finder::new("")).eq([text.as_str()]));
        }

        #[test]
        fn a_byte_is_replaced_in_each_row_of_a_slice(
            texts in proptest::collection::vec(proptest::option::of("[abé]{0,9}"), 6),
            first in 0..3_usize,
            rows in 0..4_usize,
        ) {
            let texts = StringArray::from(texts).slice(first, rows);
            let expected: StringArray = texts.iter().map(|text| Some(text?.replace('a', "_"))).collect();
            prop_assert_eq!(replace_byte(&texts, b'a', b'_').unwrap(), expected);
        }
    }
}
