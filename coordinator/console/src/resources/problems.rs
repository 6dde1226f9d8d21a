//! The open problems, and the status that they give an object. The engine decides what is a problem.

use serde::Deserialize;
use stevedore_problems::{ObjectType, Problem, ProblemFilter, Severity};
use stevedore_types::{Error, Result};

use crate::user::User;

/// The problems of all objects that the user may see, the most urgent first.
pub(crate) async fn list(user: &User) -> Result<Vec<Problem>> {
    let filter = ProblemFilter { all_objects: true, ..ProblemFilter::default() };
    user.monitor().problems(&user.who(), &filter).await
}

/// A part of the list that has all problems of one object, and of the keyed tables that follow it.
pub(crate) async fn around(
    user: &User,
    object_type: ObjectType,
    database: Option<&str>,
    name: &str,
) -> Result<Vec<Problem>> {
    user.monitor().problems_around(&user.who(), object_type, database, name).await
}

/// Only tables and streams have a database.
pub(crate) fn of_object<'a>(
    problems: &'a [Problem],
    object_type: ObjectType,
    database: Option<&str>,
    name: &str,
) -> Vec<&'a Problem> {
    let is_about_object = |problem: &&Problem| {
        problem.object_type == object_type && problem.name == name && problem.database.as_deref() == database
    };
    problems.iter().filter(is_about_object).collect()
}

/// The state in which a problem puts its object. The JSON API returns these names for the parts of the pipeline.
pub(crate) fn problem_state(problem: &Problem) -> &'static str {
    match (problem.object_type, problem.code.as_str(), problem.severity) {
        (_, "pipe_paused", _) => "paused",
        (_, "files_failed" | "delivery_held", _) => "failed_files",
        (_, "pipe_idle" | "files_stopped" | "listing_overdue" | "task_overdue", _) => "overdue",
        (_, "files_waiting" | "stream_behind" | "refresh_behind", _) => "behind",
        (_, "unreachable", _) => "unreachable",
        (ObjectType::Pipe | ObjectType::Warehouse, _, _) => "stalled",
        (ObjectType::Task, _, _) => "failing",
        (_, _, Severity::Warning) => "warning",
        (ObjectType::Stream, _, Severity::Error) => "unreadable",
        (_, _, Severity::Error) => "failing",
    }
}

/// What lists and headings show of an object.
#[derive(Debug, Default)]
pub(crate) struct Status {
    /// In lower case, the most urgent first.
    pub(crate) states: Vec<String>,
    /// One for each problem.
    pub(crate) causes: Vec<String>,
}

impl Status {
    /// Problems replace the object's own state, unless a user has chosen that. `own_state` may be empty.
    pub(crate) fn new(own_state: &str, problems: &[&Problem]) -> Self {
        let mut status = Self::default();
        for problem in problems {
            status.add_state(problem_state(problem));
            status.causes.push(problem.cause.clone());
        }
        let own_state = own_state.to_lowercase();
        if problems.is_empty() || matches!(own_state.as_str(), "paused" | "suspended") {
            status.add_state(&own_state);
        }
        status
    }

    pub(crate) fn has_problems(&self) -> bool {
        !self.causes.is_empty()
    }

    pub(crate) fn has_state(&self, state: &str) -> bool {
        self.states.iter().any(|known| known == state)
    }

    fn add_state(&mut self, state: &str) {
        if !state.is_empty() && !self.has_state(state) {
            self.states.push(state.to_owned());
        }
    }
}

/// Identifies a problem in a request.
#[derive(Debug, Deserialize)]
pub(crate) struct ProblemName {
    object_type: String,
    database: Option<String>,
    name: String,
    code: String,
}

impl ProblemName {
    fn identifies(&self, problem: &Problem) -> bool {
        self.object_type == problem.object_type.as_str()
            && self.database == problem.database
            && self.name == problem.name
            && self.code == problem.code
    }
}

/// Runs the statement that the engine gives for the problem, so that a request cannot supply SQL.
pub(crate) async fn acknowledge(user: &User, name: &ProblemName) -> Result<()> {
    let mut problems = list(user).await?;
    problems.retain(|problem| name.identifies(problem));
    let Some(statement) = problems.into_iter().find_map(|problem| problem.acknowledge) else {
        let message = format!("'{}' has no open problem '{}' that can be acknowledged", name.name, name.code);
        return Err(Error::not_found(message).hint("it may have been resolved or acknowledged already"));
    };
    user.run(statement).await
}
