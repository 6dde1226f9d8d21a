//! Predicts what a COPY would do with a listed file, from the local copy of the ledger, and collects notes for the user.
//!
//! Shared by the load, EXPLAIN and VALIDATION_MODE. Writes nothing: a file that appears new here must still be claimed in the
//! replicated state, which is authoritative.

use sha2::{Digest, Sha256};
use stevedore_cluster::replica::Replica;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{ClaimRule, LoadOptions, SkipReason};
use stevedore_state::ledger::{
    Comparison, FileLoad, LedgerEntry, LoadId, LoadOutcome, LoadedBy, StoreLedger, TableLedger,
    VersionStatus, known_stores, latest_live,
};
use stevedore_state::result::ClaimOutcome;
use stevedore_state::view::ReadView;
use stevedore_storage::{FileTally, SKIPPED_CHANGED, SKIPPED_PARTIAL, SKIPPED_REVERTED};
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_identity::{FileEntry, OnChange, StoreIdentity};
use stevedore_types::location::aliases::{is_same_store, kinds_like};
use stevedore_types::location::signatures;
use stevedore_types::schema::TableSchema;
use stevedore_types::storage_type::StorageType;
use stevedore_types::uploaded_file::UPLOAD_FOLDER;
use stevedore_types::{Error, Result};

use super::content;
use super::earlier_uploads::EarlierUploads;
use super::plan::CopyPlan;
use super::readiness::Readiness;

/// The note for files whose new version has no records under ON_CHANGE = REPLACE.
pub(crate) const NOW_EMPTY: &str =
    "not replaced because the new version is empty (REVERT FILE removes the old rows)";

/// A digest of everything, other than a file's content, that determines whether its rows are rejected.
///
/// # Errors
/// Internal if the plan cannot be encoded.
pub fn fingerprint(plan: &CopyPlan, schema: &TableSchema) -> Result<String> {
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
    let options =
        (case_sensitive, disable_variant_check, lossless, on_error, evolution, source.folder_columns);
    let all = (env!("CARGO_PKG_VERSION"), format, transform, field_ids, options, settings, schema);
    let json =
        serde_json::to_vec(&all).map_err(|e| Error::internal(format!("a plan cannot be encoded: {e}")))?;
    Ok(hex::encode(&Sha256::digest(json)[..16]))
}

/// A load that keeps its rejected rows also skips files that others read again, so it has its own fingerprint.
pub(crate) fn with_rejects(fingerprint: String, options: &LoadOptions) -> String {
    if options.rejects.is_some() { format!("{fingerprint}+rejects") } else { fingerprint }
}

/// The error of ON_CHANGE = ERROR.
pub fn changed_error(name: &str) -> Error {
    Error::invalid(format!("file '{name}' has changed since it was loaded, and ON_CHANGE is ERROR")).diagnosed(Diagnostic::from(Code::CHANGED_FILE).with_file(name))
.hint("nothing was loaded; ON_CHANGE = REPLACE replaces its rows, APPEND adds them, and SKIP ignores the file")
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
}

/// Screens the files of one listing.
pub struct Screening<'a> {
    replica: &'a Replica,
    source: &'a ResolvedSource,
    rule: ClaimRule,
    options: &'a LoadOptions,
    table: TableLedger,
    has_marks: bool,
    /// Other names of the store, known or declared.
    aliases: Vec<StoreIdentity>,
    /// `None` if nothing is recorded, so a first load reads no entries.
    ledger: Option<StoreLedger>,
    /// The fingerprint of this load, and the ledger that records rejections; `None` if there are none.
    rejections: Option<(String, StoreLedger)>,
    uploads: Option<EarlierUploads>,
    readiness: Option<Readiness>,
    /// Buckets of the same name at other endpoints, from which the table has loaded files.
    namesakes: Vec<Namesake>,
    partial: FileTally,
    changed: FileTally,
    rejected: FileTally,
    reverted: FileTally,
    emptied: FileTally,
    /// New URLs whose file was loaded with a different query string.
    signed_again: FileTally,
}

