//! Change events keep their lines and row numbers wherever blocks and batches end.

use stevedore_types::file_format::ChangeFormat;

use super::*;

const EVENTS: &str = r#"null
{"op":"c","after":{"id":1,"day":2932896},"source":{"connector":"postgresql","lsn":1}}

{"op":"t","source":{"connector":"postgresql","lsn":2}}
{"op":"d","before":{"id":1},"source":{"connector":"postgresql","lsn":3}}
{"schema": null, "payload": null}
{"op":"u","after":{"id":2},"source":{"connector":"postgresql","lsn":4}}
{"op":"u","after":{"id":2,"day":-1},"source":{"connector":"postgresql","lsn":5}}
"#;

#[test]
fn events_keep_their_positions() {
    let multiline = EVENTS.replace("2932896", "2932896,\"list\":[\n1]");
    for (kind, input, lines) in
        [(FormatKind::Ndjson, EVENTS, [2, 4, 5, 8]), (FormatKind::Json, multiline.as_str(), [2, 5, 6, 9])]
    {
        let mut spec = spec(kind, &["id INT NOT NULL", "day DATE", "_deleted BOOLEAN"]);
        spec.format.change_format = Some(ChangeFormat::Debezium);
        spec.format.skip_null_records = true;
        for (block_bytes, batch_rows) in [(1, 100), (200, 2), (1 << 20, 1), (1 << 20, 100)] {
            spec.batch_rows = batch_rows;
            let limits = TextLimits { block_bytes, ..TextLimits::default() };
            let blocks = blocks_within(&spec, input.as_bytes(), limits, 7).unwrap();
            let decoded = collect(&*text_decoder(Arc::new(spec.clone())).unwrap(), blocks, 1).unwrap();
            assert_eq!(decoded.rows, ["1|9999-12-31|false", "0|~|true", "1|~|true", "2|1969-12-31|false"]);
            assert_eq!(decoded.lines, lines);
            assert_eq!(decoded.numbers, [0, 1, 2, 4]);
            assert_eq!(decoded.errors.len(), 1);
        }
    }
}
