//! Holds a table's newest load record in a table property while it is small, which saves a request per commit. Feature level 3.
//!
//! Later commits extend the record, and give it their own time. The first commit that cannot extend it moves it to a file.

use bytes::Bytes;
use iceberg::spec::TableMetadata;
use stevedore_types::Result;

use super::load_record::{Line, LineWriter, newest, written_ms};

/// The table property. Its lines are the record's name, the name of the previous record, and the loads.
pub const INLINE_RECORD: &str = "stevedore.loads.inline";
/// Every commit rewrites the property.
const MAX_BYTES: usize = 16 << 10;
/// The commits of a record are less than this apart, because restores and expiry select records by time.
const PERIOD_MS: i64 = 600_000;

pub(super) struct InlineRecord {
    pub(super) name: String,
    pub(super) previous: String,
    /// JSON lines.
    loads: String,
}

impl InlineRecord {
    /// A damaged record counts as missing: loads continue, and a restore reports the gap.
    pub(super) fn of(metadata: &TableMetadata) -> Option<Self> {
        let (name, rest) = metadata.properties().get(INLINE_RECORD)?.split_once('\n')?;
        let (previous, loads) = rest.split_once('\n')?;
        Self::checked(name, previous, loads).filter(|_| newest(metadata) == Some(name))
    }

    /// `loads` are compressed lines. `None` if they need a file, or the table is loaded too rarely to share a record.
    pub(super) fn new(name: &str, previous: &str, loads: &[u8]) -> Option<Self> {
        let is_busy = written_ms(name)?.saturating_sub(written_ms(previous)?) < PERIOD_MS;
        Self::checked(name, previous, &decompress(loads)?).filter(|_| is_busy)
    }

    /// `None` if the loads do not fit, or belong to another period.
    pub(super) fn extended(&self, name: &str, loads: &[u8]) -> Option<Self> {
        let (before_ms, now_ms) = (written_ms(&self.name)?, written_ms(name)?);
        let is_same_period = before_ms / PERIOD_MS == now_ms / PERIOD_MS;
        Self::checked(name, &self.previous, &(self.loads.clone() + &decompress(loads)?))
            .filter(|_| is_same_period)
    }

    fn checked(name: &str, previous: &str, loads: &str) -> Option<Self> {
        // Other engines can overwrite the table's metadata files, so these must not affect the streams of other tables.
        let is_allowed = |line| serde_json::from_str(line).is_ok_and(|line| !matches!(line, Line::Stream(_)));
        (loads.len() <= MAX_BYTES && loads.ends_with('\n') && loads.lines().all(is_allowed)).then(|| Self {
            name: name.to_owned(),
            previous: previous.to_owned(),
            loads: loads.to_owned(),
        })
    }

    pub(super) fn to_property(&self) -> String {
        format!("{}\n{}\n{}", self.name, self.previous, self.loads)
    }

    pub(super) fn to_file(&self) -> Result<Bytes> {
        let mut first = LineWriter::new()?;
        first.add(&Line::After(self.previous.clone()))?;
        Ok([first.finish()?.to_vec(), zstd::bulk::compress(self.loads.as_bytes(), 1)?].concat().into())
    }
}

fn decompress(loads: &[u8]) -> Option<String> {
    String::from_utf8(zstd::bulk::decompress(loads, MAX_BYTES).ok()?).ok()
}
