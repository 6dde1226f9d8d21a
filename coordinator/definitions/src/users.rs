//! Finds the objects that use a stage or a file format.

use stevedore_parser::ast::ObjectKind;
use stevedore_parser::stored_text::mentions;
use stevedore_state::accounts::whole;
use stevedore_state::catalog::{self, StageFormat};
use stevedore_state::view::ReadView;
use stevedore_state::{pipes, procedures, tasks};
use stevedore_types::Result;

const MAX_NAMED: usize = 20;

/// A list for a message, or `None` if the object is unused. Only users that exist in `seen` are named.
pub(crate) fn of(seen: &dyn ReadView, kind: ObjectKind, name: &str) -> Result<Option<String>> {
    let (count, mut named) = (find(whole(seen), kind, name)?.len(), find(seen, kind, name)?);
    named.truncate(MAX_NAMED);
    if count > named.len() {
        named.push("other objects".to_owned());
    }
    Ok((count > 0).then(|| named.join(", ")))
}

fn find(view: &dyn ReadView, kind: ObjectKind, name: &str) -> Result<Vec<String>> {
    let uses = |text: &str| match kind {
        ObjectKind::Stage => mentions(text).stages.contains(name),
        _ => mentions(text).file_formats.contains(name),
    };
    let mut users = Vec::new();
    for stage in catalog::stages(view)? {
        if kind == ObjectKind::FileFormat
            && matches!(&stage.file_format, Some(StageFormat::Named(format)) if format == name)
        {
            users.push(format!("stage '{}'", stage.name));
        }
    }
    for pipe in pipes::pipes(view)? {
        if uses(&pipe.definition.statement) {
            users.push(format!("pipe '{}'", pipe.name));
        }
    }
    for task in tasks::tasks(view)? {
        if uses(&task.definition.body) || task.definition.condition.as_deref().is_some_and(uses) {
            users.push(format!("task '{}'", task.name));
        }
    }
    for procedure in procedures::procedures(view)? {
        if uses(&procedure.definition.body) {
            users.push(format!("procedure '{}'", procedure.definition.name));
        }
    }
    for database in catalog::databases(view)? {
        for found in catalog::views::of_database(view, database.id)? {
            if uses(&found.definition.query) {
                users.push(format!("view '{}.{}'", database.name, found.name));
            }
        }
    }
    Ok(users)
}
