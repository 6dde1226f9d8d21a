//! Delivers the producer's files by one route, follows their fixes, and compares the table with the true rows.

use stevedore::load::{self, Load};
use stevedore::shell;
use stevedore_api::flight_sql::FixRequest;
use stevedore_integration_tests::site::{Site, create_pipe};
use stevedore_integration_tests::{files, wait};
use stevedore_types::diagnostic::Code;
use stevedore_types::drift::{Answer, Change, Fix, LoadFix, PipeFix, copy_clauses};
use stevedore_types::flattening::split_name;

use super::producer::{Drift, Format, Producer, TrueRow};
use super::scripts::{Editing, Script};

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
    /// The table flattens JSON whose fields are in an object.
    pub is_nested: bool,
    pub route: Route,
    pub select: Select,
    pub evolves: bool,
    /// Evolution may rewrite the table.
    pub rewrites: bool,
    pub has_markers: bool,
    /// The table has a PROVISIONAL column for the field that the producer will add.
    pub awaits_field: bool,
    /// The format options of a COPY that also accepts all warnings and invented values.
    pub unsafe_format: Option<&'static str>,
    pub editing: Editing,
}

impl Setup {
    /// Gives the columns in some SQL the names that they have in the table.
    fn with_column_names(self, sql: &str) -> String {
        let nested = ["net", "tax", "note", "extra"].into_iter().filter(|_| self.is_nested);
        nested.fold(sql.to_owned(), |sql, column| sql.replace(column, &format!("sale__{column}")))
    }

    fn copy(self, format_option: &str) -> String {
        let Self { format, select, has_markers, unsafe_format, .. } = self;
        let source = match select {
            Select::None => "FROM @s",
            Select::Star => "FROM (SELECT * FROM @s WHERE tax::DOUBLE > 0)",
            Select::Listed => "(id, net, tax, note) FROM (SELECT id, net, tax, trim(note::VARCHAR) FROM @s)",
        };
        let source = self.with_column_names(source);
        let markers = if has_markers { "MARKER_FILE = '_SUCCESS' ON_CHANGE = REPLACE" } else { "" };
        if let Some(options) = unsafe_format {
            return format!(
                "COPY INTO t {source} FILE_FORMAT = (TYPE = {format:?} {options}) IMPLICIT_DEFAULTS = TRUE ON_WARNING = CONTINUE"
            );
        }
        // A SELECT knows the names of fields only from a stated header.
        let needs_names = select != Select::None && matches!(format, Format::Csv | Format::Xlsx);
        let header = if needs_names { "PARSE_HEADER = TRUE" } else { "" };
        format!("COPY INTO t {source} FILE_FORMAT = (TYPE = {format:?} {header} {format_option}) {markers}")
    }
}

#[derive(Debug, PartialEq)]
pub enum Violation {
    WrongRows(String),
    FalseAlarm(String),
    NotHeld,
    BadRemedy(String),
    BadApply(String),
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
    script: Script,
    setup: Setup,
    producer: Producer,
    truth: Vec<TrueRow>,
    deliveries: u32,
    last: Loaded,
}

/// The first answers, unless nothing is recommended. That may happen only if the values cannot show whether a field was renamed.
fn choose_answers(fix: &Fix, drift: Drift) -> Result<Vec<usize>, String> {
    let adds_alias =
        |answer: &Answer| answer.changes.iter().any(|change| matches!(change, Change::SetAliases { .. }));
    let mut answers = Vec::new();
    for question in &fix.questions {
        let answer = match drift {
            _ if !question.lacks_recommendation => Some(0),
            Drift::Rename(_) | Drift::RenameObject => question.answers.iter().position(adds_alias),
            Drift::Replace => question.answers.iter().position(|answer| !adds_alias(answer)),
            _ => None,
        };
        answers.push(answer.ok_or_else(|| format!("no recommendation: {}", question.text))?);
    }
    Ok(answers)
}

impl Feed {
    pub async fn start(setup: Setup) -> Self {
        let site = Site::start().await;
        let awaited = if setup.awaits_field { ", extra VARCHAR DEFAULT NULL PROVISIONAL" } else { "" };
        let table = format!(
            "CREATE OR ALTER TABLE t (id BIGINT NOT NULL, net DECIMAL(10, 2), tax DECIMAL(10, 2), note VARCHAR{awaited}) \
             ENABLE_SCHEMA_EVOLUTION = {} EVOLUTION_REWRITE_LIMIT = {}",
            setup.evolves,
            if setup.rewrites { 1 << 30 } else { 0 }
        );
        let mut table = setup.with_column_names(&table);
        if setup.is_nested {
            table += " LOAD_FORMAT = 'TYPE = NDJSON FLATTEN_OBJECTS = TRUE'";
        }
        let copy = setup.copy("");
        let piped = (setup.route == Route::Pipe).then_some(copy.as_str());
        let script = Script::deploy(&site, setup.editing, &table, piped).await;
        if setup.route == Route::Task {
            site.run(&format!("CREATE TASK k AS {copy}")).await;
        }
        Self {
            site,
            script,
            setup,
            producer: Producer::new(setup.format, setup.is_nested),
            truth: Vec::new(),
            deliveries: 0,
            last: Loaded::default(),
        }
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
                self.resolve(drift, &name)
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
        self.script.apply_again(&self.site).await.map_err(Violation::BadApply)?;
        self.check_rows().await?;
        let warnings = self.warnings().await;
        // The attempt after which a column gets another type is logged.
        let has_first_values =
            matches!(drift, Drift::AddField | Drift::AddMarkedField) && self.setup.awaits_field;
        let is_retried = has_first_values || matches!(drift, Drift::MoreDigits | Drift::AddMarkedField);
        let is_expected = |warning: &&String| match warning.starts_with("first_values") {
            true => has_first_values,
            false if warning.starts_with("unmatched_fields") => drift == Drift::AddMarkedField,
            false => is_retried && warning.starts_with("skipped_file"),
        };
        match warnings.iter().skip(earlier_warnings).find(|warning| !is_expected(warning)) {
            Some(warning) if is_harmless => Err(Violation::FalseAlarm(warning.clone())),
            _ => Ok(()),
        }
    }

