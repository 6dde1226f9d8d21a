//! Encoded row groups: a column is copied if the source stores it as the table would, and re-encoded otherwise. For any
//! mixture, the table must contain the same rows as with row-by-row loading.

use bytes::Bytes;
use parquet::arrow::ArrowWriter;
use parquet::basic::{Compression, Encoding};
use parquet::file::metadata::{KeyValue, ParquetMetaData, ParquetMetaDataWriter};
use parquet::file::properties::{WriterProperties, WriterVersion};
use parquet::schema::types::ColumnPath;
use stevedore_decode::parquet::{
    ColumnDefaults, Footer, ParquetFile, PassthroughTarget, RowGroupColumn, RowGroupTask, read_footer,
};
use stevedore_decode::spec::{ColumnSource, DecodeSpec, OutputColumn};
use stevedore_types::file_format::{FileFormat, FormatKind};

use super::*;

/// Types that a source Parquet file stores in the same way as the table.
const STORED_ALIKE: &[&str] = &[
    "BOOLEAN",
    "INT",
    "BIGINT",
    "FLOAT",
    "DOUBLE",
    "DECIMAL(5, 2)",
    "DECIMAL(15, 3)",
    "DECIMAL(38, 10)",
    "DATE",
    "TIMESTAMP",
    "VARCHAR",
    "BINARY",
];

/// Every column's default is 7.
struct Sevens(Vec<SqlType>);

impl ColumnDefaults for Sevens {
    fn values(&self, column: usize, rows: usize) -> Result<ArrayRef> {
        assert_eq!(self.0[column], SqlType::Int64);
        Ok(Arc::new(Int64Array::from_value(7, rows)))
    }
}

/// A file and the table that it is loaded into.
struct Load {
    bytes: Bytes,
    parquet: Arc<ParquetFile>,
    target: PassthroughTarget,
}

impl Table {
    fn load(&self, bytes: &Bytes, layout: Arc<ParquetLayout>, change: impl Fn(&mut DecodeSpec)) -> Load {
        let Footer::Ready(metadata) = read_footer(bytes.len() as u64, bytes).unwrap() else { panic!("cut") };
        let columns = self.schema.columns.iter().map(|column| OutputColumn {
            name: column.name.clone(),
            ty: Some(column.ty.clone()),
            source: ColumnSource::Name(column.name.clone()),
            nullable: column.nullable,
            has_default: false,
        });
        let mut spec = DecodeSpec::new(FileFormat::defaults(FormatKind::Parquet), columns.collect());
        change(&mut spec);
        let parquet = Arc::new(ParquetFile::open(metadata, &spec).unwrap());
        let defaults = Sevens(self.schema.columns.iter().map(|column| column.ty.clone()).collect());
        let columns = (0..self.schema.columns.len()).map(Some).collect();
        let target = PassthroughTarget { layout, columns, defaults: Arc::new(defaults), least_rows: 1 };
        Load { bytes: bytes.clone(), parquet, target }
    }

    /// The row groups of a file, all of which must load column by column.
    fn groups(&self, file: &Bytes, layout: Arc<ParquetLayout>) -> Vec<EncodedRowGroup> {
        let load = self.load(file, layout, |_| ());
        load.tasks().iter().map(|task| load.group(task).unwrap()).collect()
    }
}

impl Load {
    fn tasks(&self) -> Vec<RowGroupTask> {
        self.parquet.plan(None)
    }

    fn fetch(&self, task: &RowGroupTask) -> Vec<Bytes> {
        let ranges = task.byte_ranges.iter();
        ranges.map(|range| self.bytes.slice(range.start as usize..range.end as usize)).collect()
    }

    fn group(&self, task: &RowGroupTask) -> Option<EncodedRowGroup> {
        let plan = self.parquet.stored_plan(task.row_group, &self.target)?;
        let bytes = task.fetched(self.fetch(task)).unwrap();
        let column = |index| self.parquet.stored_column(task, &bytes, &plan, &self.target, index);
        let columns = (0..plan.len()).map(column).collect::<Option<Vec<_>>>()?;
        Some(EncodedRowGroup { rows: task.rows, columns, input_bytes: task.input_bytes() })
    }

    /// How each column of the first row group is loaded: `c` for copied, `e` for encoded. Empty for row-by-row loading.
    fn ways(&self) -> String {
        let columns = self.group(&self.tasks()[0]).map(|group| group.columns).unwrap_or_default();
        let letter =
            |column: &RowGroupColumn| if matches!(column, RowGroupColumn::Copied(_)) { 'c' } else { 'e' };
        columns.iter().map(letter).collect()
    }

