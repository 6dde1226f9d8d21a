//! Writes to partitioned tables, with and without enough memory for the rows.

use arrow::compute::filter_record_batch;

use super::*;
use crate::write::memory::WriteMemory;
use crate::write::partition_values::PartitionValues;

/// These rows take 3 MB.
const ROWS: i64 = 200_000;

#[tokio::test]
async fn rows_go_to_the_file_of_their_partition() {
    for (ty, transform) in [
        ("VARCHAR", Transform::Identity),
        ("TIMESTAMP", Transform::Day),
        ("BIGINT UNSIGNED", Transform::Bucket(4)),
        ("TIMESTAMP", Transform::Identity),
        ("VARCHAR", Transform::Truncate(1)),
    ] {
        let table = Table::new(&[ty, "INT"]).partitioned("c0", transform);
        let mut numbers = Numbers(7);
        let batches: Vec<RecordBatch> = (0..3).map(|_| table.batch(60, &mut numbers)).collect();
        let files = table.write(&batches, 0).await;
        assert_eq!(files.iter().map(|file| file.rows).sum::<u64>(), 180, "{ty} {transform}");
        let mut read = Vec::new();
        for file in &files {
            let data_file = table.data_file(file);
            assert_eq!(data_file.partition().fields().len(), 1);
            let rows = table.read(file).await;
            if transform == Transform::Identity {
                let values: std::collections::HashSet<String> = texts(&rows, 0).into_iter().collect();
                assert_eq!(values.len(), 1);
                assert_eq!(data_file.partition().fields()[0].is_none(), values.contains("NULL"));
            }
            read.extend(rows);
        }
        let (mut before, mut after) = (texts(&batches, 1), texts(&read, 1));
        before.sort();
        after.sort();
        assert_eq!(before, after, "{ty} {transform}");
    }
}

fn encoders(memory: u64) -> Encoders {
    Encoders::new(crate::read::CpuPool::new(2).unwrap(), memory)
}

/// Writes rows that cycle through the partitions, and checks that each is read back once, in its partition and in order.
/// Returns the number of files and the peak memory use.
async fn go_round(partitions: i64, encoders: Encoders, spill_folder: &std::path::Path) -> (usize, u64) {
    let table = Table::new(&["BIGINT", "BIGINT"]).partitioned("c1", Transform::Identity);
    let target = WriteTarget { spill_folder: spill_folder.to_owned(), ..table.target(0) };
    let (mut writer, mut most_held) = (Table::writer_with(target, encoders.clone()), 0);
    for first in (0..ROWS).step_by(5_000) {
        let ids = Int64Array::from_iter_values(first..first + 5_000);
        let keys: Int64Array = ids.unary(|id| id % partitions);
        let batch = RecordBatch::try_new(table.schema.to_arrow(), vec![Arc::new(ids), Arc::new(keys)]);
        writer.write(batch.unwrap()).await.unwrap();
        most_held = most_held.max(encoders.memory().held());
    }
    let written = writer.finish().await.unwrap();
    assert_eq!((encoders.memory().held(), encoders.spill_space.held()), (0, 0));
    let mut all = Vec::new();
    for file in &written {
        let ids: Vec<i64> = whole(&table.read(file).await).into_iter().flatten().collect();
        let partition = table.data_file(file).partition()[0].clone();
        assert!(ids.is_sorted() && ids.iter().all(|id| partition == Some(Literal::long(id % partitions))));
        all.extend(ids);
    }
    all.sort_unstable();
    assert!(all.into_iter().eq(0..ROWS));
    (written.len(), most_held)
}

