//! Compiles the SELECT of a COPY into expressions over decoded columns.
//!
//! A column that is only cast, or loaded unchanged, is decoded directly to its final type, so text is parsed once. This
//! optimization is disabled if there is a WHERE, because rows that it filters out must not be rejected for an invalid value.
//!
//! If the SELECT depends on the types or the number of a file's columns, the transform is valid only for files with those
//! columns, and the decode spec records this.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use arrow::datatypes::Field;
use chrono::{DateTime, Utc};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column as PhysicalColumn;
use datafusion::physical_expr::utils::collect_columns;
use stevedore_compute::error::from_datafusion;
use stevedore_compute::functions::cast::{Edit, FieldFormat};
use stevedore_compute::functions::{self, CAST};
use stevedore_decode::binding::{Contract, Selection};
use stevedore_decode::cast::CastContext;
use stevedore_decode::parse::notation::Notation;
use stevedore_decode::spec::{CastOptions, ColumnSource, DecodeSpec, ExpectedColumns, OutputColumn};
use stevedore_query::planning::optimizer::optimizes_scans;
use stevedore_query::planning::{coercion, parse};
use stevedore_query::scans::file_columns::FileColumn;
use stevedore_query::scans::hive_partitions::HivePartitionColumn;
use stevedore_query::scans::row_filter::{exact_row_filter, row_filter};
use stevedore_query::session::QueryEngine;
use stevedore_types::file_format::MissingFieldAs;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::schema::{Column, TableSchema, checks};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::analyze::analyze;
use super::checks::Checks;
use super::defaults::DefaultValue;
use super::expand::Level;
use super::file_constants::evaluated_once;
use super::input::InputColumns;
use super::paths::{Documents, PathExtraction};
use super::rules::{LoadRules, with_epochs};
use super::select::Select;
use super::sources::{SourceColumn, source_columns};
use super::typed_values::keep_types;
use super::{Output, OutputSource, PathFallback, Transform, TransformRequest, reads, star, text_order};

impl Transform {
    /// Compiles the row transform of a COPY.
    ///
    /// # Errors
    /// Invalid input for unknown columns, a wrong number of expressions, or types that can never be cast. Not supported for
    /// anything other than a plain SELECT … WHERE.
    pub async fn compile(engine: &QueryEngine, request: TransformRequest<'_>) -> Result<Self> {
        Self::compile_with(engine, request, &LoadRules::default()).await
    }

