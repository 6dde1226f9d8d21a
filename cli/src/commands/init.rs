//! `stevedore init`: writes the scripts that load a directory of files continuously.

use std::path::PathBuf;

use clap::{Args, FromArgMatches};
use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, Result};

use super::server::ServerArgs;
use crate::client::Client;
use crate::init::{self, FileOrder, Init, Kind};
use crate::load;
use crate::load::tables::format_flags::{ColumnsFlag, FormatFlags, HeaderFlag};

#[derive(Debug, Args)]
pub(super) struct InitArgs {
    #[command(flatten)]
    feed: FeedArgs,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Args)]
struct FeedArgs {
    /// A directory, URL or stage that the server can read. For a single table, also a file or a quoted glob. With
    /// --tables, also a local workbook.
    source: String,
    /// The table, or with --tables the database. A table that exists gets only a pipe.
    #[arg(long, value_name = "NAME")]
    into: String,
    /// What the files are [default: ask on a terminal]
    #[arg(long, value_enum)]
    kind: Option<Kind>,
    /// The directory for the scripts. Existing scripts are kept.
    #[arg(long, value_name = "DIR", default_value = "feeds")]
    output: PathBuf,
    /// Where the paths name their tables, such as '{table}/' or '{table}.csv'. For a workbook, it matches the sheets.
    #[arg(long, value_name = "GLOB")]
    tables: Option<String>,
    /// For a single table: a regular expression that the rest of a file's path must match, such as '.*[.]csv'.
    #[arg(long, value_name = "REGEX", conflicts_with = "tables")]
    pattern: Option<String>,
    /// The most tables to accept. Also confirms names that look like dates [default: 100]
    #[arg(long, value_name = "N", requires = "tables")]
    max_tables: Option<usize>,
    /// The key of all tables, or of one: id, or order_items=order_id,line. Repeatable.
    #[arg(long, value_name = "[TABLE=]COLUMNS", value_parser = ColumnsFlag::parse)]
    key: Vec<ColumnsFlag>,
    /// The columns that order changes or snapshots, such as a version. Repeatable.
    #[arg(long, value_name = "[TABLE=]COLUMNS", value_parser = ColumnsFlag::parse)]
    sequence_by: Vec<ColumnsFlag>,
    /// What orders the files if no column does: name, or the date in their paths, such as YYYY-MM-DD.
    #[arg(long, value_name = "ORDER", value_parser = FileOrder::parse, overrides_with = "file_order")]
    file_order: Option<FileOrder>,
    /// The SQL condition that marks a change as a delete, such as "op = 'D'".
    #[arg(long, value_name = "CONDITION")]
    delete_when: Option<String>,
    /// Let a snapshot without rows empty its table.
    #[arg(long)]
    allow_empty: bool,
    /// The file format, as for 'stevedore load' [default: detected for each table]
    #[arg(long, overrides_with = "format")]
    format: Option<String>,
    /// Format options, as in CREATE FILE FORMAT, for all tables or for one: "parts: QUOTE = '^'". The rest are detected. Repeatable.
    #[arg(long, value_name = "[TABLE:]OPTIONS")]
    format_options: Vec<String>,
    /// Whether the files of all tables, or of one, have a header line. --header alone means yes. Repeatable [default: detected]
    #[arg(long, value_name = "[TABLE=]yes|no", num_args = 0..=1, require_equals = true, default_missing_value = "yes")]
    #[arg(value_parser = HeaderFlag::parse)]
    header: Vec<HeaderFlag>,
    /// The names of the fields of files without a header: id,name, or for one table parts=id,name. Repeatable.
    #[arg(long, value_name = "[TABLE=]NAMES", value_parser = ColumnsFlag::parse)]
    columns: Vec<ColumnsFlag>,
    /// Column types, such as 'zip=VARCHAR,price=DECIMAL(10,2)'. The rest are inferred. Repeatable.
    #[arg(long, value_name = "COLUMN=TYPE")]
    types: Vec<String>,
    /// Skip the tables whose files match this glob, such as 'audit/**'. Repeatable.
    #[arg(long, value_name = "GLOB", requires = "tables")]
    exclude: Vec<String>,
    /// The connection (see CREATE CONNECTION) to use for a URL. By default, the credentials come from the environment, and
    /// the scripts refer to them as variables.
    #[arg(long, value_name = "NAME")]
    connection: Option<String>,
}

/// Reads the arguments that follow `stevedore init`.
pub(crate) fn parse(arguments: &[String]) -> Result<Init> {
    let command = FeedArgs::augment_args(clap::Command::new("stevedore init").no_binary_name(true));
    let args =
        command.try_get_matches_from(arguments).and_then(|matches| FeedArgs::from_arg_matches(&matches));
    init_of(args.map_err(|error| Error::invalid(error.to_string().lines().next().unwrap_or_default()))?)
}

fn init_of(args: FeedArgs) -> Result<Init> {
    Ok(Init {
        source: args.source,
        tables: args.tables,
        pattern: args.pattern,
        max_tables: args.max_tables,
        exclude: args.exclude,
        connection: args.connection,
        into: args.into,
        output: args.output,
        kind: args.kind,
        key: args.key,
        sequence_by: args.sequence_by,
        file_order: args.file_order,
        delete_when: args.delete_when,
        allow_empty: args.allow_empty,
        format: args.format.map(|name| FormatKind::parse("--format", &name)).transpose()?,
        format_flags: FormatFlags::new(&args.header, &args.format_options, &args.columns),
        types: args.types,
        only_table: None,
        ignore_pattern: None,
        omits_alert: false,
    })
}

pub(super) async fn run(args: InitArgs) -> Result<()> {
    let folders = load::local_folders(std::slice::from_ref(&args.feed.source), &std::env::current_dir()?)?;
    let init = init_of(args.feed)?;
    let generate = async |client: Client| {
        let result = Box::pin(init::run(&client, &init)).await;
        client.close().await;
        result
    };
    args.server.run(folders, generate).await
}
