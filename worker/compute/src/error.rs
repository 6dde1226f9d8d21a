//! Converts between DataFusion's errors and ours.
//!
//! Takes an error from planning or running a query. Returns an error kind and a one-line message in terms of our SQL dialect.
//! Our own errors pass through DataFusion unchanged.

use std::path::Path;

use arrow::datatypes::DataType;
use datafusion::common::SchemaError;
use datafusion::error::DataFusionError;

use stevedore_decode::fault::Fault;
use stevedore_files::health::unwritable;
use stevedore_types::schema::SOURCE_COLUMNS;
use stevedore_types::spellings::Kind;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, ErrorKind};

/// The largest `$n` of a CSV or TSV file.
pub const MAX_POSITION: usize = 10_000;

/// Wraps one of our errors so that it passes through DataFusion intact.
pub fn to_datafusion(error: Error) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

/// Converts a DataFusion error to ours.
pub fn from_datafusion(error: &DataFusionError) -> Error {
    match error {
        DataFusionError::External(inner) => match inner.downcast_ref::<Error>() {
            Some(ours) => ours.clone(),
            None => match inner.downcast_ref::<DataFusionError>() {
                Some(nested) => from_datafusion(nested),
                None => {
                    let text = inner.to_string();
                    regular_expression(&text).unwrap_or_else(|| Error::internal(text))
                }
            },
        },
        DataFusionError::ArrowError(inner, _) => from_arrow(inner),
        DataFusionError::ParquetError(inner) => match inner.as_ref() {
            parquet::errors::ParquetError::External(source) => {
                from_source(source.as_ref()).unwrap_or_else(|| {
                    Error::storage(source.to_string()).retryable(true).caused_by(source.as_ref())
                })
            }
            other => Error::bad_data(other.to_string()),
        },
        DataFusionError::ObjectStore(inner) => from_object_store(inner),
        DataFusionError::IoError(inner) => Error::storage(inner.to_string()),
        DataFusionError::SQL(inner, _) => Error::invalid(inner.to_string()),
        DataFusionError::NotImplemented(text) => {
            misplaced(text).or_else(|| unsupported_join(text)).unwrap_or_else(|| Error::not_supported(text))
        }
        DataFusionError::Internal(text) => signature(text)
            .or_else(|| regular_expression(text))
            .unwrap_or_else(|| Error::internal(text.clone())),
        DataFusionError::Plan(text) => signature(text)
            .or_else(|| unknown_function(text))
            .or_else(|| subquery(text))
            .or_else(|| ungrouped_column(text))
            .or_else(|| condition(text))
            .or_else(|| misplaced(text))
            .unwrap_or_else(|| invalid(text)),
        DataFusionError::Configuration(text) => Error::invalid(text.clone()),
        DataFusionError::SchemaError(inner, _) => from_schema(inner),
        DataFusionError::Execution(text) => of_values(text),
        DataFusionError::ExecutionJoin(inner) if inner.is_cancelled() => {
            Error::cancelled("the query was cancelled")
        }
        DataFusionError::ExecutionJoin(inner) => Error::internal(inner.to_string()),
        DataFusionError::ResourcesExhausted(text) => {
            Error::exhausted(format!("the query needs more memory than its limit: {text}"))
                .hint("make the query smaller, or give the worker a larger memory budget")
        }
        DataFusionError::Context(_, inner) | DataFusionError::Diagnostic(_, inner) => from_datafusion(inner),
        DataFusionError::Shared(inner) => from_datafusion(inner),
        DataFusionError::Collection(errors) => match errors.first() {
            Some(first) => from_datafusion(first),
            None => Error::internal("the query failed with an unknown error"),
        },
        other => Error::internal(other.to_string()),
    }
}

/// Recognizes a failure of a running query's spill files. They are the only files that it does not access through our stores.
pub fn of_spilling(error: &DataFusionError, folder: &Path) -> Option<Error> {
    match error.find_root() {
        DataFusionError::IoError(error) => Some(unwritable(folder, error)),
        DataFusionError::ArrowError(error, _) => match error.as_ref() {
            arrow::error::ArrowError::IoError(_, error) => Some(unwritable(folder, error)),
            _ => None,
        },
        _ => None,
    }
}

