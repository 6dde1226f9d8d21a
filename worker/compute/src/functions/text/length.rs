//! `length`: the elements of an array or a map, the bytes of BINARY, or the characters of any other value.

use arrow::array::{ArrayRef, AsArray};
use arrow::compute::{cast, kernels};
use arrow::datatypes::{DataType, Int32Type};
use stevedore_decode::variant::scan;
use stevedore_types::Result;
use stevedore_types::sql_type::SqlType;

use super::with_text;
use crate::functions::call::Call;
use crate::normalize::natural_field;

pub(super) fn length(call: &Call<'_>) -> Result<ArrayRef> {
    let (values, field, _) = call.raw(0)?;
    if let Some(maps) = values.as_map_opt() {
        return call.values::<Int32Type>(|row| Ok(Some(maps.value_length(row))));
    }
    let json = match SqlType::from_arrow_field(&natural_field(field))? {
        SqlType::Array(_) | SqlType::Vector(_) | SqlType::Binary => {
            return Ok(cast(&kernels::length::length(values)?, &DataType::Int32)?);
        }
        SqlType::Variant => Some(cast(values, &DataType::Utf8)?),
        _ => None,
    };
    let call = &with_text(call)?;
    let texts = call.text(0)?;
    call.values::<Int32Type>(|row| {
        let Some(text) = texts.get(row) else { return Ok(None) };
        let elements = json.as_ref().and_then(|json| elements(json.as_string::<i32>().value(row)));
        Ok(i32::try_from(elements.unwrap_or_else(|| text.chars().count())).ok())
    })
}

/// The length of a JSON array.
fn elements(json: &str) -> Option<usize> {
    (scan::kind(json) == Some(scan::Kind::Array)).then(|| scan::elements(json).count())
}
