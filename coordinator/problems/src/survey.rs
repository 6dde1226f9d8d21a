//! Gathers what the rules need from processes and from the warehouse, and applies them.
//!
//! A survey must also work during an outage. It waits only briefly for anything, and leaves undecided what it cannot learn.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use stevedore_cluster::members::coordinator_statuses;
use stevedore_cluster::node_stats::NodeStats;
use stevedore_cluster::supervisor::blocking;
use stevedore_pipes::keyed_status::retention;
use stevedore_state::problems::{self, Acknowledgement, ProblemKey, Subject};
use stevedore_state::streams::{self, Stream};
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, keyed, warnings};
use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{StreamId, TableId};
use tokio::time::timeout;

use crate::finding::{Finding, HOUR_MS};
use crate::inspector::{Inspector, StreamBacklog};
use crate::rules::{self, Facts, Findings};

const WORKERS_TIMEOUT: Duration = Duration::from_millis(500);
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);
/// Whether a stream is about to expire also depends on the time.
const BACKLOG_LIFETIME_MS: i64 = 600_000;

/// What a survey covers.
#[derive(Clone, Copy)]
pub(crate) struct Coverage {
    pub(crate) warning_hours: u32,
    /// Asks the other coordinators, which takes a second if one is unreachable.
    pub(crate) has_coordinators: bool,
}

pub(crate) struct Survey {
    pub(crate) now_ms: UnixMillis,
    /// Without those that are acknowledged.
    pub(crate) findings: Findings,
    /// The acknowledgements whose problems have ended.
    pub(crate) unused_acknowledgements: Vec<Acknowledgement>,
    /// The time that the rules took.
    pub(crate) cost: Duration,
}

/// A backlog is valid while its stream and table are unchanged.
#[derive(Clone)]
struct KnownBacklog {
    offset: Option<i64>,
    metadata_location: String,
    read_on_ms: UnixMillis,
    backlog: StreamBacklog,
}

pub struct Surveyor {
    pub(crate) context: Context,
    pub(crate) inspector: Arc<dyn Inspector>,
    node_stats: NodeStats,
    backlogs: Mutex<HashMap<StreamId, KnownBacklog>>,
}

impl Surveyor {
    pub fn new(context: Context, node_stats: NodeStats, inspector: Arc<dyn Inspector>) -> Self {
        Self { context, inspector, node_stats, backlogs: Mutex::default() }
    }

    pub(crate) async fn survey(&self, view: Arc<dyn ReadView>, coverage: Coverage) -> Result<Survey> {
        let replica = &self.context.replica;
        let now_ms = replica.now_ms();
        let coordinators = async {
            match coverage.has_coordinators {
                true => coordinator_statuses(replica, &self.node_stats).await,
                false => Vec::new(),
            }
        };
        let (coordinators, workers, backlogs, retention_errors, keyed_replacements) = tokio::join!(
            coordinators,
            timeout(WORKERS_TIMEOUT, self.context.directory.listed()),
            self.stream_backlogs(&*view, now_ms),
            self.retention_errors(&view),
            self.keyed_replacements(&*view),
        );
        let hours = i64::from(coverage.warning_hours);
        let facts = Facts {
            now_ms,
            warnings_since_ms: (hours > 0).then(|| now_ms - hours * HOUR_MS),
            coordinators,
            workers: workers.ok().and_then(Result::ok),
            autoscaled: self.node_stats.queries.autoscaled(),
            backlogs: backlogs?,
            retention_errors: retention_errors?,
            keyed_replacements: keyed_replacements?,
            view,
        };
        blocking(move || {
            let started = Instant::now();
            let mut findings = rules::apply(&facts)?;
            let unused_acknowledgements = remove_acknowledged(&*facts.view, &mut findings)?;
            Ok(Survey { now_ms, findings, unused_acknowledgements, cost: started.elapsed() })
        })
        .await?
    }

