//! Files from early writers, and from others that write nonstandard footers.

use std::io::Write;

use ::parquet::file::metadata::{
    ColumnChunkMetaData, ColumnChunkMetaDataBuilder, KeyValue, ParquetMetaData, ParquetMetaDataWriter,
    RowGroupMetaData,
};
use ::parquet::file::properties::{EnabledStatistics, WriterPropertiesBuilder};

use super::*;
use crate::parquet::page_headers::{PageHeader, PageKind};

pub(super) fn write_as(batch: &RecordBatch, properties: WriterPropertiesBuilder) -> Bytes {
    let mut bytes = Vec::new();
    let mut writer = ArrowWriter::try_new(&mut bytes, batch.schema(), Some(properties.build())).unwrap();
    writer.write(batch).unwrap();
    writer.close().unwrap();
    bytes.into()
}

/// Replaces the footer of a file.
pub(super) fn with_metadata(file: &[u8], metadata: &ParquetMetaData) -> Bytes {
    let mut out = file.to_vec();
    let mut footer = Vec::new();
    ParquetMetaDataWriter::new(&mut footer, metadata).finish().unwrap();
    out.write_all(&footer).unwrap();
    out.into()
}

/// The offset of a file's footer.
pub(super) fn footer_start(file: &[u8]) -> usize {
    let end = file.len() - 8;
    end - u32::from_le_bytes(file[end..end + 4].try_into().unwrap()) as usize
}

/// Rewrites the chunk metadata of a file.
fn with_chunks(
    file: &Bytes,
    change: impl Fn(ColumnChunkMetaDataBuilder, &ColumnChunkMetaData) -> ColumnChunkMetaDataBuilder,
) -> Bytes {
    let metadata = metadata(file).unwrap();
    let group = |group: &RowGroupMetaData| {
        let columns = group.columns().iter();
        let columns = columns.map(|chunk| change(chunk.clone().into_builder(), chunk).build().unwrap());
        group.clone().into_builder().set_column_metadata(columns.collect()).build().unwrap()
    };
    let groups = metadata.row_groups().iter().map(group).collect();
    let changed = metadata.as_ref().clone().into_builder().set_row_groups(groups).build();
    with_metadata(&file[..footer_start(file)], &changed)
}

fn numbers() -> RecordBatch {
    let n: ArrayRef = Arc::new(Int64Array::from_iter_values((0..600).map(|n| n % 50)));
    let text: ArrayRef = Arc::new(StringArray::from_iter_values((0..600).map(|n| format!("t{}", n % 70))));
    RecordBatch::try_from_iter([("n", n), ("text", text)]).unwrap()
}

fn assert_numbers(file: &Bytes) {
    let (rows, errors) = read(file, &spec(vec![column("n", None), column("text", None)]));
    assert!(errors.is_empty() && rows.len() == 600);
    assert!(rows.iter().enumerate().all(|(n, row)| *row == [(n % 50).to_string(), format!("t{}", n % 70)]));
}

/// PyArrow writes these for an empty table with boolean columns.
#[test]
fn row_groups_without_rows_may_lack_pages() {
    let file = write_as(&numbers(), WriterProperties::builder());
    let metadata = metadata(&file).unwrap();
    let bare = |chunk: &ColumnChunkMetaData| {
        let builder = ColumnChunkMetaData::builder(chunk.column_descr_ptr());
        builder.set_encodings(vec![Encoding::RLE]).build().unwrap()
    };
    let group = metadata.row_group(0);
    let empty = group.clone().into_builder().set_num_rows(0);
    let empty = empty.set_column_metadata(group.columns().iter().map(bare).collect()).build().unwrap();
    let groups = vec![empty.clone(), group.clone(), empty];
    let changed = metadata.as_ref().clone().into_builder().set_row_groups(groups).build();
    assert_numbers(&with_metadata(&file[..footer_start(&file)], &changed));
}

/// Dremio writes these.
#[test]
fn a_dictionary_at_byte_0_is_none() {
    let properties = || WriterProperties::builder().set_dictionary_enabled(false);
    let file = with_chunks(&write_as(&numbers(), properties()), |builder, _| {
        builder.set_dictionary_page_offset(Some(0))
    });
    assert_numbers(&file);
}

/// parquet-mr before 1.2.9 omitted the dictionary page header from the chunk size.
#[test]
fn chunks_that_are_longer_than_they_say_are_read_to_their_last_value() {
    let by = |version: &str| {
        let created_by = format!("parquet-mr version {version} (build 0)");
        let properties =
            WriterProperties::builder().set_created_by(created_by).set_offset_index_disabled(true);
        with_chunks(&write_as(&numbers(), properties), |builder, chunk| {
            builder.set_total_compressed_size(chunk.compressed_size() - 14)
        })
    };
    assert_numbers(&by("1.2.8"));
    assert!(decode(&by("1.3.0"), &spec(vec![column("n", None)])).is_err());
}

