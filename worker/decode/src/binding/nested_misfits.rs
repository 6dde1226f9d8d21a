//! Finds the fields and elements for which a nested column rejects rows. Each is judged as a column of its type would be.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, StringArray};
use stevedore_types::Result;
use stevedore_types::drift::Misfits;
use stevedore_types::schema::Column;
use stevedore_types::schema::evolution::field_position;
use stevedore_types::sql_type::SqlType;

use super::misfits::add_value;
use crate::cast::cast_with_faults;
use crate::spec::DecodeSpec;
use crate::variant::scan;

/// The type and the values of each scalar field, by its path.
type Scalars<'a> = BTreeMap<String, (&'a SqlType, Vec<String>)>;

/// Adds to `parts` what the `column` would reject of its `values`, which are JSON. `spec` is that of the load.
///
/// # Errors
/// Invalid settings.
pub fn add_nested_misfits(
    parts: &mut Vec<Misfits>,
    values: &StringArray,
    column: &Column,
    spec: &DecodeSpec,
) -> Result<()> {
    let mut scalars = Scalars::new();
    values.iter().flatten().for_each(|value| collect_scalars(value, &column.ty, &column.name, &mut scalars));
    let text = SqlType::String.to_field("value", true);
    for (path, (ty, values)) in scalars {
        let values: ArrayRef = Arc::new(StringArray::from(values));
        for (_, fault) in cast_with_faults(&values, &text, ty, &spec.cast, None)?.1 {
            let index = parts.iter().position(|part| part.column == path).unwrap_or_else(|| {
                parts.push(Misfits { column: path.clone(), ..Misfits::default() });
                parts.len() - 1
            });
            add_value(&mut parts[index], fault.value.as_deref().unwrap_or_default(), ty, None, spec);
        }
    }
    Ok(())
}

fn collect_scalars<'a>(value: &str, ty: &'a SqlType, path: &str, scalars: &mut Scalars<'a>) {
    match ty {
        SqlType::Array(element) => {
            scan::elements(value).for_each(|value| collect_scalars(value, element, path, scalars))
        }
        SqlType::Map(_, ty) => {
            scan::members(value).for_each(|(_, value)| collect_scalars(value, ty, path, scalars))
        }
        SqlType::Tuple(fields) => {
            for (key, value) in scan::members(value) {
                if let Some((name, ty)) =
                    field_position(fields, &scan::unescape(key)).map(|index| &fields[index])
                {
                    collect_scalars(value, ty, &format!("{path}.{name}"), scalars);
                }
            }
        }
        // They take any value, or have no wider type.
        SqlType::String | SqlType::Variant | SqlType::Binary | SqlType::Vector(_) => {}
        SqlType::Float32 | SqlType::Float64 if !value.starts_with('"') => {}
        _ if value == "null" => {}
        _ => {
            let text = scan::string_of(value).map_or_else(|| value.to_owned(), Into::into);
            scalars.entry(path.to_owned()).or_insert((ty, Vec::new())).1.push(text);
        }
    }
}
