//! Reduces the plan of a COPY's SELECT to expressions: a filter on records, a level for each FLATTEN or `unnest`, and the outputs.
//!
//! Each condition is applied as soon as its columns exist, and a level repeats only the values that later expressions use.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use arrow::datatypes::Field;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, LogicalPlan, Unnest, ident};
use datafusion::sql::sqlparser::ast::{self, AccessExpr, Ident, SetExpr, Statement, TableFactor, VisitorMut};
use stevedore_compute::error::to_datafusion;
use stevedore_compute::expand::{ElementColumn, Expansion};
use stevedore_query::flatten::record_values::{Definitions, RecordValues};
use stevedore_query::flatten::syntax::Call;
use stevedore_query::flatten::{FlattenNode, element_field};
use stevedore_types::Error;
use stevedore_types::sql_type::SqlType;
use stevedore_walk::walk_mut;

use super::rules::is_cast;

/// All columns are unqualified.
#[derive(Default)]
pub(super) struct Select {
    pub(super) filter: Option<Expr>,
    pub(super) levels: Vec<PlannedLevel>,
    pub(super) projection: Vec<Expr>,
}

#[derive(Default)]
pub(super) struct PlannedLevel {
    pub(super) expansion: Expansion,
    pub(super) arguments: Vec<Expr>,
    /// The values to repeat for each element, with their names. Set by [`Select::prune`].
    pub(super) repeated: Vec<(String, Expr)>,
    /// One for each output of the expansion.
    pub(super) fields: Vec<Field>,
    /// Applies to the expanded rows.
    pub(super) filter: Option<Expr>,
}

fn contains(fields: &[Field], name: &str) -> bool {
    fields.iter().any(|field| field.name() == name)
}

impl Select {
    pub(super) fn of(plan: &LogicalPlan) -> DfResult<Self> {
        if let LogicalPlan::TableScan(_) = plan {
            let projection = plan.schema().fields().iter().map(|field| ident(field.name())).collect();
            return Ok(Self { projection, ..Self::default() });
        }
        let [input] = plan.inputs()[..] else { return Err(to_datafusion(refused(plan))) };
        let mut select = Self::of(input)?;
        let inlined = |expr: &Expr| {
            let replace = |expr| match &expr {
                Expr::Column(column) => {
                    Ok(Transformed::yes(select.projection[input.schema().index_of_column(column)?].clone()))
                }
                // Unlike DataFusion's, our elements keep their type.
                Expr::ScalarFunction(call)
                    if call.name() == "parse_json" && select.is_variant_element(&call.args[0]) =>
                {
                    Ok(Transformed::yes(call.args[0].clone()))
                }
                _ => Ok(Transformed::no(expr)),
            };
            expr.clone().unalias_nested().data.transform_up(replace).data()
        };
        match (plan, FlattenNode::of(plan)) {
            (LogicalPlan::SubqueryAlias(_), _) if matches!(input, LogicalPlan::TableScan(_)) => {}
            (LogicalPlan::Projection(node), _) => {
                select.projection = node.expr.iter().map(inlined).collect::<DfResult<_>>()?
            }
            (LogicalPlan::Filter(node), _) => {
                let condition = inlined(&node.predicate)?;
                select.add_filter(condition);
            }
            (LogicalPlan::Unnest(node), _) if node.struct_type_columns.is_empty() => {
                select.add_unnest(node)?
            }
            (_, Some(node)) => {
                let fields = plan.schema().fields();
                let arguments = select.projection.split_off(fields.len());
                let repeated = fields.len() - node.expansion.outputs.len();
                let fields = fields[repeated..].iter().map(|field| field.as_ref().clone()).collect();
                let outputs = select.add_level(node.expansion.clone(), arguments, fields);
                select.projection.splice(repeated.., outputs);
            }
            _ => return Err(to_datafusion(refused(plan))),
        }
        Ok(select)
    }

    fn is_variant_element(&self, expr: &Expr) -> bool {
        let mut fields = self.levels.iter().flat_map(|level| &level.fields);
        fields.any(|field| {
            *expr == ident(field.name()) && SqlType::from_arrow_field(field) == Ok(SqlType::Variant)
        })
    }

    fn add_filter(&mut self, condition: Expr) {
        for condition in split_conjunction_owned(condition) {
            let is_needed = |level: &&mut PlannedLevel| {
                condition.is_volatile()
                    || condition.column_refs().iter().any(|column| contains(&level.fields, &column.name))
            };
            let filter =
                self.levels.iter_mut().rfind(is_needed).map_or(&mut self.filter, |level| &mut level.filter);
            *filter = conjunction(filter.take().into_iter().chain([condition]));
        }
    }

    /// Returns the new columns.
    fn add_level(&mut self, expansion: Expansion, arguments: Vec<Expr>, fields: Vec<Field>) -> Vec<Expr> {
        let named =
            |(index, field): (usize, Field)| field.with_name(format!("__col_{}_{index}", self.levels.len()));
        let fields: Vec<_> = fields.into_iter().enumerate().map(named).collect();
        let columns = fields.iter().map(|field| ident(field.name())).collect();
        self.levels.push(PlannedLevel { expansion, arguments, fields, ..PlannedLevel::default() });
        columns
    }

