//! ACKNOWLEDGE.

use stevedore_types::Result;

use crate::ast::{Acknowledge, ObjectKind, ObjectRef, Statement};
use crate::syntax::Parser;

const KINDS: [ObjectKind; 6] = [
    ObjectKind::Table,
    ObjectKind::Stream,
    ObjectKind::Pipe,
    ObjectKind::Task,
    ObjectKind::Stage,
    ObjectKind::Integration,
];
const SYNTAX: &str = "write ACKNOWLEDGE ALL ON TABLE t, or a code of SHOW PROBLEMS instead of ALL";

impl Parser<'_> {
    pub(super) fn acknowledge(&mut self) -> Result<Statement> {
        self.pos += 1;
        let code = if self.eat_kw("ALL") { None } else { Some(self.problem_code()?) };
        self.expect_kw("ON").map_err(|error| error.hint(SYNTAX))?;
        if self.eat_kw("COORDINATOR") {
            let object = ObjectRef { database: None, name: self.object_name("the name of a coordinator")? };
            return Ok(Statement::Acknowledge(Acknowledge { code, kind: None, object }));
        }
        let is_named = |kind: &ObjectKind| self.eat_kws(&kind.keyword().split(' ').collect::<Vec<_>>());
        let Some(kind) = KINDS
            .into_iter()
            .find(is_named)
            .or_else(|| self.eat_kw("INTEGRATION").then_some(ObjectKind::Integration))
        else {
            return Err(
                self.expected("TABLE, STREAM, PIPE, TASK, STAGE, NOTIFICATION INTEGRATION or COORDINATOR")
            );
        };
        let what = format!("the name of a {kind}");
        let object = match kind.is_in_database() {
            true => self.object_ref(&what)?,
            false => ObjectRef { database: None, name: self.object_name(&what)? },
        };
        Ok(Statement::Acknowledge(Acknowledge { code, kind: Some(kind), object }))
    }

    /// A word or a string.
    fn problem_code(&mut self) -> Result<String> {
        const WHAT: &str = "ALL or the code of a problem";
        if self.is_kw("ON") {
            return Err(self.expected(WHAT).hint(SYNTAX));
        }
        let code = self.string(WHAT).or_else(|_| self.object_name(WHAT))?;
        Ok(code.to_lowercase())
    }
}