    fn is_harmless(&self, drift: Drift) -> bool {
        use Drift::*;
        let has_all_columns = self.truth.last().is_some_and(|row| row.contains_key("note"));
        match drift {
            AddField | AddMarkedField => {
                has_all_columns && (self.setup.evolves || self.setup.select == Select::Listed)
            }
            MoreDigits => self.setup.evolves && self.setup.rewrites,
            DropField => {
                self.setup.format == Format::Ndjson
                    && (self.setup.evolves || self.setup.route == Route::Upload)
            }
            Replace => !has_all_columns,
            _ => {
                matches!(
                    drift,
                    Nothing | Reorder | UpperCase | WindowsText | QuoteNumbers | Gzip | EmptyDay | Rerun
                )
            }
        }
    }

    /// Follows the typed fix, once.
    async fn resolve(&mut self, drift: Drift, name: &str) -> Result<(), String> {
        let is_pipe = self.setup.route == Route::Pipe;
        let is_wrong =
            matches!(drift, Drift::ShortenedId | Drift::RepeatName | Drift::ErrorPage | Drift::Copy);
        if is_wrong && !is_pipe {
            self.remove(name).await;
            return Ok(());
        }
        let shared = self.fix_of(name).await?;
        if is_wrong {
            let answers = &shared.fix.questions[0].answers;
            self.run_all(shared.statements(&[answers.iter().position(Answer::dismisses).unwrap()])).await?;
            self.remove(name).await;
            return Ok(());
        }
        let answers = &choose_answers(&shared.fix, drift)?;
        let changes = shared.fix.changes_for(answers).unwrap();
        let Some(clauses) = copy_clauses(&changes) else {
            self.run_all(shared.statements(answers)).await?;
            return self.load(name).await;
        };
        // The producer returns to its usual format with the next file, which loads under the patterns of a title and a total.
        let option = clauses.strip_circumfix("FILE_FORMAT = (", ')').unwrap();
        match self.setup.route {
            Route::Upload => self.upload(name, Some(option)).await,
            Route::Pipe => {
                self.run_all(shared.statements(answers)).await?;
                self.load(name).await?;
                self.script.apply_again(&self.site).await?;
                if drift == Drift::TitleAndTotal {
                    return Ok(());
                }
                self.run_all(Ok(vec![create_pipe("", &self.setup.copy(""))])).await
            }
            Route::Copy | Route::Task => {
                self.run_all(Ok(vec![self.setup.copy(option).replace("@s", &format!("@s/{name}"))])).await
            }
        }
    }

    async fn fix_of(&self, name: &str) -> Result<PipeFix, String> {
        let client = self.site.client();
        if self.setup.route == Route::Pipe {
            let listed = async || client.fix_request::<Vec<PipeFix>>(&FixRequest::ListAll).await.unwrap();
            self.site.advance_until("the file has a fix", async || !listed().await.is_empty()).await;
            return Ok(listed().await.remove(0));
        }
        let request =
            FixRequest::FixCopy { sql: self.setup.copy(""), file: name.to_owned(), reads_all_answers: true };
        match client.fix_request(&request).await {
            Ok(LoadFix::Held { table, fix }) => Ok(PipeFix {
                pipe: String::new(),
                table,
                files: vec![name.to_owned()],
                fix,
                can_replace_files: false,
            }),
            other => Err(format!("no fix: {other:?}")),
        }
    }

    async fn run_all(&self, statements: stevedore_types::Result<Vec<String>>) -> Result<(), String> {
        for sql in statements.unwrap() {
            self.site.try_run(&sql).await.map_err(|error| format!("{sql}: {error}"))?;
        }
        Ok(())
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
            Route::Copy => {
                site.try_run(&self.setup.copy("")).await.map(drop).map_err(|error| error.to_string())
            }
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
            let mut cells = Vec::from_iter(
                values.map(|(column, value)| format!("{}={}", split_name(column).1, plain(value))),
            );
            cells.sort();
            cells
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
