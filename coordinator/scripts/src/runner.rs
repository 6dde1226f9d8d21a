//! Follows the instructions of a run to its end.

use std::collections::HashMap;

use arrow::array::AsArray;
use arrow::datatypes::{DataType, Float64Type};
use arrow::util::display::array_value_to_string;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_bind::session::settings::{SCRIPT_MAX_STEPS, script_max_steps};
use stevedore_parser::ast::{Fragment, Instruction, RowsTarget, Script};
use stevedore_parser::scripting::compile;
use stevedore_parser::variables::inline;
use stevedore_state::members::members;
use stevedore_state::procedures::ProcedureDefinition;
use stevedore_state::tasks::statement_id;
use stevedore_types::ids::TransactionId;
use stevedore_types::{Error, Result};

use crate::frame::Frame;
use crate::journal::{Entry, Journal, Stop};
use crate::loop_timer::LoopTimer;
use crate::notes::Notes;
use crate::rows::Rows;
use crate::values::{Scalar, Value, exact_literal};
use crate::{Attempted, Host, Run};

const MAX_THROWN_CHARACTERS: usize = 1_000;

pub(crate) struct Runner<'a> {
    pub(crate) host: &'a dyn Host,
    pub(crate) run: &'a Run,
    pub(crate) frame: Frame,
    /// Outermost first.
    pub(crate) callers: Vec<Frame>,
    pub(crate) journal: Journal,
    /// A list of ordinary statements always takes the same path, so it needs no journal and no feature level.
    pub(crate) has_journal: bool,
    /// The number of statements that have been started.
    pub(crate) statements: usize,
    /// The overloads of the procedures that have been called, by name.
    pub(crate) procedures: HashMap<String, Vec<ProcedureDefinition>>,
    pub(crate) notes: Notes,
    pub(crate) loop_timer: LoopTimer,
}

/// Starts or continues a run.
pub async fn attempt(host: &dyn Host, run: &Run) -> Attempted {
    loop {
        let mut runner = match Runner::new(host, run) {
            Ok(runner) => runner,
            Err(error) => {
                return Attempted { outcome: Ok(Err(error)), last_statement: None, notes: Vec::new() };
            }
        };
        let outcome = match runner.recorded_outcome().await {
            Ok(rows) => Ok(Ok(rows)),
            Err(Stop::Failed(error)) => Ok(Err(error)),
            Err(Stop::Interrupted(error)) => Err(error),
            Err(Stop::Superseded) => continue,
        };
        let last = runner.statements.max(runner.journal.entries).checked_sub(1);
        let last_statement = last.map(|number| statement_id(run.handle.id, number));
        return Attempted { outcome, last_statement, notes: runner.notes.into_vec() };
    }
}

impl<'a> Runner<'a> {
    fn new(host: &'a dyn Host, run: &'a Run) -> Result<Self> {
        let mut session = StatementHandle { is_caught_up: false, key: String::new(), ..run.handle.clone() };
        let text = std::mem::take(&mut session.sql);
        let (script, target) = if run.completed.is_some() {
            (compile(&text, &[])?, RowsTarget::Discard)
        } else {
            let (statement, target) = (Fragment { text, bindings: Vec::new() }, RowsTarget::Return);
            let instructions = vec![(1, Instruction::Run { statement, target })];
            (Script { instructions, is_procedural: true, ..Script::default() }, target)
        };
        Ok(Self {
            host,
            run,
            has_journal: script.is_procedural,
            frame: Frame::new(script, session, target),
            callers: Vec::new(),
            journal: Journal::for_script(&run.handle.sql),
            statements: 0,
            procedures: HashMap::new(),
            notes: Notes::default(),
            loop_timer: LoopTimer::default(),
        })
    }

    async fn recorded_outcome(&mut self) -> Result<Rows, Stop> {
        if self.has_journal {
            let ended = self.journal.load(self.host).await.map_err(Stop::Interrupted)?;
            self.check_journal(ended.is_some())?;
            if let Some(outcome) = ended {
                return outcome.map_err(Stop::Failed);
            }
        }
        let outcome = match self.follow().await {
            Ok(rows) => Ok(rows),
            Err(Stop::Failed(error)) => Err(self.placed(error)),
            Err(Stop::Interrupted(error)) => return Err(Stop::Interrupted(self.placed(error))),
            Err(Stop::Superseded) => return Err(Stop::Superseded),
        };
        if self.has_journal {
            self.journal.save(self.host, &Entry::End(outcome.clone())).await?;
        }
        outcome.map_err(Stop::Failed)
    }

