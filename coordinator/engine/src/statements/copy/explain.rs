//! EXPLAIN COPY INTO: what a COPY would do and what is wrong with it, without running it.
//!
//! Takes the parsed COPY and the problems with its options. Returns one table, in sections: all problems that can be found up
//! front, the statement's properties, the files by status, the columns, and the files by name. Files are listed and looked up
//! in the ledger, and a worker inspects the first few. Never claims, records or writes anything. A problem with the statement
//! is reported as a row, never as an error.

use std::collections::BTreeMap;

use arrow::array::{Array, AsArray, RecordBatch};
use futures::TryStreamExt;
use stevedore_bind::columns::statements::EXPLAIN_COPY;
use stevedore_bind::execution::Execution;
use stevedore_bind::formats::{copy_options_of, declared_format, with_name_matching};
use stevedore_bind::names::{qualified, target_columns};
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_bind::session::settings::group_of;
use stevedore_cluster::workers::WorkerCapacity;
use stevedore_jobs::keyed::guards::check_placeholders;
use stevedore_jobs::planner::copy_questions::CopyQuestion;
use stevedore_jobs::planner::deliveries::Deliveries;
use stevedore_jobs::planner::plan::{CopyPlan, TransformPlan};
use stevedore_jobs::planner::planning::pack_rule;
use stevedore_jobs::planner::screening::{Screened, Screening, changed_error, fingerprint};
use stevedore_jobs::planner::slices::{PackFile, pack};
use stevedore_jobs::planner::slots;
use stevedore_jobs::planner::splitting::{can_split_under, split_rule};
use stevedore_jobs::planner::spread::{Spread, fitted};
use stevedore_parser::ast::{ColumnRef, CopyInto, CopyOptions, CopySource, TransformItem, duration_text};
use stevedore_state::jobs::{ClaimRule, LoadOptions, SkipReason};
use stevedore_state::ledger::VersionStatus;
use stevedore_state::result::ClaimOutcome;
use stevedore_tables::stores::{LocationPlan, SourcePlan};
use stevedore_types::diagnostic::Note;
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::ids::FileIndex;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::splitting::work_factor;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use super::bind::{BoundCopy, copy_plan};
use super::empty_files::bind_empty_file_column;
use super::evolution::evolution_plan;
use super::load_options::{apply_store_defaults, manifest_scope};
use super::policy::Policy;
use super::rescue::bind_rescued_column;
use crate::core::Engine;

/// The maximum number of files listed.
const MAX_LISTED: usize = 1_000_000;
/// The maximum number of files shown by name for each status.
const MAX_DISPLAYED: usize = 100;
/// The number of files inspected.
const SAMPLED_FILES: usize = 8;
/// The maximum number of files inspected for columns that the table lacks.
const MAX_EVOLUTION_FILES: usize = 10_000;

/// The statuses of files, in the order in which they are shown.
const STATUSES: &[(&str, &str)] = &[
    ("new", "would be loaded"),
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
    problems: Vec<Vec<Value>>,
    facts: Vec<Vec<Value>>,
    columns: Vec<Vec<Value>>,
    files: Vec<Vec<Value>>,
}

impl Report {
    fn problem(&mut self, name: &str, error: &Error) {
        let row = vec!["problem".into(), name.into(), "error".into(), Value::Null, error.to_string().into()];
        // Two checks may find the same problem.
        if !self.problems.contains(&row) {
            self.problems.push(row);
        }
    }

    fn check<T>(&mut self, name: &str, result: Result<T>) -> Option<T> {
        result.map_err(|error| self.problem(name, &error)).ok()
    }

    fn fact(&mut self, name: &str, number: Option<u64>, detail: Option<String>) {
        self.facts.push(vec!["statement".into(), name.into(), Value::Null, number.into(), detail.into()]);
    }

    fn column(&mut self, name: &str, status: &str, place: Option<u64>, detail: String) {
        self.columns.push(vec!["column".into(), name.into(), status.into(), place.into(), detail.into()]);
    }

