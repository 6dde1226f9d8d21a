#![allow(clippy::unwrap_used)]

use proptest::prelude::*;
use stevedore_state::view::{ReadView, WriteBatch};
use stevedore_state::{Command, Envelope, MemoryState};

use super::*;
use crate::state_store::backend::MemoryKeyValue;
use crate::{SnapshotFolder, StateMeta, StateStore};

fn records(store: &dyn KeyValue) -> Vec<(Bytes, Bytes)> {
    store.range(Bound::Unbounded, b"z", usize::MAX).unwrap()
}

/// Keys inside, between and on the bounds of the packed ranges.
fn key(tag: u8, number: u8) -> Vec<u8> {
    values::data_key(1, &[tag, number][..if number == 0 { 1 } else { 2 }])
}

#[derive(Debug, Clone)]
enum Step {
    /// Sets runs of keys to values of a size, or deletes them.
    Write(Vec<(u8, u8, u8, Option<usize>)>),
    Get(u8, u8),
    Scan(u8, u8, usize),
    Migrate,
    Restart,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let tag = || prop::sample::select(&b"CJKLLLLMijk"[..]);
    let size = prop::option::weighted(0.6, prop_oneof![9 => 0..1_500usize, 1 => 0..32_768usize]);
    let step = prop_oneof![
        8 => prop::collection::vec((tag(), 0..60u8, 1..25u8, size), 1..4).prop_map(Step::Write),
        8 => (tag(), 0..85u8).prop_map(|(tag, number)| Step::Get(tag, number)),
        4 => (tag(), 0..85u8, 0..90usize).prop_map(|(tag, number, limit)| Step::Scan(tag, number, limit)),
        1 => Just(Step::Migrate),
        1 => Just(Step::Restart),
    ];
    prop::collection::vec(step, 1..80)
}

proptest! {
    #[test]
    fn it_reads_like_a_plain_store(steps in steps(), packed_from in 0..30usize, cache_bytes in 0..2_000_000usize) {
        let (disk, model) = (MemoryKeyValue::default(), MemoryKeyValue::default());
        let mut store = Packed::new(disk.clone(), cache_bytes);
        let end = key(b'z', 0);
        for (index, step) in steps.into_iter().chain([Step::Scan(b'A', 0, usize::MAX)]).enumerate() {
            store.set_packed(1, index >= packed_from).unwrap();
            match step {
                Step::Write(runs) => {
                    let mut writes = Writes::new();
                    for (tag, first, count, size) in runs {
                        let value = |number| size.map(|size| [vec![0, index as u8], vec![number; size]].concat());
                        writes.extend((first..first + count).map(|number| (key(tag, number), value(number))));
                    }
                    store.apply(writes.clone()).unwrap();
                    model.apply(writes).unwrap();
                }
                Step::Get(tag, number) => {
                    prop_assert!(store.get(&key(tag, number)).unwrap() == model.get(&key(tag, number)).unwrap());
                }
                Step::Scan(tag, number, limit) => {
                    for end in [&key(tag, number + 9), &end] {
                        let scan = |kv: &dyn KeyValue| kv.range(Bound::Excluded(&key(tag, number)), end, limit).unwrap();
                        prop_assert!(scan(&store) == scan(&model));
                        let (mut visited, mut after) = (Vec::new(), Some(Bytes::from(key(tag, number))));
                        while let Some(from) = after {
                            after = store.visit(&from, end, limit, &mut |key, value| {
                                visited.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
                            }).unwrap();
                        }
                        prop_assert!(visited == model.range(Bound::Excluded(&key(tag, number)), end, usize::MAX).unwrap());
                    }
                }
                Step::Migrate => _ = store.migrate().unwrap(),
                Step::Restart => store = Packed::new(disk.clone(), cache_bytes),
            }
        }
        for (key, record) in records(&disk) {
            prop_assert!(Block::decode(&key, &record).unwrap().size() < crate::MAX_VALUE_BYTES);
        }
    }
}

