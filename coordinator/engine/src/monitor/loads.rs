//! The list of loads: the jobs that a user may see, with their progress.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_access::row_values::redacted;
use stevedore_bind::rows::PAGE;
use stevedore_cluster::supervisor::blocking;
use stevedore_jobs::progress::display_phase;
use stevedore_parser::script::copy_source;
use stevedore_state::accounts::{Grantee, Identity, Rights, Seen};
use stevedore_state::jobs::{self, IndexedJob, Job, JobKind, JobPhase, JobSpec, JobSummary};
use stevedore_state::pipes::{self, PipeId};
use stevedore_types::Result;
use strum::IntoStaticStr;

use super::load_targets::TableNames;
use super::paging::{page_limit, parse_token};
use super::{ErrorDetails, Monitor, time};
use crate::listing::jobs::{ListedJob, needs_worker};

/// The work for one page, in index entries.
const SEARCH_BUDGET: usize = 250_000;
/// The cost of reading the records of a job, in index entries.
const LOOKUP_COST: usize = 100;

#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LoadSearch {
    pub state: Option<LoadOutcome>,
    /// Any part of the `source` or the `pipe`, in any case.
    pub source: Option<String>,
    /// Only loads that were created at or after this time.
    pub since: Option<DateTime<Utc>>,
    /// Only loads that were created before this time.
    pub until: Option<DateTime<Utc>>,
    /// Only the batches of this pipe.
    pub pipe: Option<String>,
    /// Only loads into the existing tables of this database.
    pub database: Option<String>,
    /// Only loads into tables that now have this name.
    pub table: Option<String>,
    /// Lists all jobs. The default is COPY INTO a table and REVERT, without the runs of pipes and tasks that found no files.
    pub all_kinds: bool,
    /// The `next_page_token` of the previous page.
    pub page_token: Option<String>,
    /// Loads per page, from 1 to 1,000. The default is 100.
    pub limit: Option<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LoadOutcome {
    /// Not ended.
    Running,
    /// Aborted, or committed with rejected rows or failed files.
    Failed,
    /// Committed without errors.
    Succeeded,
    Cancelled,
}

impl LoadSearch {
    /// Checks what the index of jobs does not have.
    fn accepts(&self, load: &StoredLoad) -> bool {
        let has_state = match self.state {
            Some(LoadOutcome::Succeeded) => load.phase == JobPhase::Committed,
            Some(LoadOutcome::Cancelled) => load.phase == JobPhase::Cancelled,
            _ => true,
        };
        let has_source = self.source.as_deref().map(str::to_lowercase).is_none_or(|wanted| {
            load.source.iter().chain(&load.pipe).any(|text| text.to_lowercase().contains(&wanted))
        });
        has_state && has_source && self.until.is_none_or(|until| time(load.job.created_on_ms) < until)
    }
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct LoadPage {
    /// Newest first.
    pub loads: Vec<Load>,
    /// Null on the last page. Other pages can be short or empty, because each searches a limited number of jobs.
    pub next_page_token: Option<String>,
}

/// A job and its progress.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct Load {
    /// The job id.
    pub id: String,
    pub kind: LoadKind,
    /// `catalog.database` for an external table.
    pub database: Option<String>,
    /// The table's current name, or its name at the time if it is dropped or hidden. Null for an unload.
    pub table: Option<String>,
    /// The stage or URL that a COPY reads, as in its statement.
    pub source: Option<String>,
    /// The pipe of a batch, unless it is dropped or hidden.
    pub pipe: Option<String>,
    /// Null without accounts, and for maintenance.
    pub user: Option<String>,
    pub warehouse: String,
    pub phase: LoadPhase,
    /// Whether the phase is final.
    pub ended: bool,
    /// How much of the input has been read, if known.
    pub percent: Option<u64>,
    /// The time until all input is read, at the average rate so far.
    pub seconds_left: Option<u64>,
    /// Files that have been read, including those that failed.
    pub files_done: u64,
    /// Files to read. Skipped files do not count.
    pub files_total: u64,
    /// Files that loaded no rows because of their errors. Null until the job is planned, and for jobs of older releases.
    pub failed_files: Option<u64>,
    pub bytes_done: u64,
    pub bytes_total: u64,
    /// Rows written so far. Once the job has ended, the rows that it committed.
    pub rows: u64,
    /// Rows that the commit deleted.
    pub rows_deleted: u64,
    /// An unreadable file counts as one.
    pub rejected_rows: u64,
    pub created_on: DateTime<Utc>,
    /// When it committed, failed or was cancelled.
    pub ended_on: Option<DateTime<Utc>>,
    /// Until `ended_on`, or until now.
    pub duration_ms: u64,
    pub error: Option<ErrorDetails>,
    /// What it needs in order to continue, such as `a worker of warehouse 'etl'`.
    pub waits_for: Option<String>,
}

