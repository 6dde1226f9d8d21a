//! Finds the directories in which new files have replaced all loaded ones, as when pandas or Spark overwrites a partition.
//!
//! An inbox that its producer empties looks the same. So a directory is reported only if it is a partition or a job's output, or if
//! a new file repeats the rows of the vanished ones.
//!
//! The cheapest test comes first: the job's own listing, a few ledger entries, one HEAD request, the directory's listing, and last
//! a query. An ordinary feed ends at one of the first three.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use futures::{StreamExt, TryStreamExt, stream};
use stevedore_cluster::supervisor::blocking;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{self, JobFile, JobSpec, MAX_NOTE_CHARS};
use stevedore_state::keyed::ranking_tables_of;
use stevedore_state::ledger::{LoadId, LoadedBy, StoreLedger, latest_live};
use stevedore_state::transactions;
use stevedore_state::view::ReadView;
use stevedore_tables::context::Context;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::ids::JobId;
use stevedore_types::location::{directory_of, is_in_partition, job_marker_of};
use stevedore_types::uploaded_file::UPLOAD_FOLDER;
use stevedore_types::{ErrorKind, Result, quote};

use super::corrections::repeats_rows;
use super::row_counts::RowCounter;
use crate::planner::copy::Findings;
use crate::planner::plan::CopyPlan;
use crate::planner::row_sample::RowSampler;

const PAGE: usize = 1_000;
/// Bounds the memory for a very large job, whose later files are not examined.
const MAX_JOB_FILES: usize = 200_000;
const CONCURRENT_DIRECTORIES: usize = 16;
/// The ledger entries, and the listed files, that are read for one directory.
const MAX_ENTRIES: usize = 10_000;
/// A plain directory is an inbox if it has delivered more files than this, and several times the bytes of its new ones.
const MAX_REPLACED_FILES: usize = 16;
const MAX_SHRINKAGE: u64 = 4;
/// Each comparison takes two requests to a worker.
const MAX_COMPARED_DIRECTORIES: usize = 4;
/// The statements for more jobs do not fit into a stored warning.
const MAX_JOBS_IN_WARNING: usize = 6;

/// A directory in which a job has files.
#[derive(Clone)]
struct Directory {
    /// Its path, or the statement's prefix if that selects only some of its names.
    prefix: String,
    first_file: FileEntry,
    /// The paths of the job's files.
    new_paths: BTreeSet<String>,
    new_bytes: u64,
}

struct Overwrite {
    directory: Directory,
    /// The vanished files, by path.
    gone: BTreeMap<String, LoadedBy>,
    /// It is a partition or a job's output.
    is_dataset: bool,
}

struct Check<'a> {
    context: &'a Context,
    spec: &'a JobSpec,
    plan: &'a CopyPlan,
    source: &'a ResolvedSource,
    /// As the job's transaction sees it.
    table: Table,
    ledger: StoreLedger,
}

/// Applies ON_WARNING to the job's files in overwritten directories, or else returns the warning about those directories.
/// `intact` directories are known to have a loaded file.
pub(crate) async fn check_job(
    context: &Context,
    job: JobId,
    spec: &JobSpec,
    plan: &CopyPlan,
    source: &ResolvedSource,
    intact: &HashSet<String>,
) -> Result<Option<Note>> {
    let Some(check) = Check::open(context, job, spec, plan, source)? else { return Ok(None) };
    let on_warning = plan.rules()?.on_warning;
    let holds_files = on_warning.applies_to(&Code::OVERWRITTEN_DIRECTORY);
    let overwrites = match check.find_overwrites(job, intact).await {
        // For example, a pipe with events may not be allowed to list files.
        Err(error) if !holds_files => {
            tracing::info!(%job, %error, "the job's directories were not checked for overwrites");
            return Ok(None);
        }
        overwrites => overwrites?,
    };
    if !holds_files {
        return check.warning(&overwrites);
    }
    let mut findings = Findings::default();
    for overwrite in &overwrites {
        let text =
            format!("{}, and load again (in a pipe, with ALTER PIPE … RETRY)", check.describe(overwrite)?);
        let note = Note::new(Code::OVERWRITTEN_DIRECTORY, text);
        for path in &overwrite.directory.new_paths {
            findings.apply(&on_warning, (path, source.name_of(path)), std::slice::from_ref(&note))?;
            findings.propose_if_full(&context.replica, job).await?;
        }
    }
    findings.propose(&context.replica, job).await?;
    Ok(None)
}

