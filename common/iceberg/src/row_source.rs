//! Row sources: the load, file and record that each row of a table came from.
//!
//! A data file has one extra column, which packs a segment number and a record number into 64 bits. NULL, or no such column,
//! means that the source is unknown. A segment is a run of records of one loaded file, so a part of a file can be encoded before
//! the number of records that precede it is known. The Parquet footer describes the segments that the data file uses, and its
//! manifest entry has [bounds](crate::source_bounds) for them.
//!
//! The column is stored like the [lineage columns](crate::row_lineage).

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use iceberg::spec::{PrimitiveType, Schema};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use stevedore_types::error::{Error, Result};
use stevedore_types::ids::JobId;

use crate::row_lineage::with_reserved;

/// Field id of the source column.
pub const FIELD_ID: i32 = 2_147_483_451;
/// Name of the source column, unless the table uses it.
pub const COLUMN: &str = "_row_source";
/// The Parquet footer key whose value is [`SegmentMap::encode`].
pub const FOOTER_KEY: &str = "stevedore.sources";

const RECORD_BITS: u32 = 39;
/// The largest record number that [`pack`] accepts.
pub const MAX_RECORD: u64 = (1 << RECORD_BITS) - 1;
/// The largest segment number that [`pack`] accepts.
pub(crate) const MAX_SEGMENT: u32 = (1 << (63 - RECORD_BITS)) - 1;

/// The start of a footer value in the current format.
const VERSION: &str = "1:";
/// Likewise, if it has order names. Earlier releases would lose them in a rewrite, so they must not read it.
const VERSION_WITH_ORDER_NAMES: &str = "2:";
/// The limit on a decompressed footer value.
const MAX_FOOTER_BYTES: u64 = 1 << 30;

/// The value of the source column. `record` counts from 1 within the segment; 0 means the whole file.
#[inline]
pub const fn pack(segment: u32, record: u64) -> i64 {
    debug_assert!(segment <= MAX_SEGMENT && record <= MAX_RECORD);
    ((segment as u64) << RECORD_BITS | record).cast_signed()
}

/// The segment and record number in a value of the source column.
#[inline]
pub const fn unpack(source: i64) -> (u32, u64) {
    ((source.cast_unsigned() >> RECORD_BITS) as u32, source.cast_unsigned() & MAX_RECORD)
}

/// Appends the source column to a schema.
///
/// # Errors
/// Internal, if the fields do not form a valid schema.
pub fn with_source(schema: &Schema) -> Result<Schema> {
    with_reserved(schema, [(COLUMN, FIELD_ID, PrimitiveType::Long)])
}

/// Consecutive records of one loaded file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Segment {
    pub job: JobId,
    /// The file's index within the job.
    pub file: u32,
    /// The file's name in the load history.
    pub name: Arc<str>,
    /// The number of the file's records that precede the segment.
    pub records_before: u64,
}

/// By segment number, the [order names](crate::order_name) that differ from the files' names.
type OrderNames = BTreeMap<u32, Arc<str>>;

/// The segments of one slice, shared by the producers of its rows and its writers.
#[derive(Debug, Default)]
pub struct SegmentRegistry(Mutex<BTreeMap<u32, Segment>>, Mutex<OrderNames>);

impl SegmentRegistry {
    /// Defines or redefines a segment. This must happen before a data file with its rows is finished.
    ///
    /// # Errors
    /// Unsupported, for a number above [`MAX_SEGMENT`].
    pub fn insert(&self, number: u32, segment: Segment) -> Result<()> {
        if number > MAX_SEGMENT {
            return Err(Error::not_supported(format!("a slice with rows of more than {MAX_SEGMENT} files")));
        }
        self.0.lock().insert(number, segment);
        Ok(())
    }

    /// Like [`Self::insert`], for a file that may have an order name.
    pub fn insert_ordered(&self, number: u32, segment: Segment, order_name: Option<&str>) -> Result<()> {
        match order_name {
            Some(name) => self.1.lock().insert(number, name.into()),
            None => self.1.lock().remove(&number),
        };
        self.insert(number, segment)
    }

    /// The definitions of the segments that a data file uses.
    ///
    /// # Errors
    /// Internal, if one is not defined.
    pub fn select(&self, used: &BTreeSet<u32>) -> Result<SegmentMap> {
        let segments = self.0.lock();
        let define = |number: &u32| match segments.get(number) {
            Some(segment) => Ok((*number, segment.clone())),
            None => Err(Error::internal(format!("a row comes from segment {number}, which is not defined"))),
        };
        let defined = used.iter().map(define).collect::<Result<_>>()?;
        let order_names = self.1.lock();
        let order_name = |number: &u32| Some((*number, Arc::clone(order_names.get(number)?)));
        Ok(SegmentMap(defined, used.iter().filter_map(order_name).collect()))
    }
}

