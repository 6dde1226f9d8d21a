//! Groups the records of [partitions](super::partitions) by key, one partition at a time.
//!
//! Only groups take memory, so a key can have any number of records. A partition with too many keys is divided again.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use arrow::array::{ArrayRef, AsArray};
use parking_lot::Mutex;
use siphasher::sip128::SipHasher13;
use stevedore_types::Result;
use uuid::Uuid;

use super::encoding::{Arena, encode};
use super::partitions::{Partition, RecordBuffer, RunWriter, Workspace, into_partitions};

/// For estimating the number of records in a partition.
const TYPICAL_RECORD_BYTES: usize = 50;
/// Groups take up to this many times the size of their records.
const GROUP_OVERHEAD: usize = 4;

/// Replaces values with 128-bit hashes. The seed is random and secret, so no input makes collisions more likely: among ten
/// billion values, the probability of any is below 10^-18.
#[derive(Clone, Copy)]
pub(super) struct Digester(SipHasher13);

impl Digester {
    pub(super) fn random() -> Self {
        Self(SipHasher13::new_with_key(Uuid::new_v4().as_bytes()))
    }

    #[inline]
    pub(super) fn digest(&self, bytes: &[u8]) -> u128 {
        self.0.hash(bytes).as_u128()
    }

    /// One for each row. They are comparable between columns of the same types.
    pub(super) fn digests(&self, columns: &[ArrayRef]) -> Result<Vec<u128>> {
        let digest = |bytes: &[u8]| self.digest(bytes);
        // Encoding would double the length of a UUID.
        if let [column] = columns
            && let Some(strings) = column.as_string_opt::<i32>()
        {
            return Ok(strings.iter().map(|text| text.map_or(0, |text| digest(text.as_bytes()))).collect());
        }
        let rows = encode(columns)?;
        Ok(rows.iter().map(|row| digest(row.data())).collect())
    }
}

/// Takes the high half of a digest. Partitions are chosen by the low half.
#[derive(Default)]
pub(super) struct HighBits(u64);

impl Hasher for HighBits {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.iter().fold(self.0, |hash, byte| hash << 8 | u64::from(*byte));
    }

    #[inline]
    fn write_u128(&mut self, digest: u128) {
        self.0 = (digest >> 64) as u64;
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}

/// All groups of one partition.
pub(super) struct Groups<G> {
    pub(super) by_key: HashMap<u128, G, BuildHasherDefault<HighBits>>,
    /// For the parts of groups that vary in size.
    pub(super) arena: Arena,
    pub(super) partition: Partition,
}

impl<G: Default> Groups<G> {
    const ENTRY_BYTES: usize = size_of::<(u128, G)>() * 8 / 7 + 1;

    fn new(partition: Partition, max_bytes: usize) -> Self {
        let keys = (partition.bytes() / TYPICAL_RECORD_BYTES).min(max_bytes / 3 / Self::ENTRY_BYTES);
        let by_key = HashMap::with_capacity_and_hasher(keys, BuildHasherDefault::default());
        Self { by_key, arena: Arena::default(), partition }
    }

    /// Returns `None` if several groups exceed `max_bytes`.
    fn with_records(
        mut self,
        chunk: &RecordBuffer,
        max_bytes: usize,
        add: impl Fn(&mut G, &mut Arena, &[u8]),
    ) -> Option<Self> {
        for (key, payload) in chunk.records() {
            add(self.by_key.entry(key).or_default(), &mut self.arena, payload);
            let bytes = self.by_key.capacity() * Self::ENTRY_BYTES + self.arena.bytes();
            if bytes > max_bytes && self.by_key.len() > 1 {
                return None;
            }
        }
        Some(self)
    }
}

/// The partitions that no task has taken yet. Their keys are digests.
pub(super) struct PartitionQueue(Mutex<Vec<Partition>>);

impl PartitionQueue {
    pub(super) async fn from_writers(writers: Vec<RunWriter>) -> Result<Self> {
        let mut partitions = into_partitions(writers).await?;
        // They are taken from the end, and the operating system reads ahead in each run.
        partitions.reverse();
        Ok(Self(Mutex::new(partitions)))
    }

    fn pop(&self) -> Option<Partition> {
        self.0.lock().pop()
    }

