//! The location of the files: its tables, its markers, and the stage through which the pipes read it.

use std::collections::BTreeMap;
use std::path::Path;

use stevedore_detect::feed::Markers;
use stevedore_detect::plan::{Choice, Files};
use stevedore_types::diagnostic::Code;
use stevedore_types::file_selector::StagePattern;
use stevedore_types::location::{is_hidden, is_temporary, split_directory};
use stevedore_types::quote::identifier;
use stevedore_types::{Error, ErrorKind, Result};

use super::flags::Init;
use super::names::Target;
use crate::client::{Client, single_value};
use crate::load::environment::{Connection, ConnectionOption};
use crate::load::print_diagnosed;
use crate::load::selection::Exclusions;
use crate::load::tables::export::{Export, ExportRoot};
use crate::load::tables::grouping::{Grouping, ListedFile, TableFiles, normalize_name};
use crate::load::tables::pattern::{Selection, TablePattern};
use crate::load::tables::workbook::Workbook;
use crate::shell::print_message;
use crate::source::{GLOB, absolute, format_of, split};

pub(super) struct NewStage {
    pub(super) name: String,
    pub(super) url: String,
    pub(super) connection: Vec<ConnectionOption>,
}

impl NewStage {
    pub(super) fn sql_name(&self) -> String {
        identifier(&self.name)
    }
}

pub(super) struct Source {
    pub(super) tables: Vec<TableFiles>,
    /// The tables that get no script, by their names.
    pub(super) refused: BTreeMap<String, Error>,
    /// Set if the tables are its sheets.
    pub(super) workbook: Option<Workbook>,
    /// `None` if the source is a stage.
    pub(super) new_stage: Option<NewStage>,
    /// The number of local paths that could not be listed, each of which may be a table.
    pub(super) unlisted: usize,
    /// `@stage/directory/`
    location: String,
    excluded: Vec<ListedFile>,
    pub(super) markers: Markers,
}

/// Splits the source into a directory and the files in it. A single table can also be a file or a glob.
pub(super) fn split_argument(init: &Init, is_workbook: bool) -> Result<(String, Selection)> {
    let text = init.source.as_str();
    let path = Path::new(text);
    let names_files = path.is_file() || text.contains(GLOB) || format_of(text).is_some();
    if init.tables.is_some() && !is_workbook || path.is_dir() || !names_files {
        return Ok((text.to_owned(), Selection { rest: init.pattern.clone(), ..Selection::default() }));
    }
    if init.pattern.is_some() {
        return Err(Error::invalid(format!("'{text}' and --pattern both select files"))
            .hint("give only the directory, or omit --pattern"));
    }
    let (directory, prefix, rest) = if path.is_file() {
        let (directory, name) = split_directory(text);
        (directory.to_owned(), name.to_owned(), Some(String::new()))
    } else {
        split(text)?
    };
    let rest = rest.map(|rest| if text.ends_with('/') { rest + ".*" } else { rest });
    let directory = if directory.is_empty() { ".".to_owned() } else { directory };
    Ok((directory, Selection { directory: String::new(), prefix, rest }))
}

/// `stage` is a SQL name.
pub(super) async fn stage_url(client: &Client, stage: &str) -> Result<String> {
    let rows = client.query(&format!("DESC STAGE {stage}")).await.map_err(Error::without_position)?;
    single_value(&rows, "url")
}

impl Source {
    pub(super) async fn list(
        client: &Client,
        export: &Export<'_>,
        init: &Init,
        target: &Target,
        selection: Selection,
        workbook: Option<Workbook>,
    ) -> Result<Self> {
        let pattern = init.tables.as_deref().map(TablePattern::parse).transpose()?;
        let (location, url, mut new_stage) = match &export.root {
            ExportRoot::Stage { name, directory } => {
                (format!("@{name}/{directory}"), stage_url(client, name).await?, None)
            }
            ExportRoot::Url(url) => {
                let last_directory = split_directory(url.trim_end_matches('/')).1;
                let stage = NewStage {
                    name: format!("{}_{}", target.prefix(), normalize_name(last_directory)),
                    url: url.clone(),
                    connection: Vec::new(),
                };
                (format!("@{}/", stage.sql_name()), url.clone(), Some(stage))
            }
        };
        let is_local = url.starts_with("fs://");
        if new_stage.is_some() && selection.rest.is_none() {
            refuse_output_in_source(&init.output, &url)?;
        }
        export.files(&selection).await.map_err(|error| match error.kind() {
            ErrorKind::PermissionDenied if is_local => {
                error.context("a pipe needs a directory that the server can read")
            }
            _ => error,
        })?;
        if let Some(stage) = &mut new_stage {
            stage.connection = export.connection().map(Connection::script_options).unwrap_or_default();
        }

        let exclusions = Exclusions::parse(&init.exclude)?;
        let mut listing = export.list(&[]).await?;
        let excluded = listing.files.extract_if(.., |file| exclusions.matches(&file.path)).collect();
        if let Some(ignored) = init.ignore_pattern.as_deref().map(StagePattern::new).transpose()? {
            listing.files.retain(|file| !ignored.matches(&file.path));
        }
        for error in &listing.errors {
            print_message(&format!("error: {error}"));
        }
        let grouping = match (&workbook, &pattern) {
            (None, Some(pattern)) => Grouping::new(pattern, &listing.files, init.max_tables)?,
            _ => {
                let files = single_table(init, target, selection, &listing.files)?;
                let with_name = |sheet: &TableFiles| TableFiles { name: sheet.name.clone(), ..files.clone() };
                let (tables, notes) = match &workbook {
                    Some(Workbook { grouping, .. }) => {
                        (grouping.tables.iter().map(with_name).collect(), grouping.notes.clone())
                    }
                    None => (vec![files], Vec::new()),
                };
                Grouping { tables, refused: BTreeMap::new(), notes }
            }
        };
        let Grouping { tables, refused, notes } = grouping;
        for note in notes {
            print_diagnosed(note.diagnostic, &note.text);
        }
        Ok(Self {
            markers: Markers::among(listing.files.iter().map(|file| file.path.as_str())),
            unlisted: listing.errors.len(),
            tables,
            refused,
            workbook,
            new_stage,
            location,
            excluded,
        })
    }

