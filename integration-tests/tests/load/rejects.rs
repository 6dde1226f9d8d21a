//! `--rejects`, and the bad rows that `--dry-run` shows.

use stevedore_integration_tests::files;

use super::process::Route::{Bucket, InPlace, Input, Upload, Web};
use super::process::{Deliveries, assert_has, ran};
use super::{assert_tidy, rows};

const FLAG: &str = "--rejects rejects.csv";

fn saved(at: &Deliveries) -> Vec<String> {
    let text = std::fs::read_to_string(at.folder.join("rejects.csv")).unwrap();
    let rows = text.strip_prefix("file,line,row,column,error_code,message,raw_record,job,time\n").unwrap();
    rows.lines().map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_route_appends_its_rejected_rows_once() {
    let at = Deliveries::start("INSERT").await;
    for (index, route) in [InPlace, Upload, Input, Bucket, Web].into_iter().enumerate() {
        let name = format!("{route:?}.csv");
        at.write(&name, &format!("{index} two"));
        assert_has(&at.load(route, &name, FLAG).await.said(), &["added 1 rejected row to 'rejects.csv'"]);
        assert_has(&at.load(route, &name, FLAG).await.said(), &["nothing new"]);
        let job = rows(&at.client, &format!("SELECT source$job FROM t WHERE id = {index}")).await.concat();
        let saved = saved(&at);
        assert_eq!(saved.len(), index + 1);
        assert!(saved[index].starts_with(&format!("{name},3,2,id,invalid_value,")), "{saved:?}");
        assert_has(&saved[index], &[&format!(",\"two,Ada\",{job},")]);
    }
    assert_eq!(rows(&at.client, "SHOW TABLES").await.len(), 1);
    assert_eq!(rows(&at.client, "LIST @~").await, Vec::<String>::new());
    assert_tidy(&at.client).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_file_has_the_rows_of_a_rejects_table() {
    let at = Deliveries::start("INSERT").await;
    at.write("in/good.csv", "1");
    at.write("in/day=1/some.csv", "2 x 3,extra 4");
    at.write("in/all.csv", "y z");
    at.load(InPlace, "in", &format!("{FLAG} --on-error skip_file")).await.said();
    let (folder, format) = (at.folder.display(), "FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE)");
    for sql in [
        &format!("COPY INTO t FROM 'fs://{folder}/in/' {format} ON_ERROR = CONTINUE REJECTS = kept"),
        "CREATE TABLE saved LIKE kept",
        &format!("COPY INTO saved FROM 'fs://{folder}/rejects.csv' {format}"),
    ] {
        at.client.query(sql).await.unwrap();
    }
    let of = async |table| {
        rows(&at.client, &format!("SELECT * EXCLUDE (job, time) FROM {table} ORDER BY 1, 2")).await
    };
    assert_eq!(saved(&at).len(), 4);
    assert_eq!(of("saved").await, of("kept").await);

    at.write("in/day=1/some.csv", "2 3 4");
    assert_has(&at.load(InPlace, "in/day=1", "--on-change replace").await.said(), &["; replaced: 2 rows"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_glob_adds_only_the_rows_of_its_new_files() {
    for route in [InPlace, Upload, Bucket, Web] {
        let at = Deliveries::start("INSERT").await;
        at.write("in/part-1.csv", "1 old");
        at.write("in/part-2.csv", "2 new");
        at.load(route, "in/part-1.csv", "--on-error continue").await.said();
        at.load(route, "in/part-{1,2}.csv", &format!("{FLAG} --on-error abort_5")).await.said();
        assert!(matches!(&saved(&at)[..], [row] if row.contains("new,Ada")), "{:?}", saved(&at));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_unusable_file_is_refused_before_the_load() {
    let at = Deliveries::start("INSERT").await;
    at.write("a.csv", "1");
    at.load(InPlace, "a.csv", FLAG).await.said();
    assert_eq!(saved(&at).len(), 0);
    at.write("b.csv", "2 x");
    for (flags, part) in [
        ("--rejects a.csv", "does not have the header"),
        ("--rejects missing/r.csv", "missing/r.csv"),
        ("--rejects .", "directory"),
        ("--rejects r.csv --on-error abort", "--on-error continue"),
        (FLAG, "among those to load"),
    ] {
        assert_has(&at.load(InPlace, "*.csv", flags).await.failed(), &[part]);
    }
    assert_eq!(at.ids().await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_is_reported_and_keeps_the_new_table() {
    let at = Deliveries::start("INSERT").await;
    files::write(&at.folder.join("a.ndjson"), "{\"id\":1}\n{\"id\":2}\n{\"id\":\n{\"id\":3}\n");
    let error = ran(at.command("load a.ndjson --into u --rejects /dev/full")).await.failed();
    assert_has(&error, &["the load has committed", "/dev/full"]);
    assert_eq!(rows(&at.client, "SELECT count(*) FROM u").await, ["3"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_dry_run_shows_the_first_bad_rows() {
    let at = Deliveries::start("INSERT").await;
    at.write("bad.csv", &(1..=11).map(|n| format!("{n} bad{n} ")).collect::<String>());
    at.write("good.csv", "1");
    for route in [InPlace, Upload] {
        let said = at.load(route, "bad.csv", &format!("--dry-run {FLAG}")).await.said();
        assert_has(&said, &["bad1 ", "bad10 "]);
        assert!(!said.contains("bad11") && !said.contains(".bad.csv"), "{said}");
        assert_has(&at.load(route, "good.csv", "--dry-run").await.said(), &["no bad rows"]);
    }
    assert!(at.ids().await.is_empty() && !at.folder.join("rejects.csv").exists());
}
