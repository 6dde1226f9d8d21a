//! A partitioned feed with local times reaches a table that evolves by every route, in batches of any mix. A file must load once,
//! with the keys of its directories and in the feed's time zone, unless it lacks its directory.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use stevedore::load::{self, Load};
use stevedore::shell;
use stevedore_integration_tests::files;
use stevedore_integration_tests::settings::{number, seed};
use stevedore_integration_tests::site::{STAGE, Site, create_pipe};

const STEPS: usize = 8;
const SKIPPING: &str = "ON_WARNING = SKIP_FILE";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Route {
    Pipe,
    Copy,
    /// `stevedore load` of each file's own directory, which the server reads.
    InPlace,
    Upload,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shape {
    Day,
    DayAndRegion,
    NullRegion,
    Stray,
}

struct Model {
    site: Site,
    files: u32,
    /// The id, day and region of each row that must be in the table.
    truth: Vec<String>,
}

impl Model {
    async fn start() -> Self {
        let site = Site::start().await;
        site.run(
            "CREATE OR REPLACE TABLE t (id INT, sold TIMESTAMP, day INT) ENABLE_SCHEMA_EVOLUTION = TRUE",
        )
        .await;
        site.run("SET timezone = 'America/New_York'").await;
        site.run(&create_pipe("", "COPY INTO t FROM @s/Pipe/")).await;
        site.run("UNSET timezone").await;
        Self { site, files: 0, truth: Vec::new() }
    }

    /// Returns the file's directory.
    fn write(&mut self, route: Route, shape: Shape) -> String {
        self.files += 1;
        let id = self.files;
        let (keys, region) = match shape {
            Shape::Day => (format!("day={id:02}/"), "NULL"),
            Shape::DayAndRegion => (format!("day={id:02}/region=north/"), "north"),
            Shape::NullRegion => (format!("day={id:02}/region=NULL/"), "NULL"),
            Shape::Stray => (String::new(), "NULL"),
        };
        if shape != Shape::Stray {
            self.truth.push(format!("{id} {id} {region}"));
        }
        let directory = format!("{route:?}/{id:02}/{keys}");
        let name = format!("{directory}part.csv");
        let content = format!("id,sold\n{id},2026-07-01 09:00:00\n");
        if route == Route::Upload {
            files::write(&self.site.directory().join(name), content);
        } else {
            self.site.put(&name, content);
        }
        directory
    }

    async fn deliver(&mut self, route: Route, shapes: &[Shape]) {
        for shape in shapes {
            let directory = self.write(route, *shape);
            let (source, connection) = match route {
                Route::InPlace => (format!("s3://{STAGE}{directory}"), Some("lake".to_owned())),
                Route::Upload => (self.site.directory().join(directory).display().to_string(), None),
                Route::Pipe | Route::Copy => continue,
            };
            let load = Load { sources: vec![source], table: "t".to_owned(), connection, ..Load::default() };
            let quiet = shell::Options { progress: false, ..shell::Options::default() };
            let result = load::run(&self.site.client(), &load, &quiet, &mut Vec::new()).await;
            assert_eq!(result.is_err(), *shape == Shape::Stray, "{result:?}");
        }
        if route == Route::Pipe {
            self.site.settle().await;
        } else {
            // After a load in place, it must find nothing new.
            self.site.run(&format!("COPY INTO t FROM @s/{route:?}/ {SKIPPING}")).await;
            // Until a load has failed for a new key, the table does not know that its files have a header.
            self.site.run(&format!("COPY INTO t FROM @s/{route:?}/ PATTERN = '.*region=north.*'")).await;
        }
    }

    async fn check(&self) {
        let mut found = Vec::new();
        for row in self.site.run("SELECT *, hour(sold) AS utc_hour FROM t ORDER BY id").await {
            assert_eq!(row["utc_hour"], "13", "{row:?}");
            let region = row.get("region").map_or("NULL", String::as_str);
            found.push(format!("{} {} {region}", row["id"], row["day"]));
        }
        assert_eq!(found, self.truth);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_route_loads_the_same_keys_and_times() {
    let routes = [Route::Pipe, Route::Copy, Route::InPlace, Route::Upload];
    let shapes = [Shape::Day, Shape::DayAndRegion, Shape::NullRegion, Shape::Stray];
    for seed in seed()..seed() + number("STEVEDORE_MODEL_SEEDS", 4) {
        let mut random = StdRng::seed_from_u64(seed);
        let mut model = Model::start().await;
        for step in 0..STEPS {
            let route = routes[(seed as usize + step) % routes.len()];
            let count = random.random_range(1..=4);
            let batch: Vec<Shape> = (0..count).map(|_| *shapes.choose(&mut random).unwrap()).collect();
            println!("seed {seed}, step {step}: {route:?} {batch:?}");
            model.deliver(route, &batch).await;
            model.check().await;
        }
        model.site.run("ALTER PIPE p RELOAD").await;
        model.check().await;
    }
}
