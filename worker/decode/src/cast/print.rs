//! Prints columns of numbers, dates and timestamps as strings, eight digits at a time.
//!
//! Values in the usual range are printed here. All others go to the formatter that defines their form: Arrow's for numbers, and
//! [`temporal`] for times.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, PrimitiveArray, StringArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::TimestampMicrosecondType;
use arrow::datatypes::{DataType, Date32Type, Decimal128Type, Float64Type, Int16Type, Int32Type, Int64Type};
use arrow::error::ArrowError;
use arrow::util::display::{ArrayFormatter, FormatOptions};

use super::temporal::{self, civil, utc_to_local};
use crate::parse::datetime::{DAYS, MICROS_PER_DAY, Zone};

type Printed = Result<ArrayRef, ArrowError>;

const ZEROS: u64 = u64::from_le_bytes([b'0'; 8]);
/// The least number of more than eight digits.
const NINE_DIGITS: u64 = 100_000_000;
const MILLION: u64 = 1_000_000;
const DATE_BYTES: usize = "YYYY-MM-DD".len();
const TIMESTAMP_BYTES: usize = "YYYY-MM-DD hh:mm:ss.ffffff".len();
/// An estimate, for the first allocation.
const NUMBER_BYTES: usize = 10;

/// Room for any value that is printed here, and for the whole word in which it ends.
type Field = [u8; 64];

/// Prints numbers and booleans.
pub(super) fn numbers(array: &ArrayRef) -> Printed {
    match array.data_type() {
        DataType::Int16 => {
            or_by_arrow::<Int16Type>(array, |value, out| Some(write_integer(value.into(), out)))
        }
        DataType::Int32 => {
            or_by_arrow::<Int32Type>(array, |value, out| Some(write_integer(value.into(), out)))
        }
        DataType::Int64 => or_by_arrow::<Int64Type>(array, |value, out| Some(write_integer(value, out))),
        DataType::Float64 => or_by_arrow::<Float64Type>(array, write_double),
        DataType::Decimal128(_, scale @ 0..=18) => {
            or_by_arrow::<Decimal128Type>(array, |value, out| write_decimal(value, *scale as u32, out))
        }
        _ => arrow::compute::cast(array, &DataType::Utf8),
    }
}

pub(super) fn dates(array: &ArrayRef) -> Printed {
    let dates = array.as_primitive::<Date32Type>();
    let write = |days: i32, out: &mut Field| write_date(days.into(), out);
    print(dates, DATE_BYTES, write, |row, out| {
        temporal::push_date(dates.value(row).into(), out);
        Ok(())
    })
}

pub(super) fn timestamps(array: &ArrayRef, zone: Zone) -> Printed {
    let instants = array.as_primitive::<TimestampMicrosecondType>();
    let write = |micros: i64, out: &mut Field| write_timestamp(utc_to_local(micros, zone), out);
    print(instants, TIMESTAMP_BYTES, write, |row, out| {
        temporal::push_timestamp(instants.value(row), zone, out);
        Ok(())
    })
}

pub(super) fn timestamps_with_offsets(array: &ArrayRef, zone: Zone) -> Printed {
    let instants = array.as_primitive::<TimestampMicrosecondType>();
    let format = |row: usize, out: &mut String| {
        let micros = instants.value(row);
        let seconds = (utc_to_local(micros, zone) - micros) / MILLION as i64;
        // Few readers accept the seconds in an offset of the 19th century.
        let (zone, minutes) = if seconds % 60 == 0 { (zone, seconds / 60) } else { (Zone::Utc, 0) };
        temporal::push_timestamp(micros, zone, out);
        temporal::push_digits::<2>(if minutes < 0 { "-" } else { "+" }, minutes.abs() / 60, out);
        temporal::push_digits::<2>(":", minutes.abs() % 60, out);
        Ok(())
    };
    print(instants, TIMESTAMP_BYTES + "+00:00".len(), |_, _| None, format)
}

fn or_by_arrow<T: ArrowPrimitiveType>(
    array: &ArrayRef,
    write: impl Fn(T::Native, &mut Field) -> Option<usize>,
) -> Printed {
    let formatter = ArrayFormatter::try_new(array, &FormatOptions::default())?;
    print(array.as_primitive::<T>(), NUMBER_BYTES, write, |row, out| formatter.value(row).write(out))
}

