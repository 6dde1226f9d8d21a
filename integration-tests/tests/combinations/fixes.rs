//! The fixes of held files, with the features that they change or depend on.

use stevedore_integration_tests::objectstore::Operation;
use stevedore_integration_tests::site::{Row, Site, create_pipe};

use super::{NONE, assert_contains};

const EVOLVES: &str = "ENABLE_SCHEMA_EVOLUTION = TRUE";
pub(super) const COPY_WITH_DATE: &str = "COPY INTO t FROM (SELECT left(metadata$filename, 10)::DATE, * FROM @s) \
                                         FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE)";

async fn site_with(columns: &str, options: &str) -> Site {
    let site = Site::start().await;
    site.run(&format!("CREATE OR REPLACE TABLE t ({columns}) {options}")).await;
    site
}

pub(super) async fn problem(site: &Site) -> Row {
    site.settle().await;
    site.advance_until("the file has a fix", async || {
        !site.run("SELECT * FROM system.fixes").await.is_empty()
    })
    .await;
    site.run("SELECT cause, remedy FROM system.problems WHERE code = 'files_failed'").await.remove(0)
}

/// Returns the remedy.
pub(super) async fn follow_remedy(site: &Site) -> String {
    let remedy = problem(site).await["remedy"].clone();
    for sql in remedy.split("; ") {
        site.run(sql).await;
    }
    site.settle().await;
    remedy
}

