//! Expected marks are written as `«…»`.
#![allow(clippy::unwrap_used)]

use proptest::prelude::*;
use proptest::sample::{Index, select};
use stevedore_decode::errors::{invalid_value, null_value};
use stevedore_parser::ast::{CopySource, Statement};
use stevedore_types::file_format::{FileFormat, FormatKind, MissingFieldAs};
use stevedore_types::sql_type::SqlType;

use super::*;

fn layout(kind: FormatKind) -> RecordLayout {
    RecordLayout::new(FileFormat::defaults(kind), 3)
}

fn with_header() -> RecordLayout {
    RecordLayout::new(FileFormat { parse_header: true, ..FileFormat::defaults(FormatKind::Csv) }, 3)
}

fn selecting(items: &str, mut layout: RecordLayout) -> RecordLayout {
    let statement = stevedore_parser::parse(&format!("COPY INTO t FROM (SELECT {items} FROM @s f)")).unwrap();
    let Statement::CopyIntoTable(copy) = statement else { panic!("not a COPY") };
    let CopySource::Transform(transform) = copy.source else { panic!("not a transform") };
    layout.transform = Some(transform.sql);
    layout
}

fn invalid(value: &str, number: usize) -> String {
    invalid_value(value, number, "n", &SqlType::Int32, "invalid digit")
}

fn null(number: usize) -> String {
    null_value(number, "n", &SqlType::Int32)
}

#[track_caller]
fn assert_marks(expected: &str, locate: impl Fn(&str) -> Option<Range<usize>>) {
    let text = expected.replace(['«', '»'], "");
    let marked = locate(&text).map(|range| Span::from(range).split(&text));
    assert_eq!(
        marked.map_or(text.clone(), |(before, bad, after)| format!("{before}«{bad}»{after}")),
        expected
    );
}

fn locate(layout: &RecordLayout, file: &str, message: &str, record: &str) -> Option<Range<usize>> {
    let (file, message, raw_record) = (file.into(), message.into(), Some(record.into()));
    Locator::new(layout).locate(&RejectedRow { file, message, raw_record, ..RejectedRow::default() })
}

#[track_caller]
fn check(layout: &RecordLayout, message: &str, expected: &str) {
    assert_marks(expected, |record| locate(layout, "a", message, record));
}

#[test]
fn a_position_selects_the_field_and_the_value_confirms_it() {
    let csv = layout(FormatKind::Csv);
    check(&csv, &invalid("x", 2), "1,«x»,x");
    check(&csv, &invalid("x", 3), "é,x,«x»");
    check(&csv, &invalid("x", 1), "1,x,y");
    check(&csv, &null(2), ",«»,");
    check(&csv, &null(3), r",,«\N»");
    check(&csv, &invalid("x", 1), "«x»,long…[truncated]");
    check(&layout(FormatKind::Tsv), &invalid("a\tb", 3), "\"\ta\\\tb\t«a\\tb»");
}

#[test]
fn with_a_header_only_a_unique_value_is_marked() {
    let mut csv = with_header();
    check(&csv, &invalid("x", 1), "xx,1,«x»");
    check(&csv, &invalid("x", 2), "1,x,\"x\"");
    check(&csv, &invalid("x", 1), "x,long…[truncated]");
    check(&csv, &null(1), "1,«»,2");
    check(&csv, &null(2), "1,,");
    csv.format.missing_field_as = MissingFieldAs::Null;
    check(&csv, &null(1), "1,,2");
}

#[test]
fn partition_columns_make_positions_unreliable() {
    for (file, expected) in [("p=1/a", "x,x"), ("p=1/a", "«x»,y"), ("p=1/a", "x,«x»,x"), ("n=x/a", "1,x")]
    {
        assert_marks(expected, |record| locate(&layout(FormatKind::Csv), file, &invalid("x", 2), record));
    }
}

