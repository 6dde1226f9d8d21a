//! VARIANT primitives: `__variant_get(v, '["a",0]')`, which `v:a[0]` is rendered as; `parse_json` and `try_parse_json`; and
//! `__variant_text`, which unquotes a JSON string where a string is expected.

pub mod binding;
pub mod encoding;
pub mod fields;
mod key;
pub mod paths;
pub mod typed;

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, StringArray, StringBuilder};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::internal_err;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use stevedore_decode::variant::{self, PathStep, scan};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::nested;
use crate::error::to_datafusion;
use crate::normalize::natural_array;
use crate::row_errors::report;

/// The name of the function that returns an element.
pub const VARIANT_GET: &str = "__variant_get";
/// The name of the function that converts a VARIANT to a string.
pub const VARIANT_TEXT: &str = "__variant_text";
/// Like [`VARIANT_TEXT`], for a string that is only compared. It never fails.
pub const VARIANT_COMPARED_TEXT: &str = "__variant_compared_text";

pub(super) fn functions() -> Vec<ScalarUDF> {
    [Operation::Get, Operation::Text, Operation::ComparedText, Operation::Parse, Operation::TryParse]
        .map(Operation::function)
        .into()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Operation {
    Get,
    Text,
    ComparedText,
    Parse,
    TryParse,
}

impl Operation {
    fn returns_text(self) -> bool {
        matches!(self, Self::Text | Self::ComparedText)
    }

    fn function(self) -> ScalarUDF {
        let (name, arguments) = match self {
            Self::Get => (VARIANT_GET, 2),
            Self::Text => (VARIANT_TEXT, 1),
            Self::ComparedText => (VARIANT_COMPARED_TEXT, 1),
            Self::Parse => ("parse_json", 1),
            Self::TryParse => ("try_parse_json", 1),
        };
        let signature = Signature::any(arguments, Volatility::Immutable);
        ScalarUDF::new_from_impl(VariantFunction { operation: self, name, signature })
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct VariantFunction {
    operation: Operation,
    name: &'static str,
    signature: Signature,
}

/// An element of a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    /// A name or an index.
    Path(PathStep),
    /// A step written as `.n`.
    Field(usize),
}

/// Returns the elements of VARIANTs at a path. `.n` is element n (0-based) of an array, or the object member with that name.
pub(super) fn get_path(json: &StringArray, path: &[Step]) -> StringArray {
    let mut found = json.clone();
    let mut known: Vec<PathStep> = Vec::new();
    for step in path {
        let index = match step {
            Step::Path(step) => {
                known.push(step.clone());
                continue;
            }
            Step::Field(index) => *index,
        };
        found = variant::get_path(&found, &std::mem::take(&mut known));
        let element = variant::get_path(&found, &[PathStep::Index(index)]);
        let member = variant::get_path(&found, &[PathStep::Field(index.to_string())]);
        found = element.iter().zip(&member).map(|(element, member)| element.or(member)).collect();
    }
    variant::get_path(&found, &known)
}

/// Parses a path such as `["a", 0, {"field": 1}]`.
fn parse_path(text: &str) -> Result<Vec<Step>> {
    let broken = || Error::internal(format!("'{text}' is not a valid VARIANT path"));
    let number = |value: Option<&serde_json::Value>| usize::try_from(value?.as_u64()?).ok();
    let steps: Vec<serde_json::Value> = serde_json::from_str(text).map_err(|_| broken())?;
    steps
        .into_iter()
        .map(|step| match step {
            serde_json::Value::String(name) => Ok(Step::Path(PathStep::Field(name))),
            serde_json::Value::Object(field) => {
                number(field.get("field")).map(Step::Field).ok_or_else(broken)
            }
            index => number(Some(&index)).map(|index| Step::Path(PathStep::Index(index))).ok_or_else(broken),
        })
        .collect()
}

/// Unquotes and unescapes JSON strings, converts JSON null to NULL, and leaves other values unchanged.
/// An unpaired surrogate is passed to `on_error`, and becomes U+FFFD if that succeeds.
fn variant_text(json: &StringArray, on_error: impl Fn(usize, Error) -> Result<()>) -> Result<StringArray> {
    let (mut texts, mut buffer) = (StringBuilder::with_capacity(json.len(), json.len() * 16), String::new());
    for (row, value) in json.iter().enumerate() {
        let Some(value) = value.map(str::trim).filter(|value| *value != "null") else {
            texts.append_null();
            continue;
        };
        match scan::text_of(value, &mut buffer) {
            Ok(text) => texts.append_value(text),
            Err(reason) => {
                on_error(row, Error::invalid(format!("invalid value '{value:.100}' for VARCHAR: {reason}")))?;
                texts.append_option(scan::string_of(&scan::replace_surrogates(value)));
            }
        }
    }
    Ok(texts.finish())
}

impl VariantFunction {
    fn apply(&self, array: &ArrayRef, is_variant: bool, path: Option<&str>) -> Result<ArrayRef> {
        if array.data_type().is_nested() || !is_text(array.data_type()) {
            let from = Field::new("value", array.data_type().clone(), true);
            let options = stevedore_decode::spec::CastOptions::default();
            let json = super::kernel::cast(array, &from, &SqlType::Variant, &options)?.values;
            return self.apply(&json, true, path);
        }
        let array = natural_array(array, &DataType::Utf8)?;
        let text = array.as_string::<i32>();
        Ok(match self.operation {
            Operation::Get => Arc::new(get_path(text, &parse_path(path.unwrap_or("[]"))?)),
            Operation::Text => Arc::new(variant_text(text, |row, error| report(row, text.len(), || error))?),
            Operation::ComparedText => Arc::new(variant_text(text, |_, _| Ok(()))?),
            Operation::Parse | Operation::TryParse if is_variant => Arc::clone(&array),
            Operation::TryParse => Arc::new(variant::parse_json(text).0),
            Operation::Parse => {
                let (values, rejects) = variant::parse_json(text);
                for (row, reason) in rejects {
                    let error =
                        || Error::invalid(format!("parse_json of '{:.100}': {reason}", text.value(row)));
                    report(row, text.len(), error)?;
                }
                Arc::new(values)
            }
        })
    }
}

fn is_text(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View | DataType::Null)
}

impl ScalarUDFImpl for VariantFunction {
    fn name(&self) -> &str {
        self.name
    }

    /// Column names do not show the implicit cast to a string.
    fn schema_name(&self, args: &[Expr]) -> DfResult<String> {
        let args = args.iter().map(|arg| arg.schema_name().to_string()).collect::<Vec<_>>().join(",");
        Ok(if self.operation.returns_text() { args } else { format!("{}({args})", self.name) })
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(DataType::Utf8)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        if self.operation == Operation::Get {
            match args.scalar_arguments.get(1).copied().flatten().and_then(|path| path.try_as_str().flatten())
            {
                Some(path) => drop(parse_path(path).map_err(to_datafusion)?),
                None => return internal_err!("the path of {} must be a literal", self.name),
            }
        }
        if let (Operation::Get, Some(value)) = (self.operation, args.arg_fields.first())
            && value.data_type().is_nested()
        {
            let path =
                args.scalar_arguments.get(1).copied().flatten().and_then(|path| path.try_as_str().flatten());
            let path = parse_path(path.unwrap_or("[]")).map_err(to_datafusion)?;
            let field = nested::field_at(value, &path).map_err(to_datafusion)?;
            return Ok(Arc::new(field.with_name(self.name)));
        }
        let ty = if self.operation.returns_text() { SqlType::String } else { SqlType::Variant };
        Ok(Arc::new(ty.to_field(self.name, true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let path = match args.args.get(1) {
            Some(ColumnarValue::Scalar(path)) => path.try_as_str().flatten().map(str::to_owned),
            _ => None,
        };
        let (Some(value), Some(field)) = (args.args.first(), args.arg_fields.first()) else {
            return internal_err!("{} needs a value", self.name);
        };
        let is_variant = SqlType::from_arrow_field(field).is_ok_and(|ty| ty == SqlType::Variant);
        let (array, scalar) = match value {
            ColumnarValue::Array(array) => (Arc::clone(array), false),
            ColumnarValue::Scalar(value) => (value.to_array()?, true),
        };
        let out = if self.operation == Operation::Get && array.data_type().is_nested() {
            let path = parse_path(path.as_deref().unwrap_or("[]")).map_err(to_datafusion)?;
            nested::get(&array, field, &path).map_err(to_datafusion)?
        } else {
            self.apply(&array, is_variant, path.as_deref()).map_err(to_datafusion)?
        };
        if scalar {
            return Ok(ColumnarValue::Scalar(super::kernel::scalar_of(&out)?));
        }
        Ok(ColumnarValue::Array(out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_string_reads_as_its_text() {
        let json =
            StringArray::from(vec![Some("\"a\\nb\""), Some("1"), Some("null"), None, Some("{\"a\":1}")]);
        assert_eq!(
            variant_text(&json, |_, error| Err(error)),
            Ok(StringArray::from(vec![Some("a\nb"), Some("1"), None, None, Some("{\"a\":1}")]))
        );
    }

    #[test]
    fn path_is_a_json_array_of_names_and_indexes() {
        let path = |step: PathStep| Step::Path(step);
        assert_eq!(
            parse_path(r#"["a",0,{"field":2}]"#),
            Ok(vec![path(PathStep::Field("a".into())), path(PathStep::Index(0)), Step::Field(2)])
        );
        for wrong in ["a.b", "[-1]", "[{}]", "[null]"] {
            assert!(parse_path(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_number_behind_a_dot_is_an_element_or_a_member() {
        let json = StringArray::from(vec![r#"{"a":[{"b":1},{"b":2}]}"#, r#"{"a":{"1":{"b":3}}}"#, "7"]);
        let path = parse_path(r#"["a",{"field":1},"b"]"#).unwrap_or_default();
        assert_eq!(get_path(&json, &path), StringArray::from(vec![Some("2"), Some("3"), None]));
    }
}
