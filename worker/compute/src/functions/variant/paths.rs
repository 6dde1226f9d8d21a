//! Finds the constant paths that expressions read from JSON columns, so that a plan can extract them together.

use std::sync::Arc;

use arrow::array::{AsArray, StructArray};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility, lit,
};
use serde_json::Value;
use stevedore_decode::json::paths::{Form, Path, PathSet};
use stevedore_decode::variant::PathStep;
use stevedore_types::sql_type::SqlType;

use super::{Operation, Step, VARIANT_GET, parse_path};
use crate::error::to_datafusion;
use crate::functions::{cast, json};
use crate::normalize::natural_array;

const CHECKED_PATH: &str = "__checked_path";

/// A call with a constant path.
struct PathCall<'a> {
    call: &'a Expr,
    document: &'a Expr,
    steps: Vec<PathStep>,
    returns_text: bool,
}

impl<'a> PathCall<'a> {
    fn of(expr: &'a Expr) -> Option<Self> {
        let Expr::ScalarFunction(call) = expr else { return None };
        let [document, Expr::Literal(path, _)] = &call.args[..] else { return None };
        let (name, path) = (call.name(), path.try_as_str()??);
        let plain = |step| if let Step::Path(step) = step { Some(step) } else { None };
        let steps = match name {
            VARIANT_GET => parse_path(path).ok()?.into_iter().map(plain).collect::<Option<_>>()?,
            "get" | "get_string" => vec![PathStep::Field(path.to_owned())],
            "get_path" | "json_extract_path_text" => json::path::parse(name, path).ok()?,
            _ => return None,
        };
        let returns_text = matches!(name, "get_string" | "json_extract_path_text");
        (!steps.is_empty()).then_some(Self { call: expr, document, steps, returns_text })
    }

    /// Joins nested calls, as in `v['a']['b']`.
    fn joined(mut self) -> Self {
        while let Some(inner) = Self::of(self.document).filter(|inner| !inner.returns_text) {
            self.steps.splice(..0, inner.steps);
            self.call = inner.call;
            self.document = inner.document;
        }
        self
    }

    fn into_column_path(self) -> Option<(&'a Column, Vec<PathStep>)> {
        let Self { document, steps, .. } = self.joined();
        Some((document.try_as_col()?, steps))
    }

    /// See [`replace_text_paths`].
    fn read_from_text(self, extracted: &mut dyn FnMut(&Column, Path) -> Option<Expr>) -> Option<Expr> {
        let Self { call, document, steps, .. } = self.joined();
        let parser = if parsed_column(document).is_some() { document } else { call };
        let Expr::ScalarFunction(parser) = parser else { return None };
        let column = parser.args.first()?.try_as_col()?;
        // Unlike the functions, `text:a` does not parse its string.
        if parser.name() == VARIANT_GET {
            return extracted(column, Path { steps, form: Form::AsWritten });
        }
        if steps.iter().any(|step| matches!(step, PathStep::Field(name) if name.contains('\\'))) {
            return None;
        }
        let value = extracted(column, Path { steps, form: Form::Parsed })?;
        let mut check = parser.clone();
        check.args[0] = extracted(column, Path { steps: Vec::new(), form: Form::InvalidText })?;
        let function =
            PathsFunction { part: Part::Checked, signature: Signature::any(2, Volatility::Immutable) };
        Some(ScalarUDF::new_from_impl(function).call(vec![value, Expr::ScalarFunction(check)]))
    }
}

/// The column that an expression converts to VARIANT, if it does nothing else.
pub fn parsed_column(expr: &Expr) -> Option<&Column> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let parses = matches!(call.name(), "parse_json" | "try_parse_json")
        || cast::target_of(call) == Some(SqlType::Variant);
    call.args.first().filter(|_| parses)?.try_as_col()
}

/// Whether the expression is nothing but a path of a column.
pub fn is_column_path(expr: &Expr) -> bool {
    PathCall::of(expr).filter(|call| !call.returns_text).and_then(PathCall::into_column_path).is_some()
}

/// Reports each use of a column with its path, which is empty if the whole value is read.
pub fn for_each_read(expr: &Expr, read: &mut dyn FnMut(&Column, Vec<PathStep>)) {
    let _ = expr.apply(|expr| {
        let whole = expr.try_as_col().map(|column| (column, Vec::new()));
        let Some((column, steps)) = whole.or_else(|| PathCall::of(expr)?.into_column_path()) else {
            return Ok(TreeNodeRecursion::Continue);
        };
        read(column, steps);
        Ok(TreeNodeRecursion::Jump)
    });
}

