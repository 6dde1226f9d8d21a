//! A producer of daily snapshots that also corrects them. The keyed table must always show exactly one file.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use stevedore_integration_tests::settings::{number, seed};
use stevedore_integration_tests::site::{Site, create_pipe};

const STEPS: u32 = 12;
const ROWS: u32 = 3;

#[derive(Debug, Clone, Copy)]
enum Step {
    NextDay,
    /// A day's file gets new content under its name.
    Overwrite,
    /// A day is sent again under another name.
    Resend,
    /// Such a file is deleted before its question is answered.
    Withdraw,
    Restart,
}

struct Model {
    site: Site,
    /// The name and version of the valid file of each day.
    days: BTreeMap<u32, (String, u32)>,
}

impl Model {
    async fn start() -> Self {
        let site = Site::start().await;
        site.run("CREATE OR REPLACE TABLE t (day INT NOT NULL, id INT, version INT)").await;
        site.run("CREATE TABLE newest FROM CHANGES t SEQUENCE BY (day) WITH TIES").await;
        site.run(&create_pipe("", "COPY INTO t FROM @s ON_CHANGE = REPLACE SINGLE_FILE_SNAPSHOTS = TRUE"))
            .await;
        Self { site, days: BTreeMap::new() }
    }

    async fn deliver(&self, day: u32, name: &str, version: u32) {
        let rows: String = (0..ROWS).map(|id| format!("{day},{id},{version}\n")).collect();
        self.site.put(name, format!("day,id,version\n{rows}"));
        self.site.settle().await;
    }

    async fn take(&mut self, step: Step, version: u32, random: &mut StdRng) {
        let last_day = self.days.len() as u32;
        let earlier_day = last_day.saturating_sub(random.random_range(0..2)).max(1);
        let (day, name) = match step {
            Step::Restart => return self.site.restart().await,
            Step::NextDay => (last_day + 1, format!("{}.csv", last_day + 1)),
            Step::Overwrite => (earlier_day, self.days[&earlier_day].0.clone()),
            Step::Resend | Step::Withdraw => (earlier_day, format!("{earlier_day} ({version}).csv")),
        };
        self.deliver(day, &name, version).await;
        if matches!(step, Step::Resend) {
            self.check().await;
            self.follow_remedy().await;
        } else if matches!(step, Step::Withdraw) {
            let remedy = self.remedy().await;
            self.site.run(&format!("REMOVE '@s/{name}'")).await;
            self.site.try_run(&remedy).await.unwrap_err();
            self.site.settle().await;
            return;
        }
        self.days.insert(day, (name, version));
    }

    async fn remedy(&self) -> String {
        let site = &self.site;
        let has_fix = async || !site.run("SELECT * FROM system.fixes").await.is_empty();
        site.advance_until("the file has a fix", has_fix).await;
        let problems = site.run("SELECT remedy FROM system.problems WHERE code = 'files_failed'").await;
        problems[0]["remedy"].clone()
    }

    async fn follow_remedy(&self) {
        let remedy = self.remedy().await;
        let before = self.commits().await;
        self.site.run(&remedy).await;
        self.site.settle().await;
        assert_eq!(self.commits().await.difference(&before).count(), 1, "a reader could see neither version");
    }

    /// Those that have changed rows.
    async fn commits(&self) -> BTreeSet<String> {
        let rows =
            self.site.run("SELECT snapshot_id FROM system.snapshots('t') WHERE operation <> 'replace'").await;
        rows.iter().map(|row| row["snapshot_id"].clone()).collect()
    }

    async fn check(&self) {
        self.site.run("ALTER TABLE newest REFRESH").await;
        let expected: Vec<String> =
            self.days.iter().map(|(day, (_, version))| format!("{day}/{version}/{ROWS}")).collect();
        assert_eq!(self.versions("t").await, expected);
        assert_eq!(self.versions("newest").await, expected[expected.len() - 1..]);
    }

    async fn versions(&self, table: &str) -> Vec<String> {
        let sql = format!("SELECT day, version, count(*) AS n FROM {table} GROUP BY 1, 2 ORDER BY 1, 2");
        let rows = self.site.run(&sql).await;
        rows.iter().map(|row| format!("{}/{}/{}", row["day"], row["version"], row["n"])).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_snapshot_is_never_doubled_or_mixed() {
    use Step::*;
    for seed in seed()..seed() + number("STEVEDORE_MODEL_SEEDS", 2) {
        let mut random = StdRng::seed_from_u64(seed);
        let mut model = Model::start().await;
        for version in 0..STEPS {
            let choices: &[Step] = if version == 0 {
                &[NextDay]
            } else {
                &[NextDay, Overwrite, Resend, Resend, Withdraw, Restart]
            };
            let step = *choices.choose(&mut random).unwrap();
            println!("seed {seed}, step {version}: {step:?}");
            model.take(step, version, &mut random).await;
            model.check().await;
        }
    }
}
