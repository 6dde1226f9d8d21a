//! New columns with a DEFAULT, which only a rewrite can give to the rows that a table has.

use iceberg::spec::TableMetadata;
use stevedore_types::schema::Column;
use stevedore_types::{Error, Result};

pub fn has_default(column: &Column) -> bool {
    column.default.as_ref().is_some_and(|default| !default.eq_ignore_ascii_case("NULL"))
}

pub fn needs_rewrite(metadata: &TableMetadata, added: &[Column]) -> bool {
    let Some(snapshot) = metadata.current_snapshot() else { return false };
    let has_rows =
        snapshot.summary().additional_properties.get("total-records").is_none_or(|rows| rows != "0");
    added.iter().any(|column| has_default(column) && (has_rows || !column.nullable))
}

/// For a commit without a rewrite, which the statement has chosen because the table had no rows.
pub fn check_no_rewrite(metadata: &TableMetadata, added: &[Column]) -> Result<()> {
    if needs_rewrite(metadata, added) {
        let error = Error::conflict("rows were loaded while a column with a DEFAULT was added");
        return Err(error.hint("run the statement again"));
    }
    Ok(())
}

/// The column as it can be checked before the rewrite, which is what makes a NOT NULL true.
pub fn before_rewrite(column: &Column) -> Column {
    Column { nullable: column.nullable || has_default(column), ..column.clone() }
}