/// The segments of one data file, in ascending order of their numbers.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SegmentMap(Vec<(u32, Segment)>, OrderNames);

/// The stored form of a [`SegmentMap`]: segment numbers, jobs, file indexes, names, preceding records and order names. It is
/// columnar, with numbers and indexes as differences, so that it compresses well.
#[derive(Default, Serialize, Deserialize)]
struct Stored(
    Vec<u32>,
    Vec<JobId>,
    Vec<i32>,
    Vec<Arc<str>>,
    Vec<u64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")] OrderNames,
);

impl SegmentMap {
    pub fn segments(&self) -> impl ExactSizeIterator<Item = &Segment> + Clone {
        self.0.iter().map(|(_, segment)| segment)
    }

    /// Like [`Self::segments`], each with its order name if it has one.
    pub fn with_order_names(&self) -> impl Iterator<Item = (&Segment, Option<&str>)> {
        self.0.iter().map(|(number, segment)| (segment, self.1.get(number).map(|name| &**name)))
    }

    pub fn index(&self) -> SegmentIndex {
        SegmentIndex(self.0.iter().map(|(number, segment)| (*number, segment.records_before)).collect())
    }

    /// The footer value: a version, then JSON that is compressed with zstd and encoded in Base64.
    pub fn encode(&self) -> Result<String> {
        let mut stored = Stored::default();
        let Stored(numbers, jobs, files, names, records_before, order_names) = &mut stored;
        order_names.clone_from(&self.1);
        let (mut last_number, mut last_file) = (0, 0);
        for (number, segment) in &self.0 {
            numbers.push(number - last_number);
            jobs.push(segment.job);
            files.push(segment.file.wrapping_sub(last_file).cast_signed());
            names.push(Arc::clone(&segment.name));
            records_before.push(segment.records_before);
            (last_number, last_file) = (*number, segment.file);
        }
        let compress = || zstd::bulk::compress(&serde_json::to_vec(&stored)?, 1);
        let compressed = compress().map_err(|e| Error::internal(format!("encoding row sources: {e}")))?;
        let version = if self.1.is_empty() { VERSION } else { VERSION_WITH_ORDER_NAMES };
        Ok(format!("{version}{}", STANDARD_NO_PAD.encode(compressed)))
    }

    /// Parses a footer value.
    ///
    /// # Errors
    /// Unsupported for another version of the format, and bad data for a corrupt value.
    pub fn decode(value: &str) -> Result<Self> {
        let encoded = value
            .strip_prefix(VERSION)
            .or_else(|| value.strip_prefix(VERSION_WITH_ORDER_NAMES))
            .ok_or_else(|| Error::not_supported("the format of the row sources in the Parquet footer"))?;
        Self::parse(encoded).ok_or_else(corrupt)
    }

    fn parse(encoded: &str) -> Option<Self> {
        let compressed = STANDARD_NO_PAD.decode(encoded).ok()?;
        let mut json = Vec::new();
        let decoder = zstd::Decoder::with_buffer(compressed.as_slice()).ok()?;
        decoder.take(MAX_FOOTER_BYTES).read_to_end(&mut json).ok()?;
        let Stored(numbers, jobs, files, names, records_before, order_names) =
            serde_json::from_slice(&json).ok()?;
        let (mut number, mut file) = (0u32, 0u32);
        let segment = |(index, name): (usize, Arc<str>)| {
            number = number.checked_add(*numbers.get(index)?)?;
            file = file.wrapping_add_signed(*files.get(index)?);
            let records_before = *records_before.get(index).filter(|records| **records <= MAX_RECORD)?;
            Some((number, Segment { job: *jobs.get(index)?, file, name, records_before }))
        };
        let segments = names.into_iter().enumerate().map(segment).collect::<Option<_>>()?;
        Some(Self(segments, order_names))
    }
}

/// The part of a [`SegmentMap`] that resolves the source column: each segment's number and preceding records.
#[derive(Debug)]
pub struct SegmentIndex(Vec<(u32, u64)>);

impl SegmentIndex {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Looks up a value of the source column. Returns the record's number in its file, or 0 for no record, and sets `index` to
    /// that of its segment in [`SegmentMap::segments`]. The previous `index` is tried first.
    ///
    /// # Errors
    /// Bad data, if the footer does not describe the value.
    #[inline]
    pub fn locate(&self, source: i64, index: &mut usize) -> Result<u64> {
        let (number, record) = unpack(source);
        if self.0.get(*index).is_none_or(|(known, _)| *known != number) {
            *index = self.0.binary_search_by_key(&number, |(known, _)| *known).map_err(|_| corrupt())?;
        }
        let record = if record == 0 { 0 } else { self.0[*index].1 + record };
        if record <= MAX_RECORD { Ok(record) } else { Err(corrupt()) }
    }
}

