//! PUT and GET: concurrent file transfers between this machine and stages.
//!
//! Takes a parsed PUT or GET and a [`Client`]. Finds the files, transfers them, and returns one result row for each. Each file
//! appears at its destination completely or not at all, and checksums are compared at both ends. A file that is already there
//! with the same content is skipped, so an interrupted statement can simply be repeated.
//!
//! Never reads or writes a local file that the statement does not name, and never keeps more than a few chunks of a file in
//! memory. A failed file is retried if the error is transient. The other files continue, and the statement then fails with the
//! first error.

mod get;
mod put;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{Int64Array, RecordBatch, StringArray};
use arrow::datatypes::{DataType, Field, Schema};
use futures::StreamExt;
pub(crate) use get::list;
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};
pub(crate) use put::{Upload, upload_file};
use sha2::{Digest, Sha256};
use stevedore_parser::ast::{LocationRef, Statement};
use stevedore_proto::v1;
use stevedore_types::backoff::Backoff;
use stevedore_types::{Error, Result};
use strum::IntoStaticStr;
use tokio::io::AsyncReadExt;

use crate::client::Client;
use crate::local_files::about;

/// Number of concurrent transfers if PARALLEL is not set.
const DEFAULT_PARALLEL: u32 = 4;
/// Maximum number of attempts per file.
const ATTEMPTS: u32 = 4;
const BACKOFF: Backoff = Backoff::unbounded(Duration::from_millis(200));
/// Size of the chunks that are read and sent.
const PIECE_BYTES: usize = 256 << 10;

/// The outcome of a file's transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE")]
enum Outcome {
    /// The file was transferred.
    Success,
    /// The destination already had the same content.
    Skipped,
}

impl Outcome {
    fn as_str(self) -> &'static str {
        self.into()
    }
}

/// A file that is now at its destination.
#[derive(Debug, Clone, PartialEq, Eq)]
struct TransferredFile {
    /// The local path: the source of a PUT or the destination of a GET.
    file: String,
    outcome: Outcome,
    /// Size in the stage, in bytes.
    size: u64,
}

/// Returns the parsed statement if it is a PUT or GET. Syntax errors are left for the server to report.
pub fn of_statement(sql: &str) -> Option<Statement> {
    let word = sql.trim_start().get(..3)?;
    if !word.eq_ignore_ascii_case("put") && !word.eq_ignore_ascii_case("get") {
        return None;
    }
    stevedore_parser::parse(sql)
        .ok()
        .filter(|statement| matches!(statement, Statement::Put(_) | Statement::Get(_)))
}

/// Runs PUT or GET, with a progress bar on standard error if `progress` is set.
///
/// # Errors
/// The first failure, after all files were attempted. Files that were transferred remain.
pub async fn run(client: &Client, statement: &Statement, progress: bool) -> Result<RecordBatch> {
    let bar = Progress::new(progress);
    let moved = match statement {
        Statement::Put(put) => put::run(client, put, &bar).await,
        Statement::Get(get) => get::run(client, get, &bar).await,
        other => Err(Error::internal(format!("{} transfers no files", other.name()))),
    };
    bar.finish();
    rows(&moved?)
}

fn rows(moved: &[TransferredFile]) -> Result<RecordBatch> {
    let schema = Schema::new(vec![
        Field::new("file", DataType::Utf8, true),
        Field::new("status", DataType::Utf8, true),
        Field::new("size", DataType::Int64, true),
    ]);
    let size = |file: &TransferredFile| i64::try_from(file.size).unwrap_or(i64::MAX);
    Ok(RecordBatch::try_new(
        Arc::new(schema),
        vec![
            Arc::new(moved.iter().map(|file| Some(file.file.as_str())).collect::<StringArray>()),
            Arc::new(moved.iter().map(|file| Some(file.outcome.as_str())).collect::<StringArray>()),
            Arc::new(moved.iter().map(size).collect::<Int64Array>()),
        ],
    )?)
}

/// The progress bar of a transfer, which may be hidden.
pub(crate) struct Progress(ProgressBar);

impl Progress {
    pub(crate) fn new(shown: bool) -> Self {
        if !shown {
            return Self(ProgressBar::hidden());
        }
        let bar = ProgressBar::new(0);
        let style =
            ProgressStyle::with_template("{spinner} [{bar:24}] {bytes}/{total_bytes} {bytes_per_sec} {msg}");
        if let Ok(style) = style {
            bar.set_style(style.progress_chars("=> "));
        }
        bar.enable_steady_tick(Duration::from_millis(120));
        Self(bar)
    }

