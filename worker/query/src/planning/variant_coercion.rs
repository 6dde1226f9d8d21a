//! Implicitly casts a VARIANT that is combined with a value of another type. This rule runs before DataFusion coerces types.
//!
//! - A VARIANT that is compared with a string, or passed to a string function, is read as a string (`v:a = 'x'`).
//! - A VARIANT that is compared with another type is cast to that type, or to NULL if the cast fails (`v:n > 5`).
//! - A VARIANT in arithmetic becomes a DOUBLE.
//! - Two VARIANTs are compared unchanged.
//! - Other functions, including `sum`, accept a VARIANT only with an explicit cast.
//!
//! The rule also applies the dialect's arithmetic, with overflow checks for integers and decimals, and passes the local time of
//! a TIMESTAMP to EXTRACT, which ignores time zones. [`super::text_coercion`] handles plain strings that are combined with
//! numbers. Result column names do not change.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, ExprSchema, ScalarValue, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::{InList, ScalarFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    Between, BinaryExpr, Expr, ExprSchemable, GetFieldAccess, Like, LogicalPlan, Operator, ScalarUDF, lit,
};
use datafusion::optimizer::AnalyzerRule;
use datafusion::sql::sqlparser::ast::BinaryOperator;
use stevedore_compute::error::to_datafusion;
use stevedore_compute::execution::control::check_planning;
use stevedore_compute::functions::{
    Arithmetic, DIV, DIVIDE, LOCAL_TIME, MAP, TRY_CAST, VARIANT_GET, VARIANT_TEXT, divides_as_double,
    flatten, is_variant, type_of,
};
use stevedore_compute::normalize::natural_field;
use stevedore_types::Error;
use stevedore_types::sql_type::SqlType;

use super::text_coercion::TextCoercion;

/// Functions that take string arguments.
const OF_TEXT: &[&str] = &[
    "upper",
    "lower",
    "length",
    "char_length",
    "character_length",
    "concat",
    "concat_ws",
    "substr",
    "substring",
    "trim",
    "btrim",
    "ltrim",
    "rtrim",
    "replace",
    "split_part",
    "starts_with",
    "ends_with",
    "strpos",
    "position",
    "contains",
    "reverse",
    "left",
    "right",
    "lpad",
    "rpad",
    "regexp_like",
    "regexp_match",
    "regexp_replace",
    "regexp_count",
    "ascii",
    "initcap",
    "octet_length",
    "bit_length",
    "repeat",
    "levenshtein",
    "translate",
];
#[derive(Debug)]
pub(crate) struct VariantCoercion {
    /// Coerces strings that are not VARIANTs.
    plain: TextCoercion,
    text: Arc<ScalarUDF>,
    get: Arc<ScalarUDF>,
    map: Arc<ScalarUDF>,
    try_cast: Arc<ScalarUDF>,
    divide: Arc<ScalarUDF>,
    /// The checked function for each operation.
    checked: HashMap<Arithmetic, Arc<ScalarUDF>>,
    substr: Arc<ScalarUDF>,
    /// Set if the session's time zone is not UTC.
    local_time: Option<Arc<ScalarUDF>>,
}

impl VariantCoercion {
    /// Looks up the functions that it needs among the session's.
    pub(crate) fn new(functions: &[Arc<ScalarUDF>], is_utc: bool) -> Option<Self> {
        let find = |name: &str| functions.iter().find(|function| function.name() == name).cloned();
        // UTC needs no conversion, so filters on date parts can still be pushed down.
        let local_time = if is_utc { None } else { Some(find(LOCAL_TIME)?) };
        let (text, try_cast, divide) = (find(VARIANT_TEXT)?, find(TRY_CAST)?, find(DIVIDE)?);
        let checked = Arithmetic::ALL
            .into_iter()
            .map(|operation| Some((operation, find(operation.name())?)))
            .collect::<Option<_>>()?;
        let plain = TextCoercion::new(functions)?;
        let (get, map, substr) = (find(VARIANT_GET)?, find(MAP)?, find("substr")?);
        Some(Self { plain, text, get, map, try_cast, divide, checked, substr, local_time })
    }

    fn as_text(&self, expr: Expr) -> Expr {
        Expr::ScalarFunction(ScalarFunction::new_udf(Arc::clone(&self.text), vec![expr]))
    }

    fn as_type(&self, expr: Expr, ty: &SqlType) -> Expr {
        Expr::ScalarFunction(ScalarFunction::new_udf(
            Arc::clone(&self.try_cast),
            vec![expr, lit(ty.to_string())],
        ))
    }