pub(super) async fn values(site: &Site, expression: &str) -> Vec<String> {
    let rows = site.run(&format!("SELECT {expression} AS found FROM t ORDER BY id")).await;
    rows.iter().map(|row| row["found"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_fix_covers_all_faults_of_two_files_and_survives_a_restart() {
    let site = site_with("id INT, country VARCHAR, score INT, rate INT, stop INT, gone INT", "").await;
    site.put("a.csv", "id,country,score,rate,stop,gone\n1,DE,4,5,427,0\n");
    site.put("b.csv", "id,country,score,rate,stop\n2,NA,NA,1.5,S1\n3,ZA,3,2.125,428\n");
    site.put("c.csv", "id,country,score,rate,stop\n4,FR,NA,0.25,S1\n");
    site.pipe("").await;
    problem(&site).await;
    site.restart().await;
    problem(&site).await;
    let is_shared = async || !site.run("SELECT * FROM system.fixes WHERE files = 2").await.is_empty();
    site.advance_until("both files have the fix", is_shared).await;

    follow_remedy(&site).await;
    assert_eq!(site.pipe_files().await, NONE);
    assert_eq!(values(&site, "country").await, ["DE", "NA", "ZA", "FR"]);
    assert_eq!(values(&site, "score").await, ["4", "NULL", "3", "NULL"]);
    assert_eq!(values(&site, "rate").await, ["5.0000", "1.5000", "2.1250", "0.2500"]);
    assert_eq!(values(&site, "stop").await, ["427", "NULL", "428", "NULL"]);
    assert_eq!(site.run("SELECT * FROM system.fixes").await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn evolution_rewrites_a_small_table_under_a_pipe_and_a_select() {
    let site = site_with("name VARCHAR, id INT, rate INT, day DATE", EVOLVES).await;
    site.put("a.csv", "id,rate,day\n1,5,2026-03-01\n");
    let copy = "COPY INTO t FROM (SELECT metadata$filename, * FROM @s) FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE)";
    site.run(&create_pipe("", copy)).await;
    site.settle().await;
    site.put("b.csv", "id,rate,day,tests\n2,1.5,2026-03-02 10:30:00,900\n3,2,2026-03-02,12000\n");
    site.advance_until("the file loads", async || site.ids().await.len() == 3).await;
    site.settle().await;

    assert_eq!(values(&site, "rate").await, ["5.0000", "1.5000", "2.0000"]);
    assert_eq!(values(&site, "hour(day)").await, ["0", "10", "0"]);
    assert_eq!(site.run("SELECT max(tests) AS n FROM t").await[0]["n"], "12000");
    assert_eq!(site.verify().await.len(), 2);
    assert!(!site.alerts().concat().contains("is held"), "{:?}", site.alerts());
}

#[tokio::test(flavor = "multi_thread")]
async fn automatic_fixes_outlast_the_definition_and_report_a_view_that_they_break() {
    let columns = "id INT, rate INT, day DATE";
    let site = site_with(columns, EVOLVES).await;
    site.run("CREATE VIEW overdue AS SELECT day + 30 AS due FROM t").await;
    site.run("CREATE VIEW rates AS SELECT rate + 1 AS next FROM t").await;
    site.put("a.csv", "id,rate,day\n1,5,2026-03-01\n");
    site.pipe("").await;
    site.put("b.csv", "id,rate,day,note\n2,1.5,2026-03-02 10:30:00,late\n");
    site.advance_until("the file loads", async || site.ids().await == [1, 2]).await;

    let broken = "SELECT cause FROM system.problems WHERE code = 'broken_dependent'";
    site.advance_until("the view is reported", async || !site.run(broken).await.is_empty()).await;
    let cause = site.run(broken).await.remove(0)["cause"].clone();
    assert_contains(&cause, "view 'default.overdue'");
    assert!(!cause.contains("rates"), "{cause}");

    let definition = |columns| format!("CREATE OR ALTER TABLE t ({columns}) {EVOLVES}");
    assert_eq!(site.run(&definition(columns)).await[0]["action"], "unchanged");
    // A widened column is still a declared one.
    assert_contains(site.try_run(&definition("id INT, day DATE")).await.unwrap_err(), "lacks column 'rate'");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_above_its_limit_and_a_key_are_not_rewritten_unasked() {
    let site =
        site_with("id INT NOT NULL, rate INT", &format!("{EVOLVES} EVOLUTION_REWRITE_LIMIT = 1")).await;
    site.put("a.csv", "id,rate\n1,5\n");
    site.pipe("").await;
    site.put("b.csv", "id,rate\n2,1.5\n");
    assert_contains(&problem(&site).await["cause"], "'1.5' in 'rate' (INT) on line 2");
    assert_eq!(site.ids().await, [1]);

    site.run("CREATE TABLE latest FROM CHANGES t ON (id)").await;
    site.run("ALTER TABLE t SET EVOLUTION_REWRITE_LIMIT = 1000000").await;
    site.advance_until("the file loads", async || site.ids().await == [1, 2]).await;
    site.put("c.csv", "id,rate\n3.5,1\n");
    assert_contains(&problem(&site).await["cause"], "c.csv");
    assert_eq!(site.ids().await, [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_widens_for_each_file_and_loads_it_once() {
    let site = site_with("id INT, a INT, b INT", EVOLVES).await;
    site.put("1.csv", "id,a,b\n1,1,1\n");
    site.put("2.csv", "id,a,b\n2,1.5,1\n");
    site.put("3.csv", "id,a,b\n3,1,2.5\n");
    assert_eq!(site.run("COPY INTO t FROM @s").await.len(), 3);
    assert_eq!(values(&site, "a + b").await, ["2.0000", "2.5000", "3.5000"]);

    site.put("4.csv", "id,a,b\n4,NA,1\n");
    let error = site.try_run("COPY INTO t FROM @s").await.unwrap_err();
    assert_contains(error, "run ALTER TABLE default.t MODIFY COLUMN a NULL_IF ('NA')");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_json_field_restarts_the_load_without_doubling_rows() {
    let site = site_with("id INT", EVOLVES).await;
    for file in 0..40 {
        let lines = (file * 100..(file + 1) * 100).map(|id| match id {
            3999 => format!("{{\"id\": {id}, \"late\": 7}}\n"),
            _ => format!("{{\"id\": {id}}}\n"),
        });
        site.put(&format!("{file:02}.json"), String::from_iter(lines));
    }
    site.run("COPY INTO t FROM @s FILE_FORMAT = (TYPE = NDJSON)").await;
    assert_eq!(site.ids().await, Vec::from_iter(0..4000));
    assert_eq!(site.run("SELECT sum(late) AS n FROM t").await[0]["n"], "7");
}

#[tokio::test(flavor = "multi_thread")]
async fn another_delimiter_changes_the_pipe_and_keeps_the_format_of_its_stage() {
    let site = site_with("id INT, v VARCHAR", "").await;
    site.run("ALTER STAGE s SET FILE_FORMAT = (TYPE = CSV NULL_DISPLAY = 'none')").await;
    site.put("a.csv", "id,v\n1,x\n");
    site.pipe("").await;
    site.put("b.csv", "id;v\n2;none\n");
    assert_contains(follow_remedy(&site).await, "FIELD_DELIMITER = ';'");
    assert_eq!(values(&site, "v IS NULL").await, ["false", "true"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_page_is_dismissed_and_its_correction_loads() {
    let site = site_with("id INT, v VARCHAR", EVOLVES).await;
    site.put("a.csv", "id,v\n1,x\n");
    site.pipe("").await;
    site.put("b.csv", "<html>\n<body>503 Service Unavailable</body>\n</html>\n");
    assert_eq!(follow_remedy(&site).await, "ALTER PIPE p DISMISS FILES = ('b.csv')");
    site.put("b.csv", "id,v\n2,x\n");
    site.advance_until("the correction loads", async || site.ids().await == [1, 2]).await;
    assert_eq!(site.run("DESC TABLE t").await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_snapshot_is_dismissed_only_after_a_newer_one_has_loaded() {
    let site = site_with("day DATE NOT NULL, id INT, v VARCHAR", EVOLVES).await;
    site.run("CREATE TABLE latest FROM CHANGES t SEQUENCE BY (day) WITH TIES").await;
    site.put("2026-03-01/a.csv", "id,v\n1,x\n");
    site.put("2026-03-02/a.csv", "id,v\n2,x\n3");
    site.put("2026-03-02/b.csv", "id,v\n4,x\n");
    site.run(&create_pipe("", COPY_WITH_DATE)).await;
    problem(&site).await;
    site.settle().await;
    assert_eq!(site.pipe_files().await, ["2026-03-02/a.csv: failed"]);

    site.put("2026-03-03/a.csv", "id,v\n5,x\n");
    site.advance_until("it is dismissed", async || {
        site.pipe_files().await == ["2026-03-02/a.csv: dismissed"]
    })
    .await;
    assert_eq!(site.ids().await, [1, 4, 5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn abbreviations_are_paired_and_another_name_can_be_chosen() {
    let site = site_with("id INT, latitude DOUBLE, size INT", EVOLVES).await;
    site.put("a.csv", "id,latitude,size\n1,0.5,10\n");
    site.pipe("").await;
    site.put("b.csv", "lat,rank,area,id\n1.5,7,20,2\n");
    // Beside a rename, 'size' may have been renamed too.
    assert_eq!(problem(&site).await["remedy"], "NULL");

    let query = "SELECT statements FROM system.fixes WHERE question LIKE '%''size''%' AND answer LIKE 'renamed, but to ''rank''%'";
    for sql in site.run(query).await[0]["statements"].split("; ") {
        site.run(sql).await;
    }
    site.advance_until("the file loads", async || site.ids().await == [1, 2]).await;
    assert_eq!(values(&site, "concat_ws(' ', latitude, size, area)").await, ["0.5 10", "1.5 7 20"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn short_rows_load_only_by_an_answer_that_is_not_recommended() {
    let site = site_with("id INT, v VARCHAR", "").await;
    site.put("a.csv", "id,v\n1\n2,x\n");
    site.pipe("").await;
    assert_eq!(problem(&site).await["remedy"], "NULL");
    site.run(&site.run("SELECT statements FROM system.fixes WHERE answer LIKE 'load such rows%'").await[0]["statements"])
        .await;
    site.advance_until("the file loads", async || site.ids().await == [1, 2]).await;
}

async fn column_type(site: &Site, table: &str, column: &str) -> String {
    let sql =
        format!("SELECT data_type FROM system.columns WHERE table_name = '{table}' AND name = '{column}'");
    site.run(&sql).await.remove(0)["data_type"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provisional_column_takes_its_first_type_under_a_keyed_table_and_a_stream() {
    let columns = "id INT NOT NULL, paid VARCHAR PROVISIONAL, note VARCHAR PROVISIONAL";
    let site = site_with(columns, EVOLVES).await;
    site.run("CREATE TABLE latest FROM CHANGES t ON (id)").await;
    site.run("CREATE STREAM news ON TABLE t").await;
    site.put("a.csv", "id,paid,note\n1,,\n");
    site.pipe("").await;
    site.run("ALTER TABLE latest REFRESH").await;

    site.put("b.csv", "id,paid,note\n2,10.50,\n");
    site.advance_until("the file loads", async || site.ids().await == [1, 2]).await;
    site.restart().await;
    site.put("c.csv", "id,paid,note\n3,,late\n");
    site.advance_until("the file loads", async || site.ids().await == [1, 2, 3]).await;

    assert_eq!(values(&site, "paid").await, ["NULL", "10.50", "NULL"]);
    assert_eq!(values(&site, "note").await, ["NULL", "NULL", "late"]);
    site.run("ALTER TABLE latest REFRESH").await;
    assert_eq!(column_type(&site, "latest", "paid").await, "DECIMAL(18, 2)");
    for table in ["latest", "news"] {
        let totals = site.run(&format!("SELECT count(*) AS n, sum(paid) AS paid FROM {table}")).await;
        assert_eq!((totals[0]["n"].as_str(), totals[0]["paid"].as_str()), ("3", "10.50"), "{table}");
    }
    assert!(!format!("{:?}", site.run("SHOW CREATE TABLE t").await).contains("PROVISIONAL"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provisional_column_needs_no_schema_evolution() {
    let site = site_with("id INT, shipped VARCHAR PROVISIONAL", "").await;
    site.put("a.csv", "id,shipped\n1,2026-03-01\n");
    site.pipe("").await;
    site.advance_until("the file loads", async || site.ids().await == [1]).await;
    assert_eq!(column_type(&site, "t", "shipped").await, "DATE");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_column_of_nulls_changes_its_type_without_new_data_files() {
    let site = site_with("id INT, a VARCHAR, b VARCHAR", "").await;
    site.run("INSERT INTO t VALUES (1, NULL, '7')").await;
    let written = site.s3.count(Operation::Write, ".parquet");
    site.run("ALTER TABLE t MODIFY COLUMN a DATE").await;
    assert_eq!(written(), 0);
    site.run("ALTER TABLE t MODIFY COLUMN b INT").await;
    assert_eq!(written(), 1);
    assert_eq!(values(&site, "a IS NULL AND b = 7").await, ["true"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provisional_column_that_cannot_be_converted_keeps_its_values_as_text() {
    let site = site_with("id INT NOT NULL, removed VARCHAR PROVISIONAL", "").await;
    site.run("CREATE TABLE latest FROM CHANGES t ON (id) DELETE WHEN length(removed) > 0").await;
    site.put("a.csv", "id,removed\n1,2026-03-01\n");
    site.pipe("").await;
    site.advance_until("the file loads", async || site.ids().await == [1]).await;
    assert_eq!(column_type(&site, "t", "removed").await, "VARCHAR");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_word_in_a_sequence_has_no_remedy_but_a_notation_in_a_key_has() {
    let site = site_with("id INT, day DATE NOT NULL, version INT NOT NULL", EVOLVES).await;
    site.run("CREATE TABLE latest FROM CHANGES t ON (day) SEQUENCE BY (version)").await;
    site.put("a.csv", "id,day,version\n1,2026-03-31,9\n");
    site.pipe("").await;
    site.put("b.csv", "id,day,version\n2,2026-03-31,pending\n");
    assert_eq!(problem(&site).await["remedy"], "NULL");
    let answers = site.run("SELECT answer, statements FROM system.fixes ORDER BY answer_number").await;
    assert_contains(&answers[0]["statements"], "version REJECT ROWS");
    assert_contains(&answers[2]["answer"], "9 wins over 10");
    let error = site.try_run("COPY INTO t FROM @s").await.unwrap_err();
    assert_contains(error, "Correct the file, or choose (1) reject 1 row");
    site.run(&answers[1]["statements"]).await;

    site.put("c.csv", "id,day,version\n3,31/03/2026,10\n");
    assert_contains(follow_remedy(&site).await, "DATE_ORDER = DMY");
    site.run("ALTER TABLE latest REFRESH").await;
    assert_eq!(site.run("SELECT sum(id) AS ids FROM latest").await[0]["ids"], "3");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_column_of_words_has_no_remedy() {
    let site = Site::start().await;
    site.run("CREATE OR REPLACE TABLE t (id INT, day DATE) PARTITION BY (day)").await;
    site.put("a.csv", "id,day\n1,Mon\n2,Tue\n3,Wed\n4,Thu\n5,Fri\n");
    site.pipe("").await;
    assert_eq!(problem(&site).await["remedy"], "NULL");
}

/// Loads the `earlier` files one by one, and then `m.csv`, which lacks `discount` and adds `rebate`. Returns whether that is held.
async fn asks_about_rename(site: &Site, copy_options: &str, earlier: &[(&str, &str)]) -> bool {
    let copy = format!("COPY INTO t FROM @s {copy_options}");
    for (name, content) in earlier {
        site.put(name, content);
        site.run(&copy).await;
    }
    site.put("m.csv", "id,rebate\n99,35\n");
    site.try_run(&copy).await.map_err(|error| assert_contains(error, "Was that renamed?")).is_err()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rename_is_asked_unless_the_newest_files_lacked_the_field() {
    const FILLED: &str = "id,discount\n1,15\n";
    const EMPTY: &str = "id,discount\n2,\n";
    const LACKING: &str = "id\n3\n";
    let site = Site::start().await;
    for (options, earlier, is_asked) in [
        ("", [("a.csv", FILLED), ("b.csv", LACKING)], false),
        ("", [("a.csv", FILLED), ("b.csv", EMPTY)], true),
        ("", [("b.csv", FILLED), ("a.csv", LACKING)], true),
        ("", [("a.csv", FILLED), ("z.csv", LACKING)], true),
        ("PURGE = TRUE", [("a.csv", FILLED), ("b.csv", EMPTY)], true),
        ("PURGE = TRUE", [("a.csv", LACKING), ("b.csv", "id\n4\n")], false),
    ] {
        site.run("REMOVE @s").await;
        site.run(&format!("CREATE OR REPLACE TABLE t (id INT, discount INT DEFAULT NULL) {EVOLVES}")).await;
        assert_eq!(asks_about_rename(&site, options, &earlier).await, is_asked, "{options} {earlier:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_snapshot_under_a_later_name_does_not_hide_a_rename() {
    let site = site_with("id INT NOT NULL, discount INT DEFAULT NULL", EVOLVES).await;
    site.run("CREATE TABLE latest FROM CHANGES t SEQUENCE BY (id) WITH TIES").await;
    assert!(asks_about_rename(&site, "", &[("a.csv", "id,discount\n2,15\n"), ("b.csv", "id\n1\n")]).await);
}