    fn finish(self) -> Result<Execution> {
        let Self { problems, facts, columns, files } = self;
        let rows: Vec<Vec<Value>> = [problems, facts, columns, files].into_iter().flatten().collect();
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

impl Engine {
    pub(crate) async fn explain_copy(
        &self,
        handle: &StatementHandle,
        copy: &CopyInto,
        problems: Vec<Error>,
    ) -> Result<Execution> {
        let mut report = Report::default();
        for error in &problems {
            report.problem("options", error);
        }
        let view = self.replica.read().await?;
        let table = report.check("table", self.tables.resolve_table(&*view, handle, &copy.table).await);
        let schema = match &table {
            Some(table) => report.check("table", self.tables.schema_of(table).await),
            None => None,
        };
        let (files, pattern) = (copy.files.clone(), copy.pattern.clone());
        let planned = self.stores.plan(&*view, &handle.user, copy.location(), files, pattern);
        let planned = report.check("location", planned);
        let stage = planned.as_ref().and_then(|(_, stage)| stage.as_ref());
        let stage_options = stage.map(|stage| copy_options_of(&stage.copy_options)).transpose();
        let stage_options = report.check("stage", stage_options).flatten().unwrap_or_default();
        let policy =
            table.as_ref().map_or_else(|| Ok(Policy::default()), |table| Policy::of_table(&*view, table))?;
        let format = declared_format(&*view, copy.file_format.as_ref(), stage)
            .and_then(|format| policy.format(format));
        let mut options = policy.options(copy, stage_options, format.as_ref().ok());
        if let Some((source, _)) = &planned {
            apply_store_defaults(&mut options, copy, &self.stores.resolve(&*view, source)?.spec.root);
        }
        let format =
            report.check("file format", format.and_then(|format| with_name_matching(format, &options)));
        let columns = schema.as_ref().map(|schema| checked_columns(&mut report, schema, copy, &options));

        let (database, _) = qualified(handle, &copy.table);
        report.fact("table", None, Some(format!("{database}.{}", copy.table.name)));
        if let Some((source, _)) = &planned {
            report.fact("location", None, Some(location_text(source)));
        }
        // The format of a missing stage is unknown.
        let is_said = planned.is_some() || copy.file_format.is_some();
        if let Some(format) = format.as_ref().filter(|_| is_said) {
            report.fact("file format", None, Some(format.kind.to_string()));
            if options.rules().is_strict() {
                let mut format = format.clone();
                if format.parse_header && !format.is_explicit("PARSE_HEADER") {
                    format.explicit.push("PARSE_HEADER".to_owned());
                }
                report.fact("strict", None, Some(format!("files are read with {format}")));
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

        let (Some(table), Some(schema), Some((source, _)), Some(format), Some(columns)) =
            (table, schema.as_ref(), planned, format, columns)
        else {
            return report.finish();
        };
        let transform = match &copy.source {
            CopySource::Location(_) => None,
            CopySource::Transform(transform) => {
                let (sql, relation) = (transform.sql.clone(), transform.relation.clone());
                Some(TransformPlan { sql, relation })
            }
        };
        let folder_columns = source.folder_columns.filter(|_| options.hive_partitioning());
        let source = SourcePlan { folder_columns, ..source };
        let evolves_select = self.evolves_select(handle, copy, &table, schema, &options).await;
        let evolution =
            evolves_select.and_then(|evolves| evolution_plan(&table, copy, &format, &options, evolves));
        let evolution = report.check("options", evolution).flatten();
        let mut plan =
            CopyPlan { evolution, ..copy_plan(handle, source, format, transform, &columns, &options) };
        report.check("table", self.bind_field_options(&mut plan, &table, schema).await);
        report.check("table", check_placeholders(&*self.replica.local(), table.id, &plan.format));
        report.check("options", bind_rescued_column(&mut plan, copy, schema));
        report.check("options", self.check_load_options(handle, copy, &table, &options).await);
        let load_options =
            report.check("options", self.previewed_options(handle, &options).await).unwrap_or_default();
        let bound = BoundCopy {
            table_name: format!("{database}.{}", table.name),
            table,
            options,
            plan,
            manifest: manifest_scope(copy),
        };
        let found = self.listed(&bound, &load_options).await;
        let Some(found) = report.check("files", found) else { return report.finish() };
        if load_options.on_change == Some(OnChange::Error)
            && let Some((name, ..)) =
                found.shown.get(SkipReason::Changed.as_str()).and_then(|files| files.first())
        {
            report.problem("files", &changed_error(name, bound.table.external.is_some()));
        }
        let Some(group) = report.check("workers", handle.group()) else { return report.finish() };
        let metadata = self.tables.metadata_of(&bound.table).await;
        let Some(metadata) = report.check("table", metadata) else { return report.finish() };
        let for_load = |fleet| slots::for_table(fleet, &metadata);
        self.files_section(&mut report, &found, &group, for_load).await;
        self.columns_section(handle, &mut report, &bound, copy, (schema, &columns), &found).await;
        report.finish()
    }

    async fn listed(&self, bound: &BoundCopy, options: &LoadOptions) -> Result<ListingSummary> {
        let source = self.stores.resolve(&*self.replica.read().await?, &bound.plan.source)?;
        let rule = ClaimRule { force: bound.options.force(), max_files: bound.options.max_files };
        let fingerprint =
            async { fingerprint(&bound.plan, &*self.tables.metadata_of(&bound.table).await?).map(Some) };
        let mut screening =
            Screening::open(&self.replica, &bound.table, &source, rule, options, fingerprint).await?;
        let (mut found, mut taken, mut listed) = (ListingSummary::default(), 0u32, 0usize);
        let looked_into = if bound.plan.evolution.is_some() { MAX_EVOLUTION_FILES } else { SAMPLED_FILES };
        let options = &LoadOptions { manifest: bound.manifest, ..options.clone() };
        let (mut listing, mut deliveries) = (source.files_to_load(bound.manifest)?, None);
        if bound.options.skips_deliveries {
            let found =
                Deliveries::survey(&self.replica, &bound.table, &source, (rule, options), None).await?;
            listing = deliveries.insert(found).listing()?;
        }
        while let Some(file) = listing.next().await? {
            listed += 1;
            if listed > MAX_LISTED {
                return Err(Error::exhausted(format!("more than {MAX_LISTED} files match"))
                    .hint("EXPLAIN examines no more than that; narrow the path, or add PATTERN or FILES"));
            }
            let is_held = screening.holds_back(&file).await?;
            let admitted = match &mut deliveries {
                Some(deliveries) => deliveries.admit(&file, listing.manifest(), is_held)?,
                None => (!is_held).then_some(taken),
            };
            let Some(counted) = admitted else { continue };
            let Screened { outcome, skip, status: version, .. } = screening.screen(&file, counted).await?;
            let (status, is_new) = (skip.map_or("new", SkipReason::as_str), skip.is_none());
            let detail = match outcome {
                ClaimOutcome::ClaimedBy(job) => Some(format!("by job {job}")),
                ClaimOutcome::Claimed(_)
                    if is_new
                        && version != VersionStatus::New
                        && options.on_change == Some(OnChange::Replace) =>
                {
                    Some("would replace the rows of its earlier version".to_owned())
                }
                _ => None,
            };
            let (count, bytes) = found.counts.entry(status).or_default();
            (*count, *bytes) = (*count + 1, bytes.saturating_add(file.version.size));
            let shown = found.shown.entry(status).or_default();
            if shown.len() < MAX_DISPLAYED {
                shown.push((source.name_of(&file.path).to_owned(), file.version.size, detail));
            }
            if is_new {
                let rule = split_rule(&bound.plan);
                let work = file.version.size.saturating_mul(work_factor(rule.format, &file.path));
                found.spread.add(source.name_of(&file.path), work, rule.obstacle(&file.path, &file.version));
                let splittable = options.lets_files_span_slices() && can_split_under(rule, &file);
                found.packed.push(PackFile { file: FileIndex(taken), size: file.version.size, splittable });
                taken += 1;
            }
            if is_new && taken == 1 {
                found.first.clear();
            }
            // If no file is new, previously loaded files still show what the columns are.
            let was_loaded = matches!(outcome, ClaimOutcome::AlreadyLoaded | ClaimOutcome::Changed);
            if found.first.len() < looked_into && (is_new || (taken == 0 && was_loaded)) {
                found.first.push(file);
            }
        }
        let no_match = if listed == 0 { Some(source.no_match_note().await) } else { None };
        found.notes = no_match
            .into_iter()
            .chain(Note::texts(screening.notes()))
            .chain(deliveries.into_iter().flat_map(|mut found| Note::texts(found.conclude(Some(&listing)))))
            .chain(source.notes(&listing))
            .collect();
        Ok(found)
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
        let (workers, slots) = match self.workers.size(group).await {
            Ok(size) => size,
            Err(error) => {
                report.problem("workers", &error);
                (0, 0)
            }
        };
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
        bound: &BoundCopy,
        copy: &CopyInto,
        (schema, targets): (&TableSchema, &[&Column]),
        found: &ListingSummary,
    ) {
        let files = found.first.as_slice();
        if let CopySource::Transform(transform) = &copy.source {
            for (place, column) in (1..).zip(&schema.columns) {
                let item = targets.iter().position(|target| target.id == column.id);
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
        let new = report.check("columns", self.new_columns(handle, bound, files).await).unwrap_or_default();
        let files = files.get(..SAMPLED_FILES).unwrap_or(files);
        // A transform is compiled and tried on a row, because its types depend on the files.
        if matches!(copy.source, CopySource::Transform(_)) {
            let tried = self.ask_worker(bound, files, &new, CopyQuestion::Rows(Some(1))).await;
            if report.check("columns", tried).is_none() {
                return;
            }
        }
        let described = self.ask_worker(bound, files, &new, CopyQuestion::Columns).await;
        let Some(batches) = report.check("columns", described) else { return };
        let Some(metadata) = report.check("columns", self.tables.metadata_of(&bound.table).await) else {
            return;
        };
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
                        report.problem("columns", &Error::invalid(problem.unwrap_or_default()));
                    }
                    continue;
                };
                if matches!(copy.source, CopySource::Transform(_)) {
                    // Workers of 0.5.0 and earlier describe the columns as if there were no SELECT.
                    continue;
                }
                if let Some(problem) = problem {
                    report.problem("columns", &Error::invalid(format!("column '{name}': {problem}")));
                }
                let from = [source.clone(), source_type].into_iter().flatten().collect::<Vec<_>>().join(" ");
                match (column, ty) {
                    (Some(column), Some(ty)) if new.iter().any(|new| new.name == column) => {
                        place += 1;
                        let (status, detail) =
                            match metadata.current_schema().as_struct().field_by_name(&column) {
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

/// The target columns. Each one that does not exist is reported as a problem.
fn checked_columns<'a>(
    report: &mut Report,
    schema: &'a TableSchema,
    copy: &CopyInto,
    options: &CopyOptions,
) -> Vec<&'a Column> {
    let mut columns = match &copy.columns {
        None => schema.columns.iter().collect(),
        Some(names) => {
            let mut columns: Vec<&Column> = Vec::new();
            for name in names {
                let found = target_columns(schema, Some(std::slice::from_ref(name)), &copy.table);
                for column in report.check("columns", found).into_iter().flatten() {
                    if columns.iter().any(|other| other.id == column.id) {
                        report.problem("columns", &Error::invalid(format!("duplicate column '{name}'")));
                    } else {
                        columns.push(column);
                    }
                }
            }
            columns
        }
    };
    report.check("options", bind_empty_file_column(&mut columns, options, schema));
    for column in schema.columns.iter().filter(|column| !column.nullable && column.default.is_none()) {
        if !columns.iter().any(|target| target.id == column.id) {
            let error = Error::invalid(format!(
                "column '{}' is NOT NULL without a DEFAULT, and nothing is loaded into it",
                column.name
            ));
            report.problem("columns", &error);
        }
    }
    if let CopySource::Transform(transform) = &copy.source {
        if transform.parameters > 0 {
            report
                .problem("transform", &Error::not_supported_yet("parameters in the transform of COPY INTO"));
        }
        // If there is a column list, the parser has already checked the count against it.
        if let Some(count) = transform.expression_count().filter(|count| *count != columns.len())
            && copy.columns.is_none()
        {
            let error = Error::invalid(format!(
                "the transform has {count} expressions, but the target has {} columns",
                columns.len()
            ));
            report.problem("transform", &error);
        }
    }
    columns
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
