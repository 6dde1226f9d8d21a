//! Which types can be cast to which.

use stevedore_types::error::{Error, Result};
use stevedore_types::sql_type::SqlType;

/// Checks whether a cast between two types is possible.
///
/// Every type casts to and from VARCHAR and VARIANT. Numbers and booleans cast to each other. Numbers other than FLOAT cast to
/// DATE and TIMESTAMP (see [`crate::parse::epoch`]), which cast to integers and to each other. Arrays cast by element, and maps
/// by key and value. Vectors and arrays of numbers cast to each other. Tuples cast by field name, or by position if no name
/// matches.
///
/// # Errors
/// For example, `cannot cast DATE to BOOLEAN`.
pub fn check(from: &SqlType, to: &SqlType) -> Result<()> {
    if castable(from, to) { Ok(()) } else { Err(Error::invalid(format!("cannot cast {from} to {to}"))) }
}

fn castable(from: &SqlType, to: &SqlType) -> bool {
    use SqlType::{
        Array, Binary, Boolean, Date, Map, String, Timestamp, TimestampTz, Tuple, Variant, Vector,
    };
    let instant = |ty: &SqlType| matches!(ty, Timestamp | TimestampTz);
    let tells_time = |ty: &SqlType| ty.is_numeric() && *ty != SqlType::Float32;
    match (from, to) {
        (_, String | Variant) | (String | Variant, _) => true,
        (Boolean, Boolean) | (Binary, Binary) | (Vector(_), Vector(_)) => true,
        (Boolean, to) => to.is_numeric(),
        (from, Boolean) => from.is_numeric(),
        (Date, Date) => true,
        (Date, to) => instant(to) || to.is_integer(),
        (from, Date) => instant(from) || tells_time(from),
        (from, to) if instant(from) => instant(to) || to.is_integer(),
        (from, to) if instant(to) => tells_time(from),
        (Array(from), Array(to)) => castable(from, to),
        (Array(from), Vector(_)) => castable(from, &SqlType::Float32),
        (Vector(_), Array(to)) => castable(&SqlType::Float32, to),
        (Map(fk, fv), Map(tk, tv)) => castable(fk, tk) && castable(fv, tv),
        (Tuple(from), Tuple(to)) => match tuple_plan(from, to) {
            Some(plan) => plan
                .iter()
                .zip(to)
                .all(|(source, (_, to))| source.is_none_or(|index| castable(&from[index].1, to))),
            None => false,
        },
        (from, to) => from.is_numeric() && to.is_numeric(),
    }
}

/// Returns the source field for each target field of a tuple. If any name matches, fields are matched by name, ignoring case,
/// and unmatched fields are NULL. Otherwise they are matched by position. Returns `None` if neither works.
pub(crate) fn tuple_plan(from: &[(String, SqlType)], to: &[(String, SqlType)]) -> Option<Vec<Option<usize>>> {
    let by_name: Vec<Option<usize>> = to
        .iter()
        .map(|(name, _)| {
            let exact = from.iter().position(|(other, _)| other == name);
            exact.or_else(|| from.iter().position(|(other, _)| other.to_lowercase() == name.to_lowercase()))
        })
        .collect();
    if by_name.iter().any(Option::is_some) {
        Some(by_name)
    } else if from.len() == to.len() {
        Some((0..to.len()).map(Some).collect())
    } else {
        None
    }
}

/// Returns the tuple fields, at any depth, that a cast would drop, as paths under `name`.
pub(crate) fn dropped_fields(name: &str, from: &SqlType, to: &SqlType) -> Vec<String> {
    match (from, to) {
        (SqlType::Array(from), SqlType::Array(to)) | (SqlType::Map(_, from), SqlType::Map(_, to)) => {
            dropped_fields(name, from, to)
        }
        (SqlType::Tuple(from), SqlType::Tuple(to)) if from != to => {
            let plan = tuple_plan(from, to).unwrap_or_default();
            let dropped = |(place, (field, ty)): (usize, &(String, SqlType))| {
                let path = format!("{name}.{field}");
                match plan.iter().zip(to).find(|(source, _)| **source == Some(place)) {
                    Some((_, (_, wanted))) => dropped_fields(&path, ty, wanted),
                    None => vec![path],
                }
            };
            from.iter().enumerate().flat_map(dropped).collect()
        }
        _ => Vec::new(),
    }
}

