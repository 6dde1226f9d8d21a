//! Moves casts from the SELECT of a COPY into the decoder.
//!
//! A column that is only cast, or loaded unchanged, is decoded directly to its final type, so text is parsed once. This
//! optimization is disabled if there is a WHERE, because rows that it filters out must not be rejected for an invalid value.

use std::collections::{HashMap, HashSet};

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::ScalarFunction;
use stevedore_compute::error::from_datafusion;
use stevedore_compute::functions::CAST;
use stevedore_decode::cast::CastContext;
use stevedore_decode::spec::ColumnSource;
use stevedore_query::scans::file_columns::FileColumn;
use stevedore_types::Result;
use stevedore_types::sql_type::SqlType;

use super::by_select::SelectCompiler;
use super::has_default;
use crate::transform::select::Select;
use crate::transform::sources::{SourceColumn, Sources};

pub(super) struct DirectDecoding {
    /// The index of the target, for each source column that is decoded for a single one.
    pub(super) target_of_source: HashMap<String, usize>,
    /// For each target, the source column that is loaded unchanged, and whose rows can ask for the target's default.
    pub(super) source_of_target: Vec<Option<String>>,
    /// The source columns that are decoded to the type of a cast in the SELECT, which may change their values.
    pub(super) cast_sources: HashSet<String>,
}

impl DirectDecoding {
    /// Changes the types of `sources`, and removes the casts that this replaces from `select`.
    pub(super) fn plan(
        compiler: &SelectCompiler<'_>,
        select: &mut Select,
        sources: &mut Sources,
    ) -> Result<Self> {
        let mut direct = Self {
            target_of_source: HashMap::new(),
            source_of_target: vec![None; compiler.targets.len()],
            cast_sources: HashSet::new(),
        };
        direct.allow_defaults(compiler, &select.projection, sources);
        if select.filter.is_none() && select.levels.is_empty() {
            direct.move_casts(compiler, &mut select.projection, sources)?;
        }
        Ok(direct)
    }

    /// A field that is selected as is can ask for its target's default, even if the decoder does not cast it.
    fn allow_defaults(&mut self, compiler: &SelectCompiler<'_>, projection: &[Expr], sources: &mut Sources) {
        for (index, (expr, target)) in projection.iter().zip(compiler.targets).enumerate() {
            if let Some(selected) = expr.try_as_col()
                && let Some(SourceColumn::Decoded(column)) = sources.get_mut(&selected.name)
                && has_default(target, compiler.request, compiler.contract)
            {
                column.has_default = true;
                self.source_of_target[index] = Some(selected.name.clone());
            }
        }
    }

    fn move_casts(
        &mut self,
        compiler: &SelectCompiler<'_>,
        projection: &mut [Expr],
        sources: &mut Sources,
    ) -> Result<()> {
        let uses = count_uses(projection);
        for (index, (expr, target)) in projection.iter_mut().zip(compiler.targets).enumerate() {
            let Some((name, cast_type)) = cast_chain(expr) else { continue };
            let has_cast = cast_type.is_some();
            let may_move = compiler.request.format.kind.is_text()
                || (sources.get_mut(&name).zip(cast_type.as_ref()))
                    .is_some_and(|(source, to)| is_silent_in_decoder(&source.sql_type(), to));
            let options = &compiler.casts[index];
            let keeps_cast = has_cast && options.lossless && !(options.accepts_codes && may_move);
            if uses.get(&name) != Some(&1) || keeps_cast {
                continue;
            }
            let ty = cast_type.unwrap_or_else(|| target.ty.clone());
            match sources.get_mut(&name) {
                Some(SourceColumn::File(FileColumn::Folder(column))) if !(has_cast && options.lossless) => {
                    column.context =
                        CastContext { column_number: index + 1, column_name: target.name.clone() };
                    column.ty = ty;
                }
                Some(SourceColumn::Decoded(column)) if column.source != ColumnSource::WholeRow => {
                    column.ty = Some(ty);
                    if !has_cast {
                        column.name.clone_from(&target.name);
                        column.nullable = target.nullable;
                        column.has_default = has_default(target, compiler.request, compiler.contract);
                        self.source_of_target[index] = Some(name.clone());
                    }
                    if has_cast {
                        self.cast_sources.insert(name.clone());
                    }
                    self.target_of_source.insert(name, index);
                }
                _ => continue,
            }
            if has_cast {
                *expr = drop_innermost_cast(std::mem::take(expr))?;
            }
        }
        Ok(())
    }
}

/// A decoder that is not lossless reports the digits that other casts of binary values are allowed to lose.
fn is_silent_in_decoder(from: &SqlType, to: &SqlType) -> bool {
    let is_between_numbers = from.is_numeric() && to.is_numeric() && *to != SqlType::Float64;
    *from == SqlType::String || *to == SqlType::Variant || from == to || is_between_numbers
}

/// How often the expressions read each column.
fn count_uses(projection: &[Expr]) -> HashMap<String, usize> {
    let mut uses = HashMap::new();
    for (column, count) in projection.iter().flat_map(Expr::column_refs_counts) {
        *uses.entry(column.name.clone()).or_default() += count;
    }
    uses
}

/// If the expression is a column wrapped only in casts, returns its name and the type of the innermost cast.
pub(in crate::transform) fn cast_chain(expr: &Expr) -> Option<(String, Option<SqlType>)> {
    match expr {
        Expr::Column(column) => Some((column.name.clone(), None)),
        Expr::ScalarFunction(ScalarFunction { func, args }) if func.name() == CAST => {
            let [inner, Expr::Literal(ty, _)] = args.as_slice() else { return None };
            let (name, innermost) = cast_chain(inner)?;
            match innermost {
                Some(_) => Some((name, innermost)),
                None => Some((name, Some(SqlType::parse(ty.try_as_str().flatten()?).ok()?))),
            }
        }
        _ => None,
    }
}

fn drop_innermost_cast(expr: Expr) -> Result<Expr> {
    expr.transform_up(|expr| {
        Ok(match expr {
            Expr::ScalarFunction(ScalarFunction { func, mut args })
                if func.name() == CAST && matches!(args.first(), Some(Expr::Column(_))) =>
            {
                Transformed::new(args.swap_remove(0), true, TreeNodeRecursion::Stop)
            }
            other => Transformed::no(other),
        })
    })
    .data()
    .map_err(|e| from_datafusion(&e))
}
