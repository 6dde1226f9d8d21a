//! Reads scripts into steps, and refuses what is not safe to repeat. Needs no server.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use stevedore_parser::ast::{
    AlterTaskAction, CreateMode, ObjectKind as Kind, PipeStatement, ProcedureRef, ProcedureStatement,
    Statement,
};
use stevedore_parser::script::{split_script, split_script_with_positions, token_ranges};
use stevedore_types::error::ResultExt;
use stevedore_types::{Error, Result};

use super::objects::Object;
use super::server_changes::ServerChanges;
use super::template::{SECRET_MARKER, Variables};

pub(super) const DEFAULT_DATABASE: &str = "default";
/// The line with which a script asks to keep what was changed on the server.
pub(crate) const KEEP_DIRECTIVE: &str = "-- stevedore: keep server changes";

pub(super) enum Effect {
    /// CREATE OR ALTER, or CREATE IF NOT EXISTS.
    Define {
        kind: Kind,
        object: Object,
        may_alter: bool,
    },
    Drop {
        kind: Kind,
        object: Object,
    },
    SetTaskState {
        task: Object,
        is_started: bool,
    },
    /// GRANT and REVOKE.
    Privileges,
    /// USE and SET.
    Session,
}

pub(crate) struct Step {
    pub(crate) file: String,
    pub(super) line: u32,
    /// May contain secrets.
    pub(super) sql: String,
    /// Without OR ALTER.
    pub(crate) statement: Statement,
    /// The current database.
    pub(super) database: String,
    pub(super) effect: Effect,
    /// Its file has the [`KEEP_DIRECTIVE`].
    pub(super) keeps_server_changes: bool,
    /// How its object was changed on the server since a script last defined it.
    pub(super) server_changes: ServerChanges,
    /// The statement as written, if `sql` includes those changes.
    pub(super) written_sql: Option<String>,
}

impl Step {
    /// The object that the step defines or drops.
    pub(super) fn object(&self) -> Option<&Object> {
        match &self.effect {
            Effect::Define { object, .. } | Effect::Drop { object, .. } => Some(object),
            _ => None,
        }
    }

    pub(super) fn locate(&self, error: Error) -> Error {
        located(error, &self.file, self.line)
    }

    /// The definition as a CREATE OR ALTER on the same lines, if it has that form.
    pub(super) fn as_or_alter(&self) -> Option<String> {
        let mut sql = self.sql.clone();
        if let Effect::Define { may_alter: false, .. } = self.effect {
            let tokens = token_ranges(&sql).ok()?;
            let condition =
                tokens.windows(3).find(|words| sql[words[0].clone()].eq_ignore_ascii_case("IF"))?;
            for word in condition.iter().rev() {
                sql.replace_range(word.clone(), "");
            }
            sql.insert_str(tokens.first()?.end, " OR ALTER");
        }
        matches!(stevedore_parser::task::parse(&sql), Ok(Statement::CreateOrAlter { .. })).then_some(sql)
    }
}

/// Attributes an error to a text that starts at `first_line` of `file`. Variables shift the columns, so none is given.
fn located(error: Error, file: &str, first_line: u32) -> Error {
    let line = first_line + error.position().map_or(0, |position| position.line.saturating_sub(1));
    let diagnostic = error.diagnostic().cloned().unwrap_or_default().with_file(file).with_line(line.into());
    error.without_position().diagnosed(diagnostic).context(format!("{file}:{line}"))
}

/// Blocks on file I/O. Adds the credentials that the scripts take from the environment to `variables`.
pub(crate) fn read(paths: &[PathBuf], variables: &mut Variables) -> Result<Vec<Step>> {
    let mut steps = Vec::new();
    for path in paths {
        let (mut files, count) = (Vec::new(), steps.len());
        find_files(path, &mut files).context(|| format!("'{}'", path.display()))?;
        for file in files {
            let name = file.display().to_string();
            let text = std::fs::read_to_string(&file).context(|| format!("file '{name}'"))?;
            variables.import_credentials(&text, &|name| std::env::var(name).ok())?;
            append_steps(&name, &text, variables, &mut steps)?;
        }
        if steps.len() == count {
            return Err(Error::invalid(format!("'{}' contains no statements", path.display()))
                .hint("specify a SQL file, or a directory with *.sql files"));
        }
    }
    refuse_duplicates(&steps)?;
    Ok(steps)
}

fn find_files(path: &Path, files: &mut Vec<PathBuf>) -> std::io::Result<()> {
    if !path.metadata()?.is_dir() {
        files.push(path.to_owned());
        return Ok(());
    }
    let mut entries = path.read_dir()?.collect::<std::io::Result<Vec<_>>>()?;
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries.iter().filter(|entry| !entry.file_name().to_string_lossy().starts_with('.')) {
        let path = entry.path();
        // A cycle of links ends with an error of the operating system.
        if path.metadata()?.is_dir() || path.extension().is_some_and(|end| end.eq_ignore_ascii_case("sql")) {
            find_files(&path, files)?;
        }
    }
    Ok(())
}

