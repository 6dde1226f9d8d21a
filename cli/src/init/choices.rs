//! What only the user can decide about a table, and the proposals for it.

use stevedore_types::quote::shell_word;

use super::flags::{FileOrder, Init, columns_for};

#[derive(Debug, Default)]
pub(super) struct Choices {
    pub(super) key: Vec<String>,
    pub(super) sequence_by: Vec<String>,
    pub(super) file_order: Option<FileOrder>,
    pub(super) delete_when: Option<String>,
    pub(super) allow_empty: bool,
}

impl Choices {
    pub(super) fn from_flags(init: &Init, table: &str) -> Self {
        Self {
            key: columns_for(&init.key, table),
            sequence_by: columns_for(&init.sequence_by, table),
            file_order: init.file_order.clone(),
            delete_when: init.delete_when.clone(),
            allow_empty: init.allow_empty,
        }
    }

    pub(super) fn accept(&mut self, proposal: Proposal) {
        match proposal.answer {
            Answer::Key(columns) => self.key = columns,
            Answer::FileOrder(order) => self.file_order = Some(order),
            Answer::DeleteWhen(condition) => self.delete_when = Some(condition),
        }
    }
}

pub(super) enum Decision<T> {
    Made(T),
    Proposed(Vec<Proposal>),
}

#[derive(Debug)]
pub(super) struct Proposal {
    pub(super) evidence: String,
    pub(super) answer: Answer,
}

#[derive(Debug)]
pub(super) enum Answer {
    Key(Vec<String>),
    FileOrder(FileOrder),
    DeleteWhen(String),
}

impl Proposal {
    /// The flag that confirms it.
    pub(super) fn flag(&self, table: &str) -> String {
        match &self.answer {
            Answer::Key(columns) => {
                format!("--key {}", shell_word(&format!("{table}={}", columns.join(","))))
            }
            Answer::DeleteWhen(condition) => format!("--delete-when {}", shell_word(condition)),
            Answer::FileOrder(order) => format!("--file-order {}", shell_word(order.text())),
        }
    }
}