/// `write` returns the length of a value, or `None` if `format` must print its row.
fn print<T: ArrowPrimitiveType>(
    array: &PrimitiveArray<T>,
    usual_bytes: usize,
    write: impl Fn(T::Native, &mut Field) -> Option<usize>,
    format: impl Fn(usize, &mut String) -> Result<(), ArrowError>,
) -> Printed {
    let mut text: Vec<u8> = vec![0; array.len() * usual_bytes + size_of::<Field>()];
    let mut offsets: Vec<i32> = vec![0; array.len() + 1];
    let (mut length, mut formatted, nulls) = (0, String::new(), array.nulls());
    for (row, (value, end)) in array.values().iter().zip(&mut offsets[1..]).enumerate() {
        if nulls.is_none_or(|nulls| nulls.is_valid(row)) {
            match text[length..].first_chunk_mut().and_then(|field| write(*value, field)) {
                Some(written) => length += written,
                None => {
                    formatted.clear();
                    format(row, &mut formatted)?;
                    let needed = length + formatted.len() + size_of::<Field>();
                    if needed > text.len() {
                        text.resize(needed.max(text.len() / 2 * 3), 0);
                    }
                    text[length..length + formatted.len()].copy_from_slice(formatted.as_bytes());
                    length += formatted.len();
                }
            }
        }
        *end = length as i32;
    }
    if i32::try_from(length).is_err() {
        return Err(ArrowError::OffsetOverflowError(length));
    }
    text.truncate(length);
    let offsets = OffsetBuffer::new(offsets.into());
    Ok(Arc::new(StringArray::try_new(offsets, text.into(), nulls.cloned())?))
}

/// The eight digits of a number, each from 0 to 9. The first is in the lowest byte.
#[inline(always)]
fn digits_of(number: u64) -> u64 {
    let fours = (number / 10_000) | (number % 10_000) << 32;
    let hundreds = (fours * 10_486) >> 20 & 0x0000_007f_0000_007f;
    let pairs = hundreds | (fours - 100 * hundreds) << 16;
    let tens = (pairs * 103) >> 10 & 0x000f_000f_000f_000f;
    tens | (pairs - 10 * tens) << 8
}

#[inline(always)]
fn characters_of(number: u64) -> [u8; 8] {
    (digits_of(number) | ZEROS).to_le_bytes()
}

#[inline(always)]
fn write_word(word: u64, out: &mut [u8]) {
    out[..8].copy_from_slice(&word.to_le_bytes());
}

/// Returns the number of digits. It may write some bytes after them, which avoids a branch on that number.
#[inline(always)]
fn write_digits(number: u64, out: &mut [u8]) -> usize {
    if number >= NINE_DIGITS {
        let mut buffer = itoa::Buffer::new();
        let digits = buffer.format(number).as_bytes();
        out[..digits.len()].copy_from_slice(digits);
        return digits.len();
    }
    let digits = digits_of(number);
    let leading_zeros = (digits | 1 << 56).trailing_zeros() / 8;
    write_word((digits | ZEROS) >> (8 * leading_zeros), out);
    8 - leading_zeros as usize
}

#[inline(always)]
fn write_whole(is_negative: bool, number: u64, out: &mut Field) -> usize {
    out[0] = b'-';
    usize::from(is_negative) + write_digits(number, &mut out[usize::from(is_negative)..])
}

#[inline(always)]
fn write_integer(value: i64, out: &mut Field) -> usize {
    write_whole(value < 0, value.unsigned_abs(), out)
}

/// Prints a number of at most six decimal places. It has at most 14 digits, so no other such number is the same DOUBLE.
#[inline(always)]
fn write_double(value: f64, out: &mut Field) -> Option<usize> {
    /// Much smaller numbers have an exponent.
    const MIN_MILLIONTHS: u64 = 1000;
    let millionths = (value.abs() * MILLION as f64 + 0.5) as i64;
    let is_exact = millionths as f64 / MILLION as f64 == value.abs();
    let millionths = millionths as u64;
    if !is_exact || millionths >= NINE_DIGITS * MILLION || (1..MIN_MILLIONTHS).contains(&millionths) {
        return None;
    }
    let point = write_whole(value.is_sign_negative(), millionths / MILLION, out);
    let places = digits_of(millionths % MILLION * 100);
    write_word((places | ZEROS) << 8 | u64::from(b'.'), &mut out[point..]);
    Some(point + 9 - (places | 1).leading_zeros() as usize / 8)
}