/// Likewise, returns those that it would fill with NULL.
pub(crate) fn missing_fields(name: &str, from: &SqlType, to: &SqlType) -> Vec<String> {
    dropped_fields(name, to, from)
}

/// Whether a cast turns dates or times, at any depth, into counts since 1970.
pub(crate) fn counts_time(from: &SqlType, to: &SqlType) -> bool {
    match (from, to) {
        (SqlType::Date | SqlType::Timestamp | SqlType::TimestampTz, to) => to.is_integer(),
        (SqlType::Array(from), SqlType::Array(to)) | (SqlType::Map(_, from), SqlType::Map(_, to)) => {
            counts_time(from, to)
        }
        (SqlType::Tuple(from), SqlType::Tuple(to)) if from != to => {
            let mut fields = tuple_plan(from, to).into_iter().flatten().zip(to);
            fields.any(|(source, (_, to))| source.is_some_and(|source| counts_time(&from[source].1, to)))
        }
        _ => false,
    }
}

/// Returns the path under `name` of the first tuple, at any depth, that a cast matches by position although both sides have
/// named fields. Names that end with a digit (`1`, `_1`, `col1`) count as generated.
pub(crate) fn matched_by_position(name: &str, from: &SqlType, to: &SqlType) -> Option<String> {
    match (from, to) {
        (SqlType::Array(from), SqlType::Array(to)) | (SqlType::Map(_, from), SqlType::Map(_, to)) => {
            matched_by_position(name, from, to)
        }
        (SqlType::Tuple(from), SqlType::Tuple(to)) if from != to => {
            let are_named = [from, to]
                .iter()
                .all(|fields| fields.iter().any(|(name, _)| !name.ends_with(|c: char| c.is_ascii_digit())));
            tuple_plan(from, to)?.into_iter().zip(to).find_map(|(source, (wanted_name, wanted))| {
                let (field, ty) = &from[source?];
                if are_named && field.to_lowercase() != wanted_name.to_lowercase() {
                    return Some(name.to_owned());
                }
                matched_by_position(&format!("{name}.{field}"), ty, wanted)
            })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]

    use super::*;

    #[test]
    fn the_matrix() {
        let ty = |text: &str| SqlType::parse(text).unwrap();
        for (from, to, works) in [
            ("DATE", "BOOLEAN", false),
            ("DATE", "INT", true),
            ("DATE", "DOUBLE", false),
            ("DATE", "TIMESTAMP", true),
            ("BOOLEAN", "DECIMAL(3,1)", true),
            ("BOOLEAN", "TIMESTAMP", false),
            ("DOUBLE", "TIMESTAMP", true),
            ("FLOAT", "TIMESTAMP", false),
            ("DECIMAL(20,6)", "DATE", true),
            ("BIGINT", "TIMESTAMP", true),
            ("BINARY", "INT", false),
            ("INT", "BINARY", false),
            ("BINARY", "VARCHAR", true),
            ("INT", "ARRAY(INT)", false),
            ("ARRAY(DATE)", "ARRAY(BOOLEAN)", false),
            ("ARRAY(INT)", "ARRAY(VARCHAR)", true),
            ("ARRAY(DECIMAL(5,1))", "VECTOR(3)", true),
            ("ARRAY(DATE)", "VECTOR(3)", false),
            ("VECTOR(3)", "ARRAY(DOUBLE)", true),
            ("MAP(VARCHAR, INT)", "MAP(VARCHAR, BIGINT)", true),
            ("MAP(VARCHAR, DATE)", "MAP(VARCHAR, BOOLEAN)", false),
            ("TUPLE(a INT, b DATE)", "TUPLE(B DATE)", true),
            ("TUPLE(a INT, b DATE)", "TUPLE(x INT, y DATE)", true),
            ("TUPLE(a INT, b DATE)", "TUPLE(x INT)", false),
            ("TUPLE(a DATE)", "TUPLE(A BOOLEAN)", false),
            ("MAP(VARCHAR, INT)", "TUPLE(a INT)", false),
            ("VARIANT", "MAP(VARCHAR, INT)", true),
            ("VARCHAR", "VECTOR(2)", true),
            ("MAP(VARCHAR, INT)", "VARIANT", true),
        ] {
            assert_eq!(check(&ty(from), &ty(to)).is_ok(), works, "{from} to {to}");
        }
        assert_eq!(
            check(&SqlType::Date, &SqlType::Boolean).unwrap_err().message(),
            "cannot cast DATE to BOOLEAN"
        );
    }
}
