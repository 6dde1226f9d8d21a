//! What the planner asks of a cluster.

use futures::future::BoxFuture;
use stevedore_parser::ast::CopyOptions;
use stevedore_parser::quote::literal;
use stevedore_types::drift::SampleProfile;
use stevedore_types::file_format::FormatKind;
use stevedore_types::location::hive_partitions::HivePartitionValue;
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::{Files, TableDescription};

pub type Rows = Vec<Vec<String>>;

/// A cluster, with the privileges of one user.
pub trait Server: Sync {
    /// Runs a statement that changes nothing. Its errors have no position.
    fn query(&self, sql: String) -> BoxFuture<'_, Result<Rows>>;

    /// Runs the query that `sql` builds from a `file_format` argument.
    fn query_with_format<'a>(
        &'a self,
        options: &'a str,
        sql: &'a (dyn Fn(&str) -> String + Sync),
    ) -> BoxFuture<'a, Result<Rows>> {
        self.query(sql(&literal(options)))
    }

    /// Runs a query of `infer_schema`, and returns all that its sample shows.
    fn query_profile(&self, sql: String) -> BoxFuture<'_, Result<SampleProfile>>;

    /// `None` if the user sees no table of this SQL name.
    fn find_table<'a>(&'a self, table: &'a str) -> BoxFuture<'a, Result<Option<TableDescription>>>;

    /// `table` is a SQL name.
    fn settings<'a>(&'a self, files: &'a Files, table: Option<&'a str>) -> BoxFuture<'a, Result<Settings>>;

    /// The first data files that are not empty.
    fn list<'a>(&'a self, files: &'a Files, limit: usize) -> BoxFuture<'a, Result<Listing>>;
}

/// What the stage and the cluster contribute to a load.
#[derive(Debug, Default)]
pub struct Settings {
    /// The options of the stage's format, or nothing.
    pub file_format: String,
    pub copy_options: CopyOptions,
    /// Whether the table belongs to an external catalog.
    pub is_external: bool,
    /// The table is from a release that left no sign of whether its types were inferred.
    pub may_have_inferred_types: bool,
    /// The type that the user's glob indicates, for files that cannot be listed.
    pub kind_by_name: Option<FormatKind>,
    /// The `key=value` directories in the stage's URL that a COPY reads, although `infer_schema` does not.
    pub url_keys: Vec<HivePartitionValue>,
}

#[derive(Debug, Default)]
pub struct Listing {
    /// Paths in the stage, and sizes in bytes.
    pub files: Vec<(String, u64)>,
    pub is_complete: bool,
    /// About skipped files.
    pub notes: Vec<String>,
}

/// Reads a row that starts with a name and a type.
pub(crate) fn read_column(row: &[String]) -> Result<Column> {
    let [name, ty, ..] = row else { return Err(Error::internal("a column has no type")) };
    Ok(Column::new(name, SqlType::parse(ty).map_err(|error| error.context(format!("column '{name}'")))?))
}
