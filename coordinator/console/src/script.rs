//! Runs the statements of one request in a session that ends with the request.

use std::time::Duration;

use futures::{FutureExt, TryStreamExt};
use stevedore_api::sessions::ClientSession;
use stevedore_bind::execution::SessionChange;
use stevedore_engine::monitor::Statement;
use stevedore_parser::ast;
use stevedore_parser::script::{error_in_script, split_script_with_positions};
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use crate::rows::{Limit, Rows};
use crate::user::User;

/// How long the rows beyond the limit are read, to reach the notes that follow them.
const WAIT_FOR_NOTES: Duration = Duration::from_secs(1);
const UNUSED_CHANGE: &str =
    "a USE or SET at the end of a script has no effect, because each run has a new session";
const UNUSED_CHANGE_HINT: &str = "run it together with the statements that need it";

pub(crate) struct Script {
    user: User,
    limit: Limit,
    session_id: String,
    /// How many of the latest statements have only changed the session.
    unused_changes: usize,
    /// Whether a final COPY INTO is only started.
    submits_load: bool,
    /// The job of that COPY.
    pub(crate) load: Option<JobId>,
    /// One for each statement that has succeeded.
    pub(crate) results: Vec<Rows>,
    /// The last statement that was reached.
    pub(crate) last: Option<ast::Statement>,
}

impl Script {
    pub(crate) fn new(user: &User, max_rows: usize) -> Self {
        Self {
            user: user.clone(),
            limit: Limit::new(max_rows),
            session_id: Uuid::new_v4().simple().to_string(),
            unused_changes: 0,
            submits_load: false,
            load: None,
            results: Vec::new(),
            last: None,
        }
    }

    /// Does not wait for a COPY INTO that ends the script.
    pub(crate) fn submitting_load(mut self) -> Self {
        self.submits_load = true;
        self
    }

    /// Stops at the first error, whose position refers to the whole text.
    pub(crate) async fn run(&mut self, script: &Statement) -> Result<()> {
        stevedore_parser::check_length(&script.sql)?;
        let statements = split_script_with_positions(&script.sql)?;
        let count = statements.len();
        if count == 0 {
            return Err(Error::invalid("there is no statement to run"));
        }
        let mut session = self.user.sql_session(self.session_id.clone(), script).await?;
        for (index, (position, sql)) in statements.into_iter().enumerate() {
            let result = self.run_statement(&mut session, sql, index + 1 == count).await;
            result.map_err(|error| error_in_script(error, position, count))?;
        }
        if self.user.engine().transaction_of_session(&session.id).await?.is_some() {
            self.user.engine().close_session(&session.id).await?;
            return Err(Error::invalid(
                "the transaction was rolled back, because the script ends without COMMIT",
            )
            .hint("run BEGIN, the statements and COMMIT together"));
        }
        self.report_unused_changes()
    }

    /// Fails only if the script did nothing else, because a client may repeat a script that fails.
    fn report_unused_changes(&mut self) -> Result<()> {
        if self.unused_changes == 0 {
            return Ok(());
        }
        if self.unused_changes == self.results.len() {
            self.results.clear();
            return Err(Error::invalid(UNUSED_CHANGE).hint(UNUSED_CHANGE_HINT));
        }
        if let Some(last) = self.results.last_mut() {
            last.notes.push(format!("{UNUSED_CHANGE}: {UNUSED_CHANGE_HINT}"));
        }
        Ok(())
    }

    async fn run_statement(&mut self, session: &mut ClientSession, sql: String, is_last: bool) -> Result<()> {
        let earlier_changes = std::mem::take(&mut self.unused_changes);
        let backend = &self.user.backend;
        let transaction = backend.engine().transaction_of_session(&session.id).await?;
        // The engine reports and audits a statement that does not parse.
        self.last = stevedore_parser::parse_with(&sql, &session.variables).ok();
        let mut current = session.clone();
        if current.take_key(&sql) {
            session.settings.clone_from(&current.settings);
        }
        let handle = current.statement(sql, transaction);
        let is_load = matches!(self.last, Some(ast::Statement::CopyIntoTable(_)));
        if self.submits_load && is_last && is_load && transaction.is_none() {
            self.load = Some(backend.submit(&handle, None).await?.job);
            return Ok(());
        }
        let mut execution = backend.execute(&handle).await?;
        let mut rows = Rows::read(&mut execution, &mut self.limit).await?;
        // Other statements, such as REMOVE, may do their work as their rows are read.
        if rows.truncated && !matches!(self.last, Some(ast::Statement::Query(_))) {
            while execution.batches.try_next().await?.is_some() {}
        } else if rows.truncated && transaction.is_none() && self.last.as_ref().is_some_and(only_reads_files)
        {
            let rest = execution.batches.try_for_each(|_| tokio::task::yield_now().map(Ok));
            if !matches!(tokio::time::timeout(WAIT_FOR_NOTES, rest).await, Ok(Ok(()))) {
                rows.notes.push(
                    "the files were not read to the end, so their notes are missing: add a LIMIT".to_owned(),
                );
            }
        }
        rows.notes.extend(backend.notes(&handle).await);
        if let Some(change) = &execution.session_change {
            session.change(change);
            if !matches!(change, SessionChange::SignedIn(_)) {
                self.unused_changes = earlier_changes + 1;
            }
        }
        self.results.push(rows);
        Ok(())
    }
}

/// Whether it is a query on a stage. With a stream, reading all rows could consume it.
fn only_reads_files(statement: &ast::Statement) -> bool {
    let ast::Statement::Query(query) = statement else { return false };
    let targets = || query.relations.iter().map(|relation| &relation.target);
    targets().any(|target| matches!(target, ast::RelationTarget::Stage(_)))
        && !targets().any(|target| matches!(target, ast::RelationTarget::Stream { .. }))
}

impl Drop for Script {
    /// Rolls back a transaction that an error or a closed connection has left open. If that fails, it times out.
    fn drop(&mut self) {
        let (user, id) = (self.user.clone(), std::mem::take(&mut self.session_id));
        tokio::spawn(async move { user.engine().close_session(&id).await });
    }
}
