//! Runs scripts: procedures, EXECUTE IMMEDIATE and the bodies of tasks.
//!
//! A run can be attempted any number of times, on any coordinator and even concurrently, and each of its statements takes
//! effect once. Statements have ids derived from the run's, and everything that decides which statement comes next is in a
//! journal before that statement starts. This crate evaluates no expression and checks no privilege: its [`Host`]
//! runs ordinary statements as the caller.

mod calls;
pub mod definition;
mod frame;
mod journal;
mod loop_timer;
pub mod notes;
mod rows;
mod runner;
mod statements;
pub mod streams;
pub mod task_loads;
pub mod triggers;
mod values;

use std::time::Duration;

use async_trait::async_trait;
use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::replica::Replica;
use stevedore_parser::ast::Statement;
use stevedore_types::Result;
use stevedore_types::diagnostic::Note;
use stevedore_types::secret::{Sealed, Secret};
use uuid::Uuid;

pub use self::journal::StoredEntry;
pub use self::rows::Rows;
pub use self::runner::attempt;

/// What a script needs of the engine.
#[async_trait]
pub trait Host: Sync {
    fn replica(&self) -> &Replica;

    /// Also rejects what this run may not contain.
    fn parse(&self, handle: &StatementHandle) -> Result<Statement>;

    /// The session after a statement that has succeeded.
    fn change_session(&self, session: &mut StatementHandle, statement: &Statement);

    /// Checks the privileges for a statement that the runner executes itself.
    async fn authorize(&self, handle: &StatementHandle) -> Result<()>;

    async fn execute(&self, handle: &StatementHandle) -> Result<Execution>;

    /// The notes of a statement that has succeeded.
    async fn notes(&self, handle: &StatementHandle, statement: &Statement) -> Vec<Note>;

    /// Fails if `elapsed` has reached the session's `statement_timeout`.
    fn check_timeout(&self, session: &StatementHandle, elapsed: Duration) -> Result<()>;

    fn is_cancelled(&self) -> bool;

    /// Asks a statement to stop. It may not have started yet.
    async fn cancel(&self, handle: &StatementHandle);

    /// Called before the statement with this number starts.
    async fn advance(&self, statement: usize) -> Result<()>;

    /// The first entry that is saved under a number wins.
    async fn save(&self, number: usize, entry: &StoredEntry) -> Result<()>;

    async fn saved(&self, number: usize) -> Result<Option<StoredEntry>>;

    fn seal(&self, owner: &str, text: &Secret<String>) -> Result<Sealed>;

    fn open(&self, owner: &str, sealed: &Sealed) -> Result<Secret<String>>;
}

pub struct Run {
    /// The run's id, its text, and the session that it starts in.
    pub handle: StatementHandle,
    /// The session that holds the transactions which the run begins. The caller rolls back what is left open there.
    pub transaction_session: String,
    /// For the body of a task, the number of statements that are known to have succeeded. `None` for a client's statement.
    pub completed: Option<usize>,
}

/// How an attempt ended.
pub struct Attempted {
    /// The outer error is transient, and another attempt continues the run.
    pub outcome: Result<Result<Rows>>,
    /// The last statement that was started.
    pub last_statement: Option<Uuid>,
    pub notes: Vec<Note>,
}
