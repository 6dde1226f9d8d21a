//! Compiles the SELECT of a COPY into expressions over decoded columns.
//!
//! If the SELECT depends on the types or the number of a file's columns, the transform is valid only for files with those
//! columns, and the decode spec records this.

use std::collections::HashSet;
use std::sync::{Arc, OnceLock};

use chrono::{DateTime, Utc};
use datafusion::execution::session_state::SessionState;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::utils::collect_columns;
use stevedore_compute::error::from_datafusion;
use stevedore_compute::functions;
use stevedore_compute::functions::cast::{Edit, FieldFormat};
use stevedore_decode::binding::{Contract, Selection};
use stevedore_decode::spec::{CastOptions, DecodeSpec, ExpectedColumns};
use stevedore_query::planning::optimizer::optimizes_scans;
use stevedore_query::planning::{coercion, parse};
use stevedore_types::schema::Column;
use stevedore_types::{Error, Result};

use super::direct_decoding::DirectDecoding;
use super::used_columns::UsedColumns;
use super::{Compiled, mark_path_fallbacks};
use crate::transform::analyze::analyze;
use crate::transform::expand::Level;
use crate::transform::file_constants::evaluated_once;
use crate::transform::input::InputColumns;
use crate::transform::paths::Documents;
use crate::transform::rules::with_epochs;
use crate::transform::select::Select;
use crate::transform::sources::{Sources, source_columns};
use crate::transform::star::{self, Star};
use crate::transform::typed_values::keep_types;
use crate::transform::{OutputSource, TransformRequest, aliases, reads, text_order};

pub(super) struct SelectCompiler<'a> {
    pub(super) state: &'a SessionState,
    pub(super) request: &'a TransformRequest<'a>,
    pub(super) targets: &'a [&'a Column],
    /// One for each target.
    pub(super) casts: &'a [CastOptions],
    pub(super) now: DateTime<Utc>,
    pub(super) contract: &'a Contract,
}

/// The SELECT, with its names resolved and one expression for each target.
struct Planned {
    select: Select,
    sources: Sources,
    /// For each target, the notation of the field that its value comes from.
    formats: Vec<Option<FieldFormat>>,
    selection: Selection,
    star: Option<Star>,
}

/// The physical form of a [`Select`].
struct Expressions {
    filter: Option<Arc<dyn PhysicalExpr>>,
    levels: Vec<Level>,
    projection: Vec<Arc<dyn PhysicalExpr>>,
}

