//! `stevedore load`: loads files into a table with one command.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use stevedore_detect::plan::Shorthands;
use stevedore_types::file_format::FormatKind;
use stevedore_types::file_identity::OnChange;
use stevedore_types::load_rules::{OnWarning, WarningAction};
use stevedore_types::location::is_marker_name;
use stevedore_types::{Error, Result};

use super::server::ServerArgs;
use crate::client::Client;
use crate::json_output;
use crate::load::tables::format_flags::{ColumnsFlag, FormatFlags, HeaderFlag};
use crate::load::tables::pattern::PLACEHOLDER;
use crate::load::tables::{self, TablesRequest};
use crate::load::watch::{self, Watch};
use crate::load::{self, KeyOptions, Load};
use crate::shell::Options;

#[derive(Debug, Args)]
pub(super) struct LoadArgs {
    /// Local files, directories and globs (orders/*.csv), URLs in one bucket or on one host (s3://bucket/path/*.parquet), or a
    /// stage (@landing/2024/). Use - for standard input.
    #[arg(required = true, value_name = "FILES")]
    sources: Vec<String>,
    /// The target table. If it or its database does not exist, it is created, with columns inferred from the files.
    #[arg(long, value_name = "TABLE")]
    into: String,
    /// Load a directory into several tables. The glob shows where the paths have the table's name, as in '{table}.csv' or
    /// '{table}/'. For a workbook, it matches the names of the sheets. --into is then a database, or a name such as
    /// 'shop.raw_{table}'.
    #[arg(long, value_name = "GLOB")]
    #[arg(conflicts_with_all = ["watch", "settle_time", "marker_file", "idempotency_key", "name", "types"])]
    tables: Option<String>,
    /// With --tables: accept up to this many tables, even if their names look like dates [default: 100]
    #[arg(long, value_name = "COUNT", requires = "tables")]
    max_tables: Option<usize>,
    /// The table's database, if --into omits it.
    #[arg(long, value_name = "DATABASE")]
    database: Option<String>,
    /// The partitioning of a new table, such as 'day(placed)' or 'country, month(at)'.
    #[arg(long, value_name = "COLUMNS")]
    partition_by: Option<String>,
    /// Keep only the latest row for each value of these columns, such as id or region,id. The files load into TABLE_changes,
    /// from which TABLE is refreshed. Later loads need only --into.
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',', value_parser = column_name)]
    key: Vec<String>,
    /// The columns that order a key's changes, such as a version or log position [default: file name, then record number]
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',', value_parser = column_name)]
    sequence_by: Vec<String>,
    /// The SQL condition that marks a change as a delete, such as "op = 'D'".
    #[arg(long, value_name = "CONDITION")]
    delete_when: Option<String>,
    /// Keep all rows that have a key's greatest sequence. Without --key, keep only the newest snapshot.
    #[arg(long)]
    with_ties: bool,
    /// Print the table definition, the files to load and their first bad rows, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Print the result as one JSON object: job id, counts, warnings and error.
    #[arg(long, conflicts_with = "watch")]
    json: bool,
    /// Keep running until Ctrl-C, and load the files that arrive in one local directory or quoted glob.
    #[arg(long, conflicts_with_all = ["dry_run", "idempotency_key", "name", "force", "connection"])]
    watch: bool,
    /// With --watch: how long a file must stay unchanged before it is loaded, such as 0, 500ms, 30s, 5m or 1h.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration, requires = "watch")]
    settle_time: Duration,
    /// With --watch: load a directory and those below it only when it contains a file of this name, such as _SUCCESS.
    #[arg(long, value_name = "NAME", value_parser = marker_name, requires = "watch")]
    marker_file: Option<String>,
    /// Run the load only once per key. A repeat reports the outcome of the first run.
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
    /// A file name for standard input, such as late.ndjson. It implies the format and distinguishes the input from other loads.
    #[arg(long)]
    name: Option<String>,
    /// The file format: csv, tsv, fixed_width, ndjson, json, xml, xlsx, parquet, orc, avro, arrow or arrow_stream [default:
    /// detected from the files' contents]
    #[arg(long, value_parser = format_kind, overrides_with = "format")]
    format: Option<FormatKind>,
    /// Format options, as in CREATE FILE FORMAT: "FIELD_DELIMITER = ';' NULL_DISPLAY = ''". The rest are detected. With --tables,
    /// "parts: QUOTE = '^'" is for one table. Repeatable.
    #[arg(long, value_name = "[TABLE:]OPTIONS")]
    format_options: Vec<String>,
    /// The time zone of times without an offset, such as America/New_York. A table remembers that of its first load
    /// [default: the table's, or UTC]
    #[arg(long, value_name = "ZONE")]
    timezone: Option<String>,
    /// Column types of a new table, such as 'zip=VARCHAR,price=DECIMAL(10,2)'. The rest are inferred. Repeatable.
    #[arg(long, value_name = "COLUMN=TYPE")]
    types: Vec<String>,
    /// Skip the files whose name or end of path matches this glob, such as '*.md5'. Repeatable.
    #[arg(long, value_name = "GLOB")]
    exclude: Vec<String>,
    /// Whether CSV, TSV, fixed-width and Excel files have a header line. --header alone means yes. With --tables,
    /// --header=regions=no is for one table. Repeatable [default: auto]
    #[arg(long, value_name = "[TABLE=]yes|no|auto", num_args = 0..=1, require_equals = true, default_missing_value = "yes")]
    #[arg(value_parser = HeaderFlag::parse)]
    header: Vec<HeaderFlag>,
    /// The names of the fields of files without a header, such as id,name. With --tables, parts=id,name is for one table.
    /// Repeatable.
    #[arg(long, value_name = "[TABLE=]NAMES", value_parser = ColumnsFlag::parse)]
    columns: Vec<ColumnsFlag>,
    /// Sets the table option EDITION.
    #[arg(long, hide = true, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=2))]
    edition: Option<u64>,
    /// Sets the table option STRICT.
    #[arg(long, hide = true)]
    strict: bool,
    /// Enable schema evolution on an existing table: new fields become columns, in this and later loads. A new table has it.
    #[arg(long)]
    evolve: bool,
    /// Load the members of JSON and XML objects as columns, such as user__login, in this and later loads. A new table does
    /// so by default.
    #[arg(long)]
    flatten: bool,
    /// Create the table if it does not exist (the default).
    #[arg(long, overrides_with = "no_create")]
    create: bool,
    /// Fail if the table does not exist.
    #[arg(long, overrides_with = "create")]
    no_create: bool,
    /// How to handle bad rows: abort, abort_N, continue, skip_file, skip_file_N or skip_file_N% [default: abort]
    #[arg(long, value_name = "MODE")]
    on_error: Option<String>,
    /// How to handle a file with a warning: continue, skip_file or abort, optionally only for some codes, as in
    /// 'abort(unmatched_fields,empty_file)' or 'abort except(empty_file)' [default: abort]
    #[arg(long, value_name = "MODE", value_parser = on_warning)]
    on_warning: Option<OnWarning>,
    /// Keep the fields that match no column in this VARIANT column. A new table gets it.
    #[arg(long, value_name = "COLUMN", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    rescued_data_column: Option<String>,
    /// Let schema evolution accept a file that shares no column with the table.
    #[arg(long)]
    allow_unrelated_files: bool,
    /// Append the rejected rows to this local CSV file. Makes continue the default of --on-error.
    #[arg(long, value_name = "FILE")]
    rejects: Option<PathBuf>,
    /// How to handle a file that has changed since it was loaded: skip, replace, append or error [default: error]
    #[arg(long, value_name = "MODE", value_parser = on_change)]
    on_change: Option<OnChange>,
    /// Also load files that are already loaded. This duplicates their rows, unless --on-change is replace.
    #[arg(long)]
    force: bool,
    /// Replace all rows of the table with those of the files, in one commit. The table keeps its columns.
    #[arg(long, conflicts_with = "watch")]
    replace: bool,
    /// The connection (see CREATE CONNECTION) to use for a URL. By default, the load uses credentials from the environment,
    /// such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    #[arg(long, value_name = "NAME")]
    connection: Option<String>,
    /// For the Python module: digests that identify standard input.
    #[arg(long, hide = true, value_parser = digest, requires = "name")]
    content_id: Vec<[u8; 32]>,
    /// For the Python module: extend --name so that a keyed table orders it after the loaded files.
    #[arg(long, hide = true, requires = "name")]
    sorts_last: bool,
    /// For the Python module: report the table's columns, and load nothing.
    #[arg(long, hide = true, requires = "json")]
    describe_target: bool,
    /// For the Python module: the open transaction of its connection.
    #[arg(long, hide = true, conflicts_with = "watch")]
    transaction: Option<String>,
    /// For the Python module: the roles and settings of its connection, as JSON.
    #[arg(long, hide = true)]
    inherited_session: Option<http::HeaderValue>,
    #[command(flatten)]
    server: ServerArgs,
}