    /// Like [`Transform::compile`], with the rules of a load.
    pub(crate) async fn compile_with(
        engine: &QueryEngine,
        request: TransformRequest<'_>,
        rules: &LoadRules,
    ) -> Result<Self> {
        let checks = checks::applicable(&rules.checks, request.table)?;
        let checks = Checks::compile(engine, &checks, request.table).await?;
        let state = engine.session_for(request.sql, request.settings)?;
        let mut cast = functions::cast_options(request.settings)?;
        cast.invalid_json_as_null = request.disable_variant_check;
        let for_defaults = cast.clone();
        let contract = &rules.contract;
        cast.lossless = request.lossless;
        cast.is_strict = contract.is_strict();
        cast.notation = Notation::of(request.format);
        let now = PlanOptions::from_settings(request.settings)?.statement_start();
        let mut targets = target_columns(request.table, request.field_ids)?;
        let (matched, rescued) = (targets.len(), rescued_column(request.table, request.settings)?);
        targets.extend(rescued);
        let casts: Vec<CastOptions> = targets.iter().map(|column| rules.cast_of(column, &cast)).collect();
        let mut compiled = if request.sql.is_empty() {
            by_match(&request, &targets, matched, contract)
        } else {
            by_select(&state, &request, &targets, &casts, now, contract).await?
        };
        compiled.spec.case_sensitive = request.case_sensitive;
        compiled.spec.evolves = request.evolves;
        compiled.spec.detects_utf8 = contract.is_strict() && request.lossless;
        compiled.spec.cast = cast.clone();
        let cast_of =
            |target: &Option<usize>| target.and_then(|target| casts.get(target)).unwrap_or(&cast).clone();
        compiled.spec.column_casts = compiled.decoded_for.iter().map(cast_of).collect();
        compiled.spec.findings.clone_from(&rules.findings);
        compiled.spec.contract = Arc::clone(contract);
        let selection = Arc::make_mut(&mut compiled.spec.selection);
        let empty_file_columns = usize::from(contract.rules.empty_file_column.is_some());
        selection.has_fixed_columns |= targets.len() + empty_file_columns < request.table.columns.len();
        for source in &compiled.sources {
            if let OutputSource::Expression { direct: Some(column), .. } = source {
                selection.stored_as_decoded.insert(*column);
            }
        }
        compiled.spec.keeps_faults = true;
        let mut sources: HashMap<i32, (usize, OutputSource)> = targets
            .iter()
            .zip(compiled.sources)
            .enumerate()
            .map(|(index, (column, source))| (column.id, (index + 1, source)))
            .collect();
        let outputs = request
            .table
            .columns
            .iter()
            .enumerate()
            .map(|(index, column)| {
                let (number, source) =
                    sources.remove(&column.id).unwrap_or((index + 1, OutputSource::Default));
                let is_direct = matches!(source, OutputSource::Expression { direct: Some(_), .. });
                let default =
                    if is_direct && column.default.is_none() && has_default(column, &request, contract) {
                        DefaultValue::zero(&state, column, number, &for_defaults, now)?
                    } else {
                        DefaultValue::compile(&state, column, number, &for_defaults, now)?
                    };
                Ok(Output {
                    column: column.clone(),
                    number,
                    source,
                    default,
                    is_default_refused: contract.rules.refused_defaults.contains(&column.id),
                    cast: rules.cast_of(column, &cast),
                })
            })
            .collect::<Result<Vec<_>>>()?;
        let input = Arc::clone(&compiled.paths.before_filter.schema);
        let decoded: Vec<Option<usize>> = (0..input.fields().len())
            .map(|column| (column < compiled.spec.columns.len()).then_some(column))
            .collect();
        let is_optimized = optimizes_scans(request.settings);
        let filter = compiled.filter.as_ref().filter(|_| is_optimized);
        let exact = filter.and_then(|filter| exact_row_filter(filter, &input, &decoded));
        let is_filtered_by_decoder = exact.is_some();
        let row_filter = exact.or_else(|| row_filter(filter?, &input, &decoded));
        let name_of = |target: Option<usize>| Some(targets.get(target?)?.name.clone());
        Ok(Self {
            decoded_for: compiled.decoded_for.into_iter().map(name_of).collect(),
            decoded_columns: decoded_columns(&outputs, &compiled.spec)
                .filter(|_| is_optimized && compiled.file_columns.is_empty() && compiled.levels.is_empty()),
            is_filtered_by_decoder,
            row_filter,
            spec: compiled.spec,
            file_columns: compiled.file_columns,
            path_fallbacks: compiled.path_fallbacks,
            input,
            paths: compiled.paths,
            filter: compiled.filter,
            levels: compiled.levels,
            has_empty_expansions: Arc::clone(&rules.has_empty_expansions),
            outputs,
            checks,
            schema: request.table.to_arrow(),
            foreign_types: Vec::new(),
            cast,
            scan_start_us: now.timestamp_micros(),
        })
    }
}

/// Maps each table column to its decoded column, or to `None` for its default. Returns `None` if any column is computed.
fn decoded_columns(outputs: &[Output], spec: &DecodeSpec) -> Option<Vec<Option<usize>>> {
    let columns = outputs.iter().map(|output| match &output.source {
        OutputSource::Default => Some(None),
        OutputSource::Expression { expr, .. } => {
            let column = expr.as_any().downcast_ref::<PhysicalColumn>()?.index();
            let decoded = spec.columns.get(column)?.ty.as_ref()?;
            (*decoded == output.column.ty).then_some(Some(column))
        }
    });
    columns.collect()
}

