//! Finds the directories in which new files have replaced all loaded ones, as when pandas or Spark overwrites a partition.
//!
//! An inbox that its producer empties looks the same. So a directory is reported only if it is a partition or a job's output, or if
//! a new file repeats the rows of the vanished ones. An inbox may receive a file again, so that last sign never removes rows.
//!
//! The cheapest test comes first: the job's own listing, a few ledger entries, one HEAD request, the directory's listing, and last
//! a query. An ordinary feed ends at one of the first three.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use futures::{StreamExt, TryStreamExt, stream};
use stevedore_cluster::supervisor::blocking;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{JobFile, MAX_NOTE_CHARS};
use stevedore_state::keyed::ranking_tables_of;
use stevedore_state::ledger::{LoadId, LoadedBy, StoreLedger, TableLedger, latest_live};
use stevedore_state::transactions;
use stevedore_state::view::ReadView;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::diagnostic::{Code, Diagnostic, Note, Remedy};
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::ids::JobId;
use stevedore_types::load_rules::OnWarning;
use stevedore_types::location::{directory_of, is_in_partition, job_marker_of};
use stevedore_types::uploaded_file::{UPLOAD_FOLDER, split_upload_path, upload_prefix};
use stevedore_types::{ErrorKind, Result, quote, remedy};

use super::{Load, SelectedFiles, Selector};
use crate::loads::corrections::repeats_rows;
use crate::loads::row_counts::RowCounter;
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
    /// For uploads: the client's directory. `prefix` then has the uploads of others too.
    local: Option<String>,
    layout: Layout,
}

/// Where the new files are, compared with the earlier ones. A partition may be written again with more or fewer levels.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    Same,
    /// The new files are in subdirectories.
    Deeper,
    /// The earlier files were in subdirectories.
    Flatter,
}

impl Directory {
    fn new(prefix: &str, first_file: &JobFile, local: Option<&String>) -> Self {
        Self {
            prefix: prefix.to_owned(),
            first_file: FileEntry { path: first_file.path.clone(), version: first_file.version.clone() },
            new_paths: BTreeSet::new(),
            new_bytes: 0,
            local: local.cloned(),
            layout: Layout::Same,
        }
    }

    /// The name that the user knows for one of its files.
    fn name_of(&self, source: &ResolvedSource, path: &str) -> String {
        let local_path = self.local.as_ref().and_then(|local| local_path(local, path));
        local_path.unwrap_or_else(|| source.name_of(path).to_owned())
    }
}

/// The file of an upload, if it came from the local `directory`. The upload's path has only a hash of that.
fn local_path(directory: &str, upload: &str) -> Option<String> {
    let (prefix, name) = split_upload_path(upload)?;
    let path = format!("{directory}{name}");
    if upload_prefix(&path) == prefix { Some(path) } else { None }
}

pub(super) struct Overwrite {
    directory: Directory,
    /// The vanished files, by path.
    pub(super) gone: BTreeMap<String, LoadedBy>,
    /// It is a partition or a job's output.
    is_dataset: bool,
    pub(super) action: Action,
}

impl Overwrite {
    /// The path of one of the new files.
    pub(super) fn successor(&self) -> String {
        self.directory.first_file.path.clone()
    }
}

/// What a load does with the new files of an overwritten directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Warn,
    /// Holds them until the earlier rows are reverted.
    Hold,
    /// Holds them until ON_CHANGE states what becomes of the earlier rows.
    Ask,
    Replace,
}

impl Action {
    /// `can_replace`: the load is able to remove the rows of this directory.
    fn choose(on_warning: &OnWarning, on_change: Option<OnChange>, can_replace: bool) -> Self {
        let is_accepted = on_warning.except.contains(&Code::OVERWRITTEN_DIRECTORY);
        if can_replace && !is_accepted && on_change == Some(OnChange::Replace) {
            Self::Replace
        } else if !on_warning.applies_to(&Code::OVERWRITTEN_DIRECTORY) {
            Self::Warn
        } else if can_replace {
            Self::Ask
        } else {
            Self::Hold
        }
    }
}