/// The statement of a job. `copy` is COPY INTO a table, and `unload` is COPY INTO a location.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum LoadKind {
    Copy,
    Revert,
    Insert,
    CreateTableAs,
    Unload,
    Delete,
    Update,
    Merge,
    Compact,
    AlterTable,
}

impl LoadKind {
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

impl From<JobKind> for LoadKind {
    fn from(kind: JobKind) -> Self {
        match kind {
            JobKind::Copy => Self::Copy,
            JobKind::Revert => Self::Revert,
            JobKind::Insert => Self::Insert,
            JobKind::CreateTableAs => Self::CreateTableAs,
            JobKind::Unload => Self::Unload,
            JobKind::Delete => Self::Delete,
            JobKind::Update => Self::Update,
            JobKind::Merge => Self::Merge,
            JobKind::Compact => Self::Compact,
            JobKind::AlterTable => Self::AlterTable,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum LoadPhase {
    /// Files are being listed and claimed.
    Claiming,
    /// Workers read the input.
    Running,
    /// Only the commit remains.
    Committing,
    /// It is unknown whether an external catalog has applied the commit.
    InDoubt,
    /// Committed; the loaded files are being deleted.
    Purging,
    /// Ended successfully.
    Committed,
    /// Failed without changing anything.
    Aborted,
    /// Cancelled without changing anything.
    Cancelled,
}

impl LoadPhase {
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

impl From<JobPhase> for LoadPhase {
    fn from(phase: JobPhase) -> Self {
        match phase {
            JobPhase::Claiming => Self::Claiming,
            JobPhase::Running => Self::Running,
            JobPhase::Committing => Self::Committing,
            JobPhase::Purging => Self::Purging,
            JobPhase::Committed => Self::Committed,
            JobPhase::Aborted => Self::Aborted,
            JobPhase::Cancelled => Self::Cancelled,
        }
    }
}

/// The part of a [`Load`] that is in the state.
pub(super) struct StoredLoad {
    job: Job,
    spec: JobSpec,
    phase: JobPhase,
    table: Option<(String, String)>,
    source: Option<String>,
    pipe: Option<String>,
    failed_files: Option<u64>,
}

/// Reads loads for one request. Blocks.
pub(super) struct LoadReader<'a> {
    rights: &'a Rights,
    tables: TableNames<'a>,
    pipes: BTreeMap<PipeId, String>,
    /// Whether the user may see the jobs of a requester.
    requesters: BTreeMap<Option<Grantee>, bool>,
    cost: usize,
}

impl<'a> LoadReader<'a> {
    pub(super) fn new(rights: &'a Rights) -> Result<Self> {
        let pipes = pipes::pipes(&*Seen::by(rights))?.into_iter().map(|pipe| (pipe.id, pipe.name)).collect();
        Ok(Self { rights, tables: TableNames::new(rights)?, pipes, requesters: BTreeMap::new(), cost: 0 })
    }

    pub(super) fn read(&mut self, job: Job, spec: JobSpec) -> Result<StoredLoad> {
        let view = &**self.rights.view();
        let recorded = spec.table_name.rsplit_once('.').filter(|_| job.kind != JobKind::Unload);
        let recorded = recorded.map(|(database, table)| (database.to_owned(), table.to_owned()));
        Ok(StoredLoad {
            phase: display_phase(view, &job)?,
            table: self.tables.get(job.table)?.cloned().or(recorded),
            source: if job.kind == JobKind::Copy { copy_source(&spec.statement) } else { None },
            pipe: jobs::load_options(view, job.id)?.pipe.and_then(|id| self.pipes.get(&id).cloned()),
            failed_files: jobs::job_statistics(view, job.id)?.map(|statistics| statistics.failed_files),
            job,
            spec,
        })
    }

    /// Also returns the number of the last job examined, unless the search is complete.
    fn search(&mut self, filter: &LoadSearch) -> Result<(Vec<StoredLoad>, Option<u64>)> {
        let limit = page_limit(filter.limit)?;
        let mut before: Option<u64> = filter.page_token.as_deref().map(parse_token).transpose()?;
        if let Some(name) = &filter.pipe {
            pipes::require_pipe(&*Seen::by(self.rights), name)?;
        }
        let index = if filter.state == Some(LoadOutcome::Running) {
            jobs::indexed_live_jobs
        } else {
            jobs::indexed_jobs
        };
        let mut found = Vec::new();
        loop {
            let entries = index(&**self.rights.view(), before, PAGE)?;
            if entries.is_empty() {
                return Ok((found, None));
            }
            for entry in entries {
                let load = self.select(&entry, filter)?;
                if load
                    .as_ref()
                    .zip(filter.since)
                    .is_some_and(|(load, since)| time(load.job.created_on_ms) < since)
                {
                    return Ok((found, None));
                }
                let load = load.filter(|load| filter.accepts(load));
                if self.cost > SEARCH_BUDGET || (load.is_some() && found.len() == limit) {
                    return Ok((found, before));
                }
                found.extend(load);
                before = Some(entry.number);
            }
        }
    }

    fn select(&mut self, entry: &IndexedJob, filter: &LoadSearch) -> Result<Option<StoredLoad>> {
        self.cost += 1;
        if let Some(summary) = &entry.summary
            && !self.matches(summary, filter)?
        {
            return Ok(None);
        }
        self.cost += LOOKUP_COST;
        let view = &**self.rights.view();
        let Some((job, spec)) = jobs::job(view, entry.id)?.zip(jobs::job_spec(view, entry.id)?) else {
            return Ok(None);
        };
        let is_selected = (entry.summary.is_some() || self.matches(&JobSummary::of(view, &job)?, filter)?)
            && self.rights.may_see_work_of(spec.asked_by.as_ref(), job.created_on_ms)?;
        if !is_selected {
            return Ok(None);
        }
        let (job, spec) = redacted(self.rights, job, spec)?;
        self.read(job, spec).map(Some)
    }

    fn matches(&mut self, job: &JobSummary, filter: &LoadSearch) -> Result<bool> {
        let allows =
            |wanted: &Option<String>, name: Option<&String>| wanted.is_none() || wanted.as_ref() == name;
        let is_load = matches!(job.kind, JobKind::Copy | JobKind::Revert) && !job.is_idle;
        let is_candidate = (is_load || filter.all_kinds)
            && (job.has_failed || filter.state != Some(LoadOutcome::Failed))
            && (!job.has_failed || filter.state != Some(LoadOutcome::Succeeded))
            && allows(&filter.pipe, job.pipe.and_then(|id| self.pipes.get(&id)));
        if !is_candidate {
            return Ok(false);
        }
        let is_visible = match self.requesters.entry(job.asked_by.as_ref().map(|asked| asked.by.clone())) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(entry) => *entry.insert(self.rights.may_see_work(job.asked_by.as_ref())?),
        };
        if !is_visible {
            return Ok(false);
        }
        let name = self.tables.get(job.table)?;
        Ok(allows(&filter.database, name.map(|name| &name.0))
            && allows(&filter.table, name.map(|name| &name.1)))
    }
}

impl Monitor {
    /// Lists the jobs that the user may see in SHOW JOBS.
    pub async fn search_loads(&self, who: &Identity, filter: LoadSearch) -> Result<LoadPage> {
        let rights = self.access.rights(who).await?;
        let (found, last) = blocking(move || LoadReader::new(&rights)?.search(&filter)).await??;
        let loads: Vec<_> = found.into_iter().map(|stored| self.current_load(stored)).collect();
        Ok(LoadPage {
            loads: futures::future::join_all(loads).await,
            next_page_token: last.map(|number| number.to_string()),
        })
    }

    /// Adds what only the leader knows.
    pub(super) async fn current_load(&self, stored: StoredLoad) -> Load {
        let ListedJob { job, spec, phase, pace, duration_ms, totals } =
            self.listings.with_progress(stored.job, stored.spec, stored.phase).await;
        let waits_for = if needs_worker(&job) {
            Some(self.listings.lacking(&job.group).await).filter(|what| !what.is_empty())
        } else {
            (job.prepared && phase.is_loading()).then(|| "the COMMIT of its transaction".to_owned())
        };
        let (database, table) = stored.table.unzip();
        Load {
            id: job.id.to_string(),
            kind: job.kind.into(),
            database,
            table,
            source: stored.source,
            pipe: stored.pipe,
            user: spec.asked_by.map(|asked| asked.by.name().to_owned()),
            warehouse: job.group.to_string(),
            phase: if job.doubt().is_some() { LoadPhase::InDoubt } else { phase.into() },
            ended: phase.is_ended(),
            percent: pace.percent,
            seconds_left: pace.seconds_left,
            files_done: totals.files_done,
            files_total: totals.files_total,
            failed_files: stored.failed_files,
            bytes_done: if phase.is_committed() { totals.bytes_total } else { totals.bytes_done },
            bytes_total: totals.bytes_total,
            rows: if phase.is_loading() || phase.is_committed() { totals.rows } else { 0 },
            rows_deleted: if phase.is_committed() { job.rows_deleted } else { 0 },
            rejected_rows: totals.errors,
            created_on: time(job.created_on_ms),
            ended_on: job.ended_on_ms.map(time),
            duration_ms,
            error: job.error.as_ref().map(ErrorDetails::from),
            waits_for,
        }
    }
}
