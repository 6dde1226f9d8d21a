//! A large feed whose names arrive in order, at random within the newest directory, late, or again.
//!
//! Each file must load exactly once. Only the first one that polls skip may wait for a sweep.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::{IteratorRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use stevedore_integration_tests::settings::{number, seed};
use stevedore_integration_tests::site::Site;
use stevedore_integration_tests::wait;

const OLD_DIRECTORIES: u32 = 7;
const FILES_PER_DIRECTORY: usize = 300;
/// All steps together skip less time than there is between two sweeps.
const STEP: Duration = Duration::from_secs(30);
const SWEEP_INTERVAL: Duration = Duration::from_secs(15 * 60);
const COPY: &str = "COPY INTO t FROM @s FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE) ON_CHANGE = REPLACE";

#[derive(Debug, Clone, Copy)]
enum Step {
    NewestDirectory,
    NextDirectory,
    Late,
    Overwritten,
    LateThenCopy,
    Restart,
}

struct Feed {
    site: Site,
    random: StdRng,
    directories: u32,
    /// Each file has one row.
    ids: BTreeMap<String, u32>,
    last_id: u32,
}

impl Feed {
    fn write(&mut self, name: String) {
        self.last_id += 1;
        self.site.put(&name, format!("id\n{}\n", self.last_id));
        self.ids.insert(name, self.last_id);
    }

    fn add_file(&mut self, directory: u32) {
        let name = format!("{directory:03}/{:016x}.csv", self.random.random::<u64>());
        self.write(name);
    }

    fn add_directory(&mut self) {
        for _ in 0..FILES_PER_DIRECTORY {
            self.add_file(self.directories);
        }
        self.directories += 1;
    }

    fn expected_ids(&self) -> Vec<u32> {
        let mut ids: Vec<u32> = self.ids.values().copied().collect();
        ids.sort_unstable();
        ids
    }
}

async fn run(seed: u64) {
    let site = Site::start().await;
    let mut feed =
        Feed { site, random: StdRng::seed_from_u64(seed), directories: 0, ids: BTreeMap::new(), last_id: 0 };
    for _ in 0..OLD_DIRECTORIES {
        feed.add_directory();
    }
    feed.site.run("CREATE OR REPLACE TABLE t (id INT)").await;
    feed.site.run(COPY).await;
    feed.site.run(&format!("CREATE PIPE p AUTO_INGEST = TRUE MAX_DELAY = 0 AS {COPY}")).await;
    wait::until("the pipe lists", async || feed.site.status().await["last_listing_on"] != "NULL").await;

    let mut steps = [
        Step::NewestDirectory,
        Step::NextDirectory,
        Step::Late,
        Step::Overwritten,
        Step::LateThenCopy,
        Step::Restart,
    ];
    steps.shuffle(&mut feed.random);
    let mut has_been_late = false;
    for step in steps {
        match step {
            Step::NewestDirectory => feed.add_file(feed.directories - 1),
            Step::NextDirectory => feed.add_directory(),
            Step::Late => feed.add_file(1),
            Step::Overwritten => {
                let name = feed.ids.keys().take(FILES_PER_DIRECTORY).choose(&mut feed.random).unwrap();
                feed.write(name.clone());
            }
            Step::LateThenCopy => {
                feed.add_file(2);
                feed.site.run(COPY).await;
            }
            Step::Restart => feed.site.restart().await,
        }
        let may_wait = matches!(step, Step::Late | Step::Overwritten) && !has_been_late;
        has_been_late |= may_wait;
        let listed_on = feed.site.status().await.remove("last_listing_on");
        feed.site.clock.advance(if may_wait { SWEEP_INTERVAL } else { STEP });
        let expected = feed.expected_ids();
        wait::until(&format!("each file has its row after {step:?}: seed {seed}, {steps:?}"), async || {
            // A crash before the end of the sweep would make the pipe forget the late file.
            let has_ended = !may_wait || feed.site.status().await.remove("last_listing_on") != listed_on;
            has_ended && feed.site.ids().await == expected
        })
        .await;
    }
    assert_eq!(feed.site.pipe_files().await, [] as [&str; 0], "seed {seed}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn files_load_once_in_whatever_order_their_names_arrive() {
    for seed in seed()..seed() + number("STEVEDORE_MODEL_SEEDS", 1) {
        Box::pin(run(seed)).await;
    }
}
