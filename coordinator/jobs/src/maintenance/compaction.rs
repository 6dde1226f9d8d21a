//! Selects the files of a table to compact, and starts the compaction job.
//!
//! A query opens every file of a table, so many small files cost more than their size suggests. The files of a partition are
//! grouped from the smallest up, and never with a file that is far larger than they are. A row is therefore rewritten only a
//! few times, however many commits there are. A file of any size can be rewritten to apply its delete files.
//!
//! Every compaction writes the current partitioning and sort order. Only OPTIMIZE TABLE rewrites files for that reason alone.

use std::collections::{BTreeMap, HashMap};

use iceberg::spec::Struct;
use stevedore_cluster::proposal::JobCreated;
use stevedore_cluster::worker_directory::group_of;
use stevedore_iceberg::position_deletes::ROWS_PER_DELETE;
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::Command;
use stevedore_state::jobs::{self, Job, JobKind, JobSpec};
use stevedore_tables::committer::{LiveFile, check_rewritable, options};
use stevedore_tables::context::Context;
use stevedore_tables::locks;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{ErrorKind, Result};

use crate::planner::plan::{JobPlan, MutationPlan, QueryPlan, RelationPlan, RelationTarget};

/// The minimum number of small files for an automatic compaction.
pub(super) const MIN_SMALL_FILES: usize = 16;
/// The minimum number if together they fill a target file.
const MIN_FILES_FILLING_TARGET: usize = 4;
/// A data file is worth rewriting if it has this many delete files, or one deleted row per `ROWS_PER_DELETE` rows.
const DELETE_FILES: u64 = 8;
/// A compaction of up to this many bytes is quick, so statements that change rows wait for it.
const QUICK_COMPACTION_BYTES: u64 = 16 << 20;
/// Files below this size in bytes are cheap enough to rewrite at any time.
const TINY: u64 = 1 << 20;
/// The maximum number of files that one slice merges.
const MAX_FILES: usize = 1_000;
/// The limit per job.
const MAX_SLICES: usize = 16;
/// The limits of a slice with several bundles, within which a worker still writes one file per partition.
const MAX_SHARED: SliceSize = SliceSize { files: 512, rows: 2 << 20, bytes: 16 << 20 };
/// The maximum number of files to examine.
const MAX_EXAMINED: usize = 200_000;
/// The relation that a job reads.
const TARGET: &str = "__rel_0";

/// How aggressively to compact.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CompactionMode {
    /// Only where the benefit exceeds the cost.
    Auto,
    /// Wherever it reduces the number of files.
    Full,
}

/// Files that are merged with each other.
#[derive(Default)]
struct Bundle {
    files: Vec<LiveFile>,
    bytes: u64,
    /// The next file did not fit.
    is_full: bool,
}

impl Bundle {
    fn is_far_smaller_than(&self, file: &LiveFile) -> bool {
        self.files.last().is_some_and(|last| file.bytes > self.bytes.max(2 * last.bytes).max(TINY))
    }

    fn should_compact(&self, mode: CompactionMode) -> bool {
        let is_burdened = |file: &LiveFile| match mode {
            CompactionMode::Full => file.delete_files > 0,
            CompactionMode::Auto => {
                file.delete_files >= DELETE_FILES || file.deletes > file.rows / ROWS_PER_DELETE
            }
        };
        let fewest = match mode {
            CompactionMode::Full => 2,
            CompactionMode::Auto if self.is_full => MIN_FILES_FILLING_TARGET,
            CompactionMode::Auto => MIN_SMALL_FILES,
        };
        self.files.len() >= fewest || self.files.iter().any(is_burdened)
    }

    /// The bytes that a query saves per byte written. Opening a file counts as reading a tiny one.
    fn gain(&self) -> f64 {
        let saved = |file: &LiveFile| {
            let deleted = file.deletes.min(file.rows) as f64 / file.rows.max(1) as f64;
            ((1 + file.delete_files) * TINY) as f64 + deleted * file.bytes as f64
        };
        self.files.iter().map(saved).sum::<f64>() / (self.bytes + TINY) as f64
    }
}

