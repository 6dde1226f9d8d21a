//! Proposes the statements that load files of a stage. Changes nothing.

mod feed;
mod pipe;
mod table;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_detect::feed::comment;
use stevedore_detect::plan::{Layout, LoadRequest, Server, Shorthands, plan};
use stevedore_parser::quote::{database_name, identifier, table_name};
use stevedore_types::diagnostic::Note;
use stevedore_types::{ErrorKind, Result, file_identity};

use super::stage_files::StageFiles;
use crate::user::User;

#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct ProposalRequest {
    /// One file, or a directory (empty, or ending in `/`) with its subdirectories.
    pub(crate) path: String,
    /// A regular expression for the whole path after the directory.
    pub(crate) pattern: Option<String>,
    /// Options that override the detected ones and the table's LOAD_FORMAT.
    pub(crate) file_format: Option<String>,
    /// The exact name, or `catalog.database`. Default: `default`.
    pub(crate) database: Option<String>,
    /// The exact name. Default: derived from the path.
    pub(crate) table: Option<String>,
    pub(crate) mode: Mode,
    pub(crate) on_error: OnError,
    pub(crate) on_change: OnChange,
    /// True gives a new table the option STRICT.
    pub(crate) strict: bool,
    /// Gives a new table the option EDITION. Only 2 is accepted.
    pub(crate) edition: Option<u32>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Mode {
    /// A COPY INTO.
    #[default]
    Once,
    /// A pipe. For one file, it watches the directory for that extension, or for the pattern.
    Continuous,
}

/// What a bad row does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OnError {
    /// It fails the load. A pipe skips its file instead.
    #[default]
    Abort,
    /// It is kept in the table `<table>_rejects`, and the other rows are loaded.
    Keep,
}

/// What happens to a file that has changed since it was loaded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OnChange {
    /// It is not loaded again: it fails the load, and a pipe holds it.
    #[default]
    Skip,
    /// Its rows replace those of its earlier loads.
    Replace,
}

/// Running `load` again loads no file twice.
#[derive(Debug, Clone, Serialize, JsonSchema)]
pub(crate) struct Proposal {
    pub(crate) database: String,
    pub(crate) table: String,
    pub(crate) table_exists: bool,
    /// The name of the pipe that `load` creates.
    pub(crate) pipe: Option<String>,
    /// What to know before running the statements.
    pub(crate) notes: Vec<String>,
    #[serde(skip)]
    pub(crate) plan_notes: Vec<Note>,
    /// Statements to run first, which create the database and the table if they are missing.
    pub(crate) setup: Vec<String>,
    /// The COPY INTO or CREATE PIPE.
    pub(crate) load: String,
}

pub(crate) async fn propose(user: &User, stage: &str, request: &ProposalRequest) -> Result<Proposal> {
    let (path, pattern) = (request.path.as_str(), request.pattern.as_deref());
    let database = request.database.clone().unwrap_or_else(|| "default".to_owned());
    let table = request.table.clone().unwrap_or_else(|| table::default_name(stage, path));
    let (on_error, rejects) = match (request.on_error, request.mode) {
        (OnError::Abort, Mode::Once) => ("ABORT", None),
        (OnError::Abort, Mode::Continuous) => ("SKIP_FILE", None),
        (OnError::Keep, _) => ("CONTINUE", Some(table_name(&database, &format!("{table}_rejects")))),
    };
    let mut notes = Vec::new();
    let files = match request.mode {
        Mode::Once => StageFiles::select(user, stage, path, pattern).await?.files,
        Mode::Continuous => pipe::watched_files(user, stage, path, pattern, &mut notes).await?,
    };
    let server = user.planning_server().await?;
    let sql_name = table_name(&database, &table);
    let settings = server.settings(&files, Some(&sql_name)).await?;
    let wanted = LoadRequest {
        format_options: request.file_format.clone().unwrap_or_default(),
        on_error: Some(on_error.to_owned()),
        on_change: (request.on_change == OnChange::Replace).then_some(file_identity::OnChange::Replace),
        rejects,
        shorthands: Shorthands { strict: request.strict, edition: request.edition.map(u64::from) },
        ..LoadRequest::new(files, sql_name)
    };
    let mut plan = plan(&server, &wanted).await.map_err(|error| pipe::with_pattern_hint(error, path))?;
    let mut create_table = plan.create_table(Layout::Lines);
    let (pipe, load) = match request.mode {
        Mode::Once => (None, plan.copy(&wanted.files, Layout::Lines)),
        Mode::Continuous => {
            if plan.format.allows_ragged_rows() && !plan.format.has_header() {
                notes.push(
                    "if a later file has more fields than the table has columns, they are dropped".to_owned(),
                );
            }
            let mut feed = plan.feed(&wanted.files);
            let mut load = String::new();
            // For an external table or change files, `init` defines two tables.
            let is_plain = !settings.is_external && !plan.format.has_option("CHANGE_FORMAT");
            if is_plain {
                feed = feed::design(user, &wanted, &settings, &mut plan).await?;
                create_table = create_table.map(|_| format!("CREATE {}", feed.table_definition(&plan.table)));
                load = feed::inactive_alert(&database) + "\n";
            }
            notes.append(&mut feed.notes);
            let copy = plan.copy(&wanted.files, Layout::OneLine);
            let pipe = pipe::choose_name(&server, &table, &copy, &mut notes).await?;
            load.extend(feed.pipe_comments.iter().map(|text| comment(text)));
            // IF NOT EXISTS would silently ignore an edited statement.
            load += &format!("CREATE OR REPLACE {}", feed.pipe_definition(&identifier(&pipe), &plan.table));
            (Some(pipe), load)
        }
    };
    notes.extend(plan.notes.iter().map(ToString::to_string));
    let mut setup = Vec::new();
    if let Some(create_table) = create_table {
        setup.extend(create_database(&server, &database).await?);
        setup.push(create_table);
    }
    Ok(Proposal {
        database,
        table,
        table_exists: plan.new_columns.is_none(),
        pipe,
        notes,
        plan_notes: plan.notes,
        setup,
        load,
    })
}

/// `None` if the database exists.
async fn create_database(server: &dyn Server, database: &str) -> Result<Option<String>> {
    let database = database_name(database);
    match server.query(format!("SHOW TABLES FROM {database} LIKE ''")).await {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            Ok(Some(format!("CREATE DATABASE IF NOT EXISTS {database}")))
        }
        rows => rows.map(|_| None),
    }
}
