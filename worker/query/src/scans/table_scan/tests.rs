#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, Date32Array, Decimal128Array, Int32Array, Int64Array, ListArray, StringArray,
    StructArray,
};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Field, Float32Type};
use futures::TryStreamExt;
use iceberg::spec::{
    Datum, ListType, Literal, NestedField, PrimitiveType, Schema as IcebergSchema, StructType, Transform,
    Type, UnboundPartitionSpec,
};
use stevedore_proto::v1::{QuerySpec, relation};
use stevedore_types::schema::FIELD_ID;

use crate::test_support::{Fixture, TestTable, column};

fn ints(values: &[i32]) -> ArrayRef {
    Arc::new(Int32Array::from(values.to_vec()))
}

fn texts(values: &[&str]) -> ArrayRef {
    Arc::new(StringArray::from(values.to_vec()))
}

/// Column defaults need format version 3.
fn with_defaults(builder: iceberg::spec::TableMetadataBuilder) -> iceberg::spec::TableMetadataBuilder {
    builder.upgrade_format_version(iceberg::spec::FormatVersion::V3).unwrap()
}

#[tokio::test]
async fn a_table_reads_in_its_sql_types() {
    let fixture = Fixture::new();
    let mut table = TestTable::create(
        &fixture,
        "types",
        vec![
            column("Tiny", "TINYINT"),
            column("big", "BIGINT UNSIGNED"),
            column("e", "VECTOR(2)"),
            column("v", "VARIANT"),
        ],
    );
    let big = Decimal128Array::from(vec![i128::from(u64::MAX), 1]).with_precision_and_scale(20, 0).unwrap();
    let vectors =
        ListArray::from_iter_primitive::<Float32Type, _, _>(vec![Some(vec![Some(1.0), Some(2.0)]), None]);
    table
        .add(
            vec![
                (1, "Tiny", ints(&[1, -5])),
                (2, "big", Arc::new(big)),
                (3, "e", Arc::new(vectors)),
                (4, "v", texts(&["{\"a\":1}", "[]"])),
            ],
            vec![],
        )
        .await;
    let location = table.commit().await;
    let relation = || vec![fixture.table("__rel_0", &location)];
    assert_eq!(
        fixture.rows("SELECT * FROM \"__rel_0\" ORDER BY tiny", relation()).await,
        ["-5|1|∅|[]", "1|18446744073709551615|[1.0, 2.0]|{\"a\":1}"]
    );
    assert_eq!(
        fixture
            .rows(
                "SELECT tiny FROM \"__rel_0\" WHERE __variant_get(v, '[\"a\"]') = 1 AND BIG > 5",
                relation()
            )
            .await,
        ["1"]
    );
    assert_eq!(
        fixture.rows("SELECT l2_distance(e, '[1,2]') FROM \"__rel_0\" WHERE tiny = 1", relation()).await,
        ["0.0"]
    );
}

#[tokio::test]
async fn an_empty_table_has_no_rows() {
    let fixture = Fixture::new();
    let location = TestTable::create(&fixture, "empty", vec![column("a", "INT")]).commit().await;
    let relation = || vec![fixture.table("__rel_0", &location)];
    assert!(fixture.rows("SELECT * FROM \"__rel_0\"", relation()).await.is_empty());
    assert_eq!(fixture.rows("SELECT count(*) FROM \"__rel_0\"", relation()).await, ["0"]);
}

#[tokio::test]
async fn counting_reads_no_data_file_and_pruning_skips_them() {
    let fixture = Fixture::new();
    let mut table = TestTable::create(&fixture, "pruned", vec![column("a", "INT"), column("s", "VARCHAR")]);
    let gone = table
        .add(
            vec![(1, "a", ints(&[1, 2])), (2, "s", texts(&["a", "b"]))],
            vec![(1, Datum::int(1), Datum::int(2))],
        )
        .await;
    table
        .add(
            vec![(1, "a", ints(&[10, 20, 30])), (2, "s", texts(&["x", "y", "z"]))],
            vec![(1, Datum::int(10), Datum::int(30))],
        )
        .await;
    let location = table.commit().await;
    // Any attempt to open the first file now fails.
    fixture.warehouse.file_io().delete(&gone).await.unwrap();
    let relation = || vec![fixture.table("__rel_0", &location)];
    assert_eq!(fixture.rows("SELECT count(*) FROM \"__rel_0\"", relation()).await, ["5"]);
    assert_eq!(
        fixture.rows("SELECT s FROM \"__rel_0\" WHERE a >= 20 ORDER BY a", relation()).await,
        ["y", "z"]
    );
    assert_eq!(
        fixture
            .rows("SELECT s FROM \"__rel_0\" WHERE __cast(a, 'BIGINT') > __cast('25', 'BIGINT')", relation())
            .await,
        ["z"]
    );
    let error = fixture.error("SELECT s FROM \"__rel_0\"", relation()).await;
    assert!(error.contains("1.parquet"), "{error}");
}

