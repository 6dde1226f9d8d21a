//! The audit log of a cluster: each coordinator writes its own records, and any coordinator can show all of them.

use std::time::Instant;

use stevedore::client::Client;
use stevedore_integration_tests::cluster::{Cluster, ClusterConfig};
use stevedore_integration_tests::show;
use stevedore_types::secret::Secret;

use super::TIMEOUT;

const ADMIN: &str = "the password of admin";
const BOB: &str = "the password of bob";

async fn rows(client: &Client, sql: &str) -> Vec<String> {
    show::lines(&client.query(sql).await.unwrap_or_else(|error| panic!("{error}\n{sql}")))
}

async fn sign_in(url: &str, user: &str, password: &str) -> stevedore_types::Result<Client> {
    Client::connect(url).await?.sign_in(user, &Secret::new(password.to_owned())).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn any_coordinator_tells_who_did_what_and_which_records_are_missing() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("password");
    std::fs::write(&file, ADMIN).unwrap();
    let mut cluster = Cluster::start(ClusterConfig {
        workers: 1,
        administrator: Some(("admin", ADMIN)),
        environment: vec![("STEVEDORE_ADMIN_PASSWORD_FILE", file.display().to_string())],
        ..ClusterConfig::default()
    })
    .await;
    let admin = cluster.client(0).await;
    rows(&admin, &format!("CREATE USER bob IDENTIFIED BY '{BOB}'")).await;
    rows(&admin, "CREATE TABLE wages AS SELECT 1 AS a").await;

    // A failed sign-in at another coordinator.
    assert!(sign_in(cluster.url(1), "bob", "a wrong password").await.is_err());
    let bob = sign_in(cluster.url(1), "bob", BOB).await.unwrap();
    assert!(bob.query("SELECT a FROM wages").await.is_err());
    assert!(bob.query("DROP USER admin").await.is_err());

    // At the third coordinator, an administrator sees all records, and other users see their own.
    let of_bob = "SELECT coordinator, action, objects, outcome, error FROM system.audit_log \
                  WHERE \"user\" = 'bob' AND action <> 'SELECT' OR objects LIKE '%wages' ORDER BY time, action DESC";
    let seen = rows(&cluster.client(2).await, of_bob).await;
    assert_eq!(
        seen,
        [
            "coordinator-1 | CREATE TABLE AS SELECT | table default.wages | done | NULL",
            "coordinator-2 | SIGN IN | (empty) | failed | unauthenticated",
            "coordinator-2 | SIGN IN | (empty) | done | NULL",
            "coordinator-2 | SELECT | table default.wages | refused | not_found",
            "coordinator-2 | DROP USER | user admin | refused | permission_denied",
        ]
    );
    // A table that was reported to the user as missing is also shown as missing in the user's own records.
    let seen = rows(&sign_in(cluster.url(2), "bob", BOB).await.unwrap(), of_bob).await;
    assert_eq!(seen.len(), 5, "{seen:?}");
    assert_eq!(seen[2], "coordinator-2 | SELECT | table default.wages | failed | not_found");

    let mut lines = 0;
    for i in 0..cluster.coordinators() {
        for file in std::fs::read_dir(cluster.coordinator_folder(i).join("audit")).unwrap() {
            let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
            assert!(!text.contains(BOB) && !text.contains(ADMIN) && !text.contains("wrong"), "{text}");
            lines += text.lines().count();
        }
    }
    assert!(lines > 5);

    // No process logs a token or a password, even one typed as the user name.
    assert!(sign_in(cluster.url(1), BOB, "bob").await.is_err());
    let made = rows(&bob, "CREATE TOKEN etl").await;
    let token = made[0].split(" | ").nth(2).unwrap();
    rows(&sign_in(cluster.url(1), "bob", token).await.unwrap(), "SELECT 1").await;
    assert!(sign_in(cluster.url(1), "admin", token).await.is_err());
    assert!(sign_in(cluster.url(1), BOB, token).await.is_err());
    assert!(cluster.coordinator_log(1).contains("a sign-in failed"));
    for log in (0..cluster.coordinators()).map(|i| cluster.coordinator_log(i)).chain([cluster.worker_log(0)])
    {
        for secret in [ADMIN, BOB, "a wrong password", token, "stevedore-session-"] {
            assert!(!log.contains(secret), "{secret} is in\n{log}");
        }
    }

    // An unreachable coordinator is reported, and the query does not hang.
    let admin = cluster.client(2).await;
    cluster.kill_coordinator(1);
    let missing = "SELECT coordinator, error FROM system.audit_log WHERE outcome = 'missing'";
    let start = Instant::now();
    loop {
        // If it was the leader, retry until another one is elected.
        if let Ok(found) = tokio::time::timeout(TIMEOUT, admin.query(missing)).await.expect("the query ends")
        {
            assert_eq!(show::lines(&found), ["coordinator-2 | unavailable"]);
            return;
        }
        assert!(start.elapsed() < TIMEOUT);
    }
}