/// The common result of both compilation paths.
struct Compiled {
    spec: DecodeSpec,
    file_columns: Vec<FileColumn>,
    path_fallbacks: Vec<PathFallback>,
    paths: PathExtraction,
    filter: Option<Arc<dyn PhysicalExpr>>,
    levels: Vec<Level>,
    /// One for each target column.
    sources: Vec<OutputSource>,
    /// For each decoded column, its target column, if it feeds exactly one.
    decoded_for: Vec<Option<usize>>,
}

/// The table columns with these ids, or all columns if there are no ids.
pub(crate) fn target_columns<'a>(table: &'a TableSchema, field_ids: &[i32]) -> Result<Vec<&'a Column>> {
    if field_ids.is_empty() {
        return Ok(table.columns.iter().collect());
    }
    let columns: HashMap<i32, &Column> = table.columns.iter().map(|column| (column.id, column)).collect();
    let column = |id: &i32| {
        columns
            .get(id)
            .copied()
            .ok_or_else(|| Error::internal(format!("the table has no column with id {id}")))
    };
    field_ids.iter().map(column).collect()
}

/// The RESCUED_DATA_COLUMN of a load. It is not among the target columns.
fn rescued_column<'a>(
    table: &'a TableSchema,
    settings: &HashMap<String, String>,
) -> Result<Option<&'a Column>> {
    let name = PlanOptions::from_settings(settings)?.load_rules.rescued_data_column;
    let missing =
        |name| Error::invalid(format!("the RESCUED_DATA_COLUMN '{name}' is no longer in the table"));
    name.map(|name| table.column(&name).ok_or_else(|| missing(name))).transpose()
}

/// Whether a column has a value for FIELD_DEFAULT: its DEFAULT or, if it is NOT NULL, the zero of its type. With schema
/// evolution, columns missing from a file get their defaults regardless of MISSING_FIELD_AS, but that must not turn into a zero
/// for a NOT NULL column.
fn has_default(column: &Column, request: &TransformRequest<'_>, contract: &Contract) -> bool {
    let is_asked_for = !request.evolves || request.format.missing_field_as == MissingFieldAs::FieldDefault;
    column.default.is_some() || !column.nullable && is_asked_for && !contract.rules.only_declared_defaults
}

/// The target after the first `matched`, if any, is the RESCUED_DATA_COLUMN.
fn by_match(
    request: &TransformRequest<'_>,
    targets: &[&Column],
    matched: usize,
    contract: &Contract,
) -> Compiled {
    let positional = request.format.is_positional();
    let mut columns: Vec<OutputColumn> = Vec::new();
    let (mut file_columns, mut path_fallbacks) = (Vec::new(), Vec::new());
    let (mut decoded, mut of_file) = (Vec::new(), Vec::new());
    for (index, column) in targets[..matched].iter().enumerate() {
        let folder = request.folders.key_for(&column.name, contract, request.case_sensitive).map(|folder| {
            HivePartitionColumn {
                folder: folder.to_owned(),
                ty: column.ty.clone(),
                context: CastContext { column_number: index + 1, column_name: column.name.clone() },
            }
        });
        if let Some(folder) = folder {
            if positional && request.folders.records_lack_them {
                file_columns.push(FileColumn::Folder(folder));
                of_file.push(index);
                continue;
            }
            // Positional records with a field for every column contain the partition columns too.
            if !positional {
                path_fallbacks.push(PathFallback { column: columns.len(), folder });
            }
        }
        columns.push(OutputColumn {
            name: column.name.clone(),
            ty: Some(column.ty.clone()),
            source: if positional {
                ColumnSource::Position(columns.len())
            } else {
                ColumnSource::Name(column.name.clone())
            },
            nullable: column.nullable,
            has_default: has_default(column, request, contract),
        });
        decoded.push(index);
    }
    decoded.extend(matched..targets.len());
    // The input order, with decoded columns first.
    let order: Vec<usize> = decoded.iter().chain(&of_file).copied().collect();
    let fields: Vec<Field> = order
        .iter()
        .filter_map(|index| Some(targets.get(*index)?.ty.to_field(&format!("c{index}"), true)))
        .collect();
    let (paths, input) = Documents::default().compile(fields, &HashSet::new());
    let mut places = vec![0; order.len()];
    order.iter().enumerate().for_each(|(place, index)| places[*index] = place);
    let source = |place: usize| OutputSource::Expression {
        expr: Arc::new(PhysicalColumn::new(input.schema.field(place).name(), place)),
        direct: Some(place),
        format: None,
        field: OnceLock::new(),
    };
    let sources = places.into_iter().map(source).collect();
    let fields = columns.len();
    let mut spec = DecodeSpec::new(request.format.clone(), columns);
    if let Some(rescued) = targets.get(matched) {
        spec.rescue_into(&rescued.name);
    }
    spec.of_table = !positional;
    if positional {
        spec.record_fields = Some(fields);
        let positions = spec.matched_columns().iter().map(|column| column.name.clone()).zip(0..).collect();
        spec.selection = Arc::new(Selection { positions, ..Selection::default() });
    }
    if !of_file.is_empty() {
        spec.numbers = decoded.iter().map(|index| index + 1).collect();
    }
    if !positional {
        let names = request.table.columns.iter().map(|column| column.name.clone());
        spec.table = Some(Arc::new(names.collect()));
    }
    mark_path_fallbacks(&mut spec, &path_fallbacks);
    let decoded_for = decoded.into_iter().map(Some).collect();
    Compiled {
        spec,
        file_columns,
        path_fallbacks,
        paths,
        filter: None,
        levels: Vec::new(),
        sources,
        decoded_for,
    }
}

