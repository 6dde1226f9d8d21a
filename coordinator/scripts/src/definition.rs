//! Converts between stored procedures and the statements that define, name and show them.

use std::collections::HashSet;

use stevedore_bind::names::mode_flags;
use stevedore_bind::results::Value;
use stevedore_parser::ast::{CreateProcedure, ProcedureRef, ProcedureStatement, Script, Statement};
use stevedore_parser::quote::identifier;
use stevedore_parser::{has_secret, mask_signatures, scripting, task};
use stevedore_state::procedures::{
    Procedure, ProcedureCommand, ProcedureDefinition, overloads, require_overloads,
};
use stevedore_state::view::ReadView;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

pub fn command(create: &CreateProcedure) -> Result<ProcedureCommand> {
    let (if_not_exists, or_replace) = mode_flags(create.mode);
    Ok(ProcedureCommand::Create { definition: Box::new(of_statement(create)?), if_not_exists, or_replace })
}

pub fn of_statement(create: &CreateProcedure) -> Result<ProcedureDefinition> {
    check_storable(&create.body)?;
    for (name, ty) in &create.parameters {
        use SqlType as T;
        if !ty.is_numeric() && !matches!(ty, T::Boolean | T::String | T::Date | T::Timestamp | T::Variant) {
            return Err(Error::not_supported(format!("parameter '{name}' of type {ty}"))
                .about(name)
                .hint("use a number, VARCHAR, BOOLEAN, DATE, TIMESTAMP or VARIANT"));
        }
    }
    let texts = |list: &[(String, SqlType)]| -> Vec<(String, String)> {
        list.iter().map(|(name, ty)| (name.clone(), ty.to_string())).collect()
    };
    Ok(ProcedureDefinition {
        name: create.name.clone(),
        parameters: texts(&create.parameters),
        returns: create.returns.as_ref().map(ToString::to_string),
        is_nullable: create.is_nullable,
        columns: texts(&create.columns),
        comment: create.comment.clone(),
        body: create.body.clone(),
    })
}

pub fn check_storable(script: &str) -> Result<()> {
    if has_secret(script) || mask_signatures(script) != script {
        return Err(Error::invalid("a stored script may not contain a secret, because it is not encrypted")
            .hint("put the secret in a connection (CREATE CONNECTION) or a stage, and refer to that"));
    }
    Ok(())
}

pub fn script_of(procedure: &ProcedureDefinition) -> Result<Script> {
    let parameters: Vec<&str> = procedure.parameters.iter().map(|(name, _)| name.as_str()).collect();
    scripting::compile(&procedure.body, &parameters)
}

pub(crate) fn signatures<'a>(overloads: impl IntoIterator<Item = &'a ProcedureDefinition>) -> String {
    overloads.into_iter().map(ProcedureDefinition::signature).collect::<Vec<_>>().join(" or ")
}

/// The types may be omitted if the name has one overload.
pub fn find(view: &dyn ReadView, ProcedureRef { name, types }: &ProcedureRef) -> Result<Procedure> {
    let mut found = require_overloads(view, name)?;
    let hint = format!("name {}", signatures(found.iter().map(|known| &known.definition)));
    if let Some(types) = types {
        found.retain(|known| {
            known
                .definition
                .parameters
                .iter()
                .map(|(_, ty)| ty.clone())
                .eq(types.iter().map(ToString::to_string))
        });
    }
    let error = match found.pop() {
        Some(only) if found.is_empty() => return Ok(only),
        Some(_) => Error::invalid(format!("procedure '{name}' has several overloads")),
        None => Error::not_found(format!("procedure '{name}' does not exist with these parameter types")),
    };
    Err(error.about(name).hint(hint))
}

pub fn typed_names(list: &[(String, String)]) -> String {
    let items: Vec<String> = list.iter().map(|(name, ty)| format!("{} {ty}", identifier(name))).collect();
    format!("({})", items.join(", "))
}

pub fn returns(procedure: &ProcedureDefinition) -> String {
    match &procedure.returns {
        Some(ty) if procedure.is_nullable => ty.clone(),
        Some(ty) => format!("{ty} NOT NULL"),
        None => format!("TABLE{}", typed_names(&procedure.columns)),
    }
}

/// The ordinary statements of a script, and of the procedures in `view` that it can reach.
pub fn reachable_statements(view: &dyn ReadView, script: &str) -> Result<Vec<String>> {
    reachable(view, script, scripting::statements)
}

/// Like [`reachable_statements`], with a query for each expression.
pub fn reachable_statements_and_expressions(view: &dyn ReadView, script: &str) -> Result<Vec<String>> {
    reachable(view, script, scripting::statements_and_expressions)
}

fn reachable(view: &dyn ReadView, script: &str, parts_of: fn(&Script) -> Vec<String>) -> Result<Vec<String>> {
    let (mut scripts, mut called, mut found) =
        (vec![scripting::compile(script, &[])], HashSet::<String>::new(), Vec::new());
    while let Some(script) = scripts.pop() {
        for sql in script.iter().flat_map(parts_of) {
            match task::parse(&sql) {
                Ok(Statement::Procedure(ProcedureStatement::Call(call))) if !called.contains(&call.name) => {
                    scripts.extend(
                        overloads(view, &call.name)?.iter().map(|known| script_of(&known.definition)),
                    );
                    called.insert(call.name);
                }
                Ok(Statement::Procedure(ProcedureStatement::ExecuteImmediate { script })) => {
                    scripts.push(scripting::compile(script.expose(), &[]))
                }
                _ => found.push(sql),
            }
        }
    }
    Ok(found)
}

/// A row of SHOW PROCEDURES.
pub fn row(Procedure { id, definition, created_on_ms }: &Procedure) -> Vec<Value> {
    vec![
        definition.name.as_str().into(),
        (*id).into(),
        format!("{} RETURN ({})", definition.signature(), returns(definition)).into(),
        definition.comment.as_str().into(),
        "user-defined procedure".into(),
        (*created_on_ms).into(),
    ]
}

/// The rows of DESC PROCEDURE.
pub fn properties(procedure: &ProcedureDefinition) -> [Vec<Value>; 4] {
    [
        vec!["signature".into(), typed_names(&procedure.parameters).into()],
        vec!["returns".into(), format!("({})", returns(procedure)).into()],
        vec!["language".into(), "SQL".into()],
        vec!["body".into(), procedure.body.as_str().into()],
    ]
}
