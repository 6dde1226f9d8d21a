//! `median` and `percentile_cont`. DataFusion's truncate the median of exact numbers, interpolate with six digits, and lose
//! values when states are merged or a frame slides.

use std::fmt::Debug;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray, PrimitiveArray};
use arrow::buffer::OffsetBuffer;
use arrow::compute::cast;
use arrow::datatypes::{
    ArrowNativeTypeOp, ArrowPrimitiveType, DataType, Decimal128Type, Decimal256Type, Field, FieldRef,
    Float32Type, Float64Type,
};
use datafusion::common::ScalarValue;
use datafusion::common::types::{NativeType, logical_float64};
use datafusion::error::Result as DfResult;
use datafusion::functions_aggregate::median::median_udaf;
use datafusion::functions_aggregate::percentile_cont::percentile_cont_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, format_state_name};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Coercion, EmitTo, GroupsAccumulator, Signature,
    TypeSignatureClass, Volatility,
};
use datafusion::physical_expr::expressions::Literal;
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::accumulate::accumulate;
use stevedore_types::Error;

use super::state_per_row;
use crate::error::to_datafusion;

pub(super) fn median() -> AggregateUDF {
    AggregateUDF::new_from_impl(Quantile(median_udaf(), Signature::numeric(1, Volatility::Immutable)))
}

pub(super) fn percentile_cont() -> AggregateUDF {
    let signature = Signature::coercible(
        vec![to_float(TypeSignatureClass::Float), to_float(TypeSignatureClass::Native(logical_float64()))],
        Volatility::Immutable,
    );
    AggregateUDF::new_from_impl(Quantile(percentile_cont_udaf(), signature))
}

/// Takes the wanted types as they are, and other numbers as DOUBLE.
fn to_float(wanted: TypeSignatureClass) -> Coercion {
    Coercion::new_implicit(wanted, vec![TypeSignatureClass::Numeric], NativeType::Float64)
}

/// Has the names of DataFusion's function.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Quantile(Arc<AggregateUDF>, Signature);

/// Creates the accumulator for a call's result type. Only `median` returns decimals.
macro_rules! accumulator {
    ($args:ident) => {
        Ok(match $args.return_type() {
            DataType::Decimal128(..) => Values::<Decimal128Type>::boxed(&$args, |a, b, _| midpoint(a, b))?,
            DataType::Decimal256(..) => Values::<Decimal256Type>::boxed(&$args, |a, b, _| midpoint(a, b))?,
            DataType::Float32 => {
                Values::<Float32Type>::boxed(&$args, |a, b, at| interpolate(a.into(), b.into(), at) as f32)?
            }
            _ => Values::<Float64Type>::boxed(&$args, interpolate)?,
        })
    };
}

impl AggregateUDFImpl for Quantile {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn aliases(&self) -> &[String] {
        self.0.aliases()
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn supports_within_group_clause(&self) -> bool {
        self.0.supports_within_group_clause()
    }

    /// The accumulator needs the direction of WITHIN GROUP, but no sorted rows.
    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Beneficial
    }

    fn with_beneficial_ordering(self: Arc<Self>, _: bool) -> DfResult<Option<Arc<dyn AggregateUDFImpl>>> {
        Ok(Some(self))
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        Ok(match types {
            // A DOUBLE cannot hold every 64-bit integer.
            [DataType::Int64 | DataType::UInt64] => DataType::Decimal128(21, 1),
            [ty @ (DataType::Decimal128(..) | DataType::Decimal256(..))] | [ty @ DataType::Float32, ..] => {
                ty.clone()
            }
            _ => DataType::Float64,
        })
    }

