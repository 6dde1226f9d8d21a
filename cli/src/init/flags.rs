//! The arguments of `stevedore init`, and the checks that they fit each other.

use std::path::PathBuf;

use clap::ValueEnum;
use stevedore_detect::Header;
use stevedore_detect::feed::DatePattern;
use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, Result};

use crate::load::tables::format_flags::{ColumnsFlag, FormatFlags, StatedFormat};

#[derive(Debug, Clone, Default)]
pub(crate) struct Init {
    pub(crate) source: String,
    pub(crate) tables: Option<String>,
    pub(crate) pattern: Option<String>,
    pub(crate) max_tables: Option<usize>,
    pub(crate) exclude: Vec<String>,
    pub(crate) connection: Option<String>,
    pub(crate) into: String,
    pub(crate) output: PathBuf,
    pub(crate) kind: Option<Kind>,
    pub(crate) key: Vec<ColumnsFlag>,
    pub(crate) sequence_by: Vec<ColumnsFlag>,
    pub(crate) file_order: Option<FileOrder>,
    pub(crate) delete_when: Option<String>,
    pub(crate) allow_empty: bool,
    pub(crate) format: Option<FormatKind>,
    pub(crate) format_flags: FormatFlags,
    pub(crate) types: Vec<String>,
    /// For `stevedore fix`: no other script is written.
    pub(crate) only_table: Option<String>,
    /// For `stevedore fix`: the IGNORE_PATTERN of the stage.
    pub(crate) ignore_pattern: Option<String>,
    /// For the tour, whose problems must not reach the user's webhook.
    pub(crate) omits_alert: bool,
}

impl Init {
    /// The flags with which another table of the same export gets its script.
    pub(super) fn shared_flags(&self, kind: Option<Kind>) -> Vec<String> {
        let StatedFormat { header, options, columns } = &self.format_flags.general;
        let mut values = vec![
            ("into", Some(self.into.clone())),
            ("tables", self.tables.clone()),
            ("max-tables", self.max_tables.map(|count| count.to_string())),
            ("kind", kind.and_then(|kind| kind.to_possible_value()).map(|value| value.get_name().to_owned())),
            ("file-order", self.file_order.as_ref().map(|order| order.text().to_owned())),
            ("delete-when", self.delete_when.clone()),
            ("format", self.format.map(|kind| kind.to_string().to_lowercase())),
            ("format-options", options.clone()),
            ("header", (*header != Header::Auto).then(|| (*header == Header::Yes).to_string())),
            ("columns", (!columns.is_empty()).then(|| columns.join(","))),
        ];
        for (flag, columns) in [("key", &self.key), ("sequence-by", &self.sequence_by)] {
            let general = columns.iter().filter(|flag| flag.table.is_none());
            values.extend(general.map(|columns| (flag, Some(columns.columns.join(",")))));
        }
        values.extend(self.types.iter().map(|types| ("types", Some(types.clone()))));
        values.extend(self.exclude.iter().map(|glob| ("exclude", Some(glob.clone()))));
        let flags = values.into_iter().filter_map(|(flag, value)| Some(format!("--{flag}={}", value?)));
        flags.chain(self.allow_empty.then(|| "--allow-empty".to_owned())).collect()
    }
}

/// The value of `--file-order`.
#[derive(Debug, Clone)]
pub(crate) enum FileOrder {
    Name,
    Date(DatePattern),
}

impl FileOrder {
    pub(super) fn text(&self) -> &str {
        match self {
            Self::Name => "name",
            Self::Date(pattern) => &pattern.text,
        }
    }

    pub(crate) fn parse(text: &str) -> std::result::Result<Self, &'static str> {
        if text == "name" {
            return Ok(Self::Name);
        }
        DatePattern::parse(text)
            .map(Self::Date)
            .ok_or("expected 'name', or a date pattern such as YYYY-MM-DD or YYYYMMDD_HH24MISS")
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Kind {
    /// Each file adds rows.
    Append,
    /// Each file inserts, updates or deletes rows by key.
    Changes,
    /// Each delivery has all rows, and replaces the one before.
    Snapshots,
}

/// A table's own flags replace the general ones. Repeated flags add columns, as in `stevedore load`.
pub(super) fn columns_for(flags: &[ColumnsFlag], table: &str) -> Vec<String> {
    let scope = flags.iter().find_map(|flag| flag.table.as_deref().filter(|name| *name == table));
    flags.iter().filter(|flag| flag.table.as_deref() == scope).flat_map(|flag| flag.columns.clone()).collect()
}

/// A mistyped name would silently give its table the general key.
pub(super) fn check_table_names(init: &Init, known: &[&str]) -> Result<()> {
    init.format_flags.check_tables(known)?;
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