struct Namesake {
    endpoint: String,
    ledger: StoreLedger,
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
        let (mut aliases, others) = stores_of_the_same_bucket(view, source)?;
        aliases.push(source.identity.clone());
        let ledger = StoreLedger::open(view, table, &aliases)?;
        aliases.pop();
        let (mut namesakes, mut uploads) = (Vec::new(), None);
        if rule.needs_status(options.on_change) {
            for store in others {
                let theirs = StoreLedger::open(view, table, std::slice::from_ref(&store))?;
                let mut is_covered = ledger.covers(view, &store)?;
                for Namesake { ledger, .. } in &namesakes {
                    is_covered |= ledger.covers(view, &store)?;
                }
                if !is_covered && !theirs.is_empty(view)? {
                    namesakes.push(Namesake {
                        endpoint: store.endpoint,
                        ledger: theirs,
                        matches: FileTally::default(),
                    });
                }
            }
            if source.identity.kind == StorageType::Fs.as_str() {
                uploads = EarlierUploads::open(view, table)?;
            }
        }
        let (is_empty, has_rejections) = (ledger.is_empty(view)?, ledger.has_rejections(view)?);
        let has_marks = ledger.table().has_marks(view)?;
        drop(state);
        let fingerprint = if has_rejections && !rule.force { fingerprint.await? } else { None };
        let rejections = fingerprint.map(|fingerprint| (with_rejects(fingerprint, options), ledger.clone()));
        Ok(Self {
            replica,
            source,
            rule,
            options,
            table: ledger.table(),
            has_marks,
            aliases,
            ledger: (!is_empty).then_some(ledger),
            rejections,
            uploads,
            readiness: Readiness::of(source, options, replica.clock()),
            namesakes,
            partial: FileTally::default(),
            changed: FileTally::default(),
            rejected: FileTally::default(),
            reverted: FileTally::default(),
            emptied: FileTally::default(),
            signed_again: FileTally::default(),
        })
    }

    /// Other names of the store, known or declared.
    pub fn aliases(&self) -> &[StoreIdentity] {
        &self.aliases
    }

    /// Whether SETTLE_TIME or MARKER_FILE excludes a file from this COPY. Such a file is neither screened nor recorded.
    pub async fn holds_back(&mut self, file: &FileEntry) -> Result<bool> {
        let Some(readiness) = &mut self.readiness else { return Ok(false) };
        // A loaded file waits for nothing, and its directory needs no request.
        if let Some(ledger) = self.ledger.as_ref().filter(|_| !self.rule.force)
            && let Some(loaded) = ledger.entry(&*self.replica.local(), &file.path)?.loaded_by
            && VersionStatus::after(Some(&loaded), &file.version) == VersionStatus::Loaded
        {
            return Ok(false);
        }
        readiness.holds_back(file).await
    }

    /// The verdict on a file, for a COPY that has taken `taken` files.
    ///
    /// # Errors
    /// Storage; a retryable conflict while a job is loading the file under another name.
    pub async fn screen(&mut self, file: &FileEntry, taken: u32) -> Result<Screened> {
        let mut entry = match &self.ledger {
            Some(ledger) => ledger.entry(&*self.replica.local(), &file.path)?,
            None => LedgerEntry::default(),
        };
        let mut comparisons = Vec::new();
        let mut status = self.status(file, entry.loaded_by.as_ref(), &mut comparisons).await?;
        let is_unknown = matches!(status, VersionStatus::New | VersionStatus::Changed);
        let earlier_load = match &mut self.uploads {
            _ if !is_unknown || !entry.claims.is_empty() || file.version.size == 0 => None,
            Some(uploads) => {
                uploads.load_of(self.replica, &self.source.store, file, entry.loaded_by.as_ref()).await?
            }
            None if entry.is_empty() => self.load_of_signed_url(file)?,
            None => None,
        };
        if earlier_load.is_some() {
            entry.loaded_by.clone_from(&earlier_load);
            status = self.status(file, earlier_load.as_ref(), &mut comparisons).await?;
        }
        let outcome = self.rule.decide(self.options.on_change, status, &entry.claims, &file.version, taken);
        let skip = match outcome {
            ClaimOutcome::Claimed(_) => self.screen_new(file)?,
            ClaimOutcome::AlreadyLoaded => Some(SkipReason::AlreadyLoaded),
            ClaimOutcome::Changed => Some(SkipReason::Changed),
            ClaimOutcome::ClaimedBy(_) => Some(SkipReason::Claimed),
            ClaimOutcome::Reverted => {
                self.reverted.add(&file.path);
                Some(SkipReason::Reverted)
            }
            ClaimOutcome::Empty => Some(SkipReason::Empty),
            ClaimOutcome::OverMaxFiles => Some(SkipReason::OverMaxFiles),
        };
        if outcome == ClaimOutcome::Empty
            && status == VersionStatus::Changed
            && self.options.on_change == Some(OnChange::Replace)
        {
            self.emptied.add(&file.path);
        }
        let was_loaded = matches!(outcome, ClaimOutcome::AlreadyLoaded | ClaimOutcome::Changed);
        if was_loaded && entry.loaded_by.is_some_and(|loaded| loaded.errors > 0) {
            self.partial.add(&file.path);
        }
        // An upload's path includes a hash of its content: only the time of the upload has changed.
        if outcome == ClaimOutcome::Changed && !file.path.starts_with(UPLOAD_FOLDER) {
            self.changed.add(&file.path);
        }
        Ok(Screened { outcome, skip, earlier_load, status, comparisons })
    }

    /// Reads a file's other loads only if its latest one does not decide. Reads the file itself only to recognize a reverted
    /// version, or if the statement has ON_CHANGE.
    async fn status(
        &self,
        file: &FileEntry,
        latest: Option<&LoadedBy>,
        comparisons: &mut Vec<(LoadId, Comparison)>,
    ) -> Result<VersionStatus> {
        let (status, on_change) = (VersionStatus::after(latest, &file.version), self.options.on_change);
        let may_differ = self.has_marks || (status == VersionStatus::Changed && on_change.is_some());
        let Some(latest) = latest.filter(|_| may_differ && self.rule.needs_status(on_change)) else {
            return Ok(status);
        };
        let mut loads = Vec::from_iter(self.table.file_load(
            &*self.replica.local(),
            latest.clone(),
            LoadOutcome::Loaded,
        )?);
        if VersionStatus::of(&loads, &file.version) == VersionStatus::Loaded {
            return Ok(VersionStatus::Loaded);
        }
        if let Some(ledger) = &self.ledger {
            loads.extend(
                ledger
                    .loads(&*self.replica.local(), &file.path)?
                    .into_iter()
                    .filter(|load| load.by.id() != latest.id()),
            );
        }
        let current = latest_live(&loads)
            .filter(|load| on_change.is_some() && !load.by.purged && !self.rule.force)
            .map(|load| load.by.id());
        let compared =
            loads.iter_mut().filter(|load| load.is_excluded() || Some(load.by.id()) == current).collect();
        comparisons
            .extend(content::compare(self.replica, self.table, (&self.source.store, file), compared).await?);
        Ok(VersionStatus::of(&loads, &file.version))
    }

    /// Whether the rejects table, if there is one, has received the rows of this version of a file that failed.
    fn has_its_rejects(&self, ledger: &StoreLedger, file: &FileEntry) -> Result<bool> {
        let Some(rejects) = &self.options.rejects else { return Ok(true) };
        let view = &*self.replica.local();
        let is_attempt = |load: &FileLoad| {
            load.outcome == LoadOutcome::Failed && load.by.version.same_content(&file.version)
        };
        for attempt in ledger.loads(view, &file.path)?.into_iter().filter(is_attempt) {
            if self.table.details(view, attempt.by.job)?.is_some_and(|job| job.rejects == Some(rejects.uuid))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Below feature level 2, the ledger recorded a file's URL including its signature.
    fn load_of_signed_url(&self, file: &FileEntry) -> Result<Option<LoadedBy>> {
        let Some(ledger) = self.ledger.as_ref().filter(|_| file.path.contains('?')) else { return Ok(None) };
        let signed = signatures::restore(&file.path, &self.source.spec.secrets);
        let entry = ledger.entry(&*self.replica.local(), &signed)?;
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

    fn screen_new(&mut self, file: &FileEntry) -> Result<Option<SkipReason>> {
        if let Some((fingerprint, ledger)) = &self.rejections
            && ledger.was_rejected(&*self.replica.local(), &file.path, &file.version, fingerprint)?
            && self.has_its_rejects(ledger, file)?
        {
            self.rejected.add(&file.path);
            return Ok(Some(SkipReason::Rejected));
        }
        if let (Some(ledger), Some((address, query))) = (&self.ledger, file.path.split_once('?'))
            && query.split(['&', '=']).any(signatures::is_placeholder)
            && let Some(other) = ledger.first_under(&*self.replica.local(), &format!("{address}?"))?
            && other
                .loaded_by
                .is_some_and(|loaded| !self.rule.force && loaded.version.same_content(&file.version))
        {
            self.signed_again.add(&file.path);
        }
        for namesake in &mut self.namesakes {
            let Some(loaded) = namesake.ledger.entry(&*self.replica.local(), &file.path)?.loaded_by else {
                continue;
            };
            let (theirs, ours) = (&loaded.version, &file.version);
            if ours.etag.is_some() && (&theirs.etag, theirs.size) == (&ours.etag, ours.size) {
                namesake.matches.add(&file.path);
            }
        }
        Ok(None)
    }

    /// Notes for the user about the files screened so far.
    pub fn notes(&self) -> Vec<Note> {
        let name_of = |path: &str| self.source.name_of(path).to_owned();
        let of_namesake = |Namesake { endpoint, matches, .. }: &Namesake| {
            let endpoint = if endpoint.is_empty() { self.source.default_endpoint() } else { endpoint };
            let what = format!(
                "counted as new, although loaded from another endpoint with the same path, size and ETag (if it is the \
                 same store, add ENDPOINT_ALIASES = '{endpoint}' to the connection)"
            );
            matches.noted(
                Diagnostic::from(Code::POSSIBLE_DUPLICATE)
                    .with_option(format!("ENDPOINT_ALIASES = '{endpoint}'")),
                &what,
                name_of,
            )
        };
        let rejected = "skipped because an earlier COPY rejected every row (retried when the file, format, transform or \
                        table changes)";
        let rejected = match self.options.rejects {
            Some(_) => {
                "skipped after failing in an earlier COPY (see the rejects table; retried when the file, options or table change)"
            }
            None => rejected,
        };
        let signed_again =
            "counted as new, although loaded before with another signature or query in the URL";
        let others = [
            (&self.signed_again, Code::POSSIBLE_DUPLICATE.into(), signed_again),
            (&self.partial, Code::SKIPPED_PARTIAL.into(), SKIPPED_PARTIAL),
            (
                &self.changed,
                Diagnostic::from(Code::CHANGED_FILE).with_option("ON_CHANGE = REPLACE"),
                SKIPPED_CHANGED,
            ),
            (&self.rejected, Code::SKIPPED_REJECTED.into(), rejected),
            (&self.reverted, Code::SKIPPED_REVERTED.into(), SKIPPED_REVERTED),
            (&self.emptied, Code::NOW_EMPTY.into(), NOW_EMPTY),
        ];
        let others =
            others.into_iter().filter_map(|(files, diagnostic, what)| files.noted(diagnostic, what, name_of));
        let held = self.readiness.iter().flat_map(|readiness| readiness.notes(name_of));
        held.chain(self.namesakes.iter().filter_map(of_namesake)).chain(others).collect()
    }
}

/// Other store identities with the source's bucket name, split into aliases of the same store and the rest.
fn stores_of_the_same_bucket(
    view: &dyn ReadView,
    source: &ResolvedSource,
) -> Result<(Vec<StoreIdentity>, Vec<StoreIdentity>)> {
    let own = &source.identity;
    let (mut aliases, mut others) = (source.declared_aliases().to_vec(), Vec::new());
    if source.is_internal() {
        return Ok((aliases, others));
    }
    for kind in kinds_like(&own.kind) {
        for store in known_stores(view, kind)? {
            if store.container != own.container || store == *own || aliases.contains(&store) {
                continue;
            }
            match std::iter::once(own)
                .chain(source.declared_aliases())
                .any(|name| is_same_store(name, &store))
            {
                true => aliases.push(store),
                false => others.push(store),
            }
        }
    }
    Ok((aliases, others))
}