#[tokio::test]
async fn columns_are_found_by_field_id() {
    let fixture = Fixture::new();
    let mut table = TestTable::create(&fixture, "evolved", vec![column("a", "INT"), column("b", "VARCHAR")]);
    table.add(vec![(1, "a", ints(&[1])), (2, "b", texts(&["old"]))], vec![]).await;
    // Column a was renamed to b, b was dropped, and c and a new a were added.
    table.map_metadata(|builder| {
        let schema = IcebergSchema::builder()
            .with_schema_id(1)
            .with_fields(vec![
                NestedField::optional(1, "b", Type::Primitive(PrimitiveType::Int)).into(),
                NestedField::optional(3, "c", Type::Primitive(PrimitiveType::Long)).into(),
                NestedField::optional(4, "a", Type::Primitive(PrimitiveType::String)).into(),
            ])
            .build()
            .unwrap();
        builder
            .add_schema(schema)
            .unwrap()
            .set_current_schema(-1)
            .unwrap()
            .remove_properties(&["stevedore.field.1.type".to_owned(), "stevedore.field.2.type".to_owned()])
            .unwrap()
    });
    table
        .add(
            vec![
                (1, "b", ints(&[2])),
                (3, "c", Arc::new(Int64Array::from(vec![7])) as ArrayRef),
                (4, "a", texts(&["new"])),
            ],
            vec![],
        )
        .await;
    let location = table.commit().await;
    assert_eq!(
        fixture
            .rows("SELECT b, c, a FROM \"__rel_0\" ORDER BY b", vec![fixture.table("__rel_0", &location)])
            .await,
        ["1|∅|∅", "2|7|new"]
    );
    assert_eq!(
        fixture
            .rows(
                "SELECT b FROM \"__rel_0\" WHERE a IS NULL AND b < 5",
                vec![fixture.table("__rel_0", &location)]
            )
            .await,
        ["1"]
    );
}

/// A struct field as stored in a file.
fn part(id: i32, name: &str, values: ArrayRef) -> (Arc<Field>, ArrayRef) {
    let field = Field::new(name, values.data_type().clone(), true);
    (Arc::new(field.with_metadata([(FIELD_ID.to_owned(), id.to_string())])), values)
}

#[tokio::test]
async fn fields_of_nested_columns_are_found_by_field_id() {
    let fixture = Fixture::new();
    let columns = vec![column("t", "TUPLE(a INT, b INT)"), column("l", "ARRAY(TUPLE(a INT, b INT))")];
    let mut table = TestTable::create(&fixture, "nested", columns);
    // The table's field ids: t.a is 3, t.b is 4, the element of l is 5, and its fields are 6 and 7.
    let pair =
        |a: i32, b: i32| StructArray::from(vec![part(a, "a", ints(&[1, 2])), part(b, "b", ints(&[10, 20]))]);
    let elements = pair(6, 7);
    let item = Field::new("element", elements.data_type().clone(), true);
    let lists = ListArray::new(Arc::new(item), OffsetBuffer::from_lengths([2, 0]), Arc::new(elements), None);
    table.add(vec![(1, "t", Arc::new(pair(3, 4))), (2, "l", Arc::new(lists))], vec![]).await;
    // Another engine has swapped the names of the two fields and, in the lists, their positions too. Field c is new.
    table.map_metadata(|builder| {
        let int = |id, name: &str| -> Arc<NestedField> {
            NestedField::optional(id, name, Type::Primitive(PrimitiveType::Int)).into()
        };
        let new = NestedField { initial_default: Some(Literal::int(7)), ..NestedField::clone(&int(8, "c")) };
        let pairs = Type::Struct(StructType::new(vec![int(7, "a"), int(6, "b")]));
        let list = Type::List(ListType { element_field: NestedField::list_element(5, pairs, false).into() });
        let tuple = Type::Struct(StructType::new(vec![int(3, "b"), int(4, "a"), new.into()]));
        let fields = [NestedField::optional(1, "t", tuple), NestedField::optional(2, "l", list)];
        let schema = IcebergSchema::builder().with_schema_id(1).with_fields(fields.map(Arc::new)).build();
        with_defaults(builder).add_schema(schema.unwrap()).unwrap().set_current_schema(-1).unwrap()
    });
    let location = table.commit().await;
    let relation = || vec![fixture.table("__rel_0", &location)];
    assert_eq!(
        fixture.rows("SELECT * FROM \"__rel_0\"", relation()).await,
        ["{b: 1, a: 10, c: 7}|[{a: 10, b: 1}, {a: 20, b: 2}]", "{b: 2, a: 20, c: 7}|[]"]
    );
}

