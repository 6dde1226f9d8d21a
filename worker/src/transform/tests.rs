#![allow(clippy::unwrap_used, clippy::expect_used)]

mod bad_rows;

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, RecordBatch, StringArray};
use arrow::datatypes::{Field, Schema};
use stevedore_decode::spec::{ColumnSource, DecodeSpec, DecodedBatch, OutputColumn};
use stevedore_query::scans::stage_scan::StageFile;
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;

use super::{HivePartitions, Transform, TransformRequest};
use crate::test_support::{Fixture, column, text_rows};

fn table(columns: Vec<Column>) -> TableSchema {
    let columns =
        columns.into_iter().enumerate().map(|(i, column)| Column { id: i as i32 + 1, ..column }).collect();
    TableSchema { columns }
}

async fn compile(
    fixture: &Fixture,
    kind: FormatKind,
    sql: &str,
    table: &TableSchema,
    field_ids: &[i32],
) -> stevedore_types::Result<Transform> {
    compile_with(fixture, kind, sql, table, field_ids, &HivePartitions::default()).await
}

async fn compile_with(
    fixture: &Fixture,
    kind: FormatKind,
    sql: &str,
    table: &TableSchema,
    field_ids: &[i32],
    folders: &HivePartitions,
) -> stevedore_types::Result<Transform> {
    let format = FileFormat::defaults(kind);
    let settings = HashMap::new();
    let request = TransformRequest {
        format: &format,
        case_sensitive: false,
        sql,
        relation: "__rel_0",
        source_columns: &[("A".to_owned(), SqlType::Int64), ("b".to_owned(), SqlType::String)],
        table,
        field_ids,
        settings: &settings,
        disable_variant_check: false,
        lossless: false,
        evolves: false,
        folders,
    };
    Transform::compile(&fixture.engine, request, &Default::default()).await
}

/// Simulates a decoder's output for string columns, cast according to the spec.
fn decoded(spec: &DecodeSpec, columns: Vec<Vec<Option<&str>>>) -> DecodedBatch {
    let arrays: Vec<ArrayRef> = spec
        .columns
        .iter()
        .zip(&columns)
        .map(|(column, values)| {
            let text: ArrayRef = Arc::new(StringArray::from(values.clone()));
            let from = SqlType::String.to_field("", true);
            stevedore_decode::cast::try_cast(&text, &from, column.ty.as_ref().unwrap(), &spec.cast).unwrap()
        })
        .collect();
    let fields: Vec<Field> =
        spec.columns.iter().map(|c| c.ty.as_ref().unwrap().to_field(&c.name, true)).collect();
    let rows = columns.first().map_or(0, Vec::len);
    DecodedBatch {
        batch: RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays).unwrap(),
        row_numbers: (0..rows as u64).collect(),
        lines: (0..rows as u64).map(|row| row * 2 + 1).collect(),
        defaulted: vec![None; spec.columns.len()],
        errors: Vec::new(),
        kept_faults: Vec::new(),
        member: None,
        input_bytes: 1,
    }
}

fn apply(transform: &Transform, batch: DecodedBatch) -> (Vec<String>, Vec<(u64, String)>) {
    apply_of(transform, batch, "dir/f.csv")
}

fn apply_of(transform: &Transform, batch: DecodedBatch, path: &str) -> (Vec<String>, Vec<(u64, String)>) {
    let file = StageFile {
        name: path.into(),
        last_modified_ms: 1_600_000_000_000,
        folders: stevedore_types::location::hive_partitions::folder_values(path),
    };
    let super::TableRows { batch, errors, .. } = transform.table_rows(batch, &file).unwrap();
    assert_eq!(&batch.schema(), &transform.schema);
    (text_rows(&[batch]), errors.into_iter().map(|error| (error.line, error.message())).collect())
}

