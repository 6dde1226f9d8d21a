//! Executes COPY: turns files into rows of the table.
//!
//! Files are prefetched and decoded on the CPU pool. Several batches are transformed concurrently but kept in order, so the
//! first error reported is the first in the file. A transform that depends on column types is recompiled for files with
//! different types. [`whole_files`] takes over if a bad row can cause its whole file to be skipped.

mod accepted_files;
mod aliased_fields;
mod directory_keys;
mod empty_files;
mod epoch_sample;
mod epoch_units;
mod evolution;
mod expansion;
mod file_runs;
mod layouts;
mod notes;
mod partition_fields;
mod provisional;
mod unexamined;

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::datatypes::DataType;
use futures::stream::{BoxStream, Fuse};
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use stevedore_decode::binding::Contract;
use stevedore_decode::spec::ExpectedColumns;
use stevedore_files::infer::first_record_fields;
use stevedore_files::read::{
    Checksums, FetchedRanges, FileEvent, FileRead, JoinedFiles, Joining, ReadOptions, WorkerResources,
    file_columns, read_files_hashing,
};
use stevedore_files::storage_access::storage_spec;
use stevedore_files::write::foreign_types;
use stevedore_proto::v1::{CopySource, FileOutcome, FileTask, StageScan, TableTarget, TaskEnd};
use stevedore_query::scans::stage_scan::StageFile;
use stevedore_query::session::QueryEngine;
use stevedore_storage::Store;
use stevedore_types::diagnostic::warnings::OnWarning;
use stevedore_types::file_format::FileFormat;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::schema::TableSchema;
use stevedore_types::splitting::work_factor;
use stevedore_types::sql_type::SqlType;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, ErrorKind, Result};
use stevedore_walk::value_facts::ValueFacts;

use self::accepted_files::RejectedRows;
pub(super) use self::directory_keys::KeyRules;
use self::evolution::Evolving;
use self::provisional::FirstValues;
use super::advice::FormatAdvisor;
use super::errors::{ErrorPolicy, FileState, SkipRule};
use super::load_sink::LoadSink;
use super::unreadable::for_load;
use super::{SliceCounters, SliceFailure, SliceRunner, missing, schema_of, whole_files};
use crate::transform::{HivePartitions, LoadRules, TableRows, Transform, TransformRequest, target_columns};

/// The approximate number of rows transformed per job.
const CHUNK_ROWS: usize = 4096;
const CHUNK_BYTES: usize = 4 << 20;
/// After this many files fail to match the SELECT, the error is attributed to the SELECT.
const MAX_TRIED: usize = 16;

/// A file event whose rows have been transformed for the table.
pub(super) enum Ready {
    Rows(TableRows),
    Other(FileEvent),
}

/// The pipeline that turns a slice's files into table rows. Cheap to clone.
#[derive(Clone)]
pub(super) struct Input {
    files: Arc<[FileTask]>,
    names: Arc<[Arc<StageFile>]>,
    store: Store,
    pub(super) transform: Arc<Transform>,
    /// Compiles transforms for files whose columns differ from those that `transform` expects.
    transforms: Option<Arc<Transforms>>,
    checksums: Checksums,
    fetched: Option<FetchedRanges>,
    pub(super) on_warning: OnWarning,
    pub(super) resources: WorkerResources,
}

/// The columns of a file.
type Columns = Vec<(String, SqlType)>;
type CompiledTransforms = HashMap<(Columns, HivePartitions), Arc<Transform>>;
/// Each with the index of its file.
type Events = BoxStream<'static, (usize, Result<Ready>)>;

