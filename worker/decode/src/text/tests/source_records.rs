//! The raw records and error codes of rejected rows.

use super::*;
use crate::csv::dialect::{Dialect, Ending};
use crate::errors::{code_of, parts};
use crate::source_records::SourceRecords;

/// Returns `code column: record` for each rejected row, and checks that block and batch sizes make no difference.
fn rejected(spec: &DecodeSpec, input: &[u8]) -> Vec<String> {
    let [small, paused, whole] =
        [(1, 8192), (1 << 20, 2), (1 << 20, 8192)].map(|(block_bytes, batch_rows)| {
            let spec = DecodeSpec { keeps_records: true, batch_rows, ..spec.clone() };
            let decoder = text_decoder(Arc::new(spec.clone())).unwrap();
            let limits = TextLimits { block_bytes, ..TextLimits::default() };
            let mut blocks = VecDeque::from(blocks_within(&spec, input, limits, 1 << 20).unwrap());
            let mut found = Vec::new();
            while let Some(block) = blocks.pop_front() {
                let (batches, rest) = decoder.decode_some(block, 1).unwrap();
                rest.into_iter().for_each(|rest| blocks.push_front(rest));
                for mut batch in batches {
                    let records =
                        SourceRecords::detach(&mut batch).unwrap().format(&batch.errors, &spec).unwrap();
                    assert_eq!(batch.batch.schema(), spec.text_schema());
                    found.extend(batch.errors.iter().zip(records).map(|(error, record)| {
                        let column = parts(&error.message).column_name().unwrap_or("-");
                        format!("{} {column}: {record}", code_of(&error.message).name())
                    }));
                }
            }
            found
        });
    assert_eq!([&small, &paused], [&whole; 2]);
    whole
}

#[test]
fn csv_records_are_returned_as_written() {
    let mut spec = csv(&["a INT NOT NULL", "b: VARCHAR"]);
    spec.format.comment_prefix = "#".into();
    let input = b"1,a\nx,\"b\r\n\"\"c\"\r\n\n# note\n,d\n2\n3,\xe9\xff\n4,e\n5,\"f\"g\n6,\"open\n7";
    let expected = [
        "invalid_value a: x,\"b\r\n\"\"c\"",
        "null_value a: ,d",
        "column_count -: 2",
        "invalid_encoding b:: 3,\\xE9\\xFF",
        "malformed_record -: 5,\"f\"g",
        "malformed_record -: 6,\"open\n7",
    ];
    assert_eq!(rejected(&spec, input), expected);
}

#[test]
fn records_include_escapes_and_fields_that_are_not_decoded() {
    let spec = DecodeSpec { record_fields: None, ..tsv(&["a INT"]) };
    assert_eq!(rejected(&spec, b"1\ta\nx\tb\\\nc\td\n"), ["invalid_value a: x\tb\\\nc\td"]);
}

#[test]
fn transcoded_records_are_utf_8() {
    let mut spec = csv(&["a INT", "b VARCHAR"]);
    spec.format.encoding = "GBK".into();
    let expected = ["invalid_value a: x,北", "invalid_encoding b: 1,\\xFF"];
    assert_eq!(rejected(&spec, b"x,\xb1\xb1\r\n1,\xb1\r\n"), expected);
}

#[test]
fn json_records_are_returned_even_if_they_are_invalid() {
    let mut lines = DecodeSpec { of_table: true, ..ndjson(&["a INT"]) };
    lines.format.error_on_unknown_field = true;
    let input = b"{\"a\":1}\n{\"a\":2}\n \r\n {\"a\": \"x\"}\r\n{\"a\":\n[1]\n{}\n{\"a\":1,\"z\":2}";
    let expected = [
        r#"invalid_value a:  {"a": "x"}"#,
        r#"malformed_record -: {"a":"#,
        "malformed_record -: [1]",
        "missing_field a: {}",
        r#"unknown_field -: {"a":1,"z":2}"#,
    ];
    assert_eq!(rejected(&lines, input), expected);
    let found = rejected(&spec(FormatKind::Json, &["a INT"]), b"[{\"a\":1}, 7, {\"a\":2},{\n\"a\":\"x\"} ]");
    assert_eq!(found, ["malformed_record -: 7", "invalid_value a: {\n\"a\":\"x\"}"]);
}

