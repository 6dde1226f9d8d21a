//! The values of one field over a run of records.

use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::sql_type::SqlType;

use super::records::{Records, Span};
use crate::Padded;
use crate::cells::{Cell, Cells, PeekedField};
use crate::json::extended::{write_binary, write_day, write_scalar};
use crate::json::floats::is_float_word;
use crate::json::scan::validate;
use crate::json::sorted::{write_record, write_sorted};
use crate::json::unescape::{LONE_SURROGATE_IN_FILE, unescape};
use crate::parse::Reason;
use crate::parse::epoch::DayNumbers;
use crate::xml::coerce;

/// The kind of values that a field had in the sampled records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sampled {
    WholeNumbers,
    Numbers,
    Booleans,
}

impl Sampled {
    /// Returns the kind implied by a type that was inferred from a sample, or `None` if the type accepts any value.
    pub(crate) fn of_type(ty: &SqlType) -> Option<Self> {
        match ty {
            SqlType::Int64 | SqlType::Decimal(_, 0) => Some(Self::WholeNumbers),
            SqlType::Float64 | SqlType::Decimal(..) => Some(Self::Numbers),
            SqlType::Boolean => Some(Self::Booleans),
            _ => None,
        }
    }

    /// Whether the value as written is of this kind. Numbers were already validated as JSON.
    fn holds(self, value: &[u8]) -> bool {
        let is_number = matches!(value.first(), Some(b'-' | b'0'..=b'9'));
        match self {
            Self::WholeNumbers => is_number && is_whole(value),
            Self::Numbers => is_number || is_float_word(value),
            Self::Booleans => matches!(value.first(), Some(b't' | b'f')),
        }
    }

    fn reason(self) -> Reason {
        match self {
            Self::WholeNumbers => {
                "the type was inferred from records that have only integers; to cast to another type, read \
                 the original value from $1, the whole row"
            }
            Self::Numbers => {
                "the type was inferred from records that have only numbers; to cast to another type, read \
                 the original value from $1, the whole row"
            }
            Self::Booleans => {
                "the type was inferred from records that have only booleans; to cast to another type, read \
                 the original value from $1, the whole row"
            }
        }
    }
}

/// Whether a JSON number has no fraction: `2`, `2.0` and `2e1`, not `2.5`.
fn is_whole(number: &[u8]) -> bool {
    if !number.iter().any(|byte| matches!(byte, b'.' | b'e' | b'E')) {
        return true;
    }
    std::str::from_utf8(number)
        .ok()
        .and_then(|text| text.parse::<f64>().ok())
        .is_some_and(|n| n.fract() == 0.0)
}

/// One column of a run of records.
pub(crate) struct JsonCells<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) records: &'a Records<'a>,
    /// `None` for the whole row.
    pub(crate) slot: Option<usize>,
    pub(crate) ty: &'a SqlType,
    pub(crate) format: &'a FileFormat,
    pub(crate) day_numbers: DayNumbers,
    pub(crate) missing_is_default: bool,
    pub(crate) null_is_default: bool,
    /// An extra constraint on the values, besides the column's type.
    pub(crate) sampled: Option<Sampled>,
}

impl JsonCells<'_> {
    #[inline(always)]
    fn missing(&self) -> Cell<'static> {
        if self.missing_is_default { Cell::Default } else { Cell::Null }
    }

    #[inline(always)]
    fn null(&self) -> Cell<'static> {
        if self.null_is_default { Cell::Default } else { Cell::Null }
    }

    fn is_null(&self, text: &[u8]) -> bool {
        self.format.null_if.iter().any(|null| null.as_bytes() == text)
    }

    /// Whether NULL_IF lists a value as written.
    pub(crate) fn is_in_null_if(&self, value: &[u8], scratch: &mut Vec<u8>) -> bool {
        let [b'"', content @ .., b'"'] = value else { return self.is_null_float(value) };
        scratch.clear();
        !self.format.null_if.is_empty() && unescape(content, scratch).is_ok() && self.is_null(scratch)
    }

    /// Whether the value is an unquoted NaN or Infinity that is listed in NULL_IF.
    #[inline(always)]
    fn is_null_float(&self, value: &[u8]) -> bool {
        !self.format.null_if.is_empty() && is_float_word(value) && self.is_null(value)
    }

    /// Returns the row's value if it is NaN or Infinity or, with `json`, contains one. Only for records known to have such
    /// literals.
    pub(crate) fn misplaced_float(&self, row: usize, json: bool) -> Option<&[u8]> {
        let span = self.records.value(row, self.slot?)?;
        let value = &self.bytes[span.start..span.end];
        let is_misplaced = is_float_word(value) || json && validate(value, usize::MAX).is_err();
        (is_misplaced && !self.is_null_float(value)).then_some(value)
    }

    fn is_xml(&self) -> bool {
        self.format.kind == FormatKind::Xml
    }

    /// Whether a scalar column takes the text of an XML element that also has attributes.
    pub(crate) fn drops_attributes(&self) -> bool {
        let mut values = (0..self.rows()).filter_map(|row| self.records.value(row, self.slot?));
        self.is_xml()
            && coerce::is_scalar(self.ty)
            && values.any(|span| coerce::own_text(&self.bytes[span.start..span.end]).is_some())
    }

    /// Returns the text of an object or a number, converted if it is a known notation for the column's type.
    fn converted<'s>(&self, value: &'s [u8], scratch: &'s mut Vec<u8>) -> Cell<'s> {
        let is_converted = match self.ty {
            SqlType::String => return Cell::Text(value),
            SqlType::Date if self.format.date_format.is_empty() => {
                match write_day(value, self.day_numbers, scratch) {
                    Ok(is_day) => is_day,
                    Err(reason) => return Cell::Bad(value, reason),
                }
            }
            SqlType::Binary => write_binary(value, self.format.binary_format, scratch).is_some(),
            _ => false,
        };
        Cell::Text(if is_converted || write_scalar(value, scratch).is_some() { scratch } else { value })
    }

    fn whole_row<'s>(&'s self, row: usize, scratch: &'s mut Vec<u8>) -> Cell<'s> {
        let Some(span) = self.records.record(row) else { return Cell::Null };
        let record = self.bytes[span.start..span.end].trim_ascii();
        scratch.clear();
        let written = match self.format.null_if[..] {
            [] => write_sorted(record, scratch),
            _ => write_record(record, Some(&|text| self.is_null(text)), scratch),
        };
        match written {
            Ok(()) => Cell::Text(scratch),
            Err(reason) => Cell::Bad(record, reason),
        }
    }

    #[inline(never)]
    fn of_sampled<'s>(&'s self, span: Span, sampled: Sampled, scratch: &'s mut Vec<u8>) -> Cell<'s> {
        let value = &self.bytes[span.start..span.end];
        if value[0] == b'"'
            && !self.format.null_if.is_empty()
            && let Cell::Text(text) = self.content(span, scratch)
            && self.is_null(text)
        {
            return Cell::Null;
        }
        if self.is_null_float(value) {
            return Cell::Null;
        }
        // Debezium quotes NaN and Infinity.
        if let [b'"', word @ .., b'"'] = value
            && self.format.change_format.is_some()
            && sampled == Sampled::Numbers
            && is_float_word(word)
        {
            return Cell::Text(word);
        }
        if sampled.holds(value) { Cell::Text(value) } else { Cell::Bad(value, sampled.reason()) }
    }

    #[inline(always)]
    fn content<'s>(&'s self, span: Span, scratch: &'s mut Vec<u8>) -> Cell<'s> {
        let content = &self.bytes[span.start + 1..span.end - 1];
        if !span.escapes {
            return Cell::Text(content);
        }
        scratch.clear();
        match unescape(content, scratch) {
            Ok(()) => Cell::Text(scratch),
            Err(_) => Cell::Bad(content, LONE_SURROGATE_IN_FILE),
        }
    }
}

