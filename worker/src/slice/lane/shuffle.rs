//! Distributes rows into buckets by partition. CPU-bound.
//!
//! A portion holds only a few rows of each of many partitions, which would make tiny row groups. Its reader therefore retains
//! the rows in buckets. Later, one merge task per bucket fetches them from all readers and encodes them.

use std::hash::{Hash, Hasher};

use arrow::array::RecordBatch;
use bytes::Bytes;
use siphasher::sip::SipHasher13;
use stevedore_encode::scatter;
use stevedore_files::write::Partitions;
use stevedore_types::Result;

use super::output::to_stream;

/// An odd multiplier that spreads each step of the checksum over all its bits.
const MIX: u64 = 0x9e37_79b9_7f4a_7c15;

/// Whether the rows are worth encoding where they are: three quarters of them are in partitions that hold a quarter each.
pub(super) fn are_in_few_partitions(rows: &Partitions) -> bool {
    let mut counts = vec![0usize; rows.values.len()];
    rows.part_of.iter().flatten().for_each(|part| counts[*part as usize] += 1);
    let total: usize = counts.iter().sum();
    4 * counts.iter().filter(|count| 4 * **count >= total).sum::<usize>() >= 3 * total
}

/// Returns the Arrow IPC stream of each bucket that gets rows, and `checksum` extended by the bucket of each row.
pub(super) fn distribute(
    rows: Partitions,
    buckets: u32,
    mut checksum: u64,
) -> Result<(Vec<(usize, Bytes)>, u64)> {
    let Partitions { batches, values, mut part_of } = rows;
    let bucket_of = |partition| {
        let mut hasher = SipHasher13::new();
        Hash::hash(partition, &mut hasher);
        (hasher.finish() % u64::from(buckets)) as u32
    };
    let bucket_of: Vec<u32> = values.iter().map(bucket_of).collect();
    for part in part_of.iter_mut().flatten() {
        *part = bucket_of[*part as usize];
        checksum = (checksum.rotate_left(5) ^ u64::from(*part + 1)).wrapping_mul(MIX);
    }
    let distributed = scatter(&batches, &part_of, buckets as usize)?.into_iter().enumerate();
    let stream = |(bucket, rows): (usize, RecordBatch)| Ok((bucket, to_stream(&rows)?));
    Ok((distributed.filter(|(_, rows)| rows.num_rows() > 0).map(stream).collect::<Result<_>>()?, checksum))
}