    /// Groups the next partition. `add` adds a payload to its group. It must have no other effect, since it may be repeated.
    pub(super) async fn next_groups<G: Default + Send + 'static>(
        &self,
        workspace: &Workspace,
        add: impl Fn(&mut G, &mut Arena, &[u8]) + Clone + Send + 'static,
    ) -> Result<Option<Groups<G>>> {
        let max_bytes = workspace.task_bytes / 2;
        'partitions: while let Some(partition) = self.pop() {
            let mut groups = Groups::<G>::new(partition.clone(), max_bytes);
            let mut unread = partition.clone();
            while let Some(chunk) = unread.next_chunk(workspace).await? {
                let add = add.clone();
                let step = move || Ok(groups.with_records(&chunk, max_bytes, add));
                let Some(grown) = workspace.cpu.run(step).await? else {
                    self.divide(workspace, partition, max_bytes).await?;
                    continue 'partitions;
                };
                groups = grown;
            }
            return Ok(Some(groups));
        }
        Ok(None)
    }

    async fn divide(&self, workspace: &Workspace, mut partition: Partition, max_bytes: usize) -> Result<()> {
        let count = (partition.bytes() * GROUP_OVERHEAD / max_bytes).max(2);
        let mut writer = workspace.writer(workspace.key_bits(partition.first_free_bit(), count as u64));
        while let Some(chunk) = partition.next_chunk(workspace).await? {
            let append = move |records: &mut RecordBuffer| {
                records.append(&chunk);
                Ok(())
            };
            writer.write(append).await?;
        }
        let parts = into_partitions(vec![writer]).await?;
        self.0.lock().extend(parts.into_iter().rev());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use arrow::array::StringArray;
    use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, UnboundedMemoryPool};
    use stevedore_files::read::{CpuPool, MemoryBudget};

    use super::super::encoding::Span;
    use super::*;

    const TASK_BYTES: usize = 64 << 10;

    #[test]
    fn digests_are_equal_only_for_equal_values() {
        let strings: ArrayRef = Arc::new(StringArray::from(vec![None, Some(""), Some("a"), None, Some("a")]));
        for columns in [1, 2] {
            let digests = Digester::random().digests(&vec![Arc::clone(&strings); columns]).unwrap();
            let first_equal = digests.iter().map(|digest| digests.iter().position(|other| other == digest));
            assert_eq!(Vec::from_iter(first_equal.flatten()), [0, 1, 2, 0, 2]);
        }
    }

    /// A third of the records have one key, and a few are larger than the memory.
    fn skewed_record(number: u32) -> (u128, Vec<u8>) {
        let hash = |value: u32| SipHasher13::new().hash(&value.to_le_bytes()).as_u128();
        let random = hash(number) as u32;
        let key = if random.is_multiple_of(3) { 0 } else { random % 5_000 };
        let length = if number.is_multiple_of(4_000) { TASK_BYTES } else { random as usize % 41 };
        (hash(key), vec![!number as u8; length])
    }

    fn count_and_keep_greatest((count, greatest): &mut (u32, Span), arena: &mut Arena, payload: &[u8]) {
        *count += 1;
        if payload > arena.get(*greatest) {
            arena.set(greatest, payload);
        }
    }

    #[tokio::test]
    async fn spilled_and_divided_partitions_have_every_group_once() {
        let folder = tempfile::tempdir().unwrap();
        let pool: Arc<dyn MemoryPool> = Arc::new(UnboundedMemoryPool::default());
        let workspace = Workspace {
            cpu: CpuPool::new(2).unwrap(),
            spool_budget: MemoryBudget::new(1 << 20),
            folder: folder.path().join("spill"),
            tasks: 3,
            task_bytes: TASK_BYTES,
            _memory: MemoryConsumer::new("test").register(&pool),
        };
        let mut writers = workspace.writers(1 << 16);
        let mut expected: HashMap<u128, (u32, Vec<u8>)> = HashMap::new();
        for batch in 0..160 {
            let records = Vec::from_iter((batch * 100..(batch + 1) * 100).map(skewed_record));
            for (key, payload) in &records {
                let (count, greatest) = expected.entry(*key).or_default();
                *count += 1;
                *greatest = payload.clone().max(greatest.clone());
            }
            let add = move |buffer: &mut RecordBuffer| {
                for (key, payload) in records {
                    buffer.push(key, [payload.as_slice()]);
                }
                Ok(())
            };
            writers[batch as usize % workspace.tasks].write(add).await.unwrap();
        }
        assert!(workspace.folder.exists(), "nothing was spilled");
        let queue = PartitionQueue::from_writers(writers).await.unwrap();
        while let Some(groups) = queue.next_groups(&workspace, count_and_keep_greatest).await.unwrap() {
            assert!(groups.by_key.len() == 1 || groups.arena.bytes() <= TASK_BYTES / 2);
            for (key, (count, greatest)) in &groups.by_key {
                assert_eq!(expected.remove(key), Some((*count, groups.arena.get(*greatest).to_vec())));
            }
        }
        assert!(expected.is_empty());
    }
}