/// Parses the value of `--format`.
fn format_kind(name: &str) -> std::result::Result<FormatKind, String> {
    FormatKind::parse("--format", name).map_err(|error| error.message().to_owned())
}

fn column_name(text: &str) -> std::result::Result<String, &'static str> {
    let name = text.trim().trim_matches('"');
    (!name.is_empty()).then(|| name.to_owned()).ok_or("expected a column name")
}

fn digest(text: &str) -> std::result::Result<[u8; 32], hex::FromHexError> {
    hex::FromHex::from_hex(text)
}

fn on_change(name: &str) -> std::result::Result<OnChange, String> {
    let mode = OnChange::ALL.into_iter().find(|mode| name.eq_ignore_ascii_case(mode.as_str()));
    mode.ok_or_else(|| format!("allowed: {}", OnChange::ALL.map(OnChange::as_str).join(", ")))
}

fn on_warning(text: &str) -> std::result::Result<OnWarning, String> {
    let mut words = text.split(['(', ')', ',', ' ']).filter(|word| !word.is_empty()).peekable();
    let (name, actions) = (
        words.next().unwrap_or_default(),
        [WarningAction::Continue, WarningAction::SkipFile, WarningAction::Abort],
    );
    let action = actions.into_iter().find(|action| name.eq_ignore_ascii_case(&action.to_string()));
    let action = action.ok_or("allowed: continue, skip_file, abort")?;
    let has_except = words.next_if(|word| word.eq_ignore_ascii_case("except")).is_some();
    let rule = if has_except { OnWarning::all_except(action, words) } else { OnWarning::new(action, words) };
    rule.map_err(|error| error.to_string())
}

