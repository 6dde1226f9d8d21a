//! A producer of changes that sometimes writes a word for a key or a version. The user always takes the remedy, or else the first
//! answer. The keyed table must show the latest version of each key, and each key once.

use std::collections::BTreeMap;

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use stevedore_integration_tests::settings::{number, seed};
use stevedore_integration_tests::site::Site;

use super::scripts::{EDITINGS, Editing, Script};

const TABLES: &str =
    "CREATE OR ALTER TABLE t (region VARCHAR NOT NULL, day DATE NOT NULL, version INT NOT NULL, total INT) \
    ENABLE_SCHEMA_EVOLUTION = TRUE EVOLUTION_REWRITE_LIMIT = 1000000;
    CREATE OR ALTER TABLE latest FROM CHANGES t ON (region, day) SEQUENCE BY (version)";
const COPY: &str = "COPY INTO t FROM @s FILE_FORMAT = (TYPE = CSV DATE_ORDER = DMY)";
const DAYS: [u32; 2] = [30, 31];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Nothing,
    WordInKey(&'static str),
    WordInSequence(&'static str),
    MarkerInValue(&'static str),
    PaddedDelimiter,
}

struct Model {
    site: Site,
    script: Script,
    /// The latest version of each day.
    versions: BTreeMap<u32, u32>,
}

/// A change of each day. The step affects the first.
fn file(step: Step, version: u32) -> String {
    let mut lines = vec![["day", "region", "version", "total"].map(str::to_owned)];
    for day in DAYS {
        lines.push([format!("{day}/03/2026"), "north".to_owned(), version.to_string(), "1".to_owned()]);
    }
    match step {
        Step::WordInKey(word) => word.clone_into(&mut lines[1][0]),
        Step::WordInSequence(word) => word.clone_into(&mut lines[1][2]),
        Step::MarkerInValue(word) => word.clone_into(&mut lines[1][3]),
        Step::Nothing | Step::PaddedDelimiter => {}
    }
    let delimiter = if step == Step::PaddedDelimiter { ", " } else { "," };
    lines.iter().map(|fields| fields.join(delimiter) + "\n").collect()
}

impl Model {
    async fn start(editing: Editing) -> Self {
        let site = Site::start().await;
        let script = Script::deploy(&site, editing, TABLES, Some(COPY)).await;
        Self { site, script, versions: BTreeMap::new() }
    }

    async fn take(&mut self, step: Step, version: u32) {
        let name = format!("{version:02}.csv");
        self.site.put(&name, file(step, version));
        self.site.settle().await;
        if !self.site.pipe_files().await.is_empty() {
            let is_recommended = self.answer().await;
            assert_eq!(is_recommended, matches!(step, Step::MarkerInValue(_)));
            self.script.apply_again(&self.site).await.unwrap();
        }
        if matches!(step, Step::WordInKey(_) | Step::WordInSequence(_)) {
            // The first answer has rejected the row, which the producer then delivers again.
            self.versions.insert(DAYS[1], version);
            self.check().await;
            self.site.put(&format!("{version:02}-again.csv"), file(Step::Nothing, version));
            self.site.settle().await;
        }
        self.versions.extend(DAYS.map(|day| (day, version)));
        self.check().await;
    }

    /// Returns whether the problem had a remedy.
    async fn answer(&self) -> bool {
        let site = &self.site;
        let first_answer = "SELECT statements FROM system.fixes WHERE answer_number = 1";
        site.advance_until("the file has a fix", async || !site.run(first_answer).await.is_empty()).await;
        let statements = site.run(first_answer).await[0]["statements"].clone();
        let problems = site.run("SELECT remedy FROM system.problems WHERE code = 'files_failed'").await;
        for sql in statements.split("; ") {
            site.run(sql).await;
        }
        site.settle().await;
        problems[0]["remedy"] != "NULL"
    }

    async fn check(&self) {
        self.site.run("ALTER TABLE latest REFRESH").await;
        let rows = self.site.run("SELECT * FROM latest ORDER BY day").await;
        let found = rows.iter().map(|row| format!("{}/{}/{}", row["region"], row["day"], row["version"]));
        let expected = self.versions.iter().map(|(day, version)| format!("north/2026-03-{day}/{version}"));
        assert_eq!(Vec::from_iter(found), Vec::from_iter(expected));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_first_answer_splits_a_key_or_lets_an_older_version_win() {
    use Step::*;
    for seed in seed()..seed() + number("STEVEDORE_MODEL_SEEDS", EDITINGS.len() as u64) {
        let mut steps = vec![
            WordInKey("unknown"),
            WordInKey("NA"),
            WordInSequence("pending"),
            MarkerInValue("NA"),
            MarkerInValue("N/A"),
            PaddedDelimiter,
        ];
        steps.shuffle(&mut StdRng::seed_from_u64(seed));
        let mut model = Model::start(EDITINGS[seed as usize % EDITINGS.len()]).await;
        // As text, the first version would win over all later ones.
        for (step, version) in [Nothing].into_iter().chain(steps).zip(9..) {
            println!("seed {seed}, version {version}: {step:?}");
            model.take(step, version).await;
        }
    }
}