    /// Checks that this attempt can continue the earlier ones.
    fn check_journal(&mut self, has_ended: bool) -> Result<()> {
        if self.journal.entries == 0 && self.run.completed.unwrap_or(0) > 0 {
            return Err(Error::invalid("the run was interrupted too long ago to be resumed"));
        }
        let transaction = self.run.handle.transaction_id();
        // The state remembers all former members, until a restore.
        let members = members(&*self.host.replica().local())?;
        let members: Vec<String> = members.into_iter().map(|member| member.description.incarnation).collect();
        match self.journal.replay::<(Option<TransactionId>, Option<String>)>()? {
            None => self.journal.record((transaction, members.first())).map(drop),
            // The journal lacks the statements that ran after the backup.
            Some((_, Some(member))) if !members.contains(&member) && !has_ended => Err(Error::conflict(
                "the script cannot be resumed, because the cluster was restored from a backup",
            )
            .hint("check which of its statements took effect")),
            Some((first, _)) if first == transaction => Ok(()),
            Some(_) => Err(Error::conflict("the script has already run, in a different transaction")
                .hint("to run it again, use a new idempotency key")),
        }
    }

    async fn follow(&mut self) -> Result<Rows, Stop> {
        let max_steps = script_max_steps(&self.run.handle.settings);
        for _ in 0..=max_steps {
            tokio::task::yield_now().await;
            // An interrupted statement must be reached first, because it may still be running.
            if self.statements >= self.journal.entries && self.host.is_cancelled() {
                return Err(Error::cancelled("the script was cancelled").into());
            }
            let script = self.frame.script.clone();
            let mut returned = match script.instructions.get(self.frame.next) {
                None => Some(Rows::default()),
                Some((line, instruction)) => {
                    self.frame.line = *line;
                    self.frame.next += 1;
                    self.check_loop_timeout()?;
                    self.step(instruction).await?
                }
            };
            while let Some(rows) = returned {
                let (rows, target) = (self.result_of_frame(rows)?, self.frame.target);
                let Some(caller) = self.callers.pop() else { return Ok(rows) };
                self.frame = caller;
                returned = self.deliver(rows, target);
            }
        }
        let error = Error::exhausted(format!("the script did not end within {max_steps} steps"));
        Err(error.hint(format!("check its loops, or raise the setting {SCRIPT_MAX_STEPS}")).into())
    }

    /// Returns the frame's result if the instruction ends it.
    async fn step(&mut self, instruction: &Instruction) -> Result<Option<Rows>, Stop> {
        match instruction {
            Instruction::Run { statement, target } => return self.run_statement(statement, *target).await,
            Instruction::Assign { slot, value } => {
                let literal = self.assigned_value(value).await?.literal;
                self.frame.variables.insert(*slot, Value::Literal(literal));
            }
            Instruction::Jump { to } => self.frame.next = *to,
            Instruction::JumpUnless { condition, to } => {
                if self.evaluate(condition, &["BOOLEAN"]).await?.literal != "TRUE" {
                    self.frame.next = *to;
                }
            }
            Instruction::OpenRange { cursor, low, high, is_reverse } => {
                let numbers = self.bound(low).await?..=self.bound(high).await?;
                self.frame.variables.insert(*cursor, Value::Range { numbers, is_reverse: *is_reverse });
            }
            Instruction::OpenRows { cursor, rows } => {
                let rows = self.frame.rows(*rows)?.batch()?;
                self.frame.variables.insert(*cursor, Value::Cursor(rows));
            }
            Instruction::Next { cursor, slot, to } => {
                match self.frame.variables.get_mut(cursor).and_then(Value::next_item) {
                    Some(item) => drop(self.frame.variables.insert(*slot, item)),
                    None => self.frame.next = *to,
                }
            }
            Instruction::Return(None) => return Ok(Some(Rows::default())),
            Instruction::Return(Some(value)) => return Ok(Some(self.returned_value(value).await?)),
            Instruction::ReturnRows(slot) => return Ok(Some(self.frame.rows(*slot)?.clone())),
            Instruction::Throw(message) => {
                let row = self.row_of(&self.select(message, &["VARCHAR"])?).await?.batch()?;
                let message = array_value_to_string(row.column(0), 0).map_err(Error::from)?;
                return Err(
                    Error::invalid(message.chars().take(MAX_THROWN_CHARACTERS).collect::<String>()).into()
                );
            }
        }
        Ok(None)
    }

    /// Returns the rows if they are the frame's result.
    pub(crate) fn deliver(&mut self, rows: Rows, target: RowsTarget) -> Option<Rows> {
        match target {
            RowsTarget::Return => return Some(rows),
            RowsTarget::Variable(slot) => drop(self.frame.variables.insert(slot, Value::Rows(rows))),
            RowsTarget::Discard => {}
        }
        None
    }

