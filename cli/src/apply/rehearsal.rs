//! Checks the columns, types and options of deferred definitions, by running them in a temporary embedded instance.
//!
//! That instance must never reach a store or a webhook: it gets no connection or secret, its stages are empty and internal, and
//! its pipes and tasks never start. A definition is skipped unless everything that it uses can be reproduced there.

use std::collections::BTreeSet;

use stevedore_sql::ast::{CreateStage, FileFormatRef, ObjectKind as Kind, PipeStatement, Statement};
use stevedore_types::error::ResultExt;
use stevedore_types::{Result, quote};

use super::objects::{Definition, Object, References};
use super::plan::{Action, Change};
use super::script::Effect;
use crate::client::Client;
use crate::instance::{Instance, InstanceConfig, no_metrics};

pub(super) async fn rehearse(server: &Client, changes: &[Change<'_>]) -> Result<()> {
    if !changes.iter().any(|change| change.is_deferred) {
        return Ok(());
    }
    let starting = || "starting a temporary instance in TMPDIR to check the script".to_owned();
    let directory = tempfile::tempdir().context(starting)?;
    // For the address of the disabled webhooks.
    let config =
        InstanceConfig { allow_private_network: true, ..InstanceConfig::new(directory.path().to_owned()) };
    let instance = Instance::start(config, no_metrics()).await.context(starting)?;
    let result = async {
        let scratch = Client::connect(&instance.url()).await?;
        let mut rehearsal = Rehearsal { server, scratch, tried: BTreeSet::new(), present: BTreeSet::new() };
        rehearsal.run(changes).await
    };
    let result = result.await;
    result.and(instance.stop().await)
}

struct Rehearsal<'a> {
    server: &'a Client,
    scratch: Client,
    tried: BTreeSet<Object>,
    present: BTreeSet<Object>,
}

impl Rehearsal<'_> {
    async fn run(&mut self, changes: &[Change<'_>]) -> Result<()> {
        let mut needed: BTreeSet<&Object> = BTreeSet::new();
        for change in changes.iter().rev() {
            if let Effect::Define { object, .. } = &change.step.effect
                && (change.is_deferred || needed.contains(object))
            {
                needed.insert(object);
                needed.extend(change.uses.iter());
            }
        }
        for change in changes {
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
    async fn substitute(&self, object: &Object) -> Option<String> {
        let name = object.name.in_sql();
        match object.kind {
            // It may be in an external catalog, which has other rules.
            Kind::Database if name.contains('.') => None,
            Kind::Database => Some(format!("CREATE DATABASE IF NOT EXISTS {name}")),
            Kind::Integration => Some(format!(
                "CREATE NOTIFICATION INTEGRATION {name} TYPE = WEBHOOK ENABLED = FALSE WEBHOOK = (URL = 'http://127.0.0.1:1/')"
            )),
            kind => {
                let Definition { sql, statement, database } = object.definition(kind, self.server).await?;
                match statement {
                    Statement::CreateStage(stage) => Some(internal_stage(&stage)),
                    Statement::CreateFileFormat { .. } => Some(sql),
                    Statement::CreateTable(_) => {
                        self.enter(&database).await.ok()?;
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