impl<'a> Check<'a> {
    /// `None` if the statement or the table says what becomes of earlier rows, or if another check covers them.
    fn open(
        context: &'a Context,
        job: JobId,
        spec: &'a JobSpec,
        plan: &'a CopyPlan,
        source: &'a ResolvedSource,
    ) -> Result<Option<Self>> {
        let view = &*context.replica.local();
        let rules = plan.rules()?;
        let options = jobs::load_options(view, job)?;
        let adds_on_purpose = spec.force || spec.purge || options.on_change == Some(OnChange::Append);
        let checks_reruns = options.marker_file.is_some() && (rules.is_strict() || rules.skips_deliveries);
        if adds_on_purpose
            || checks_reruns
            || rules.correction.is_some()
            || source.store.root().kind().is_http()
        {
            return Ok(None);
        }
        let Some(id) = spec.table else { return Ok(None) };
        let Some(table) = transactions::table_of_job(view, spec.transaction, id)? else { return Ok(None) };
        // In a keyed table, the new rows supersede the earlier ones.
        let is_keyed = !ranking_tables_of(view, id)?.is_empty();
        if is_keyed && !rules.on_warning.applies_to(&Code::OVERWRITTEN_DIRECTORY) {
            return Ok(None);
        }
        let ledger = StoreLedger::open(view, &table, std::slice::from_ref(&source.identity))?;
        Ok(Some(Self { context, spec, plan, source, table, ledger }))
    }

    async fn find_overwrites(&self, job: JobId, intact: &HashSet<String>) -> Result<Vec<Overwrite>> {
        let view = self.context.replica.local();
        let prefix = self.source.prefix.clone();
        let mut directories = blocking(move || directories_of_job(&*view, job, &prefix)).await??;
        directories.retain(|directory| !intact.contains(directory_of(&directory.prefix)));
        let examined = stream::iter(directories).map(|directory| self.examine(directory));
        let found: Vec<Option<Overwrite>> =
            examined.buffered(CONCURRENT_DIRECTORIES).boxed().try_collect().await?;
        let mut overwrites: Vec<Overwrite> = found.into_iter().flatten().collect();
        if self.table.is_external() {
            overwrites.retain(|overwrite| overwrite.is_dataset);
            return Ok(overwrites);
        }
        self.confirm_by_rows(overwrites).await
    }

    /// `None` if the directory has no earlier files, or still has one of them, or is an inbox.
    async fn examine(&self, directory: Directory) -> Result<Option<Overwrite>> {
        let oldest = self.earlier_loads(&directory, MAX_REPLACED_FILES + 1).await?;
        let Some(first_path) = oldest.keys().next() else { return Ok(None) };
        let is_partition = is_in_partition(&directory.first_file.path);
        let marker = job_marker_of(&directory.first_file.path);
        if !is_partition && marker.is_none() && is_inbox(&oldest, &directory) {
            return Ok(None);
        }
        if self.exists(first_path).await? || self.lists_loaded_file(&directory).await? {
            return Ok(None);
        }
        let is_dataset = match marker {
            Some(marker) if !is_partition => self.exists(&marker).await?,
            _ => is_partition,
        };
        if !is_dataset && is_inbox(&oldest, &directory) {
            return Ok(None);
        }
        let gone = self.earlier_loads(&directory, MAX_ENTRIES).await?;
        if gone.is_empty() || !is_dataset && is_inbox(&gone, &directory) {
            return Ok(None);
        }
        Ok(Some(Overwrite { directory, gone, is_dataset }))
    }

    async fn earlier_loads(&self, directory: &Directory, limit: usize) -> Result<BTreeMap<String, LoadedBy>> {
        let view = self.context.replica.local();
        let ledger = self.ledger.clone();
        let directory = directory.clone();
        blocking(move || earlier_loads(&*view, &ledger, &directory, limit)).await?
    }