/// Makes the decoder mark rows that lack a column whose value can come from the path.
fn mark_path_fallbacks(spec: &mut DecodeSpec, path_fallbacks: &[PathFallback]) {
    for fallback in path_fallbacks {
        if let Some(column) = spec.columns.get_mut(fallback.column) {
            column.has_default = true;
            spec.said_elsewhere.push(column.name.clone());
        }
    }
}

async fn by_select(
    state: &SessionState,
    request: &TransformRequest<'_>,
    targets: &[&Column],
    casts: &[CastOptions],
    now: DateTime<Utc>,
    contract: &Contract,
) -> Result<Compiled> {
    let mut statement = parse(request.sql)?;
    super::aliases::expand(&mut statement, request, state)?;
    let comparison_note = text_order::check(&statement, request.format.kind, contract)?;
    let star = star::expand(&mut statement, request, targets, contract)?;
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
    selection.has_fixed_columns = star.as_ref().is_none_or(|star| star.start + star.width < targets.len());
    selection.notes.extend(comparison_note);
    if let Some(star) = star.filter(|star| !star.is_expanded) {
        let supplied = targets.iter().skip(star.start).take(star.width);
        selection.positions = supplied.map(|column| column.name.clone()).zip(0..).collect();
        let fields: Vec<&str> = request.source_columns.iter().map(|(name, _)| name.as_str()).collect();
        selection.notes.extend(selection.misplaced_field(&fields));
    }
    select.prune().map_err(|e| from_datafusion(&e))?;
    if optimizes_scans(request.settings) {
        let timezone = functions::cast_options(request.settings)?.timezone;
        keep_types(&mut select, &mut sources, request, &timezone).map_err(|e| from_datafusion(&e))?;
    }
    let Select { mut filter, mut levels, mut projection } = select;
    let mut uses: HashMap<String, usize> = HashMap::new();
    for expr in projection.iter().chain(&filter) {
        count_columns(expr, &mut uses)?;
    }
    let selected: Vec<Option<String>> =
        projection.iter().map(|expr| Some(expr.try_as_col()?.name.clone())).collect();
    let mut direct: Vec<Option<String>> = vec![None; projection.len()];
    // A column decoded for a single target is identified in messages by that target's number.
    let mut numbers: HashMap<String, usize> = HashMap::new();
    if filter.is_none() && levels.is_empty() {
        for (index, ((expr, target), direct)) in
            projection.iter_mut().zip(targets).zip(&mut direct).enumerate()
        {
            let Some((name, innermost)) = cast_chain(expr) else { continue };
            let lossless = casts.get(index).is_some_and(|cast| cast.lossless);
            let column = match sources.get_mut(&name) {
                Some(SourceColumn::Decoded(column)) => column,
                Some(SourceColumn::File(FileColumn::Folder(column)))
                    if uses.get(&name) == Some(&1) && !(lossless && innermost.is_some()) =>
                {
                    column.context =
                        CastContext { column_number: index + 1, column_name: target.name.clone() };
                    column.ty = innermost.clone().unwrap_or_else(|| target.ty.clone());
                    if innermost.is_some() {
                        *expr = drop_innermost_cast(expr.clone())?;
                    }
                    continue;
                }
                _ => continue,
            };
            if uses.get(&name) != Some(&1) || column.source == ColumnSource::WholeRow {
                continue;
            }
            if lossless && innermost.is_some() {
                // The decoder would reject values that this explicit cast is allowed to change.
                continue;
            }
            numbers.insert(name.clone(), index + 1);
            match innermost {
                Some(ty) => {
                    column.ty = Some(ty);
                    *expr = drop_innermost_cast(expr.clone())?;
                }
                None => {
                    column.ty = Some(target.ty.clone());
                    column.name.clone_from(&target.name);
                    column.nullable = target.nullable;
                    column.has_default = has_default(target, request, contract);
                    *direct = Some(name);
                }
            }
        }
    }
    // A field that is selected as is can ask for its target's default, even if the decoder does not cast it.
    for ((name, target), direct) in selected.into_iter().zip(targets).zip(&mut direct) {
        if let Some(SourceColumn::Decoded(column)) = name.as_ref().and_then(|name| sources.get_mut(name))
            && has_default(target, request, contract)
        {
            column.has_default = true;
            *direct = name;
        }
    }

    let types = sources.iter().map(|(name, column)| (name.clone(), column.sql_type()));
    let mut documents = match optimizes_scans(request.settings) {
        true => Documents::plan(types, request.format.kind, filter.as_mut(), &mut levels, &mut projection)?,
        false => Documents::default(),
    };
    let fields = sources.iter().map(|(name, column)| column.sql_type().to_field(name, true));
    let mut available = InputColumns::new(fields.chain(documents.fields()).collect());
    let filter = filter.map(|filter| Ok::<_, Error>(available.compile(state, filter, now)?.0)).transpose()?;
    let compile =
        |level| Level::compile(level, &mut available, |expr, input| input.compile(state, expr, now));
    let mut levels = levels.into_iter().map(compile).collect::<Result<Vec<_>>>()?;
    let mut exprs = Vec::with_capacity(projection.len());
    for (expr, target) in projection.into_iter().zip(targets) {
        let (expr, field) = available.compile(state, expr, now)?;
        stevedore_decode::cast::check_field(&field, &target.ty)
            .map_err(|e| e.context(format!("column '{}'", target.name)))?;
        exprs.push(expr);
    }

    // Only used columns are decoded, so the column indexes change.
    let of_records = levels.first_mut().map_or(&mut exprs, |level| &mut level.inputs);
    let used: HashSet<String> = of_records
        .iter()
        .chain(&filter)
        .flat_map(collect_columns)
        .map(|column| column.name().to_owned())
        .collect();
    documents.retain(&used);
    let mut columns = Vec::new();
    let (mut column_numbers, mut decoded_for) = (Vec::new(), Vec::new());
    let mut own_types = false;
    let (mut file_columns, mut path_fallbacks) = (Vec::new(), Vec::new());
    let mut kept = Vec::new();
    for pass_file in [false, true] {
        for (name, source) in sources.iter() {
            match source {
                _ if !used.contains(name) && !documents.contains(name) => {}
                SourceColumn::Decoded(column) if !pass_file => {
                    // The other columns have the requested type, whatever their type in the file.
                    let is_json_row =
                        column.source == ColumnSource::WholeRow && column.ty == Some(SqlType::Variant);
                    own_types |= !is_json_row && !numbers.contains_key(name);
                    columns.push(column.clone());
                    let column_number = numbers.get(name).copied().unwrap_or(columns.len());
                    column_numbers.push(column_number);
                    decoded_for.push(numbers.get(name).map(|number| number - 1));
                    if let Some(folder) = sources.path_fallbacks.get(name) {
                        let context = CastContext { column_number, column_name: column.name.clone() };
                        let folder =
                            HivePartitionColumn { folder: folder.clone(), ty: source.sql_type(), context };
                        path_fallbacks.push(PathFallback { column: columns.len() - 1, folder });
                    }
                    kept.push((name.clone(), source.sql_type()));
                }
                SourceColumn::File(column) if pass_file => {
                    file_columns.push(column.clone());
                    kept.push((name.clone(), source.sql_type()));
                }
                _ => {}
            }
        }
    }
    let (paths, input) =
        documents.compile(kept.iter().map(|(name, ty)| ty.to_field(name, true)).collect(), &used);
    let place = |expr| input.bind(expr);
    *of_records = of_records.drain(..).map(place).collect::<Result<_>>()?;
    if levels.is_empty() && optimizes_scans(request.settings) {
        let file_column = |index: usize| file_columns.get(index.checked_sub(columns.len())?);
        let is_constant = |index| file_column(index).is_some_and(FileColumn::is_constant_in_batch);
        exprs = exprs.into_iter().map(|expr| evaluated_once(expr, is_constant)).collect::<Result<_>>()?;
    }
    let sources = exprs
        .into_iter()
        .zip(direct)
        .zip(formats.into_iter().zip(targets))
        .map(|((expr, direct), (format, target))| {
            // Text that is not from a field may still be in the file's notation, but its decimal point is a decimal point.
            let other = || {
                Some(FieldFormat::loaded(request.format)?.after(Edit::Normalize))
                    .filter(|_| target.ty.is_numeric())
            };
            let direct = direct.and_then(|name| input.index_of(&name).ok());
            OutputSource::Expression { expr, direct, format: format.or_else(other), field: OnceLock::new() }
        })
        .collect();
    let filter = filter.map(place).transpose()?;
    let by_own_types = own_types || star_width.is_some();
    let mut spec = DecodeSpec::new(request.format.clone(), columns);
    spec.numbers = column_numbers;
    spec.row_paths.clone_from(&paths.of_decoder);
    spec.selection = Arc::new(selection);
    if let Some(width) = star_width.filter(|_| request.format.kind.is_text() || contract.is_strict()) {
        star::check_other_fields(&mut spec, width, request.table);
    } else if contract.is_strict()
        && request.format.is_positional()
        && request.format.field_count == 0
        && request.format.field_widths.is_empty()
    {
        // Without names, only the number of fields can show that one was inserted.
        let widths = spec.columns.iter().filter_map(|column| match column.source {
            ColumnSource::Position(position) => Some(position + 1),
            _ => None,
        });
        spec.record_fields = widths.max();
    }
    mark_path_fallbacks(&mut spec, &path_fallbacks);
    if by_own_types && request.format.kind.says_columns() {
        spec.expected = Some(Arc::new(ExpectedColumns::Same(request.source_columns.to_vec())));
    }
    Ok(Compiled { spec, file_columns, path_fallbacks, paths, filter, levels, sources, decoded_for })
}

fn count_columns(expr: &Expr, uses: &mut HashMap<String, usize>) -> Result<()> {
    expr.apply(|expr| {
        if let Expr::Column(column) = expr {
            *uses.entry(column.name.clone()).or_default() += 1;
        }
        Ok(TreeNodeRecursion::Continue)
    })
    .map(drop)
    .map_err(|e| from_datafusion(&e))
}

/// If the expression is a column wrapped only in casts, returns its name and the type of the innermost cast.
pub(super) fn cast_chain(expr: &Expr) -> Option<(String, Option<SqlType>)> {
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
