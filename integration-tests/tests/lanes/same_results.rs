//! A load that three workers share has the same rows, in the same order, and the same sources, rejected rows and report as a
//! sequential one.

use std::io::Write;
use std::sync::Arc;

use arrow::array::{ArrayRef, Float64Array, Int64Array, ListArray, RecordBatch, StringArray};
use arrow::datatypes::Int32Type;
use parquet::arrow::ArrowWriter;
use parquet::file::properties::WriterProperties;

use super::*;

/// Portions of 512 KiB, which hold enough short rows for a row group.
const LANE_BYTES: u64 = 16 << 20;
const LINES: usize = 150_000;
const ACCEPT_INCOMPLETE: &str = "ON_WARNING = ABORT EXCEPT (incomplete_file)";
const COLUMNS: &str = "(id BIGINT, text VARCHAR)";

struct Loads {
    cluster: Cluster,
    client: Client,
}

impl Loads {
    async fn start() -> Self {
        let config = ClusterConfig {
            coordinators: 1,
            workers: 4,
            groups: vec!["alone"],
            lane_bytes: LANE_BYTES,
            lease_ms: 10_000,
            ..ClusterConfig::default()
        };
        let cluster = Cluster::start(config).await;
        let client = cluster.client(0).await;
        run(&client, &format!("CREATE STAGE s URL = 'fs://{}/'", cluster.files().display())).await;
        Self { cluster, client }
    }

    fn helped(&self) -> usize {
        (1..4).map(|worker| self.cluster.worker_log(worker).matches(HELPS).count()).sum()
    }

    /// Loads a file into the tables `alone` and `shared`. Returns the report or the error, which must be the same. The `id` of a
    /// record must be its number, from 0. `{rejects}` in `rest` stands for a rejects table, and `{file}` for the file.
    async fn compare(&self, name: &str, content: impl AsRef<[u8]>, table: &str, rest: &str) -> String {
        files::write(&self.cluster.files().join(name), content);
        let (helped, mut results) = (self.helped(), Vec::new());
        for (target, warehouse) in [("alone", "alone"), ("shared", "default")] {
            run(&self.client, &format!("CREATE OR REPLACE TABLE {target} {table}")).await;
            let rejects = format!("{target}_rejects");
            run(&self.client, &format!("DROP TABLE IF EXISTS {rejects}")).await;
            let rest = rest.replace("{rejects}", &rejects);
            let from = if rest.contains("{file}") { rest.clone() } else { format!("{{file}} {rest}") };
            let from = from.replace("{file}", &format!("@s/{name}"));
            let copy = format!("SETTINGS (warehouse = '{warehouse}') COPY INTO {target} FROM {from}");
            let report = match timeout(TIMEOUT, self.client.query(&copy)).await.expect("the load ends") {
                Ok(report) => format!("{:?}", show::rows(&report)),
                Err(error) => error.message_with_context(),
            };
            let oracle = Oracle::new(self.cluster.url(0));
            let mut rows = show::rows(&oracle.batches(target).await);
            if table.contains("PARTITION BY") {
                rows.sort();
            }
            let exact =
                format!("SELECT count(*) FROM {target} WHERE source$file = '{name}' AND source$row = id + 1");
            assert_eq!(run(&self.client, &exact).await, [[rows.len().to_string()]], "{name} {rest}");
            if rest.contains(&rejects) {
                let columns = r#"file, line, "row", "column", error_code, message, raw_record, source$row"#;
                rows.extend(run(&self.client, &format!("SELECT {columns} FROM {rejects} ORDER BY 3")).await);
            }
            results.push((report, oracle.data_files(target).await.len(), rows));
        }
        assert!(self.helped() > helped, "{name}: no worker helped");
        let [(report, files, rows), (shared_report, shared_files, shared_rows)] = results.try_into().unwrap();
        assert_eq!((&report, files), (&shared_report, shared_files), "{name} {rest}");
        assert!(rows == shared_rows, "{name} {rest}: {} rows, shared {}", rows.len(), shared_rows.len());
        report
    }
}

