//! A producer that switches between two orders of day and month. No reload may change the dates of its files.

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use stevedore_integration_tests::settings::{number, seed};
use stevedore_integration_tests::site::Site;

const STEPS: u32 = 12;

#[derive(Debug, Clone, Copy)]
enum Step {
    /// With a date that is valid in both orders.
    Deliver,
    /// The first file in the other order shows that, and its question is answered.
    Switch,
    Reload,
    Restart,
}

struct Model {
    site: Site,
    is_day_first: bool,
    /// For each file: whether its day is first, and its day in March.
    files: Vec<(bool, u32)>,
}

impl Model {
    async fn start() -> Self {
        let site = Site::start().await;
        site.run("CREATE OR REPLACE TABLE t (id INT, day DATE)").await;
        site.pipe("FILE_FORMAT = (TYPE = CSV DATE_ORDER = MDY)").await;
        Self { site, is_day_first: false, files: Vec::new() }
    }

    async fn deliver(&mut self, day: u32) {
        let id = self.files.len();
        let date = if self.is_day_first { format!("{day:02}/03/2026") } else { format!("03/{day:02}/2026") };
        self.site.put(&format!("{id:02}.csv"), format!("id,day\n{id},{date}\n"));
        self.files.push((self.is_day_first, day));
        self.site.settle().await;
    }

    async fn switch(&mut self) {
        self.is_day_first = !self.is_day_first;
        self.deliver(25).await;
        let site = &self.site;
        let query = "SELECT statements FROM system.fixes WHERE statements LIKE '%DATE_ORDER%'";
        site.advance_until("the file has a fix", async || !site.run(query).await.is_empty()).await;
        site.run(&site.run(query).await[0]["statements"]).await;
        site.settle().await;
    }

    async fn reload(&self) {
        let rows = self.site.run("ALTER PIPE p RELOAD").await;
        let statuses: Vec<&str> = rows.iter().map(|row| row["status"].as_str()).collect();
        let mut expected = Vec::new();
        for (is_day_first, _) in &self.files {
            expected.push(if *is_day_first == self.is_day_first { "reloaded" } else { "earlier_format" });
        }
        assert_eq!(statuses, expected);
    }

    async fn check(&self) {
        let rows = self.site.run("SELECT day FROM t ORDER BY id").await;
        let found: Vec<&str> = rows.iter().map(|row| row["day"].as_str()).collect();
        let expected: Vec<String> = self.files.iter().map(|(_, day)| format!("2026-03-{day:02}")).collect();
        assert_eq!(found, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_answer_never_changes_earlier_dates() {
    use Step::*;
    for seed in seed()..seed() + number("STEVEDORE_MODEL_SEEDS", 1) {
        let mut random = StdRng::seed_from_u64(seed);
        let mut model = Model::start().await;
        let drawn = (0..STEPS).map(|_| *[Deliver, Switch, Reload, Restart].choose(&mut random).unwrap());
        let steps: Vec<Step> = [Deliver, Switch, Reload].into_iter().chain(drawn).chain([Reload]).collect();
        for (number, step) in steps.into_iter().enumerate() {
            println!("seed {seed}, step {number}: {step:?}");
            match step {
                Deliver => model.deliver(4).await,
                Switch => model.switch().await,
                Reload => model.reload().await,
                Restart => model.site.restart().await,
            }
            model.check().await;
        }
    }
}