/// The file-independent inputs for compiling a transform, and a cache of compiled transforms.
#[derive(Clone)]
struct Transforms {
    engine: Arc<QueryEngine>,
    source: CopySource,
    format: FileFormat,
    case_sensitive: bool,
    table: TableSchema,
    field_ids: Vec<i32>,
    empty_file_column: Option<i32>,
    settings: HashMap<String, String>,
    batch_rows: Option<usize>,
    /// Passed to [`Transform::with_foreign_types`].
    foreign_types: Vec<Option<DataType>>,
    /// The select aliases that text files must be examined for.
    aliases: Vec<String>,
    folders: HivePartitions,
    /// For positional records, the number of target columns that are not Hive partitions, if some are.
    own_fields: Option<usize>,
    rules: Arc<LoadRules>,
    evolving: Arc<Evolving>,
    first_values: Arc<FirstValues>,
    rejected_rows: Arc<RejectedRows>,
    /// The paths of the load's sample files.
    sample_names: Arc<[Arc<StageFile>]>,
    compiled: Arc<Mutex<CompiledTransforms>>,
}

impl Transforms {
    fn depends_on_columns(&self) -> bool {
        !self.source.transform.is_empty() && (self.format.kind.says_columns() || !self.aliases.is_empty())
    }

    /// The columns of a file that its transform depends on.
    async fn columns_of(
        &self,
        task: &FileTask,
        store: &Store,
        resources: &WorkerResources,
    ) -> Result<Columns> {
        if !self.depends_on_columns() {
            return Ok(Vec::new());
        }
        if !self.aliases.is_empty() {
            return aliased_fields::of_file(self, task, store, resources).await;
        }
        let columns = file_columns(task, store, &self.format, resources).await?;
        Ok(columns.into_iter().map(|(name, ty, _)| (name, ty)).collect())
    }

    /// The same for files whose paths have these keys.
    fn with_keys(&self, names: Vec<String>) -> Result<Self> {
        let folders = HivePartitions { names, ..self.folders };
        let mut own_fields = None;
        if self.source.transform.is_empty() && self.format.is_positional() {
            let mut targets = target_columns(&self.table, &self.field_ids)?;
            let all = targets.len();
            targets.retain(|column| {
                folders.key_for(&column.name, &self.rules.contract, self.case_sensitive).is_none()
            });
            if targets.len() < all {
                own_fields = Some(targets.len());
            }
        }
        Ok(Self { folders, own_fields, ..self.clone() })
    }

    /// The transform for files with these columns.
    async fn of(self: &Arc<Self>, columns: &Columns) -> Result<Arc<Transform>> {
        if let Some(transform) = self.compiled.lock().get(&(columns.clone(), self.folders.clone())) {
            return Ok(Arc::clone(transform));
        }
        let (this, columns) = (Arc::clone(self), columns.clone());
        self.engine.planning(Box::pin(async move { this.compile(&columns).await })).await
    }

    async fn compile(&self, columns: &Columns) -> Result<Arc<Transform>> {
        let request = TransformRequest {
            format: &self.format,
            case_sensitive: self.case_sensitive,
            sql: &self.source.transform,
            relation: &self.source.relation,
            source_columns: columns,
            table: &self.table,
            field_ids: &self.field_ids,
            settings: &self.settings,
            disable_variant_check: self.source.disable_variant_check,
            lossless: self.source.lossless || self.rules.contract.rules.is_lossless_by_default,
            evolves: self.source.evolves,
            folders: &self.folders,
        };
        let transform = Transform::compile(&self.engine, request, &self.rules).await?;
        let mut transform = transform
            .with_directory_keys(&request)
            .with_timezone_warning()
            .without_decoder_messages()
            .with_foreign_types(self.foreign_types.clone())
            .with_shared_column(self.evolving.shared.clone());
        if let Some(rows) = self.batch_rows {
            transform = transform.with_batch_rows(rows);
        }
        if self.source.rejects.is_some() {
            transform = transform.with_raw_records();
        }
        let transform = Arc::new(transform);
        self.compiled.lock().insert((columns.clone(), self.folders.clone()), Arc::clone(&transform));
        Ok(transform)
    }

    /// The transform for a failed file, if its columns differ from those that it was read with.
    async fn of_failed(self: &Arc<Self>, task: &FileTask, input: &Input) -> Result<Option<Arc<Transform>>> {
        let columns = self.columns_of(task, &input.store, &input.resources).await?;
        if input.transform.spec().expected.as_deref() == Some(&ExpectedColumns::Same(columns.clone())) {
            return Ok(None);
        }
        self.of_file(&columns).await.map(Some)
    }

