//! EXPLAIN COPY INTO: what a COPY would do and what is wrong with it, without running it.
//!
//! Takes the parsed COPY and the problems with its options. Returns one table, in sections: all problems that can be found up
//! front, the statement's properties, the files by status, the columns, and the files by name. It asks the binder and the selector
//! of COPY, and a worker inspects the first few files. Never claims, records or writes anything. A problem with the statement is
//! reported as a row, never as an error.

use std::collections::BTreeMap;

use arrow::array::{Array, AsArray, RecordBatch};
use futures::{FutureExt, TryStreamExt};
use stevedore_bind::columns::statements::EXPLAIN_COPY;
use stevedore_bind::execution::Execution;
use stevedore_bind::names::qualified;
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_bind::session::settings::group_of;
use stevedore_cluster::workers::WorkerCapacity;
use stevedore_jobs::planner::copy_questions::CopyQuestion;
use stevedore_jobs::planner::planning::pack_rule;
use stevedore_jobs::planner::slices::{PackFile, pack};
use stevedore_jobs::planner::slots;
use stevedore_jobs::planner::splitting::{can_split_under, split_rule};
use stevedore_jobs::planner::spread::{Spread, fitted};
use stevedore_jobs::selector::{Load, Prediction, Preview, Purpose};
use stevedore_parser::ast::{ColumnRef, CopyInto, CopySource, TransformItem, duration_text};
use stevedore_state::jobs::{JobFile, SkipReason};
use stevedore_state::result::ClaimOutcome;
use stevedore_tables::stores::{LocationPlan, SourcePlan};
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_identity::FileEntry;
use stevedore_types::ids::FileIndex;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::splitting::work_factor;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use super::bind::{BoundCopy, CopyParts, Problems};
use crate::core::Engine;

/// The maximum number of files shown by name for each status.
const MAX_DISPLAYED: usize = 100;
/// The number of files inspected.
const SAMPLED_FILES: usize = 8;
/// An inspected file up to this size is read whole, for values that change the type of a column.
const MAX_CHECKED_BYTES: u64 = 64 << 20;
/// The maximum number of files inspected for columns that the table lacks.
const MAX_EVOLUTION_FILES: usize = 10_000;

/// The statuses of files, in the order in which they are shown.
const STATUSES: &[(&str, &str)] = &[
    ("new", "would be loaded"),
    ("held", "would load no row, because of a warning or of its delivery"),
    ("already_loaded", "already loaded: skipped"),
    ("changed", "already loaded, with different content: skipped"),
    ("claimed", "another job is loading it: skipped"),
    ("empty", "empty: skipped"),
    ("over_max_files", "MAX_FILES was reached: left for the next COPY"),
    ("rejected", "an earlier COPY rejected it, and nothing has changed since: skipped"),
    ("reverted", "this version was reverted: skipped"),
];

/// The rows of the result.
#[derive(Debug, Default)]
struct Report {
    problems: Problems,
    facts: Vec<Vec<Value>>,
    columns: Vec<Vec<Value>>,
    files: Vec<Vec<Value>>,
}

impl Report {
    fn fact(&mut self, name: &str, number: Option<u64>, detail: Option<String>) {
        self.facts.push(vec!["statement".into(), name.into(), Value::Null, number.into(), detail.into()]);
    }

    fn column(&mut self, name: &str, status: &str, place: Option<u64>, detail: String) {
        self.columns.push(vec!["column".into(), name.into(), status.into(), place.into(), detail.into()]);
    }

    fn finish(self) -> Result<Execution> {
        let Self { problems, facts, columns, files } = self;
        let mut rows: Vec<Vec<Value>> = Vec::new();
        for (part, error) in &problems.0 {
            let row = vec![
                "problem".into(),
                (*part).into(),
                "error".into(),
                Value::Null,
                problem_text(error).into(),
            ];
            // Two checks may find the same problem.
            if !rows.contains(&row) {
                rows.push(row);
            }
        }
        rows.extend([facts, columns, files].into_iter().flatten());
        Execution::rows(EXPLAIN_COPY, &rows)
    }
}

/// A displayed file: its name, its size and a remark.
type ListedFileRow = (String, u64, Option<String>);

/// The files of a listing, grouped by what the COPY would do with them.
#[derive(Debug, Default)]
struct ListingSummary {
    counts: BTreeMap<&'static str, (u64, u64)>,
    shown: BTreeMap<&'static str, Vec<ListedFileRow>>,
    packed: Vec<PackFile>,
    spread: Spread,
    first: Vec<FileEntry>,
    notes: Vec<String>,
}

