//! Checks and plans the commits of other engines.
//!
//! Beyond the requirements that the engine sends, a commit must keep what Stevedore relies on: its own properties, the field ids
//! that loads have reserved, the snapshots that streams and transactions need, and files within the table's directory. A conflict
//! means that the engine may succeed on the table's current version; invalid input, that it cannot.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use iceberg::spec::{
    FormatVersion, MAIN_BRANCH, Snapshot, TableMetadata, TableMetadataBuildResult, TableMetadataRef,
};
use iceberg::{TableRequirement, TableUpdate};
use stevedore_iceberg::ancestry::Ancestry;
use stevedore_iceberg::{encryption, partitioning, row_lineage};
use stevedore_storage::Store;
use stevedore_types::clock::UnixMillis;
use stevedore_types::privilege::Privilege;
use stevedore_types::schema::field_options::NULL_IF_PREFIX;
use stevedore_types::schema::{TableSchema, aliases, checks};
use stevedore_types::{Error, Result};

use super::external_files::NewFiles;
use super::load_record::NewRecord;
use super::lost_sources::LostSources;
use super::options::OPTION_PREFIX;
use super::pending::build;
use super::refs::refs_of;
use super::{
    Committer, EXTERNAL_PREFIX, PendingCommit, check_column_name, constraints, external_limits,
    external_requirements,
};
use crate::rest_client::assigned_ids::CREATED_BY;

/// Table properties and snapshot summary keys with this prefix are read-only, except those that another cluster needs.
const OWN_PREFIX: &str = "stevedore.";
const SSE_TYPE: &str = "s3.sse.type";
const MAX_UPDATES: usize = 1_000;
/// A snapshot from further in the future would make the snapshots of all other writers seem to go back in time.
const MAX_CLOCK_LEAD_MS: i64 = 60_000;
/// The library and other readers reject a snapshot that is older than the table's last change by more than this.
const MAX_CLOCK_LAG_MS: i64 = 60_000;

/// What another engine asks to commit to one table.
#[derive(Debug, Clone)]
pub struct ExternalCommit {
    pub(super) requirements: Vec<TableRequirement>,
    pub(super) updates: Vec<TableUpdate>,
}

/// What the replicated state knows about the table.
#[derive(Debug, Default)]
pub struct Reservations {
    /// The highest field id that a load has reserved.
    pub last_field_id: i32,
    /// Snapshots that must not expire, and who needs each.
    pub snapshots: HashMap<i64, String>,
}

pub struct ExternalPlan {
    pub pending: PendingCommit,
    /// The table after the commit.
    pub metadata: TableMetadata,
    /// Whether it starts the table's history again.
    pub replaces: bool,
    /// All that the commit needs, given what it does to this version of the table.
    pub privileges: BTreeSet<Privilege>,
    pub lost_sources: Option<LostSources>,
}

/// A commit whose updates are valid. Its files are not checked yet.
struct Applied {
    /// As rebased.
    commit: ExternalCommit,
    metadata: TableMetadata,
    privileges: BTreeSet<Privilege>,
}

impl ExternalCommit {
    /// # Errors
    /// Invalid input for too many updates; unsupported for encryption.
    pub fn new(requirements: Vec<TableRequirement>, given: Vec<TableUpdate>) -> Result<Self> {
        let mut updates: Vec<TableUpdate> = Vec::new();
        for update in given {
            match (updates.last_mut(), update) {
                // Older clients send one update per expired snapshot.
                (
                    Some(TableUpdate::RemoveSnapshots { snapshot_ids: all }),
                    TableUpdate::RemoveSnapshots { snapshot_ids },
                ) => all.extend(snapshot_ids),
                (_, TableUpdate::AddEncryptionKey { .. } | TableUpdate::RemoveEncryptionKey { .. }) => {
                    return Err(Error::not_supported("Iceberg table encryption"));
                }
                (_, update) => updates.push(update),
            }
        }
        if updates.len().max(requirements.len()) > MAX_UPDATES {
            return Err(Error::invalid(format!(
                "a commit may have at most {MAX_UPDATES} updates and requirements per table"
            )));
        }
        Ok(Self { requirements, updates })
    }

    pub fn updates(&self) -> &[TableUpdate] {
        &self.updates
    }

    /// Whether it creates a staged table.
    pub fn creates(&self) -> bool {
        self.requirements.contains(&TableRequirement::NotExist)
    }

    /// Whether it starts the table's history again, as CREATE OR REPLACE does.
    pub fn replaces(&self) -> bool {
        self.updates.contains(&TableUpdate::RemoveSnapshotRef { ref_name: MAIN_BRANCH.to_owned() })
    }