    /// The rows that row-by-row loading produces, without the rejected ones.
    fn rows(&self) -> Vec<RecordBatch> {
        let tasks = self.tasks();
        let decode = |task| self.parquet.decode_row_group(task, self.fetch(task)).unwrap();
        tasks.iter().flat_map(decode).map(|batch| batch.unwrap().batch).collect()
    }
}

fn properties(compression: Compression) -> WriterProperties {
    WriterProperties::builder()
        .set_compression(compression)
        .set_max_row_group_row_count(Some(70_000))
        .set_data_page_row_count_limit(5_000)
        .build()
}

fn file_of(batch: &RecordBatch, properties: WriterProperties) -> Bytes {
    let mut bytes = Vec::new();
    let mut writer = ArrowWriter::try_new(&mut bytes, batch.schema(), Some(properties)).unwrap();
    writer.write(batch).unwrap();
    writer.close().unwrap();
    bytes.into()
}

fn foreign_file(batch: &RecordBatch, compression: Compression) -> Bytes {
    file_of(batch, properties(compression))
}

/// A column's exact stored values.
fn whole_column(batches: &[RecordBatch], column: usize) -> ArrayRef {
    let last = batches.last().unwrap().column(column).data_type();
    let stored: Vec<ArrayRef> =
        batches.iter().map(|batch| storage_arrays::to_storage(batch.column(column), last).unwrap()).collect();
    let arrays: Vec<&dyn Array> = stored.iter().map(AsRef::as_ref).collect();
    arrow::compute::concat(&arrays).unwrap()
}

#[tokio::test]
async fn copied_row_groups_interleave_with_encoded_rows() {
    let table = Table::new(STORED_ALIKE);
    let mut numbers = Numbers(3);
    let (before, whole, after) =
        (table.batch(100, &mut numbers), table.batch(6_000, &mut numbers), table.batch(50, &mut numbers));
    let rows = [before.clone(), whole.clone(), after.clone()];
    for compression in [Compression::SNAPPY, Compression::ZSTD(Default::default())] {
        let mut writer = table.writer(0);
        let groups = table.groups(&foreign_file(&whole, compression), writer.stored_layout().unwrap());
        assert_eq!(groups.iter().map(|group| group.rows).collect::<Vec<_>>(), [6_000]);
        writer.write(before.clone()).await.unwrap();
        for group in groups {
            assert!(group.columns.iter().all(|column| matches!(column, RowGroupColumn::Copied(_))));
            writer.write_stored(group).await.unwrap();
        }
        writer.write(after.clone()).await.unwrap();
        let files = writer.finish().await.unwrap();
        assert_eq!((files.len(), files[0].rows), (1, 6_150));
        let read = table.read(&files[0]).await;
        for (column, ty) in STORED_ALIKE.iter().enumerate() {
            assert!(whole_column(&read, column) == whole_column(&rows, column), "{ty}, {compression:?}");
        }
        let file = table.data_file(&files[0]);
        assert_eq!((file.record_count(), file.file_size_in_bytes()), (6_150, files[0].bytes));
        check_statistics(&table, &file, &rows);
    }
}

#[test]
fn columns_with_unportable_codecs_are_not_copied() {
    let table = Table::new(STORED_ALIKE);
    let rows = table.batch(6_000, &mut Numbers(3));
    let layout = table.writer(0).stored_layout().unwrap();
    let lz4 = [Compression::LZ4, Compression::LZ4_RAW];
    for compression in
        lz4.into_iter().chain([Compression::BROTLI(Default::default()), Compression::UNCOMPRESSED])
    {
        let load = table.load(&foreign_file(&rows, compression), layout.clone(), |_| ());
        assert!(load.parquet.stored_plan(0, &load.target).is_none(), "{compression:?}");
    }
}

#[tokio::test]
async fn a_file_of_stored_row_groups_alone_is_ended_at_its_target_size() {
    let table = Table::new(STORED_ALIKE);
    let whole = table.batch(140_000, &mut Numbers(4));
    let mut writer = table.writer(1 << 20);
    let layout = writer.stored_layout().unwrap();
    for group in table.groups(&foreign_file(&whole, Compression::SNAPPY), layout) {
        writer.write_stored(group).await.unwrap();
    }
    let files = writer.finish().await.unwrap();
    assert_eq!(files.iter().map(|file| file.rows).collect::<Vec<_>>(), [70_000, 70_000]);
}

