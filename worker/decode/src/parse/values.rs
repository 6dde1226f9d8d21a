//! One parser per type, which converts strings to the native values of that type's array and holds the options it needs.
//!
//! File fields ([`crate::columns`]) and string casts ([`crate::cast`]) both get their parser from [`with_parser`], so they
//! follow the same options and report the same errors. Each parser is a distinct type, so that loops over values are
//! monomorphized. A rarely used option is a wrapper parser, which costs nothing when the option is not set.

use std::borrow::Cow;
use std::marker::PhantomData;
use std::sync::Arc;

use arrow::array::{ArrayRef, PrimitiveArray};
use arrow::datatypes::{
    ArrowPrimitiveType, Date32Type, Decimal128Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    TimestampMicrosecondType, UInt8Type, UInt16Type, UInt32Type, UInt64Type,
};
use stevedore_types::file_format::DateOrder;
use stevedore_types::sql_type::SqlType;

use super::amount::FormattedNumber;
use super::datetime::{
    DateParts, Zone, exceeds_micros, has_nanoseconds, has_time, iso_date, iso_timestamp, parse_date,
    parse_timestamp_with,
};
use super::decimal::{Digits, parse_decimal, scaled_fraction};
use super::epoch_unit::Epochs;
use super::lossless::{
    CHANGED, CUT_NANOSECONDS, SHORTENED, as_ordinary_number, decimal_keeps, float_keeps, integer_keeps,
    is_float_noise, is_shortened, is_whole, safe_digits, would_change,
};
use super::notation::{FormattedDate, FormattedTimestamp, Notation};
use super::number::{Float, Integer, parse_float, parse_integer};
use super::{Reason, short};
use crate::Padded;

/// The output type of a parser.
pub(crate) type Native<P> = <<P as ValueText>::Arrow as ArrowPrimitiveType>::Native;

/// Parses one type from strings.
pub(crate) trait ValueText: Send {
    type Arrow: ArrowPrimitiveType;

    /// # Errors
    /// The reason why the string is not a valid value of the type.
    fn parse(&self, text: &[u8]) -> Result<Native<Self>, Reason>;

    /// Like `parse`, but faster for some types.
    #[inline(always)]
    fn parse_padded(&self, text: Padded<'_>) -> Result<Native<Self>, Reason> {
        self.parse_short(text).map_or_else(|| self.parse(text.bytes()), Ok)
    }

    /// Returns the value of a valid string in the type's usual form. A loop over a column calls only this.
    #[inline(always)]
    fn parse_short(&self, text: Padded<'_>) -> Option<Native<Self>> {
        self.parse_exact(text)
    }

    /// Returns the value of a short string that the type certainly keeps, so that LOSSLESS need not read it again.
    #[inline(always)]
    fn parse_exact(&self, _text: Padded<'_>) -> Option<Native<Self>> {
        None
    }

    /// Whether the value represents the string without loss.
    fn keeps(&self, text: &[u8], value: Native<Self>) -> bool;

    /// Describes what the value loses, if showing the value would not make that clear.
    fn loss(&self, _text: &[u8]) -> Option<Reason> {
        None
    }

    /// Returns the message text for a rejected string.
    fn in_words(&self, _text: &[u8], reason: Reason) -> Cow<'static, str> {
        reason.into()
    }
}

/// The settings that parsers take from a statement.
#[derive(Debug, Clone)]
pub(crate) struct TextRules {
    /// The time zone for values that specify none.
    pub(crate) zone: Zone,
    /// Whether fractions are truncated instead of rounded for integer types.
    pub(crate) truncate: bool,
    /// An additional string for NaN, besides the standard ones.
    pub(crate) nan: Vec<u8>,
    pub(crate) lossless: bool,
    /// How numbers and dates are written.
    pub(crate) notation: Notation,
    /// How numbers become timestamps.
    pub(crate) epochs: Epochs,
    /// Whether schema evolution inferred the type.
    pub(crate) inferred: bool,
    pub(crate) is_of_load: bool,
    pub(crate) accepts_codes: bool,
}

/// An operation that is generic over the parser type.
pub(crate) trait WithParser {
    type Output;

    fn with<P: ValueText + 'static>(self, parser: P) -> Self::Output;
}

