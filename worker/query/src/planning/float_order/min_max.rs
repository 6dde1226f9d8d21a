//! `min` and `max` of canonical floats. Under GROUP BY, DataFusion's own depend on where a NaN appears among the rows, and
//! return the largest finite number for a group of infinities.

use std::any::Any;
use std::cmp::Ordering;
use std::sync::Arc;

use arrow::datatypes::{ArrowNativeTypeOp, ArrowPrimitiveType, DataType, Float32Type, Float64Type};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature};
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::prim_op::PrimitiveGroupsAccumulator;

/// The replacement for `function` over FLOAT or DOUBLE, if it needs one.
pub(super) fn replacement(function: &Arc<AggregateUDF>) -> Option<Arc<AggregateUDF>> {
    let wins = match function.name() {
        _ if function.inner().as_any().is::<MinMax>() => return None,
        "min" => Ordering::Less,
        "max" => Ordering::Greater,
        _ => return None,
    };
    Some(Arc::new(AggregateUDF::new_from_impl(MinMax { function: Arc::clone(function), wins })))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct MinMax {
    function: Arc<AggregateUDF>,
    /// The ordering that a value must have relative to the current result to replace it.
    wins: Ordering,
}

impl MinMax {
    fn groups<T: ArrowPrimitiveType + Send>(&self) -> Box<dyn GroupsAccumulator> {
        let wins = self.wins;
        let start = if wins.is_lt() { T::Native::MAX_TOTAL_ORDER } else { T::Native::MIN_TOTAL_ORDER };
        let update = move |result: &mut T::Native, value: T::Native| {
            if value.compare(*result) == wins {
                *result = value;
            }
        };
        Box::new(PrimitiveGroupsAccumulator::<T, _>::new(&T::DATA_TYPE, update).with_starting_value(start))
    }
}

impl AggregateUDFImpl for MinMax {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn name(&self) -> &str {
        self.function.name()
    }

    fn signature(&self) -> &Signature {
        self.function.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> DfResult<Vec<DataType>> {
        self.function.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        self.function.return_type(types)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn accumulator(&self, args: AccumulatorArgs) -> DfResult<Box<dyn Accumulator>> {
        self.function.accumulator(args)
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> DfResult<Box<dyn GroupsAccumulator>> {
        Ok(match args.return_field.data_type() {
            DataType::Float32 => self.groups::<Float32Type>(),
            _ => self.groups::<Float64Type>(),
        })
    }
}
