//! Accounts from the user's side: once the first user exists, every endpoint requires authentication, and users can do and see
//! only what they are allowed to.

use std::time::Duration;

use arrow_flight::sql::client::FlightSqlServiceClient;
use futures::TryStreamExt;
use stevedore::client::Client;
use stevedore_integration_tests::cluster::{Cluster, ClusterConfig};
use stevedore_integration_tests::instance::TestInstance;
use stevedore_integration_tests::issuer::TestIssuer;
use stevedore_integration_tests::show;
use stevedore_integration_tests::web::WebServer;
use stevedore_proto::v1;
use stevedore_status::error_of_status;
use stevedore_types::secret::Secret;
use stevedore_types::{Error, ErrorKind};
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::Endpoint;

pub(super) const ADA: &str = "the password of ada";

pub(super) fn secret(text: &str) -> Secret<String> {
    Secret::new(text.to_owned())
}

pub(super) async fn signed_in(url: &str, user: &str, password: &str) -> Client {
    Client::connect(url).await.unwrap().sign_in(user, &secret(password)).await.unwrap()
}

pub(super) async fn rows(client: &Client, sql: &str) -> Vec<String> {
    show::lines(&client.query(sql).await.unwrap_or_else(|error| panic!("{error}\n{sql}")))
}

pub(super) async fn refused(client: &Client, sql: &str) -> Error {
    match client.query(sql).await {
        Err(error) => error,
        Ok(rows) => panic!("{sql} gives {:?}", show::lines(&rows)),
    }
}

pub(super) async fn driver(url: &str) -> super::Client {
    FlightSqlServiceClient::new(Endpoint::from_shared(url.to_owned()).unwrap().connect().await.unwrap())
}

fn has_csv_file(path: &std::path::Path) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| has_csv_file(&entry.path())),
        Err(_) => path.extension().is_some_and(|extension| extension == "csv"),
    }
}

/// Returns an instance whose administrator is ada, and a client signed in as ada.
pub(super) async fn with_ada() -> (TestInstance, Client) {
    let instance = TestInstance::start().await;
    let anybody = instance.client().await;
    rows(&anybody, &format!("CREATE USER ada IDENTIFIED BY '{ADA}' WITH DEFAULT_ROLE = 'account_admin'"))
        .await;
    let ada = signed_in(instance.url(), "ada", ADA).await;
    (instance, ada)
}

