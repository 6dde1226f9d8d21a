//! Which problems each webhook receives, and what it may see of them.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use stevedore_scripts::definition::reachable_statements;
use stevedore_state::accounts::{self, Identity, Object, Rights};
use stevedore_state::alerts::{self, AlertOptions, Sender, Watch};
use stevedore_state::pipes::PipeDefinition;
use stevedore_state::problems::{self, Announcement, Notice, ProblemKey, Subject};
use stevedore_state::view::ReadView;
use stevedore_state::{pipes, tasks};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;

use crate::finding::{Finding, HOUR_MS, Involved};
use crate::inspector::Inspector;

/// One old failed file must not hide that all new ones fail.
const UPDATE_INTERVAL_MS: i64 = HOUR_MS;
/// Keeps a notice well within the size of a command.
const MAX_CAUSE_CHARS: usize = 2_000;

/// The problems of which one webhook has yet to hear.
pub(crate) struct News {
    pub(crate) integration: String,
    /// The same problem is announced at most once in this time.
    pub(crate) interval_ms: u64,
    pub(crate) notices: Vec<(ProblemKey, Notice)>,
}

pub(crate) struct Recipients<'a> {
    view: &'a Arc<dyn ReadView>,
    inspector: &'a dyn Inspector,
    findings: &'a [Finding],
    /// Of pipes and tasks, whose statements are parsed only if a webhook watches a database.
    databases: HashMap<Subject, BTreeSet<String>>,
    error_integrations: HashMap<Sender, Option<String>>,
}

impl<'a> Recipients<'a> {
    pub(crate) fn new(
        view: &'a Arc<dyn ReadView>,
        inspector: &'a dyn Inspector,
        findings: &'a [Finding],
    ) -> Self {
        Self { view, inspector, findings, databases: HashMap::new(), error_integrations: HashMap::new() }
    }

    /// Only the `lasting` problems are announced.
    pub(crate) fn news(&mut self, lasting: &BTreeSet<ProblemKey>, now_ms: UnixMillis) -> Result<Vec<News>> {
        let view = &**self.view;
        let numbers: HashMap<ProblemKey, u64> =
            problems::open_problems(view)?.into_iter().map(|open| (open.key, open.number)).collect();
        let mut all = Vec::new();
        for webhook in tasks::integrations(view)?.into_iter().filter(|webhook| webhook.enabled) {
            let mut candidates = BTreeSet::new();
            for finding in self.findings.iter().filter(|finding| lasting.contains(&finding.key())) {
                let key = finding.key();
                let earlier =
                    numbers.get(&key).map(|number| problems::announcement(view, &webhook.name, *number));
                let is_due = |earlier: Announcement| {
                    earlier.is_outdated_by(finding.failed_files)
                        && now_ms - earlier.announced_on_ms >= UPDATE_INTERVAL_MS
                };
                if earlier.transpose()?.flatten().is_none_or(is_due) {
                    candidates.insert(key);
                }
            }
            if !candidates.is_empty() {
                all.push(self.news_for(webhook.name, &candidates)?);
            }
        }
        Ok(all)
    }

    fn news_for(&mut self, integration: String, candidates: &BTreeSet<ProblemKey>) -> Result<News> {
        let options = alerts::options(&**self.view, &integration)?;
        let owner =
            Identity::of_owner(accounts::owner(&**self.view, &Object::Integration(integration.clone()))?);
        // An owner who is gone is a problem of its own.
        let rights = Rights::of(self.view.clone(), &owner).ok();
        let mut relevant = Vec::new();
        for finding in self.findings.iter().filter(|finding| options.receives(finding.alert_kind())) {
            let named_by = self.named_by(finding, &integration)?;
            let is_itself =
                matches!(&finding.target.subject, Subject::Integration(name) if *name == integration);
            if named_by.is_some() || (!is_itself && self.is_watched(finding, &options, rights.as_ref())?) {
                relevant.push((finding, named_by));
            }
        }

        let known: BTreeSet<ProblemKey> = relevant.iter().map(|(finding, _)| finding.key()).collect();
        let mut notices = Vec::new();
        for (finding, named_by) in relevant {
            let is_explained = finding.explained_by.as_ref().is_some_and(|other| known.contains(other));
            if candidates.contains(&finding.key()) && !is_explained {
                notices.push((finding.key(), notice(finding, named_by, rights.as_ref())?));
            }
        }
        Ok(News { integration, interval_ms: options.interval_ms(), notices })
    }

