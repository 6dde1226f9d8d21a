//! Predicts what a COPY would do with a listed file, from the local copy of the ledger, and collects notes for the user.
//!
//! Used by the [selector](crate::selector) and by VERIFY. Writes nothing: a file that appears new here must still be claimed in the
//! replicated state, which is authoritative.

mod tallies;

use iceberg::spec::TableMetadata;
use sha2::{Digest, Sha256};
use stevedore_cluster::replica::Replica;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{ClaimRule, LoadOptions, SkipReason};
use stevedore_state::ledger::{
    Comparison, FileLoad, LedgerEntry, LoadId, LoadOutcome, LoadedBy, StoreLedger, TableLedger, Unread,
    Verdict, Verdicts, VersionStatus,
};
use stevedore_state::pipes;
use stevedore_state::result::ClaimOutcome;
use stevedore_storage::{FileTally, Store};
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::checksum::FileChecksum;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_identity::{FileEntry, OnChange, StoreIdentity};
use stevedore_types::location::{is_temporary, signatures};
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::quote::literal;
use stevedore_types::schema::{TableSchema, checks};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::uploaded_file::{UNNAMED_INPUT, UPLOAD_FOLDER, split_upload_path, upload_prefix};
use stevedore_types::{Error, Result, remedy};

use self::tallies::{DELIVERED_AGAIN, FORCED, OF_REPLACED_TABLE, SIGNED_AGAIN, Tallies};
use super::content::{self, ChecksumRead, Evidence};
use super::copied_files::CopiedFiles;
use super::earlier_uploads::EarlierUploads;
use super::plan::CopyPlan;
use super::readiness::Readiness;
use super::source_ledger::SourceLedger;

/// The setting in which `stevedore load` describes its files. It does not affect their rows. Two leading underscores would mark
/// it as one of the [`PlanOptions`], which discard the keys that they do not know.
pub(crate) const CLIENT_FACTS: &str = "load_client_facts";

/// The note for files whose new version has no records under ON_CHANGE = REPLACE.
pub const NOW_EMPTY: &str =
    "not replaced because the new version is empty (REVERT FILE removes the old rows)";

/// It does not suggest ON_CHANGE = REPLACE, which would also remove the purged deliveries of the name.
pub const CHANGED_UNDER_PURGE: &str = "skipped, although changed since the last load (it loads after REVERT FILE … OF JOB has removed the rows of that load)";

const UNFINISHED: &str =
    "its name suggests that it is still being written; if it is complete, rename it or list it in FILES";

/// A digest of everything, other than a file's content, that determines whether its rows are rejected.
///
/// # Errors
/// Internal if the plan cannot be encoded.
pub fn fingerprint(plan: &CopyPlan, table: &TableMetadata) -> Result<String> {
    fingerprint_with(plan, table, &TableSchema::from_metadata(table)?)
}

/// The same for a table that is about to have these columns.
pub(crate) fn fingerprint_with(
    plan: &CopyPlan,
    table: &TableMetadata,
    columns: &TableSchema,
) -> Result<String> {
    let schema = (columns, checks::stored(table.properties())?);
    let CopyPlan {
        source,
        format,
        transform,
        field_ids,
        case_sensitive,
        disable_variant_check,
        lossless,
        on_error,
        return_failed_only: _,
        settings,
        traceparent: _,
        evolution,
    } = plan;
    // It changes with the table's rows, and loading those must not make rejected files count as new.
    let mut settings = settings.clone();
    PlanOptions::update(&mut settings, |options| {
        options.load_rules.removes_padding = false;
        options.load_rules.accepted.clear();
        options.purge_to = None;
    })?;
    settings.remove(CLIENT_FACTS);
    let options =
        (case_sensitive, disable_variant_check, lossless, on_error, evolution, source.folder_columns);
    // With schema evolution, a load writes all columns, including those that it adds.
    let field_ids = evolution.is_none().then_some(field_ids);
    digest(&(env!("CARGO_PKG_VERSION"), format, transform, field_ids, options, settings, schema))
}

/// A digest of everything, other than a file's content, that determines whether a load finds records in it.
pub fn selection_digest(plan: &CopyPlan, source: &ResolvedSource) -> Result<String> {
    digest(&(
        &plan.format,
        &plan.transform,
        plan.settings.get("timezone"),
        &source.identity,
        source.folders_from,
    ))
}