/// Parses a whole number with a unit. The default unit is seconds.
fn duration(text: &str) -> std::result::Result<Duration, &'static str> {
    [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("", 1_000)]
        .into_iter()
        .find_map(|(unit, ms)| Duration::from_millis(ms).checked_mul(text.strip_suffix(unit)?.parse().ok()?))
        .ok_or("expected a duration such as 500ms, 30s, 5m or 1h")
}

fn marker_name(name: &str) -> std::result::Result<String, &'static str> {
    is_marker_name(name)
        .then(|| name.to_owned())
        .ok_or("expected a file name without a directory or wildcards")
}

impl LoadArgs {
    async fn dispatch(&self, client: &Client, load: &Load, out: &mut (dyn Write + Send)) -> Result<()> {
        let options = Options::default();
        let outputs = self.server.own_directories().chain(self.rejects.clone()).collect();
        if self.describe_target {
            load::target_description::report(client, load).await
        } else if let Some(pattern) = self.tables.clone() {
            let request =
                TablesRequest { pattern, max_tables: self.max_tables, flags: self.format_flags(), outputs };
            tables::run(client, load, &request, &options, out).await
        } else if self.watch {
            let watch =
                Watch { settle_time: self.settle_time, marker_file: self.marker_file.clone(), outputs };
            watch::run(client, load, watch, &options, out).await
        } else {
            load::run(client, load, &options, out).await
        }
    }

