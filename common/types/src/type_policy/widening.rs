//! The type for more values than a type holds. What it costs depends on the rows that are stored:
//!
//! - [`merged`] is for a column that does not exist yet, and may choose any type.
//! - [`widen`] changes a column in place, as far as Iceberg allows.
//! - [`wider_type`] may rewrite the table, and so leaves room to spare.

use crate::drift::{Digits, Misfits};
use crate::merged_type::{MAX_DIGITS, digits, integer_bits};
use crate::schema::evolution::{Difference, adds_fields, differences, field_position, has_parts};
use crate::schema::{converts_to, widens_to};
use crate::sql_type::SqlType::{self, Array, Decimal, Int64, Map, Tuple};

/// Every decimal of this precision survives a round trip through DOUBLE.
const DOUBLE_DIGITS: u8 = 15;
/// Amounts get this precision if they have at most 12 digits.
const AMOUNT_DIGITS: u8 = 18;
/// A widened DECIMAL gets the first of these scales that leaves a place to spare, because each change rewrites the table.
const SCALES: [u32; 3] = [4, 9, 18];
/// BIGINT holds every integer of this many digits.
const BIGINT_DIGITS: u32 = 18;
/// Bounds the work for objects whose keys are data.
const MAX_NEW_FIELDS: usize = 1_000;

/// Returns a type that holds the values of both types. `None` represents a column without values.
pub fn merged(a: Option<SqlType>, b: Option<SqlType>) -> Option<SqlType> {
    let (a, b) = match (a, b) {
        (a, None) => return a,
        (None, b) => return b,
        (Some(a), Some(b)) => (a, b),
    };
    let is_nested = |ty: &SqlType| {
        matches!(
            ty,
            SqlType::Variant | SqlType::Array(_) | SqlType::Map(..) | SqlType::Tuple(_) | SqlType::Vector(_)
        )
    };
    let is_time = |ty: &SqlType| matches!(ty, SqlType::Date | SqlType::Timestamp | SqlType::TimestampTz);
    Some(match (a, b) {
        (a, b) if a == b => a,
        (a, b) if is_nested(&a) || is_nested(&b) => SqlType::Variant,
        (a, b) if is_time(&a) && is_time(&b) => SqlType::Timestamp,
        (a, b) if a.is_numeric() && b.is_numeric() => merged_numbers(&a, &b),
        _ => SqlType::String,
    })
}

/// Like [`merged`], for types that were inferred from text. The precision of an amount is only room to grow, and no reason for
/// VARCHAR.
pub fn merged_inferred(a: Option<SqlType>, b: Option<SqlType>) -> Option<SqlType> {
    let common = merged(a.clone(), b.clone());
    if common != Some(SqlType::String) {
        return common;
    }
    match a.zip(b) {
        Some(
            (Decimal(AMOUNT_DIGITS, _), SqlType::Float64) | (SqlType::Float64, Decimal(AMOUNT_DIGITS, _)),
        ) => Some(SqlType::Float64),
        Some((Decimal(_, one), Decimal(_, other))) => Some(Decimal(MAX_DIGITS, one.max(other))),
        _ => common,
    }
}

/// Merges two different numeric types.
fn merged_numbers(a: &SqlType, b: &SqlType) -> SqlType {
    let (Some((before, behind)), Some((before_b, behind_b))) = (digits(a), digits(b)) else {
        let is_wide =
            |ty: &SqlType| matches!(ty, SqlType::Decimal(precision, _) if *precision > DOUBLE_DIGITS);
        return if is_wide(a) || is_wide(b) { SqlType::String } else { SqlType::Float64 };
    };
    let (before, behind) = (before.max(before_b), behind.max(behind_b));
    let is_decimal = matches!(a, SqlType::Decimal(..)) || matches!(b, SqlType::Decimal(..));
    match before + behind {
        // Two different integer types.
        _ if !is_decimal && before < 20 => SqlType::Int64,
        precision if precision <= MAX_DIGITS => SqlType::Decimal(precision, behind),
        _ => SqlType::String,
    }
}

/// Extends `ty` for values of the type `found`, as far as Iceberg allows. `ty` began as the table's type `base`.
pub fn widen(base: &SqlType, ty: &mut SqlType, found: &SqlType) {
    match (base, ty, found) {
        (Array(base), Array(ty), Array(found)) | (Map(_, base), Map(_, ty), Map(_, found)) => {
            widen(base, ty, found)
        }
        (Tuple(base), Tuple(fields), Tuple(found)) => {
            let by_position = found.len() == base.len()
                && found.iter().all(|(name, _)| field_position(base, name).is_none());
            for (position, (name, found)) in found.iter().enumerate() {
                match field_position(base, name).or(by_position.then_some(position)) {
                    Some(index) => widen(&base[index].1, &mut fields[index].1, found),
                    None => add_field(fields, base.len(), name, found.clone()),
                }
            }
        }
        (_, ty, _) => {
            if let Some(wider) = promoted(ty, found) {
                *ty = wider;
            }
        }
    }
}

