//! From text to the native values of a type's array, each type as a parser that knows the options it needs.
//!
//! Fields of files ([`crate::columns`]) and casts of text ([`crate::cast`]) both get theirs from [`with_parser`], so
//! that they obey the same options and say the same of what they refuse. A parser is a type of its own so that the
//! loops over values are made for it. An option that few columns need is another one around it, and costs nothing
//! where it is not asked for.

use std::borrow::Cow;
use std::marker::PhantomData;
use std::sync::Arc;

use arrow::array::{ArrayRef, PrimitiveArray};
use arrow::datatypes::{
    ArrowPrimitiveType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type,
    Int64Type, TimestampMicrosecondType, UInt8Type, UInt16Type, UInt32Type, UInt64Type,
};
use stevedore_types::file_format::{DateOrder, DecimalSeparator};
use stevedore_types::sql_type::SqlType;

use super::datetime::{
    Zone, has_nanoseconds, has_time, is_skipped, loose_date, parse_date, parse_timestamp_with, time_of_day,
};
use super::decimal::{Digits, parse_decimal, scaled_fraction};
use super::epoch_unit::Epochs;
use super::lossless::{
    CHANGED, CUT_NANOSECONDS, SKIPPED_TIME, decimal_keeps, float_keeps, integer_keeps, would_change,
};
use super::notation::{CommaNumber, Notation, OrderedDate, OrderedTimestamp};
use super::number::{Float, Integer, parse_float, parse_integer};
use super::{Reason, short};
use crate::Padded;

/// What a parser makes of a text.
pub(crate) type Native<P> = <<P as ValueText>::Arrow as ArrowPrimitiveType>::Native;

/// Reads one type from text.
pub(crate) trait ValueText: Send {
    type Arrow: ArrowPrimitiveType;

    /// # Errors
    /// Why the text is no value of the type.
    fn parse(&self, text: &[u8]) -> Result<Native<Self>, Reason>;

    /// The same, faster for some types.
    #[inline(always)]
    fn parse_padded(&self, text: Padded<'_>) -> Result<Native<Self>, Reason> {
        self.parse(text.bytes())
    }

    /// Whether the value is all that its text says.
    fn keeps(&self, text: &[u8], value: Native<Self>) -> bool;

    /// What a value does not keep of its text, where showing the value would not explain it.
    fn loss(&self, _text: &[u8]) -> Option<Reason> {
        None
    }

    /// The reason for a text that was refused, for the message about it.
    fn in_words(&self, _text: &[u8], reason: Reason) -> Cow<'static, str> {
        reason.into()
    }
}

/// The settings that parsers take from a statement.
#[derive(Debug, Clone)]
pub(crate) struct TextRules {
    /// The zone of times without one.
    pub(crate) zone: Zone,
    /// Fractions are cut off where an integer is wanted, else they are rounded.
    pub(crate) truncate: bool,
    /// The text of NaN, besides those that everybody knows.
    pub(crate) nan: Vec<u8>,
    pub(crate) lossless: bool,
    /// How numbers and dates are written.
    pub(crate) notation: Notation,
    /// How numbers become timestamps.
    pub(crate) epochs: Epochs,
    /// Schema evolution chose the type.
    pub(crate) inferred: bool,
}

/// Something that is done with the parser of a type, whichever that is.
pub(crate) trait WithParser {
    type Output;

    fn with<P: ValueText + 'static>(self, parser: P) -> Self::Output;
}