    /// Like [`Self::of`], for a statement that is valid for other files, so that an error is this file's.
    async fn of_file(self: &Arc<Self>, columns: &Columns) -> Result<Arc<Transform>> {
        self.of(columns).await.map_err(|error| match error.kind() {
            ErrorKind::InvalidInput => Error::bad_data(format!(
                "its columns do not match the SELECT: {}",
                error.message_with_context()
            )),
            _ => error,
        })
    }
}

impl Input {
    /// The user-facing name of a file.
    pub(super) fn name(&self, file: usize) -> &str {
        self.files.get(file).map_or("", |file| file.name.as_str())
    }

    pub(super) fn skips_unreadable(&self) -> bool {
        self.transforms.as_ref().is_some_and(|transforms| transforms.source.skips_unreadable)
    }

    /// Whether rows are identified by their starting line.
    pub(super) fn has_lines(&self) -> bool {
        self.transform.spec().format.kind.is_text()
    }

    /// Skips files that the WHERE excludes entirely, treating them as empty. They remain available to a later load that selects
    /// them.
    fn skip_unwanted_files(&mut self) {
        let Some(wanted) = self.transform.wanted_files(&self.names) else { return };
        let size = |file: &FileTask, wanted| if wanted { file.size } else { 0 };
        let files = self.files.iter().zip(wanted);
        self.files =
            files.map(|(file, wanted)| FileTask { size: size(file, wanted), ..file.clone() }).collect();
    }

    /// The positions of the files whose paths the WHERE clause excludes.
    pub(super) fn unwanted_files(&self) -> impl Iterator<Item = usize> {
        let wanted = self.transform.wanted_files(&self.names);
        (0..self.names.len()).filter(move |file| {
            wanted.as_ref().is_some_and(|wanted| !wanted[*file])
                || self.transform.excludes_path(&self.names[*file])
        })
    }

    /// The size of a file in bytes of uncompressed text, as estimated.
    pub(super) fn work_of(&self, file: usize) -> u64 {
        let format = &self.transform.spec().format;
        self.files.get(file).map_or(0, |task| task.size.saturating_mul(work_factor(format, &task.path)))
    }

    /// Requests valid rows as encoded row groups or joined files, where the transform and the sink allow that.
    pub(super) fn fast_paths(&self, sink: &LoadSink<'_>) -> ReadOptions {
        let stored =
            sink.stored_layout().and_then(|layout| Transform::stored_target(&self.transform, layout));
        let defaults =
            stored.as_ref().and_then(|_| Transform::defaults_of_files(&self.transform, &self.names));
        let joins = self.transform.takes_decoded() && !self.may_skip_joined_files();
        let transform = Arc::clone(&self.transform);
        let joining = joins.then(|| Joining::new(move |rows| Some(transform.as_checked(rows)?.batch)));
        ReadOptions { stored, joining, defaults, ..ReadOptions::default() }
    }

    /// Reads all files, in order.
    pub(super) fn read_all(&self, consumer: ReadOptions) -> Events {
        self.read(0..self.files.len(), consumer)
    }

