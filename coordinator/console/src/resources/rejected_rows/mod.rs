//! The rejected rows of a load, with their bad values marked.
//!
//! They are selected from the load's REJECTS table, as the user. Without one, each file's first error takes their place.

mod bad_value;
mod table_query;
#[cfg(test)]
mod tests;
mod transform;

use std::ops::Range;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_engine::monitor::load_files::{LoadFile, LoadFileFilter};
use stevedore_engine::monitor::rejects::{RecordLayout, RejectsTable, Unavailable};

use stevedore_types::ids::JobId;

use stevedore_types::{Error, Result};

use self::bad_value::{Locator, code_and_column, value_in_message};
use crate::user::User;

const DEFAULT_LIMIT: usize = 50;
/// A record has up to 64 KiB.
const MAX_LIMIT: usize = 200;
/// The number of files with errors that one request searches for a name.
const MAX_SEARCHED_FILES: usize = 1_000;

#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct RejectedRowFilter {
    /// The exact name of one of the load's files.
    pub(crate) file: Option<String>,
    /// The `next_page_token` of the previous page.
    pub(crate) page_token: Option<String>,
    /// Rows per page, from 1 to 200. The default is 50.
    pub(crate) limit: Option<usize>,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
pub(crate) struct RejectedRowPage {
    pub(crate) source: Source,
    /// Why the source is `first_errors`.
    pub(crate) reason: Option<Unavailable>,
    pub(crate) table: Option<RejectsTable>,
    pub(crate) rows: Vec<RejectedRow>,
    /// Null on the last page. Earlier pages may be empty.
    pub(crate) next_page_token: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "RejectedRowSource")]
pub(crate) enum Source {
    /// The load's rows that are still in its REJECTS table, by file and row.
    RejectsTable,
    /// The first error of each file, without its record.
    FirstErrors,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct RejectedRow {
    pub(crate) file: String,
    /// The line on which the record starts, from 1.
    pub(crate) line: Option<u64>,
    /// The number of the record in its file, from 1.
    pub(crate) row: Option<u64>,
    pub(crate) column: Option<String>,
    /// As in a REJECTS table. Null for a first error whose message does not show its kind.
    pub(crate) error_code: Option<String>,
    pub(crate) message: String,
    /// The record as it is in a text file, or as JSON for a binary format.
    pub(crate) raw_record: Option<String>,
    /// The part of `raw_record` that caused the error, if that is certain. It is empty where a value is missing.
    pub(crate) bad_value: Option<Span>,
    /// The part of `message` that quotes the bad value.
    pub(crate) message_value: Option<Span>,
}

/// A part of a string, as UTF-8 byte offsets from 0. The end is exclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Span {
    pub(crate) start: usize,
    pub(crate) end: usize,
}

impl From<Range<usize>> for Span {
    fn from(Range { start, end }: Range<usize>) -> Self {
        Self { start, end }
    }
}

impl Span {
    /// The text before, in and after the span.
    pub(crate) fn split(self, text: &str) -> (&str, &str, &str) {
        let (text, after) = text.split_at(text.floor_char_boundary(self.end));
        let (before, inside) = text.split_at(text.floor_char_boundary(self.start));
        (before, inside, after)
    }
}

pub(crate) async fn list(user: &User, id: JobId, filter: &RejectedRowFilter) -> Result<RejectedRowPage> {
    let limit = filter.limit.unwrap_or(DEFAULT_LIMIT);
    if !(1..=MAX_LIMIT).contains(&limit) {
        return Err(Error::invalid(format!("limit must be from 1 to {MAX_LIMIT}, not {limit}")));
    }
    let rejects = user.monitor().load_rejects(&user.who(), id).await?;
    let (source, table, reason) = match rejects.table {
        Ok(table) => (Source::RejectsTable, Some(table), None),
        Err(reason) => (Source::FirstErrors, None, Some(reason)),
    };
    let mut page = RejectedRowPage { source, reason, table, rows: Vec::new(), next_page_token: None };
    let Some(layout) = rejects.layout else { return Ok(page) };
    (page.rows, page.next_page_token) = match &page.table {
        Some(table) => table_query::page(user, id, table, filter, limit).await?,
        None => first_errors(user, id, &layout, filter, limit).await?,
    };
    let marking = tokio::task::spawn_blocking(move || {
        let locator = Locator::new(&layout);
        for row in &mut page.rows {
            row.bad_value = locator.locate(row).map(Span::from);
            row.message_value = value_in_message(&row.message).map(Span::from);
        }
        page
    });
    marking.await.map_err(|error| Error::internal(format!("marking bad values failed: {error}")))
}

async fn first_errors(
    user: &User,
    id: JobId,
    layout: &RecordLayout,
    filter: &RejectedRowFilter,
    limit: usize,
) -> Result<(Vec<RejectedRow>, Option<String>)> {
    let limit = Some(if filter.file.is_some() { MAX_SEARCHED_FILES } else { limit });
    let with_errors = LoadFileFilter { only_errors: true, page_token: filter.page_token.clone(), limit };
    let mut page = user.monitor().load_files(&user.who(), id, &with_errors).await?;
    if let Some(name) = &filter.file {
        page.files.retain(|file| file.name == *name);
        page.next_page_token.take_if(|_| !page.files.is_empty());
    }
    Ok((page.files.into_iter().filter_map(|file| first_error(file, layout)).collect(), page.next_page_token))
}

fn first_error(file: LoadFile, layout: &RecordLayout) -> Option<RejectedRow> {
    let (message, has_lines) = (file.first_error?, layout.format.kind.is_text());
    let (code, column) = match file.diagnostic {
        Some(found) => (Some(found.code.as_str().to_owned()), found.column),
        None => code_and_column(&message),
    };
    Some(RejectedRow {
        file: file.name,
        line: file.first_error_line.filter(|_| has_lines),
        row: file.first_error_line.filter(|_| !has_lines),
        column,
        error_code: code,
        message,
        ..RejectedRow::default()
    })
}