impl ListingSummary {
    async fn predict(load: &Load, bound: &BoundCopy, problems: &mut Problems) -> Result<Self> {
        let mut found = Self::default();
        let inspected = if bound.plan.evolution.is_some() { MAX_EVOLUTION_FILES } else { SAMPLED_FILES };
        let mut loaded = Vec::new();
        let mut preview = Preview::open(load).await?;
        while let Some((file, screened)) = preview.next().await? {
            let Some(reason) = screened.skip else { continue };
            let detail = match screened.outcome {
                ClaimOutcome::ClaimedBy(job) => Some(format!("by job {job}")),
                _ => None,
            };
            found.add(reason.as_str(), load.source.name_of(&file.path), file.version.size, detail);
            if matches!(reason, SkipReason::AlreadyLoaded | SkipReason::Changed) && loaded.len() < inspected {
                loaded.push(file);
            }
        }
        let Prediction { files, held, replacing, problems: errors, notes } = preview.finish().await?;
        errors.into_iter().for_each(|error| problems.add("files", error));
        found.notes = Note::texts(notes);
        let rule = split_rule(&bound.plan);
        for JobFile { path, name, version } in files.iter() {
            if let Some(note) = held.get(path) {
                found.add(
                    "held",
                    name,
                    version.size,
                    Some(format!("{}: {note}", note.diagnostic.code.as_str())),
                );
                continue;
            }
            let detail =
                replacing.contains(path).then(|| "would replace the rows of its earlier version".to_owned());
            found.add("new", name, version.size, detail);
            let work = version.size.saturating_mul(work_factor(rule.format, path));
            found.spread.add(name, work, rule.obstacle(path, version));
            let file = FileEntry { path: path.clone(), version: version.clone() };
            let splittable = load.options.lets_files_span_slices() && can_split_under(rule, &file);
            found.packed.push(PackFile {
                file: FileIndex(found.packed.len() as u32),
                size: version.size,
                splittable,
            });
            if found.first.len() < inspected {
                found.first.push(file);
            }
        }
        if found.first.is_empty() {
            // If no file is new, previously loaded files still show what the columns are.
            found.first = loaded;
        }
        Ok(found)
    }

    fn add(&mut self, status: &'static str, name: &str, size: u64, detail: Option<String>) {
        let (count, bytes) = self.counts.entry(status).or_default();
        *count += 1;
        *bytes = bytes.saturating_add(size);
        let shown = self.shown.entry(status).or_default();
        if shown.len() < MAX_DISPLAYED {
            shown.push((name.to_owned(), size, detail));
        }
    }
}

impl Engine {
    pub(crate) async fn explain_copy(
        &self,
        handle: &StatementHandle,
        copy: &CopyInto,
        problems: Vec<Error>,
    ) -> Result<Execution> {
        let mut report = Report::default();
        problems.into_iter().for_each(|error| report.problems.add("options", error));
        let parts = self.resolve_copy(handle, copy, &mut report.problems).await?;
        let (database, _) = qualified(handle, &copy.table);
        report.fact("table", None, Some(format!("{database}.{}", copy.table.name)));
        statement_section(&mut report, copy, &parts);
        if let Some(bound) = self.plan_copy(handle, copy, parts, &mut report.problems).await?
            && let Err(error) = self.explain_load(handle, &mut report, copy, bound).await
        {
            report.problems.add("files", error);
        }
        report.finish()
    }

    async fn explain_load(
        &self,
        handle: &StatementHandle,
        report: &mut Report,
        copy: &CopyInto,
        bound: BoundCopy,
    ) -> Result<()> {
        let problems = &mut report.problems;
        if let Some(external) = &bound.table.external {
            problems.check("table", external.check_writable());
        }
        let Some(group) = problems.check("workers", handle.group()) else { return Ok(()) };
        let Some(metadata) = problems.check("table", self.tables.metadata_of(&bound.table).await) else {
            return Ok(());
        };
        let schema = TableSchema::from_metadata(&metadata)?;
        for column in schema.columns.iter().filter(|column| !column.nullable && column.default.is_none()) {
            if !bound.plan.field_ids.contains(&column.id) {
                let message = format!(
                    "column '{}' is NOT NULL without a DEFAULT, and nothing is loaded into it",
                    column.name
                );
                problems.add("columns", Error::invalid(message));
            }
        }
        let mut load = self.previewed_load(handle, &bound, Purpose::Explanation).await?;
        load.options.rejects =
            problems.check("options", self.existing_rejects(handle, &bound.options).await).flatten();
        let found = ListingSummary::predict(&load, &bound, problems).await?;
        self.files_section(report, &found, &group, |fleet| slots::for_table(fleet, &metadata)).await;
        self.columns_section(handle, report, bound, copy, &schema, &found).await;
        Ok(())
    }