impl Cells for JsonCells<'_> {
    const JSON_IS_VALID: bool = true;

    #[inline(always)]
    fn peek<'s>(&'s self) -> impl Fn(usize) -> PeekedField<'s> {
        let Self { bytes, records, missing_is_default, null_is_default, .. } = *self;
        let slot =
            self.slot.filter(|_| self.sampled.is_none() && self.format.null_if.is_empty() && !self.is_xml());
        // Objects may need conversion, and so may numbers for a DATE. `{` is the highest byte that starts a value.
        let first_converted = if *self.ty == SqlType::Date { 0 } else { b'{' };
        let null_unless = |is_default: bool| if is_default { PeekedField::Other } else { PeekedField::Null };
        #[inline(always)]
        move |row| {
            let Some(slot) = slot else { return PeekedField::Other };
            let Some(span) = records.value(row, slot) else { return null_unless(missing_is_default) };
            match bytes[span.start] {
                b'"' if span.escapes => PeekedField::Other,
                b'"' => PeekedField::Text(Padded::new(bytes, span.start + 1..span.end - 1)),
                b'n' => null_unless(null_is_default),
                first if first >= first_converted => PeekedField::Other,
                _ => PeekedField::Text(Padded::new(bytes, span.start..span.end)),
            }
        }
    }

    #[inline(always)]
    fn rows(&self) -> usize {
        self.records.rows()
    }

    #[inline(always)]
    fn text<'s>(&'s self, row: usize, scratch: &'s mut Vec<u8>) -> Cell<'s> {
        let Some(slot) = self.slot else { return self.whole_row(row, scratch) };
        let Some(mut span) = self.records.value(row, slot) else { return self.missing() };
        if self.is_xml() {
            let Some(text) = coerce::scalar(&self.bytes[span.start..span.end], self.ty) else {
                return self.null();
            };
            let escapes = span.escapes || text.start > 0;
            span = Span { start: span.start + text.start, end: span.start + text.end, escapes };
        }
        if let Some(sampled) = self.sampled
            && self.bytes[span.start] != b'n'
        {
            return self.of_sampled(span, sampled, scratch);
        }
        match self.bytes[span.start] {
            b'"' => match self.content(span, scratch) {
                Cell::Text(text) if !self.format.null_if.is_empty() && self.is_null(text) => Cell::Null,
                cell => cell,
            },
            b'n' => self.null(),
            _ => {
                let value = &self.bytes[span.start..span.end];
                if self.is_null_float(value) { Cell::Null } else { self.converted(value, scratch) }
            }
        }
    }

    #[inline(always)]
    fn json<'s>(&'s self, row: usize, scratch: &'s mut Vec<u8>) -> Cell<'s> {
        let Some(slot) = self.slot else { return self.whole_row(row, scratch) };
        let Some(span) = self.records.value(row, slot) else { return self.missing() };
        match self.bytes[span.start] {
            b'n' => return self.null(),
            b'"' if !self.format.null_if.is_empty() => {
                if let Cell::Text(text) = self.content(span, scratch)
                    && self.is_null(text)
                {
                    return Cell::Null;
                }
            }
            b'N' | b'I' | b'-' if self.is_null_float(&self.bytes[span.start..span.end]) => return Cell::Null,
            _ => {}
        }
        let value = &self.bytes[span.start..span.end];
        if !self.is_xml() {
            return Cell::Text(value);
        }
        scratch.clear();
        coerce::write(value, self.ty, scratch);
        if scratch == b"null" { self.null() } else { Cell::Text(scratch) }
    }
}