/// Arrow before 3.0 wrote these.
#[test]
fn pages_of_version_2_are_compressed_whatever_they_say() {
    let properties = |created_by: &str| {
        WriterProperties::builder()
            .set_created_by(created_by.to_owned())
            .set_writer_version(WriterVersion::PARQUET_2_0)
            .set_dictionary_enabled(false)
            .set_encoding(Encoding::PLAIN)
            .set_data_page_row_count_limit(50)
            .set_write_batch_size(10)
            .set_offset_index_disabled(true)
            .set_statistics_enabled(EnabledStatistics::None)
            .set_compression(Compression::SNAPPY)
    };
    let file = |created_by: &str| {
        let mut bytes = write_as(&numbers(), properties(created_by)).to_vec();
        let metadata = metadata(&Bytes::from(bytes.clone())).unwrap();
        let mut changed = 0;
        for chunk in metadata.row_group(0).columns() {
            let (start, length) = chunk.byte_range();
            let (mut at, end) = (start as usize, (start + length) as usize);
            while at < end {
                let header = PageHeader::read(&bytes[at..end]).unwrap();
                if header.kind == PageKind::DataV2 {
                    assert!(header.is_compressed);
                    let flag = at + header.compressed_at.unwrap();
                    bytes[flag] = bytes[flag] & 0xf0 | 2;
                    changed += 1;
                }
                at += header.length + header.compressed as usize;
            }
        }
        assert!(changed > 10);
        Bytes::from(bytes)
    };
    let old = file("parquet-cpp version 1.5.1-SNAPSHOT");
    assert_numbers(&old);
    assert!(decode(&file("parquet-cpp-arrow version 14.0.0"), &spec(vec![column("text", None)])).is_err());
    // The same holds if the row group is read in windows.
    struct InMemory(Bytes);
    impl BlockingRanges for InMemory {
        fn read(&self, range: std::ops::Range<u64>) -> Result<Bytes> {
            Ok(self.0.slice(range.start as usize..range.end as usize))
        }
    }
    let wanted = spec(vec![column("n", None), column("text", None)]);
    let parquet = Arc::new(ParquetFile::open(metadata(&old).unwrap(), &wanted).unwrap());
    let task = &parquet.plan(None)[0];
    let bytes = parquet.in_store(task, Arc::new(InMemory(old.clone())));
    let rows: usize =
        parquet.decode_group(task, bytes).unwrap().map(|batch| batch.unwrap().batch.num_rows()).sum();
    assert_eq!(rows, 600);
}

#[test]
fn statistics_that_cannot_be_read_are_left_out() {
    let file = write_as(&numbers(), WriterProperties::builder());
    let start = footer_start(&file);
    // The minimum and maximum have 8 bytes each. No reader would accept 3.
    let broken = [0x18, 8, 49, 0, 0, 0, 0, 0, 0, 0];
    let at = (start..file.len()).find(|at| file[*at..].starts_with(&broken));
    let at = at.expect("the greatest number");
    let mut bytes = file.to_vec();
    bytes.splice(at + 1..at + 10, [3, 49, 0, 0]);
    let length = bytes.len() - 8 - start;
    let end = bytes.len() - 8;
    bytes[end..end + 4].copy_from_slice(&(length as u32).to_le_bytes());
    assert_numbers(&bytes.into());
}

#[test]
fn a_file_of_footers_alone_names_the_others() {
    // As in a `_metadata` file, the offsets refer to other files, and this file has none of the data.
    let file = with_chunks(&write_as(&numbers(), WriterProperties::builder()), |builder, _| {
        builder
            .set_file_path("part-0.parquet".into())
            .set_data_page_offset(1 << 30)
            .set_dictionary_page_offset(None)
    });
    let error = metadata(&file).unwrap_err().to_string();
    assert!(error.contains("only the metadata of other files, such as 'part-0.parquet'"), "{error}");
}

/// Two-level lists, as written by Hive, Avro and Thrift.
#[test]
fn lists_of_two_levels_are_lists() {
    for schema in [
        "message m { optional group l (LIST) { repeated int32 array; } }",
        "message m { optional group l (LIST) { repeated group bag { optional int32 array_element; } } }",
        "message m { repeated int32 l; }",
    ] {
        let levels = if schema.contains("bag") { 3 } else { 2 } - i16::from(!schema.contains("LIST"));
        let file = raw_file(schema, |column| {
            let ColumnWriter::Int32ColumnWriter(column) = column else { unreachable!() };
            column.write_batch(&[1, 2, 3], Some(&[levels; 3]), Some(&[0, 1, 0])).unwrap();
        });
        let (rows, errors) = read(&file, &spec(vec![column("l", Some("ARRAY(INT)"))]));
        assert!(errors.is_empty());
        assert_eq!(rows, [["[1,2]"], ["[3]"]], "{schema}");
    }
}

/// 1500-01-01 in the Julian calendar, and a modern date.
const DAYS: [i32; 2] = [-171_655, 18_262];

fn dates() -> RecordBatch {
    let day: ArrayRef = Arc::new(Date32Array::from(DAYS.to_vec()));
    let at = DAYS.map(|day| i64::from(day) * 86_400_000_000 + 1);
    let at: ArrayRef = Arc::new(TimestampMicrosecondArray::from(at.to_vec()).with_timezone("UTC"));
    RecordBatch::try_from_iter([("day", day), ("at", at)]).unwrap()
}

