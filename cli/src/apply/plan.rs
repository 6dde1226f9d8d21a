//! Checks every step against the server, without changing anything, and predicts its change.
//!
//! The server's dry run sees only today's objects. A step that depends on an earlier change is *deferred*: its references are
//! checked here, and the rest in a [rehearsal](super::rehearsal).

use std::collections::BTreeMap;

use arrow::array::RecordBatch;
use stevedore_parser::ast::{ObjectKind as Kind, Statement};
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, ErrorKind, Result, quote};
use strum::IntoStaticStr;

use super::objects::{Object, References, body_statements};
use super::script::{DEFAULT_DATABASE, Effect, Step};
use crate::client::{Client, single_value};

#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub(super) enum Action {
    Create,
    Alter,
    Drop,
    Unchanged,
    /// The statement runs every time.
    Run,
}

impl Action {
    pub(super) fn as_str(self) -> &'static str {
        self.into()
    }
}

pub(super) struct Change<'a> {
    pub(super) step: &'a Step,
    pub(super) action: Action,
    pub(super) details: Vec<String>,
    pub(super) uses: Vec<Object>,
    pub(super) is_deferred: bool,
    pub(super) is_applied: bool,
}

impl Change<'_> {
    /// Takes the result of a CREATE OR ALTER, or of its dry run.
    pub(super) fn record(&mut self, rows: &[RecordBatch]) -> Result<()> {
        self.action = match single_value(rows, "action")?.as_str() {
            "create" => Action::Create,
            "unchanged" => Action::Unchanged,
            _ => Action::Alter,
        };
        self.details = single_value(rows, "changes")?.lines().map(str::to_owned).collect();
        Ok(())
    }
}

pub(super) struct Plan<'s> {
    pub(super) changes: Vec<Change<'s>>,
    /// The refused changes of scripts that keep server changes. Each ends its own script, but no other.
    pub(super) conflicts: Vec<Error>,
}

