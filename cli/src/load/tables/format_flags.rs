//! The flags that say how files are read: for all tables, or for the one that the flag names.

use std::collections::BTreeMap;

use clap::builder::{BoolishValueParser, TypedValueParser};
use stevedore_detect::{Header, join_options};
use stevedore_types::{Error, Result};

use super::grouping::normalize_name;
use crate::load::remedies::client_text;

/// The value of `--header`: `[TABLE=]yes|no|auto`.
#[derive(Debug, Clone)]
pub(crate) struct HeaderFlag {
    table: Option<String>,
    header: Header,
}

impl HeaderFlag {
    pub(crate) fn parse(text: &str) -> std::result::Result<Self, &'static str> {
        let (table, value) = split_table(text);
        let command = clap::Command::new("stevedore");
        let header = match BoolishValueParser::new().parse_ref(&command, None, value.as_ref()) {
            Ok(true) => Header::Yes,
            Ok(false) => Header::No,
            Err(_) if value == "auto" => Header::Auto,
            Err(_) => return Err("expected yes, no or auto, or one of them for a table, as in regions=yes"),
        };
        Ok(Self { table, header })
    }
}

/// `[TABLE=]COLUMN,…`
#[derive(Debug, Clone)]
pub(crate) struct ColumnsFlag {
    pub(crate) table: Option<String>,
    pub(crate) columns: Vec<String>,
}

impl ColumnsFlag {
    pub(crate) fn parse(text: &str) -> std::result::Result<Self, &'static str> {
        let (table, list) = split_table(text);
        let columns: Vec<String> =
            list.split(',').map(|name| name.trim().trim_matches('"').to_owned()).collect();
        if columns.iter().any(String::is_empty) {
            return Err("expected column names, such as id or order_items=order_id,line");
        }
        Ok(Self { table, columns })
    }
}

fn split_table(text: &str) -> (Option<String>, &str) {
    text.split_once('=').map_or((None, text), |(table, value)| (Some(normalize_name(table)), value))
}

/// What the user has stated about the files of a table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct StatedFormat {
    pub(crate) header: Header,
    pub(crate) options: Option<String>,
    pub(crate) columns: Vec<String>,
}

impl StatedFormat {
    /// Of two values for an option, the later one counts.
    pub(crate) fn add_options(&mut self, options: &str) {
        let joined = self.options.as_ref().map(|earlier| join_options(earlier, options));
        self.options = Some(joined.unwrap_or_else(|| options.to_owned()));
    }

    pub(crate) fn options(&self) -> &str {
        self.options.as_deref().unwrap_or_default()
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct FormatFlags {
    pub(crate) general: StatedFormat,
    /// By the names of the tables.
    own: BTreeMap<String, StatedFormat>,
}

impl FormatFlags {
    /// Each of the `options` may start with `TABLE:`.
    pub(crate) fn new(headers: &[HeaderFlag], options: &[String], columns: &[ColumnsFlag]) -> Self {
        let mut flags = Self::default();
        for HeaderFlag { table, header } in headers {
            flags.entry(table.clone()).header = *header;
        }
        for text in options {
            match text.split_once(':').filter(|(table, _)| !table.contains(['=', '('])) {
                Some((table, own)) => flags.entry(Some(normalize_name(table))).add_options(own.trim()),
                None => flags.general.add_options(text),
            }
        }
        for ColumnsFlag { table, columns } in columns {
            flags.entry(table.clone()).columns.extend_from_slice(columns);
        }
        flags
    }

    fn entry(&mut self, table: Option<String>) -> &mut StatedFormat {
        match table {
            Some(table) => self.own.entry(table).or_default(),
            None => &mut self.general,
        }
    }

    /// A table's own flags override the general ones.
    pub(crate) fn of(&self, table: &str) -> StatedFormat {
        let mut stated = self.general.clone();
        let Some(own) = self.own.get(table) else { return stated };
        if own.header != Header::Auto || !own.columns.is_empty() {
            stated.header = own.header;
        }
        if !own.columns.is_empty() {
            stated.columns.clone_from(&own.columns);
        }
        own.options.iter().for_each(|options| stated.add_options(options));
        stated
    }

    /// A mistyped name would silently leave its table with the general flags. `known` is empty without `--tables`.
    pub(crate) fn check_tables(&self, known: &[&str]) -> Result<()> {
        let Some(name) = self.own.keys().find(|name| !known.contains(&name.as_str())) else { return Ok(()) };
        let error = Error::invalid(client_text!(
            "`--header`, `--format-options` or `--columns` names the unknown table '{}'",
            name
        ));
        Err(match known {
            [] => error.hint(client_text!("without `--tables`, omit the name")),
            _ => error.hint(format!("the tables are: {}", known.join(", "))),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_flag_that_names_a_table_applies_only_to_it() {
        let headers = ["yes", "Order-Items=no"].map(|text| HeaderFlag::parse(text).unwrap());
        let options = ["FIELD_DELIMITER = ':'", "parts: QUOTE = '^'"].map(str::to_owned);
        let flags = FormatFlags::new(&headers, &options, &[ColumnsFlag::parse("parts=id,name").unwrap()]);
        assert_eq!(flags.of("orders"), flags.general);
        assert_eq!((flags.general.header, flags.general.options()), (Header::Yes, "FIELD_DELIMITER = ':'"));
        assert_eq!(flags.of("order_items").header, Header::No);
        let parts = flags.of("parts");
        assert_eq!(parts.options(), "FIELD_DELIMITER = ':' QUOTE = '^'");
        assert_eq!((parts.header, parts.columns.len()), (Header::Auto, 2));
        assert!(flags.check_tables(&["order_items", "parts"]).is_ok());
        assert!(flags.check_tables(&["parts"]).is_err());
    }
}