#[tokio::test]
async fn files_without_field_ids_use_the_name_mapping() {
    let fixture = Fixture::new();
    let columns = vec![
        column("id", "INT"),
        column("town", "VARCHAR"),
        column("city", "VARCHAR"),
        column("day", "DATE"),
        column("new", "TINYINT"),
        column("t", "TUPLE(a INT, b INT)"),
    ];
    let mut table = TestTable::create(&fixture, "imported", columns);
    table.map_metadata(|builder| {
        let schema = builder.clone().build().unwrap().metadata.current_schema().clone();
        let mut fields = schema.as_struct().fields().to_vec();
        fields[4] =
            NestedField { initial_default: Some(Literal::int(7)), ..fields[4].as_ref().clone() }.into();
        let schema = IcebergSchema::builder().with_schema_id(1).with_fields(fields).build().unwrap();
        // Column city was renamed to town, and a new city was added later.
        let names = r#"[{"field-id":1,"names":["id"]},{"field-id":2,"names":["city","town"]},
                        {"field-id":4,"names":["day"]},
                        {"field-id":6,"names":["t"],"fields":[{"field-id":7,"names":["x"]},{"field-id":8,"names":["a"]}]}]"#;
        let names = [("schema.name-mapping.default".to_owned(), names.to_owned())];
        let builder = with_defaults(builder).add_schema(schema.clone()).unwrap().set_current_schema(-1).unwrap();
        let by_day = UnboundPartitionSpec::builder()
            .add_partition_field(4, "day".to_owned(), Transform::Identity)
            .unwrap()
            .build();
        builder.add_default_partition_spec(by_day).unwrap().set_properties(names.into()).unwrap()
    });
    let day = Some(Literal::date(1));
    table.import(vec![("city", texts(&["Oslo", "Rome"])), ("id", ints(&[1, 2]))], vec![day]).await;
    let pair = |name: &str, values| (Arc::new(Field::new(name, DataType::Int32, true)), ints(values));
    let pairs = StructArray::from(vec![pair("a", &[10]), pair("x", &[20])]);
    table.import(vec![("id", ints(&[3])), ("new", ints(&[5])), ("t", Arc::new(pairs))], vec![None]).await;
    let days = Arc::new(Date32Array::from(vec![2]));
    table.import(vec![("day", days), ("id", ints(&[4]))], vec![Some(Literal::date(2))]).await;
    let location = table.commit().await;
    let relation = || vec![fixture.table("__rel_0", &location)];
    assert_eq!(
        fixture.rows("SELECT * FROM \"__rel_0\" ORDER BY id", relation()).await,
        [
            "1|Oslo|∅|1970-01-02|7|∅",
            "2|Rome|∅|1970-01-02|7|∅",
            "3|∅|∅|∅|7|{a: 20, b: 10}",
            "4|∅|∅|1970-01-03|7|∅"
        ]
    );
    assert_eq!(
        fixture.rows("SELECT day FROM \"__rel_0\" ORDER BY day LIMIT 3", relation()).await,
        ["1970-01-02", "1970-01-02", "1970-01-03"]
    );
    let filtered = "SELECT id FROM \"__rel_0\" WHERE day = '1970-01-02' AND town > 'P' AND new = 7";
    assert_eq!(fixture.rows(filtered, relation()).await, ["2"]);
    assert_eq!(fixture.rows("SELECT id FROM \"__rel_0\" WHERE day IS NULL", relation()).await, ["3"]);
}

