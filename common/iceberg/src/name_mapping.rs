//! Column names for data files without field ids, which other engines add to tables.
//!
//! The mapping is stored in the table property `schema.name-mapping.default`. A name stays with the first column that had it,
//! so that values never move to another column.

use std::collections::{HashMap, HashSet};

use iceberg::spec::{MappedField, NameMapping, NestedField, NestedFieldRef, TableProperties, Type};
use stevedore_types::error::{Error, Result};

const MAPPING_PROPERTY: &str = TableProperties::PROPERTY_DEFAULT_NAME_MAPPING;

/// Returns the names of fields at any depth, by field id. `None` if the table has no mapping: fields then use their own names.
///
/// # Errors
/// Bad data, if the property is not a valid name mapping.
pub fn names_by_id(properties: &HashMap<String, String>) -> Result<Option<HashMap<i32, Vec<String>>>> {
    fn collect(field: &MappedField, names: &mut HashMap<i32, Vec<String>>) {
        if let Some(id) = field.field_id() {
            names.entry(id).or_default().extend_from_slice(field.names());
        }
        field.fields().iter().for_each(|field| collect(field, names));
    }
    let Some(mapping) = parse(properties)? else { return Ok(None) };
    let mut names = HashMap::new();
    mapping.fields().iter().for_each(|field| collect(field, &mut names));
    Ok(Some(names))
}

/// Returns the updated property after a column rename, if the table has a mapping and the new name is unused in it.
///
/// # Errors
/// As [`names_by_id`].
pub fn after_rename(
    properties: &HashMap<String, String>,
    column: &NestedField,
) -> Result<Option<(String, String)>> {
    let Some(mapping) = parse(properties)? else { return Ok(None) };
    let mut fields = mapping.fields().to_vec();
    let is_taken = fields.iter().any(|field| field.names().contains(&column.name));
    match fields.iter_mut().find(|field| field.field_id() == Some(column.id)) {
        Some(field) if !is_taken => {
            let names = field.names().iter().chain([&column.name]).cloned().collect();
            let nested = field.fields().iter().map(|field| field.as_ref().clone()).collect();
            *field = MappedField::new(field.field_id(), names, nested);
        }
        _ => return Ok(None),
    }
    encode(fields).map(Some)
}

/// Returns the updated property after columns or nested fields were added, if the table has a mapping. Only unused names are added.
///
/// # Errors
/// As [`names_by_id`].
pub fn after_adding(
    properties: &HashMap<String, String>,
    columns: &[NestedFieldRef],
) -> Result<Option<(String, String)>> {
    let Some(mapping) = parse(properties)? else { return Ok(None) };
    encode(extended(mapping.fields().to_vec(), columns)).map(Some)
}

fn extended(mut known: Vec<MappedField>, fields: &[NestedFieldRef]) -> Vec<MappedField> {
    for field in fields {
        if let Some(old) = known.iter_mut().find(|old| old.field_id() == Some(field.id)) {
            let nested = old.fields().iter().map(|nested| nested.as_ref().clone()).collect();
            *old = MappedField::new(
                Some(field.id),
                old.names().to_vec(),
                extended(nested, &nested_fields(field)),
            );
        } else if known.iter().all(|old| !old.names().contains(&field.name)) {
            known.push(mapped(field));
        }
    }
    known
}

/// Returns the property with which new files without field ids are read as these columns.
///
/// # Errors
/// Invalid input if the name of a column belongs to an earlier one; else as [`names_by_id`].
pub fn covering(
    properties: &HashMap<String, String>,
    columns: &[NestedFieldRef],
) -> Result<(String, String)> {
    let mut fields = parse(properties)?.map(|mapping| mapping.fields().to_vec()).unwrap_or_default();
    let ids: HashMap<String, Option<i32>> = fields
        .iter()
        .flat_map(|field| field.names().iter().map(|name| (name.clone(), field.field_id())))
        .collect();
    let known: HashSet<_> = ids.values().flatten().collect();
    for column in columns {
        match ids.get(&column.name) {
            Some(id) if *id == Some(column.id) => {}
            None if !known.contains(&column.id) => fields.push(mapped(column)),
            _ => {
                let message = format!(
                    "the files have no field ids, and {MAPPING_PROPERTY} does not match column '{}'",
                    column.name
                );
                return Err(
                    Error::invalid(message).hint("run OPTIMIZE TABLE … REWRITE, then remove that property")
                );
            }
        }
    }
    encode(fields)
}

fn encode(fields: Vec<MappedField>) -> Result<(String, String)> {
    let text = serde_json::to_string(&NameMapping::new(fields))
        .map_err(|e| Error::internal(format!("a name mapping cannot be encoded: {e}")))?;
    Ok((MAPPING_PROPERTY.to_owned(), text))
}

fn parse(properties: &HashMap<String, String>) -> Result<Option<NameMapping>> {
    let parse = |text: &String| {
        serde_json::from_str(text).map_err(|e| {
            Error::bad_data(format!(
                "the table property {MAPPING_PROPERTY}, set by another engine, is corrupt: {e}"
            ))
            .hint("set the property again with that engine")
        })
    };
    properties.get(MAPPING_PROPERTY).map(parse).transpose()
}

fn nested_fields(field: &NestedField) -> Vec<NestedFieldRef> {
    match field.field_type.as_ref() {
        Type::Primitive(_) | Type::Variant(_) => Vec::new(),
        Type::Struct(fields) => fields.fields().to_vec(),
        Type::List(list) => vec![list.element_field.clone()],
        Type::Map(map) => vec![map.key_field.clone(), map.value_field.clone()],
    }
}

fn mapped(field: &NestedField) -> MappedField {
    let nested = nested_fields(field).iter().map(|field| mapped(field)).collect();
    MappedField::new(Some(field.id), vec![field.name.clone()], nested)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use iceberg::spec::PrimitiveType;

    use super::*;

    #[test]
    fn names_follow_renames_and_stay_with_the_column_that_had_them_first() {
        let text = |id, name: &str| -> NestedFieldRef {
            NestedField::optional(id, name, Type::Primitive(PrimitiveType::String)).into()
        };
        let mut properties = HashMap::new();
        assert_eq!(after_adding(&properties, &[text(1, "a")]).unwrap(), None);
        let mapping = r#"[{"field-id":1,"names":["id"]},{"field-id":2,"names":["city"]}]"#;
        properties.insert(MAPPING_PROPERTY.to_owned(), mapping.to_owned());
        properties.extend(after_rename(&properties, &text(2, "town")).unwrap());
        properties.extend(after_adding(&properties, &[text(3, "city"), text(4, "country")]).unwrap());
        // Rename a column back, rename it to another column's name, and rename a column that is not in the mapping.
        for column in [text(2, "city"), text(2, "id"), text(3, "other")] {
            assert_eq!(after_rename(&properties, &column).unwrap(), None);
        }
        let names = names_by_id(&properties).unwrap().unwrap();
        assert_eq!((names[&1].join(","), names[&2].join(",")), ("id".to_owned(), "city,town".to_owned()));
        assert_eq!((names.get(&3), names[&4].join(",")), (None, "country".to_owned()));
        assert_eq!(covering(&properties, &[text(2, "town")]).unwrap().1, properties[MAPPING_PROPERTY]);
        assert!(covering(&properties, &[text(3, "city")]).unwrap_err().message().contains("'city'"));
        properties.insert(MAPPING_PROPERTY.to_owned(), "{".to_owned());
        let error = names_by_id(&properties).unwrap_err().to_string();
        assert!(error.contains("schema.name-mapping.default"), "{error}");
    }
}
