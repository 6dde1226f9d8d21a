//! Reads one page of a load's rows from its REJECTS table.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde::{Deserialize, Serialize};
use stevedore_engine::monitor::rejects::RejectsTable;
use stevedore_parser::quote::{literal, name, table_name};
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use super::{RejectedRow, RejectedRowFilter};
use crate::user::User;

/// The error of a whole file has no row number, and sorts after the file's rows.
const NO_ROW: u64 = i64::MAX.cast_unsigned();

/// Where a page starts.
#[derive(Default, Serialize, Deserialize)]
struct Cursor {
    file: String,
    row: u64,
    /// How many errors of this record earlier pages have. With FLATTEN, a record can have several.
    skip: u32,
}

impl Cursor {
    fn decode(token: &str) -> Result<Self> {
        let json = BASE64_URL_SAFE_NO_PAD.decode(token).unwrap_or_default();
        serde_json::from_slice(&json).map_err(|_| {
            Error::invalid("invalid page token").hint("omit page_token to start at the first page")
        })
    }

    fn encode(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(serde_json::json!(self).to_string())
    }

    fn after(self, rejected: &RejectedRow) -> Self {
        let row = rejected.row.unwrap_or(NO_ROW);
        let skip = if self.file == rejected.file && self.row == row { self.skip } else { 0 };
        Self { file: rejected.file.clone(), row, skip: skip.saturating_add(1) }
    }
}

/// Returns the rows and the token of the next page.
pub(super) async fn page(
    user: &User,
    id: JobId,
    table: &RejectsTable,
    filter: &RejectedRowFilter,
    limit: usize,
) -> Result<(Vec<RejectedRow>, Option<String>)> {
    let cursor = filter.page_token.as_deref().map(Cursor::decode).transpose()?.unwrap_or_default();
    let sql = select(id, table, filter.file.as_deref(), &cursor, limit + 1);
    let mut rows: Vec<RejectedRow> = user.select(sql).await?;
    let has_more = rows.len() > limit;
    rows.truncate(limit);
    let token = has_more.then(|| rows.iter().fold(cursor, Cursor::after).encode());
    Ok((rows, token))
}

fn select(id: JobId, table: &RejectsTable, file: Option<&str>, cursor: &Cursor, limit: usize) -> String {
    let renamed = |(original, current): &(&str, String)| format!("{} AS {}", name(current), name(original));
    let columns = table.columns.iter().map(renamed).collect::<Vec<_>>().join(", ");
    let table = table_name(&table.database, &table.name);
    let one_file = file.map(|file| format!(" AND file = {}", literal(file))).unwrap_or_default();
    let (file, row, skip) = (literal(&cursor.file), cursor.row, cursor.skip);
    format!(
        "SELECT file, line, \"row\", \"column\", error_code, coalesce(message, '') AS message, raw_record \
         FROM (SELECT {columns} FROM {table}) WHERE job = '{id}'{one_file} \
         AND (file > {file} OR file = {file} AND (\"row\" >= {row} OR \"row\" IS NULL)) \
         ORDER BY file, \"row\" NULLS LAST, message LIMIT {limit} OFFSET {skip}"
    )
}
