//! Checks the columns that are inferred for a new table.

use std::collections::HashMap;

use stevedore_types::schema::Column;
use stevedore_types::{Error, Result};

/// Checks that a table can have the columns that were inferred from the files of `shown`.
pub(crate) fn check_new_columns(columns: &[Column], shown: &str) -> Result<()> {
    if columns.is_empty() {
        return Err(
            Error::bad_data(format!("the files of '{shown}' have no columns")).hint("create the table first")
        );
    }
    if let Some((first, second)) = find_case_conflict(columns) {
        return Err(Error::bad_data(format!(
            "the files of '{shown}' have the columns '{first}' and '{second}', but a table's column names \
             cannot differ only in case"
        ))
        .hint(
            "create the table first, and load with COPY INTO t FROM (SELECT $1:a, $1:A, … FROM …), where $1 is \
             the whole row",
        ));
    }
    Ok(())
}

/// Finds two columns whose names differ only in case.
fn find_case_conflict(columns: &[Column]) -> Option<(&str, &str)> {
    let mut names: HashMap<String, &str> = HashMap::new();
    columns.iter().find_map(|column| {
        let before = names.insert(column.name.to_lowercase(), &column.name)?;
        Some((before, column.name.as_str()))
    })
}

#[cfg(test)]
mod tests {
    use stevedore_types::sql_type::SqlType;

    use super::*;

    #[test]
    fn two_columns_of_one_name_are_found() {
        let columns = ["a", "b", "A"].map(|name| Column::new(name, SqlType::Int32));
        assert_eq!(find_case_conflict(&columns), Some(("a", "A")));
        assert_eq!(find_case_conflict(&columns[..2]), None);
    }
}
