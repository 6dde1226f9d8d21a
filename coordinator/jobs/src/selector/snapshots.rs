//! Finds the files that would double a snapshot, or mix two runs of it.
//!
//! A keyed table WITH TIES shows all rows with the greatest sequence, whichever files they came from. The sequence of a file is
//! that of its first row, so it does not matter whether a SELECT, a directory or a field provides it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use arrow::array::{Array, RecordBatch};
use arrow::util::display::array_value_to_string;
use futures::{StreamExt, TryStreamExt, stream};
use stevedore_state::catalog::Table;
use stevedore_state::jobs::JobFile;
use stevedore_state::keyed::keyed_tables_of;
use stevedore_state::ledger::{LoadedBy, StoreLedger};
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::ids::TableId;
use stevedore_types::{Error, ErrorKind, Result, quote};

use super::{SelectedFiles, Selector};
use crate::planner::removal_slices::RELATION;
use crate::planner::row_sample::RowSampler;
use crate::planner::spec::written_table;
use crate::planner::table_query::{current_version, query_table};

const CONCURRENT_SAMPLES: usize = 8;
const SNAPSHOTS_PER_QUERY: usize = 100;
/// Each file is opened once more. If that can only yield a warning, a large batch is not worth it.
const MAX_FILES_FOR_WARNINGS: usize = 64;
/// If this many snapshots before had one file each, a second file is unusual.
const EARLIER_SNAPSHOTS: usize = 32;
/// The parts of one snapshot that are looked for in the store.
const MAX_CHECKED_PARTS: usize = 1_000;
const MAX_REMOVED_PARTS: usize = 20;

/// The loaded files that have the snapshot of another one.
pub struct Repetition {
    pub loaded: Vec<String>,
    /// The other file was written before them.
    pub is_older: bool,
}

#[derive(Default)]
pub(super) struct SnapshotFindings {
    /// The paths of the files that are held.
    pub(super) held: Vec<(String, Note)>,
    pub(super) warnings: Vec<Note>,
}

/// One snapshot for which a job has files.
#[derive(Default)]
struct Delivery {
    /// From the newest.
    claimed: Vec<JobFile>,
    /// The names of all files whose rows the table has.
    loaded: BTreeSet<String>,
}

impl Delivery {
    /// The loaded files that the job does not replace.
    fn kept(&self) -> impl Iterator<Item = &String> {
        self.loaded.iter().filter(|name| self.claimed.iter().all(|file| file.name != **name))
    }

    /// Each claimed file that would become a further one, with the name of the first.
    fn repetitions(&self) -> Vec<(&JobFile, &str)> {
        let first = self.loaded.first().or(self.claimed.first().map(|file| &file.name));
        let is_further = |file: &&JobFile| !self.loaded.contains(&file.name) && Some(&file.name) != first;
        self.claimed.iter().filter(is_further).filter_map(|file| Some((file, first?.as_str()))).collect()
    }
}

/// The snapshots in a table that a load writes to. Each is identified by a condition in SQL.
pub struct Snapshots<'a> {
    sampler: &'a RowSampler<'a>,
    table: Table,
    /// The names of the columns of SEQUENCE BY.
    sequence: Vec<String>,
}

impl<'a> Snapshots<'a> {
    /// `None` unless a keyed table shows the table's newest snapshot. Without SEQUENCE BY, each file is one.
    pub fn of_table(sampler: &'a RowSampler<'a>, table: TableId) -> Result<Option<Self>> {
        let view = sampler.context.replica.local();
        let mut followers = keyed_tables_of(&*view, table)?.into_iter().map(|keyed| keyed.definition);
        let found =
            followers.find(|keyed| keyed.with_ties && keyed.key.is_empty() && !keyed.sequence.is_empty());
        let schema = sampler.metadata.current_schema();
        let names = found.and_then(|keyed| {
            keyed.sequence.iter().map(|id| schema.name_by_field_id(*id).map(str::to_owned)).collect()
        });
        names.map(|sequence| Ok(Self { sampler, table: written_table(&*view, table)?, sequence })).transpose()
    }

    /// `None` if the file is the first of its snapshot, or replaces one of its files.
    pub async fn repetition_by(&self, file: &FileEntry) -> Result<Option<Repetition>> {
        let name = self.sampler.source.name_of(&file.path).to_owned();
        let claimed = JobFile { path: file.path.clone(), name, version: file.version.clone() };
        let Some((_, delivery)) = self.deliveries(vec![claimed]).await?.pop_first() else { return Ok(None) };
        let Some((claimed, first)) = delivery.repetitions().pop() else { return Ok(None) };
        let first = self.live_load(&sibling_path(claimed, first))?;
        Ok(Some(Repetition {
            is_older: first.is_some_and(|load| load.version.last_modified_ms > file.version.last_modified_ms),
            loaded: delivery.loaded.iter().cloned().collect(),
        }))
    }

