//! The problems that one user sees, and ACKNOWLEDGE.

use std::collections::{BTreeSet, HashMap};

use futures::future::BoxFuture;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::command::Command;
use stevedore_state::copied_directory::{PROBLEM_CODE, copied_directory};
use stevedore_state::problems::{self, Acknowledgement, ProblemCommand, ProblemKey};
use stevedore_types::clock::UnixMillis;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};

use crate::finding::Finding;
use crate::problem::{DEFAULT_WARNING_HOURS, ObjectType, Problem, ProblemFilter, ProblemKind};
use crate::scope::ProblemObject;
use crate::survey::{Coverage, Survey, Surveyor};

impl ProblemObject {
    fn has(&self, finding: &Finding) -> bool {
        let target = &finding.target;
        target.object_type() == self.object_type
            && target.database == self.database
            && target.name == self.name
    }
}

impl Surveyor {
    /// The most urgent is first.
    pub fn list<'a>(
        &'a self,
        rights: Rights,
        filter: &'a ProblemFilter,
    ) -> BoxFuture<'a, Result<Vec<Problem>>> {
        Box::pin(async move {
            let all_objects = filter.all_objects;
            let coverage = Coverage {
                warning_hours: filter.warning_hours.unwrap_or(DEFAULT_WARNING_HOURS),
                has_coordinators: all_objects && rights.may(Privilege::Super, &Object::Everything)?,
            };
            let survey = self.survey(rights.view().clone(), coverage).await?;
            blocking(move || visible_problems(survey, &rights, all_objects)).await?
        })
    }

    /// A part of the list that has all problems of one pipe, task, stream or table, and of the keyed tables that follow it.
    pub fn list_around(&self, rights: Rights, object: ProblemObject) -> BoxFuture<'_, Result<Vec<Problem>>> {
        Box::pin(async move {
            let coverage = Coverage { warning_hours: DEFAULT_WARNING_HOURS, has_coordinators: false };
            let survey = self.survey_around(rights.view().clone(), coverage, Some(object)).await?;
            blocking(move || visible_problems(survey, &rights, true)).await?
        })
    }

    /// Hides one problem of an object, or all that can be acknowledged, and returns their number. The caller has checked the
    /// privilege.
    pub fn acknowledge<'a>(
        &'a self,
        object: &'a ProblemObject,
        code: Option<&'a str>,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let replica = &self.context.replica;
            if object.object_type == ObjectType::Coordinator {
                return self.allow_copy(&object.name, code).await.map(|()| 1);
            }
            let warning_hours = if object.object_type == ObjectType::Table { u32::MAX } else { 0 };
            let coverage = Coverage { warning_hours, has_coordinators: false };
            let mut open = self.survey(replica.read().await?, coverage).await?.findings.open;
            open.retain(|finding| object.has(finding));
            if let Some(code) = code {
                open = vec![select_by_code(open, object, code)?];
            }
            let acknowledgement = |finding: &Finding| {
                Some(Acknowledgement { key: finding.key(), occurrence: finding.occurrence? })
            };
            let acknowledgements: Vec<Acknowledgement> = open.iter().filter_map(acknowledgement).collect();
            let count = acknowledgements.len() as u64;
            if count > 0 {
                replica.propose(ProblemCommand::Acknowledge(acknowledgements).into()).await?;
            }
            Ok(count)
        })
    }

    /// Unlike other acknowledgements, this one lets the server delete and overwrite data, so ALL does not include it.
    async fn allow_copy(&self, coordinator: &str, code: Option<&str>) -> Result<()> {
        let replica = &self.context.replica;
        if code != Some(PROBLEM_CODE) {
            return Err(Error::invalid(format!(
                "only the problem '{PROBLEM_CODE}' of a coordinator can be acknowledged, and only by its code"
            ))
            .hint("the others close when their causes are gone"));
        }
        let copy = copied_directory(&*replica.read().await?)?;
        if copy.is_none_or(|copy| copy.coordinator_name != coordinator) {
            return Err(Error::not_found(format!(
                "coordinator '{coordinator}' has no open problem '{PROBLEM_CODE}'"
            ))
            .hint("SHOW PROBLEMS lists the open problems"));
        }
        replica.propose(Command::RecordCopiedDirectory { copy: None }).await.map(drop)
    }
}

fn select_by_code(open: Vec<Finding>, object: &ProblemObject, code: &str) -> Result<Finding> {
    let label = format!("{} '{}'", object.object_type.as_str(), object.name);
    let codes: Vec<String> = open.iter().map(|finding| finding.code.clone()).collect();
    let Some(finding) = open.into_iter().find(|finding| finding.code == code) else {
        let hint = match codes.as_slice() {
            [] => "it has no open problems".to_owned(),
            codes => format!("its open problems are {}", codes.join(", ")),
        };
        return Err(Error::not_found(format!("{label} has no open problem '{code}'")).hint(hint));
    };
    if finding.occurrence.is_some() {
        return Ok(finding);
    }
    let hint = match finding.kind {
        ProblemKind::FailedFiles => {
            format!("to give up on files, use ALTER PIPE {} DISMISS", finding.target.sql_name)
        }
        _ => "it closes when its cause is gone; SHOW PROBLEMS has the cause".to_owned(),
    };
    Err(Error::invalid(format!(
        "problem '{code}' of {label} cannot be acknowledged, because rows are waiting"
    ))
    .hint(hint))
}

fn visible_problems(survey: Survey, rights: &Rights, all_objects: bool) -> Result<Vec<Problem>> {
    let mut visible = Vec::new();
    for finding in survey.findings.open {
        let is_wanted = match finding.kind {
            ProblemKind::Cluster | ProblemKind::Stream => all_objects,
            ProblemKind::Warning => all_objects || finding.target.object_type() == ObjectType::Table,
            _ => true,
        };
        if is_wanted && finding.target.is_visible_to(rights)? {
            visible.push(finding);
        }
    }
    let keys: BTreeSet<ProblemKey> = visible.iter().map(Finding::key).collect();
    visible.retain(|finding| finding.listed_instead().is_none_or(|other| !keys.contains(other)));
    visible.sort_by_key(|finding| finding.kind);

    let recorded: HashMap<ProblemKey, UnixMillis> = problems::open_problems(&**rights.view())?
        .into_iter()
        .map(|open| (open.key, open.since_ms))
        .collect();
    let to_problem = |finding: &Finding| {
        let since_ms = recorded.get(&finding.key()).copied().or(finding.since_ms).unwrap_or(survey.now_ms);
        finding.to_problem(Some(rights), Some(since_ms))
    };
    visible.iter().map(to_problem).collect()
}