    /// Casts a VARIANT to match the other operand.
    fn cast_to_other_operand(&self, expr: Expr, other: &Expr, schema: &dyn ExprSchema) -> DfResult<Expr> {
        if !is_variant(&expr, schema) || is_variant(other, schema) {
            return Ok(expr);
        }
        let (_, field) = other.to_field(schema)?;
        Ok(match field.data_type() {
            DataType::Null => expr,
            data_type if is_text(data_type) => self.as_text(expr),
            data_type if data_type.is_integer() || matches!(data_type, DataType::Decimal128(..)) => {
                // This type rounds neither large integers (as DOUBLE does) nor fractions (as BIGINT does).
                self.as_type(expr, &SqlType::Decimal(38, 10))
            }
            _ => match SqlType::from_arrow_field(&field) {
                Ok(ty) => self.as_type(expr, &ty),
                Err(_) => expr,
            },
        })
    }

    /// Replaces integer and decimal arithmetic with a checked function. Other operations are unchanged.
    fn checked(&self, op: Operator, left: Expr, right: Expr, schema: &dyn ExprSchema) -> Transformed<Expr> {
        if let Some(operation) = Arithmetic::of(op)
            && let (Ok(l), Ok(r)) = (type_of(&left, schema), type_of(&right, schema))
            && operation.result(&[l.clone(), r.clone()]).is_some()
            && let Some(function) = self.checked.get(&operation)
        {
            return Transformed::yes(function.call(vec![of_unsigned(left, &r), of_unsigned(right, &l)]));
        }
        Transformed::no(Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right))))
    }

    fn rewrite(&self, expr: Expr, schema: &dyn ExprSchema) -> DfResult<Transformed<Expr>> {
        check_planning()?;
        Ok(match expr {
            Expr::BinaryExpr(BinaryExpr { left, op, right })
                if is_variant(&left, schema) || is_variant(&right, schema) =>
            {
                let (left, right) = if is_text_operator(op) {
                    let text = |side: Expr| if is_variant(&side, schema) { self.as_text(side) } else { side };
                    (text(*left), text(*right))
                } else {
                    let (l, r) = (left.as_ref().clone(), right.as_ref().clone());
                    (
                        self.cast_to_other_operand(*left, &r, schema)?,
                        self.cast_to_other_operand(*right, &l, schema)?,
                    )
                };
                Transformed::yes(Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right))))
            }
            // The planner already did this, unless a parameter had no type at the time.
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                let (left, right, changed) = self.plain.sides(op, *left, *right, schema);
                let mut planned = self.checked(op, left, right, schema);
                planned.transformed |= changed;
                planned
            }
            Expr::Negative(inner) => {
                let ty = inner.get_type(schema)?;
                if is_text(&ty) {
                    let number = self.plain.as_number(*inner);
                    return Ok(Transformed::yes(Expr::Negative(Box::new(number))));
                }
                match (Arithmetic::Negate.result(&[ty]), self.checked.get(&Arithmetic::Negate)) {
                    (Some(_), Some(function)) => Transformed::yes(function.call(vec![*inner])),
                    _ => Transformed::no(Expr::Negative(inner)),
                }
            }
            Expr::Like(Like { negated, expr, pattern, escape_char, case_insensitive })
                if is_variant(&expr, schema) =>
            {
                Transformed::yes(Expr::Like(Like::new(
                    negated,
                    Box::new(self.as_text(*expr)),
                    pattern,
                    escape_char,
                    case_insensitive,
                )))
            }
            Expr::InList(InList { expr, list, negated }) if is_variant(&expr, schema) && !list.is_empty() => {
                let expr = self.cast_to_other_operand(*expr, &list[0], schema)?;
                Transformed::yes(Expr::InList(InList::new(Box::new(expr), list, negated)))
            }
            Expr::Between(Between { expr, negated, low, high }) if is_variant(&expr, schema) => {
                let expr = self.cast_to_other_operand(*expr, &low, schema)?;
                Transformed::yes(Expr::Between(Between::new(Box::new(expr), negated, low, high)))
            }
            Expr::InList(InList { expr, list, negated }) => {
                let expr = self.plain.coerce_against_numbers(Operator::Eq, *expr, &list, schema);
                Transformed::yes(Expr::InList(InList::new(Box::new(expr), list, negated)))
            }
            Expr::Between(Between { expr, negated, low, high }) => {
                let bounds = [low.as_ref().clone(), high.as_ref().clone()];
                let expr = self.plain.coerce_against_numbers(Operator::GtEq, *expr, &bounds, schema);
                let beside = std::slice::from_ref(&expr);
                let [low, high] = [low, high].map(|bound| {
                    Box::new(self.plain.coerce_against_numbers(Operator::GtEq, *bound, beside, schema))
                });
                Transformed::yes(Expr::Between(Between::new(Box::new(expr), negated, low, high)))
            }
            Expr::ScalarFunction(ScalarFunction { func, args }) if func.name() == DIV => {
                let number = |arg: Expr| match arg.get_type(schema) {
                    Ok(_) if is_variant(&arg, schema) => self.as_type(arg, &SqlType::Float64),
                    Ok(ty) if is_text(&ty) => self.plain.as_number(arg),
                    _ => arg,
                };
                let args = args.into_iter().map(number).collect();
                Transformed::yes(Expr::ScalarFunction(ScalarFunction { func, args }))
            }
            Expr::ScalarFunction(ScalarFunction { func, args }) if OF_TEXT.contains(&func.name()) => {
                let mut changed = false;
                let args = args
                    .into_iter()
                    .map(|arg| {
                        if !is_variant(&arg, schema) {
                            return arg;
                        }
                        changed = true;
                        self.as_text(arg)
                    })
                    .collect();
                let expr = Expr::ScalarFunction(ScalarFunction { func, args });
                if changed { Transformed::yes(expr) } else { Transformed::no(expr) }
            }
            // `EXTRACT(HOUR FROM t)` uses local time. Only the epoch is taken from the instant.
            Expr::ScalarFunction(ScalarFunction { func, mut args })
                if self.local_time.is_some()
                    && func.name() == "date_part"
                    && is_local_part(&args, schema) =>
            {
                let (Some(local_time), Some(moment)) = (&self.local_time, args.pop()) else {
                    return internal_err!("date_part has no argument, or the session time zone is UTC");
                };
                args.push(local_time.call(vec![moment]));
                Transformed::yes(Expr::ScalarFunction(ScalarFunction { func, args }))
            }
            other => Transformed::no(other),
        })
    }

    fn rewrite_plan(&self, plan: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
        let mut schema = merge_schema(&plan.inputs());
        if let LogicalPlan::TableScan(scan) = &plan {
            schema
                .merge(&DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema())?);
        }
        let names = NamePreserver::new(&plan);
        plan.map_expressions(|expr| {
            let name = names.save(&expr);
            let rewritten = flatten(expr)?
                .transform_data(|expr| expr.transform_up(|expr| self.rewrite(expr, &schema)))?;
            Ok(if rewritten.transformed {
                rewritten.update_data(|expr| name.restore(expr))
            } else {
                rewritten
            })
        })?
        .map_data(LogicalPlan::recompute_schema)
    }
}

