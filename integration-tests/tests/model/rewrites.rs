//! A producer that adds, overwrites and expires partitions, beside an inbox and a directory with a retention period.
//!
//! Exactly the overwritten directories must be held, and their remedies must leave the rows that the producer means. For a
//! partition, the first answer sets ON_CHANGE = REPLACE. A load that accepts the warning must report the statements instead.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use stevedore_integration_tests::settings::{number, seed};
use stevedore_integration_tests::site::{Site, create_pipe};

const STEPS: u32 = 24;
const COPY: &str = "COPY INTO t FROM @s HIVE_PARTITIONING = FALSE";
const ACCEPTING_COPY: &str = "COPY INTO t FROM @s HIVE_PARTITIONING = FALSE ON_WARNING = CONTINUE";
/// Its name does not show that it is overwritten.
const EXPORT: &str = "export/";

#[derive(Debug, Clone, Copy)]
enum Step {
    NewPartition,
    AddToPartition,
    /// With other rows.
    OverwritePartition,
    ExpirePartition,
    /// With the same rows, and one more.
    OverwriteExport,
    RefillInbox,
    /// The oldest file expires, and a new one arrives.
    Rotate,
    Restart,
}

struct Model {
    site: Site,
    is_piped: bool,
    copy: &'static str,
    /// The question about a partition has been answered.
    replaces: bool,
    /// The files in the store, oldest first, by directory.
    files: BTreeMap<String, Vec<String>>,
    /// The ids that belong in the table, by directory.
    ids: BTreeMap<String, Vec<u32>>,
    last_number: u32,
    warnings: usize,
}

impl Model {
    async fn start(is_piped: bool, copy: &'static str) -> Self {
        let site = Site::start().await;
        if is_piped {
            site.run(&create_pipe("", copy)).await;
        }
        let (files, ids) = Default::default();
        Self { site, is_piped, copy, replaces: false, files, ids, last_number: 0, warnings: 0 }
    }

    /// Writes a file with the `repeated` ids and a new one.
    fn write(&mut self, directory: &str, mut repeated: Vec<u32>) {
        self.last_number += 1;
        repeated.push(self.last_number);
        let name = format!("{directory}{}.csv", self.last_number);
        self.site.deliver(&name, repeated.clone());
        self.files.entry(directory.to_owned()).or_default().push(name);
        self.ids.entry(directory.to_owned()).or_default().extend(repeated);
    }

    async fn empty(&mut self, directory: &str) {
        self.site.run(&format!("REMOVE '@s/{directory}'")).await;
        self.files.remove(directory);
    }

    /// Returns whether it has overwritten loaded files.
    async fn take(&mut self, step: Step, random: &mut StdRng) -> bool {
        let partition = self.files.keys().filter(|directory| directory.contains('=')).choose(random).cloned();
        match (step, partition) {
            (Step::Restart, _) => self.site.restart().await,
            (Step::RefillInbox, _) => {
                self.empty("inbox/").await;
                self.write("inbox/", Vec::new());
            }
            (Step::Rotate, _) => {
                if let Some(files) = self.files.get_mut("recent/").filter(|files| files.len() > 1) {
                    self.site.run(&format!("REMOVE '@s/{}'", files.remove(0))).await;
                }
                self.write("recent/", Vec::new());
            }
            (Step::OverwriteExport, _) => {
                self.empty(EXPORT).await;
                let earlier = self.ids.remove(EXPORT);
                self.write(EXPORT, earlier.clone().unwrap_or_default());
                return earlier.is_some();
            }
            (Step::NewPartition, _) | (_, None) => {
                self.write(&format!("day={}/", self.last_number), Vec::new())
            }
            (Step::AddToPartition, Some(partition)) => self.write(&partition, Vec::new()),
            (Step::ExpirePartition, Some(partition)) => self.empty(&partition).await,
            (Step::OverwritePartition, Some(partition)) => {
                self.empty(&partition).await;
                self.ids.remove(&partition);
                for _ in 0..random.random_range(1..=3) {
                    self.write(&partition, Vec::new());
                }
                return true;
            }
        }
        false
    }