fn digest(all: &impl serde::Serialize) -> Result<String> {
    let json =
        serde_json::to_vec(all).map_err(|e| Error::internal(format!("a plan cannot be encoded: {e}")))?;
    Ok(hex::encode(&Sha256::digest(json)[..16]))
}

/// A load that keeps its rejected rows also skips files that others read again, so it has its own fingerprint.
pub(crate) fn with_rejects(fingerprint: String, options: &LoadOptions) -> String {
    if options.rejects.is_some() { format!("{fingerprint}+rejects") } else { fingerprint }
}

/// The error of ON_CHANGE = ERROR.
pub(crate) fn changed_error(name: &str, is_external: bool) -> Error {
    let hint = match is_external {
        true => remedy!("nothing was loaded; `ON_CHANGE = APPEND` adds its rows, and SKIP ignores the file"),
        false => {
            remedy!(
                "nothing was loaded; `ON_CHANGE = REPLACE` replaces its rows, APPEND adds them, and SKIP ignores the file"
            )
        }
    };
    Error::invalid(format!("file '{name}' has changed since it was loaded, and ON_CHANGE is ERROR"))
        .diagnosed(Diagnostic::from(Code::CHANGED_FILE).with_file(name))
        .suggest(hint)
}

/// The verdict on a listed file.
#[derive(Debug)]
pub struct Screened {
    /// What a claim would return.
    pub outcome: ClaimOutcome,
    /// Why the file is skipped; `None`: it is to be loaded.
    pub skip: Option<SkipReason>,
    /// Its load under another name, if the ledger does not record that under its path yet.
    pub earlier_load: Option<LoadedBy>,
    pub status: VersionStatus,
    /// Comparisons that the ledger does not record yet.
    pub comparisons: Vec<(LoadId, Comparison)>,
    /// The load whose file PURGE had left, and this one has overwritten. The ledger does not record that yet.
    pub superseded: Option<LoadId>,
    /// The notes on a file that is empty or to be loaded, for ON_WARNING.
    pub(crate) notes: Vec<Note>,
}

/// Screens the files of one listing.
pub struct Screening<'a> {
    replica: &'a Replica,
    source: &'a ResolvedSource,
    rule: ClaimRule,
    options: &'a LoadOptions,
    table: TableLedger,
    verdicts: Verdicts,
    has_unread: bool,
    /// Other names of the store, known or declared.
    aliases: Vec<StoreIdentity>,
    /// That of this load; `None` if the ledger records no rejections.
    fingerprint: Option<String>,
    uploads: Option<EarlierUploads>,
    /// The uploads of all users, under ON_CHANGE = ERROR.
    unchangeable_uploads: Option<StoreLedger>,
    readiness: Option<Readiness>,
    /// Buckets of the same name at other endpoints, from which the table has loaded files.
    namesakes: Vec<Namesake>,
    /// The ledger of the table that this one has replaced, if it may have a copy of its rows.
    replaced: Option<Verdicts>,
    copied: CopiedFiles,
    tallies: Tallies,
    /// Whether one of the last files was read for a comparison.
    is_comparing: bool,
    /// Of the files that were read last.
    checksums: Vec<(ChecksumRead, Result<u64>)>,
}

struct Namesake {
    store: StoreIdentity,
    verdicts: Verdicts,
    /// New files that were also loaded from this bucket, with the same size and ETag.
    matches: FileTally,
}

impl<'a> Screening<'a> {
    /// `fingerprint` is only awaited if there are files whose rows were all rejected. Without a fingerprint, such files count
    /// as new.
    pub async fn open(
        replica: &'a Replica,
        table: &Table,
        source: &'a ResolvedSource,
        rule: ClaimRule,
        options: &'a LoadOptions,
        fingerprint: impl Future<Output = Result<Option<String>>>,
    ) -> Result<Self> {
        let state = replica.local();
        let view = &*state;
        let SourceLedger { verdicts, aliases, namesakes: others } = SourceLedger::open(view, table, source)?;
        let (mut namesakes, mut uploads) = (Vec::new(), None);
        if rule.needs_status(options.on_change) {
            namesakes.extend(others.into_iter().map(|(store, verdicts)| Namesake {
                store,
                verdicts,
                matches: FileTally::default(),
            }));
            if source.identity.kind == StoreKind::Fs.as_str() {
                uploads = EarlierUploads::open(view, table)?;
            }
        }
        let (has_rejections, has_unread) =
            (verdicts.ledger().has_rejections(view)?, TableLedger::of(table).has_unread(view)?);
        let replaced =
            if options.pipe.is_none() { SourceLedger::of_replaced_table(view, table, source)? } else { None };
        let copied = match options.pipe {
            Some(pipe) if pipes::progress(view, pipe)?.may_reload => CopiedFiles::default(),
            _ => CopiedFiles::open(view, replica.clock(), table, source, options.on_change)?,
        };
        let mut unchangeable_uploads = None;
        if options.on_change == Some(OnChange::Error) && !rule.force {
            unchangeable_uploads = Some(StoreLedger::of_uploads(view, table)?);
        }
        drop(state);
        let fingerprint = if has_rejections && !rule.force { fingerprint.await? } else { None };
        Ok(Self {
            replica,
            source,
            rule,
            options,
            table: TableLedger::of(table),
            verdicts,
            has_unread,
            aliases,
            fingerprint: fingerprint.map(|fingerprint| with_rejects(fingerprint, options)),
            uploads,
            unchangeable_uploads,
            readiness: Readiness::of(source, options, replica.clock()),
            namesakes,
            replaced,
            copied,
            tallies: Tallies::default(),
            is_comparing: false,
            checksums: Vec::new(),
        })
    }

