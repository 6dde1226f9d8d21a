//! Delivers the producer's files by one route, follows the remedies, and compares the table with the true rows.

use stevedore::load::{self, Load};
use stevedore::shell;
use stevedore_integration_tests::site::{Site, create_pipe};
use stevedore_integration_tests::{files, wait};
use stevedore_types::diagnostic::Code;

use super::producer::{Drift, Format, Producer, TrueRow};

const POINT: &str = "DECIMAL_SEPARATOR = '.'";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    Copy,
    Pipe,
    Task,
    /// `stevedore load`, which Python also runs.
    Upload,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Select {
    None,
    Star,
    Listed,
}

#[derive(Debug, Clone, Copy)]
pub struct Setup {
    pub format: Format,
    pub route: Route,
    pub select: Select,
    pub evolves: bool,
    pub has_markers: bool,
    /// The format options for a table that is not strict.
    pub lenient_options: Option<&'static str>,
}

#[derive(Debug, PartialEq)]
pub enum Violation {
    WrongRows(String),
    FalseAlarm(String),
    NotHeld,
    BadRemedy(String),
}

/// The last delivery that had rows.
#[derive(Default)]
struct Loaded {
    directory: u32,
    name: String,
    content: Vec<u8>,
    rows: usize,
}

pub struct Feed {
    site: Site,
    setup: Setup,
    producer: Producer,
    truth: Vec<TrueRow>,
    deliveries: u32,
    last: Loaded,
}

impl Feed {
    pub async fn start(setup: Setup) -> Self {
        let site = Site::start().await;
        site.run(&format!(
            "CREATE OR REPLACE TABLE t (id BIGINT NOT NULL, net DECIMAL(10, 2), tax DECIMAL(10, 2), note VARCHAR) \
             STRICT = {} ENABLE_SCHEMA_EVOLUTION = {}",
            setup.lenient_options.is_none(), setup.evolves
        )).await;
        let feed = Self {
            site,
            setup,
            producer: Producer::new(setup.format),
            truth: Vec::new(),
            deliveries: 0,
            last: Loaded::default(),
        };
        match setup.route {
            Route::Pipe => drop(feed.site.run(&create_pipe("", &feed.copy(""))).await),
            Route::Task => drop(feed.site.run(&format!("CREATE TASK k AS {}", feed.copy(""))).await),
            Route::Copy | Route::Upload => {}
        }
        feed
    }

    fn copy(&self, format_option: &str) -> String {
        let Setup { format, select, has_markers, lenient_options, .. } = self.setup;
        let source = match select {
            Select::None => "FROM @s",
            Select::Star => "FROM (SELECT * FROM @s WHERE tax::DOUBLE > 0)",
            Select::Listed => "(id, net, tax, note) FROM (SELECT id, net, tax, trim(note::VARCHAR) FROM @s)",
        };
        let markers = if has_markers { "MARKER_FILE = '_SUCCESS' ON_CHANGE = REPLACE" } else { "" };
        format!(
            "COPY INTO t {source} FILE_FORMAT = (TYPE = {format:?} {}) {markers}",
            lenient_options.unwrap_or(format_option)
        )
    }

    pub async fn deliver(&mut self, drift: Drift) -> Result<(), Violation> {
        self.deliveries += 1;
        let (content, rows) = match drift {
            Drift::Copy => (self.last.content.clone(), Vec::new()),
            _ => self.producer.write(drift),
        };
        let directory = if drift == Drift::Rerun { self.last.directory } else { self.deliveries };
        let name = format!("{directory}/part-{}.{:?}", self.deliveries, self.setup.format).to_lowercase();
        let earlier_warnings = self.warnings().await.len();
        if drift == Drift::Rerun {
            self.remove(&self.last.name).await;
            self.truth.truncate(self.truth.len() - self.last.rows);
        }
        if drift == Drift::EmptyDay {
            self.site.put(&name.replace("part", "same"), &content);
        }
        files::write(&self.site.directory().join(&name), &content);
        self.site.put(&name, &content);
        self.site.put(&format!("{directory}/_SUCCESS"), "");

        let hold = self.load(&name).await.err();
        let is_harmless = self.is_harmless(drift);
        match hold {
            Some(cause) if is_harmless => return Err(Violation::FalseAlarm(cause)),
            Some(cause) => {
                self.check_rows().await?;
                self.resolve(drift, &name, &cause)
                    .await
                    .map_err(|error| Violation::BadRemedy(format!("{cause} => {error}")))?;
            }
            None if rows.is_empty() && !is_harmless => return Err(Violation::NotHeld),
            None => {}
        }
        if !rows.is_empty() {
            self.last = Loaded { directory, name, content, rows: rows.len() };
        }
        self.truth.extend(rows);
        self.check_rows().await?;
        match self.warnings().await.get(earlier_warnings) {
            Some(warning) if is_harmless => Err(Violation::FalseAlarm(warning.clone())),
            _ => Ok(()),
        }
    }

    fn is_harmless(&self, drift: Drift) -> bool {
        use Drift::*;
        let has_all_columns = self.truth.last().is_some_and(|row| row.contains_key("note"));
        match drift {
            AddField => has_all_columns && (self.setup.evolves || self.setup.select == Select::Listed),
            DropField => self.setup.format == Format::Ndjson && self.setup.select != Select::Listed,
            _ => {
                matches!(
                    drift,
                    Nothing | Reorder | UpperCase | WindowsText | QuoteNumbers | Gzip | EmptyDay | Rerun
                )
            }
        }
    }

