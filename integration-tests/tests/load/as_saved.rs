//! Text files as people, spreadsheets and programs save them. With no format options, they must load as the table that a person
//! would expect.

use stevedore_detect::Header;
use stevedore_integration_tests::files;
use stevedore_integration_tests::instance::TestInstance;

use super::{assert_tidy, load, loaded, rows};

/// Nothing proves that their first line is a header, so the user must confirm it.
const ONLY_TEXT: [&str; 3] = ["utf16.csv", "all text.csv", "names alone.csv"];

/// A file name, its bytes, and the expected table: columns with their types, then the rows.
type Case = (&'static str, Vec<u8>, &'static [&'static str]);

fn text(name: &'static str, text: &str, table: &'static [&'static str]) -> Case {
    (name, text.as_bytes().to_vec(), table)
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// A file with so many records that the last one is beyond any sample.
fn behind_the_sample(header: &str, record: &str, last: &str) -> Vec<u8> {
    format!("{header}{}{last}", record.repeat(1500)).into_bytes()
}

fn cases() -> Vec<Case> {
    vec![
        text(
            "values in the first line.csv",
            "1,Zoe,n/a,2024-03-01,true\n2,Jose,7.25,2024-03-15,false\n",
            &[
                "c1 BIGINT, c2 VARCHAR, c3 VARCHAR, c4 DATE, c5 BOOLEAN",
                "1 | Zoe | n/a | 2024-03-01 | true",
                "2 | Jose | 7.25 | 2024-03-15 | false",
            ],
        ),
        text(
            "semicolons.csv",
            "id;name;amount\n1;Zoe;12,50\n2;Jose;7,25\n",
            &["id BIGINT, name VARCHAR, amount DECIMAL(18, 2)", "1 | Zoe | 12.50", "2 | Jose | 7.25"],
        ),
        text(
            "separator named.csv",
            "sep=;\r\nid;name;city\r\n1;Zoe;Ulm\r\n",
            &["id BIGINT, name VARCHAR, city VARCHAR", "1 | Zoe | Ulm"],
        ),
        text(
            "no names.csv",
            "1;Zoe;12,50\n2;Jose;7,25\n",
            &["c1 BIGINT, c2 VARCHAR, c3 DECIMAL(18, 2)", "1 | Zoe | 12.50", "2 | Jose | 7.25"],
        ),
        text(
            "returns.csv",
            "id,name,amount\r1,Zoe,12.5\r2,Jose,7.25\r",
            &["id BIGINT, name VARCHAR, amount DOUBLE", "1 | Zoe | 12.5", "2 | Jose | 7.25"],
        ),
        ("utf16.csv", utf16("name,city\r\nAda,Ulm\r\n"), &["name VARCHAR, city VARCHAR", "Ada | Ulm"]),
        ("utf16.ndjson", utf16("{\"id\":1,\"name\":\"Zoë\"}\r\n"), &["id BIGINT, name VARCHAR", "1 | Zoë"]),
        text(
            "spaces before quotes.csv",
            "id, name, city\n1, \"Smith, John\", London\n2, \"Doe, Jane\", Paris\n",
            &["id BIGINT, name VARCHAR, city VARCHAR", "1 | Smith, John | London", "2 | Doe, Jane | Paris"],
        ),
        text(
            "paths.tsv",
            "id\tpath\tnote\n1\tC:\\temp\\new.txt\t\"Smith, John\"\n2\tC:\\ada\t\"say \"\"hi\"\"\"\n\n",
            &[
                "id BIGINT, path VARCHAR, note VARCHAR",
                "1 | C:\\temp\\new.txt | Smith, John",
                "2 | C:\\ada | say \"hi\"",
            ],
        ),
        text(
            "all text.csv",
            "name,city\nZoe,Ulm\nJose,Rome\n",
            &["name VARCHAR, city VARCHAR", "Zoe | Ulm", "Jose | Rome"],
        ),
        text("names alone.csv", "id,name,amount\n", &["id VARCHAR, name VARCHAR, amount VARCHAR"]),
        text(
            "comments.csv",
            "# station 42\n# units: degrees C\ntime,temp\n2024-01-01T00:00:00,3.5\n# cleaned\n2024-01-01T01:00:00,3.7\n",
            &["time TIMESTAMP, temp DOUBLE", "2024-01-01 00:00:00 | 3.5", "2024-01-01 01:00:00 | 3.7"],
        ),
        text(
            "separator at the end.csv",
            "id,name,lat,lon,\n1,Oslo,59.9,10.7\n",
            &["id BIGINT, name VARCHAR, lat DOUBLE, lon DOUBLE", "1 | Oslo | 59.9 | 10.7"],
        ),
        text(
            "report.csv",
            "Report: Daily sales\nGenerated: 2024-05-01\n\nstore,day,total\nOslo,2024-04-30,120.5\nRome,2024-04-30,1\n",
            &[
                "store VARCHAR, day DATE, total DOUBLE",
                "Oslo | 2024-04-30 | 120.5",
                "Rome | 2024-04-30 | 1.0",
            ],
        ),
        text(
            "groups.csv",
            "Details,,Values,\nid,town,low,high\n1,Oslo,1,2\n2,Rome,3,4\n",
            &["id BIGINT, town VARCHAR, low BIGINT, high BIGINT", "1 | Oslo | 1 | 2", "2 | Rome | 3 | 4"],
        ),
        text(
            "white lines.csv",
            "id,town\n1,Oslo\n  \t\n2,Rome\n",
            &["id BIGINT, town VARCHAR", "1 | Oslo", "2 | Rome"],
        ),
        text(
            "days.csv",
            "id;day;seen\n1;31.01.2024;01.02.2024 10:00\n2;01.02.2024;28.02.2024 23:59\n",
            &[
                "id BIGINT, day DATE, seen TIMESTAMP",
                "1 | 2024-01-31 | 2024-02-01 10:00:00",
                "2 | 2024-02-01 | 2024-02-28 23:59:00",
            ],
        ),
        text(
            "codes.csv",
            "zip,phone,account\n02134,+4912345,12345678901234567890\n10001,+4967890,1\n",
            &[
                "zip VARCHAR, phone VARCHAR, account VARCHAR",
                "02134 | +4912345 | 12345678901234567890",
                "10001 | +4967890 | 1",
            ],
        ),
        text("an array.ndjson", "[\n{\"id\":1},\n{\"id\":2}\n]\n", &["id BIGINT", "1", "2"]),
        text("over lines.jsonl", "{\n  \"id\": 1\n}\n", &["id BIGINT", "1"]),
    ]
}

/// Loads a case and returns how the result differs from the expected table.
async fn difference(instance: &TestInstance, place: usize, (name, bytes, expected): Case) -> Option<String> {
    let client = instance.client().await;
    let path = instance.files().join(format!("{place}/{name}"));
    files::write(&path, bytes);
    let table = format!("t{place}");
    let mut load = load(&path.display().to_string(), &table);
    if ONLY_TEXT.contains(&name) {
        let error = loaded(&client, &load).await.map(drop).expect_err(name);
        assert!(error.to_string().contains("header_guess"), "{error}");
        load.header = Header::Yes;
    }
    if let Err(error) = loaded(&client, &load).await {
        return Some(format!("{name}: {error}"));
    }
    let columns =
        format!("SELECT name, data_type FROM system.columns WHERE table_name = '{table}' ORDER BY position");
    let columns = rows(&client, &columns).await;
    let columns: Vec<String> = columns.iter().map(|column| column.replace(" | ", " ")).collect();
    let mut found = vec![columns.join(", ")];
    found.extend(rows(&client, &format!("SELECT * FROM {table}")).await);
    (found != expected).then(|| format!("{name}:\n  expected {expected:?}\n  found    {found:?}"))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn files_become_what_a_reader_sees_in_them() {
    let instance = TestInstance::start().await;
    let mut differences = Vec::new();
    for (place, case) in cases().into_iter().enumerate() {
        differences.extend(difference(&instance, place, case).await);
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert_tidy(&instance.client().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn values_behind_the_sample_stay_what_they_are() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    for (table, file, bytes, last, expected) in [
        (
            "prices",
            "a.csv",
            behind_the_sample("price,zip\n", "10,10001\n", "2.5,02134\n"),
            "price < 10",
            "2.5 | 02134",
        ),
        (
            "days",
            "b.csv",
            behind_the_sample("day\n", "2024-05-01\n", "2024-05-02 23:59:00\n"),
            "day > '2024-05-01'",
            "2024-05-02 23:59:00",
        ),
        (
            "events",
            "c.ndjson",
            behind_the_sample("", "{\"n\":10}\n", "{\"n\":2.5,\"late\":true}\n"),
            "n < 10",
            "2.5 | true",
        ),
    ] {
        let path = instance.files().join(file);
        files::write(&path, bytes);
        loaded(&client, &load(&path.display().to_string(), table)).await.unwrap();
        assert_eq!(rows(&client, &format!("SELECT * FROM {table} WHERE {last}")).await, [expected]);
        assert_eq!(rows(&client, &format!("SELECT count(*) FROM {table}")).await, ["1501"]);
    }
    // Values are not altered when the user chose the table's types either.
    rows(&client, "CREATE TABLE whole (price BIGINT, zip BIGINT)").await;
    let path = instance.files().join("a.csv").display().to_string();
    let error = loaded(&client, &load(&path, "whole")).await.unwrap_err().to_string();
    assert!(error.contains("line 1502") && error.contains("'2.5'") && error.contains("price"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_header_says_where_the_columns_of_its_file_go() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    let folder = instance.files();
    files::write(&folder.join("many/a.csv"), "id,first_name,last_name\n1,Ada,Lovelace\n2,Grace,Hopper\n");
    files::write(&folder.join("many/b.csv"), "id,last_name,first_name,email\n3,Dijkstra,Edsger,e@x.org\n");
    loaded(&client, &load(&format!("{}/many/*.csv", folder.display()), "people")).await.unwrap();
    assert_eq!(
        rows(&client, "SELECT id, first_name, last_name, email FROM people ORDER BY id").await,
        ["1 | Ada | Lovelace | NULL", "2 | Grace | Hopper | NULL", "3 | Edsger | Dijkstra | e@x.org"]
    );
    // A quote inside a quoted field must be doubled; otherwise the row is an error.
    files::write(&folder.join("inner.csv"), "id,title,city\n1,\"The \"Big\" Apple\",NYC\n2,\"ok\",Ulm\n");
    let inner = load(&folder.join("inner.csv").display().to_string(), "inner_quotes");
    let error = loaded(&client, &inner).await.unwrap_err().to_string();
    assert!(error.contains("line 2") && error.contains("text after the closing quote"), "{error}");
}
