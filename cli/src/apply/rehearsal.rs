//! Checks the columns, types and options of deferred definitions and of dependents, in a temporary embedded instance.
//!
//! That instance must never reach a store or a webhook: it gets no connection or secret, its stages are empty and internal, and
//! its pipes and tasks never start. A definition is skipped unless everything that it uses can be reproduced there.

use std::collections::BTreeSet;

use stevedore_parser::ast::{CreateStage, FileFormatRef, ObjectKind as Kind, PipeStatement, Statement};
use stevedore_types::error::ResultExt;
use stevedore_types::{Error, ErrorKind, Result, quote};

use super::dependents::{Dependent, changes_shape};
use super::objects::{Definition, Object, References};
use super::plan::{Action, Change};
use super::script::{DEFAULT_DATABASE, Effect};
use crate::client::Client;
use crate::instance::{Instance, InstanceConfig, no_metrics};

/// Returns the dependents that work today and fail after the changes.
pub(super) async fn rehearse<'d, 's>(
    server: &Client,
    changes: &[Change<'_>],
    dependents: &'d [Dependent<'s>],
) -> Result<Vec<(&'d Dependent<'s>, Error)>> {
    if dependents.is_empty() && !changes.iter().any(|change| change.is_deferred) {
        return Ok(Vec::new());
    }
    let after = Box::pin(run_in_new_instance(server, changes, dependents)).await?;
    if after.iter().flatten().all(Result::is_ok) {
        return Ok(Vec::new());
    }
    // A dependent that also fails without the changes may only lack something that the instance cannot reproduce.
    let before = Box::pin(run_in_new_instance(server, &[], dependents)).await?;
    let outcomes = dependents.iter().zip(before.into_iter().zip(after));
    let broken = outcomes.filter_map(|(dependent, outcomes)| match outcomes {
        (Some(Ok(())), Some(Err(error))) => Some((dependent, error)),
        _ => None,
    });
    Ok(broken.collect())
}

