//! Completes a statement that names a keyed table and concerns its change table. [`change_table`] resolves the name.

use futures::FutureExt;
use stevedore_access::Needs;
use stevedore_bind::change_table::{self, ChangeTable};
use stevedore_bind::names::{existing_table, full_name};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_jobs::keyed::refresh_or_fail;
use stevedore_parser::ast::{CreateMode, KeyedAction, ObjectRef, Statement};
use stevedore_pipes::keyed_status::redacted_refresh_error;
use stevedore_state::accounts::Rights;
use stevedore_state::keyed::KeyedTable;
use stevedore_state::{CommandResult, statements};
use stevedore_tables::committer::options::is_load_option;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::ids::derived_id;
use stevedore_types::privilege::Privilege;
use stevedore_types::quote::literal;

use crate::core::Engine;
use crate::statement_results::key_of;

type Options = Vec<(String, String)>;

/// What remains to be done when the statement itself has succeeded.
pub(crate) enum FollowUp {
    Nothing,
    /// The statement runs on the change table. `refreshes` is the keyed table whose rows that changes.
    Redirected {
        changes: ObjectRef,
        refreshes: Option<Box<KeyedTable>>,
    },
    /// The statement runs on the keyed table, and states these load options.
    SetOptions {
        changes: ObjectRef,
        options: Options,
    },
}

impl FollowUp {
    /// Must be called before the statement runs, so that a missing privilege changes nothing.
    pub(crate) async fn plan(
        engine: &Engine,
        handle: &StatementHandle,
        statement: &Statement,
    ) -> Result<Self> {
        if change_table::can_redirect(statement)
            && let Some(changes) = redirection(engine, handle)?
        {
            return Ok(Self::redirected(statement, changes));
        }
        let options = load_options(statement);
        if options.is_empty() || matches!(statement, Statement::CreateOrAlter { is_dry_run: true, .. }) {
            return Ok(Self::Nothing);
        }
        let changes = match statement.without_or_alter() {
            Statement::AlterTableSetOptions { table, .. } => {
                ChangeTable::find(&rights(engine, handle)?, handle, table, Privilege::Alter)?
                    .map(|changes| changes.name)
            }
            Statement::Keyed(keyed) if let KeyedAction::Create(create) = &keyed.action => {
                let is_skipped = create.table.mode == CreateMode::IfNotExists
                    && engine.table_to_alter(handle, &keyed.table, true).await?.is_some();
                (!is_skipped).then(|| full_name(handle, &create.changes))
            }
            _ => None,
        };
        Ok(changes.map_or(Self::Nothing, |changes| Self::SetOptions { changes, options }))
    }

    fn redirected(statement: &Statement, ChangeTable { keyed, name }: ChangeTable) -> Self {
        let changes_rows = matches!(
            statement,
            Statement::Revert(revert) | Statement::RevertDeliveries(revert, _) if !revert.dry_run
        );
        Self::Redirected { changes: name, refreshes: changes_rows.then(|| Box::new(keyed)) }
    }

    pub(crate) async fn run(self, engine: &Engine, handle: &StatementHandle) -> Result<Vec<Note>> {
        match self {
            Self::Nothing => Ok(Vec::new()),
            Self::Redirected { changes, refreshes } => {
                let text = format!("the statement applies to the keyed table's change table, '{changes}'");
                let mut notes = vec![Note::new(Code::CHANGE_TABLE, text)];
                if let Some(keyed) = refreshes
                    && let Err(error) = refresh_or_fail(&engine.context(), &keyed).await
                {
                    let error = redacted_refresh_error(&rights(engine, handle)?, &keyed, error);
                    let text = format!("the keyed table is not refreshed yet: {}", error.message());
                    notes.push(Note::new(Code::STALE_KEYED_TABLE, text));
                }
                Ok(notes)
            }
            Self::SetOptions { changes, options } => set_options(engine, handle, &changes, options).await,
        }
    }

