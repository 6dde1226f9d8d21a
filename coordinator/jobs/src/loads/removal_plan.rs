//! What removing some loads would delete from a table and its rejects tables. Shared by the job and by DRY RUN.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use stevedore_cluster::supervisor::blocking;
use stevedore_parser::ast::{OnUpdated, RevertOptions};
use stevedore_state::accounts::{Object, Requester};
use stevedore_state::catalog::{self, Table};
use stevedore_state::jobs::{RemovedLoad, RewrittenTable};
use stevedore_state::ledger::{LoadId, TableLedger};
use stevedore_state::streams::streams_on;
use stevedore_state::view::ReadView;
use stevedore_storage::FileTally;
use stevedore_tables::committer::check_rewritable;
use stevedore_tables::committer::seals::Seals;
use stevedore_tables::context::Context;
use stevedore_tables::file_versions::display_name;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::ids::TableId;
use stevedore_types::privilege::Privilege;
use stevedore_types::wording::counted;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use super::row_counts::RowCounter;
use super::selection::{Selected, Selection};

/// Each worker rewrites a share of a table's affected data files, up to this many workers.
const MAX_SLICES: usize = 32;

/// Loads to remove, and the versions of their tables at the same point of the log.
pub struct Targets {
    pub(crate) table: Table,
    pub(crate) loads: Selected,
    /// The rejects tables of those loads, each with its loads.
    rejects: Vec<(Table, BTreeSet<LoadId>)>,
    /// The names of the loads that had PURGE, and of those whose jobs replaced other loads.
    purged: FileTally,
    replacements: FileTally,
}

pub struct RemovalPlan {
    pub loads: Vec<RemovedLoad>,
    /// The tables that lose rows.
    pub(crate) tables: Vec<RewrittenTable>,
    pub(crate) notes: Vec<Note>,
}

impl Targets {
    pub async fn select(
        view: Arc<dyn ReadView>,
        table: TableId,
        select: impl FnOnce(&mut Selection<'_>) -> Result<Selected> + Send + 'static,
    ) -> Result<Self> {
        blocking(move || {
            let view = &*view;
            let table = catalog::table_by_id(view, table)?
                .ok_or_else(|| Error::not_found("the table no longer exists"))?;
            let mut selection = Selection::open(view, &table)?;
            let loads = select(&mut selection)?;
            let mut names = BTreeSet::new();
            let (mut purged, mut replacements) = (FileTally::default(), FileTally::default());
            for (id, (name, load)) in loads.iter().filter(|(_, (_, load))| load.is_live()) {
                if selection.is_delivery(load)? && names.insert(name) {
                    purged.add(name);
                }
                if TableLedger::of(&table).has_removed_loads(view, id.job)? {
                    replacements.add(display_name(name));
                }
            }
            let mut by_uuid: BTreeMap<_, BTreeSet<LoadId>> = BTreeMap::new();
            for (id, _) in loads.iter().filter(|(_, (_, load))| load.by.errors > 0) {
                if let Some(uuid) = TableLedger::of(&table).details(view, id.job)?.and_then(|job| job.rejects)
                {
                    by_uuid.entry(uuid).or_default().insert(*id);
                }
            }
            let mut rejects = Vec::new();
            for (uuid, loads) in by_uuid {
                rejects.extend(catalog::table_by_uuid(view, uuid)?.map(|table| (table, loads)));
            }
            Ok(Self { table, loads, rejects, purged, replacements })
        })
        .await?
    }

    fn check_unsealed(&self, seals: &Seals) -> Result<()> {
        let Some((name, _)) = self.loads.values().find(|(_, load)| seals.covers(load)) else { return Ok(()) };
        Err(Error::invalid(format!(
            "cannot revert or replace '{}': CHANGE_RETENTION has sealed its load",
            display_name(name)
        ))
        .diagnosed(Code::SEALED_FILE)
        .with_file(name)
        .hint("nothing was changed; deliver the correction as a new file that supersedes its rows"))
    }

    /// Counts the rows on a worker.
    pub async fn plan(
        &self,
        context: &Context,
        group: &WorkerGroup,
        requester: Option<&Requester>,
        on_updated: OnUpdated,
    ) -> Result<RemovalPlan> {
        self.check_unsealed(&Seals::load(&context.committer, &self.table).await?)?;
        let all: Vec<_> = self.loads.values().map(|(_, load)| load).collect();
        let counts = RowCounter::new(context, group, &self.table).with_unknown(&all).await?;
        let keeps_updated = on_updated == OnUpdated::Keep;
        let (mut rejected, mut tables, mut notes) = (BTreeMap::new(), Vec::new(), Vec::new());
        for (table, loads) in &self.rejects {
            if requester.is_some_and(|user| {
                !user.may(context.replica.local(), Privilege::Delete, &Object::Table(table.id))
            }) {
                notes.push(Note::new(
                    Code::KEPT_REJECTS,
                    "earlier rejected rows were kept: removing them needs DELETE on the rejects table",
                ));
                continue;
            }
            let counts = RowCounter::new(context, group, table).by_source(loads).await?;
            if !counts.is_empty() {
                tables.push(rewritten(context, group, table, false).await?);
                rejected.extend(counts);
            }
        }
        let mut loads = Vec::with_capacity(self.loads.len());
        for (id, (name, _)) in &self.loads {
            let counts = counts.get(id).copied().unwrap_or_default();
            loads.push(RemovedLoad {
                id: *id,
                name: name.clone(),
                deleted: counts.rows - if keeps_updated { counts.updated } else { 0 },
                updated: counts.updated,
                unknown: counts.unknown,
                rejects: rejected.get(id).map_or(0, |counts| counts.rows),
            });
        }
        if loads.iter().any(|load| load.deleted > 0) {
            tables.push(rewritten(context, group, &self.table, keeps_updated).await?);
            notes.extend(stream_note(&context.replica.local(), self.table.id, requester)?);
        }
        Ok(RemovalPlan { loads, tables, notes })
    }
}

/// Names the table's append-only streams that the requester may read, and counts the others.
fn stream_note(
    view: &Arc<dyn ReadView>,
    table: TableId,
    requester: Option<&Requester>,
) -> Result<Option<Note>> {
    let mut streams = streams_on(&**view, table)?;
    streams.retain(|(_, stream)| stream.append_only);
    let may_read =
        |id| requester.is_none_or(|user| user.may(view.clone(), Privilege::Select, &Object::Stream(id)));
    let readable = streams.iter().filter(|(_, stream)| may_read(stream.id));
    let mut names: Vec<_> =
        readable.map(|(database, stream)| format!("'{database}.{}'", stream.name)).collect();
    let hidden = streams.len() - names.len();
    names.extend((hidden > 0).then(|| format!("{hidden} that you cannot read")));
    let text = format!(
        "the consumers of append-only streams keep removed rows that they have read (APPEND_ONLY = FALSE returns the \
         deletes): {}",
        names.join(", ")
    );
    Ok((!streams.is_empty()).then(|| Note::new(Code::APPEND_ONLY_STREAM, text)))
}

async fn rewritten(
    context: &Context,
    group: &WorkerGroup,
    table: &Table,
    keeps_updated: bool,
) -> Result<RewrittenTable> {
    check_rewritable(&*context.committer.load(&table.metadata_location).await?)?;
    let (workers, _) = context.directory.size(group).await?;
    Ok(RewrittenTable {
        table: table.id,
        metadata_location: table.metadata_location.clone(),
        slices: workers.clamp(1, MAX_SLICES) as u32,
        keeps_updated,
    })
}

impl RemovalPlan {
    /// Describes a count, as in `3 rows of 'a', 'b'`. Returns `None` if it is 0 for all loads.
    fn describe(&self, count: fn(&RemovedLoad) -> u64) -> Option<String> {
        let rows: u64 = self.loads.iter().map(count).sum();
        let names: BTreeSet<&str> =
            self.loads.iter().filter(|load| count(load) > 0).map(|load| &*load.name).collect();
        let mut files = FileTally::default();
        names.into_iter().for_each(|name| files.add(display_name(name)));
        (rows > 0).then(|| format!("{} of {}", counted(rows, "row"), files.examples(str::to_owned)))
    }