    /// Other names of the store, known or declared.
    pub fn aliases(&self) -> &[StoreIdentity] {
        &self.aliases
    }

    /// Whether SETTLE_TIME or MARKER_FILE excludes a file from this COPY. Such a file is neither screened nor recorded.
    pub(crate) async fn holds_back(&mut self, file: &FileEntry) -> Result<bool> {
        let Some(readiness) = &mut self.readiness else { return Ok(false) };
        // A loaded file waits for nothing, and its directory needs no request.
        if !self.rule.force
            && self.verdicts.of_own_path(&*self.replica.local(), &file.path, &file.version)?.status
                == VersionStatus::Loaded
        {
            return Ok(false);
        }
        readiness.holds_back(self.replica, &self.verdicts, file).await
    }

    /// The verdict on a file, for a COPY that has taken `taken` files.
    ///
    /// # Errors
    /// Storage; a retryable conflict while a job is loading the file under another name.
    pub async fn screen(&mut self, file: &FileEntry, taken: u32) -> Result<Screened> {
        let mut verdict = self.verdicts.of_own_path(&*self.replica.local(), &file.path, &file.version)?;
        let mut comparisons = self.compare(file, &mut verdict).await?;
        let entry = &verdict.entry;
        let is_unknown = matches!(verdict.status, VersionStatus::New | VersionStatus::Changed);
        let earlier_load = match &mut self.uploads {
            _ if !is_unknown || !entry.claims.is_empty() || file.version.size == 0 => None,
            Some(uploads) => {
                uploads.load_of(self.replica, &self.source.store, file, entry.loaded_by.as_ref()).await?
            }
            None if entry.is_empty() => self.load_of_signed_url(file)?,
            None => None,
        };
        if earlier_load.is_some() {
            let entry = LedgerEntry { loaded_by: earlier_load.clone(), ..verdict.entry };
            verdict = self.verdicts.of_entry(&*self.replica.local(), &file.path, &file.version, entry)?;
            comparisons.extend(self.compare(file, &mut verdict).await?);
        }
        let superseded = self.superseded(file, &verdict).await?;
        let mut status = if superseded.is_some() { VersionStatus::New } else { verdict.status };
        if status == VersionStatus::New && self.is_refused_upload(&file.path)? {
            status = VersionStatus::Changed;
        }
        let outcome =
            self.rule.decide(self.options.on_change, status, &verdict.entry.claims, &file.version, taken);
        let mut notes = Vec::new();
        let skip = match outcome {
            ClaimOutcome::Claimed(_) => self.screen_new(file, &mut notes)?,
            ClaimOutcome::AlreadyLoaded => Some(SkipReason::AlreadyLoaded),
            ClaimOutcome::Changed => Some(SkipReason::Changed),
            ClaimOutcome::ClaimedBy(_) => Some(SkipReason::Claimed),
            ClaimOutcome::Reverted => Some(SkipReason::Reverted),
            ClaimOutcome::Empty => Some(SkipReason::Empty),
            ClaimOutcome::OverMaxFiles => Some(SkipReason::OverMaxFiles),
        };
        if skip.is_none() {
            notes.extend(self.screen_copied(file, &verdict)?);
        }
        let mut screened = Screened { outcome, skip, earlier_load, status, comparisons, superseded, notes };
        self.tally(&file.path, &mut screened, verdict.current())?;
        Ok(screened)
    }

