//! Checks the settings of a producer that its files show.

use stevedore_parser::quote;
use stevedore_types::file_format::ChangeFormat;
use stevedore_types::{Error, Result};

use super::starts_full_load;
use crate::client::Client;
use crate::init::sample::{Sample, query};
use crate::load::tables::grouping::TableFiles;

/// At each end of the listing. A snapshot is at its beginning, and the latest changes are at its end.
const MAX_FILES: usize = 16;
const MAX_BYTES: u64 = 32 << 20;
const MAX_ROWS: usize = 100_000;
/// A sequence of Debezium ends in a digit for its operation: 0 for a snapshot, 1 for a delete and 2 for a create.
const IS_CHANGE: &str = "_sequence LIKE '%-%' AND _sequence NOT LIKE '%-0'";
/// Of a sequence from a binary log, without its operation.
const BINLOG_ROW_LENGTH: usize = 41;

/// The queries on some files of a table.
pub(in crate::init) struct Settings<'a> {
    client: &'a Client,
    sample: &'a Sample,
    paths: Vec<&'a str>,
}

pub(in crate::init) struct Partitions {
    /// The events are from several partitions or shards, or from one that is named like a partition.
    pub(in crate::init) are_present: bool,
    /// The partitioned table, if a snapshot has read it besides its partitions.
    pub(in crate::init) parent: Option<String>,
}

/// `paths` are those of the table's data files, in order.
pub(in crate::init) fn examined_paths<'a>(table: &TableFiles, paths: &[&'a str]) -> Vec<&'a str> {
    let size_of = |path: &str| {
        let is_named = |name: &str| name.strip_prefix(&table.selection.directory) == Some(path);
        table.files.iter().find(|file| is_named(&file.path)).map_or(0, |file| file.size)
    };
    let first_of = |paths: &mut dyn Iterator<Item = &'a str>| {
        let mut bytes = 0;
        let has_room = |path: &&str| {
            let had_room = bytes < MAX_BYTES;
            bytes += size_of(path);
            had_room
        };
        paths.take(MAX_FILES).take_while(has_room).collect::<Vec<_>>()
    };
    let mut examined = first_of(&mut paths.iter().copied());
    examined.extend(first_of(&mut paths[examined.len()..].iter().rev().copied()));
    examined
}

fn refusal(finding: &str) -> Error {
    Error::bad_data(finding).hint("then remove these files")
}

/// Refuses a full load of DMS whose rows have the times of their transfer.
pub(in crate::init) async fn check_full_load(client: &Client, sample: &Sample, paths: &[&str]) -> Result<()> {
    for path in paths.iter().filter(|path| starts_full_load(path)).take(MAX_FILES) {
        let sql = format!(
            "SELECT DISTINCT substr(_sequence, 1, {}) FROM (SELECT _sequence FROM {} LIMIT {MAX_ROWS}) LIMIT 2",
            ChangeFormat::TIME_LENGTH,
            sample.relation(&[path])
        );
        if rows_if_readable(client, &sql).await?.len() > 1 {
            return Err(refusal(ChangeFormat::DIFFERENT_TIMES).context(format!("'{path}'")));
        }
    }
    Ok(())
}

/// A query can fail on files that load, and the pipe checks each file again.
pub(super) async fn rows_if_readable(client: &Client, sql: &str) -> Result<Vec<Vec<String>>> {
    match query(client, sql).await {
        Err(error) if error.is_transient() => Err(error),
        rows => Ok(rows.unwrap_or_default()),
    }
}

impl<'a> Settings<'a> {
    /// For Debezium.
    pub(in crate::init) fn new(client: &'a Client, sample: &'a Sample, paths: Vec<&'a str>) -> Self {
        Self { client, sample, paths }
    }

    async fn select(&self, columns: &str, clauses: &str) -> Result<Vec<Vec<String>>> {
        let sql = format!("SELECT {columns} FROM {} {clauses}", self.sample.relation(&self.paths));
        rows_if_readable(self.client, &sql).await
    }

    /// Only a changed key has two events for one row of a binary log: a delete and a create.
    pub(in crate::init) async fn check_positions(&self, key: &[String]) -> Result<()> {
        let key: Vec<String> = key.iter().map(|name| format!("{}::VARCHAR", quote::name(name))).collect();
        let clauses = format!(
            "WHERE {IS_CHANGE} AND length(_sequence) > {BINLOG_ROW_LENGTH} GROUP BY substr(_sequence, 1, {BINLOG_ROW_LENGTH}) \
             HAVING count(DISTINCT concat_ws(' ', _sequence, {})) > \
             CASE WHEN min(_sequence) LIKE '%-1' AND max(_sequence) LIKE '%-2' THEN 2 ELSE 1 END LIMIT 1",
            key.join(", ")
        );
        if self.select("1", &clauses).await?.is_empty() {
            Ok(())
        } else {
            Err(refusal(ChangeFormat::SHARED_POSITION))
        }
    }

    pub(in crate::init) async fn partitions(&self, table: &str) -> Result<Partitions> {
        let sources =
            self.select(&format!("DISTINCT {}", ChangeFormat::SOURCE_TABLE), "LIMIT 1000").await?.concat();
        let name_of = |source: &String| source.rsplit('.').next().unwrap_or_default().to_lowercase();
        let has_other_name = sources.iter().any(|source| name_of(source) != table);
        let is_partition = |source: &String| name_of(source).starts_with(&format!("{table}_"));
        Ok(Partitions {
            are_present: sources.len() > 1 || sources.iter().any(is_partition),
            parent: sources.iter().find(|source| has_other_name && name_of(source) == table).cloned(),
        })
    }

    /// Those of the columns that have values only in snapshots.
    pub(in crate::init) async fn snapshot_columns(&self, columns: &[String]) -> Result<Vec<String>> {
        if columns.is_empty() {
            return Ok(Vec::new());
        }
        let test = |(name, index): (&String, usize)| {
            let name = quote::name(name);
            format!("count({name}) > 0 AND count(CASE WHEN {IS_CHANGE} THEN {name} END) = 0 AS c{index}")
        };
        let tests: Vec<String> = columns.iter().zip(0..).map(test).collect();
        let results = self.select(&tests.join(", "), "").await?.concat();
        Ok(columns
            .iter()
            .zip(results)
            .filter(|(_, result)| result == "true")
            .map(|(name, _)| name.clone())
            .collect())
    }
}
