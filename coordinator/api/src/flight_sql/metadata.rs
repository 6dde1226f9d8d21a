//! Server metadata for Flight SQL clients: SQL info, catalogs, schemas, tables and types.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow_flight::sql::metadata::{
    SqlInfoData, SqlInfoDataBuilder, XdbcTypeInfo, XdbcTypeInfoData, XdbcTypeInfoDataBuilder,
};
use arrow_flight::sql::{
    CommandGetCatalogs, CommandGetDbSchemas, CommandGetSqlInfo, CommandGetTableTypes, CommandGetTables,
    CommandGetXdbcTypeInfo, Nullable, Searchable, SqlInfo, SqlSupportedTransaction,
    SqlTransactionIsolationLevel, XdbcDataType,
};
use stevedore_bind::columns::system::{CATALOG, SYSTEM_VIEW};
use stevedore_bind::session::settings::DEFAULT_IDLE_SECONDS;
use stevedore_engine::{STREAM, TABLE, TableListing, VIEW};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};
use tonic::metadata::MetadataMap;

use super::abilities;
use super::driver::Driver;

/// The Arrow format version that the server reports to Flight SQL clients.
const ARROW_VERSION: &str = "1.3";

/// The header with which a client chooses the case of table types: `upper` (the default) or `lower`.
const TABLE_TYPES: &str = "x-stevedore-table-types";

/// How long a transaction may be idle, unless its session overrides it.
const IDLE_TIMEOUT_MS: i32 = (DEFAULT_IDLE_SECONDS * 1_000) as i32;

/// Metadata that never changes while the server runs.
pub struct StaticInfo {
    sql_info: SqlInfoData,
    jdbc_sql_info: SqlInfoData,
    types: XdbcTypeInfoData,
}

fn arrow_error(e: impl std::fmt::Display) -> Error {
    Error::internal(format!("building server information: {e}"))
}

impl StaticInfo {
    pub(super) fn new() -> Result<Self> {
        let mut info = SqlInfoDataBuilder::new();
        info.append(SqlInfo::FlightSqlServerName, "Stevedore");
        info.append(SqlInfo::FlightSqlServerVersion, env!("CARGO_PKG_VERSION"));
        info.append(SqlInfo::FlightSqlServerArrowVersion, ARROW_VERSION);
        info.append(SqlInfo::FlightSqlServerReadOnly, false);
        info.append(SqlInfo::FlightSqlServerSql, true);
        info.append(SqlInfo::FlightSqlServerSubstrait, false);
        info.append(SqlInfo::FlightSqlServerTransaction, SqlSupportedTransaction::Transaction as i32);
        info.append(SqlInfo::FlightSqlServerCancel, true);
        info.append(SqlInfo::FlightSqlServerBulkIngestion, true);
        info.append(SqlInfo::FlightSqlServerIngestTransactionsSupported, true);
        info.append(SqlInfo::FlightSqlServerStatementTimeout, 0i32);
        info.append(SqlInfo::FlightSqlServerTransactionTimeout, IDLE_TIMEOUT_MS);
        info.append(SqlInfo::SqlDdlCatalog, false);
        info.append(SqlInfo::SqlDdlSchema, true);
        info.append(SqlInfo::SqlDdlTable, true);
        // Case-insensitive (SqlSupportedCaseSensitivity), stored as lower case.
        info.append(SqlInfo::SqlIdentifierCase, 1i32);
        info.append(SqlInfo::SqlIdentifierQuoteChar, "\"");
        info.append(SqlInfo::SqlQuotedIdentifierCase, 3i32);
        info.append(SqlInfo::SqlAllTablesAreSelectable, true);
        info.append(SqlInfo::SqlNullOrdering, 0i32);
        info.append(SqlInfo::SqlTransactionsSupported, true);
        // One bit per level. Snapshot isolation is at least as strong as repeatable read.
        let repeatable_read = 1i32 << SqlTransactionIsolationLevel::SqlTransactionRepeatableRead as i32;
        info.append(SqlInfo::SqlSupportedTransactionsIsolationLevels, repeatable_read);
        info.append(SqlInfo::SqlDataDefinitionCausesTransactionCommit, false);
        info.append(SqlInfo::SqlDataDefinitionsInTransactionsIgnored, false);
        info.append(SqlInfo::SqlSchemaTerm, "database");
        info.append(SqlInfo::SqlCatalogTerm, "catalog");
        abilities::append(&mut info);
        let sql_info = info.clone().build().map_err(arrow_error)?;
        // Tools read this to decide whether they can rely on `rollback()`.
        info.append(SqlInfo::SqlTransactionsSupported, false);
        Ok(Self { sql_info, jdbc_sql_info: info.build().map_err(arrow_error)?, types: xdbc_types()? })
    }

