//! `avg` of decimals, rounded half away from zero. DataFusion's truncates, and its sum wraps around.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Decimal256Array, UInt64Array};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{
    DECIMAL128_MAX_PRECISION, DECIMAL128_MAX_SCALE, DECIMAL256_MAX_PRECISION, DataType, Decimal128Type,
    Decimal256Type, DecimalType, Field, FieldRef, UInt64Type, i256,
};
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::{DataFusionError, Result as DfResult};
use datafusion::functions_aggregate::average::Avg;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature,
};
use stevedore_types::Error;

use super::state_per_row;
use crate::error::to_datafusion;

const ADDED_DIGITS: u8 = 4;
/// The type of unscaled sums.
const SUM: DataType = DataType::Decimal256(DECIMAL256_MAX_PRECISION, 0);

/// `avg` for a 128-bit or 256-bit decimal argument, without DISTINCT.
pub fn decimal_average() -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::new_from_impl(DecimalAverage(Avg::new())))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct DecimalAverage(Avg);

impl AggregateUDFImpl for DecimalAverage {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        match types {
            // DataFusion would widen it to 256 bits, which no column can hold.
            &[DataType::Decimal128(precision, scale)] => Ok(DataType::Decimal128(
                (precision + ADDED_DIGITS).min(DECIMAL128_MAX_PRECISION),
                scale.saturating_add_unsigned(ADDED_DIGITS).min(DECIMAL128_MAX_SCALE),
            )),
            _ => self.0.return_type(types),
        }
    }

    fn state_fields(&self, args: StateFieldsArgs) -> DfResult<Vec<FieldRef>> {
        let field = |name, ty| Arc::new(Field::new(format_state_name(args.name, name), ty, true));
        Ok(vec![field("sum", SUM), field("count", DataType::UInt64)])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> DfResult<Box<dyn Accumulator>> {
        Ok(Box::new(Average { total: Total::default(), divider: Divider::new(&args)? }))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> DfResult<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Averages { totals: Vec::new(), divider: Divider::new(&args)? }))
    }
}

fn out_of_range() -> DataFusionError {
    let error = Error::invalid("the average is out of range for its type");
    to_datafusion(error.hint("cast the argument to DOUBLE"))
}

#[derive(Debug, Default, Clone, Copy)]
struct Total {
    sum: i256,
    count: u64,
}

impl Total {
    fn add(&mut self, sum: i256, count: u64) -> DfResult<()> {
        self.sum = self.sum.checked_add(sum).ok_or_else(out_of_range)?;
        self.count += count;
        Ok(())
    }
}

/// Visits the index and the unscaled value of each decimal that is not NULL.
fn for_each_value(array: &ArrayRef, mut visit: impl FnMut(usize, i256) -> DfResult<()>) -> DfResult<()> {
    let visit = |(row, value): (usize, Option<i256>)| value.map_or(Ok(()), |value| visit(row, value));
    match array.as_primitive_opt::<Decimal128Type>() {
        Some(narrow) => narrow.iter().map(|value| value.map(i256::from_i128)).enumerate().try_for_each(visit),
        None => array.as_primitive::<Decimal256Type>().iter().enumerate().try_for_each(visit),
    }
}

fn states_of(totals: &[Total]) -> Vec<ArrayRef> {
    let sums = Decimal256Array::from_iter_values(totals.iter().map(|total| total.sum)).with_data_type(SUM);
    vec![Arc::new(sums), Arc::new(UInt64Array::from_iter_values(totals.iter().map(|total| total.count)))]
}

/// Turns totals into averages of the result type.
#[derive(Debug, Clone)]
struct Divider {
    ty: DataType,
    precision: u8,
    scale: i8,
    /// Converts the argument's scale to the result's.
    factor: i256,
}

impl Divider {
    fn new(args: &AccumulatorArgs) -> DfResult<Self> {
        use DataType::{Decimal128, Decimal256};
        let ty = args.return_type().clone();
        let (
            &(Decimal128(_, from) | Decimal256(_, from)),
            &(Decimal128(precision, scale) | Decimal256(precision, scale)),
        ) = (args.expr_fields[0].data_type(), &ty)
        else {
            return internal_err!("{ty} is not a decimal average");
        };
        Ok(Self { ty, precision, scale, factor: i256::from(10).wrapping_pow(scale.abs_diff(from).into()) })
    }

    fn quotient(&self, total: &Total) -> Option<i256> {
        let half = i256::from_i128((total.count / 2).into()) * total.sum.signum();
        let dividend = total.sum.checked_mul(self.factor)?.checked_add(half)?;
        let quotient = dividend.checked_div(i256::from_i128(total.count.into()))?;
        Decimal256Type::is_valid_decimal_precision(quotient, self.precision).then_some(quotient)
    }

    fn average(&self, total: &Total) -> DfResult<Option<i256>> {
        (total.count > 0).then(|| self.quotient(total).ok_or_else(out_of_range)).transpose()
    }
}

/// The average of one group, or of a sliding window.
#[derive(Debug)]
struct Average {
    total: Total,
    divider: Divider,
}

impl Accumulator for Average {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        for_each_value(&values[0], |_, value| self.total.add(value, 1))
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.total.count -= (values[0].len() - values[0].null_count()) as u64;
        for_each_value(&values[0], |_, value| self.total.add(-value, 0))
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        states_of(&[self.total]).iter().map(|state| ScalarValue::try_from_array(state, 0)).collect()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        let counts = states[1].as_primitive::<UInt64Type>();
        for_each_value(&states[0], |row, sum| self.total.add(sum, counts.value(row)))
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        let average = self.divider.average(&self.total)?;
        let Divider { precision, scale, .. } = self.divider;
        Ok(match self.divider.ty {
            DataType::Decimal128(..) => ScalarValue::Decimal128(average.map(i256::as_i128), precision, scale),
            _ => ScalarValue::Decimal256(average, precision, scale),
        })
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }
}

/// The averages of many groups.
struct Averages {
    totals: Vec<Total>,
    divider: Divider,
}

impl GroupsAccumulator for Averages {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> DfResult<()> {
        self.totals.resize(total, Total::default());
        for_each_value(&values[0], |row, value| {
            let passes = filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row));
            if passes { self.totals[groups[row]].add(value, 1) } else { Ok(()) }
        })
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> DfResult<()> {
        self.totals.resize(total, Total::default());
        let counts = states[1].as_primitive::<UInt64Type>();
        for_each_value(&states[0], |row, sum| self.totals[groups[row]].add(sum, counts.value(row)))
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> DfResult<Vec<ArrayRef>> {
        state_per_row(Self { totals: Vec::new(), divider: self.divider.clone() }, values, filter)
    }

    fn state(&mut self, emit: EmitTo) -> DfResult<Vec<ArrayRef>> {
        Ok(states_of(&emit.take_needed(&mut self.totals)))
    }

    fn evaluate(&mut self, emit: EmitTo) -> DfResult<ArrayRef> {
        let (totals, divider) = (emit.take_needed(&mut self.totals), &self.divider);
        let averages =
            totals.iter().map(|total| divider.average(total)).collect::<DfResult<Decimal256Array>>()?;
        let averages = averages.with_precision_and_scale(divider.precision, divider.scale)?;
        Ok(cast_with_options(&averages, &divider.ty, &CastOptions { safe: false, ..CastOptions::default() })?)
    }

    fn size(&self) -> usize {
        self.totals.capacity() * size_of::<Total>()
    }
}
