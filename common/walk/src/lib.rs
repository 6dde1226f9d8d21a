//! Walks SQL syntax trees with sqlparser's visitors.
//!
//! sqlparser's own `visit` is monomorphized for each visitor type, over every node type. Here all visitors are erased to one
//! type, which saves compile time and code size.

pub mod value_facts;

use std::ops::ControlFlow;

use sqlparser::ast::{
    Expr, GroupByExpr, Ident, ObjectName, OrderBy, OrderByExpr, Query, Select, Statement, TableFactor,
    ValueWithSpan, Visit, VisitMut, Visitor, VisitorMut,
};

/// A type-erased visitor.
struct Erased<'a, V: ?Sized>(&'a mut V);

/// A visitor and the value that it stopped with.
struct Kept<'a, V, B>(&'a mut V, Option<B>);

/// Visits a tree.
pub fn walk<V: Visitor>(tree: &impl Visit, visitor: &mut V) -> ControlFlow<V::Break> {
    let mut kept = Kept(visitor, None);
    let _ = tree.visit(&mut Erased::<dyn Visitor<Break = ()>>(&mut kept));
    kept.1.map_or(ControlFlow::Continue(()), ControlFlow::Break)
}

/// Visits a tree with a visitor that may modify it.
pub fn walk_mut<V: VisitorMut>(tree: &mut impl VisitMut, visitor: &mut V) -> ControlFlow<V::Break> {
    let mut kept = Kept(visitor, None);
    let _ = tree.visit(&mut Erased::<dyn VisitorMut<Break = ()>>(&mut kept));
    kept.1.map_or(ControlFlow::Continue(()), ControlFlow::Break)
}

macro_rules! hand_on {
    ($($node:ty: $($hook:ident)*;)*) => {
        hand_on!(@Visitor $($($hook(&$node))*)*);
        hand_on!(@VisitorMut $($($hook(&mut $node))*)*);
    };
    (@$visitor:ident $($hook:ident($node:ty))*) => {
        #[deny(clippy::missing_trait_methods, reason = "a hook that sqlparser adds would never be called")]
        impl<V: $visitor + ?Sized> $visitor for Erased<'_, V> {
            type Break = V::Break;
            $(fn $hook(&mut self, node: $node) -> ControlFlow<V::Break> {
                self.0.$hook(node)
            })*
        }

        impl<V: $visitor> $visitor for Kept<'_, V, V::Break> {
            type Break = ();
            $(fn $hook(&mut self, node: $node) -> ControlFlow<()> {
                self.0.$hook(node).map_break(|value| self.1 = Some(value))
            })*
        }
    };
}

hand_on! {
    Query: pre_visit_query post_visit_query;
    ObjectName: pre_visit_relation post_visit_relation;
    TableFactor: pre_visit_table_factor post_visit_table_factor;
    Expr: pre_visit_expr post_visit_expr;
    Statement: pre_visit_statement post_visit_statement;
    ValueWithSpan: pre_visit_value post_visit_value;
    Select: pre_visit_select post_visit_select;
    Ident: pre_visit_ident post_visit_ident;
    OrderBy: pre_visit_order_by post_visit_order_by;
    OrderByExpr: pre_visit_order_by_expr post_visit_order_by_expr;
    GroupByExpr: pre_visit_group_by post_visit_group_by;
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use sqlparser::ast::Value;
    use sqlparser::dialect::GenericDialect;
    use sqlparser::parser::Parser;

    use super::*;

    struct NullsUntilText;

    impl VisitorMut for NullsUntilText {
        type Break = String;

        fn pre_visit_value(&mut self, value: &mut ValueWithSpan) -> ControlFlow<String> {
            if let Value::SingleQuotedString(text) = &value.value {
                return ControlFlow::Break(text.clone());
            }
            value.value = Value::Null;
            ControlFlow::Continue(())
        }
    }

    #[test]
    fn a_walk_ends_where_its_visitor_breaks_off() {
        let mut tree = Parser::parse_sql(&GenericDialect, "SELECT 1, (SELECT 'here'), 2").unwrap();
        assert_eq!(walk_mut(&mut tree, &mut NullsUntilText), ControlFlow::Break("here".to_owned()));
        assert_eq!(tree[0].to_string(), "SELECT NULL, (SELECT 'here'), 2");
    }
}
