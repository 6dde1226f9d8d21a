//! A directory with the files of several tables: on this machine, at a URL or in a stage.

use std::path::Path;

use stevedore_detect::plan::{Choice, Files, LoadRequest, Plan};
use stevedore_types::diagnostic::Note;
use stevedore_types::file_format::file_names::is_archive_name;
use stevedore_types::load_rules::OnWarning;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::sync::OnceCell;

use super::grouping::ListedFile;
use super::pattern::Selection;
use crate::client::Client;
use crate::load::access::{Wanted, choose_connection};
use crate::load::environment::Connection;
use crate::load::remedies::client_text;
use crate::load::scratch::Scratch;
use crate::load::selection::Exclusions;
use crate::load::sources::{LocalSources, Sources, stage_path, target_of};
use crate::load::{Load, blocking, plan, print_note};
use crate::local_files::find_where;
use crate::source::{FileSource, GLOB};
use crate::transfer;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ExportRoot {
    /// With a trailing slash. A local directory is `fs:///path/`.
    Url(String),
    /// `name` is SQL. `directory` is empty, or has a trailing slash.
    Stage { name: String, directory: String },
}

pub(crate) struct ExportListing {
    /// Sorted by path, and including hidden files.
    pub(crate) files: Vec<ListedFile>,
    /// Local directories and files that cannot be listed, each of which may be a table.
    pub(crate) errors: Vec<Error>,
}

pub(crate) struct Export<'a> {
    pub(crate) root: ExportRoot,
    client: &'a Client,
    /// Set if the directory exists on this machine.
    local: Option<FileSource>,
    connection: Option<String>,
    scratch: Scratch<'a>,
    temporary_stage: OnceCell<(String, Connection)>,
}

impl<'a> Export<'a> {
    /// The argument is a directory, with or without a trailing slash. [`Self::close`] must follow.
    pub(crate) fn open(client: &'a Client, argument: &str, connection: Option<&str>) -> Result<Self> {
        let path = Path::new(argument);
        if path.is_file() && is_archive_name(&argument.to_ascii_lowercase()) {
            return Err(Error::not_supported("finding tables inside an archive")
                .hint("extract it, and give the directory"));
        }
        if matches!(argument, "" | "-" | "@") || path.is_file() || argument.contains(GLOB) && !path.is_dir() {
            return Err(Error::invalid(format!("'{argument}' is not a directory"))
                .hint(client_text!("give the directory, and select its files with `--tables`, as in: export/ `--tables '{{table}}.csv'`")));
        }
        if StoreKind::of_uri(argument).is_ok_and(|storage| storage.is_http()) {
            return Err(Error::not_supported("finding tables at an HTTP URL, which cannot be listed")
                .hint("load each table with its own command"));
        }
        let location = with_trailing_slash(argument);
        let (root, local) = if argument.starts_with('@') && !path.is_dir() {
            if connection.is_some() {
                return Err(Error::invalid(client_text!(
                    "`--connection` does not apply to a stage, which has its own"
                )));
            }
            let files = Files { location, choice: Choice::All };
            let (name, directory) = files.stage_and_prefix();
            (ExportRoot::Stage { name: name.to_owned(), directory: directory.to_owned() }, None)
        } else {
            let source = FileSource::parse(&location, &std::env::current_dir()?)?;
            (ExportRoot::Url(source.url.clone()), path.is_dir().then_some(source))
        };
        Ok(Self {
            root,
            client,
            local,
            connection: connection.map(str::to_owned),
            scratch: Scratch::new(client),
            temporary_stage: OnceCell::new(),
        })
    }

    /// Lists every file that no glob of `--exclude` matches.
    pub(crate) async fn list(&self, exclude: &[String]) -> Result<ExportListing> {
        let exclusions = Exclusions::parse(exclude)?;
        let mut listing = match self.local.clone() {
            Some(source) => blocking(move || list_local(&source)).await?,
            None => self.list_on_server().await?,
        };
        let (ExportRoot::Url(root) | ExportRoot::Stage { directory: root, .. }) = &self.root;
        listing.files.retain(|file| !exclusions.matches(&format!("{root}{}", file.path)));
        listing.files.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(listing)
    }

