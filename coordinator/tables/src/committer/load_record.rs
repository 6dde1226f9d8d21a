//! Load records: files in a table's directory that list what was loaded into it, so that its ledger can be rebuilt.
//!
//! Each commit that loads files or advances streams writes a record next to the table. A record is compressed JSON lines, and
//! its name begins with the time. A table property names the newest record, and each record names the previous one. Any
//! version of the table therefore leads to its whole load history, as far back as records are kept. Small commits in quick
//! succession share a record (`inline_record`).

use std::fmt::Display;
use std::io::{BufRead, BufReader, BufWriter, Cursor, Read, Write};

use bytes::Bytes;
use iceberg::TableUpdate;
use iceberg::spec::TableMetadata;
use serde::{Deserialize, Serialize};
use stevedore_state::external_catalogs::Link;
use stevedore_state::ledger::aliases::Aliases;
use stevedore_state::ledger::{JobFacts, Unread};
use stevedore_state::restore::{LedgerUpdate, RestoredFile};
use stevedore_state::streams::StreamMove;
use stevedore_types::checksum::FileChecksum;
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::{FileVersion, StoreIdentity};
use stevedore_types::ids::{FileIndex, JobId};
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::inline_record::{INLINE_RECORD, InlineRecord};
use super::{Append, Committer, failed};

/// The table property that names the newest record.
pub(super) const NEWEST: &str = "stevedore.loads";
/// The records' subdirectory within the table's directory.
pub(super) const FOLDER: &str = "loads";
const MAX_LINE_BYTES: u64 = 64 << 20;
/// Starts the names of records from feature level 3. The orphan file cleanup of Java's Iceberg skips such names.
const HIDDEN: &str = "_";

/// What a commit records about loaded files.
#[derive(Debug, Clone, Default)]
pub enum Loads {
    /// The commit loads no files.
    #[default]
    None,
    /// The lines of a job, compressed.
    Of(Bytes),
    /// TRUNCATE: files that were loaded earlier may be loaded again.
    Forgotten,
}

/// A line of a record.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Line {
    /// Names the previous record. If present, this is the first line.
    After(String),
    /// Earlier loads no longer count.
    Forgotten,
    /// The files that follow were loaded by this job.
    Job {
        id: JobId,
        /// The store that holds its files.
        store: Option<StoreIdentity>,
        /// When it was about to commit.
        on_ms: UnixMillis,
    },
    /// A loaded file.
    File(LoadedFile),
    /// Another effect of the job on the ledger. Feature level 2.
    Ledger(LedgerUpdate),
    /// A stream that the job has advanced.
    Stream(StreamMove),
    /// The first line of a record of an external table: the state of its commits after this one.
    Link {
        writer: Uuid,
        link: Box<Link>,
        /// The snapshot id of the attempt whose record has the loaded files.
        attempt: Option<i64>,
    },
    /// Other names of the job's files. Feature level 3.
    Aliases(Aliases),
    /// Feature level 3.
    Facts(JobFacts),
    /// A loaded file that the job did not read in full. Feature level 3.
    Unread(FileIndex, Unread),
    /// Precedes the line of a loaded file of which the job fetched only some ranges. Feature level 6.
    PartialChecksum(FileIndex, FileChecksum),
}

/// A file's entry in a record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadedFile {
    /// Its index within the job.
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

