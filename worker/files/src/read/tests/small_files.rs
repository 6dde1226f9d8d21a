//! Small files, which are read in groups.

use super::*;

fn file(kind: FormatKind, rows: i64) -> Vec<u8> {
    match kind {
        FormatKind::Parquet => parquet_file(rows, 70),
        FormatKind::Orc => orc_file(rows, 1 << 10),
        _ => avro_file(rows / 10, 10),
    }
}

#[tokio::test]
async fn small_files_keep_their_order_and_a_damaged_one_fails_alone() {
    const DAMAGED: usize = 20;
    for kind in [FormatKind::Parquet, FormatKind::Orc, FormatKind::Avro] {
        let (store, mut tasks) = (Store::in_memory(), Vec::new());
        for n in 0..60 {
            let mut content = file(kind, 10 * (1 + n as i64));
            if n == DAMAGED {
                content.truncate(content.len() - 20);
            }
            tasks.push(put(&store, n as u32, &format!("{n}.bin"), content).await);
        }
        let resources = resources(64 << 20);
        let seen = read_all(tasks.clone(), &store, spec(kind), resources.clone()).await;
        assert_eq!(seen[DAMAGED].error().kind(), ErrorKind::BadData, "{kind}");
        for (n, file) in seen.iter().enumerate().filter(|(n, _)| *n != DAMAGED) {
            let rows = 10 * (1 + n as u64);
            assert!(file.values.iter().copied().eq(0..rows as i64), "{kind} {n}");
            assert!(file.row_numbers.iter().copied().eq(0..rows), "{kind} {n}");
            assert_eq!(
                file.totals(),
                FileTotals { lines: rows, rows, bytes: tasks[n].size, ..FileTotals::default() }
            );
        }
        assert_eq!((seen.len(), resources.memory.used()), (60, 0));
    }
}

#[tokio::test]
async fn small_file_that_expands_is_still_read() {
    let zeros =
        RecordBatch::try_from_iter([("a", Arc::new(Int64Array::from(vec![0; 100_000])) as _)]).unwrap();
    let mut writer = ArrowWriter::try_new(Vec::new(), zeros.schema(), None).unwrap();
    writer.write(&zeros).unwrap();
    let (store, large) = (Store::in_memory(), writer.into_inner().unwrap());
    let mut tasks = Vec::new();
    for n in 0..7 {
        let content = if n == 4 { large.clone() } else { parquet_file(10, 10) };
        tasks.push(put(&store, n, &format!("{n}.parquet"), content).await);
    }
    let seen = read_all(tasks, &store, spec(FormatKind::Parquet), resources(64 << 20)).await;
    let rows: Vec<usize> = seen.iter().map(|file| file.values.len()).collect();
    assert_eq!(rows, [10, 10, 10, 10, 100_000, 10, 10]);
}

/// Returns the values of the first column, the totals of each file, and the files that were not joined.
async fn read_joining(
    tasks: &[FileTask],
    store: Store,
    kind: FormatKind,
) -> (Vec<i64>, Vec<FileTotals>, Vec<usize>) {
    let consumer = ReadOptions {
        joining: Some(Joining::new(|rows| Some(rows.batch.clone()))),
        ..ReadOptions::default()
    };
    let resources = resources(64 << 20);
    let mut events = read_files_for(tasks.to_vec(), store, spec(kind), resources.clone(), consumer);
    let (mut rows, mut ends, mut alone) = (Vec::<i64>::new(), Vec::new(), Vec::new());
    while let Some(FileRead { index, event }) = events.next().await {
        assert_eq!(index, ends.len());
        match event {
            FileEvent::Joined(files) => {
                let columns = files.batches.iter().map(|batch| batch.column(0).as_primitive::<Int64Type>());
                rows.extend(columns.flat_map(|column| column.values()));
                ends.extend(files.totals);
            }
            FileEvent::Batch(batch) => rows.extend(values(&batch)),
            FileEvent::Finished(totals) => {
                ends.push(totals);
                alone.push(index);
            }
            other => assert!(matches!(other, FileEvent::Started), "{other:?}"),
        }
    }
    assert_eq!(resources.memory.used(), 0);
    (rows, ends, alone)
}

#[tokio::test]
async fn parquet_files_are_joined_unless_one_in_the_group_fills_batches() {
    let rows_of = |n: u32| if n == 40 { 9000 } else { u64::from(n % 9) };
    let (store, mut tasks) = (Store::in_memory(), Vec::new());
    for n in 0..95 {
        let rows = rows_of(n) as usize;
        tasks.push(put(&store, n, &format!("{n}.parquet"), parquet_file(rows as i64, rows / 2 + 1)).await);
    }
    let (rows, ends, alone) = read_joining(&tasks, store, FormatKind::Parquet).await;
    assert!(rows.into_iter().eq((0..95).flat_map(|n| 0..rows_of(n) as i64)));
    assert!(alone.iter().copied().eq((0..7).chain(31..63)), "{alone:?}");
    let totals = |(n, task): (u32, &FileTask)| FileTotals {
        lines: rows_of(n),
        rows: rows_of(n),
        bytes: task.size,
        ..FileTotals::default()
    };
    assert_eq!(ends, (0..).zip(&tasks).map(totals).collect::<Vec<_>>());
}

#[tokio::test]
async fn text_files_are_joined_unless_one_in_the_group_is_bad() {
    const BAD: usize = 40;
    let (store, mut tasks) = (Store::in_memory(), Vec::new());
    for n in 0..100 {
        let text = numbers(n * 7..n * 7 + 7) + if n == BAD as i64 { "x" } else { "" };
        tasks.push(match n % 2 {
            0 => put(&store, n as u32, &format!("{n}.csv"), text.trim_end().to_owned()).await,
            _ => put(&store, n as u32, &format!("{n}.csv.gz"), gzip(text.as_bytes())).await,
        });
    }
    let (rows, ends, alone) = read_joining(&tasks, store, FormatKind::Csv).await;
    assert!(rows.into_iter().eq(0..700));
    // Groups start small and double in size.
    assert!(alone.iter().copied().eq((0..7).chain(31..63).chain(95..100)), "{alone:?}");
    let totals = |(n, task): (usize, &FileTask)| {
        let rows = 7 + u64::from(n == BAD);
        FileTotals { lines: rows, rows, bytes: task.size, ..FileTotals::default() }
    };
    assert_eq!(ends, tasks.iter().enumerate().map(totals).collect::<Vec<_>>());
}