    async fn list_on_server(&self) -> Result<ExportListing> {
        let all = self.files(&Selection::default()).await.map_err(|error| match &self.root {
            ExportRoot::Url(url)
                if error.kind() == ErrorKind::PermissionDenied && url.starts_with("fs://") =>
            {
                error.context("the directory was not found on this machine")
            }
            _ => error,
        })?;
        let (stage, directory) = all.stage_and_prefix();
        let listed = transfer::list(self.client, &stage_path(stage, directory), None).await?;
        let files = listed.iter().filter_map(|file| {
            Some(ListedFile { path: file.path.strip_prefix(directory)?.to_owned(), size: file.size })
        });
        Ok(ExportListing { files: files.collect(), errors: Vec::new() })
    }

    /// The files as statements refer to them, until [`Self::close`]. The server must be able to read them in place.
    pub(crate) async fn files(&self, selection: &Selection) -> Result<Files> {
        let root = match &self.root {
            ExportRoot::Stage { name, directory } => format!("@{name}/{directory}"),
            ExportRoot::Url(url) => {
                let (stage, _) = self.temporary_stage.get_or_try_init(|| self.create_stage(url)).await?;
                format!("@{stage}/")
            }
        };
        let choice = selection.pattern().map_or(Choice::All, Choice::Pattern);
        Ok(Files { location: root + &selection.directory, choice })
    }

    /// The connection for a URL, once [`Self::files`] has chosen it.
    pub(crate) fn connection(&self) -> Option<&Connection> {
        self.temporary_stage.get().map(|(_, connection)| connection)
    }

    async fn create_stage(&self, url: &str) -> Result<(String, Connection)> {
        let connection =
            choose_connection(&self.scratch, self.connection.as_deref(), url, Wanted::Prefix("")).await?;
        let stage = self.scratch.stage(url, &connection).await.map_err(|error| connection.masked(error))?;
        Ok((stage, connection))
    }

    /// Runs the load planner, which changes nothing. Without `on_warning`, a guess is an error.
    pub(crate) async fn plan(
        &self,
        request: &LoadRequest,
        settled: &[Note],
        on_warning: Option<OnWarning>,
    ) -> Result<Plan> {
        plan::fetch(self.client, &Load { on_warning, ..Load::default() }, request, settled).await
    }

    /// The sources of a load that names only these files, so that both loads give them the same names.
    pub(super) async fn sources(&self, selection: &Selection, shown: &str) -> Result<Sources> {
        let Selection { directory, prefix, rest } = selection;
        let mut source =
            FileSource { url: String::new(), path: prefix.clone(), pattern: rest.clone(), local: None };
        match &self.root {
            ExportRoot::Stage { name, directory: root } => {
                source.path = format!("{root}{directory}{prefix}");
                return Ok(Sources::Stage(name.clone(), target_of(&source, None)));
            }
            ExportRoot::Url(url) => source.url = format!("{url}{directory}"),
        }
        let Some(root) = self.local_directory() else { return Ok(Sources::Server(target_of(&source, None))) };
        source.local = Some(root.join(directory));
        let arguments = [shown.to_owned()];
        blocking(move || LocalSources::of(vec![source], &arguments)).await
    }

    pub(super) fn local_directory(&self) -> Option<&Path> {
        self.local.as_ref()?.local.as_deref()
    }

    /// Drops the temporary stage.
    pub(crate) async fn close(&self) {
        if let Err(error) = self.scratch.clear().await {
            print_note(&error.to_string());
        }
    }
}

pub(super) fn with_trailing_slash(directory: &str) -> String {
    format!("{}/", directory.strip_suffix('/').unwrap_or(directory))
}

fn list_local(source: &FileSource) -> Result<ExportListing> {
    let root = source.local.clone().unwrap_or_default();
    let mut errors = Vec::new();
    let record_error = |error| {
        errors.push(error);
        Ok(())
    };
    let found = find_where(source, usize::MAX, |_| Ok(true), record_error)?;
    let files = found.iter().filter_map(|file| {
        Some(ListedFile { path: file.path.strip_prefix(&root).ok()?.to_str()?.to_owned(), size: file.size })
    });
    for entry in std::fs::read_dir(&root).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_symlink() && !path.is_file() {
            print_note(&format!(
                "skipped '{}', a symbolic link that does not lead to a file",
                path.display()
            ));
        }
    }
    Ok(ExportListing { files: files.collect(), errors })
}
