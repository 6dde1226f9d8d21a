//! Converts numeric literals that neither BIGINT nor DOUBLE can represent exactly to DECIMAL, so that no digit is lost.
//!
//! A number with an exponent is always a DOUBLE.

use sqlparser::ast::{Expr, UnaryOperator, Value, ValueWithSpan, Values};
use stevedore_types::{Error, Result};

use super::rewrite::{call, string};

/// The maximum precision of a DECIMAL.
const MAX_DIGITS: usize = 38;
/// Any number with up to this many digits survives a round trip through DOUBLE.
const DOUBLE_EXACT_DIGITS: usize = 15;

/// The number of digits before and after the decimal point.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Digits {
    whole: usize,
    fraction: usize,
}

/// A numeric literal, optionally preceded by a minus sign.
struct Literal<'a> {
    text: &'a str,
    negative: bool,
}

impl<'a> Literal<'a> {
    fn of(expr: &'a Expr) -> Option<Self> {
        let (expr, negative) = match expr {
            Expr::UnaryOp { op: UnaryOperator::Minus, expr } => (expr.as_ref(), true),
            _ => (expr, false),
        };
        match expr {
            Expr::Value(ValueWithSpan { value: Value::Number(text, _), .. }) => Some(Self { text, negative }),
            _ => None,
        }
    }

    /// Returns the integer and fractional parts without insignificant zeros, or `None` if there is an exponent.
    fn parts(&self) -> Option<(&'a str, &'a str)> {
        let (whole, fraction) = self.text.split_once('.').unwrap_or((self.text, ""));
        let are_digits = [whole, fraction].iter().all(|part| part.bytes().all(|byte| byte.is_ascii_digit()));
        are_digits.then(|| (whole.trim_start_matches('0'), fraction.trim_end_matches('0')))
    }

    fn digits(&self) -> Option<Digits> {
        self.parts().map(|(whole, fraction)| Digits { whole: whole.len(), fraction: fraction.len() })
    }

    /// Whether reading the literal as BIGINT or DOUBLE preserves the written value.
    fn is_kept(&self) -> bool {
        let Some((whole, fraction)) = self.parts() else { return true };
        if whole.len() + fraction.len() <= DOUBLE_EXACT_DIGITS {
            return true;
        }
        if !self.text.contains('.') {
            let max = if self.negative { 1 << 63 } else { u64::MAX };
            return self.text.parse::<u64>().is_ok_and(|number| number <= max);
        }
        let shown = self.text.parse::<f64>().unwrap_or(f64::NAN).to_string();
        Literal { text: &shown, negative: false }.parts() == Some((whole, fraction))
    }

    fn decimal(&self, digits: Digits) -> Expr {
        let sign = if self.negative { "-" } else { "" };
        let (precision, scale) = ((digits.whole + digits.fraction).max(1), digits.fraction);
        call(
            "__cast",
            vec![string(&format!("{sign}{}", self.text)), string(&format!("DECIMAL({precision},{scale})"))],
        )
    }
}

/// Returns a DECIMAL for the literal, if it needs one and fits in one.
pub(super) fn exact(expr: &Expr) -> Option<Expr> {
    let literal = Literal::of(expr)?;
    let digits = literal.digits().filter(|digits| digits.whole + digits.fraction <= MAX_DIGITS)?;
    (!literal.is_kept()).then(|| literal.decimal(digits))
}

/// Applies the conversion to VALUES. If one number in a column is a DECIMAL, the others must be too, or all would become DOUBLE.
pub(super) fn make_exact(values: &mut Values) -> Result<()> {
    let columns = values.rows.first().map_or(0, |row| row.len());
    for column in 0..columns {
        let literals = || values.rows.iter().filter_map(|row| Literal::of(row.get(column)?));
        if literals().all(|literal| literal.is_kept()) {
            continue;
        }
        let mut max = Digits::default();
        for digits in literals().filter_map(|literal| literal.digits()) {
            max = Digits { whole: max.whole.max(digits.whole), fraction: max.fraction.max(digits.fraction) };
        }
        if max.whole + max.fraction > MAX_DIGITS {
            return Err(Error::invalid(format!(
                "column {} of VALUES has numbers with {} digits before the decimal point and {} after it; a \
                 DECIMAL has at most {MAX_DIGITS} in total",
                column + 1,
                max.whole,
                max.fraction,
            ))
            .hint("put the numbers in quotes, so that each is parsed as the type of its column"));
        }
        for value in values.rows.iter_mut().filter_map(|row| row.get_mut(column)) {
            let decimal = Literal::of(value).filter(|literal| literal.parts().is_some());
            if let Some(decimal) = decimal.map(|literal| literal.decimal(max)) {
                *value = decimal;
            }
        }
    }
    Ok(())
}
