//! Dates and strings inside arrays and tuples, where another operand has a TIMESTAMP in their place.

use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Expr, ExprSchemable};
use stevedore_types::sql_type::SqlType;

use super::Context;

pub(super) fn unify(cx: &Context<'_>, operands: &mut [&mut Expr]) -> DfResult<()> {
    let type_of = |operand: &Expr| SqlType::from_arrow_field(&operand.to_field(cx.schema).ok()?.1).ok();
    let types: Vec<_> = operands.iter().map(|operand| type_of(operand)).collect();
    let distinct: std::collections::HashSet<_> = types.iter().flatten().collect();
    for (operand, ty) in operands.iter_mut().zip(&types) {
        let Some(ty) = ty else { continue };
        let mut wanted = ty.clone();
        distinct.iter().for_each(|other| take_timestamps(&mut wanted, other));
        if wanted != *ty {
            cx.cast(operand, &wanted)?;
        }
    }
    Ok(())
}

fn take_timestamps(ty: &mut SqlType, other: &SqlType) {
    use SqlType::{Array, Date, String, Timestamp, TimestampTz, Tuple};
    match (&mut *ty, other) {
        (Date | String, Timestamp | TimestampTz) => *ty = Timestamp,
        (Array(element), Array(other)) => take_timestamps(element, other),
        // An array and an element, as in `array_has`.
        (Array(element), Timestamp | TimestampTz) if **element == Date => **element = Timestamp,
        (Date, Array(other)) => take_timestamps(ty, other),
        (Tuple(fields), Tuple(others)) => {
            for (index, (name, field)) in fields.iter_mut().enumerate() {
                let other = others.iter().find(|(other, _)| other == name).or(others.get(index));
                other.into_iter().for_each(|(_, other)| take_timestamps(field, other));
            }
        }
        _ => {}
    }
}
