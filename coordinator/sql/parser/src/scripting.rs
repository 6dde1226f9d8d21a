//! The scripts of procedures, tasks and EXECUTE IMMEDIATE.

use stevedore_types::{Error, Result};

use crate::ast::{Fragment, Instruction, Script, Statement};
use crate::lexer::{Tok, tokenize};
use crate::statement_text::with_stack;
use crate::variables::{Variables, inline, text_literal};

/// Compiles a script in which `parameters` are declared.
///
/// # Errors
/// As [`crate::parse`].
pub fn compile(text: &str, parameters: &[&str]) -> Result<Script> {
    with_stack(|| crate::parser::scripting::compile(text, parameters, 1))
}

/// The ordinary statements of a script, for finding the objects that it names. Variables become empty strings.
pub fn statements(script: &Script) -> Vec<String> {
    statements_with_value(script, "''")
}

/// The ordinary statements of a script, with the constant `value` in place of each variable.
pub fn statements_with_value(script: &Script, value: &str) -> Vec<String> {
    let texts = script.instructions.iter().filter_map(|(_, instruction)| {
        let Instruction::Run { statement, .. } = instruction else { return None };
        Some(with_value(statement, value))
    });
    texts.collect()
}

/// Like [`statements`], followed by a query for each expression, whose subqueries can read tables too.
pub fn statements_and_expressions(script: &Script) -> Vec<String> {
    let expressions = script.instructions.iter().flat_map(|(_, instruction)| match instruction {
        Instruction::Assign { value, .. }
        | Instruction::JumpUnless { condition: value, .. }
        | Instruction::Return(Some(value))
        | Instruction::Throw(value) => vec![value],
        Instruction::OpenRange { low, high, .. } => vec![low, high],
        _ => Vec::new(),
    });
    let queries = expressions.map(|expression| format!("SELECT {}", with_value(expression, "''")));
    statements(script).into_iter().chain(queries).collect()
}

fn with_value(fragment: &Fragment, value: &str) -> String {
    let values: Variables =
        fragment.bindings.iter().map(|binding| (binding.name.clone(), value.to_owned())).collect();
    inline(&fragment.text, &values).unwrap_or_else(|| fragment.text.clone())
}

/// Returns the query with a new variable in place of each string, so that its text can be logged.
pub fn move_strings_to_variables(query: &str, variables: &mut Variables) -> String {
    let mut text = String::new();
    let mut copied = 0;
    for token in tokenize(query).unwrap_or_default() {
        if let Tok::Str(value) = &token.tok {
            let name = format!("string${}", variables.len());
            text.extend([&query[copied..token.start], " $", name.as_str(), " "]);
            variables.insert(name, text_literal(value));
            copied = token.end;
        }
    }
    text + &query[copied..]
}

/// Rejects a statement that no script can run.
///
/// # Errors
/// Not supported.
pub fn check_statement(statement: &Statement) -> Result<()> {
    let hint = match statement {
        Statement::SetVariables { .. } | Statement::UnsetVariables { .. } => "use LET name := value",
        Statement::SetRole { .. } | Statement::SetSecondaryRoles { .. } => "set the role before the call",
        Statement::Put(_) | Statement::Get(_) => "it transfers files on the client",
        _ => return statement.unsupported().map_or(Ok(()), Err),
    };
    Err(Error::not_supported(format!("{} within a script", statement.name())).hint(hint))
}