    pub fn snapshots(&self) -> impl Iterator<Item = &Snapshot> {
        self.updates.iter().filter_map(|update| match update {
            TableUpdate::AddSnapshot { snapshot } => Some(snapshot),
            _ => None,
        })
    }

    /// Returns `None` if the commit has been applied before, or changes nothing.
    fn apply(
        mut self,
        base: &TableMetadata,
        reserved: &Reservations,
        now_ms: UnixMillis,
    ) -> Result<Option<Applied>> {
        self.check_requirements(base, reserved, |own| matches!(own, TableRequirement::UuidMatch { .. }))?;
        self.updates.iter().try_for_each(|update| external_limits::check_update(base, update))?;
        if self.is_repeated(base, reserved)? {
            return Ok(None);
        }
        self.check_requirements(base, reserved, |_| true)?;
        self.rebase_replacement(base);
        self.check_snapshots(base, now_ms)?;
        let privileges = &self.follow_refs(base)? | &self.declared_privileges();
        let metadata = build(base, None, &self.updates)
            .map_err(|e| Error::invalid(format!("the updates cannot be applied: {}", e.message())))?
            .metadata;
        self.check_history(base, &metadata, reserved)?;
        external_limits::check_table(Some(base), &metadata)?;
        if metadata.uuid() != base.uuid() || metadata.location() != base.location() {
            return Err(Error::invalid("the UUID and the location of a table cannot be changed")
                .hint(format!("its location is '{}'", base.location())));
        }
        let has_schema = self.updates.iter().any(|update| matches!(update, TableUpdate::AddSchema { .. }));
        check_properties(base.properties(), metadata.properties(), has_schema)?;
        if constraints::in_force(base).is_ok() {
            constraints::in_force(&metadata)?;
        }
        check_field_ids(base, &metadata, reserved.last_field_id)?;
        check_supported(&metadata)?;
        Ok(Some(Applied { commit: self, metadata, privileges }))
    }

    /// Whether the table has the change already. Without snapshots, that does not prove a repeated request, so the requirements
    /// that the change does not affect must still hold.
    fn is_repeated(&self, base: &TableMetadata, reserved: &Reservations) -> Result<bool> {
        let is_present = |snapshot: &Snapshot| {
            let known = base.snapshot_by_id(snapshot.snapshot_id());
            known.is_some_and(|known| known.manifest_list() == snapshot.manifest_list())
        };
        if self.snapshots().next().is_some() {
            return Ok(self.snapshots().all(is_present));
        }
        if self.creates()
            || !build(base, None, &self.updates).is_ok_and(|built| changes_nothing(base, &built))
        {
            return Ok(false);
        }
        self.check_requirements(base, reserved, |own| {
            !self.updates.iter().any(|update| external_requirements::is_outdated_by(own, update, base))
        })?;
        Ok(true)
    }

    fn check_requirements(
        &self,
        base: &TableMetadata,
        reserved: &Reservations,
        is_selected: impl Fn(&&TableRequirement) -> bool,
    ) -> Result<()> {
        let mut selected = self.requirements.iter().filter(is_selected);
        selected.try_for_each(|own| external_requirements::check(own, base, reserved.last_field_id))
    }

    fn parent_of<'a>(&'a self, snapshot: &Snapshot, base: &'a TableMetadata) -> Option<&'a Snapshot> {
        let id = snapshot.parent_snapshot_id()?;
        base.snapshot_by_id(id)
            .map(Arc::as_ref)
            .or_else(|| self.snapshots().find(|new| new.snapshot_id() == id))
    }

    /// Finds snapshots that were built on an older version, even if no requirement says so.
    fn check_snapshots(&self, base: &TableMetadata, now_ms: UnixMillis) -> Result<()> {
        let mut sequence = base.last_sequence_number();
        for snapshot in self.snapshots() {
            let id = snapshot.snapshot_id();
            let summary = &snapshot.summary().additional_properties;
            if let Some(key) =
                summary.keys().find(|key| key.starts_with(OWN_PREFIX) && !key.starts_with(EXTERNAL_PREFIX))
            {
                return Err(Error::invalid(format!("the summary key '{key}' is reserved")));
            }
            // Streams use 0 for "no snapshot", and Iceberg uses -1.
            if matches!(id, -1 | 0)
                || snapshot.sequence_number() > sequence.saturating_add(MAX_UPDATES as i64)
            {
                return Err(Error::invalid(format!("snapshot {id} has an invalid id or sequence number")));
            }
            if snapshot.timestamp_ms() > now_ms.max(base.last_updated_ms()).saturating_add(MAX_CLOCK_LEAD_MS)
            {
                return Err(Error::invalid(format!("the timestamp of snapshot {id} is in the future"))
                    .hint("synchronize the client's clock"));
            }
            let has_old_rows = base.format_version() == FormatVersion::V3
                && snapshot.first_row_id().is_some_and(|first| first < base.next_row_id());
            if snapshot.sequence_number() <= sequence
                || has_old_rows
                || snapshot.timestamp_ms() < base.last_updated_ms() - MAX_CLOCK_LAG_MS
            {
                return Err(Error::conflict(format!(
                    "the sequence number, first row id or timestamp of snapshot {id} is behind the table's"
                )));
            }
            sequence = snapshot.sequence_number();
        }
        Ok(())
    }

