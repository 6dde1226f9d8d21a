//! What a table's folder says of the files that were loaded into it, so that its ledger can be made again.
//!
//! Each commit that loads files, or moves streams, leaves a record beside the table: lines of JSON, compressed, under a
//! name that begins with the time. A property of the table names the newest one, and each names the one before it. So
//! whoever has a version of the table has all that was loaded into it, as far back as records are kept.

use std::fmt::Display;
use std::io::{BufRead, BufReader, BufWriter, Cursor, Write};

use bytes::Bytes;
use iceberg::spec::TableMetadata;
use serde::{Deserialize, Serialize};
use stevedore_state::streams::StreamMove;
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::{FileVersion, StoreIdentity};
use stevedore_types::ids::{FileIndex, JobId};
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::{Append, Committer, failed};

/// The table property that names the newest record.
const NEWEST: &str = "stevedore.loads";
/// The folder of the records, in the table's.
const FOLDER: &str = "loads";

/// What a commit has to say of files.
#[derive(Debug, Clone, Default)]
pub enum Loads {
    /// Nothing: it loads none.
    #[default]
    None,
    /// The lines of a job, compressed.
    Of(Bytes),
    /// What was loaded before may be loaded again: TRUNCATE.
    Forgotten,
}

/// A line of a record.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Line {
    /// The record before this one. The first line, where there is one.
    After(String),
    /// Nothing that was loaded before counts any more.
    Forgotten,
    /// The files that follow were loaded by this job.
    Job {
        /// The job.
        id: JobId,
        /// Where its files are.
        store: Option<StoreIdentity>,
        /// When it was about to commit.
        on_ms: UnixMillis,
    },
    /// A loaded file.
    File(LoadedFile),
    /// A stream that the job has moved.
    Stream(StreamMove),
}

/// A file, as a record has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadedFile {
    /// Its number within the job.
    #[serde(rename = "n")]
    pub index: FileIndex,
    /// The path within the store.
    #[serde(rename = "p")]
    pub path: String,
    /// The version that was read.
    #[serde(rename = "v")]
    pub version: FileVersion,
    /// Rows loaded.
    #[serde(rename = "r")]
    pub rows: u64,
    /// Rows rejected.
    #[serde(rename = "e", default, skip_serializing_if = "is_zero")]
    pub errors: u64,
    /// PURGE was to delete it afterwards.
    #[serde(rename = "d", default, skip_serializing_if = "std::ops::Not::not")]
    pub purged: bool,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// Lines on their way into a record.
pub struct LineWriter(BufWriter<zstd::Encoder<'static, Vec<u8>>>);

impl LineWriter {
    /// Nothing yet.
    pub fn new() -> Result<Self> {
        Ok(Self(BufWriter::new(zstd::Encoder::new(Vec::new(), 1)?)))
    }

    /// Adds a line.
    pub fn add(&mut self, line: &Line) -> Result<()> {
        serde_json::to_writer(&mut self.0, line)
            .map_err(|e| Error::internal(format!("a record of loaded files cannot be encoded: {e}")))?;
        Ok(self.0.write_all(b"\n")?)
    }

    /// What they are in a record.
    pub fn finish(self) -> Result<Bytes> {
        Ok(self.0.into_inner().map_err(std::io::Error::from)?.finish()?.into())
    }
}

/// The newest record that a version of a table names.
pub fn newest(metadata: &TableMetadata) -> Option<&str> {
    metadata.properties().get(NEWEST).map(String::as_str)
}

/// When a record was written, by its name.
pub fn written_ms(name: &str) -> Option<UnixMillis> {
    name.split_once('-')?.0.parse().ok()
}

/// The same by its path; `None` for any other file of a table.
pub fn written_ms_of_path(path: &str) -> Option<UnixMillis> {
    let (folder, name) = path.rsplit_once('/')?;
    if folder.ends_with(&format!("/{FOLDER}")) { written_ms(name) } else { None }
}

/// The record that a commit is to leave, and the property of the table that names it.
pub(super) struct NewRecord {
    location: String,
    bytes: Bytes,
    pub(super) property: (String, String),
}

impl NewRecord {
    /// None where the commit has nothing to say.
    pub(super) fn of(
        metadata: &TableMetadata,
        appends: &[&Append],
        now_ms: UnixMillis,
    ) -> Result<Option<Self>> {
        let is_forgotten = appends.iter().any(|append| matches!(append.loads, Loads::Forgotten));
        if !is_forgotten && appends.iter().all(|append| matches!(append.loads, Loads::None)) {
            return Ok(None);
        }
        let mut first = LineWriter::new()?;
        match newest(metadata) {
            _ if is_forgotten => first.add(&Line::Forgotten)?,
            Some(before) => first.add(&Line::After(before.to_owned()))?,
            None => {}
        }
        let mut bytes = first.finish()?.to_vec();
        for append in appends {
            if let Loads::Of(lines) = &append.loads {
                bytes.extend_from_slice(lines);
            }
        }
        let name = format!("{:013}-{}", now_ms.max(0), Uuid::new_v4().simple());
        let location = location(metadata, &name);
        Ok(Some(Self { location, bytes: bytes.into(), property: (NEWEST.to_owned(), name) }))
    }
}

/// The folder of a table's records.
pub(crate) fn folder(metadata: &TableMetadata) -> String {
    format!("{}/{FOLDER}", metadata.location().trim_end_matches('/'))
}

pub(crate) fn location(metadata: &TableMetadata, name: &str) -> String {
    format!("{}/{name}", folder(metadata))
}

/// Decodes a record; `location` is for error messages.
pub(crate) fn lines(location: String, bytes: Bytes) -> Result<impl Iterator<Item = Result<Line>>> {
    let damaged = move |e: &dyn Display| Error::bad_data(format!("{location} cannot be read: {e}"));
    let text = BufReader::new(zstd::Decoder::new(Cursor::new(bytes)).map_err(|e| damaged(&e))?);
    let line = move |line: std::io::Result<String>| {
        serde_json::from_str(&line.map_err(|e| damaged(&e))?).map_err(|e| damaged(&e))
    };
    Ok(text.lines().map(line))
}

impl Committer {
    /// Writes a record; answers where it is.
    pub(super) async fn write_record(&self, record: &NewRecord) -> Result<String> {
        let write = async { self.file_io().new_output(&record.location)?.write(record.bytes.clone()).await };
        write.await.map_err(|e| failed(&format!("writing {}", record.location), e))?;
        Ok(record.location.clone())
    }

    /// The lines of a record; `None`: it is gone.
    ///
    /// # Errors
    /// Storage; bad data, also of each line.
    pub async fn read_record(
        &self,
        metadata: &TableMetadata,
        name: &str,
    ) -> Result<Option<impl Iterator<Item = Result<Line>> + use<>>> {
        let location = location(metadata, name);
        let read = async {
            let input = self.file_io().new_input(&location)?;
            if input.exists().await? { input.read().await.map(Some) } else { Ok(None) }
        };
        let Some(bytes) = read.await.map_err(|e| failed(&format!("reading {location}"), e))? else {
            return Ok(None);
        };
        lines(location, bytes).map(Some)
    }
}
