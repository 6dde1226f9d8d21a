//! How much of the files is read to infer the columns of a new table.

use stevedore_parser::quote::literal;
use stevedore_types::Result;
use stevedore_types::drift::SampleProfile;
use stevedore_types::file_format::Compression;
use stevedore_types::schema::Column;

use super::{Audience, Files, Listing, LoadRequest, MAX_FILES, Planner, Server, read_column};
use crate::FormatOptions;

/// Up to this much text, types are inferred from all records.
const MAX_TEXT_BYTES: u64 = 256 << 20;
/// The same for a client that plans again if the sample was too small, and so need not read large files twice.
const MAX_TEXT_BYTES_WITH_RETRY: u64 = 1 << 20;
const ASSUMED_COMPRESSION_RATIO: u64 = 8;
/// The size of the sample of more text, divided among the files.
const SAMPLE_RECORDS: usize = 1_000_000;
/// A limit on records and files that is never reached.
const ALL: usize = 1 << 40;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// The defaults of `infer_schema`.
    Quick,
    First {
        files: usize,
        records: usize,
    },
    Whole,
}

impl Depth {
    pub(super) fn choose(request: &LoadRequest, listing: &Listing, format: &FormatOptions) -> Self {
        let text_bytes = |(path, size): &(String, u64)| match Compression::of_path(path) {
            Compression::None => *size,
            _ => size.saturating_mul(ASSUMED_COMPRESSION_RATIO),
        };
        let (max_bytes, sample) = match request.audience {
            Audience::Cli => (MAX_TEXT_BYTES_WITH_RETRY, Self::Quick),
            Audience::Sql => (
                MAX_TEXT_BYTES,
                Self::First { files: MAX_FILES, records: SAMPLE_RECORDS / listing.files.len().max(1) },
            ),
        };
        let bytes = listing.files.iter().map(text_bytes).fold(0, u64::saturating_add);
        let is_large = !listing.is_complete || format.kind.is_text() && bytes > max_bytes;
        // Fields that first appear beyond a sample would be dropped without an error.
        let needs_all = request.all_records || format.allows_ragged_rows() && !format.has_header();
        if is_large && !needs_all { sample } else { Self::Whole }
    }
}

pub async fn infer_columns(
    server: &dyn Server,
    files: &Files,
    format: &FormatOptions,
    depth: Depth,
) -> Result<Vec<Column>> {
    let sql = |format: &str| inference_query(files, format, depth);
    server.query_with_format(&format.in_sql(), &sql).await?.iter().map(|row| read_column(row)).collect()
}

pub async fn profile_sample(
    server: &dyn Server,
    files: &Files,
    format: &FormatOptions,
    depth: Depth,
) -> Result<SampleProfile> {
    server.query_profile(inference_query(files, &literal(&format.in_sql()), depth)).await
}

impl Planner<'_> {
    pub(super) async fn sample_fields(&self, format: &FormatOptions, depth: Depth) -> Result<SampleProfile> {
        profile_sample(self.server, &self.request.files, format, depth).await
    }
}

/// `format` is an argument in SQL.
fn inference_query(files: &Files, format: &str, depth: Depth) -> String {
    let limits = |files, records| format!(", max_records_per_file => {records}, max_file_count => {files}");
    let limits = match depth {
        Depth::Quick => String::new(),
        Depth::First { files, records } => limits(files, records),
        Depth::Whole => limits(ALL, ALL),
    };
    let arguments = files.in_function() + &limits;
    format!(
        "SELECT column_name, type FROM infer_schema({arguments}, file_format => {format}) ORDER BY order_id"
    )
}
