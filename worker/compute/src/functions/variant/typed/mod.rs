//! Reads an ARRAY or TUPLE as if it had been converted to a VARIANT, without converting it.
//!
//! A path selects a child array. Only that child is written as JSON, and not even that if a cast would restore its values.

mod direct;
mod read;

use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, ExprSchema};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, ExprSchemable};
use stevedore_decode::variant::PathStep;
use stevedore_types::sql_type::SqlType;

use self::read::{Output, TypedRead};
use super::binding::without_binding;
use super::fields::is_variant;
use super::{Step, VARIANT_COMPARED_TEXT, VARIANT_GET, VARIANT_TEXT, parse_path};
use crate::expand::{ELEMENT, ElementColumn, Expansion, typed_value_fields};
use crate::functions::cast::cast_in_sql_notation;

/// A column that expressions read as a VARIANT, but that can be supplied with its own type.
pub struct TypedVariant {
    pub data_type: DataType,
    whole: TypedRead,
}

impl TypedVariant {
    /// JSON has timestamps in `timezone`.
    pub fn new(data_type: DataType, timezone: &str) -> Self {
        Self { whole: TypedRead::new(Field::new("", data_type.clone(), true), timezone), data_type }
    }

    /// If a FLATTEN can expand the list from which its input is converted, returns that list and the resulting VALUE.
    pub fn from_flatten(
        expansion: &Expansion,
        input: &Expr,
        schema: &dyn ExprSchema,
    ) -> Option<(Expr, Self)> {
        use ElementColumn::{Index, Key, Seq, Value};
        let options = expansion.json.as_ref()?;
        let is_plain = options.arrays && !options.recursive && options.path.is_empty();
        if !is_plain || !expansion.outputs.iter().all(|output| matches!(output, Seq | Key | Index | Value)) {
            return None;
        }
        let (list, timezone) = match (as_json_read(input), input) {
            (Some((read, root)), _) => {
                (read.returning(Output::Typed).call(vec![root.clone()]), read.timezone.as_str())
            }
            (None, Expr::ScalarFunction(call)) => {
                let (target, timezone) = cast_in_sql_notation(&call.func, &call.args)?;
                (target == SqlType::Variant).then(|| (call.args[0].clone(), timezone))?
            }
            _ => return None,
        };
        let (_, field) = list.to_field(schema).ok()?;
        let DataType::List(item) = field.data_type() else { return None };
        if item.extension_type_name().is_some() || field.extension_type_name().is_some() {
            return None;
        }
        let Self { data_type, whole } =
            Self::new(DataType::Struct(typed_value_fields(item.data_type())), timezone);
        Some((list, Self { data_type, whole: whole.child(&PathStep::Field(ELEMENT.to_owned()))? }))
    }

    /// Returns `false` if the expressions would convert the whole column to JSON, or a nested part of it more than once.
    pub fn saves_work<'a>(
        &self,
        column: &Column,
        exprs: impl IntoIterator<Item = &'a Expr>,
    ) -> DfResult<bool> {
        let mut converted = Vec::new();
        for expr in exprs {
            self.rewrite(column, expr.clone())?.data.apply(|part| {
                if let Some((read, root)) = as_json_read(part)
                    && root.try_as_col() == Some(column)
                    && !is_scalar(&read.leaf)
                {
                    converted.push(read.path.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
        converted.sort();
        let overlaps = converted.windows(2).any(|pair| pair[1].starts_with(&pair[0]));
        Ok(!overlaps && !converted.iter().any(Vec::is_empty))
    }

    /// Makes an expression read the column with [`Self::data_type`]. Its values and errors do not change.
    pub fn rewrite(&self, column: &Column, expr: Expr) -> DfResult<Transformed<Expr>> {
        expr.transform_up(|part| {
            let rewritten = match &part {
                Expr::Column(found) if found == column => Some(self.whole.clone().call(vec![part.clone()])),
                Expr::ScalarFunction(call) if call.name() == VARIANT_GET => absorb_path(call),
                Expr::ScalarFunction(call) => absorb_cast(call),
                _ => None,
            };
            Ok(rewritten.map_or(Transformed::no(part), Transformed::yes))
        })
    }
}

fn is_scalar(field: &Field) -> bool {
    !field.data_type().is_nested() && !is_variant(field)
}

/// A read that returns a VARIANT, and its argument.
fn as_json_read(expr: &Expr) -> Option<(&TypedRead, &Expr)> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let read = call.func.inner().downcast_ref::<TypedRead>()?;
    (read.output == Output::Json).then(|| (read, &call.args[0]))
}

/// The steps into a MAP or VARIANT are left to the JSON of that value.
fn absorb_path(call: &ScalarFunction) -> Option<Expr> {
    let [document, Expr::Literal(path, _)] = &call.args[..] else { return None };
    let (read, root) = as_json_read(document)?;
    let plain = |step| if let Step::Path(step) = step { Some(step) } else { None };
    let steps = parse_path(path.try_as_str()??).ok()?.into_iter().map(plain).collect::<Option<Vec<_>>>()?;
    let mut read = read.clone();
    for (depth, step) in steps.iter().enumerate() {
        match read.child(step) {
            Some(child) => read = child,
            None => {
                return Some(super::paths::at_path(read.call(vec![root.clone()]), steps[depth..].to_vec()));
            }
        }
    }
    Some(read.call(vec![root.clone()]))
}

fn absorb_cast(call: &ScalarFunction) -> Option<Expr> {
    let (read, root) = as_json_read(call.args.first()?).filter(|(read, _)| is_scalar(&read.leaf))?;
    let target = match call.name() {
        VARIANT_TEXT | VARIANT_COMPARED_TEXT => SqlType::String,
        _ => cast_in_sql_notation(without_binding(&call.func), &call.args)?.0,
    };
    let mut arguments = call.args.clone();
    arguments[0] = root.clone();
    Some(read.returning(Output::Cast(Arc::clone(&call.func), target)).call(arguments))
}
