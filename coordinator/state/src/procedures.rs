//! Stored procedures. The overloads of a name share its owner and grants, which end with the last of them.

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::{Error, Result};

use crate::accounts::{self, Object};
use crate::catalog::objects::{check_name, missing};
use crate::keys;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, next, refuse};

const MAX_OVERLOADS: usize = 20;

/// Types are written as in SQL.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcedureDefinition {
    pub name: String,
    /// Names and types.
    pub parameters: Vec<(String, String)>,
    /// `None` for RETURNS TABLE.
    pub returns: Option<String>,
    pub is_nullable: bool,
    /// The columns of RETURNS TABLE. Empty allows any.
    pub columns: Vec<(String, String)>,
    pub comment: String,
    pub body: String,
}

impl ProcedureDefinition {
    /// Identifies an overload: `load(INT, VARCHAR)`.
    pub fn signature(&self) -> String {
        let types: Vec<&str> = self.parameters.iter().map(|(_, ty)| ty.as_str()).collect();
        format!("{}({})", self.name, types.join(", "))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Procedure {
    pub id: u64,
    pub definition: ProcedureDefinition,
    pub created_on_ms: UnixMillis,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProcedureCommand {
    Create { definition: Box<ProcedureDefinition>, if_not_exists: bool, or_replace: bool },
    Drop { name: String, id: u64 },
}

impl ProcedureCommand {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "create_procedure",
            Self::Drop { .. } => "drop_procedure",
        }
    }
}

/// Sorted by name.
pub fn procedures(view: &dyn ReadView) -> Result<Vec<Procedure>> {
    keys::read_all(view, &keys::procedures())
}

pub fn overloads(view: &dyn ReadView, name: &str) -> Result<Vec<Procedure>> {
    keys::read_all(view, &keys::overloads(name))
}

/// Never empty.
pub fn require_overloads(view: &dyn ReadView, name: &str) -> Result<Vec<Procedure>> {
    let found = overloads(view, name)?;
    if found.is_empty() {
        Err(missing("procedure", name).hint("SHOW PROCEDURES lists them"))
    } else {
        Ok(found)
    }
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &ProcedureCommand) -> Outcome<CommandResult> {
    match command {
        ProcedureCommand::Create { definition, if_not_exists, or_replace } => {
            create(writes, definition, *if_not_exists, *or_replace)
        }
        ProcedureCommand::Drop { name, id } => {
            let known = overloads(writes.view(), name)?;
            writes.delete(keys::overloads(name).u64(*id));
            if known.iter().all(|procedure| procedure.id == *id) {
                accounts::forget(writes, &Object::Procedure(name.clone()))?;
            }
            Ok(CommandResult::Dropped { existed: known.iter().any(|procedure| procedure.id == *id) })
        }
    }
}

fn create(
    writes: &mut WriteSet<'_>,
    definition: &ProcedureDefinition,
    if_not_exists: bool,
    or_replace: bool,
) -> Outcome<CommandResult> {
    let (name, signature) = (&definition.name, definition.signature());
    check_name("procedure", name)?;
    let known = overloads(writes.view(), name)?;
    let (id, created_on_ms) = match known.iter().find(|known| known.definition.signature() == signature) {
        Some(same) if if_not_exists => return Ok(CommandResult::Created { id: same.id, created: false }),
        Some(same) if or_replace => (same.id, same.created_on_ms),
        Some(_) => {
            let error = Error::already_exists(format!("procedure {signature} already exists"));
            return refuse(error.about(name).hint("CREATE OR ALTER PROCEDURE changes it"));
        }
        None if known.len() >= MAX_OVERLOADS => {
            return refuse(Error::exhausted(format!(
                "procedure '{name}' has {MAX_OVERLOADS} overloads, which is the limit"
            )));
        }
        None => (writes.count(|counters| next(&mut counters.tasks))?, writes.now_ms),
    };
    writes.put(
        keys::overloads(name).u64(id),
        &Procedure { id, definition: definition.clone(), created_on_ms },
    )?;
    if known.is_empty() {
        // A GRANT may have raced with the DROP of an earlier procedure.
        accounts::forget(writes, &Object::Procedure(name.clone()))?;
        accounts::own(writes, Object::Procedure(name.clone()))?;
    }
    Ok(CommandResult::Created { id, created: true })
}
