//! Records which keys of the state a piece of work reads, and signals when a later command writes one of them.
//!
//! It may signal a change that makes no difference, but never omits one: if writes were missed, everything has changed.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::select_all;
use parking_lot::Mutex;
use stevedore_state::view::{KeyValue, PairFilter, ReadView, SearchPage, WriteBatch};
use stevedore_types::Result;
use tokio_util::sync::CancellationToken;

use crate::watched::topic;

/// A read from a view that is more commands behind counts as changed.
const RECENT_COMMANDS: usize = 1_024;

tokio::task_local! {
    static READER: Option<Arc<Reader>>;
}

/// Runs a part of a step whose reads should not wake the step.
pub fn untracked<F: Future>(work: F) -> impl Future<Output = F::Output> {
    READER.scope(None, work)
}

fn current_reader() -> Option<Arc<Reader>> {
    READER.try_with(Option::clone).ok().flatten()
}

/// The topics that one command has written, each after its length.
pub(crate) struct Written(Bytes);

impl Written {
    pub(crate) fn encode_event(batch: &WriteBatch) -> Bytes {
        let mut topics: Vec<&[u8]> = batch.writes.keys().map(|key| topic(key)).collect();
        topics.dedup();
        let mut event = Vec::new();
        for topic in topics {
            event.extend_from_slice(&(topic.len() as u32).to_le_bytes());
            event.extend_from_slice(topic);
        }
        event.into()
    }

    pub(crate) fn from_event(event: Bytes) -> Self {
        Self(event)
    }