#[tokio::test]
async fn without_a_select_columns_are_decoded_in_their_types() {
    let fixture = Fixture::new();
    let table = table(vec![
        column("a", "INT"),
        Column { default: Some("'x' || 'y'".into()), ..column("b", "VARCHAR") },
    ]);
    let transform = compile(&fixture, FormatKind::Csv, "", &table, &[]).await.unwrap();
    assert_eq!(transform.spec().record_fields, Some(2));
    assert_eq!(
        transform.spec().columns[0],
        OutputColumn {
            name: "a".into(),
            ty: Some(SqlType::Int32),
            source: ColumnSource::Position(0),
            nullable: true,
            has_default: false
        }
    );
    let mut batch = decoded(transform.spec(), vec![vec![Some("1"), Some("2")], vec![None, Some("b")]]);
    batch.defaulted[1] = Some(BooleanArray::from(vec![true, false]));
    assert_eq!(apply(&transform, batch), (vec!["1|xy".to_owned(), "2|b".to_owned()], vec![]));
}

#[tokio::test]
async fn columns_that_are_not_loaded_get_their_default_for_each_row() {
    let fixture = Fixture::new();
    let table = table(vec![
        Column { default: Some("uuid()".into()), ..column("id", "VARCHAR") },
        column("a", "INT"),
        column("c", "DOUBLE"),
        Column { default: Some("now()".into()), ..column("t", "TIMESTAMP") },
    ]);
    let transform = compile(&fixture, FormatKind::Csv, "", &table, &[2]).await.unwrap();
    let (rows, errors) = apply(&transform, decoded(transform.spec(), vec![vec![Some("1"), Some("2")]]));
    assert!(errors.is_empty());
    let cells: Vec<Vec<&str>> = rows.iter().map(|row| row.split('|').collect()).collect();
    assert_ne!(cells[0][0], cells[1][0]);
    assert_eq!((cells[0][1], cells[0][2]), ("1", "∅"));
    assert_eq!(cells[0][3], cells[1][3]);
}

#[tokio::test]
async fn a_column_that_is_only_cast_is_decoded_in_that_type() {
    let fixture = Fixture::new();
    let table = table(vec![column("a", "BIGINT"), column("b", "VARCHAR"), column("c", "DATE")]);
    let sql = "SELECT __cast(\"$3\", 'INT'), \"$1\", __cast(upper(\"$2\"), 'DATE') FROM \"__rel_0\"";
    let transform = compile(&fixture, FormatKind::Csv, sql, &table, &[]).await.unwrap();
    let wanted: Vec<(ColumnSource, Option<SqlType>)> =
        transform.spec().columns.iter().map(|c| (c.source.clone(), c.ty.clone())).collect();
    assert_eq!(
        wanted,
        [
            (ColumnSource::Position(0), Some(SqlType::String)),
            (ColumnSource::Position(1), Some(SqlType::String)),
            (ColumnSource::Position(2), Some(SqlType::Int32)),
        ]
    );
    let batch = decoded(
        transform.spec(),
        vec![vec![Some("x"), Some("y")], vec![Some("2024-01-02"), Some("no")], vec![Some("5"), Some("6")]],
    );
    let (rows, errors) = apply(&transform, batch);
    assert_eq!(rows, ["5|x|2024-01-02"]);
    assert_eq!(errors.len(), 1);
    assert_eq!(errors[0].0, 3);
    assert!(errors[0].1.starts_with("invalid value 'NO' for column 3 (c DATE)"), "{errors:?}");
}