/// Calls `then` with the parser for a type under these rules. Returns `None` unless the type is a number, date or timestamp.
pub(crate) fn with_parser<W: WithParser>(ty: &SqlType, rules: &TextRules, then: W) -> Option<W::Output> {
    fn checked<W: WithParser, P: ValueText + 'static>(
        parser: P,
        ty: &SqlType,
        rules: &TextRules,
        then: W,
    ) -> Option<W::Output> {
        Some(if rules.lossless {
            then.with(Lossless {
                inferred: rules.inferred,
                is_of_load: rules.is_of_load,
                accepts_codes: rules.accepts_codes,
                wants_all_digits: rules.is_of_load && is_whole(ty),
                ..Lossless::new(parser, ty)
            })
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
        match rules.notation.has_amounts() || rules.notation.rejects_ambiguous {
            false => checked(parser, ty, rules, then),
            true => checked(FormattedNumber(parser, rules.notation), ty, rules, then),
        }
    }
    macro_rules! integer {
        ($arrow:ty) => {
            number(IntegerText::<$arrow>::new(rules.truncate), ty, rules, then)
        };
    }
    let is_iso = rules.notation.date_order == DateOrder::Ymd && !rules.notation.has_patterns();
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
        SqlType::Float32 => {
            let parser = FloatText::<arrow::datatypes::Float32Type> {
                inferred: rules.inferred || rules.is_of_load,
                ..FloatText::new(&rules.nan)
            };
            number(parser, ty, rules, then)
        }
        SqlType::Float64 => number(FloatText::<Float64Type>::new(&rules.nan), ty, rules, then),
        SqlType::Decimal(precision, scale) => number(DecimalText::new(*precision, *scale), ty, rules, then),
        SqlType::Date if is_iso => checked(DateText, ty, rules, then),
        SqlType::Date => checked(FormattedDate(rules.notation), ty, rules, then),
        SqlType::Timestamp | SqlType::TimestampTz if is_iso && !rules.notation.has_day_serials() => {
            checked(iso(), ty, rules, then)
        }
        SqlType::Timestamp | SqlType::TimestampTz => {
            checked(FormattedTimestamp { notation: rules.notation, iso: iso() }, ty, rules, then)
        }
        _ => None,
    }
}

/// Parses integers. Fractions are truncated if `truncate` is set, and otherwise rounded.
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
    fn parse_short(&self, text: Padded<'_>) -> Option<T::Native> {
        short::integer(text).and_then(Integer::from_i64)
    }

    #[inline(always)]
    fn parse_exact(&self, text: Padded<'_>) -> Option<T::Native> {
        self.parse_short(text).filter(|_| short::is_plain(text))
    }

    fn keeps(&self, text: &[u8], _: T::Native) -> bool {
        integer_keeps(text)
    }
}

/// Parses FLOAT and DOUBLE. `nan` is an additional string for NaN, besides the standard ones.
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
    fn parse_short(&self, text: Padded<'_>) -> Option<T::Native> {
        let number = short::fraction(text)?;
        let is_exact = number.mantissa <= T::Native::MANTISSA && number.places <= T::Native::POWERS;
        is_exact.then(|| Float::exact(number.mantissa, number.places, number.negative))
    }

    #[inline(always)]
    fn parse_exact(&self, text: Padded<'_>) -> Option<T::Native> {
        let is_kept = text.bytes().len() <= safe_digits::<T::Native>() && short::is_plain(text);
        let number = short::fraction(text).filter(|_| is_kept)?;
        Some(Float::exact(number.mantissa, number.places, number.negative))
    }

    fn keeps(&self, text: &[u8], value: T::Native) -> bool {
        text == self.nan || float_keeps(text, value, self.inferred)
    }
}

pub(crate) struct DecimalText {
    precision: u8,
    scale: u8,
}

impl DecimalText {
    pub(crate) fn new(precision: u8, scale: u8) -> Self {
        Self { precision, scale }
    }
}

impl ValueText for DecimalText {
    type Arrow = Decimal128Type;

    #[inline(always)]
    fn parse(&self, text: &[u8]) -> Result<i128, Reason> {
        parse_decimal(text, self.precision, self.scale)
    }

    #[inline(always)]
    fn parse_short(&self, text: Padded<'_>) -> Option<i128> {
        scaled_fraction(short::fraction(text)?, self.precision, self.scale)
    }

    #[inline(always)]
    fn parse_exact(&self, text: Padded<'_>) -> Option<i128> {
        self.parse_short(text).filter(|_| short::is_plain(text))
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

    #[inline(always)]
    fn parse_exact(&self, text: Padded<'_>) -> Option<i32> {
        iso_date(text.bytes())
    }

    #[inline]
    fn keeps(&self, text: &[u8], _: i32) -> bool {
        !has_time(text)
    }
}

pub(crate) struct TimestampText {
    /// The time zone for values that specify none.
    pub(crate) zone: Zone,
    pub(crate) epochs: Epochs,
}

impl ValueText for TimestampText {
    type Arrow = TimestampMicrosecondType;

