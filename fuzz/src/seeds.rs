//! Generates the seed inputs of each target: small valid files.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, BinaryArray, BooleanArray, Date32Array, Decimal128Array, Float64Array, Int32Array, Int64Array,
    ListArray, RecordBatch, StringArray, StructArray, TimestampMicrosecondArray,
};
use arrow::datatypes::{DataType, Field, Fields, Int32Type};
use arrow::ipc::writer::{FileWriter, StreamWriter};
use arrow_avro::writer::WriterBuilder;
use arrow_avro::writer::format::AvroOcfFormat;
use parquet::arrow::ArrowWriter;
use parquet::basic::{Compression, Encoding};
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterVersion};
use stevedore_types::file_format::FormatKind;

use crate::KNOBS;

type Done = Result<(), Box<dyn std::error::Error>>;

/// Writes the seeds to `folder/<target>/`.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn write(folder: &Path) -> Done {
    texts(folder)?;
    documents(folder)?;
    change_files(folder)?;
    flattened_objects(folder)?;
    for nested in [false, true] {
        let batch = batch(nested)?;
        for (n, properties) in parquet_properties().into_iter().enumerate() {
            let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), Some(properties))?;
            writer.write(&batch)?;
            let bytes = writer.into_inner()?;
            for mode in 0..4 {
                save(folder, "parquet", &format!("{nested}-{n}-{mode}"), &knobs(mode), &bytes)?;
            }
        }
        if !nested {
            orc(folder, &batch)?;
        }
        arrow_ipc(folder, nested, &batch)?;
        {
            let mut writer =
                WriterBuilder::new(batch.schema().as_ref().clone()).build::<_, AvroOcfFormat>(Vec::new())?;
            writer.write(&batch)?;
            writer.finish()?;
            let bytes = writer.into_inner();
            for mode in 0..4 {
                // The first option byte of the Avro target is the piece size.
                let mut chosen = vec![255];
                chosen.extend_from_slice(&knobs(mode)[..KNOBS - 1]);
                save(folder, "avro", &format!("{nested}-{mode}"), &chosen, &bytes)?;
            }
        }
    }
    for file in
        std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../worker/decode/src/orc/testdata"))?
    {
        let path = file?.path();
        if path.extension().is_some_and(|extension| extension == "orc") {
            let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            for mode in 0..4 {
                save(folder, "orc", &format!("{name}-{mode}"), &knobs(mode), &std::fs::read(&path)?)?;
            }
        }
    }
    Ok(())
}

/// Option bytes that select the defaults. `mode` chooses what to decode from the file.
fn knobs(mode: u8) -> Vec<u8> {
    let mut chosen = vec![0; KNOBS];
    chosen[2] = mode;
    chosen
}

fn save(folder: &Path, target: &str, name: &str, chosen: &[u8], bytes: &[u8]) -> Done {
    let folder = folder.join(target);
    std::fs::create_dir_all(&folder)?;
    let mut file = std::fs::File::create(folder.join(name))?;
    file.write_all(chosen)?;
    file.write_all(bytes)?;
    Ok(())
}