    /// Reads some of the files in order, each with the transform for its own columns. Indexes refer to the full file list.
    pub(super) fn read(&self, files: Range<usize>, consumer: ReadOptions) -> Events {
        let spec = self.transform.spec().clone();
        let adviser = Arc::new(FormatAdvisor::new(self.store.clone(), spec, self.resources.clone()));
        let (tasks, has_lines) = (Arc::clone(&self.files), self.has_lines());
        let evolving = self.transforms.as_ref().map(|transforms| Arc::clone(&transforms.evolving));
        let consumer = evolving.iter().fold(consumer, |options, evolving| evolving.read_options(options));
        let first_values = self.transforms.as_ref().map(|transforms| Arc::clone(&transforms.first_values));
        let consumer = first_values.iter().fold(consumer, |options, values| values.read_options(options));
        let unexamined =
            evolving.as_ref().is_some_and(|evolving| evolving.is_unexamined).then(|| self.clone());
        empty_files::add_rows(self, accepted_files::read(self, files, consumer))
            .inspect(move |(index, event)| {
                if let (Some(first_values), Ok(event)) = (&first_values, event) {
                    first_values.examine(*index, event);
                }
            })
            .map(move |(index, event)| match &unexamined {
                Some(input) => (index, unexamined::stop_at_drift(input, index, event)),
                None => (index, event),
            })
            .map(move |(index, event)| match &evolving {
                Some(evolving) => (index, event.map(|event| evolving.written(index, event))),
                None => (index, event),
            })
            .then(move |(index, event)| {
                let (adviser, tasks) = (Arc::clone(&adviser), Arc::clone(&tasks));
                async move {
                    match (event, tasks.get(index)) {
                        (Ok(mut event), Some(task)) => {
                            // Only text readers continue the numbers of earlier parts themselves.
                            if let (Ready::Rows(rows), false) = (&mut event, has_lines) {
                                rows.errors.iter_mut().for_each(|error| error.line += task.lines_before);
                            }
                            (index, Ok(adviser.advise(task, event).await))
                        }
                        (Err(error), Some(task)) if error.kind() == ErrorKind::ResourceExhausted => {
                            (index, Err(error.with_file(&task.name)))
                        }
                        (event, _) => (index, event),
                    }
                }
            })
            .boxed()
    }

    fn read_by_columns(&self, files: Range<usize>, consumer: ReadOptions) -> Events {
        if let Some(transforms) = self.transforms.as_ref().filter(|transforms| !transforms.aliases.is_empty())
        {
            return file_runs::read(self, transforms, files);
        }
        let ready = partition_fields::read(self, files, consumer);
        if self.transforms.is_none() || self.transform.spec().expected.is_none() {
            return ready;
        }
        let input = self.clone();
        ready
            .flat_map(move |(index, event)| match event {
                // A file with different columns fails before any of its rows is read.
                Ok(Ready::Other(FileEvent::Failed(error))) if error.kind() == ErrorKind::BadData => {
                    input.read_by_its_columns(index, error)
                }
                event => futures::stream::iter([(index, event)]).boxed(),
            })
            .boxed()
    }

    /// Rereads a failed file with the transform for its own columns, if that transform differs.
    fn read_by_its_columns(&self, index: usize, failed: Error) -> Events {
        let input = self.clone();
        let ready = async move {
            let transform = match (&input.transforms, input.files.get(index)) {
                (Some(transforms), Some(task)) => transforms.of_failed(task, &input).await,
                _ => Ok(None),
            };
            let failed = match transform {
                Ok(Some(transform)) => {
                    return input.read_as(&transform, index..index + 1, ReadOptions::default());
                }
                Ok(None) => failed,
                Err(error) => error,
            };
            futures::stream::iter([(index, Ok(Ready::Other(FileEvent::Failed(failed))))]).boxed()
        };
        futures::stream::once(ready).flatten().boxed()
    }

    fn read_as(&self, transform: &Arc<Transform>, files: Range<usize>, consumer: ReadOptions) -> Events {
        let first = files.start;
        let tasks = self.files.get(files).unwrap_or_default().to_vec();
        let spec = Arc::new(transform.spec().clone());
        let consumer =
            ReadOptions { filter: transform.row_filter().cloned(), checksums: self.checksums, ..consumer };
        let (store, resources) = (self.store.clone(), self.resources.clone());
        let reads = read_files_hashing(tasks, store, spec, resources, consumer, self.fetched.clone());
        self.transformed(transform, first, reads)
    }

