//! The columns of the table that files are loaded into.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};
use stevedore_parser::quote;
use stevedore_types::{Error, Result};

/// A column of a table, or as `infer_schema` reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    pub name: String,
    pub ty: String,
}

impl Column {
    /// Reads rows that start with a name and a type.
    pub fn list(rows: Vec<Vec<String>>) -> Vec<Self> {
        let column = |row: Vec<String>| {
            let mut cells = row.into_iter();
            Some(Self { name: cells.next()?, ty: cells.next()? })
        };
        rows.into_iter().filter_map(column).collect()
    }

    /// `"a" INT, "b" DATE`.
    pub fn in_sql(columns: &[Self]) -> String {
        let list: Vec<String> =
            columns.iter().map(|column| format!("{} {}", quote::name(&column.name), column.ty)).collect();
        list.join(", ")
    }

    pub fn has_name(&self, name: &str) -> bool {
        self.name.to_lowercase() == name.to_lowercase()
    }
}

/// Checks that a table can have the columns that were inferred from the files of `shown`.
pub fn check_new_columns(columns: &[Column], shown: &str) -> Result<()> {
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
    use super::*;

    fn columns(columns: &[(&str, &str)]) -> Vec<Column> {
        columns.iter().map(|(name, ty)| Column { name: (*name).into(), ty: (*ty).into() }).collect()
    }

    #[test]
    fn two_columns_of_one_name_are_found() {
        assert_eq!(
            find_case_conflict(&columns(&[("a", "INT"), ("b", "INT"), ("A", "INT")])),
            Some(("a", "A"))
        );
        assert_eq!(find_case_conflict(&columns(&[("a", "INT"), ("b", "INT")])), None);
    }
}
