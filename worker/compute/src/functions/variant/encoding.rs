//! Converts the VARIANTs within a value to plain strings that DataFusion can compare or pass on, and back.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, StringArray, StringBuilder, UInt32Array, make_array};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::internal_err;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use stevedore_types::Result;
use stevedore_types::sql_type::SqlType;

use super::fields::{children, contains, is_variant, replaced};
use super::key::{END, push_key, push_normal};
use super::variant_text;
use crate::error::to_datafusion;
use crate::functions::kernel::scalar_of;
use crate::row_errors::report;
use crate::storage_types::convert;

/// The name of the function that applies [`Encoding::Key`].
pub(crate) const VARIANT_KEY: &str = "__variant_key";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Encoding {
    /// The JSON text.
    Json,
    /// The sort key, then the JSON text. Equal values may differ.
    Sortable,
    /// The sort key, then a JSON text that equal values share: `1.0` is decoded as `1`.
    Normal,
    /// The sort key. It cannot be decoded.
    Key,
    /// The value cast to VARCHAR. It cannot be decoded.
    Text,
}

impl Encoding {
    /// Encodes the VARIANTs in `value`, whose type is that of `field`.
    pub fn encode(self, value: Expr, field: &Field) -> Expr {
        self.call(value, field, false)
    }

    /// Decodes the strings in `value` where `field` has VARIANTs.
    pub fn decode(self, value: Expr, field: &Field) -> Expr {
        self.call(value, field, true)
    }

    fn call(self, value: Expr, field: &Field, decodes: bool) -> Expr {
        let pattern = match is_variant(field) {
            true => SqlType::Variant.to_field("", true),
            false => Field::new("", field.data_type().clone(), true),
        };
        let signature = Signature::any(1, Volatility::Immutable);
        ScalarUDF::new_from_impl(Conversion { encoding: self, decodes, pattern, signature }).call(vec![value])
    }
}

/// If `expr` applies [`Encoding::Text`] to a VARIANT, makes it apply [`Encoding::Json`].
pub fn json_instead_of_text(expr: &mut Expr) {
    if let Expr::ScalarFunction(call) = expr
        && let Some(text @ Conversion { encoding: Encoding::Text, .. }) = call.func.inner().downcast_ref()
        && is_variant(&text.pattern)
    {
        call.func =
            Arc::new(ScalarUDF::new_from_impl(Conversion { encoding: Encoding::Json, ..text.clone() }));
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Conversion {
    encoding: Encoding,
    decodes: bool,
    /// Shows where the VARIANTs are.
    pattern: Field,
    signature: Signature,
}

impl Conversion {
    fn nested(&self, array: ArrayRef, pattern: &Field) -> DfResult<ArrayRef> {
        if self.encoding == Encoding::Json || !contains(pattern, is_variant) {
            return Ok(array);
        }
        if let Some(strings) = array.as_string_opt() {
            return Ok(Arc::new(self.strings(strings).map_err(to_datafusion)?));
        }
        let data = array.to_data();
        let parts = data.child_data().iter().zip(children(pattern));
        let parts =
            parts.map(|(part, pattern)| Ok(self.nested(make_array(part.clone()), pattern)?.to_data()));
        let parts = parts.collect::<DfResult<_>>()?;
        Ok(make_array(data.into_builder().child_data(parts).build()?))
    }

    fn strings(&self, strings: &StringArray) -> Result<StringArray> {
        if self.decodes {
            return Ok(strings.iter().map(|encoded| encoded?.rsplit(END).next()).collect());
        }
        if self.encoding == Encoding::Text {
            let are_rows = is_variant(&self.pattern);
            return variant_text(strings, |row, error| {
                if are_rows { report(row, strings.len(), || error) } else { Err(error) }
            });
        }
        let mut encoded = StringBuilder::with_capacity(strings.len(), strings.len() * 16);
        let mut buffer = String::new();
        for json in strings {
            buffer.clear();
            encoded.append_option(json.map(|json| self.with_key(json, &mut buffer)));
        }
        Ok(encoded.finish())
    }

    fn with_key<'a>(&self, json: &str, out: &'a mut String) -> &'a str {
        push_key(json, 0, out);
        // JSON text never contains this character.
        out.push(END);
        match self.encoding {
            Encoding::Sortable => out.push_str(json),
            Encoding::Normal => push_normal(json, 0, out),
            _ => {}
        }
        out
    }
}

impl ScalarUDFImpl for Conversion {
    fn name(&self) -> &str {
        match self.encoding {
            _ if self.decodes => "__variant",
            Encoding::Json => "__variant_json",
            Encoding::Sortable => "__variant_sortable",
            Encoding::Normal => "__variant_normal",
            Encoding::Key => VARIANT_KEY,
            Encoding::Text => "__variant_texts",
        }
    }

    /// Column names do not show conversions. A key has its own name, because DataFusion identifies partition keys by name.
    fn schema_name(&self, args: &[Expr]) -> DfResult<String> {
        let value: String = args.iter().map(|value| value.schema_name().to_string()).collect();
        Ok(if self.encoding == Encoding::Key { format!("{VARIANT_KEY}({value})") } else { value })
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        internal_err!("the return type of {} depends on its argument", self.name())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        let [field] = args.arg_fields else { return internal_err!("{} takes one argument", self.name()) };
        // Such a conversion is also added to optimized plans, whose schemas must not change.
        let is_nested_copy = self.encoding == Encoding::Json && field.data_type().is_nested();
        let leaf = if self.decodes { SqlType::Variant } else { SqlType::String }.to_field("", true);
        let field =
            Field::new(self.name(), field.data_type().clone(), field.is_nullable() || !is_nested_copy);
        Ok(Arc::new(replaced(&field, &self.pattern, is_variant, &leaf)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let converted = |array| {
            let array = convert(&array, args.return_type()).map_err(to_datafusion)?;
            self.nested(Arc::clone(&array), &self.pattern).or_else(|_| {
                // A slice of a list still holds the elements of other rows, and the error may be theirs.
                let rows = UInt32Array::from_iter_values(0..array.len() as u32);
                self.nested(take(&array, &rows, None)?, &self.pattern)
            })
        };
        match args.args.as_slice() {
            [ColumnarValue::Array(array)] => converted(Arc::clone(array)).map(ColumnarValue::Array),
            [ColumnarValue::Scalar(value)] => {
                scalar_of(&converted(value.to_array()?)?).map(ColumnarValue::Scalar)
            }
            _ => internal_err!("{} takes one argument", self.name()),
        }
    }
}