    async fn files_section(
        &self,
        report: &mut Report,
        found: &ListingSummary,
        group: &WorkerGroup,
        for_load: impl FnOnce(WorkerCapacity) -> WorkerCapacity,
    ) {
        let (files, bytes) = found.counts.get("new").copied().unwrap_or_default();
        report.fact("files", Some(files), Some("to load".to_owned()));
        report.fact("bytes", Some(bytes), Some("to read".to_owned()));
        let (workers, slots) =
            report.problems.check("workers", self.workers.size(group).await).unwrap_or_default();
        let fleet = for_load(WorkerCapacity { workers: u32::try_from(workers).unwrap_or(u32::MAX), slots });
        let rule = fitted(pack_rule(&self.scheduling, fleet), bytes, found.spread.work());
        let slices = pack(&found.packed, rule).len() as u64;
        report.fact("slices", Some(slices), Some("units of work for the workers".to_owned()));
        let portion_bytes = rule.lane_bytes.map(|_| self.scheduling.portion_bytes());
        if let Some((max, cause)) = found.spread.limit(files, slices, portion_bytes) {
            report.fact("parallelism", Some(max), Some(format!("workers that the load can use, {cause}")));
        }
        let of_group = if group.is_default() { String::new() } else { format!(", warehouse {group}") };
        report.fact("workers", Some(workers as u64), Some(format!("{slots} slices at a time{of_group}")));
        for note in &found.notes {
            report.fact("note", None, Some(note.clone()));
        }
        for (status, meaning) in STATUSES {
            let Some((count, _)) = found.counts.get(status) else { continue };
            report.files.push(vec![
                "files".into(),
                Value::Null,
                (*status).into(),
                (*count).into(),
                (*meaning).into(),
            ]);
        }
        for (status, _) in STATUSES {
            for (name, size, detail) in found.shown.get(status).into_iter().flatten() {
                report.files.push(vec![
                    "file".into(),
                    name.clone().into(),
                    (*status).into(),
                    (*size).into(),
                    detail.clone().into(),
                ]);
            }
        }
    }

    async fn ask_worker(
        &self,
        bound: &BoundCopy,
        files: &[FileEntry],
        new_columns: &[Column],
        question: CopyQuestion,
    ) -> Result<Vec<RecordBatch>> {
        let spec = self.check_of(bound, files, new_columns, question).await?;
        let (_, batches) = self.workers.run(&group_of(&bound.plan.settings)?, &spec).await?;
        batches.try_collect().await
    }

    async fn columns_section(
        &self,
        handle: &StatementHandle,
        report: &mut Report,
        mut bound: BoundCopy,
        copy: &CopyInto,
        schema: &TableSchema,
        found: &ListingSummary,
    ) {
        let files = found.first.as_slice();
        let targets = &bound.plan.field_ids;
        if let CopySource::Transform(transform) = &copy.source {
            for (place, column) in (1..).zip(&schema.columns) {
                let item = targets.iter().position(|id| *id == column.id);
                let item = item.and_then(|item| transform.item_for(item, targets.len()));
                let (status, from) = match item {
                    Some(item) => ("transform", expression(item)),
                    None if transform.items.is_none() => ("transform", "*".to_owned()),
                    None => ("default", default_of(column)),
                };
                report.column(&column.name, status, Some(place), format!("{} <- {from}", column.ty));
            }
        }
        if files.is_empty() {
            return;
        }
        let sample = files.get(..SAMPLED_FILES).unwrap_or(files);
        let mut checked = sample.to_vec();
        checked.retain(|file| found.counts.contains_key("new") && file.version.size <= MAX_CHECKED_BYTES);
        let forecast = self.forecast(handle, copy, &mut bound, files, &checked).boxed().await;
        let new = report.problems.check("columns", forecast).unwrap_or_default();
        let (bound, files) = (&bound, sample);
        // A transform is compiled and tried on a row, because its types depend on the files.
        if matches!(copy.source, CopySource::Transform(_)) {
            let tried = self.ask_worker(bound, files, &new, CopyQuestion::Rows(Some(1))).await;
            if report.problems.check("columns", tried).is_none() {
                return;
            }
        }
        let described = self.ask_worker(bound, files, &new, CopyQuestion::Columns).await;
        let Some(batches) = report.problems.check("columns", described) else { return };
        let fixed = bound.fixed_table.as_ref().and_then(|metadata| TableSchema::from_metadata(metadata).ok());
        let mut changed: Vec<&Column> = fixed.iter().flat_map(|fixed| &fixed.columns).collect();
        changed.retain(|column| schema.column(&column.name).is_none_or(|old| old.ty != column.ty));
        changed.extend(&new);
        let mut place = 0;
        for batch in &batches {
            let text = |column: usize, row: usize| -> Option<String> {
                let texts = batch.columns().get(column)?.as_string_opt::<i32>()?;
                texts.is_valid(row).then(|| texts.value(row).to_owned())
            };
            for row in 0..batch.num_rows() {
                let [column, ty, source, source_type, status, problem] =
                    std::array::from_fn(|n| text(n, row));
                let status = status.unwrap_or_default();
                let Some(name) = column.as_deref().or(source.as_deref()) else {
                    // The problem is of one file, and names it. It does not matter for a file that is already loaded.
                    if found.counts.contains_key("new") {
                        report.problems.add("columns", Error::invalid(problem.unwrap_or_default()));
                    }
                    continue;
                };
                if let Some(problem) = problem {
                    report.problems.add("columns", Error::invalid(format!("column '{name}': {problem}")));
                }
                let from = [source.clone(), source_type].into_iter().flatten().collect::<Vec<_>>().join(" ");
                match (column, ty) {
                    (Some(column), Some(ty)) if changed.iter().any(|new| new.name == column) => {
                        place += 1;
                        let (status, detail) = match schema.column(&column) {
                            Some(_) => ("widened", "wider than in the table"),
                            None => ("added", "not in the table yet"),
                        };
                        report.column(&column, status, Some(place), format!("{ty}: {detail}"));
                    }
                    (Some(column), Some(ty)) => {
                        place += 1;
                        let detail = if from.is_empty() { ty } else { format!("{ty} <- {from}") };
                        report.column(&column, &status, Some(place), detail);
                    }
                    _ => report.column(
                        &source.unwrap_or_default(),
                        &status,
                        None,
                        format!("{from}: not in the table"),
                    ),
                }
            }
        }
    }
}