/// Converts an Iceberg error, unwrapping our own error if our storage layer raised it.
pub fn from_iceberg(error: iceberg::Error) -> Error {
    match std::error::Error::source(&error).and_then(|source| source.downcast_ref::<Error>()) {
        Some(ours) => ours.clone(),
        None => error.into(),
    }
}

fn from_arrow(error: &arrow::error::ArrowError) -> Error {
    use arrow::error::ArrowError;
    match error {
        ArrowError::ExternalError(source) => {
            from_source(source.as_ref()).unwrap_or_else(|| Error::internal(source.to_string()))
        }
        ArrowError::DivideByZero => division_by_zero(),
        ArrowError::CastError(text)
        | ArrowError::ComputeError(text)
        | ArrowError::ArithmeticOverflow(text)
        | ArrowError::ParseError(text)
        | ArrowError::InvalidArgumentError(text) => of_values(text),
        ArrowError::ParquetError(text) => Error::bad_data(text.clone()),
        ArrowError::NotYetImplemented(text) => Error::not_supported(text),
        other => Error::internal(other.to_string()),
    }
}

fn from_source(source: &(dyn std::error::Error + 'static)) -> Option<Error> {
    if let Some(ours) = source.downcast_ref::<Error>() {
        return Some(ours.clone());
    }
    if let Some(nested) = source.downcast_ref::<DataFusionError>() {
        return Some(from_datafusion(nested));
    }
    if let Some(store) = source.downcast_ref::<object_store::Error>() {
        return Some(from_object_store(store));
    }
    if let Some(arrow) = source.downcast_ref::<arrow::error::ArrowError>() {
        return Some(from_arrow(arrow));
    }
    None
}

fn from_object_store(error: &object_store::Error) -> Error {
    use object_store::Error as E;
    match error {
        E::NotFound { path, .. } => Error::not_found(format!("object '{path}' does not exist")),
        E::PermissionDenied { path, .. } | E::Unauthenticated { path, .. } => {
            Error::denied(format!("the object store denied access to '{path}'"))
                .hint("check the credentials of the connection")
        }
        E::Precondition { path, .. } => {
            Error::conflict(format!("object '{path}' changed while it was being read"))
        }
        other => Error::storage(other.to_string()).retryable(true).caused_by(other),
    }
}

pub fn ambiguous_column(name: &str) -> Error {
    Error::invalid(format!("column '{name}' is ambiguous")).about(name).hint("qualify it with its table name")
}

fn from_schema(error: &SchemaError) -> Error {
    match error {
        SchemaError::FieldNotFound { field, valid_fields } => {
            if let Some(digits) = field.name.strip_prefix('$')
                && digits.parse().is_ok_and(|number: u64| number > MAX_POSITION as u64)
            {
                let text =
                    format!("column '{}' exceeds the limit of {MAX_POSITION} columns per file", field.name);
                return Error::invalid(text).about(&field.name);
            }
            // Hide the generated column names of a MERGE target, which are not the user's.
            let mut names: Vec<&str> = valid_fields
                .iter()
                .map(|column| column.name.as_str())
                .filter(|name| !name.starts_with("__"))
                .collect();
            let mut seen = std::collections::HashSet::new();
            names.retain(|name| seen.insert(*name));
            let error = Error::new(ErrorKind::NotFound, format!("column '{}' does not exist", field.name))
                .about(&field.name);
            if SOURCE_COLUMNS.contains(&field.name.as_str()) {
                return error
                    .hint("only tables and streams have it; a view or subquery must select it by name");
            }
            if let Some(hint) = Kind::Column.hint_for(&field.name) {
                return error.hint(hint);
            }
            if names.is_empty() {
                return error
                    .hint("no columns are available here; the columns of CSV and TSV files are $1, $2, …");
            }
            let more = if names.len() > 30 { ", …" } else { "" };
            names.truncate(30);
            error.hint(format!("available columns: {}{more}", names.join(", ")))
        }
        SchemaError::AmbiguousReference { field } => ambiguous_column(&field.name),
        SchemaError::DuplicateQualifiedField { name, .. }
        | SchemaError::DuplicateUnqualifiedField { name } => {
            Error::invalid(format!("duplicate column '{name}'"))
                .about(name)
                .hint("give one of them a different name")
        }
    }
}

/// DataFusion reports mismatched arguments with a long list of candidates. Only one line describes the call.
fn signature(text: &str) -> Option<Error> {
    const BEGIN: &str = "No function matches the given name and argument types '";
    let call = text.split_once(BEGIN)?.1.split('\'').next()?;
    Some(
        Error::invalid(format!("no function matches these argument types: {call}"))
            .hint("cast the arguments, as in f(x::DOUBLE)"),
    )
}

/// For a function of another database, DataFusion suggests a similar name instead of the equivalent.
fn unknown_function(text: &str) -> Option<Error> {
    let (name, _) = text.strip_prefix("Invalid function '")?.split_once('\'')?;
    let Some(hint) = Kind::Function.hint_for(name) else { return Some(invalid(text).about(name)) };
    Some(Error::invalid(format!("invalid function '{name}'")).about(name).hint(hint))
}

/// DataFusion prints the syntax tree of the join's condition.
fn unsupported_join(text: &str) -> Option<Error> {
    let operator = text.strip_prefix("Unsupported JOIN operator ")?;
    let kind = ["Semi", "Anti", "AsOf"].into_iter().find(|kind| operator.starts_with(*kind))?;
    let feature = format!("{} JOIN", kind.to_uppercase());
    Some(Kind::Feature.explain(&feature, Error::not_supported(feature.as_str())))
}

/// DataFusion reports a column that is missing from GROUP BY in terms of its own plan.
fn ungrouped_column(text: &str) -> Option<Error> {
    let (before, _) = text.split_once("\" must appear in the GROUP BY clause")?;
    let qualified = before.rsplit_once("olumn \"")?.1;
    let name = qualified.split_once('.').map_or(qualified, |(_, name)| name);
    let message =
        format!("column '{name}' must appear in the GROUP BY clause or be used in an aggregate function");
    Some(Error::invalid(message).about(name).hint("add it to GROUP BY, or use GROUP BY ALL"))
}

pub(crate) fn division_by_zero() -> Error {
    Error::invalid("division by zero").hint("use nullif(divisor, 0) to return NULL instead")
}

/// Converts an error that was caused by data values.
fn of_values(text: &str) -> Error {
    regular_expression(text).unwrap_or_else(|| invalid(text))
}

/// An invalid regular expression is reported on several lines: the pattern, carets under the position, and `error: ` with the
/// reason.
fn regular_expression(text: &str) -> Option<Error> {
    const PARSE_ERROR_PREFIX: &str = "regex parse error:\n";
    const PLAIN: &str = "Regular expression did not compile: ";
    let wrong = |text: String| Some(Error::invalid(format!("invalid regular expression{text}")));
    if text.contains("Compiled regex exceeds size limit") || text.contains("CompiledTooBig(") {
        return wrong(": it is too large".to_owned());
    }
    if let Some((_, picture)) = text.split_once(PARSE_ERROR_PREFIX) {
        let (shown, rest) = picture.rsplit_once("\nerror: ")?;
        let reason = rest.lines().next().unwrap_or_default();
        // A multi-line pattern is framed by dashes and line numbers.
        let mut lines = shown.lines();
        return match (lines.next().and_then(|line| line.strip_prefix("    ")), lines.next(), lines.next()) {
            (Some(pattern), Some(marks), None) if marks.trim_matches([' ', '^']).is_empty() => {
                wrong(format!(" '{pattern}': {reason}"))
            }
            _ => wrong(format!(": {reason}")),
        };
    }
    let (_, pattern) = text.split_once(PLAIN)?;
    wrong(format!(" '{}'", pattern.lines().next().unwrap_or_default()))
}

/// DataFusion reports an expression in an unsupported position with a dump of its tree.
fn misplaced(text: &str) -> Option<Error> {
    let expression =
        match ["Window function calls are not allowed in ", "Window function calls cannot be nested"]
            .iter()
            .any(|start| text.starts_with(start))
        {
            true => "WindowFunction",
            false => text.strip_prefix("Physical plan does not support logical expression ")?,
        };
    let kind = match expression.split(['(', ' ', '{']).next()? {
        "WindowFunction" => "window functions",
        "AggregateFunction" => "aggregate functions",
        "Unnest" => "set-returning functions",
        "ScalarSubquery" | "InSubquery" | "Exists" | "SetComparison" => return Some(unsupported_subquery()),
        "OuterReferenceColumn" => {
            let error = Error::not_supported(
                "a reference to a column of another table or an outer query in this position",
            );
            return Some(error.hint("use a join; for the elements of an array: FROM t, unnest(t.items)"));
        }
        _ => return Some(Error::not_supported("this expression in this position")),
    };
    Some(
        Error::invalid(format!("{kind} are not allowed here")).hint("compute them in a subquery: (SELECT …)"),
    )
}

fn unsupported_subquery() -> Error {
    Error::not_supported("a subquery in this position, or with these references to the outer query").hint(
        "correlate it with = in its WHERE clause, aggregate it (max(x)), or use a join or UPDATE … FROM",
    )
}

/// Translates the errors of DataFusion's subquery checks.
fn subquery(text: &str) -> Option<Error> {
    const COLUMNS: &[&str] = &[
        "Too many columns! The subquery",
        "Scalar subquery should only return one column",
        "InSubquery should only return one column",
        "Set comparison subquery should only return one column",
    ];
    const PLACES: &[&str] = &[
        "Correlated scalar subquery",
        "In/Exist/SetComparison subquery can only be used",
        "Accessing outer reference columns is not allowed",
        "A GROUP BY clause in a scalar correlated subquery",
        "Unsupported Subquery plan",
    ];
    let is = |begins: &[&str]| begins.iter().any(|begin| text.starts_with(begin));
    if is(COLUMNS) {
        let what = "a scalar or IN subquery must return exactly one column";
        return Some(Error::invalid(what).hint("to compare several columns, use EXISTS or NOT EXISTS"));
    }
    is(PLACES).then(unsupported_subquery)
}

/// Translates the error for a non-BOOLEAN condition.
fn condition(text: &str) -> Option<Error> {
    if let Some(ty) = text.strip_prefix("Join condition must be boolean type, but got ") {
        let what = format!("the join condition must be BOOLEAN, not {}", sql_type(ty));
        return Some(Error::invalid(what));
    }
    let rest = text.strip_prefix("Cannot create filter with non-boolean predicate '")?;
    let (condition, ty) = rest.rsplit_once("' returning ")?;
    Some(Error::invalid(format!("the condition must be BOOLEAN, but '{condition}' is {}", sql_type(ty))))
}

/// The SQL name of an Arrow type.
fn sql_type(name: &str) -> String {
    let known = name.parse().ok().and_then(|data_type| SqlType::from_arrow(&data_type).ok());
    known.map_or_else(|| name.to_owned(), |ty| ty.to_string())
}

/// DataFusion's messages start with a capital letter and sometimes have a prefix.
fn normalize_message(text: &str) -> String {
    let text = text.strip_prefix("Error during planning: ").unwrap_or(text);
    if let Some(text) = failed_cast(text).map(|fault| fault.to_string()).or_else(|| reword_value_error(text))
    {
        return text;
    }
    lower_first(text)
}

fn lower_first(text: &str) -> String {
    let mut chars = text.chars();
    match (chars.next(), chars.clone().next()) {
        (Some(first), Some(second)) if first.is_uppercase() && second.is_lowercase() => {
            first.to_lowercase().chain(chars).collect()
        }
        _ => text.to_owned(),
    }
}

fn invalid(text: &str) -> Error {
    let cast = failed_cast(text.strip_prefix("Error during planning: ").unwrap_or(text));
    cast.map_or_else(|| Error::invalid(normalize_message(text)), |fault| fault.to_cast_error())
}

/// Recognizes the errors of Arrow's casts.
fn failed_cast(text: &str) -> Option<Fault> {
    let of_type = |ty: &str| {
        let ty = ty.parse::<DataType>().ok()?;
        SqlType::from_arrow(&ty).ok().map(|ty| ty.to_string())
    };

    if let Some((value, ty)) =
        text.strip_prefix("Cannot cast string '").and_then(|rest| rest.rsplit_once("' to value of "))
    {
        let arrow_type = ty.strip_suffix(" type")?;
        let ty = of_type(arrow_type)?;
        let mut reason = format!("not a valid {ty}");
        // Arrow performs only implicit casts, so the statement does not show where the type comes from.
        let has_fraction = value.contains('.') && value.parse::<f64>().is_ok();
        if has_fraction && arrow_type.parse::<DataType>().is_ok_and(|ty| ty.is_integer()) {
            reason.push_str(
                "; a string next to an integer is read as an integer, so cast it first, \
                 as in coalesce(price::DECIMAL(18, 2), 0)",
            );
        }
        return Some(Fault::invalid_value(value, &ty, &reason));
    }
    if let Some((value, ty)) =
        text.strip_prefix("Can't cast value ").and_then(|rest| rest.rsplit_once(" to type "))
    {
        return Some(Fault::invalid_value(value, &of_type(ty)?, "out of range"));
    }

    None
}

/// Rewords DataFusion's and Arrow's value errors in the style of our dialect.
fn reword_value_error(text: &str) -> Option<String> {
    if let Some(operation) = text.strip_prefix("Overflow happened on: ") {
        return Some(format!("{operation} is out of range"));
    }

    if let Some((_, call)) = text.split_once("Array overflow on abs(") {
        return Some(format!("abs of '{}': out of range", call.strip_suffix(')')?));
    }
    for encoding in ["hex", "base64"] {
        if let Some(reason) = text.strip_prefix(&format!("Failed to decode from {encoding}: ")) {
            return Some(format!("invalid {encoding} string: {}", lower_first(reason)));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use datafusion::common::Column;

    use super::*;

    #[test]
    fn an_unknown_column_names_those_that_exist() {
        let error = DataFusionError::SchemaError(
            Box::new(SchemaError::FieldNotFound {
                field: Box::new(Column::from_name("x")),
                valid_fields: vec![Column::from_name("a"), Column::from_name("b")],
            }),
            Box::new(None),
        );
        let error = from_datafusion(&error.context("planning"));
        assert_eq!(error.to_string(), "column 'x' does not exist; available columns: a, b");
    }

    #[test]
    fn invalid_regex_error_is_one_line() {
        let picture = "regex parse error:\n    x(\n     ^\nerror: unclosed group";
        let expected = "invalid regular expression 'x(': unclosed group";
        let external = DataFusionError::External(picture.into());
        assert_eq!(from_datafusion(&external).to_string(), expected);
        assert_eq!(from_datafusion(&external).kind(), ErrorKind::InvalidInput);
        let framed = format!("Regular expression did not compile: Syntax(\n~~~~\n{picture}\n~~~~\n)");
        let compute = arrow::error::ArrowError::ComputeError(framed.clone());
        assert_eq!(from_datafusion(&DataFusionError::from(compute)).to_string(), expected);
        let internal = DataFusionError::Internal(format!("failed to call 'f' {framed}"));
        assert_eq!(from_datafusion(&internal).to_string(), expected);
        let plain = DataFusionError::Execution("Regular expression did not compile: (x".to_owned());
        assert_eq!(from_datafusion(&plain).to_string(), "invalid regular expression '(x'");
    }

    #[test]
    fn value_errors_use_dialect_terms() {
        for (theirs, ours) in [
            (
                "Cannot cast string 'ok' to value of Int64 type",
                "invalid value 'ok' for BIGINT: not a valid BIGINT",
            ),
            ("Can't cast value 300 to type Int8", "invalid value '300' for TINYINT: out of range"),
            (
                "Int64Array overflow on abs(-9223372036854775808)",
                "abs of '-9223372036854775808': out of range",
            ),
            ("Failed to decode from hex: Odd number of digits", "invalid hex string: odd number of digits"),
            ("Overflow happened on: 1 + 2", "1 + 2 is out of range"),
            ("Anything else", "anything else"),
        ] {
            assert_eq!(from_datafusion(&DataFusionError::Execution(theirs.to_owned())).to_string(), ours);
        }
    }

    #[test]
    fn our_errors_survive_the_way_through_datafusion() {
        let ours = Error::bad_data("file 'a.csv', line 3: broken").hint("mend it");
        let wrapped = DataFusionError::from(arrow::error::ArrowError::ExternalError(Box::new(
            to_datafusion(ours.clone()),
        )))
        .context("somewhere");
        assert_eq!(from_datafusion(&wrapped), ours);
    }
}