#[test]
fn invalid_bytes_match_their_replacement_characters() {
    let mut csv = layout(FormatKind::Csv);
    csv.format.escape = Some('\\');
    let message = invalid_value("\u{fffd}a", 2, "s", &SqlType::String, "invalid UTF-8");
    check(&csv, &message, r#"1,«"\xE2\x82a"»,a"#);
}

#[test]
fn positions_that_the_stored_record_has_lost_are_not_marked() {
    let (json, message) =
        (layout(FormatKind::Ndjson), "invalid JSON at byte 9 of the line: expected a value");
    check(&json, message, r#"{"abcd":«é»}"#);
    check(&json, message, r#"{"\xFFbcd":?}"#);
    check(&json, message, r#"{"abcd":…[truncated]"#);
    check(&layout(FormatKind::Csv), "expected 3 columns, found 2", "1,a…[truncated]");
}

#[test]
fn json_values_are_found_by_key() {
    let mut json = layout(FormatKind::Ndjson);
    check(&json, &invalid("x", 1), r#" {"x": "n", "o": {"n": "x"}, "\u006e" : «"x"», "N": "x"}"#);
    check(&json, &invalid("x", 1), r#"{"n":"x","f":NaN,"n":«"x"»}"#);
    check(&json, &invalid("x", 1), r#"{"o":{"n":"x"}}"#);
    check(&json, &null(1), r#"{"a":null,"N":«null»}"#);
    json.case_sensitive = true;
    check(&json, &null(1), r#"{"a":null,"N":null}"#);
}

#[test]
fn the_reason_leads_into_a_nested_value() {
    let message = "invalid value 'x' for column 1 (n ARRAY(TUPLE(p VARCHAR, q INT))): element 2: field q: no";
    check(&layout(FormatKind::Parquet), message, r#"{"n":[{"p":"x","q":"1"},{"p":"x","q":«"x"»}]}"#);
}

#[test]
fn a_transform_is_followed_to_the_only_field_of_an_expression() {
    for (items, number, expected) in [
        ("$3, $2, $1", 1, "x,x,«x»"),
        (r#"'"$1" AS "__col_0", *', 2 * f.$2::INT + $2::INT"#, 2, "x,«x»,x"),
        ("substr($1, 1, 1)", 1, "xy,x"),
        ("substr($1, 1, 1)::INT + length($2)", 1, "xy,x"),
        ("'x'", 1, "x"),
        ("1, f.*, metadata$filename", 2, "«x»,y"),
        ("*, substr($1, 1, 1)", 3, "xy,x"),
    ] {
        check(&selecting(items, layout(FormatKind::Csv)), &invalid("x", number), expected);
    }
    check(&selecting("upper(b), a::INT", with_header()), &invalid("x", 2), "xy,«x»");
    check(&selecting("substr(a, 1, 1)", with_header()), &invalid("x", 1), "xy,x");
    let json = selecting("s, $1:o.a[1]::INT, o:n, value", layout(FormatKind::Ndjson));
    check(&json, &invalid("x", 1), r#"{"n":"x","s":«"x"»}"#);
    check(&json, &invalid("x", 2), r#"{"n":"x","o":{"a":["x",«"x"»]}}"#);
    check(&json, &invalid("x", 3), r#"{"n":"x","o":{"n":«"x"»}}"#);
    check(&json, &format!("item 2: {}", invalid("x", 4)), r#"{"value":"x","a":[1,"x"]}"#);
}

#[test]
fn xml_values_must_be_unique() {
    for expected in ["<o><x>ax</x><N>«x»</N></o>", "<o n='«x»'/>", "<o><a><n>x</n></a><n id='1'>x</n></o>"]
    {
        check(&layout(FormatKind::Xml), &invalid("x", 1), expected);
    }
}

#[test]
fn the_value_is_marked_in_the_message() {
    for expected in [
        "member 'x': element 2: invalid value '«it's' for é»' for column 1 (x INT): invalid digit",
        "invalid value '«»' for INT: empty, in WHERE",
        "field '«x»' matches no column of the table",
        "missing field 'x' for column 1 (x INT)",
    ] {
        assert_marks(expected, value_in_message);
    }
}

/// Often equal to each other, and sometimes longer than a message shows.
fn values() -> impl Strategy<Value = Vec<String>> {
    prop::collection::vec("x|x{101}[ab]|[xé😀,;|'\"\\\\\n\t {:]{1,5}", 1..6)
}

fn marked_if(is_bad: bool, text: String) -> String {
    if is_bad { format!("«{text}»") } else { text }
}

proptest! {
    #[test]
    fn the_bad_csv_field_is_marked(
        values in values(),
        bad: Index,
        delimiter in select(vec![",", ";", "\t", "||"]),
        escapes: bool,
    ) {
        let (bad, mut csv) = (bad.index(values.len()), layout(FormatKind::Csv));
        csv.columns = values.len();
        (csv.format.field_delimiter, csv.format.escape) = (delimiter.into(), escapes.then_some('\\'));
        let written = |value: &str| match escapes {
            _ if value.chars().all(char::is_alphabetic) => value.to_owned(),
            true => format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"")),
            false => format!("\"{}\"", value.replace('"', "\"\"")),
        };
        let fields = values.iter().enumerate().map(|(at, value)| marked_if(at == bad, written(value)));
        let expected = fields.collect::<Vec<_>>().join(delimiter);
        check(&csv, &invalid(&values[bad], bad + 1), &expected);

        csv.format.parse_header = true;
        let message = invalid(&values[bad], 1);
        if locate(&csv, "a", &message, &expected.replace(['«', '»'], "")).is_some() {
            check(&csv, &message, &expected);
        }
    }

    #[test]
    fn the_bad_json_member_is_marked(values in values(), bad: Index, space in "[ \n]?") {
        let bad = bad.index(values.len());
        let members = values.iter().enumerate().map(|(at, value)| {
            let text = serde_json::to_string(value).unwrap();
            if at == bad { format!("\"n\"{space}:{space}«{text}»") } else { format!("{text}:{{\"n\":{text}}}") }
        });
        let expected = format!("{{{space}{}}}", members.collect::<Vec<_>>().join(&format!("{space},")));
        check(&layout(FormatKind::Json), &invalid(&values[bad], 1), &expected);
    }

    /// Users can write any text to a REJECTS table.
    #[test]
    fn a_span_is_always_within_the_record(
        record in r#"(\{"n":|<n>|\\xFF|…\[truncated\]|[xé,\t\r\n"\\\[\]}<]){0,8}"#,
        message in "(expected [0-3] columns, found|invalid JSON at byte|text after the closing quote of column|\
                    NULL is not allowed for column|invalid value '[xé\u{fffd}]?' for column|unclosed quote) [0-3] \
                    \\(n INT\\)(: invalid UTF-8)?",
    ) {
        for kind in FormatKind::ALL {
            let range = locate(&layout(*kind), "a", &message, &record);
            prop_assert!(range.is_none_or(|range| record.get(range).is_some()));
        }
    }
}
