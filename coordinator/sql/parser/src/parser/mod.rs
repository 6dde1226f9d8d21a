//! The statement parser.
//!
//! This module dispatches on the kind of statement, and each family of statements has its own file. It takes the text and
//! tokens of one statement and returns a [`Statement`] that has passed every check that needs no catalog. Errors point at a
//! token and state what was expected there.

mod account;
mod acknowledge;
mod alter_column;
mod catalog;
mod comment;
mod constraint;
mod copy;
mod definition;
mod hints;
mod insert;
mod keyed;
mod kill;
mod layout;
mod mutation;
mod notification;
mod pipe;
mod procedure;
mod rebuild;
mod replace;
mod revert;
pub(crate) mod scripting;
mod session;
mod show;
mod stage;
mod stream;
mod table;
mod task;
mod token;
mod transaction;
mod unload;
mod unsupported;
mod vacuum;
mod view;

use stevedore_types::{Error, Result};

use crate::ast::{ObjectRef, PipeStatement, ProcedureStatement, Statement};
use crate::lexer::{Tok, Token};
use crate::query;
use crate::syntax::Parser;

/// Statements that cannot follow WITH, each with a hint on where to put the CTEs instead.
const AFTER_WITH: [(&str, &str); 5] = [
    ("DELETE", "put the query into the subquery: DELETE FROM t WHERE id IN (WITH … SELECT …)"),
    ("UPDATE", "put the query into the subquery: UPDATE t SET … FROM (WITH … SELECT …) AS s WHERE …"),
    ("MERGE", "put the query into the source: MERGE INTO t USING (WITH … SELECT …) AS s ON …"),
    ("REPLACE", "put it before the query: REPLACE INTO t ON (…) WITH … SELECT …"),
    ("INSERT", "put it before the query: INSERT INTO t WITH … SELECT …"),
];

const MAX_STATEMENT_DEPTH: usize = 16;

fn check_depth(depth: usize) -> Result<()> {
    if depth > MAX_STATEMENT_DEPTH {
        let error = Error::invalid(format!("statements are nested more than {MAX_STATEMENT_DEPTH} deep"));
        return Err(error.hint("run the inner statement on its own"));
    }
    Ok(())
}

/// Parses one statement, whose tokens end before its `;`.
pub(crate) fn parse_statement(text: &str, tokens: &[Token]) -> Result<Statement> {
    Parser { text, tokens, pos: 0, depth: 0 }.whole_statement()
}

/// Parses `[database.]name` and rejects trailing tokens.
pub(crate) fn read_object_ref(text: &str, tokens: &[Token]) -> Result<ObjectRef> {
    let mut parser = Parser { text, tokens, pos: 0, depth: 0 };
    let name = parser.object_ref("the name of a table")?;
    if parser.at_end() { Ok(name) } else { Err(parser.expected("the end of the name")) }
}