/// Hands out the parser of a type under the rules; `None` for types that are no numbers, dates or times.
pub(crate) fn with_parser<W: WithParser>(ty: &SqlType, rules: &TextRules, then: W) -> Option<W::Output> {
    fn checked<W: WithParser, P: ValueText + 'static>(
        parser: P,
        ty: &SqlType,
        rules: &TextRules,
        then: W,
    ) -> Option<W::Output> {
        Some(if rules.lossless {
            then.with(Lossless { inferred: rules.inferred, ..Lossless::new(parser, ty) })
        } else {
            then.with(parser)
        })
    }
    fn number<W: WithParser, P: ValueText + 'static>(
        parser: P,
        ty: &SqlType,
        rules: &TextRules,
        then: W,
    ) -> Option<W::Output> {
        match rules.notation.separator {
            DecimalSeparator::Point => checked(parser, ty, rules, then),
            DecimalSeparator::Comma => checked(CommaNumber(parser), ty, rules, then),
        }
    }
    macro_rules! integer {
        ($arrow:ty) => {
            number(IntegerText::<$arrow>::new(rules.truncate), ty, rules, then)
        };
    }
    let order = rules.notation.date_order;
    let iso = || TimestampText { zone: rules.zone, epochs: rules.epochs.clone() };
    match ty {
        SqlType::Int8 => integer!(Int8Type),
        SqlType::Int16 => integer!(Int16Type),
        SqlType::Int32 => integer!(Int32Type),
        SqlType::Int64 => integer!(Int64Type),
        SqlType::UInt8 => integer!(UInt8Type),
        SqlType::UInt16 => integer!(UInt16Type),
        SqlType::UInt32 => integer!(UInt32Type),
        SqlType::UInt64 => integer!(UInt64Type),
        SqlType::Float32 => number(
            FloatText::<Float32Type> { inferred: rules.inferred, ..FloatText::new(&rules.nan) },
            ty,
            rules,
            then,
        ),
        SqlType::Float64 => number(FloatText::<Float64Type>::new(&rules.nan), ty, rules, then),
        SqlType::Decimal(precision, scale) => {
            number(DecimalText { precision: *precision, scale: *scale }, ty, rules, then)
        }
        SqlType::Date if order == DateOrder::Ymd => checked(DateText, ty, rules, then),
        SqlType::Date => checked(OrderedDate(order), ty, rules, then),
        SqlType::Timestamp | SqlType::TimestampTz if order == DateOrder::Ymd => {
            checked(iso(), ty, rules, then)
        }
        SqlType::Timestamp | SqlType::TimestampTz => {
            checked(OrderedTimestamp { order, iso: iso() }, ty, rules, then)
        }
        _ => None,
    }
}

/// Integers. `truncate` cuts fractions off, else they are rounded.
pub(crate) struct IntegerText<T> {
    truncate: bool,
    ty: PhantomData<fn() -> T>,
}

impl<T> IntegerText<T> {
    pub(crate) fn new(truncate: bool) -> Self {
        Self { truncate, ty: PhantomData }
    }
}

impl<T: ArrowPrimitiveType<Native: Integer>> ValueText for IntegerText<T> {
    type Arrow = T;

    #[inline(always)]
    fn parse(&self, text: &[u8]) -> Result<T::Native, Reason> {
        parse_integer(text, self.truncate)
    }

    #[inline(always)]
    fn parse_padded(&self, text: Padded<'_>) -> Result<T::Native, Reason> {
        short::integer(text).and_then(Integer::from_i64).map_or_else(|| self.parse(text.bytes()), Ok)
    }

    fn keeps(&self, text: &[u8], _: T::Native) -> bool {
        integer_keeps(text)
    }
}

/// FLOAT and DOUBLE. `nan` is the text of NaN, besides those that everybody knows.
pub(crate) struct FloatText<T> {
    nan: Vec<u8>,
    inferred: bool,
    ty: PhantomData<fn() -> T>,
}

impl<T> FloatText<T> {
    pub(crate) fn new(nan: &[u8]) -> Self {
        Self { nan: nan.to_vec(), inferred: false, ty: PhantomData }
    }
}

impl<T: ArrowPrimitiveType<Native: Float + Into<f64>>> ValueText for FloatText<T> {
    type Arrow = T;

    #[inline(always)]
    fn parse(&self, text: &[u8]) -> Result<T::Native, Reason> {
        parse_float(text, &self.nan)
    }

    #[inline(always)]
    fn parse_padded(&self, text: Padded<'_>) -> Result<T::Native, Reason> {
        match short::fraction(text) {
            Some(number) if number.mantissa <= T::Native::MANTISSA && number.places <= T::Native::POWERS => {
                Ok(Float::exact(number.mantissa, number.places, number.negative))
            }
            _ => self.parse(text.bytes()),
        }
    }

