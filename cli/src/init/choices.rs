//! What only the user can decide about a table, and the proposals for it.

use stevedore_sql::load::plan::shell_quoted;
use stevedore_types::{Error, Result};

use super::{FileOrder, Init};
use crate::load::tables::grouping::{TableFiles, normalize_name};

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Kind {
    /// Each file adds rows.
    Append,
    /// Each file inserts, updates or deletes rows by key.
    Changes,
    /// Each delivery has all rows, and replaces the one before.
    Snapshots,
}

/// `[TABLE=]COLUMN,…`
#[derive(Debug, Clone)]
pub(crate) struct ColumnsFlag {
    table: Option<String>,
    columns: Vec<String>,
}

impl ColumnsFlag {
    pub(crate) fn parse(text: &str) -> std::result::Result<Self, &'static str> {
        let (table, list) = match text.split_once('=') {
            Some((table, list)) => (Some(normalize_name(table)), list),
            None => (None, text),
        };
        let columns: Vec<String> =
            list.split(',').map(|name| name.trim().trim_matches('"').to_owned()).collect();
        if columns.iter().any(String::is_empty) {
            return Err("expected column names, such as id or order_items=order_id,line");
        }
        Ok(Self { table, columns })
    }
}

/// A table's own flags replace the general ones. Repeated flags add columns, as in `stevedore load`.
fn columns_for(flags: &[ColumnsFlag], table: &str) -> Vec<String> {
    let scope = flags.iter().find_map(|flag| flag.table.as_deref().filter(|name| *name == table));
    flags.iter().filter(|flag| flag.table.as_deref() == scope).flat_map(|flag| flag.columns.clone()).collect()
}

#[derive(Debug)]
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
            Answer::FileOrder(FileOrder::Name) => "--file-order name".to_owned(),
            Answer::FileOrder(FileOrder::Date(pattern)) => {
                format!("--file-order {}", shell_word(&pattern.text))
            }
        }
    }
}

pub(super) fn shell_word(text: &str) -> String {
    let is_plain = text.chars().all(|c| c.is_alphanumeric() || "_-=,./:".contains(c));
    if is_plain { text.to_owned() } else { shell_quoted(text) }
}

/// A mistyped name would silently give its table the general key.
pub(super) fn check_table_names(init: &Init, tables: &[TableFiles]) -> Result<()> {
    let known: Vec<&str> = tables.iter().map(|table| table.name.as_str()).collect();
    for (flag, values) in [("--key", &init.key), ("--sequence-by", &init.sequence_by)] {
        let mut names = values.iter().filter_map(|value| value.table.as_deref());
        if let Some(name) = names.find(|name| !known.contains(name)) {
            return Err(Error::invalid(format!("{flag} names the unknown table '{name}'"))
                .hint(format!("the tables are: {}", known.join(", "))));
        }
    }
    Ok(())
}

/// Refuses the flags that would have no effect.
pub(super) fn check_flags(init: &Init, kind: Kind) -> Result<()> {
    let appends = kind == Kind::Append;
    for (flag, is_misplaced, kinds) in [
        ("--key", appends && !init.key.is_empty(), "changes or snapshots"),
        ("--sequence-by", appends && !init.sequence_by.is_empty(), "changes or snapshots"),
        ("--file-order", appends && init.file_order.is_some(), "changes or snapshots"),
        ("--delete-when", kind != Kind::Changes && init.delete_when.is_some(), "changes"),
        ("--allow-empty", kind != Kind::Snapshots && init.allow_empty, "snapshots"),
    ] {
        if is_misplaced {
            return Err(Error::invalid(format!("{flag} applies only to --kind {kinds}")));
        }
    }
    if init.file_order.is_some() && init.sequence_by.iter().any(|flag| flag.table.is_none()) {
        return Err(Error::invalid("--sequence-by and --file-order both order all tables")
            .hint("remove one of them, or name the table, as in --sequence-by orders=version"));
    }
    if init.allow_empty && !init.sequence_by.is_empty() {
        return Err(Error::invalid(
            "--allow-empty contradicts --sequence-by, because an empty file has no sequence",
        )
        .hint("order the snapshots with --file-order"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_key_of_a_table_replaces_the_general_one() {
        let flags =
            ["region", "Order-Items=order_id, line", "id"].map(|text| ColumnsFlag::parse(text).unwrap());
        assert_eq!(columns_for(&flags, "orders"), ["region", "id"]);
        assert_eq!(columns_for(&flags, "order_items"), ["order_id", "line"]);
        assert!(ColumnsFlag::parse("orders=").is_err());
    }

    #[test]
    fn a_flag_of_another_kind_is_refused() {
        let accepts = |init: Init| {
            [Kind::Append, Kind::Changes, Kind::Snapshots].map(|kind| check_flags(&init, kind).is_ok())
        };
        let id = || vec![ColumnsFlag::parse("id").unwrap()];
        assert_eq!(accepts(Init { key: id(), ..Init::default() }), [false, true, true]);
        assert_eq!(
            accepts(Init { delete_when: Some("gone".to_owned()), ..Init::default() }),
            [false, true, false]
        );
        assert_eq!(accepts(Init { allow_empty: true, ..Init::default() }), [false, false, true]);
        assert_eq!(accepts(Init { allow_empty: true, sequence_by: id(), ..Init::default() }), [false; 3]);
    }
}
