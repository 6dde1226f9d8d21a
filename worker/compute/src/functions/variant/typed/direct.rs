//! The casts of scalars that have the same result with and without a detour through JSON.

use std::ops::Range;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Date32Type, Decimal128Type, Float64Type, TimestampMicrosecondType};
use stevedore_types::sql_type::SqlType;

/// The years 1000 to 9999, in days since 1970.
const FOUR_DIGIT_YEARS: Range<i64> = -354_285..2_932_897;
const DAY_MICROSECONDS: i64 = 86_400_000_000;

/// Returns `None` if the detour might change or reject any value. Strings must not be VARIANTs.
pub(super) fn cast_without_json(values: &ArrayRef, target: &SqlType, timezone: &str) -> Option<ArrayRef> {
    let wanted = target.to_arrow();
    let is_exact = match (values.data_type(), target) {
        (from, _) if from.is_integer() => target.is_integer() || wanted == DataType::Float64,
        (from, _) if *from != wanted => false,
        (_, SqlType::Boolean | SqlType::String) => true,
        (_, SqlType::Float64) => values.as_primitive::<Float64Type>().values().iter().all(|x| x.is_finite()),
        (_, SqlType::Decimal(precision, _)) => {
            values.as_primitive::<Decimal128Type>().validate_decimal_precision(*precision).is_ok()
        }
        (_, SqlType::Date) => {
            let days = values.as_primitive::<Date32Type>().values();
            days.iter().all(|day| FOUR_DIGIT_YEARS.contains(&i64::from(*day)))
        }
        // Elsewhere, one local time can stand for two instants.
        (_, SqlType::Timestamp | SqlType::TimestampTz) if timezone == "UTC" => {
            let instants = values.as_primitive::<TimestampMicrosecondType>().values();
            instants.iter().all(|instant| FOUR_DIGIT_YEARS.contains(&instant.div_euclid(DAY_MICROSECONDS)))
        }
        _ => false,
    };
    if !is_exact {
        return None;
    }
    cast_with_options(values, &wanted, &CastOptions { safe: false, ..CastOptions::default() }).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::Arc;

    use arrow::array::{
        Date32Array, Decimal128Array, Float64Array, Int64Array, StringArray, TimestampMicrosecondArray,
        UInt64Array,
    };
    use arrow::datatypes::Field;
    use proptest::prelude::*;
    use stevedore_decode::variant::to_json;

    use super::*;
    use crate::functions::kernel;

    proptest! {
        #[test]
        fn the_detour_gives_the_same_values(bits: i64, shift in 0..64, float: f64, text in "null|(?s).{0,5}") {
            let number = bits >> shift;
            let arrays: [ArrayRef; 7] = [
                Arc::new(Int64Array::from(vec![Some(number), None])),
                Arc::new(UInt64Array::from(vec![number.cast_unsigned()])),
                Arc::new(Float64Array::from(vec![float, -0.0])),
                Arc::new(Decimal128Array::from(vec![i128::from(number)]).with_precision_and_scale(9, 2).unwrap()),
                Arc::new(Date32Array::from(vec![number as i32])),
                Arc::new(TimestampMicrosecondArray::from(vec![number]).with_timezone("UTC")),
                Arc::new(StringArray::from(vec![text])),
            ];
            let options = stevedore_decode::spec::CastOptions::default();
            let mut direct_casts = 0;
            for values in &arrays {
                let field = Field::new("", values.data_type().clone(), true);
                let json: ArrayRef = Arc::new(to_json(values, &field, &options).unwrap());
                for name in "INT BIGINT DOUBLE DECIMAL(9,2) DATE TIMESTAMP VARCHAR VARIANT".split(' ') {
                    let target = SqlType::parse(name).unwrap();
                    let Some(direct) = cast_without_json(values, &target, "UTC") else { continue };
                    let detour = kernel::cast(&json, &SqlType::Variant.to_field("", true), &target, &options);
                    prop_assert_eq!(&direct, &detour.unwrap().values);
                    direct_casts += 1;
                }
            }
            prop_assert!(direct_casts >= 4);
        }
    }
}
