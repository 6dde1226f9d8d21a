//! The tables of a backup, brought up to date with the warehouse.

use std::collections::{BTreeMap, HashMap, HashSet};

use futures::{StreamExt, stream};
use stevedore_jobs::maintenance::descriptions::Description;
use stevedore_raft::seed::Seed;
use stevedore_state::catalog::external::table_directory;
use stevedore_state::catalog::{self, Table, imports, vacuum};
use stevedore_state::command::{NewTable, TableContents};
use stevedore_state::ledger::LoadId;
use stevedore_state::level::feature_level;
use stevedore_state::restore::{self, TableVersion};
use stevedore_state::streams::StreamMove;
use stevedore_storage::Store;
use stevedore_tables::committer::is_following;
use stevedore_tables::scope;
use stevedore_tables::vacuum::vacuumed_tables;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TableId;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use super::loads::{self, RecordReader, Records, Replayed};
use super::progress::Progress;
use super::versions::{self, FoundVersion, Versions};
use super::{Outcome, RestoredTable, format_time};

/// Tables read concurrently.
const CONCURRENCY: usize = 32;

pub(super) struct Tables<'a> {
    pub(super) seed: &'a Seed,
    pub(super) versions: Versions<'a>,
    /// False if the cluster wrote no checkpoints, and the one in `versions` only reflects the backup.
    pub(super) has_checkpoint: bool,
    pub(super) unpurged: &'a HashSet<LoadId>,
    pub(super) progress: &'a Progress,
    pub(super) backup_ms: UnixMillis,
    pub(super) now_ms: UnixMillis,
}

/// The result of restoring the tables.
#[derive(Default)]
pub(super) struct Restored {
    /// Sorted by name.
    pub(super) tables: Vec<RestoredTable>,
    pub(super) ids: HashMap<Uuid, TableId>,
    /// The keyed tables that are newer than the backup, with their names.
    pub(super) new_keyed: Vec<(Uuid, String)>,
    /// The consumptions of streams that the tables' commits recorded.
    pub(super) moves: Vec<StreamMove>,
    /// Some table has confirmed commits that the checkpoint lacks.
    pub(super) is_checkpoint_stale: bool,
    /// One message for each table with a commit whose outcome is unknown.
    pub(super) unconfirmed: Vec<String>,
    /// Messages about information that is missing from the warehouse.
    pub(super) gaps: Vec<String>,
}

impl Restored {
    fn add_damaged(&mut self, target: TableToRestore, error: &Error) {
        let (name, effect) = match target {
            TableToRestore::Known(table, name, note) => {
                self.ids.insert(table.uuid, table.id);
                let (outcome, loads) = (Outcome::Unchanged, Replayed::default());
                self.tables.push(RestoredTable { name: name.clone(), outcome, loads, note });
                (name, "uses its version in the backup")
            }
            TableToRestore::New(table) => (format!("{}.{}", table.database, table.name), "skips it"),
        };
        self.gaps.push(format!("table '{name}' is damaged, so the restore {effect}: {error}"));
    }
}

/// A table whose newest version is to be found.
enum TableToRestore {
    /// In the backup, under this name and with this note in the report.
    Known(Table, String, Option<String>),
    /// Newer than the backup.
    New(Description),
}

/// What the warehouse holds for a table.
struct Stored {
    found: FoundVersion,
    version: TableVersion,
    records: Records,
    imports: Vec<String>,
}

/// A table of the backup, with its database and the warehouse's description of it.
struct Known {
    database: String,
    table: Table,
    description: Option<Description>,
}

impl Known {
    fn is_dropped(&self) -> bool {
        self.description.as_ref().is_some_and(|description| description.is_dropped)
    }

    /// The name in the backup.
    fn old_name(&self) -> String {
        format!("{}.{}", self.database, self.table.name)
    }

    /// The most recent name.
    fn name(&self) -> String {
        match &self.description {
            Some(now) => format!("{}.{}", now.database, now.name),
            None => self.old_name(),
        }
    }
}