    fn keeps(&self, text: &[u8], value: T::Native) -> bool {
        text == self.nan || float_keeps(text, value, self.inferred)
    }
}

/// DECIMAL(precision, scale).
pub(crate) struct DecimalText {
    pub(crate) precision: u8,
    pub(crate) scale: u8,
}

impl ValueText for DecimalText {
    type Arrow = Decimal128Type;

    #[inline(always)]
    fn parse(&self, text: &[u8]) -> Result<i128, Reason> {
        parse_decimal(text, self.precision, self.scale)
    }

    #[inline(always)]
    fn parse_padded(&self, text: Padded<'_>) -> Result<i128, Reason> {
        let value =
            short::fraction(text).and_then(|number| scaled_fraction(number, self.precision, self.scale));
        value.map_or_else(|| self.parse(text.bytes()), Ok)
    }

    fn keeps(&self, text: &[u8], _: i128) -> bool {
        decimal_keeps(text, u32::from(self.scale))
    }
}

pub(crate) struct DateText;

impl ValueText for DateText {
    type Arrow = Date32Type;

    #[inline(always)]
    fn parse(&self, text: &[u8]) -> Result<i32, Reason> {
        parse_date(text)
    }

    fn keeps(&self, text: &[u8], _: i32) -> bool {
        !has_time(text)
    }
}

pub(crate) struct TimestampText {
    /// The zone of text without one.
    pub(crate) zone: Zone,
    pub(crate) epochs: Epochs,
}

impl ValueText for TimestampText {
    type Arrow = TimestampMicrosecondType;

    #[inline(always)]
    fn parse(&self, text: &[u8]) -> Result<i64, Reason> {
        parse_timestamp_with(text, self.zone, &self.epochs)
    }

    fn keeps(&self, text: &[u8], _: i64) -> bool {
        let is_exact = |number: Digits<'_>| {
            number.fits_scale(6)
                && number.scaled(6, true).is_ok_and(|value| self.epochs.is_exact(value, self.zone))
        };
        self.loss(text).is_none() && Digits::parse(text.trim_ascii()).ok().is_none_or(is_exact)
    }

    #[inline]
    fn loss(&self, text: &[u8]) -> Option<Reason> {
        if has_nanoseconds(text) {
            return Some(CUT_NANOSECONDS);
        }
        let Zone::Named(_) = self.zone else { return None };
        let (days, rest) = loose_date(text.trim_ascii())?;
        is_skipped(days, time_of_day(rest), self.zone).then_some(SKIPPED_TIME)
    }
}

/// Refuses the values that the type would change.
pub(crate) struct Lossless<P> {
    parser: P,
    ty: SqlType,
    inferred: bool,
}

impl<P> Lossless<P> {
    pub(crate) fn new(parser: P, ty: &SqlType) -> Self {
        Self { parser, ty: ty.clone(), inferred: false }
    }
}

impl<P: ValueText> ValueText for Lossless<P> {
    type Arrow = P::Arrow;

    #[inline]
    fn parse(&self, text: &[u8]) -> Result<Native<P>, Reason> {
        let value = self.parser.parse(text)?;
        if self.parser.keeps(text, value) { Ok(value) } else { Err(CHANGED) }
    }

    fn keeps(&self, text: &[u8], value: Native<P>) -> bool {
        self.parser.keeps(text, value)
    }

    #[cold]
    fn in_words(&self, text: &[u8], reason: Reason) -> Cow<'static, str> {
        match self.parser.parse(text) {
            Ok(value) => match self.parser.loss(text) {
                Some(loss) => loss.into(),
                None => would_change(&self.ty, &shown::<P::Arrow>(value, &self.ty), self.inferred).into(),
            },
            Err(_) => self.parser.in_words(text, reason),
        }
    }
}

/// A value as messages show it.
fn shown<T: ArrowPrimitiveType>(value: T::Native, ty: &SqlType) -> String {
    let one = PrimitiveArray::<T>::from_value(value, 1).with_data_type(ty.to_arrow());
    crate::cast::show(&(Arc::new(one) as ArrayRef), 0)
}