/// Arithmetic is type-checked while the SQL is planned, before any rule can run.
impl ExprPlanner for VariantCoercion {
    /// `value[n]`, which DataFusion supports only for lists and maps.
    fn plan_field_access(
        &self,
        expr: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> DfResult<PlannerResult<RawFieldAccessExpr>> {
        let RawFieldAccessExpr { expr: value, field_access } = expr;
        let (_, field) = value.to_field(schema)?;
        let ty = SqlType::from_arrow_field(&natural_field(&field));
        let of_tuple = match (&ty, field.data_type()) {
            (Ok(SqlType::Variant), _) => false,
            (_, DataType::Struct(_)) => true,
            (_, data_type) if data_type.is_nested() || *data_type == DataType::Null => {
                return Ok(PlannerResult::Original(RawFieldAccessExpr { expr: value, field_access }));
            }
            _ => {
                let ty = ty.as_ref().map_or_else(|_| field.data_type().to_string(), ToString::to_string);
                let error = Error::invalid(format!("a value of type {ty} has no elements"))
                    .hint("use substr(text, 1, 1) to get the first character of a string");
                return Err(to_datafusion(error));
            }
        };
        let path = match &field_access {
            GetFieldAccess::ListIndex { key } => path_of(key, of_tuple),
            _ => None,
        };
        match path {
            Some(path) => Ok(PlannerResult::Planned(self.get.call(vec![value, path]))),
            None => Err(to_datafusion(
                Error::not_supported(
                    "subscripting a VARIANT or TUPLE with anything but a literal position or name",
                )
                .hint("write value[0] or value['name']; get(value, index) takes an expression"),
            )),
        }
    }

    /// `{key: value}`. DataFusion's implementation panics if only the keys are constants.
    fn plan_make_map(&self, args: Vec<Expr>) -> DfResult<PlannerResult<Vec<Expr>>> {
        Ok(PlannerResult::Planned(self.map.call(args)))
    }

    /// SUBSTR and SUBSTRING have their own syntax.
    fn plan_substring(&self, args: Vec<Expr>) -> DfResult<PlannerResult<Vec<Expr>>> {
        Ok(PlannerResult::Planned(self.substr.call(args)))
    }

    fn plan_binary_op(
        &self,
        mut expr: RawBinaryExpr,
        schema: &DFSchema,
    ) -> DfResult<PlannerResult<RawBinaryExpr>> {
        check_planning()?;
        let arithmetic = matches!(
            expr.op,
            BinaryOperator::Plus
                | BinaryOperator::Minus
                | BinaryOperator::Multiply
                | BinaryOperator::Divide
                | BinaryOperator::Modulo
        );
        if arithmetic {
            for side in [&mut expr.left, &mut expr.right] {
                if is_variant(side, schema) {
                    *side = self.as_type(std::mem::take(side), &SqlType::Float64);
                }
            }
        }
        if let Some(op) = operator_of(&expr.op) {
            let (left, right) = (std::mem::take(&mut expr.left), std::mem::take(&mut expr.right));
            (expr.left, expr.right, _) = self.plain.sides(op, left, right, schema);
        }
        if matches!(expr.op, BinaryOperator::Divide)
            && let (Ok(left), Ok(right)) = (type_of(&expr.left, schema), type_of(&expr.right, schema))
            && divides_as_double(&left, &right)
        {
            return Ok(PlannerResult::Planned(Expr::ScalarFunction(ScalarFunction {
                func: Arc::clone(&self.divide),
                args: vec![expr.left, expr.right],
            })));
        }
        let RawBinaryExpr { op, left, right } = expr;
        let operator = match op {
            BinaryOperator::Plus => Operator::Plus,
            BinaryOperator::Minus => Operator::Minus,
            BinaryOperator::Multiply => Operator::Multiply,
            BinaryOperator::Divide => Operator::Divide,
            op => return Ok(PlannerResult::Original(RawBinaryExpr { op, left, right })),
        };
        Ok(PlannerResult::Planned(self.checked(operator, left, right, schema).data))
    }
}

/// Maps the operators that affect how a string operand is cast.
fn operator_of(op: &BinaryOperator) -> Option<Operator> {
    Some(match op {
        BinaryOperator::Plus => Operator::Plus,
        BinaryOperator::Minus => Operator::Minus,
        BinaryOperator::Multiply => Operator::Multiply,
        BinaryOperator::Divide => Operator::Divide,
        BinaryOperator::Modulo => Operator::Modulo,
        BinaryOperator::Lt => Operator::Lt,
        BinaryOperator::LtEq => Operator::LtEq,
        BinaryOperator::Gt => Operator::Gt,
        BinaryOperator::GtEq => Operator::GtEq,
        BinaryOperator::Eq => Operator::Eq,
        BinaryOperator::NotEq => Operator::NotEq,
        BinaryOperator::Spaceship => Operator::IsNotDistinctFrom,
        BinaryOperator::And => Operator::And,
        BinaryOperator::Or => Operator::Or,
        _ => return None,
    })
}

/// Builds the `__variant_get` path for one index, which is 0-based for a VARIANT and 1-based for a TUPLE.
fn path_of(key: &Expr, of_tuple: bool) -> Option<Expr> {
    let Expr::Literal(ScalarValue::Int64(Some(index)), _) = key else { return None };
    let index = u64::try_from(*index).ok()?;
    Some(lit(if of_tuple { format!("[{{\"field\":{index}}}]") } else { format!("[{index}]") }))
}

impl AnalyzerRule for VariantCoercion {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> DfResult<LogicalPlan> {
        Ok(plan.transform_up_with_subqueries(|plan| self.rewrite_plan(plan))?.data)
    }

