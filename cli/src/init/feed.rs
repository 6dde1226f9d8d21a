//! Decides the columns, the keyed table and the load rules of one table from its kind, its sample and the user's choices.

use stevedore_detect::feed::{DatePattern, Feed, MARKER};
use stevedore_parser::quote;
use stevedore_types::drift::EMPTY_COLUMN;
use stevedore_types::file_format::ChangeFormat;
use stevedore_types::quote::shell_word;
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::choices::{Choices, Decision};
use super::deletes;
use super::existing_table::ExistingTable;
use super::file_order::{OrderedFiles, Sequence, is_part};
use super::flags::{FileOrder, Kind};
use super::keys::{self, Uniqueness};
use super::names::Names;
use super::producers::settings::{self, Partitions, Settings};
use super::producers::starts_full_load;
use super::reserved_names;
use super::sample::{Sample, query};
use super::source::{Source, data_paths};
use crate::client::Client;
use crate::load::KeyOptions;
use crate::load::tables::grouping::TableFiles;

pub(super) const DATE_COLUMN: &str = "_file_date";
/// The sequence of a directory that is overwritten. It is constant, because each run replaces the rows of the one before.
pub(super) const SNAPSHOT_COLUMN: &str = "_snapshot";
/// The files whose sequences are compared.
const MAX_COMPARED_FILES: usize = 8;

/// A sampled table that has no script yet.
pub(super) struct NewTable<'a> {
    pub(super) files: &'a TableFiles,
    pub(super) names: Names,
    pub(super) sample: Sample,
    pub(super) choices: Choices,
    pub(super) existing: Option<ExistingTable>,
}

pub(super) async fn design(
    client: &Client,
    source: &Source,
    table: &NewTable<'_>,
    kind: Kind,
) -> Result<Decision<Feed>> {
    let sample = &table.sample;
    let feed = Feed {
        notes: sample.notes.clone(),
        target_columns: sample.target_columns.clone(),
        ..Feed::new(source.pipe_files(table.files), sample.format.shown(), sample.columns.clone())
            .remembering(&sample.format)
    };
    let mut designer = Designer { client, source, table, paths: data_paths(table.files), feed };
    let mut proposals = Vec::new();
    let choices = &table.choices;
    if kind == Kind::Changes && choices.key.is_empty() {
        proposals.push(
            keys::propose(client, sample, &table.files.name, &choices.sequence_by, designer.largest_file())
                .await?,
        );
    }
    let has_one_name = table.files.selection.rest.as_deref() == Some("");
    let needs_file_order = kind != Kind::Append
        && choices.sequence_by.is_empty()
        && sample.producer.is_none()
        && !has_one_name
        && !(kind == Kind::Snapshots && designer.is_overwritten_directory());
    if needs_file_order && choices.file_order.is_none() {
        proposals.push(FileOrder::propose(&designer.paths, kind)?);
    }
    if kind == Kind::Changes && sample.producer.is_none() && choices.delete_when.is_none() {
        proposals.extend(deletes::propose(&sample.columns.list));
    }
    if !proposals.is_empty() {
        return Ok(Decision::Proposed(proposals));
    }
    let order = choices.file_order.as_ref().filter(|_| needs_file_order);
    let ordered = order.map(|order| order.apply(&designer.paths, kind)).transpose()?;
    match kind {
        Kind::Append => designer.append_files(),
        Kind::Changes => designer.follow_changes(ordered.as_ref()).await?,
        Kind::Snapshots => designer.follow_snapshots(ordered.as_ref()).await?,
    }
    let Designer { mut feed, paths, .. } = designer;
    // Changes have a rule of their own.
    if sample.has_open_end && kind != Kind::Changes {
        feed.add_rule("ON_WARNING = SKIP_FILE", "A value after the last delimiter of a line holds its file.");
    }
    if sample.has_chosen_records && kind != Kind::Changes {
        feed.skip_other_arrays();
    }
    feed.wait_for_markers(&source.markers, &table.files.selection.directory, &paths);
    // A replicated table gets files only when it changes.
    let scheduled_paths = if sample.producer.is_none() { paths.as_slice() } else { &[] };
    match &choices.file_order {
        Some(FileOrder::Date(pattern)) => feed.alert_when_idle(Some(pattern), scheduled_paths),
        _ => feed.alert_when_idle(None, scheduled_paths),
    }
    match &table.existing {
        Some(existing) => existing.complete(&mut feed, kind != Kind::Append)?,
        None => feed.rename_reserved_columns()?,
    }
    Ok(Decision::Made(feed))
}