#[tokio::test]
async fn rows_in_any_order_make_one_file_a_partition_within_the_memory() {
    let folder = tempfile::tempdir().unwrap();
    for (partitions, memory) in [(300, 1 << 30), (10, 1 << 20), (100, 1 << 20), (1000, 1 << 20)] {
        let encoders = encoders(memory);
        let (files, most_held) = go_round(partitions, encoders.clone(), folder.path()).await;
        assert_eq!(files as i64, partitions);
        assert!(most_held <= memory + encoders.min_share(), "{most_held} for {partitions} partitions");
    }
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn files_end_early_where_the_spill_is_full_or_cannot_be_written() {
    let folder = tempfile::tempdir().unwrap();
    let mut little_space = encoders(1 << 20);
    little_space.spill_space = WriteMemory::new(3 << 19);
    let (files, _) = go_round(100, little_space, folder.path()).await;
    assert!((101..=300).contains(&files), "{files} files");

    let in_the_way = folder.path().join("spill");
    std::fs::write(&in_the_way, "").unwrap();
    let (files, _) = go_round(100, encoders(1 << 20), &in_the_way).await;
    assert!((101..=700).contains(&files), "{files} files");
}

#[tokio::test]
async fn values_of_every_type_come_back_from_the_spill() {
    let types: Vec<&str> = ["INT"].iter().chain(EVERY_TYPE).copied().collect();
    let table = Table::new(&types).partitioned("c0", Transform::Bucket(100));
    let mut numbers = Numbers(11);
    let batches: Vec<RecordBatch> = (0..6).map(|_| table.batch(500, &mut numbers)).collect();
    let target = table.target(0);
    let values = PartitionValues::new(&target.schema, &target.spec).unwrap();
    // With only half of the partitions present, rows are not packed.
    let half = |half: u32| -> Vec<RecordBatch> {
        let (_, part_of) = values.of(&batches).unwrap();
        let rows = |(batch, parts): (_, &Vec<u32>)| {
            filter_record_batch(batch, &parts.iter().map(|part| Some(part % 2 == half)).collect()).unwrap()
        };
        batches.iter().zip(&part_of).map(rows).collect()
    };
    let by_partition = async |files: Vec<WrittenFile>| {
        let mut rows = std::collections::HashMap::new();
        for file in &files {
            let (read, data_file) = (table.read(file).await, table.data_file(file));
            let values: Vec<_> = (0..types.len()).map(|column| texts(&read, column)).collect();
            let before =
                rows.insert(data_file.partition().clone(), (values, data_file.nan_value_counts().clone()));
            assert!(before.is_none());
        }
        rows
    };
    let encoders = encoders(256 << 10);
    let mut writer = Table::writer_with(table.target(0), encoders.clone());
    // The first rows are spilled packed, the later ones of the same partitions as batches.
    for batch in [&batches[..3], &half(0)[3..], &half(1)[3..]].concat() {
        writer.write(batch).await.unwrap();
    }
    assert!(encoders.spill_space.held() > 0);
    let spilled = by_partition(writer.finish().await.unwrap()).await;
    let mut expected = by_partition(table.write(&half(0), 0).await).await;
    expected.extend(by_partition(table.write(&half(1), 0).await).await);
    assert_eq!(spilled.len(), expected.len());
    for (partition, (values, nans)) in expected {
        let (spilled_values, spilled_nans) = &spilled[&partition];
        types
            .iter()
            .zip(spilled_values)
            .zip(&values)
            .for_each(|((ty, got), wanted)| assert_eq!(got, wanted, "{ty}"));
        assert_eq!(*spilled_nans, nans);
    }
}

/// The large partition starts its file, and later gets few rows too.
#[tokio::test]
async fn a_large_partition_among_many_small_ones_keeps_its_rows_in_order() {
    let table = Table::new(&["BIGINT", "BIGINT"]).partitioned("c1", Transform::Identity);
    let key = |id: i64| if id % 3 > 0 && id < 3 * ROWS / 4 { 7 } else { id % 500 };
    let mut writer = Table::writer_with(table.target(0), encoders(2 << 20));
    for first in (0..ROWS).step_by(5_000) {
        let ids = Int64Array::from_iter_values(first..first + 5_000);
        let keys: Int64Array = ids.unary(key);
        let batch = RecordBatch::try_new(table.schema.to_arrow(), vec![Arc::new(ids), Arc::new(keys)]);
        writer.write(batch.unwrap()).await.unwrap();
    }
    let mut expected = std::collections::HashMap::<_, Vec<_>>::new();
    (0..ROWS).for_each(|id| expected.entry(Some(Literal::long(key(id)))).or_default().push(Some(id)));
    for file in writer.finish().await.unwrap() {
        assert_eq!(
            Some(whole(&table.read(&file).await)),
            expected.remove(&table.data_file(&file).partition()[0])
        );
    }
    assert!(expected.is_empty());
}

#[tokio::test]
async fn an_aborted_writer_gives_its_spill_back() {
    let table = Table::new(&["BIGINT"]).partitioned("c0", Transform::Bucket(200));
    let (encoders, mut numbers) = (encoders(256 << 10), Numbers(5));
    let mut writer = Table::writer_with(table.target(0), encoders.clone());
    for _ in 0..10 {
        writer.write(table.batch(10_000, &mut numbers)).await.unwrap();
    }
    assert!(encoders.spill_space.held() > 0);
    writer.abort().await;
    assert_eq!((encoders.memory().held(), encoders.spill_space.held()), (0, 0));
}
