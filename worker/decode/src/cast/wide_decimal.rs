//! Decimals too wide for any Arrow type, such as BigQuery's BIGNUMERIC in Avro files. They are stored as big-endian two's
//! complement bytes and map to VARCHAR.

use std::fmt::Write as _;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, StringArray};
use arrow::compute;
use arrow::datatypes::{DataType, Field};
use stevedore_types::error::Result;

use super::{Reject, arrow_error, reject_new_nulls};

/// The metadata key that marks a binary field as a wide decimal. Its value is the scale.
pub(crate) const WIDE_DECIMAL_SCALE: &str = "stevedore.decimal.scale";
/// The maximum precision. Conversion time is quadratic in the length of a value.
pub(crate) const MAX_WIDE_DIGITS: usize = 1000;
/// Enough bytes for that precision.
const MAX_BYTES: usize = MAX_WIDE_DIGITS / 2;
/// Decimal digits are computed nine at a time.
const LIMB: u64 = 1_000_000_000;

/// The scale of a field that is marked as a wide decimal.
pub(super) fn scale_of(field: &Field) -> Option<usize> {
    if !matches!(field.data_type(), DataType::Binary | DataType::FixedSizeBinary(_)) {
        return None;
    }
    field.metadata().get(WIDE_DECIMAL_SCALE)?.parse().ok().filter(|scale| *scale <= MAX_WIDE_DIGITS)
}

/// Formats the values as strings, without trailing zeros in the fraction.
pub(super) fn to_text(array: &ArrayRef, scale: usize, rejects: &mut Vec<Reject>) -> Result<ArrayRef> {
    let bytes = compute::cast(array, &DataType::Binary).map_err(arrow_error)?;
    let text: StringArray = bytes.as_binary::<i32>().iter().map(|value| format(value?, scale)).collect();
    reject_new_nulls(array, &text, "out of range", rejects);
    Ok(Arc::new(text))
}

fn format(bytes: &[u8], scale: usize) -> Option<String> {
    let is_negative = bytes.first().is_some_and(|byte| *byte >= 0x80);
    let sign = if is_negative { 0xff } else { 0 };
    let bytes = &bytes[bytes.iter().take_while(|byte| **byte == sign).count()..];
    if bytes.len() > MAX_BYTES {
        return None;
    }
    // Least significant first. The magnitude of a negative number is its complement plus one.
    let mut limbs = Vec::with_capacity(bytes.len() / 3 + 1);
    bytes.iter().for_each(|byte| multiply_add(&mut limbs, 256, u64::from(byte ^ sign)));
    multiply_add(&mut limbs, 1, u64::from(is_negative));
    let mut digits = "0".repeat((scale + 1).saturating_sub(9 * limbs.len()));
    for limb in limbs.iter().rev() {
        write!(digits, "{limb:09}").ok()?;
    }
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    let (whole, fraction) = (whole.trim_start_matches('0'), fraction.trim_end_matches('0'));
    let parts = [
        if is_negative { "-" } else { "" },
        if whole.is_empty() { "0" } else { whole },
        if fraction.is_empty() { "" } else { "." },
        fraction,
    ];
    Some(parts.concat())
}

fn multiply_add(limbs: &mut Vec<u64>, factor: u64, mut carry: u64) {
    for limb in limbs.iter_mut() {
        let sum = *limb * factor + carry;
        (*limb, carry) = (sum % LIMB, sum / LIMB);
    }
    if carry > 0 {
        limbs.push(carry);
    }
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::i256;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_point_is_placed_by_the_scale() {
        for (value, scale, text) in [
            (0i64, 38, "0"),
            (-1, 3, "-0.001"),
            (-256, 0, "-256"),
            (1_500, 2, "15"),
            (1_000_000_001, 9, "1.000000001"),
        ] {
            assert_eq!(format(&value.to_be_bytes(), scale).as_deref(), Some(text));
        }
        assert_eq!(format(&[1; MAX_BYTES + 1], 0), None);
    }

    proptest! {
        #[test]
        fn integers_of_256_bits_are_printed_as_arrow_prints_them(bytes in any::<[u8; 32]>()) {
            prop_assert_eq!(format(&bytes, 0), Some(i256::from_be_bytes(bytes).to_string()));
        }
    }
}