fn batch(nested: bool) -> Result<RecordBatch, arrow::error::ArrowError> {
    let mut columns: Vec<(&str, ArrayRef)> = vec![
        ("id", Arc::new(Int64Array::from(vec![1, -2, i64::MAX, 4, 5]))),
        ("a", Arc::new(Int32Array::from(vec![Some(7), None, Some(7), Some(7), Some(i32::MIN)]))),
        ("b", Arc::new(StringArray::from(vec![Some("x"), Some(""), None, Some("é\n"), Some("NULL")]))),
        ("c", Arc::new(BooleanArray::from(vec![Some(true), None, Some(false), Some(true), Some(true)]))),
        ("d", Arc::new(Float64Array::from(vec![Some(1.5), Some(f64::NAN), None, Some(-0.0), Some(1e300)]))),
        ("e", Arc::new(Date32Array::from(vec![Some(0), Some(-1), Some(20_000), None, Some(2_932_896)]))),
        (
            "f",
            Arc::new(BinaryArray::from(vec![
                Some(&b"\0\xff"[..]),
                None,
                Some(b""),
                Some(b"abc"),
                Some(b"d"),
            ])),
        ),
        (
            "g",
            Arc::new(
                TimestampMicrosecondArray::from(vec![Some(0), Some(-1), None, Some(1), Some(2)])
                    .with_timezone("UTC"),
            ),
        ),
    ];
    if nested {
        let list = ListArray::from_iter_primitive::<Int32Type, _, _>(vec![
            Some(vec![Some(1), None]),
            Some(vec![]),
            None,
            Some(vec![Some(3)]),
            Some(vec![Some(4), Some(5), Some(6)]),
        ]);
        columns.push(("list", Arc::new(list)));
        let fields =
            Fields::from(vec![Field::new("x", DataType::Int64, true), Field::new("y", DataType::Utf8, true)]);
        let children: Vec<ArrayRef> = vec![
            Arc::new(Int64Array::from(vec![Some(1), None, Some(3), Some(4), Some(5)])),
            Arc::new(StringArray::from(vec![Some("p"), Some("q"), None, Some("r"), Some("s")])),
        ];
        let nulls = vec![true, true, false, true, true].into();
        columns.push(("nested", Arc::new(StructArray::try_new(fields, children, Some(nulls))?)));
        let decimals = Decimal128Array::from(vec![Some(125), None, Some(-1), Some(0), Some(99_999)]);
        columns.push(("h", Arc::new(decimals.with_precision_and_scale(10, 2)?)));
    }
    RecordBatch::try_from_iter_with_nullable(columns.into_iter().map(|(name, array)| (name, array, true)))
}

fn parquet_properties() -> Vec<WriterProperties> {
    let one = |codec, version, dictionary| {
        WriterProperties::builder()
            .set_compression(codec)
            .set_writer_version(version)
            .set_dictionary_enabled(dictionary)
            .set_statistics_enabled(EnabledStatistics::Page)
            .set_max_row_group_row_count(Some(3))
    };
    use WriterVersion::{PARQUET_1_0, PARQUET_2_0};
    vec![
        one(Compression::UNCOMPRESSED, PARQUET_1_0, true).build(),
        one(Compression::UNCOMPRESSED, PARQUET_2_0, false).build(),
        one(Compression::SNAPPY, PARQUET_2_0, true).build(),
        one(Compression::LZ4_RAW, PARQUET_1_0, false).build(),
        one(Compression::UNCOMPRESSED, PARQUET_1_0, false)
            .set_column_encoding("id".into(), Encoding::DELTA_BINARY_PACKED)
            .set_column_encoding("b".into(), Encoding::DELTA_BYTE_ARRAY)
            .set_column_encoding("d".into(), Encoding::BYTE_STREAM_SPLIT)
            .build(),
    ]
}

fn orc(folder: &Path, batch: &RecordBatch) -> Done {
    // The ORC writer supports neither dates nor timestamps.
    let batch = batch.project(&[0, 1, 2, 3, 4, 6])?;
    let mut bytes = Vec::new();
    let batch = stevedore_decode::arrow_border::batch_to_older(&batch)?;
    let mut writer = orc_rust::ArrowWriterBuilder::new(&mut bytes, batch.schema()).try_build()?;
    writer.write(&batch)?;
    writer.close()?;
    for mode in 0..4 {
        save(folder, "orc", &format!("written-{mode}"), &knobs(mode), &bytes)?;
    }
    Ok(())
}

fn arrow_ipc(folder: &Path, nested: bool, batch: &RecordBatch) -> Done {
    let mut file = FileWriter::try_new(Vec::new(), &batch.schema())?;
    let mut stream = StreamWriter::try_new(Vec::new(), &batch.schema())?;
    for _ in 0..2 {
        file.write(batch)?;
        stream.write(batch)?;
    }
    for (is_stream, bytes) in [(0, file.into_inner()?), (1, stream.into_inner()?)] {
        for mode in 0..4 {
            // The first bytes select file or stream, and the piece size.
            let mut chosen = vec![is_stream, 255];
            chosen.extend_from_slice(&knobs(mode)[2..]);
            save(folder, "arrow_ipc", &format!("{nested}-{is_stream}-{mode}"), &chosen, &bytes)?;
        }
    }
    Ok(())
}

