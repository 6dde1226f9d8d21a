//! A model test of exactly-once loading: random histories of deliveries, loads, statements and faults run on the whole product.
//!
//! Every delivered row must be in the table once, have been removed by a statement that could see it, or be reported as
//! rejected, failed or waiting; and VERIFY may say `ok` only if that is so. This crate's README shows how to run more seeds and how to
//! replay a script.
//!
//! To add an operation or option, declare it in [`operations`], draw it in [`generator`], translate it in [`statements`], and
//! state its effect in [`oracle`].

mod added_columns;
mod content;
mod date_orders;
mod dialects;
mod directory_keys;
mod drift;
mod driver;
mod generator;
mod headers;
mod name_orders;
mod operations;
mod oracle;
mod partitions;
mod rewrites;
mod sftp;
mod shrinker;
mod statements;

use std::collections::BTreeMap;
use std::time::Instant;

use stevedore_integration_tests::settings::{number, seed};

use self::operations::Script;
use self::oracle::Rule;

const FIXED_SEEDS: u64 = generator::alterations::CYCLE;
const FIXED_KEYED_SEEDS: u64 = 1;
const FIXED_FOLLOWER_SEEDS: u64 = 3;

/// Shrinks the first failure of each rule, and returns all failed seeds.
async fn run_seeds(draw: fn(u64) -> Script, fixed_seeds: u64) -> BTreeMap<Rule, Vec<u64>> {
    let (first, seconds, started) = (seed(), number("STEVEDORE_MODEL_SECONDS", 0), Instant::now());
    let count = number("STEVEDORE_MODEL_SEEDS", if seconds == 0 { fixed_seeds } else { u64::MAX });
    let mut failed: BTreeMap<Rule, Vec<u64>> = BTreeMap::new();
    let (mut histories, mut steps) = (0, 0);
    while histories < count && (seconds == 0 || started.elapsed().as_secs() < seconds) {
        let seed = first + histories;
        let mut script = draw(seed);
        if let Err(failure) = driver::run(&script, false).await {
            script.0.truncate(failure.steps);
            println!("seed {seed} fails: {}\n{script}", failure.violation);
            let seeds = failed.entry(failure.violation.rule).or_default();
            if seeds.is_empty() {
                let (script, violation) = shrinker::shrink(script.clone(), failure.violation).await;
                println!("seed {seed}, shrunk: {violation}\n{script}");
            }
            seeds.push(seed);
        }
        histories += 1;
        steps += script.0.len();
    }
    println!("{histories} histories with {steps} steps ran in {:.0?}", started.elapsed());
    failed
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_delivered_row_is_accounted_for() {
    if let Ok(path) = std::env::var("STEVEDORE_MODEL_SCRIPT") {
        let script = Script::parse(&std::fs::read_to_string(path).unwrap());
        return driver::run(&script, true).await.unwrap_or_else(|failure| panic!("{}", failure.violation));
    }
    let failed = run_seeds(generator::script, FIXED_SEEDS).await;
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn keyed_tables_depend_only_on_the_loaded_files() {
    // The test above replays any script.
    if std::env::var("STEVEDORE_MODEL_SCRIPT").is_err() {
        let failed = run_seeds(generator::keyed::script, FIXED_KEYED_SEEDS).await;
        assert!(failed.is_empty(), "failed seeds: {failed:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn followers_have_the_rows_of_their_table() {
    let failed = run_seeds(generator::keyed::follower_script, FIXED_FOLLOWER_SEEDS).await;
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}

#[test]
fn the_fixed_seeds_draw_every_alteration() {
    let plain = (1..=FIXED_SEEDS).map(generator::script);
    let keyed = (1..=FIXED_KEYED_SEEDS).map(generator::keyed::script);
    let printed: String = plain.chain(keyed).map(|script| script.to_string()).collect();
    let alterations = [
        // Layout
        "Partition",
        "Cluster",
        "DropClusterKey",
        // NOT NULL
        "SetNotNull",
        "DropNotNull",
        // Type changes
        "RewriteColumn",
        // Replaced keyed tables
        "ReplaceKeyed",
        "ReplaceKeyedBadly",
        // Statements on the name of a keyed table
        "NameKeyedTable",
        // Reloads
        "Reload",
        "DryRun",
        // Rebuilds
        "SwapWith",
        "AdoptOnTable",
    ];
    for name in alterations {
        assert!(printed.contains(&format!("\"{name}\"")), "no fixed seed draws {name}");
    }
}

#[test]
fn printed_scripts_can_be_replayed() {
    for script in (0..100).flat_map(|seed| [generator::script(seed), generator::keyed::script(seed)]) {
        assert_eq!(Script::parse(&script.to_string()), script);
    }
}