/// Puts every file into a bundle, whether or not compacting it pays.
fn all_bundles(files: Vec<LiveFile>, target: u64, mode: CompactionMode) -> Vec<Bundle> {
    let mut partitions: HashMap<(i32, Struct), Vec<LiveFile>> = HashMap::new();
    for file in files {
        partitions.entry(file.partition.clone()).or_default().push(file);
    }
    let mut bundles = Vec::new();
    for mut files in partitions.into_values() {
        files.sort_by(|a, b| (a.bytes, &a.location).cmp(&(b.bytes, &b.location)));
        bundles.extend(pack(files, target, mode));
    }
    bundles
}

/// Splits files into bundles, and keeps their order.
fn pack(files: Vec<LiveFile>, target: u64, mode: CompactionMode) -> Vec<Bundle> {
    let mut bundles = Vec::new();
    let mut bundle = Bundle::default();
    for file in files {
        let stays_apart = mode == CompactionMode::Auto && bundle.is_far_smaller_than(&file);
        bundle.is_full =
            !stays_apart && (bundle.files.len() >= MAX_FILES || bundle.bytes + file.bytes > target);
        if stays_apart || bundle.is_full {
            bundles.push(std::mem::take(&mut bundle));
        }
        bundle.bytes += file.bytes;
        bundle.files.push(file);
    }
    bundles.push(bundle);
    bundles.retain(|bundle| !bundle.files.is_empty());
    bundles
}

/// Files with another partition spec than `spec_id` are split again anyway, so their bundles span partitions. They stay in the
/// order of the manifests, where neighbours tend to have rows of the same new partitions.
fn rewrite_bundles(files: Vec<LiveFile>, spec_id: i32, target: u64) -> Vec<Bundle> {
    let (staying, moving): (Vec<_>, Vec<_>) = files.into_iter().partition(|file| file.partition.0 == spec_id);
    let mut bundles = pack(moving, target, CompactionMode::Full);
    bundles.extend(all_bundles(staying, target, CompactionMode::Full));
    bundles
}

/// The files of each bundle, ordered by benefit per cost, best first.
fn bundles(files: Vec<LiveFile>, target: u64, mode: CompactionMode) -> Vec<Vec<LiveFile>> {
    let worth_it = all_bundles(files, target, mode).into_iter().filter(|bundle| bundle.should_compact(mode));
    let mut bundles: Vec<_> = worth_it.map(|bundle| (bundle.gain(), bundle.files)).collect();
    bundles.sort_by(|a, b| b.0.total_cmp(&a.0).then_with(|| a.1[0].location.cmp(&b.1[0].location)));
    bundles.into_iter().map(|(_, files)| files).collect()
}

#[derive(Clone, Copy, Default)]
struct SliceSize {
    files: usize,
    rows: u64,
    bytes: u64,
}

impl SliceSize {
    fn with(self, files: &[LiveFile]) -> Self {
        files.iter().fold(self, |size, file| Self {
            files: size.files + 1,
            rows: size.rows.saturating_add(file.rows),
            bytes: size.bytes.saturating_add(file.bytes),
        })
    }

    fn may_be_shared(self, target: u64) -> bool {
        self.files <= MAX_SHARED.files
            && self.rows <= MAX_SHARED.rows
            && self.bytes <= MAX_SHARED.bytes.min(target)
    }
}

/// The files of each slice of one job. Small bundles share slices, because every job reads and rewrites the table's manifests.
fn slices_of_job(bundles: impl IntoIterator<Item = Vec<LiveFile>>, target: u64) -> Vec<Vec<LiveFile>> {
    let mut slices: Vec<(SliceSize, Vec<LiveFile>)> = Vec::new();
    for bundle in bundles {
        if slices.len() < MAX_SLICES {
            slices.push((SliceSize::default().with(&bundle), bundle));
            continue;
        }
        let with_room = slices.iter_mut().filter(|(size, _)| size.with(&bundle).may_be_shared(target));
        if let Some((size, files)) = with_room.min_by_key(|(size, _)| size.bytes) {
            *size = size.with(&bundle);
            files.extend(bundle);
        }
    }
    slices.into_iter().map(|(_, files)| files).collect()
}

