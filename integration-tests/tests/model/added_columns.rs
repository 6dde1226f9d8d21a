//! Columns with defaults are added while a pipe loads, and while COPY pages through some directories of an inbox and purges them.
//!
//! Every row must be in the table once and have every default, and a file may be deleted only if its row is there.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use stevedore_integration_tests::settings::{number, seed};
use stevedore_integration_tests::site::{Site, create_pipe};

const STEPS: usize = 20;

#[derive(Debug, Clone, Copy)]
enum Step {
    Deliver,
    AddColumn,
    /// While the pipe loads a file.
    AddColumnDuringLoad,
    LoadPage,
    Revert,
    Restart,
}

struct Model {
    site: Site,
    last_id: u32,
    /// The id and year of each file in the inbox, in the order of their ids.
    inbox: Vec<(u32, u32)>,
    piped: Vec<u32>,
    loaded: Vec<u32>,
    columns: u32,
}

fn in_inbox((id, year): (u32, u32)) -> String {
    format!("inbox/year={year}/{id:03}.csv")
}

impl Model {
    async fn start() -> Self {
        let site = Site::start().await;
        site.run("ALTER TABLE t ADD COLUMN year INT").await;
        site.run(&create_pipe("", "COPY INTO t (id, v) FROM @s/piped/")).await;
        site.run("CREATE STREAM changes ON TABLE t").await;
        Self { site, last_id: 0, inbox: Vec::new(), piped: Vec::new(), loaded: Vec::new(), columns: 0 }
    }

    fn deliver(&mut self, random: &mut StdRng) {
        for _ in 0..3 {
            self.last_id += 1;
            let file = (self.last_id, random.random_range(2024..=2026));
            self.site.deliver(&in_inbox(file), [self.last_id]);
            self.inbox.push(file);
        }
        self.last_id += 1;
        self.site.deliver(&format!("piped/{}.csv", self.last_id), [self.last_id]);
        self.piped.push(self.last_id);
    }

    async fn add_column(&mut self) {
        self.columns += 1;
        self.site.run(&format!("ALTER TABLE t ADD COLUMN c{0} INT DEFAULT {0}", self.columns)).await;
    }

    async fn load_page(&mut self, year: u32) {
        let rows = format!("SELECT $1, $2, year FROM @s/inbox/ WHERE year = {year}");
        self.site.run(&format!("COPY INTO t (id, v, year) FROM ({rows}) MAX_FILES = 2 PURGE = TRUE")).await;
        let mut room = 2;
        let page = self.inbox.extract_if(.., |file| {
            let is_taken = file.1 == year && room > 0;
            room -= u32::from(is_taken);
            is_taken
        });
        for file in page {
            assert!(!self.site.has_file(&in_inbox(file)));
            self.loaded.push(file.0);
        }
    }

    async fn take(&mut self, step: Step, random: &mut StdRng) {
        match step {
            Step::Deliver => self.deliver(random),
            Step::AddColumn => self.add_column().await,
            Step::AddColumnDuringLoad => {
                self.deliver(random);
                self.site.announce(&format!("piped/{}.csv", self.last_id)).await;
                self.add_column().await;
            }
            Step::LoadPage => self.load_page(random.random_range(2024..=2026)).await,
            Step::Revert => {
                if let Some(id) = self.piped.pop() {
                    self.site.run(&format!("REVERT FILE 'piped/{id}.csv' IN t")).await;
                }
            }
            Step::Restart => self.site.restart().await,
        }
    }

    async fn check(&self) {
        self.site.settle().await;
        let mut expected = [&self.piped[..], &self.loaded].concat();
        expected.sort_unstable();
        assert_eq!(self.site.ids().await, expected);
        assert!(self.inbox.iter().all(|file| self.site.has_file(&in_inbox(*file))));
        for source in ["t", "changes"] {
            let rows = self.site.run(&format!("SELECT * FROM {source}")).await;
            assert_eq!(rows.len(), expected.len(), "{source}");
            for (row, column) in rows.iter().flat_map(|row| (1..=self.columns).map(move |n| (row, n))) {
                assert_eq!(row[&format!("c{column}")], column.to_string(), "{source}: {row:?}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn all_rows_get_the_defaults_and_unread_files_stay() {
    use Step::*;
    let steps = [Deliver, Deliver, AddColumn, AddColumnDuringLoad, LoadPage, LoadPage, Revert, Restart];
    for seed in seed()..seed() + number("STEVEDORE_MODEL_SEEDS", 3) {
        let mut random = StdRng::seed_from_u64(seed);
        let mut model = Model::start().await;
        for number in 0..STEPS {
            let step = if number == 0 { Deliver } else { *steps.choose(&mut random).unwrap() };
            println!("seed {seed}, step {number}: {step:?}");
            model.take(step, &mut random).await;
            model.check().await;
        }
    }
}