    /// Sets the totals to transfer.
    pub(crate) fn expect(&self, files: usize, bytes: u64) {
        self.0.set_length(bytes);
        self.0.set_message(format!("{files} files, {}", HumanBytes(bytes)));
    }

    /// Clears the bar.
    pub(crate) fn finish(&self) {
        self.0.finish_and_clear();
    }

    /// Advances the bar.
    pub(crate) fn add(&self, bytes: u64) {
        self.0.inc(bytes);
    }
}

/// Transfers the files concurrently. Every file is attempted, even if others fail.
async fn each<T, F: Future<Output = Result<TransferredFile>>>(
    files: Vec<T>,
    parallel: Option<u32>,
    one: impl Fn(T) -> F,
) -> Result<Vec<TransferredFile>> {
    let at_once = parallel.unwrap_or(DEFAULT_PARALLEL).max(1) as usize;
    let count = files.len();
    let results: Vec<Result<TransferredFile>> =
        futures::stream::iter(files).map(one).buffered(at_once).collect().await;
    let failed = results.iter().filter(|result| result.is_err()).count();
    results.into_iter().collect::<Result<Vec<_>>>().map_err(|error| {
        error.context(format!("{failed} of {count} files failed; run the statement again to resume"))
    })
}

/// Retries an operation that fails with a transient error.
pub(crate) async fn retried<T, F: Future<Output = Result<T>>>(once: impl Fn() -> F) -> Result<T> {
    let mut attempt = 1;
    loop {
        match once().await {
            Err(error) if error.is_retryable() && attempt < ATTEMPTS => {
                tokio::time::sleep(BACKOFF.exponential(attempt)).await;
                attempt += 1;
            }
            other => return other,
        }
    }
}

/// Converts a location to a stage and a path in it.
fn stage_path(location: &LocationRef) -> Result<v1::StagePath> {
    match location {
        LocationRef::Stage { name, path } => Ok(v1::StagePath { stage: name.clone(), path: path.clone() }),
        LocationRef::UserStage { path } => Ok(v1::StagePath { stage: "~".to_owned(), path: path.clone() }),
        LocationRef::Uri { url, .. } => Err(Error::invalid(format!("'{url}' is not a stage"))),
    }
}

/// The checksum of the first `limit` bytes of a local file.
pub(crate) async fn sha256_of(path: &std::path::Path, limit: u64) -> Result<Vec<u8>> {
    sha256_inspecting(path, limit, |_| {}).await
}

/// Like [`sha256_of`], and passes the bytes to `inspect` too.
pub(crate) async fn sha256_inspecting(
    path: &std::path::Path,
    limit: u64,
    mut inspect: impl FnMut(&[u8]),
) -> Result<Vec<u8>> {
    let mut file = tokio::fs::File::open(path).await.map_err(about(path))?.take(limit);
    let mut hash = Sha256::new();
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let read = file.read(&mut piece).await.map_err(about(path))?;
        match piece.get(..read) {
            Some(bytes) if read > 0 => {
                hash.update(bytes);
                inspect(bytes);
            }
            _ => return Ok(hash.finalize().to_vec()),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_put_and_get_run_here() {
        assert!(of_statement("  put fs:///a/* @~").is_some());
        assert!(of_statement("GET @s/x fs:///a/").is_some());
        for sql in ["SELECT 1", "PU", "", "putty", "GET nonsense"] {
            assert!(of_statement(sql).is_none(), "{sql}");
        }
    }

    #[tokio::test]
    async fn all_files_are_tried_and_the_first_failure_is_told() {
        let tried = std::sync::atomic::AtomicU32::new(0);
        let one = |n: u32| {
            tried.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            async move {
                if n == 1 {
                    return Err(Error::bad_data("file 1 is bad"));
                }
                Ok(TransferredFile { file: n.to_string(), outcome: Outcome::Success, size: 1 })
            }
        };
        let error = each(vec![0, 1, 2], Some(1), one).await.unwrap_err();
        assert_eq!(tried.load(std::sync::atomic::Ordering::Relaxed), 3);
        assert!(error.to_string().contains("1 of 3 files"), "{error}");
        assert!(error.to_string().contains("file 1 is bad"), "{error}");
    }
}
