//! A feed with an unusual quote, escape and record delimiter, whose values consist of those characters. Every value must
//! survive loads, reloads, restarts and an unload.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use stevedore_integration_tests::settings::{number, seed};
use stevedore_integration_tests::site::Site;

const STEPS: u32 = 10;
/// They overlap themselves or the field delimiter.
const RECORD_DELIMITERS: [&str; 3] = ["@@@", "|~|", "&|\n"];
const CHARACTERS: [char; 9] = ['a', '^', '!', '|', '~', '@', '&', '\n', '"'];

#[derive(Debug, Clone, Copy)]
enum Step {
    Deliver,
    Reload,
    Restart,
    /// Writes the table in the same format, and loads that into another.
    Unload,
}

struct Model {
    site: Site,
    record_delimiter: &'static str,
    /// By their ids.
    values: Vec<String>,
}

impl Model {
    fn format(&self) -> String {
        let end = self.record_delimiter.replace('\n', r"\n");
        format!("TYPE = CSV FIELD_DELIMITER = '|' QUOTE = '^' ESCAPE = '!' RECORD_DELIMITER = '{end}'")
    }

    async fn deliver(&mut self, random: &mut StdRng) {
        let (name, mut text) = (format!("{:04}.csv", self.values.len()), String::new());
        for _ in 0..random.random_range(1..30) {
            let value: String =
                (0..random.random_range(1..8)).map(|_| CHARACTERS.choose(random).unwrap()).collect();
            let escaped = value.replace('!', "!!").replace('^', ["!^", "^^"].choose(random).unwrap());
            text += &format!("{}|^{escaped}^{}", self.values.len(), self.record_delimiter);
            self.values.push(value);
        }
        self.site.put(&name, text);
        self.site.settle().await;
    }

    async fn unload(&self, step: usize) {
        let (site, format) = (&self.site, self.format());
        site.run(&format!("COPY INTO @unloaded/{step}/ FROM t FILE_FORMAT = ({format})")).await;
        site.run("CREATE OR REPLACE TABLE copied (id INT, value VARCHAR)").await;
        site.run(&format!("COPY INTO copied FROM @unloaded/{step}/ FILE_FORMAT = ({format})")).await;
        self.check("copied").await;
    }

    async fn check(&self, table: &str) {
        let rows = self.site.run(&format!("SELECT value FROM {table} ORDER BY id")).await;
        assert_eq!(Vec::from_iter(rows.iter().map(|row| row["value"].as_str())), self.values);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn special_characters_stay_in_their_values() {
    use Step::*;
    for seed in seed()..seed() + number("STEVEDORE_MODEL_SEEDS", 3) {
        let random = &mut StdRng::seed_from_u64(seed);
        let record_delimiter = RECORD_DELIMITERS[seed as usize % RECORD_DELIMITERS.len()];
        let mut model = Model { site: Site::start().await, record_delimiter, values: Vec::new() };
        model.site.run("CREATE OR REPLACE TABLE t (id INT, value VARCHAR)").await;
        model.site.run("CREATE STAGE unloaded").await;
        model.site.pipe(&format!("FILE_FORMAT = ({})", model.format())).await;
        let drawn = (0..STEPS).map(|_| *[Deliver, Deliver, Reload, Restart, Unload].choose(random).unwrap());
        let steps: Vec<Step> = [Deliver].into_iter().chain(drawn).chain([Unload]).collect();
        for (number, step) in steps.into_iter().enumerate() {
            println!("seed {seed}, step {number}: {step:?}");
            match step {
                Deliver => model.deliver(random).await,
                Reload => drop(model.site.run("ALTER PIPE p RELOAD").await),
                Restart => model.site.restart().await,
                Unload => model.unload(number).await,
            }
            model.check("t").await;
        }
    }
}