fn documents(folder: &Path) -> Done {
    let xml = br#"<?xml version="1.0" encoding="latin1"?><!DOCTYPE r [<!ENTITY e "x">]>
<r><a b="1"><b>2</b><b xsi:nil="true"/><c>&lt;<![CDATA[x]]></c></a><!-- c --><a/></r>"#;
    save(folder, "xml", "plain", &knobs(0), xml)?;
    let json = br#"{"n":[1],"a":[{"b":[{"a":1,"b":{"$date":5}}]},{"b":null}]}{"a":{"b":{}}}"#;
    save(folder, "record_path", "plain", &knobs(0), json)?;
    let cells = b"B1,str,A title\nB3,str,id\nC3,str,day\nB4,n,0.30000000000000004\nC4,n,45413.5\nB5,e,#N/A\nC5,b,1\nB7,str,Total";
    save(folder, "xlsx", "plain", b"", cells)?;
    let amounts = b"DD-MON-YY HH12.MI.SS.FF AM\n01-MAY-24 10.00.01.5 PM\n($1,234.50)\n1.234,56-\n";
    save(folder, "values", "amounts", b"", amounts)?;
    let arrays = b"%Y%j\n2024366\n[01/May/2024:10:00:01 +0200]\n{{a,\"b c\"},{NULL,1}}\n";
    save(folder, "values", "arrays", b"", arrays)
}

fn change_files(folder: &Path) -> Done {
    /// Two sizes take three bytes, and the producer is the last of the eight that select options.
    const PRODUCER_KNOB: usize = 10;
    let debezium = r#"{"schema":{"fields":[{"field":"after","fields":[{"field":"a","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}},{"field":"b","type":"array","items":{"name":"io.debezium.time.MicroTimestamp"}},{"field":"c","name":"io.debezium.data.Json"}]}]},"payload":{"op":"r","after":{"a":"+y4=","b":[-1],"c":"[1]"},"source":{"connector":"postgresql","snapshot":"last","sequence":"[\"4\",\"5\"]","lsn":5}}}
null
{"op":"d","before":{"a":"__debezium_unavailable_value"},"source":{"connector":"mysql","file":"b.01","pos":4,"row":0}}
"#;
    let dms = "Op,dms_timestamp,a,change_seq\nI,2026-03-02 12:00:00.5,x,\nD,2026-03-02 12:00:01,,7\n";
    let datastream = r#"{"sort_keys":[5,"B/A0"],"source_metadata":{"is_deleted":false},"payload":{"a":1}}"#;
    for (target, producer, text) in
        [("ndjson", 1, debezium), ("json", 1, debezium), ("csv", 2, dms), ("ndjson", 3, datastream)]
    {
        let mut chosen = knobs(0);
        chosen[PRODUCER_KNOB] = producer;
        save(folder, target, &format!("changes-{producer}"), &chosen, text.as_bytes())?;
    }
    Ok(())
}

fn flattened_objects(folder: &Path) -> Done {
    /// The bits that select options follow the three bytes of two sizes.
    const FIRST_OPTION_KNOB: usize = 3;
    /// The value TRUE, and four VARIANT columns: `a__b`, `a__b__c`, `nested__a` and `a`.
    const COLUMN_KNOBS: [u8; 10] = [0, 3, 0x10, 6, 0x20, 6, 0x50, 6, 0, 6];
    let records = r#"{"a":{"b":{"c":1},"z":[{}]},"nested":{"a":NaN}}
{"a":null,"a__b":2,"nested":{}}
{"a":{"b":3},"a__b":{"c":4},"nested":5}
"#;
    for (target, kind) in [("ndjson", FormatKind::Ndjson), ("json", FormatKind::Json)] {
        let place = crate::knobs::decoding_options(kind)
            .position(|name| name == "FLATTEN_OBJECTS")
            .unwrap_or_default();
        let mut chosen = knobs(0);
        let knobs = [&(1_u64 << place).to_le_bytes()[..], &COLUMN_KNOBS].concat();
        chosen[FIRST_OPTION_KNOB..][..knobs.len()].copy_from_slice(&knobs);
        save(folder, target, "flattened", &chosen, records.as_bytes())?;
    }
    Ok(())
}

