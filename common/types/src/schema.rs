//! A table's columns as SQL sees them, and their mapping to Iceberg metadata.
//!
//! Iceberg stores names, field ids, storage types and nullability. Table properties (`stevedore.field.<id>.type`, `.default`)
//! store the exact SQL type and the default, so that nothing is lost across restarts or when other engines write the table.

pub mod aliases;
pub mod checks;
pub mod evolution;
pub mod field_options;
#[cfg(feature = "iceberg")]
mod iceberg;
pub mod special_names;

use std::sync::Arc;

use arrow_schema::{Field, Schema as ArrowSchema, SchemaRef};
use serde::{Deserialize, Serialize};

#[cfg(feature = "iceberg")]
pub use self::iceberg::{new_iceberg_field, widened_field};
use crate::error::{Error, Result};
use crate::sql_type::SqlType;

/// The Arrow metadata key for a field's Iceberg (and Parquet) field id.
pub const FIELD_ID: &str = "PARQUET:field_id";

/// The columns that a stream has after those of its table: the action, whether it is half of an update, and the row id.
pub const CHANGE_COLUMNS: [&str; 3] = ["change$action", "change$is_update", "change$row_id"];

/// The hidden columns of a table, which describe where each row came from.
pub const SOURCE_COLUMNS: [&str; 6] =
    ["source$file", "source$row", "source$job", "source$file_index", "source$updated", "source$foreign"];

/// Maximum number of columns in a new table or a query.
pub const MAX_COLUMNS: usize = 32_768;

/// # Errors
/// Resource exhausted if a table or query has more than [`MAX_COLUMNS`].
pub fn check_column_count(what: &str, count: usize) -> Result<()> {
    if count <= MAX_COLUMNS {
        return Ok(());
    }
    Err(Error::exhausted(format!("the {what} has {count} columns; at most {MAX_COLUMNS} are allowed"))
        .hint("keep related values in one ARRAY, MAP or VARIANT column"))
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    /// Iceberg field id; 0 while the table does not exist yet.
    #[serde(default)]
    pub id: i32,
    /// Name, as written.
    pub name: String,
    /// SQL type.
    pub ty: SqlType,
    /// Whether NULL is allowed.
    #[serde(default = "nullable_by_default")]
    pub nullable: bool,
    /// SQL text of the default, applied on write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

/// The load plans of releases up to 0.6.0 state only names and types.
fn nullable_by_default() -> bool {
    true
}

impl Column {
    /// A nullable column of a table that does not exist yet.
    pub fn new(name: impl Into<String>, ty: SqlType) -> Self {
        Self { id: 0, name: name.into(), ty, nullable: true, default: None, comment: None }
    }

    pub fn has_name(&self, name: &str) -> bool {
        self.name.to_lowercase() == name.to_lowercase()
    }

    /// `"a" INT NOT NULL`.
    pub fn definition(&self) -> String {
        let constraint = if self.nullable { "" } else { " NOT NULL" };
        format!("{} {}{constraint}", crate::quote::name(&self.name), self.ty)
    }

    /// `"a" INT NOT NULL, "b" DATE`.
    pub fn in_sql(columns: &[Self]) -> String {
        columns.iter().map(Self::definition).collect::<Vec<_>>().join(", ")
    }
}

/// The changes that ALTER TABLE MODIFY COLUMN makes to a column. `None` leaves a property unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnChange {
    /// The column's name, which is case-insensitive.
    pub name: String,
    pub ty: Option<SqlType>,
    /// NULL or NOT NULL.
    pub nullable: Option<bool>,
    /// SQL text of the new default.
    pub default: Option<String>,
    pub comment: Option<String>,
}

/// The columns of a table, in order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSchema {
    pub columns: Vec<Column>,
}

/// The table property that holds a field's exact SQL type.
pub fn type_property(field_id: i32) -> String {
    format!("stevedore.field.{field_id}.type")
}

