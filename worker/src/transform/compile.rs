//! Compiles the transform of a COPY: from its SELECT, or by matching the file's fields with the table's columns.

mod by_select;
pub(super) mod direct_decoding;
mod used_columns;

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use arrow::datatypes::Field;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column as PhysicalColumn;
use stevedore_compute::functions;
use stevedore_decode::ByPosition;
use stevedore_decode::binding::{Contract, Selection};
use stevedore_decode::cast::CastContext;
use stevedore_decode::parse::notation::Notation;
use stevedore_decode::spec::{CastOptions, ColumnSource, DecodeSpec, OutputColumn};
use stevedore_query::planning::optimizer::optimizes_scans;
use stevedore_query::scans::file_columns::FileColumn;
use stevedore_query::scans::hive_partitions::HivePartitionColumn;
use stevedore_query::scans::row_filter::{exact_row_filter, row_filter};
use stevedore_query::session::QueryEngine;
use stevedore_types::file_format::MissingFieldAs;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::schema::{Column, TableSchema, checks};
use stevedore_types::{Error, Result};

use self::by_select::SelectCompiler;
use super::checks::Checks;
use super::defaults::DefaultValue;
use super::expand::Level;
use super::paths::{Documents, PathExtraction};
use super::rules::LoadRules;
use super::{Output, OutputSource, PathFallback, Transform, TransformRequest};

impl Transform {
    /// Compiles the row transform of a COPY.
    ///
    /// # Errors
    /// Invalid input for unknown columns, a wrong number of expressions, or types that can never be cast. Not supported for
    /// anything other than a plain SELECT … WHERE.
    pub(crate) async fn compile(
        engine: &QueryEngine,
        request: TransformRequest<'_>,
        rules: &LoadRules,
    ) -> Result<Self> {
        let checks = checks::applicable(&rules.checks, request.table)?;
        let checks = Checks::compile(engine, &checks, request.table).await?;
        let state = engine.session(request.settings)?;
        let mut cast = functions::cast_options(request.settings)?;
        cast.invalid_json_as_null = request.disable_variant_check;
        let for_defaults = cast.clone();
        let contract = &rules.contract;
        cast.lossless = request.lossless;
        cast.is_of_load = true;
        cast.accepts_codes = contract.rules.is_lossless_by_default;
        cast.notation = Notation::of(request.format);
        let now = PlanOptions::from_settings(request.settings)?.statement_start();
        let mut targets = target_columns(request.table, request.field_ids)?;
        let (matched, rescued) = (targets.len(), rescued_column(request.table, request.settings)?);
        targets.extend(rescued);
        let casts: Vec<CastOptions> = targets.iter().map(|column| rules.cast_of(column, &cast)).collect();
        let mut compiled = if request.sql.is_empty() {
            by_match(&request, &targets, matched, contract)
        } else {
            let compiler = SelectCompiler {
                state: &state,
                request: &request,
                targets: &targets,
                casts: &casts,
                now,
                contract,
            };
            compiler.compile().await?
        };
        compiled.spec.case_sensitive = request.case_sensitive;
        compiled.spec.evolves = request.evolves;
        if request.format.is_positional() {
            let table = request.table.columns.iter().map(|column| column.name.clone()).collect();
            compiled.spec.by_position = Some(Arc::new(ByPosition {
                takes_whole_records: compiled.record_columns.is_some(),
                columns: (compiled.record_columns)
                    .unwrap_or_else(|| targets.iter().map(|column| column.name.clone()).collect()),
                table: Arc::new(table),
                layouts: Arc::clone(&rules.layouts),
            }));
        }
        compiled.spec.cast = cast.clone();
        let cast_of =
            |target: &Option<usize>| target.and_then(|target| casts.get(target)).unwrap_or(&cast).clone();
        compiled.spec.column_casts = compiled.decoded_for.iter().map(cast_of).collect();
        for column in compiled.cast_columns {
            compiled.spec.column_casts[column].lossless = false;
        }
        compiled.spec.findings.clone_from(&rules.findings);
        compiled.spec.contract = Arc::clone(contract);
        let selection = Arc::make_mut(&mut compiled.spec.selection);
        let empty_file_columns = usize::from(contract.rules.empty_file_column.is_some());
        selection.has_fixed_columns |= targets.len() + empty_file_columns < request.table.columns.len();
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
            let column = expr.downcast_ref::<PhysicalColumn>()?.index();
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
    /// The decoded columns that a cast in the SELECT converts.
    cast_columns: Vec<usize>,
    /// The table column for each field, if records are loaded whole.
    record_columns: Option<Vec<String>>,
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
        cast_columns: Vec::new(),
        record_columns: Some(spec.matched_columns().iter().map(|column| column.name.clone()).collect()),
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
            // `said_elsewhere` is the released name for the columns that the path can fill.
            spec.said_elsewhere.push(column.name.clone());
        }
    }
}
