//! The SQL of a feed. A name or path from the files never ends a string or a comment.

use stevedore_parser::{Statement, parse};
use stevedore_types::options::table::SCHEMA_EVOLUTION;
use stevedore_types::printable::printable;
use stevedore_types::quote::{self, identifier, is_plain, literal};

use super::Feed;
use crate::plan::{Choice, Files, TableOption};

impl Feed {
    /// What follows CREATE. `table` is a SQL name.
    pub fn table_definition(&self, table: &str) -> String {
        let mut columns = Vec::new();
        for column in &self.columns {
            let mut line = format!("    {} {}", column_name(&column.name), column.ty);
            if self.required.contains(&column.name) {
                line += " NOT NULL";
            } else if self.optional.contains(&column.name) {
                line += " DEFAULT NULL";
            }
            columns.push(line + &self.attributes.clauses(&column.name));
        }
        let mut options = TableOption::enabled(SCHEMA_EVOLUTION).in_sql();
        for option in self.shorthands.options() {
            options += &format!(" {}", option.in_sql());
        }
        if let Some(format) = &self.load_format {
            options += &format!("\n    LOAD_FORMAT = {}", literal(format));
        }
        format!("TABLE {table} (\n{}\n) {options}", columns.join(",\n"))
    }

    /// What follows CREATE. Both names are SQL.
    pub fn pipe_definition(&self, pipe: &str, table: &str) -> String {
        let mut options = vec!["AUTO_INGEST = TRUE".to_owned()];
        if let Some(hours) = self.idle_hours {
            options.push(format!("IDLE_ALERT_AFTER = {hours} HOUR"));
        }
        let mut source = literal(&self.files.location);
        if let Some(expression) = &self.computed {
            source = format!("(\n    SELECT {expression}, *\n    FROM {source}\n)");
        }
        let mut lines = vec![format!("COPY INTO {table}{} FROM {source}", column_list(&self.target_columns))];
        lines.extend(pattern_clause(&self.files));
        lines.push(format!("FILE_FORMAT = ({})", self.format));
        lines.push(self.copy_options.join(" "));
        format!("PIPE {pipe} {} AS\n{}", options.join(" "), lines.join("\n    "))
    }
}

/// Most keywords, such as `id` and `name`, need no quotes in a column definition.
fn column_name(name: &str) -> String {
    let is_accepted = || matches!(parse(&format!("CREATE TABLE t ({name} DECIMAL(9, 2))")), Ok(Statement::CreateTable(create)) if create.columns.len() == 1);
    if is_plain(name) && is_accepted() { name.to_owned() } else { quote::name(name) }
}

/// What follows the table of a COPY.
pub(crate) fn column_list(columns: &[String]) -> String {
    let names: Vec<String> = columns.iter().map(|name| quote::name(name)).collect();
    if names.is_empty() { String::new() } else { format!(" ({})", names.join(", ")) }
}

pub fn pattern_clause(files: &Files) -> Option<String> {
    let Choice::Pattern(pattern) = &files.choice else { return None };
    Some(format!("PATTERN = {}", literal(pattern)))
}

/// Ends in a semicolon and a line break. `prefix` begins the name, and `scope` follows WATCH.
pub fn alert_statement(prefix: &str, url: &str, scope: &str) -> String {
    let name = identifier(&format!("{prefix}_alert"));
    format!(
        r#"CREATE OR ALTER NOTIFICATION INTEGRATION {name} TYPE = WEBHOOK ENABLED = TRUE
    WEBHOOK = (URL = '{url}') WATCH = {scope}
    WEBHOOK_BODY_TEMPLATE = '{{"text": "STEVEDORE_WEBHOOK_MESSAGE"}}';
"#
    )
}

/// One line of SQL.
pub fn comment(text: &str) -> String {
    format!("-- {}\n", printable(text, &[]))
}