    /// Including the refused ones.
    pub(super) fn table_names(&self) -> Vec<&str> {
        self.tables.iter().map(|table| &table.name).chain(self.refused.keys()).map(String::as_str).collect()
    }

    /// The present and future files of a table.
    pub(super) fn pipe_files(&self, table: &TableFiles) -> Files {
        Files {
            location: format!("{}{}", self.location, table.selection.directory),
            choice: table.selection.pattern().map_or(Choice::All, Choice::Pattern),
        }
    }

    pub(super) fn refuse_excluded_files(&self, table: &TableFiles) -> Result<()> {
        match select(&table.selection, &self.excluded)?.first() {
            Some(file) => Err(Error::invalid(format!(
                "its pipe would load '{}', because --exclude can skip only whole tables",
                file.path
            ))
            .hint("select the data files instead, as in --tables '{table}/*.csv'")),
            None => Ok(()),
        }
    }

    /// The directory whose marker releases a file of the table. Both paths are relative to the table's directory.
    pub(super) fn delivery_of<'p>(&self, table: &TableFiles, path: &'p str) -> Option<&'p str> {
        self.markers.delivery_of(&table.selection.directory, path)
    }
}

/// The files that a pipe would read now, relative to the table's directory.
pub(super) fn data_paths(table: &TableFiles) -> Vec<&str> {
    let files = table.files.iter().filter(|file| file.size > 0 && !is_temporary(&file.path));
    files.filter_map(|file| file.path.strip_prefix(&table.selection.directory)).collect()
}

fn select(selection: &Selection, files: &[ListedFile]) -> Result<Vec<ListedFile>> {
    let pattern = selection.pattern().as_deref().map(StagePattern::new).transpose()?;
    let matches =
        |path: &str| !is_hidden("", path) && pattern.as_ref().is_none_or(|pattern| pattern.matches(path));
    Ok(files
        .iter()
        .filter(|file| file.path.strip_prefix(&selection.directory).is_some_and(matches))
        .cloned()
        .collect())
}

fn single_table(
    init: &Init,
    target: &Target,
    selection: Selection,
    files: &[ListedFile],
) -> Result<TableFiles> {
    let files = select(&selection, files)?;
    if files.is_empty() {
        return Err(Error::not_found(format!("no file found at '{}'", init.source))
            .diagnosed(Code::NO_MATCHING_FILE)
            .hint("at least one file is needed to infer the columns"));
    }
    Ok(TableFiles {
        name: normalize_name(&target.table("t")?),
        name_in_path: String::new(),
        selection,
        files,
    })
}

fn refuse_output_in_source(output: &Path, url: &str) -> Result<()> {
    let path = absolute(&output.to_string_lossy(), &std::env::current_dir()?)?;
    if format!("fs://{path}/").starts_with(url) {
        return Err(Error::invalid(format!(
            "'{}' is inside the source, where scripts would be taken for data",
            output.display()
        ))
        .hint("choose another directory with --output"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_single_table_is_a_directory_a_file_or_a_glob() {
        for (source, directory, pattern) in [
            ("s3://b/orders", "s3://b/orders", None),
            ("s3://b/in/orders.csv", "s3://b/in/", Some("orders[.]csv")),
            ("@s/in/o_*", "@s/in/", Some("o_[^/]*")),
            ("@s/*/orders/", "@s/", Some("[^/]*/orders/.*")),
        ] {
            let found =
                split_argument(&Init { source: source.to_owned(), ..Init::default() }, false).unwrap();
            assert_eq!((found.0.as_str(), found.1.pattern().as_deref()), (directory, pattern));
        }
    }
}
