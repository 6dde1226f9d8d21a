//! Finds the SQL that a deployment can break, because it uses an object that changes.

use std::collections::BTreeSet;

use stevedore_parser::ast::{ObjectKind as Kind, PipeStatement, Statement};
use stevedore_types::quote;

use super::inventory::Inventory;
use super::objects::{Object, References, body_statements};
use super::plan::{Action, Change};
use super::script::{Effect, Step};

/// A pipe, a view, or one statement of a task or procedure.
pub(super) struct Dependent<'s> {
    /// As in "pipe 'p'".
    pub(super) description: String,
    /// Fails in a rehearsal if the dependent is broken.
    pub(super) probe: String,
    pub(super) database: String,
    pub(super) uses: Vec<Object>,
    /// The first step that affects it.
    pub(super) cause: &'s Step,
    /// Its own step, if the server would refuse that after the change.
    pub(super) failing_step: Option<&'s Step>,
}

pub(super) async fn find_dependents<'s>(
    inventory: &Inventory<'_>,
    changes: &[Change<'s>],
) -> Vec<Dependent<'s>> {
    let mut dependents = Vec::new();
    let mut visited = BTreeSet::new();
    for (index, change) in changes.iter().enumerate() {
        let cause = change.step;
        let mut affected = Vec::from_iter(cause.object().filter(|_| changes_shape(change)).cloned());
        while let Some(used) = affected.pop() {
            if !has_shape(&used) || !visited.insert(used.clone()) {
                continue;
            }
            let search = Search { used: &used, cause };
            for (listed, definition) in inventory.users_of(&used).await {
                let description = format!("{} '{}'", listed.kind, listed.object.name);
                dependents.extend(search.in_definition(
                    &description,
                    &definition.statement,
                    &definition.database,
                ));
                affected.push(listed.object.clone());
            }
            for (position, user) in changes.iter().enumerate() {
                dependents.extend(search.in_script(user, position > index));
                affected.extend(user.step.object().filter(|_| user.uses.contains(&used)).cloned());
            }
        }
    }
    let mut distinct = BTreeSet::new();
    dependents.retain(|found| distinct.insert((found.description.clone(), found.probe.clone())));
    dependents
}

/// Whether the columns or options of an object can invalidate the SQL that uses it.
fn has_shape(object: &Object) -> bool {
    matches!(object.kind, Kind::Table | Kind::Stage | Kind::FileFormat)
}

pub(super) fn changes_shape(change: &Change<'_>) -> bool {
    matches!(change.action, Action::Alter | Action::Drop) && change.step.object().is_some_and(has_shape)
}

struct Search<'a, 's> {
    used: &'a Object,
    cause: &'s Step,
}

impl<'s> Search<'_, 's> {
    fn in_script(&self, user: &Change<'s>, is_after_cause: bool) -> Vec<Dependent<'s>> {
        let step = user.step;
        let Effect::Define { kind, object, may_alter } = &step.effect else { return Vec::new() };
        if !may_alter && user.action != Action::Create {
            return Vec::new();
        }
        let mut found =
            self.in_definition(&format!("{kind} '{}'", object.name), &step.statement, &step.database);
        if is_after_cause && matches!(kind, Kind::Pipe | Kind::View) {
            found.iter_mut().for_each(|dependent| dependent.failing_step = Some(step));
        }
        found
    }

    fn in_definition(&self, description: &str, definition: &Statement, database: &str) -> Vec<Dependent<'s>> {
        let mut statements = body_statements(definition);
        statements.push((String::new(), definition.clone()));
        let dependent = |(sql, statement): (String, Statement)| {
            let references = References::of(&statement, database);
            let probe = probe_sql(sql, &statement).filter(|_| !references.needs_cluster)?;
            let uses = references.into_possible_objects();
            uses.contains(self.used).then(|| Dependent {
                description: description.to_owned(),
                probe,
                database: database.to_owned(),
                uses,
                cause: self.cause,
                failing_step: None,
            })
        };
        statements.into_iter().filter_map(dependent).collect()
    }
}

/// A statement that binds the same names and columns. `sql` is the text of a body's statement.
fn probe_sql(sql: String, statement: &Statement) -> Option<String> {
    let as_pipe = |copy: &str| format!("EXPLAIN CREATE OR ALTER PIPE dependent AS {copy}");
    match statement {
        Statement::Pipe(PipeStatement::Create(pipe)) => Some(as_pipe(&pipe.text)),
        Statement::CopyIntoTable(_) => Some(as_pipe(&sql)),
        Statement::CreateView(view) => {
            let columns = view.columns.as_ref().map(|names| {
                format!("({})", names.iter().map(|name| quote::name(name)).collect::<Vec<_>>().join(", "))
            });
            Some(format!(
                "EXPLAIN CREATE OR ALTER VIEW {} {} AS {}",
                view.view.in_sql(),
                columns.unwrap_or_default(),
                view.text
            ))
        }
        Statement::Mutation(_) => Some(format!("EXPLAIN {sql}")),
        // They have no EXPLAIN, but the tables of a rehearsal are empty.
        Statement::Insert(_) | Statement::Replace(_) => {
            Some(format!("SETTINGS (statement_timeout = 10) {sql}"))
        }
        _ => None,
    }
}
