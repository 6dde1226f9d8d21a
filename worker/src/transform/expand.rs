//! Evaluates a transform with FLATTEN or `unnest`, which turns one decoded batch into any number of bounded batches.
//!
//! The levels are walked depth first, so rows keep their order and each level holds one batch. Every row has the number and line
//! of its record. A bad element rejects only its own row.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use arrow::array::RecordBatch;
use arrow::datatypes::{Field, SchemaRef};
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::PhysicalExpr;
use stevedore_compute::expand::{Expanded, Expander, Expansion};
use stevedore_decode::fault::Fault;
use stevedore_decode::spec::DecodedBatch;
use stevedore_query::scans::stage_scan::StageFile;
use stevedore_types::Result;

use super::evaluate::{Failures, Reject, Rows};
use super::input::InputColumns;
use super::select::PlannedLevel;
use super::{TableRows, Transform};

/// Per batch. Each error may have its own copy of the same raw record.
const MAX_ERRORS: usize = 128;

/// One FLATTEN or `unnest`.
#[derive(Debug)]
pub(super) struct Level {
    expansion: Expansion,
    /// The values to repeat, then the arguments.
    pub(super) inputs: Vec<Arc<dyn PhysicalExpr>>,
    schema: SchemaRef,
    filter: Option<Arc<dyn PhysicalExpr>>,
}

impl Level {
    /// Replaces `schema`, that of the level's input, with that of its output.
    pub(super) fn compile(
        level: PlannedLevel,
        schema: &mut InputColumns,
        physical: impl Fn(Expr, &InputColumns) -> Result<(Arc<dyn PhysicalExpr>, Field)>,
    ) -> Result<Self> {
        let (mut inputs, mut fields) = (Vec::new(), Vec::new());
        for (name, expr) in level.repeated {
            let (expr, field) = physical(expr, schema)?;
            inputs.push(expr);
            fields.push(field.with_name(name).with_nullable(true));
        }
        for argument in level.arguments {
            inputs.push(physical(argument, schema)?.0);
        }
        fields.extend(level.fields);
        *schema = InputColumns::new(fields);
        let filter =
            level.filter.map(|filter| physical(filter, schema)).transpose()?.map(|(filter, _)| filter);
        Ok(Self { expansion: level.expansion, inputs, schema: Arc::clone(&schema.schema), filter })
    }
}

/// The table rows of one decoded batch. Each step is CPU-bound and of bounded length, and may yield no rows.
pub(crate) struct ExpandingRows {
    transform: Arc<Transform>,
    /// For each open level, its input and how far that is expanded.
    open: Vec<(Rows, Expander)>,
    failures: Failures,
    input_bytes: u64,
}

impl ExpandingRows {
    pub(crate) fn new(transform: Arc<Transform>, decoded: DecodedBatch, file: &StageFile) -> Result<Self> {
        let input_bytes = decoded.input_bytes;
        let (records, failures) = Rows::of_records(&transform, decoded, file)?;
        let mut this = Self { transform, open: Vec::new(), failures, input_bytes };
        this.descend(records)?;
        Ok(this)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.open.is_empty() && self.failures.is_empty()
    }

    /// Opens the next level on these rows, or else converts them to table rows.
    fn descend(&mut self, mut rows: Rows) -> Result<Option<(RecordBatch, Vec<u64>)>> {
        let Some(level) = self.transform.levels.get(self.open.len()) else {
            return rows.into_table_rows(&self.transform, &mut self.failures).map(Some);
        };
        let clause =
            if level.expansion.json.is_some() { "the INPUT of FLATTEN" } else { "the argument of unnest" };
        let mut repeated = rows.evaluate(&level.inputs, clause, &mut self.failures)?;
        let arguments = repeated.split_off(level.schema.fields().len() - level.expansion.outputs.len());
        let expander = Expander::new(
            &level.expansion,
            repeated,
            &arguments,
            rows.numbers.clone(),
            Arc::clone(&level.schema),
        )?;
        self.open.push((rows, expander));
        Ok(None)
    }

    fn advance(&mut self) -> Result<Option<(RecordBatch, Vec<u64>)>> {
        let levels = self.open.iter_mut().zip(&self.transform.levels);
        let Some(((input, expander), level)) = levels.last() else { return Ok(None) };
        let Expanded { batch, parents, positions, errors } =
            expander.next_batch(self.transform.spec.batch_rows)?;
        if expander.has_dropped_rows {
            self.transform.has_empty_expansions.store(true, Ordering::Relaxed);
        }
        let mut rows = input.expanded(batch, parents.values(), positions);
        let reject = |(row, error)| (row, Reject { column: None, fault: Fault::of_expression(&error) });
        rows.reject(errors.into_iter().map(reject).collect(), Vec::new(), &mut self.failures)?;
        rows.filter(level.filter.as_ref(), &mut self.failures)?;
        self.descend(rows)
    }

    /// The number of errors that no later step can precede.
    fn errors_due(&self) -> usize {
        self.failures.count_up_to(self.open.iter().rev().find_map(|(_, expander)| expander.next_number()))
    }

    pub(crate) fn step(&mut self) -> Result<TableRows> {
        let valid = if self.errors_due() < MAX_ERRORS { self.advance()? } else { None };
        while self.open.pop_if(|(_, expander)| expander.next_number().is_none()).is_some() {}
        let valid =
            valid.unwrap_or_else(|| (RecordBatch::new_empty(Arc::clone(&self.transform.schema)), Vec::new()));
        let errors = self.errors_due().min(MAX_ERRORS);
        let rows = self.failures.report(&self.transform, valid, errors)?;
        Ok(TableRows { input_bytes: if self.is_done() { self.input_bytes } else { 0 }, ..rows })
    }
}