    pub(super) fn sql_info_schema(&self, command: CommandGetSqlInfo) -> arrow::datatypes::SchemaRef {
        command.into_builder(&self.sql_info).schema()
    }

    /// An empty request means all.
    pub(super) fn sql_info(&self, command: CommandGetSqlInfo, driver: Driver) -> Result<RecordBatch> {
        let info = if driver == Driver::Jdbc { &self.jdbc_sql_info } else { &self.sql_info };
        command.into_builder(info).build().map_err(|e| Error::invalid(format!("sql info: {e}")))
    }

    pub(super) fn types_schema(&self, command: CommandGetXdbcTypeInfo) -> arrow::datatypes::SchemaRef {
        command.into_builder(&self.types).schema()
    }

    pub(super) fn types(&self, command: CommandGetXdbcTypeInfo) -> Result<RecordBatch> {
        command.into_builder(&self.types).build().map_err(|e| Error::invalid(format!("type info: {e}")))
    }
}

fn xdbc_types() -> Result<XdbcTypeInfoData> {
    let mut builder = XdbcTypeInfoDataBuilder::new();
    let types = [
        ("BOOLEAN", XdbcDataType::XdbcBit, 1),
        ("TINYINT", XdbcDataType::XdbcTinyint, 3),
        ("SMALLINT", XdbcDataType::XdbcSmallint, 5),
        ("INT", XdbcDataType::XdbcInteger, 10),
        ("BIGINT", XdbcDataType::XdbcBigint, 19),
        ("FLOAT", XdbcDataType::XdbcReal, 7),
        ("DOUBLE", XdbcDataType::XdbcDouble, 15),
        ("DECIMAL", XdbcDataType::XdbcDecimal, 38),
        ("DATE", XdbcDataType::XdbcDate, 10),
        ("TIMESTAMP", XdbcDataType::XdbcTimestamp, 26),
        ("VARCHAR", XdbcDataType::XdbcVarchar, i32::MAX),
        ("BINARY", XdbcDataType::XdbcVarbinary, i32::MAX),
        ("VARIANT", XdbcDataType::XdbcVarchar, i32::MAX),
    ];
    for (name, data_type, size) in types {
        builder.append(XdbcTypeInfo {
            type_name: name.into(),
            data_type,
            column_size: Some(size),
            literal_prefix: None,
            literal_suffix: None,
            create_params: None,
            nullable: Nullable::NullabilityNullable,
            case_sensitive: true,
            searchable: Searchable::Full,
            unsigned_attribute: None,
            fixed_prec_scale: false,
            auto_increment: Some(false),
            local_type_name: Some(name.into()),
            minimum_scale: None,
            maximum_scale: None,
            sql_data_type: data_type,
            datetime_subcode: None,
            num_prec_radix: None,
            interval_precision: None,
        });
    }
    builder.build().map_err(arrow_error)
}

fn text(name: &str, nullable: bool) -> Field {
    Field::new(name, DataType::Utf8, nullable)
}

/// The schema of the primary keys result. Tables have no primary keys.
pub(super) fn primary_keys() -> SchemaRef {
    Arc::new(Schema::new(vec![
        text("catalog_name", true),
        text("db_schema_name", true),
        text("table_name", false),
        text("column_name", false),
        text("key_name", true),
        Field::new("key_sequence", DataType::Int32, false),
    ]))
}