    fn state_fields(&self, args: StateFieldsArgs) -> DfResult<Vec<FieldRef>> {
        let ty = DataType::new_list(args.return_type().clone(), true);
        Ok(vec![Arc::new(Field::new(format_state_name(args.name, "values"), ty, true))])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> DfResult<Box<dyn Accumulator>> {
        accumulator!(args)
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> DfResult<Box<dyn GroupsAccumulator>> {
        accumulator!(args)
    }
}

/// The position of the result among the ascending values, from 0 to 1.
fn level(args: &AccumulatorArgs) -> DfResult<f64> {
    let Some(level) = args.exprs.get(1) else { return Ok(0.5) };
    let is_descending = args.order_bys.first().is_some_and(|key| key.options.descending);
    match level.downcast_ref::<Literal>().map(Literal::value) {
        Some(&ScalarValue::Float64(Some(level @ 0.0..=1.0))) => {
            Ok(if is_descending { 1.0 - level } else { level })
        }
        _ => Err(to_datafusion(Error::invalid("the level of a quantile must be a constant from 0 to 1"))),
    }
}

fn interpolate(low: f64, high: f64, fraction: f64) -> f64 {
    if fraction == 0.5 {
        low.midpoint(high)
    } else if (high - low).is_finite() {
        low + (high - low) * fraction
    } else {
        low * (1.0 - fraction) + high * fraction
    }
}

/// The mean of two unscaled decimals, rounded half away from zero.
fn midpoint<N: ArrowNativeTypeOp>(low: N, high: N) -> N {
    let two = N::usize_as(2);
    // Only the sum of two numbers with the same sign can overflow.
    let (base, rest) = match low.add_checked(high) {
        Ok(sum) => (N::ZERO, sum),
        Err(_) if low.is_gt(N::ZERO) => (low, high.sub_wrapping(low)),
        Err(_) => (high, low.sub_wrapping(high)),
    };
    base.add_wrapping(rest.div_wrapping(two)).add_wrapping(rest.mod_wrapping(two))
}

/// Computes the value at a fraction of the way between two others.
type Between<N> = fn(N, N, f64) -> N;

/// The values of each group, in the result type and in no particular order. As an [`Accumulator`], it has one group.
#[derive(Debug)]
struct Values<T: ArrowPrimitiveType> {
    groups: Vec<Vec<T::Native>>,
    ty: DataType,
    level: f64,
    between: Between<T::Native>,
}

impl<T: ArrowPrimitiveType> Values<T> {
    fn boxed(args: &AccumulatorArgs, between: Between<T::Native>) -> DfResult<Box<Self>> {
        Ok(Box::new(Self {
            groups: Vec::new(),
            ty: args.return_type().clone(),
            level: level(args)?,
            between,
        }))
    }

    fn only_group(&mut self) -> &mut Vec<T::Native> {
        self.groups.resize(1, Vec::new());
        &mut self.groups[0]
    }

    fn bytes(&self) -> usize {
        let values: usize = self.groups.iter().map(Vec::capacity).sum();
        values * size_of::<T::Native>() + self.groups.capacity() * size_of::<Vec<T::Native>>()
    }

    fn lists(&self, groups: &[Vec<T::Native>]) -> ArrayRef {
        let values = PrimitiveArray::<T>::new(groups.concat().into(), None).with_data_type(self.ty.clone());
        let offsets = OffsetBuffer::from_lengths(groups.iter().map(Vec::len));
        let field = Arc::new(Field::new_list_field(self.ty.clone(), true));
        Arc::new(ListArray::new(field, offsets, Arc::new(values), None))
    }
}

fn quantile<N: ArrowNativeTypeOp>(values: &mut [N], level: f64, between: Between<N>) -> Option<N> {
    let position = level * values.len().checked_sub(1)? as f64;
    let order = |a: &N, b: &N| a.compare(*b);
    let (_, &mut low, above) = values.select_nth_unstable_by(position as usize, order);
    if position.fract() == 0.0 {
        return Some(low);
    }
    Some(between(low, above.iter().copied().min_by(order)?, position.fract()))
}

impl<T: ArrowPrimitiveType + Debug + Send> Accumulator for Values<T> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        let values = cast(&values[0], &self.ty)?;
        self.only_group().extend(values.as_primitive::<T>().iter().flatten());
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        let values = cast(&values[0], &self.ty)?;
        let group = self.only_group();
        for value in values.as_primitive::<T>().iter().flatten() {
            if let Some(index) = group.iter().position(|other| other.is_eq(value)) {
                group.swap_remove(index);
            }
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        let group = std::mem::take(self.only_group());
        Ok(vec![ScalarValue::try_from_array(&self.lists(&[group]), 0)?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        GroupsAccumulator::merge_batch(self, states, &vec![0; states[0].len()], 1)
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        let value = self.groups.first_mut().and_then(|group| quantile(group, self.level, self.between));
        ScalarValue::new_primitive::<T>(value, &self.ty)
    }

    fn size(&self) -> usize {
        self.bytes()
    }
}

impl<T: ArrowPrimitiveType + Send> GroupsAccumulator for Values<T> {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> DfResult<()> {
        self.groups.resize(total, Vec::new());
        let values = cast(&values[0], &self.ty)?;
        accumulate(groups, values.as_primitive::<T>(), filter, |group, value| self.groups[group].push(value));
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> DfResult<()> {
        self.groups.resize(total, Vec::new());
        let lists = states[0].as_list::<i32>();
        let values = lists.values().as_primitive::<T>().values();
        for (&group, ends) in groups.iter().zip(lists.value_offsets().windows(2)) {
            self.groups[group].extend_from_slice(&values[ends[0] as usize..ends[1] as usize]);
        }
        Ok(())
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> DfResult<Vec<ArrayRef>> {
        state_per_row(Self { groups: Vec::new(), ty: self.ty.clone(), ..*self }, values, filter)
    }

    fn state(&mut self, emit: EmitTo) -> DfResult<Vec<ArrayRef>> {
        let groups = emit.take_needed(&mut self.groups);
        Ok(vec![self.lists(&groups)])
    }

    fn evaluate(&mut self, emit: EmitTo) -> DfResult<ArrayRef> {
        let groups = emit.take_needed(&mut self.groups).into_iter();
        let results: PrimitiveArray<T> =
            groups.map(|mut group| quantile(&mut group, self.level, self.between)).collect();
        Ok(Arc::new(results.with_data_type(self.ty.clone())))
    }

    fn size(&self) -> usize {
        self.bytes()
    }
}