#[test]
fn a_table_for_old_readers_takes_no_pages_that_they_do_not_know() {
    let table = Table::new(&["INT", "VARCHAR"]);
    let batch = table.batch(1000, &mut Numbers(3));
    let properties = WriterProperties::builder()
        .set_compression(Compression::SNAPPY)
        .set_dictionary_enabled(false)
        .set_column_encoding("c0".into(), Encoding::DELTA_BINARY_PACKED);
    let file = file_of(&batch, properties.build());
    for (compatible_encodings, ways) in [(false, "cc"), (true, "ec")] {
        let writer = Table::writer_to(WriteTarget { compatible_encodings, ..table.target(0) });
        assert_eq!(table.load(&file, writer.stored_layout().unwrap(), |_| ()).ways(), ways);
    }
}

#[test]
fn encodings_that_spark_cannot_read_are_not_copied() {
    for (ty, encoding, way) in [
        ("BOOLEAN", Encoding::PLAIN, "c"),
        ("BOOLEAN", Encoding::RLE, "e"),
        ("VARCHAR", Encoding::DELTA_LENGTH_BYTE_ARRAY, "e"),
        ("VARCHAR", Encoding::DELTA_BYTE_ARRAY, "e"),
        ("DECIMAL(38, 10)", Encoding::DELTA_BYTE_ARRAY, "e"),
        ("DOUBLE", Encoding::BYTE_STREAM_SPLIT, "e"),
        ("BIGINT", Encoding::BYTE_STREAM_SPLIT, "e"),
        ("BIGINT", Encoding::DELTA_BINARY_PACKED, "c"),
        ("DECIMAL(5, 2)", Encoding::DELTA_BINARY_PACKED, "c"),
    ] {
        let table = Table::new(&[ty, "INT"]);
        let batch = table.batch(1000, &mut Numbers(3));
        for version in [WriterVersion::PARQUET_1_0, WriterVersion::PARQUET_2_0] {
            let properties = WriterProperties::builder()
                .set_compression(Compression::SNAPPY)
                .set_writer_version(version)
                .set_column_dictionary_enabled("c0".into(), false)
                .set_column_encoding("c0".into(), encoding);
            let (file, layout) =
                (file_of(&batch, properties.build()), table.writer(0).stored_layout().unwrap());
            assert_eq!(
                table.load(&file, layout, |_| ()).ways(),
                format!("{way}c"),
                "{ty} {encoding} {version:?}"
            );
        }
    }
}

/// Released versions wrote such data files.
#[test]
fn insert_select_does_not_copy_encodings_that_spark_cannot_read() {
    for (ty, encoding, is_copied) in [
        ("BOOLEAN", Encoding::PLAIN, true),
        ("BOOLEAN", Encoding::RLE, false),
        ("VARCHAR", Encoding::PLAIN, true),
        ("VARCHAR", Encoding::DELTA_BYTE_ARRAY, false),
    ] {
        let table = Table::new(&[ty]);
        let schema = crate::write::arrow_schema_of(&table.iceberg).unwrap();
        let batch =
            RecordBatch::try_new(schema, table.batch(100, &mut Numbers(3)).columns().to_vec()).unwrap();
        let properties = WriterProperties::builder().set_dictionary_enabled(false).set_encoding(encoding);
        let file = file_of(&batch, properties.build());
        let Footer::Ready(metadata) = read_footer(file.len() as u64, &file).unwrap() else { panic!("cut") };
        let adopted = table.writer(0).stored_layout().unwrap().adopt(0, metadata.row_group(0), 1);
        assert_eq!(adopted.is_some(), is_copied, "{ty} {encoding}");
    }
}

/// The file with a new footer, which lists only PLAIN and RLE for each chunk of its one row group.
fn labelled_as_plain(file: &Bytes) -> Bytes {
    let Footer::Ready(metadata) = read_footer(file.len() as u64, file).unwrap() else { panic!("cut") };
    let group = metadata.row_group(0);
    let as_plain = group.columns().iter().map(|chunk| {
        chunk.clone().into_builder().set_encodings(vec![Encoding::PLAIN, Encoding::RLE]).build().unwrap()
    });
    let group = group.clone().into_builder().set_column_metadata(as_plain.collect()).build().unwrap();
    let relabelled = ParquetMetaData::new(metadata.file_metadata().clone(), vec![group]);
    let mut footer = Vec::new();
    ParquetMetaDataWriter::new(&mut footer, &relabelled).finish().unwrap();
    [file.as_ref(), footer.as_slice()].concat().into()
}