    /// Transforms what was read from the files that start at index `first`.
    fn transformed(
        &self,
        transform: &Arc<Transform>,
        first: usize,
        reads: BoxStream<'static, FileRead>,
    ) -> Events {
        let (cpu, transform, names) = (self.resources.cpu.clone(), Arc::clone(transform), self.names.clone());
        let at_a_time = cpu.threads() + 1;
        if transform.expands() {
            return expansion::transformed(self, transform, first, reads);
        }
        let passing = Arc::clone(&transform);
        let pass = move |FileRead { index, event }: FileRead| {
            let rows =
                if let FileEvent::Batch(decoded) = &event { passing.as_decoded(decoded) } else { None };
            (first + index, Ok(rows.map_or(Ready::Other(event), Ready::Rows)))
        };
        let make_ready = move |(index, event): (usize, Result<Ready>)| {
            let ready = match (event, names.get(index)) {
                (Ok(Ready::Other(FileEvent::Batch(decoded))), Some(file)) => {
                    transform.table_rows(decoded, file).map(Ready::Rows)
                }
                (event, _) => event,
            };
            (index, ready)
        };
        // Fuse the stream, because batching the last events polls it again after it has ended.
        let reads = reads.fuse();
        futures::stream::unfold(
            reads,
            |mut reads| async move { Some((ready_together(&mut reads).await?, reads)) },
        )
        .map(move |reads| {
            let (cpu, make_ready) = (cpu.clone(), make_ready.clone());
            let first = reads.first().map_or(0, |read| first + read.index);
            let events: Vec<_> = reads.into_iter().map(&pass).collect();
            async move {
                if !events.iter().any(|(_, event)| matches!(event, Ok(Ready::Other(FileEvent::Batch(_))))) {
                    return events;
                }
                let ready = cpu.run(move || Ok(events.into_iter().map(make_ready).collect()));
                ready.await.unwrap_or_else(|e| vec![(first, Err(e))])
            }
        })
        .buffered(at_a_time)
        .flat_map(futures::stream::iter)
        .boxed()
    }
}

/// Returns the next event plus any that are already available, up to a memory limit or enough rows to justify a handoff to
/// another thread. Small files yield few rows each.
async fn ready_together(reads: &mut Fuse<BoxStream<'static, FileRead>>) -> Option<Vec<FileRead>> {
    let size_of = |read: &FileRead| match &read.event {
        FileEvent::Batch(decoded) => (decoded.batch.num_rows(), decoded.memory_bytes()),
        FileEvent::Joined(_) => (CHUNK_ROWS, 0),
        _ => (0, 0),
    };
    let first = reads.next().await?;
    let ((mut rows, mut bytes), mut together) = (size_of(&first), vec![first]);
    while rows < CHUNK_ROWS
        && bytes < CHUNK_BYTES
        && let Some(Some(read)) = reads.next().now_or_never()
    {
        let (more_rows, more_bytes) = size_of(&read);
        (rows, bytes) = (rows + more_rows, bytes + more_bytes);
        together.push(read);
    }
    Some(together)
}

/// Fails the attempt without deciding the file's outcome. A retry may succeed, unless the statement or its credentials are
/// wrong.
pub(super) fn try_again(file: &FileState, error: Error) -> SliceFailure {
    let hopeless = matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::PermissionDenied);
    let permanent = hopeless && !error.is_retryable();
    let place = match file.part() {
        0 => format!("file '{}'", file.name()),
        part => format!("file '{}', part {part} (line numbers are relative to the part)", file.name()),
    };
    let failure = SliceFailure::from(error.with_file(file.name()).context(place));
    SliceFailure { permanent, ..failure }
}

/// The state of the file that an event refers to.
pub(super) fn state_of(states: &mut [FileState], index: usize) -> Result<&mut FileState> {
    states
        .get_mut(index)
        .ok_or_else(|| Error::internal("received an event for a file that is not being read"))
}

/// The result of preparing to load a slice's files.
pub(super) enum Prepared {
    /// Ready to load.
    Input(Box<Input>),
    /// No file's schema could be read. Contains the error for each non-empty file.
    Unreadable(Vec<(usize, Error)>),
}

