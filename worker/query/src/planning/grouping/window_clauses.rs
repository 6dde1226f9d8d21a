//! Gives each OVER its complete window. DataFusion ignores the window that another one extends, and looks up names only in the
//! select list.

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Function, Ident, NamedWindowDefinition, NamedWindowExpr, OrderBy, Query, Select,
    Value, Visit, Visitor, VisitorMut, WindowFrameBound, WindowSpec, WindowType,
};
use stevedore_types::{Error, Result};
use stevedore_walk::{walk, walk_mut};

use super::break_on_error;

/// Resolves the windows of a SELECT and of its ORDER BY, and removes its WINDOW clause.
pub(super) fn resolve(select: &mut Select, order_by: &mut Option<OrderBy>) -> Result<()> {
    let mut windows = Windows::default();
    for NamedWindowDefinition(name, definition) in std::mem::take(&mut select.named_window) {
        let window = match definition {
            NamedWindowExpr::NamedWindow(base) => extending(base),
            NamedWindowExpr::WindowSpec(window) => window,
        };
        if windows.named.insert(name.value.to_lowercase(), window).is_some() {
            return Err(Error::invalid(format!("window '{}' is defined twice", name.value)));
        }
    }
    walk_mut(select, &mut windows).break_value().map_or(Ok(()), Err)?;
    // DataFusion refuses a QUALIFY that has no window function itself. The simplifier removes this one again.
    if select.qualify.as_ref().is_some_and(|condition| first_window(condition).is_none())
        && let Some(call) = first_window(&select.projection)
        && let Some(condition) = select.qualify.take()
    {
        let join = |left, op, right| {
            Expr::Nested(Box::new(Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }))
        };
        let always =
            join(Expr::IsNull(Box::new(call)), BinaryOperator::Or, Expr::value(Value::Boolean(true)));
        select.qualify = Some(join(condition, BinaryOperator::And, always));
    }
    walk_mut(order_by, &mut windows).break_value().map_or(Ok(()), Err)
}

/// The first call with OVER, outside of subqueries.
fn first_window(tree: &impl Visit) -> Option<Expr> {
    struct Search {
        depth: usize,
    }
    impl Visitor for Search {
        type Break = Box<Expr>;

        fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<Self::Break> {
            self.depth += 1;
            ControlFlow::Continue(())
        }

        fn post_visit_query(&mut self, _: &Query) -> ControlFlow<Self::Break> {
            self.depth -= 1;
            ControlFlow::Continue(())
        }

        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Self::Break> {
            match expr {
                Expr::Function(Function { over: Some(_), .. }) if self.depth == 0 => {
                    ControlFlow::Break(Box::new(expr.clone()))
                }
                _ => ControlFlow::Continue(()),
            }
        }
    }
    walk(tree, &mut Search { depth: 0 }).break_value().map(|call| *call)
}

fn extending(base: Ident) -> WindowSpec {
    WindowSpec { window_name: Some(base), partition_by: Vec::new(), order_by: Vec::new(), window_frame: None }
}

#[derive(Default)]
struct Windows {
    named: HashMap<String, WindowSpec>,
}

impl Windows {
    fn complete(&self, over: &mut WindowType) -> Result<()> {
        let mut window = match over {
            WindowType::NamedWindow(name) => extending(name.clone()),
            WindowType::WindowSpec(window) => window.clone(),
        };
        let mut steps = 0..self.named.len();
        while let Some(Ident { value: name, .. }) = window.window_name.take() {
            let invalid = |problem| Error::invalid(format!("window '{name}' {problem}"));
            let base = self.named.get(&name.to_lowercase()).ok_or_else(|| invalid("is not defined"))?;
            steps.next().ok_or_else(|| invalid("refers to itself"))?;
            inherit(&mut window.partition_by, &base.partition_by, "PARTITION BY", &name)?;
            inherit(&mut window.order_by, &base.order_by, "ORDER BY", &name)?;
            window.window_frame = window.window_frame.or_else(|| base.window_frame.clone());
            window.window_name.clone_from(&base.window_name);
        }
        if !window.order_by.is_empty() {
            // The default frame. DataFusion would leave out the peers of a key that was unique before an unnest.
            window.window_frame.get_or_insert_default();
        }
        if let Some(frame) = &mut window.window_frame {
            frame.end_bound.iter_mut().chain([&mut frame.start_bound]).for_each(quote_interval);
        }
        *over = WindowType::WindowSpec(window);
        Ok(())
    }
}

fn inherit<T: Clone + PartialEq>(keys: &mut Vec<T>, of_base: &[T], clause: &str, base: &str) -> Result<()> {
    if keys.is_empty() {
        keys.extend_from_slice(of_base);
    } else if !of_base.is_empty() && keys != of_base {
        let error = Error::invalid(format!("the {clause} of window '{base}' cannot be overridden"));
        return Err(error.hint("define a separate window"));
    }
    Ok(())
}

/// In a frame, DataFusion accepts `INTERVAL '6' DAY`, but not `INTERVAL 6 DAY`.
fn quote_interval(bound: &mut WindowFrameBound) {
    if let WindowFrameBound::Preceding(Some(offset)) | WindowFrameBound::Following(Some(offset)) = bound
        && let Expr::Interval(interval) = offset.as_mut()
        && let Expr::Value(amount) = interval.value.as_mut()
        && let Value::Number(digits, _) = &amount.value
    {
        amount.value = Value::SingleQuotedString(digits.clone());
    }
}

impl VisitorMut for Windows {
    type Break = Error;

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        match expr {
            Expr::Function(Function { over: Some(over), .. }) => break_on_error(self.complete(over)),
            _ => ControlFlow::Continue(()),
        }
    }
}