#[test]
fn pages_decide_where_the_footer_lists_other_encodings() {
    for (ty, encoding, ways) in [
        ("BOOLEAN", Encoding::PLAIN, "cc"),
        ("BOOLEAN", Encoding::RLE, "ec"),
        ("BIGINT", Encoding::DELTA_BINARY_PACKED, "ec"),
        // The decoder is chosen by the footer too, so this row group is loaded row by row.
        ("VARCHAR", Encoding::DELTA_BYTE_ARRAY, ""),
    ] {
        let table = Table::new(&[ty, "INT"]);
        let properties = WriterProperties::builder()
            .set_compression(Compression::SNAPPY)
            .set_dictionary_enabled(false)
            .set_column_encoding("c0".into(), encoding);
        let file = labelled_as_plain(&file_of(&table.batch(1000, &mut Numbers(3)), properties.build()));
        let load = table.load(&file, table.writer(0).stored_layout().unwrap(), |_| ());
        assert_eq!(load.ways(), ways, "{ty} {encoding}");
    }
}

#[test]
fn a_compatible_table_copies_no_pages_of_version_2() {
    let table = Table::new(&["INT", "TUPLE(a INT, b DOUBLE)"]);
    let batch = table.batch(1000, &mut Numbers(3));
    for (version, ways) in [(WriterVersion::PARQUET_1_0, "cc"), (WriterVersion::PARQUET_2_0, "ee")] {
        let properties =
            WriterProperties::builder().set_compression(Compression::SNAPPY).set_writer_version(version);
        let writer = Table::writer_to(WriteTarget { compatible_encodings: true, ..table.target(0) });
        let load = table.load(&file_of(&batch, properties.build()), writer.stored_layout().unwrap(), |_| ());
        assert_eq!(load.ways(), ways);
    }
}