#[test]
fn records_over_64_kib_are_cut_between_characters() {
    let record = |text: &str| rejected(&csv(&["a INT"]), text.as_bytes())[0].replace("invalid_value a: ", "");
    let longest = "é".repeat(32 << 10);
    assert_eq!(record(&longest), longest);
    assert_eq!(record(&format!("x{longest}")), format!("x{}…[truncated]", "é".repeat(32_760)));
}

#[test]
fn every_error_of_a_block_is_described() {
    assert_eq!(rejected(&csv(&["a INT"]), "x\n".repeat(1500).as_bytes()), ["invalid_value a: x"; 1500]);
}

/// The faults of a load, which does not render their messages.
fn faults(text: &str) -> Vec<crate::fault::Fault> {
    let spec =
        DecodeSpec { keeps_faults: true, omits_messages: true, ..csv(&["a TINYINT", "b DOUBLE", "c DATE"]) };
    let decoder = text_decoder(Arc::new(spec.clone())).unwrap();
    let blocks = blocks_within(&spec, text.as_bytes(), TextLimits::default(), 1 << 20).unwrap();
    let batches = blocks.into_iter().flat_map(|block| decoder.decode(block).unwrap());
    batches.flat_map(|batch| batch.faults()).map(|row| row.fault).collect()
}

proptest! {
    #[test]
    fn a_fault_does_not_depend_on_its_neighbours(
        records in proptest::collection::vec(proptest::array::uniform3(proptest::sample::select(vec![
            "1", "1", "1", "300", "x", "y", "N/A", "--", "$5", "\"1,234\"", "31/12/2024", "Total",
        ])), 1..12),
    ) {
        // The first line is never taken for a footer.
        let of = |lines: &str| faults(&format!("1,1,2024-01-01\n{lines}"));
        let lines: Vec<String> = records.iter().map(|fields| fields.join(",") + "\n").collect();
        prop_assert_eq!(of(&lines.concat()), Vec::from_iter(lines.iter().flat_map(|line| of(line))));
    }

    #[test]
    fn a_plain_record_ends_where_its_walk_does(
        text in "[a,\t \r\n\"#\\\\]{0,4}\r?\n[a\"]?",
        kind in proptest::sample::select(vec![FormatKind::Csv, FormatKind::Tsv]),
        trim in any::<bool>(),
    ) {
        let dialect = Dialect { trim, comment: b"#".to_vec(), ..Dialect::new(&FileFormat::defaults(kind)) };
        if let Some(plain) = dialect.plain_record(text.as_bytes()) {
            let mut end = 0;
            let record = dialect.walk(text.as_bytes(), 0, |field_end| end = field_end);
            prop_assert_eq!((end, record.ending, record.inner_lines), (plain.len(), Ending::Delimiter, 0));
        }
    }

    #[test]
    fn every_record_is_a_piece_of_the_input_in_order(
        pieces in proptest::collection::vec(proptest::sample::select(vec![
            "1", "x", ",", "\t", "\n", "\n", "\r\n", "\"", "\\", " ", "{}", "{\"a\":1}",
        ]), 0..80),
        kind in proptest::sample::select(vec![FormatKind::Csv, FormatKind::Tsv, FormatKind::Ndjson]),
        columns in 0usize..3,
    ) {
        let text = pieces.concat() + "x";
        let mut rest = text.as_str();
        for found in rejected(&spec(kind, &["a INT", "b INT"][..columns]), text.as_bytes()) {
            rest = rest.split_once(found.split_once(": ").unwrap().1).unwrap().1;
        }
    }
}