/// Returns the outcome of each dependent after the changes, or `None` where it could not be checked.
async fn run_in_new_instance(
    server: &Client,
    changes: &[Change<'_>],
    dependents: &[Dependent<'_>],
) -> Result<Vec<Option<Result<()>>>> {
    let starting = || "starting a temporary instance in TMPDIR to check the script".to_owned();
    let directory = tempfile::tempdir().context(starting)?;
    // For the address of the disabled webhooks.
    let config =
        InstanceConfig { allow_private_network: true, ..InstanceConfig::new(directory.path().to_owned()) };
    let instance = Instance::start(config, no_metrics()).await.context(starting)?;
    let result = async {
        let scratch = Client::connect(&instance.url()).await?;
        let mut rehearsal = Rehearsal { server, scratch, tried: BTreeSet::new(), present: BTreeSet::new() };
        rehearsal.run(changes, dependents).await?;
        let mut outcomes = Vec::new();
        for dependent in dependents {
            outcomes.push(rehearsal.probe(dependent).await);
        }
        Ok(outcomes)
    };
    let result: Result<_> = result.await;
    let stopped = instance.stop().await;
    let outcomes = result?;
    stopped.map(|()| outcomes)
}

struct Rehearsal<'a> {
    server: &'a Client,
    scratch: Client,
    tried: BTreeSet<Object>,
    present: BTreeSet<Object>,
}

impl Rehearsal<'_> {
    async fn run(&mut self, changes: &[Change<'_>], dependents: &[Dependent<'_>]) -> Result<()> {
        let mut needed: BTreeSet<&Object> = dependents.iter().flat_map(|dependent| &dependent.uses).collect();
        for change in changes.iter().rev() {
            if let Effect::Define { object, .. } = &change.step.effect
                && (change.is_deferred || changes_shape(change) || needed.contains(object))
            {
                needed.insert(object);
                needed.extend(change.uses.iter());
            }
        }
        for change in changes {
            if let Effect::Drop { kind: Kind::View, object } = &change.step.effect
                && self.provide(object).await
            {
                self.scratch
                    .query(&format!("DROP VIEW {}", object.name.in_sql()))
                    .await
                    .map_err(|error| change.step.locate(error))?;
            }
            let Effect::Define { object, may_alter, .. } = &change.step.effect else { continue };
            let takes_effect = *may_alter || change.action == Action::Create;
            if !needed.contains(object)
                || !takes_effect
                || matches!(object.kind, Kind::Database | Kind::Integration)
            {
                continue;
            }
            let defined = self.define(change, object).await;
            self.tried.insert(object.clone());
            match defined {
                Ok(true) => self.present.insert(object.clone()),
                Err(error) if change.is_deferred => return Err(change.step.locate(error)),
                _ => self.present.remove(object),
            };
        }
        Ok(())
    }

    async fn probe(&mut self, dependent: &Dependent<'_>) -> Option<Result<()>> {
        self.prepare(&dependent.database, &dependent.uses).await?;
        match self.scratch.query(&dependent.probe).await {
            // Variables and aggregates are NULL here, so a rejected value says nothing about a real run.
            Err(error) if error.kind() != ErrorKind::BadData => Some(Err(error)),
            _ => Some(Ok(())),
        }
    }

    /// Provides what a statement may use, and enters its database. `None` if something cannot be reproduced.
    async fn prepare(&mut self, database: &str, uses: &[Object]) -> Option<()> {
        for used in [&Object::global(Kind::Database, database)].into_iter().chain(uses) {
            // The name of a file format or integration can have two readings, of which one exists.
            if !Box::pin(self.provide(used)).await && matches!(used.kind, Kind::Table | Kind::Stage) {
                return None;
            }
        }
        self.enter(database).await.ok()
    }

    /// Returns whether the definition could be reproduced.
    async fn define(&mut self, change: &Change<'_>, object: &Object) -> Result<bool> {
        let step = change.step;
        let sql = match &step.statement {
            statement if References::of(statement, &step.database).needs_cluster => return Ok(false),
            Statement::CreateStage(stage) => internal_stage(stage),
            Statement::Pipe(PipeStatement::Create(pipe)) => {
                let before = step.sql.split(pipe.text.as_str()).next().unwrap_or_default();
                let lines = "\n".repeat(before.matches('\n').count());
                format!("EXPLAIN CREATE OR ALTER PIPE {} AS {lines}{}", quote::name(&pipe.name), pipe.text)
            }
            Statement::CreateTable(_)
            | Statement::Keyed(_)
            | Statement::CreateView(_)
            | Statement::CreateStream(_)
            | Statement::CreateFileFormat { .. }
            | Statement::CreateTask(_) => step.sql.clone(),
            _ => return Ok(false),
        };
        let database = Object::global(Kind::Database, &step.database);
        // Loads may have added columns that the script does not list.
        let existing = matches!(step.statement, Statement::CreateTable(_)) && change.action != Action::Create;
        for used in change.uses.iter().chain([&database]).chain(existing.then_some(object)) {
            if used.kind != Kind::Connection && !self.provide(used).await {
                return Ok(false);
            }
        }
        self.enter(&step.database).await?;
        if !(existing && change.action == Action::Unchanged) {
            self.scratch.query(&sql).await?;
        }
        Ok(true)
    }

    async fn enter(&self, database: &str) -> Result<()> {
        self.scratch.query(&format!("USE {}", quote::name(database))).await.map(drop)
    }

    /// Returns whether the temporary instance has the object.
    async fn provide(&mut self, object: &Object) -> bool {
        if self.tried.insert(object.clone())
            && let Some(sql) = self.substitute(object).await
            && self.scratch.query(&sql).await.is_ok()
        {
            self.present.insert(object.clone());
        }
        self.present.contains(object)
    }

    /// A statement that creates an empty, inert equivalent of the server's object.
    async fn substitute(&mut self, object: &Object) -> Option<String> {
        let name = object.name.in_sql();
        match object.kind {
            // It may be in an external catalog, which has other rules.
            Kind::Database if name.contains('.') => None,
            Kind::Database => Some(format!("CREATE DATABASE IF NOT EXISTS {name}")),
            Kind::Integration => Some(format!(
                "CREATE NOTIFICATION INTEGRATION {name} TYPE = WEBHOOK ENABLED = FALSE WEBHOOK = (URL = 'http://127.0.0.1:1/')"
            )),
            kind => {
                let Definition { sql, statement, database } = match object.definition(kind, self.server).await
                {
                    None if kind == Kind::Table => object.definition(Kind::Stream, self.server).await?,
                    found => found?,
                };
                let references = References::of(&statement, &database);
                match statement {
                    Statement::CreateStage(stage) => {
                        self.prepare(DEFAULT_DATABASE, &references.into_possible_objects()).await?;
                        Some(internal_stage(&stage))
                    }
                    Statement::CreateFileFormat { .. } => Some(sql),
                    Statement::CreateTable(_)
                    | Statement::Keyed(_)
                    | Statement::CreateView(_)
                    | Statement::CreateStream(_)
                        if !references.needs_cluster =>
                    {
                        self.prepare(&database, &references.into_possible_objects()).await?;
                        Some(sql)
                    }
                    _ => None,
                }
            }
        }
    }
}

fn internal_stage(stage: &CreateStage) -> String {
    let format = match &stage.file_format {
        Some(FileFormatRef::Named(name)) => format!("FORMAT_NAME = {}", quote::literal(name)),
        Some(FileFormatRef::Inline(format)) => format.to_string(),
        None => String::new(),
    };
    let mut sql = format!("CREATE OR REPLACE STAGE {}", quote::name(&stage.name));
    for (clause, options) in [("FILE_FORMAT", format), ("COPY_OPTIONS", stage.copy_options.to_string())] {
        if !options.is_empty() {
            sql.push_str(&format!(" {clause} = ({options})"));
        }
    }
    sql
}