impl Parser<'_> {
    /// Parses a statement within this one, such as the COPY of a pipe.
    fn inner_statement(&self, tokens: &[Token]) -> Result<Statement> {
        check_depth(self.depth + 1).map_err(|error| self.at_token(error, tokens.first()))?;
        Parser { text: self.text, tokens, pos: 0, depth: self.depth + 1 }.whole_statement()
    }

    fn whole_statement(mut self) -> Result<Statement> {
        let error = match self.statement() {
            Ok(statement) if self.at_end() => return Ok(statement),
            Ok(_) => self.expected("the end of the statement"),
            Err(error) => error,
        };
        Err(hints::explain_syntax_error(error, self.tokens))
    }

    fn statement(&mut self) -> Result<Statement> {
        let Some(first) = self.peek() else {
            return Err(Error::invalid("the statement is empty").at(1, 1));
        };
        let word = match &first.tok {
            Tok::Word(word) => word.to_ascii_uppercase(),
            Tok::Sym("(") => "SELECT".to_owned(),
            _ => return Err(self.expected("a statement")),
        };
        match word.as_str() {
            "SELECT" | "WITH" | "VALUES" | "FROM" => self.query_statement(),
            "EXPLAIN" => self.explain(),
            "CREATE" => self.create(),
            "DROP" => self.drop(),
            "ALTER" => self.alter(),
            "SHOW" => self.show(),
            "DESC" | "DESCRIBE" => self.describe(),
            "USE" | "SET" if self.is_use_catalog() => self.use_catalog(),
            "RESOLVE" => self.resolve(),
            "USE" => self.use_object(),
            "COMMENT" => self.comment_on(),
            "TRUNCATE" => {
                self.pos += 1;
                self.eat_kw("TABLE");
                Ok(Statement::TruncateTable { table: self.object_ref("the name of a table")? })
            }
            "OPTIMIZE" => self.optimize_table(),
            "UNDROP" if self.is_kw_at(1, "TABLE") => {
                self.pos += 2;
                Ok(Statement::UndropTable { table: self.object_ref("the name of a table")? })
            }
            "VACUUM" if self.is_kw_at(1, "DROP") => self.vacuum_drop_table(),
            "RENAME" if self.is_kw_at(1, "TABLE") => self.rename_table(),
            "EXECUTE" if self.is_kw_at(1, "IMMEDIATE") => self.execute_immediate(),
            "EXECUTE" if self.is_kw_at(1, "TASK") => {
                self.pos += 2;
                Ok(Statement::ExecuteTask { name: self.object_name("the name of a task")? })
            }
            "CONSUME" if self.is_kw_at(1, "STREAM") => {
                self.pos += 2;
                Ok(Statement::ConsumeStream { stream: self.object_ref("the name of a stream")? })
            }
            "INSERT" => self.insert(),
            "REPLACE" => self.replace(),
            "DELETE" => self.delete(),
            "UPDATE" => self.update(),
            "MERGE" => self.merge(),
            "COPY" => self.copy(),
            "REVERT" => self.revert(),
            "VERIFY" => self.verify(),
            "ACKNOWLEDGE" => self.acknowledge(),
            "TEST" => self.test_notification(),
            "LIST" | "LS" => {
                self.pos += 1;
                Ok(Statement::List(self.list_files("LIST")?))
            }
            "REMOVE" | "RM" => {
                self.pos += 1;
                Ok(Statement::Remove(self.list_files("REMOVE")?))
            }
            "KILL" => self.kill(),
            "PRESIGN" => self.presign(),
            "PUT" => self.put(),
            "GET" => self.get(),
            "SET" | "UNSET" => self.set(),
            "GRANT" | "REVOKE" => self.grant(),
            "SETTINGS" if self.peek_at(1).is_some_and(|next| next.is_sym("(")) => self.with_settings(),
            "CALL" => match self.call_stream_status()? {
                Some(status) => Ok(status),
                None => self.call_procedure(),
            },
            "BEGIN" | "START" | "COMMIT" | "ROLLBACK" => self.transaction(&word),
            _ => self.unsupported(&word),
        }
    }

    fn use_object(&mut self) -> Result<Statement> {
        self.pos += 1;
        // A database or catalog may be named like one of the keywords.
        let has_keyword = self.peek_at(1).is_some_and(|next| !next.is_sym("."));
        if has_keyword && self.eat_kw("WAREHOUSE") {
            let settings = vec![("warehouse".to_owned(), self.warehouse_name()?)];
            return Ok(Statement::Set { global: false, settings });
        }
        if has_keyword && (self.is_kw("ROLE") || self.is_kw("SECONDARY")) {
            return self.set_role();
        }
        if self.is_kw("DATABASE") || (has_keyword && self.is_kw("SCHEMA")) {
            self.pos += 1;
        }
        Ok(Statement::Use { database: self.database_name()? })
    }

    fn query_statement(&mut self) -> Result<Statement> {
        self.check_with()?;
        let query = query::analyze_statement(self.text, self.rest())?;
        self.skip_rest();
        Ok(Statement::Query(Box::new(query)))
    }

    /// Rejects WITH before a statement that changes rows, with a hint on where to put it.
    fn check_with(&self) -> Result<()> {
        if !self.is_kw("WITH") {
            return Ok(());
        }
        // The statement begins after the last parenthesised query.
        let (mut depth, mut closed) = (0_usize, false);
        let begins = |token: &&Token| {
            let found = closed && depth == 0 && !token.is_sym(",") && !token.is_word("AS");
            closed = token.is_sym(")");
            depth += usize::from(token.is_sym("("));
            depth = depth.saturating_sub(usize::from(closed));
            found
        };
        let Some(token) = self.rest().iter().find(begins) else { return Ok(()) };
        let Some((word, hint)) = AFTER_WITH.iter().find(|(word, _)| token.is_word(word)) else {
            return Ok(());
        };
        let error = Error::not_supported(format!("WITH before {word}")).hint(*hint);
        Err(self.at_token(error, Some(token)))
    }

    /// Parses the DELETE, UPDATE or MERGE INTO that follows EXPLAIN.
    fn explain_mutation(&mut self, analyze: bool, verbose: bool) -> Result<Statement> {
        let token = self.peek();
        let statement = match token {
            Some(token) if token.is_word("DELETE") => self.delete()?,
            Some(token) if token.is_word("UPDATE") => self.update()?,
            _ => self.merge()?,
        };
        match statement {
            Statement::Mutation(_) if analyze => {
                let error = Error::not_supported("EXPLAIN ANALYZE of a statement that changes rows")
                    .hint("use EXPLAIN to see the plan; ANALYZE would have to run the statement");
                Err(self.at_token(error, token))
            }
            Statement::Mutation(mutation) => Ok(Statement::ExplainMutation { mutation, verbose }),
            other => Ok(other),
        }
    }

    fn explain(&mut self) -> Result<Statement> {
        self.pos += 1;
        if self.eat_kws(&["CREATE", "OR", "ALTER"]) {
            return self.create_or_alter(true);
        }
        let (mut analyze, mut verbose) = (false, false);
        loop {
            if self.eat_kw("ANALYZE") {
                analyze = true;
            } else if self.eat_kw("VERBOSE") {
                verbose = true;
            } else {
                break;
            }
        }
        if ["AST", "RAW", "SYNTAX", "PIPELINE", "FRAGMENTS", "PERF", "MEMO", "OPTIMIZED", "PLAN"]
            .iter()
            .any(|kind| self.is_kw(kind))
        {
            let kind = self.name("a query")?.text.to_ascii_uppercase();
            self.skip_rest();
            return Ok(Statement::NotSupportedYet(format!("EXPLAIN {kind}")));
        }
        match self.peek().map(|token| &token.tok) {
            Some(Tok::Word(word))
                if !["SELECT", "WITH", "VALUES"].iter().any(|w| w.eq_ignore_ascii_case(word)) =>
            {
                if word.eq_ignore_ascii_case("COPY") && !analyze && !verbose {
                    return self.explain_copy();
                }
                if ["DELETE", "UPDATE", "MERGE"].iter().any(|w| w.eq_ignore_ascii_case(word)) {
                    return self.explain_mutation(analyze, verbose);
                }
                if ["COPY", "INSERT", "REPLACE", "CREATE"].iter().any(|w| w.eq_ignore_ascii_case(word)) {
                    self.skip_rest();
                    return Ok(Statement::NotSupportedYet(format!("EXPLAIN {}", word.to_ascii_uppercase())));
                }
                Err(self.expected("a query"))
            }
            Some(_) => match self.query_statement()? {
                Statement::Query(query) => Ok(Statement::Explain { query, analyze, verbose }),
                other => Ok(other),
            },
            None => Err(self.expected("a query")),
        }
    }

    fn create(&mut self) -> Result<Statement> {
        self.pos += 1;
        if self.eat_kws(&["OR", "ALTER"]) {
            return self.create_or_alter(false);
        }
        let or_replace = self.eat_kws(&["OR", "REPLACE"]);
        self.create_object(or_replace)
    }

    fn create_object(&mut self, or_replace: bool) -> Result<Statement> {
        let transient = self.eat_kw("TRANSIENT");
        if transient && !self.is_kw("TABLE") {
            return Err(self.expected("TABLE"));
        }
        let Some(Tok::Word(kind)) = self.peek().map(|token| &token.tok) else {
            return Err(self.expected(CREATABLE));
        };
        match kind.to_ascii_uppercase().as_str() {
            "DATABASE" | "SCHEMA" => {
                self.pos += 1;
                let mode = self.create_mode(or_replace)?;
                let name = self.database_name()?;
                Ok(Statement::CreateDatabase { name, mode })
            }
            "TABLE" => {
                self.pos += 1;
                self.create_table(or_replace, transient)
            }
            "CONNECTION" => {
                self.pos += 1;
                self.create_connection(or_replace)
            }
            "STAGE" => {
                self.pos += 1;
                self.create_stage(or_replace)
            }
            "FILE" if self.is_kw_at(1, "FORMAT") => {
                self.pos += 2;
                self.create_file_format(or_replace)
            }
            "CATALOG" => self.create_catalog(or_replace),
            "VIEW" => self.create_view(or_replace),
            "PROCEDURE" => {
                self.pos += 1;
                self.create_procedure(or_replace)
            }
            "STREAM" => {
                self.pos += 1;
                self.create_stream(or_replace)
            }
            "TASK" => {
                self.pos += 1;
                self.create_task(or_replace)
            }
            "PIPE" => {
                self.pos += 1;
                self.create_pipe(or_replace)
            }
            "NOTIFICATION" if self.is_kw_at(1, "INTEGRATION") => {
                self.pos += 2;
                self.create_notification(or_replace)
            }
            "USER" => {
                self.pos += 1;
                self.create_user(or_replace)
            }
            "ROLE" => {
                self.pos += 1;
                self.create_role(or_replace)
            }
            "TOKEN" => {
                self.pos += 1;
                self.create_token(or_replace)
            }
            "TEMPORARY" | "TEMP" => {
                self.pos += 1;
                match self.peek().map(|token| &token.tok) {
                    Some(Tok::Word(word)) => {
                        let what = format!("CREATE TEMPORARY {}", word.to_ascii_uppercase());
                        self.skip_rest();
                        Ok(Statement::NotSupportedYet(what))
                    }
                    _ => Err(self.expected("TABLE or STAGE")),
                }
            }
            other => self.unsupported_object("CREATE", other).ok_or_else(|| self.expected(CREATABLE)),
        }
    }

    fn drop(&mut self) -> Result<Statement> {
        self.pos += 1;
        let Some(Tok::Word(kind)) = self.peek().map(|token| &token.tok) else {
            return Err(self.expected(CREATABLE));
        };
        match kind.to_ascii_uppercase().as_str() {
            "DATABASE" | "SCHEMA" => {
                self.pos += 1;
                let if_exists = self.if_exists();
                Ok(Statement::DropDatabase { name: self.database_name()?, if_exists })
            }
            "TABLE" => {
                self.pos += 1;
                let if_exists = self.if_exists();
                let table = self.object_ref("the name of a table")?;
                // In other systems ALL discards the data that UNDROP needs. Here dropped tables are kept either way.
                self.eat_kw("ALL");
                Ok(Statement::DropTable { table, if_exists })
            }
            "CONNECTION" => {
                self.pos += 1;
                let if_exists = self.if_exists();
                Ok(Statement::DropConnection {
                    name: self.object_name("the name of a connection")?,
                    if_exists,
                })
            }
            "STAGE" => {
                self.pos += 1;
                let if_exists = self.if_exists();
                Ok(Statement::DropStage { name: self.object_name("the name of a stage")?, if_exists })
            }
            "FILE" if self.is_kw_at(1, "FORMAT") => {
                self.pos += 2;
                let if_exists = self.if_exists();
                Ok(Statement::DropFileFormat {
                    name: self.object_name("the name of a file format")?,
                    if_exists,
                })
            }
            "CATALOG" => self.drop_catalog(),
            "VIEW" => self.drop_view(),
            "PROCEDURE" => {
                self.pos += 1;
                let if_exists = self.if_exists();
                Ok(Statement::Procedure(ProcedureStatement::Drop {
                    procedure: self.procedure_ref()?,
                    if_exists,
                }))
            }
            "PIPE" => {
                self.pos += 1;
                let if_exists = self.if_exists();
                Ok(Statement::Pipe(PipeStatement::Drop { name: self.pipe_name()?, if_exists }))
            }
            "STREAM" => {
                self.pos += 1;
                let if_exists = self.if_exists();
                Ok(Statement::DropStream { stream: self.object_ref("the name of a stream")?, if_exists })
            }
            "TASK" => {
                self.pos += 1;
                let if_exists = self.if_exists();
                Ok(Statement::DropTask { name: self.object_name("the name of a task")?, if_exists })
            }
            "USER" => {
                self.pos += 1;
                self.drop_user()
            }
            "ROLE" => {
                self.pos += 1;
                self.drop_role()
            }
            "TOKEN" => {
                self.pos += 1;
                self.drop_token()
            }
            "WAREHOUSE" => {
                self.pos += 1;
                let if_exists = self.if_exists();
                Ok(Statement::DropWarehouse { name: self.warehouse_name()?, if_exists })
            }
            "NOTIFICATION" if self.is_kw_at(1, "INTEGRATION") => {
                self.pos += 2;
                let if_exists = self.if_exists();
                let name = self.object_name("the name of a notification integration")?;
                Ok(Statement::DropNotification { name, if_exists })
            }
            other => self.unsupported_object("DROP", other).ok_or_else(|| self.expected(CREATABLE)),
        }
    }

    fn alter(&mut self) -> Result<Statement> {
        self.pos += 1;
        if self.eat_kw("TABLE") {
            return self.alter_table();
        }
        if self.eat_kw("VIEW") {
            return self.alter_view();
        }
        if self.eat_kw("CONNECTION") {
            return self.alter_connection();
        }
        if self.eat_kw("STAGE") {
            return self.alter_stage();
        }
        if self.eat_kw("TASK") {
            return self.alter_task();
        }
        if self.eat_kw("PIPE") {
            return self.alter_pipe();
        }
        if self.eat_kws(&["NOTIFICATION", "INTEGRATION"]) {
            return self.alter_notification();
        }
        if self.eat_kw("SESSION") {
            let is_setting = self.is_kw("SET") || self.is_kw("UNSET");
            return if is_setting { self.set() } else { Err(self.expected("SET or UNSET")) };
        }
        if self.eat_kw("USER") {
            return self.alter_user();
        }
        let kind = match self.peek().map(|token| &token.tok) {
            Some(Tok::Word(kind)) => kind.to_ascii_uppercase(),
            _ => return Err(self.expected("TABLE, STAGE, PIPE or TASK")),
        };
        self.unsupported_object("ALTER", &kind).ok_or_else(|| self.expected("TABLE, STAGE, PIPE or TASK"))
    }

    /// Parses a warehouse name, unquoted or in any kind of quotes.
    fn warehouse_name(&mut self) -> Result<String> {
        if let Some(Tok::Str(name)) = self.peek().map(|token| &token.tok) {
            self.pos += 1;
            return Ok(name.clone());
        }
        self.object_name("the name of a warehouse")
    }
}

const CREATABLE: &str = "DATABASE, TABLE, VIEW, CONNECTION, STAGE, FILE FORMAT, STREAM, TASK, PIPE, PROCEDURE, CATALOG, USER, ROLE or TOKEN";