    /// The object with the problem, or one that is involved in it, whose ERROR_INTEGRATION is this webhook.
    fn named_by(&mut self, finding: &Finding, integration: &str) -> Result<Option<Involved>> {
        let itself = finding.target.sender().map(|sender| Involved { sender, own_cause: None });
        for involved in itself.iter().chain(&finding.involved) {
            let named = match self.error_integrations.entry(involved.sender.clone()) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(unknown) => unknown.insert(involved.sender.integration(&**self.view)?),
            };
            if named.as_deref() == Some(integration) {
                return Ok(Some(involved.clone()));
            }
        }
        Ok(None)
    }

    fn is_watched(
        &mut self,
        finding: &Finding,
        options: &AlertOptions,
        rights: Option<&Rights>,
    ) -> Result<bool> {
        let (Some(watch), Some(rights)) = (&options.watch, rights) else { return Ok(false) };
        if !finding.target.is_visible_to(rights)? {
            return Ok(false);
        }
        match watch {
            Watch::Cluster => Ok(true),
            Watch::Database(database) => self.is_in_database(finding, database),
        }
    }

    fn is_in_database(&mut self, finding: &Finding, database: &str) -> Result<bool> {
        let target = &finding.target;
        match target.subject {
            Subject::Table(_) | Subject::Stream(_) | Subject::View(_) => {
                Ok(target.database.as_deref() == Some(database))
            }
            Subject::Pipe(_) | Subject::Task(_) | Subject::Stage(_) => {
                if !self.databases.contains_key(&target.subject) {
                    let named = self.databases_of_statements(finding)?;
                    self.databases.insert(target.subject.clone(), named);
                }
                Ok(self.databases.get(&target.subject).is_some_and(|named| named.contains(database)))
            }
            Subject::Warehouse(_) => {
                let key = Some(finding.key());
                for held_up in self.findings.iter().filter(|other| other.explained_by == key) {
                    if self.is_in_database(held_up, database)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            Subject::Coordinator(_) | Subject::Worker(_) | Subject::Integration(_) => Ok(false),
        }
    }

    /// A pipe or task that names no table belongs to the database in which it runs, and a stage to those of its pipes.
    fn databases_of_statements(&self, finding: &Finding) -> Result<BTreeSet<String>> {
        let (view, name) = (&**self.view, &finding.target.name);
        if let Subject::Stage(id) = finding.target.subject {
            let mut databases = BTreeSet::new();
            for name in problems::stage_survey(view, id)?.unwrap_or_default().pipes {
                let Some(pipe) = pipes::pipe(view, &name)? else { continue };
                let PipeDefinition { database, statement, .. } = pipe.definition;
                databases.extend(self.inspector.databases_of(view, &database, &[statement])?);
            }
            return Ok(databases);
        }
        let (current, statements) = if let Subject::Pipe(_) = finding.target.subject {
            let definition = pipes::require_pipe(view, name)?.definition;
            (definition.database, vec![definition.statement])
        } else {
            let definition = tasks::require_task(view, name)?.definition;
            (definition.database, reachable_statements(view, &definition.body)?)
        };
        let named = self.inspector.databases_of(view, &current, &statements)?;
        Ok(if named.is_empty() { BTreeSet::from([current]) } else { named })
    }
}

/// The ERROR_INTEGRATION of an object receives its errors in full, because that object's owner has chosen it.
fn notice(finding: &Finding, named_by: Option<Involved>, owner: Option<&Rights>) -> Result<Notice> {
    let (problem, sender) = match named_by {
        None => (finding.to_problem(owner, None)?, None),
        Some(Involved { sender, own_cause }) => {
            let cause = own_cause.unwrap_or_else(|| finding.cause.clone());
            (Finding { cause, ..finding.clone() }.to_problem(None, None)?, Some(sender))
        }
    };
    let mut cause: String = problem.cause.chars().take(MAX_CAUSE_CHARS).collect();
    if problem.has_fix && problem.remedy.is_none() {
        cause += " No answer is recommended; to choose one, run: stevedore fix";
    }
    Ok(Notice {
        object_type: problem.object_type.as_str().to_owned(),
        database: problem.database,
        name: problem.name,
        code: problem.code,
        severity: problem.severity.as_str().to_owned(),
        cause,
        remedy: problem.remedy,
        failed_files: finding.failed_files,
        kind: finding.alert_kind(),
        sender,
    })
}