#[test]
fn passthrough_is_decided_per_column() {
    let rows = 1000;
    let table = Table::new(&["VARCHAR", "TIMESTAMP", "INT"]);
    let layout = table.writer(0).stored_layout().unwrap();
    let ways = |batch: &RecordBatch, compression| {
        table.load(&foreign_file(batch, compression), layout.clone(), |_| ()).ways()
    };
    let batch = table.batch(rows, &mut Numbers(5));
    assert_eq!(ways(&batch, Compression::SNAPPY), "ccc");
    // Uncompressed columns are all better re-encoded, so the row group is loaded row by row.
    assert_eq!(ways(&batch, Compression::UNCOMPRESSED), "");
    let with = |index: usize, array: ArrayRef| {
        let mut columns = batch.columns().to_vec();
        columns[index] = array;
        let names = batch.schema().fields().iter().map(|f| f.name().clone()).collect::<Vec<_>>();
        RecordBatch::try_from_iter(names.into_iter().zip(columns)).unwrap()
    };
    let micros = || (0..rows).map(|n| (n != 3).then_some(n as i64));
    // A timestamp without a zone is unchanged if the session's zone is UTC.
    let naive = with(1, Arc::new(TimestampMicrosecondArray::from_iter(micros())));
    assert_eq!(ways(&naive, Compression::SNAPPY), "ccc");
    let tokyo = |spec: &mut DecodeSpec| spec.cast.timezone = "Asia/Tokyo".into();
    let in_tokyo = table.load(&foreign_file(&naive, Compression::SNAPPY), layout.clone(), tokyo);
    assert_eq!(in_tokyo.ways(), "cec");
    let millis = with(1, Arc::new(TimestampMillisecondArray::from_iter(micros()).with_timezone("UTC")));
    assert_eq!(ways(&millis, Compression::SNAPPY), "cec");
    // A different numeric type, a required column, a smaller type with the same storage, and an unsigned type.
    let ints = 0..rows as i32;
    assert_eq!(ways(&with(2, Arc::new(Int64Array::from_iter(micros()))), Compression::SNAPPY), "cce");
    assert_eq!(
        ways(&with(2, Arc::new(Int32Array::from_iter_values(ints.clone()))), Compression::SNAPPY),
        "ccc"
    );
    let small = Int16Array::from_iter(ints.clone().map(|n| (n != 3).then_some(n as i16)));
    assert_eq!(ways(&with(2, Arc::new(small)), Compression::SNAPPY), "ccc");
    let unsigned = UInt32Array::from_iter(ints.map(|n| (n != 3).then_some(n as u32)));
    assert_eq!(ways(&with(2, Arc::new(unsigned)), Compression::SNAPPY), "cce");
    // Strings that NULL_IF turns into NULL.
    let listed = |spec: &mut DecodeSpec| spec.format.null_if = vec!["v1".into()];
    let file = foreign_file(&batch, Compression::SNAPPY);
    assert_eq!(table.load(&file, layout.clone(), listed).ways(), "ecc");
    // Corruption is detected during decoding, and an out-of-range row during the cast.
    let mut damaged = file.to_vec();
    damaged[40..60].fill(0xA5);
    assert_eq!(table.load(&damaged.into(), layout.clone(), |_| ()).ways(), "");
    let wide = with(2, Arc::new(Int64Array::from_iter((0..rows).map(|n| Some((n as i64) << 30)))));
    assert_eq!(ways(&wide, Compression::SNAPPY), "");
    // Values that are valid for their own type but out of range for the table's.
    let tiny = Table::new(&["TINYINT UNSIGNED", "INT"]);
    let layout = tiny.writer(0).stored_layout().unwrap();
    for (max, expected) in [(255, "cc"), (256, "")] {
        let numbers =
            || Arc::new(Int32Array::from_iter((0..=max).map(|n| (n != 3).then_some(n)))) as ArrayRef;
        let batch = RecordBatch::try_from_iter([("c0", numbers()), ("c1", numbers())]).unwrap();
        let file = foreign_file(&batch, Compression::SNAPPY);
        assert_eq!(tiny.load(&file, layout.clone(), |_| ()).ways(), expected);
    }
    // VARIANT is a string that must be valid JSON.
    let variant = Table::new(&["VARIANT", "TIMESTAMP", "INT"]);
    let layout = variant.writer(0).stored_layout().unwrap();
    let json =
        with(0, Arc::new(StringArray::from_iter((0..rows).map(|n| (n > 0).then(|| format!("[{n}]"))))));
    let load = variant.load(&foreign_file(&json, Compression::SNAPPY), layout, |_| ());
    assert_eq!(load.ways(), "ecc");
    // Small row groups are merged with others, and partitioned tables have no passthrough layout.
    let mut load = table.load(&file, table.writer(0).stored_layout().unwrap(), |_| ());
    load.target.least_rows = 1001;
    assert_eq!(load.ways(), "");
    assert!(Table::new(&["INT"]).partitioned("c0", Transform::Identity).writer(0).stored_layout().is_none());
}

/// Spark before 3.0 counted days before 1582-10-15 by the Julian calendar.
#[test]
fn dates_of_another_calendar_are_encoded_again() {
    let table = Table::new(&["DATE", "TIMESTAMP", "INT"]);
    let layout = table.writer(0).stored_layout().unwrap();
    let ways = |first: i32, spark: &str| {
        let days = || (0..1000).map(|n| if n == 500 { first } else { 18_262 + n });
        let micros = days().map(|day| i64::from(day) * 86_400_000_000);
        let columns: [ArrayRef; 3] = [
            Arc::new(Date32Array::from_iter(days().map(|day| (day % 7 != 0).then_some(day)))),
            Arc::new(TimestampMicrosecondArray::from_iter(micros.map(Some)).with_timezone("UTC")),
            Arc::new(Int32Array::from_iter(days().map(Some))),
        ];
        let batch = RecordBatch::try_from_iter_with_nullable(
            columns.into_iter().enumerate().map(|(n, column)| (format!("c{n}"), column, true)),
        )
        .unwrap();
        let version = KeyValue::new("org.apache.spark.version".to_owned(), spark.to_owned());
        let properties = WriterProperties::builder()
            .set_compression(Compression::SNAPPY)
            .set_key_value_metadata(Some(vec![version]));
        table.load(&file_of(&batch, properties.build()), layout.clone(), |_| ()).ways()
    };
    assert_eq!(ways(-171_655, "2.4.8"), "eec");
    assert_eq!(ways(-141_427, "2.4.8"), "ccc");
    assert_eq!(ways(-171_655, "3.2.0"), "ccc");
}

