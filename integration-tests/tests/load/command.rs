//! `stevedore load` as a real process, with its own working directory, environment, pipes and signals.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use stevedore::client::Client;
use stevedore_integration_tests::files;
use stevedore_integration_tests::instance::TestInstance;
use stevedore_integration_tests::objectstore::{Operation, S3Server, SECRET_KEY};
use stevedore_integration_tests::server::Process;

use super::process::{Ran, command, environment, load, ran};
use super::{assert_tidy, rows};

fn interrupt(child: &Child) {
    kill_process(Pid::from_child(child), Signal::INT).unwrap();
}

async fn wait(mut child: Child) -> Ran {
    tokio::task::spawn_blocking(move || {
        let (mut out, mut err) = (String::new(), String::new());
        child.stdout.take().unwrap().read_to_string(&mut out).unwrap();
        child.stderr.take().unwrap().read_to_string(&mut err).unwrap();
        Ran { code: child.wait().unwrap().code(), out, err }
    })
    .await
    .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_file_that_the_server_may_not_read_is_sent_and_loaded_once() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    files::write(&home.join("my.csv"), "id,name\n1,Ada\n2,Bob\n");
    let said = load(&instance, home, &["my.csv", "--into", "t"]).await.said();
    assert!(said.contains("loaded 2 rows from 1 file into t") && said.contains(" my.csv "), "{said}");
    // The file is recognized as the same from any working directory.
    std::fs::create_dir(home.join("sub")).unwrap();
    let said = load(&instance, &home.join("sub"), &["../my.csv", "--into", "t"]).await.said();
    assert!(said.contains("nothing new") && said.contains("1 file already loaded"), "{said}");
    // Changed content is added only on request. The load's other files are not uploaded again.
    files::write(&home.join("my.csv"), "id,name\n3,Cyd\n");
    files::write(&home.join("new.csv"), "id,name\n4,Dan\n");
    let error = load(&instance, home, &["my.csv", "new.csv", "--into", "t"]).await.failed();
    assert!(error.contains("my.csv' has changed since it was loaded"), "{error}");
    let said =
        load(&instance, home, &["my.csv", "new.csv", "--into", "t", "--on-change=append"]).await.said();
    assert!(said.contains("2 rows from 2"), "{said}");
    let said = load(&instance, home, &[".", "--into", "t"]).await.said();
    assert!(said.contains("2 files already loaded"), "{said}");
    assert_eq!(
        rows(&client, "SELECT id, name FROM t ORDER BY id").await,
        ["1 | Ada", "2 | Bob", "3 | Cyd", "4 | Dan"]
    );
    // Errors use the file name that the user typed.
    files::write(&home.join("bad.csv"), "id,name\nx,Eve\n");
    let error = load(&instance, home, &["bad.csv", "--into", "t"]).await.failed();
    assert!(error.contains("bad.csv") && !error.contains("stevedore-load/"), "{error}");
    files::write(&home.join("other.ndjson"), "{\"id\":1}\n");
    let error = load(&instance, home, &["my.csv", "other.ndjson", "--into", "t"]).await.failed();
    assert!(error.contains("'my.csv' is CSV and 'other.ndjson' is NDJSON"), "{error}");
    // TRUNCATE clears the load history.
    client.query("TRUNCATE TABLE t").await.unwrap();
    load(&instance, home, &["my.csv", "--into", "t"]).await.said();
    assert_eq!(rows(&client, "SELECT id FROM t").await, ["3"]);
    assert_eq!(rows(&client, "LIST @~").await, Vec::<String>::new());
    assert_tidy(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn loads_of_one_file_at_once_load_it_once_into_each_table() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    let home = tempfile::tempdir().unwrap();
    let records: String = (0..50_000).map(|n| format!("{n},name {n}\n")).collect();
    files::write(&home.path().join("my.csv"), format!("id,name\n{records}"));
    let tables = ["a", "b", "a", "b", "a", "b"];
    let loads = tables.map(async |table| load(&instance, home.path(), &["my.csv", "--into", table]).await);
    for ran in futures::future::join_all(loads).await {
        ran.said();
    }
    for table in ["a", "b"] {
        assert_eq!(rows(&client, &format!("SELECT count(*) FROM {table}")).await, ["50000"]);
    }
    assert_eq!(rows(&client, "LIST @~").await, Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn names_are_names_before_they_are_globs() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    let outside = tempfile::tempdir().unwrap();
    // Both for files that the server reads in place and for uploaded files.
    for (number, folder) in [instance.files(), outside.path()].into_iter().enumerate() {
        let table = format!("t{number}");
        for (row, name) in ["orders [2024].csv", "sales{1}.csv", "a*b?.csv", "[x]/y.csv"].iter().enumerate() {
            files::write(&folder.join(name), format!("id,name\n{row},a\n"));
            load(&instance, folder, &[name, "--into", &table]).await.said();
        }
        let ids = format!("SELECT id FROM {table} ORDER BY id");
        assert_eq!(rows(&client, &ids).await, ["0", "1", "2", "3"]);
        load(&instance, folder, &["sales[{]?[}].csv", "--into", &format!("glob{number}")]).await.said();
        let error = load(&instance, folder, &["orders [2025].csv", "--into", "u"]).await.failed();
        assert!(error.contains("glob 'orders [2025].csv'"), "{error}");
        let error = load(&instance, folder, &["nothing.csv", "--into", "u"]).await.failed();
        assert!(error.contains("'nothing.csv'") && !error.contains("glob"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn many_arguments_are_one_load() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    let names: Vec<String> = (0..3_000).map(|n| format!("j/part-{n:04}.csv")).collect();
    for (n, name) in names.iter().enumerate() {
        files::write(&instance.files().join(name), format!("id,name\n{n},a\n"));
    }
    let mut arguments: Vec<&str> = names.iter().map(String::as_str).collect();
    arguments.extend(["--into", "t"]);
    let said = load(&instance, instance.files(), &arguments).await.said();
    assert!(said.contains("loaded 3,000 rows from 3,000 files into t"), "{said}");
    let counts = "SELECT count(*), count(DISTINCT job_id) FROM copy_history('t')";
    assert_eq!(rows(&client, counts).await, ["3000 | 1"]);
    let said = load(&instance, instance.files(), &["j", "j/part-000?.csv", "--into", "t"]).await.said();
    assert!(said.contains("3,000 files already loaded"), "{said}");
    let error =
        load(&instance, instance.files(), &["j/part-0000.csv", "j/x.csv", "--into", "t"]).await.failed();
    assert!(error.contains("j/x.csv"), "{error}");
    let error = load(&instance, instance.files(), &["j", "s3://b/x.csv", "--into", "t"]).await.failed();
    assert!(error.contains("'j' is a local path"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn standard_input_is_a_file() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    let home = tempfile::tempdir().unwrap();
    let input = async |text: &'static str, arguments: &[&str]| {
        let mut child =
            command(instance.url(), home.path(), arguments).stdin(Stdio::piped()).spawn().unwrap();
        let mut stdin = child.stdin.take().unwrap();
        tokio::task::spawn_blocking(move || stdin.write_all(text.as_bytes())).await.unwrap().unwrap();
        wait(child).await
    };
    let said = input("id,name\n1,Ada\n", &["-", "--into", "t", "--format", "csv"]).await.said();
    assert!(said.contains("loaded 1 row from 1 file into t") && said.contains(" stdin "), "{said}");
    let said = input("id,name\n1,Ada\n", &["-", "--into", "t", "--format", "csv"]).await.said();
    assert!(said.contains("1 file already loaded"), "{said}");
    input("{\"id\":2}\n", &["-", "--name", "late.ndjson", "--into", "t"]).await.said();
    assert_eq!(rows(&client, "SELECT id, name FROM t ORDER BY id").await, ["1 | Ada", "2 | NULL"]);
    let error = input("", &["-", "--into", "t", "--format", "csv"]).await.failed();
    assert!(error.contains("standard input is empty"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_pipe_never_undoes_a_load() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    files::write(&instance.files().join("a.csv"), "id,name\n1,Ada\n");
    let mut child = command(instance.url(), instance.files(), &["a.csv", "--into", "t"]).spawn().unwrap();
    // Close the pipe, as `| head` does when it has read enough.
    drop(child.stdout.take());
    drop(child.stderr.take());
    let code = tokio::task::spawn_blocking(move || child.wait()).await.unwrap().unwrap().code();
    assert_eq!(code, Some(0));
    assert_eq!(rows(&client, "SELECT id, name FROM t").await, ["1 | Ada"]);
    assert_tidy(&client).await;
}

/// Starts a load from a bucket whose reads are blocked.
async fn held_load(s3: &S3Server, address: &str) -> Child {
    files::write(&s3.root().join("bucket/in/a.ndjson"), "{\"id\":1}\n");
    let client = Client::connect(address).await.unwrap();
    client.query("CREATE TABLE t (id BIGINT)").await.unwrap();
    s3.hold(Operation::Read, "a.ndjson", 0);
    let mut command =
        command(address, s3.root(), &["s3://bucket/in/a.ndjson", "--format", "ndjson", "--into", "t"]);
    let child = command.envs(environment(s3)).spawn().unwrap();
    s3.wait_until_held(1).await;
    child
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_load_is_cancelled_and_says_so() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    let s3 = S3Server::start(&[]).await;
    let child = held_load(&s3, instance.url()).await;
    interrupt(&child);
    let error = wait(child).await.failed();
    s3.release();
    assert!(error.contains("cancelled, nothing was loaded (job "), "{error}");
    assert_eq!(rows(&client, "SELECT * FROM t").await, Vec::<String>::new());
    assert_tidy(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_interrupt_leaves_a_server_that_does_not_answer() {
    let home = tempfile::tempdir().unwrap();
    let (data, log) = (home.path().join("data"), home.path().join("log"));
    let any = "127.0.0.1:0";
    let mut arguments =
        vec!["local", "--allow-private-network", "--listen", any, "--http", any, "--data-dir"];
    arguments.push(data.to_str().unwrap());
    let server = Process::start(&arguments, &[], &log);
    let begun = std::time::Instant::now();
    let address = loop {
        let text = std::fs::read_to_string(&log).unwrap();
        assert!(begun.elapsed() < std::time::Duration::from_secs(60), "the server did not start: {text}");
        if let Some((_, rest)) = text.split_once("is ready: ") {
            break rest.split_whitespace().next().unwrap().to_owned();
        }
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    };
    let s3 = S3Server::start(&[]).await;
    let mut child = held_load(&s3, &address).await;
    server.freeze();
    let mut errors = BufReader::new(child.stderr.take().unwrap());
    let (code, said) = tokio::task::spawn_blocking(move || {
        let mut said = String::new();
        interrupt(&child);
        errors.read_line(&mut said).unwrap();
        interrupt(&child);
        errors.read_to_string(&mut said).unwrap();
        (child.wait().unwrap().code(), said)
    })
    .await
    .unwrap();
    server.thaw();
    s3.release();
    assert!(code == Some(130) && said.contains("may still be running"), "{code:?} {said}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn keys_of_the_environment_are_used_for_one_load() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    let s3 = S3Server::start(&[]).await;
    files::write(&s3.root().join("bucket/in/a [1].csv"), "id,name\n1,Ada\n");
    files::write(&s3.root().join("bucket/in/b.csv"), "id,name\n2,Bob\n");
    let with_keys = async |arguments: &[&str], secret: &str| {
        let mut command = command(instance.url(), instance.files(), arguments);
        command.envs(environment(&s3)).env("AWS_SECRET_ACCESS_KEY", secret);
        ran(command).await
    };
    with_keys(&["s3://bucket/in/a [1].csv", "s3://bucket/in/b.csv", "--into", "t"], SECRET_KEY).await.said();
    let said = with_keys(&["s3://bucket/in/a [1].csv", "--into", "t"], SECRET_KEY).await.said();
    assert!(said.contains("1 file already loaded"), "{said}");
    assert_eq!(rows(&client, "SELECT id, name FROM t ORDER BY id").await, ["1 | Ada", "2 | Bob"]);
    let error = with_keys(&["s3://bucket/in/b.csv", "--into", "u"], "another-very-secret-key").await.failed();
    assert!(!error.contains("another-very-secret-key"), "{error}");
    assert_eq!(rows(&client, "SHOW CONNECTIONS").await, Vec::<String>::new());
    assert_tidy(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_dry_run_changes_nothing() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    let home = tempfile::tempdir().unwrap();
    for folder in [instance.files(), home.path()] {
        files::write(&folder.join("a.csv"), "id,placed\n1,2024-05-01\n");
        let arguments = ["a.csv", "--into", "t", "--partition-by", "month(placed)", "--dry-run"];
        let said = load(&instance, folder, &arguments).await.said();
        for part in ["CREATE TABLE", "PARTITION BY (month(placed))", " a.csv ", "nothing was changed"] {
            assert!(said.contains(part), "{said}");
        }
        assert_eq!(rows(&client, "SHOW TABLES").await, Vec::<String>::new());
    }
    let folder = home.path();
    load(&instance, folder, &["a.csv", "--into", "t", "--partition-by", "month(placed)"]).await.said();
    assert!(rows(&client, "SHOW CREATE TABLE t").await[0].contains("month(placed)"));
    files::write(&folder.join("b.csv"), "id,placed\n2,2024-06-01\n");
    let said = load(&instance, folder, &["b.csv", "--into", "t", "--dry-run"]).await.said();
    assert!(said.contains("b.csv") && said.contains("new"), "{said}");
    assert_eq!(rows(&client, "SELECT count(*) FROM t").await, ["1"]);
    assert_eq!(rows(&client, "LIST @~").await, Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_one_load_in_any_database() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    client.query("CREATE DATABASE shop").await.unwrap();
    files::write(&instance.files().join("a.csv"), "id,name\n1,Ada\n");
    let arguments = ["a.csv", "--into", "t", "--database", "shop", "--idempotency-key", "monday"];
    load(&instance, instance.files(), &arguments).await.said();
    client.query("TRUNCATE TABLE shop.t").await.unwrap();
    let said = load(&instance, instance.files(), &arguments).await.said();
    assert!(said.contains("not run again"), "{said}");
    assert_eq!(rows(&client, "SELECT count(*) FROM shop.t").await, ["0"]);
    let error = load(&instance, instance.files(), &["a.csv", "--into", "u", "--idempotency-key", "monday"])
        .await
        .failed();
    assert!(error.contains("'monday'") && error.contains("a different load"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_folder_wins_over_the_server_of_the_environment() {
    let instance = TestInstance::start().await;
    let home = tempfile::tempdir().unwrap();
    files::write(&home.path().join("a.csv"), "id,name\n1,Ada\n");
    let said = load(&instance, home.path(), &["a.csv", "--into", "t", "--data-dir", "data"]).await.said();
    assert!(said.contains("loaded 1 row"), "{said}");
    assert_eq!(rows(&instance.client().await, "SHOW TABLES").await, Vec::<String>::new());
    let both = ["a.csv", "--into", "t", "--data-dir", "data", "--addr", instance.url()];
    let ran = load(&instance, home.path(), &both).await;
    assert!(ran.code != Some(0) && ran.err.contains("cannot be used with"), "{ran:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_about_missing_or_ragged_files_say_what_to_do() {
    let instance = TestInstance::start().await;
    let home = tempfile::tempdir().unwrap();
    let error = load(&instance, home.path(), &["missing.csv", "--into", "t"]).await.failed();
    assert!(error.contains("check the path") && !error.contains("--allow-fs"), "{error}");
    files::write(&home.path().join("ragged.csv"), "id,name\n1,Ada\n2,Bob,extra\n3,Cyd\n");
    let error = load(&instance, home.path(), &["ragged.csv", "--into", "t"]).await.failed();
    assert!(error.contains("line 3") && error.contains("ERROR_ON_COLUMN_COUNT_MISMATCH"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_load_without_a_server_leaves_a_current_version_hint() {
    let home = tempfile::tempdir().unwrap();
    for (version, name) in [("00001-", "a.csv"), ("00002-", "b.csv")] {
        files::write(&home.path().join(name), format!("id,name\n1,{name}\n"));
        ran(command("127.0.0.1:9", home.path(), &[name, "--into", "t", "--data-dir", "data"])).await.said();
        let mut tables = std::fs::read_dir(home.path().join("data/warehouse/default")).unwrap();
        let hint = tables.next().unwrap().unwrap().path().join("metadata/version-hint.text");
        let hint = std::fs::read_to_string(hint).unwrap();
        assert!(hint.starts_with(version), "{hint}");
    }
}
