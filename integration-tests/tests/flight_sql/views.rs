//! Aspects of views that scripts cannot test: whose privileges they use, how drivers list them, and how deeply they may nest.

use arrow_flight::sql::CommandGetTables;
use stevedore_integration_tests::instance::TestInstance;
use stevedore_integration_tests::show;

use super::accounts::{driver, refused, rows, signed_in, with_ada};

#[tokio::test(flavor = "multi_thread")]
async fn a_view_reads_with_the_rights_that_its_owner_has_now() {
    let (instance, ada) = with_ada().await;
    for sql in [
        "CREATE DATABASE hr",
        "CREATE TABLE hr.pay AS SELECT * FROM (VALUES ('bob', 1), ('cy', 2)) AS v (name, amount)",
        "CREATE ROLE payroll",
        "GRANT CREATE ON hr.* TO ROLE payroll",
        "GRANT SELECT ON hr.pay TO ROLE payroll",
        "CREATE USER bob IDENTIFIED BY 'the password of bob' WITH DEFAULT_ROLE = 'payroll'",
        "CREATE USER cy IDENTIFIED BY 'the password of cy'",
    ] {
        rows(&ada, sql).await;
    }
    let bob = signed_in(instance.url(), "bob", "the password of bob").await;
    let cy = signed_in(instance.url(), "cy", "the password of cy").await;
    let fails = async |client, sql, why: &str| {
        let error = refused(client, sql).await.to_string();
        assert!(error.contains(why), "{sql}: {error}");
    };
    rows(&bob, "CREATE VIEW hr.inner_view AS SELECT * FROM pay").await;
    rows(&bob, "CREATE VIEW hr.mine AS SELECT amount FROM inner_view WHERE name = current_user()").await;
    fails(&cy, "SELECT * FROM hr.mine", "database 'hr' does not exist").await;

    rows(&bob, "GRANT SELECT ON VIEW hr.mine TO cy").await;
    assert_eq!(rows(&cy, "SELECT * FROM hr.mine").await, ["2"]);
    assert_eq!(rows(&bob, "SELECT * FROM hr.mine").await, ["1"]);
    assert_eq!(rows(&cy, "SELECT name, owner FROM system.views").await, ["mine | payroll"]);
    assert!(rows(&cy, "SHOW GRANTS").await.concat().contains("SELECT ON VIEW hr.mine"));
    fails(&cy, "SELECT * FROM hr.mine, hr.pay", "table 'hr.pay' does not exist").await;
    fails(&cy, "DROP VIEW hr.mine", "has no DROP on view 'hr.mine'").await;

    rows(&ada, "REVOKE SELECT ON hr.pay FROM ROLE payroll").await;
    fails(&ada, "SELECT * FROM hr.mine", "the view's owner, role 'payroll'").await;
    let give = "GRANT OWNERSHIP ON VIEW hr.inner_view TO ROLE account_admin";
    fails(&bob, give, "it would run with that owner's privileges").await;
    fails(&ada, "DROP ROLE payroll", "GRANT OWNERSHIP ON VIEW").await;
    rows(&ada, give).await;
    rows(&ada, "GRANT SELECT ON hr.inner_view TO ROLE payroll").await;
    rows(&bob, "ALTER VIEW hr.mine RENAME TO own").await;
    assert_eq!(rows(&cy, "SELECT * FROM hr.own").await, ["2"]);

    rows(&ada, "DROP DATABASE hr").await;
    rows(&ada, "DROP ROLE payroll").await;
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn views_rest_on_each_other_up_to_a_limit_and_are_listed() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    rows(&client, "CREATE TABLE v0 AS SELECT 0 AS n").await;
    let create = |level: usize| format!("CREATE VIEW v{level} AS SELECT n + 1 AS n FROM v{}", level - 1);
    for level in 1..=32 {
        rows(&client, &create(level)).await;
    }
    assert_eq!(rows(&client, "SELECT n FROM v32").await, ["32"]);
    let error = refused(&client, &create(33)).await.to_string();
    assert!(error.contains("views are nested more than 32 levels deep"), "{error}");

    let shown = rows(&client, "SHOW VIEWS FROM default LIKE 'v7'").await;
    assert!(
        matches!(&shown[..], [row] if row.starts_with("v7 | default") && row.ends_with("FROM v6")),
        "{shown:?}"
    );
    let mut driver = driver(instance.url()).await;
    let views = CommandGetTables { table_types: vec!["VIEW".into()], ..CommandGetTables::default() };
    let info = driver.get_tables(views).await.unwrap();
    assert_eq!(show::rows(&super::fetch(&mut driver, info).await).len(), 32);
    instance.stop().await;
}
