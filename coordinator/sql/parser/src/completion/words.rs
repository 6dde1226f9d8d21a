//! Keyword lists for completion.

use stevedore_types::file_format::FileFormat;
use stevedore_types::options::{find_option, names_of, pipe, table};

use crate::ast::CopyOptions;

/// Keywords that start a statement.
pub(super) const STATEMENTS: &[&str] = &[
    "ALTER",
    "BEGIN",
    "CALL PROCEDURE",
    "COMMIT",
    "COPY INTO",
    "CREATE",
    "DELETE FROM",
    "DESC",
    "DROP",
    "EXECUTE IMMEDIATE",
    "EXECUTE TASK",
    "EXPLAIN",
    "GET",
    "GRANT",
    "INSERT INTO",
    "KILL",
    "LIST",
    "MERGE INTO",
    "OPTIMIZE TABLE",
    "REVERT",
    "VERIFY",
    "ACKNOWLEDGE",
    "PRESIGN",
    "PUT",
    "REMOVE",
    "RENAME TABLE",
    "REPLACE INTO",
    "REVOKE",
    "ROLLBACK",
    "SELECT",
    "SET",
    "SHOW",
    "TEST NOTIFICATION INTEGRATION",
    "TRUNCATE TABLE",
    "UNDROP TABLE",
    "UNSET",
    "UPDATE",
    "USE",
    "VACUUM DROP TABLE",
    "VALUES",
    "WITH",
];

const CREATABLE: &[&str] = &[
    "CATALOG",
    "CONNECTION",
    "DATABASE",
    "FILE FORMAT",
    "NOTIFICATION INTEGRATION",
    "PIPE",
    "PROCEDURE",
    "ROLE",
    "STAGE",
    "STREAM",
    "TABLE",
    "TASK",
    "USER",
    "VIEW",
];

const SHOWABLE: &[&str] = &[
    "CATALOGS",
    "COLUMNS FROM",
    "CONNECTIONS",
    "CREATE STAGE",
    "CREATE TABLE",
    "CREATE TASK",
    "DATABASES",
    "FILE FORMATS",
    "GRANTS",
    "JOBS",
    "NOTIFICATION INTEGRATIONS",
    "PIPES",
    "PROBLEMS",
    "PROCEDURES",
    "PROCESSLIST",
    "ROLES",
    "SETTINGS",
    "STAGES",
    "STREAMS",
    "TABLES",
    "TASKS",
    "USERS",
    "VARIABLES",
    "VIEWS",
    "WAREHOUSES",
];

/// The keywords that can follow each statement prefix.
pub(super) const AFTER: &[(&[&str], &[&str])] = &[
    (&["ALTER"], &["NOTIFICATION INTEGRATION", "PIPE", "STAGE", "TABLE", "TASK", "USER", "VIEW"]),
    (&["COPY"], &["INTO"]),
    (&["CREATE"], CREATABLE),
    (&["CREATE", "OR"], &["ALTER", "REPLACE"]),
    (&["CREATE", "OR", "ALTER"], CREATABLE),
    (&["CREATE", "OR", "REPLACE"], CREATABLE),
    (&["DELETE"], &["FROM"]),
    (&["DESC"], &["CONNECTION", "PIPE", "PROCEDURE", "STAGE", "STREAM", "TABLE", "TASK", "VIEW"]),
    (&["DROP"], CREATABLE),
    (&["EXECUTE"], &["IMMEDIATE", "TASK"]),
    (&["EXPLAIN"], &["SELECT", "WITH"]),
    (&["INSERT"], &["INTO"]),
    (&["KILL"], &["JOB", "QUERY"]),
    (&["MERGE"], &["INTO"]),
    (&["OPTIMIZE"], &["TABLE"]),
    (&["REVERT"], &["FILE", "JOB"]),
    (&["RENAME"], &["TABLE"]),
    (&["REPLACE"], &["INTO"]),
    (&["SHOW"], SHOWABLE),
    (&["SHOW", "CREATE"], CREATABLE),
    (&["SHOW", "TABLES"], &["FROM", "LIKE"]),
    (&["SHOW", "STREAMS"], &["FROM", "LIKE"]),
    (&["TEST"], &["NOTIFICATION INTEGRATION"]),
    (&["TRUNCATE"], &["TABLE"]),
    (&["UNDROP"], &["TABLE"]),
];