fn dates_of(pairs: &[(&str, &str)]) -> Bytes {
    let pairs = pairs.iter().map(|(key, value)| KeyValue::new((*key).to_owned(), (*value).to_owned()));
    write_as(&dates(), WriterProperties::builder().set_key_value_metadata(Some(pairs.collect())))
}

#[test]
fn dates_of_spark_2_are_those_that_it_was_given() {
    let columns = || spec(vec![column("day", None), column("at", None)]);
    let old = [["1500-01-01", "1500-01-01 00:00:00.000001"], ["2020-01-01", "2020-01-01 00:00:00.000001"]];
    let as_stored = ["1500-01-10", "1500-01-10 00:00:00.000001"];
    assert_eq!(read(&dates_of(&[("org.apache.spark.version", "2.4.8")]), &columns()).0, old);
    for others in [&[][..], &[("org.apache.spark.version", "3.2.0")], &[("writer.date.proleptic", "true")]] {
        assert_eq!(read(&dates_of(others), &columns()).0[0], as_stored, "{others:?}");
    }
    let legacy = [("org.apache.spark.version", "3.2.0"), ("org.apache.spark.legacyDateTime", "")];
    assert_eq!(read(&dates_of(&legacy), &columns()).0, old);
    // Physical types return the stored value.
    let mut physical = columns();
    physical.format = format(&[("USE_LOGIC_TYPE", "FALSE")]);
    assert_eq!(read(&dates_of(&[("org.apache.spark.version", "2.4.8")]), &physical).0[0][0], "-171655");
}

/// Rows are filtered before decoding only if none of them can be bad.
#[test]
fn years_that_sql_lacks_are_told_from_the_statistics() {
    let can_filter = |day: i32, spark: &str| {
        let days: ArrayRef = Arc::new(Date32Array::from(vec![Some(day), None, Some(0)]));
        let pairs = vec![KeyValue::new("org.apache.spark.version".to_owned(), spark.to_owned())];
        let properties = WriterProperties::builder().set_key_value_metadata(Some(pairs));
        let file = write_as(&RecordBatch::try_from_iter([("day", days)]).unwrap(), properties);
        ParquetFile::open(metadata(&file).unwrap(), &spec(vec![column("day", None)])).unwrap().can_filter()
    };
    assert!(can_filter(1, "3.5.0") && can_filter(2_932_896, "3.5.0"));
    assert!(!can_filter(2_932_897, "3.5.0"));
    // The first day of the Julian year 1.
    assert!(!can_filter(-719_164, "3.5.0") && can_filter(-719_164, "2.4.8"));
}

#[test]
fn columns_without_a_name_are_found_by_the_one_they_get() {
    let column_of = |value: i64| Arc::new(Int64Array::from(vec![value])) as ArrayRef;
    let batch = RecordBatch::try_from_iter([("", column_of(7)), ("a", column_of(8))]).unwrap();
    let file = write(&batch, 10);
    let schema = file_schema(&metadata(&file).unwrap(), &format(&[])).unwrap();
    assert_eq!(schema.iter().map(|(name, ..)| name.as_str()).collect::<Vec<_>>(), ["c1", "a"]);
    assert_eq!(read(&file, &spec(vec![column("a", None), column("C1", None)])).0, [["8", "7"]]);
    assert_eq!(read(&file, &spec(vec![whole_row()])).0, [[r#"{"a":8,"c1":7}"#]]);
    // The same holds inside groups.
    let fields = [("", column_of(7)), ("b", column_of(8))]
        .map(|(name, values)| (Arc::new(Field::new(name, DataType::Int64, false)), values));
    let group: ArrayRef = Arc::new(StructArray::from(fields.to_vec()));
    let file = write(&RecordBatch::try_from_iter([("g", group)]).unwrap(), 10);
    let schema = file_schema(&metadata(&file).unwrap(), &format(&[])).unwrap();
    assert_eq!(schema[0].1.to_string(), "TUPLE(c1 BIGINT, b BIGINT)");
    let swapped = column("g", Some("TUPLE(b BIGINT, c1 BIGINT)"));
    assert_eq!(read(&file, &spec(vec![swapped])).0, [[r#"{"b":8,"c1":7}"#]]);
}

#[test]
fn a_file_without_any_column_of_its_table_is_another_file() {
    let file = write(&people(), 10);
    let mut wanted = spec(vec![column("customer", Some("INT")), column("email", None)]);
    wanted.format = format(&[("MISSING_FIELD_AS", "FIELD_DEFAULT")]);
    assert_eq!(read(&file, &wanted).0.len(), 5);
    wanted.of_table = true;
    let error = decode(&file, &wanted).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::BadData);
    assert_eq!(
        error.message(),
        "none of the file's columns (Id, name) is a column of the table (customer, email)"
    );
    // An evolving table gains the file's columns. A table that requests no columns gets its defaults.
    wanted.evolves = true;
    assert!(decode(&file, &wanted).is_ok());
    let mut nothing = spec(vec![]);
    nothing.of_table = true;
    assert!(decode(&file, &nothing).is_ok());
}