struct Designer<'a> {
    client: &'a Client,
    source: &'a Source,
    table: &'a NewTable<'a>,
    /// At least one.
    paths: Vec<&'a str>,
    feed: Feed,
}

impl<'a> Designer<'a> {
    fn append_files(&mut self) {
        self.feed.append_files();
        if let Some(own_table) = &self.table.names.change_table {
            self.feed
                .keyed_comments
                .push("Every row of the table above, and every correction of it.".to_owned());
            self.feed.notes.push(format!(
                "rows are stored twice: files load into {own_table}, where they can be corrected, and the external table follows it"
            ));
        }
    }

    /// It is the most likely one to be a full load.
    fn largest_file(&self) -> &'a str {
        let table = self.table.files;
        let sizes = table
            .files
            .iter()
            .filter_map(|file| Some((file.size, file.path.strip_prefix(&table.selection.directory)?)));
        sizes.filter(|(_, path)| self.paths.binary_search(path).is_ok()).max().map_or("", |(_, path)| path)
    }

    /// Whether the parts have one marker, and no dates, as Spark writes them in the mode `overwrite`.
    fn is_overwritten_directory(&self) -> bool {
        let has_dates = match &self.table.choices.file_order {
            Some(FileOrder::Date(pattern)) => self.paths.iter().all(|path| pattern.split(path).is_some()),
            _ => !DatePattern::detect(&self.paths).is_empty(),
        };
        let is_marked_part =
            |path: &&str| is_part(path) && self.source.delivery_of(self.table.files, path) == Some("");
        self.table.choices.sequence_by.is_empty() && !has_dates && self.paths.iter().all(is_marked_part)
    }

    /// Whether the sample shows one file for each snapshot, and no marker says which files belong together.
    async fn has_single_files(
        &self,
        ordered: Option<&OrderedFiles<'_>>,
        sequence: &[String],
    ) -> Result<bool> {
        if sequence.is_empty()
            || self.paths.iter().any(|path| self.source.delivery_of(self.table.files, path).is_some())
        {
            return Ok(false);
        }
        if let Some(ordered) = ordered {
            return Ok(ordered.has_single_files());
        }
        let paths = &self.paths[self.paths.len().saturating_sub(MAX_COMPARED_FILES)..];
        Ok(keys::count_sequences(self.client, &self.table.sample, sequence, paths).await? == paths.len())
    }

    async fn follow_changes(&mut self, ordered: Option<&OrderedFiles<'_>>) -> Result<()> {
        let NewTable { sample, choices, .. } = self.table;
        let producer = sample.producer;
        let names_time = sample.format.has_option("CHANGE_TIME_FIELD");
        if let Some(producer) = producer
            && (choices.file_order.is_some()
                || !choices.sequence_by.is_empty() && !names_time
                || choices.delete_when.is_some())
        {
            let flags = if names_time { "--file-order" } else { "--sequence-by, --file-order" };
            return Err(Error::invalid(format!("changes from {producer} state their own order and deletes"))
                .hint(format!("omit {flags} and --delete-when")));
        }
        let key = self.resolve_columns("--key", &choices.key)?;
        let full_load = self.paths.iter().copied().find(|path| starts_full_load(path));
        let (path, uniqueness) = match (producer, full_load) {
            (Some(ChangeFormat::Dms), Some(path)) => (path, Uniqueness::Snapshot),
            (Some(ChangeFormat::Dms) | None, _) => (self.largest_file(), Uniqueness::Nowhere),
            (Some(_), _) => (self.paths.first().copied().unwrap_or_default(), Uniqueness::LogPosition),
        };
        self.feed.keyed_comments.push("The latest change of each key.".to_owned());
        let has_partitions = self.check_producer(&key).await?;
        self.check_key(&key, &[path], uniqueness).await?;
        self.feed.required.extend_from_slice(&key);
        let mut sequence_by = Vec::new();
        if producer.is_some() {
            self.feed.required.extend(["_sequence", "_deleted"].map(str::to_owned));
        } else {
            sequence_by = self.choose_sequence(ordered)?;
            self.check_deletes().await?;
        }
        // Without a resynchronization, the rows of a second full load would lose to older changes.
        let accepts_reused_names = match (producer, full_load) {
            (Some(ChangeFormat::Dms), Some(path)) => self.has_resync(path).await?,
            (Some(ChangeFormat::Dms) | None, _) => false,
            (Some(_), _) => true,
        };
        if accepts_reused_names {
            self.feed.add_rule("ON_CHANGE = APPEND", "New content under a loaded name adds its changes.");
        } else {
            self.feed.add_rule("ON_CHANGE = ERROR", "New content under a loaded name is held.");
        }
        self.feed.add_rule(
            "ON_WARNING = SKIP_FILE EXCEPT (duplicate_content)",
            "A copy of another file loads, because changes can repeat.",
        );
        if producer == Some(ChangeFormat::Dms) {
            self.feed.pipe_comments.push(
                "If a full load has several files, set SETTLE_TIME above the time between two of them."
                    .to_owned(),
            );
        }
        let delete_when =
            choices.delete_when.clone().filter(|condition| !condition.eq_ignore_ascii_case("false"));
        let delete_when = delete_when.or(producer.map(|_| ChangeFormat::DELETED.to_owned()));
        let options =
            reserved_names::rename_in(KeyOptions { key, sequence_by, delete_when, with_ties: false })?;
        let resync_scope = has_partitions.then_some(ChangeFormat::SOURCE_TABLE);
        self.feed.keyed_clauses =
            options.clauses_with_scope(producer.map(ChangeFormat::as_str), resync_scope);
        Ok(())
    }

    /// Returns whether the table needs to know the partition of each change.
    async fn check_producer(&mut self, key: &[String]) -> Result<bool> {
        let NewTable { sample, files, .. } = self.table;
        if sample.producer == Some(ChangeFormat::Dms) {
            settings::check_full_load(self.client, sample, &self.paths).await?;
        }
        if sample.producer != Some(ChangeFormat::Debezium) {
            return Ok(false);
        }
        let settings = Settings::new(self.client, sample, settings::examined_paths(files, &self.paths));
        settings.check_positions(key).await?;
        for name in settings.snapshot_columns(&self.feed.optional).await? {
            self.feed.optional.retain(|optional| *optional != name);
            self.feed.notes.push(format!(
                "only snapshots have '{name}', which may be a generated column; changes are held until you remove it from the \
                 topic and this script, or accept NULL there with DEFAULT NULL"
            ));
        }
        let Partitions { are_present: has_partitions, parent } = settings.partitions(&files.name).await?;
        if let Some(parent) = parent {
            self.feed.notes.push(format!(
                "snapshots read {parent} besides its partitions; add it to table.exclude.list, because a TRUNCATE of a \
                 partition keeps the rows that only a snapshot of {parent} has sent"
            ));
        }
        if has_partitions {
            self.feed.required.push(ChangeFormat::SOURCE_TABLE.to_owned());
            self.feed
                .keyed_comments
                .push("A snapshot or truncation replaces the rows of its own partition.".to_owned());
        } else {
            self.feed.columns.retain(|column| !column.has_name(ChangeFormat::SOURCE_TABLE));
        }
        Ok(has_partitions)
    }

    async fn has_resync(&self, full_load: &str) -> Result<bool> {
        let sql = format!(
            "SELECT 1 FROM {} WHERE _resync IS NOT NULL LIMIT 1",
            self.table.sample.relation(&[full_load])
        );
        Ok(!query(self.client, &sql).await?.is_empty())
    }

    async fn check_deletes(&mut self) -> Result<()> {
        let columns = &self.table.sample.columns.list;
        let Some(condition) = &self.table.choices.delete_when else {
            if let Some(Column { name, .. }) = deletes::possible_marker(columns) {
                self.feed.notes.push(format!(
                    "no change deletes a row; if '{name}' marks deletes, add DELETE WHEN to the script"
                ));
            }
            return Ok(());
        };
        // A column of the condition cannot change its type.
        let text = condition.to_lowercase();
        self.feed.attributes.provisional.retain(|name| !text.contains(name.as_str()));
        let row: Vec<String> = columns
            .iter()
            .map(|column| format!("NULL::{} AS {}", column.ty, quote::name(&column.name)))
            .collect();
        let sql = format!("SELECT 1 FROM (SELECT {}) WHERE ({condition})", row.join(", "));
        query(self.client, &sql).await.map(drop).map_err(|error| error.context("--delete-when"))
    }

    /// The keyed table has no ON, with which it would keep the keys that a newer snapshot lacks.
    async fn follow_snapshots(&mut self, ordered: Option<&OrderedFiles<'_>>) -> Result<()> {
        let NewTable { sample, choices, .. } = self.table;
        if sample.producer.is_some() {
            return Err(
                Error::invalid("files with a CHANGE_FORMAT are not snapshots").hint("use --kind changes")
            );
        }
        self.feed.keyed_comments.push("The rows of the newest snapshot.".to_owned());
        let is_overwritten = self.is_overwritten_directory();
        let mut sequence_by = self.choose_sequence(ordered)?;
        if is_overwritten {
            self.feed.add_computed_column(SNAPSHOT_COLUMN, SqlType::Int32, "0".to_owned())?;
            self.feed.required.push(SNAPSHOT_COLUMN.to_owned());
            self.feed
                .keyed_comments
                .push(format!("Each run overwrites the directory, and takes effect with its {MARKER}."));
            sequence_by = vec![SNAPSHOT_COLUMN.to_owned()];
        }
        if !choices.sequence_by.is_empty() {
            keys::require_one_sequence(self.client, sample, &sequence_by, self.largest_file()).await?;
        }
        let has_single_files = self.has_single_files(ordered, &sequence_by).await?;
        if has_single_files {
            self.feed.add_rule(
                "SINGLE_FILE_SNAPSHOTS = TRUE",
                "A second file for a snapshot is held, until you say whether it is a correction or another part.",
            );
        } else if let Some(ordered) = ordered {
            self.check_parts(ordered)?;
        }
        let key = self.resolve_columns("--key", &choices.key)?;
        if !key.is_empty() {
            let mut paths = match ordered.and_then(|ordered| ordered.deliveries.last()) {
                Some(newest) => newest.clone(),
                None if is_overwritten => self.paths.clone(),
                None => vec![self.largest_file()],
            };
            if has_single_files {
                paths.truncate(1);
            }
            self.check_key(&key, &paths, Uniqueness::Snapshot).await?;
            self.feed.checked_key.clone_from(&key);
        }
        self.feed.add_rule(
            "ON_CHANGE = REPLACE",
            "New content under a loaded name replaces its rows. A copy of an earlier snapshot loads.",
        );
        let mut options = KeyOptions { sequence_by, with_ties: true, ..KeyOptions::default() };
        // Its present file would be held otherwise.
        if choices.allow_empty || !sample.has_rows && choices.sequence_by.is_empty() {
            self.feed.add_column(EMPTY_COLUMN, SqlType::Boolean)?;
            self.feed.add_rule(
                &format!("EMPTY_FILE_COLUMN = {EMPTY_COLUMN}"),
                "A snapshot without rows empties the table.",
            );
            options.delete_when = Some(EMPTY_COLUMN.to_owned());
            if !choices.allow_empty {
                self.feed.notes.push(format!(
                    "the table has no rows, so any later file without rows empties it; its column {EMPTY_COLUMN} serves that"
                ));
            }
        } else {
            self.feed.required.extend(key);
            self.feed.pipe_comments.push("A file without rows is held.".to_owned());
        }
        self.feed.keyed_clauses = reserved_names::rename_in(options)?.clauses(None);
        Ok(())
    }

    /// Files of one date form one snapshot, which is wrong if the producer delivers twice a day.
    fn check_parts(&mut self, ordered: &OrderedFiles<'_>) -> Result<()> {
        let marker_of = |path: &str| self.source.delivery_of(self.table.files, path).map(str::to_owned);
        let mut pairs = ordered.deliveries.iter().flat_map(|files| files.windows(2));
        if let Some([first, second]) = pairs.clone().find(|pair| marker_of(pair[0]) != marker_of(pair[1])) {
            return Err(Error::invalid(format!(
                "'{first}' and '{second}' have the same date, but not the same {MARKER}"
            ))
            .hint("add the time to --file-order, as in YYYY-MM-DD/HH24"));
        }
        if let Some([first, second]) = pairs.find(|pair| marker_of(pair[0]).is_none()) {
            self.feed.notes.push(format!(
                "'{first}' and '{second}' are parts of one snapshot; without a {MARKER} file, the table is incomplete until all parts have loaded"
            ));
        }
        Ok(())
    }

    /// Returns the columns of SEQUENCE BY.
    fn choose_sequence(&mut self, ordered: Option<&OrderedFiles<'_>>) -> Result<Vec<String>> {
        let columns = match ordered.map(|ordered| &ordered.sequence) {
            None => {
                let columns = self.resolve_columns("--sequence-by", &self.table.choices.sequence_by)?;
                for column in columns.iter().filter_map(|name| self.table.sample.column(name)) {
                    if column.ty == SqlType::String {
                        self.feed.notes.push(format!(
                            "the sequence '{}' is VARCHAR, in which 10 sorts before 9",
                            column.name
                        ));
                    }
                }
                columns
            }
            Some(Sequence::Path) => Vec::new(),
            Some(Sequence::Partition(name)) => {
                self.resolve_columns("--sequence-by", std::slice::from_ref(name))?
            }
            Some(Sequence::Computed(pattern)) => {
                let expression = pattern.in_sql(self.feed.files.stage_and_prefix().1);
                self.feed.add_computed_column(DATE_COLUMN, pattern.sql_type(), expression)?;
                vec![DATE_COLUMN.to_owned()]
            }
        };
        if let Some(ordered) = ordered {
            let basis = if columns.is_empty() { "path" } else { "date" };
            self.feed
                .keyed_comments
                .push(format!("Files are ordered by {basis}. In the sample, {}.", ordered.describe()));
        }
        self.feed.required.extend_from_slice(&columns);
        Ok(columns)
    }

    /// Returns the names as the files spell them.
    fn resolve_columns(&self, flag: &str, names: &[String]) -> Result<Vec<String>> {
        let sample = &self.table.sample;
        let mut resolved = Vec::new();
        for name in names {
            let missing = |problem: &str| {
                Error::invalid(format!("{problem} '{name}'")).hint(format!(
                    "add {flag} {}=COLUMNS; the columns are {}",
                    self.table.files.name,
                    Column::in_sql(&sample.columns.list)
                ))
            };
            let column = sample.column(name).ok_or_else(|| missing("the files have no column"))?;
            if sample.columns.optional.contains(&column.name) {
                return Err(missing("some files lack the column").hint(format!(
                    "choose other columns with {flag}; if it was renamed, run init on a glob of the files that have '{name}', \
                     then add its other name to ALIASES, and remove the pipe's PATTERN"
                )));
            }
            if !keys::is_comparable(column) {
                return Err(Error::invalid(format!(
                    "column '{name}' is {}, which {flag} does not accept",
                    column.ty
                ))
                .hint("give it an exact type with --types"));
            }
            if !resolved.contains(&column.name) {
                resolved.push(column.name.clone());
            }
        }
        Ok(resolved)
    }

    async fn check_key(&mut self, key: &[String], paths: &[&str], uniqueness: Uniqueness) -> Result<()> {
        match keys::find_violation(self.client, &self.table.sample, key, paths, uniqueness).await {
            Ok(None) => {}
            Ok(Some(violation)) => {
                return Err(Error::bad_data(violation).hint(format!(
                    "correct the file, or add --key {}=COLUMNS",
                    shell_word(&self.table.files.name)
                )));
            }
            // A query infers types from fewer records than the planner, so it can fail on files that load.
            Err(error) => {
                self.feed.notes.push(format!("the key was not checked: {}", error.message_with_context()))
            }
        }
        Ok(())
    }
}