    fn result_of_frame(&mut self, rows: Rows) -> Result<Rows> {
        if self.frame.has_begun {
            self.frame.next = 0;
            let what = if self.callers.is_empty() { "task" } else { "script" };
            let message = format!("the statements of the {what} left a transaction open: it was rolled back");
            return Err(Error::invalid(message).hint("end it with COMMIT"));
        }
        match &self.frame.procedure {
            Some(procedure) => rows.declared_as(&procedure.columns),
            None => Ok(rows),
        }
    }

    /// The query for an expression that is cast to each of the types in turn.
    fn select(&self, expression: &Fragment, types: &[&str]) -> Result<StatementHandle> {
        let value =
            types.iter().fold(format!("({})", expression.text), |value, ty| format!("CAST({value} AS {ty})"));
        self.frame.statement(format!("SELECT {value} AS \"Result\""), &expression.bindings)
    }

    async fn evaluate(&mut self, expression: &Fragment, types: &[&str]) -> Result<Scalar> {
        let query = self.select(expression, types)?;
        self.scalars(&query).await?.pop().ok_or_else(|| Error::internal("an expression has no value"))
    }

    /// A number such as 1.19 is a DOUBLE that is exact beside a DECIMAL. A variable keeps that property.
    async fn assigned_value(&mut self, expression: &Fragment) -> Result<Scalar> {
        if let Some([value]) = self.journal.replay::<[Scalar; 1]>()? {
            return Ok(value);
        }
        let query = self.select(expression, &[])?;
        let row = self.row_of(&query).await?.batch()?;
        let mut value = Scalar::of(&row, 0)?;
        let double = row.column(0).as_primitive_opt::<Float64Type>().and_then(|array| array.iter().next()?);
        if let Some(double) = double.filter(|double| double.is_finite())
            && let Some(scale) = self.scale_beside_decimal(expression).await?
        {
            let text = inline(&expression.text, &query.variables).unwrap_or_else(|| expression.text.clone());
            value.literal = exact_literal(double, scale, &text).unwrap_or(value.literal);
        }
        self.journal.record([&value])?;
        Ok(value)
    }

    /// Plans the expression without evaluating it again. `None` if it stays a DOUBLE.
    async fn scale_beside_decimal(&self, expression: &Fragment) -> Result<Option<usize>> {
        let sql = format!("SELECT CAST(1 AS DECIMAL(1, 0)) * ({}) AS product LIMIT 0", expression.text);
        let query = self.without_secrets(self.frame.statement(sql, &expression.bindings)?);
        Ok(match self.execute(&query, true).await?.batch()?.column(0).data_type() {
            DataType::Decimal128(_, scale) => usize::try_from(*scale).ok(),
            _ => None,
        })
    }

    async fn bound(&mut self, expression: &Fragment) -> Result<i64> {
        let literal = self.evaluate(expression, &["BIGINT"]).await?.literal;
        literal.parse().map_err(|_| Error::invalid("a bound of FOR is NULL"))
    }

    /// The values of a query with one row.
    pub(crate) async fn scalars(&mut self, query: &StatementHandle) -> Result<Vec<Scalar>> {
        if let Some(values) = self.journal.replay()? {
            return Ok(values);
        }
        let row = self.row_of(query).await?.batch()?;
        let values = (0..row.num_columns()).map(|column| Scalar::of(&row, column));
        self.journal.record(values.collect::<Result<Vec<_>>>()?)
    }

    async fn returned_value(&mut self, value: &Fragment) -> Result<Rows> {
        if let Some(rows) = self.journal.replay()? {
            return Ok(rows);
        }
        let procedure = self.frame.procedure.as_ref();
        let query = match procedure.and_then(|procedure| procedure.returns.as_deref()) {
            Some(declared) => self.select(value, &[declared, "VARCHAR"])?,
            None => self.select(value, &["VARCHAR"])?,
        };
        let is_nullable = procedure.is_none_or(|procedure| procedure.is_nullable);
        let rows = self.row_of(&query).await?;
        if !is_nullable && rows.batch()?.column(0).is_null(0) {
            return Err(Error::invalid("the procedure returned NULL, but its result is declared NOT NULL"));
        }
        self.journal.record(rows)
    }

    /// Adds where the run has stopped.
    fn placed(&self, error: Error) -> Error {
        if !self.has_journal {
            return match (self.frame.next, self.frame.script.instructions.len()) {
                (0, _) | (_, 1) => error,
                (number, all) => error.context(format!("statement {number} of {all}")),
            };
        }
        // Running it again as a new statement would repeat those that have succeeded.
        let is_retryable = error.is_retryable() && self.statements == 0;
        let frames: Vec<&Frame> = self.callers.iter().chain([&self.frame]).collect();
        let is_only_a_call = frames[0].script.instructions.len() == 1;
        let mut places: Vec<String> =
            frames[usize::from(is_only_a_call)..].iter().map(|frame| frame.place()).collect();
        places.dedup();
        places.into_iter().rfold(error.without_position().retryable(is_retryable), Error::context)
    }
}
