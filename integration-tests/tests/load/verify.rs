//! `stevedore verify`: its summary and its exit code.

use super::process::Route::{Bucket, InPlace, Upload};
use super::process::{Deliveries, assert_has, ran};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn only_discrepancies_are_listed_and_fail_the_command() {
    let at = Deliveries::start("INSERT").await;
    let verify = async |arguments: &str| ran(at.command(&format!("verify t {arguments}"))).await;
    for (name, ids) in [("a", "1 x"), ("b", "2"), ("c", "3"), ("d", "4"), ("e", "5")] {
        at.write(&format!("in/{name}.csv"), ids);
    }
    at.load(Upload, "in/b.csv", "").await.said();
    at.load(InPlace, "in", "--on-error continue").await.said();
    at.client.query(&format!("CREATE STAGE s URL = 'fs://{}/'", at.folder.display())).await.unwrap();
    at.client.query("REVERT FILE 'e.csv' IN t").await.unwrap();
    for location in ["@s", "@s/in/", "in", "in/*.csv"] {
        assert_eq!(
            verify(location).await.said(),
            "checked 5 files: 4 ok, 1 reverted; 4 rows loaded, 1 rejected\n"
        );
    }

    at.write("in/b.csv", "22");
    std::fs::remove_file(at.folder.join("in/c.csv")).unwrap();
    at.client.query("DELETE FROM t WHERE id = 4").await.unwrap();
    (10..30).for_each(|n| at.write(&format!("in/new-{n}.csv"), "6"));
    let result = verify("@s").await;
    assert_has(
        &result.out,
        &[
            "in/b.csv",
            "and 3 more",
            "1 changed, 1 missing_in_stage, 20 not_loaded, 1 ok, 1 reverted, 1 rows_differ",
        ],
    );
    assert!(!result.out.contains("a.csv") && !result.out.contains("new-27"), "{result:?}");
    assert_has(&result.failed(), &["23 files"]);
    for arguments in ["@s/in/ --pattern a[.]csv", "in/a.csv"] {
        assert_has(&verify(arguments).await.said(), &["checked 1 file: 1 ok"]);
    }
    assert_has(&verify("@s/typo/").await.failed(), &["no file matches"]);
    assert_has(&verify("in/*.csv --pattern a").await.failed(), &["--pattern needs"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn it_works_on_a_bucket_and_without_a_server() {
    let at = Deliveries::start("INSERT").await;
    at.write("in/a.csv", "1");
    at.load(Bucket, "in/", "").await.said();
    assert_has(&ran(at.command("verify t s3://bucket/in/")).await.said(), &["1 ok"]);
    assert_has(&ran(at.command("verify t s3://bucket/in/ --connection gone")).await.failed(), &["'gone'"]);
    for (line, part) in [("load in --into u", "loaded 1 row"), ("verify u in", "1 ok")] {
        let mut command = at.command(&format!("{line} --data-dir data"));
        command.env_remove("STEVEDORE_USER").env_remove("STEVEDORE_PASSWORD");
        assert_has(&ran(command).await.said(), &[part]);
    }
}
