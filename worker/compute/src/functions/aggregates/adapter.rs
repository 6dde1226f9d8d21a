//! Reduces an aggregate to its basic accumulators, and implements DISTINCT for it.
//!
//! DataFusion then cannot use the aggregate's implementation for many groups, reverse its order, or assume that its running
//! values are sorted.

use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature};

use super::distinct::Distinct;

/// Adapts a function for a call that needs no sorted input.
pub fn adapted(function: &Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::new_from_impl(Adapter(Arc::clone(function))))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Adapter(Arc<AggregateUDF>);

impl Adapter {
    /// Whether the function's accumulator implements ORDER BY, and DISTINCT together with it.
    fn sorts_values(&self) -> bool {
        matches!(self.name(), "array_agg" | "string_agg")
    }

    fn with_distinct(
        &self,
        args: AccumulatorArgs,
        create: impl FnOnce(AccumulatorArgs) -> DfResult<Box<dyn Accumulator>>,
    ) -> DfResult<Box<dyn Accumulator>> {
        if !args.is_distinct || self.sorts_values() && !args.order_bys.is_empty() {
            return create(args);
        }
        let fields = args.expr_fields;
        Ok(Box::new(Distinct::new(create(AccumulatorArgs { is_distinct: false, ..args })?, fields)?))
    }
}

impl AggregateUDFImpl for Adapter {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> DfResult<Vec<DataType>> {
        self.0.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        self.0.return_type(types)
    }

    fn return_field(&self, fields: &[FieldRef]) -> DfResult<FieldRef> {
        self.0.return_field(fields)
    }

    fn default_value(&self, ty: &DataType) -> DfResult<ScalarValue> {
        match self.name() {
            "approx_distinct" | "regr_count" => ScalarValue::new_zero(ty),
            _ => self.0.default_value(ty),
        }
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Beneficial
    }

    fn with_beneficial_ordering(self: Arc<Self>, _: bool) -> DfResult<Option<Arc<dyn AggregateUDFImpl>>> {
        Ok(Some(self))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> DfResult<Vec<FieldRef>> {
        if !args.is_distinct || self.sorts_values() && !args.ordering_fields.is_empty() {
            return self.0.state_fields(args);
        }
        Ok(vec![Distinct::state_field(args.name)])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> DfResult<Box<dyn Accumulator>> {
        self.with_distinct(args, |args| self.0.accumulator(args))
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> DfResult<Box<dyn Accumulator>> {
        self.with_distinct(args, |args| self.0.create_sliding_accumulator(args))
    }
}
