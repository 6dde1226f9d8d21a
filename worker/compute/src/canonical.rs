//! The canonical form of floating-point values: `0.0` for both zeros and one positive NaN for all NaNs, at any depth of a
//! nested value. Arrow compares, sorts and hashes floats by their bits, which for canonical values is the SQL order.

use std::sync::{Arc, LazyLock};

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, make_array};
use arrow::datatypes::{ArrowNativeTypeOp, DataType, FieldRef, Float32Type, Float64Type};
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};

/// The name of the function, and the prefix of generated columns that hold its result.
pub const CANONICAL: &str = "__canonical_float";

/// A call of the function that returns the canonical form of `value`. It never fails.
pub fn call(value: Expr) -> Expr {
    static FUNCTION: LazyLock<ScalarUDF> =
        LazyLock::new(|| ScalarUDF::new_from_impl(Canonical(Signature::any(1, Volatility::Immutable))));
    FUNCTION.call(vec![value])
}

/// The argument of `expr`, if it is such a call.
pub fn canonical_argument(expr: &Arc<dyn PhysicalExpr>) -> Option<&Arc<dyn PhysicalExpr>> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    call.args().first().filter(|_| call.name() == CANONICAL)
}

pub fn has_floats(ty: &DataType) -> bool {
    match ty {
        DataType::Float32 | DataType::Float64 => true,
        DataType::List(item)
        | DataType::LargeList(item)
        | DataType::FixedSizeList(item, _)
        | DataType::Map(item, _) => has_floats(item.data_type()),
        DataType::Struct(fields) => fields.iter().any(|field| has_floats(field.data_type())),
        DataType::Dictionary(_, values) => has_floats(values),
        _ => false,
    }
}

/// The canonical form of an array, or `None` if it is already canonical.
pub fn canonical_array(array: &ArrayRef) -> DfResult<Option<ArrayRef>> {
    // Adding 0.0 turns -0.0 into 0.0 and changes no other number.
    Ok(match array.data_type() {
        DataType::Float32 => mapped::<Float32Type>(array, |x| if x.is_nan() { f32::NAN } else { x + 0.0 }),
        DataType::Float64 => mapped::<Float64Type>(array, |x| if x.is_nan() { f64::NAN } else { x + 0.0 }),
        nested if has_floats(nested) => {
            let data = array.to_data();
            let (mut children, mut changed) = (data.child_data().to_vec(), false);
            for child in &mut children {
                if let Some(canonical) = canonical_array(&make_array(child.clone()))? {
                    (*child, changed) = (canonical.to_data(), true);
                }
            }
            changed.then(|| data.into_builder().child_data(children).build()).transpose()?.map(make_array)
        }
        _ => None,
    })
}

/// Like [`canonical_array`], for an array or a scalar.
pub fn canonical_value(value: &ColumnarValue) -> DfResult<Option<ColumnarValue>> {
    match value {
        ColumnarValue::Array(array) => Ok(canonical_array(array)?.map(ColumnarValue::Array)),
        ColumnarValue::Scalar(scalar) => canonical_array(&scalar.to_array()?)?
            .map(|array| ScalarValue::try_from_array(&array, 0).map(ColumnarValue::Scalar))
            .transpose(),
    }
}

fn mapped<T: ArrowPrimitiveType>(
    array: &ArrayRef,
    canonical: impl Fn(T::Native) -> T::Native,
) -> Option<ArrayRef> {
    let floats = array.as_primitive::<T>();
    // `is_ne` compares bits. Without an early exit the loop is vectorized.
    let changes = floats.values().iter().fold(false, |changes, x| changes | canonical(*x).is_ne(*x));
    changes.then(|| Arc::new(floats.unary::<_, T>(canonical)) as ArrayRef)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Canonical(Signature);

impl ScalarUDFImpl for Canonical {
    fn name(&self) -> &str {
        CANONICAL
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        internal_err!("{CANONICAL} returns the field of its argument")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        let [field] = args.arg_fields else { return internal_err!("{CANONICAL} takes one argument") };
        Ok(Arc::clone(field))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let [value] = args.args.as_slice() else { return internal_err!("{CANONICAL} takes one argument") };
        Ok(canonical_value(value)?.unwrap_or_else(|| value.clone()))
    }
}