/// Replaces each path of a column with the VARIANT that `extracted` returns for it, if any. The caller must check that the
/// column is a VARIANT.
pub fn replace_paths(
    expr: Expr,
    extracted: &mut dyn FnMut(&Column, Vec<PathStep>) -> Option<Expr>,
) -> DfResult<Transformed<Expr>> {
    replace_calls(expr, &mut |call| {
        let (column, steps) = call.into_column_path()?;
        extracted(column, steps)
    })
}

/// Like [`replace_paths`], for VARCHAR columns, as in `parse_json(text):a` or `text->>'a'`.
///
/// The call that parses the text stays in its place, but receives only the invalid documents. So it fails for the same rows, with
/// the same errors.
pub fn replace_text_paths(
    expr: Expr,
    extracted: &mut dyn FnMut(&Column, Path) -> Option<Expr>,
) -> DfResult<Transformed<Expr>> {
    replace_calls(expr, &mut |call| call.read_from_text(extracted))
}

fn replace_calls(
    expr: Expr,
    replace: &mut dyn FnMut(PathCall<'_>) -> Option<Expr>,
) -> DfResult<Transformed<Expr>> {
    expr.transform_down(|expr| {
        if matches!(&expr, Expr::ScalarFunction(call) if call.name() == CHECKED_PATH) {
            return Ok(Transformed::new(expr, false, TreeNodeRecursion::Jump));
        }
        let replacement = PathCall::of(&expr).and_then(|call| {
            let returns_text = call.returns_text;
            let value = replace(call)?;
            Some(if returns_text { Operation::Text.function().call(vec![value]) } else { value })
        });
        Ok(replacement
            .map_or(Transformed::no(expr), |value| Transformed::new(value, true, TreeNodeRecursion::Jump)))
    })
}

/// The value at a path of a VARIANT.
pub fn at_path(document: Expr, steps: Vec<PathStep>) -> Expr {
    let step = |step| match step {
        PathStep::Field(name) => Value::from(name),
        PathStep::Index(index) => Value::from(index),
    };
    let path: Value = steps.into_iter().map(step).collect();
    Operation::Get.function().call(vec![document, lit(path.to_string())])
}

/// A struct with the values at all paths.
pub fn extract_all(document: Expr, paths: Arc<PathSet>) -> Expr {
    // Otherwise the optimizer may copy the call into each expression that reads its result.
    let signature = Signature::any(1, Volatility::Volatile);
    ScalarUDF::new_from_impl(PathsFunction { part: Part::All(paths), signature }).call(vec![document])
}

/// One of the values of [`extract_all`].
pub fn extracted(all: Expr, index: usize) -> Expr {
    let signature = Signature::any(1, Volatility::Immutable);
    ScalarUDF::new_from_impl(PathsFunction {
        part: Part::One(index, format!("__variant_path_{index}")),
        signature,
    })
    .call(vec![all])
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum Part {
    All(Arc<PathSet>),
    /// The index, and the name of the function.
    One(usize, String),
    /// Returns its first argument. The second is evaluated only for its errors.
    Checked,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct PathsFunction {
    part: Part,
    signature: Signature,
}

impl ScalarUDFImpl for PathsFunction {
    fn name(&self) -> &str {
        match &self.part {
            Part::All(_) => "__variant_paths",
            Part::One(_, name) => name,
            Part::Checked => CHECKED_PATH,
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        internal_err!("the result of {} is described by a field", self.name())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        Ok(Arc::new(match &self.part {
            Part::All(paths) => Field::new_struct(self.name(), paths.fields(), true),
            Part::One(index, _) => match args.arg_fields[0].data_type() {
                DataType::Struct(fields) => Field::clone(&fields[*index]).with_name(self.name()),
                other => return internal_err!("extracted paths have the type {other}"),
            },
            Part::Checked => SqlType::Variant.to_field(self.name(), true),
        }))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let values = call.args[0].to_array(call.number_rows)?;
        Ok(ColumnarValue::Array(match &self.part {
            Part::All(paths) => {
                let columns = natural_array(&values, &DataType::Utf8).and_then(|text| paths.extract(&text));
                Arc::new(StructArray::try_new(paths.fields(), columns.map_err(to_datafusion)?, None)?)
            }
            Part::One(index, _) => Arc::clone(values.as_struct().column(*index)),
            Part::Checked => values,
        }))
    }
}