    /// Checks that the load is held and changes no row, and follows the first answer.
    async fn answer(&mut self) {
        let site = &self.site;
        let before = site.ids().await;
        if self.is_piped {
            let query = "SELECT statements FROM system.fixes WHERE answer_number = 1";
            site.settle().await;
            site.advance_until("the fix is known", async || !site.run(query).await.is_empty()).await;
            assert_eq!(site.ids().await, before);
            site.run(&site.run(query).await[0]["statements"]).await;
            site.advance_until("the files load", async || site.pipe_files().await.is_empty()).await;
        } else {
            let error = site.try_run(COPY).await.unwrap_err().to_string();
            assert!(error.contains("held for overwritten_directory"), "{error}");
            assert_eq!(site.ids().await, before);
            // The warning that fails a load is recorded too.
            self.warnings += 1;
        }
        self.replaces = true;
    }

    /// Checks that the load is held and changes no row, and runs the statements that its reason names.
    async fn revert_earlier_rows(&mut self) {
        let site = &self.site;
        let before = site.ids().await;
        let reason = if self.is_piped {
            site.settle().await;
            site.run("SELECT reason FROM system.pipe_files").await[0]["reason"].clone()
        } else {
            self.warnings += 1;
            site.try_run(&self.statement()).await.unwrap_err().to_string()
        };
        assert!(reason.contains("held for overwritten_directory"), "{reason}");
        assert_eq!(site.ids().await, before);
        let (_, remedy) = reason.split_once(", run ").unwrap();
        for sql in remedy.split_once(", and load again").unwrap().0.split("; ") {
            site.run(sql).await;
        }
        if self.is_piped {
            site.run("ALTER PIPE p RETRY").await;
        }
    }

    fn statement(&self) -> String {
        format!("{} {}", self.copy, if self.replaces { "ON_CHANGE = REPLACE" } else { "" })
    }

    async fn load_and_check(&mut self, step: Step, has_overwritten: bool) {
        let is_accepted = self.copy == ACCEPTING_COPY;
        if has_overwritten && !is_accepted {
            match step {
                Step::OverwritePartition if self.replaces => {}
                Step::OverwritePartition => self.answer().await,
                _ => self.revert_earlier_rows().await,
            }
        }
        if self.is_piped {
            self.site.settle().await;
        } else {
            self.site.run(&self.statement()).await;
        }
        let query =
            "SELECT message FROM system.load_warnings WHERE code = 'overwritten_directory' ORDER BY time";
        let warnings = self.site.run(query).await.split_off(self.warnings);
        assert_eq!(warnings.len(), usize::from(has_overwritten && is_accepted), "{warnings:?}");
        self.warnings += warnings.len();
        for warning in warnings {
            let (_, remedy) = warning["message"].split_once(", run ").unwrap();
            for sql in remedy.split("; ") {
                self.site.run(sql).await;
            }
        }
        let mut expected: Vec<u32> = self.ids.values().flatten().copied().collect();
        expected.sort_unstable();
        assert_eq!(self.site.ids().await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn only_overwritten_directories_are_reported() {
    use Step::*;
    let steps = [
        NewPartition,
        AddToPartition,
        OverwritePartition,
        ExpirePartition,
        OverwriteExport,
        RefillInbox,
        Rotate,
        Restart,
    ];
    for seed in seed()..seed() + number("STEVEDORE_MODEL_SEEDS", 4) {
        let mut random = StdRng::seed_from_u64(seed);
        let mut model = Model::start(seed % 2 == 0, if seed % 4 >= 2 { COPY } else { ACCEPTING_COPY }).await;
        for number in 0..STEPS {
            let step = *steps.choose(&mut random).unwrap();
            println!("seed {seed}, step {number}: {step:?}");
            let has_overwritten = model.take(step, &mut random).await;
            model.load_and_check(step, has_overwritten).await;
        }
    }
}
