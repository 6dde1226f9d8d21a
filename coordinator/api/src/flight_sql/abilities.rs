//! The SQL capabilities that the server reports, for drivers that request all of them.
//!
//! The JDBC driver reads everything at once, each value as a fixed Java type. Some of its versions throw on a missing value,
//! and all throw on a number of the wrong width. The widths here are those that the JDBC and ODBC drivers read.

use std::collections::BTreeMap;

use arrow_flight::sql::metadata::SqlInfoDataBuilder;
use arrow_flight::sql::{SqlInfo, SqlInfo as I};
use stevedore_parser::MAX_STATEMENT_BYTES;

const FLAGS: [(SqlInfo, bool); 19] = [
    (I::SqlSupportsColumnAliasing, true),
    (I::SqlNullPlusNullIsNull, true),
    (I::SqlSupportsTableCorrelationNames, true),
    (I::SqlSupportsDifferentTableCorrelationNames, false),
    (I::SqlSupportsExpressionsInOrderBy, true),
    (I::SqlSupportsOrderByUnrelated, true),
    // A backslash is the escape character, without an ESCAPE clause.
    (I::SqlSupportsLikeEscapeClause, false),
    (I::SqlSupportsNonNullableColumns, true),
    (I::SqlSupportsIntegrityEnhancementFacility, false),
    (I::SqlCatalogAtStart, true),
    (I::SqlSelectForUpdateSupported, false),
    (I::SqlStoredProceduresSupported, false),
    (I::SqlCorrelatedSubqueriesSupported, true),
    (I::SqlMaxRowSizeIncludesBlobs, true),
    (I::SqlBatchUpdatesSupported, true),
    (I::SqlSavepointsSupported, false),
    (I::SqlNamedParametersSupported, false),
    (I::SqlLocatorsUpdateCopy, false),
    (I::SqlStoredFunctionsUsingCallSyntaxSupported, false),
];

/// Bitmasks, with one bit per value of a Flight SQL enum.
const SETS: [(SqlInfo, i32); 11] = [
    // Including by columns that are not selected.
    (I::SqlSupportedGroupBy, 0b11),
    // Minimum and core.
    (I::SqlSupportedGrammar, 0b11),
    // Entry level.
    (I::SqlAnsi92SupportedLevel, 0b1),
    // Limited and full.
    (I::SqlOuterJoinsSupportLevel, 0b110),
    (I::SqlSchemasSupportedActions, 0),
    (I::SqlCatalogsSupportedActions, 0),
    (I::SqlSupportedPositionedCommands, 0),
    // In comparisons, EXISTS and IN.
    (I::SqlSupportedSubqueries, 0b111),
    // UNION and UNION ALL.
    (I::SqlSupportedUnions, 0b11),
    // Forward only, and read only.
    (I::SqlSupportedResultSetTypes, 0b10),
    (I::SqlSupportedConcurrenciesForResultSetForwardOnly, 0b10),
];

/// These have no specific limit.
const UNLIMITED: [SqlInfo; 19] = [
    I::SqlMaxBinaryLiteralLength,
    I::SqlMaxCharLiteralLength,
    I::SqlMaxColumnNameLength,
    I::SqlMaxColumnsInGroupBy,
    I::SqlMaxColumnsInIndex,
    I::SqlMaxColumnsInOrderBy,
    I::SqlMaxColumnsInSelect,
    I::SqlMaxColumnsInTable,
    I::SqlMaxConnections,
    I::SqlMaxCursorNameLength,
    I::SqlMaxIndexLength,
    I::SqlDbSchemaNameLength,
    I::SqlMaxProcedureNameLength,
    I::SqlMaxCatalogNameLength,
    I::SqlMaxRowSize,
    I::SqlMaxStatements,
    I::SqlMaxTableNameLength,
    I::SqlMaxTablesInSelect,
    I::SqlMaxUsernameLength,
];

/// Names that tools use for completion. The server has no list of them.
const LISTS: [SqlInfo; 5] = [
    I::SqlKeywords,
    I::SqlNumericFunctions,
    I::SqlStringFunctions,
    I::SqlSystemFunctions,
    I::SqlDatetimeFunctions,
];

/// The value of `java.sql.Connection` for repeatable read.
const REPEATABLE_READ: i64 = 4;

pub(super) fn append(info: &mut SqlInfoDataBuilder) {
    for (name, is_so) in FLAGS {
        info.append(name, is_so);
    }
    for (name, bits) in SETS {
        info.append(name, bits);
    }
    for name in UNLIMITED {
        info.append(name, 0i64);
    }
    info.append(I::SqlMaxStatementLength, MAX_STATEMENT_BYTES as i64);
    for name in LISTS {
        info.append(name, Vec::<String>::new());
    }
    info.append(I::SqlSupportsConvert, BTreeMap::<i32, Vec<i32>>::new());
    info.append(I::SqlSearchStringEscape, "\\");
    info.append(I::SqlExtraNameCharacters, "");
    info.append(I::SqlProcedureTerm, "");
    info.append(I::SqlDefaultTransactionIsolation, REPEATABLE_READ);
}