    /// Reads metadata only for the streams that are behind their table, and have not been read since either changed.
    async fn stream_backlogs(
        &self,
        view: &dyn ReadView,
        now_ms: UnixMillis,
    ) -> Result<HashMap<StreamId, StreamBacklog>> {
        let earlier = self.backlogs.lock().clone();
        let mut known = HashMap::new();
        let mut is_responding = true;
        let mut streams = all_streams(view)?;
        // Each survey starts elsewhere, so that one slow table does not keep the others from being read.
        let first =
            usize::try_from(now_ms).unwrap_or_default().checked_rem(streams.len()).unwrap_or_default();
        streams.rotate_left(first);
        for stream in streams {
            let table =
                catalog::table_by_id(view, stream.table)?.filter(|table| table.dropped_on_ms.is_none());
            let is_consumed = table.as_ref().is_some_and(|table| table.snapshot_id == stream.offset);
            let metadata_location = table.map(|table| table.metadata_location).unwrap_or_default();
            let (id, offset) = (stream.id, stream.offset);
            let is_valid = |earlier: &&KnownBacklog| {
                earlier.offset == offset
                    && earlier.metadata_location == metadata_location
                    && now_ms - earlier.read_on_ms < BACKLOG_LIFETIME_MS
            };
            if let Some(valid) = earlier.get(&id).filter(is_valid) {
                known.insert(id, valid.clone());
                continue;
            }
            let backlog = if is_consumed {
                StreamBacklog { is_readable: true, ..StreamBacklog::default() }
            } else if is_responding {
                let read = timeout(METADATA_TIMEOUT, self.inspector.stream_backlog(view, stream)).await;
                is_responding = read.is_ok();
                let Ok(Ok(backlog)) = read else { continue };
                backlog
            } else {
                continue;
            };
            known.insert(id, KnownBacklog { offset, metadata_location, read_on_ms: now_ms, backlog });
        }
        let backlogs = known.iter().map(|(id, known)| (*id, known.backlog.clone())).collect();
        *self.backlogs.lock() = known;
        Ok(backlogs)
    }

    async fn retention_errors(&self, view: &Arc<dyn ReadView>) -> Result<HashMap<TableId, Option<String>>> {
        let mut with_retention = keyed::keyed_tables(&**view)?;
        with_retention.retain(|keyed| keyed.options.change_retention_ms.is_some());
        let tables: BTreeSet<TableId> =
            with_retention.iter().map(|keyed| keyed.definition.change_table).collect();
        let mut errors = HashMap::new();
        let read_all = async {
            for table in tables {
                let (_, error) = retention(&self.context, view, &keyed::record(&**view, table)?).await;
                errors.insert(table, error);
            }
            Ok::<(), stevedore_types::Error>(())
        };
        timeout(METADATA_TIMEOUT, read_all).await.unwrap_or(Ok(()))?;
        Ok(errors)
    }

    async fn keyed_replacements(&self, view: &dyn ReadView) -> Result<HashMap<TableId, String>> {
        let mut statements = HashMap::new();
        for keyed in keyed::keyed_tables(view)? {
            let takeover = problems::change_table_takeover(view, &keyed)?;
            let Some(takeover) = takeover.filter(|takeover| takeover.is_in_use) else { continue };
            if keyed::record(view, keyed.table)?.is_external() {
                continue;
            }
            let rendered = self.inspector.keyed_replacement(&self.context, &keyed, takeover.table);
            let Ok(rendered) = timeout(METADATA_TIMEOUT, rendered).await else { break };
            if let Ok(statement) = rendered {
                statements.insert(keyed.table, statement);
            }
        }
        Ok(statements)
    }
}

fn all_streams(view: &dyn ReadView) -> Result<Vec<Stream>> {
    let mut all = Vec::new();
    for database in catalog::databases(view)? {
        all.extend(streams::streams_of(view, database.id)?);
    }
    Ok(all)
}

/// Returns the acknowledgements that hide nothing any more.
fn remove_acknowledged(view: &dyn ReadView, findings: &mut Findings) -> Result<Vec<Acknowledgement>> {
    let mut unused = Vec::new();
    let found: BTreeSet<ProblemKey> = findings.open.iter().map(Finding::key).collect();
    let mut hidden = HashMap::new();
    for acknowledgement in problems::acknowledgements(view)? {
        let key = &acknowledgement.key;
        // Acknowledged warnings are not findings, and stay hidden until they are deleted.
        let hides_warnings = match key.subject {
            Subject::Table(table) => warnings::exists(view, table, &Code::from(key.code.clone()))?,
            _ => false,
        };
        if found.contains(key) {
            hidden.insert(acknowledgement.key, acknowledgement.occurrence);
        } else if !hides_warnings && !findings.undecided.contains(key) {
            unused.push(acknowledgement);
        }
    }
    findings.open.retain(|finding| match (finding.occurrence, hidden.get(&finding.key())) {
        (Some(occurrence), Some(last_hidden)) => occurrence > *last_hidden,
        _ => true,
    });
    Ok(unused)
}
