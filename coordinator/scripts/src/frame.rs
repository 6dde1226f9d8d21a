//! One active script: where it is, its variables and its session.

use std::collections::HashMap;
use std::sync::Arc;

use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{Binding, RowsTarget, Script, Slot};
use stevedore_state::procedures::ProcedureDefinition;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use crate::rows::Rows;
use crate::values::Value;

pub(crate) struct Frame {
    pub(crate) script: Arc<Script>,
    pub(crate) procedure: Option<ProcedureDefinition>,
    /// The index of the next instruction.
    pub(crate) next: usize,
    /// The line of the current instruction.
    pub(crate) line: u32,
    pub(crate) variables: HashMap<Slot, Value>,
    /// Its changes end with the frame.
    pub(crate) session: StatementHandle,
    /// Whether the caller has a transaction, which this frame then cannot end.
    pub(crate) inherits_transaction: bool,
    /// Whether a BEGIN of this frame awaits its COMMIT.
    pub(crate) has_begun: bool,
    /// What the caller does with the result.
    pub(crate) target: RowsTarget,
}

impl Frame {
    pub(crate) fn new(script: Script, session: StatementHandle, target: RowsTarget) -> Self {
        Self {
            script: Arc::new(script),
            procedure: None,
            next: 0,
            line: 1,
            variables: HashMap::new(),
            inherits_transaction: session.transaction.is_some(),
            session,
            has_begun: false,
            target,
        }
    }

    /// A statement with a new id in the frame's session.
    pub(crate) fn statement(&self, sql: String, bindings: &[Binding]) -> Result<StatementHandle> {
        let mut handle = StatementHandle { id: Uuid::now_v7(), sql, ..self.session.clone() };
        for Binding { name, slot, column } in bindings {
            let value = self.variables.get(slot).ok_or_else(unset)?;
            handle.variables.insert(name.clone(), value.operand(column.as_deref())?);
        }
        Ok(handle)
    }

    pub(crate) fn rows(&self, slot: Slot) -> Result<&Rows> {
        match self.variables.get(&slot) {
            Some(Value::Rows(rows)) => Ok(rows),
            _ => Err(unset()),
        }
    }

    /// Where the frame is, for errors.
    pub(crate) fn place(&self) -> String {
        match &self.procedure {
            Some(procedure) => format!("procedure '{}', line {}", procedure.name, self.line),
            None => format!("line {} of the script", self.line),
        }
    }
}

fn unset() -> Error {
    Error::internal("a variable of the script has no value")
}
