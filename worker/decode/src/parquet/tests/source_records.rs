//! The raw records of rejected rows.

use super::*;
use crate::source_records::SourceRecords;

fn raw_records(columns: Vec<(&str, ArrayRef)>, spec: DecodeSpec) -> Vec<String> {
    let spec = DecodeSpec { keeps_records: true, ..spec };
    let batches = decode(&write(&RecordBatch::try_from_iter(columns).unwrap(), 3), &spec).unwrap();
    let format = |mut batch| SourceRecords::detach(&mut batch).unwrap().format(&batch.errors, &spec).unwrap();
    batches.into_iter().flat_map(format).collect()
}

#[test]
fn a_record_has_every_column_as_it_is_in_the_file() {
    let lists = ListArray::from_iter_primitive::<Int32Type, _, _>((0..4).map(|n| Some([Some(n), None])));
    let columns: Vec<(&str, ArrayRef)> = vec![
        ("n", Arc::new(Int32Array::from(vec![1, 200, 3, 400]))),
        ("a\"b", Arc::new(DictionaryArray::<Int8Type>::from_iter([None, Some("NA"), None, None]))),
        ("list", Arc::new(lists)),
    ];
    let mut spec = spec(vec![column("n", Some("TINYINT"))]);
    spec.format.null_if = vec!["NA".into()];
    let expected = [r#"{"n":200,"a\"b":"NA","list":[1,null]}"#, r#"{"n":400,"a\"b":null,"list":[3,null]}"#];
    assert_eq!(raw_records(columns, spec), expected);
}

#[test]
fn a_value_outside_its_sql_type_is_not_shown_as_null() {
    let times = Arc::new(TimestampMillisecondArray::from(vec![0, i64::MAX]));
    assert_eq!(
        raw_records(vec![("t", times)], spec(vec![column("t", None)])),
        [r#"{"t":"9223372036854775807"}"#]
    );
}

#[test]
fn a_long_record_is_cut() {
    let texts = Arc::new(StringArray::from(vec!["x".repeat(100_000)]));
    let records = raw_records(vec![("a", texts)], spec(vec![column("a", Some("INT"))]));
    assert!(records[0].len() == 64 << 10 && records[0].ends_with("xx…[truncated]"));
}