#[inline(always)]
fn write_decimal(value: i128, scale: u32, out: &mut Field) -> Option<usize> {
    let (size, unit) = (u64::try_from(value.unsigned_abs()).ok()?, 10_u64.pow(scale));
    let point = write_whole(value < 0, size / unit, out);
    if scale == 0 {
        return Some(point);
    }
    // A leading 1 keeps the zeros after it, and then becomes the point.
    let length = point + write_digits(unit + size % unit, &mut out[point..]);
    out[point] = b'.';
    Some(length)
}

#[inline(always)]
fn write_date(days: i64, out: &mut Field) -> Option<usize> {
    let days = i32::try_from(days).ok().filter(|days| DAYS.contains(days))?;
    let (year, month, day) = civil(days.into());
    let text = characters_of((year * 10_000 + month * 100 + day) as u64);
    let date = [text[0], text[1], text[2], text[3], b'-', text[4], text[5], b'-', text[6], text[7]];
    out[..DATE_BYTES].copy_from_slice(&date);
    Some(DATE_BYTES)
}

#[inline(always)]
fn write_timestamp(local: i64, out: &mut Field) -> Option<usize> {
    write_date(local.div_euclid(MICROS_PER_DAY), out)?;
    let time = local.rem_euclid(MICROS_PER_DAY) as u64;
    let seconds = time / MILLION;
    out[TIMESTAMP_BYTES - 8..TIMESTAMP_BYTES].copy_from_slice(&characters_of(time % MILLION));
    let text = characters_of(seconds / 3600 * 10_000 + seconds / 60 % 60 * 100 + seconds % 60);
    let clock = [b' ', text[2], text[3], b':', text[4], text[5], b':', text[6], text[7], b'.'];
    out[DATE_BYTES..DATE_BYTES + clock.len()].copy_from_slice(&clock);
    Some(TIMESTAMP_BYTES)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::array::{Date32Array, Decimal128Array, Float64Array, Int64Array, TimestampMicrosecondArray};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(3000))]

        #[test]
        fn numbers_are_printed_as_arrow_prints_them(bits in any::<i64>(), shift in 0..64_u32, scale in 0..20_i8) {
            let integer = bits >> shift;
            let doubles = [
                integer as f64 / 10_f64.powi(i32::from(scale) / 2),
                f64::from_bits(bits as u64),
                -0.0,
                f64::NAN,
                f64::INFINITY,
            ];
            let decimals = [i128::from(integer), i128::from(integer) * 1000];
            let arrays: [ArrayRef; 3] = [
                Arc::new(Int64Array::from(vec![None, Some(integer), Some(i64::MIN)])),
                Arc::new(Float64Array::from_iter_values(doubles)),
                Arc::new(Decimal128Array::from_iter_values(decimals).with_precision_and_scale(38, scale).unwrap()),
            ];
            for array in arrays {
                let expected = arrow::compute::cast(&array, &DataType::Utf8).unwrap();
                prop_assert_eq!(&numbers(&array).unwrap(), &expected);
            }
        }

        #[test]
        fn times_are_printed_like_single_ones(bits in any::<i64>(), shift in 0..12_u32) {
            let (micros, zone) = (bits >> shift, Zone::Fixed(3600));
            let days = (micros / MICROS_PER_DAY) as i32;
            let (mut timestamp, mut date) = (String::new(), String::new());
            temporal::push_timestamp(micros, zone, &mut timestamp);
            temporal::push_date(days.into(), &mut date);
            let instants: ArrayRef = Arc::new(TimestampMicrosecondArray::from(vec![micros]));
            let printed = timestamps(&instants, zone).unwrap();
            prop_assert_eq!(printed.as_string::<i32>().value(0), timestamp);
            let printed = dates(&(Arc::new(Date32Array::from(vec![days])) as ArrayRef)).unwrap();
            prop_assert_eq!(printed.as_string::<i32>().value(0), date);
        }
    }
}
