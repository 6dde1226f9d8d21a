//! Items of released versions, kept so that programs which name them still compile. They pass types and definitions as text.

use serde::{Deserialize, Serialize};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Result, quote, schema};

use crate::detector::FormatDetector;
use crate::{Detected, Request, Source, older_releases};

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

    /// Detection only asks whether a type is VARCHAR, so any other can stand for an invalid one.
    fn typed(&self) -> schema::Column {
        schema::Column::new(&self.name, SqlType::parse(&self.ty).unwrap_or(SqlType::Variant))
    }
}

/// Checks that a table can have the columns that were inferred from the files of `shown`.
pub fn check_new_columns(columns: &[Column], shown: &str) -> Result<()> {
    crate::columns::check_new_columns(&Vec::from_iter(columns.iter().map(Column::typed)), shown)
}

/// Detects the format of a set of files.
pub struct Detector<'a, S> {
    source: &'a S,
    request: Request<'a>,
    table: Option<(&'a str, &'a [Column])>,
    max_files: usize,
}

impl<'a, S: Source> Detector<'a, S> {
    /// `table` is the SQL name and the columns of the table, if it exists. Files beyond `max_files` are not checked.
    pub fn new(
        source: &'a S,
        request: Request<'a>,
        table: Option<(&'a str, &'a [Column])>,
        max_files: usize,
    ) -> Self {
        Self { source, request, table, max_files }
    }

    /// Returns the format that reads all files.
    ///
    /// # Errors
    /// Invalid options; a file that is not a table, or that differs from the others.
    pub async fn format(&self) -> Result<Detected> {
        let mut table = None;
        if let Some((name, columns)) = self.table {
            let definition = self.source.table_definition(name).await?;
            table =
                Some(older_releases::read_table(columns.iter().map(Column::typed).collect(), &definition));
        }
        FormatDetector::new(self.source, self.request, table.as_ref(), self.max_files).format().await
    }
}