#[tokio::test]
async fn rows_deleted_by_position_are_gone() {
    let fixture = Fixture::new();
    let mut table = TestTable::create(&fixture, "positions", vec![column("a", "INT")]);
    let file = table.add(vec![(1, "a", ints(&[0, 1, 2, 3, 4, 5, 6, 7, 8, 9]))], vec![]).await;
    table.add(vec![(1, "a", ints(&[100]))], vec![]).await;
    table.delete_positions(&file, &[1, 4, 5, 6, 7]).await;
    table.delete_positions(&file, &[1, 9]).await;
    let location = table.commit().await;
    let relation = || vec![fixture.table("__rel_0", &location)];
    assert_eq!(
        fixture.rows("SELECT a FROM \"__rel_0\" ORDER BY a", relation()).await,
        ["0", "2", "3", "8", "100"]
    );
    assert_eq!(fixture.rows("SELECT count(*) FROM \"__rel_0\"", relation()).await, ["5"]);
    assert_eq!(
        fixture.rows("SELECT a FROM \"__rel_0\" WHERE a > 2 ORDER BY a", relation()).await,
        ["3", "8", "100"]
    );
}

#[tokio::test]
async fn rows_deleted_by_equality_are_gone_from_older_files_only() {
    let fixture = Fixture::new();
    let mut table = TestTable::create(&fixture, "keys", vec![column("a", "TINYINT"), column("s", "VARCHAR")]);
    table.add(vec![(1, "a", ints(&[1, 2, 3])), (2, "s", texts(&["x", "y", "z"]))], vec![]).await;
    table.delete_keys(1, "a", ints(&[2, 3])).await;
    table.add(vec![(1, "a", ints(&[3, 4])), (2, "s", texts(&["again", "w"]))], vec![]).await;
    let location = table.commit().await;
    let relation = || vec![fixture.table("__rel_0", &location)];
    assert_eq!(fixture.rows("SELECT s FROM \"__rel_0\" ORDER BY s", relation()).await, ["again", "w", "x"]);
    assert_eq!(fixture.rows("SELECT count(*) FROM \"__rel_0\"", relation()).await, ["3"]);
}

#[tokio::test]
async fn table_shares_cover_each_row_once() {
    let fixture = Fixture::new();
    let mut table = TestTable::create(&fixture, "shared", vec![column("a", "INT")]);
    for n in 0..7 {
        table.add(vec![(1, "a", ints(&[10 * n, 10 * n + 1]))], vec![]).await;
    }
    let location = table.commit().await;
    let mut all = Vec::new();
    for part in 0..3 {
        let mut relation = fixture.table("__rel_0", &location);
        if let Some(stevedore_proto::v1::relation::Relation::Table(scan)) = &mut relation.relation {
            (scan.part, scan.parts) = (part, 3);
        }
        let rows = fixture.rows("SELECT a FROM \"__rel_0\"", vec![relation]).await;
        assert!(rows.len() == 4 || rows.len() == 6, "{rows:?}");
        all.extend(rows);
    }
    all.sort_by_key(|row| row.parse::<i32>().unwrap());
    let expected: Vec<String> =
        (0..7).flat_map(|n| [(10 * n).to_string(), (10 * n + 1).to_string()]).collect();
    assert_eq!(all, expected);
}