impl From<LoadedFile> for RestoredFile {
    fn from(LoadedFile { index, path, version, rows, errors, purged }: LoadedFile) -> Self {
        Self { path, file: index, version, rows, errors, purged }
    }
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// Encodes and compresses the lines of a record.
pub struct LineWriter(BufWriter<zstd::Encoder<'static, Vec<u8>>>);

impl LineWriter {
    pub fn new() -> Result<Self> {
        Ok(Self(BufWriter::new(zstd::Encoder::new(Vec::new(), 1)?)))
    }

    pub fn add(&mut self, line: &Line) -> Result<()> {
        serde_json::to_writer(&mut self.0, line)
            .map_err(|e| Error::internal(format!("a record of loaded files cannot be encoded: {e}")))?;
        Ok(self.0.write_all(b"\n")?)
    }

    /// Returns the compressed lines.
    pub fn finish(self) -> Result<Bytes> {
        Ok(self.0.into_inner().map_err(std::io::Error::from)?.finish()?.into())
    }
}

/// The newest record that a version of a table names.
pub fn newest(metadata: &TableMetadata) -> Option<&str> {
    metadata.properties().get(NEWEST).map(String::as_str)
}

/// When a record was written, parsed from its name.
pub fn written_ms(name: &str) -> Option<UnixMillis> {
    name.trim_start_matches(HIDDEN).split_once('-')?.0.parse().ok()
}

/// Like [`written_ms`], but takes a path. Returns `None` for any other file of a table.
pub fn written_ms_of_path(path: &str) -> Option<UnixMillis> {
    let (folder, name) = path.rsplit_once('/')?;
    if folder.ends_with(&format!("/{FOLDER}")) { written_ms(name) } else { None }
}

/// The record files that a commit will write, and the updates of the table properties that lead to them.
#[derive(Default)]
pub(super) struct NewRecord {
    pub(super) files: Vec<(String, Bytes)>,
    pub(super) updates: Vec<TableUpdate>,
}

impl NewRecord {
    /// Empty if the commit has nothing to record.
    pub(super) fn of(metadata: &TableMetadata, appends: &[&Append], now_ms: UnixMillis) -> Result<Self> {
        let (mut record, mut loads, mut is_forgotten) = (Self::default(), Vec::new(), false);
        for append in appends {
            match &append.loads {
                Loads::Of(lines) => loads.extend_from_slice(lines),
                Loads::Forgotten => is_forgotten = true,
                Loads::None => {}
            }
        }
        let name = new_name(now_ms);
        if is_forgotten {
            return record.in_file(metadata, name, Some(Line::Forgotten), &loads);
        }
        if loads.is_empty() {
            return Ok(record);
        }
        let mut previous = newest(metadata).map(str::to_owned);
        if let Some(inline) = InlineRecord::of(metadata) {
            if let Some(extended) = inline.extended(&name, &loads) {
                return Ok(record.inline(extended));
            }
            // Each attempt needs a name of its own, because one that fails deletes its files.
            let stored = new_name(written_ms(&inline.name).unwrap_or(now_ms));
            record.files.push((location(metadata, &stored), inline.to_file()?));
            previous = Some(stored);
        }
        let inline = previous.as_deref().and_then(|previous| InlineRecord::new(&name, previous, &loads));
        match inline {
            Some(inline) => Ok(record.inline(inline)),
            None => record.in_file(metadata, name, previous.map(Line::After), &loads),
        }
    }

    /// The record of a commit that clears the load history and loads nothing.
    pub(super) fn forgetting(metadata: &TableMetadata, now_ms: UnixMillis) -> Result<Self> {
        Self::default().in_file(metadata, new_name(now_ms), Some(Line::Forgotten), &[])
    }

    fn in_file(
        mut self,
        metadata: &TableMetadata,
        name: String,
        first: Option<Line>,
        loads: &[u8],
    ) -> Result<Self> {
        let mut lines = LineWriter::new()?;
        first.iter().try_for_each(|line| lines.add(line))?;
        self.files.push((location(metadata, &name), [&lines.finish()?, loads].concat().into()));
        self.updates.push(TableUpdate::SetProperties { updates: [(NEWEST.to_owned(), name)].into() });
        if metadata.properties().contains_key(INLINE_RECORD) {
            self.updates.push(TableUpdate::RemoveProperties { removals: vec![INLINE_RECORD.to_owned()] });
        }
        Ok(self)
    }

    fn inline(mut self, record: InlineRecord) -> Self {
        let updates =
            [(INLINE_RECORD.to_owned(), record.to_property()), (NEWEST.to_owned(), record.name)].into();
        self.updates.push(TableUpdate::SetProperties { updates });
        self
    }
}

fn new_name(now_ms: UnixMillis) -> String {
    format!("{HIDDEN}{:013}-{}", now_ms.max(0), Uuid::new_v4().simple())
}

/// The name and content of the newest record, if the metadata holds it instead of a file.
pub fn inline(metadata: &TableMetadata) -> Result<Option<(String, Bytes)>> {
    InlineRecord::of(metadata).map(|record| Ok((record.name.clone(), record.to_file()?))).transpose()
}

/// The directory of a table's records.
pub fn folder(metadata: &TableMetadata) -> String {
    format!("{}/{FOLDER}", metadata.location().trim_end_matches('/'))
}

pub fn location(metadata: &TableMetadata, name: &str) -> String {
    format!("{}/{name}", folder(metadata))
}

/// Decodes a record; `location` is for error messages.
pub fn lines(location: String, bytes: Bytes) -> Result<impl Iterator<Item = Result<Line>>> {
    let damaged = move |e: &dyn Display| Error::bad_data(format!("{location} cannot be read: {e}"));
    let mut text = BufReader::new(zstd::Decoder::new(Cursor::new(bytes)).map_err(|e| damaged(&e))?);
    let line = move |line: std::io::Result<String>| {
        serde_json::from_str(&line.map_err(|e| damaged(&e))?).map_err(|e| damaged(&e))
    };
    // A longer line is cut off, which makes it invalid.
    Ok(std::iter::from_fn(move || text.by_ref().take(MAX_LINE_BYTES).lines().next()).map(line))
}

impl Committer {
    /// Writes the files of a record, and returns their locations.
    pub(super) async fn write_record(&self, record: &NewRecord) -> Result<Vec<String>> {
        let write = |(location, bytes): (String, Bytes)| async move {
            let table = location.rsplit_once(&format!("{FOLDER}/")).map_or("", |(table, _)| table);
            let write = async { self.files.only(table).new_output(&location)?.write(bytes).await };
            write.await.map_err(|e| failed(&format!("writing {location}"), e))?;
            Ok(location)
        };
        futures::future::try_join_all(record.files.clone().into_iter().map(write)).await
    }

    /// The lines of a record; `None` if it no longer exists.
    ///
    /// # Errors
    /// Storage; bad data, which each line can also return.
    pub(crate) async fn read_record(
        &self,
        metadata: &TableMetadata,
        name: &str,
    ) -> Result<Option<impl Iterator<Item = Result<Line>> + use<>>> {
        let location = location(metadata, name);
        if let Some((_, bytes)) = inline(metadata)?.filter(|(inline, _)| inline == name) {
            return lines(location, bytes).map(Some);
        }
        let io = self.files.table(metadata)?;
        let read = async {
            let input = io.new_input(&location)?;
            if input.exists().await? { input.read().await.map(Some) } else { Ok(None) }
        };
        let Some(bytes) = read.await.map_err(|e| failed(&format!("reading {location}"), e))? else {
            return Ok(None);
        };
        lines(location, bytes).map(Some)
    }
}