    pub(super) async fn check(
        &self,
        selector: &Selector<'_>,
        selected: &SelectedFiles,
    ) -> Result<SnapshotFindings> {
        let load = selector.load;
        let rules = &load.rules;
        let mut found = SnapshotFindings::default();
        let is_single = rules.single_file_snapshots == Some(true) || rules.holds_repeated_snapshots();
        if rules.is_reload || load.has_deliveries() && !is_single {
            return Ok(found);
        }
        let limit = if is_single { u32::MAX as usize } else { MAX_FILES_FOR_WARNINGS };
        let page = selected.page(&*load.replica.local(), None, limit + 1)?;
        let is_whole_job = page.len() <= limit;
        let mut files = Vec::new();
        for (_, file) in page.into_iter().take(limit) {
            if !selector.is_held(&file.path)? {
                files.push(file);
            }
        }
        let mut deliveries = self.deliveries(files).await?;
        if let Some(correction) = &rules.correction {
            for delivery in deliveries.values_mut() {
                delivery.loaded.retain(|name| !correction.replaced.contains(name));
            }
        }
        let repeating = deliveries.values().filter(|delivery| !delivery.repetitions().is_empty()).count();
        for (condition, delivery) in &deliveries {
            let repetitions = delivery.repetitions();
            let may_be_unusual = rules.single_file_snapshots.is_none()
                && repeating == 1
                && !repetitions.is_empty()
                && delivery.loaded.len() < 2;
            if is_single || may_be_unusual && self.had_single_files(condition, deliveries.len() > 1).await? {
                for (file, first) in repetitions {
                    if rules.holds_repeated_snapshots() {
                        let text = format!("its snapshot already has the file '{first}'");
                        found.held.push((file.path.clone(), Note::new(Code::REPEATED_SNAPSHOT, text)));
                    } else {
                        found.warnings.push(self.doubling_note(file, first));
                    }
                }
            } else if is_whole_job && load.options.on_change != Some(OnChange::Append) {
                found.warnings.extend(self.removed_parts(delivery).await?);
            }
        }
        Ok(found)
    }

    fn doubling_note(&self, file: &JobFile, first: &str) -> Note {
        let text = format!(
            "its rows were added to those of '{first}', although earlier snapshots had one file each; if it corrects \
             that file, run {}; SINGLE_FILE_SNAPSHOTS = TRUE in the COPY holds such files, and FALSE accepts them",
            self.revert_statement(first)
        );
        Note::new(Diagnostic::from(Code::REPEATED_SNAPSHOT).with_file(&file.name), text)
            .naming_file(&file.name)
    }

    fn revert_statement(&self, name: &str) -> String {
        let table = quote::qualified(self.sampler.table_name.splitn(2, '.'));
        format!("REVERT FILE {} IN {table}", quote::literal(name))
    }

    /// A rerun overwrites a part, or leaves none of the earlier ones. Parts that expire one by one do neither.
    async fn removed_parts(&self, delivery: &Delivery) -> Result<Vec<Note>> {
        let Some(claimed) = delivery.claimed.first() else { return Ok(Vec::new()) };
        let overwrites = delivery.kept().count() < delivery.loaded.len();
        let mut removed = Vec::new();
        for name in delivery.kept().take(MAX_CHECKED_PARTS) {
            let path = sibling_path(claimed, name);
            let is_expected = self.live_load(&path)?.is_some_and(|load| !load.purged);
            let head = if is_expected { self.sampler.source.store.head(&path).await.err() } else { None };
            if head.is_some_and(|error| error.kind() == ErrorKind::NotFound) {
                removed.push(name);
            } else if !overwrites {
                return Ok(Vec::new());
            }
        }
        let note = |name: &String| {
            let text = format!(
                "it is gone, but its snapshot was written again and still has its rows; unless it returns, run {}",
                self.revert_statement(name)
            );
            Note::new(Diagnostic::from(Code::REMOVED_PART).with_file(name), text).naming_file(name)
        };
        Ok(removed.into_iter().take(MAX_REMOVED_PARTS).map(note).collect())
    }

    fn live_load(&self, path: &str) -> Result<Option<LoadedBy>> {
        let view = self.sampler.context.replica.local();
        let ledger =
            StoreLedger::open(&*view, &self.table, std::slice::from_ref(&self.sampler.source.identity))?;
        Ok(ledger.loads(&*view, path)?.into_iter().find(|load| load.is_live()).map(|load| load.by))
    }

