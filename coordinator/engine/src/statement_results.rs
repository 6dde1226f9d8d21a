//! Proposes the commands of statements that are not jobs, and saves values for their retries.

use serde::Serialize;
use serde::de::DeserializeOwned;
use stevedore_access::{dependents, sponsors};
use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::proposal::Proposal;
use stevedore_cluster::replica::Replica;
use stevedore_state::accounts::{Principal, Rights};
use stevedore_state::command::Command;
use stevedore_state::result::CommandResult;
use stevedore_state::statements::{self, StatementCommand, StatementKey};
use stevedore_types::ids::derived_id;
use stevedore_types::{Error, Result};
use uuid::Uuid;

/// Escaping can double the size of a part, and its command must stay under the size limit.
const PART_BYTES: usize = 24 * 1024;

pub(crate) fn key_of(handle: &StatementHandle) -> StatementKey {
    let user = if handle.who.principal == Principal::Nobody { String::new() } else { handle.user.clone() };
    StatementKey { id: handle.id, user }
}

fn key_of_saved(handle: &StatementHandle) -> StatementKey {
    StatementKey { id: derived_id(handle.id, b"saved value"), ..key_of(handle) }
}

/// Proposes the commands of a statement once, however often the statement is run.
pub(crate) struct Proposer {
    pub(crate) replica: Replica,
}

impl Proposer {
    /// Proposes a statement's command, with the owner and the sponsors of the objects that the command defines.
    pub(crate) async fn submit_command(&self, handle: &StatementHandle, command: Command) -> Proposal {
        match self.on_behalf_of(handle, command) {
            Ok(command) => self.replica.submit_statement(key_of(handle), command).await,
            Err(error) => Proposal::NotApplied(Err(error)),
        }
    }

    /// Authorization has brought the local state up to date.
    pub(crate) fn on_behalf_of(&self, handle: &StatementHandle, mut command: Command) -> Result<Command> {
        let rights = Rights::of(self.replica.local(), &handle.who)?;
        let changes = sponsors::changes(&rights, &command)?;
        dependents::check_visible(&rights, &command, &changes)?;
        if let Some(asked) = handle.asked_by.as_ref().filter(|_| command.creates_an_object()) {
            command = Command::Owned { owner: asked.owner.clone(), command: Box::new(command) };
        }
        Ok(if changes.is_empty() {
            command
        } else {
            Command::Sponsored { changes, command: Box::new(command) }
        })
    }

    /// Proposes the statement's own command: once, however often the handle is run.
    pub(crate) async fn propose_once(
        &self,
        handle: &StatementHandle,
        command: Command,
    ) -> Result<CommandResult> {
        self.submit_command(handle, command).await.into_result()
    }

    /// Runs a statement that is one command and returns no rows.
    pub(crate) async fn command(&self, handle: &StatementHandle, command: Command) -> Result<Execution> {
        self.propose_once(handle, command).await?;
        Ok(Execution::nothing())
    }

    /// Records a result unless one exists.
    pub(crate) async fn record(&self, statement: StatementKey, result: CommandResult) -> Result<()> {
        let record = StatementCommand::Record { statement, result: Box::new(result.clone()) };
        match self.replica.propose(Command::Statement(record)).await {
            Err(error) if result != CommandResult::Refused(error.clone()) => Err(error),
            _ => Ok(()),
        }
    }

    /// Saves a value of any size for the retries of a statement. The first value that is saved wins.
    pub(crate) async fn save(&self, handle: &StatementHandle, value: &(impl Serialize + Sync)) -> Result<()> {
        let json = serde_json::to_string(value)
            .map_err(|e| Error::internal(format!("a statement's result cannot be encoded: {e}")))?;
        // The first part is recorded last, so a value that can be found is complete.
        let (mut rest, mut next) = (json.as_str(), None);
        while !rest.is_empty() {
            let start = rest.ceil_char_boundary(rest.len().saturating_sub(PART_BYTES));
            let (before, part) = rest.split_at(start);
            let mut key = key_of_saved(handle);
            if !before.is_empty() {
                key.id = Uuid::new_v4();
            }
            let part = CommandResult::Saved { text: part.to_owned(), next: next.replace(key.id) };
            self.record(key, part).await?;
            rest = before;
        }
        Ok(())
    }

    /// The value that a run of this statement has saved.
    pub(crate) async fn saved<T: DeserializeOwned>(&self, handle: &StatementHandle) -> Result<Option<T>> {
        let view = self.replica.read().await?;
        let (mut key, mut json) = (key_of_saved(handle), String::new());
        while let Some(CommandResult::Saved { text, next }) = statements::result(&*view, &key)? {
            json.push_str(&text);
            let Some(next) = next else {
                return serde_json::from_str(&json)
                    .map(Some)
                    .map_err(|e| Error::internal(format!("a statement's result cannot be read: {e}")));
            };
            key.id = next;
        }
        Ok(None)
    }
}