/// The files of a table that are small or have delete files.
pub struct Candidates {
    files: Vec<LiveFile>,
    target: u64,
}

impl Candidates {
    /// Finds a table's candidates.
    pub async fn of(context: &Context, table: &Table) -> Result<Self> {
        let metadata = context.committer.load(&table.metadata_location).await?;
        let target = options::target_file_bytes(&table.options, &context.scheduling);
        let files = context.committer.compaction_candidates(&metadata, target / 4 * 3, MAX_EXAMINED).await?;
        Ok(Self { files, target })
    }

    pub fn count(&self) -> u64 {
        self.files.len() as u64
    }

    /// Removes the files that `rewrite` replaces.
    pub fn exclude(&mut self, rewrite: &Rewrite) {
        self.files.retain(|file| !rewrite.bytes_by_location.contains_key(&file.location));
    }

    /// Plans as much of the work as one job can do.
    pub fn compaction(&self, mode: CompactionMode) -> Compaction {
        Compaction { bundles: slices_of_job(self.backlog(mode).bundles, self.target) }
    }

    /// All of the work, for reports. It may be too much for one job.
    pub fn backlog(&self, mode: CompactionMode) -> Compaction {
        Compaction { bundles: bundles(self.files.clone(), self.target, mode) }
    }
}

/// The compaction of files that a table had at one time. It ends even if others keep adding files.
pub struct Rewrite {
    bytes_by_location: HashMap<String, u64>,
}

impl Rewrite {
    /// Plans one job for the files from before a load promoted a type. `None` if there are none.
    async fn step_after_promotion(context: &Context, table: &Table) -> Result<Option<Compaction>> {
        let metadata = context.committer.load(&table.metadata_location).await?;
        let bytes_by_location = context.committer.files_before_promotion(&metadata).await?;
        if bytes_by_location.is_empty() {
            return Ok(None);
        }
        Self { bytes_by_location }.next_step(context, table).await
    }

    pub async fn of(context: &Context, table: &Table) -> Result<Self> {
        Ok(Self::from_files(Self::live_files(context, table).await?))
    }

    /// Only the files that have an earlier partitioning, or are not sorted by the cluster key.
    pub async fn of_misplaced(context: &Context, table: &Table) -> Result<Self> {
        let metadata = context.committer.load(&table.metadata_location).await?;
        if check_rewritable(&metadata).is_err() {
            return Ok(Self::from_files(Vec::new()));
        }
        Ok(Self::from_files(context.committer.misplaced_files(&metadata).await?))
    }

    fn from_files(files: Vec<LiveFile>) -> Self {
        Self { bytes_by_location: files.into_iter().map(|file| (file.location, file.bytes)).collect() }
    }

    /// The number and total size of the files.
    pub fn size(&self) -> (u64, u64) {
        (self.bytes_by_location.len() as u64, self.bytes_by_location.values().sum())
    }

    /// Plans one job for files that the table still has. `None` if there are none.
    pub async fn next_step(&self, context: &Context, table: &Table) -> Result<Option<Compaction>> {
        let mut files = Self::live_files(context, table).await?;
        files.retain(|file| self.bytes_by_location.contains_key(&file.location));
        let target = options::target_file_bytes(&table.options, &context.scheduling);
        let bundles = rewrite_bundles(files, table.spec_id, target);
        let bundles = slices_of_job(bundles.into_iter().map(|bundle| bundle.files), target);
        Ok((!bundles.is_empty()).then_some(Compaction { bundles }))
    }

    async fn live_files(context: &Context, table: &Table) -> Result<Vec<LiveFile>> {
        let metadata = context.committer.load(&table.metadata_location).await?;
        context.committer.compaction_candidates(&metadata, u64::MAX, usize::MAX).await
    }
}