fn statement_section(report: &mut Report, copy: &CopyInto, parts: &CopyParts) {
    let CopyParts { source, format, options, .. } = parts;
    if let Some(source) = source {
        report.fact("location", None, Some(location_text(source)));
    }
    // The format of a missing stage is unknown.
    if let (Some(format), true) = (format, source.is_some() || copy.file_format.is_some()) {
        report.fact("file format", None, Some(format.kind.to_string()));
        let mut format = format.clone();
        if format.parse_header && !format.is_explicit("PARSE_HEADER") {
            format.explicit.push("PARSE_HEADER".to_owned());
        }
        if !format.explicit.is_empty() {
            report.fact("format options", None, Some(format!("files are read with {format}")));
        }
    }
    report.fact("on_error", None, Some(options.on_error_text()));
    for (name, value) in options.rule_pairs() {
        report.fact(&name.to_ascii_lowercase(), None, Some(value));
    }
    if let Some(on_change) = options.on_change {
        report.fact("on_change", None, Some(on_change.as_str().to_owned()));
    }
    if let Some(rejects) = &options.rejects {
        report.fact("rejects", None, Some(rejects.to_string()));
    }
    if let Some(ms) = options.settle_time_ms {
        report.fact("settle_time", None, Some(duration_text(ms)));
    }
    if let Some(name) = &options.marker_file {
        report.fact("marker_file", None, Some(name.clone()));
    }
    if options.lossless() {
        report.fact(
            "lossless",
            None,
            Some("a row is rejected if its column type would change a value".into()),
        );
    }
}

/// The message of a held file already has the code of its warning.
fn problem_text(error: &Error) -> String {
    match error.diagnostic().map(|found| &found.code) {
        Some(code) if *code != Code::WARNING_ABORT && *code != Code::default() => {
            format!("{error} (code {})", code.as_str())
        }
        _ => error.to_string(),
    }
}

/// A transform expression in human-readable form, never as it is rendered for workers.
fn expression(item: &TransformItem) -> String {
    let cast = item.cast.as_ref().map(|ty| format!("::{ty}")).unwrap_or_default();
    match (&item.source, &item.alias) {
        (Some(ColumnRef::Name(name)), _) => format!("{name}{cast}"),
        (Some(ColumnRef::Position(place)), _) => format!("${place}{cast}"),
        (None, Some(alias)) => format!("expression {alias}"),
        (None, None) if item.is_star() => "*".to_owned(),
        (None, None) => "expression".to_owned(),
    }
}

fn default_of(column: &Column) -> String {
    column.default.clone().unwrap_or_else(|| "NULL".to_owned())
}

fn location_text(source: &SourcePlan) -> String {
    let place = match &source.place {
        LocationPlan::Internal(_) => "internal stage: ".to_owned(),
        LocationPlan::User(user) | LocationPlan::LaterUser { user, .. } => format!("stage of user {user}: "),
        LocationPlan::Connection { url, .. } | LocationPlan::Inline { url, .. } => url.clone(),
    };
    let mut text = format!("{place}{}", source.path);
    if let Some(files) = &source.files {
        text.push_str(&format!(", {} FILES", files.len()));
    }
    if let Some(pattern) = &source.pattern {
        text.push_str(&format!(", PATTERN '{pattern}'"));
    }
    text
}