/// The table property that holds a field's default.
pub fn default_property(field_id: i32) -> String {
    format!("stevedore.field.{field_id}.default")
}

/// The table property that holds the type that schema evolution inferred for a field. While the column has that type,
/// loads reject the values that it would change.
pub fn inferred_type_property(field_id: i32) -> String {
    format!("stevedore.field.{field_id}.inferred-type")
}

impl TableSchema {
    /// Finds a column by name. An exact match takes precedence over a case-insensitive one.
    pub fn column(&self, name: &str) -> Option<&Column> {
        self.columns
            .iter()
            .find(|column| column.name == name)
            .or_else(|| self.columns.iter().find(|column| column.name.eq_ignore_ascii_case(name)))
    }

    /// The Arrow schema of results and of the batches that writers accept. It uses the natural Arrow types and has field ids in
    /// the metadata of top-level fields.
    pub fn to_arrow(&self) -> SchemaRef {
        let fields: Vec<Field> = self
            .columns
            .iter()
            .map(|column| {
                let field = column.ty.to_field(&column.name, column.nullable);
                let mut metadata = field.metadata().clone();
                metadata.insert(FIELD_ID.to_owned(), column.id.to_string());
                field.with_metadata(metadata)
            })
            .collect();
        Arc::new(ArrowSchema::new(fields))
    }
}

/// Whether stored values of `from` are valid values of `to` without a rewrite. This covers Iceberg's type promotions and SQL
/// types that share a storage type.
pub fn widens_to(from: &SqlType, to: &SqlType) -> bool {
    use SqlType::{Decimal, Float32, Float64, Int8, Int16, Int32, Int64, UInt8, UInt16, UInt32};
    match (from, to) {
        (Int8, Int16 | Int32 | Int64)
        | (Int16, Int32 | Int64)
        | (Int32, Int64)
        | (UInt8, UInt16 | UInt32 | Int16 | Int32 | Int64)
        | (UInt16, UInt32 | Int32 | Int64)
        | (UInt32, Int64)
        | (Float32, Float64) => true,
        (Decimal(precision, scale), Decimal(wider, same)) => scale == same && wider >= precision,
        _ => from == to,
    }
}

/// Whether a column can change from one type to the other by a rewrite, but not in place. The rewrite checks each value.
pub fn converts_to(from: &SqlType, to: &SqlType) -> bool {
    use SqlType::{Boolean, Date, Decimal, Float64, String, Timestamp, TimestampTz, UInt64, Variant};
    let is_wider = match (from, to) {
        (SqlType::Array(from), SqlType::Array(to)) => converts_to(from, to),
        (SqlType::Map(key, from), SqlType::Map(same, to)) => key == same && converts_to(from, to),
        (SqlType::Tuple(from), SqlType::Tuple(to)) => {
            let mut fields = from.iter().zip(to);
            from.len() == to.len()
                && fields.clone().all(|((name, from), (same, to))| {
                    name == same
                        && (evolution::extends_to(from, to) && !evolution::adds_fields(from, to)
                            || converts_to(from, to))
                })
                && fields.any(|((_, from), (_, to))| converts_to(from, to))
        }
        (SqlType::Array(_) | SqlType::Map(..) | SqlType::Tuple(_), Variant) => true,
        (Decimal(_, scale), Decimal(_, larger)) => larger > scale,
        (Date, Timestamp | TimestampTz | String)
        | (Timestamp | TimestampTz, String)
        | (Boolean, String | Variant)
        | (String, Boolean | Date | Timestamp | TimestampTz | Variant | SqlType::Binary) => true,
        // FLOAT rounds fractions even with LOSSLESS.
        (String, _) => to.is_numeric() && *to != SqlType::Float32,
        (_, UInt64) => from.is_integer(),
        (_, Float64 | Decimal(..) | String | Variant) => from.is_numeric(),
        _ => false,
    };
    is_wider && !widens_to(from, to)
}
