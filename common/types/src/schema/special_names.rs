//! Column names with a meaning of their own: those that Iceberg reserves, that of a follower's extra column, and the planner's names
//! for nested fields.

use super::Column;
use crate::diagnostic::{Code, Diagnostic, Note};
use crate::file_format::ChangeFormat;
use crate::flattening::SEPARATOR;
use crate::quote;
use crate::sql_type::SqlType;

/// Iceberg's metadata columns. Its Spark reader fails any scan that includes a table's own column of such a name.
const RESERVED: [&str; 7] =
    ["_file", "_pos", "_deleted", "_spec_id", "_partition", "_row_id", "_last_updated_sequence_number"];

/// The last column of a follower. Its rows share a value if one job first wrote them to the same data file.
pub const ORIGIN: &str = "_stevedore_origin";

/// It has no field id yet.
pub fn origin_column() -> Column {
    Column {
        id: 0,
        name: ORIGIN.to_owned(),
        ty: SqlType::String,
        nullable: true,
        default: None,
        comment: None,
    }
}

/// The names of a result, with `likes` in place of the planner's name for `stats.likes`, and likewise for the fields of an `unnest`.
/// Where two would be equal, they get their paths, as in `stats__likes`.
pub fn readable_names<'a>(names: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let names: Vec<&str> = names.into_iter().collect();
    let paths: Vec<Option<Vec<String>>> = names.iter().map(|name| nested_path(name)).collect();
    let mut readable: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    for keys in [1, usize::MAX] {
        let mut proposed = readable.clone();
        for (index, path) in paths.iter().enumerate().filter(|(index, _)| readable[*index] == names[*index]) {
            if let Some(path) = path {
                proposed[index] = path[path.len().saturating_sub(keys)..].join(SEPARATOR);
            }
        }
        for (name, wanted) in readable.iter_mut().zip(&proposed) {
            if proposed.iter().filter(|other| other.eq_ignore_ascii_case(wanted)).count() == 1 {
                name.clone_from(wanted);
            }
        }
    }
    readable
}

/// The column and the keys in `__variant_get(t.stats,Utf8("["likes"]"))` or `__unnest_placeholder(t.stats).likes`.
fn nested_path(name: &str) -> Option<Vec<String>> {
    let (column, mut keys) = match name.strip_prefix("__variant_get(") {
        Some(call) => {
            let (column, path) = call.strip_suffix("\"))")?.split_once(",Utf8(\"")?;
            (column, serde_json::from_str::<Vec<String>>(path).ok()?)
        }
        None => {
            let (column, key) = name.strip_prefix("__unnest_placeholder(")?.rsplit_once(").")?;
            (column.trim_end_matches(')'), vec![key.to_owned()])
        }
    };
    keys.insert(0, column.rsplit(['.', '(']).next()?.to_owned());
    keys.iter().all(|key| !key.is_empty()).then_some(keys)
}

/// Iceberg compares these names with their case.
pub fn is_reserved(name: &str) -> bool {
    RESERVED.contains(&name)
}

/// The name that is recommended instead of a reserved one.
pub fn replacement(reserved: &str) -> String {
    if reserved == ChangeFormat::DELETED {
        ChangeFormat::IS_DELETED.to_owned()
    } else {
        format!("{reserved}_")
    }
}

/// The note for a table that has gained this column, if its name is reserved. `table` is as in SQL.
pub fn reserved_name_note(table: &str, column: &str) -> Option<Note> {
    if !is_reserved(column) {
        return None;
    }
    let new_name = replacement(column);
    let text = format!(
        "Iceberg reserves the column name '{column}', so Spark cannot run SELECT * on {table} or compact it; to change that, \
         run ALTER TABLE {table} RENAME COLUMN {column} TO {new_name}, and give the column ALIASES ({}) for its files",
        quote::literal(column)
    );
    Some(Note::new(Diagnostic::from(Code::RESERVED_NAME).with_column(column), text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replacement_is_not_reserved() {
        for name in RESERVED {
            assert!(reserved_name_note("t", name).is_some());
            assert!(reserved_name_note("t", &replacement(name)).is_none());
        }
        assert!(!is_reserved("_File") && !is_reserved(ORIGIN));
    }

    #[test]
    fn a_nested_field_is_named_after_its_key_unless_that_is_ambiguous() {
        let get = |column: &str, path: &str| format!("__variant_get(t.{column},Utf8(\"[{path}]\"))");
        for (names, expected) in [
            (vec![get("stats", r#""day","likes""#), "id".to_owned()], "likes id"),
            (vec![get("a", r#""id""#), get("b", r#""ID""#), get("b", r#""x""#)], "a__id b__ID x"),
            (vec!["id".to_owned(), "__unnest_placeholder(UNNEST(t.items)).id".to_owned()], "id items__id"),
            (vec!["__unnest_placeholder(t.s).a".to_owned(), "stats:likes".to_owned()], "a stats:likes"),
        ] {
            assert_eq!(readable_names(names.iter().map(String::as_str)).join(" "), expected);
        }
    }
}