const FILES: usize = 5_000;

fn open(disk: &MemoryKeyValue) -> StateStore {
    StateStore::over(Arc::new(Packed::new(disk.clone(), 1 << 20)), None).unwrap()
}

fn write(store: &StateStore, batch: &WriteBatch) {
    store.write(batch, StateMeta { applied: store.meta().applied + 1, ..StateMeta::default() }).unwrap();
}

fn raise(store: &StateStore, level: u32) {
    let command = Command::RaiseLevel { level, version: String::new() };
    let envelope = Envelope { proposer: String::new(), sequence: 0, time_ms: 0, command };
    write(store, &stevedore_state::apply(&MemoryState::default(), 1, &envelope).unwrap().batch);
}

fn set_files(store: &StateStore, files: impl IntoIterator<Item = usize>, value: Option<&str>) {
    let pair = |file| (format!("Le/{file:06}.csv").into(), value.map(|value| value.repeat(100).into()));
    write(store, &WriteBatch { writes: files.into_iter().map(pair).collect() });
}

fn ledger(store: &StateStore) -> Vec<(Bytes, Bytes)> {
    store.view().scan(b"L", None, usize::MAX).unwrap()
}

fn ledger_at_level(level: u32) -> (MemoryKeyValue, StateStore) {
    let disk = MemoryKeyValue::default();
    let store = open(&disk);
    raise(&store, level);
    set_files(&store, 0..FILES, Some("a"));
    (disk, store)
}

#[test]
fn below_level_2_the_store_and_its_snapshots_keep_their_released_formats() {
    let (disk, store) = ledger_at_level(1);
    assert!(!store.is_packed() && !store.inner.kv.migrate().unwrap());
    assert!(records(&disk).iter().all(|(_, record)| !is_block(record)));
    let mut snapshot = Vec::new();
    crate::write_snapshot(&store.view(), &mut snapshot).unwrap();
    assert!(snapshot.starts_with(b"stevedore snapshot 1\n"));
}

#[test]
fn a_migration_continues_after_crashes_and_loses_nothing() {
    let (disk, mut store) = ledger_at_level(1);
    let expected = ledger(&store);
    disk.track_syncs();
    raise(&store, 2);
    for step in 0..10 {
        assert!(store.inner.kv.migrate().unwrap());
        if step % 2 == 1 {
            store.sync().unwrap();
        }
        disk.crash();
        store = open(&disk);
        assert!(ledger(&store) == expected);
    }
    assert!(!store.inner.kv.migrate().unwrap());
    assert!(records(&disk).len() < FILES / 50);
    // Older versions read the level without unpacking.
    assert!(crate::compression::is_allowed(&StateStore::over(Arc::new(disk), None).unwrap().view()).unwrap());
}

#[test]
fn a_store_on_disk_migrates_in_the_background_while_it_is_read_and_written() {
    let folder = tempfile::tempdir().unwrap();
    let open = || StateStore::open(folder.path(), 1 << 20).unwrap();
    let (store, model) = (open(), StateStore::memory());
    for store in [&store, &model] {
        set_files(store, 0..FILES, Some("a"));
        raise(store, 2);
    }
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(120);
    let mut file = 0;
    while store.inner.kv.get(&values::progress_key(1, b"i")).unwrap().is_none() {
        assert!(std::time::Instant::now() < deadline, "the migration did not reach the last range");
        file = (file + 777) % FILES;
        for store in [&store, &model] {
            set_files(store, [file], (file % 2 == 0).then_some("b"));
        }
        assert!(ledger(&store) == ledger(&model));
    }
    store.sync().unwrap();
    drop(store);
    assert!(ledger(&open()) == ledger(&model));
}

