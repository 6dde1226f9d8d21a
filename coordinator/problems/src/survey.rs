//! Gathers what the rules need from processes and from the warehouse, and applies them.
//!
//! A survey must also work during an outage. It waits only briefly for anything, and leaves undecided what it cannot learn.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use parking_lot::Mutex;
use stevedore_cluster::members::coordinator_statuses;
use stevedore_cluster::node_stats::NodeStats;
use stevedore_cluster::supervisor::blocking;
use stevedore_jobs::keyed::retention::Policy;
use stevedore_state::problems::{self, Acknowledgement, ProblemKey, Subject};
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, keyed, warnings};
use stevedore_tables::committer::seals::Seals;
use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{StreamId, TableId};
use tokio::time::timeout;

use crate::finding::{Finding, HOUR_MS};
use crate::inspector::{Inspector, StreamBacklog};
use crate::rules::{self, Facts, Findings};
use crate::scope::{ProblemObject, Scope};

const WORKERS_TIMEOUT: Duration = Duration::from_millis(500);
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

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

pub struct Surveyor {
    pub(crate) context: Context,
    pub(crate) inspector: Arc<dyn Inspector>,
    node_stats: NodeStats,
    /// By change table: a metadata location, and the error of CHANGE_RETENTION that is recorded there.
    seal_errors: Mutex<HashMap<TableId, (String, Option<String>)>>,
}

impl Surveyor {
    pub fn new(context: Context, node_stats: NodeStats, inspector: Arc<dyn Inspector>) -> Self {
        Self { context, inspector, node_stats, seal_errors: Mutex::default() }
    }

    pub(crate) async fn survey(&self, view: Arc<dyn ReadView>, coverage: Coverage) -> Result<Survey> {
        self.survey_around(view, coverage, None).await
    }

    /// With an object, the findings about others are incomplete.
    pub(crate) async fn survey_around(
        &self,
        view: Arc<dyn ReadView>,
        coverage: Coverage,
        object: Option<ProblemObject>,
    ) -> Result<Survey> {
        let is_whole = object.is_none();
        let state = view.clone();
        let read_scope = move || {
            let started = Instant::now();
            let scope =
                object.map_or_else(|| Scope::whole(&*state), |object| Scope::around(&*state, &object));
            scope.map(|scope| (scope, started.elapsed()))
        };
        let (scope, scope_cost) = blocking(read_scope).await??;
        if is_whole {
            let in_use: BTreeSet<TableId> =
                scope.keyed_tables.iter().map(|keyed| keyed.definition.change_table).collect();
            self.seal_errors.lock().retain(|table, _| in_use.contains(table));
        }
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
            self.stream_backlogs(&*view, &scope, now_ms),
            self.retention_errors(&view, &scope),
            self.keyed_replacements(&*view, &scope),
        );
        let hours = i64::from(coverage.warning_hours);
        let facts = Facts {
            now_ms,
            warnings_since_ms: (hours > 0).then(|| now_ms - hours * HOUR_MS),
            coordinators,
            workers: workers.ok().and_then(Result::ok),
            autoscaled: self.node_stats.queries.autoscaled(),
            backlogs,
            retention_errors: retention_errors?,
            keyed_replacements: keyed_replacements?,
            view,
            scope,
        };
        blocking(move || {
            let started = Instant::now();
            let mut findings = rules::apply(&facts)?;
            let unused_acknowledgements = remove_acknowledged(&*facts.view, &mut findings)?;
            Ok(Survey { now_ms, findings, unused_acknowledgements, cost: scope_cost + started.elapsed() })
        })
        .await?
    }

    async fn stream_backlogs(
        &self,
        view: &dyn ReadView,
        scope: &Scope,
        now_ms: UnixMillis,
    ) -> HashMap<StreamId, StreamBacklog> {
        let mut backlogs = HashMap::new();
        let mut is_responding = true;
        let mut streams = scope.streams.clone();
        // Each survey starts elsewhere, so that one slow table does not keep the others from being read.
        let first =
            usize::try_from(now_ms).unwrap_or_default().checked_rem(streams.len()).unwrap_or_default();
        streams.rotate_left(first);
        for (_, stream) in streams {
            let id = stream.id;
            let read = self.inspector.stream_backlog(view, stream);
            let result =
                if is_responding { timeout(METADATA_TIMEOUT, read).await.ok() } else { read.now_or_never() };
            is_responding &= result.is_some();
            if let Some(Ok(backlog)) = result {
                backlogs.insert(id, backlog);
            }
        }
        backlogs
    }

    async fn retention_errors(
        &self,
        view: &Arc<dyn ReadView>,
        scope: &Scope,
    ) -> Result<HashMap<TableId, Option<String>>> {
        let tables: BTreeSet<TableId> = scope
            .keyed_tables
            .iter()
            .filter(|keyed| keyed.options.change_retention_ms.is_some())
            .map(|keyed| keyed.definition.change_table)
            .collect();
        let mut errors = HashMap::new();
        let read_all = async {
            for table in tables {
                let error = match Policy::of(view, table) {
                    Ok(_) => self.seal_error(keyed::record(&**view, table)?).await,
                    Err(error) => Some(error.to_string()),
                };
                errors.insert(table, error);
            }
            Ok::<(), stevedore_types::Error>(())
        };
        timeout(METADATA_TIMEOUT, read_all).await.unwrap_or(Ok(()))?;
        Ok(errors)
    }

    /// Reads each version of the metadata once.
    async fn seal_error(&self, changes: catalog::Table) -> Option<String> {
        let known = self.seal_errors.lock().get(&changes.id).cloned();
        if let Some((_, error)) = known.filter(|(location, _)| *location == changes.metadata_location) {
            return error;
        }
        let error = match Seals::load(&self.context.committer, &changes).await {
            Ok(seals) => seals.error,
            Err(error) => return Some(error.to_string()),
        };
        self.seal_errors.lock().insert(changes.id, (changes.metadata_location, error.clone()));
        error
    }

    async fn keyed_replacements(
        &self,
        view: &dyn ReadView,
        scope: &Scope,
    ) -> Result<HashMap<TableId, String>> {
        let mut statements = HashMap::new();
        for keyed in &scope.keyed_tables {
            let takeover = problems::change_table_takeover(view, keyed)?;
            let Some(takeover) = takeover.filter(|takeover| takeover.is_in_use) else { continue };
            if keyed::record(view, keyed.table)?.is_external() {
                continue;
            }
            let rendered = self.inspector.keyed_replacement(&self.context, keyed, takeover.table);
            let Ok(rendered) = timeout(METADATA_TIMEOUT, rendered).await else { break };
            if let Ok(statement) = rendered {
                statements.insert(keyed.table, statement);
            }
        }
        Ok(statements)
    }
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
