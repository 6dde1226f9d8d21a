//! Tests schema inference on files in a store.
#![allow(clippy::unwrap_used)]

use std::io::Write as _;

use arrow::array::{ArrayRef, Int32Array, Int64Array, RecordBatch, StringArray};
use parquet::arrow::ArrowWriter;
use stevedore_storage::Warehouse;
use stevedore_types::file_format::FormatKind;

use super::*;
use crate::test_files::put;

struct Files {
    warehouse: Warehouse,
    resources: WorkerResources,
    _dir: tempfile::TempDir,
}

impl Files {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let warehouse =
            Warehouse::open(dir.path().to_str().unwrap(), Default::default(), Default::default()).unwrap();
        Self { warehouse, resources: WorkerResources::new(2, 64 << 20).unwrap(), _dir: dir }
    }

    async fn put(&self, name: &str, bytes: Vec<u8>) -> FileTask {
        put(self.warehouse.store(), 0, name, bytes).await
    }

    async fn infer(&self, files: &[FileTask], format: &FileFormat, records: usize) -> Result<Vec<String>> {
        let columns =
            infer_columns(files, self.warehouse.store(), format, false, records, &self.resources).await?;
        let shown = |c: &InferredColumn| {
            let null = if c.nullable { "" } else { " NOT NULL" };
            format!("{} {}{null} [{}]", c.name, c.ty, c.filenames)
        };
        Ok(columns.iter().map(shown).collect())
    }
}

fn parquet(columns: Vec<(&str, ArrayRef, bool)>) -> Vec<u8> {
    let batch = RecordBatch::try_from_iter_with_nullable(columns).unwrap();
    let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), None).unwrap();
    writer.write(&batch).unwrap();
    writer.into_inner().unwrap()
}

#[tokio::test]
async fn csv_has_the_names_of_its_header_or_numbers() {
    let files = Files::new();
    let task = files.put("a.csv", b"id,at,note\n1,2024-05-01 10:00:00,x\n2.5,,\"1,2\"\n".to_vec()).await;
    let mut format = FileFormat::defaults(FormatKind::Csv);
    format.skip_header = 1;
    let found = files.infer(std::slice::from_ref(&task), &format, 1000).await.unwrap();
    assert_eq!(found, ["id DOUBLE [a.csv]", "at TIMESTAMP [a.csv]", "note VARCHAR [a.csv]"]);
    format.skip_header = 0;
    let found = files.infer(std::slice::from_ref(&task), &format, 1000).await.unwrap();
    assert_eq!(found, ["c1 VARCHAR [a.csv]", "c2 VARCHAR [a.csv]", "c3 VARCHAR [a.csv]"]);
    format.skip_header = 2;
    assert_eq!(files.infer(&[task], &format, 1000).await.unwrap()[0], "c1 DOUBLE [a.csv]");
}

#[tokio::test]
async fn headers_name_the_columns_of_their_files_which_merge_by_name() {
    let files = Files::new();
    let a = files.put("a.csv", b"# made today\nNA,id,\nNA,1,\nx,2,\n".to_vec()).await;
    let b = files.put("b.csv", b"ID,late,na\n2.5,true,y\n".to_vec()).await;
    let mut format = FileFormat::defaults(FormatKind::Csv);
    (format.parse_header, format.comment_prefix, format.null_if) = (true, "#".into(), vec!["NA".into()]);
    let found = files.infer(&[a.clone(), b.clone()], &format, 1000).await.unwrap();
    assert_eq!(found, ["NA VARCHAR [a.csv, b.csv]", "id DOUBLE [a.csv, b.csv]", "late BOOLEAN [b.csv]"]);
    let store = files.warehouse.store();
    let found = columns_in_order(&[a, b], store, &format, false, 1, &files.resources).await.unwrap();
    let text = |name: &str| (name.to_owned(), Some(SqlType::String));
    assert_eq!(found, [text("NA"), text("id"), text("late")]);
    // The skipped line is empty, and the next line must not be used as a header.
    let blank = files.put("c.csv", b"\n1,x\n2,y\n".to_vec()).await;
    let format = FileFormat { skip_header: 1, ..FileFormat::defaults(FormatKind::Csv) };
    let found = files.infer(&[blank], &format, 1000).await.unwrap();
    assert_eq!(found, ["c1 BIGINT [c.csv]", "c2 VARCHAR [c.csv]"]);
}

