//! Tests files from Hive 0.11 to 1.x and other early writers.

use super::*;
use crate::orc::message::{Value, field, write_bytes, write_number};

/// Rewrites the footer fields of an uncompressed file. Returning `None` drops a field.
fn with_footer(file: &Bytes, change: &dyn Fn(u64, Value<'_>) -> Option<Vec<u8>>) -> Bytes {
    let length = usize::from(file[file.len() - 1]);
    let postscript = &file[file.len() - 1 - length..file.len() - 1];
    let all = |mut bytes: &[u8], each: &mut dyn FnMut(u64, Value<'_>, &[u8])| {
        while let Some(field) = field(&mut bytes) {
            each(field.number, field.value, field.written);
        }
    };
    let mut footer_length = 0;
    all(postscript, &mut |number, value, _| {
        if let (1, Value::Number(value)) = (number, value) {
            footer_length = value as usize;
        }
    });
    let end = file.len() - 1 - length;
    let mut out = file[..end - footer_length].to_vec();
    let mut footer = Vec::new();
    all(&file[end - footer_length..end], &mut |number, value, written| match change(number, value) {
        Some(changed) => footer.extend_from_slice(&changed),
        None => footer.extend_from_slice(written),
    });
    out.extend_from_slice(&footer);
    let start = out.len();
    all(postscript, &mut |number, _, written| match number {
        1 => write_number(1, footer.len() as u64, &mut out),
        _ => out.extend_from_slice(written),
    });
    out.push((out.len() - start) as u8);
    out.into()
}

#[test]
fn a_file_of_hive_0_11_is_read() {
    let file = hive();
    let schema = file_schema(&metadata(&file).unwrap()).unwrap();
    let types: Vec<String> = schema.iter().map(|(name, ty, _)| format!("{name} {ty}")).collect();
    assert_eq!(types, ["amount DECIMAL(38, 18)", "day DATE", "at TIMESTAMP", "tiny TINYINT", "text VARCHAR"]);
    let columns = ["amount", "day", "at", "tiny", "text"].map(|name| column(name, None));
    let (rows, errors) = read(&file, &spec(columns.into()));
    assert!(errors.is_empty());
    // Dates and times in the hybrid calendar, in a zone that used local mean time then.
    assert_eq!(rows[0], ["1.200000000000000000", "0001-01-01", "0001-01-01 00:00:00.000000", "1", "a"]);
    assert_eq!(rows[1], ["-0.050000000000000000", "2020-01-01", "2020-01-01 00:00:00.000000", "2", "b"]);
    assert_eq!(rows[2][..3], ["NULL"; 3]);
    let (rows, _) = read(&file, &spec(vec![column("amount", Some("DECIMAL(10, 2)"))]));
    assert_eq!(rows.concat(), ["1.20", "-0.05", "NULL"]);
}

#[test]
fn the_mark_may_stand_at_the_beginning_alone() {
    let file = hive();
    let (size, tail) = (file.len() as u64, file.slice(200..));
    assert!(matches!(read_tail(size, None, &tail).unwrap(), Tail::NeedHead));
    assert!(matches!(read_tail(size, Some(b"ORC"), &tail).unwrap(), Tail::Ready(_)));
    let error = read_tail(size, Some(b"PAR"), &tail).unwrap_err().to_string();
    assert!(error.contains("has another format"), "{error}");
}

#[test]
fn the_calendar_that_a_file_names_counts() {
    // In the Gregorian calendar, this day is in the year 0, which SQL does not support.
    for (calendar, day) in [(1, "0001-01-01"), (2, "2020-01-01")] {
        let file = with_footer(&hive(), &|number, value| match (number, value) {
            // Insert after the row count.
            (6, Value::Number(rows)) => {
                let mut changed = Vec::new();
                write_number(6, rows, &mut changed);
                write_number(11, calendar, &mut changed);
                Some(changed)
            }
            _ => None,
        });
        let (rows, _) = read(&file, &spec(vec![column("day", None)]));
        assert_eq!(rows[0], [day], "calendar {calendar}");
    }
}

#[test]
fn statistics_that_cannot_be_read_are_left_alone() {
    let file = with_footer(&hive(), &|number, value| match (number, value) {
        (6, Value::Number(rows)) => {
            let mut changed = Vec::new();
            // A string where the number of values is expected.
            write_bytes(7, &[10, 1, b'x'], &mut changed);
            write_number(6, rows, &mut changed);
            Some(changed)
        }
        _ => None,
    });
    assert_eq!(read(&file, &spec(vec![column("tiny", None)])).0.concat(), ["1", "2", "NULL"]);
}

#[test]
fn values_without_columns_are_refused_by_name() {
    let file = with_footer(&hive(), &|number, value| match (number, value) {
        (4, Value::Bytes([8, 12, ..])) => {
            let mut changed = Vec::new();
            write_bytes(4, &[8, 4], &mut changed);
            Some(changed)
        }
        _ => None,
    });
    let error = metadata(&file).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported);
    assert!(error.to_string().contains("its values are not structs"), "{error}");
}

#[test]
fn columns_of_old_hive_go_by_position_and_no_other_file_does() {
    let renamed = |names: &'static [&'static str]| {
        with_footer(&hive(), &|number, value| match (number, value) {
            (4, Value::Bytes([8, 12, ..])) => {
                let mut changed = vec![8, 12, 18, 5, 1, 2, 3, 4, 5];
                names.iter().for_each(|name| write_bytes(3, name.as_bytes(), &mut changed));
                let mut outer = Vec::new();
                write_bytes(4, &changed, &mut outer);
                Some(outer)
            }
            _ => None,
        })
    };
    let old = renamed(&["_col0", "_col1", "_col2", "_col3", "_col4"]);
    let mut wanted = spec(vec![column("price", Some("DECIMAL(5, 2)")), column("since", Some("DATE"))]);
    wanted.format.missing_field_as = MissingFieldAs::FieldDefault;
    wanted.of_table = true;
    assert_eq!(read(&old, &wanted).0[0], ["1.20", "0001-01-01"]);
    for file in [hive(), renamed(&["_col0", "_col1", "_col2", "_col3", "x"])] {
        let error = decode(&file, &wanted).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::BadData);
        assert!(error.to_string().contains(") is a column of the table (price, since)"), "{error}");
    }
    // A table with these names matches them by name.
    let mut wanted = spec(vec![column("_col3", None)]);
    wanted.of_table = true;
    assert_eq!(read(&old, &wanted).0[0], ["1"]);
}