#[tokio::test]
async fn columns_that_a_file_lacks_are_null_or_have_their_default() {
    let table = Table::new(&["BIGINT", "BIGINT", "BIGINT", "TUPLE(a INT, b DOUBLE)"]);
    let numbers = Int64Array::from_iter((0..3000).map(|n| (n != 3).then_some(n)));
    let batch = RecordBatch::try_from_iter([("c0", Arc::new(numbers) as ArrayRef)]).unwrap();
    let mut writer = table.writer(0);
    let file = foreign_file(&batch, Compression::SNAPPY);
    let mut load = table.load(&file, writer.stored_layout().unwrap(), |spec| {
        spec.format.missing_field_as = stevedore_types::file_format::MissingFieldAs::FieldDefault;
        spec.columns[1].has_default = true;
    });
    // The statement does not name the third column.
    load.target.columns[2] = None;
    assert_eq!(load.ways(), "ceee");
    writer.write_stored(load.group(&load.tasks()[0]).unwrap()).await.unwrap();
    let files = writer.finish().await.unwrap();
    let read = table.read(&files[0]).await;
    assert!(texts(&read, 1).iter().chain(&texts(&read, 2)).all(|text| text == "7"));
    assert!(texts(&read, 3).iter().all(|text| text == "NULL"));
    assert_eq!(texts(&read, 0)[..4], ["0", "1", "2", "NULL"]);
}

/// The same values as another writer might store them.
fn disguised(array: &ArrayRef, numbers: &mut Numbers) -> ArrayRef {
    let choice = numbers.next() % 4;
    let to = match (array.data_type(), choice) {
        (DataType::Int32, 0) => DataType::Int64,
        (DataType::Int64, 0) => DataType::Decimal128(25, 0),
        (DataType::UInt16, 0) => DataType::Int32,
        (DataType::Float32, 0) => DataType::Float64,
        (DataType::Utf8, 0) => DataType::LargeUtf8,
        (DataType::Utf8, 1) => DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::Utf8)),
        (DataType::Utf8, 2) => DataType::Utf8View,
        (DataType::Binary, 0) => DataType::LargeBinary,
        (DataType::Date32, 0) => DataType::Timestamp(TimeUnit::Microsecond, None),
        (DataType::Timestamp(..), 0) => DataType::Timestamp(TimeUnit::Nanosecond, Some("UTC".into())),
        (DataType::Timestamp(..), 1) => DataType::Timestamp(TimeUnit::Microsecond, None),
        (DataType::Timestamp(..), 2) => DataType::Timestamp(TimeUnit::Microsecond, Some("+09:00".into())),
        (DataType::Decimal128(5, 2), 0) => DataType::Decimal128(9, 2),
        (DataType::Decimal128(15, 3), 0) => DataType::Utf8,
        _ => return array.clone(),
    };
    arrow::compute::cast(array, &to).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    /// Random columns with random storage options load the same as they do row by row.
    #[test]
    fn any_mixture_gives_the_rows_that_row_by_row_loading_gives(
        seed in any::<u64>(),
        picked in prop::collection::vec(0..EVERY_TYPE.len(), 1..7),
        rows in 1usize..700,
        encodings in prop::collection::vec(0u8..5, 7),
        compression in 0u8..4,
        version_2 in any::<bool>(),
        page_rows in 1usize..300,
        required in prop::collection::vec(any::<bool>(), 7),
    ) {
        let types: Vec<&str> = picked.iter().map(|index| EVERY_TYPE[*index]).collect();
        let table = Table::new(&types);
        let mut numbers = Numbers(seed);
        let batch = table.batch(rows, &mut numbers);
        let names = batch.schema().fields().iter().map(|field| field.name().clone()).collect::<Vec<_>>();
        let columns = types.iter().zip(batch.columns()).map(|(ty, array)| {
            // Invalid JSON would be rejected.
            let json = || StringArray::from_iter((0..rows).map(|n| (n % 5 > 0).then(|| format!("[{n}]"))));
            if *ty == "VARIANT" { Arc::new(json()) as ArrayRef } else { disguised(array, &mut numbers) }
        });
        let columns = columns.zip(&required);
        let columns: Vec<ArrayRef> =
            columns.map(|(array, required)| if *required { without_nulls(&array) } else { array }).collect();
        let source = RecordBatch::try_from_iter(names.iter().cloned().zip(columns)).unwrap();
        let compressions =
            [Compression::SNAPPY, Compression::ZSTD(Default::default()), Compression::LZ4_RAW, Compression::UNCOMPRESSED];
        let version = if version_2 { WriterVersion::PARQUET_2_0 } else { WriterVersion::PARQUET_1_0 };
        let mut properties = WriterProperties::builder()
            .set_compression(compressions[0])
            .set_writer_version(version)
            .set_write_batch_size(page_rows)
            .set_data_page_row_count_limit(page_rows)
            .set_dictionary_page_size_limit(1000)
            .set_max_row_group_row_count(Some(500));
        for (index, name) in names.iter().enumerate() {
            let path = ColumnPath::from(name.as_str());
            properties = match encodings[index] {
                0 => properties.set_column_dictionary_enabled(path, false),
                1 if matches!(source.column(index).data_type(), DataType::Int32 | DataType::Int64) => properties
                    .set_column_dictionary_enabled(path.clone(), false)
                    .set_column_encoding(path, Encoding::DELTA_BINARY_PACKED),
                2 => properties.set_column_compression(path, compressions[usize::from(compression)]),
                _ => properties,
            };
        }
        let file = file_of(&source, properties.build());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let mut writer = table.writer(0);
            let load = table.load(&file, writer.stored_layout().unwrap(), |_| ());
            let expected = load.rows();
            prop_assert_eq!(expected.iter().map(RecordBatch::num_rows).sum::<usize>(), rows);
            for task in load.tasks() {
                match load.group(&task) {
                    Some(group) => writer.write_stored(group).await.unwrap(),
                    // No column can be copied.
                    None => {
                        let plan = load.parquet.stored_plan(task.row_group, &load.target);
                        prop_assert!(plan.is_none(), "{:?}", plan);
                        for batch in load.parquet.decode_row_group(&task, load.fetch(&task)).unwrap() {
                            writer.write(batch.unwrap().batch).await.unwrap();
                        }
                    }
                }
            }
            let files = writer.finish().await.unwrap();
            prop_assert_eq!(files.len(), 1);
            let read = table.read(&files[0]).await;
            for (column, ty) in types.iter().enumerate() {
                let (found, wanted) = (whole_column(&read, column), whole_column_as(&expected, column, &read));
                prop_assert!(found == wanted, "{}", ty);
            }
            check_statistics(&table, &table.data_file(&files[0]), &expected);
            Ok(())
        })?;
    }
}

