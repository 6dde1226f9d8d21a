//! SHOW PROBLEMS, `system.problems` and ACKNOWLEDGE, and what the list of problems needs of the engine.

use std::collections::BTreeSet;

use async_trait::async_trait;
use stevedore_access::{Need, On, needs_of_stored};
use stevedore_bind::columns::system::{PROBLEMS, PROBLEMS_ACKNOWLEDGED};
use stevedore_bind::execution::Execution;
use stevedore_bind::names::{qualified, require_integration};
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{Acknowledge, ObjectKind};
use stevedore_problems::{Inspector, ObjectType, Problem, ProblemFilter, ProblemObject, StreamBacklog};
use stevedore_state::accounts::Rights;
use stevedore_state::catalog::require_stage;
use stevedore_state::keyed::KeyedTable;
use stevedore_state::streams::{self, Stream};
use stevedore_state::view::ReadView;
use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::ids::TableId;
use stevedore_types::privilege::Privilege;

use super::Listings;
use super::like::Like;
use super::tables::replace_keyed_statement;
use crate::history::History;
use crate::history::stream_summaries::SummaryDetail;

fn problem_row(problem: Problem) -> Vec<Value> {
    vec![
        problem.object_type.as_str().into(),
        problem.database.into(),
        problem.name.into(),
        problem.code.into(),
        problem.severity.as_str().into(),
        problem.since.map(|since| since.timestamp_millis()).into(),
        problem.cause.into(),
        problem.remedy.into(),
        problem.load.into(),
    ]
}

impl Listings {
    pub(super) async fn problem_rows(&self, rights: &Rights, like: &Like) -> Result<Vec<Vec<Value>>> {
        let filter = ProblemFilter { warning_hours: None, all_objects: true };
        let problems = self.surveyor.list(rights.clone(), &filter).await?;
        Ok(problems.into_iter().filter(|problem| like.matches(&problem.name)).map(problem_row).collect())
    }

    pub(crate) async fn show_problems(
        &self,
        handle: &StatementHandle,
        like: Option<&str>,
    ) -> Result<Execution> {
        let rights = self.access.rights(&handle.who).await?;
        Execution::rows(PROBLEMS, &self.problem_rows(&rights, &Like::new(like)?).await?)
    }

    pub(crate) async fn acknowledge(
        &self,
        handle: &StatementHandle,
        statement: &Acknowledge,
    ) -> Result<Execution> {
        let view = self.context.replica.read().await?;
        let (database, name) = qualified(handle, &statement.object);
        let object_type = match statement.kind {
            None => ObjectType::Coordinator,
            Some(ObjectKind::Pipe) => ObjectType::Pipe,
            Some(ObjectKind::Task) => ObjectType::Task,
            Some(ObjectKind::Stage) => require_stage(&*view, &name).map(|_| ObjectType::Stage)?,
            Some(ObjectKind::Integration) => {
                require_integration(&*view, &name).map(|_| ObjectType::Integration)?
            }
            // Tables and streams share their names.
            _ if streams::stream(&*view, &database, &name)?.is_some() => ObjectType::Stream,
            _ => ObjectType::Table,
        };
        let object = ProblemObject {
            object_type,
            database: statement.kind.is_some_and(ObjectKind::is_in_database).then_some(database),
            name,
        };
        let count = self.surveyor.acknowledge(&object, statement.code.as_deref()).await?;
        Execution::rows(PROBLEMS_ACKNOWLEDGED, &[vec![count.into()]])
    }
}

#[async_trait]
impl Inspector for History {
    async fn stream_backlog(&self, view: &dyn ReadView, stream: Stream) -> Result<StreamBacklog> {
        let summary = self.stream_summary(view, &stream, SummaryDetail::LagOnly).await?;
        Ok(StreamBacklog {
            oldest_change_ms: summary.oldest_change_ms,
            invalid_reason: summary.invalid_reason(self.replica.now_ms()).map(str::to_owned),
            is_readable: summary.error.is_none(),
        })
    }

    async fn keyed_replacement(
        &self,
        context: &Context,
        keyed: &KeyedTable,
        changes: TableId,
    ) -> Result<String> {
        replace_keyed_statement(context, keyed, changes).await
    }

    fn databases_of(
        &self,
        view: &dyn ReadView,
        current: &str,
        statements: &[String],
    ) -> Result<BTreeSet<String>> {
        let mut read = BTreeSet::new();
        let mut written = BTreeSet::new();
        for sql in statements {
            for need in needs_of_stored(view, current, sql)?.into_iter().flat_map(|(_, needs)| needs.0) {
                if let Need::Privilege { privilege, on: On::Relation(name) | On::DatabaseOf(name), .. } = need
                {
                    let databases = if privilege == Privilege::Select { &mut read } else { &mut written };
                    databases.insert(name.database.unwrap_or_else(|| current.to_owned()));
                }
            }
        }
        Ok(if written.is_empty() { read } else { written })
    }
}
