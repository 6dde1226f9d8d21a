//! SHOW and DESC.

use stevedore_types::Result;

use crate::ast::{CatalogStatement, ObjectRef, PipeStatement, ProcedureStatement, Statement};
use crate::lexer::Tok;
use crate::syntax::Parser;

const SHOWABLE: &str = "DATABASES, TABLES, VIEWS, COLUMNS, CREATE TABLE, CONNECTIONS, STAGES, FILE FORMATS, STREAMS, TASKS, PIPES, \
     NOTIFICATION INTEGRATIONS, PROBLEMS, PROCEDURES, WAREHOUSES, CATALOGS, JOBS, PROCESSLIST, USERS, ROLES, TOKENS, GRANTS, VARIABLES or SETTINGS";

impl Parser<'_> {
    pub(super) fn show(&mut self) -> Result<Statement> {
        self.pos += 1;
        let full = self.is_kw("FULL");
        self.pos += usize::from(full);
        let Some(Tok::Word(kind)) = self.peek().map(|token| &token.tok) else {
            return Err(self.expected(SHOWABLE));
        };
        let kind = kind.to_ascii_uppercase();
        match kind.as_str() {
            "FUNCTIONS" | "USER" | "INDEXES" | "METRICS" | "ENGINES" | "STATISTICS" | "SEQUENCES"
            | "PASSWORD" | "NETWORK" | "LOCKS" | "DROP" | "TABLE" | "DICTIONARIES" | "TAGS" | "WORKERS" => {
                self.skip_rest();
                return Ok(Statement::NotSupportedYet(format!("SHOW {kind}")));
            }
            _ => {}
        }
        if full
            && !matches!(
                kind.as_str(),
                "TABLES" | "COLUMNS" | "DATABASES" | "PROCESSLIST" | "STREAMS" | "VIEWS"
            )
        {
            return Err(self.expected("TABLES, VIEWS, COLUMNS, DATABASES, STREAMS or PROCESSLIST"));
        }
        self.pos += 1;
        let statement = match kind.as_str() {
            "CATALOGS" => CatalogStatement::Show { like: self.like()? }.into(),
            "DATABASES" | "SCHEMAS" if self.eat_kw("FROM") || self.eat_kw("IN") => {
                CatalogStatement::ShowDatabases { catalog: self.catalog_name()?, like: self.like()? }.into()
            }
            "DATABASES" | "SCHEMAS" => Statement::ShowDatabases { like: self.like()? },
            "TABLES" => {
                if self.is_kw("HISTORY") {
                    self.skip_rest();
                    return Ok(Statement::NotSupportedYet("SHOW TABLES HISTORY".into()));
                }
                Statement::ShowTables { database: self.database_clause()?, like: self.like()? }
            }
            "COLUMNS" | "FIELDS" => {
                if !self.eat_kw("FROM") && !self.eat_kw("IN") {
                    return Err(self.expected("FROM"));
                }
                let mut table = self.object_ref("the name of a table")?;
                // `SHOW COLUMNS FROM t FROM db` is another way to name the database.
                if table.database.is_none() && (self.eat_kw("FROM") || self.eat_kw("IN")) {
                    table.database = Some(self.database_name()?);
                }
                Statement::ShowColumns { table, like: self.like()? }
            }
            "CREATE" => self.show_create()?,
            "CONNECTIONS" => Statement::ShowConnections { like: self.like()? },
            "STAGES" => Statement::ShowStages { like: self.like()? },
            "FILE" => {
                self.expect_kw("FORMATS")?;
                Statement::ShowFileFormats { like: self.like()? }
            }
            "STREAMS" => Statement::ShowStreams { database: self.database_clause()?, like: self.like()? },
            "VIEWS" => Statement::ShowViews { database: self.database_clause()?, like: self.like()? },
            "SETTINGS" => Statement::ShowSettings { like: self.like()? },
            "VARIABLES" => Statement::ShowVariables { like: self.like()? },
            "WAREHOUSES" => Statement::ShowWarehouses { like: self.like()? },
            "PROBLEMS" => Statement::ShowProblems { like: self.like()? },
            "TASKS" => Statement::ShowTasks { like: self.like()? },
            "PIPES" => Statement::Pipe(PipeStatement::Show { like: self.like()? }),
            "PROCEDURES" => Statement::Procedure(ProcedureStatement::Show { like: self.like()? }),
            "JOBS" => Statement::ShowJobs { like: self.like()? },
            "PROCESSLIST" => Statement::ShowProcesslist { like: self.like()? },
            "USERS" => Statement::ShowUsers { like: self.like()? },
            "ROLES" => Statement::ShowRoles { like: self.like()? },
            "TOKENS" => Statement::ShowTokens { like: self.like()? },
            "GRANTS" => Statement::ShowGrants { shown: Box::new(self.grants_filter()?), like: self.like()? },
            "NOTIFICATIONS" => Statement::ShowNotifications { like: self.like()? },
            "NOTIFICATION" => {
                self.expect_kw("INTEGRATIONS")?;
                Statement::ShowNotifications { like: self.like()? }
            }
            _ => {
                self.pos -= 1;
                return Err(self.expected(SHOWABLE));
            }
        };
        if self.is_kw("WHERE") || self.is_kw("LIMIT") {
            self.skip_rest();
            return Ok(Statement::NotSupportedYet(format!(
                "SHOW {kind} with WHERE or LIMIT; LIKE is supported"
            )));
        }
        Ok(statement)
    }

    /// `[FROM | IN database]`.
    fn database_clause(&mut self) -> Result<Option<String>> {
        if self.eat_kw("FROM") || self.eat_kw("IN") { self.database_name().map(Some) } else { Ok(None) }
    }

    /// `[@]name` or `[@]~`.
    pub(super) fn stage_name(&mut self) -> Result<String> {
        if let Some(Tok::At(at)) = self.peek().map(|token| &token.tok) {
            self.pos += 1;
            return Ok(if at.quoted { at.name.clone() } else { at.name.to_lowercase() });
        }
        if self.eat_sym("~") { Ok("~".into()) } else { self.object_name("the name of a stage") }
    }

    pub(super) fn describe(&mut self) -> Result<Statement> {
        self.pos += 1;
        // A table may have the same name as one of the keywords below.
        let alone = self.rest().len() == 1;
        if !alone {
            if self.eat_kw("TABLE") || self.eat_kw("VIEW") {
                return Ok(Statement::DescTable { table: self.described_table("the name of a table")? });
            }
            if self.eat_kw("STAGE") {
                return Ok(Statement::DescStage { name: self.stage_name()? });
            }
            if self.eat_kw("CONNECTION") {
                return Ok(Statement::DescConnection { name: self.object_name("the name of a connection")? });
            }
            if self.eat_kw("STREAM") {
                return Ok(Statement::DescStream { stream: self.object_ref("the name of a stream")? });
            }
            if self.eat_kw("TASK") {
                return Ok(Statement::DescTask { name: self.object_name("the name of a task")? });
            }
            if self.eat_kw("PIPE") {
                return Ok(Statement::Pipe(PipeStatement::Describe { name: self.pipe_name()? }));
            }
            if self.eat_kws(&["NOTIFICATION", "INTEGRATION"]) {
                let name = self.object_name("the name of a notification integration")?;
                return Ok(Statement::DescNotification { name });
            }
            if self.eat_kw("PROCEDURE") {
                return Ok(Statement::Procedure(ProcedureStatement::Describe(self.procedure_ref()?)));
            }
            for kind in ["FUNCTION", "DATABASE", "USER"] {
                if self.is_kw(kind) {
                    self.skip_rest();
                    return Ok(Statement::NotSupportedYet(format!("DESC {kind}")));
                }
            }
            if self.is_kw("FILE") && self.is_kw_at(1, "FORMAT") {
                self.skip_rest();
                return Ok(Statement::NotSupportedYet(
                    "DESC FILE FORMAT; SHOW FILE FORMATS lists them".into(),
                ));
            }
        }
        Ok(Statement::DescTable {
            table: self.described_table("TABLE, STAGE, CONNECTION or the name of a table")?,
        })
    }

    /// As after FROM, a string is a name.
    fn described_table(&mut self, what: &str) -> Result<ObjectRef> {
        match self.peek().map(|token| &token.tok) {
            Some(Tok::Str(_)) => Ok(ObjectRef { database: None, name: self.string(what)? }),
            _ => self.object_ref(what),
        }
    }
}