#[tokio::test]
async fn bad_rows_are_found_and_the_others_load() {
    let fixture = Fixture::new();
    let table = table(vec![column("a", "INT"), Column { nullable: false, ..column("b", "TINYINT") }]);
    let sql = "SELECT __cast(\"$1\", 'INT') + 1, __cast(\"$1\", 'INT') * 10 FROM \"__rel_0\"";
    let transform = compile(&fixture, FormatKind::Csv, sql, &table, &[]).await.unwrap();
    let values = vec![Some("1"), Some("bad"), None, Some("2"), Some("50"), Some("worse"), Some("3")];
    let (rows, errors) = apply(&transform, decoded(transform.spec(), vec![values]));
    assert_eq!(rows, ["2|10", "3|20", "4|30"]);
    let lines: Vec<u64> = errors.iter().map(|(line, _)| *line).collect();
    assert_eq!(lines, [3, 5, 9, 11]);
    assert_eq!(errors[0].1, "invalid value 'bad' for column 1 (a INT): invalid digit");
    assert_eq!(errors[1].1, "NULL is not allowed for column 2 (b TINYINT NOT NULL)");
    assert!(errors[2].1.starts_with("invalid value '500' for column 2 (b TINYINT)"), "{}", errors[2].1);
}

#[tokio::test]
async fn what_an_expression_cannot_compute_is_an_error_of_its_row_and_column() {
    let fixture = Fixture::new();
    let table = table(vec![column("a", "BIGINT"), column("b", "VARCHAR"), column("c", "BIGINT")]);
    let sql = "SELECT __cast(\"$1\", 'BIGINT') + 1, regexp_replace('abc', \"$2\", ''), \
        length(lpad('a', __cast(\"$3\", 'BIGINT'), 'x')) FROM \"__rel_0\" WHERE __cast(\"$1\", 'BIGINT') > 0";
    let transform = compile(&fixture, FormatKind::Csv, sql, &table, &[]).await.unwrap();
    let columns = vec![
        vec![Some("1"), Some("9223372036854775807"), Some("3"), Some("4"), Some("x"), Some("6"), Some("7")],
        vec![Some("a"), Some("a"), Some("x("), Some("a"), Some("a"), Some("b"), None],
        // The last two values exceed the memory limit together, but not individually.
        vec![
            Some("3"),
            Some("3"),
            Some("3"),
            Some("1000000000"),
            Some("3"),
            Some("40000000"),
            Some("40000000"),
        ],
    ];
    let (rows, errors) = apply(&transform, decoded(transform.spec(), columns));
    assert_eq!(rows, ["2|bc|3", "7|ac|40000000", "8|∅|40000000"]);
    let messages: Vec<&str> = errors.iter().map(|(_, message)| message.as_str()).collect();
    assert_eq!(
        messages,
        [
            "column 1 (a BIGINT): 9223372036854775807 + 1 is out of range for BIGINT",
            "column 2 (b VARCHAR): invalid regular expression 'x(': unclosed group",
            "column 3 (c BIGINT): the result of lpad would take more than 64 MiB",
            "invalid value 'x' for BIGINT: invalid digit, in the WHERE clause",
        ]
    );
}

#[tokio::test]
async fn where_comes_first_and_metadata_is_there() {
    let fixture = Fixture::new();
    let table = table(vec![column("a", "INT"), column("f", "VARCHAR"), column("n", "BIGINT")]);
    let sql = "SELECT \"$1\", metadata$filename, METADATA$FILE_ROW_NUMBER FROM \"__rel_0\" AS s WHERE s.\"$2\" = 'ok'";
    let transform = compile(&fixture, FormatKind::Csv, sql, &table, &[]).await.unwrap();
    let batch = decoded(
        transform.spec(),
        vec![vec![Some("bad"), Some("1"), Some("x")], vec![Some("no"), Some("ok"), Some("ok")]],
    );
    let (rows, errors) = apply(&transform, batch);
    assert_eq!(rows, ["1|dir/f.csv|1"]);
    assert_eq!(errors, [(5, "invalid value 'x' for column 1 (a INT): invalid digit".to_owned())]);
}

