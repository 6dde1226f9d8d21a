//! Proposes the statement that lets a strict table store a value that its column would change.

use stevedore_decode::binding::Contract;
use stevedore_decode::fault::FaultKind;
use stevedore_types::merged_type::MAX_DIGITS;
use stevedore_types::sql_type::SqlType;

use super::Ready;

/// Adds the remedy to the first error of a batch, unless a format option resolves it.
pub(super) fn propose(contract: &Contract, mut event: Ready) -> Ready {
    if let Ready::Rows(rows) = &mut event
        && let Some(error) = rows.errors.first_mut().filter(|_| contract.is_strict())
        && error.fault.kind == FaultKind::InvalidValue
        && error.fault.option.is_none()
        && let Some(column) = error.fault.column_name().and_then(|name| contract.column(name))
        && let Some(wider) = error.fault.value.as_deref().and_then(|value| type_for(value, &column.ty))
    {
        let statement = contract.modify_column(&column.name, &wider.to_string());
        error.fault.advise(format!("if the value is right, run {statement}"), None);
    }
    event
}

/// A type for the values of `ty` and for this one. `None` if the value is of another kind, and so more likely a mistake.
fn type_for(value: &str, ty: &SqlType) -> Option<SqlType> {
    /// Further files rarely stop at one decimal place.
    const MIN_SCALE: u8 = 2;
    const MAX_SCALE: u8 = 18;
    let value = value.trim().trim_matches('"');
    if *ty == SqlType::Date {
        return value.contains(':').then_some(SqlType::Timestamp);
    }
    let unsigned = value.strip_prefix('-').unwrap_or(value);
    let (whole, fraction) = unsigned.split_once(['.', ',']).unwrap_or((unsigned, ""));
    if !ty.is_numeric()
        || whole.is_empty()
        || !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit())
    {
        return None;
    }
    let places = u8::try_from(fraction.len()).ok().filter(|places| *places <= MAX_SCALE)?;
    let wider = match ty {
        _ if whole.len() > 1 && whole.starts_with('0') => SqlType::String,
        SqlType::Float64 => SqlType::String,
        // No type restores the digits that a DOUBLE has dropped.
        _ if fraction == "0" && whole.len() > f64::DIGITS as usize => return None,
        SqlType::Float32 => SqlType::Float64,
        SqlType::Decimal(_, scale) => SqlType::Decimal(MAX_DIGITS, places.max(*scale)),
        _ if value.parse::<i64>().is_ok() && ty.is_integer() && *ty != SqlType::UInt64 => SqlType::Int64,
        _ => SqlType::Decimal(MAX_DIGITS, places.max(MIN_SCALE)),
    };
    (wider != *ty).then_some(wider)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_proposed_type_holds_the_value() -> stevedore_types::Result<()> {
        for (value, ty, expected) in [
            ("0.4", "BIGINT", Some("DECIMAL(38, 2)")),
            ("9.999", "DECIMAL(10, 2)", Some("DECIMAL(38, 3)")),
            ("3000000000", "INT", Some("BIGINT")),
            ("02134", "BIGINT", Some("VARCHAR")),
            ("1234567.89", "FLOAT", Some("DOUBLE")),
            ("2026-03-02 17:30:00", "DATE", Some("TIMESTAMP")),
            ("n/a", "INT", None),
            ("505874728897085440.0", "BIGINT", None),
        ] {
            assert_eq!(
                type_for(value, &SqlType::parse(ty)?),
                expected.map(SqlType::parse).transpose()?,
                "{value}"
            );
        }
        Ok(())
    }
}