    /// For a statement that is sent again: its first run may have ended before the change table had the options.
    pub(crate) async fn resume(
        engine: &Engine,
        handle: &StatementHandle,
        statement: &Statement,
    ) -> Result<()> {
        if load_options(statement).is_empty() {
            return Ok(());
        }
        let first = statements::result(&*engine.replica.local(), &key_of(&second_commit(handle)))?;
        if let Some(first) = first {
            return first.into_result().map(drop);
        }
        // The statement has its result, even if its tables are gone now.
        if let Ok(Self::SetOptions { changes, options }) = Self::plan(engine, handle, statement).await {
            set_options(engine, handle, &changes, options).await?;
        }
        Ok(())
    }
}

/// The options that a CREATE would set on the change table, as changes of CREATE OR ALTER.
pub(super) fn pending_changes(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
) -> Result<Vec<String>> {
    let Statement::Keyed(keyed) = statement else { return Ok(Vec::new()) };
    let KeyedAction::Create(create) = &keyed.action else { return Ok(Vec::new()) };
    let options = differing(engine, handle, &create.changes, load_options(statement))?;
    Ok(options.iter().map(|option| format!("set {} on the change table", in_sql(option))).collect())
}

/// Authorization has brought the local state up to date.
fn rights(engine: &Engine, handle: &StatementHandle) -> Result<Rights> {
    Rights::of(engine.replica.local(), &handle.who)
}

/// The statement that runs has the change table's name already, so this parses its text again.
fn redirection(engine: &Engine, handle: &StatementHandle) -> Result<Option<ChangeTable>> {
    let mut written = match engine.parse(handle)?.0 {
        Statement::WithSettings { statement, .. } => *statement,
        statement => statement,
    };
    change_table::redirect(&rights(engine, handle)?, handle, &mut written)
}

/// Those of a statement that may be about a keyed table.
fn load_options(statement: &Statement) -> Options {
    let options = match statement.without_or_alter() {
        Statement::AlterTableSetOptions { options, .. } => options,
        Statement::Keyed(keyed) if let KeyedAction::Create(create) = &keyed.action => &create.table.options,
        _ => return Vec::new(),
    };
    options.iter().filter(|(name, _)| is_load_option(name)).cloned().collect()
}

fn differing(
    engine: &Engine,
    handle: &StatementHandle,
    table: &ObjectRef,
    mut options: Options,
) -> Result<Options> {
    let current = existing_table(&*engine.replica.local(), handle, table)?.options;
    options.retain(|(name, value)| current.get(name) != Some(value));
    Ok(options)
}

fn in_sql((name, value): &(String, String)) -> String {
    format!("{} = {}", name.to_uppercase(), literal(value))
}

/// A handle records the result of only one command.
fn second_commit(handle: &StatementHandle) -> StatementHandle {
    StatementHandle { id: derived_id(handle.id, b"change table"), ..handle.clone() }
}

async fn set_options(
    engine: &Engine,
    handle: &StatementHandle,
    changes: &ObjectRef,
    options: Options,
) -> Result<Vec<Note>> {
    let mut needs = Needs::default();
    needs.relation(Privilege::Alter, changes);
    let handle = &engine.access.require(&second_commit(handle), &needs, &mut Entry::default()).await?;
    let options = differing(engine, handle, changes, options)?;
    if options.is_empty() {
        engine.proposer.record(key_of(handle), CommandResult::Done).await?;
        return Ok(Vec::new());
    }
    let settings = options.iter().map(in_sql).collect::<Vec<_>>().join(", ");
    let text = format!("set {settings} on the keyed table's change table, '{changes}'");
    let altered = engine.set_table_options(handle, changes, false, options).boxed().await;
    altered.map_err(|error| error.context(format!("setting {settings} on the change table '{changes}'")))?;
    Ok(vec![Note::new(Code::CHANGE_TABLE, text)])
}
