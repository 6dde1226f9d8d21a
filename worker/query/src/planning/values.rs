//! Converts each value of INSERT … VALUES directly to the type of its column.
//!
//! The planner gives each column of VALUES one type, so `(2.5), ('007')` would turn the string into 7.0 on its way to a VARCHAR.
//! Wherever possible the final cast is left to the writer, which casts whole columns and names the row of an invalid value.

use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Query, SelectItem, SetExpr, SetOperator,
    SetQuantifier, UnaryOperator, Value, Values,
};
use stevedore_compute::functions::CAST;
use stevedore_types::sql_type::SqlType;

/// Does nothing unless the query consists of VALUES.
pub fn cast_to_columns(query: &mut Query, types: &[SqlType]) {
    let mut rows = Vec::new();
    if query.order_by.is_some() || collect_rows(&mut query.body, &mut rows).is_none() || rows.len() < 2 {
        return;
    }
    for (index, ty) in types.iter().enumerate() {
        cast_column(rows.iter_mut().filter_map(|row| Some(&mut **row.get_mut(index)?)).collect(), ty);
    }
}

/// If one row of VALUES calls PARSE_JSON in a column, that column is a VARIANT in every row. The planner requires one type for
/// all rows, so the literals of the other rows (NULL, JSON text) are parsed too.
pub(super) fn align_variants(values: &mut Values) {
    let parses = |expr: &Expr| match expr {
        Expr::Function(function) => {
            let name = function.name.to_string();
            ["parse_json", "try_parse_json"].iter().any(|known| name.eq_ignore_ascii_case(known))
        }
        _ => false,
    };
    let width = values.rows.first().map_or(0, |row| row.len());
    for column in 0..width {
        let Some(call) =
            values.rows.iter().filter_map(|row| row.get(column)).find(|expr| parses(expr)).cloned()
        else {
            continue;
        };
        for expr in values.rows.iter_mut().filter_map(|row| row.get_mut(column)) {
            if !matches!(expr, Expr::Value(_)) {
                continue;
            }
            let mut call = call.clone();
            if let Expr::Function(function) = &mut call
                && let FunctionArguments::List(list) = &mut function.args
                && let [FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))] = list.args.as_mut_slice()
            {
                *argument = expr.clone();
                *expr = call;
            }
        }
    }
}

/// The coordinator renders each row that has a subquery as a SELECT in a union.
fn collect_rows<'a>(body: &'a mut SetExpr, rows: &mut Vec<Vec<&'a mut Expr>>) -> Option<()> {
    match body {
        SetExpr::Values(values) => rows.extend(values.rows.iter_mut().map(|row| row.iter_mut().collect())),
        SetExpr::Query(query) if query.order_by.is_none() => collect_rows(&mut query.body, rows)?,
        SetExpr::SetOperation { op: SetOperator::Union, set_quantifier: SetQuantifier::All, left, right } => {
            collect_rows(right, rows)?;
            collect_rows(left, rows)?;
        }
        SetExpr::Select(select) if select.from.is_empty() => {
            let value = |item: &'a mut SelectItem| match item {
                SelectItem::ExprWithAlias { expr, alias } if alias.value.starts_with("column") => Some(expr),
                _ => None,
            };
            rows.push(select.projection.iter_mut().map(value).collect::<Option<_>>()?);
        }
        _ => return None,
    }
    Some(())
}

fn cast_column(values: Vec<&mut Expr>, ty: &SqlType) {
    let mut forms: Vec<Form> =
        values.iter().map(|value| Form::of(value)).filter(|form| *form != Form::Null).collect();
    forms.sort_unstable();
    forms.dedup();
    if matches!(forms[..], [] | [Form::Text | Form::Integer | Form::Double | Form::Boolean]) {
        return;
    }
    let parses_text =
        ty.is_numeric() && !forms.iter().any(|form| matches!(form, Form::Boolean | Form::Other));
    for value in values {
        let is_text = match Form::of(value) {
            Form::Null | Form::Text | Form::Integer | Form::Decimal => parses_text || *ty == SqlType::String,
            _ => parses_text,
        };
        if !is_text {
            *value = cast(std::mem::replace(value, Expr::value(Value::Null)), ty);
        } else if let Some(digits) = digits_of(value) {
            *value = Expr::value(Value::SingleQuotedString(digits));
        }
    }
}

/// The type of a literal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Form {
    Null,
    Text,
    Boolean,
    Integer,
    Double,
    Decimal,
    Other,
}

impl Form {
    fn of(value: &Expr) -> Self {
        match (value, number(value)) {
            (_, Some((_, digits))) if digits.parse::<u64>().is_ok() => Self::Integer,
            (_, Some(_)) => Self::Double,
            (Expr::Value(literal), _) => match literal.value {
                Value::Null => Self::Null,
                Value::SingleQuotedString(_) => Self::Text,
                Value::Boolean(_) => Self::Boolean,
                _ => Self::Other,
            },
            _ if decimal(value).is_some() => Self::Decimal,
            _ => Self::Other,
        }
    }
}

/// The sign and digits of a numeric literal.
fn number(value: &Expr) -> Option<(&str, &str)> {
    let (sign, value) = match value {
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => ("-", expr.as_ref()),
        _ => ("", value),
    };
    let Expr::Value(literal) = value else { return None };
    let Value::Number(digits, _) = &literal.value else { return None };
    Some((sign, digits))
}

/// The digits of a literal that the coordinator made a DECIMAL. Unlike in a user's cast, its type has no space.
fn decimal(value: &Expr) -> Option<String> {
    let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = value else {
        return None;
    };
    let text = |index: usize| match list.args.get(index)? {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(literal))) => {
            literal.value.clone().into_string()
        }
        _ => None,
    };
    let ty = text(1)?;
    text(0).filter(|_| ty.starts_with("DECIMAL(") && !ty.contains(' ') && name.to_string() == CAST)
}

fn digits_of(value: &Expr) -> Option<String> {
    let digits = number(value).map(|(sign, digits)| format!("{sign}{digits}")).or_else(|| decimal(value))?;
    Some(digits.parse::<i128>().map_or(digits, |integer| integer.to_string()))
}

fn cast(value: Expr, ty: &SqlType) -> Expr {
    super::calls::call(CAST, [value, Expr::value(Value::SingleQuotedString(ty.to_string()))])
}
