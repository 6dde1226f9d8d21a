//! `stevedore verify`: summarizes the result of VERIFY, and fails if it has a discrepancy.

use std::collections::BTreeMap;
use std::io::Write;

use arrow::array::RecordBatch;
use clap::Args;
use futures::{StreamExt, TryStreamExt};
use indicatif::HumanCount;
use serde_json::json;
use stevedore_parser::quote::literal;
use stevedore_types::{Error, Result};

use super::server::ServerArgs;
use crate::client::Client;
use crate::json_output;
use crate::load::access::{Wanted, choose_connection};
use crate::load::scratch::Scratch;
use crate::load::{counted, rows_of, table_name};
use crate::shell::{self, Options};
use crate::source::FileSource;

/// Maximum number of discrepancies printed.
const MAX_SHOWN: usize = 20;
const MAX_IN_JSON: u64 = 1_000;

#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    /// The table, optionally qualified with its database.
    table: String,
    /// A stage (@landing/2024/), or a URL, directory or glob that the server can read.
    location: String,
    /// A regular expression that the rest of a file's path must match.
    #[arg(long, value_name = "REGEX")]
    pattern: Option<String>,
    /// The connection (see CREATE CONNECTION) to use for a URL [default: credentials from the environment]
    #[arg(long, value_name = "NAME")]
    connection: Option<String>,
    /// Print the result as one JSON object: counts, discrepancies and error.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: ServerArgs,
}

pub(super) async fn run(args: VerifyArgs) -> Result<()> {
    if args.json {
        json_output::begin(json!({
            "files": 0, "statuses": {}, "rows": 0, "rejected_rows": 0, "uncounted_files": 0, "discrepancies": [],
        }));
    }
    let source = match args.location.starts_with('@') {
        true => FileSource { url: args.location.clone(), path: String::new(), pattern: None, local: None },
        false => FileSource::parse(&args.location, &std::env::current_dir()?)?,
    };
    if source.pattern.is_some() && args.pattern.is_some() {
        return Err(Error::invalid(format!(
            "--pattern needs a stage or a directory, but '{}' is a file or a glob",
            args.location
        ))
        .hint("end the URL of a directory with a slash"));
    }
    let pattern = source.pattern.or(args.pattern).map(|pattern| format!(" PATTERN = {}", literal(&pattern)));
    let table = table_name(&args.table, None)?;
    let folders = source.local.into_iter().filter(|folder| folder.is_dir()).collect();
    let connect_and_verify = async |client: Client| {
        let scratch = Scratch::new(&client);
        let wanted = Wanted::Prefix(&source.path);
        let connection = choose_connection(&scratch, args.connection.as_deref(), &source.url, wanted).await;
        if let Err(error) = scratch.clear().await {
            shell::print_message(&format!("note: {error}"));
        }
        let connection = connection?;
        let sql = format!(
            "VERIFY {table} FROM {}{}{}",
            literal(&format!("{}{}", source.url, source.path)),
            connection.in_sql(),
            pattern.as_deref().unwrap_or_default()
        );
        verify(&client, &sql).await.map_err(|error| connection.masked(error))
    };
    args.server.run(folders, connect_and_verify).await
}

async fn verify(client: &Client, sql: &str) -> Result<()> {
    let statement = client.prepare(sql).await?;
    let mut rows = client.run(&statement).await?;
    let mut summary = Summary::default();
    while let Some(batch) = rows.batches.try_next().await? {
        summary.add(&batch)?;
    }
    for note in statement.late_notes() {
        shell::print_message(&format!("note: {note}"));
    }
    // A mistyped path must not pass.
    if summary.statuses.is_empty() {
        return Err(Error::not_found("no file matches, and the table has loaded none from this location")
            .hint("check the path, and end the URL of a directory with a slash"));
    }
    let mut out = Vec::new();
    if !summary.first.is_empty() {
        let first = futures::stream::iter(summary.first.clone()).map(Ok).boxed();
        shell::render(&rows.schema, first, &Options::default(), &mut out).await?;
    }
    summary.print(&mut out)?;
    if json_output::is_enabled() {
        summary.record();
    } else {
        // A closed pipe must not change the exit code.
        let _ = std::io::stdout().write_all(&out);
    }
    match summary.discrepancies {
        0 => Ok(()),
        files => Err(Error::bad_data(format!("found a discrepancy in {}", counted(files, "file")))),
    }
}

#[derive(Default)]
struct Summary {
    /// The number of files with each status.
    statuses: BTreeMap<String, u64>,
    rows_loaded: u64,
    rows_rejected: u64,
    /// Files whose rows in the table could not be counted.
    uncounted: u64,
    discrepancies: u64,
    /// The first discrepancies, one row each.
    first: Vec<RecordBatch>,
}

impl Summary {
    fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        for (index, row) in rows_of(std::slice::from_ref(batch))?.iter().enumerate() {
            let [file, status, loaded, rejected, in_table, ..] = row.as_slice() else {
                return Err(Error::internal("the result of VERIFY lacks columns"));
            };
            *self.statuses.entry(status.clone()).or_default() += 1;
            self.rows_loaded += loaded.parse().unwrap_or(0);
            self.rows_rejected += rejected.parse().unwrap_or(0);
            self.uncounted += u64::from(in_table == "NULL");
            if !matches!(status.as_str(), "ok" | "reverted" | "sealed") {
                self.discrepancies += 1;
                if self.discrepancies <= MAX_IN_JSON {
                    let [loaded, in_table] = [loaded, in_table].map(|count| count.parse::<u64>().ok());
                    json_output::push(
                        "discrepancies",
                        json!({ "file": file, "status": status, "rows": loaded, "rows_in_table": in_table }),
                    );
                }
                self.first.extend((self.first.len() < MAX_SHOWN).then(|| batch.slice(index, 1)));
            }
        }
        Ok(())
    }

    fn record(&self) {
        json_output::set("files", self.statuses.values().sum::<u64>());
        json_output::set("statuses", json!(self.statuses));
        json_output::set("rows", self.rows_loaded);
        json_output::set("rejected_rows", self.rows_rejected);
        json_output::set("uncounted_files", self.uncounted);
    }

    fn print(&self, out: &mut impl Write) -> Result<()> {
        if let others @ 1.. = self.discrepancies - self.first.len() as u64 {
            writeln!(out, "… and {} more (the statement VERIFY lists all files)", HumanCount(others))?;
        }
        if self.uncounted > 0 {
            writeln!(
                out,
                "the rows of {} were not counted, because the table has rows of unknown source",
                counted(self.uncounted, "file")
            )?;
        }
        let statuses: Vec<String> =
            self.statuses.iter().map(|(status, files)| format!("{} {status}", HumanCount(*files))).collect();
        Ok(writeln!(
            out,
            "checked {}: {}; {} loaded, {} rejected",
            counted(self.statuses.values().sum(), "file"),
            statuses.join(", "),
            counted(self.rows_loaded, "row"),
            HumanCount(self.rows_rejected)
        )?)
    }
}
