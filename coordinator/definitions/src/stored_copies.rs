//! The COPY statements that pipes and tasks store, and what a change of their table's columns does to them.

use stevedore_parser::ast::{CopyInto, CopySource, ObjectRef, Statement};
use stevedore_parser::scripting;
use stevedore_state::accounts::whole;
use stevedore_state::catalog::Table;
use stevedore_state::view::ReadView;
use stevedore_state::{pipes, tasks};
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::{Error, Result};

use crate::positions::Shift;

/// A change to the columns of a table.
pub enum ColumnEdit<'a> {
    /// Appends those of the columns that the table lacks.
    Add(Vec<&'a str>),
    Drop(&'a str),
    Rename {
        column: &'a str,
        to: &'a str,
    },
}

impl<'a> ColumnEdit<'a> {
    /// Also returns the table that the statement changes.
    pub fn of_statement(statement: &'a Statement) -> Option<(&'a ObjectRef, Self)> {
        match statement {
            Statement::AlterTableAddColumn { table, column, .. } => {
                Some((table, Self::Add(vec![column.name.as_str()])))
            }
            Statement::AlterTableDropColumn { table, column, .. } => Some((table, Self::Drop(column))),
            Statement::AlterTableRenameColumn { table, column, to, .. } => {
                Some((table, Self::Rename { column, to }))
            }
            Statement::CreateOrAlter { create, .. } => {
                let Statement::CreateTable(create) = &**create else { return None };
                let names = create.columns.iter().map(|column| column.name.as_str()).collect();
                Some((&create.table, Self::Add(names)))
            }
            _ => None,
        }
    }

    pub fn removed_name(&self) -> Option<&'a str> {
        match *self {
            Self::Add(_) => None,
            Self::Drop(column) | Self::Rename { column, .. } => Some(column),
        }
    }

    /// The names of the table's columns afterwards.
    pub fn apply(&self, old: &[String]) -> Vec<String> {
        let position = |name: &str| old.iter().position(|column| column.eq_ignore_ascii_case(name));
        let mut new = old.to_vec();
        match self {
            Self::Add(names) => {
                new.extend(names.iter().copied().filter(|name| position(name).is_none()).map(str::to_owned));
            }
            Self::Drop(column) => new.retain(|name| !name.eq_ignore_ascii_case(column)),
            Self::Rename { column, to } => {
                if let Some(index) = position(column) {
                    new[index] = (*to).to_owned();
                }
            }
        }
        new
    }
}

#[derive(Clone, Copy)]
enum Holder {
    Pipe,
    Task,
}

impl Holder {
    fn noun(self) -> &'static str {
        match self {
            Self::Pipe => "pipe",
            Self::Task => "task",
        }
    }
}

pub struct StoredCopy {
    pub copy: Box<CopyInto>,
    /// When its text was stored.
    pub stored_on_ms: UnixMillis,
    /// The time whose rules decide how it reads its files.
    pub defined_on_ms: UnixMillis,
    holder: Holder,
    /// `None` if the user cannot see the pipe or task.
    name: Option<String>,
}

/// Those that load `table`, whose `name` includes its database. Only pipes and tasks that exist in `seen` are named.
pub fn stored_copies(seen: &dyn ReadView, table: &Table, name: &ObjectRef) -> Result<Vec<StoredCopy>> {
    let mut found = Vec::new();
    let seen_pipes = pipes::pipes(seen)?;
    for pipe in pipes::pipes(whole(seen))? {
        if pipe.scope.ledger.0 == table.uuid
            && let Ok(Statement::CopyIntoTable(copy)) = stevedore_parser::parse(&pipe.definition.statement)
        {
            let name = seen_pipes.iter().find(|seen| seen.id == pipe.id).map(|seen| seen.name.clone());
            found.push(StoredCopy {
                copy,
                stored_on_ms: pipe.created_on_ms,
                defined_on_ms: pipe.defined_on_ms(),
                holder: Holder::Pipe,
                name,
            });
        }
    }
    let seen_tasks = tasks::tasks(seen)?;
    for task in tasks::tasks(whole(seen))? {
        let Ok(script) = scripting::compile(&task.definition.body, &[]) else { continue };
        for (_, statement) in script.constant_statements {
            let Statement::CopyIntoTable(copy) = statement else { continue };
            let database = copy.table.database.as_ref().unwrap_or(&task.definition.database);
            if copy.table.name == name.name && Some(database) == name.database.as_ref() {
                let name = seen_tasks.iter().find(|seen| seen.id == task.id).map(|seen| seen.name.clone());
                found.push(StoredCopy {
                    copy,
                    stored_on_ms: task.created_on_ms,
                    defined_on_ms: task.created_on_ms,
                    holder: Holder::Task,
                    name,
                });
            }
        }
    }
    Ok(found)
}

impl StoredCopy {
    /// Warns if the COPY cannot run after `edit`. The table has `old_width` columns before it.
    pub fn failure_note(&self, edit: &ColumnEdit<'_>, old_width: usize) -> Option<Note> {
        let removed = edit.removed_name()?;
        let mut named = self
            .copy
            .columns
            .iter()
            .flatten()
            .chain(&self.copy.options.rescued_data_column)
            .chain(&self.copy.options.empty_file_column);
        let fills_all_columns = expressions_without_column_list(&self.copy) == Some(old_width);
        let reason = if named.any(|name| name.eq_ignore_ascii_case(removed)) {
            "its COPY names"
        } else if fills_all_columns && matches!(edit, ColumnEdit::Drop(_)) {
            "its SELECT has an expression for"
        } else {
            return None;
        };
        let effect = match self.holder {
            Holder::Pipe => "stall",
            Holder::Task => "fail",
        };
        let text = format!(
            "{} will {effect}, because {reason} column '{removed}'; change it with {}",
            self.subject(),
            self.redefinition()
        );
        Some(Note::new(Code::BROKEN_DEPENDENT, text))
    }

    pub fn shift_error(&self, shift: &Shift, table: &Table) -> Error {
        Error::invalid(format!("cannot change table '{}': {}", table.name, self.describe(shift)))
            .diagnosed(Code::UNSAFE_CHANGE)
            .hint(format!("first {}", self.remedy()))
    }

    fn describe(&self, shift: &Shift) -> String {
        let Shift { from, to } = shift;
        format!(
            "{} loads by position, so it would put the values of column '{from}' into '{to}'",
            self.subject()
        )
    }

    fn remedy(&self) -> String {
        let table = self.copy.table.in_sql();
        format!("list its columns with {}: COPY INTO {table} (…) FROM (SELECT …)", self.redefinition())
    }

    fn subject(&self) -> String {
        match &self.name {
            Some(name) => format!("{} '{name}'", self.holder.noun()),
            None => format!("another user's {}", self.holder.noun()),
        }
    }

    fn redefinition(&self) -> String {
        format!("CREATE OR ALTER {}", self.holder.noun().to_uppercase())
    }
}

/// The number of expressions in the SELECT, if they must fill all columns of the table. EMPTY_FILE_COLUMN counts as one.
pub fn expressions_without_column_list(copy: &CopyInto) -> Option<usize> {
    match &copy.source {
        CopySource::Transform(transform) if copy.columns.is_none() => {
            let marks_empty_files = copy.options.rules().empty_file_column.is_some();
            Some(transform.expression_count()? + usize::from(marks_empty_files))
        }
        _ => None,
    }
}
