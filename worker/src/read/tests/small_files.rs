//! Small files of the binary formats, which are read in groups.

use super::*;

fn file(kind: FormatKind, rows: i64) -> Vec<u8> {
    match kind {
        FormatKind::Parquet => parquet_file(rows, 70),
        FormatKind::Orc => orc_file(rows, 1 << 10),
        _ => avro_file(rows / 10, 10),
    }
}

#[tokio::test]
async fn they_come_in_order_and_a_damaged_one_fails_alone() {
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
                FileTotals { lines: rows, rows, bytes: tasks[n].size, note: String::new() }
            );
        }
        assert_eq!((seen.len(), resources.memory.used()), (60, 0));
    }
}

#[tokio::test]
async fn one_that_becomes_large_is_read_all_the_same() {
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