/// Keywords that start an operand.
pub(super) const OPERANDS: &[&str] = &["CASE", "CAST(", "EXISTS", "FALSE", "INTERVAL", "NOT", "NULL", "TRUE"];

const OPERATORS: &[&str] = &[
    "AND", "AS", "BETWEEN", "ELSE", "END", "ILIKE", "IN", "IS", "LIKE", "NOT", "OR", "RLIKE", "THEN", "WHEN",
];

/// Returns the keywords that can follow an operand in a clause, in addition to [`OPERATORS`].
pub(super) fn after_operand(clause: &str) -> (&'static [&'static str], &'static [&'static str]) {
    match clause {
        "SELECT" => (OPERATORS, &["FROM", "OVER", "UNION ALL"]),
        "FROM" | "JOIN" | "USING" => (
            &[
                "AS",
                "AT",
                "CROSS JOIN",
                "FULL JOIN",
                "INNER JOIN",
                "JOIN",
                "LEFT JOIN",
                "ON",
                "RIGHT JOIN",
                "USING",
            ],
            &["GROUP BY", "LIMIT", "ORDER BY", "SET", "UNION ALL", "WHERE"],
        ),
        "WHERE" | "HAVING" | "ON" | "SET" => (
            OPERATORS,
            &["GROUP BY", "HAVING", "JOIN", "LEFT JOIN", "LIMIT", "ORDER BY", "UNION ALL", "WHERE"],
        ),
        "BY" => {
            (&["ASC", "DESC", "NULLS FIRST", "NULLS LAST"], &["HAVING", "LIMIT", "ORDER BY", "UNION ALL"])
        }
        "LIMIT" => (&["OFFSET"], &[]),
        "INTO" => (&["SELECT", "VALUES"], &["USING"]),
        "UPDATE" => (&["SET"], &[]),
        _ => (OPERATORS, &[]),
    }
}

/// Keywords that are followed by a value, a column or a function.
pub(super) const AWAIT_OPERAND: &[&str] = &[
    "ALL", "AND", "BETWEEN", "BY", "CASE", "DISTINCT", "DIV", "ELSE", "HAVING", "ILIKE", "IN", "LIKE", "NOT",
    "ON", "OR", "REGEXP", "RLIKE", "SELECT", "SET", "THEN", "WHEN", "WHERE",
];

/// Words that begin a clause.
pub(super) const CLAUSES: &[&str] =
    &["BY", "FROM", "HAVING", "INTO", "JOIN", "LIMIT", "ON", "SELECT", "SET", "UPDATE", "USING", "WHERE"];

/// Options of CREATE STAGE and CREATE CONNECTION.
pub(super) const STORAGE_OPTIONS: &[&str] =
    &["COMMENT", "CONNECTION", "COPY_OPTIONS", "ENCRYPTION", "FILE_FORMAT", "STORAGE_TYPE", "URL"];

/// Options within FILE_FORMAT = (…), and of CREATE FILE FORMAT.
pub(super) fn format_options() -> Vec<&'static str> {
    let mut names = names_of(FileFormat::option_specs());
    names.push("FORMAT_NAME");
    names
}

/// Values of an option.
pub(super) fn values(option: &str) -> &'static [&'static str] {
    let options =
        CopyOptions::specs().chain(FileFormat::option_specs()).chain(pipe::OPTIONS).chain(table::OPTIONS);
    find_option(options, option).map_or(&[], |spec| spec.value_type.keywords())
}

/// Column types.
pub(super) const TYPES: &[&str] = &[
    "ARRAY(",
    "BIGINT",
    "BINARY",
    "BOOLEAN",
    "DATE",
    "DECIMAL(",
    "DOUBLE",
    "FLOAT",
    "INT",
    "MAP(",
    "SMALLINT",
    "TIMESTAMP",
    "TINYINT",
    "TUPLE(",
    "VARCHAR",
    "VARIANT",
    "VECTOR(",
];

/// Keywords that can follow a column's type.
pub(super) const COLUMN: &[&str] = &["CHECK", "COMMENT", "DEFAULT", "NOT NULL", "NULL"];