#[tokio::test]
async fn numbered_rows_have_the_same_numbers_whatever_is_read_of_them() {
    let fixture = Fixture::new();
    let mut table = TestTable::create(&fixture, "numbered", vec![column("a", "INT"), column("s", "VARCHAR")]);
    let bounds = |first: i32, last: i32| vec![(1, Datum::int(first), Datum::int(last))];
    let texts = || texts(&["p", "q", "r", "s"]);
    let file = table.add(vec![(1, "a", ints(&[1, 2, 3, 4])), (2, "s", texts())], bounds(1, 4)).await;
    table.add(vec![(1, "a", ints(&[11, 12, 13, 14])), (2, "s", texts())], bounds(11, 14)).await;
    // The second row of the first file is deleted. The other rows keep their positions.
    table.delete_positions(&file, &[1]).await;
    let location = table.commit().await;
    let numbered = |files: &[u32]| {
        let mut relation = fixture.table("__rel_0", &location);
        if let Some(relation::Relation::Table(scan)) = &mut relation.relation {
            (scan.numbered, scan.files) = (true, files.to_vec());
        }
        vec![relation]
    };
    let all = "SELECT a, __target_row, s FROM \"__rel_0\" ORDER BY a";
    let expected = ["1|0|p", "3|2|r", "4|3|s", "11|0|p", "12|1|q", "13|2|r", "14|3|s"];
    assert_eq!(fixture.rows(all, numbered(&[])).await, expected);
    // Files are distinguished by their indexes.
    let places =
        fixture.rows("SELECT DISTINCT __target_file FROM \"__rel_0\" WHERE a > 10", numbered(&[])).await;
    let second: u32 = places[0].parse().unwrap();
    assert_eq!((places.len(), second < 2), (1, true));
    assert_eq!(fixture.rows(all, numbered(&[second])).await, expected[3..]);
    assert_eq!(fixture.rows(all, numbered(&[1 - second])).await, expected[..3]);
    // No filter is pushed into a file, and none of its columns is needed.
    let filtered = "SELECT __target_row FROM \"__rel_0\" WHERE s = 's' AND a IN (4, 14) ORDER BY 1";
    assert_eq!(fixture.rows(filtered, numbered(&[])).await, ["3", "3"]);
    let counted = "SELECT __target_file, count(*), max(__target_row) FROM \"__rel_0\" GROUP BY 1 ORDER BY 2";
    let counts = [format!("{}|3|3", 1 - second), format!("{second}|4|3")];
    assert_eq!(fixture.rows(counted, numbered(&[])).await, counts);
    assert_eq!(fixture.rows("SELECT count(*) FROM \"__rel_0\"", numbered(&[])).await, ["7"]);
    // The same holds in joins, whichever side is kept in memory.
    let joined =
        "SELECT t.a, t.__target_row FROM \"__rel_0\" t JOIN (VALUES (13), (3)) v(k) ON v.k = t.a ORDER BY 1";
    assert_eq!(fixture.rows(joined, numbered(&[])).await, ["3|2", "13|2"]);
    // Equality deletes do not change the positions of the other rows either.
    let mut table = TestTable::create(&fixture, "keys", vec![column("a", "INT"), column("s", "VARCHAR")]);
    let file = table.add(vec![(1, "a", ints(&[1, 2, 3, 4, 5])), (2, "s", ints_as_texts(5))], vec![]).await;
    table.delete_positions(&file, &[0]).await;
    table.delete_keys(1, "a", ints(&[3])).await;
    let location = table.commit().await;
    let mut relation = fixture.table("__rel_0", &location);
    if let Some(relation::Relation::Table(scan)) = &mut relation.relation {
        scan.numbered = true;
    }
    let all =
        "SELECT s, __target_row, __target_origin_row, __target_added, __target_updated FROM \"__rel_0\"";
    assert_eq!(fixture.rows(all, vec![relation]).await, ["1|1|1|1|1", "3|3|3|1|1", "4|4|4|1|1"]);
}

fn ints_as_texts(count: usize) -> ArrayRef {
    Arc::new(StringArray::from_iter_values((0..count).map(|n| n.to_string())))
}

#[tokio::test]
async fn progress_counts_scanned_files() {
    let fixture = Fixture::new();
    let mut table = TestTable::create(&fixture, "counted", vec![column("a", "INT")]);
    for a in 0..3 {
        table.add(vec![(1, "a", ints(&[a]))], vec![(1, Datum::int(a), Datum::int(a))]).await;
    }
    let relations = vec![fixture.table("t", &table.commit().await)];
    for (sql, fraction) in [("SELECT a FROM t WHERE a > 0", Some(1.0)), ("SELECT a FROM t WHERE a > 2", None)]
    {
        let spec = QuerySpec { sql: sql.into(), relations: relations.clone(), ..QuerySpec::default() };
        let progress = Arc::default();
        let planned = fixture.engine.plan(&spec).await.unwrap().counted_in(&progress);
        fixture.engine.execute(planned).await.unwrap().try_collect::<Vec<_>>().await.unwrap();
        assert_eq!(progress.fraction(), fraction, "{sql}");
    }
}