/// The files to compact in one job.
pub struct Compaction {
    /// The files of each slice.
    bundles: Vec<Vec<LiveFile>>,
}

impl Compaction {
    /// The number and total size of the files that are replaced.
    pub fn size(&self) -> (u64, u64) {
        let files = self.bundles.iter().flatten();
        files.fold((0, 0), |(count, bytes), file| (count + 1, bytes + file.bytes))
    }

    /// How many of them have delete files.
    pub fn with_deletes(&self) -> u64 {
        self.bundles.iter().flatten().filter(|file| file.delete_files > 0).count() as u64
    }

    /// Whether the compaction job improved the table. It may not have, since workers that are short of memory write small files.
    pub fn has_paid(&self, job: &Job) -> bool {
        job.data_files < self.size().0 || self.with_deletes() > 0
    }

    /// Trims the compaction to what can be done quickly, unless that would leave nothing.
    fn shorten(&mut self) {
        let (mut quick, mut bytes) = (Vec::new(), 0);
        for bundle in &self.bundles {
            let fitting = bundle.iter().take_while(|file| {
                bytes += file.bytes;
                bytes <= QUICK_COMPACTION_BYTES
            });
            quick.push(fitting.cloned().collect::<Vec<_>>());
        }
        quick.retain(|bundle| bundle.len() > 1);
        if !quick.is_empty() {
            self.bundles = quick;
        }
    }
}

/// The outcome of an automatic compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    NothingToDo,
    Done,
    /// It yielded to a statement that changes rows, or to another compaction.
    GaveWay,
    /// It failed, or did not improve the table.
    Failed,
}

/// Runs a compaction if it is worthwhile. A short one holds the same lock as statements that change rows, so that even a
/// constantly changing table is compacted. A long one yields to those statements.
pub(super) async fn in_background(
    context: &Context,
    id: TableId,
    name: &str,
    gave_way: bool,
) -> Result<Outcome> {
    let turn = locks::to_change_rows(context, id).await;
    let Some(table) = catalog::table_by_id(&*context.replica.local(), id)? else {
        return Ok(Outcome::NothingToDo);
    };
    if jobs::row_change(&*context.replica.local(), id)?.is_some() {
        return Ok(Outcome::GaveWay);
    }
    let mut compaction = Candidates::of(context, &table).await?.compaction(CompactionMode::Auto);
    let after_promotion = Rewrite::step_after_promotion(context, &table).await?;
    let is_required = after_promotion.is_some();
    compaction = after_promotion.unwrap_or(compaction);
    if gave_way {
        compaction.shorten();
    }
    let (files, bytes) = compaction.size();
    if files == 0 {
        return Ok(Outcome::NothingToDo);
    }
    let _turn = (bytes <= QUICK_COMPACTION_BYTES).then_some(turn);
    let Some(job) = start(context, &table, name, &compaction).await? else { return Ok(Outcome::GaveWay) };
    tracing::info!(%job, table = name, files, "compacting small files");
    metrics::counter!("stevedore_compactions_total").increment(1);
    let job = context.replica.wait_for_job(job).await?;
    Ok(match &job.error {
        Some(error) if error.kind() == ErrorKind::Conflict => Outcome::GaveWay,
        None if is_required || compaction.has_paid(&job) => Outcome::Done,
        _ => Outcome::Failed,
    })
}

/// Chooses a group that has workers, preferably the default group.
async fn group(context: &Context) -> Result<WorkerGroup> {
    let workers = context.directory.listed().await?;
    let groups: Vec<WorkerGroup> = workers.iter().map(group_of).collect();
    let first = groups.iter().find(|group| group.is_default()).or(groups.first());
    Ok(first.cloned().unwrap_or_default())
}