    fn format_flags(&self) -> FormatFlags {
        FormatFlags::new(&self.header, &self.format_options, &self.columns)
    }

    fn load(&self) -> Load {
        let stated = self.format_flags().general;
        let key = KeyOptions {
            key: self.key.clone(),
            sequence_by: self.sequence_by.clone(),
            delete_when: self.delete_when.clone(),
            with_ties: self.with_ties,
        };
        Load {
            sources: self.sources.clone(),
            name: self.name.clone(),
            table: self.into.clone(),
            database: self.database.clone(),
            format: self.format,
            format_options: stated.options,
            header: stated.header,
            columns: stated.columns,
            create: self.create || !self.no_create,
            partition_by: self.partition_by.clone(),
            on_error: self.on_error.clone().or_else(|| self.rejects.is_some().then(|| "continue".to_owned())),
            connection: self.connection.clone(),
            idempotency_key: self.idempotency_key.clone(),
            dry_run: self.dry_run,
            on_change: self.on_change,
            force: self.force,
            rejects: self.rejects.clone(),
            types: self.types.clone(),
            exclude: self.exclude.clone(),
            content_ids: self.content_id.clone(),
            on_warning: self.on_warning.clone(),
            rescued_data_column: self.rescued_data_column.clone(),
            allow_unrelated_files: self.allow_unrelated_files,
            key: (key != KeyOptions::default()).then_some(key),
            transaction: self.transaction.clone(),
            shorthands: Shorthands { strict: self.strict, edition: self.edition },
            evolve: self.evolve,
            flatten: self.flatten,
            replace: self.replace,
            sorts_last: self.sorts_last,
        }
    }
}

pub(super) async fn run(args: LoadArgs) -> Result<()> {
    if args.json {
        json_output::begin(load::json_fields());
    }
    if args.tables.is_some() {
        json_output::set("tables", json!([]));
    } else if args.into.contains(PLACEHOLDER) {
        eprintln!("note: without --tables, {PLACEHOLDER} in --into is part of the name of one table");
    }
    if args.tables.is_none() {
        args.format_flags().check_tables(&[])?;
    }
    let load = args.load();
    if load.name.is_some() && load.sources != ["-"] {
        return Err(Error::invalid("--name applies only to standard input (-)"));
    }
    // Naming files on the command line allows an embedded instance to read their directories.
    let folders = load::local_folders(&load.sources, &std::env::current_dir()?)?;
    let run = async |client: Client| {
        let client =
            load::session::open(client, args.inherited_session.as_ref(), args.timezone.as_deref()).await?;
        if !args.json {
            return args.dispatch(&client, &load, &mut std::io::stdout()).await;
        }
        let mut report: Vec<u8> = Vec::new();
        let result = args.dispatch(&client, &load, &mut report).await;
        json_output::set("report", String::from_utf8_lossy(&report).into_owned());
        result
    };
    args.server.run(folders, run).await.map_err(load::remedies::render_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_a_whole_number_with_a_unit() {
        let ms = |text| duration(text).ok().map(|duration| duration.as_millis());
        assert_eq!(
            ["0", "2", "2ms", "2s", "2m", "2h"].map(ms),
            [0, 2_000, 2, 2_000, 120_000, 7_200_000].map(Some)
        );
        assert_eq!(["", "s", "-1", "1.5s", "2d", "99999999999h"].map(ms), [None; 6]);
    }
}