pub(super) struct Planner<'a> {
    client: &'a Client,
    /// What the earlier steps will do.
    planned: BTreeMap<Object, Action>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(client: &'a Client) -> Self {
        Self { client, planned: BTreeMap::new() }
    }

    /// Leaves the session as it was.
    pub(super) async fn plan<'s>(&mut self, steps: &'s [Step]) -> Result<Plan<'s>> {
        let mut changes = Vec::new();
        let mut conflicts = Vec::new();
        let mut ended_file = None;
        for step in steps {
            if ended_file == Some(&step.file) && !matches!(step.effect, Effect::Session) {
                continue;
            }
            match self.check(step).await {
                Ok(change) => changes.push(change),
                Err(error) if step.keeps_server_changes && error.has_code(&Code::UNSAFE_CHANGE) => {
                    conflicts.push(step.locate(error));
                    ended_file = Some(&step.file);
                }
                Err(error) => return Err(step.locate(error)),
            }
        }
        for step in steps {
            if let Statement::Set { settings, .. } = &step.statement {
                for (name, _) in settings {
                    self.client.query(&format!("UNSET {name}")).await?;
                }
            }
        }
        // A user may lack access to this database, and then starts the script with USE.
        let reset = self.client.query(&format!("USE {}", quote::name(DEFAULT_DATABASE))).await;
        let first_use = steps.iter().position(|step| matches!(step.statement, Statement::Use { .. }));
        let default = Object::global(Kind::Database, DEFAULT_DATABASE);
        if changes.iter().take(first_use.unwrap_or(0)).any(|change| change.uses.contains(&default)) {
            reset?;
        }
        Ok(Plan { changes, conflicts })
    }

    /// The objects that a task or procedure names, and that will not exist unless a task or load creates them.
    pub(super) async fn missing_in_body(&self, step: &Step) -> Result<Vec<Object>> {
        let mut missing = Vec::new();
        for (_, statement) in body_statements(&step.statement) {
            for object in self.uses(&statement, &step.database).await? {
                if !missing.contains(&object) && self.will_exist(&object).await? == Some(false) {
                    missing.push(object);
                }
            }
        }
        Ok(missing)
    }

    async fn check<'s>(&mut self, step: &'s Step) -> Result<Change<'s>> {
        let mut uses = self.uses(&step.statement, &step.database).await?;
        if let Some(dropped) = uses.iter().find(|used| self.will(Action::Drop, used)) {
            return Err(dropped.missing().hint("the script drops it earlier"));
        }
        if let Effect::Define { object, .. } | Effect::Drop { object, .. } = &step.effect {
            uses.extend(object.database());
        }
        let mut change = Change {
            step,
            action: Action::Run,
            details: Vec::new(),
            uses,
            is_deferred: false,
            is_applied: false,
        };
        match &step.effect {
            Effect::Define { kind, object, may_alter } => {
                self.check_definition(&mut change, *kind, object, *may_alter).await?;
                if *kind == Kind::Procedure {
                    // Calls and grants name no overload.
                    self.planned.insert(Object::global(*kind, &object.name.name), change.action);
                }
                // Keyed tables, streams and views follow the columns of their sources.
                let follows = change.action == Action::Unchanged && self.uses_any(&change, Action::Alter);
                self.planned.insert(object.clone(), if follows { Action::Alter } else { change.action });
            }
            Effect::Drop { object, .. } => {
                let is_gone = self.will_exist(object).await? == Some(false);
                change.action = if is_gone { Action::Unchanged } else { Action::Drop };
                self.planned.insert(object.clone(), Action::Drop);
            }
            Effect::SetTaskState { task, is_started } => {
                self.require(&change.uses).await?;
                if task.exists(self.client).await? == Some(true) {
                    let rows = self.client.query(&format!("DESC TASK {}", task.name.in_sql())).await?;
                    if (single_value(&rows, "state")? == "Started") != *is_started {
                        change.action = Action::Alter;
                        change.details.push(if *is_started { "resume" } else { "suspend" }.to_owned());
                    }
                }
            }
            Effect::Privileges => self.require(&change.uses).await?,
            Effect::Session if self.uses_any(&change, Action::Create) => {}
            Effect::Session => drop(self.client.query(&step.sql).await?),
        }
        Ok(change)
    }

    async fn check_definition(
        &self,
        change: &mut Change<'_>,
        kind: Kind,
        object: &Object,
        may_alter: bool,
    ) -> Result<()> {
        if !may_alter && object.exists(self.client).await? == Some(true) {
            change.action = Action::Unchanged;
            return Ok(());
        }
        // The session cannot enter a new database, so the server would resolve names in another one.
        let has_new_database =
            change.uses.iter().any(|used| used.kind == Kind::Database && self.will(Action::Create, used));
        if !has_new_database && let Some(sql) = change.step.as_or_alter() {
            match self.client.query(&format!("EXPLAIN {sql}")).await {
                Ok(rows) => return change.record(&rows),
                Err(error) if self.may_be_resolved(change, &error) => {}
                Err(error) => return Err(error),
            }
        }
        self.require(&change.uses).await?;
        change.is_deferred = true;
        change.action = Action::Create;
        if object.exists(self.client).await? == Some(true) {
            self.refuse_takeover(change, kind, object).await?;
            change.action = Action::Alter;
            change.details.push("depends on the changes above".to_owned());
        }
        Ok(())
    }

    /// The server would refuse to move an existing object to a new database or table, but only after that is created.
    async fn refuse_takeover(&self, change: &Change<'_>, kind: Kind, object: &Object) -> Result<()> {
        let fixed: &[Kind] = match kind {
            Kind::Task => &[Kind::Database],
            Kind::Pipe | Kind::Stream | Kind::Table => &[Kind::Database, Kind::Table],
            _ => return Ok(()),
        };
        let Some(stored) = object.definition(kind, self.client).await else { return Ok(()) };
        let known = References::of(&stored.statement, &stored.database).objects;
        for used in &change.uses {
            if fixed.contains(&used.kind) && self.will(Action::Create, used) && !known.contains(used) {
                return Err(Error::invalid(format!(
                    "{kind} '{}' already exists, and cannot move to {used}",
                    object.name
                ))
                .diagnosed(Code::UNSAFE_CHANGE)
                .hint("give it a new name, such as name_${env}, or drop it first with stevedore sql"));
            }
        }
        Ok(())
    }

    /// Whether the earlier steps may remove the cause of a dry run's error.
    fn may_be_resolved(&self, change: &Change<'_>, error: &Error) -> bool {
        let uses_altered = self.uses_any(change, Action::Alter);
        match error.kind() {
            ErrorKind::NotFound => uses_altered || self.uses_any(change, Action::Create),
            ErrorKind::InvalidInput => uses_altered && !error.has_code(&Code::UNSAFE_CHANGE),
            _ => false,
        }
    }

    async fn uses(&self, statement: &Statement, database: &str) -> Result<Vec<Object>> {
        let References { mut objects, inexact, .. } = References::of(statement, database);
        for object in inexact {
            let folded = Object::global(object.kind, &object.name.name.to_lowercase());
            let is_exact = folded == object || self.will_exist(&object).await? == Some(true);
            objects.push(if is_exact { object } else { folded });
        }
        Ok(objects)
    }

    async fn require(&self, objects: &[Object]) -> Result<()> {
        for object in objects {
            if self.will_exist(object).await? == Some(false) {
                return Err(object.missing());
            }
        }
        Ok(())
    }

    async fn will_exist(&self, object: &Object) -> Result<Option<bool>> {
        match self.planned.get(object) {
            Some(action) => Ok(Some(*action != Action::Drop)),
            None => object.exists(self.client).await,
        }
    }

    fn will(&self, action: Action, object: &Object) -> bool {
        self.planned.get(object) == Some(&action)
    }

    fn uses_any(&self, change: &Change<'_>, action: Action) -> bool {
        change.uses.iter().any(|used| self.will(action, used))
    }
}
