//! Operations on dates, timestamps and intervals that the typing pass puts in the place of DataFusion's.
//!
//! They are not `Definition`s, because intervals, durations and times of day have no SQL type.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, PrimitiveArray, StringBuilder};
use arrow::compute::{CastOptions, cast, cast_with_options, try_binary};
use arrow::datatypes::{
    ArrowPrimitiveType, DataType, Date32Type, Decimal256Type, DurationMicrosecondType, Field, FieldRef,
    Float64Type, Int64Type, IntervalMonthDayNano as Interval, IntervalMonthDayNanoType as Intervals,
    Time64NanosecondType, TimeUnit, TimestampMicrosecondType as Micros,
};
use arrow::error::ArrowError;
use chrono::{DateTime, FixedOffset, SecondsFormat};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::interval_arithmetic::Interval as Bounds;
use datafusion::logical_expr::preimage::PreimageResult;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use stevedore_decode::cast::temporal::{MICROS_PER_DAY, local_to_utc, utc_to_local};
use stevedore_decode::parse::datetime::{Zone, days_from_date};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::intervals::{self, NANOS_PER_DAY};
use crate::error::to_datafusion;
use crate::functions::kernel::scalar_of;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Operation {
    /// The first instant of a DATE.
    Midnight,
    /// The instant of a DATE and a time of day.
    AtTime,
    /// The DATE of an integer, which is YYYYMMDD or else days since 1970.
    DayNumber,
    /// A TIMESTAMP plus an interval.
    AddToInstant,
    /// A DATE plus an interval of whole days.
    AddToDate,
    /// The interval of an integer that is added to a DATE.
    Days,
    /// An interval times a number.
    Multiply,
    Divide,
    /// `to_days(n)` and related functions: a name and the interval for 1.
    Count(&'static str, Interval),
    /// An interval or duration in a form that compares by length.
    Comparable,
    /// A number that orders intervals by length, and from which they can be restored.
    ToKey,
    FromKey,
    /// `date_bin(stride, instant[, origin])`.
    Bin,
    /// The instant of a local time.
    FromLocalTime,
    /// The same for an array.
    FromLocalTimes,
    /// A timestamp in ISO 8601, with the zone's offset. Arrow's cast would use outdated zone rules.
    IsoText,
}

const COUNTS: [(&str, Interval); 10] = [
    ("to_years", Interval::new(12, 0, 0)),
    ("to_quarters", Interval::new(3, 0, 0)),
    ("to_months", Interval::new(1, 0, 0)),
    ("to_weeks", Interval::new(0, 7, 0)),
    ("to_days", Interval::new(0, 1, 0)),
    ("to_hours", Interval::new(0, 0, 3_600_000_000_000)),
    ("to_minutes", Interval::new(0, 0, 60_000_000_000)),
    ("to_seconds", Interval::new(0, 0, 1_000_000_000)),
    ("to_milliseconds", Interval::new(0, 0, 1_000_000)),
    ("to_microseconds", Interval::new(0, 0, 1_000)),
];

pub(super) fn functions() -> [ScalarUDF; COUNTS.len()] {
    COUNTS.map(|(name, unit)| Operation::Count(name, unit).function(Zone::Utc))
}

impl Operation {
    pub fn function(self, zone: Zone) -> ScalarUDF {
        let signature = match self {
            Self::Count(..) => Signature::any(1, Volatility::Immutable),
            _ => Signature::variadic_any(Volatility::Immutable),
        };
        let is_implicit =
            matches!(self, Self::Midnight | Self::DayNumber | Self::Days | Self::Comparable | Self::IsoText);
        ScalarUDF::new_from_impl(Function { operation: self, zone, is_implicit, signature })
    }

    /// The operation that an expression applies last, and its operands.
    pub fn of(expr: &Expr) -> Option<(Self, &[Expr])> {
        let Expr::ScalarFunction(call) = expr else { return None };
        Some((Self::of_function(&call.func)?, &call.args))
    }

    pub fn of_function(function: &ScalarUDF) -> Option<Self> {
        function.inner().downcast_ref::<Function>().map(|function| function.operation)
    }

    fn result_type(self) -> DataType {
        match self {
            Self::Midnight | Self::AtTime | Self::AddToInstant | Self::Bin | Self::FromLocalTime => {
                SqlType::Timestamp.to_arrow()
            }
            Self::DayNumber | Self::AddToDate => DataType::Date32,
            Self::Days
            | Self::Multiply
            | Self::Divide
            | Self::Count(..)
            | Self::Comparable
            | Self::FromKey => Intervals::DATA_TYPE,
            Self::ToKey => Decimal256Type::DATA_TYPE,
            Self::FromLocalTimes => DataType::new_list(SqlType::Timestamp.to_arrow(), true),
            Self::IsoText => DataType::Utf8,
        }
    }

    fn evaluate(self, operands: &[ArrayRef], zone: Zone) -> Result<ArrayRef> {
        match (self, operands) {
            (Self::Midnight, [dates]) => map::<Date32Type, Micros>(dates, |date| at_time(date, 0, zone)),
            (Self::AtTime, [dates, times]) => {
                zip::<Date32Type, Time64NanosecondType, Micros>(dates, times, |date, nanos| {
                    at_time(date, nanos / 1000, zone)
                })
            }
            (Self::DayNumber, [numbers]) => map::<Int64Type, Date32Type>(numbers, day_number),
            (Self::AddToInstant, [instants, added]) => {
                zip::<Micros, Intervals, Micros>(instants, added, |instant, added| {
                    intervals::add_to_instant(instant, added, zone)
                })
            }
            (Self::Days, [counts]) => {
                map::<Int64Type, Intervals>(counts, |days| Some(Interval::new(0, days.try_into().ok()?, 0)))
            }
            (Self::AddToDate, [dates, added]) => add_to_dates(dates, added),
            (Self::Multiply, [units, factors]) => {
                zip::<Intervals, Float64Type, Intervals>(units, factors, |unit, factor| {
                    intervals::scaled(unit, factor, 1.0)
                })
            }
            (Self::Divide, [units, divisors]) => {
                zip::<Intervals, Float64Type, Intervals>(units, divisors, |unit, divisor| {
                    intervals::scaled(unit, 1.0, divisor)
                })
            }
            (Self::Count(_, unit), [counts]) => {
                map::<Float64Type, Intervals>(counts, |count| intervals::scaled(unit, count, 1.0))
            }
            (Self::Comparable, [spans]) if matches!(spans.data_type(), DataType::Duration(_)) => {
                map::<DurationMicrosecondType, Intervals>(spans, |micros| {
                    intervals::of_length(i128::from(micros) * 1000)
                })
            }
            (Self::Comparable, [spans]) => {
                map::<Intervals, Intervals>(spans, |span| intervals::of_length(intervals::length(span)))
            }
            (Self::ToKey, [spans]) => {
                map::<Intervals, Decimal256Type>(spans, |span| Some(intervals::key(span)))
            }
            (Self::FromKey, [keys]) => {
                map::<Decimal256Type, Intervals>(keys, |key| Some(intervals::of_key(key)))
            }
            (Self::Bin, [strides, instants, origins @ ..]) => bins(strides, instants, origins.first(), zone),
            (Self::FromLocalTime, [times]) => local_instants(times, zone),
            (Self::FromLocalTimes, [lists]) => from_local_times(lists, zone),
            (Self::IsoText, [instants]) => iso_texts(instants, zone),
            _ => Err(Error::internal(format!("{self:?} has {} operands", operands.len()))),
        }
    }
}

fn at_time(date: i32, micros: i64, zone: Zone) -> Option<i64> {
    local_to_utc(i64::from(date).checked_mul(MICROS_PER_DAY)?.checked_add(micros)?, zone)
}

fn day_number(number: i64) -> Option<i32> {
    let digits = u32::try_from(number).ok().filter(|digits| *digits >= 10_000_000);
    digits.and_then(|n| days_from_date(n / 10_000, n / 100 % 100, n % 100)).or(number.try_into().ok())
}

fn add_to_dates(dates: &ArrayRef, added: &ArrayRef) -> Result<ArrayRef> {
    let has_time = |added: Interval| added.nanoseconds % NANOS_PER_DAY != 0;
    if values::<Intervals>(added)?
        .iter()
        .zip(0..)
        .any(|(added, row)| dates.is_valid(row) && added.is_some_and(has_time))
    {
        return Err(Error::invalid("a computed interval that is added to a DATE must have whole days")
            .hint("cast the date first, as in d::TIMESTAMP"));
    }
    zip::<Date32Type, Intervals, Date32Type>(dates, added, intervals::add_to_date)
}

fn bins(strides: &ArrayRef, instants: &ArrayRef, origins: Option<&ArrayRef>, zone: Zone) -> Result<ArrayRef> {
    let (strides, instants) = (values::<Intervals>(strides)?, values::<Micros>(instants)?);
    let origins = origins.map(values::<Micros>).transpose()?;
    let bin = |row| {
        if strides.is_null(row) || instants.is_null(row) || origins.iter().any(|origins| origins.is_null(row))
        {
            return Ok(None);
        }
        let (stride, origin) = (strides.value(row), origins.as_ref().map(|origins| origins.value(row)));
        if (stride.months == 0) == ((stride.days, stride.nanoseconds) == (0, 0)) {
            return Err(Error::invalid(
                "the stride of date_bin must have either months, or days and smaller units",
            ));
        }
        intervals::bin(stride, instants.value(row), origin, zone).map(Some).ok_or_else(out_of_range)
    };
    Ok(finished((0..instants.len()).map(bin).collect::<Result<PrimitiveArray<Micros>>>()?))
}

/// Converts local times of any unit to TIMESTAMP.
pub fn local_instants(times: &ArrayRef, zone: Zone) -> Result<ArrayRef> {
    map::<Micros, Micros>(times, |local| local_to_utc(local, zone))
}

fn from_local_times(lists: &ArrayRef, zone: Zone) -> Result<ArrayRef> {
    let lists = cast(lists, &Operation::FromLocalTimes.result_type())?;
    let (field, offsets, times, nulls) = lists.as_list::<i32>().clone().into_parts();
    let instants = local_instants(&times, zone)?;
    Ok(Arc::new(ListArray::try_new(field, offsets, instants, nulls)?))
}

fn iso_texts(instants: &ArrayRef, zone: Zone) -> Result<ArrayRef> {
    let mut texts = StringBuilder::new();
    for instant in &values::<Micros>(instants)? {
        let text = instant.map(|instant| iso_text(instant, zone).ok_or_else(out_of_range)).transpose()?;
        texts.append_option(text);
    }
    Ok(Arc::new(texts.finish()))
}

fn iso_text(instant: i64, zone: Zone) -> Option<String> {
    let seconds_east = (utc_to_local(instant, zone) - instant) / 1_000_000;
    let offset = FixedOffset::east_opt(seconds_east.try_into().ok()?)?;
    let time = DateTime::from_timestamp_micros(instant)?.with_timezone(&offset);
    Some(time.to_rfc3339_opts(SecondsFormat::AutoSi, true))
}

fn out_of_range() -> Error {
    Error::invalid("the result of date or interval arithmetic is out of range")
}

/// Converts an operand from another unit or width, or from NULL.
fn values<P: ArrowPrimitiveType>(array: &ArrayRef) -> Result<PrimitiveArray<P>> {
    let options = CastOptions { safe: false, ..CastOptions::default() };
    let converted =
        cast_with_options(array, &P::DATA_TYPE, &options).map_err(|e| Error::invalid(e.to_string()))?;
    Ok(converted.as_primitive().clone())
}

fn finished<P: ArrowPrimitiveType>(array: PrimitiveArray<P>) -> ArrayRef {
    match P::DATA_TYPE {
        DataType::Timestamp(TimeUnit::Microsecond, _) => {
            Arc::new(array.with_data_type(SqlType::Timestamp.to_arrow()))
        }
        _ => Arc::new(array),
    }
}

fn map<A: ArrowPrimitiveType, O: ArrowPrimitiveType>(
    a: &ArrayRef,
    body: impl Fn(A::Native) -> Option<O::Native>,
) -> Result<ArrayRef> {
    Ok(finished::<O>(values::<A>(a)?.try_unary(|a| body(a).ok_or_else(out_of_range))?))
}

fn zip<A: ArrowPrimitiveType, B: ArrowPrimitiveType, O: ArrowPrimitiveType>(
    a: &ArrayRef,
    b: &ArrayRef,
    body: impl Fn(A::Native, B::Native) -> Option<O::Native>,
) -> Result<ArrayRef> {
    let overflow = || ArrowError::ArithmeticOverflow(String::new());
    let result = try_binary(&values::<A>(a)?, &values::<B>(b)?, |a, b| body(a, b).ok_or_else(overflow));
    result.map(finished::<O>).map_err(|_| out_of_range())
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Function {
    operation: Operation,
    zone: Zone,
    /// Whether the call is a conversion that does not appear in column names.
    is_implicit: bool,
    signature: Signature,
}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.operation.hash(state);
    }
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        match self.operation {
            Operation::Midnight => "__midnight",
            Operation::AtTime => "__at_time",
            Operation::DayNumber => "__day_number",
            Operation::AddToInstant | Operation::AddToDate => "__add_interval",
            Operation::Days => "__days",
            Operation::Multiply => "__multiply_interval",
            Operation::Divide => "__divide_interval",
            Operation::Count(name, _) => name,
            Operation::Comparable => "__interval_length",
            Operation::ToKey => "__interval_key",
            Operation::FromKey => "__interval_of_key",
            Operation::Bin => "__date_bin",
            Operation::FromLocalTime | Operation::FromLocalTimes => "__from_local_time",
            Operation::IsoText => "__iso_text",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn schema_name(&self, args: &[Expr]) -> DfResult<String> {
        let name = |operand: &Expr| operand.schema_name().to_string();
        let is_sum =
            matches!(self.operation, Operation::AddToInstant | Operation::AddToDate | Operation::AtTime);
        Ok(match args {
            [operand] if self.is_implicit => name(operand),
            [left, Expr::Negative(right)] if is_sum => format!("{} - {}", name(left), name(right)),
            [left, right] if is_sum => format!("{} + {}", name(left), name(right)),
            _ => format!("{}({})", self.name(), args.iter().map(name).collect::<Vec<_>>().join(",")),
        })
    }

    /// Once the columns are named, a conversion takes its own name. A join key must not be named like an input column.
    fn simplify(&self, args: Vec<Expr>, _: &SimplifyContext) -> DfResult<ExprSimplifyResult> {
        if !self.is_implicit {
            return Ok(ExprSimplifyResult::Original(args));
        }
        let named = Self { is_implicit: false, ..self.clone() };
        Ok(ExprSimplifyResult::Simplified(ScalarUDF::new_from_impl(named).call(args)))
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(self.operation.result_type())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        let nullable = args.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(Field::new(self.name(), self.operation.result_type(), nullable)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let operands = ColumnarValue::values_to_arrays(&args.args)?;
        let result = self.operation.evaluate(&operands, self.zone).map_err(to_datafusion)?;
        if args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_))) {
            return Ok(ColumnarValue::Scalar(scalar_of(&result)?));
        }
        Ok(ColumnarValue::Array(result))
    }

    /// Turns the comparison of a DATE with a constant instant into one of dates, which statistics can decide.
    fn preimage(&self, args: &[Expr], compared: &Expr, _: &SimplifyContext) -> DfResult<PreimageResult> {
        let (Operation::Midnight, [date], Some(&ScalarValue::TimestampMicrosecond(Some(instant), _))) =
            (self.operation, args, compared.as_literal())
        else {
            return Ok(PreimageResult::None);
        };
        let day = utc_to_local(instant, self.zone).div_euclid(MICROS_PER_DAY) as i32;
        let first_from = |bound| (day - 1..day + 3).find(|day| at_time(*day, 0, self.zone) >= Some(bound));
        let Some((start, end)) = first_from(instant).zip(first_from(instant.saturating_add(1))) else {
            return Ok(PreimageResult::None);
        };
        let dates = Bounds::try_new(ScalarValue::Date32(Some(start)), ScalarValue::Date32(Some(end)))?;
        Ok(PreimageResult::Range { expr: date.clone(), interval: Box::new(dates) })
    }
}
