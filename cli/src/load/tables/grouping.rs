//! Groups one listing into tables. Does no I/O.
//!
//! Never gives a file to two tables, and never gives one table the files of two names. Both are errors.

use std::collections::{BTreeMap, HashMap};
use std::sync::LazyLock;

use regex::Regex;
use stevedore_storage::FileTally;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_selector::{Exclusion, FileSelector, StagePattern};
use stevedore_types::location::{is_hidden, is_temporary, refuse_table_directory};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result, remedy};

use super::pattern::{Selection, TablePattern};
use crate::load::remedies::client_text;
use crate::load::selection::is_lock_file;

/// More tables than this usually mean that `{table}` is at the wrong level.
pub(super) const DEFAULT_MAX_TABLES: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListedFile {
    /// Relative to the source.
    pub(crate) path: String,
    pub(crate) size: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TableFiles {
    /// Lower-case letters, digits and underscores. SQL may still need quotes around it.
    pub(crate) name: String,
    /// What `{table}` matched.
    pub(crate) name_in_path: String,
    pub(crate) selection: Selection,
    /// At least one, in the order of the listing.
    pub(crate) files: Vec<ListedFile>,
}

#[derive(Debug)]
pub(crate) struct Grouping {
    /// At least one, sorted by name.
    pub(crate) tables: Vec<TableFiles>,
    /// The tables that cannot be loaded, by their names. They are not among `tables`.
    pub(crate) refused: BTreeMap<String, Error>,
    /// About the files that belong to no table.
    pub(crate) notes: Vec<Note>,
}

impl Grouping {
    /// An explicit `max_tables` also confirms names that look like dates or partitions.
    pub(crate) fn new(
        pattern: &TablePattern,
        files: &[ListedFile],
        max_tables: Option<usize>,
    ) -> Result<Self> {
        let mut tables = BTreeMap::<&str, TableFiles>::new();
        let mut refused = BTreeMap::new();
        let mut unmatched = FileTally::default();
        let mut skipped = FileTally::default();
        for file in files {
            let path = file.path.as_str();
            let Some(name) = pattern.name_in(path) else {
                if !is_hidden("", path) {
                    unmatched.add(path);
                }
                continue;
            };
            let selection = match tables.get(name) {
                Some(table) => table.selection.clone(),
                None => pattern.selection(name)?,
            };
            let mut refuse = |checked: Result<()>| {
                if let Err(error) = checked {
                    refused.entry(normalize_name(name)).or_insert(error);
                }
            };
            if pattern.is_directory() && selection.rest.is_some() {
                refuse(refuse_unfinished_file(path).and_then(|()| refuse_table_directory("", path)));
            }
            if name.starts_with(['_', '.']) || is_temporary(name) || is_lock_file(path) {
                skipped.add(path);
            } else if !is_hidden(&format!("{}{}", selection.directory, selection.prefix), path) {
                if selection.rest.is_some() {
                    refuse(refuse_unfinished_file(path));
                }
                let table = tables.entry(name).or_insert_with(|| TableFiles {
                    name: normalize_name(name),
                    name_in_path: name.to_owned(),
                    selection,
                    files: Vec::new(),
                });
                table.files.push(file.clone());
            }
        }
        let mut tables: Vec<TableFiles> = tables.into_values().collect();
        tables.sort_by(|a, b| a.name.cmp(&b.name));
        refuse_names(&tables, &mut refused);
        if tables.iter().all(|table| refused.contains_key(&table.name)) {
            return Err(refused.into_values().next().unwrap_or_else(|| pattern.no_match(unmatched.first())));
        }
        if max_tables.is_none() {
            refuse_table_per_date(&tables)?;
        }
        check_count(&tables, max_tables.unwrap_or(DEFAULT_MAX_TABLES))?;
        refuse_overlaps(pattern, &tables)?;
        tables.retain(|table| !refused.contains_key(&table.name));
        let notes = [
            unmatched.noted(
                Code::UNSELECTED_FILES,
                remedy!("in no table, because `--tables` does not match"),
                str::to_owned,
            ),
            skipped.noted(
                Code::UNSELECTED_FILES,
                "in no table, because of a hidden or temporary name",
                str::to_owned,
            ),
        ];
        Ok(Self { tables, refused, notes: notes.into_iter().flatten().collect() })
    }

    /// Fails if any table is refused.
    pub(crate) fn require_all(mut self) -> Result<Self> {
        match self.refused.pop_first() {
            Some((_, error)) => Err(error),
            None => Ok(self),
        }
    }

    /// Including the refused ones.
    pub(crate) fn names(&self) -> Vec<&str> {
        self.tables.iter().map(|table| &table.name).chain(self.refused.keys()).map(String::as_str).collect()
    }

    /// For keyed tables: the files of `orders_changes` must not load into the change table of `orders`.
    pub(crate) fn refuse_change_table_names(&self) -> Result<()> {
        for table in &self.tables {
            if let Some(keyed) = table.name.strip_suffix("_changes")
                && self.tables.iter().any(|other| other.name == keyed)
            {
                return Err(Error::invalid(format!(
                    "'{}' would load into {}, which is the change table of {keyed}",
                    table.first_path(),
                    table.name
                ))
                .hint(client_text!("rename it, or skip it with `--exclude`")));
            }
        }
        Ok(())
    }
}

impl TableFiles {
    fn first_path(&self) -> &str {
        self.files.first().map_or("", |file| &file.path)
    }
}

/// `Order-Items` becomes `order_items`.
pub(crate) fn normalize_name(text: &str) -> String {
    let lower = text.to_lowercase();
    let words = lower.split(|c: char| !c.is_alphanumeric() && c != '_');
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_")
}

/// COPY skips such a file in a directory, but a PATTERN would load it now, and again under its final name.
fn refuse_unfinished_file(path: &str) -> Result<()> {
    if FileSelector::new(StoreKind::Fs, "", None).exclusion(path) == Some(Exclusion::Temporary) {
        return Err(Error::invalid(format!("'{path}' has the name of an unfinished file"))
            .hint(client_text!("wait until it is complete, or end `--tables` with the extension of the data files, such as '*.csv'")));
    }
    Ok(())
}

/// One such name among ordinary ones is accepted, because databases have tables such as `backup_20260301`.
fn refuse_table_per_date(tables: &[TableFiles]) -> Result<()> {
    static VARYING: LazyLock<Option<Regex>> = LazyLock::new(|| {
        Regex::new(r"(?:19|20)\d\d[-_.]?(?:0[1-9]|1[0-2]).*|=.*|^[-_.\d]+$|^part-\d+.*").ok()
    });
    let Some(varying) = &*VARYING else { return Ok(()) };
    let mut by_stem = HashMap::new();
    for table in tables {
        let Some(found) = varying.find(&table.name_in_path) else { continue };
        let earlier = by_stem.insert(&table.name_in_path[..found.start()], table);
        if earlier.is_some() || by_stem.len() == tables.len() {
            return Err(Error::invalid(client_text!("`--tables` would create a table for each date or part, such as {} for '{}'", table.name, table.first_path()))
            .hint(client_text!("match that part with a wildcard, as in '{{table}}_20*.csv' or '*/{{table}}/'; if these are the \
                 right tables, confirm them with `--max-tables {}`", tables.len())));
        }
    }
    Ok(())
}

fn check_count(tables: &[TableFiles], max_tables: usize) -> Result<()> {
    let count = tables.len();
    if count <= max_tables {
        return Ok(());
    }
    let examples: Vec<&str> = tables.iter().take(3).map(|table| table.name.as_str()).collect();
    Err(Error::invalid(client_text!(
        "`--tables` finds {} tables, such as {}, and the limit is {}",
        count,
        examples.join(", "),
        max_tables
    ))
    .hint(client_text!("check the position of {{table}}, or use `--max-tables {}`", count)))
}

/// `tables` is sorted by name.
fn refuse_names(tables: &[TableFiles], refused: &mut BTreeMap<String, Error>) {
    for group in tables.chunk_by(|a, b| a.name == b.name) {
        let problem = match group {
            [table, ..] if table.name.is_empty() => {
                format!("the table name in '{}' has no letter or digit", table.first_path())
            }
            [first, second, ..] => format!(
                "'{}' and '{}' would both load into table {}",
                first.first_path(),
                second.first_path(),
                first.name
            ),
            _ => continue,
        };
        let error =
            Error::invalid(problem).hint(client_text!("rename such a file, or skip it with `--exclude`"));
        refused.entry(group[0].name.clone()).or_insert(error);
    }
}

/// Each table is loaded with its own PATTERN, which must match no file of another.
fn refuse_overlaps(pattern: &TablePattern, tables: &[TableFiles]) -> Result<()> {
    for table in tables {
        let Some(own) = table.selection.pattern() else { continue };
        let own = StagePattern::new(&own)?;
        let is_selected = |file: &&ListedFile| {
            file.path.strip_prefix(&table.selection.directory).is_some_and(|rest| own.matches(rest))
        };
        for other in tables.iter().filter(|other| other.name != table.name) {
            if let Some(file) = other.files.iter().find(is_selected) {
                return Err(Error::invalid(format!(
                    "'{}' belongs to table {}, but also matches '{}' of table {}",
                    file.path,
                    other.name,
                    pattern.display_with(&table.name_in_path),
                    table.name
                ))
                .hint("make the wildcard next to {table} more specific, as in '{table}_[0-9]*.csv'"));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn group(glob: &str, paths: &str, max_tables: Option<usize>) -> Result<Grouping> {
        let files: Vec<_> =
            paths.split(' ').map(|path| ListedFile { path: path.to_owned(), size: 1 }).collect();
        Grouping::new(&TablePattern::parse(glob)?, &files, max_tables)?.require_all()
    }

    #[test]
    fn every_file_has_one_table() {
        for (glob, paths, expected) in [
            ("{table}/", "orders/1 orders/x/2 orders/_SUCCESS orders_old/1", "orders:2 orders_old:1"),
            ("{table}.csv", "Order-Items.csv x';--${y}.csv Größe.csv", "größe:1 order_items:1 x_y:1"),
            ("{table}_[0-9]*", "order_1 order_2 order_items_1", "order:2 order_items:1"),
            ("*/{table}/", "2026-03-01/a/1 2026-03-02/a/1 _temporary/b/1", "a:2"),
            ("_out/{table}", "_out/a", "a:1"),
            ("{table}", "backup_20260301 t1 t2", "backup_20260301:1 t1:1 t2:1"),
        ] {
            let tables = group(glob, paths, None).unwrap().tables;
            let counts: Vec<_> =
                tables.iter().map(|table| format!("{}:{}", table.name, table.files.len())).collect();
            assert_eq!(counts.join(" "), expected, "{glob}");
        }
    }

    #[test]
    fn files_without_a_table_are_reported() {
        let notes = group("{table}.csv", "a.csv _SUCCESS _meta.csv load.sql x/b.csv", None).unwrap().notes;
        assert!(notes[0].text.ends_with(": 'load.sql', 'x/b.csv'"), "{notes:?}");
        assert!(notes[1].text.ends_with(": '_meta.csv'"), "{notes:?}");
    }

    #[test]
    fn a_grouping_that_would_merge_or_split_tables_is_refused() {
        for (glob, paths, problem) in [
            ("{table}", "Order-Items order_items", "both load into table order_items"),
            ("{table}/", "A/1 a/1", "'A/1' and 'a/1'"),
            ("{table}", "a ---", "'---' has no letter"),
            ("{table}_*", "order_1 order_items_1", "also matches 'order_*'"),
            ("*_{table}", "1_items 1_order_items", "also matches '*_items'"),
            ("{table}", "a_20260301 a_20260302 b", "for each date"),
            ("{table}", "a_2026-03-01 b_2026-03-01", "for each date"),
            ("{table}/", "2026/a", "for each date"),
            ("{table}/", "region=eu/a region=us/a", "for each date"),
            ("*/{table}/", "x/a/1.csv x/a/2.csv.part", "unfinished"),
            ("{table}_*", "a_1.csv a_2.csv.filepart", "unfinished"),
            ("{table}.csv", "a/1.csv", "one file is 'a/1.csv'"),
            ("*/{table}/", "x/a/1.parquet x/a/_delta_log/00000000000000000000.json", "Delta"),
        ] {
            let error = group(glob, paths, None).unwrap_err();
            assert!(error.message().contains(problem), "{paths}: {error}");
        }
    }

    #[test]
    fn a_refused_table_leaves_the_others() {
        let files = ["A/1", "a/1", "b/1"].map(|path| ListedFile { path: path.to_owned(), size: 1 });
        let grouping = Grouping::new(&TablePattern::parse("{table}/").unwrap(), &files, None).unwrap();
        assert_eq!((grouping.tables.len(), grouping.names()), (1, vec!["b", "a"]));
    }

    #[test]
    fn an_explicit_limit_confirms_many_tables_and_dates() {
        let paths = (0..101).map(|n| format!("t{n}")).collect::<Vec<_>>().join(" ");
        assert!(group("{table}", &paths, None).unwrap_err().message().contains("101 tables"));
        assert!(group("{table}", &paths, Some(101)).is_ok());
        assert!(group("{table}", "a_202603 a_202604", Some(2)).is_ok());
        assert!(group("{table}", "a b", Some(1)).is_err());
    }

    #[test]
    fn a_table_cannot_be_the_change_table_of_another() {
        assert!(group("{table}", "a a_changes", None).unwrap().refuse_change_table_names().is_err());
        assert!(group("{table}", "a b_changes", None).unwrap().refuse_change_table_names().is_ok());
    }
}