    /// `unnest(unnest(a))` has depth 2. As in a query, the deepest lists are expanded first.
    fn add_unnest(&mut self, node: &Unnest) -> DfResult<()> {
        self.projection =
            node.dependency_indices.iter().map(|index| self.projection[*index].clone()).collect();
        let mut lists = Vec::new();
        for (input, list) in &node.list_type_columns {
            let field = Field::clone(node.input.schema().field(*input));
            lists.push((list.depth, node.schema.index_of_column(&list.output_column)?, field));
        }
        for level in (1..=lists.iter().map(|(depth, ..)| *depth).max().unwrap_or(0)).rev() {
            let (mut columns, mut fields) = (Vec::new(), Vec::new());
            for (_, column, field) in lists.iter_mut().filter(|(depth, ..)| *depth >= level) {
                *field = element_field(field.data_type())?;
                columns.push(*column);
                fields.push(field.clone());
            }
            let outputs = (0..columns.len()).map(ElementColumn::Element).collect();
            let arguments = columns.iter().map(|column| self.projection[*column].clone()).collect();
            let elements = self.add_level(Expansion { outputs, ..Expansion::default() }, arguments, fields);
            columns.into_iter().zip(elements).for_each(|(column, element)| self.projection[column] = element);
        }
        Ok(())
    }

    /// Decides what each level repeats and produces.
    pub(super) fn prune(&mut self) -> DfResult<()> {
        let mut consumers: Vec<&mut Expr> = self.projection.iter_mut().flat_map(movable_parts).collect();
        for (number, level) in self.levels.iter_mut().enumerate().rev() {
            let PlannedLevel { expansion, arguments, repeated, fields, filter } = level;
            let (values, mut used) = (RecordValues::new(number), BTreeSet::new());
            for expr in consumers.into_iter().chain(filter) {
                let record = repeated_columns(expr, fields);
                *expr = values.extract(std::mem::take(expr), &record)?.data;
                used.extend(expr.column_refs().into_iter().map(|column| column.name.clone()));
            }
            let outputs = std::iter::zip(std::mem::take(&mut expansion.outputs), std::mem::take(fields));
            (expansion.outputs, *fields) = outputs.filter(|(_, field)| used.remove(field.name())).unzip();
            repeated.extend(values.into_columns().into_iter().filter(|(name, _)| used.remove(name)));
            repeated.extend(used.into_iter().map(|name| (name.clone(), ident(name))));
            consumers = repeated.iter_mut().map(|(_, expr)| expr).chain(arguments).collect();
        }
        Ok(())
    }
}

/// The outermost cast of an output infers the epoch unit of its column, so it must see only the rows that are loaded.
fn movable_parts(output: &mut Expr) -> &mut [Expr] {
    match (is_cast(output), output) {
        (true, Expr::ScalarFunction(call)) => &mut call.args,
        (_, output) => std::slice::from_mut(output),
    }
}

fn repeated_columns(expr: &Expr, elements: &[Field]) -> Definitions {
    let repeated = expr.column_refs().into_iter().filter(|column| !contains(elements, &column.name));
    repeated.map(|column| (column.clone(), Expr::Column(column.clone()))).collect()
}

fn refused(plan: &LogicalPlan) -> Error {
    let what = match plan {
        LogicalPlan::Aggregate(_) => "an aggregate",
        LogicalPlan::Window(_) => "a window function",
        LogicalPlan::Join(_) => "a join",
        LogicalPlan::Union(_) => "a set operation",
        LogicalPlan::Distinct(_) => "DISTINCT",
        LogicalPlan::Sort(_) => "ORDER BY",
        LogicalPlan::Limit(_) => "LIMIT",
        LogicalPlan::Unnest(_) => "unnest of a TUPLE",
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Subquery(_) => "a subquery",
        _ => "this kind of query",
    };
    Error::not_supported(format!("{what} in the SELECT of a COPY"))
        .hint("load into a table first, then INSERT … SELECT from it")
}

/// A text file may have a field of any name. So a name such as `value` is bound to the FLATTEN or `unnest` in scope that has it,
/// unless the file declares such a column.
pub(super) fn qualify_element_columns(statement: &mut Statement, declared: &[(String, SqlType)]) {
    let Statement::Query(query) = statement else { return };
    let SetExpr::Select(select) = query.body.as_mut() else { return };
    let mut scope = Scope { declared, columns: Vec::new() };
    let _ = walk_mut(&mut select.from, &mut scope);
    let _ = walk_mut(&mut select.projection, &mut scope);
    let _ = walk_mut(&mut select.selection, &mut scope);
}

struct Scope<'a> {
    declared: &'a [(String, SqlType)],
    /// The alias and name of each column of the calls so far.
    columns: Vec<[String; 2]>,
}

impl VisitorMut for Scope<'_> {
    type Break = ();

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let Some(Call { alias, columns, .. }) = Call::of(factor) {
            self.columns.extend(columns.into_iter().map(|(name, _)| [alias.to_owned(), name]));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<()> {
        // In `f.value[0]`, the name after the dot was visited as if it were a column.
        if let ast::Expr::CompoundFieldAccess { access_chain, .. } = expr {
            for access in access_chain {
                if let AccessExpr::Dot(ast::Expr::CompoundIdentifier(parts)) = access
                    && let [_, name] = &parts[..]
                {
                    *access = AccessExpr::Dot(ast::Expr::Identifier(name.clone()));
                }
            }
        }
        if let ast::Expr::Identifier(written) = expr
            && let [only] = Vec::from_iter(self.columns.iter().filter(|[_, name]| *name == written.value))[..]
            && !self.declared.iter().any(|(name, _)| name.to_lowercase() == written.value)
        {
            *expr =
                ast::Expr::CompoundIdentifier(only.iter().map(|part| Ident::with_quote('"', part)).collect());
        }
        ControlFlow::Continue(())
    }
}
