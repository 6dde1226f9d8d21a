//! KILL.

use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use crate::ast::Statement;
use crate::syntax::Parser;

impl Parser<'_> {
    /// `KILL [QUERY | JOB] 'id'`.
    pub(super) fn kill(&mut self) -> Result<Statement> {
        self.pos += 1;
        if self.is_kw("CONNECTION") {
            self.skip_rest();
            return Ok(Statement::NotSupportedYet("KILL CONNECTION".to_owned()));
        }
        if !self.eat_kw("QUERY") {
            self.eat_kw("JOB");
        }
        Ok(Statement::Kill { id: self.job_id()? })
    }

    pub(super) fn job_id(&mut self) -> Result<JobId> {
        let token = self.peek();
        let text = self.string("the id of a job or query in single quotes")?;
        text.parse::<JobId>().map_err(|_| {
            let error = Error::invalid("the id of a job or query must be a UUID");
            self.at_token(error.hint("SHOW PROCESSLIST lists the ids"), token)
        })
    }
}