/// The schema of the foreign keys result.
pub(super) fn foreign_keys() -> SchemaRef {
    Arc::new(Schema::new(vec![
        text("pk_catalog_name", true),
        text("pk_db_schema_name", true),
        text("pk_table_name", false),
        text("pk_column_name", false),
        text("fk_catalog_name", true),
        text("fk_db_schema_name", true),
        text("fk_table_name", false),
        text("fk_column_name", false),
        Field::new("key_sequence", DataType::Int32, false),
        text("fk_key_name", true),
        text("pk_key_name", true),
        Field::new("update_rule", DataType::UInt8, false),
        Field::new("delete_rule", DataType::UInt8, false),
    ]))
}

pub(super) fn catalogs(command: CommandGetCatalogs) -> Result<RecordBatch> {
    let mut builder = command.into_builder();
    builder.append(CATALOG);
    builder.build().map_err(arrow_error)
}

pub(super) fn schemas(command: CommandGetDbSchemas, databases: &[String]) -> Result<RecordBatch> {
    let mut builder = command.into_builder();
    for database in databases {
        builder.append(CATALOG, database);
    }
    builder.build().map_err(arrow_error)
}

/// Adds type names to a table's columns, in the metadata where Flight SQL drivers expect them.
fn described(schema: &Schema) -> Schema {
    let fields = schema.fields().iter().map(|field| {
        let mut more = field.metadata().clone();
        let mut tell = |key: &str, value: String| more.insert(key.to_owned(), value);
        if let Ok(sql_type) = SqlType::from_arrow_field(field) {
            let name = match sql_type {
                SqlType::Decimal(precision, scale) => {
                    tell("ARROW:FLIGHT:SQL:PRECISION", precision.to_string());
                    tell("ARROW:FLIGHT:SQL:SCALE", scale.to_string());
                    "DECIMAL".to_owned()
                }
                other => other.to_string(),
            };
            tell("ARROW:FLIGHT:SQL:TYPE_NAME", name);
        }
        field.as_ref().clone().with_metadata(more)
    });
    Schema::new_with_metadata(fields.collect::<Vec<_>>(), schema.metadata().clone())
}

/// The case that a client expects for table types: `TABLE` for JDBC, `table` for SQLAlchemy's ADBC dialect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TypeCase {
    Upper,
    Lower,
}

impl TypeCase {
    /// Reads it from the headers of a call.
    pub(super) fn of_call(headers: &MetadataMap) -> Result<Self> {
        match headers.get(TABLE_TYPES).map(|value| value.to_str().unwrap_or_default()) {
            None | Some("upper") => Ok(Self::Upper),
            Some("lower") => Ok(Self::Lower),
            Some(other) => {
                Err(Error::invalid(format!("header {TABLE_TYPES}: '{other}' is not upper or lower")))
            }
        }
    }

    fn of(self, table_type: &str) -> String {
        match self {
            Self::Upper => table_type.to_owned(),
            Self::Lower => table_type.to_lowercase(),
        }
    }
}

pub(super) fn tables(
    command: CommandGetTables,
    tables: &[TableListing],
    case: TypeCase,
) -> Result<RecordBatch> {
    let mut builder = command.into_builder();
    for table in tables {
        let table_type = case.of(table.table_type);
        builder
            .append(CATALOG, &table.database, &table.name, table_type, &described(&table.schema))
            .map_err(|e| Error::internal(format!("listing table '{}': {e}", table.name)))?;
    }
    builder.build().map_err(arrow_error)
}

pub(super) fn table_types(command: CommandGetTableTypes, case: TypeCase) -> Result<RecordBatch> {
    let mut builder = command.into_builder();
    for table_type in [STREAM, SYSTEM_VIEW, TABLE, VIEW] {
        builder.append(case.of(table_type));
    }
    builder.build().map_err(arrow_error)
}