#[tokio::test]
async fn named_formats_go_by_name_in_any_case() {
    let fixture = Fixture::new();
    let table = table(vec![column("x", "INT"), column("y", "VARCHAR")]);
    let sql = "SELECT a, __variant_get(\"$1\", '[\"b\"]') FROM \"__rel_0\"";
    let transform = compile(&fixture, FormatKind::Parquet, sql, &table, &[]).await.unwrap();
    let sources: Vec<ColumnSource> = transform.spec().columns.iter().map(|c| c.source.clone()).collect();
    assert_eq!(sources, [ColumnSource::Name("A".into()), ColumnSource::WholeRow]);
    let batch = decoded(transform.spec(), vec![vec![Some("7")], vec![Some("{\"A\":7,\"b\":\"v\"}")]]);
    assert_eq!(apply(&transform, batch), (vec!["7|v".to_owned()], vec![]));

    let transform = compile(&fixture, FormatKind::Ndjson, "SELECT p, upper(q) FROM \"__rel_0\"", &table, &[])
        .await
        .unwrap();
    let types: Vec<Option<SqlType>> = transform.spec().columns.iter().map(|c| c.ty.clone()).collect();
    assert_eq!(types, [Some(SqlType::Int32), Some(SqlType::Variant)]);
    let batch = decoded(transform.spec(), vec![vec![Some("7")], vec![Some("\"abc\"")]]);
    assert_eq!(apply(&transform, batch), (vec!["7|ABC".to_owned()], vec![]));
}

#[tokio::test]
async fn what_a_transform_may_not_hold_is_refused_by_name() {
    let fixture = Fixture::new();
    let table = table(vec![column("a", "BIGINT")]);
    for (sql, what) in [
        ("SELECT count(\"$1\") FROM \"__rel_0\"", "an aggregate"),
        ("SELECT DISTINCT \"$1\" FROM \"__rel_0\"", "DISTINCT"),
        ("SELECT \"$1\" FROM \"__rel_0\" ORDER BY 1", "ORDER BY"),
        ("SELECT \"$1\" FROM \"__rel_0\" LIMIT 1", "LIMIT"),
        ("SELECT \"$1\" FROM \"__rel_0\" UNION ALL SELECT \"$1\" FROM \"__rel_0\"", "a set operation"),
        ("SELECT row_number() OVER () FROM \"__rel_0\"", "a window function"),
        ("SELECT \"$1\", \"$2\" FROM \"__rel_0\"", "returns 2 columns, but 1 are expected"),
        ("SELECT *, 1 FROM \"__rel_0\"", "leave no target column for *"),
        ("SELECT __cast(__cast(\"$1\", 'DATE'), 'BOOLEAN') FROM \"__rel_0\"", "cannot cast DATE to BOOLEAN"),
        ("SELECT nope FROM \"__rel_0\"", "column 'nope' does not exist"),
    ] {
        let error = compile(&fixture, FormatKind::Csv, sql, &table, &[]).await.unwrap_err().to_string();
        assert!(error.contains(what), "{sql}: {error}");
    }
}

fn folders(names: &[&str], records_lack_them: bool) -> HivePartitions {
    HivePartitions { names: names.iter().map(|name| (*name).to_owned()).collect(), records_lack_them }
}

#[tokio::test]
async fn a_folder_stands_in_for_a_column_that_rows_lack() {
    let fixture = Fixture::new();
    let table = table(vec![column("a", "INT"), Column { nullable: false, ..column("Year", "INT") }]);
    let folders = folders(&["year"], false);
    let transform = compile_with(&fixture, FormatKind::Ndjson, "", &table, &[], &folders).await.unwrap();
    assert!(transform.spec().columns[1].has_default);
    let rows = || {
        let mut rows = decoded(transform.spec(), vec![vec![Some("1"), Some("2")], vec![Some("7"), None]]);
        rows.defaulted[1] = Some(BooleanArray::from(vec![false, true]));
        rows
    };
    assert_eq!(
        apply_of(&transform, rows(), "year=2024/f"),
        (vec!["1|7".to_owned(), "2|2024".to_owned()], vec![])
    );
    for (path, why) in
        [("year=old/f", "in the directory 'year=old'"), ("f", "neither in the file nor in a directory")]
    {
        let (good, errors) = apply_of(&transform, rows(), path);
        assert_eq!((good, errors.len()), (vec!["1|7".to_owned()], 1));
        assert!(errors[0].1.contains(why), "{errors:?}");
    }
}