#[tokio::test(flavor = "multi_thread")]
async fn swap_needs_both_tables_and_leaves_privileges_with_the_names() {
    const SWAP: &str = "ALTER TABLE live SWAP WITH draft";
    let (instance, ada) = with_ada().await;
    for sql in [
        "CREATE USER bob IDENTIFIED BY 'some password'",
        "CREATE USER eve IDENTIFIED BY 'some password'",
        "CREATE TABLE live AS SELECT 1 AS n",
        "CREATE TABLE draft AS SELECT 2 AS n",
        "GRANT SELECT ON default.live TO USER eve",
        "GRANT ALL ON default.live TO USER bob",
        "GRANT OWNERSHIP ON default.draft TO USER bob",
    ] {
        rows(&ada, sql).await;
    }
    let bob = signed_in(instance.url(), "bob", "some password").await;
    let eve = signed_in(instance.url(), "eve", "some password").await;
    assert_eq!(refused(&bob, SWAP).await.kind(), ErrorKind::PermissionDenied);

    rows(&ada, SWAP).await;
    assert_eq!(rows(&eve, "SELECT n FROM live").await, ["2"]);
    refused(&eve, "SELECT n FROM draft").await;
    assert_eq!(rows(&bob, "SELECT n FROM draft").await, ["1"]);
    refused(&bob, "GRANT INSERT ON default.live TO USER eve").await;

    rows(&ada, "GRANT OWNERSHIP ON default.live TO USER bob").await;
    rows(&bob, SWAP).await;
    assert_eq!(rows(&eve, "SELECT n FROM live").await, ["1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn from_the_first_user_on_every_door_wants_a_sign_in() {
    let http = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
    let instance = TestInstance::start_with(|config| config.http = Some(http)).await;
    let anybody = instance.client().await;
    rows(&anybody, "CREATE TABLE t AS SELECT 1 AS a").await;
    let error = refused(&anybody, "CREATE USER bob IDENTIFIED BY 'some password'").await;
    assert!(error.to_string().contains("the first user must be an administrator"), "{error}");
    assert_eq!(rows(&anybody, "SELECT * FROM t").await, ["1"]);
    rows(&anybody, &format!("CREATE USER ada IDENTIFIED BY '{ADA}' WITH DEFAULT_ROLE = 'account_admin'"))
        .await;

    // Every service on the client port requires authentication, except calls that reveal no data.
    let wants_sign_in = |error: Error| assert_eq!(error.kind(), ErrorKind::Unauthenticated, "{error}");
    wants_sign_in(refused(&anybody, "SELECT 1").await);
    let of = |status: tonic::Status| error_of_status(&status);
    wants_sign_in(of(anybody.jobs().list_jobs(v1::ListJobsRequest::default()).await.unwrap_err()));
    wants_sign_in(of(anybody.admin().cluster_status(v1::ClusterStatusRequest::default()).await.unwrap_err()));
    let file = v1::StagePath { stage: "~".into(), path: "a".into() };
    let request = v1::DescribeStageFileRequest { file: Some(file), with_sha256: false };
    wants_sign_in(of(anybody.stages().describe_stage_file(request).await.unwrap_err()));
    let channel = Endpoint::from_shared(instance.url().to_owned()).unwrap().connect().await.unwrap();
    let mut health = tonic_health::pb::health_client::HealthClient::new(channel.clone());
    health.check(tonic_health::pb::HealthCheckRequest::default()).await.unwrap();
    let page = |path: &str| format!("http://{}{path}", instance.http_address());
    for path in ["/health", "/ready", "/metrics", "/scaling/default"] {
        assert_eq!(reqwest::get(page(path)).await.unwrap().status(), 200, "{path}");
    }

    // Both the protocol's handshake and a password on each call work.
    let mut driver = FlightSqlServiceClient::new(channel.clone());
    let wrong = driver.handshake("ada", "a wrong password").await.unwrap_err().to_string();
    assert!(wrong.contains("user 'ada': wrong user name or password"), "{wrong}");
    driver.handshake("Ada", ADA).await.unwrap();
    let info = driver.execute("SELECT * FROM t".into(), None).await.unwrap();
    let ticket = info.endpoint[0].ticket.clone().unwrap();
    let found: Vec<_> = driver.do_get(ticket.clone()).await.unwrap().try_collect().await.unwrap();
    assert_eq!(show::lines(&found), ["1"]);
    let mut each_time = FlightSqlServiceClient::new(channel);
    let basic = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, format!("ada:{ADA}"));
    each_time.set_header("authorization", format!("Basic {basic}"));
    each_time.execute("SELECT * FROM t".into(), None).await.unwrap();

    // A token becomes invalid everywhere when its session ends. Other sessions continue.
    let token = driver.token().unwrap().clone();
    let other = signed_in(instance.url(), "ada", ADA).await;
    other.close().await;
    wants_sign_in(refused(&other, "SELECT 1").await);
    each_time.set_header("authorization", format!("Bearer {token}"));
    each_time.execute("SELECT 1".into(), None).await.unwrap();
    let ada = signed_in(instance.url(), "ada", ADA).await;
    rows(&ada, "ALTER USER USER() IDENTIFIED BY 'another password'").await;
    let ended = each_time.execute("SELECT 1".into(), None).await.unwrap_err().to_string();
    assert!(ended.contains("began: the session token is no longer valid"), "{ended}");
    for bad in ["Bearer x", "Basic !", "Digest x", "Bearer"] {
        each_time.set_header("authorization", bad);
        let error = each_time.execute("SELECT 1".into(), None).await.unwrap_err();
        assert!(error.to_string().contains("valid authentication credentials"), "{bad}: {error}");
    }
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn each_does_and_sees_what_was_granted() {
    let (instance, ada) = with_ada().await;
    for sql in [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.orders AS SELECT 1 AS id",
        "CREATE TABLE shop.wages AS SELECT 9 AS id",
        "CREATE STAGE landing",
        "CREATE ROLE loader",
        "GRANT SELECT, INSERT ON shop.orders TO ROLE loader",
        "GRANT CREATE ON shop.* TO ROLE loader",
        "CREATE USER bob IDENTIFIED BY 'the password of bob' WITH DEFAULT_ROLE = 'loader'",
        "CREATE USER eve IDENTIFIED BY 'the password of eve'",
    ] {
        rows(&ada, sql).await;
    }
    let bob = signed_in(instance.url(), "bob", "the password of bob").await;
    let eve = signed_in(instance.url(), "eve", "the password of eve").await;

    rows(&bob, "INSERT INTO shop.orders VALUES (2)").await;
    assert_eq!(rows(&bob, "SELECT id FROM shop.orders ORDER BY id").await, ["1", "2"]);
    let error = refused(&bob, "DELETE FROM shop.orders").await;
    assert_eq!(error.kind(), ErrorKind::PermissionDenied);
    assert!(error.to_string().contains("user 'bob' has no DELETE on table 'shop.orders'"), "{error}");
    assert!(error.position().is_some(), "{error}");

    // An object without privileges appears not to exist.
    let nothing = refused(&eve, "SELECT * FROM shop.orders").await.to_string();
    assert_eq!(nothing.replace("shop", "nope"), refused(&eve, "SELECT * FROM nope.orders").await.to_string());
    rows(&eve, "DROP TABLE IF EXISTS shop.orders").await;
    let tables = "SELECT name FROM system.tables ORDER BY name";
    assert_eq!(rows(&ada, tables).await, ["orders", "wages"]);
    // CREATE on a database grants no privilege on its tables.
    assert_eq!(rows(&bob, tables).await, ["orders"]);
    assert!(rows(&eve, tables).await.is_empty());
    assert_eq!(rows(&eve, "SHOW DATABASES").await, ["default", "information_schema", "system"]);
    assert!(rows(&bob, "SHOW STAGES").await.is_empty());
    assert!(rows(&eve, "SELECT * FROM system.members").await.is_empty());

    // Users own what they create, also through a job.
    rows(&bob, "CREATE TABLE shop.mine AS SELECT * FROM shop.orders").await;
    rows(&bob, "DELETE FROM shop.mine WHERE id = 1").await;
    rows(&bob, "GRANT SELECT ON shop.mine TO eve").await;
    assert_eq!(rows(&eve, "SELECT * FROM shop.mine").await, ["2"]);
    assert_eq!(refused(&eve, "GRANT SELECT ON shop.mine TO bob").await.kind(), ErrorKind::PermissionDenied);
    let grants = rows(&ada, "SHOW GRANTS ON shop.mine").await;
    assert!(
        grants.iter().any(|grant| grant.ends_with("GRANT OWNERSHIP ON shop.mine TO ROLE loader")),
        "{grants:?}"
    );

    // Jobs are visible to the user who submitted them.
    let list = |client: Client| async move {
        let listed = client.jobs().list_jobs(v1::ListJobsRequest::default()).await.unwrap().into_inner().jobs;
        listed.into_iter().map(|job| job.job_id).collect::<Vec<_>>()
    };
    let (of_ada, of_bob, of_eve) =
        (list(ada.clone()).await, list(bob.clone()).await, list(eve.clone()).await);
    assert!(of_ada.len() > of_bob.len() && of_bob.len() == 3 && of_eve.is_empty(), "{of_ada:?} {of_bob:?}");
    let request = v1::GetJobRequest { job_id: of_bob[0].clone(), ..Default::default() };
    assert_eq!(eve.jobs().get_job(request).await.unwrap_err().code(), tonic::Code::NotFound);
    assert_eq!(rows(&bob, "SELECT id FROM system.jobs").await.len(), of_bob.len());
    assert!(rows(&eve, "SHOW JOBS").await.is_empty());
    let kill = format!("KILL '{}'", of_bob[0]);
    let unknown = "01940000-0000-7000-8000-000000000000";
    assert_eq!(
        refused(&eve, &kill).await.to_string().replace(&of_bob[0], unknown),
        refused(&eve, &format!("KILL '{unknown}'")).await.to_string()
    );
    assert!(refused(&bob, &kill).await.to_string().contains("has already ended"));

    // So are queries, even before their first row.
    let endless = "SELECT sum(number % 7) FROM numbers(1000000000000)";
    let killing = async {
        let id = loop {
            if let Some(row) = rows(&bob, "SHOW PROCESSLIST LIKE '%numbers%'").await.pop() {
                break row[..unknown.len()].to_owned();
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        let kill = format!("KILL QUERY '{id}'");
        assert!(rows(&eve, "SHOW PROCESSLIST LIKE '%numbers%'").await.is_empty());
        assert_eq!(refused(&eve, &kill).await.kind(), ErrorKind::NotFound);
        rows(&ada, &kill).await;
    };
    let both = futures::future::join(refused(&bob, endless), killing);
    let (killed, ()) = tokio::time::timeout(super::TIMEOUT, both).await.unwrap();
    assert_eq!(killed.kind(), ErrorKind::Cancelled, "{killed}");

    // A load that may add columns counts as altering the table.
    for sql in [
        "CREATE TABLE shop.growing (id BIGINT) ENABLE_SCHEMA_EVOLUTION = true",
        "COPY INTO @landing FROM (SELECT 1 AS id, 2 AS more) FILE_FORMAT = (TYPE = NDJSON)",
        "GRANT INSERT ON shop.growing TO ROLE loader",
        "GRANT READ ON STAGE landing TO ROLE loader",
    ] {
        rows(&ada, sql).await;
    }
    let load = "COPY INTO shop.growing FROM @landing FILE_FORMAT = (TYPE = NDJSON)";
    let error = refused(&bob, load).await.to_string();
    assert!(error.contains("has no ALTER on table 'shop.growing'"), "{error}");
    rows(&ada, "GRANT ALTER ON shop.growing TO ROLE loader").await;
    rows(&bob, load).await;
    assert_eq!(rows(&ada, "SELECT * FROM shop.growing").await, ["1 | 2"]);

    // Tickets and transactions belong to their user.
    let statement = bob.prepare("SELECT * FROM shop.orders").await.unwrap();
    let Err(error) = eve.run(&statement).await else { panic!("a ticket serves others") };
    assert!(error.to_string().contains("belongs to another user"), "{error}");

    // Users cannot grant themselves privileges, and the last administrator cannot be removed.
    for (client, sql, text) in [
        (&bob, "GRANT ROLE account_admin TO bob", "has no GRANT"),
        (&bob, "ALTER USER ada IDENTIFIED BY 'a new password'", "only an administrator"),
        (&bob, "CREATE TASK k AS SELECT 1", "has no CREATE TASK"),
        (
            &bob,
            "SELECT * FROM 'fs:///etc/passwd' (FILE_FORMAT => 'csv')",
            "with the server's own permissions",
        ),
        (&bob, "SET ROLE account_admin", "does not exist"),
        (&ada, "DROP USER ada", "no administrator would be left"),
        (&ada, "REVOKE ROLE account_admin FROM ada", "no administrator would be left"),
        (&ada, "ALTER USER ada WITH DISABLED = TRUE", "no administrator would be left"),
    ] {
        let error = refused(client, sql).await.to_string();
        assert!(error.contains(text), "{sql}: {error}");
    }
    rows(&ada, "REVOKE ROLE loader FROM bob").await;
    assert_eq!(refused(&bob, "SELECT * FROM shop.orders").await.kind(), ErrorKind::NotFound);
    rows(&ada, "DROP USER bob").await;
    assert_eq!(refused(&bob, "SELECT 1").await.kind(), ErrorKind::Unauthenticated);

    // A user's files are deleted with the user, and a new user of the same name cannot read the old audit records.
    let unloads = "SELECT count(*) FROM system.audit_log WHERE statement LIKE 'COPY INTO @~%'";
    let warehouse = instance.data().join("warehouse");
    for sql in ["CREATE OR REPLACE USER eve IDENTIFIED BY 'the password of eve'", "DROP USER eve"] {
        let eve = signed_in(instance.url(), "eve", "the password of eve").await;
        assert_eq!(rows(&eve, unloads).await, ["0"]);
        rows(&eve, "COPY INTO @~/own/ FROM (SELECT 1 AS a) FILE_FORMAT = (TYPE = CSV)").await;
        assert_ne!(rows(&eve, unloads).await, ["0"]);
        rows(&ada, "CREATE USER IF NOT EXISTS eve IDENTIFIED BY 'another password'").await;
        assert!(has_csv_file(&warehouse));
        rows(&ada, sql).await;
        assert!(!has_csv_file(&warehouse), "{sql}");
    }
    instance.stop().await;
}

/// Waits until `count` task runs have ended, and returns them ordered by task name.
async fn ended_runs(client: &Client, count: usize) -> Vec<String> {
    let runs = "SELECT name, state, exception_text FROM system.task_history WHERE completed_time IS NOT NULL ORDER BY name";
    let start = std::time::Instant::now();
    loop {
        let found = rows(client, runs).await;
        if found.len() == count {
            return found;
        }
        assert!(start.elapsed() < super::TIMEOUT, "{found:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Forwards a waiting connection, and all later ones, to a server.
async fn open_gate(gate: TcpListener, mut waiting: TcpStream, server: String) {
    loop {
        let mut behind = TcpStream::connect(server.trim_start_matches("http://")).await.unwrap();
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut waiting, &mut behind).await });
        waiting = gate.accept().await.unwrap().0;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_may_do_what_its_owner_may() {
    let (instance, ada) = with_ada().await;
    for sql in [
        "CREATE TABLE t (a INT)",
        "CREATE TABLE hidden (a INT)",
        "CREATE ROLE etl",
        "GRANT INSERT ON t TO ROLE etl",
        "GRANT CREATE TASK ON *.* TO ROLE etl",
        "CREATE USER bob IDENTIFIED BY 'the password of bob' WITH DEFAULT_ROLE = 'etl'",
    ] {
        rows(&ada, sql).await;
    }
    let bob = signed_in(instance.url(), "bob", "the password of bob").await;
    rows(&bob, "CREATE TASK good AS INSERT INTO t VALUES (1)").await;
    rows(&bob, "CREATE TASK bad AS INSERT INTO hidden VALUES (1)").await;
    // A task runs with its owner's privileges, no matter who starts it.
    for task in ["good", "bad"] {
        rows(&ada, &format!("EXECUTE TASK {task}")).await;
    }
    let found = ended_runs(&bob, 2).await;
    assert!(found[0].starts_with("bad | FAILED | table 'default.hidden' does not exist"), "{found:?}");
    assert_eq!(found[1], "good | SUCCEEDED | NULL");

    // While a run waits for its file, its owner cannot be dropped. One of the owner's roles can be, and the next statement runs
    // without it.
    for sql in ["CREATE ROLE extra", "GRANT INSERT ON hidden TO ROLE extra", "GRANT ROLE extra TO ROLE etl"] {
        rows(&ada, sql).await;
    }
    std::fs::write(instance.files().join("a.csv"), "2\n").unwrap();
    let web = WebServer::start(instance.files().to_owned()).await;
    let gate = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let load =
        format!("COPY INTO t FROM 'http://{}/a.csv' FILE_FORMAT = (TYPE = CSV)", gate.local_addr().unwrap());
    let insert = "INSERT INTO hidden VALUES (1)";
    rows(&bob, &format!("CREATE TASK slow AS BEGIN {insert}; {load}; {insert}; END")).await;
    rows(&bob, "EXECUTE TASK slow").await;
    let (waiting, _) = tokio::time::timeout(super::TIMEOUT, gate.accept()).await.unwrap().unwrap();
    let error = refused(&ada, "DROP ROLE etl").await.to_string();
    assert!(error.contains("GRANT OWNERSHIP ON TASK"), "{error}");
    rows(&ada, "DROP ROLE extra").await;
    tokio::spawn(open_gate(gate, waiting, web.url()));
    let found = ended_runs(&bob, 3).await;
    assert!(found[2].starts_with("slow | FAILED") && found[2].contains("'default.hidden'"), "{found:?}");
    assert_eq!(rows(&ada, "SELECT a FROM t ORDER BY a").await, ["1", "2"]);
    assert_eq!(rows(&ada, "SELECT a FROM hidden").await, ["1"]);

    rows(&ada, "DROP TASK slow").await;
    rows(&ada, "GRANT OWNERSHIP ON TASK good TO ROLE account_admin").await;
    rows(&ada, "DROP TASK bad").await;
    rows(&ada, "DROP ROLE etl").await;
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_cluster_with_a_first_password_is_never_open_and_all_coordinators_know_its_sessions() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("password");
    std::fs::write(&file, "the first password\n").unwrap();
    let cluster = Cluster::start(ClusterConfig {
        workers: 1,
        administrator: Some(("admin", "the first password")),
        environment: vec![("STEVEDORE_ADMIN_PASSWORD_FILE", file.display().to_string())],
        ..ClusterConfig::default()
    })
    .await;
    let stranger = Client::connect(cluster.url(0)).await.unwrap();
    assert_eq!(refused(&stranger, "SELECT 1").await.kind(), ErrorKind::Unauthenticated);
    let mut driver = driver(cluster.url(0)).await;
    driver.handshake("admin", "the first password").await.unwrap();
    super::query(&mut driver, "CREATE TABLE t AS SELECT 1 AS a").await;
    for i in 1..cluster.coordinators() {
        // Followers ask the leader for its workers using their own identity.
        let mut elsewhere = self::driver(cluster.url(i)).await;
        elsewhere.set_token(driver.token().unwrap().clone());
        assert_eq!(super::query(&mut elsewhere, "SELECT * FROM t").await, [["1"]]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn users_of_an_issuer_sign_in_with_its_tokens() {
    let issuer = TestIssuer::start().await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("password");
    std::fs::write(&file, "the first password\n").unwrap();
    let cluster = Cluster::start(ClusterConfig {
        coordinators: 1,
        workers: 1,
        administrator: Some(("admin", "the first password")),
        environment: [
            ("STEVEDORE_ADMIN_PASSWORD_FILE", file.display().to_string()),
            ("STEVEDORE_ISSUER", issuer.url()),
            ("STEVEDORE_ISSUER_AUDIENCE", "stevedore".to_owned()),
            ("STEVEDORE_ISSUER_USER_CLAIM", "email".to_owned()),
            ("STEVEDORE_ISSUER_ROLES", "/data/analysts=analyst".to_owned()),
        ]
        .into(),
        ..ClusterConfig::default()
    })
    .await;
    let url = cluster.url(0);
    let admin = cluster.connect(0).await.unwrap();
    for sql in ["CREATE ROLE analyst", "CREATE TABLE t AS SELECT 1 AS a", "GRANT SELECT ON t TO ROLE analyst"]
    {
        rows(&admin, sql).await;
    }
    let ada = "Ada@example.com";
    let token = |expires_in, audience: &str, groups: &[&str]| {
        let claims = serde_json::json!({ "aud": [audience, "account"], "email": ada, "groups": groups });
        issuer.token(expires_in, claims)
    };
    let good = token(600, "stevedore", &["/data/analysts"]);
    let shown = |token: &str| {
        let (url, token) = (url.to_owned(), secret(token));
        async move { Client::connect(&url).await.unwrap().sign_in(ada, &token).await }
    };
    let refusal = |token: String| {
        let shown = shown(&token);
        async move { shown.await.map(drop).unwrap_err().to_string() }
    };

    // A user who exists only at the issuer gets an error that explains the fix.
    let way_out = "CREATE USER 'Ada@example.com' IDENTIFIED WITH jwt";
    let unknown = refusal(good.clone()).await;
    assert!(unknown.contains(way_out), "{unknown}");
    rows(&admin, way_out).await;

    // Groups grant roles for the duration of the session, and new objects belong to the current role.
    let with_group = shown(&good).await.unwrap();
    assert_eq!(rows(&with_group, "SELECT * FROM t").await, ["1"]);
    let without_group = shown(&token(600, "stevedore", &["/others"])).await.unwrap();
    assert_eq!(refused(&without_group, "SELECT * FROM t").await.kind(), ErrorKind::NotFound);
    let users = rows(&admin, "SHOW USERS").await;
    assert!(users.iter().any(|user| user.starts_with("Ada@example.com | % | jwt")), "{users:?}");
    let error = refused(&with_group, "ALTER USER USER() IDENTIFIED BY 'a password'").await.to_string();
    assert!(error.contains("only an administrator"), "{error}");

    // As a bearer token on each call.
    let mut driver = driver(url).await;
    driver.set_header("authorization", format!("Bearer {good}"));
    assert_eq!(super::query(&mut driver, "SELECT * FROM t").await, [["1"]]);

    // A session ends when the token that opened it expires. Clocks may differ by half a minute.
    let short = shown(&token(-27, "stevedore", &[])).await.unwrap();
    for (token, text) in [
        (token(-60, "stevedore", &[]), "the token has expired"),
        (token(600, "another", &[]), "its audience lacks 'stevedore'"),
        (format!("{}AAAA", &good[..good.len() - 4]), "the token's signature is invalid"),
    ] {
        let error = refusal(token).await;
        assert!(error.contains(text), "{text}: {error}");
    }

    // The issuer rotates its key, and then becomes unavailable.
    issuer.change_key();
    let newer = token(600, "stevedore", &["/data/analysts"]);
    let start = std::time::Instant::now();
    while let Err(error) = shown(&newer).await {
        assert!(start.elapsed() < super::TIMEOUT, "{error}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    issuer.stop();
    assert_eq!(rows(&shown(&newer).await.unwrap(), "SELECT * FROM t").await, ["1"]);
    while short.query("SELECT 1").await.is_ok() {
        assert!(start.elapsed() < super::TIMEOUT, "a session goes on without its token");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    let error = refused(&short, "SELECT 1").await.to_string();
    assert!(error.contains("the session token is no longer valid"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_user_has_idempotency_keys_of_their_own() {
    let (instance, ada) = with_ada().await;
    for sql in [
        "CREATE TABLE t (a INT)",
        "CREATE USER bob IDENTIFIED BY 'the password of bob'",
        "GRANT INSERT ON t TO bob",
    ] {
        rows(&ada, sql).await;
    }
    let bob = signed_in(instance.url(), "bob", "the password of bob").await;
    let idempotency_key = "nightly".to_owned();
    let mut jobs = Vec::new();
    for client in [&bob, &ada, &bob, &ada] {
        let sql = "INSERT INTO t VALUES (1)".to_owned();
        let request =
            v1::SubmitJobRequest { sql, idempotency_key: idempotency_key.clone(), ..Default::default() };
        let submitted = client.jobs().submit_job(request).await.unwrap().into_inner();
        let request = v1::GetJobRequest { idempotency_key: idempotency_key.clone(), ..Default::default() };
        let found = client.jobs().get_job(request).await.unwrap().into_inner();
        assert_eq!((&found.job_id, &found.idempotency_key), (&submitted.job_id, &idempotency_key));
        jobs.push(submitted.job_id);
    }
    assert!(jobs[0] != jobs[1] && jobs[..2] == jobs[2..], "{jobs:?}");
    instance.stop().await;
}