    /// Does what the message proposes.
    async fn resolve(&self, drift: Drift, name: &str, cause: &str) -> Result<(), String> {
        let keyword = match drift {
            Drift::Rename(_) => "ALIASES",
            Drift::AddField | Drift::DropField => "DEFAULT NULL",
            Drift::MoreDigits => "DECIMAL",
            Drift::DecimalComma => "DECIMAL_SEPARATOR = ','",
            Drift::Semicolons => "FIELD_DELIMITER = ';'",
            _ => {
                self.remove(name).await;
                return Ok(());
            }
        };
        let proposals = cause
            .split("run ")
            .skip(1)
            .filter_map(|rest| rest.split([';', '\n']).next()?.split(" (or ").next());
        let statement = match proposals.into_iter().find(|statement| statement.contains(keyword)) {
            Some(statement) => statement.to_owned(),
            None if keyword.contains('=') && cause.contains(keyword) => {
                if self.setup.route == Route::Upload {
                    return self.upload(name, Some(keyword)).await;
                }
                self.copy(keyword).replace("@s", &format!("@s/{name}"))
            }
            None => return Err(format!("it does not propose {keyword}")),
        };
        self.site.try_run(&statement).await.map_err(|error| format!("{statement}: {error}"))?;
        if self.setup.route == Route::Pipe && statement.starts_with("COPY") {
            // A listing only makes the failed record due, and `settle` does not wait until the pipe has examined it.
            self.site.settle().await;
            wait::until("the pipe removes the record", async || self.pipe_reason(name).await.is_none()).await;
        }
        self.load(name).await
    }

    /// Why the pipe has not loaded the file, or `None` if it has no record of it.
    async fn pipe_reason(&self, name: &str) -> Option<String> {
        let held =
            self.site.run(&format!("SELECT reason FROM system.pipe_files WHERE file = '{name}'")).await;
        held.first().map(|file| file["reason"].clone())
    }

    async fn remove(&self, name: &str) {
        self.site.run(&format!("REMOVE @s/{name}")).await;
    }

    /// The error tells why the file is held.
    async fn load(&self, name: &str) -> Result<(), String> {
        let site = &self.site;
        match self.setup.route {
            Route::Copy => site.try_run(&self.copy("")).await.map(drop).map_err(|error| error.to_string()),
            Route::Pipe => {
                site.settle().await;
                self.pipe_reason(name).await.map_or(Ok(()), Err)
            }
            Route::Task => {
                let ended = "SELECT state, exception_text FROM task_history('k') WHERE completed_time IS NOT NULL ORDER BY completed_time";
                let earlier = site.run(ended).await.len();
                site.run("EXECUTE TASK k").await;
                wait::until("the task ends", async || site.run(ended).await.len() > earlier).await;
                let run = site.run(ended).await.remove(earlier);
                if run["state"] == "SUCCEEDED" { Ok(()) } else { Err(run["exception_text"].clone()) }
            }
            Route::Upload => match self.upload(name, None).await {
                // The table remembers a confirmed comma, so the return to points is another change of notation.
                Err(cause) if cause.contains("earlier loads used ','") && cause.contains(POINT) => {
                    self.upload(name, Some(POINT)).await
                }
                result => result,
            },
        }
    }

    async fn upload(&self, name: &str, format_option: Option<&str>) -> Result<(), String> {
        let sources = vec![self.site.directory().join(name).display().to_string()];
        let load = Load {
            sources,
            table: "t".to_owned(),
            format_options: format_option.map(str::to_owned),
            ..Load::default()
        };
        let quiet = shell::Options { progress: false, ..shell::Options::default() };
        load::run(&self.site.client(), &load, &quiet, &mut Vec::new())
            .await
            .map_err(|error| error.to_string())
    }

    /// Oldest first. A change of the schema is announced on purpose.
    async fn warnings(&self) -> Vec<String> {
        let mut rows = self.site.run("SELECT code, message FROM system.load_warnings ORDER BY time").await;
        rows.retain(|row| Code::from(row["code"].clone()).is_warning() && row["code"] != "schema_changed");
        rows.iter().map(|row| format!("{}: {}", row["code"], row["message"])).collect()
    }

    async fn check_rows(&self) -> Result<(), Violation> {
        let stored = self.site.run("SELECT * FROM t ORDER BY id").await;
        let plain =
            |value: &String| value.parse::<f64>().map_or_else(|_| value.clone(), |number| number.to_string());
        let found = stored.iter().map(|row| {
            let values = row.iter().filter(|(_, value)| *value != "NULL");
            Vec::from_iter(values.map(|(column, value)| format!("{column}={}", plain(value))))
        });
        let expected = self.truth.iter().map(|row| {
            let values =
                row.iter().filter(|(column, _)| **column != "extra" || self.setup.select != Select::Listed);
            Vec::from_iter(values.map(|(column, value)| format!("{column}={value}")))
        });
        match found.zip(expected).find(|(found, expected)| found != expected) {
            Some((found, expected)) => Err(Violation::WrongRows(format!("{found:?}, not {expected:?}"))),
            None if stored.len() != self.truth.len() => {
                Err(Violation::WrongRows(format!("{} rows, not {}", stored.len(), self.truth.len())))
            }
            None => Ok(()),
        }
    }
}