#[tokio::test]
async fn folder_columns_take_no_field_of_short_records() {
    let fixture = Fixture::new();
    let table = table(vec![column("year", "INT"), column("a", "INT"), column("b", "VARCHAR")]);
    let of = async |lacking| {
        let folders = folders(&["year"], lacking);
        compile_with(&fixture, FormatKind::Csv, "", &table, &[], &folders).await.unwrap()
    };
    assert_eq!(of(false).await.spec().record_fields, Some(3));
    let transform = of(true).await;
    assert_eq!((transform.spec().record_fields, transform.spec().numbers.as_slice()), (Some(2), &[2, 3][..]));
    let rows = decoded(transform.spec(), vec![vec![Some("1")], vec![Some("x")]]);
    assert_eq!(apply_of(&transform, rows, "year=2024/f"), (vec!["2024|1|x".to_owned()], vec![]));
}

#[tokio::test]
async fn a_select_reads_folders_and_its_where_says_which_files_are_wanted() {
    let fixture = Fixture::new();
    let table = table(vec![column("a", "BIGINT"), column("month", "VARCHAR"), column("next", "INT")]);
    let sql = "SELECT \"a\", \"month\", \"month\" + 1 FROM \"__rel_0\" WHERE \"month\" = 1 AND \"a\" > 0";
    let folders = folders(&["month"], false);
    let transform = compile_with(&fixture, FormatKind::Parquet, sql, &table, &[], &folders).await.unwrap();
    let rows = || decoded(transform.spec(), vec![vec![Some("1"), Some("-1")]]);
    assert_eq!(apply_of(&transform, rows(), "month=01/f"), (vec!["1|01|2".to_owned()], vec![]));
    assert_eq!(apply_of(&transform, rows(), "month=02/f"), (vec![], vec![]));
    let file = |path: &str| {
        let folders = stevedore_types::location::hive_partitions::folder_values(path);
        Arc::new(StageFile { name: path.into(), last_modified_ms: 0, folders })
    };
    let files = ["month=1/f", "month=02/f", "month=01/f", "f"].map(file);
    assert_eq!(transform.wanted_files(&files), Some(vec![true, false, true, false]));
}

#[tokio::test]
async fn rows_keep_their_numbers_when_others_are_filtered_or_rejected() {
    let table = table(vec![column("a", "TINYINT")]);
    let sql = "SELECT \"$1\" FROM \"__rel_0\" WHERE __cast(\"$1\", 'INT') > 0";
    let transform = compile(&Fixture::new(), FormatKind::Csv, sql, &table, &[]).await.unwrap();
    let batch = decoded(transform.spec(), vec![["0", "1", "x", "3", "400", "-5", "6"].map(Some).to_vec()]);
    let file = StageFile { name: "f.csv".into(), last_modified_ms: 0, folders: Default::default() };
    let rows = transform.table_rows(batch, &file).unwrap();
    assert_eq!(rows.row_numbers, [1, 3, 6]);
    assert!(rows.rejected().map(|row| (row.row, row.raw_record)).eq([(Some(3), None), (Some(5), None)]));
    assert_eq!(text_rows(&[rows.batch]), ["1", "3", "6"]);
}

#[tokio::test]
async fn a_typed_row_becomes_json_only_if_it_is_read_whole() {
    let fixture = Fixture::new();
    let table = table(vec![column("v", "VARIANT")]);
    for (item, is_json) in [(r#"__variant_get("$1", '["A"]')"#, false), (r#""$1""#, true)] {
        let sql = format!(r#"SELECT {item} FROM "__rel_0""#);
        let transform = compile(&fixture, FormatKind::Parquet, &sql, &table, &[]).await.unwrap();
        assert_eq!(transform.spec().columns[0].ty == Some(SqlType::Variant), is_json, "{item}");
    }
}