/// Creates the job. Returns `None` if there is nothing to do, or another job is already at work on the table.
///
/// # Errors
/// Storage; rejected commands.
pub async fn start(
    context: &Context,
    table: &Table,
    name: &str,
    compaction: &Compaction,
) -> Result<Option<JobId>> {
    let view = context.replica.local();
    for id in jobs::live_jobs_of_table(&*view, table.id)? {
        if jobs::job(&*view, id)?
            .is_some_and(|job| matches!(job.kind, JobKind::Compact | JobKind::AlterTable))
        {
            return Ok(None);
        }
    }
    if compaction.bundles.is_empty() {
        return Ok(None);
    }
    let metadata = context.committer.load(&table.metadata_location).await?;
    check_rewritable(&metadata)?;
    let target = RelationTarget::Table {
        table: table.id,
        metadata_location: table.metadata_location.clone(),
        empty: false,
        snapshot_id: None,
    };
    let query = QueryPlan {
        sql: String::new(),
        relations: vec![RelationPlan { name: TARGET.to_owned(), target }],
        parameters: None,
        field_ids: Vec::new(),
        settings: BTreeMap::new(),
        traceparent: None,
        new_table: None,
        overwrite: false,
        started_on_ms: context.replica.now_ms(),
    };
    let files = |bundle: &Vec<LiveFile>| bundle.iter().map(|file| file.location.clone()).collect();
    let plan = MutationPlan {
        parts: u32::try_from(compaction.bundles.len()).unwrap_or(u32::MAX),
        rewritten: compaction.bundles.iter().map(files).collect(),
        insertions: None,
        base_snapshot: metadata.current_snapshot_id(),
        target: TARGET.to_owned(),
        query,
    };
    let job = JobId::generate();
    let plan = JobPlan::Mutation(Box::new(plan)).store(job, context.stores.warehouse().store()).await?;
    let statement = format!("OPTIMIZE TABLE {name} COMPACT");
    let spec = JobSpec {
        table: Some(table.id),
        table_name: name.to_owned(),
        epoch: table.epoch,
        schema_id: metadata.current_schema_id(),
        spec_id: metadata.default_partition_spec_id(),
        ..JobSpec::without_files(JobKind::Compact, statement, plan, group(context).await?)
    };
    let JobCreated { job, .. } = context.replica.propose_for(Command::CreateJob { job, spec }).await?;
    Ok(Some(job))
}

#[cfg(test)]
mod tests {
    use iceberg::spec::Literal;

    use super::*;

    fn files(partition: i32, sizes: impl IntoIterator<Item = u64>) -> Vec<LiveFile> {
        let partition = (0, Struct::from_iter([Some(Literal::int(partition))]));
        let file = |(number, bytes): (usize, u64)| LiveFile {
            location: format!("{number:04}"),
            bytes,
            partition: partition.clone(),
            rows: 1_000,
            delete_files: 0,
            deletes: 0,
        };
        sizes.into_iter().enumerate().map(file).collect()
    }

    fn sizes(bundles: &[Vec<LiveFile>]) -> Vec<Vec<u64>> {
        bundles.iter().map(|bundle| bundle.iter().map(|file| file.bytes).collect()).collect()
    }

    #[test]
    fn compaction_skips_too_few_files_and_large_files() {
        let target = 256 << 20;
        assert!(bundles(files(1, vec![100; MIN_SMALL_FILES - 1]), target, CompactionMode::Auto).is_empty());
        let mut with_large = vec![100; MIN_SMALL_FILES];
        with_large.push(50 << 20);
        assert_eq!(
            sizes(&bundles(files(1, with_large.clone()), target, CompactionMode::Auto)),
            [vec![100; MIN_SMALL_FILES]]
        );
        assert_eq!(bundles(files(1, with_large), target, CompactionMode::Full)[0].len(), MIN_SMALL_FILES + 1);
        assert_eq!(sizes(&bundles(files(1, [1, 2]), target, CompactionMode::Full)), [vec![1, 2]]);
    }

