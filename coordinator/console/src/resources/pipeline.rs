//! The objects through which data flows, each with its state and lag.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::Serialize;
use stevedore_engine::monitor::data_flow::{ObjectKind, ObjectName};
use stevedore_problems::ObjectType;
use stevedore_types::Result;

use super::problems::{self, problem_state};
use super::{keyed_tables, pipes, streams, tables, tasks};
use crate::user::User;

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Pipeline {
    pub(crate) parts: Vec<Part>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Part {
    #[serde(flatten)]
    pub(crate) object: ObjectName,
    /// The indexes of the parts that it reads, that write to it, or after which it runs.
    pub(crate) sources: Vec<usize>,
    #[serde(flatten)]
    pub(crate) status: PartStatus,
}

#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct PartStatus {
    pub(crate) is_keyed: bool,
    /// Such as `running`, `has_data` or `failing`.
    pub(crate) state: Option<String>,
    /// Why it needs attention.
    pub(crate) problem: Option<String>,
    /// How long the oldest file of a pipe, or the oldest change for a keyed table, has waited.
    pub(crate) lag_seconds: Option<u64>,
    /// The files that a pipe has not loaded, or the rows of a stream that have not been consumed.
    pub(crate) pending: Option<u64>,
    pub(crate) num_rows: Option<u64>,
    /// The last load, change, consumption or run.
    pub(crate) active_on: Option<DateTime<Utc>>,
}

/// `None` for the objects that are not part of a pipeline.
fn part_kind(object_type: ObjectType) -> Option<ObjectKind> {
    match object_type {
        ObjectType::Pipe => Some(ObjectKind::Pipe),
        ObjectType::Task => Some(ObjectKind::Task),
        ObjectType::Stream => Some(ObjectKind::Stream),
        ObjectType::Table => Some(ObjectKind::Table),
        ObjectType::Coordinator
        | ObjectType::Worker
        | ObjectType::Warehouse
        | ObjectType::Integration
        | ObjectType::Stage
        | ObjectType::View => None,
    }
}

pub(crate) async fn get(user: &User) -> Result<Pipeline> {
    let flows = user.monitor().data_flows(&user.who()).await?;
    let mut statuses = statuses(user).await?;
    let active =
        statuses.iter().filter(|(object, status)| object.kind != ObjectKind::Table || status.is_keyed);
    let connected = flows.iter().flat_map(|(source, target)| [source, target]);
    let objects: BTreeSet<ObjectName> = active.map(|(object, _)| object).chain(connected).cloned().collect();
    let mut parts: Vec<Part> = objects
        .into_iter()
        .map(|object| Part {
            status: statuses.remove(&object).unwrap_or_default(),
            sources: Vec::new(),
            object,
        })
        .collect();
    for (source, target) in &flows {
        let indexes = [source, target].map(|object| parts.binary_search_by(|part| part.object.cmp(object)));
        if let [Ok(source), Ok(target)] = indexes {
            parts[target].sources.push(source);
        }
    }
    Ok(Pipeline { parts })
}

async fn statuses(user: &User) -> Result<BTreeMap<ObjectName, PartStatus>> {
    let (pipes, tables, keyed, streams, tasks, problems) = tokio::try_join!(
        pipes::list(user),
        tables::list(user),
        keyed_tables::list(user),
        streams::lags(user),
        tasks::list(user),
        problems::list(user)
    )?;
    let mut all = BTreeMap::<ObjectName, PartStatus>::new();
    for pipe in pipes {
        let status = all.entry(ObjectName::new(ObjectKind::Pipe, None, &pipe.name)).or_default();
        status.state = Some(pipe.short_state().to_lowercase());
        status.lag_seconds = Some(pipe.oldest_wait_seconds.unwrap_or(0));
        status.pending = Some(pipe.pending_files);
        status.active_on = pipe.last_load_on;
    }
    for table in tables {
        let status =
            all.entry(ObjectName::new(ObjectKind::Table, Some(&table.database), &table.name)).or_default();
        status.num_rows = table.num_rows;
        status.active_on = Some(table.updated_on);
    }
    for table in keyed {
        let status =
            all.entry(ObjectName::new(ObjectKind::Table, Some(&table.database), &table.name)).or_default();
        status.is_keyed = true;
        status.state = Some(table.state.to_lowercase());
        status.lag_seconds = Some(table.lag_seconds);
    }
    for stream in streams {
        let status =
            all.entry(ObjectName::new(ObjectKind::Stream, Some(&stream.database), &stream.name)).or_default();
        status.state = Some(stream.state().to_owned());
        status.pending = Some(stream.lag_rows);
        status.active_on = Some(stream.updated_on);
    }
    for task in tasks {
        let status = all.entry(ObjectName::new(ObjectKind::Task, None, &task.name)).or_default();
        status.state = Some(task.state.to_lowercase());
        status.active_on = task.last_run.and_then(|run| run.completed_time);
    }
    // The most urgent problem of an object is applied last.
    for problem in problems.into_iter().rev() {
        let Some(kind) = part_kind(problem.object_type) else { continue };
        let status =
            all.entry(ObjectName::new(kind, problem.database.as_deref(), &problem.name)).or_default();
        // A paused pipe is reported as paused, whatever else is wrong with it.
        if status.state.as_deref() != Some("paused") {
            status.state = Some(problem_state(&problem).to_owned());
        }
        status.problem = Some(problem.cause);
    }
    Ok(all)
}