fn text(line: impl Fn(usize) -> String) -> String {
    (0..LINES).map(line).collect()
}

/// Some fields hold 200 KB of what looks like records, so that guesses of a record's start are wrong.
fn quoted_record(n: usize) -> String {
    match n {
        _ if n % 20_000 == 7 => format!("{n},\"{}\"\n", "1,looks like a record\n".repeat(10_000)),
        _ if n.is_multiple_of(10) => format!("{n},\"a\n\"\"b\"\"\"\r\n"),
        _ => format!("{n},text {}\n", n % 1000),
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn text_files() {
    let loads = Loads::start().await;
    let all_rows = format!("\"{LINES}\", \"0\"");
    let quoted = "\u{feff}title\nid,text\n".to_owned() + &text(quoted_record);
    let format = "FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1 PARSE_HEADER = TRUE)";
    assert!(loads.compare("quoted.csv", quoted, COLUMNS, format).await.contains(&all_rows));
    let tabs = "text\tid\n".to_owned() + &text(|n| format!("two\\\nlines\t{n}\n")) + "\n\n";
    let format = "FILE_FORMAT = (TYPE = TSV PARSE_HEADER = TRUE)";
    assert!(loads.compare("tabs.tsv", tabs, COLUMNS, format).await.contains(&all_rows));
    let objects = text(|n| format!("{{\"id\":{n},\"text\":\"x\"}}\n"));
    let format = "FILE_FORMAT = (TYPE = NDJSON)";
    assert!(loads.compare("objects.ndjson", &objects, COLUMNS, format).await.contains(&all_rows));
    let wide: Vec<u8> =
        ("\u{feff}".to_owned() + &objects).encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert!(loads.compare("utf16.ndjson", wide, COLUMNS, format).await.contains(&all_rows));
    let items = |n: usize| if n % 20_000 == 19_999 { "1,{}" } else { ["", "1,2"][n % 2] };
    let arrays = text(|n| format!("{{\"id\":{n},\"items\":[{}]}}\n", items(n)));
    let flatten = format!(
        "(SELECT id, value::INT FROM {{file}}, FLATTEN(items)) {format} ON_ERROR = CONTINUE REJECTS = {{rejects}}"
    );
    let report = loads.compare("arrays.ndjson", arrays, COLUMNS, &flatten).await;
    assert!(report.contains(&format!("\"{}\"", LINES - LINES / 20_000)), "{report}");
    // The name does not show the codec, so the file is split. At level 0, its parts even look like records.
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::none());
    gzip.write_all(text(|n| format!("{n},some text\n")).as_bytes()).unwrap();
    let format = "FILE_FORMAT = (TYPE = CSV) ON_ERROR = CONTINUE";
    assert!(loads.compare("gzip.csv", gzip.finish().unwrap(), COLUMNS, format).await.contains(&all_rows));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn errors() {
    let loads = Loads::start().await;
    let bad = text(|n| if n >= 90_000 && n % 15_000 == 1 { "x,bad\n".to_owned() } else { quoted_record(n) });
    let line = bad.lines().position(|line| line == "x,bad").unwrap() + 1;
    let csv = "FILE_FORMAT = (TYPE = CSV)";
    let aborted = loads.compare("bad.csv", &bad, COLUMNS, csv).await;
    assert!(aborted.contains(&format!("line {line}:")), "{aborted}");
    let continued = loads.compare("bad.csv", &bad, COLUMNS, &format!("{csv} ON_ERROR = CONTINUE")).await;
    assert!(
        continued.contains(&format!("\"{}\", \"4\"", LINES - 4))
            && continued.contains(&format!("\"{line}\"")),
        "{continued}"
    );
    let third = loads.compare("bad.csv", &bad, COLUMNS, &format!("{csv} ON_ERROR = ABORT_3")).await;
    assert!(third.contains("invalid value 'x'") && third != aborted, "{third}");
    let unclosed = text(|n| if n == 100_000 { format!("{n},\"open\n") } else { format!("{n},some text\n") });
    let held = loads.compare("unclosed.csv", &unclosed, COLUMNS, &format!("{csv} ON_ERROR = CONTINUE")).await;
    assert!(held.contains("incomplete_file"), "{held}");
    let options = format!("{csv} ON_ERROR = CONTINUE {ACCEPT_INCOMPLETE}");
    let continued = loads.compare("unclosed.csv", unclosed, COLUMNS, &options).await;
    assert!(continued.contains("\"100000\", \"1\"") && continued.contains("100001"), "{continued}");
    // With these line breaks, the skipped header is the whole file.
    let returns = text(|n| format!("{n},some text\r"));
    let refused =
        loads.compare("returns.csv", returns, COLUMNS, "FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1)").await;
    assert!(refused.contains("RECORD_DELIMITER"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn skipped_files_and_footers() {
    let loads = Loads::start().await;
    let bad = text(|n| if n % 50_000 == 49_000 { "x,bad\n".to_owned() } else { format!("{n},some text\n") })
        + "END\n";
    let partitioned = format!("{COLUMNS} PARTITION BY (bucket(8, id))");
    for (table, on_error, rows, errors) in [
        (COLUMNS, "SKIP_FILE", 0, 1),
        (&partitioned, "SKIP_FILE_2 REJECTS = {rejects}", 0, 3),
        (COLUMNS, "'SKIP_FILE_1%'", LINES - 3, 3),
    ] {
        let options = format!("FILE_FORMAT = (TYPE = CSV SKIP_FOOTER = 1) ON_ERROR = {on_error}");
        let report = loads.compare("bad.csv", &bad, table, &options).await;
        assert!(report.contains(&format!("\"{rows}\", \"{errors}\"")), "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn rejected_rows() {
    let loads = Loads::start().await;
    let options = "FILE_FORMAT = (TYPE = CSV) ON_ERROR = CONTINUE REJECTS = {rejects}";
    let kept = r#"SELECT count(*), max("row"), max(line) FROM shared_rejects"#;
    // Helpers that guess a record's start wrongly reject rows that do not exist.
    let bad = text(|n| if n % 1000 == 999 { format!("x{n},bad\n") } else { quoted_record(n) });
    let partitioned = format!("{COLUMNS} PARTITION BY (bucket(8, id))");
    for (table, limit) in [(COLUMNS, 150), (&partitioned, 100)] {
        loads.compare("bad.csv", &bad, table, &format!("{options} REJECTS_LIMIT = {limit}")).await;
        let last = format!("x{},bad", limit * 1000 - 1);
        let line = bad.lines().position(|line| line == last).unwrap() + 1;
        assert_eq!(run(&loads.client, kept).await, [[limit, limit * 1000, line].map(|n| n.to_string())]);
    }
    // The last message contains a line number, and is not the file's first error.
    let unclosed = text(|n| if n == 5 { "x,bad\n".into() } else { format!("{n},some text\n") }) + "0,\"open";
    loads.compare("unclosed.csv", unclosed, COLUMNS, &format!("{options} {ACCEPT_INCOMPLETE}")).await;
    assert_eq!(run(&loads.client, kept).await, [["2", "150001", "150001"]]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn row_groups_keep_their_values_and_statistics() {
    let loads = Loads::start().await;
    let ids = || 0..2 * LINES as i64;
    let lists = ListArray::from_iter_primitive::<Int32Type, _, _>(
        ids().map(|n| (n % 5 > 0).then_some([Some(n as i32), None])),
    );
    let columns: [(&str, ArrayRef); 4] = [
        ("id", Arc::new(Int64Array::from_iter_values(ids()))),
        (
            "x",
            Arc::new(Float64Array::from_iter_values(
                ids().map(|n| if n == 200_000 { f64::NAN } else { n as f64 }),
            )),
        ),
        ("text", Arc::new(StringArray::from_iter_values(ids().map(|n| format!("{:x}", n * 7919))))),
        ("list", Arc::new(lists)),
    ];
    let batch = RecordBatch::try_from_iter(columns).unwrap();
    let properties = WriterProperties::builder().set_max_row_group_row_count(Some(70_000)).build();
    let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), Some(properties)).unwrap();
    writer.write(&batch).unwrap();
    let table = "(id BIGINT, x DOUBLE, text VARCHAR, list ARRAY(INT))";
    loads
        .compare("groups.parquet", writer.into_inner().unwrap(), table, "FILE_FORMAT = (TYPE = PARQUET)")
        .await;
    // NaN is greater than every number. Statistics that omit it would prune the file.
    assert_eq!(run(&loads.client, "SELECT id FROM shared WHERE x > 1e9").await, [["200000"]]);
    assert_eq!(run(&loads.client, "SELECT min(id), max(id) FROM shared").await, [["0", "299999"]]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn partitioned_tables_get_one_file_per_partition() {
    let loads = Loads::start().await;
    let csv = "FILE_FORMAT = (TYPE = CSV)";
    let table = format!("{COLUMNS} PARTITION BY (text)");
    let merges =
        || (1..4).map(|worker| loads.cluster.worker_log(worker).matches(MERGES).count()).sum::<usize>();
    loads.compare("sorted.csv", text(|n| format!("{n},part {}\n", n / 100_000)), &table, csv).await;
    assert_eq!(merges(), 0, "sorted rows are encoded where they are read");
    loads.compare("mixed.csv", text(|n| format!("{n},part {}\n", n % 100)), &table, csv).await;
    assert!(merges() > 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_large_text_file_stays_in_one_slice_and_has_the_numbers_of_a_sequential_read() {
    let loads = Loads::start().await;
    // Above 512 MiB.
    let padding = " ".repeat(100_000);
    let line =
        |n| format!("{{\"id\":{}}}{padding}\n", if n == 5_000 { "\"x\"".into() } else { format!("{n}") });
    files::write(&loads.cluster.files().join("large.ndjson"), (1..=5_400).map(line).collect::<String>());
    run(&loads.client, "CREATE TABLE t (id INT)").await;
    let copy = "COPY INTO t FROM @s FILE_FORMAT = (TYPE = NDJSON)";
    let plan = run(&loads.client, &format!("EXPLAIN {copy}")).await;
    assert!(plan.iter().any(|row| row[1] == "slices" && row[3] == "1"), "{plan:?}");
    let error = loads.client.query(copy).await.unwrap_err().message_with_context();
    assert!(error.contains("line 5000:"), "{error}");
    let report = run(&loads.client, &format!("{copy} ON_ERROR = CONTINUE")).await;
    assert_eq!([&report[0][1], &report[0][2], &report[0][4]], ["5399", "1", "5000"]);
    assert_eq!(run(&loads.client, "SELECT count(*) FROM t WHERE source$row = id").await, [["5399"]]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn explain_shows_what_limits_parallelism() {
    let loads = Loads::start().await;
    files::write(&loads.cluster.files().join("a.csv"), "1,abcde\n".repeat(1 << 19));
    run(&loads.client, &format!("CREATE TABLE t {COLUMNS}")).await;
    for (options, workers, cause) in [
        ("SKIP_FOOTER = 1", "8", "the size of the load"),
        ("ENCODING = 'GBK'", "1", "file 'a.csv': files that need transcoding"),
    ] {
        let explain =
            format!("EXPLAIN COPY INTO t FROM @s FILE_FORMAT = (TYPE = CSV {options}) ON_ERROR = SKIP_FILE");
        let plan = run(&loads.client, &explain).await;
        let row = plan.iter().find(|row| row[1] == "parallelism").expect("a row for parallelism");
        assert!(row[3] == workers && row[4].contains(cause), "{row:?}");
    }
}