    /// Whether ON_CHANGE = ERROR refuses an upload, because another version of its local file is loaded.
    fn is_refused_upload(&self, path: &str) -> Result<bool> {
        let (Some(uploads), Some((prefix, _))) = (&self.unchangeable_uploads, split_upload_path(path)) else {
            return Ok(false);
        };
        if prefix == upload_prefix(UNNAMED_INPUT) {
            return Ok(false);
        }
        let loads = uploads.loads_under(&*self.replica.local(), prefix)?;
        Ok(loads.iter().any(FileLoad::is_live))
    }

    /// A pipe does not wait for one file that the store fails to deliver.
    fn store_of<'f>(&self, files: impl IntoIterator<Item = &'f FileEntry>) -> Store {
        let files = files.into_iter().map(|file| (file.path.clone(), file.version.clone()));
        self.source.store.for_load(self.options.pipe.map(|_| files.collect()))
    }

    /// How many files the caller should pass to [`Self::read_ahead`] before it screens them. Looking ahead doubles the reads of the
    /// ledger, so it is 0 until a file had to be compared.
    pub(crate) fn look_ahead(&self) -> usize {
        if self.is_comparing { content::GROUP_FILES } else { 0 }
    }

    /// Reads those of the next files that [`Self::screen`] would compare, all at once.
    pub(crate) async fn read_ahead(&mut self, files: &[FileEntry]) -> Result<()> {
        let mut reads = Vec::new();
        for file in files {
            let verdict = self.verdicts.of_own_path(&*self.replica.local(), &file.path, &file.version)?;
            for (_, evidence) in self.evidence(file, &verdict)? {
                if let Evidence::Checksum(loaded) = evidence {
                    reads.push(ChecksumRead { file: file.clone(), ranges: loaded.ranges });
                }
            }
        }
        reads.dedup();
        self.is_comparing = !reads.is_empty();
        let store = self.store_of(reads.iter().map(|read| &read.file));
        let checksums = content::checksums(&store, &reads).await?;
        self.checksums = reads.into_iter().zip(checksums).collect();
        Ok(())
    }

    /// The loads that a file must be compared with, by their position in the verdict. A file is read only to recognize a reverted
    /// version, or if the statement has ON_CHANGE.
    fn evidence(&self, file: &FileEntry, verdict: &Verdict) -> Result<Vec<(usize, Evidence)>> {
        let on_change = self.options.on_change;
        let mut found = Vec::new();
        if verdict.status == VersionStatus::Loaded || !self.rule.needs_status(on_change) {
            return Ok(found);
        }
        let current = verdict
            .current()
            .filter(|load| on_change.is_some() && !load.by.purged && !self.rule.force)
            .map(|load| load.by.id());
        for (position, load) in verdict.loads.iter().enumerate() {
            if (load.is_excluded() || Some(load.by.id()) == current)
                && let Some(evidence) = content::evidence(&*self.replica.local(), self.table, file, load)?
            {
                found.push((position, evidence));
            }
        }
        Ok(found)
    }

    /// Compares a file with those of its loads for which size and ETag do not tell, and updates the verdict.
    async fn compare(
        &mut self,
        file: &FileEntry,
        verdict: &mut Verdict,
    ) -> Result<Vec<(LoadId, Comparison)>> {
        let mut comparisons = Vec::new();
        for (position, evidence) in self.evidence(file, verdict)? {
            let is_same = match evidence {
                Evidence::Same => true,
                Evidence::Checksum(FileChecksum { value, ranges }) => {
                    self.checksum(ChecksumRead { file: file.clone(), ranges }).await? == value
                }
            };
            let load = &mut verdict.loads[position];
            let compared = load.compared.insert(Comparison { version: file.version.clone(), is_same });
            comparisons.push((load.by.id(), compared.clone()));
        }
        if !comparisons.is_empty() {
            verdict.status = VersionStatus::of(&verdict.loads, &file.version);
        }
        Ok(comparisons)
    }

    async fn checksum(&mut self, read: ChecksumRead) -> Result<u64> {
        if let Some((_, checksum)) = self.checksums.iter().find(|(known, _)| *known == read) {
            return checksum.clone();
        }
        self.is_comparing = true;
        let checksum = content::checksum(&self.store_of([&read.file]), &read.file, &read.ranges).await?;
        if self.checksums.len() > content::GROUP_FILES {
            self.checksums.clear();
        }
        self.checksums.push((read, Ok(checksum)));
        Ok(checksum)
    }

    /// Under PURGE, another version is another delivery even if the earlier file was not deleted. The exception is a file that
    /// continues the earlier one, because its first rows are in the table.
    async fn superseded(&self, file: &FileEntry, verdict: &Verdict) -> Result<Option<LoadId>> {
        let Some(load) = verdict.current().filter(|_| verdict.status == VersionStatus::Changed) else {
            return Ok(None);
        };
        let is_new = !self.rule.force
            && file.version.size > 0
            && !file.path.starts_with(UPLOAD_FOLDER)
            && !self.options.on_change.is_some_and(OnChange::loads)
            && self.was_left_by_purge(&file.path, &load.by)?
            && !content::may_continue(self.replica, self.table, (&self.store_of([file]), file), &load.by)
                .await?;
        Ok(is_new.then(|| load.by.id()))
    }

    /// The PURGE of an upload concerns only the uploaded copy.
    fn was_left_by_purge(&self, path: &str, load: &LoadedBy) -> Result<bool> {
        let view = &*self.replica.local();
        Ok(self.table.had_purge(view, load)? && self.verdicts.ledger().has_read(view, path, load.job)?)
    }

    fn tally(&mut self, path: &str, screened: &mut Screened, current: Option<&FileLoad>) -> Result<()> {
        let changed = current.filter(|_| screened.skip == Some(SkipReason::Changed));
        let had_purge = changed.map_or(Ok(false), |load| self.was_left_by_purge(path, &load.by))?;
        let (tallies, replaces) = (&mut self.tallies, self.options.on_change == Some(OnChange::Replace));
        match (screened.skip, screened.status) {
            (None, _) if screened.superseded.is_some() => {
                tallies.delivered_again.add(path);
                screened.notes.push(Note::new(Code::REUSED_NAME, DELIVERED_AGAIN));
            }
            (None, VersionStatus::Loaded) if !replaces => {
                tallies.forced.add(path);
                screened.notes.push(Note::new(Code::RELOADED_FILE, FORCED));
            }
            (Some(SkipReason::Rejected), _) => tallies.rejected.add(path),
            (Some(SkipReason::Reverted), _) => tallies.reverted.add(path),
            (Some(SkipReason::Empty), VersionStatus::Changed) if replaces => tallies.emptied.add(path),
            (Some(SkipReason::Empty), _) => {
                tallies.empty.add(path);
                screened.notes.push(Note::new(Code::EMPTY_FILE, "the file has 0 bytes"));
            }
            // An upload's path includes a hash of its content: only the time of the upload has changed.
            (Some(SkipReason::Changed), _) if path.starts_with(UPLOAD_FOLDER) => {}
            (Some(SkipReason::Changed), _) if had_purge => tallies.changed_under_purge.add(path),
            (Some(SkipReason::Changed), _) => tallies.changed.add(path),
            _ => {}
        }
        if let (Some(SkipReason::AlreadyLoaded | SkipReason::Changed), Some(load)) = (screened.skip, current)
        {
            if load.by.errors > 0 {
                tallies.partial.add(path);
            }
            if self.has_unread
                && self.table.unread(&*self.replica.local(), load.by.id())? == Some(Unread::Parts)
            {
                tallies.unread_parts.add(path);
            }
        }
        Ok(())
    }

    /// Whether the rejects table, if there is one, has received the rows of this version of a file that failed.
    fn has_its_rejects(&self, file: &FileEntry) -> Result<bool> {
        let Some(rejects) = &self.options.rejects else { return Ok(true) };
        let view = &*self.replica.local();
        for attempt in self.verdicts.attempts(view, &file.path, &file.version, LoadOutcome::Failed)? {
            if self.table.details(view, attempt.by.job)?.is_some_and(|job| job.rejects == Some(rejects.uuid))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Below feature level 2, the ledger recorded a file's URL including its signature.
    fn load_of_signed_url(&self, file: &FileEntry) -> Result<Option<LoadedBy>> {
        if !file.path.contains('?') {
            return Ok(None);
        }
        let signed = signatures::restore(&file.path, &self.source.spec.secrets);
        let entry = self.verdicts.ledger().entry(&*self.replica.local(), &signed)?;
        match entry.claims.first() {
            Some(claim) if entry.loaded_by.is_none() && signed != file.path => Err(Error::conflict(format!(
                "job {} is loading '{}'",
                claim.job,
                self.source.name_of(&file.path)
            ))
            .hint("run the statement again when that job has ended")
            .retryable(true)),
            _ => Ok(entry.loaded_by),
        }
    }

    /// Whether the statement or a manifest names this very file. A PATTERN may match more than its author expects.
    fn is_named(&self, path: &str) -> Result<bool> {
        Ok(path == self.source.prefix
            || self.options.manifest.is_some()
            || self.source.store.root().kind().is_http()
            || self.source.list_options()?.files.is_some())
    }

    fn screen_new(&mut self, file: &FileEntry, notes: &mut Vec<Note>) -> Result<Option<SkipReason>> {
        let ledger = self.verdicts.ledger();
        if let Some(fingerprint) = &self.fingerprint
            && ledger.was_rejected(&*self.replica.local(), &file.path, &file.version, fingerprint)?
            && self.has_its_rejects(file)?
        {
            return Ok(Some(SkipReason::Rejected));
        }
        if let Some((address, query)) = file.path.split_once('?')
            && query.split(['&', '=']).any(signatures::is_placeholder)
            && let Some(other) = ledger.first_under(&*self.replica.local(), &format!("{address}?"))?
            && other
                .loaded_by
                .is_some_and(|loaded| !self.rule.force && loaded.version.same_content(&file.version))
        {
            self.tallies.signed_again.add(&file.path);
            notes.push(Note::new(Code::POSSIBLE_DUPLICATE, SIGNED_AGAIN));
        }
        if is_temporary(&file.path) && !self.is_named(&file.path)? {
            notes.push(Note::new(Code::UNFINISHED_FILE, UNFINISHED));
        }
        for namesake in &mut self.namesakes {
            let theirs = namesake.verdicts.of(&*self.replica.local(), &file.path, &file.version)?;
            if theirs.original_of(&file.version).is_some() {
                namesake.matches.add(&file.path);
                notes.push(Note::new(
                    Code::POSSIBLE_DUPLICATE,
                    "loaded before from another endpoint or revision (ENDPOINT_ALIASES declares that two endpoints are one store)",
                ));
            }
        }
        Ok(None)
    }

    /// The warning for a file that is to be loaded, although a query may have given the table its rows.
    fn screen_copied(&mut self, file: &FileEntry, verdict: &Verdict) -> Result<Option<Note>> {
        if self.rule.force {
            return Ok(None);
        }
        let state = self.replica.local();
        if let Some(replaced) = &self.replaced
            && !self.copied.is_decided(&file.path)
            && replaced.of(&*state, &file.path, &file.version)?.status == VersionStatus::Loaded
        {
            self.tallies.of_replaced_table.add(&file.path);
            return Ok(Some(Note::new(Code::POSSIBLE_DUPLICATE, OF_REPLACED_TABLE)));
        }
        if verdict.entry.loaded_by.is_some() {
            return Ok(None);
        }
        let Some(suspicion) = self.copied.suspect(&*state, file)? else { return Ok(None) };
        let warning = suspicion.warning();
        let note = Note::new(Code::COPIED_ROWS, &warning);
        self.tallies.copied.entry(warning).or_default().add(&file.path);
        Ok(Some(note))
    }

    /// Notes for the user about the files screened so far.
    pub fn notes(&self) -> Vec<Note> {
        let name_of = |path: &str| self.source.name_of(path).to_owned();
        let of_namesake = |Namesake { store, matches, .. }: &Namesake| {
            if store.container != self.source.identity.container {
                let what =
                    "counted as new, although loaded from another revision with the same path and content";
                return matches.noted(Code::POSSIBLE_DUPLICATE, what, name_of);
            }
            let endpoint = &store.endpoint;
            let endpoint = if endpoint.is_empty() { self.source.default_endpoint() } else { endpoint };
            let endpoint = literal(endpoint);
            let what = format!(
                "counted as new, although loaded from another endpoint with the same path, size and ETag (if it is the \
                 same store, add ENDPOINT_ALIASES = {endpoint} to the connection)"
            );
            matches.noted(
                Diagnostic::from(Code::POSSIBLE_DUPLICATE)
                    .with_option(format!("ENDPOINT_ALIASES = {endpoint}")),
                &what,
                name_of,
            )
        };
        let others = self.tallies.notes(self.options, name_of);
        let held = self.readiness.iter().flat_map(|readiness| readiness.notes(name_of));
        held.chain(self.namesakes.iter().filter_map(of_namesake)).chain(others).collect()
    }
}
