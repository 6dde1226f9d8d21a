//! Bounds the work on encoded VARIANT values. The library recurses without a limit, and follows offsets that share their bytes.
//!
//! All other faults are left for the library to describe.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute;
use arrow::datatypes::DataType;

use crate::parse::Reason;
use crate::variant::MAX_NESTING;

const TOO_DEEP: Reason = "it is nested too deeply";
const OVERLAPS: Reason = "its elements overlap";

/// Checks every `value` of a group and of its shredded parts.
pub(super) fn check_values(array: &ArrayRef) -> Result<(), Reason> {
    let group = match array.data_type() {
        DataType::Struct(_) => array.as_struct(),
        DataType::List(_) => return check_values(array.as_list::<i32>().values()),
        DataType::LargeList(_) => return check_values(array.as_list::<i64>().values()),
        _ => return Ok(()),
    };
    for (field, column) in group.fields().iter().zip(group.columns()) {
        if column.data_type().is_nested() {
            check_values(column)?;
        } else if field.name() == "value"
            && let Ok(values) = compute::cast(column, &DataType::Binary)
        {
            values.as_binary::<i32>().iter().flatten().try_for_each(check_value)?;
        }
    }
    Ok(())
}

pub(super) fn check_value(bytes: &[u8]) -> Result<(), Reason> {
    // Each element has at least one byte of its own.
    visit(bytes, 0, &mut bytes.len())
}

fn visit(bytes: &[u8], depth: usize, budget: &mut usize) -> Result<(), Reason> {
    let Some(elements) = elements(bytes) else { return Ok(()) };
    if depth >= MAX_NESTING {
        return Err(TOO_DEEP);
    }
    for element in elements {
        *budget = budget.checked_sub(1).ok_or(OVERLAPS)?;
        visit(element, depth + 1, budget)?;
    }
    Ok(())
}

/// The bytes from the start of each element of an object or array. `None` for any other value.
fn elements(bytes: &[u8]) -> Option<impl Iterator<Item = &[u8]>> {
    const OBJECT: usize = 2;
    const ARRAY: usize = 3;
    let number = |digits: &[u8]| digits.iter().rev().fold(0, |sum, digit| sum << 8 | usize::from(*digit));
    let (header, rest) = bytes.split_first()?;
    let bits = |first: u32, count: u32| usize::from(header >> first) & ((1 << count) - 1);
    let (is_large, id_size) = match bits(0, 2) {
        OBJECT => (bits(6, 1) == 1, bits(4, 2) + 1),
        ARRAY => (bits(4, 1) == 1, 0),
        _ => return None,
    };
    let offset_size = bits(2, 2) + 1;
    let (count, rest) = rest.split_at_checked(if is_large { 4 } else { 1 })?;
    let count = number(count);
    let (offsets, data) = rest.get(count * id_size..)?.split_at_checked((count + 1) * offset_size)?;
    Some(offsets.chunks(offset_size).take(count).filter_map(move |offset| data.get(number(offset)..)))
}