fn texts(folder: &Path) -> Done {
    let none = vec![0; KNOBS];
    for (target, name, text) in [
        ("csv", "plain", "1,a,2024-01-01,1.5\n2,\"b \"\"q\"\"\",,\\N\r\n\n3,\"line\nbreak\",x,\n"),
        ("json", "array", "[{\"a\": 1, \"id\": [1, 2]}, {\"a\": null}, {\"A\": \"x\"}]\n"),
        ("json", "values", "{\"a\": 1}\n\n{\"a\":\n 2, \"é\": {\"b\": []}} {\"c\": true}"),
        ("csv", "odd", "\"unclosed,1\n\"a\"b,\"c\",'d',`e`\n,,\n"),
        ("tsv", "plain", "1\ta\\tb\t\\N\t\n2\tb\\\nc\t\\\\N\tx\r\n\n"),
        (
            "ndjson",
            "plain",
            "{\"a\":1,\"b\":\"x\\u00e9\",\"c\":[1,{\"a\":null}]}\n\n{\"A\":1e3,\"id\":\"2\",\"a\":true}\r\n{\"a\":\n",
        ),
        ("blocks", "plain", "1,\"a\n\",b\\\nc\t\n2,x\n{\"a\":1}\n"),
    ] {
        save(folder, target, name, &none, text.as_bytes())?;
    }
    for (n, text) in [
        "id,name,day\n1,Ada,2024-05-01\n2,Bob,2024-05-02\n",
        "sep=;\r\nid;amount;day\r\n1;12,50;31.12.2024\r\n2;7,25;01.02.2024\r\n",
        "Report\n\n# a comment\nstore|'total'\nOslo|'1\\'5'\nRome|2\n",
        "1\t\\N\ta\\tb\r2\tx\ty\r",
        "{\"a\": 1}\n{\"a\": 2}\n",
        "1, \"a\"\n2, \"b, c\"\n",
    ]
    .iter()
    .enumerate()
    {
        save(folder, "look", &n.to_string(), &[0], text.as_bytes())?;
    }
    for (n, text) in
        ["1", "-2.5e3", "2024-02-29 12:34:56.789+01:00", "true", "[1,2]", "{\"a\":[null]}", "NaN", "00ff"]
            .iter()
            .enumerate()
    {
        save(folder, "cast", &n.to_string(), &none, text.as_bytes())?;
    }
    save(
        folder,
        "variant",
        "plain",
        b"",
        b" {\"b\":[1,-2.5e+3,\"\\ud83d\\ude00\",true,null,{}],\"a\":\"\\n\"} ",
    )?;
    save(
        folder,
        "charset",
        "utf16",
        &[1, 3],
        &"\u{feff}aé😀".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>(),
    )?;
    for choice in 0..8 {
        save(folder, "options", &choice.to_string(), &[choice; KNOBS], b"")?;
    }
    save(folder, "charset", "jp", &[8, 3], b"\x1b$B%F\x1b(B")?;
    for codec in 0..16 {
        save(folder, "decompress", &codec.to_string(), &[codec, 7], b"some text, some text, some text")?;
    }
    let text = b"text text text text\n";
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    gzip.write_all(text)?;
    save(folder, "decompress", "gzip", &[0, 7], &gzip.finish()?)?;
    save(folder, "decompress", "zstd", &[1, 7], &zstd::encode_all(&text[..], 3)?)?;
    let mut bz2 = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
    bz2.write_all(text)?;
    save(folder, "decompress", "bz2", &[2, 7], &bz2.finish()?)?;
    let mut xz = liblzma::write::XzEncoder::new(Vec::new(), 0);
    xz.write_all(text)?;
    save(folder, "decompress", "xz", &[3, 7], &xz.finish()?)?;
    let mut archive = zip::ZipWriter::new(std::io::Cursor::new(Vec::new()));
    archive.start_file("f", zip::write::SimpleFileOptions::default())?;
    archive.write_all(text)?;
    let archive = archive.finish()?.into_inner();
    save(folder, "archive", "zip", &[7, 7], &archive)?;
    for (n, sql) in [
        "COPY INTO t (a, b) FROM (SELECT $1:a::INT, metadata$filename FROM @s/p/ (FILE_FORMAT => 'ndjson') x WHERE a > 1) PATTERN = '.*' ON_ERROR = SKIP_FILE_10%",
        "CREATE OR REPLACE TABLE IF NOT EXISTS d.t (a DECIMAL(10, 2) NOT NULL DEFAULT 1, b TUPLE(x INT, y MAP(VARCHAR, ARRAY(INT)))) PARTITION BY (bucket(3, a))",
        "CREATE TABLE t (a INT DEFAULT 1 CHECK (a > 0), v VARIANT, CONSTRAINT c CHECK (v:k[0] IN (1, a) /* x */ OR \"A\" IS NULL))",
        "ALTER TABLE t ADD COLUMN d DATE CONSTRAINT c CHECK (date_trunc(month, d) = d); ALTER TABLE t DROP CONSTRAINT IF EXISTS c",
        "CREATE OR REPLACE TABLE k FROM CHANGES d.c ON (a, b) SEQUENCE BY (n) WITH TIES DELETE WHEN (op = 'D') OR comment = v:x[0] PARTITION BY (a) MAX_DELAY = 1 MINUTE COMMENT = 'c'",
        "ALTER TABLE IF EXISTS k REFRESH FULL; ALTER TABLE k SET CHANGE_RETENTION = 3 DAYS, WAREHOUSE = w; ALTER TABLE k UNSET ERROR_INTEGRATION; ALTER TABLE k DETACH CHANGES; VERIFY k",
        "CREATE STAGE s URL = 's3://b/p/' CONNECTION = (ACCESS_KEY_ID = 'x' SECRET_ACCESS_KEY = 'y') FILE_FORMAT = (TYPE = CSV FIELD_DELIMITER = '\\t')",
        "EXPLAIN CREATE OR ALTER TASK k AFTER j AS BEGIN COPY INTO d.t FROM @s FILE_FORMAT = f; SELECT 1; END; CREATE OR ALTER TABLE t (a INT); CREATE OR ALTER PIPE p AS COPY INTO t FROM '@s/p'",
        "CREATE OR ALTER PROCEDURE p(n INT, t STRING) RETURNS TABLE(a INT) LANGUAGE SQL AS $$ DECLARE x INT DEFAULT n; BEGIN LET r RESULTSET := SELECT :x FROM IDENTIFIER(:t); FOR e IN r DO IF e.a > x THEN BREAK l; ELSEIF TRUE THEN x := 1; ELSE THROW t; END IF; END FOR l; RETURN TABLE(r); END $$",
        "EXECUTE IMMEDIATE $$ FOR i IN REVERSE 1 TO 3 DO CASE i WHEN 1 THEN CONTINUE; END CASE; REPEAT CALL PROCEDURE p(i, 't'); UNTIL i > 0 END REPEAT; END FOR; WHILE TRUE DO LOOP EXECUTE IMMEDIATE 'RETURN 1'; END LOOP; END WHILE $$",
        "CALL PROCEDURE p(?, 1 + 2); DESC PROCEDURE p(INT); GRANT USAGE ON PROCEDURE p TO ROLE r; DROP PROCEDURE IF EXISTS p()",
        "SHOW CREATE FILE FORMAT f; SHOW CREATE TOKEN t FOR USER u; SHOW CREATE CATALOG c AS SQL; SHOW CREATE STREAM d.s",
        "VACUUM DROP TABLE d.t DRY RUN SUMMARY; VACUUM DROP TABLE FROM d LIMIT 1",
        "__cast(__variant_get(__try_cast('[1]', 'VARIANT'), '[0]'), 'INT')",
        "WITH x AS (SELECT 1) SELECT a:b['c'][0]::STRING, CASE WHEN 1 THEN 2 END FROM t JOIN x ON true GROUP BY 1 ORDER BY 1 LIMIT 5; SHOW TABLES",
        "INSERT INTO t VALUES (1, 'a''b', NULL), (?, $$x$$, {'a': 1})",
    ]
    .iter()
    .enumerate()
    {
        save(folder, "sql", &n.to_string(), b"", sql.as_bytes())?;
    }
    Ok(())
}
