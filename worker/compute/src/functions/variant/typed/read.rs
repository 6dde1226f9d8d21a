//! The function that follows a VARIANT path through typed arrays.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StringBuilder, UInt32Array, new_null_array};
use arrow::buffer::NullBuffer;
use arrow::compute::{nullif, take};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::internal_err;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use stevedore_decode::spec::CastOptions;
use stevedore_decode::variant::{JsonWriter, PathStep};
use stevedore_types::sql_type::SqlType;

use super::direct::cast_without_json;
use crate::error::to_datafusion;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct TypedRead {
    pub(super) path: Vec<Child>,
    /// Describes the values at the path.
    pub(super) leaf: Field,
    pub(super) output: Output,
    pub(super) timezone: String,
    signature: Signature,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Child {
    Member(usize),
    Element(usize),
    /// The type has no such child.
    Missing,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Output {
    Typed,
    Json,
    /// The result of this cast of the JSON. The cast's other arguments follow the first.
    Cast(Arc<ScalarUDF>, SqlType),
}

/// The values at a path.
struct Found {
    values: ArrayRef,
    /// The rows that have the path. In these, NULL is JSON's `null`.
    present: Option<NullBuffer>,
}

impl Found {
    fn child(&self, child: Child) -> DfResult<Self> {
        let present = NullBuffer::union(self.present.as_ref(), self.values.nulls());
        let rows = self.values.len();
        match (child, self.values.as_struct_opt(), self.values.as_list_opt::<i32>()) {
            (Child::Member(index), Some(structs), _) => {
                Ok(Self { values: Arc::clone(structs.column(index)), present })
            }
            (Child::Element(index), _, Some(lists)) => {
                let position = |row: usize| {
                    let exists = present.as_ref().is_none_or(|present| present.is_valid(row))
                        && index < lists.value_length(row) as usize;
                    exists.then(|| lists.value_offsets()[row].cast_unsigned() + index as u32)
                };
                let positions: UInt32Array = (0..rows).map(position).collect();
                Ok(Self {
                    values: take(lists.values(), &positions, None)?,
                    present: positions.nulls().cloned(),
                })
            }
            (Child::Missing, ..) => Ok(Self {
                values: new_null_array(&DataType::Boolean, rows),
                present: Some(NullBuffer::new_null(rows)),
            }),
            _ => internal_err!("{} has no {child:?}", self.values.data_type()),
        }
    }

    fn to_typed(&self) -> DfResult<ArrayRef> {
        match self.present.as_ref().filter(|present| present.null_count() > 0) {
            Some(present) => Ok(nullif(&self.values, &BooleanArray::from(!present.inner()))?),
            None => Ok(Arc::clone(&self.values)),
        }
    }

    fn to_json(&self, field: &Field, timezone: &str) -> DfResult<ArrayRef> {
        let options = CastOptions { timezone: timezone.to_owned(), ..CastOptions::default() };
        let writer = JsonWriter::new(&self.values, field, &options).map_err(to_datafusion)?;
        let rows = self.values.len();
        let mut texts = StringBuilder::with_capacity(rows, rows * 8);
        let mut text = String::new();
        for row in 0..rows {
            if self.present.as_ref().is_some_and(|present| present.is_null(row)) {
                texts.append_null();
                continue;
            }
            text.clear();
            writer.write(row, &mut text);
            texts.append_value(&text);
        }
        Ok(Arc::new(texts.finish()))
    }
}

impl TypedRead {
    pub(super) fn new(root: Field, timezone: &str) -> Self {
        Self {
            path: Vec::new(),
            leaf: root,
            output: Output::Json,
            timezone: timezone.to_owned(),
            signature: Signature::variadic_any(Volatility::Immutable),
        }
    }

    /// Returns `None` unless the step is into a TUPLE or ARRAY. Unlike their own paths, names are case-sensitive.
    pub(super) fn child(&self, step: &PathStep) -> Option<Self> {
        let found = match (self.leaf.data_type(), step) {
            (DataType::Struct(fields), PathStep::Field(name)) => {
                fields.find(name).map(|(index, field)| (Child::Member(index), field.as_ref().clone()))
            }
            (DataType::List(item), PathStep::Index(index)) => {
                Some((Child::Element(*index), item.as_ref().clone()))
            }
            _ => return None,
        };
        let (child, leaf) =
            found.unwrap_or_else(|| (Child::Missing, Field::new("", DataType::Boolean, true)));
        Some(Self { path: [&self.path[..], &[child]].concat(), leaf, ..self.clone() })
    }

    pub(super) fn returning(&self, output: Output) -> Self {
        Self { output, ..self.clone() }
    }

    pub(super) fn call(self, arguments: Vec<Expr>) -> Expr {
        ScalarUDF::new_from_impl(self).call(arguments)
    }
}

impl ScalarUDFImpl for TypedRead {
    fn name(&self) -> &str {
        "__typed_path"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        internal_err!("the result of {} is described by a field", self.name())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs) -> DfResult<FieldRef> {
        Ok(Arc::new(match &self.output {
            Output::Typed => self.leaf.clone().with_name(self.name()).with_nullable(true),
            Output::Json => SqlType::Variant.to_field(self.name(), true),
            Output::Cast(_, target) => target.to_field(self.name(), true),
        }))
    }

    fn invoke_with_args(&self, mut call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let values = call.args[0].to_array(call.number_rows)?;
        let root = Found { present: values.nulls().cloned(), values };
        let found = self.path.iter().try_fold(root, |found, child| found.child(*child))?;
        let (cast, target) = match &self.output {
            Output::Typed => return found.to_typed().map(ColumnarValue::Array),
            Output::Json => return found.to_json(&self.leaf, &self.timezone).map(ColumnarValue::Array),
            Output::Cast(cast, target) => (cast, target),
        };
        if let Some(values) = cast_without_json(&found.to_typed()?, target, &self.timezone) {
            return Ok(ColumnarValue::Array(values));
        }
        call.args[0] = ColumnarValue::Array(found.to_json(&self.leaf, &self.timezone)?);
        call.arg_fields[0] = Arc::new(SqlType::Variant.to_field(self.name(), true));
        cast.invoke_with_args(call)
    }
}
