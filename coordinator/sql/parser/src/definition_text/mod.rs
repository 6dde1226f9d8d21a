//! Compares and edits the text of CREATE TABLE, CREATE PIPE and COPY, keeping its comments and layout. It only compares that of
//! CREATE STAGE.

mod edit;
mod outline;
#[cfg(test)]
mod tests;

use std::fmt;

use stevedore_types::{Error, Result};

pub use self::edit::edited;
use self::outline::Outline;
use crate::ast::{PipeOption, PipeStatement, Statement};

/// A part of a statement that can change independently. Columns are named in lower case, and options in upper case.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Key {
    Column(String),
    /// Of a column: its type, or a keyword such as DEFAULT.
    Attribute(String, &'static str),
    /// By its condition.
    Check(String),
    /// Of the table, pipe or stage, including PARTITION BY and CLUSTER BY.
    Option(String),
    /// A COPY up to its first option.
    CopySource,
    CopyOption(String),
    FormatOption(String),
}

/// Sets or removes one part of a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Edit {
    key: Key,
    /// `None` removes it.
    pub text: Option<String>,
    /// The column that a new one follows. `None` if it is the first.
    after: Option<String>,
}

impl Edit {
    pub fn adds_column(&self) -> bool {
        matches!(self.key, Key::Column(_)) && self.text.is_some()
    }

    /// Gives a new nullable column DEFAULT NULL. Files may lack a column that schema evolution has added, but not a declared one.
    pub fn make_column_optional(&mut self) {
        if let (Key::Column(_), Some(text)) = (&self.key, &mut self.text)
            && let Some(declaration) = text.strip_suffix(" NULL")
            && !declaration.ends_with(" NOT")
        {
            let declaration = declaration.strip_suffix(" NULL DEFAULT").unwrap_or(declaration);
            *text = format!("{declaration} DEFAULT NULL");
        }
    }
}

impl fmt::Display for Edit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.key, &self.text) {
            (Key::Column(_), Some(text)) => write!(f, "column {text}"),
            (Key::Column(name), None) => write!(f, "no column {name}"),
            (Key::Attribute(column, _), Some(text)) => write!(f, "column {column} {text}"),
            (Key::Attribute(column, name), None) => write!(f, "column {column} without {name}"),
            (Key::Check(condition), None) => write!(f, "no CHECK {condition}"),
            (Key::Option(name) | Key::CopyOption(name) | Key::FormatOption(name), None) => {
                write!(f, "no {name}")
            }
            (Key::CopySource, _) => f.write_str("another source or SELECT in the COPY"),
            (_, Some(text)) => f.write_str(text),
        }
    }
}

/// What was changed on the server, as edits of the `script`. A part that the script has changed since it was `applied` is not among
/// them. `server` is the result of SHOW CREATE.
///
/// # Errors
/// One of the texts cannot be split into tokens.
pub fn server_changes(applied: &str, script: &str, server: &str) -> Result<Vec<Edit>> {
    let before = Outline::new(applied)?;
    let declared = Outline::new(script)?;
    let current = Outline::new(server)?;
    let meaning_of_script = meaning(script);
    let mut edits = Vec::new();
    let mut previous_column = None;
    let removed = declared.elements.iter().filter(|element| current.find(&element.key).is_none());
    for key in current.elements.iter().chain(removed).map(|element| &element.key) {
        let after = previous_column.clone();
        let is_compared = match key {
            Key::Column(name) => {
                previous_column = Some(name.clone());
                true
            }
            // Otherwise the column is added or removed as a whole.
            Key::Attribute(column, _) => {
                [&declared, &current].iter().all(|outline| outline.has_column(column))
            }
            // SHOW CREATE states the default of a keyed table.
            Key::Option(name)
                if name == "WRITE_MODE" && matches!(meaning_of_script, Some(Statement::Keyed(_))) =>
            {
                declared.find(key).is_some()
                    || current.identity(key) != Some(r#"write_mode = "merge_on_read""#)
            }
            _ => true,
        };
        let identity = declared.identity(key);
        if !is_compared || identity == current.identity(key) || identity != before.identity(key) {
            continue;
        }
        let text = current.find(key).map(|element| server[element.span.clone()].to_owned());
        let edit = Edit { key: key.clone(), text, after };
        // The server has its own spelling of types and values.
        if matches!(key, Key::Column(_))
            || meaning(&edited(script, std::slice::from_ref(&edit))?) != meaning_of_script
        {
            edits.push(edit);
        }
    }
    Ok(edits)
}

/// What was changed on the server in parts that the `script` has changed in another way. Arguments are as in [`server_changes`].
///
/// # Errors
/// One of the texts cannot be split into tokens.
pub fn conflicting_changes(applied: &str, script: &str, server: &str) -> Result<Vec<Edit>> {
    let mut conflicts = server_changes(applied, applied, server)?;
    if !conflicts.is_empty() {
        let differences = server_changes(script, script, server)?;
        let unopposed = server_changes(applied, script, server)?;
        conflicts.retain(|edit| differences.contains(edit) && !unopposed.contains(edit));
    }
    Ok(conflicts)
}

/// The parts of the `server`'s definition that the `script` does not mention at all.
///
/// # Errors
/// One of the texts cannot be split into tokens.
pub fn unmentioned_parts(script: &str, server: &str) -> Result<Vec<Edit>> {
    let declared = Outline::new(script)?;
    let mut edits = server_changes(script, script, server)?;
    edits.retain(|edit| declared.find(&edit.key).is_none());
    Ok(edits)
}

/// The parsed statement, without what only repeats a default or the text.
fn meaning(sql: &str) -> Option<Statement> {
    let mut statement = crate::task::parse(sql).ok()?.without_or_alter().clone();
    if let Statement::Pipe(PipeStatement::Create(pipe)) = &mut statement {
        pipe.text.clear();
        pipe.options.retain(|option| match option {
            PipeOption::AutoIngest(is_set) | PipeOption::Paused(is_set) => *is_set,
            PipeOption::StartWith { only_new_files } => *only_new_files,
            PipeOption::Warehouse(name) => name != "default",
            PipeOption::Comment(text) => !text.is_empty(),
            _ => true,
        });
    }
    Some(statement)
}

/// Sets options in a COPY, and keeps its others. That includes the options within FILE_FORMAT, unless TYPE replaces a FORMAT_NAME.
///
/// # Errors
/// Invalid input if `clauses` are not options, or would add to a format that the COPY does not state.
pub fn with_copy_options(copy: &str, clauses: &str) -> Result<String> {
    let request = format!("COPY {clauses}");
    let wanted = Outline::new(&request)?;
    if wanted.identity(&Key::CopySource) != Some("copy") || wanted.elements.len() == 1 {
        return Err(Error::invalid("expected options of a COPY, such as ON_CHANGE = REPLACE"));
    }
    let mut edits = Vec::new();
    for element in wanted.elements.iter().filter(|element| element.key != Key::CopySource) {
        let text = Some(request[element.span.clone()].to_owned());
        edits.push(Edit { key: element.key.clone(), text, after: None });
    }
    let type_key = Key::FormatOption("TYPE".to_owned());
    if wanted.find(&type_key).is_some() {
        edits.push(Edit { key: Key::FormatOption("FORMAT_NAME".to_owned()), text: None, after: None });
    } else if wanted.format_list.is_some() && Outline::new(copy)?.find(&type_key).is_none() {
        return Err(Error::invalid(
            "the COPY does not state the TYPE of its format, so no option can be added to it",
        )
        .hint("give the whole format, with TYPE; it then replaces that of the stage"));
    }
    edited(copy, &edits)
}
