//! Proposes the statements that load files of a stage. Changes nothing.

mod column_order;
mod pipe;
mod table;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_sql::ast::CopyOptions;
use stevedore_sql::load::{FormatOptions, Messages, options};
use stevedore_sql::quote::table_name;
use stevedore_types::{Error, Result};

use self::table::MAX_FILES;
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
    /// It is not loaded again.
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
    if (rejects.is_some() || request.on_change == OnChange::Replace)
        && table::is_external(user, &database).await?
    {
        return Err(Error::not_supported("keeping rejected rows or replacing files in an external catalog"));
    }
    let files = match request.mode {
        Mode::Once => StageFiles::select(user, stage, path, pattern, MAX_FILES).await?,
        Mode::Continuous => pipe::watched_files(user, stage, path, pattern).await?,
    };
    let name = table_name(&database, &table);
    let known = table::columns(user, &name).await?;
    let existing = known.as_deref().map(|columns| (name.as_str(), columns));
    let detected = files.detect(request.file_format.as_deref(), Some(on_error), existing).await;
    let detected = detected.map_err(|error| pipe::with_pattern_hint(error, &files, path))?;
    column_order::check(&files, &detected.format, known.as_deref().unwrap_or_default()).await?;
    let (setup, format) = match &known {
        Some(known) => {
            table::note_unknown_fields(&files, &detected.format, known).await;
            (Vec::new(), detected.format)
        }
        None => table::create(user, &files, &database, &name, detected).await?,
    };

    let head = format!("COPY INTO {name}\nFROM {}\nFILE_FORMAT", files.in_copy());
    let mut clauses = vec![format!("{head} = {}", option_list(&format)), format!("ON_ERROR = {on_error}")];
    clauses.extend(rejects.map(|rejects| format!("REJECTS = {rejects}")));
    match request.on_change {
        OnChange::Replace => clauses.push("ON_CHANGE = REPLACE".to_owned()),
        OnChange::Skip => {
            clauses.extend(files.settings.copy_options.on_change.map(|_| "ON_CHANGE = SKIP".to_owned()))
        }
    }
    clauses.push("LOSSLESS = TRUE".to_owned());
    let inherited = CopyOptions {
        on_error: None,
        on_change: None,
        force: None,
        lossless: None,
        ..files.settings.copy_options.clone()
    }
    .to_string();
    if !inherited.is_empty() {
        files.note(&format!("the stage's copy options also apply: {inherited}"));
    }
    let pipe = match request.mode {
        Mode::Once => {
            clauses.extend(files.settings.copy_options.force().then(|| "FORCE = FALSE".to_owned()));
            None
        }
        Mode::Continuous => {
            if format.allows_ragged_rows() && !format.has_header() {
                files.note("if a later file has more fields than the table has columns, they are dropped");
            }
            let pipe = pipe::choose_name(user, &files, &table, &head).await?;
            clauses.insert(0, pipe::create_clause(&pipe));
            Some(pipe)
        }
    };
    let (notes, load) = (files.into_notes(), clauses.join("\n"));
    Ok(Proposal { database, table, table_exists: known.is_some(), pipe, notes, setup, load })
}

/// One option on each line, in parentheses.
fn option_list(format: &FormatOptions) -> String {
    let text = format.in_sql();
    let lines =
        options(&text).unwrap_or_default().into_iter().map(|(name, value)| format!("  {name} = {value}\n"));
    format!("(\n{})", lines.collect::<String>())
}