/// The overwritten directories of the selected files that are not held already.
pub(super) async fn find(selector: &Selector<'_>, files: &SelectedFiles) -> Result<Vec<Overwrite>> {
    let Some(check) = Check::open(selector.load)? else { return Ok(Vec::new()) };
    match check.find_overwrites(selector, files).await {
        // For example, a pipe with events may not be allowed to list files.
        Err(error)
            if check.action(true) == Action::Warn
                || error.kind() == ErrorKind::PermissionDenied && !check.is_named =>
        {
            tracing::info!(%error, "the load's directories were not checked for overwrites");
            Ok(Vec::new())
        }
        overwrites => overwrites,
    }
}

/// Holds the files that must wait. Returns the paths of the vanished files that the others replace.
pub(super) fn apply(selector: &mut Selector<'_>, overwrites: &[Overwrite]) -> Result<HashSet<String>> {
    let mut superseded = HashSet::new();
    for overwrite in overwrites {
        let new_paths = &overwrite.directory.new_paths;
        let note = match overwrite.action {
            Action::Warn => continue,
            Action::Replace => {
                superseded.extend(overwrite.gone.keys().cloned());
                selector.successors.extend(new_paths.iter().cloned());
                continue;
            }
            Action::Hold => {
                let cause = describe(selector.load, overwrite)?;
                let text = remedy!("{}, and load again (in a pipe, with ALTER PIPE … RETRY)", cause);
                Note::new(Code::OVERWRITTEN_DIRECTORY, text)
            }
            Action::Ask => {
                let finding = finding(selector.load, overwrite);
                let text = remedy!(
                    "{} (`ON_CHANGE = REPLACE` replaces them, and `ON_CHANGE = APPEND` keeps them)",
                    finding
                );
                Note::suggesting(Code::OVERWRITTEN_DIRECTORY, text)
            }
        };
        new_paths.iter().try_for_each(|path| selector.hold(path, note.clone()))?;
    }
    Ok(superseded)
}

struct Check<'a> {
    load: &'a Load,
    source: &'a ResolvedSource,
    sampler: RowSampler<'a>,
    /// As the job's transaction sees it.
    table: Table,
    ledger: StoreLedger,
    /// ON_WARNING names the code.
    is_named: bool,
}

impl<'a> Check<'a> {
    /// `None` if the statement or the table says what becomes of earlier rows, or if another check covers them.
    fn open(load: &'a Load) -> Result<Option<Self>> {
        let Load { source, rules, .. } = load;
        let view = &*load.replica.local();
        let adds_on_purpose =
            load.rule.force || load.purges || load.options.on_change == Some(OnChange::Append);
        if adds_on_purpose
            || load.checks_reruns()
            || rules.correction.is_some()
            || source.store.root().kind().is_http()
        {
            return Ok(None);
        }
        // A preview does not fix its transaction's view of tables.
        let transaction = load.job().and(load.transaction);
        let table = transactions::table_of_job(view, transaction, load.table.id)?;
        let (Some(table), Some(sampler)) = (table, load.sampler()) else { return Ok(None) };
        let is_named = rules.on_warning.codes.contains(&Code::OVERWRITTEN_DIRECTORY);
        // In a keyed table, the new rows supersede the earlier ones.
        if !is_named && !ranking_tables_of(view, table.id)?.is_empty() {
            return Ok(None);
        }
        let ledger = StoreLedger::open(view, &table, std::slice::from_ref(&source.identity))?;
        Ok(Some(Self { load, source, sampler, table, ledger, is_named }))
    }

    fn action(&self, is_dataset: bool) -> Action {
        let can_replace = is_dataset && !self.table.is_external();
        Action::choose(&self.load.rules.on_warning, self.load.options.on_change, can_replace)
    }