impl SelectCompiler<'_> {
    pub(super) async fn compile(&self) -> Result<Compiled> {
        let Planned { mut select, mut sources, formats, selection, star } = self.plan().await?;
        let direct = DirectDecoding::plan(self, &mut select, &mut sources)?;
        let mut documents = self.plan_documents(&mut select, &sources)?;
        let mut expressions = self.compile_expressions(select, &sources, &documents)?;

        // Only used columns are decoded, so the column indexes change.
        let names = expressions.used_names();
        documents.retain(&names);
        let used =
            UsedColumns::new(&sources, &direct, |name| names.contains(name) || documents.contains(name));
        let (paths, input) = documents.compile(used.fields.clone(), &names);
        expressions.bind(&input)?;
        if optimizes_scans(self.request.settings) {
            expressions.evaluate_constants_once(&used)?;
        }

        let mut spec = DecodeSpec::new(self.request.format.clone(), used.decoded);
        spec.numbers = used.numbers;
        spec.row_paths.clone_from(&paths.of_decoder);
        spec.selection = Arc::new(selection);
        if let Some(star) = &star {
            star::check_other_fields(&mut spec, star.width, self.request.table);
        }
        mark_path_fallbacks(&mut spec, &used.path_fallbacks);
        if (used.has_file_types || star.is_some()) && self.request.format.kind.says_columns() {
            spec.expected = Some(Arc::new(ExpectedColumns::Same(self.request.source_columns.to_vec())));
        }
        Ok(Compiled {
            spec,
            file_columns: used.file_columns,
            path_fallbacks: used.path_fallbacks,
            paths,
            filter: expressions.filter,
            levels: expressions.levels,
            sources: self.output_sources(expressions.projection, formats, &direct, &input),
            decoded_for: used.decoded_for,
            cast_columns: used.cast_columns,
            record_columns: star.filter(|star| !star.is_beside_positions).map(|star| {
                self.targets
                    .iter()
                    .skip(star.start)
                    .take(star.width)
                    .map(|column| column.name.clone())
                    .collect()
            }),
        })
    }

    async fn plan(&self) -> Result<Planned> {
        let Self { state, request, targets, casts, contract, .. } = *self;
        let mut statement = parse(request.sql)?;
        aliases::expand(&mut statement, request, state)?;
        let comparison_note = text_order::check(&statement, request.format.kind, contract)?;
        let star = star::expand(&mut statement, request, targets)?;
        let star_width = star.as_ref().map(|star| star.width);
        let mut sources = source_columns(&statement, request, star_width, contract);
        let (mut select, formats) = analyze(state, statement, request, &sources).await?;
        if select.projection.len() != targets.len() {
            return Err(Error::invalid(format!(
                "the SELECT of the COPY returns {} columns, but {} are expected",
                select.projection.len(),
                targets.len()
            )));
        }
        for ((expr, cast), target) in select.projection.iter_mut().zip(casts).zip(targets) {
            *expr = with_epochs(std::mem::take(expr).unalias(), &cast.epochs);
            coercion::fit_to_target(expr, &target.ty);
        }

        let mut selection = reads::selection_of(&select, &sources, targets);
        selection.notes.extend(comparison_note);
        selection.has_fixed_columns =
            star.as_ref().is_none_or(|star| star.start + star.width < targets.len());

        select.prune().map_err(|e| from_datafusion(&e))?;
        if optimizes_scans(request.settings) {
            let timezone = functions::cast_options(request.settings)?.timezone;
            keep_types(&mut select, &mut sources, request, &timezone).map_err(|e| from_datafusion(&e))?;
        }
        Ok(Planned { select, sources, formats, selection, star })
    }

    /// Replaces paths into JSON documents with columns, which are extracted in one pass.
    fn plan_documents(&self, select: &mut Select, sources: &Sources) -> Result<Documents> {
        if !optimizes_scans(self.request.settings) {
            return Ok(Documents::default());
        }
        let types = sources.iter().map(|(name, column)| (name.clone(), column.sql_type()));
        let Select { filter, levels, projection } = select;
        Documents::plan(types, self.request.format.kind, filter.as_mut(), levels, projection)
    }

    fn compile_expressions(
        &self,
        select: Select,
        sources: &Sources,
        documents: &Documents,
    ) -> Result<Expressions> {
        let Self { state, now, .. } = *self;
        let fields = sources.iter().map(|(name, column)| column.sql_type().to_field(name, true));
        let mut available = InputColumns::new(fields.chain(documents.fields()).collect());
        let filter = match select.filter {
            Some(filter) => Some(available.compile(state, filter, now)?.0),
            None => None,
        };
        let mut levels = Vec::new();
        for level in select.levels {
            levels
                .push(Level::compile(level, &mut available, |expr, input| input.compile(state, expr, now))?);
        }
        let mut projection = Vec::new();
        for (expr, target) in select.projection.into_iter().zip(self.targets) {
            let (expr, field) = available.compile(state, expr, now)?;
            stevedore_decode::cast::check_field(&field, &target.ty)
                .map_err(|e| e.context(format!("column '{}'", target.name)))?;
            projection.push(expr);
        }
        Ok(Expressions { filter, levels, projection })
    }

    fn output_sources(
        &self,
        projection: Vec<Arc<dyn PhysicalExpr>>,
        formats: Vec<Option<FieldFormat>>,
        direct: &DirectDecoding,
        input: &InputColumns,
    ) -> Vec<OutputSource> {
        let mut sources = Vec::new();
        for (index, (expr, mut format)) in projection.into_iter().zip(formats).enumerate() {
            if format.is_none() && self.targets[index].ty.is_numeric() {
                // Text that is not from a field may still be in the file's notation, but its decimal point is a decimal point.
                format = FieldFormat::loaded(self.request.format).map(|loaded| loaded.after(Edit::Normalize));
            }
            // The input lacks a column that the expressions were simplified not to read.
            let direct = direct.source_of_target[index].as_ref().and_then(|name| input.index_of(name).ok());
            sources.push(OutputSource::Expression { expr, direct, format, field: OnceLock::new() });
        }
        sources
    }
}

impl Expressions {
    /// The names of the input columns that are read.
    fn used_names(&self) -> HashSet<String> {
        // After the first level, expressions read the output of the level before.
        let of_records = self.levels.first().map_or(&self.projection, |level| &level.inputs);
        let columns = of_records.iter().chain(&self.filter).flat_map(collect_columns);
        columns.map(|column| column.name().to_owned()).collect()
    }

    fn bind(&mut self, input: &InputColumns) -> Result<()> {
        let of_records = self.levels.first_mut().map_or(&mut self.projection, |level| &mut level.inputs);
        for expr in of_records.iter_mut().chain(&mut self.filter) {
            *expr = input.bind(Arc::clone(expr))?;
        }
        Ok(())
    }

    /// Evaluates the parts that depend only on the file once for each batch.
    fn evaluate_constants_once(&mut self, used: &UsedColumns) -> Result<()> {
        if self.levels.is_empty() {
            for expr in &mut self.projection {
                *expr = evaluated_once(Arc::clone(expr), |index| used.is_constant_in_batch(index))?;
            }
        }
        Ok(())
    }
}