impl SliceRunner {
    /// Loads files into the sink. Returns a report for each file, in order, and where the first file's part ended.
    pub(super) async fn copy(
        &self,
        source: &CopySource,
        target: &TableTarget,
        table: &TableSchema,
        settings: &HashMap<String, String>,
        sink: &mut LoadSink<'_>,
        counters: &SliceCounters,
    ) -> Result<TaskEnd, SliceFailure> {
        let scan = source.scan.as_ref().ok_or_else(|| missing("its files"))?;
        let (store, format) = self.source_of(scan)?;
        let mut policy = ErrorPolicy::new(source.on_error.as_ref(), format.kind);
        policy.skips_unreadable = source.skips_unreadable;
        let mut states: Vec<FileState> = scan.files.iter().map(FileState::new).collect();
        let checksums = match (sink.has_sources(), source.needs_checksums) {
            // Both belong to the same feature level.
            (false, _) => Checksums::Never,
            (true, false) => Checksums::WithoutExtraReads,
            (true, true) => Checksums::Always,
        };
        // A local file takes no requests, and `stevedore load` compares it with its upload by the whole checksum.
        let is_partial_enough = source.takes_partial_checksums && store.root().kind() != StoreKind::Fs;
        let fetched = (checksums == Checksums::Always && is_partial_enough).then(FetchedRanges::default);
        let input = match self.prepare(source, target, table, settings, None).await? {
            Prepared::Input(input) => Input { checksums, fetched, ..*input },
            Prepared::Unreadable(errors) => {
                let on_warning = PlanOptions::from_settings(settings)?.load_rules.on_warning;
                for (file, task) in states.iter_mut().zip(&scan.files) {
                    file.whole = true;
                    if let Some(note) = source.listing_notes.get(&task.file) {
                        file.skip_for(&on_warning, super::warnings::note_of(note));
                    }
                }
                for (index, error) in errors {
                    let file = state_of(&mut states, index)?;
                    file.whole = false;
                    SliceCounters::add(&counters.errors, 1);
                    if policy.file(file, &error, false)? {
                        sink.reject_file(index, &error).await?;
                    }
                }
                SliceCounters::add(&counters.files_done, states.len() as u64);
                sink.flush().await?;
                return Ok(end_of(&states, &scan.files));
            }
        };
        match SkipRule::of_load(source.on_error.as_ref(), &input.on_warning) {
            Some(rule) => whole_files::load(&input, rule, &mut policy, &mut states, sink, counters).await?,
            None => load_rows(&input, &mut policy, &mut states, sink, counters).await?,
        }
        sink.flush().await?;
        let mut end = end_of(&states, &scan.files);
        for (index, (report, task)) in end.files.iter_mut().zip(&scan.files).enumerate() {
            report.is_pruned = task.size > 0
                && report.rows + report.errors == 0
                && states[index].whole
                && !source.takes_all
                && (input.files[index].size == 0 || input.transform.excludes_path(&input.names[index]));
            if report.is_pruned {
                report.set_outcome(FileOutcome::Empty);
            }
            if let Some(fetched) = &input.fetched {
                report.fetched = fetched.take(task);
            }
        }
        input.add_notes(&mut end.files, &states);
        if source.takes_all {
            input.unwanted_files().for_each(|file| end.files[file].has_unread_parts = true);
        }
        input.report_layout(&mut end.files);
        if let Some(transforms) = &input.transforms {
            transforms.evolving.check(&scan.files, &end.files)?;
        }
        Ok(end)
    }

    /// The store and file format of a scan.
    pub(super) fn source_of(&self, scan: &StageScan) -> Result<(Store, FileFormat)> {
        let access = scan.storage.as_ref().ok_or_else(|| missing("the store of its files"))?;
        let store = self.stores.get(&storage_spec(access)?)?;
        let format = serde_json::from_str(&scan.file_format)
            .map_err(|e| Error::internal(format!("cannot parse the file format of a slice: {e}")))?;
        Ok((store, format))
    }