    async fn find_overwrites(
        &self,
        selector: &Selector<'_>,
        files: &SelectedFiles,
    ) -> Result<Vec<Overwrite>> {
        let examined =
            stream::iter(directories_of(selector, files).await?).map(|directory| self.examine(directory));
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
    async fn examine(&self, mut directory: Directory) -> Result<Option<Overwrite>> {
        if directory.local.is_some() {
            return self.examine_uploads(directory).await;
        }
        let is_partition = is_in_partition(&directory.first_file.path);
        let mut oldest = self.earlier_loads(&directory, MAX_REPLACED_FILES + 1).await?;
        if oldest.is_empty() && is_partition && directory.layout == Layout::Same {
            directory.layout = Layout::Flatter;
            oldest = self.earlier_loads(&directory, MAX_REPLACED_FILES + 1).await?;
        }
        let Some(first_path) = oldest.keys().next() else { return Ok(None) };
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
        let action = match self.action(is_dataset) {
            // Not all of the earlier files are known to be gone, so their rows are not removed unasked.
            Action::Ask | Action::Replace if directory.layout != Layout::Same => Action::Hold,
            action => action,
        };
        Ok(Some(Overwrite { directory, gone, is_dataset, action }))
    }

    /// The client has found no other files in the directory, so all that were uploaded from it earlier are gone.
    async fn examine_uploads(&self, directory: Directory) -> Result<Option<Overwrite>> {
        let view = self.load.replica.local();
        let ledger = StoreLedger::of_uploads(&*view, &self.table)?;
        let action = self.action(true);
        blocking(move || {
            let gone = earlier_uploads(&*view, &ledger, &directory)?;
            Ok(if gone.is_empty() {
                None
            } else {
                Some(Overwrite { directory, gone, is_dataset: true, action })
            })
        })
        .await?
    }

    async fn earlier_loads(&self, directory: &Directory, limit: usize) -> Result<BTreeMap<String, LoadedBy>> {
        let view = self.load.replica.local();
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
            let view = self.load.replica.local();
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
        let sampler = &self.sampler;
        let counter = RowCounter::new(sampler.context, sampler.group, &self.table);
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
                let mut loads: Vec<LoadId> = overwrite.gone.values().map(LoadedBy::id).collect();
                loads.sort_unstable();
                let rows = overwrite.gone.values().map(|load| load.rows).sum();
                match repeats_rows(sampler, &counter, &overwrite.directory.first_file, &loads, rows).await {
                    Ok(true) => confirmed.push(overwrite),
                    Ok(false) => {}
                    Err(error) if self.is_named => return Err(error),
                    Err(error) => tracing::info!(%error, "a new file was not compared with vanished ones"),
                }
            }
        }
        Ok(confirmed)
    }
}

/// One note for the client, which is stored as a warning for each directory whose files load. That names one of the vanished files.
pub(super) fn warning(selector: &Selector<'_>, overwrites: Vec<Overwrite>) -> Result<Option<Note>> {
    let load = selector.load;
    let mut files = Vec::new();
    for overwrite in overwrites.iter().filter(|overwrite| overwrite.action == Action::Warn) {
        let Directory { first_file, new_paths, .. } = &overwrite.directory;
        // A copy repeats rows without being a sign of an overwrite.
        let lacks_sign = !overwrite.is_dataset && selector.held.contains_key(&first_file.path);
        if !lacks_sign && !new_paths.iter().all(|path| selector.held.contains_key(path)) {
            let gone = overwrite.gone.keys().next().unwrap_or(&first_file.path);
            files.push((overwrite.directory.name_of(&load.source, gone), describe(load, overwrite)?));
        }
    }
    let Some((first, description)) = files.first() else { return Ok(None) };
    let text = match files.len() {
        1 if description.text().chars().count() <= MAX_NOTE_CHARS => description.clone(),
        count => remedy!(
            "directories that seem rewritten under new file names: {}, such as {}; the table still has their \
             earlier rows, and system.load_warnings shows how to remove them",
            count,
            directory_literal(first)
        ),
    };
    let diagnostic = Diagnostic::from(Code::OVERWRITTEN_DIRECTORY).with_file(first);
    let files = files.into_iter().map(|(name, description)| (name, description.text().to_owned())).collect();
    Ok(Some(Note { files, ..Note::new(diagnostic, text) }))
}

