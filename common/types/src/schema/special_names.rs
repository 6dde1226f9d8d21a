//! Column names with a meaning of their own: those that Iceberg reserves, and that of a follower's extra column.

use super::Column;
use crate::diagnostic::{Code, Diagnostic, Note};
use crate::file_format::ChangeFormat;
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
}
