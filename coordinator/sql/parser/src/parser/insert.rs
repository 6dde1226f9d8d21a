//! INSERT from VALUES, a query or files.

use stevedore_types::{Error, Result};

use crate::ast::{Insert, InsertSource, ObjectRef, Statement};
use crate::lexer::Token;
use crate::query::{self, AnalyzedValues};
use crate::syntax::Parser;

fn is_query(token: Option<&Token>) -> bool {
    token.is_some_and(|token| {
        token.is_sym("(") || ["SELECT", "WITH", "VALUES"].iter().any(|word| token.is_word(word))
    })
}

impl Parser<'_> {
    pub(super) fn insert(&mut self) -> Result<Statement> {
        self.pos += 1;
        if self.is_kw("ALL") || self.is_kw("FIRST") || (self.is_kw("OVERWRITE") && self.is_kw_at(1, "ALL")) {
            self.skip_rest();
            return Ok(Statement::NotSupportedYet("INSERT into several tables".into()));
        }
        let overwrite = self.eat_kw("OVERWRITE");
        if !self.eat_kw("INTO") && !overwrite {
            return Err(self.expected("INTO or OVERWRITE"));
        }
        if self.is_kw("TABLE")
            && !self.peek_at(1).is_some_and(|token| token.is_sym("(") || token.is_word("VALUES"))
        {
            self.pos += 1;
        }
        let table = self.object_ref("the name of a table")?;
        let columns =
            if self.is_sym("(") && !is_query(self.peek_at(1)) { Some(self.column_list()?) } else { None };
        if self.is_kw_at(usize::from(self.is_kw("VALUES")), "FROM") {
            if overwrite {
                let error = Error::not_supported("INSERT OVERWRITE … FROM a location")
                    .hint("write INSERT OVERWRITE t SELECT * FROM @stage/path");
                return Err(self.at_token(error, self.peek()));
            }
            return self.insert_from_files(table, columns);
        }
        if self.is_kw("FORMAT") || self.is_kw("FILE_FORMAT") || self.is_kw("SETTINGS") {
            self.skip_rest();
            return Ok(Statement::NotSupportedYet(
                "INSERT of data that follows the statement; write INSERT INTO t FROM @stage/path".into(),
            ));
        }
        let source = self.insert_source(columns.as_deref())?;
        Ok(Statement::Insert(Box::new(Insert { table, columns, source, overwrite })))
    }

    /// Parses the rest of the statement as VALUES or a query.
    pub(super) fn insert_source(&mut self, columns: Option<&[String]>) -> Result<InsertSource> {
        if !is_query(self.peek()) {
            return Err(self.expected("VALUES or a query"));
        }
        let source = if self.is_kw("VALUES") {
            let AnalyzedValues { query, width, rows, places } =
                query::analyze_values(self.text, self.rest())?;
            if let Some(columns) = columns
                && columns.len() != width
            {
                let error = Error::invalid(format!(
                    "the rows of VALUES have {width} values, but the statement lists {} columns",
                    columns.len()
                ));
                return Err(self.at_token(error, self.peek()));
            }
            InsertSource::Values { query, width, rows, places }
        } else {
            InsertSource::Select(query::analyze_statement(self.text, self.rest())?)
        };
        self.skip_rest();
        Ok(source)
    }

    /// Parses `[VALUES] FROM location [options]` as a COPY INTO that loads the files on every run, since an INSERT always adds
    /// its rows.
    fn insert_from_files(&mut self, table: ObjectRef, columns: Option<Vec<String>>) -> Result<Statement> {
        self.eat_kw("VALUES");
        let token = self.peek();
        let mut copy = self.copy_from(table, columns, &mut None)?;
        for (is_there, option) in [
            (copy.validation.is_some(), "VALIDATION_MODE"),
            (copy.options.return_failed_only == Some(true), "RETURN_FAILED_ONLY"),
        ] {
            if is_there {
                let error = Error::not_supported(format!("{option} in INSERT, which returns a row count"));
                return Err(self.at_token(error.hint("write COPY INTO"), token));
            }
        }
        copy.is_insert = true;
        copy.options.force.get_or_insert(true);
        Ok(Statement::CopyIntoTable(copy))
    }
}