/// Replaces each NULL with another value.
fn without_nulls(array: &ArrayRef) -> ArrayRef {
    let Some(there) = (0..array.len()).find(|row| array.is_valid(*row)) else { return array.clone() };
    let indexes = (0..array.len()).map(|row| if array.is_valid(row) { row } else { there } as u64);
    arrow::compute::take(array, &UInt64Array::from_iter_values(indexes), None).unwrap()
}

/// The same rows with non-nullable columns.
fn required_of(batch: &RecordBatch) -> RecordBatch {
    let schema = batch.schema();
    let columns = schema.fields().iter().zip(batch.columns());
    let columns = columns.map(|(field, array)| (field.name(), without_nulls(array), false));
    RecordBatch::try_from_iter_with_nullable(columns).unwrap()
}

#[tokio::test]
async fn columns_that_cannot_be_null_are_given_levels() {
    let table = Table::new(STORED_ALIKE);
    let rows = required_of(&table.batch(6_000, &mut Numbers(11)));
    for version in [WriterVersion::PARQUET_1_0, WriterVersion::PARQUET_2_0] {
        for (compression, dictionary) in [
            (Compression::SNAPPY, true),
            (Compression::ZSTD(Default::default()), false),
            (Compression::GZIP(Default::default()), false),
        ] {
            let properties = WriterProperties::builder()
                .set_compression(compression)
                .set_writer_version(version)
                .set_dictionary_enabled(dictionary)
                .set_encoding(Encoding::PLAIN)
                .set_data_page_row_count_limit(1_000)
                .set_write_batch_size(1_000);
            let file = file_of(&rows, properties.build());
            let mut writer = table.writer(0);
            for group in table.groups(&file, writer.stored_layout().unwrap()) {
                assert!(group.columns.iter().all(|column| matches!(column, RowGroupColumn::Copied(_))));
                writer.write_stored(group).await.unwrap();
            }
            let files = writer.finish().await.unwrap();
            let read = table.read(&files[0]).await;
            for (column, ty) in STORED_ALIKE.iter().enumerate() {
                let (found, wanted) =
                    (whole_column(&read, column), whole_column(std::slice::from_ref(&rows), column));
                assert!(found.null_count() == 0 && found == wanted, "{ty}, {version:?}, {compression:?}");
            }
            check_statistics(&table, &table.data_file(&files[0]), std::slice::from_ref(&rows));
            // Only levels were added.
            let source = file.len() as u64;
            assert!(files[0].bytes < source + source / 20, "{} of {source}", files[0].bytes);
            // These are version 2 pages, which the oldest readers do not support.
            let compatible = Table::writer_to(WriteTarget { compatible_encodings: true, ..table.target(0) });
            assert_eq!(table.load(&file, compatible.stored_layout().unwrap(), |_| ()).ways(), "");
        }
    }
}

