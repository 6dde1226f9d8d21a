//! Binds EMPTY_FILE_COLUMN.

use stevedore_parser::ast::CopyOptions;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result, quote};

/// Removes the column from the `targets` of fields and expressions.
pub(super) fn bind_empty_file_column(
    targets: &mut Vec<&Column>,
    options: &CopyOptions,
    schema: &TableSchema,
) -> Result<()> {
    let Some(name) = options.rules().empty_file_column else { return Ok(()) };
    let Some(column) = schema.column(&name) else {
        return Err(Error::invalid(format!("EMPTY_FILE_COLUMN '{name}' is not a column of the table"))
            .hint(format!("run ALTER TABLE … ADD COLUMN {} BOOLEAN", quote::identifier(&name))));
    };
    let has_default = column.default.as_deref().is_some_and(|default| default != "NULL");
    if column.ty != SqlType::Boolean || !column.nullable || has_default {
        let message = format!("EMPTY_FILE_COLUMN '{name}' must be a BOOLEAN without NOT NULL or a DEFAULT");
        return Err(Error::invalid(message).hint("add such a column, and name it instead"));
    }
    targets.retain(|target| target.id != column.id);
    if targets.is_empty() {
        return Err(Error::invalid("EMPTY_FILE_COLUMN needs another target column")
            .hint("add a column for one of the files' fields"));
    }
    Ok(())
}