    /// Compiles the pipeline that turns a COPY's files into table rows, in batches of at most `batch_rows`.
    pub(super) async fn prepare(
        &self,
        source: &CopySource,
        target: &TableTarget,
        table: &TableSchema,
        settings: &HashMap<String, String>,
        batch_rows: Option<usize>,
    ) -> Result<Prepared, SliceFailure> {
        let scan = source.scan.as_ref().ok_or_else(|| missing("its files"))?;
        let (store, format) = self.source_of(scan)?;
        let store = for_load(&store, source);
        let evolving = Arc::new(Evolving::new(source, target, settings)?);
        let table = &evolving.extended(table);
        let rules = PlanOptions::from_settings(settings)?.load_rules;
        let empty_file_column = empty_files::column_id(table, &rules)?;
        let mut targets = target_columns(table, &target.field_ids)?;
        // Under schema evolution, the slice names no columns.
        targets.retain(|column| Some(column.id) != empty_file_column);
        let keys = KeyRules { table, rules: &rules, has_select: !source.transform.is_empty() };
        let names = keys.files(scan, &scan.files);
        let sample_names = keys.files(scan, &source.sample_files);
        let aliases = aliased_fields::names(&self.engine, &source.transform, &format).await?;
        let on_warning = rules.on_warning.clone();
        let first_values = Arc::new(FirstValues::new(table, &rules));
        let is_generated = |sql: &str| ValueFacts::of_expression(sql).is_generated();
        let contract = Contract::new(
            &target.name,
            table,
            &target.properties,
            &evolving.new_columns,
            rules,
            &is_generated,
        );
        let transforms = Transforms {
            aliases,
            evolving,
            first_values,
            rejected_rows: Arc::default(),
            engine: self.engine.clone(),
            source: CopySource { scan: None, ..source.clone() },
            rules: Arc::new(LoadRules::new(table, &target.properties, &format, contract)),
            sample_names,
            format,
            case_sensitive: scan.case_sensitive,
            table: table.clone(),
            field_ids: targets.iter().map(|column| column.id).collect(),
            empty_file_column,
            settings: settings.clone(),
            batch_rows,
            foreign_types: foreign_types(&schema_of(target)?)?,
            folders: HivePartitions::default(),
            own_fields: None,
            compiled: Arc::default(),
        };
        let mut transforms = transforms.with_keys(directory_keys::names(&names))?;
        if let Some(own_fields) = transforms.own_fields {
            let fields = first_record_fields(&scan.files, &store, &transforms.format, &self.resources).await;
            transforms.folders.records_lack_them = fields.is_none_or(|fields| fields <= own_fields);
        }
        let transforms = Arc::new(transforms);
        let transform = match self.first_transform(&transforms, scan, &store).await? {
            Ok(transform) => transform,
            Err(unreadable) => return Ok(Prepared::Unreadable(unreadable)),
        };
        let mut input = Input {
            names,
            files: scan.files.clone().into(),
            store,
            transform,
            transforms: Some(transforms),
            checksums: Checksums::Never,
            fetched: None,
            on_warning,
            resources: self.resources.clone(),
        };
        input.expect_layout().await;
        if !source.takes_all {
            input.skip_unwanted_files();
        }
        for task in Arc::make_mut(&mut input.files)
            .iter_mut()
            .filter(|task| source.listing_notes.contains_key(&task.file))
        {
            task.size = 0;
        }
        Ok(Prepared::Input(Box::new(input)))
    }

