//! The physical layout of the state's keys and values.
//!
//! `g<generation>d<key>` holds a value. A value that is too large for the store's pages is stored in chunks at
//! `g<generation>c<key><piece>`. `g<generation>p<range>` holds the progress of [packing](super::packed) a key range. `m` holds
//! the meta record.

use std::ops::{Bound, Range};

use bytes::{BufMut as _, Bytes};
use stevedore_state::view::PairFilter;
use stevedore_types::Result;

use super::backend::{KeyValue, Writes};

pub(super) const META: &[u8] = b"m";
/// Values up to this size are not split.
const PIECE_BYTES: usize = 32 * 1024;
/// The bytes that precede a key in its physical key.
const PREFIX_BYTES: usize = 10;
const WHOLE: u8 = 0;
const IN_PIECES: u8 = 1;
/// Contains several records of the other kinds.
pub(super) const BLOCK: u8 = 2;

fn physical(generation: u64, space: u8, key: &[u8], extra: usize) -> Vec<u8> {
    let mut physical = Vec::with_capacity(PREFIX_BYTES + key.len() + extra);
    physical.push(b'g');
    physical.put_u64(generation);
    physical.push(space);
    physical.extend_from_slice(key);
    physical
}

pub(super) fn data_key(generation: u64, key: &[u8]) -> Vec<u8> {
    physical(generation, b'd', key, 0)
}

pub(super) fn progress_key(generation: u64, range: &[u8]) -> Vec<u8> {
    physical(generation, b'p', range, 0)
}

fn piece_key(generation: u64, key: &[u8], piece: u32) -> Vec<u8> {
    let mut physical = physical(generation, b'c', key, 4);
    physical.put_u32(piece);
    physical
}

/// Returns the range `[low, high)` that contains all keys of a generation.
pub(super) fn generation_bounds(generation: u64) -> (Vec<u8>, Vec<u8>) {
    let low = physical(generation, 0, b"", 0);
    let high = physical(generation, 0xff, b"", 0);
    (low[..9].to_vec(), high)
}

/// The generation that a physical key belongs to.
pub(super) fn generation_of(physical: &[u8]) -> Option<u64> {
    match physical.strip_prefix(b"g")?.get(..8)?.try_into() {
        Ok(bytes) => Some(u64::from_be_bytes(bytes)),
        Err(_) => None,
    }
}

/// A stored record: the value itself, or its number of chunks.
enum Record {
    Whole(Bytes),
    Pieces(u32),
}

fn parse(kv: &dyn KeyValue, record: &Bytes) -> Result<Record> {
    match record.first() {
        Some(&WHOLE) => Ok(Record::Whole(record.slice(1..))),
        Some(&IN_PIECES) => match record[1..].try_into() {
            Ok(count) => Ok(Record::Pieces(u32::from_be_bytes(count))),
            Err(_) => Err(kv.damaged("a record of the state has the wrong length".to_owned())),
        },
        _ => Err(kv.damaged("a record of the state has an unknown format".to_owned())),
    }
}

fn assemble(kv: &dyn KeyValue, generation: u64, key: &[u8], record: &Bytes) -> Result<Bytes> {
    match parse(kv, record)? {
        Record::Whole(value) => Ok(value),
        Record::Pieces(count) => {
            let mut value = Vec::new();
            for piece in 0..count {
                let part = kv
                    .get(&piece_key(generation, key, piece))?
                    .ok_or_else(|| kv.damaged("a chunk of a large value is missing".to_owned()))?;
                value.extend_from_slice(&part);
            }
            Ok(value.into())
        }
    }
}

pub(super) fn get(kv: &dyn KeyValue, generation: u64, key: &[u8]) -> Result<Option<Bytes>> {
    kv.get(&data_key(generation, key))?.map(|record| assemble(kv, generation, key, &record)).transpose()
}

/// The result of a scan. Each value can fail separately, because a large value may be read while it is being overwritten. The
/// caller has its previous value in that case.
pub(super) type ScannedEntries = Vec<(Bytes, Result<Bytes>)>;

pub(super) fn scan(
    kv: &dyn KeyValue,
    generation: u64,
    prefix: &[u8],
    after: Option<&[u8]>,
    limit: usize,
) -> Result<ScannedEntries> {
    let high = prefix_end(&data_key(generation, prefix));
    let after = after.filter(|after| *after >= prefix).map(|after| data_key(generation, after));
    let start = data_key(generation, prefix);
    let low = match &after {
        Some(after) if after.as_slice() >= high.as_slice() => return Ok(Vec::new()),
        Some(after) => Bound::Excluded(after.as_slice()),
        None => Bound::Included(start.as_slice()),
    };
    let records = kv.range(low, &high, limit)?;
    Ok(records
        .into_iter()
        .map(|(physical, record)| {
            let key = physical.slice(PREFIX_BYTES..);
            let value = assemble(kv, generation, &key, &record);
            (key, value)
        })
        .collect())
}

/// The keys of a [visit](KeyValue::visit) whose values may match, and where the visit ended.
pub(super) fn candidates(
    kv: &dyn KeyValue,
    generation: u64,
    keys: &Range<&[u8]>,
    limit: usize,
    matches: PairFilter<'_>,
) -> Result<(Vec<Bytes>, Option<Bytes>)> {
    let [after, high] = [keys.start, keys.end].map(|key| data_key(generation, key));
    let mut found = Vec::new();
    let last = kv.visit(&after, &high, limit, &mut |physical, record| {
        let key = &physical[PREFIX_BYTES..];
        if record.strip_prefix(&[WHOLE]).is_none_or(|value| matches(key, value)) {
            found.push(Bytes::copy_from_slice(key));
        }
    })?;
    Ok((found, last.map(|physical| physical.slice(PREFIX_BYTES..))))
}

/// Returns the first key after all keys that start with `prefix`. It exists because physical keys start with `g`.
fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            break;
        }
    }
    end
}

/// Appends the writes that set or delete a key, taking its current record into account. Returns the key's current value.
pub(super) fn put(
    kv: &dyn KeyValue,
    generation: u64,
    key: &[u8],
    value: Option<&Bytes>,
    writes: &mut Writes,
) -> Result<Option<Bytes>> {
    let physical = data_key(generation, key);
    let mut stale_pieces = 0;
    let before = match kv.get(&physical)? {
        Some(record) => {
            if let Record::Pieces(count) = parse(kv, &record)? {
                stale_pieces = count;
            }
            Some(assemble(kv, generation, key, &record)?)
        }
        None => None,
    };
    let mut pieces = 0;
    match value {
        Some(value) if value.len() <= PIECE_BYTES => {
            let mut record = Vec::with_capacity(value.len() + 1);
            record.push(WHOLE);
            record.extend_from_slice(value);
            writes.push((physical, Some(record)));
        }
        Some(value) => {
            for part in value.chunks(PIECE_BYTES) {
                writes.push((piece_key(generation, key, pieces), Some(part.to_vec())));
                pieces += 1;
            }
            let mut record = vec![IN_PIECES];
            record.put_u32(pieces);
            writes.push((physical, Some(record)));
        }
        None if before.is_some() => writes.push((physical, None)),
        None => {}
    }
    for piece in pieces..stale_pieces {
        writes.push((piece_key(generation, key, piece), None));
    }
    Ok(before)
}