#[tokio::test]
async fn only_the_first_records_of_a_file_count() {
    let files = Files::new();
    let text: String = (0..3000).map(|n| format!("{n}\n")).chain(["x\n".to_owned()]).collect();
    let task = files.put("a.csv", text.into_bytes()).await;
    let format = FileFormat::defaults(FormatKind::Csv);
    assert_eq!(files.infer(std::slice::from_ref(&task), &format, 3000).await.unwrap(), ["c1 BIGINT [a.csv]"]);
    assert_eq!(files.infer(&[task], &format, 3001).await.unwrap(), ["c1 VARCHAR [a.csv]"]);
}

#[tokio::test]
async fn batches_that_are_examined_apart_merge_in_order() {
    let files = Files::new();
    let record = |n: usize| match n {
        1500 => "{\"id\":0.5,\"Late\":\"2024-05-01\"}\n".to_owned(),
        7500 => "{\"last\":1,\"late\":\"2024-05-01 10:00:00\",\"KIND\":true}\n".to_owned(),
        9500 => "{\"kind\":1,\"KIND\":false}\n".to_owned(),
        _ => format!("{{\"id\":{n},\"kind\":2}}\n"),
    };
    let task = files.put("a", (0..10_000).map(record).collect::<String>().into_bytes()).await;
    let found = files.infer(&[task], &FileFormat::defaults(FormatKind::Ndjson), usize::MAX).await.unwrap();
    assert_eq!(
        found,
        ["id DOUBLE [a]", "kind BIGINT [a]", "Late TIMESTAMP [a]", "last BIGINT [a]", "KIND_2 BOOLEAN [a]"]
    );
}

#[tokio::test]
async fn compressed_ndjson_merges_over_files() {
    let files = Files::new();
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(b"{\"z\":1,\"a\":{\"b\":[1]}}\n\n{\"z\":null,\"k\":true}\n").unwrap();
    let a = files.put("a.ndjson.gz", gzip.finish().unwrap()).await;
    let b = files.put("b.ndjson", b"{\"z\":1.5,\"k\":\"x\"}\nbroken\n".to_vec()).await;
    let format = FileFormat::defaults(FormatKind::Ndjson);
    let found = files.infer(&[a, b], &format, 1000).await.unwrap();
    let expected =
        ["z DOUBLE [a.ndjson.gz, b.ndjson]", "a VARIANT [a.ndjson.gz]", "k VARCHAR [a.ndjson.gz, b.ndjson]"];
    assert_eq!(found, expected);
    let c = files.put("c.ndjson", b"broken\n".to_vec()).await;
    let error = files.infer(&[c], &format, 1000).await.unwrap_err().to_string();
    assert!(error.contains("c.ndjson") && error.contains("invalid JSON"), "{error}");
}

#[tokio::test]
async fn columns_come_from_all_readable_files() {
    let files = Files::new();
    let mut tasks = Vec::new();
    for n in 0..12 {
        let text = format!("{{\"a\":1}}\n{{\"b{n}\":null}}\n{{\"c{n}\":\"x\"}}\n");
        tasks.push(files.put(&format!("{n:02}.ndjson"), text.into_bytes()).await);
    }
    tasks.insert(1, files.put("broken.ndjson", b"no JSON\n".to_vec()).await);
    let format = FileFormat::defaults(FormatKind::Ndjson);
    let found = async |max_records| {
        let store = files.warehouse.store();
        let found =
            columns_in_order(&tasks, store, &format, false, max_records, &files.resources).await.unwrap();
        let shown = |(name, ty): &(String, Option<SqlType>)| match ty {
            Some(ty) => format!("{name} {ty}"),
            None => name.clone(),
        };
        found.iter().map(shown).collect::<Vec<_>>()
    };
    assert_eq!(found(1).await, ["a BIGINT"]);
    assert_eq!(found(2).await.len(), 13);
    let all = found(usize::MAX).await;
    assert_eq!((&all[..3], all.len()), (&["a BIGINT", "b0", "c0 VARCHAR"].map(str::to_owned)[..], 25));
}

#[tokio::test]
async fn a_header_that_is_not_utf_8_needs_its_encoding() {
    let files = Files::new();
    for (bytes, encoding, name) in [
        (&b"Plze\xf2\n1\n"[..], "windows-1250", "Plzeň"),
        (b"\xc4\xe3\xba\xc3\n1\n", "GBK", "你好"),
        (b"i\0d\0\n\x001\0\n\0", "UTF-16LE", "id"),
    ] {
        let tasks = [files.put(encoding, bytes.to_vec()).await];
        let mut format = FileFormat { parse_header: true, ..FileFormat::defaults(FormatKind::Csv) };
        let error = files.infer(&tasks, &format, 10).await.unwrap_err();
        assert!(error.has_code(&stevedore_types::diagnostic::Code::INVALID_ENCODING), "{error}");
        assert!(
            error.to_string().contains("line 1 ") && error.to_string().contains("ENCODING = "),
            "{error}"
        );
        format.encoding = encoding.to_owned();
        assert_eq!(files.infer(&tasks, &format, 10).await.unwrap(), [format!("{name} BIGINT [{encoding}]")]);
    }
}