    fn name(&self) -> &str {
        "variant_coercion"
    }
}

/// Treats a non-negative integer literal as unsigned if the other operand is BIGINT UNSIGNED.
fn of_unsigned(expr: Expr, other: &DataType) -> Expr {
    match expr {
        Expr::Literal(ScalarValue::Int64(Some(value)), _) if *other == DataType::UInt64 && value >= 0 => {
            lit(value.unsigned_abs())
        }
        expr => expr,
    }
}

/// Whether the requested `date_part` depends on the time zone.
fn is_local_part(args: &[Expr], schema: &dyn ExprSchema) -> bool {
    let [part, moment] = args else { return false };
    let is_epoch = matches!(part, Expr::Literal(part, _)
        if part.try_as_str().flatten().is_some_and(|part| part.eq_ignore_ascii_case("epoch")));
    let is_done =
        matches!(moment, Expr::ScalarFunction(ScalarFunction { func, .. }) if func.name() == LOCAL_TIME);
    let is_instant = || {
        let field = moment.to_field(schema);
        field.is_ok_and(|(_, field)| matches!(field.data_type(), DataType::Timestamp(..)))
    };
    !is_epoch && !is_done && is_instant()
}

fn is_text(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View)
}

fn is_text_operator(op: Operator) -> bool {
    matches!(
        op,
        Operator::StringConcat
            | Operator::RegexMatch
            | Operator::RegexIMatch
            | Operator::RegexNotMatch
            | Operator::RegexNotIMatch
            | Operator::LikeMatch
            | Operator::ILikeMatch
            | Operator::NotLikeMatch
            | Operator::NotILikeMatch
    )
}