    /// By the conditions of their snapshots. Files without a row belong to none.
    async fn deliveries(&self, mut files: Vec<JobFile>) -> Result<BTreeMap<String, Delivery>> {
        files.sort_by_key(|file| Reverse((file.version.last_modified_ms, file.name.len())));
        let sample = |file: JobFile| async move {
            let entry = FileEntry { path: file.path.clone(), version: file.version.clone() };
            let row = self.sampler.first_valid_row(&entry).await?;
            Ok::<_, Error>((row.and_then(|row| self.condition_of(&row)), file))
        };
        let mut samples = stream::iter(files).map(sample).buffered(CONCURRENT_SAMPLES).boxed();
        let mut deliveries: BTreeMap<String, Delivery> = BTreeMap::new();
        while let Some((condition, file)) = samples.try_next().await? {
            if let Some(condition) = condition {
                deliveries.entry(condition).or_default().claimed.push(file);
            }
        }
        let conditions: Vec<String> = deliveries.keys().cloned().collect();
        for conditions in conditions.chunks(SNAPSHOTS_PER_QUERY) {
            let cases: String = conditions
                .iter()
                .zip(0..)
                .map(|(condition, n)| format!(" WHEN {condition} THEN {n}"))
                .collect();
            let sql = format!(
                "SELECT DISTINCT CASE{cases} END AS n, \"source$file\" FROM \"{RELATION}\" \
                 WHERE ({}) AND \"source$file\" IS NOT NULL",
                conditions.join(" OR ")
            );
            for row in self.query(sql).await? {
                let condition = row[0].parse().ok().and_then(|index: usize| conditions.get(index));
                if let Some(delivery) = condition.and_then(|condition| deliveries.get_mut(condition)) {
                    delivery.loaded.insert(row[1].clone());
                }
            }
        }
        Ok(deliveries)
    }

    fn condition_of(&self, row: &RecordBatch) -> Option<String> {
        let mut comparisons = Vec::new();
        for name in &self.sequence {
            let column = row.column_by_name(name).filter(|column| column.is_valid(0))?;
            let value = array_value_to_string(column, 0).ok()?;
            let value = if column.data_type().is_integer() { value } else { quote::worker_literal(&value) };
            comparisons.push(format!("{} = {value}", quote::name(name)));
        }
        Some(comparisons.join(" AND "))
    }

    /// Whether the other recent snapshots have one file each. There must be one, unless the job `has_others`.
    async fn had_single_files(&self, condition: &str, has_others: bool) -> Result<bool> {
        let columns: Vec<String> = self.sequence.iter().map(|name| quote::name(name)).collect();
        let sql = format!(
            "SELECT count(DISTINCT \"source$file\") AS n FROM \"{RELATION}\" WHERE NOT ({condition}) \
             GROUP BY {} ORDER BY {} DESC LIMIT {EARLIER_SNAPSHOTS}",
            columns.join(", "),
            columns.join(" DESC, ")
        );
        let counts = self.query(sql).await?.concat();
        Ok((has_others || !counts.is_empty())
            && counts.iter().all(|count| matches!(count.as_str(), "0" | "1")))
    }

    async fn query(&self, sql: String) -> Result<Vec<Vec<String>>> {
        let mut rows = Vec::new();
        if self.sampler.metadata.current_snapshot().is_none() {
            return Ok(rows);
        }
        let RowSampler { context, group, .. } = *self.sampler;
        query_table(context, group, current_version(&self.table), sql, Vec::new(), |batch| {
            for row in 0..batch.num_rows() {
                let cells = batch.columns().iter().map(|column| array_value_to_string(column, row));
                rows.push(cells.collect::<Result<_, _>>()?);
            }
            Ok(())
        })
        .await?;
        Ok(rows)
    }
}

/// The path of another file in the stage of `file`.
fn sibling_path(file: &JobFile, name: &str) -> String {
    format!("{}{name}", file.path.strip_suffix(&file.name).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use stevedore_types::file_identity::FileVersion;

    use super::*;

    #[test]
    fn only_the_first_file_of_a_snapshot_and_its_replacement_are_no_repetitions() {
        let version = FileVersion { size: 1, etag: None, version: None, last_modified_ms: 0 };
        let file =
            |name: &str| JobFile { path: name.to_owned(), name: name.to_owned(), version: version.clone() };
        for (loaded, claimed, expected) in [
            ("", "a", ""),
            ("a", "a", ""),
            ("a", "b", "b:a"),
            ("a", "b a", "b:a"),
            ("", "c b a", "b:c a:c"),
            ("a b", "b", ""),
        ] {
            let delivery = Delivery {
                claimed: claimed.split_whitespace().map(file).collect(),
                loaded: loaded.split_whitespace().map(str::to_owned).collect(),
            };
            let found: Vec<String> =
                delivery.repetitions().iter().map(|(file, first)| format!("{}:{first}", file.name)).collect();
            assert_eq!(found.join(" "), expected, "{loaded}; {claimed}");
        }
    }
}