    fn check_history(
        &self,
        base: &TableMetadata,
        new: &TableMetadata,
        reserved: &Reservations,
    ) -> Result<()> {
        if self.replaces() {
            return Ok(());
        }
        if let Some(current) = base.current_snapshot_id() {
            if new.snapshot_by_id(current).is_none() && new.current_snapshot().is_none() {
                return Err(Error::invalid("the current snapshot cannot expire"));
            }
            // Otherwise a client that sends no requirements would discard the rows that were committed since it read the table.
            let mut ancestors = std::iter::successors(new.current_snapshot_id(), |id| {
                new.snapshot_by_id(*id)?.parent_snapshot_id()
            })
            .take(new.snapshots().len() + 1);
            // PyIceberg omits the requirement if it also creates a tag.
            let is_rollback = || {
                Ancestry::of(base)
                    .steps_to(Some(current))
                    .any(|step| Some(step.snapshot.snapshot_id()) == new.current_snapshot_id())
            };
            if !self.asserts_main() && !ancestors.any(|id| id == current) && !is_rollback() {
                return Err(Error::conflict(format!(
                    "the new snapshot is not based on the current one, {current}"
                )));
            }
        }
        match reserved.snapshots.iter().filter(|(id, _)| new.snapshot_by_id(**id).is_none()).min() {
            Some((id, user)) => {
                Err(Error::conflict(format!("snapshot {id} cannot expire: {user} still needs it")))
            }
            None => check_expiry(base, new),
        }
    }
}

/// If `main` is the only ref, older versions of Iceberg's Java library treat the snapshots before a gap as rolled back. After
/// expiring them, they would delete their data files, which the table may still contain.
fn check_expiry(base: &TableMetadata, new: &TableMetadata) -> Result<()> {
    let expires = base.snapshots().any(|snapshot| new.snapshot_by_id(snapshot.snapshot_id()).is_none());
    if expires && Ancestry::of(base).has_gaps() && !refs_of(new).is_ok_and(|refs| refs.len() > 1) {
        return Err(Error::invalid(
            "other engines cannot expire snapshots of a table whose history is thinned",
        )
        .hint("lower its DATA_RETENTION_PERIOD_IN_HOURS and run OPTIMIZE TABLE in Stevedore"));
    }
    Ok(())
}

/// The builder also reports a change if it was given what the table has already.
fn changes_nothing(base: &TableMetadata, built: &TableMetadataBuildResult) -> bool {
    let new = &built.metadata;
    built.changes.iter().all(|change| match change {
        TableUpdate::AddSchema { .. } => new.schemas_iter().len() == base.schemas_iter().len(),
        TableUpdate::AddSpec { .. } => new.partition_specs_iter().len() == base.partition_specs_iter().len(),
        TableUpdate::AddSortOrder { .. } => new.sort_orders_iter().len() == base.sort_orders_iter().len(),
        TableUpdate::SetProperties { .. } | TableUpdate::RemoveProperties { .. } => {
            new.properties() == base.properties()
        }
        _ => false,
    })
}

/// The exact types and defaults of columns can change only together with the schema.
pub(super) fn check_properties(
    old: &HashMap<String, String>,
    new: &HashMap<String, String>,
    has_schema: bool,
) -> Result<()> {
    if new
        .get(SSE_TYPE)
        .is_some_and(|kind| !kind.eq_ignore_ascii_case("none") && old.get(SSE_TYPE) != Some(kind))
    {
        return Err(Error::not_supported(format!("the table property '{SSE_TYPE}'")).hint(
            "set the warehouse option sse_type or sse_kms_key_id, or the bucket's default encryption",
        ));
    }
    let is_writable = |key: &str| {
        [EXTERNAL_PREFIX, OPTION_PREFIX, CREATED_BY, checks::PREFIX, aliases::PREFIX, NULL_IF_PREFIX]
            .iter()
            .any(|prefix| key.starts_with(prefix))
            || (has_schema && key.starts_with("stevedore.field."))
    };
    let is_changed =
        |key: &&String| key.starts_with(OWN_PREFIX) && !is_writable(key) && old.get(*key) != new.get(*key);
    match old.keys().chain(new.keys()).filter(is_changed).min() {
        Some(key) => Err(Error::invalid(format!("the table property '{key}' is read-only"))),
        None => Ok(()),
    }
}