    #[inline(always)]
    fn parse(&self, text: &[u8]) -> Result<i64, Reason> {
        parse_timestamp_with(text, self.zone, &self.epochs)
    }

    #[inline(always)]
    fn parse_short(&self, text: Padded<'_>) -> Option<i64> {
        iso_timestamp(text.bytes(), self.zone)
    }

    #[inline(always)]
    fn parse_exact(&self, text: Padded<'_>) -> Option<i64> {
        const FRACTION_START: usize = "YYYY-MM-DD hh:mm:ss.".len();
        let has_nanoseconds = text.bytes().get(FRACTION_START..).is_some_and(exceeds_micros);
        // A named zone skips some local times.
        if has_nanoseconds || matches!(self.zone, Zone::Named(_)) { None } else { self.parse_short(text) }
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
        DateParts::parse(text.trim_ascii())?.loss(self.zone)
    }
}

/// Rejects the values that the type would change.
pub(crate) struct Lossless<P> {
    parser: P,
    ty: SqlType,
    inferred: bool,
    is_of_load: bool,
    accepts_codes: bool,
    wants_all_digits: bool,
}

impl<P> Lossless<P> {
    pub(crate) fn new(parser: P, ty: &SqlType) -> Self {
        Self {
            parser,
            ty: ty.clone(),
            inferred: false,
            is_of_load: false,
            accepts_codes: false,
            wants_all_digits: false,
        }
    }
}

impl<P: ValueText> Lossless<P> {
    #[inline]
    fn checked(&self, text: &[u8], value: Native<P>) -> Result<Native<P>, Reason> {
        if !self.keeps(text, value) {
            return Err(CHANGED);
        }
        if self.wants_all_digits && is_shortened(text) { Err(SHORTENED) } else { Ok(value) }
    }

    /// Whether a load accepts what the type changes.
    #[inline(never)]
    fn is_harmless(&self, text: &[u8], value: Native<P>) -> bool {
        if self.ty.is_numeric() {
            if self.accepts_codes
                && let Some(number) = as_ordinary_number(text)
            {
                return self.keeps(&number, value);
            }
            return is_float_noise(text, &display_value::<P::Arrow>(value, &self.ty));
        }
        // A number of nanoseconds since 1970 has no reason.
        self.ty != SqlType::Date && self.parser.loss(text).is_none_or(|reason| reason == CUT_NANOSECONDS)
    }
}

impl<P: ValueText> ValueText for Lossless<P> {
    type Arrow = P::Arrow;

    #[inline]
    fn parse(&self, text: &[u8]) -> Result<Native<P>, Reason> {
        self.checked(text, self.parser.parse(text)?)
    }

    #[inline(always)]
    fn parse_exact(&self, text: Padded<'_>) -> Option<Native<P>> {
        self.parser.parse_exact(text)
    }

    #[inline]
    fn parse_padded(&self, text: Padded<'_>) -> Result<Native<P>, Reason> {
        if let Some(value) = self.parse_exact(text) {
            return Ok(value);
        }
        self.checked(text.bytes(), self.parser.parse_padded(text)?)
    }

    #[inline]
    fn keeps(&self, text: &[u8], value: Native<P>) -> bool {
        self.parser.keeps(text, value) || (self.is_of_load && self.is_harmless(text, value))
    }

    #[cold]
    fn in_words(&self, text: &[u8], reason: Reason) -> Cow<'static, str> {
        match self.parser.parse(text) {
            Ok(_) if reason == SHORTENED => reason.into(),
            Ok(value) => match self.parser.loss(text) {
                Some(loss) => loss.into(),
                None => {
                    would_change(&self.ty, &display_value::<P::Arrow>(value, &self.ty), self.inferred).into()
                }
            },
            Err(_) => self.parser.in_words(text, reason),
        }
    }
}

/// Formats a value for a message.
fn display_value<T: ArrowPrimitiveType>(value: T::Native, ty: &SqlType) -> String {
    let one = PrimitiveArray::<T>::from_value(value, 1).with_data_type(ty.to_arrow());
    crate::cast::show(&(Arc::new(one) as ArrayRef), 0)
}
