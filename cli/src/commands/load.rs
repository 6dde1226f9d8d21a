//! `stevedore load`: files into a table in one command.

use clap::{Args, ValueEnum};
use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, Result};

use super::server::ServerArgs;
use crate::client::Client;
use crate::load::{self, Header, Load};
use crate::shell::Options;

#[derive(Debug, Clone, Copy, ValueEnum)]
enum HeaderArg {
    Auto,
    Yes,
    No,
}

#[derive(Debug, Args)]
pub(super) struct LoadArgs {
    /// Local files, folders and globs (orders/*.csv), or URLs of one place (s3://bucket/path/*.parquet); - is
    /// standard input.
    #[arg(required = true, value_name = "FILES")]
    sources: Vec<String>,
    /// The table, created to fit the files if it does not exist.
    #[arg(long, value_name = "TABLE")]
    into: String,
    #[command(flatten)]
    server: ServerArgs,
    /// The database of the table, where --into does not say it.
    #[arg(long, value_name = "DATABASE")]
    database: Option<String>,
    /// How a table that is created is partitioned: 'day(placed)', 'country, month(at)'.
    #[arg(long, value_name = "COLUMNS")]
    partition_by: Option<String>,
    /// Tell what would be loaded and which table would be created; change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Loads with one key are one load: the second only tells how the first ended.
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
    /// What standard input is called: its name says the format, and tells it from other input.
    #[arg(long)]
    name: Option<String>,
    /// The format of the files: csv, tsv, ndjson, json, parquet, orc, avro, arrow, arrow_stream; by default
    /// that of their extension, of a folder that of all of its files.
    #[arg(long, value_parser = format_kind)]
    format: Option<FormatKind>,
    /// Options of the format, as CREATE FILE FORMAT takes them: "FIELD_DELIMITER = ';' NULL_DISPLAY = ''".
    #[arg(long, value_name = "OPTIONS")]
    format_options: Option<String>,
    /// Whether the first line of CSV and TSV files names the columns: --header (it does), --header=no.
    #[arg(long, value_enum, default_value = "auto", num_args = 0..=1, require_equals = true, default_missing_value = "yes")]
    header: HeaderArg,
    /// Create the table if it does not exist (the default).
    #[arg(long, overrides_with = "no_create")]
    create: bool,
    /// Fail if the table does not exist.
    #[arg(long, overrides_with = "create")]
    no_create: bool,
    /// What a bad row does: abort, abort_N, continue, skip_file, skip_file_N, skip_file_N%.
    #[arg(long, value_name = "MODE")]
    on_error: Option<String>,
    /// The connection (CREATE CONNECTION) that the URL is reached by; by default the keys of AWS_ACCESS_KEY_ID,
    /// AWS_SECRET_ACCESS_KEY and their company are used for this load.
    #[arg(long, value_name = "NAME")]
    connection: Option<String>,
}

/// A format by its name.
fn format_kind(name: &str) -> std::result::Result<FormatKind, String> {
    FormatKind::parse("--format", name).map_err(|error| error.message().to_owned())
}

impl LoadArgs {
    fn load(&self) -> Load {
        Load {
            sources: self.sources.clone(),
            name: self.name.clone(),
            table: self.into.clone(),
            database: self.database.clone(),
            format: self.format,
            format_options: self.format_options.clone(),
            header: match self.header {
                HeaderArg::Auto => Header::Auto,
                HeaderArg::Yes => Header::Yes,
                HeaderArg::No => Header::No,
            },
            create: self.create || !self.no_create,
            partition_by: self.partition_by.clone(),
            on_error: self.on_error.clone(),
            connection: self.connection.clone(),
            idempotency_key: self.idempotency_key.clone(),
            dry_run: self.dry_run,
        }
    }
}

pub(super) async fn run(args: LoadArgs) -> Result<()> {
    let load = args.load();
    if load.name.is_some() && load.sources != ["-"] {
        return Err(Error::invalid("--name applies only to standard input (-)"));
    }
    // Who names files on the command line allows them.
    let folders = load::local_folders(&load.sources, &std::env::current_dir()?)?;
    args.server.run(folders, async |client| speak(&load, client).await).await
}

async fn speak(load: &Load, client: Client) -> Result<()> {
    load::run(&client, load, &Options::default(), &mut std::io::stdout()).await
}
