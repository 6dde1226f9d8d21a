//! Resolves the names in a rendered query, in one walk over its scopes.
//!
//! Names are case-insensitive in the dialect, but case-sensitive in DataFusion, which also has no hidden columns and merges the
//! keys of USING wrongly. So each reference is rewritten to the planned name of its column or alias, and `spelling` restores the
//! names of the result. A name that matches nothing is left for the planner to report.

mod clauses;
mod from;
mod outer_names;
mod precedence;
pub(super) mod references;
mod resolver;
mod scope;
mod synonyms;
mod using;
mod wildcards;

use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;

use datafusion::execution::session_state::SessionState;
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArguments, ObjectName, Query, Select, SetExpr, Statement, Visit, Visitor, VisitorMut,
};
use stevedore_proto::internal::OuterName;
use stevedore_types::Result;
use stevedore_walk::{walk, walk_mut};

use self::resolver::{Level, Resolver};
use super::aliases::Expander;
use super::relational::syntax::item_expr;

#[derive(Debug, Clone, Default)]
pub struct RelationColumns {
    /// All columns, in order.
    pub columns: Vec<String>,
    /// The columns that `*` excludes.
    pub hidden: BTreeSet<String>,
    /// The columns are those of files, so they can differ from one statement to the next.
    pub is_of_files: bool,
}

/// The columns of a query's relations, by generated name.
pub type Relations = HashMap<String, RelationColumns>;

/// Every identifier that appears where a column is allowed, and every alias, as written.
pub fn mentioned(tree: &impl Visit) -> BTreeSet<String> {
    struct Mentioned(BTreeSet<String>);
    impl Visitor for Mentioned {
        type Break = ();
        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
            match expr {
                Expr::Identifier(ident) => {
                    self.0.insert(ident.value.clone());
                }
                Expr::CompoundIdentifier(idents) => {
                    self.0.extend(idents.iter().skip(1).map(|ident| ident.value.clone()));
                }
                // The parser takes this name for a call without parentheses, which DataFusion plans as a column.
                Expr::Function(call)
                    if call.args == FunctionArguments::None && call.name.to_string() == "user" =>
                {
                    self.0.insert("user".to_owned());
                }
                _ => {}
            }
            ControlFlow::Continue(())
        }
    }
    let mut visitor = Mentioned(BTreeSet::new());
    let _ = walk(tree, &mut visitor);
    visitor.0
}

/// Whether the statement has a `*` anywhere in a select list.
pub(super) fn has_star(statement: &mut Statement) -> bool {
    let search = &mut SelectSearch(|select| select.projection.iter().any(|item| item_expr(item).is_none()));
    walk_mut(statement, search).is_break()
}

/// Whether the statement has a join with USING or NATURAL.
pub(super) fn joins_by_name(statement: &mut Statement) -> bool {
    walk_mut(statement, &mut SelectSearch(|select| select.from.iter_mut().any(using::merges_keys))).is_break()
}

/// Breaks at a SELECT that passes a test.
struct SelectSearch(fn(&mut Select) -> bool);

impl VisitorMut for SelectSearch {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let mut bodies = vec![query.body.as_mut()];
        while let Some(body) = bodies.pop() {
            if let SetExpr::SetOperation { left, right, .. } = body {
                bodies.extend([left.as_mut(), right.as_mut()]);
            } else if let SetExpr::Select(select) = body
                && self.0(select)
            {
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }
}

/// What resolving the names of a query has found.
#[derive(Default)]
pub(super) struct Resolved {
    /// The aliases of the result as written, by their names in the plan.
    pub(super) result_aliases: HashMap<String, String>,
    pub(super) outer_name: Option<OuterName>,
}

/// Resolves the names of a query.
pub(super) fn resolve(
    statement: &mut Statement,
    relations: &Relations,
    state: &SessionState,
) -> Result<Resolved> {
    let query = match statement {
        Statement::Query(query) => query,
        Statement::Explain { statement, .. } => {
            let resolved = resolve(statement, relations, state)?;
            return Ok(Resolved { result_aliases: HashMap::new(), ..resolved });
        }
        _ => return Ok(Resolved::default()),
    };
    let expander = Some(Expander::new(state));
    let mut resolver = Resolver { expander, ..Resolver::new(relations, state) };
    resolver.query(query, Level::Result, None)?;
    resolver.expander.map_or(Ok(()), |expander| expander.finish(statement))?;
    Ok(Resolved { result_aliases: resolver.result_aliases, outer_name: resolver.outer_name })
}

/// Resolves the names in the SELECT of a COPY, whose aliases are already expanded.
///
/// # Errors
/// Invalid input for a join or an EXCLUDE that does not match the columns.
pub fn resolve_transform(
    statement: &mut Statement,
    relations: &Relations,
    state: &SessionState,
) -> Result<()> {
    let Statement::Query(query) = statement else { return Ok(()) };
    Resolver::new(relations, state).query(query, Level::Subquery, None).map(drop)
}

pub(super) fn last_part(name: &ObjectName) -> Option<String> {
    Some(name.0.last()?.as_ident()?.value.clone())
}