    #[test]
    fn compaction_is_per_partition_and_ordered_by_benefit() {
        let mut all = files(1, vec![10 << 20; MIN_SMALL_FILES]);
        all.extend(files(2, vec![100; MIN_SMALL_FILES * 2]));
        // The last four files of 10 MB do not fill a target file yet.
        let thrifty = bundles(all.clone(), 64 << 20, CompactionMode::Auto);
        assert_eq!(thrifty.iter().map(Vec::len).collect::<Vec<_>>(), [MIN_SMALL_FILES * 2, 6, 6]);
        let thorough = bundles(all, 64 << 20, CompactionMode::Full);
        assert_eq!(thorough.iter().map(Vec::len).collect::<Vec<_>>(), [MIN_SMALL_FILES * 2, 6, 6, 4]);
    }

    #[test]
    fn a_job_takes_many_small_partitions_and_the_backlog_counts_all() {
        for (partitions, bytes, files_of_job) in
            [(500, 2_000, 1_000), (5_000, 2_000, 8_192), (500, 1 << 20, 256), (500, 50 << 20, 32)]
        {
            let all = (0..partitions).flat_map(|partition| files(partition, [bytes; 2]));
            let candidates = Candidates { files: all.collect(), target: 256 << 20 };
            let job = candidates.compaction(CompactionMode::Full);
            assert_eq!((job.bundles.len(), job.size().0), (MAX_SLICES, files_of_job));
            assert_eq!(candidates.backlog(CompactionMode::Full).size().0, candidates.count());
        }
    }

    #[test]
    fn a_rewrite_bundles_the_partitions_of_an_earlier_spec_together() {
        let bundled = |spec_id| {
            let all = [files(1, [40]), files(2, [30]), files(3, [50])].concat();
            let bundles = rewrite_bundles(all, spec_id, 100).into_iter().map(|bundle| bundle.files);
            sizes(&bundles.collect::<Vec<_>>())
        };
        assert_eq!(bundled(0).len(), 3);
        assert_eq!(bundled(1), [vec![40, 30], vec![50]]);
    }

    #[test]
    fn deletes_trigger_a_rewrite_at_any_file_size() {
        let is_due = |delete_files, deletes, mode| {
            let file = LiveFile { delete_files, deletes, ..files(1, [300 << 20]).remove(0) };
            !bundles(vec![file], 256 << 20, mode).is_empty()
        };
        assert!(!is_due(1, 5, CompactionMode::Auto) && is_due(1, 5, CompactionMode::Full));
        assert!(is_due(1, 200, CompactionMode::Auto) && is_due(DELETE_FILES, 8, CompactionMode::Auto));
        assert!(!is_due(0, 0, CompactionMode::Full));
    }

    #[test]
    fn preempted_compaction_is_limited_to_the_quick_size() {
        let shortened = |bundles| {
            let mut compaction = Compaction { bundles };
            compaction.shorten();
            sizes(&compaction.bundles)
        };
        assert_eq!(
            shortened(vec![files(1, [1, 2, QUICK_COMPACTION_BYTES]), files(2, [QUICK_COMPACTION_BYTES; 4])]),
            [[1, 2]]
        );
        assert_eq!(shortened(vec![files(2, [QUICK_COMPACTION_BYTES; 4])]), [[QUICK_COMPACTION_BYTES; 4]]);
    }

    #[test]
    fn write_amplification_is_bounded() {
        // 10,000 commits of a file each, and a compaction whenever one is due.
        for size in [100_000, 2_000_000, 20_000_000] {
            let (mut small, mut written) = (Vec::new(), 0);
            for number in 0..10_000 {
                small.push(size + number % 7);
                for bundle in sizes(&bundles(files(1, small.clone()), 256 << 20, CompactionMode::Auto)) {
                    let bytes: u64 = bundle.iter().sum();
                    for gone in bundle {
                        small.sort_unstable();
                        small.remove(small.partition_point(|size| *size < gone));
                    }
                    small.extend(Some(bytes).filter(|bytes| *bytes < 64 << 20));
                    written += bytes;
                }
                assert!(small.len() < 50, "{} files of {size} bytes and more", small.len());
            }
            assert!(written < 12 * 10_000 * size, "each byte was written {} times", written / 10_000 / size);
        }
    }
}