    fn check_sources(&self, verb: &str, remedy: &str) -> Result<()> {
        let Some(rows) = self.describe(|load| load.unknown) else { return Ok(()) };
        Err(Error::invalid(format!(
            "cannot {verb} up to {rows}: the source is unknown for rows written by an older release, another engine or INSERT OVERWRITE, for rows copied into a rebuilt table, and for adopted files"
        ))
        .with_file(self.loads.iter().find(|load| load.unknown > 0).map_or("", |load| &load.name))
        .hint(format!("nothing was changed; remove those rows with DELETE, then {remedy}")))
    }

    pub(crate) fn check_revert(&mut self, targets: &Targets, options: RevertOptions) -> Result<()> {
        if options.on_updated == OnUpdated::Error
            && let Some(rows) = self.describe(|load| load.updated)
        {
            return Err(Error::invalid(format!("cannot revert {rows}: updated since the load"))
                .hint("nothing was changed; add ON_UPDATED = DELETE to remove updated rows too, or ON_UPDATED = KEEP"));
        }
        if options.on_updated == OnUpdated::Keep
            && let Some(rows) = self.describe(|load| load.updated)
        {
            let text = format!(
                "kept {rows}, updated since the load: a later load of the file adds to them, even with ON_CHANGE = REPLACE"
            );
            self.notes.push(Note::new(Code::POSSIBLE_DUPLICATE, text));
        }
        let what = "loaded by a job that replaced earlier rows, which REVERT does not restore";
        self.notes.extend(targets.replacements.noted(Code::REPLACED_ROWS, what, str::to_owned));
        if options.keep_unknown { Ok(()) } else { self.check_sources("revert", "add ON_UNKNOWN = KEEP") }
    }

    /// Also adds the notes of the COPY.
    pub(crate) fn check_replace(&mut self, targets: &Targets) -> Result<()> {
        self.check_sources("replace", "run REVERT FILE … FORGET ON_UNKNOWN = KEEP and load the file again (in a pipe, with ALTER PIPE … RETRY)")?;
        let what = "replaced, although loaded with PURGE (if unrelated deliveries share a name, do not use ON_CHANGE = REPLACE)";
        self.notes.extend(targets.purged.noted(Code::REUSED_NAME, what, str::to_owned));
        let replaced = self.describe(|load| load.deleted).map(|rows| format!("replaced {rows}"));
        let updated =
            self.describe(|load| load.updated).map(|rows| format!("discarded later updates to {rows}"));
        self.notes
            .extend(replaced.into_iter().chain(updated).map(|text| Note::new(Code::REPLACED_ROWS, text)));
        Ok(())
    }
}
