//! The holder's record of retained rows, and how they are divided into merge tasks.
//!
//! Accepted portions join the current round. A round is merged when it is large enough or all portions are read, and its rows
//! are freed with its last merge.

use std::any::Any;
use std::sync::Arc;

use parking_lot::Mutex;
use stevedore_proto::v1::{FileTask, MergeRows, RetainedSource, Retention, WorkerPeer};

/// Bounds the rows that the workers of a lane retain, to about two rounds.
const ROUND_BYTES: u64 = 1 << 30;
/// A bucket is divided only into merges of at least this size, which make row groups of a good size.
const MIN_MERGE_BYTES: u64 = 16 << 20;

/// The rows of one portion.
pub(super) struct RetainedPortion {
    /// Reading these returns the same rows again.
    pub(super) files: Vec<FileTask>,
    pub(super) first_segment: u32,
    pub(super) place: Mutex<Place>,
}

/// Where rows are retained.
pub(super) struct Place {
    /// `None` for the holder.
    pub(super) worker: Option<WorkerPeer>,
    pub(super) rows: Retention,
    pub(super) _retention: Option<Box<dyn Any + Send>>,
}

/// One bucket of some portions.
#[derive(Clone)]
pub(super) struct Merge {
    bucket: u32,
    pub(super) portions: Vec<Arc<RetainedPortion>>,
}

impl Merge {
    /// The request, with the current places of the rows.
    pub(super) fn request(&self, holder: Option<&WorkerPeer>) -> MergeRows {
        let mut sources: Vec<RetainedSource> = Vec::new();
        for portion in &self.portions {
            let place = portion.place.lock();
            let (worker, id) = (place.worker.as_ref().or(holder), place.rows.id.clone());
            match sources.iter_mut().find(|source| source.worker.as_ref() == worker) {
                Some(source) => source.ids.push(id),
                None => sources.push(RetainedSource { worker: worker.cloned(), ids: vec![id] }),
            }
        }
        MergeRows { bucket: self.bucket, sources }
    }
}

#[derive(Default)]
pub(super) struct Round {
    portions: Vec<Arc<RetainedPortion>>,
    bytes: u64,
}

impl Round {
    pub(super) fn add(&mut self, portion: RetainedPortion) {
        self.bytes += portion.place.lock().rows.bucket_bytes.iter().sum::<u64>();
        self.portions.push(Arc::new(portion));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.portions.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= ROUND_BYTES
    }

    /// About how many merges the round needs.
    pub(super) fn merges_needed(&self) -> u64 {
        self.bytes / MIN_MERGE_BYTES
    }

    /// Ends the round. Returns its merges with their sizes, the largest buckets first. A bucket that is larger than a reader's
    /// share becomes several merges, so skewed partitions spread too.
    pub(super) fn merges(
        &mut self,
        buckets: u32,
        readers: usize,
    ) -> impl Iterator<Item = (Merge, u64)> + use<> {
        let Self { portions, bytes } = std::mem::take(self);
        let most = (bytes / readers as u64).max(MIN_MERGE_BYTES);
        let of_bucket = |bucket: u32| {
            let size = |portion: &RetainedPortion| {
                portion.place.lock().rows.bucket_bytes.get(bucket as usize).copied().unwrap_or_default()
            };
            let total: u64 = portions.iter().map(|portion| size(portion)).sum();
            let aim = total.div_ceil((total / most).max(1));
            let mut merges: Vec<(Merge, u64)> = Vec::new();
            for portion in portions.iter().filter(|portion| size(portion) > 0) {
                match merges.last_mut().filter(|(_, bytes)| *bytes < aim) {
                    Some((merge, bytes)) => {
                        merge.portions.push(portion.clone());
                        *bytes += size(portion);
                    }
                    None => merges.push((Merge { bucket, portions: vec![portion.clone()] }, size(portion))),
                }
            }
            (total, merges)
        };
        let mut buckets: Vec<_> = (0..buckets).map(of_bucket).collect();
        buckets.sort_by_key(|(total, _)| std::cmp::Reverse(*total));
        buckets.into_iter().flat_map(|(_, merges)| merges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skewed_bucket_is_divided_and_every_portion_of_it_is_merged_once() {
        let mut round = Round::default();
        for id in 0..8 {
            let rows =
                Retention { id: id.to_string(), bucket_bytes: vec![1, 0, MIN_MERGE_BYTES], checksum: 0 };
            let place = Mutex::new(Place { worker: None, rows, _retention: None });
            round.add(RetainedPortion { files: Vec::new(), first_segment: id, place });
        }
        let shown = |(merge, _): (Merge, u64)| {
            format!("{}:{}", merge.bucket, merge.request(None).sources[0].ids.concat())
        };
        let merges: Vec<String> = round.merges(3, 5).map(shown).collect();
        assert_eq!(merges, ["2:01", "2:23", "2:45", "2:67", "0:01234567"]);
        assert!(round.is_empty());
    }
}