    /// Compiles the transform from the first readable files; it serves all files with the same columns. Expressions need the
    /// column types, which only some formats declare, whereas a plain load needs only names. If no file is readable, returns
    /// the error for each non-empty file.
    async fn first_transform(
        &self,
        transforms: &Arc<Transforms>,
        scan: &StageScan,
        store: &Store,
    ) -> Result<Result<Arc<Transform>, Vec<(usize, Error)>>, SliceFailure> {
        if !transforms.depends_on_columns() {
            return Ok(Ok(transforms.of(&Vec::new()).await?));
        }
        let mut unreadable = Vec::new();
        let mut refused = None;
        let mut tried = 0;
        for (index, task) in scan.files.iter().enumerate().filter(|(_, task)| task.size > 0) {
            let columns = match transforms.columns_of(task, store, &self.resources).await {
                Ok(columns) => columns,
                Err(error) if ErrorPolicy::is_of_file(transforms.source.skips_unreadable, &error) => {
                    unreadable.push((index, error));
                    continue;
                }
                Err(error) => return Err(error.in_file(&task.name).into()),
            };
            match transforms.of(&columns).await {
                Ok(transform) => return Ok(Ok(transform)),
                // The fault may be this file's, if its columns do not match the SELECT.
                Err(error) if error.kind() == ErrorKind::InvalidInput => {
                    refused.get_or_insert(error.with_file(&task.name));
                }
                Err(error) => return Err(error.into()),
            }
            tried += 1;
            if tried == MAX_TRIED {
                break;
            }
        }
        match refused {
            Some(error) => Err(error.into()),
            None => Ok(Err(unreadable)),
        }
    }
}

fn end_of(states: &[FileState], tasks: &[FileTask]) -> TaskEnd {
    let part = states.first().zip(tasks.first()).map(|(state, task)| state.part_end(task.range_start));
    TaskEnd { files: states.iter().map(FileState::report).collect(), part, ..TaskEnd::default() }
}

/// Loads files row by row. Valid rows go to the writer immediately.
async fn load_rows(
    input: &Input,
    policy: &mut ErrorPolicy,
    states: &mut [FileState],
    sink: &mut LoadSink<'_>,
    counters: &SliceCounters,
) -> Result<(), SliceFailure> {
    let mut ready = input.read_all(input.fast_paths(sink));
    while let Some((index, event)) = ready.next().await {
        let file = state_of(states, index)?;
        match event? {
            Ready::Rows(loaded) => {
                SliceCounters::add(&counters.bytes, loaded.input_bytes);
                SliceCounters::add(&counters.errors, loaded.errors.len() as u64);
                for error in &loaded.errors {
                    policy.row(file, error)?;
                }
                let rows = loaded.batch.num_rows() as u64;
                file.rows += rows;
                sink.reject_rows(index, &loaded).await?;
                let batch = sink.with_sources(index, loaded)?;
                sink.write(batch).await?;
                SliceCounters::add(&counters.rows, rows);
            }
            Ready::Other(FileEvent::Stored(group, held)) => {
                let rows = group.rows;
                SliceCounters::add(&counters.bytes, group.input_bytes);
                file.rows += rows;
                sink.write_group(index, *group, held.row_numbers()).await?;
                SliceCounters::add(&counters.rows, rows);
            }
            Ready::Other(FileEvent::Joined(files)) => {
                load_joined(index, files, states, sink, counters).await?
            }
            Ready::Other(FileEvent::Finished(totals)) => {
                file.finished(totals);
                SliceCounters::add(&counters.files_done, 1);
            }
            Ready::Other(FileEvent::Failed(error)) => {
                SliceCounters::add(&counters.errors, 1);
                let has_output = file.rows > 0 || (file.errors > 0 && sink.rejects_limit().is_some());
                if policy.file(file, &error, has_output)? {
                    sink.reject_file(index, &error).await?;
                }
                SliceCounters::add(&counters.files_done, 1);
            }
            Ready::Other(FileEvent::Started | FileEvent::Batch(_)) => {}
        }
    }
    Ok(())
}

pub(super) async fn load_joined(
    first: usize,
    files: JoinedFiles,
    states: &mut [FileState],
    sink: &mut LoadSink<'_>,
    counters: &SliceCounters,
) -> Result<()> {
    sink.write_joined(first, files.batches, &files.totals).await?;
    for (index, totals) in (first..).zip(files.totals) {
        SliceCounters::add(&counters.bytes, totals.bytes);
        SliceCounters::add(&counters.rows, totals.rows);
        SliceCounters::add(&counters.files_done, 1);
        let file = state_of(states, index)?;
        file.rows += totals.rows;
        file.finished(totals);
    }
    Ok(())
}
