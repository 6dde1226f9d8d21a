//! The detected format, the columns and the first rows of files in a stage.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_detect::plan::{Depth, LoadRequest, Planner, infer_columns};
use stevedore_engine::monitor::{ErrorDetails, Statement};
use stevedore_parser::quote::literal;
use stevedore_types::Result;

use super::stage_files::StageFiles;
use crate::rows::{Column, Rows};
use crate::user::User;

const ROWS: usize = 20;
const SAMPLE_FILES: usize = 64;
const SAMPLE_RECORDS: usize = 1_000;

#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Selection {
    /// One file, or a directory (empty, or ending in `/`) with its subdirectories.
    pub(crate) path: String,
    /// A regular expression for the whole path after the directory.
    pub(crate) pattern: Option<String>,
    /// Options that override the detected ones, such as `FIELD_DELIMITER = ';'`.
    pub(crate) file_format: Option<String>,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
pub(crate) struct Preview {
    /// The options of a FILE_FORMAT.
    pub(crate) file_format: String,
    pub(crate) confidence: Confidence,
    /// What was guessed or skipped.
    pub(crate) notes: Vec<String>,
    /// Inferred from the first 1,000 records of up to 64 files.
    pub(crate) columns: Vec<Column>,
    /// The first 20 rows. Delimited text is shown as written, under the columns of the first file.
    pub(crate) rows: Rows,
    /// Why the rows cannot be read.
    pub(crate) error: Option<ErrorDetails>,
}

/// How certain the format is, in the least certain file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Confidence {
    Sure,
    Likely,
    Unsure,
}

impl Confidence {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Sure => "sure",
            Self::Likely => "likely",
            Self::Unsure => "unsure",
        }
    }
}

pub(crate) async fn preview(user: &User, stage: &str, selection: &Selection) -> Result<Preview> {
    let Selection { path, pattern, file_format } = selection;
    let files = StageFiles::select(user, stage, path, pattern.as_deref()).await?.files;
    let request = LoadRequest {
        format_options: file_format.clone().unwrap_or_default(),
        max_files: SAMPLE_FILES,
        ..LoadRequest::new(files, String::new())
    };
    let server = user.planning_server().await?;
    let planner = Planner::open(&server, &request).await?;
    let detected = planner.detect(None).await?;
    let (format, depth) = (&detected.format, Depth::First { files: SAMPLE_FILES, records: SAMPLE_RECORDS });
    let columns = infer_columns(&server, &request.files, format, depth).await?;
    let (location, pattern) = request.files.location_and_pattern();
    let query = Statement::new(format!(
        "SELECT * FROM {} (file_format => ({}){}) LIMIT {}",
        literal(&location),
        format.in_sql(),
        pattern.map(|pattern| format!(", pattern => {}", literal(&pattern))).unwrap_or_default(),
        ROWS + 1
    ));
    let (mut rows, error) = match user.query(&query, ROWS).await {
        Ok(rows) => (rows, None),
        Err(error) => (Rows::default(), Some(ErrorDetails::from(&error))),
    };
    // Inference takes names from a skipped header, but a query does not.
    if format.kind.is_delimited() && !format.has_header() && rows.columns.len() == columns.len() {
        rows.columns.iter_mut().zip(&columns).for_each(|(own, inferred)| own.name.clone_from(&inferred.name));
    }
    let is_reported =
        |level: &Confidence| detected.sample.iter().any(|file| file.confidence == level.as_str());
    Ok(Preview {
        file_format: format.shown(),
        confidence: [Confidence::Unsure, Confidence::Likely]
            .into_iter()
            .find(is_reported)
            .unwrap_or(Confidence::Sure),
        notes: planner.notes().into_iter().map(|note| note.text).collect(),
        columns: columns
            .into_iter()
            .map(|column| Column { name: column.name, data_type: column.ty.to_string() })
            .collect(),
        rows,
        error,
    })
}