    pub(crate) fn topics(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || {
            let (length, tail) = rest.split_first_chunk()?;
            let (topic, tail) = tail.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            rest = tail;
            Some(topic)
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Extent {
    Key,
    Prefix,
}

struct Subscription {
    /// The log index of the view that was read.
    read_at: u64,
    changed: CancellationToken,
}

/// By topic and reader.
type Subscriptions = HashMap<Bytes, HashMap<u64, Subscription>>;

#[derive(Default)]
struct Index {
    keys: Subscriptions,
    prefixes: Subscriptions,
    prefix_lengths: BTreeSet<usize>,
    /// With their log indexes. A command may be applied between the opening of a view and a read from it.
    recent: VecDeque<(u64, Written)>,
    /// The commands up to this index may be missing from `recent`.
    forgotten_through: u64,
}

impl Index {
    fn subscriptions(&mut self, extent: Extent) -> &mut Subscriptions {
        match extent {
            Extent::Key => &mut self.keys,
            Extent::Prefix => &mut self.prefixes,
        }
    }

    fn was_written_after(&self, read_at: u64, extent: Extent, read: &[u8]) -> bool {
        let later = self.recent.iter().rev().take_while(|(log_index, _)| *log_index > read_at);
        read_at < self.forgotten_through
            || later.flat_map(|(_, written)| written.topics()).any(|written| match extent {
                Extent::Key => written == read,
                Extent::Prefix => written.starts_with(read),
            })
    }
}

/// The read sets of one replica.
#[derive(Default)]
pub(crate) struct ReadSets {
    index: Mutex<Index>,
    next_reader: AtomicU64,
}

impl ReadSets {
    pub(crate) async fn track<T>(self: &Arc<Self>, work: impl Future<Output = T>) -> (T, ReadSet) {
        let reader = self.new_reader();
        let output = READER.scope(Some(reader.clone()), work).await;
        (output, ReadSet(reader))
    }

    /// Records the reads from one view.
    pub(crate) fn watch(
        self: &Arc<Self>,
        view: impl ReadView + 'static,
        log_index: u64,
    ) -> (Arc<dyn ReadView>, ReadSet) {
        let reader = self.new_reader();
        (Arc::new(TrackedView { view, log_index, reader: reader.clone() }), ReadSet(reader))
    }

    fn new_reader(self: &Arc<Self>) -> Arc<Reader> {
        Arc::new(Reader {
            id: self.next_reader.fetch_add(1, Ordering::Relaxed),
            sets: self.clone(),
            topics: Mutex::default(),
            changed: CancellationToken::new(),
            included: Mutex::default(),
        })
    }

    pub(crate) fn note_writes(&self, log_index: u64, written: Written) {
        let mut index = self.index.lock();
        for topic in written.topics() {
            let lengths = index.prefix_lengths.range(..=topic.len());
            let of_prefixes = lengths.filter_map(|length| index.prefixes.get(&topic[..*length]));
            for subscription in of_prefixes.chain(index.keys.get(topic)).flat_map(HashMap::values) {
                if subscription.read_at < log_index {
                    subscription.changed.cancel();
                }
            }
        }
        index.recent.push_back((log_index, written));
        if index.recent.len() > RECENT_COMMANDS
            && let Some((oldest, _)) = index.recent.pop_front()
        {
            index.forgotten_through = index.forgotten_through.max(oldest);
        }
    }

    /// The writes of some commands up to `log_index` are unknown.
    pub(crate) fn note_gap(&self, log_index: u64) {
        let mut index = self.index.lock();
        index.forgotten_through = log_index;
        for subscription in index.keys.values().chain(index.prefixes.values()).flat_map(HashMap::values) {
            subscription.changed.cancel();
        }
    }
}

struct Reader {
    id: u64,
    sets: Arc<ReadSets>,
    /// With the log index of the view that each was read from.
    topics: Mutex<HashMap<(Extent, Bytes), u64>>,
    changed: CancellationToken,
    /// See [`ReadSet::include_in_step`].
    included: Mutex<Vec<CancellationToken>>,
}

impl Reader {
    fn record(&self, read_at: u64, extent: Extent, key: &[u8]) {
        if self.changed.is_cancelled() {
            return;
        }
        let topic = Bytes::copy_from_slice(topic(key));
        let mut topics = self.topics.lock();
        let oldest_read = topics.entry((extent, topic.clone())).or_insert(u64::MAX);
        if *oldest_read <= read_at {
            return;
        }
        *oldest_read = read_at;
        let mut index = self.sets.index.lock();
        if index.was_written_after(read_at, extent, &topic) {
            return self.changed.cancel();
        }
        if extent == Extent::Prefix {
            index.prefix_lengths.insert(topic.len());
        }
        let subscription = Subscription { read_at, changed: self.changed.clone() };
        index.subscriptions(extent).entry(topic).or_default().insert(self.id, subscription);
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        // The steps that include this set would otherwise miss its changes.
        self.changed.cancel();
        let mut index = self.sets.index.lock();
        for (extent, topic) in self.topics.get_mut().keys() {
            let subscriptions = index.subscriptions(*extent);
            let Some(readers) = subscriptions.get_mut(topic) else { continue };
            readers.remove(&self.id);
            if readers.is_empty() {
                subscriptions.remove(topic);
            }
        }
    }
}

/// What a piece of work has read, including the keys that it found absent.
pub struct ReadSet(Arc<Reader>);

impl ReadSet {
    fn signals(&self) -> Vec<CancellationToken> {
        let mut signals = self.0.included.lock().clone();
        signals.push(self.0.changed.clone());
        signals
    }

    /// Becomes true shortly after the write, so it must not guard anything that needs the current state.
    pub fn has_changed(&self) -> bool {
        self.signals().iter().any(CancellationToken::is_cancelled)
    }

    pub async fn changed(&self) {
        let waits: Vec<_> =
            self.signals().into_iter().map(|signal| Box::pin(signal.cancelled_owned())).collect();
        select_all(waits).await;
    }

    /// Waits for a change, but at most `limit` of real time.
    pub async fn changed_within(&self, limit: Duration) {
        tokio::select! {
            // A caller that keeps finding changes must not monopolize the thread.
            () = self.changed() => tokio::task::yield_now().await,
            () = tokio::time::sleep(limit) => {}
        }
    }

    /// For a cached result: the step that uses it wakes when this set changes or is dropped.
    pub fn include_in_step(&self) {
        if let Some(step) = current_reader() {
            let signals = self.signals();
            step.included.lock().extend(signals);
        }
    }
}

/// Makes a view record its reads, on any thread, if tracked work has opened it.
pub(crate) fn with_tracking(view: impl ReadView + 'static, log_index: u64) -> Arc<dyn ReadView> {
    match current_reader() {
        Some(reader) => Arc::new(TrackedView { view, log_index, reader }),
        None => Arc::new(view),
    }
}

struct TrackedView<V> {
    view: V,
    log_index: u64,
    reader: Arc<Reader>,
}

impl<V: ReadView> ReadView for TrackedView<V> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.reader.record(self.log_index, Extent::Key, key);
        self.view.get(key)
    }

    fn scan(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<KeyValue>> {
        self.reader.record(self.log_index, Extent::Prefix, prefix);
        self.view.scan(prefix, after, limit)
    }

    fn search(&self, keys: Range<&[u8]>, limit: usize, matches: PairFilter<'_>) -> Result<SearchPage> {
        let common = keys.start.iter().zip(keys.end).take_while(|(start, end)| start == end).count();
        self.reader.record(self.log_index, Extent::Prefix, &keys.start[..common]);
        self.view.search(keys, limit, matches)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_state::MemoryState;

    use super::*;

    const READ_AT: u64 = 10;

    fn open_view() -> Arc<dyn ReadView> {
        with_tracking(MemoryState::default(), READ_AT)
    }

    async fn read(sets: &Arc<ReadSets>, extent: Extent, key: &str) -> ReadSet {
        let work = async {
            match extent {
                Extent::Key => drop(open_view().get(key.as_bytes())),
                Extent::Prefix => drop(open_view().scan(key.as_bytes(), None, 1)),
            }
        };
        sets.track(work).await.1
    }

    fn write(sets: &ReadSets, log_index: u64, key: &'static str) {
        let mut batch = WriteBatch::default();
        batch.put("A", "");
        batch.delete(key);
        sets.note_writes(log_index, Written::from_event(Written::encode_event(&batch)));
    }

    #[tokio::test]
    async fn only_a_later_write_to_what_was_read_is_a_change() {
        for (extent, key, log_index, written, expected) in [
            (Extent::Key, "Csa", 11, "Csa", true),
            (Extent::Key, "Csa", 10, "Csa", false),
            (Extent::Key, "Csa", 11, "Csab", false),
            (Extent::Prefix, "Cs", 11, "Csa", true),
            (Extent::Prefix, "Cs", 11, "Cta", false),
            (Extent::Key, "Le00000001a.csv", 11, "Le00000001a.csv", true),
            (Extent::Prefix, "Le00000001dir/", 11, "Le00000001dir/a.csv", true),
            (Extent::Key, "Le00000001a.csv", 11, "Le00000002a.csv", false),
        ] {
            let sets = Arc::default();
            let before = read(&sets, extent, key).await;
            write(&sets, log_index, written);
            let from_older_view = read(&sets, extent, key).await;
            assert_eq!(
                [before.has_changed(), from_older_view.has_changed()],
                [expected; 2],
                "{key} {written}"
            );
        }
    }

    #[tokio::test]
    async fn unknown_writes_count_as_changes() {
        let sets = Arc::default();
        let before = read(&sets, Extent::Key, "Csa").await;
        sets.note_gap(READ_AT + 1);
        assert!(before.has_changed());
        assert!(read(&sets, Extent::Key, "Csa").await.has_changed());

        let sets: Arc<ReadSets> = Arc::default();
        for later in 0..=RECENT_COMMANDS as u64 {
            write(&sets, READ_AT + 1 + later, "Csb");
        }
        assert!(read(&sets, Extent::Key, "Csa").await.has_changed());
    }

    #[tokio::test]
    async fn a_step_follows_its_cached_results_but_not_its_untracked_reads() {
        let sets = Arc::default();
        let cached = read(&sets, Extent::Key, "Csa").await;
        let step = async {
            cached.include_in_step();
            untracked(async { open_view().get(b"Csb").unwrap() }).await;
        };
        let ((), step) = sets.track(step).await;
        write(&sets, 11, "Csb");
        assert!(!step.has_changed());
        write(&sets, 12, "Csa");
        assert!(step.has_changed());
        drop(cached);
        assert!(sets.index.lock().keys.is_empty());
    }
}
