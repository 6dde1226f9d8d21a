//! The answers that rest on values or apply to one file, with the features that must honor them.

use stevedore_integration_tests::site::{Site, create_pipe};

use super::fixes::{COPY_WITH_DATE, follow_remedy, problem, values};
use super::{NONE, assert_contains};

async fn site_with(columns: &str) -> Site {
    let site = Site::start().await;
    site.run(&format!("CREATE OR REPLACE TABLE t ({columns}) ENABLE_SCHEMA_EVOLUTION = TRUE")).await;
    site
}

fn file(header: &str, ids: std::ops::Range<u32>, rest: impl Fn(u32) -> String) -> String {
    format!("{header}\n") + &String::from_iter(ids.map(|id| format!("{id},{}\n", rest(id))))
}

async fn answer(site: &Site, start: &str) {
    problem(site).await;
    let query = format!("SELECT statements FROM system.fixes WHERE answer LIKE '{start}%'");
    for sql in site.run(&query).await[0]["statements"].split("; ") {
        site.run(sql).await;
    }
    site.settle().await;
}

async fn warnings(site: &Site, code: &str) -> String {
    let rows = site.run(&format!("SELECT message FROM system.load_warnings WHERE code = '{code}'")).await;
    rows.iter().map(|row| row["message"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_for_one_file_outlasts_a_restart_a_purge_and_a_reload() {
    let site = site_with("id INT, visits INT").await;
    site.pipe("PURGE = TRUE").await;
    site.put("a.csv", "id,visits\n1,10\n2,t.b.c.\n3,30\n");
    let remedy = follow_remedy(&site).await;
    assert_eq!(remedy, "ALTER PIPE p ACCEPT FILES = ('a.csv') WITH visits NULL_IF ('t.b.c.')");
    site.put("b.csv", "id,visits\n4,40\n5,soon\n6,60\n");
    answer(&site, "reject 1 row").await;
    site.put("c.csv", "id,visits\n7,70\n");
    site.advance_until("the good file is purged", async || !site.has_file("c.csv")).await;
    site.restart().await;

    let reloaded = site.run("ALTER PIPE p RELOAD").await;
    assert_eq!(Vec::from_iter(reloaded.iter().map(|file| &file["status"])), ["reloaded", "reloaded", "gone"]);
    assert_eq!(values(&site, "visits").await, ["10", "NULL", "30", "40", "60", "70"]);
    assert!(site.has_file("a.csv") && site.has_file("b.csv"));
    assert!(site.verify().await.iter().all(|file| file.ends_with("ok")), "{:?}", site.verify().await);
    let recorded = warnings(&site, "accepted_errors").await;
    assert_contains(&recorded, "'t.b.c.' in 'visits' loaded as NULL");
    assert_contains(&recorded, "1 row rejected (line 3: invalid value 'soon'");
    assert_eq!(site.run("SELECT code FROM system.problems").await, []);

    // The word is asked about again, but now counts as a marker.
    site.put("d.csv", "id,visits\n8,t.b.c.\n");
    assert_eq!(follow_remedy(&site).await, "ALTER TABLE default.t MODIFY COLUMN visits NULL_IF ('t.b.c.')");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_covers_neither_another_version_nor_another_fault() {
    let site = site_with("id INT, visits INT").await;
    site.pipe("ON_CHANGE = REPLACE").await;
    site.put("a.csv", "id,visits\n1,10\n2,soon\nthree,30\n");
    problem(&site).await;
    site.run("ALTER PIPE p ACCEPT FILES = ('a.csv') WITH VISITS REJECT ROWS").await;
    let remedy = follow_remedy(&site).await;
    assert_eq!(remedy, "ALTER PIPE p ACCEPT FILES = ('a.csv') WITH id NULL_IF ('three')");
    assert_eq!(values(&site, "visits").await, ["10", "30"]);

    site.put("a.csv", "id,visits\n1,11\n2,soon\n");
    assert_contains(&problem(&site).await["cause"], "'soon' in 'visits'");
    assert_eq!(values(&site, "visits").await, ["10", "30"]);
    site.run("ALTER TABLE t MODIFY COLUMN visits NOT NULL").await;
    site.run("CREATE TABLE latest FROM CHANGES t ON (visits)").await;
    for (answer, error) in
        [("visits NULL_IF ('soon')", "key or sequence"), ("nothing REJECT ROWS", "no column")]
    {
        let sql = format!("ALTER PIPE p ACCEPT FILES = ('a.csv') WITH {answer}");
        assert_contains(site.try_run(&sql).await.unwrap_err(), error);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proven_rename_needs_no_answer_and_can_be_undone() {
    let site = site_with("id INT, town VARCHAR").await;
    site.put("a.csv", file("id,town", 0..12, |id| format!("Town {id}")));
    site.pipe("").await;
    site.put("b.csv", file("id,place", 12..24, |id| format!("Town {}", id % 12)));
    site.advance_until("the file loads", async || site.ids().await.len() == 24).await;
    assert_eq!(site.run("SELECT count(town) AS n FROM t").await[0]["n"], "24");

    let warning = warnings(&site, "schema_changed").await;
    let (_, undo) = warning.split_once("run ").unwrap();
    site.run(undo.split_once(", add a column").unwrap().0).await;
    site.run("ALTER TABLE t ADD COLUMN place VARCHAR DEFAULT NULL").await;
    site.run("ALTER PIPE p RELOAD").await;
    assert_eq!(site.run("SELECT count(town) || count(place) AS n FROM t").await[0]["n"], "1212");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fix_has_no_value_of_the_table_and_its_reason_no_advice() {
    let site = site_with("id INT, salary INT").await;
    site.put("a.csv", file("id,salary", 0..12, |id| (73_100 + id * 13).to_string()));
    site.pipe("").await;
    site.put("b.csv", file("id,bonus", 12..24, |id| (71_000 + id * 170).to_string()));
    assert_eq!(problem(&site).await["remedy"], "NULL");
    let visible = format!(
        "{:?}{:?}",
        site.run("SELECT * FROM system.fixes").await,
        site.run("SELECT * FROM system.problems").await
    );
    assert!(!visible.contains("73100"), "{visible}");
    assert_eq!(
        site.run("SELECT reason FROM system.pipe_files").await[0]["reason"],
        "held for probable_rename: the file lacks 'salary' (INT) and adds 'bonus' (BIGINT, such as '73040'), with similar values"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn files_of_both_layouts_load_but_not_one_that_is_cut_off() {
    let site = site_with("id INT, day DATE, qty INT").await;
    let rows = |ids| file("id,day,qty", ids, |id| format!("2026-03-01,{id}"));
    site.put("a.csv", rows(0..6));
    site.pipe("").await;
    site.put("b.csv", format!("Stock report\n\n{}Total,,51\n", rows(6..12)));
    assert_contains(follow_remedy(&site).await, "HEADER_PATTERN");
    site.put("c.csv", rows(12..18));
    site.put("d.csv", format!("Stock report for April\n{}24,2026-0", rows(18..24)));
    assert_eq!(problem(&site).await["remedy"], "ALTER PIPE p DISMISS FILES = ('d.csv')");
    assert_eq!(site.ids().await, Vec::from_iter(0..18));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_damaged_file_or_a_copy_gets_dismissal_as_its_remedy() {
    let damaged =
        &stevedore_integration_tests::files::gzip(file("id,v", 0..5_000, |id| id.to_string()).as_bytes())
            [..4_000];
    for (content, is_recommended) in
        [(&b"id,v\n1,x\n"[..], true), (damaged, true), (b"carrier,weight,depot\nAir,4,Oslo\n", false)]
    {
        let site = site_with("id INT, v VARCHAR").await;
        site.put("a.csv", "id,v\n1,x\n");
        site.pipe("").await;
        site.put("b.csv", content);
        let problem = problem(&site).await;
        assert_eq!(problem["remedy"].contains("DISMISS"), is_recommended, "{problem:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_snapshot_takes_one_answer_and_its_stream_sees_the_deletes() {
    let site = site_with("day DATE NOT NULL, id INT NOT NULL, v VARCHAR").await;
    site.run("CREATE TABLE current FROM CHANGES t SEQUENCE BY (day) WITH TIES").await;
    site.put("2026-03-01.csv", "id,v\n1,x\n");
    site.run(&create_pipe("", COPY_WITH_DATE)).await;
    site.settle().await;
    site.run("ALTER TABLE current REFRESH").await;
    site.run("CREATE STREAM changes ON TABLE current APPEND_ONLY = FALSE").await;
    site.put("2026-03-02.csv", "id,v\n");
    assert_eq!(problem(&site).await["remedy"], "NULL");
    answer(&site, "it is really empty").await;
    assert_eq!(site.pipe_files().await, NONE);

    site.run("ALTER TABLE current REFRESH").await;
    assert_eq!(site.run("SELECT * FROM current").await, []);
    assert_eq!(site.run("SELECT change$action AS a FROM changes").await[0]["a"], "DELETE");
    site.put("2026-03-03.csv", "id,v\n2,y\n");
    site.settle().await;
    site.run("ALTER TABLE current REFRESH").await;
    assert_eq!(site.run("SELECT id FROM current").await[0]["id"], "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sound_snapshot_loads_although_a_damaged_one_of_its_date_is_newer() {
    let site = site_with("day DATE NOT NULL, id INT, v VARCHAR").await;
    site.run("CREATE TABLE latest FROM CHANGES t SEQUENCE BY (day) WITH TIES").await;
    site.put("2026-03-02.csv", "id,v\n1,x\n");
    site.put("2026-03-02_v2.csv", "id,v\n2,x\n3");
    site.run(&create_pipe("", &format!("{COPY_WITH_DATE} SINGLE_FILE_SNAPSHOTS = TRUE"))).await;
    site.settle().await;
    // The pipe's own attempts may separate the files.
    if site.ids().await.is_empty() {
        assert_eq!(follow_remedy(&site).await, "ALTER PIPE p RETRY FILES = ('2026-03-02.csv')");
    }
    assert_eq!(site.ids().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_percent_sign_and_the_name_of_a_zone_are_notations() {
    let site = site_with("id INT, rate DOUBLE, at TIMESTAMP").await;
    site.put("a.csv", "id,rate,at\n1,9.95%,2026-07-01T09:00:00+02:00[Europe/Paris]\n");
    site.pipe("").await;
    // Earlier files may have had fractions.
    assert_eq!(problem(&site).await["remedy"], "NULL");
    answer(&site, "read this and all later files with CURRENCY_SYMBOL").await;
    assert_eq!(values(&site, "rate || ' ' || hour(at)").await, ["9.95 7"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn names_that_have_shifted_load_once_the_column_is_renamed() {
    let site = site_with("id INT, agency VARCHAR, office VARCHAR").await;
    let names = |id: u32| format!("Agency {0},Office {0}", id % 12);
    site.put("a.csv", file("id,agency,office", 0..12, names));
    site.pipe("").await;
    site.put("b.csv", file("id,office,suboffice", 12..24, names));
    let problem = problem(&site).await;
    assert_contains(&problem["cause"], "its 'office' has the values of 'agency'");
    assert_eq!(problem["remedy"], "NULL");
    site.run("ALTER TABLE t RENAME COLUMN office TO suboffice").await;
    site.advance_until("the file loads", async || site.ids().await.len() == 24).await;
    assert_eq!(values(&site, "agency || ' ' || suboffice").await[23], "Agency 11 Office 11");
}
