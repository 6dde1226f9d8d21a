//! A producer that omits, reorders and renames its header, and a declared table whose loads do not state PARSE_HEADER.
//!
//! Each file must load its true values once, or be held. Two columns have one type, so only the header can show a swap.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use stevedore_integration_tests::settings::{number, seed};
use stevedore_integration_tests::site::{Site, create_pipe};

const STEPS: u32 = 8;
const ROWS_PER_FILE: usize = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Header {
    Absent,
    Columns,
    Reordered,
    Renamed,
    RenamedAndReordered,
    /// None of its names is that of a column.
    Foreign,
    ForeignAndReordered,
}

impl Header {
    fn line(self) -> &'static str {
        match self {
            Self::Absent => "",
            Self::Columns => "id,city,country\n",
            Self::Reordered => "id,country,city\n",
            Self::Renamed => "id,town,country\n",
            Self::RenamedAndReordered => "id,country,town\n",
            Self::Foreign => "number,town,state\n",
            Self::ForeignAndReordered => "number,state,town\n",
        }
    }

    fn record(self, id: usize) -> String {
        match self {
            Self::Reordered | Self::RenamedAndReordered | Self::ForeignAndReordered => {
                format!("{id},country {id},city {id}\n")
            }
            _ => format!("{id},city {id},country {id}\n"),
        }
    }
}

struct Model {
    site: Site,
    is_piped: bool,
    skips_header: bool,
    /// By the number of the file.
    headers: Vec<Header>,
}

fn name_of(file: usize) -> String {
    format!("{file:02}.csv")
}

fn ids_of(file: usize) -> std::ops::Range<usize> {
    file * ROWS_PER_FILE..(file + 1) * ROWS_PER_FILE
}

impl Model {
    async fn start(is_piped: bool, skips_header: bool) -> Self {
        let model = Self { site: Site::start().await, is_piped, skips_header, headers: Vec::new() };
        model.site.run("CREATE OR REPLACE TABLE t (id INT, city VARCHAR, country VARCHAR)").await;
        if is_piped {
            model.site.run(&create_pipe("", &model.copy())).await;
        }
        model
    }

    fn copy(&self) -> String {
        let option = if self.skips_header { "SKIP_HEADER = 1" } else { "" };
        format!("COPY INTO t FROM @s FILE_FORMAT = (TYPE = CSV {option})")
    }

    fn deliver(&mut self, header: Header) {
        let file = self.headers.len();
        let records: String = ids_of(file).map(|id| header.record(id)).collect();
        self.site.put(&name_of(file), format!("{}{records}", header.line()));
        self.headers.push(header);
    }

    fn must_load(&self, file: usize) -> bool {
        match self.headers[file] {
            Header::Columns | Header::Reordered => true,
            Header::Absent => !self.skips_header,
            // No other header has been seen.
            Header::Foreign => {
                self.skips_header && self.headers.iter().all(|other| *other == Header::Foreign)
            }
            _ => false,
        }
    }

    /// Returns the names of the files that are reported as not loaded.
    async fn load(&self) -> Vec<String> {
        let site = &self.site;
        if self.is_piped {
            site.settle().await;
            let held = site.run("SELECT file FROM system.pipe_files WHERE file_state = 'held'").await;
            return held.iter().map(|row| row["file"].clone()).collect();
        }
        let before = site.ids().await;
        if site.try_run(&self.copy()).await.is_ok() {
            return Vec::new();
        }
        assert_eq!(site.ids().await, before, "a COPY that fails loads nothing");
        site.run(&format!("{} ON_ERROR = SKIP_FILE", self.copy())).await;
        let verified = site.run("VERIFY t FROM @s").await;
        verified.iter().filter(|row| row["status"] != "ok").map(|row| row["file"].clone()).collect()
    }

    async fn load_and_check(&self) {
        let held = self.load().await;
        let mut expected = Vec::new();
        for (file, header) in self.headers.iter().enumerate() {
            if held.contains(&name_of(file)) {
                assert!(!self.must_load(file), "{} is held: {header:?}", name_of(file));
            } else {
                expected.extend(ids_of(file).map(|id| format!("{id}, city {id}, country {id}")));
            }
        }
        let rows = self.site.run("SELECT * FROM t ORDER BY id").await;
        let found = rows.iter().map(|row| format!("{}, {}, {}", row["id"], row["city"], row["country"]));
        assert_eq!(Vec::from_iter(found), expected);
    }
}

/// Any eight consecutive seeds have both routes, with and without SKIP_HEADER, and two kinds of first file.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_file_loads_its_true_values_once_or_is_held() {
    use Header::*;
    let headers = [Absent, Columns, Reordered, Renamed, RenamedAndReordered, Foreign, ForeignAndReordered];
    for seed in seed()..seed() + number("STEVEDORE_MODEL_SEEDS", 8) {
        let random = &mut StdRng::seed_from_u64(seed);
        let skips_header = seed % 4 >= 2;
        let mut model = Model::start(seed.is_multiple_of(2), skips_header).await;
        // Nothing could show that the first of all foreign headers is in another order.
        let first = match (seed % 8 >= 4, skips_header) {
            (false, _) => Columns,
            (true, true) => Foreign,
            (true, false) => Absent,
        };
        model.deliver(first);
        model.load_and_check().await;
        let restart_step = random.random_range(0..STEPS / 2);
        for step in 0..STEPS {
            if step == restart_step {
                model.site.restart().await;
            }
            for _ in 0..random.random_range(1..=2) {
                model.deliver(*headers.choose(random).unwrap());
            }
            println!("seed {seed}, step {step}: {:?}", model.headers);
            model.load_and_check().await;
        }
    }
}
