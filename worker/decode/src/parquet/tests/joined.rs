//! Files that are decoded together produce the same rows as when decoded separately.

use ::parquet::file::metadata::{ColumnChunkMetaData, KeyValue};
use arrow::compute::concat_batches;

use super::old_writers::{footer_start, with_metadata, write_as};
use super::*;

/// Returns whether the files can be decoded together. If they can, checks that each produces its own rows.
fn go_together(files: &[Bytes], spec: &DecodeSpec) -> bool {
    let Some(joined) = decode_joined(files, spec, usize::MAX) else { return false };
    let schema = ParquetFile::open(metadata(&files[0]).unwrap(), spec).unwrap().schema().clone();
    let whole = |batches: &[DecodedBatch]| concat_batches(&schema, batches.iter().map(|b| &b.batch)).unwrap();
    let (together, mut first) = (whole(&joined.batches), 0);
    for (file, rows) in files.iter().zip(&joined.rows) {
        assert_eq!(together.slice(first, *rows as usize), whole(&decode(file, spec).unwrap()));
        first += *rows as usize;
    }
    assert_eq!((joined.rows.len(), first), (files.len(), together.num_rows()));
    true
}

fn of_column(values: impl Array + 'static, notes: &[(&str, &str)]) -> Bytes {
    let batch = RecordBatch::try_from_iter([("a", Arc::new(values) as ArrayRef)]).unwrap();
    let notes = notes.iter().map(|(key, value)| KeyValue::new((*key).to_owned(), (*value).to_owned()));
    write_as(&batch, WriterProperties::builder().set_key_value_metadata(Some(notes.collect())))
}

fn numbers(values: &[i64]) -> Bytes {
    of_column(Int64Array::from(values.to_vec()), &[])
}

#[test]
fn files_go_together_only_where_their_pages_mean_the_same() {
    let wanted = spec(vec![column("a", Some("VARCHAR"))]);
    let days = |notes: &[(&str, &str)]| of_column(Date32Array::from(vec![-500_000]), notes);
    assert!(go_together(&[days(&[("rows", "1")]), days(&[("rows", "2")])], &wanted));
    let julian = || days(&[("org.apache.spark.version", "2.4.8")]);
    assert!(go_together(&[julian(), julian()], &wanted));
    assert!(!go_together(&[days(&[]), julian()], &wanted));
    assert!(!go_together(&[days(&[]), of_column(Int32Array::from(vec![1]), &[])], &wanted));
    // Only the Arrow schema distinguishes these from plain numbers.
    assert!(!go_together(&[numbers(&[1]), of_column(TimestampSecondArray::from(vec![1]), &[])], &wanted));
}

#[test]
fn files_that_have_something_to_be_told_or_are_large_go_by_themselves() {
    let mut wanted = spec(vec![column("a", Some("TINYINT"))]);
    let good = [numbers(&[1, 2, 3]), numbers(&[]), numbers(&[4])];
    assert!(go_together(&good, &wanted));
    assert!(!go_together(&[numbers(&[1]), numbers(&[300])], &wanted));
    assert!(!go_together(&[numbers(&[1]), numbers(&[2]).slice(..50)], &wanted));
    assert!(decode_joined(&good, &wanted, 10).is_none());
    wanted.batch_rows = 2;
    assert!(!go_together(&good, &wanted));
}

#[test]
fn dictionaries_go_together_only_if_their_keys_cannot_run_out() {
    let (wanted, texts) = (spec(vec![column("a", Some("VARCHAR"))]), [["x", "y"], ["z", "x"]]);
    let long = texts.map(|texts| of_column(DictionaryArray::<Int32Type>::from_iter(texts), &[]));
    assert!(go_together(&long, &wanted));
    let short = texts.map(|texts| of_column(DictionaryArray::<Int8Type>::from_iter(texts), &[]));
    assert!(!go_together(&short, &wanted));
}

#[test]
fn a_file_never_gets_the_rows_of_its_neighbour() {
    let claiming = |file: Bytes, rows: i64| {
        let footer = metadata(&file).unwrap();
        let group = footer.row_group(0).clone();
        let chunk =
            |chunk: &ColumnChunkMetaData| chunk.clone().into_builder().set_num_values(3).build().unwrap();
        let chunks = group.columns().iter().map(chunk).collect();
        let group = group.into_builder().set_num_rows(rows).set_column_metadata(chunks).build().unwrap();
        let footer = footer.as_ref().clone().into_builder().set_row_groups(vec![group]).build();
        with_metadata(&file[..footer_start(&file)], &footer)
    };
    let (short, long) = (claiming(numbers(&[1, 2]), 3), claiming(numbers(&[3, 4, 5]), 2));
    for files in [[short.clone(), long.clone()], [long, short]] {
        assert!(decode_joined(&files, &spec(vec![column("a", None)]), usize::MAX).is_none());
    }
}

/// Each number as an integer, as a string and as a list of that many items.
fn rows(numbers: &[Option<i32>]) -> RecordBatch {
    let texts: StringArray = numbers.iter().map(|number| number.map(|n| format!("t{n}"))).collect();
    let lists = numbers.iter().map(|number| number.map(|n| (0..n).map(Some)));
    let columns: [(_, ArrayRef, _); 3] = [
        ("n", Arc::new(Int32Array::from(numbers.to_vec())), true),
        ("text", Arc::new(texts), true),
        ("list", Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>(lists)), true),
    ];
    RecordBatch::try_from_iter_with_nullable(columns).unwrap()
}

fn file() -> impl Strategy<Value = Bytes> {
    let numbers = prop::collection::vec(prop::option::of(0..5), 0..12);
    let version = prop::sample::select(&[WriterVersion::PARQUET_1_0, WriterVersion::PARQUET_2_0][..]);
    let codec = prop::sample::select(vec![Compression::SNAPPY, Compression::ZSTD(Default::default())]);
    (numbers, version, codec, any::<bool>(), 1..12usize).prop_map(
        |(numbers, version, codec, dictionary, group)| {
            let properties = WriterProperties::builder()
                .set_writer_version(version)
                .set_compression(codec)
                .set_dictionary_enabled(dictionary)
                .set_write_batch_size(3)
                .set_data_page_row_count_limit(3)
                .set_max_row_group_row_count(Some(group));
            write_as(&rows(&numbers), properties)
        },
    )
}

proptest! {
    #[test]
    fn files_of_any_pages_and_row_groups_go_together(
        files in prop::collection::vec(file(), 1..6), batch_rows in 12..40usize,
    ) {
        let mut wanted = spec(vec![column("list", None), column("n", Some("DOUBLE")), column("text", None)]);
        wanted.batch_rows = batch_rows;
        prop_assert!(go_together(&files, &wanted));
    }
}