impl Tables<'_> {
    pub(super) async fn restore(&self) -> Result<Restored> {
        let mut restored = Restored::default();
        let targets = self.restore_names(&mut restored).await?;
        self.progress.tables.add_total(targets.len());
        let checkpoint = self.versions.checkpoint.tables.iter();
        let locations: HashMap<Uuid, &str> =
            checkpoint.map(|table| (table.description.uuid, table.metadata_location.as_str())).collect();
        let reader = RecordReader::new(self.backup_ms, self.progress);
        let (locations, reader) = (&locations, &reader);
        let reads = targets.into_iter().map(|target| async move {
            let stored = self.read(&target, locations, reader).await;
            (target, stored)
        });
        let mut reads = stream::iter(reads).buffered(CONCURRENCY);
        while let Some((target, stored)) = reads.next().await {
            match stored {
                Err(error) if matches!(error.kind(), ErrorKind::BadData | ErrorKind::Internal) => {
                    restored.add_damaged(target, &error)
                }
                stored => self.write(target, stored?, &mut restored)?,
            }
            self.progress.tables.advance();
        }
        self.restore_vacuums().await?;
        restored.tables.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(restored)
    }

    /// Rules out the UNDROP of tables whose files were deleted after the backup.
    async fn restore_vacuums(&self) -> Result<()> {
        if feature_level(&self.seed.view())? < vacuum::LEVEL {
            return Ok(());
        }
        let warehouse = self.versions.warehouse;
        let vacuumed = vacuumed_tables(warehouse).await?;
        let candidates = vacuum::candidates(&self.seed.view())?;
        for (table, _) in candidates.iter().filter(|(table, _)| vacuumed.contains(&table.uuid)) {
            let Ok(directory) = warehouse.path_of_uri(table_directory(&table.metadata_location)) else {
                continue;
            };
            self.seed.write(&restore::begin_vacuum(&self.seed.view(), self.now_ms, table.id, &directory)?)?;
        }
        Ok(())
    }

    /// Drops, undrops and renames the tables of the backup. Returns all tables that exist now.
    async fn restore_names(&self, restored: &mut Restored) -> Result<Vec<TableToRestore>> {
        let checkpoint = &self.versions.checkpoint.tables;
        let described = Description::read_all(self.versions.warehouse).await?;
        let mut described: HashMap<_, _> = described.into_iter().map(|table| (table.uuid, table)).collect();
        if self.has_checkpoint {
            for Known { database, table, .. } in self.known(&mut HashMap::new())? {
                described.insert(
                    table.uuid,
                    Description { is_dropped: true, ..Description::of(&table, &database) },
                );
            }
            described
                .extend(checkpoint.iter().map(|table| (table.description.uuid, table.description.clone())));
        }
        let (dropped, kept): (Vec<_>, Vec<_>) =
            self.known(&mut described)?.into_iter().partition(Known::is_dropped);
        // Drop first, since other tables may have taken these names.
        for known in dropped {
            self.seed.write(&restore::drop_table(&self.seed.view(), self.now_ms, known.table.id)?)?;
            let (name, loads) = (known.old_name(), Replayed::default());
            restored.tables.push(RestoredTable { name, outcome: Outcome::Dropped, loads, note: None });
        }
        let mut notes = self.rename_all(&kept)?;
        let mut targets = Vec::new();
        for known in kept {
            let note = notes.remove(&known.table.id);
            let name = if note.is_some() { known.old_name() } else { known.name() };
            targets.push(TableToRestore::Known(known.table, name, note));
        }
        for state in checkpoint {
            let Some(Description { uuid, database, name, .. }) =
                described.get(&state.description.uuid).cloned()
            else {
                continue;
            };
            let table = catalog::table_by_id(&self.seed.view(), state.id)?;
            let description = described.remove(&uuid);
            match table.filter(|table| table.uuid == uuid) {
                // It keeps its id, and with that its load history and privileges.
                Some(table) => {
                    let undrop =
                        restore::undrop_table(&self.seed.view(), self.now_ms, table.id, &database, &name);
                    self.seed.write(&undrop?)?;
                    let note = Some("it was undropped after the backup".to_owned());
                    targets.push(TableToRestore::Known(table, format!("{database}.{name}"), note));
                }
                None => targets.extend(description.map(TableToRestore::New)),
            }
        }
        // Last, so that a table which only has a description never takes the name of one in the checkpoint.
        targets.extend(described.into_values().filter(|table| !table.is_dropped).map(TableToRestore::New));
        Ok(targets)
    }

    /// The tables of the backup, each with its description, which is taken out of `described`.
    fn known(&self, described: &mut HashMap<Uuid, Description>) -> Result<Vec<Known>> {
        let view = self.seed.view();
        let mut known = Vec::new();
        for database in catalog::databases(&view)? {
            for table in catalog::tables(&view, database.id)? {
                let description = described.remove(&table.uuid);
                known.push(Known { database: database.name.clone(), table, description });
            }
        }
        Ok(known)
    }

    /// Applies the renames that happened after the backup. A table may have to wait until another one has released its name.
    /// Returns the reason for each table that keeps its old name.
    fn rename_all(&self, kept: &[Known]) -> Result<BTreeMap<TableId, String>> {
        let mut waiting: Vec<&Known> = kept.iter().filter(|known| known.name() != known.old_name()).collect();
        loop {
            let mut refused = Vec::new();
            let mut notes = BTreeMap::new();
            for known in &waiting {
                if let Err(error) = self.rename(known) {
                    let note = format!(
                        "it was renamed to {} after the backup, but the rename cannot be repeated: {error}",
                        known.name()
                    );
                    notes.insert(known.table.id, note);
                    refused.push(*known);
                }
            }
            if refused.len() == waiting.len() {
                self.repeat_swaps(&refused, &mut notes)?;
                return Ok(notes);
            }
            waiting = refused;
        }
    }

    /// Gives their names to tables that wait for each other, and removes their notes.
    fn repeat_swaps(&self, waiting: &[&Known], notes: &mut BTreeMap<TableId, String>) -> Result<()> {
        for known in waiting {
            let Some(now) = &known.description else { continue };
            let holder = catalog::table(&self.seed.view(), &now.database, &now.name)?;
            let Some(holder) = holder.filter(|holder| notes.contains_key(&holder.id)) else { continue };
            if holder.id != known.table.id {
                let tables = [known.table.id, holder.id];
                self.seed.write(&restore::exchange_names(&self.seed.view(), self.now_ms, tables)?)?;
            }
            notes.remove(&known.table.id);
        }
        Ok(())
    }

    fn rename(&self, known: &Known) -> Result<()> {
        let Some(now) = &known.description else { return Ok(()) };
        let (from, to) = ((&*known.database, &*known.table.name), (&*now.database, &*now.name));
        self.seed.write(&restore::rename_table(&self.seed.view(), self.now_ms, from, to)?)
    }

    /// The warehouse as a table may access it, and the imports that the backup lacks.
    async fn confine(&self, target: &TableToRestore, directory: &str) -> Result<(Store, Vec<String>)> {
        let warehouse = self.versions.warehouse;
        let has_imports = feature_level(&self.seed.view())? >= imports::LEVEL;
        match target {
            TableToRestore::New(table) if has_imports => {
                let imports = scope::saved_imports(warehouse, table.uuid).await?;
                Ok((warehouse.confined(scope::with_imports(warehouse, directory, &imports)), imports))
            }
            _ => Ok((
                warehouse.confined(scope::of_table(&self.seed.view(), warehouse, directory)?),
                Vec::new(),
            )),
        }
    }

    /// Returns `None` if the table is no longer in the warehouse.
    async fn read(
        &self,
        target: &TableToRestore,
        locations: &HashMap<Uuid, &str>,
        reader: &RecordReader<'_>,
    ) -> Result<Option<Stored>> {
        let (uuid, folder, in_backup) = match target {
            TableToRestore::Known(table, ..) => {
                let location = table.metadata_location.as_str();
                (table.uuid, location.rsplit_once('/').map_or(location, |(folder, _)| folder), Some(location))
            }
            TableToRestore::New(table) => (table.uuid, table.metadata_folder.as_str(), None),
        };
        let known = locations.get(&uuid).copied();
        let (warehouse, imports) = self.confine(target, table_directory(&format!("{folder}/"))).await?;
        let committer = self.versions.committer.for_store(&warehouse);
        let versions = Versions { committer: &committer, warehouse: &warehouse, ..self.versions };
        let Some(found) = versions.find(folder, known).await? else { return Ok(None) };
        let (metadata, checkpoint) = (&*found.metadata, self.versions.checkpoint);
        let is_older = metadata.last_updated_ms() < checkpoint.taken_on_ms
            && !versions::jobs_of(metadata).iter().any(|job| checkpoint.live_jobs.contains(job));
        if self.has_checkpoint && known.is_none() && is_older {
            // It was dropped, and its description is outdated.
            return Ok(None);
        }
        let totals = committer.totals(metadata).await?;
        let version = TableVersion {
            metadata_location: found.location.clone(),
            schema_id: metadata.current_schema_id(),
            spec_id: metadata.default_partition_spec_id(),
            last_field_id: metadata.last_column_id(),
            contents: TableContents {
                snapshot_id: metadata.current_snapshot_id(),
                num_rows: totals.rows(),
                data_size: totals.bytes,
            },
        };
        let is_unchanged = in_backup == Some(found.location.as_str());
        let records =
            if is_unchanged { Records::default() } else { reader.read(&warehouse, metadata).await? };
        Ok(Some(Stored { found, version, records, imports }))
    }

    fn write(&self, target: TableToRestore, stored: Option<Stored>, restored: &mut Restored) -> Result<()> {
        let Some(Stored { found, version, records, imports }) = stored else {
            if let TableToRestore::Known(table, name, note) = target {
                self.seed.write(&restore::drop_table(&self.seed.view(), self.now_ms, table.id)?)?;
                restored.tables.push(RestoredTable {
                    name,
                    outcome: Outcome::Gone,
                    loads: Replayed::default(),
                    note,
                });
            }
            return Ok(());
        };
        let (outcome, (table, name, note)) = match target {
            TableToRestore::Known(table, name, note) if table.metadata_location == found.location => {
                (Outcome::Unchanged, (table, name, note))
            }
            TableToRestore::Known(table, name, note) => {
                self.seed.write(&restore::move_table(&self.seed.view(), self.now_ms, table.id, &version)?)?;
                (Outcome::Moved, (table, name, note))
            }
            TableToRestore::New(description) => (Outcome::Added, self.add(description, version)?),
        };
        if !imports.is_empty() {
            self.seed.write(&restore::set_imports(&self.seed.view(), self.now_ms, &table, imports)?)?;
        }
        let loads = loads::replay(
            self.seed,
            table.id,
            records,
            self.unpurged,
            self.backup_ms,
            self.now_ms,
            &mut restored.moves,
        )?;
        if let Some((from_ms, to_ms)) = loads.gap {
            restored.gaps.push(format!(
                "table '{name}': it is unknown which files it loaded between {} and {}; COPY would load them again",
                format_time(from_ms),
                format_time(to_ms)
            ));
        }
        if matches!(outcome, Outcome::Added) && is_following(&found.metadata) {
            restored.new_keyed.push((table.uuid, name.clone()));
        }
        if found.is_behind {
            restored.gaps.push(format!(
                "table '{name}': its newest metadata file is missing from the warehouse; the restore uses an older one"
            ));
        }
        restored.unconfirmed.extend(found.unconfirmed.map(|commit| format!("table '{name}': {commit}")));
        restored.is_checkpoint_stale |= found.is_hint_ahead;
        restored.ids.insert(table.uuid, table.id);
        restored.tables.push(RestoredTable { name, outcome, loads, note });
        Ok(())
    }

    /// Adds a table that is newer than the backup. Returns it with its full name and a note for the report.
    fn add(&self, table: Description, version: TableVersion) -> Result<(Table, String, Option<String>)> {
        let mut new = NewTable {
            database: table.database,
            name: table.name,
            uuid: table.uuid,
            metadata_location: version.metadata_location,
            schema_id: version.schema_id,
            spec_id: version.spec_id,
            comment: table.comment,
            transient: table.transient,
            options: table.options,
            if_not_exists: false,
            or_replace: false,
            contents: version.contents,
        };
        let mut note = None;
        if catalog::table(&self.seed.view(), &new.database, &new.name)?.is_some() {
            // Keep both tables, whichever of them had the name last.
            note = Some(format!("its name was {}.{}, which another table now uses", new.database, new.name));
            new.name = format!("{}_{}", new.name, &new.uuid.simple().to_string()[..8]);
        }
        self.seed.write(&restore::add_table(&self.seed.view(), self.now_ms, &new)?)?;
        let added = catalog::table(&self.seed.view(), &new.database, &new.name)?;
        let added = added.ok_or_else(|| Error::internal("a table that was just added is missing"))?;
        Ok((added, format!("{}.{}", new.database, new.name), note))
    }
}
