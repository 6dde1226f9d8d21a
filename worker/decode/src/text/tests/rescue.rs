//! RESCUED_DATA_COLUMN and SKIP_NULL_RECORDS give the same rows wherever blocks and batches end.

use super::*;

fn in_any_pieces(mut spec: DecodeSpec, input: &[u8]) -> Decoded {
    spec.rescue_into("rest");
    let whole = decode_with(&spec, input, 1 << 20, 1 << 20).unwrap();
    spec.batch_rows = 1;
    for block_bytes in [1, 20, 1 << 20] {
        let blocks =
            blocks_within(&spec, input, TextLimits { block_bytes, ..TextLimits::default() }, 3).unwrap();
        assert_eq!(collect(&*text_decoder(Arc::new(spec.clone())).unwrap(), blocks, 1).unwrap(), whole);
    }
    whole
}

#[test]
fn surplus_fields_stay_with_their_rows() {
    let mut spec = csv(&["a INT"]);
    spec.format.error_on_column_count_mismatch = false;
    let decoded = in_any_pieces(spec, b"1,\"x\n\"\"\"\r\nbad,y\n2\n3,\xff\n4,,\\N,z");
    assert_eq!(decoded.rows, [r#"1|{"c2":"x\n\""}"#, "2|~", r#"4|{"c4":"z"}"#]);
    assert_eq!(decoded.numbers, [0, 2, 4]);
}

#[test]
fn plain_text_for_a_tuple_is_a_bad_row() {
    let columns = ["t TUPLE(a INT, b VARCHAR)"];
    for (spec, input) in [
        (tsv(&columns), "word\n'word'\n\"word\"\n"),
        (ndjson(&columns), "{\"t\":\"word\"}\n{\"t\":\"'word'\"}\n{\"t\":\"\\\"word\\\"\"}\n"),
    ] {
        let decoded = in_any_pieces(spec, input.as_bytes());
        assert_eq!((decoded.rows.len(), decoded.errors.len()), (0, 3));
    }
}

#[test]
fn null_records_are_neither_rows_nor_errors() {
    for kind in [FormatKind::Ndjson, FormatKind::Json] {
        let mut spec = spec(kind, &["a INT"]);
        spec.format.skip_null_records = true;
        let decoded = in_any_pieces(spec, b"null\n{\"a\":1,\"b\":2}\n null\r\nnull\n7\n{\"a\":3}\nnull");
        assert_eq!(decoded.rows, [r#"1|{"b":2}"#, "3|~"]);
        assert_eq!((decoded.lines, decoded.errors.len()), (vec![2, 6], 1));
    }
}
