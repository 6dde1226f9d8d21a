//! Lists the fields and paths that the SELECT of a COPY reads, so that the decoder can report a file that lacks one.

use std::collections::HashMap;

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::Expr;
use stevedore_compute::expand::ElementColumn;
use stevedore_compute::functions::variant::paths::{for_each_read, is_column_path};
use stevedore_decode::binding::{Read, Selection, Step};
use stevedore_decode::spec::ColumnSource;
use stevedore_decode::variant::PathStep;
use stevedore_types::schema::Column;

use super::compile::direct_decoding::cast_chain;
use super::select::Select;
use super::sources::{SourceColumn, Sources};

/// `select` must not be pruned yet.
pub(super) fn selection_of(select: &Select, sources: &Sources, targets: &[&Column]) -> Selection {
    let mut collector = Collector::default();
    let mut positions = HashMap::new();
    for (name, source) in sources.iter() {
        let SourceColumn::Decoded(column) = source else { continue };
        let path = match &column.source {
            ColumnSource::Name(field) => vec![Step::Field(field.clone())],
            ColumnSource::WholeRow => Vec::new(),
            ColumnSource::Position(position) => {
                positions.insert(name, *position);
                continue;
            }
        };
        collector.roots.insert(
            name.clone(),
            Read { is_column: !path.is_empty(), path, is_direct: true, target: None, group: None },
        );
    }
    for level in &select.levels {
        let value = level.expansion.outputs.iter().position(|output| *output == ElementColumn::Value);
        if let Some((value, array)) = value.zip(level.arguments.first())
            && let [array] = collector.reads_in(array).as_mut_slice()
        {
            let is_plain = level
                .expansion
                .json
                .as_ref()
                .is_some_and(|options| !options.recursive && options.path.is_empty());
            array.is_direct &= is_plain && level.arguments.iter().all(is_unchanged);
            array.path.push(Step::Element);
            collector.roots.insert(level.fields[value].name().clone(), array.clone());
        }
    }
    let mut selection = Selection::default();
    for (expr, target) in select.projection.iter().zip(targets) {
        let is_optional = target.default.as_ref().is_some_and(|sql| sql.eq_ignore_ascii_case("NULL"));
        collector.add(expr, Some(target), is_optional);
        if let Some(position) = cast_chain(expr).and_then(|(name, _)| positions.get(&name).copied()) {
            selection.positions.push((target.name.clone(), position));
        }
    }
    for level in &select.levels {
        // OUTER keeps a row that lacks the array. The columns that read its elements decide whether they need it.
        level.arguments.iter().for_each(|expr| collector.add(expr, None, level.expansion.outer));
        level.filter.iter().for_each(|expr| collector.add(expr, None, false));
    }
    select.filter.iter().for_each(|expr| collector.add(expr, None, false));
    Selection { reads: collector.reads, ..selection }
}

#[derive(Default)]
struct Collector {
    /// Where each column of the plan comes from.
    roots: HashMap<String, Read>,
    reads: Vec<Read>,
}

impl Collector {
    fn reads_in(&self, expr: &Expr) -> Vec<Read> {
        let mut reads = Vec::new();
        for_each_read(expr, &mut |column, steps| {
            let Some(mut read) = self.roots.get(&column.name).cloned() else { return };
            read.path.extend(steps.into_iter().map(|step| match step {
                PathStep::Field(name) => Step::Field(name),
                PathStep::Index(_) => Step::Element,
            }));
            reads.push(read);
        });
        reads
    }

    fn add(&mut self, expr: &Expr, target: Option<&Column>, is_declared_optional: bool) {
        let _ = expr.apply(|expr| {
            let handles_null = |expr: &Expr| tests_null(expr) || has_alternatives(expr);
            if !handles_null(expr) && expr.exists(|part| Ok(handles_null(part)))? {
                return Ok(TreeNodeRecursion::Continue);
            }
            let shared_group = has_alternatives(expr).then_some(self.reads.len());
            let is_optional = is_declared_optional || tests_null(expr);
            for mut read in self.reads_in(expr) {
                let group = (!is_optional).then_some(shared_group.unwrap_or(self.reads.len()));
                // An array may be empty.
                while read.path.pop_if(|step| *step == Step::Element).is_some() {}
                if !read.path.is_empty() {
                    self.reads.push(Read { group, target: target.map(|column| column.name.clone()), ..read });
                }
            }
            Ok(TreeNodeRecursion::Jump)
        });
    }
}

/// Whether an expression is a column or a path of one.
fn is_unchanged(expr: &Expr) -> bool {
    matches!(expr, Expr::Column(_)) || is_column_path(expr)
}

/// Whether an expression returns the first of its operands that is not NULL.
fn has_alternatives(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) => matches!(call.name(), "coalesce" | "nvl" | "nvl2"),
        Expr::Case(case) => case.when_then_expr.iter().all(|(when, _)| tests_null(when)),
        _ => false,
    }
}

fn tests_null(expr: &Expr) -> bool {
    matches!(expr, Expr::IsNull(_) | Expr::IsNotNull(_))
}