    async fn exists(&self, path: &str) -> Result<bool> {
        match self.source.store.head(path).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            found => found.map(|_| true),
        }
    }

    /// A directory that is too large to tell counts as having one.
    async fn lists_loaded_file(&self, directory: &Directory) -> Result<bool> {
        let mut token = None;
        for _ in 0..MAX_ENTRIES / PAGE {
            let page = self.source.store.list_directory(&directory.prefix, token, PAGE).await?;
            let view = self.context.replica.local();
            for file in page.files.iter().filter(|file| !directory.new_paths.contains(&file.path)) {
                if latest_live(&self.ledger.loads(&*view, &file.path)?).is_some() {
                    return Ok(true);
                }
            }
            token = page.next_page_token;
            if token.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Drops the files whose rows were deleted, and the plain directories whose new rows are other ones.
    async fn confirm_by_rows(&self, overwrites: Vec<Overwrite>) -> Result<Vec<Overwrite>> {
        let Self { context, spec, plan, source, .. } = *self;
        let counter = RowCounter::new(context, &spec.group, &self.table);
        let loads: BTreeSet<LoadId> =
            overwrites.iter().flat_map(|overwrite| overwrite.gone.values()).map(LoadedBy::id).collect();
        let counts = counter.by_source(&loads).await?;
        let mut confirmed = Vec::new();
        let mut comparisons = 0;
        for mut overwrite in overwrites {
            overwrite.gone.retain(|_, load| counts.contains_key(&load.id()));
            if overwrite.gone.is_empty() {
                continue;
            }
            if overwrite.is_dataset {
                confirmed.push(overwrite);
            } else if comparisons < MAX_COMPARED_DIRECTORIES {
                comparisons += 1;
                let metadata = &*context.committer.load(&self.table.metadata_location).await?;
                let sampler = RowSampler {
                    context,
                    group: &spec.group,
                    table_name: &spec.table_name,
                    plan,
                    source,
                    metadata,
                };
                let mut loads: Vec<LoadId> = overwrite.gone.values().map(LoadedBy::id).collect();
                loads.sort_unstable();
                let rows = overwrite.gone.values().map(|load| load.rows).sum();
                if repeats_rows(&sampler, &counter, &overwrite.directory.first_file, &loads, rows).await? {
                    confirmed.push(overwrite);
                }
            }
        }
        Ok(confirmed)
    }

    /// One note for the client, which is stored as a warning for each directory. That names one of the vanished files.
    fn warning(&self, overwrites: &[Overwrite]) -> Result<Option<Note>> {
        let Some(first) = overwrites.first() else { return Ok(None) };
        let mut files = Vec::new();
        for overwrite in overwrites {
            let gone = overwrite.gone.keys().next().map_or("", |path| self.source.name_of(path));
            files.push((gone.to_owned(), self.describe(overwrite)?));
        }
        let text = match overwrites.len() {
            1 if files[0].1.chars().count() <= MAX_NOTE_CHARS => files[0].1.clone(),
            count => format!(
                "directories that seem rewritten under new file names: {count}, such as {}; the table still has their \
                 earlier rows, and system.load_warnings shows how to remove them",
                directory_literal(self.source.name_of(&first.directory.first_file.path))
            ),
        };
        let diagnostic = Diagnostic::from(Code::OVERWRITTEN_DIRECTORY).with_file(&files[0].0);
        Ok(Some(Note { files, ..Note::new(diagnostic, text) }))
    }

    fn describe(&self, overwrite: &Overwrite) -> Result<String> {
        let statements = self.statements(overwrite)?;
        let remedy = if self.table.is_external() {
            "delete them with another engine".to_owned()
        } else if statements.len() <= MAX_JOBS_IN_WARNING {
            format!("run {}", Vec::from_iter(statements).join("; "))
        } else {
            "run REVERT FILE … FORGET for its files that VERIFY shows as missing_in_stage".to_owned()
        };
        Ok(format!(
            "directory {} seems rewritten: its loaded files are gone, but the table has their rows (ON_CHANGE = APPEND \
             accepts that); to remove them, {remedy}",
            directory_literal(self.source.name_of(&overwrite.directory.first_file.path))
        ))
    }

    /// One for each job that loaded the vanished files, because their names could fill any message.
    fn statements(&self, overwrite: &Overwrite) -> Result<BTreeSet<String>> {
        let view = &*self.context.replica.local();
        let table = quote::qualified(self.spec.table_name.splitn(2, '.'));
        let by_job: BTreeMap<JobId, &String> =
            overwrite.gone.iter().map(|(path, load)| (load.job, path)).collect();
        let mut statements = BTreeSet::new();
        for (job, path) in by_job {
            // That job may have had another stage.
            let naming =
                self.ledger.table().details(view, job)?.map(|details| details.naming).unwrap_or_default();
            let directory = directory_literal(naming.name_of(path));
            statements.insert(format!("REVERT FILE {directory} IN {table} OF JOB '{job}' FORGET"));
        }
        Ok(statements)
    }
}

/// The directory of a file's name, as REVERT FILE takes it.
fn directory_literal(name: &str) -> String {
    match directory_of(name) {
        "" => quote::literal("/"),
        directory => quote::literal(directory),
    }
}

fn is_inbox(earlier: &BTreeMap<String, LoadedBy>, directory: &Directory) -> bool {
    let earlier_bytes: u64 = earlier.values().map(|load| load.version.size).sum();
    earlier.len() > MAX_REPLACED_FILES && earlier_bytes > directory.new_bytes.saturating_mul(MAX_SHRINKAGE)
}

/// The directories of the files that the job will read. Only its client can see those of an upload. Blocks.
fn directories_of_job(view: &dyn ReadView, job: JobId, prefix: &str) -> Result<Vec<Directory>> {
    let mut directories: BTreeMap<String, Directory> = BTreeMap::new();
    let mut after = None;
    for _ in 0..MAX_JOB_FILES / PAGE {
        let page = jobs::job_files(view, job, after, PAGE)?;
        let Some((last, _)) = page.last() else { break };
        after = Some(*last);
        for (_, JobFile { path, version, .. }) in page {
            if path.starts_with(UPLOAD_FOLDER) || jobs::on_warning::listing_note(view, job, &path)?.is_some()
            {
                continue;
            }
            let own = directory_of(&path);
            let is_cut_by_prefix = prefix.len() > own.len() && path.starts_with(prefix);
            let directory = directories.entry(own.to_owned()).or_insert_with(|| Directory {
                prefix: if is_cut_by_prefix { prefix } else { own }.to_owned(),
                first_file: FileEntry { path: path.clone(), version: version.clone() },
                new_paths: BTreeSet::new(),
                new_bytes: 0,
            });
            directory.new_bytes += version.size;
            directory.new_paths.insert(path);
        }
    }
    Ok(directories.into_values().collect())
}

/// The first files directly in a directory whose rows belong in the table, other than the job's. There are none if PURGE has
/// emptied it. Blocks.
fn earlier_loads(
    view: &dyn ReadView,
    ledger: &StoreLedger,
    directory: &Directory,
    limit: usize,
) -> Result<BTreeMap<String, LoadedBy>> {
    let name_start = directory_of(&directory.prefix).len();
    let mut loads = BTreeMap::new();
    let mut after: Option<String> = None;
    for _ in 0..MAX_ENTRIES + directory.new_paths.len() {
        let Some(path) = ledger.paths(view, &directory.prefix, after.as_deref(), 1)?.pop() else { break };
        if let Some(slash) = path[name_start..].find('/') {
            // Skips the whole subdirectory.
            after = Some(format!("{}{}", &path[..=name_start + slash], char::MAX).max(path));
            continue;
        }
        if !directory.new_paths.contains(&path)
            && let Some(load) = latest_live(&ledger.loads(view, &path)?)
        {
            if ledger.table().had_purge(view, &load.by)? {
                return Ok(BTreeMap::new());
            }
            loads.insert(path.clone(), load.by.clone());
            if loads.len() == limit {
                break;
            }
        }
        after = Some(path);
    }
    Ok(loads)
}
