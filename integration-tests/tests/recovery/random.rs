//! Runs random loads, stream consumptions, failed commits and store faults alongside a task, with a backup at a random moment.
//! A total loss and a restore follow, and the cycle runs twice. `STEVEDORE_SEED` changes the choices, and `STEVEDORE_RESTORES`
//! the number of restores.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use stevedore_integration_tests::objectstore::{Operation, S3Error};
use stevedore_integration_tests::oracle::Oracle;
use stevedore_integration_tests::settings::{number, seed};
use stevedore_integration_tests::wait;

use super::restore::{CREATE_STREAM, FEEDS, SKIPS};
use super::{BROKEN, COPY, ROWS, Site};

const STEPS: usize = 14;
const FEED: &str = "INSERT INTO dst_manual SELECT file, row FROM s_manual";

/// The expected state, according to the statements' results.
#[derive(Default)]
struct Model {
    /// Files whose rows were consumed from `s_manual` without reaching `dst_manual`.
    skipped: BTreeSet<String>,
    /// The numbers inserted into `notes`.
    notes: BTreeSet<String>,
    last_note: usize,
}

async fn step(site: &mut Site, model: &mut Model, random: &mut StdRng) {
    site.add_file();
    let action = random.random_range(0..10);
    println!("file {}: action {action}", site.files - 1);
    if action == 0 {
        site.interrupt_commit(COPY).await;
        site.s3.forgive();
        return;
    }
    if action == 1 {
        let part = ["/data/", "/loads/", ".avro", ".metadata.json", "/checkpoints/"].choose(random).unwrap();
        let refusal = *[BROKEN, S3Error::BUSY].choose(random).unwrap();
        site.s3.refuse(Operation::Write, part, 0, 4, refusal);
    }
    site.run(COPY).await;
    site.s3.forgive();
    match action {
        2 => drop(site.interrupt_commit(FEED).await),
        3 => {
            model.last_note += 1;
            if site.interrupt_commit(&format!("INSERT INTO notes VALUES ({})", model.last_note)).await {
                model.notes.insert(model.last_note.to_string());
            }
            // Waits for a checkpoint, without which the failure could not be known.
            site.run("CREATE OR REPLACE STREAM unused ON TABLE notes").await;
        }
        4..7 => drop(site.run(&FEEDS.choose(random).unwrap().replace("{}", "manual")).await),
        7..10 => {
            model.skipped.extend(site.run("SELECT DISTINCT file FROM s_manual").await);
            site.run(&SKIPS.choose(random).unwrap().replace("{}", "manual")).await;
        }
        _ => {}
    }
    site.s3.forgive();
}

async fn check(site: &Site, model: &Model) {
    site.run(COPY).await;
    site.run(FEED).await;
    wait::until("the task has caught up", async || site.run("SELECT count(*) FROM s_task").await == ["0"])
        .await;
    let none = BTreeSet::new();
    for (table, skipped) in [("src", &none), ("dst_task", &none), ("dst_manual", &model.skipped)] {
        let files = (0..site.files).filter(|file| !skipped.contains(&file.to_string()));
        let expected: Vec<_> =
            files.flat_map(|file| (0..ROWS).map(move |row| format!("{file} {row}"))).collect();
        assert_eq!(
            site.run(&format!("SELECT file, row FROM {table} ORDER BY file, row")).await,
            expected,
            "{table}"
        );
        for file in Oracle::with_buckets(site.cluster.url(0), site.s3.root()).data_files(table).await {
            assert!(file.exists(), "{table} refers to {}", file.display());
        }
    }
    let mut notes = site.run("SELECT n FROM notes").await;
    notes.sort();
    assert_eq!(notes, Vec::from_iter(model.notes.iter().cloned()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_row_appears_once_after_each_restore() {
    let mut random = StdRng::seed_from_u64(seed());
    let (mut site, mut model) = (Site::start().await, Model::default());
    site.run("CREATE STAGE unloaded; CREATE TABLE notes (n INT)").await;
    for name in ["manual", "task"] {
        site.run(&CREATE_STREAM.replace("{}", name)).await;
    }
    let feed = FEEDS[0].replace("{}", "task");
    let when = "WHEN (SELECT count(*) FROM s_task) > 0";
    site.run(&format!("CREATE TASK feed SCHEDULE = 1 SECOND {when} AS {feed}; ALTER TASK feed RESUME")).await;
    for round in 0..number("STEVEDORE_RESTORES", 2) {
        // A later round may take no backup, and restore the same backup again.
        let backup_at = random.random_range(0..if round == 0 { STEPS } else { 2 * STEPS });
        for number in 0..STEPS {
            if number == backup_at {
                site.operate(&["backup"]);
            }
            step(&mut site, &mut model, &mut random).await;
        }
        if random.random_bool(0.5) {
            site.load_file().await;
            site.add_file();
            site.start_commit([COPY, FEED].choose(&mut random).unwrap()).await.abort();
        }
        site.lose();
        let report = site.restore(&[]).or_else(|refusal| {
            assert!(refusal.contains("it is unknown whether") && !refusal.contains("notes"), "{refusal}");
            site.restore(&["--accept-gaps"])
        });
        println!("{}", report.unwrap());
        site.restart().await;
        check(&site, &model).await;
    }
}
