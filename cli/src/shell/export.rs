//! `COPY orders TO 'orders.csv'` without a server: writes the rows of a query as `stevedore sql --output` does.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::ValueEnum;
use stevedore_parser::file_references::{Argument, CopyTo, copy_to};
use stevedore_types::{Error, Result};

use super::summary::footer;
use super::{ALL_ROWS, Format, Options, Target, output, start};
use crate::client::Client;

const FORMATS: &str = "csv, tsv, json, markdown or parquet";

pub(super) struct Export {
    pub(super) query: String,
    path: PathBuf,
    target: Target,
}

impl Export {
    /// `None` for any other statement, and with a server.
    pub(super) fn parse(client: &Client, sql: &str) -> Result<Option<Self>> {
        client.reads_files.then(|| copy_to(sql)).flatten().map(Self::new).transpose()
    }

    fn new(CopyTo { query, path, options }: CopyTo) -> Result<Self> {
        let target = choose_target(Path::new(&path), &options)?;
        Ok(Self { query, path: path.into(), target })
    }

    /// `query` is [`Self::query`], with tables in place of its files.
    pub(super) async fn run(
        &self,
        client: &Client,
        query: &str,
        started: Instant,
        options: &Options,
        out: &mut (dyn Write + Send),
    ) -> Result<()> {
        // Positions would be those of the query, not of the statement.
        let rows = self.write(client, query, options).await.map_err(Error::without_position)?;
        if options.format == Format::Table {
            let footer = footer(Some(rows), started.elapsed(), options.timing);
            writeln!(out, "wrote {} {footer}", self.path.display())?;
        }
        Ok(out.flush()?)
    }

    async fn write(&self, client: &Client, query: &str, options: &Options) -> Result<u64> {
        let statement = client.prepare(query).await?;
        if statement.job_id.is_some() || statement.schema()?.fields().is_empty() {
            return Err(Error::invalid("COPY … TO needs a table or a query"));
        }
        let mut file = self.target.create(&self.path)?;
        let rows = start(client, &statement, options).await?;
        let options = Options { format: self.target.format, max_rows: ALL_ROWS, ..Options::default() };
        let count = output::render(&rows.schema, rows.batches, &options, file.writer()).await?;
        file.finish()?;
        for note in statement.notes.iter().chain(statement.late_notes()) {
            super::print_message(&format!("note: {note}"));
        }
        Ok(count)
    }
}

/// Options that only confirm what is written anyway are accepted.
fn choose_target(path: &Path, options: &[Argument]) -> Result<Target> {
    let mut format = None;
    for Argument { value, .. } in options.iter().filter(|option| option.name == "format") {
        let known = Format::from_str(value, true).ok().filter(|format| *format != Format::Table);
        let unknown = || Error::not_supported(format!("FORMAT {value}")).hint(format!("use {FORMATS}"));
        format = Some(known.ok_or_else(unknown)?);
    }
    let by_name = Target::choose(Some(path), None)
        .map_err(|_| Error::not_supported(format!("writing a file such as '{}'", path.display())))
        .map_err(|error| error.hint(format!("write {FORMATS}, and add .gz to the name to compress it")))?;
    let format = match (format, by_name.format) {
        (Some(stated), _) => stated,
        (None, Format::Table) => Format::Csv,
        (None, named) => named,
    };
    let target = Target { format, ..by_name };
    let unknown = options.iter().filter(|option| !is_default(option, target));
    let unknown =
        Vec::from_iter(unknown.map(|Argument { name, value }| format!("{} {value}", name.to_uppercase())));
    if !unknown.is_empty() {
        return Err(Error::not_supported(format!("COPY … TO with {}", unknown.join(", ").trim_end()))
            .hint("COPY INTO 'fs:///dir/' FROM t takes PARTITION BY (…) and FILE_FORMAT = (TYPE = … …); add --allow-fs /dir"));
    }
    Ok(target)
}

fn is_default(Argument { name, value }: &Argument, target: Target) -> bool {
    match (name.as_str(), target.format) {
        ("format", _) => true,
        ("compression", _) if target.is_gzip => value.eq_ignore_ascii_case("gzip"),
        ("compression", Format::Parquet) => value.eq_ignore_ascii_case("snappy"),
        ("header", Format::Csv | Format::Tsv) => ["", "true", "1"].contains(&value.to_lowercase().as_str()),
        ("delimiter" | "delim" | "sep", Format::Csv) => value == ",",
        ("delimiter" | "delim" | "sep", Format::Tsv) => value == "\t",
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn the_format_follows_the_option_or_the_name_and_other_options_are_refused() {
        for (rest, expected) in [
            ("'a.parquet' (COMPRESSION snappy)", Ok((Format::Parquet, false))),
            ("'a.txt' (HEADER, DELIMITER ',')", Ok((Format::Csv, false))),
            ("'a.gz' (FORMAT json)", Ok((Format::Json, true))),
            ("'a.csv' (HEADER false, DELIMITER ';')", Err("HEADER false, DELIMITER ;")),
            ("'a.csv' (FORMAT orc)", Err("FORMAT orc")),
            ("'a.xlsx'", Err("'a.xlsx'")),
        ] {
            let export = Export::new(copy_to(&format!("COPY t TO {rest}")).unwrap());
            match (export, expected) {
                (Ok(export), expected) => {
                    assert_eq!(Ok((export.target.format, export.target.is_gzip)), expected)
                }
                (Err(error), expected) => assert!(error.message().contains(expected.unwrap_err()), "{error}"),
            }
        }
    }
}