fn corrupt() -> Error {
    Error::bad_data("the row sources in the Parquet footer are corrupt")
}

#[cfg(test)]
pub(crate) mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::ErrorKind;

    use super::*;

    pub(crate) fn job(number: u32) -> JobId {
        format!("{number:032x}").parse().unwrap()
    }

    /// Segments 0, 2, 4, … for these jobs, file indexes and names.
    pub(crate) fn map<N: AsRef<str>>(files: &[(u32, u32, N)]) -> SegmentMap {
        let segment = |(id, file, name): &(u32, u32, N)| Segment {
            job: job(*id),
            file: *file,
            name: name.as_ref().into(),
            records_before: u64::from(*id),
        };
        SegmentMap((0..).step_by(2).zip(files.iter().map(segment)).collect(), OrderNames::new())
    }

    #[test]
    fn packed_values_round_trip_and_are_not_negative() {
        for (segment, record) in [(0, 1), (1, MAX_RECORD), (MAX_SEGMENT, MAX_RECORD)] {
            assert!(pack(segment, record) > 0);
            assert_eq!(unpack(pack(segment, record)), (segment, record));
        }
    }

    #[test]
    fn a_footer_round_trips() {
        let segments = map(&[(7, u32::MAX, "a \"b\".csv"), (2, 0, "城市/1.csv"), (7, 5, "")]);
        let decoded = SegmentMap::decode(&segments.encode().unwrap()).unwrap();
        assert_eq!(decoded, segments);
    }

    #[test]
    fn only_a_footer_with_order_names_has_the_new_version() {
        let registry = SegmentRegistry::default();
        for (number, segment) in map(&[(1, 0, "a"), (2, 0, "b")]).0 {
            registry.insert_ordered(number, segment, (number > 0).then_some("09/b")).unwrap();
        }
        let encode =
            |used: &[u32]| registry.select(&used.iter().copied().collect()).unwrap().encode().unwrap();
        assert!(encode(&[0]).starts_with(VERSION));
        assert!(encode(&[0, 2]).starts_with(VERSION_WITH_ORDER_NAMES));
        let decoded = SegmentMap::decode(&encode(&[0, 2])).unwrap();
        let names: Vec<_> = decoded.with_order_names().map(|(_, name)| name).collect();
        assert_eq!(names, [None, Some("09/b")]);
    }

    #[test]
    fn a_record_is_numbered_from_the_start_of_its_file() {
        let (segments, mut index) = (map(&[(0, 0, "a"), (7, 0, "b")]).index(), 0);
        assert_eq!((segments.locate(pack(2, 3), &mut index).unwrap(), index), (10, 1));
        assert_eq!(segments.locate(pack(2, 0), &mut index).unwrap(), 0);
        assert_eq!((segments.locate(pack(0, 3), &mut index).unwrap(), index), (3, 0));
        for source in [pack(1, 1), pack(2, MAX_RECORD), -1] {
            assert!(segments.locate(source, &mut index).is_err());
        }
    }

    #[test]
    fn a_footer_takes_a_few_bytes_for_each_file() {
        let files: Vec<_> =
            (0..10_000).map(|file| (1, file, format!("sales/2026/part-{file:05}.csv"))).collect();
        let bytes = map(&files).encode().unwrap().len();
        assert!(bytes < 3 * files.len(), "{bytes}");
    }

    #[test]
    fn a_truncated_or_newer_footer_is_an_error() {
        let value = map(&[(1, 0, "a.csv")]).encode().unwrap();
        for end in VERSION.len()..value.len() {
            assert_eq!(SegmentMap::decode(&value[..end]).unwrap_err().kind(), ErrorKind::BadData);
        }
        assert_eq!(SegmentMap::decode("3:AAAA").unwrap_err().kind(), ErrorKind::Unsupported);
    }

    #[test]
    fn a_data_file_gets_only_the_segments_that_it_uses() {
        let registry = SegmentRegistry::default();
        for (number, segment) in map(&[(1, 0, "a"), (1, 1, "b")]).0 {
            assert!(registry.insert(MAX_SEGMENT + 1, segment.clone()).is_err());
            registry.insert(number, segment).unwrap();
        }
        assert_eq!(registry.select(&[0].into()).unwrap(), map(&[(1, 0, "a")]));
        assert!(registry.select(&[1].into()).is_err());
    }
}