/// Adds a field after the first `known` ones, or merges its type with that of the same new field.
pub fn add_field(fields: &mut Vec<(String, SqlType)>, known: usize, name: &str, found: SqlType) {
    let new = &mut fields[known..];
    match field_position(new, name) {
        Some(index) => {
            new[index].1 = merged(Some(new[index].1.clone()), Some(found)).unwrap_or(SqlType::String)
        }
        None if name.is_empty() || new.len() >= MAX_NEW_FIELDS => {}
        None => fields.push((name.to_owned(), found)),
    }
}

fn promoted(ty: &SqlType, found: &SqlType) -> Option<SqlType> {
    match (ty, found) {
        (Decimal(precision, scale), Decimal(digits, fraction)) => {
            let needed = digits.saturating_sub(*fraction).saturating_add(*scale).min(MAX_DIGITS);
            (needed > *precision).then_some(Decimal(needed, *scale))
        }
        _ if widens_to(found, ty) => None,
        _ if widens_to(ty, found) => Some(found.clone()),
        // A signed and an unsigned integer.
        _ => (widens_to(ty, &Int64) && widens_to(found, &Int64)).then_some(Int64),
    }
}

/// Like [`widen`], for a number in plain notation. Text declares no type, so only a value that does not fit has an effect.
pub fn widen_for_text(ty: &mut SqlType, text: &str) {
    if let Some(wider) = needed_type(ty, text).and_then(|needed| promoted(ty, &needed)) {
        *ty = wider;
    }
}

fn needed_type(ty: &SqlType, text: &str) -> Option<SqlType> {
    let Decimal(_, scale) = ty else {
        let (bits, is_signed) = integer_bits(ty)?;
        let range = if is_signed { -(1 << (bits - 1))..1 << (bits - 1) } else { 0..1 << bits };
        let value = i128::from(text.parse::<i64>().ok()?);
        return (!range.contains(&value)).then_some(Int64);
    };
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    let digits = u8::try_from(whole.parse::<i128>().ok()?.unsigned_abs().checked_ilog10()? + 1).ok()?;
    let fits = digits + scale <= MAX_DIGITS;
    (fits && fraction.bytes().all(|byte| byte.is_ascii_digit())).then_some(Decimal(digits, 0))
}

/// A type for the values of `ty`, and for the numbers or times that it has rejected.
pub fn wider_type(ty: &SqlType, rejected: &Misfits) -> Option<SqlType> {
    match rejected.digits {
        Some(digits) => wider_number(ty, digits),
        None => rejected.has_times.then_some(SqlType::Timestamp),
    }
}

/// A type for the values of `ty` and for numbers of this size. `None` if there is none, or if their size is not the fault.
fn wider_number(ty: &SqlType, digits: Digits) -> Option<SqlType> {
    let (whole, scale) = match ty {
        SqlType::Float32 => return Some(SqlType::Float64),
        SqlType::Decimal(_, scale) => (digits.whole, u32::from(*scale)),
        _ if !ty.is_integer() || (digits.scale == 0 && !digits.are_integers) => return None,
        _ if digits.scale == 0
            && digits.whole <= BIGINT_DIGITS
            && widens_to(ty, &SqlType::Int64)
            && *ty != SqlType::Int64 =>
        {
            return Some(SqlType::Int64);
        }
        _ => (digits.whole.max(BIGINT_DIGITS + 2), 0),
    };
    let room = u32::from(MAX_DIGITS).checked_sub(whole)?;
    let mut new_scale = scale;
    if digits.scale > scale {
        let spacious = SCALES.into_iter().find(|spacious| *spacious > digits.scale).unwrap_or(digits.scale);
        new_scale = spacious.min(room).max(digits.scale);
    }
    let wider = SqlType::Decimal(MAX_DIGITS, u8::try_from(new_scale).ok()?);
    (new_scale <= room && wider != *ty).then_some(wider)
}

/// Whether [`wider_type`] can have turned the `declared` type into the `current` one, by a rewrite.
pub fn may_result_from_rewrite(declared: &SqlType, current: &SqlType) -> bool {
    let is_wider = match current {
        // Schema evolution may also have added fields.
        Array(_) | Map(..) | Tuple(_) => {
            let mut changes = differences("", Some(declared), current).into_iter();
            let is_explained = |change: Difference| {
                change.from.is_none_or(|from| {
                    !has_parts(&change.to)
                        && (widens_to(&from, &change.to) || may_result_from_rewrite(&from, &change.to))
                })
            };
            // The reverse finds the fields that only the declaration has.
            return !adds_fields(current, declared) && changes.all(is_explained);
        }
        Decimal(MAX_DIGITS, _) => digits(declared).is_some(),
        SqlType::Timestamp => *declared == SqlType::Date,
        _ => false,
    };
    is_wider && converts_to(declared, current)
}
