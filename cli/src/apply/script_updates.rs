//! Copies the changes that were made on the server into the scripts.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::{Captures, Regex};
use stevedore_api::flight_sql::FixRequest;
use stevedore_parser::Statement;
use stevedore_parser::definition_text::{self, Edit, edited};
use stevedore_parser::script::split_script_with_positions;
use stevedore_types::error::ResultExt;
use stevedore_types::{Error, Result, local_file};

use super::script::{KEEP_DIRECTIVE, Step};
use super::server_changes::{self, current_statement, is_stage, tracked_object};
use super::template::escape_placeholders;
use crate::client::Client;
use crate::load::print_note;

/// What would change in one script that defines tables or pipes.
pub(crate) struct ScriptUpdate {
    pub(crate) file: String,
    pub(crate) keeps_server_changes: bool,
    /// By the line on which their statement starts.
    edits: BTreeMap<u32, Vec<Edit>>,
    /// They tell the server that the edits came from it.
    records: Vec<FixRequest>,
}

pub(crate) async fn find_updates(client: &Client, steps: &[Step]) -> Result<Vec<ScriptUpdate>> {
    let mut updates: Vec<ScriptUpdate> = Vec::new();
    for step in steps.iter().filter(|step| tracked_object(step).is_some() && !is_stage(step)) {
        let (mut edits, base) = match server_changes::find(client, step).await? {
            Some(changes) => (changes.unopposed, changes.base),
            None => (stated_differences(client, step).await?, None),
        };
        let copied = base.map(|base| edited(&base, &edits)).transpose()?;
        if matches!(&step.statement, Statement::CreateTable(table) if table.is_enabled("enable_schema_evolution"))
        {
            edits.iter_mut().for_each(Edit::make_column_optional);
        }
        if updates.last().is_none_or(|update| update.file != step.file) {
            let file = step.file.clone();
            updates.push(ScriptUpdate {
                file,
                keeps_server_changes: step.keeps_server_changes,
                edits: BTreeMap::new(),
                records: Vec::new(),
            });
        }
        if let Some(update) = updates.last_mut().filter(|_| !edits.is_empty()) {
            if steps.iter().filter(|other| other.file == step.file && other.line == step.line).count() > 1 {
                return Err(step.locate(
                    Error::invalid("several statements start on this line").hint("give each its own line"),
                ));
            }
            update.edits.insert(step.line, edits);
            if let Some(sql) = copied {
                update
                    .records
                    .push(FixRequest::RecordCopiedDefinition { sql, database: step.database.clone() });
            }
        }
    }
    Ok(updates)
}

/// For a script that was never applied. What the server lacks may be an edit of it, and is no change.
async fn stated_differences(client: &Client, step: &Step) -> Result<Vec<Edit>> {
    let Some(current) = current_statement(client, step).await else { return Ok(Vec::new()) };
    let mut edits = definition_text::server_changes(&step.sql, &step.sql, &current)?;
    edits.retain(|edit| edit.text.is_some());
    Ok(edits)
}

impl ScriptUpdate {
    pub(crate) fn changes(&self) -> Vec<String> {
        self.edits.values().flatten().map(Edit::to_string).collect()
    }

    /// Blocks on file I/O.
    pub(crate) async fn copy_changes(&self, client: &Client) -> Result<()> {
        self.rewrite(|text| with_edits(text, &self.edits))?;
        for record in &self.records {
            if client.fix_request::<()>(record).await.is_err() {
                print_note(&format!(
                    "apply {} before its objects are changed again on the server",
                    self.file
                ));
                break;
            }
        }
        Ok(())
    }

    /// Blocks on file I/O.
    pub(crate) fn add_keep_directive(&self) -> Result<()> {
        self.rewrite(|text| {
            let line_break = if text.contains("\r\n") { "\r\n" } else { "\n" };
            // The first comment of a script that `init` wrote identifies it.
            let at = text.find('\n').filter(|_| text.starts_with("--")).map_or(0, |end| end + 1);
            Ok(format!("{}{KEEP_DIRECTIVE}{line_break}{}", &text[..at], &text[at..]))
        })
    }

    fn rewrite(&self, change: impl FnOnce(&str) -> Result<String>) -> Result<()> {
        let in_file = || format!("file '{}'", self.file);
        let text = change(&std::fs::read_to_string(&self.file).context(in_file)?).context(in_file)?;
        local_file::write(self.file.as_ref(), text)
    }
}

/// Surrounds the name of a variable while a script is edited. The lexer takes the result for part of a name.
const OPEN: &str = "__stevedore_variable_";
const CLOSE: &str = "_end_of_variable__";

fn with_edits(script: &str, edits: &BTreeMap<u32, Vec<Edit>>) -> Result<String> {
    static PLACEHOLDER: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(r"\$\{(\w+)\}").ok());
    let mut text = script.to_owned();
    if let Some(placeholder) = &*PLACEHOLDER {
        text = placeholder
            .replace_all(script, |found: &Captures<'_>| format!("{OPEN}{}{CLOSE}", &found[1]))
            .into_owned();
    }
    // Later statements come first, so that the lines of the earlier ones stay.
    for (position, sql) in split_script_with_positions(&text)?.into_iter().rev() {
        let Some(edits) = edits.get(&position.line) else { continue };
        let line_start: usize =
            text.split_inclusive('\n').take(position.line as usize - 1).map(str::len).sum();
        let start = line_start
            + text[line_start..].find(&sql).ok_or_else(|| Error::invalid("a statement cannot be edited"))?;
        let mut escaped = edits.clone();
        for new in escaped.iter_mut().filter_map(|edit| edit.text.as_mut()) {
            *new = escape_placeholders(new)?;
        }
        text.replace_range(start..start + sql.len(), &edited(&sql, &escaped)?);
    }
    Ok(text.replace(OPEN, "${").replace(CLOSE, "}"))
}

#[cfg(test)]
mod tests {
    use stevedore_parser::definition_text::server_changes;

    use super::*;

    #[test]
    fn variables_and_other_statements_stay() -> Result<()> {
        let applied = "CREATE OR ALTER TABLE d.t (a INT COMMENT 'dev')";
        let edits = server_changes(applied, applied, "CREATE TABLE t (a VARCHAR NULL COMMENT 'dev')")?;
        let script =
            "USE ${env};\n-- Orders\nCREATE OR ALTER TABLE ${env}.t (a INT COMMENT '${env}');\nUSE d;\n";
        assert_eq!(with_edits(script, &[(3, edits)].into())?, script.replace("INT", "VARCHAR"));
        Ok(())
    }
}
