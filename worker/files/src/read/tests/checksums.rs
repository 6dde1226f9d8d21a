//! Checksums of files and parts.

use stevedore_types::checksum::Checksum;

use super::*;

async fn totals_of(
    tasks: Vec<FileTask>,
    store: &Store,
    spec: Arc<DecodeSpec>,
    checksums: Checksums,
) -> Vec<FileTotals> {
    let joining = Some(Joining::new(|rows| Some(rows.batch.clone())));
    let options = ReadOptions { checksums, joining, ..ReadOptions::default() };
    let events = read_files_for(tasks, store.clone(), spec, resources(64 << 20), options);
    let totals = events.map(|read| match read.event {
        FileEvent::Finished(totals) => vec![totals],
        FileEvent::Joined(files) => files.totals,
        FileEvent::Failed(error) => panic!("{error}"),
        _ => Vec::new(),
    });
    totals.concat().await
}

#[tokio::test]
async fn a_file_is_read_again_for_its_checksum_only_on_request() {
    let (arrow, stream) = arrow_files(20, 1000);
    for (name, kind, content, needs_extra_read) in [
        ("large.csv", FormatKind::Csv, numbers(0..60_000).into_bytes(), false),
        ("large.csv.gz", FormatKind::Csv, gzip(numbers(0..150_000).as_bytes()), false),
        ("large.avro", FormatKind::Avro, avro_file(100, 1000), false),
        ("small.orc", FormatKind::Orc, orc_file(10, 1000), false),
        ("a.arrows", FormatKind::ArrowStream, stream, false),
        ("a.arrow", FormatKind::Arrow, arrow, true),
        ("large.parquet", FormatKind::Parquet, parquet_file(50_000, 10_000), true),
    ] {
        let (store, checksum) = (Store::in_memory(), Some(Checksum::of(&content)));
        let task = put(&store, 0, name, content).await;
        for (checksums, expected) in [
            (Checksums::Never, None),
            (Checksums::WithoutExtraReads, checksum.filter(|_| !needs_extra_read)),
            (Checksums::Always, checksum),
        ] {
            let totals = totals_of(vec![task.clone()], &store, spec(kind), checksums).await;
            assert_eq!(totals[0].checksum, expected, "{name}, {checksums:?}");
        }
    }
}

#[tokio::test]
async fn small_files_have_their_own_checksums_whether_or_not_they_are_joined() {
    let (store, mut tasks, mut expected) = (Store::in_memory(), Vec::new(), Vec::new());
    for n in 1..20 {
        let content = gzip(numbers(0..n.into()).as_bytes());
        expected.push(Some(Checksum::of(&content)));
        tasks.push(put(&store, n, &format!("{n}.csv.gz"), content).await);
    }
    let totals = totals_of(tasks, &store, spec(FormatKind::Csv), Checksums::WithoutExtraReads).await;
    assert!(totals.iter().map(|totals| totals.checksum).eq(expected));
}

#[tokio::test]
async fn the_checksums_of_parts_combine_to_that_of_the_file() {
    let text = format!("\u{feff}a\n{}\n \n", numbers(0..40_000)).into_bytes();
    for (kind, content, checksums) in [
        (FormatKind::Csv, text.clone(), Checksums::WithoutExtraReads),
        (FormatKind::Tsv, text, Checksums::WithoutExtraReads),
        (FormatKind::Parquet, parquet_file(20_000, 3000), Checksums::Always),
    ] {
        let (store, mut spec) = (Store::in_memory(), spec(kind));
        Arc::make_mut(&mut spec).format.skip_header = 1;
        let task = put(&store, 0, "file", content.clone()).await;
        let (mut start, mut combined) = (0, 0);
        for range_end in [70_001, 140_002, task.size] {
            let part = FileTask { range_start: start, range_end, ..task.clone() };
            let totals = totals_of(vec![part], &store, Arc::clone(&spec), checksums).await.remove(0);
            combined = Checksum::combine(combined, totals.checksum.unwrap(), totals.bytes);
            start += totals.bytes;
        }
        assert_eq!((start, combined), (task.size, Checksum::of(&content)), "{kind}");
    }
}

#[tokio::test]
async fn the_fetched_bytes_are_hashed_once_and_are_the_same_for_any_parts() {
    let (store, content) = (Store::in_memory(), parquet_file(50_000, 10_000));
    let task = put(&store, 0, "large.parquet", content.clone()).await;
    let mut coverages = Vec::new();
    for parts in [vec![(0, 0)], vec![(0, 140_002), (140_002, task.size)]] {
        let mut is_covered = vec![false; content.len()];
        for (range_start, range_end) in parts {
            let part = FileTask { range_start, range_end, ..task.clone() };
            let fetched = FetchedRanges::default();
            let options = ReadOptions { checksums: Checksums::Always, ..ReadOptions::default() };
            let (spec, resources) = (spec(FormatKind::Parquet), resources(64 << 20));
            let mut reads = read_files_hashing(
                vec![part.clone()],
                store.clone(),
                spec,
                resources,
                options,
                Some(fetched.clone()),
            );
            while let Some(read) = reads.next().await {
                assert!(!matches!(read.event, FileEvent::Finished(FileTotals { checksum: Some(_), .. })));
            }
            let ranges = fetched.take(&part);
            assert!(ranges.is_sorted_by(|a, b| a.end <= b.start));
            for range in ranges {
                let bytes = range.start as usize..range.end as usize;
                assert_eq!(range.checksum, Checksum::of(&content[bytes.clone()]));
                is_covered[bytes].fill(true);
            }
        }
        coverages.push(is_covered);
    }
    assert!(coverages[0] == coverages[1] && coverages[0][4]);
}