#[test]
fn a_search_equals_a_filtered_scan_whatever_is_buffered_or_written_later() {
    let matches = |key: &[u8], value: &[u8]| key.ends_with(b"7.csv") && value.starts_with(b"a");
    for level in [1, 2] {
        let folder = tempfile::tempdir().unwrap();
        let store = StateStore::open(folder.path(), 1 << 20).unwrap();
        raise(&store, level);
        set_files(&store, 0..FILES, Some("aaa"));
        set_files(&store, [17], Some(&"a".repeat(1_000)));
        store.sync().unwrap();
        let early = store.view();
        set_files(&store, [27, 4_007], None);
        set_files(&store, [37], Some("b"));
        store.sync().unwrap();
        set_files(&store, [47], None);
        set_files(&store, [57, FILES + 7], Some("a"));
        let late = store.view();
        // An overlay has the default implementation.
        for view in [&early as &dyn ReadView, &late, &stevedore_state::Overlay::new(&late)] {
            let (mut pages, mut after) = (Vec::new(), Some(Bytes::from("Le")));
            while let Some(from) = after {
                let (found, last) = view.search(&from[..]..&b"Lf"[..], 500, &matches).unwrap();
                pages.push(found);
                after = last;
            }
            let mut expected = view.scan(b"Le", None, usize::MAX).unwrap();
            expected.retain(|(key, value)| matches(key, value));
            assert!(pages.len() > 1 && pages.concat() == expected);
        }
    }
}

#[test]
fn single_appends_fill_blocks_and_deletions_merge_them() {
    let (disk, store) = ledger_at_level(2);
    let before = records(&disk).len();
    (FILES..FILES + 300).for_each(|file| set_files(&store, [file], Some("a")));
    assert!(records(&disk).len() < before + 10);
    set_files(&store, (0..FILES).filter(|file| file % 50 > 0), None);
    assert!(records(&disk).len() < before / 2);
}

#[test]
fn a_snapshot_is_compressed_and_installed_as_blocks() {
    let (_, source) = ledger_at_level(2);
    set_files(&source, [7], Some(&"large".repeat(200)));
    let (view, expected) = (source.view(), ledger(&source));
    set_files(&source, 100..900, None);
    let folder = SnapshotFolder::temporary().unwrap();
    let manifest = folder.write(&view).unwrap();
    assert!(manifest.bytes < 10 * FILES as u64);

    for level in [1, 2] {
        let (disk, target) = ledger_at_level(level);
        folder.install(&manifest, &target).unwrap();
        while target.sweep(10).unwrap() {}
        assert!(records(&disk).len() < FILES / 50);
        assert!(ledger(&target) == expected && ledger(&open(&disk)) == expected);
    }
}

#[test]
fn a_truncated_snapshot_leaves_a_released_store_as_it_was() {
    let (_, source) = ledger_at_level(2);
    set_files(&source, 0..FILES, Some("long"));
    let mut snapshot = Vec::new();
    crate::write_snapshot(&source.view(), &mut snapshot).unwrap();
    let (disk, target) = ledger_at_level(1);
    let before = records(&disk);

    assert!(crate::snapshot_files::read_snapshot(&mut &snapshot[..snapshot.len() - 1], &target).is_err());

    assert!(records(&disk).len() > before.len());
    let restarted = open(&disk);
    while restarted.sweep(100).unwrap() {}
    assert!(records(&disk) == before);
}

#[test]
fn a_damaged_block_is_an_error_and_not_a_missing_file() {
    let (disk, _) = ledger_at_level(2);
    let (key, record) = records(&disk).into_iter().find(|(_, record)| is_block(record)).unwrap();
    let bad_length = [&record[..1], &crate::compression::compress(&[0, 0, 0, 9, 1]).unwrap()].concat();
    for damaged in [&record[..1], &record[..record.len() - 1], &bad_length] {
        disk.apply(vec![(key.to_vec(), Some(damaged.to_vec()))]).unwrap();
        let error = open(&disk).view().get(b"Le/000000.csv").unwrap_err();
        assert!(error.to_string().contains("a block of the state cannot be read"), "{error}");
    }
}
