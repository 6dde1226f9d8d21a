//! The table of a proposal: its name, its definition, and how the files fit its columns.

use stevedore_coordinator::engine::monitor::directory::StageFile;
use stevedore_sql::load::{Column, Detected, FormatOptions, Messages, check_new_columns};
use stevedore_sql::quote::{self, database_name, literal};
use stevedore_state::external_catalogs;
use stevedore_types::file_format::Compression;
use stevedore_types::{ErrorKind, Result};

use crate::resources::stage_files::{StageFiles, extension, text_rows};
use crate::user::User;

/// The most files that are examined while the user waits.
pub(super) const MAX_FILES: usize = 1_000;
/// Up to this much text, types are inferred from all records.
const MAX_TEXT_BYTES: u64 = 256 << 20;
const ASSUMED_COMPRESSION_RATIO: u64 = 8;
/// The size of the sample of more text, divided among the files.
const SAMPLE_RECORDS: usize = 1_000_000;
/// A limit on records and files that is never reached.
const ALL: usize = 1 << 40;
const MAX_NAME_CHARS: usize = 48;
const LOAD_FORMAT_LEVEL: u32 = 2;

/// The last segment of the path that names a subject, so that the next file of a series gets the same table.
pub(super) fn default_name(stage: &str, path: &str) -> String {
    let stem = path.strip_suffix(extension(path)).unwrap_or(path);
    let subject = stem.rsplit('/').filter(|segment| !segment.contains('=')).find_map(subject);
    match subject.unwrap_or_else(|| words(stage).join("_")).chars().take(MAX_NAME_CHARS).collect::<String>() {
        name if name.is_empty() => "uploads".to_owned(),
        name if is_numbered(&name) => format!("t_{name}"),
        name => name,
    }
}

/// The words of a segment without its dates, counters and part numbers.
fn subject(segment: &str) -> Option<String> {
    let mut words = words(segment);
    let part = words.windows(2).position(|pair| pair[0] == "part" && is_numbered(&pair[1]));
    words.truncate(part.unwrap_or(words.len()));
    let first = words.iter().position(|word| !word.chars().all(|c| c.is_ascii_digit()))?;
    let last = words.iter().rposition(|word| !is_numbered(word))?;
    Some(words[first..=last].join("_"))
}

fn words(text: &str) -> Vec<String> {
    text.split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
        .collect()
}

fn is_numbered(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_digit())
}

pub(super) async fn is_external(user: &User, database: &str) -> Result<bool> {
    let view = user.engine().replica().read().await?;
    Ok(external_catalogs::split(&*view, database)?.is_some())
}

/// `None` if the table does not exist.
pub(super) async fn columns(user: &User, table: &str) -> Result<Option<Vec<Column>>> {
    Ok(rows_if_found(user, format!("DESC TABLE {table}")).await?.map(Column::list))
}

async fn rows_if_found(user: &User, sql: String) -> Result<Option<Vec<Vec<String>>>> {
    match text_rows(user, sql).await {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        rows => rows.map(Some),
    }
}

/// The statements that create the table, and the format that loads it.
pub(super) async fn create(
    user: &User,
    files: &StageFiles<'_>,
    database: &str,
    table: &str,
    detected: Detected,
) -> Result<(Vec<String>, FormatOptions)> {
    let Detected { mut format, to_remember, .. } = detected;
    let columns = match sample_size(files, &format) {
        None => files.columns(&format, ALL, ALL).await?,
        Some(records) => {
            files.note(
                "the columns are inferred from a sample; a later value that does not fit them is a bad row",
            );
            let columns = files.columns(&format, MAX_FILES, records).await?;
            format = format.or("ERROR_ON_UNKNOWN_FIELD", "TRUE");
            columns
        }
    };
    check_new_columns(&columns, &files.location())?;
    let lines: Vec<String> =
        columns.iter().map(|column| format!("  {} {}", quote::name(&column.name), column.ty)).collect();
    // IF NOT EXISTS would silently ignore a type that the user corrects after a failed load.
    let mut definition = format!("CREATE TABLE {table} (\n{}\n)", lines.join(",\n"));
    if let Some(options) = to_remember
        && !is_external(user, database).await?
        && user.engine().replica().require_level(LOAD_FORMAT_LEVEL, "LOAD_FORMAT").is_ok()
    {
        definition.push_str(&format!("\nLOAD_FORMAT = {}", literal(&options.shown())));
    }
    let database = database_name(database);
    let setup = match rows_if_found(user, format!("SHOW TABLES FROM {database} LIKE ''")).await? {
        Some(_) => vec![definition],
        None => vec![format!("CREATE DATABASE IF NOT EXISTS {database}"), definition],
    };
    Ok((setup, format))
}

/// The number of records to read from each file; `None` for all records of all files.
fn sample_size(files: &StageFiles<'_>, format: &FormatOptions) -> Option<usize> {
    let text_bytes = |file: &StageFile| match Compression::of_path(&file.name) {
        Compression::None => file.size,
        _ => file.size.saturating_mul(ASSUMED_COMPRESSION_RATIO),
    };
    let bytes = files.listed.files.iter().map(text_bytes).fold(0, u64::saturating_add);
    let is_large = files.listed.truncated || format.kind.is_text() && bytes > MAX_TEXT_BYTES;
    // Fields that first appear beyond a sample would be dropped without an error.
    let needs_all = format.allows_ragged_rows() && !format.has_header();
    (is_large && !needs_all).then(|| SAMPLE_RECORDS / files.listed.files.len())
}

/// Warns of the first file's fields that an existing table lacks. The load reports those of other files, and unreadable files.
pub(super) async fn note_unknown_fields(files: &StageFiles<'_>, format: &FormatOptions, known: &[Column]) {
    let is_positional = format.kind.is_delimited() && !format.has_header();
    if is_positional || matches!(known, [only] if only.ty == "VARIANT") {
        return;
    }
    let mut fields = files.columns(format, 1, SAMPLE_RECORDS / MAX_FILES).await.unwrap_or_default();
    fields.retain(|field| !known.iter().any(|column| column.has_name(&field.name)));
    if !fields.is_empty() {
        files.note(&format!("the table has no column for {}", Column::in_sql(&fields)));
    }
}