fn check_field_ids(base: &TableMetadata, new: &TableMetadata, last_reserved: i32) -> Result<()> {
    let last = base.last_column_id().max(last_reserved);
    for schema in new.schemas_iter().filter(|schema| base.schema_by_id(schema.schema_id()) != Some(schema)) {
        for (id, name) in schema.field_id_to_name_map() {
            if *id <= last && base.schemas_iter().all(|known| known.field_by_id(*id).is_none()) {
                return Err(Error::conflict(format!(
                    "the field id {id} of the new column '{name}' is taken; the last assigned id is {last}"
                )));
            }
        }
    }
    Ok(())
}

/// Rejects a table that Stevedore could not read or append to.
pub(crate) fn check_supported(metadata: &TableMetadata) -> Result<()> {
    encryption::check_properties(metadata.properties())?;
    metadata.snapshots().try_for_each(|snapshot| encryption::check_snapshot(snapshot))?;
    if metadata.format_version() == FormatVersion::V1 {
        return Err(
            Error::not_supported("Iceberg format version 1").hint("use or upgrade to format version 2")
        );
    }
    if row_lineage::is_reserved(metadata.last_column_id()) {
        return Err(Error::invalid(format!("the field id {} is reserved", metadata.last_column_id())));
    }
    let mut names = HashSet::new();
    if let Some(name) = metadata
        .current_schema()
        .field_id_to_name_map()
        .values()
        .find(|name| !names.insert(name.to_lowercase()))
    {
        return Err(Error::not_supported(format!("two columns named '{name}' that differ only in case")));
    }
    partitioning::check_transforms(metadata)?;
    TableSchema::from_metadata(metadata)?
        .columns
        .iter()
        .try_for_each(|column| check_column_name(&column.name))
}

impl Committer {
    /// Plans another engine's commit. Returns `None` if it has been applied before, or changes nothing.
    ///
    /// # Errors
    /// Conflict; invalid input; unsupported; storage.
    pub async fn plan_external(
        &self,
        warehouse: &Store,
        base: &TableMetadataRef,
        commit: &Arc<ExternalCommit>,
        reserved: Reservations,
        now_ms: UnixMillis,
    ) -> Result<Option<ExternalPlan>> {
        let (own_base, own_commit) = (base.clone(), commit.clone());
        let applied = tokio::task::spawn_blocking(move || {
            Arc::unwrap_or_clone(own_commit).apply(&own_base, &reserved, now_ms)
        })
        .await;
        let applied = applied.map_err(|e| Error::invalid(format!("the updates cannot be applied: {e}")))?;
        let Some(Applied { commit, metadata, mut privileges }) = applied? else { return Ok(None) };
        // If this commit fails, the client may reuse its manifests with another sequence number, so they must not be cached.
        let io = self.files.table(base)?;
        let new_files = || NewFiles { reader: Self::new(io.clone()), committer: self, warehouse, base };
        let mut updates = commit.updates.clone();
        for snapshot in commit.snapshots() {
            let files = new_files();
            match files.check(&metadata, snapshot).await {
                Err(_) if files.recover_list(snapshot).await? => files.check(&metadata, snapshot).await?,
                checked => checked?,
            }
            privileges
                .extend(files.check_operation(&metadata, snapshot, commit.parent_of(snapshot, base)).await?);
            updates.extend(files.repair(&metadata, snapshot).await?);
        }
        let mut lost_sources = None;
        // A replacement also ends the load history.
        if privileges.contains(&Privilege::Delete) && !commit.replaces() {
            lost_sources = new_files().lost_sources(&metadata).await?;
        }
        let has_new_snapshot = metadata.current_snapshot_id() != base.current_snapshot_id();
        let totals =
            if has_new_snapshot { new_files().reader } else { self.clone() }.totals(&metadata).await?;
        let mut pending = PendingCommit::new(base, updates, totals);
        if commit.replaces() {
            let record = NewRecord::forgetting(base, now_ms)?;
            pending.written.extend(self.write_record(&record).await?);
            pending.updates.extend(record.updates);
        }
        Ok(Some(ExternalPlan { pending, metadata, replaces: commit.replaces(), privileges, lost_sources }))
    }
}
