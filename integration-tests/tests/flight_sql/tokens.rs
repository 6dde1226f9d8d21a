//! Access tokens as programs use them, and `stevedore login`, which stores one.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use arrow_flight::sql::client::FlightSqlServiceClient;
use stevedore::client::Client;
use stevedore_integration_tests::instance::TestInstance;
use stevedore_integration_tests::{server, wait};
use stevedore_proto::v1;
use stevedore_types::ErrorKind;
use tonic::transport::Endpoint;

use super::accounts::{ADA, driver, refused, rows, secret, signed_in, with_ada};

const BOB: &str = "the password of bob";

/// Creates a token for the client's user and returns its text.
async fn new_token(client: &Client, sql: &str) -> String {
    let made = rows(client, sql).await;
    assert_eq!(made.len(), 1, "{made:?}");
    made[0].split(" | ").nth(2).unwrap().to_owned()
}

async fn with_token(url: &str, token: &str) -> stevedore_types::Result<Client> {
    Client::connect(url).await.unwrap().sign_in_with_token(&secret(token)).await
}

/// Returns the error with which a token is rejected.
async fn why_not(url: &str, token: &str) -> String {
    match with_token(url, token).await {
        Err(error) => {
            assert_eq!(error.kind(), ErrorKind::Unauthenticated, "{error}");
            assert!(!error.to_string().contains(token), "{error}");
            error.to_string()
        }
        Ok(_) => panic!("the token is taken"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_taken_wherever_a_password_is_until_it_is_dropped() {
    let instance = TestInstance::start().await;
    let url = instance.url();
    let anybody = instance.client().await;
    assert!(refused(&anybody, "CREATE TOKEN t").await.to_string().contains("the cluster has no users"));
    rows(&anybody, &format!("CREATE USER ada IDENTIFIED BY '{ADA}' WITH DEFAULT_ROLE = 'account_admin'"))
        .await;
    let ada = signed_in(url, "ada", ADA).await;
    rows(&ada, &format!("CREATE USER bob IDENTIFIED BY '{BOB}'")).await;
    let bob = signed_in(url, "bob", BOB).await;
    let token = new_token(&bob, "CREATE TOKEN etl WITH COMMENT = 'nightly'").await;
    assert!(rows(&bob, "CREATE TOKEN IF NOT EXISTS etl").await.is_empty());

    // A token works as a bearer token, as the password on each call, and for opening a session.
    let channel = Endpoint::from_shared(url.to_owned()).unwrap().connect().await.unwrap();
    let basic = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, format!("bob:{token}"));
    for shown in [format!("Bearer {token}"), format!("Basic {basic}")] {
        let mut each_time = FlightSqlServiceClient::new(channel.clone());
        each_time.set_header("authorization", shown);
        each_time.execute("SELECT 1".into(), None).await.unwrap();
    }
    let mut driver = driver(url).await;
    driver.handshake("bob", &token).await.unwrap();
    assert_eq!(super::query(&mut driver, "SELECT 1").await, [["1"]]);
    let program = with_token(url, &token).await.unwrap();
    program.jobs().list_jobs(v1::ListJobsRequest::default()).await.unwrap();

    // A token has its user's privileges, except for managing the user's credentials.
    for (sql, why) in [
        ("CREATE TOKEN more", "an access token cannot create tokens"),
        ("ALTER USER USER() IDENTIFIED BY 'a new password'", "cannot change the password"),
        ("DROP TOKEN t FOR USER ada", "only an administrator"),
    ] {
        let error = refused(&program, sql).await;
        assert_eq!(error.kind(), ErrorKind::PermissionDenied);
        assert!(error.to_string().contains(why), "{error}");
    }
    let tokens = "SHOW TOKENS";
    assert!(rows(&program, tokens).await[0].starts_with("etl | bob | ACTIVE | "));
    assert_eq!(rows(&ada, tokens).await.len(), 1);

    // Tokens survive a password change, but do not work while the user is disabled.
    rows(&ada, "ALTER USER bob IDENTIFIED BY 'another password'").await;
    rows(&program, "SELECT 1").await;
    rows(&ada, "ALTER USER bob WITH DISABLED = TRUE").await;
    assert!(refused(&program, "SELECT 1").await.to_string().contains("user 'bob' is disabled"));
    rows(&ada, "ALTER USER bob WITH DISABLED = FALSE").await;
    rows(&program, "SELECT 1").await;

    // A new token of the same name does not make the old one valid again.
    rows(&ada, "DROP TOKEN etl FOR USER bob").await;
    assert_eq!(refused(&program, "SELECT 1").await.kind(), ErrorKind::Unauthenticated);
    let bob = signed_in(url, "bob", "another password").await;
    let short = new_token(&bob, "CREATE TOKEN etl WITH EXPIRES_IN = '1 second'").await;
    assert!(why_not(url, &token).await.contains("was dropped"));
    wait::until("the token expires", || async { rows(&bob, tokens).await[0].contains("EXPIRED") }).await;
    assert!(why_not(url, &short).await.contains("token 'etl' of user 'bob' expired at 20"));
    assert!(rows(&bob, tokens).await[0].starts_with("etl | bob | EXPIRED | "));
    let newest = new_token(&bob, "CREATE TOKEN etl").await;
    let as_ada = Client::connect(url).await.unwrap().sign_in("ada", &secret(&newest)).await;
    assert!(as_ada.unwrap_err().to_string().contains("belongs to user 'bob', not to the specified user"));

    // Wrong tokens are throttled; a valid token is not.
    let guess = |i: usize| format!("stevedore_token_1_{i:064}");
    let mut told = String::new();
    for i in 0..8 {
        told = why_not(url, &guess(i)).await;
    }
    assert!(told.contains("too many sign-ins have failed"), "{told}");
    rows(&with_token(url, &newest).await.unwrap(), "SELECT 1").await;
    rows(&ada, "DROP USER bob").await;
    assert!(rows(&ada, tokens).await.is_empty());
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_whose_session_has_ended_signs_in_again_and_says_so() {
    let (instance, ada) = with_ada().await;
    rows(&ada, "CREATE DATABASE shop").await;
    rows(&ada, "USE shop").await;
    ada.close().await;
    // The next statement would run in a different database.
    let error = refused(&ada, "CREATE TABLE t (a INT)").await;
    assert!(
        error.to_string().contains("signed in to a new one") && error.to_string().contains("USE"),
        "{error}"
    );
    rows(&ada, "CREATE TABLE shop.t (a INT)").await;
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn files_of_a_user_are_not_those_of_the_next_of_his_name() {
    let instance = TestInstance::start().await;
    let anybody = instance.client().await;
    let unload = "COPY INTO @~/mine/ FROM (SELECT 1 AS a) FILE_FORMAT = (TYPE = CSV)";
    rows(&anybody, unload).await;
    rows(&anybody, &format!("CREATE USER root IDENTIFIED BY '{ADA}' WITH DEFAULT_ROLE = 'account_admin'"))
        .await;
    // Objects created before there were users are available to the user of this name.
    let root = signed_in(instance.url(), "root", ADA).await;
    assert_eq!(rows(&root, "LIST @~").await.len(), 1);
    for _ in 0..2 {
        rows(&root, &format!("CREATE OR REPLACE USER bob IDENTIFIED BY '{BOB}'")).await;
        let bob = signed_in(instance.url(), "bob", BOB).await;
        assert!(rows(&bob, "LIST @~").await.is_empty());
        rows(&bob, unload).await;
        assert_eq!(rows(&bob, "SELECT * FROM @~/mine/ (FILE_FORMAT => 'csv')").await, ["1"]);
    }
    instance.stop().await;
}

/// Runs a command with `home` as the home directory. Returns whether it succeeded, and its output.
async fn stevedore(home: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> (bool, String) {
    let mut command = Command::new(server::binary());
    command.args(arguments).env_clear().env("HOME", home).env("USER", "somebody").stdin(Stdio::null());
    command.envs(variables.iter().copied());
    let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(text).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_is_kept_for_the_commands_that_follow_and_a_logout_ends_it() {
    let (instance, ada) = with_ada().await;
    let home = tempfile::tempdir().unwrap();
    let run = |arguments: &'static [&str], variables| stevedore(home.path(), arguments, variables);
    let address = [("STEVEDORE_ADDR", instance.url())];
    let wrong = [address[0], ("STEVEDORE_PASSWORD", "a wrong password")];
    let (done, said) = run(&["login", "--user", "ada"], &wrong).await;
    assert!(!done && said.contains("user 'ada': wrong user name or password"), "{said}");
    let right = [address[0], ("STEVEDORE_PASSWORD", ADA)];
    let (done, said) = run(&["login", "--user", "ada"], &right).await;
    assert!(done && said.contains("signed in to") && said.contains("as ada"), "{said}");

    let file = home.path().join(".config/stevedore/profiles/default.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    assert!(text.contains("stevedore_token_") && !text.contains(ADA), "{text}");
    let (done, said) = run(&["sql", "-e", "SHOW TOKENS", "--format", "csv"], &[]).await;
    assert!(done && said.contains("somebody@"), "{said}");
    // An explicitly specified server never receives a token that is meant for another.
    let (done, said) = run(&["sql", "-e", "SELECT 1"], &address).await;
    assert!(!done && said.contains("no credentials were provided"), "{said}");
    std::fs::set_permissions(&file, PermissionsExt::from_mode(0o644)).unwrap();
    let (done, said) = run(&["sql", "-e", "SELECT 1"], &[]).await;
    assert!(!done && said.contains("chmod 600"), "{said}");
    std::fs::set_permissions(&file, PermissionsExt::from_mode(0o600)).unwrap();

    let given = home.path().join("token");
    std::fs::write(&given, new_token(&ada, "CREATE TOKEN given").await + "\n").unwrap();
    let arguments = ["login", "--profile", "work", "--token-file", given.to_str().unwrap()];
    let (done, said) = stevedore(home.path(), &arguments, &address).await;
    assert!(done, "{said}");
    let (done, said) = run(&["sql", "--profile", "work", "-e", "SELECT 41 + 1"], &[]).await;
    assert!(done && said.contains("42"), "{said}");

    for arguments in [&["logout"] as &[_], &["logout", "--profile", "work"]] {
        let (done, said) = stevedore(home.path(), arguments, &[]).await;
        assert!(done && said.contains("signed out"), "{said}");
    }
    let left = rows(&ada, "SHOW TOKENS").await;
    assert!(left.len() == 1 && left[0].starts_with("given | "), "{left:?}");
    let (done, said) = run(&["sql", "--profile", "work", "-e", "SELECT 1"], &[]).await;
    assert!(!done && said.contains("profile 'work' does not exist"), "{said}");
    instance.stop().await;
}