/// Like [`whole_column`], converted to the storage type of the column in `like`.
fn whole_column_as(batches: &[RecordBatch], column: usize, like: &[RecordBatch]) -> ArrayRef {
    let target = like[0].column(column).data_type();
    let stored: Vec<ArrayRef> = batches
        .iter()
        .map(|batch| storage_arrays::to_storage(batch.column(column), target).unwrap())
        .collect();
    let arrays: Vec<&dyn Array> = stored.iter().map(AsRef::as_ref).collect();
    arrow::compute::concat(&arrays).unwrap()
}

#[tokio::test]
async fn a_page_that_claims_more_values_than_it_has_is_damage() {
    let table = Table::new(&["VARCHAR", "INT"]);
    let rows = required_of(&table.batch(300, &mut Numbers(9)));
    let properties = WriterProperties::builder()
        .set_dictionary_enabled(false)
        .set_data_page_row_count_limit(100)
        .set_write_batch_size(100);
    let mut bytes = file_of(&rows, properties.build()).to_vec();
    // The data page header starts with its value count, 100. Change it to 164, which has the same encoded length.
    let claim = [0x2C, 0x15, 0xC8, 1];
    let at = bytes.windows(claim.len()).position(|window| window == claim).unwrap();
    bytes[at + 3] = 2;
    let load = table.load(&bytes.into(), table.writer(0).stored_layout().unwrap(), |_| ());
    let [task] = <[RowGroupTask; 1]>::try_from(load.tasks()).unwrap();
    assert!(load.group(&task).is_none());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    /// For any corruption of a file: a row group that loads column by column must also load row by row, with the same result.
    #[test]
    fn data_copied_from_a_damaged_file_matches_its_metadata(
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
        dictionary in any::<bool>(),
        compression in 0usize..2,
        required in any::<bool>(),
    ) {
        let types = ["INT", "VARCHAR", "BOOLEAN", "DECIMAL(25, 2)", "ARRAY(INT)", "DOUBLE"];
        let table = Table::new(&types);
        let batch = table.batch(300, &mut Numbers(9));
        let batch = if required { required_of(&batch) } else { batch };
        // Compression that emits only literals leaves the values in place, so corruption appears as different values.
        let compression = [Compression::SNAPPY, Compression::ZSTD(Default::default())][compression];
        let properties = WriterProperties::builder()
            .set_compression(compression)
            .set_dictionary_enabled(dictionary)
            .set_data_page_row_count_limit(100)
            .set_write_batch_size(100);
        let good = file_of(&batch, properties.build());
        let Footer::Ready(metadata) = read_footer(good.len() as u64, &good).unwrap() else { panic!("cut") };
        let data = metadata.row_groups()[0].columns().iter().map(|chunk| chunk.byte_range()).map(|(a, n)| a + n);
        let end = data.max().unwrap() as usize;
        let mut bytes = good.to_vec();
        for (at, value) in changes {
            bytes[4 + at.index(end - 4)] = value;
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let mut writer = table.writer(0);
            let load = table.load(&bytes.into(), writer.stored_layout().unwrap(), |_| ());
            let [task] = <[RowGroupTask; 1]>::try_from(load.tasks()).unwrap();
            let Some(group) = load.group(&task) else { return Ok(()) };
            let copied: Vec<bool> = group.columns.iter().map(|c| matches!(c, RowGroupColumn::Copied(_))).collect();
            writer.write_stored(group).await.unwrap();
            let files = writer.finish().await.unwrap();
            let read = table.read(&files[0]).await;
            let expected = load.rows();
            check_statistics(&table, &table.data_file(&files[0]), &expected);
            for (column, ty) in types.iter().enumerate() {
                let (found, wanted) = (whole_column(&read, column), whole_column_as(&expected, column, &read));
                prop_assert!(found == wanted, "{} {:?}", ty, copied);
            }
            Ok(())
        })?;
    }
}
