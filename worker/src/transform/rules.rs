//! Per-column rules that all transforms of a load share: the epoch unit, lossless casts for types that schema evolution
//! inferred, and the resulting notes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use chrono::Utc;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::ScalarFunction;
use stevedore_compute::functions::cast_with_epochs;
use stevedore_decode::Layouts;
use stevedore_decode::binding::Contract;
use stevedore_decode::findings::Findings;
use stevedore_decode::parse::epoch_unit::{Epochs, InferredUnit};
use stevedore_decode::spec::CastOptions;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::FileFormat;
use stevedore_types::schema::checks;
use stevedore_types::schema::{Column, TableSchema, inferred_type_property};
use stevedore_types::sql_type::SqlType;

/// The rules of one load. The default treats all columns the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct LoadRules {
    columns: Vec<ColumnRules>,
    /// The index in `columns` for each field id.
    places: HashMap<i32, usize>,
    /// EPOCH_UNIT.
    stated: Epochs,
    /// The table properties that hold CHECK constraints.
    pub(super) checks: HashMap<String, String>,
    pub(crate) contract: Arc<Contract>,
    pub(super) findings: Option<Arc<Findings>>,
    pub(crate) layouts: Arc<Layouts>,
    pub(super) has_empty_expansions: Arc<AtomicBool>,
}

#[derive(Debug, Clone)]
struct ColumnRules {
    name: String,
    is_inferred: bool,
    unit: Option<Arc<InferredUnit>>,
}

impl LoadRules {
    /// Creates the rules for a table with these properties.
    pub(crate) fn new(
        table: &TableSchema,
        properties: &HashMap<String, String>,
        format: &FileFormat,
        contract: Contract,
    ) -> Self {
        let stated = Epochs::stated(format.epoch_unit);
        let now = Utc::now().timestamp_micros();
        let rules = |column: &Column| ColumnRules {
            name: column.name.clone(),
            is_inferred: properties.get(&inferred_type_property(column.id)) == Some(&column.ty.to_string()),
            unit: (stated.is_none() && !has_fields(&column.ty)).then(|| Arc::new(InferredUnit::of_load(now))),
        };
        let columns = table.columns.iter().map(rules).collect();
        let checks = properties.iter().filter(|(key, _)| key.starts_with(checks::PREFIX));
        Self {
            columns,
            checks: checks.map(|(key, json)| (key.clone(), json.clone())).collect(),
            places: table.columns.iter().map(|column| column.id).zip(0..).collect(),
            stated: stated.unwrap_or_default(),
            findings: Some(Arc::default()),
            contract: Arc::new(contract),
            ..Self::default()
        }
    }

    /// The same load's rules for a file in which these strings are NULL too. Text columns take them as they are.
    pub(crate) fn with_null_markers(&self, by_column: &BTreeMap<String, Vec<String>>) -> Self {
        let mut contract = Contract::clone(&self.contract);
        for (column, values) in by_column {
            if contract.column(column).is_some_and(|column| column.ty != SqlType::String) {
                let markers = [contract.rules.null_markers.of_column(column), values].concat();
                contract.rules.null_markers.set(column, markers);
            }
        }
        Self { contract: Arc::new(contract), ..self.clone() }
    }

    /// Rules for a trial run, which count the numbers of one column in `counts` and leave the load's own state unchanged.
    pub(crate) fn counting(&self, column: &str, counts: &Arc<InferredUnit>) -> Self {
        let rules = |rules: &ColumnRules| ColumnRules {
            name: rules.name.clone(),
            unit: (rules.name == column).then(|| Arc::clone(counts)),
            ..*rules
        };
        Self {
            columns: self.columns.iter().map(rules).collect(),
            places: self.places.clone(),
            contract: Arc::clone(&self.contract),
            ..Self::default()
        }
    }

    /// The cast options for a column, derived from the statement's.
    pub(super) fn cast_of(&self, column: &Column, statement: &CastOptions) -> CastOptions {
        let Some(rules) = self.places.get(&column.id).map(|place| &self.columns[*place]) else {
            return statement.clone();
        };
        CastOptions {
            lossless: statement.lossless || rules.is_inferred,
            inferred: rules.is_inferred,
            accepts_codes: statement.accepts_codes && !rules.is_inferred,
            // The elements of a VECTOR are approximate in any case.
            is_of_load: statement.is_of_load && !matches!(column.ty, SqlType::Vector(_)),
            epochs: rules.unit.clone().map_or_else(|| self.stated.clone(), Epochs::Inferred),
            ..statement.clone()
        }
    }

    /// The undecided units of columns in which numbers have appeared.
    pub(crate) fn pending_units(&self) -> impl Iterator<Item = (&str, &Arc<InferredUnit>)> {
        self.units().filter(|(_, unit)| unit.is_pending())
    }

    fn units(&self) -> impl Iterator<Item = (&str, &Arc<InferredUnit>)> {
        self.columns.iter().filter_map(|rules| Some((rules.name.as_str(), rules.unit.as_ref()?)))
    }

    pub(crate) fn findings(&self) -> Option<&Findings> {
        self.findings.as_deref()
    }

    /// The notes so far that are not about particular files.
    pub(crate) fn notes(&self) -> Vec<Note> {
        let mut notes = Vec::new();
        if self.has_empty_expansions.load(Ordering::Relaxed) {
            notes.push(Note::new(
                Code::EMPTY_EXPANSION,
                "values without elements produced no rows; FLATTEN with OUTER => TRUE keeps them",
            ));
        }
        let units: Vec<String> =
            self.units().filter_map(|(name, unit)| Some(format!("{name} in {}", unit.names()?))).collect();
        if !units.is_empty() {
            notes.push(Note::new(
                Code::EPOCH_UNIT,
                format!("epoch units were inferred (EPOCH_UNIT overrides this): {}", units.join(", ")),
            ));
        }
        notes
    }
}

/// Whether a type has named fields, which may use different units.
fn has_fields(ty: &SqlType) -> bool {
    match ty {
        SqlType::Tuple(_) | SqlType::Map(..) => true,
        SqlType::Array(element) => has_fields(element),
        _ => false,
    }
}

pub(super) fn is_cast(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if cast_with_epochs(&call.func, call.args.len(), &Epochs::default()).is_some())
}

/// If the expression is a cast of a field, adds the epoch rule for numbers to that cast.
pub(super) fn with_epochs(expr: Expr, epochs: &Epochs) -> Expr {
    match expr {
        Expr::ScalarFunction(call) if call.args.first().is_some_and(is_field) => {
            let func = cast_with_epochs(&call.func, call.args.len(), epochs).map_or(call.func, Arc::new);
            Expr::ScalarFunction(ScalarFunction { func, args: call.args })
        }
        other => other,
    }
}

/// Whether the expression is a column or a value extracted from one, such as `$1:at` or `trim($2)`. Arithmetic does not count,
/// because it changes the unit.
fn is_field(expr: &Expr) -> bool {
    match expr {
        Expr::Column(_) => true,
        Expr::ScalarFunction(call) => {
            let is_text_argument =
                |argument: &Expr| matches!(argument, Expr::Literal(value, _) if value.try_as_str().is_some());
            call.args
                .split_first()
                .is_some_and(|(first, rest)| is_field(first) && rest.iter().all(is_text_argument))
        }
        _ => false,
    }
}