#[tokio::test]
async fn differing_column_types_merge_to_a_common_type() {
    let files = Files::new();
    let ints: ArrayRef = Arc::new(Int32Array::from(vec![1]));
    let longs: ArrayRef = Arc::new(Int64Array::from(vec![1]));
    let texts: ArrayRef = Arc::new(StringArray::from(vec!["a"]));
    let a = parquet(vec![("x", ints.clone(), false), ("y", ints, false)]);
    let b = parquet(vec![("z", longs.clone(), false), ("y", texts, false), ("x", longs, false)]);
    let tasks = [
        files.put("a.parquet", a).await,
        files.put("bad.parquet", b"no parquet".to_vec()).await,
        files.put("b.parquet", b).await,
    ];
    let format = FileFormat::defaults(FormatKind::Parquet);
    let store = files.warehouse.store();
    let found = columns_in_order(&tasks, store, &format, false, 1, &files.resources).await.unwrap();
    let expected = [("x", SqlType::Int64), ("y", SqlType::String), ("z", SqlType::Int64)];
    assert_eq!(found, expected.map(|(name, ty)| (name.to_owned(), Some(ty))));
}

#[tokio::test]
async fn parquet_schema_is_inferred_from_footers() {
    let files = Files::new();
    let ids: ArrayRef = Arc::new(Int32Array::from(vec![1, 2, 3]));
    let names: ArrayRef = Arc::new(StringArray::from(vec!["a", "b", "c"]));
    let first = parquet(vec![("id", ids, false), ("name", names, false)]);
    let size = first.len() as u64;
    let a = files.put("a.parquet", first).await;
    let ids: ArrayRef = Arc::new(Int64Array::from(vec![4]));
    let b = files.put("b.parquet", parquet(vec![("id", ids, false)])).await;
    let format = FileFormat::defaults(FormatKind::Parquet);
    let found = files.infer(&[a.clone(), b], &format, 1).await.unwrap();
    assert_eq!(found, ["id BIGINT NOT NULL [a.parquet, b.parquet]", "name VARCHAR [a.parquet]"]);

    let facts = inspect_parquet(&a, files.warehouse.store(), &files.resources).await.unwrap();
    assert_eq!((facts.num_columns, facts.num_rows, facts.num_row_groups), (2, 3, 1));
    assert!(facts.created_by.unwrap().contains("parquet"));
    assert!(facts.serialized_size > 0 && facts.serialized_size < size);
    assert!(facts.max_row_groups_size_compressed > 0 && facts.max_row_groups_size_uncompressed > 0);
    let text = files.put("t.parquet", b"no parquet at all".to_vec()).await;
    let error = inspect_parquet(&text, files.warehouse.store(), &files.resources).await.unwrap_err();
    assert!(error.to_string().contains("file 't.parquet'"), "{error}");
}

#[tokio::test]
async fn files_that_are_checked_in_groups_get_the_results_that_they_get_alone() {
    let (files, mut tasks) = (Files::new(), Vec::new());
    for n in 0..50 {
        // Some files are too large for a group, and some have too few records in their brief head.
        let width = if n < 16 { 1 } else { [1, 1, 40_000, 20, 10_000][n % 5] };
        let text = format!("id,name{n}\n{}", format!("{n},{}\n", "x".repeat(width)).repeat(2));
        tasks.push(files.put(&format!("{n}.csv"), text.into_bytes()).await);
    }
    let (store, format) = (files.warehouse.store(), Some(FileFormat::defaults(FormatKind::Csv)));
    let detect = || detect_all(tasks.clone(), store.clone(), format.clone(), files.resources.clone());
    let found = detect().await.unwrap();
    assert_eq!(found.len(), tasks.len());
    for (task, found) in tasks.iter().zip(found) {
        assert_eq!(
            found.detection,
            super::detection::detect_file(task, store, format.clone(), &files.resources).await.unwrap()
        );
    }
    store.delete(&tasks[20].path).await.unwrap();
    assert!(detect().await.unwrap_err().to_string().contains("20.csv"));
}
