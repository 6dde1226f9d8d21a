//! Makes the FLATTEN of an ARRAY in a query expand the array itself, instead of its JSON text.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore};
use stevedore_compute::functions::variant::typed::TypedVariant;

use super::FlattenNode;
use crate::planning::relational::nodes;
use crate::planning::rewriting::rewrite_expressions;

/// Takes an optimized plan.
pub(crate) fn expand_typed_lists(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let expanded = plan.transform_up(|node| {
        let rewritten = match node {
            LogicalPlan::Projection(_) | LogicalPlan::Aggregate(_) => with_typed_list(&node)?,
            _ => None,
        };
        Ok(rewritten.map_or(Transformed::no(node), Transformed::yes))
    });
    Ok(expanded?.data)
}

/// Applies if only filters lie between `top` and a FLATTEN, so that no other node sees the type of its VALUE.
fn with_typed_list(top: &LogicalPlan) -> DfResult<Option<LogicalPlan>> {
    let mut readers = vec![top];
    let mut below = top.inputs()[0];
    while let LogicalPlan::Filter(filter) = below {
        readers.push(below);
        below = &filter.input;
    }
    let Some(flatten) = FlattenNode::of(below) else { return Ok(None) };
    let LogicalPlan::Projection(input) = below.inputs()[0] else { return Ok(None) };
    let Some((Expr::Alias(argument), others)) = input.expr.split_last() else { return Ok(None) };
    let schema = input.input.schema().as_ref();
    let Some((list, value)) = TypedVariant::from_flatten(&flatten.expansion, &argument.expr, schema) else {
        return Ok(None);
    };
    let exprs: Vec<Expr> = readers.iter().flat_map(|reader| reader.expressions()).collect();
    if let Some(column) = flatten.value_column()
        && !value.saves_work(column, &exprs)?
    {
        return Ok(None);
    }
    let items = others.iter().cloned().chain([list.alias(&argument.name)]);
    let input = nodes::project(input.input.as_ref().clone(), items)?;
    let node = Arc::new(flatten.with_exprs_and_inputs(Vec::new(), vec![input])?);
    let mut plan = LogicalPlan::Extension(Extension { node });
    for reader in readers.into_iter().rev() {
        plan = nodes::with_input(reader.clone(), &plan)?;
        if let Some(column) = flatten.value_column() {
            plan = rewrite_expressions(plan, &|expr| value.rewrite(column, expr))?.data;
        }
    }
    Ok(Some(plan))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use crate::test_support::{Fixture, text_rows};

    #[tokio::test]
    async fn a_list_is_expanded_without_json_unless_the_flatten_is_recursive() {
        for recursive in [false, true] {
            let sql = format!(
                "EXPLAIN SELECT __cast(f.value, 'INT') FROM (VALUES (1), (2)) AS t (n), \
                 __flatten(make_array(n), '', false, {recursive}, 'BOTH') AS f"
            );
            let batches = Fixture::new().run(&sql, Vec::new()).await.unwrap();
            let plan = &text_rows(&batches)[0];
            assert_eq!(plan.contains("__typed_path"), !recursive, "{plan}");
        }
    }
}