fn finding(load: &Load, overwrite: &Overwrite) -> String {
    let directory = directory_literal(&overwrite.directory.name_of(&load.source, &overwrite.successor()));
    format!("directory {directory} seems rewritten: its loaded files are gone, but the table has their rows")
}

fn describe(load: &Load, overwrite: &Overwrite) -> Result<Remedy> {
    let statements = revert_statements(load, overwrite)?;
    let remedy = if load.table.is_external() {
        "delete them with another engine".to_owned()
    } else if statements.len() <= MAX_JOBS_IN_WARNING {
        format!("run {}", Vec::from_iter(statements).join("; "))
    } else {
        "run REVERT FILE … FORGET for its files that VERIFY shows as missing_in_stage".to_owned()
    };
    Ok(remedy!(
        "{} (`ON_CHANGE = APPEND` accepts that); to remove them, {}",
        finding(load, overwrite),
        remedy
    ))
}

/// One for each job that loaded the vanished files, because their names could fill any message. Uploads have no directory to name.
fn revert_statements(load: &Load, overwrite: &Overwrite) -> Result<BTreeSet<String>> {
    let view = &*load.replica.local();
    let table = quote::qualified(load.reader.iter().flat_map(|reader| reader.table_name.splitn(2, '.')));
    if overwrite.directory.local.is_some() {
        let paths = overwrite
            .gone
            .keys()
            .map(|path| quote::literal(&overwrite.directory.name_of(&load.source, path)));
        let paths = Vec::from_iter(BTreeSet::from_iter(paths)).join(", ");
        return Ok(BTreeSet::from([format!("REVERT FILE {paths} IN {table} FORGET")]));
    }
    let by_job: BTreeMap<(JobId, &str), &String> =
        overwrite.gone.iter().map(|(path, load)| ((load.job, directory_of(path)), path)).collect();
    let mut statements = BTreeSet::new();
    for ((job, _), path) in by_job {
        // That job may have had another stage.
        let details = TableLedger::of(&load.table).details(view, job)?;
        let directory =
            directory_literal(details.map(|details| details.naming).unwrap_or_default().name_of(path));
        statements.insert(format!("REVERT FILE {directory} IN {table} OF JOB '{job}' FORGET"));
    }
    Ok(statements)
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

/// The directories of the files that the load will read, unless they are intact. Those of uploads are known only if the client
/// reports them as new.
async fn directories_of(selector: &Selector<'_>, files: &SelectedFiles) -> Result<Vec<Directory>> {
    let prefix = selector.load.source.prefix.as_str();
    let mut by_partition: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for local in selector.load.client_facts()?.new_directories {
        by_partition.entry(directory_of(&upload_prefix(&local)).to_owned()).or_default().push(local);
    }
    let mut directories: BTreeMap<String, Directory> = BTreeMap::new();
    let mut after = None;
    for _ in 0..MAX_JOB_FILES / PAGE {
        let page = files.page(&*selector.load.replica.local(), after, PAGE)?;
        let Some((last, _)) = page.last() else { break };
        after = Some(*last);
        for (_, file) in page {
            let own = directory_of(&file.path);
            let local = by_partition
                .get(own)
                .into_iter()
                .flatten()
                .find(|local| local_path(local, &file.path).is_some());
            let is_intact = file.path.starts_with(UPLOAD_FOLDER) || selector.intact_directories.contains(own);
            if local.is_none() && is_intact || selector.is_held(&file.path)? {
                continue;
            }
            let is_cut_by_prefix =
                local.is_none() && prefix.len() > own.len() && file.path.starts_with(prefix);
            let directory = directories
                .entry(local.map_or(own, String::as_str).to_owned())
                .or_insert_with(|| Directory::new(if is_cut_by_prefix { prefix } else { own }, &file, local));
            directory.new_bytes += file.version.size;
            directory.new_paths.insert(file.path);
        }
        tokio::task::yield_now().await;
    }
    let parents = parent_partitions(selector, &directories);
    Ok(directories.into_values().chain(parents).collect())
}

/// The partitions that have new files only in subdirectories.
fn parent_partitions(selector: &Selector<'_>, directories: &BTreeMap<String, Directory>) -> Vec<Directory> {
    let mut parents: BTreeMap<&str, Directory> = BTreeMap::new();
    for (path, directory) in directories {
        let path = path.trim_end_matches('/');
        let parent = directory_of(path);
        let is_candidate = directory.local.is_none()
            && is_in_partition(&directory.first_file.path)
            && is_in_partition(path)
            && parent.starts_with(selector.load.source.prefix.as_str())
            && !directories.contains_key(parent)
            && !selector.intact_directories.contains(parent);
        if is_candidate {
            let first = Directory { prefix: parent.to_owned(), layout: Layout::Deeper, ..directory.clone() };
            parents.entry(parent).or_insert(first).new_paths.extend(directory.new_paths.iter().cloned());
        }
    }
    parents.into_values().collect()
}

/// The first files of a directory whose rows belong in the table, other than the job's. There are none if PURGE has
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
        if let Some(slash) = path[name_start..].find('/')
            && directory.layout != Layout::Flatter
        {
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

/// The uploads from a local directory whose rows belong in the table, other than earlier versions of its new files. Blocks.
fn earlier_uploads(
    view: &dyn ReadView,
    ledger: &StoreLedger,
    directory: &Directory,
) -> Result<BTreeMap<String, LoadedBy>> {
    let local = directory.local.as_deref().unwrap_or_default();
    let new_files: HashSet<String> =
        directory.new_paths.iter().filter_map(|path| local_path(local, path)).collect();
    let mut loads = BTreeMap::new();
    ledger.visit_paths(view, &directory.prefix, &mut |path| {
        if local_path(local, path).is_some_and(|file| !new_files.contains(&file))
            && let Some(load) = latest_live(&ledger.loads(view, path)?)
        {
            loads.insert(path.to_owned(), load.by.clone());
        }
        Ok(())
    })?;
    Ok(loads)
}

#[cfg(test)]
mod tests {
    use stevedore_types::load_rules::WarningAction;

    use super::*;

    #[test]
    fn an_overwritten_directory_is_held_unless_the_load_says_otherwise() {
        let code = || vec![Code::OVERWRITTEN_DIRECTORY];
        let continuing = OnWarning::default();
        let stopping = OnWarning { action: WarningAction::SkipFile, ..OnWarning::default() };
        let named = OnWarning { codes: code(), ..stopping.clone() };
        let other = OnWarning { codes: vec![Code::EMPTY_FILE], ..stopping.clone() };
        let excepted = OnWarning { except: code(), ..stopping.clone() };
        for (on_warning, on_change, if_irreplaceable, if_replaceable) in [
            (&stopping, OnChange::Error, Action::Hold, Action::Ask),
            (&stopping, OnChange::Skip, Action::Hold, Action::Ask),
            (&stopping, OnChange::Replace, Action::Hold, Action::Replace),
            (&continuing, OnChange::Error, Action::Warn, Action::Warn),
            (&continuing, OnChange::Replace, Action::Warn, Action::Replace),
            (&named, OnChange::Error, Action::Hold, Action::Ask),
            (&named, OnChange::Replace, Action::Hold, Action::Replace),
            (&other, OnChange::Error, Action::Warn, Action::Warn),
            (&excepted, OnChange::Replace, Action::Warn, Action::Warn),
        ] {
            let actions =
                [false, true].map(|can_replace| Action::choose(on_warning, Some(on_change), can_replace));
            assert_eq!(actions, [if_irreplaceable, if_replaceable], "{on_warning} {on_change:?}");
        }
    }
}
