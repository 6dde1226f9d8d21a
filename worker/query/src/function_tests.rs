#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, Date32Array, Int64Array, RecordBatch, StringArray};
use futures::TryStreamExt;
use stevedore_proto::v1::QuerySpec;
use stevedore_types::datetime_pattern::HINT;
use stevedore_types::sql_type::SqlType;

use crate::test_support::{Fixture, rows_relation, text_rows};

const NULL: &str = "∅";

/// Runs `SELECT <expression>` for each entry and compares the single result.
async fn check(timezone: &str, table: &[(&str, &str)]) {
    let fixture = Fixture::new();
    let settings: HashMap<String, String> = [("timezone".to_owned(), timezone.to_owned())].into();
    let mut wrong = Vec::new();
    for (expression, expected) in table {
        let spec = QuerySpec {
            sql: format!("SELECT {expression}"),
            settings: settings.clone(),
            ..QuerySpec::default()
        };
        let result = async { fixture.engine.query(&spec).await?.try_collect::<Vec<RecordBatch>>().await };
        match result.await {
            Ok(batches) if text_rows(&batches) == [*expected] => {}
            Ok(batches) => wrong.push(format!("{expression} = {:?}, not {expected}", text_rows(&batches))),
            Err(error) if *expected == format!("error: {error}") => {}
            Err(error) => wrong.push(format!("{expression} fails: {error}, not {expected}")),
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

const D: &str = "__cast('2024-02-29', 'DATE')";
const T: &str = "__cast('2024-02-29 23:30:15.25', 'TIMESTAMP')";

/// Substitutes a DATE for `$d` and a TIMESTAMP for `$t`.
async fn check_dates(timezone: &str, table: &[(&str, &str)]) {
    let table: Vec<(String, &str)> =
        table.iter().map(|(sql, expected)| (sql.replace("$d", D).replace("$t", T), *expected)).collect();
    let table: Vec<(&str, &str)> = table.iter().map(|(sql, expected)| (sql.as_str(), *expected)).collect();
    check(timezone, &table).await;
}

#[tokio::test]
async fn date_part_extraction() {
    check_dates(
        "UTC",
        &[
            ("to_year($d)", "2024"),
            ("year($t)", "2024"),
            ("quarter($d)", "1"),
            ("month($d)", "2"),
            ("day($d)", "29"),
            ("dayofmonth($t)", "29"),
            ("dayofyear($d)", "60"),
            ("dayofweek($d)", "4"),
            ("to_day_of_week(__cast('2024-03-03', 'DATE'))", "7"),
            ("week(__cast('2021-01-03', 'DATE'))", "53"),
            ("weekofyear($d)", "9"),
            ("hour($t)", "23"),
            ("minute($t)", "30"),
            ("second($t)", "15"),
            ("hour($d)", "0"),
            ("to_yyyymm($d)", "202402"),
            ("to_yyyymmdd($d)", "20240229"),
            ("to_yyyymmddhh($t)", "2024022923"),
            ("to_yyyymmddhhmmss($t)", "20240229233015"),
            ("to_unix_timestamp($t)", "1709249415"),
            ("year('1999-12-31')", "1999"),
            ("year(NULL)", NULL),
            ("year(true)", "error: year: cannot cast BOOLEAN to TIMESTAMP"),
            ("year()", "error: year takes 1 argument, not 0"),
        ],
    )
    .await;
}

#[tokio::test]
async fn the_calendar_is_that_of_the_session() {
    // 23:30 in Tokyo is 14:30 UTC. In Berlin, 02:30 does not exist on 2024-03-31 and occurs twice on 2024-10-27.
    check_dates(
        "Asia/Tokyo",
        &[
            ("hour($t)", "23"),
            ("to_unix_timestamp($t)", "1709217015"),
            ("to_start_of_day($t)", "2024-02-28T15:00:00Z"),
            ("date_trunc('day', $t)", "2024-02-28T15:00:00Z"),
            ("date_trunc('hour', $t)", "2024-02-29T14:00:00Z"),
            ("to_string($t, '%Y-%m-%d %H:%M %z')", "2024-02-29 23:30 +0900"),
            ("to_timestamp('29.02.2024 23', '%d.%m.%Y %H')", "2024-02-29T14:00:00Z"),
            ("to_timestamp('2024-02-29 +00:00', '%Y-%m-%d %:z')", "2024-02-29T00:00:00Z"),
            ("extract(hour from $t)", "23"),
            ("date_part('dow', $t)", "4"),
            ("extract(hour from interval '3 hours')", "3"),
            ("extract(epoch from $t)", "1709217015.25"),
            ("timezone()", "Asia/Tokyo"),
            ("today() = __cast(now(), 'DATE')", "true"),
        ],
    )
    .await;
    check(
        "Europe/Berlin",
        &[
            ("date_add('day', 1, __cast('2024-03-30 12:00:00', 'TIMESTAMP'))", "2024-03-31T10:00:00Z"),
            ("date_add('hour', 24, __cast('2024-03-30 12:00:00', 'TIMESTAMP'))", "2024-03-31T11:00:00Z"),
            ("to_start_of_hour(__cast('2024-10-27 01:30:00Z', 'TIMESTAMP'))", "2024-10-27T01:00:00Z"),
            (
                "date_diff('hour', __cast('2024-03-31 00:00:00', 'TIMESTAMP'), \
                 __cast('2024-04-01 00:00:00', 'TIMESTAMP'))",
                "23",
            ),
        ],
    )
    .await;
}

#[tokio::test]
async fn date_arithmetic() {
    check_dates(
        "UTC",
        &[
            ("date_add('year', 1, $d)", "2025-02-28"),
            ("date_add('quarter', 1, $d)", "2024-05-29"),
            ("date_add('month', 1, __cast('2024-01-31', 'DATE'))", "2024-02-29"),
            ("date_add('week', 2, $d)", "2024-03-14"),
            ("date_add('hour', 1, $d)", "2024-02-29T01:00:00Z"),
            ("date_sub('day', 29, $d)", "2024-01-31"),
            ("date_sub('second', 15, $t)", "2024-02-29T23:30:00.250Z"),
            ("add_months($d, -12)", "2023-02-28"),
            ("subtract_years($t, 4)", "2020-02-29T23:30:15.250Z"),
            ("add_days(NULL, 1)", NULL),
            ("date_add('year', NULL, $d)", NULL),
            ("date_diff('year', $d, __cast('2025-01-01', 'DATE'))", "1"),
            ("date_diff('month', $d, __cast('2024-03-01', 'DATE'))", "1"),
            ("date_diff('week', __cast('2024-03-03', 'DATE'), __cast('2024-03-04', 'DATE'))", "1"),
            ("date_diff('day', $d, __cast('2024-02-01', 'DATE'))", "-28"),
            ("date_diff('hour', $d, $t)", "23"),
            ("datediff('minute', $t, $t)", "0"),
            ("date_between('year', $d, __cast('2025-01-01', 'DATE'))", "0"),
            ("date_between('month', __cast('2024-03-31', 'DATE'), $d)", "-1"),
            ("date_between('day', $t, __cast('2024-03-01 23:00:00', 'TIMESTAMP'))", "0"),
            ("months_between(__cast('2024-03-31', 'DATE'), $d)", "1.0"),
            ("round(months_between($d, __cast('2024-01-15', 'DATE')), 4)", "1.4516"),
            ("add_years($d, 9000)", "error: add_years of '2024-02-29': out of range"),
            ("add_days($d, 9223372036854775807)", "error: add_days of '2024-02-29': out of range"),
            (
                "date_add('fortnight', 1, $d)",
                "error: 'fortnight' is not a valid unit for date_add; valid units are year, quarter, month, week, day, hour, minute, second",
            ),
        ],
    )
    .await;
}

#[tokio::test]
async fn dates_are_rounded() {
    check_dates(
        "UTC",
        &[
            ("date_trunc('month', $d)", "2024-02-01"),
            ("date_trunc('week', __cast('2022-07-07', 'DATE'))", "2022-07-04"),
            ("date_trunc('quarter', $t)", "2024-01-01T00:00:00Z"),
            ("date_trunc('minute', $t)", "2024-02-29T23:30:00Z"),
            ("to_start_of_year($t)", "2024-01-01"),
            ("to_start_of_iso_year(__cast('2021-01-03', 'DATE'))", "2019-12-30"),
            ("to_start_of_quarter($d)", "2024-01-01"),
            ("to_start_of_month($t)", "2024-02-01"),
            ("to_start_of_week($d)", "2024-02-25"),
            ("to_start_of_week($d, 1)", "2024-02-26"),
            ("to_monday($t)", "2024-02-26"),
            ("to_start_of_second($t)", "2024-02-29T23:30:15Z"),
            ("to_start_of_fifteen_minutes($t)", "2024-02-29T23:30:00Z"),
            ("time_slot($t)", "2024-02-29T23:30:00Z"),
            ("last_day(__cast('2024-11-13', 'DATE'))", "2024-11-30"),
            ("last_day($t, 'year')", "2024-12-31"),
            ("last_day($d, 'week')", "2024-03-03"),
            (
                "last_day($d, 'hour')",
                "error: 'hour' is not a valid unit for last_day; valid units are year, quarter, month, week",
            ),
            ("next_day($d, 'thursday')", "2024-03-07"),
            ("next_day($d, 'Fri')", "2024-03-01"),
            ("previous_day($t, 'thursday')", "2024-02-22"),
            ("next_day($d, 'noday')", "error: next_day of 'noday': not a valid day of the week"),
            ("next_day($d, NULL)", NULL),
        ],
    )
    .await;
}

#[tokio::test]
async fn dates_are_read_and_written_by_a_format() {
    check_dates(
        "UTC",
        &[
            ("to_date('12/25/2022', '%m/%d/%Y')", "2022-12-25"),
            ("str_to_date('2022-12-25')", "2022-12-25"),
            ("to_timestamp('2022/01/02T01:12:00-07:00', '%Y/%m/%dT%H:%M:%S%::z')", "2022-01-02T08:12:00Z"),
            ("to_datetime('1.2.2024 4pm', '%d.%m.%Y %I%p')", "2024-02-01T16:00:00Z"),
            ("to_timestamp('1700000000', '%s')", "2023-11-14T22:13:20Z"),
            ("to_timestamp(1700000000123, 3)", "2023-11-14T22:13:20.123Z"),
            ("to_timestamp(1, 2)", "error: to_timestamp of '1': the scale 2 is not 0, 3 or 6"),
            ("to_date('31.02.2024', '%d.%m.%Y')", "error: to_date of '31.02.2024': does not match the format '%d.%m.%Y'"),
            ("try_to_date('31.02.2024', '%d.%m.%Y')", NULL),
            ("try_to_timestamp('x', '%Y')", NULL),
            ("to_date('x', '%Q')", &format!("error: '%Q' is not a valid format for to_date: it has an unknown element at '%Q'; {HINT}")),
            ("to_date(NULL, '%Y')", NULL),
            ("to_date('2022-12-25')", "2022-12-25"),
            ("date_format($d, '%d/%m/%y')", "29/02/24"),
            ("to_varchar($t, '%H:%M:%S%.3f')", "23:30:15.250"),
            ("to_char($t, '%A')", "Thursday"),
            ("to_string(12)", "12"),
            ("to_varchar($d)", "2024-02-29"),
            ("to_char(1.5, '9.9')", "error: not supported yet: formatting a number with a format string; use to_string(n) to convert it, and round(n, d) to round it"),
        ],
    )
    .await;
}

#[tokio::test]
async fn text_and_bytes_are_hashed() {
    check(
        "UTC",
        &[
            ("md5('Abc')", "35593b7ce5020eae3ca68fd5b6f3e031"),
            ("md5('ß😀山')", "b814c09d48b62faafc315df44a35863e"),
            ("md5(NULL)", NULL),
            ("sha('Abc')", "915858afa2278f25527f192038108346164b47f2"),
            ("sha2('Abc', 0)", "06d90109c8cce34ec0c776950465421e176f08b831a938b3c6e76cb7bee8790b"),
            ("sha2('Abc', 224)", "11d86770f501294c6b395942a39f60fe286a15e06282abcb2294cfa0"),
            ("right(sha2('Abc', 384), 32)", "f7792e1aa1745e052ef8ed56b920e49e"),
            ("right(sha2('Abc', 512), 32)", "cfa5d7b3cdc8aea4c4e81e56a0fc9934"),
            ("sha2('Abc', 7)", "error: invalid sha2 length 7; valid lengths are 224, 256, 384 and 512 bits"),
            ("crc32('databend')", "1177678456"),
            ("xxhash32('1234567890')", "3896585587"),
            ("xxhash64('1234567890')", "12237639266330420150"),
            ("siphash64('1234567890')", "18110648197875983073"),
            ("hex('abc')", "616263"),
            ("to_hex(255)", "ff"),
            ("to_string(unhex('616263'))", "abc"),
            ("from_hex('zz')", "error: from_hex of 'zz': Invalid character 'z' at position 0"),
            ("try_unhex('zz')", NULL),
            ("to_base64('Abc')", "QWJj"),
            ("to_string(from_base64('QWJj'))", "Abc"),
            ("try_from_base64('!')", NULL),
            ("md5(parse_json('\"Abc\"')) = md5('Abc')", "true"),
            ("md5(1) = md5('1')", "true"),
        ],
    )
    .await;
}

#[tokio::test]
async fn string_functions() {
    check(
        "UTC",
        &[
            ("concat('a', 1, true)", "a1true"),
            ("concat('a', NULL)", NULL),
            ("concat_ws('-', 'a', NULL, 'b')", "a-b"),
            ("split('a,b,,c', ',')", "[a, b, , c]"),
            ("split(NULL, ',')", NULL),
            ("locate('bar', 'foobarbar')", "4"),
            ("locate('bar', 'foobarbar', 5)", "7"),
            ("locate('ß', 'aßß', 3)", "3"),
            ("locate('x', 'abc')", "0"),
            ("locate('a', 'abc', 9)", "0"),
            ("strcmp('a', 'b')", "-1"),
            ("strcmp('b', 'b')", "0"),
            ("ord('2')", "50"),
            ("ord('и')", "53432"),
            ("ord('')", "0"),
            ("unicode('и')", "1080"),
            ("bin(5)", "101"),
            ("oct(8)", "10"),
            ("soundex('databend')", "D153"),
            ("soundex('Quadratically')", "Q36324"),
            ("soundex('hello')", "H400"),
            ("soundex('')", ""),
            ("insert('Quadratic', 3, 4, 'What')", "QuWhattic"),
            ("insert('Quadratic', -1, 4, 'What')", "Quadratic"),
            ("insert('Quadratic', 3, 100, 'What')", "QuWhat"),
            ("quote('Don''t!')", "Don\\'t!"),
            ("length(space(20))", "20"),
            ("space(-1)", "error: space of '-1': the length must be between 0 and 1000000"),
            ("char(77, 121, 83, 81, 76)", "MySQL"),
            ("char(-1)", "error: char of '-1': not a valid character code"),
            ("regexp_substr('abc def ghi', '[a-z]+', 1, 3)", "ghi"),
            ("regexp_substr('ABC', 'b', 1, 1, 'i')", "B"),
            ("regexp_substr('abc', 'x')", NULL),
            ("regexp_substr('abc', '(')", "error: invalid regular expression '(': unclosed group"),
            ("humanize_size(1000 * 1000)", "976.56 KiB"),
            ("humanize_size(100)", "100 B"),
            ("humanize_number(1024.33)", "1.02 thousand"),
            ("humanize_number(1000000)", "1 million"),
            ("mid('Sakila', -5, 3)", "aki"),
            ("substr('Quadratically', 5)", "ratically"),
            ("substring('Quadratically', 5, 6)", "ratica"),
            ("substr('abc', 0)", ""),
            ("substr('ßab', 2, 1)", "a"),
            ("round(jaro_winkler('databend', 'databand'), 2)", "0.95"),
            ("glob('abc.csv', '*.csv')", "true"),
            ("glob('abc', 'a?d')", "false"),
        ],
    )
    .await;
}

#[tokio::test]
async fn variant_access_and_construction() {
    let v = r#"parse_json('{"a":{"b":[10,20]},"B":"x","n":null,"t":true}')"#;
    let table: Vec<(String, &str)> = [
        ("get($v, 'B')", "\"x\""),
        ("get(parse_json('[1,2]'), 1)", "2"),
        ("get(parse_json('[1,2]'), 5)", NULL),
        ("get($v, 'zzz')", NULL),
        ("get_ignore_case($v, 'A')", r#"{"b":[10,20]}"#),
        ("get_path($v, 'a.b[1]')", "20"),
        ("get_path($v, 'a:b')", "[10,20]"),
        ("get_path($v, '[\"a\"][\"b\"][0]')", "10"),
        ("json_path_query_first($v, '$.a.b[0]')", "10"),
        (
            "get_path($v, '$.a[*]')",
            "error: not supported yet: wildcards and filters in the path '$.a[*]'; use FLATTEN with WHERE; \
             write a key that contains operators in double quotes",
        ),
        ("json_path_exists($v, '$.a.c')", "false"),
        ("json_extract_path_text('{\"a\":\"x\"}', 'a')", "x"),
        ("json_extract_path_text($v, 'n')", NULL),
        ("object_keys($v)", r#"["B","a","n","t"]"#),
        ("json_object_keys(parse_json('[1]'))", NULL),
        ("json_array_length(parse_json('[1,2,3]'))", "3"),
        ("array_size([1, 2])", "2"),
        ("array_size($v)", NULL),
        ("json_typeof($v)", "object"),
        ("json_typeof('1.5')", "number"),
        ("json_typeof(parse_json('null'))", "null"),
        ("as_integer(parse_json('12'))", "12"),
        ("as_integer(parse_json('\"12\"'))", NULL),
        ("as_float(parse_json('12'))", "12.0"),
        ("as_string(parse_json('\"a\\\"b\"'))", "a\"b"),
        ("as_boolean(parse_json('true'))", "true"),
        ("as_array($v)", NULL),
        ("as_object(parse_json('{\"k\":1}'))", r#"{"k":1}"#),
        ("is_object($v)", "true"),
        ("is_array($v)", "false"),
        ("is_integer(parse_json('1'))", "true"),
        ("is_float(parse_json('1'))", "false"),
        ("is_float(parse_json('1.5'))", "true"),
        ("is_null_value(get($v, 'n'))", "true"),
        ("json_object('b', 1, 'a', NULL, 'c', 'x')", r#"{"b":1,"c":"x"}"#),
        ("json_object_keep_null('b', 1, 'a', NULL)", r#"{"a":null,"b":1}"#),
        ("json_object()", "{}"),
        (
            "json_object('a')",
            "error: json_object takes key-value pairs, but got an odd number of arguments (1)",
        ),
        ("json_object('a', 1, 'a', 2)", "error: json_object of 'a': duplicate key"),
        ("json_array(1, 'a', NULL, true, [1.5])", r#"[1,"a",null,true,[1.5]]"#),
        ("json_array()", "[]"),
        ("json_to_string(parse_json('{\"a\": 1}'))", r#"{"a":1}"#),
        ("json_pretty(parse_json('{\"a\":[1,{}]}'))", "{\n  \"a\": [\n    1,\n    {}\n  ]\n}"),
        ("check_json('{\"a\":1}')", NULL),
        ("check_json('{') IS NULL", "false"),
        ("strip_null_value(parse_json('null'))", NULL),
        ("strip_null_value(parse_json('1'))", "1"),
        ("json_strip_nulls(parse_json('{\"a\":null,\"b\":[null,{\"c\":null}]}'))", r#"{"b":[null,{}]}"#),
        ("json_typeof(NULL)", NULL),
    ]
    .into_iter()
    .map(|(sql, expected)| (sql.replace("$v", v), expected))
    .collect();
    let table: Vec<(&str, &str)> = table.iter().map(|(sql, expected)| (sql.as_str(), *expected)).collect();
    check("UTC", &table).await;
}

#[tokio::test]
async fn type_and_array_inspection() {
    check(
        "UTC",
        &[
            ("typeof(1)", "BIGINT"),
            ("typeof('a')", "VARCHAR"),
            ("typeof(NULL)", "NULL"),
            ("typeof(parse_json('1'))", "VARIANT"),
            ("typeof(today())", "DATE"),
            ("typeof(split('a', 'b'))", "ARRAY(VARCHAR)"),
            ("typeof(__cast('1', 'DECIMAL(10, 2)'))", "DECIMAL(10, 2)"),
            ("assume_not_null(1) + to_nullable(2)", "3"),
            ("to_nullable(parse_json('{\"a\":1}'))", "{\"a\":1}"),
            ("contains([1, 2], 2)", "true"),
            ("contains([1, 2], 1.5)", "false"),
            ("contains(['a', NULL], 'b')", "false"),
            ("contains('abc', 'b')", "true"),
            ("contains(NULL, 'b')", NULL),
            ("array_sum([1, 2, NULL])", "3"),
            ("array_sum([0.5, 1])", "1.5"),
            ("array_avg([1, 2])", "1.5"),
            ("array_sum('a')", "error: array_sum takes an ARRAY, not VARCHAR"),
            ("version()", concat!("Stevedore ", env!("CARGO_PKG_VERSION"))),
        ],
    )
    .await;
}

/// Covers multi-row columns with NULLs, mixed with constants, including string views and dictionaries.
#[tokio::test]
async fn columns_are_computed_row_by_row() {
    let fixture = Fixture::new();
    let rows = || {
        rows_relation(
            "__rel_0",
            vec![
                ("s", "VARCHAR", Arc::new(StringArray::from(vec![Some("a,b"), None, Some("")])) as ArrayRef),
                ("n", "BIGINT", Arc::new(Int64Array::from(vec![Some(1), Some(2), None]))),
                ("d", "DATE", Arc::new(Date32Array::from(vec![Some(0), None, Some(19_782)]))),
                ("v", "VARIANT", Arc::new(StringArray::from(vec![Some("[1,2]"), Some("\"x\""), None]))),
            ],
        )
    };
    for (expression, expected) in [
        ("md5(s)", ["b345e1dc09f20fdefdea469f09167892", NULL, "d41d8cd98f00b204e9800998ecf8427e"]),
        ("split(s, ',')", ["[a, b]", NULL, "[]"]),
        ("concat(s, n)", ["a,b1", NULL, NULL]),
        ("concat(s, '!')", ["a,b!", NULL, "!"]),
        ("date_add('month', n, d)", ["1970-02-01", NULL, NULL]),
        ("year(d)", ["1970", NULL, "2024"]),
        ("to_string(d, '%d.%m.')", ["01.01.", NULL, "29.02."]),
        ("json_object('s', s, 'n', n)", [r#"{"n":1,"s":"a,b"}"#, r#"{"n":2}"#, r#"{"s":""}"#]),
        ("json_array(s, v)", [r#"["a,b",[1,2]]"#, r#"[null,"x"]"#, r#"["",null]"#]),
        ("array_size(v)", ["2", NULL, NULL]),
        ("as_string(v)", [NULL, "x", NULL]),
        ("upper(v)", ["[1,2]", "X", NULL]),
        ("concat(v, '!')", ["[1,2]!", "x!", NULL]),
        ("contains([n, 5], 5)", ["true", "true", "true"]),
        ("contains([1, 2], n)", ["true", "true", NULL]),
        ("array_sum([n, 5])", ["6", "7", "5"]),
        ("substr(concat(s, 'xyz'), -2, n)", ["y", NULL, NULL]),
        ("get(v, n)", ["2", NULL, NULL]),
        ("typeof(s)", ["VARCHAR", "VARCHAR", "VARCHAR"]),
        ("hex(n)", ["1", "2", NULL]),
        (
            "md5(arrow_cast(s, 'Utf8View'))",
            ["b345e1dc09f20fdefdea469f09167892", NULL, "d41d8cd98f00b204e9800998ecf8427e"],
        ),
    ] {
        let sql = format!("SELECT {expression} FROM \"__rel_0\"");
        assert_eq!(fixture.rows(&sql, vec![rows()]).await, expected, "{expression}");
    }
    let error = fixture.error("SELECT to_date(s, '%Y') FROM \"__rel_0\"", vec![rows()]).await;
    assert_eq!(error, "to_date of 'a,b': does not match the format '%Y'");
    let spec = QuerySpec {
        sql: "SELECT json_object('a', n), to_start_of_month(d), unhex('00') FROM \"__rel_0\"".into(),
        relations: vec![rows()],
        ..QuerySpec::default()
    };
    let planned = fixture.engine.plan(&spec).await.unwrap();
    let types: Vec<SqlType> =
        planned.schema().fields().iter().map(|field| SqlType::from_arrow_field(field).unwrap()).collect();
    assert_eq!(types, [SqlType::Variant, SqlType::Date, SqlType::Binary]);
}

#[tokio::test]
async fn arithmetic_widens_and_does_not_wrap_around() {
    const MAX: &str = "9223372036854775807";
    const BEYOND: &str = "is out of range for BIGINT; cast an operand to DECIMAL(38, 0)";
    let expressions = [
        ("typeof($i8 + $i8)", "SMALLINT"),
        ("typeof($i16 * $i8)", "INT"),
        ("typeof($i32 + $i32)", "BIGINT"),
        ("typeof($one + $i32)", "BIGINT"),
        ("typeof($u8 + $u8)", "SMALLINT UNSIGNED"),
        ("typeof($u8 - $u8)", "SMALLINT"),
        ("typeof($u32 * $u32)", "BIGINT UNSIGNED"),
        ("typeof($uone + 1)", "BIGINT UNSIGNED"),
        ("typeof($uone - 1)", "BIGINT"),
        ("typeof($uone + $i8)", "BIGINT"),
        ("typeof(-$u8)", "SMALLINT"),
        ("typeof(-$i32)", "INT"),
        ("typeof(1 + 0.5)", "DOUBLE"),
        ("$i8 + $i8", "254"),
        ("$i32 + $i32", "4294967294"),
        ("$i32 * $i32", "4611686014132420609"),
        ("$u8 - 2 * $u8", "-255"),
        ("$u64 - $u64", "0"),
        ("$u32 * $u32", "18446744065119617025"),
        ("-$u32", "-4294967295"),
        ("0 - __cast(9223372036854775808, 'BIGINT UNSIGNED')", "-9223372036854775808"),
        ("-__cast(9223372036854775808, 'BIGINT UNSIGNED')", "-9223372036854775808"),
        ("NULL + 1", NULL),
        ("$i64 + NULL", NULL),
        ("[1, 2][1 + 1]", "2"),
        ("$i64 + 1", "error: $max + 1 $beyond"),
        ("1 + $max", "error: 1 + $max $beyond"),
        ("-2 - $i64", "error: -2 - $max $beyond"),
        ("4 * __cast(4611686018427387904, 'BIGINT')", "error: 4 * 4611686018427387904 $beyond"),
        ("-(-$max - 1)", "error: -(-9223372036854775808) $beyond"),
        ("$u64 - 1", "error: 18446744073709551615 - 1 $beyond"),
        ("-$u64", "error: -(18446744073709551615) $beyond"),
        (
            "$u64 + 1",
            "error: 18446744073709551615 + 1 is out of range for BIGINT UNSIGNED; \
             cast an operand to DECIMAL(38, 0)",
        ),
        ("sum(n) FROM (VALUES (1), (NULL), (2)) AS t(n)", "3"),
        ("sum(n) FROM (VALUES (1)) AS t(n) WHERE n > 1", NULL),
        ("sum(n) FROM (VALUES ($max), (1), (-1)) AS t(n)", MAX),
        (
            "sum(n) FROM (VALUES ($max), ($max)) AS t(n)",
            "error: the sum is out of range for BIGINT; cast the argument to DECIMAL(38, 0)",
        ),
        (
            "sum(n) FROM (VALUES ($max, 1), ($max, 1)) AS t(n, g) GROUP BY g",
            "error: the sum is out of range for BIGINT; cast the argument to DECIMAL(38, 0)",
        ),
        ("sum(n) FROM (VALUES (5, 1), (6, 1)) AS t(n, g) GROUP BY g", "11"),
        (
            "max(s) FROM (SELECT sum(n) OVER (ORDER BY n ROWS 1 PRECEDING) AS s FROM (VALUES (1), (2), (4)) AS t(n))",
            "6",
        ),
        ("count(*) FROM (VALUES (1), (2)) AS t(n) WHERE n + $max > 5", "error: 1 + $max $beyond"),
        ("n FROM (VALUES (1), (2)) AS t(n) ORDER BY n LIMIT 2 - 1", "1"),
    ];
    let table: Vec<(String, String)> = expressions
        .iter()
        .map(|(sql, expected)| {
            let mut sql = sql.replace("$max", MAX);
            for (short, value, ty) in [
                ("$i8", "127", "TINYINT"),
                ("$i16", "1", "SMALLINT"),
                ("$i32", "2147483647", "INT"),
                ("$i64", MAX, "BIGINT"),
                ("$one", "1", "BIGINT"),
                ("$uone", "1", "BIGINT UNSIGNED"),
                ("$u8", "255", "TINYINT UNSIGNED"),
                ("$u32", "4294967295", "INT UNSIGNED"),
                ("$u64", "18446744073709551615", "BIGINT UNSIGNED"),
            ] {
                sql = sql.replace(short, &format!("__cast('{value}', '{ty}')"));
            }
            (sql, expected.replace("$max", MAX).replace("$beyond", BEYOND))
        })
        .collect();
    let table: Vec<(&str, &str)> =
        table.iter().map(|(sql, expected)| (sql.as_str(), expected.as_str())).collect();
    check("UTC", &table).await;
}

#[tokio::test]
async fn decimals_have_as_many_digits_as_their_type() {
    let nines = format!("__cast('{}', 'DECIMAL(38, 0)')", "9".repeat(38));
    let least = "cast an operand to DOUBLE";
    let overflow = |operation: &str| {
        format!("error: {operation} is out of range for DECIMAL(38, 0); {least}")
            .replace("$n", &"9".repeat(38))
    };
    let table: Vec<(String, String)> = [
        ("$n + 1", overflow("$n + 1")),
        ("$n + $n", overflow("$n + $n")),
        ("-$n - 1", overflow("-$n - 1")),
        ("$n * 10", overflow("$n * 10")),
        ("$n - $n", "0".to_owned()),
        ("$n - 1 = __cast('99999999999999999999999999999999999998', 'DECIMAL(38, 0)')", "true".to_owned()),
        ("__cast(1.5, 'DECIMAL(3, 1)') * __cast(2.5, 'DECIMAL(3, 1)')", "3.75".to_owned()),
        (
            "__cast(1.5, 'DECIMAL(3, 1)') / 0",
            "error: division by zero; use nullif(divisor, 0) to return NULL instead".to_owned(),
        ),
        (
            "sum(n) FROM (VALUES ($n), (1)) AS t(n)",
            "error: the sum is out of range for its type; cast the argument to DOUBLE".to_owned(),
        ),
        (
            "sum(n) FROM (VALUES ($n, 2), ($n, 2)) AS t(n, g) GROUP BY g",
            "error: the sum is out of range for its type; cast the argument to DOUBLE".to_owned(),
        ),
    ]
    .into_iter()
    .map(|(sql, expected)| (sql.replace("$n", &nines), expected))
    .collect();
    let table: Vec<(&str, &str)> =
        table.iter().map(|(sql, expected)| (sql.as_str(), expected.as_str())).collect();
    check("UTC", &table).await;
}

#[tokio::test]
async fn function_results_are_limited_to_the_batch_size() {
    const ONE: &str = "would take more than 64 MiB; request a smaller result";
    const ALL: &str = "would take more than 64 MiB for the rows of a batch; request a smaller result";
    let many = "FROM (SELECT value AS n FROM range(0, 100)) AS t";
    let table: Vec<(String, String)> = [
        ("lpad('a', 1000000000, 'x')".to_owned(), format!("error: the result of lpad {ONE}")),
        ("rpad('a', 20000000, 'é')".to_owned(), format!("error: the result of rpad {ONE}")),
        ("length(rpad('a', 20000000, 'e'))".to_owned(), "20000000".to_owned()),
        ("repeat('abc', 1000000000)".to_owned(), format!("error: the result of repeat {ONE}")),
        ("repeat('abc', 9223372036854775807)".to_owned(), format!("error: the result of repeat {ONE}")),
        ("repeat('abc', NULL)".to_owned(), NULL.to_owned()),
        ("lpad('a', 3)".to_owned(), "  a".to_owned()),
        ("array_size(array_repeat(1, 1000000000))".to_owned(), format!("error: the result of array_repeat {ONE}")),
        ("array_size(array_repeat('', 1000000000))".to_owned(), format!("error: the result of array_repeat {ONE}")),
        ("array_size(array_repeat([1, 2], 3))".to_owned(), "3".to_owned()),
        ("array_size(array_resize([1], 1000000000, 0))".to_owned(), format!("error: the result of array_resize {ONE}")),
        ("array_size(range(1000000000))".to_owned(), format!("error: the result of range {ONE}")),
        ("array_size(range(5, 0))".to_owned(), "0".to_owned()),
        ("array_size(generate_series(0, 1000000))".to_owned(), "1000001".to_owned()),
        (
            "array_size(generate_series(0, 9223372036854775807, 2))".to_owned(),
            format!("error: the result of generate_series {ONE}"),
        ),
        (
            "array_size(generate_series($t, $t + interval '1 day', interval '1 microsecond'))".replace("$t", T),
            format!("error: the result of generate_series {ONE}"),
        ),
        (
            "array_size(range(__cast('2024-01-01', 'DATE'), __cast('2025-01-01', 'DATE'), interval '1 month'))".to_owned(),
            "12".to_owned(),
        ),
        ("length(replace(repeat('a', 10000), 'a', repeat('b', 10000)))".to_owned(), format!("error: the result of replace {ONE}")),
        ("length(replace(repeat('a', 10000), 'c', repeat('b', 10000)))".to_owned(), "10000".to_owned()),
        ("replace('abc', 'b', 'xx')".to_owned(), "axxc".to_owned()),
        ("array_to_string(array_repeat(1, 3), '-')".to_owned(), "1-1-1".to_owned()),
        (
            "length(array_to_string(array_repeat(1, 100000), repeat('-', 1000)))".to_owned(),
            format!("error: the result of array_to_string {ONE}"),
        ),
        (format!("sum(length(lpad('a', 1000000 + n, 'x'))) {many}"), format!("error: the result of lpad {ALL}")),
        (format!("sum(length(space(1000000 - n))) {many}"), format!("error: the result of space {ALL}")),
        (format!("sum(length(lpad('a', 1000 + n, 'x'))) {many}"), "104950".to_owned()),
    ]
    .into();
    let table: Vec<(&str, &str)> =
        table.iter().map(|(sql, expected)| (sql.as_str(), expected.as_str())).collect();
    check("UTC", &table).await;
}
