//! Points out that IF EXISTS skips a user or role only because of the case of a quoted name.

use stevedore_parser::ast::Statement;
use stevedore_state::accounts::{self, role_exists};
use stevedore_state::view::ReadView;
use stevedore_types::Result;

type Exists = fn(&dyn ReadView, &str) -> Result<bool>;

pub(super) fn note(view: &dyn ReadView, statement: &Statement) -> Result<Option<String>> {
    match statement {
        Statement::DropUser { name, if_exists: true } => note_for(view, "user", name, user_exists),
        Statement::DropRole { name, if_exists: true } => note_for(view, "role", name, role_exists),
        Statement::AlterUser(alter) => match &alter.name {
            Some(name) if alter.if_exists => note_for(view, "user", name, user_exists),
            _ => Ok(None),
        },
        _ => Ok(None),
    }
}

fn user_exists(view: &dyn ReadView, name: &str) -> Result<bool> {
    Ok(accounts::user(view, name)?.is_some())
}

fn note_for(view: &dyn ReadView, kind: &str, name: &str, exists: Exists) -> Result<Option<String>> {
    let folded = name.to_lowercase();
    if exists(view, name)? || !exists(view, &folded)? {
        return Ok(None);
    }
    Ok(Some(format!(
        "{kind} '{folded}' is not affected, because the quoted name '{name}' is case-sensitive; to name that {kind}, \
         write '{folded}'"
    )))
}
