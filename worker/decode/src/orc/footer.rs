//! Validates and repairs the footer before the library reads it.
//!
//! Takes the decompressed footer and returns one with the same stripes, types and rows in a form that the library understands.
//! Hive 0.11 and 0.12 decimals have no precision or scale, so they get the ones that Hive reads them with. Statistics are
//! dropped, because they are unused and some writers produce unreadable ones.

use super::message::{field, write_bytes, write_number};
use super::types::{self, KIND, TYPES};

const STRIPES: u64 = 3;
const ROWS: u64 = 6;
const WRITER: u64 = 9;
const CALENDAR: u64 = 11;
/// Field numbers in a type message.
pub(super) const PRECISION: u64 = 5;
const SCALE: u64 = 6;
pub(super) const DECIMAL: u64 = 14;
/// The precision and scale for decimals that declare none. Each of their values has its own scale.
pub(super) const OLD_PRECISION: u32 = 38;
pub(super) const OLD_SCALE: u32 = 18;

/// A parsed footer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Footer {
    /// The repaired footer for the library.
    pub(super) patched: Vec<u8>,
    /// Whether it has decimals without precision and scale.
    pub(super) has_old_decimals: bool,
    /// Whether dates and timestamps before 1582-10-15 use the Julian calendar.
    pub(super) is_hybrid: bool,
    /// Whether the writer is Java or unspecified.
    pub(super) is_of_java: bool,
}

impl Footer {
    /// Parses a footer.
    ///
    /// # Errors
    /// The reason why it is invalid.
    pub(super) fn read(plain: &[u8]) -> Result<Self, &'static str> {
        types::check(plain)?;
        let mut footer = Self {
            patched: Vec::with_capacity(plain.len() + 8),
            has_old_decimals: false,
            is_hybrid: false,
            is_of_java: false,
        };
        let (mut writer, mut calendar) = (0, 0);
        let mut rest = plain;
        while !rest.is_empty() {
            let field = field(&mut rest).ok_or(types::UNREADABLE)?;
            match field.number {
                STRIPES | ROWS => footer.patched.extend_from_slice(field.written),
                TYPES => match old_decimal(field.bytes()) {
                    Some(decimal) => {
                        footer.has_old_decimals = true;
                        write_bytes(TYPES, &decimal, &mut footer.patched);
                    }
                    None => footer.patched.extend_from_slice(field.written),
                },
                WRITER => writer = field.number_value(),
                CALENDAR => calendar = field.number_value(),
                _ => {}
            }
        }
        // Writer 0 is Java. Versions that can use the proleptic calendar record which calendar they used.
        footer.is_of_java = writer == 0;
        footer.is_hybrid = calendar == 1 || (calendar == 0 && footer.is_of_java);
        Ok(footer)
    }
}

/// If `ty` is a decimal without a precision, returns it with the precision that it is read with.
fn old_decimal(ty: &[u8]) -> Option<Vec<u8>> {
    let (mut kind, mut precision) = (0, 0);
    let mut kept = Vec::with_capacity(ty.len() + 4);
    let mut rest = ty;
    while !rest.is_empty() {
        let field = field(&mut rest)?;
        match field.number {
            KIND => kind = field.number_value(),
            PRECISION => precision = field.number_value(),
            SCALE => continue,
            _ => {}
        }
        if field.number != PRECISION {
            kept.extend_from_slice(field.written);
        }
    }
    (kind == DECIMAL && precision == 0).then(|| {
        write_number(PRECISION, OLD_PRECISION.into(), &mut kept);
        write_number(SCALE, OLD_SCALE.into(), &mut kept);
        kept
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Builds a footer for a struct with one field.
    fn footer(ty: &[u8], more: &[(u64, u64)]) -> Vec<u8> {
        let mut footer = Vec::new();
        write_bytes(TYPES, &[8, 12, 18, 1, 1, 26, 1, b'a'], &mut footer);
        write_bytes(TYPES, ty, &mut footer);
        for (number, value) in more {
            write_number(*number, *value, &mut footer);
        }
        footer
    }

    #[test]
    fn decimals_without_a_precision_get_that_of_hive() {
        let old = Footer::read(&footer(&[8, 14], &[])).unwrap();
        assert!(old.has_old_decimals);
        assert_eq!(old.patched, footer(&[8, 14, 40, 38, 48, 18], &[]));
        let new = footer(&[8, 14, 40, 10, 48, 2], &[]);
        assert_eq!(Footer::read(&new).unwrap().patched, new);
        assert!(!Footer::read(&footer(&[8, 4], &[])).unwrap().has_old_decimals);
    }

    #[test]
    fn java_used_the_hybrid_calendar_where_it_does_not_say_otherwise() {
        for (more, is_hybrid) in [
            (&[][..], true),
            (&[(WRITER, 0)], true),
            (&[(WRITER, 1)], false),
            (&[(WRITER, 4)], false),
            (&[(WRITER, 1), (CALENDAR, 1)], true),
            (&[(WRITER, 0), (CALENDAR, 2)], false),
        ] {
            assert_eq!(Footer::read(&footer(&[8, 15], more)).unwrap().is_hybrid, is_hybrid, "{more:?}");
        }
    }
}