fn append_steps(file: &str, text: &str, variables: &Variables, steps: &mut Vec<Step>) -> Result<()> {
    let in_file = |error: Error| located(error, file, 1);
    let statements =
        variables.expand(text).and_then(|text| split_script_with_positions(&text)).map_err(in_file)?;
    let marked =
        variables.with_marked_secrets().expand(text).and_then(|text| split_script(&text)).map_err(in_file)?;
    let keeps_server_changes = text.lines().any(|line| line.trim() == KEEP_DIRECTIVE);
    for ((position, sql), marked) in statements.into_iter().zip(marked) {
        let here = |error: Error| located(error, file, position.line);
        let database = match steps.last() {
            Some(Step { statement: Statement::Use { database }, .. }) => database.clone(),
            Some(step) => step.database.clone(),
            None => DEFAULT_DATABASE.to_owned(),
        };
        // The parser's errors quote parts of values that it does not know to be secret.
        if stevedore_parser::mask_for_job(&marked).contains(SECRET_MARKER) {
            return Err(here(visible_secret()));
        }
        let statement = stevedore_parser::task::parse(&sql).map_err(here)?;
        let effect = effect_of(&statement, &database).map_err(here)?;
        let has_credentials = matches!(
            effect,
            Effect::Define {
                kind: Kind::Connection | Kind::Stage | Kind::Integration | Kind::User | Kind::Catalog,
                ..
            }
        );
        if !has_credentials && marked.contains(SECRET_MARKER) {
            return Err(here(visible_secret()));
        }
        let statement = statement.without_or_alter().clone();
        steps.push(Step {
            file: file.to_owned(),
            line: position.line,
            sql,
            statement,
            database,
            effect,
            keeps_server_changes,
            server_changes: ServerChanges::default(),
            written_sql: None,
        });
    }
    Ok(())
}

fn visible_secret() -> Error {
    Error::invalid("this statement would store a secret where other users can read it")
        .hint("use --secret for secret keys, passwords and webhook URLs, and --var for the rest, such as ACCESS_KEY_ID")
}

fn effect_of(statement: &Statement, database: &str) -> Result<Effect> {
    if let Some(error) = statement.unsupported() {
        return Err(error);
    }
    let refused = |what: &str| {
        Error::invalid(format!("apply does not run {what}, only definitions that are safe to repeat"))
            .hint("run it once with stevedore sql")
    };
    Ok(match statement {
        Statement::Use { .. } | Statement::Set { global: false, .. } => Effect::Session,
        Statement::Grant(_)
        | Statement::Revoke(_)
        | Statement::IntegrationGrant(_)
        | Statement::Procedure(ProcedureStatement::Grant(_)) => Effect::Privileges,
        Statement::Procedure(ProcedureStatement::Drop {
            procedure: ProcedureRef { name, types },
            if_exists,
        }) => {
            let types = types.as_ref().filter(|_| *if_exists).ok_or_else(|| {
                Error::invalid("DROP PROCEDURE needs IF EXISTS and the parameter types to be safe to repeat")
            })?;
            Effect::Drop { kind: Kind::Procedure, object: Object::overload(name, types.iter()) }
        }
        Statement::AlterTask(alter)
            if matches!(alter.action, AlterTaskAction::Resume | AlterTaskAction::Suspend) =>
        {
            let is_started = matches!(alter.action, AlterTaskAction::Resume);
            Effect::SetTaskState { task: Object::global(Kind::Task, &alter.name), is_started }
        }
        Statement::DropView { view, if_exists: true } => {
            Effect::Drop { kind: Kind::View, object: Object::resolved(Kind::View, view, database) }
        }
        Statement::DropTask { name, if_exists: true } => {
            Effect::Drop { kind: Kind::Task, object: Object::global(Kind::Task, name) }
        }
        Statement::Pipe(PipeStatement::Drop { name, if_exists: true }) => {
            Effect::Drop { kind: Kind::Pipe, object: Object::global(Kind::Pipe, name) }
        }
        Statement::DropView { .. }
        | Statement::DropTask { .. }
        | Statement::Pipe(PipeStatement::Drop { .. }) => {
            return Err(Error::invalid(format!("{} fails when it is repeated", statement.name()))
                .hint("add IF EXISTS"));
        }
        Statement::Set { .. } => return Err(refused("SET GLOBAL")),
        Statement::WithSettings { .. } => return Err(refused("SETTINGS (…)").hint("use SET")),
        Statement::CreateOrAlter { is_dry_run: true, .. } => return Err(refused("EXPLAIN")),
        _ => {
            let defined = statement.defined().filter(|(kind, ..)| *kind != Kind::Token);
            let (kind, name, mode) = defined.ok_or_else(|| refused(statement.name()))?;
            let may_alter = matches!(statement, Statement::CreateOrAlter { .. });
            if !may_alter && mode != CreateMode::IfNotExists {
                let problem = match mode {
                    CreateMode::OrReplace => format!("OR REPLACE would discard {kind} '{name}' on every run"),
                    _ => format!("{} fails when it is repeated", statement.name()),
                };
                return Err(Error::invalid(problem).hint("use CREATE OR ALTER, or IF NOT EXISTS"));
            }
            let object = match statement.without_or_alter() {
                Statement::Procedure(ProcedureStatement::Create(create)) => {
                    Object::overload(&create.name, create.parameters.iter().map(|(_, ty)| ty))
                }
                _ => Object::resolved(kind, &name, database),
            };
            Effect::Define { kind, object, may_alter }
        }
    })
}

/// Two statements for one object would change it back and forth on every run.
fn refuse_duplicates(steps: &[Step]) -> Result<()> {
    let mut seen = BTreeMap::new();
    for step in steps {
        if let Effect::Define { kind, object, .. } | Effect::Drop { kind, object } = &step.effect
            && let Some(first) = seen.insert(object, step)
        {
            let problem = format!(
                "{kind} '{}' is already defined or dropped at {}:{}",
                object.name, first.file, first.line
            );
            return Err(step.locate(Error::invalid(problem).hint("keep one statement for each object")));
        }
    }
    Ok(())
}
