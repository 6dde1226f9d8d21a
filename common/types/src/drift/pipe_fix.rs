//! The fix of a pipe's held files, and its statements.

use serde::{Deserialize, Serialize};

use super::statements::{accepted_rows, copy_clauses, table_statements};
use super::{Change, Fix};
use crate::checksum::Checksum;
use crate::{Result, quote};

/// A fix, and the held files of one pipe that share it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PipeFix {
    pub pipe: String,
    /// As a name in SQL.
    pub table: String,
    /// At least one. The questions quote the first.
    pub files: Vec<String>,
    pub fix: Fix,
    /// Whether the cluster has ALTER PIPE … REPLACE FILES. Otherwise a correction takes two commits.
    #[serde(default)]
    pub can_replace_files: bool,
}

impl PipeFix {
    /// Changes with the choices and the files, so that an answer never applies to questions that its author has not seen.
    pub fn id(&self) -> String {
        let identity = serde_json::json!([self.pipe, self.files, self.fix.changes, self.fix.choices()]);
        format!("{:08x}", Checksum::of(identity.to_string().as_bytes()) as u32)
    }

    /// The statements of the first answers, unless one of those may do harm.
    pub fn recommended_statements(&self) -> Result<Option<Vec<String>>> {
        self.fix.has_recommendation().then(|| self.statements(&[])).transpose()
    }

    /// The statements for these [answers](Fix::changes_for), in the order in which they must run.
    pub fn statements(&self, answers: &[usize]) -> Result<Vec<String>> {
        let mut changes = self.fix.changes_for(answers)?;
        let pipe = quote::identifier(&self.pipe);
        let files: Vec<String> = self.files.iter().map(|file| quote::literal(file)).collect();
        if changes == [Change::Dismiss] {
            return Ok(vec![format!("ALTER PIPE {pipe} DISMISS FILES = ({})", files.join(", "))]);
        }
        let mut statements = Vec::new();
        // First, while the pipe still knows the versions that the question was about.
        if let Some(acceptance) = accepted_rows(&changes) {
            let items = acceptance.to_sql();
            statements.push(format!("ALTER PIPE {pipe} ACCEPT FILES = ({}) WITH {items}", files.join(", ")));
        }
        let mut of_copy =
            copy_clauses(&changes).map(|clauses| format!("ALTER PIPE {pipe} MODIFY COPY {clauses}"));
        let copy_needs_column = changes.iter().any(|change| matches!(change, Change::AllowEmptyFiles { .. }));
        if !copy_needs_column {
            statements.extend(of_copy.take());
        }
        let mut replaced = Vec::new();
        for change in &changes {
            if let Change::RevertFiles(names) = change {
                replaced.extend(names.iter().map(|name| quote::literal(name)));
            }
        }
        if self.can_replace_files {
            changes.retain(|change| !matches!(change, Change::RevertFiles(_)));
        }
        statements.extend(table_statements(&self.table, &changes));
        statements.extend(of_copy);
        if replaced.is_empty() && !changes.contains(&Change::Retry) {
            return Ok(statements);
        }
        let files = files.join(", ");
        if self.can_replace_files && !replaced.is_empty() {
            statements
                .push(format!("ALTER PIPE {pipe} REPLACE FILES = ({}) WITH ({files})", replaced.join(", ")));
        } else {
            // Only a change of definitions makes the pipe try its files again.
            statements.push(format!("ALTER PIPE {pipe} RETRY FILES = ({files})"));
        }
        Ok(statements)
    }
}
