//! Tables: CREATE, ALTER, RENAME, OPTIMIZE.

use std::collections::HashSet;

use stevedore_types::file_format::OptionValue;
use stevedore_types::options::{OptionSpec, ValueType, find_option, names_of, table};
use stevedore_types::schema::checks::Check;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::schema::{Column, ColumnChange};
use stevedore_types::spellings::Kind;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use crate::ast::{
    ConstraintChange, CreateMode, CreateTable, NewField, ObjectRef, OptimizeWhat, PartitionField,
    PartitionTransform, Statement,
};
use crate::lexer::{Tok, Token};
use crate::query;
use crate::syntax::{Parser, read_type, type_extent};

const OTHER_CONSTRAINTS: &str = "constraints other than [CONSTRAINT name] CHECK (…)";

impl<'a> Parser<'a> {
    pub(super) fn create_table(&mut self, or_replace: bool, transient: bool) -> Result<Statement> {
        let mode = self.create_mode(or_replace)?;
        let table = self.object_ref("the name of a table")?;
        if self.is_kw("FROM") && self.is_kw_at(1, "ICEBERG") {
            if or_replace || transient {
                let error = Error::not_supported("OR REPLACE and TRANSIENT with FROM ICEBERG");
                return Err(self.at_token(error, self.peek()));
            }
            self.pos += 2;
            let metadata_location = self.string("the location of a metadata file in quotes")?;
            let if_not_exists = mode == CreateMode::IfNotExists;
            return Ok(Statement::RegisterTable { table, if_not_exists, metadata_location });
        }
        let mut create = CreateTable {
            table,
            mode,
            transient,
            columns: Vec::new(),
            partition_by: Vec::new(),
            cluster_by: Vec::new(),
            options: Vec::new(),
            comment: None,
            as_query: None,
            like: None,
            checks: Vec::new(),
            field_options: Default::default(),
        };
        if self.eat_kw("FROM") {
            return if self.eat_kw("CHANGES") {
                self.create_keyed(create)
            } else {
                Err(self.expected("ICEBERG or CHANGES"))
            };
        }
        if self.eat_kw("LIKE") {
            create.like = Some(self.object_ref("the name of a table")?);
            return Ok(Statement::CreateTable(Box::new(create)));
        }
        let mut unsupported = None;
        let after_name = self.peek();
        if self.is_sym("(") {
            unsupported = self.column_definitions(&mut create)?;
        }
        while !self.at_end() {
            if self.eat_kw("AS") {
                create.as_query = Some(query::analyze_statement(self.text, self.rest())?);
                self.skip_rest();
            } else if !self.table_clause(&mut create)? {
                let what = "PARTITION BY, CLUSTER BY, COMMENT, an option (NAME = value), AS or the end of the statement";
                return Err(self.expected(what));
            }
        }
        if let Some(what) = unsupported {
            return Ok(Statement::NotSupportedYet(what));
        }
        if create.columns.is_empty() && create.as_query.is_none() {
            return Err(self.expected_at("the columns of the table in parentheses, or AS SELECT", after_name));
        }
        Ok(Statement::CreateTable(Box::new(create)))
    }

    /// Parses PARTITION BY, CLUSTER BY, COMMENT or an option. Returns false if none of them follows.
    pub(super) fn table_clause(&mut self, create: &mut CreateTable) -> Result<bool> {
        if self.is_kw("PARTITION") {
            let token = self.peek();
            self.pos += 1;
            self.expect_kw("BY")?;
            if !create.partition_by.is_empty() {
                return Err(self.at_token(Error::invalid("PARTITION BY is given twice"), token));
            }
            create.partition_by = self.partition_by(&create.columns)?;
        } else if self.is_kw("CLUSTER") {
            self.pos += 1;
            self.expect_kw("BY")?;
            create.cluster_by = self.cluster_by()?;
        } else if self.is_kw("COMMENT") {
            let token = self.peek();
            self.pos += 1;
            self.eat_sym("=");
            let comment = self.string("a comment in quotes")?;
            self.once(&mut create.comment, comment, "COMMENT", token)?;
        } else if self.is_kw("ENGINE") {
            let token = self.peek();
            self.pos += 1;
            self.expect_equals()?;
            let engine = self.option_value()?.0;
            let engine = engine.as_text("ENGINE").map_err(|e| self.at_token(e, token))?.to_ascii_uppercase();
            if engine != "ICEBERG" && engine != "FUSE" {
                let error = Error::invalid(format!("option ENGINE is '{engine}'; allowed: ICEBERG"));
                return Err(self.at_token(error, token));
            }
        } else if self.option_name().is_some() {
            let option = self.table_option(&create.options)?;
            create.options.extend(option);
            self.eat_sym(",");
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Parses `(col TYPE …, …)`. Returns a description of an unsupported feature, if it finds one.
    fn column_definitions(&mut self, create: &mut CreateTable) -> Result<Option<String>> {
        self.expect_sym("(")?;
        let (mut unsupported, mut names, mut checks) = (None, HashSet::new(), Vec::new());
        let mut field_options = FieldOptions::default();
        loop {
            if let Some(check) = self.check_constraint()? {
                checks.push(check);
            } else if let Some(what) = self.index_definition() {
                unsupported = Some(what);
                self.skip_to_comma()?;
            } else {
                let token = self.peek();
                let (column, missing) = self.column_definition(&mut checks, &mut field_options)?;
                unsupported = unsupported.or(missing);
                if !names.insert(column.name.to_ascii_lowercase()) {
                    let error = Error::invalid(format!("duplicate column '{}'", column.name));
                    return Err(self.at_token(error, token));
                }
                create.columns.push(column);
            }
            if !self.eat_sym(",") {
                break;
            }
        }
        if !self.is_sym(")") {
            return Err(self.expected("NULL, NOT NULL, DEFAULT, COMMENT, ',' or ')'"));
        }
        self.pos += 1;
        create.checks = checks;
        create.field_options = field_options;
        Ok(unsupported)
    }

    /// `[ASYNC|SYNC] [INVERTED|NGRAM|VECTOR] INDEX name (…)` and constraints other than CHECK.
    fn index_definition(&self) -> Option<String> {
        for kind in ["INVERTED", "NGRAM", "VECTOR", "SPATIAL", "ASYNC", "SYNC"] {
            if self.is_kw(kind)
                && (self.is_kw_at(1, "INDEX") || (self.is_kw_at(2, "INDEX") && kind.ends_with("SYNC")))
            {
                return Some(format!("{kind} INDEX in CREATE TABLE"));
            }
        }
        if let Some(key) = self.key_constraint() {
            return Some(key.into());
        }
        (self.is_kw("CONSTRAINT") && !self.peek_at(2).is_some_and(|t| t.is_sym(",") || t.is_sym(")")))
            .then(|| OTHER_CONSTRAINTS.into())
    }

    /// The kind of the key that is declared here, with or without a name.
    fn key_constraint(&self) -> Option<&'static str> {
        let start = if self.is_kw("CONSTRAINT") { 2 } else { 0 };
        match self.rest().get(start..)? {
            [kind, key, ..] if kind.is_word("PRIMARY") && key.is_word("KEY") => Some("PRIMARY KEY"),
            [kind, key, ..] if kind.is_word("FOREIGN") && key.is_word("KEY") => Some("FOREIGN KEY"),
            [kind, open, ..] if kind.is_word("UNIQUE") && open.is_sym("(") => Some("UNIQUE"),
            _ => None,
        }
    }

    /// Skips to the next `,` or `)` at this depth.
    pub(super) fn skip_to_comma(&mut self) -> Result<()> {
        let mut depth = 0usize;
        while let Some(token) = self.peek() {
            match &token.tok {
                Tok::Sym("(") => depth += 1,
                Tok::Sym(")") if depth == 0 => return Ok(()),
                Tok::Sym(")") => depth -= 1,
                Tok::Sym(",") if depth == 0 => return Ok(()),
                _ => {}
            }
            self.pos += 1;
        }
        Err(self.expected("')'"))
    }

    /// `name TYPE [NULL | NOT NULL] [DEFAULT expr] [COMMENT '…'] [CHECK (…)] [ALIASES (…)] [NULL_IF (…)] [PROVISIONAL]`, the
    /// attributes in any order.
    fn column_definition(
        &mut self,
        checks: &mut Vec<Check>,
        field_options: &mut FieldOptions,
    ) -> Result<(Column, Option<String>)> {
        let (attributes, unsupported) = self.column_attributes(checks, field_options)?;
        let ColumnChange { name, ty, nullable, default, comment } = attributes;
        let Some(ty) = ty else {
            return Err(self.expected(&format!("the type of column '{name}'")));
        };
        let column = Column { id: 0, name, ty, nullable: nullable.unwrap_or(true), default, comment };
        Ok((column, unsupported))
    }

    /// Parses a column definition in which only the name is required.
    fn column_attributes(
        &mut self,
        checks: &mut Vec<Check>,
        field_options: &mut FieldOptions,
    ) -> Result<(ColumnChange, Option<String>)> {
        let name = self.name("the name of a column")?.text;
        let attributes = ["NULL", "NOT", "DEFAULT", "COMMENT", "CHECK", "ALIASES", "NULL_IF"];
        let has_type = !attributes.iter().any(|word| self.is_kw(word));
        let mut ty = None;
        if has_type {
            if self.at_end() || type_extent(self.rest()).is_none() {
                return Err(self.expected(&format!("the type of column '{name}'")));
            }
            let (read, length) = read_type(self.text, self.rest())?;
            self.pos += length;
            ty = Some(read);
        }
        let (mut nullable, mut default, mut comment) = (None, None, None);
        let mut other_names = None;
        let mut null_markers = None;
        let mut unsupported = None;
        loop {
            let token = self.peek();
            if self.eat_kws(&["NOT", "NULL"]) {
                self.once(&mut nullable, false, "NOT NULL", token)?;
            } else if self.eat_kw("NULL") {
                self.once(&mut nullable, true, "NULL", token)?;
            } else if self.eat_kw("DEFAULT") {
                let sql = self.column_default(&name)?;
                self.once(&mut default, sql, "DEFAULT", token)?;
            } else if self.eat_kw("COMMENT") {
                self.eat_sym("=");
                let text = self.string("a comment in quotes")?;
                self.once(&mut comment, text, "COMMENT", token)?;
            } else if let Some(check) = self.check_constraint()? {
                checks.push(check);
            } else if self.eat_kw("ALIASES") {
                let names = self.list_of(|parser| parser.string("the name of a field in single quotes"))?;
                if names.iter().any(String::is_empty) {
                    return Err(self.at_token(Error::invalid("an alias cannot be empty"), token));
                }
                self.once(&mut other_names, names, "ALIASES", token)?;
            } else if self.eat_kw("NULL_IF") {
                self.eat_sym("=");
                let markers = self.list_of(|parser| parser.string("a string in single quotes"))?;
                self.once(&mut null_markers, markers, "NULL_IF", token)?;
            } else if self.eat_kw("PROVISIONAL") {
                if ty != Some(SqlType::String) {
                    let error = Error::invalid(format!("the PROVISIONAL column '{name}' must be VARCHAR"));
                    return Err(self.at_token(error, token));
                }
                field_options.provisional.insert(name.to_lowercase());
            } else if self.eat_kw("CHECK") {
                return Err(self.expected("a condition in parentheses"));
            } else if ["AUTOINCREMENT", "AUTO_INCREMENT", "IDENTITY", "UNIQUE", "PRIMARY", "REFERENCES"]
                .iter()
                .any(|word| self.is_kw(word))
                || (self.is_kw("AS") && self.peek_at(1).is_some_and(|t| t.is_sym("(")))
            {
                let word = self.name("an attribute")?.text.to_ascii_uppercase();
                let word = if word == "PRIMARY" { "PRIMARY KEY" } else { &word };
                unsupported = Some(format!("{word} on a column"));
                self.skip_to_comma_or_end();
            } else {
                break;
            }
        }
        if let Some(names) = other_names {
            field_options.aliases.set(&name, names);
        }
        if let Some(markers) = null_markers {
            field_options.null_markers.set(&name, markers);
        }
        Ok((ColumnChange { name, ty, nullable, default, comment }, unsupported))
    }

    /// After DEFAULT. Returns the rendered expression.
    pub(super) fn column_default(&mut self, column: &str) -> Result<String> {
        let length = default_extent(self.rest());
        if length == 0 {
            return Err(self.expected("an expression"));
        }
        let tokens = self.rest().get(..length).unwrap_or(&[]);
        self.pos += length;
        query::render_default(self.text, tokens, column)
    }

    fn skip_to_comma_or_end(&mut self) {
        if self.skip_to_comma().is_err() {
            self.skip_rest();
        }
    }

    pub(super) fn partition_by(&mut self, columns: &[Column]) -> Result<Vec<PartitionField>> {
        self.expect_sym("(")?;
        let mut fields: Vec<PartitionField> = Vec::new();
        loop {
            let token = self.peek();
            let name = self.name("a column, or year, month, day, hour, bucket, truncate of one")?;
            let (transform, column, column_token) = if !name.quoted && self.eat_sym("(") {
                let transform = match name.text.to_ascii_lowercase().as_str() {
                    "year" | "years" => PartitionTransform::Year,
                    "month" | "months" => PartitionTransform::Month,
                    "day" | "days" => PartitionTransform::Day,
                    "hour" | "hours" => PartitionTransform::Hour,
                    "bucket" => PartitionTransform::Bucket(self.partition_width()?),
                    "truncate" => PartitionTransform::Truncate(self.partition_width()?),
                    other => {
                        let error = Error::invalid(format!("unknown partition transform '{other}'"))
                            .hint("allowed: year, month, day, hour, bucket, truncate");
                        return Err(self.at_token(error, token));
                    }
                };
                let column_token = self.peek();
                let column = self.name("the name of a column")?;
                self.expect_sym(")")?;
                (transform, column, column_token)
            } else {
                (PartitionTransform::Identity, name, token)
            };
            let column = match columns.iter().find(|known| known.name.eq_ignore_ascii_case(&column.text)) {
                Some(known) => known.name.clone(),
                None if columns.is_empty() => column.text,
                None => {
                    let error = Error::invalid(format!("the table has no column '{}'", column.text));
                    return Err(self.at_token(error, column_token));
                }
            };
            let field = PartitionField { column, transform };
            if fields.contains(&field) {
                let error = Error::invalid(format!("duplicate partition field '{field}'"));
                return Err(self.at_token(error, token));
            }
            let known = |known: &&PartitionField| known.column == field.column && known.transform.is_time();
            if let Some(known) = fields.iter().find(known).filter(|_| field.transform.is_time()) {
                let error =
                    Error::invalid(format!("partition field '{field}' cannot be combined with '{known}'"))
                        .hint("keep only the finer one, which implies the other");
                return Err(self.at_token(error, token));
            }
            fields.push(field);
            if !self.eat_sym(",") {
                break;
            }
        }
        self.expect_sym(")")?;
        Ok(fields)
    }

    fn partition_width(&mut self) -> Result<u32> {
        let token = self.peek();
        let width: u32 = self.number("a positive integer")?;
        if width == 0 || width > i32::MAX as u32 {
            return Err(self.at_token(Error::invalid("expected a positive integer"), token));
        }
        self.expect_sym(",")?;
        Ok(width)
    }

    /// Parses `(expr, …)` and returns the text of each expression.
    pub(super) fn expression_texts(&mut self) -> Result<Vec<String>> {
        self.expect_sym("(")?;
        let mut texts = Vec::new();
        loop {
            let from = self.pos;
            self.skip_to_comma()?;
            if self.pos == from {
                return Err(self.expected("an expression"));
            }
            texts.push(self.text_between(from, self.pos).to_owned());
            if !self.eat_sym(",") {
                break;
            }
        }
        self.expect_sym(")")?;
        Ok(texts)
    }

    /// Parses a table option, `NAME = value`. Returns `None` if the option states what is true of every table.
    fn table_option(&mut self, known: &[(String, String)]) -> Result<Option<(String, String)>> {
        let token = self.peek();
        let name = self.name("the name of an option")?.text.to_ascii_uppercase();
        self.expect_equals()?;
        let value_token = self.peek();
        let (value, _) = self.option_value()?;
        if known.iter().any(|(other, _)| other.eq_ignore_ascii_case(&name)) {
            return Err(self.at_token(Error::invalid(format!("option {name} is given twice")), token));
        }
        let Some(spec) = find_option(table::OPTIONS, &name) else {
            let error = Error::invalid(format!("tables have no option {name}"))
                .hint(format!("allowed: {}", names_of(table::OPTIONS).join(", ")));
            return Err(self.at_token(Kind::OptionName.explain(&name, error), token));
        };
        let stored = stored_value(spec, &value).map_err(|error| self.at_token(error, value_token))?;
        if name != table::CHANGE_TRACKING {
            return Ok(Some((name.to_ascii_lowercase(), stored)));
        }
        if stored == "true" {
            return Ok(None);
        }
        let error = Error::not_supported("CHANGE_TRACKING = FALSE")
            .hint("every table tracks its changes; omit the option");
        Err(self.at_token(error, value_token))
    }

    /// After ALTER TABLE.
    pub(super) fn alter_table(&mut self) -> Result<Statement> {
        let if_exists = self.if_exists();
        let table = self.object_ref("the name of a table")?;
        let not_yet = |parser: &mut Self, what: &str| {
            parser.skip_rest();
            Ok(Statement::NotSupportedYet(format!("ALTER TABLE {what}")))
        };
        let constraints = |table, change| {
            Ok(Statement::AlterTableConstraints { table, if_exists, change: Box::new(change) })
        };
        if let Some(action) = self.keyed_action()? {
            return Ok(super::keyed::statement(table, if_exists, action));
        }
        if let Some(statement) = self.alter_layout(&table, if_exists)? {
            return Ok(statement);
        }
        if let Some(statement) = self.swap_or_adopt(&table, if_exists)? {
            return Ok(statement);
        }
        if let Some(change) = self.drop_constraint()? {
            return constraints(table, change);
        }
        if self.eat_kw("ADD") {
            if let Some(check) = self.check_constraint()? {
                return constraints(table, ConstraintChange::Add(check));
            }
            if let Some(key) = self.key_constraint() {
                self.skip_rest();
                return Ok(Statement::NotSupportedYet(key.into()));
            }
            if self.is_kw("CONSTRAINT") || (self.is_kw("ROW") && self.is_kw_at(1, "ACCESS")) {
                return not_yet(self, &format!("ADD with {OTHER_CONSTRAINTS}"));
            }
            self.eat_kw("COLUMN");
            let if_not_exists = self.eat_kws(&["IF", "NOT", "EXISTS"]);
            if let Some(field) = self.new_field()? {
                return Ok(Statement::AlterTableAddField { table, if_exists, if_not_exists, field });
            }
            let mut checks = Vec::new();
            let mut field_options = FieldOptions::default();
            let (column, unsupported) = self.column_definition(&mut checks, &mut field_options)?;
            if let Some(what) = unsupported {
                self.skip_rest();
                return Ok(Statement::NotSupportedYet(what));
            }
            if self.is_kw("FIRST") || self.is_kw("AFTER") {
                return not_yet(self, "ADD COLUMN … FIRST | AFTER: new columns are added at the end");
            }
            if !self.at_end() {
                return Err(self.expected("NULL, NOT NULL, DEFAULT, COMMENT or the end of the statement"));
            }
            if !checks.is_empty() || !field_options.is_empty() {
                return constraints(
                    table,
                    ConstraintChange::AddColumn { column, if_not_exists, checks, field_options },
                );
            }
            return Ok(Statement::AlterTableAddColumn { table, if_exists, if_not_exists, column });
        }
        if self.eat_kws(&["DROP", "MISSING", "FILES"]) {
            return Ok(Statement::AlterTableDropMissingFiles { table, if_exists });
        }
        if self.is_kw("DROP") && !self.is_kw_at(1, "CLUSTER") {
            self.pos += 1;
            self.eat_kw("COLUMN");
            let column = self.name("the name of a column")?.text;
            return Ok(Statement::AlterTableDropColumn { table, if_exists, column });
        }
        if self.eat_kws(&["CLEAR", "LOAD", "HISTORY"]) {
            return Ok(crate::ast::CatalogStatement::ClearLoadHistory { table, if_exists }.into());
        }
        if self.eat_kws(&["RENAME", "TO"]) {
            let to = self.object_ref("the new name of the table")?;
            return Ok(Statement::RenameTable { table, if_exists, to });
        }
        if self.is_kw("RENAME") {
            self.pos += 1;
            self.eat_kw("COLUMN");
            let column = self.name("the name of a column")?.text;
            self.expect_kw("TO")?;
            let to = self.name("the new name of the column")?.text;
            return Ok(Statement::AlterTableRenameColumn { table, if_exists, column, to });
        }
        if self.is_kw("MODIFY") {
            self.pos += 1;
            return self.modify_columns(table, if_exists);
        }
        if self.eat_kws(&["SET", "OPTIONS"]) {
            self.expect_sym("(")?;
            let mut options = Vec::new();
            loop {
                let option = self.table_option(&options)?;
                options.extend(option);
                self.eat_sym(",");
                if self.eat_sym(")") {
                    break;
                }
            }
            return Ok(Statement::AlterTableSetOptions { table, if_exists, options });
        }
        if self.is_kw("ALTER") {
            return self.alter_columns(table, if_exists);
        }
        if self.eat_kws(&["SET", "COMMENT"]) || self.eat_kw("COMMENT") {
            self.eat_sym("=");
            let comment = self.string("a comment in quotes")?;
            return Ok(Statement::AlterTableComment { table, if_exists, comment });
        }
        if self.eat_kw("SET") {
            let mut options = Vec::from_iter(self.table_option(&[])?);
            while self.eat_sym(",") || !self.at_end() {
                let option = self.table_option(&options)?;
                options.extend(option);
            }
            return Ok(Statement::AlterTableSetOptions { table, if_exists, options });
        }
        if self.unset_edition() {
            let options = vec![(table::EDITION.to_owned(), "1".to_owned())];
            return Ok(Statement::AlterTableSetOptions { table, if_exists, options });
        }
        for (words, what) in [
            (&["UNSET"][..], "UNSET OPTIONS"),
            (&["FLASHBACK"], "FLASHBACK"),
            (&["CONNECTION"], "CONNECTION"),
            (&["REFRESH"], "REFRESH"),
        ] {
            if words.iter().enumerate().all(|(i, word)| self.is_kw_at(i, word)) {
                if self.rest().len() == words.len() {
                    self.skip_rest();
                    return Err(self.expected("the rest of ALTER TABLE"));
                }
                return not_yet(self, what);
            }
        }
        Err(self.expected("ADD COLUMN, ADD CONSTRAINT, SET OPTIONS, DROP, RENAME or MODIFY"))
    }

    /// `UNSET [OPTIONS] EDITION`, with or without parentheses, at the end of the statement.
    fn unset_edition(&mut self) -> bool {
        let start = self.pos;
        if self.eat_kw("UNSET") {
            self.eat_kw("OPTIONS");
            let has_parentheses = self.eat_sym("(");
            if self.eat_kw("EDITION") && (!has_parentheses || self.eat_sym(")")) && self.at_end() {
                return true;
            }
        }
        self.pos = start;
        false
    }

    /// After ADD COLUMN: `column.[field.]name type`. Returns `None` if the name has no dot.
    fn new_field(&mut self) -> Result<Option<NewField>> {
        let mut parents = Vec::new();
        while self.peek_at(1).is_some_and(|token| token.is_sym(".")) {
            parents.push(self.name("the name of a column or field")?.text);
            self.pos += 1;
        }
        if parents.is_empty() {
            return Ok(None);
        }
        let (token, mut checks) = (self.peek(), Vec::new());
        let mut field_options = FieldOptions::default();
        let (Column { name, ty, nullable, default, comment, .. }, other) =
            self.column_definition(&mut checks, &mut field_options)?;
        if !nullable
            || !checks.is_empty()
            || !field_options.is_empty()
            || default.or(comment).or(other).is_some()
        {
            return Err(self.at_token(Error::invalid("a nested field takes only a type"), token));
        }
        Ok(Some(NewField { column: parents.remove(0), parents, name, ty }))
    }

    /// After MODIFY: `[COLUMN] name [TYPE] [NULL | NOT NULL] [DEFAULT expr] [COMMENT '…'], …`.
    fn modify_columns(&mut self, table: ObjectRef, if_exists: bool) -> Result<Statement> {
        let mut changes: Vec<ColumnChange> = Vec::new();
        let mut field_options = FieldOptions::default();
        loop {
            self.eat_kw("COLUMN");
            let token = self.peek();
            let mut checks = Vec::new();
            let (change, unsupported) = self.column_attributes(&mut checks, &mut field_options)?;
            if !checks.is_empty() {
                let error =
                    Error::not_supported("CHECK in MODIFY COLUMN").hint("use ALTER TABLE … ADD CHECK (…)");
                return Err(self.at_token(error, token));
            }
            if let Some(what) = unsupported {
                self.skip_rest();
                return Ok(Statement::NotSupportedYet(what));
            }
            if changes.iter().any(|other| other.name.eq_ignore_ascii_case(&change.name)) {
                let error = Error::invalid(format!("duplicate column '{}'", change.name));
                return Err(self.at_token(error, token));
            }
            changes.push(change);
            if !self.eat_sym(",") {
                break;
            }
        }
        if field_options.is_empty() {
            return Ok(Statement::AlterTableModifyColumns { table, if_exists, changes });
        }
        let change =
            Box::new(ConstraintChange::ModifyColumns { changes, field_options, lossy_columns: Vec::new() });
        Ok(Statement::AlterTableConstraints { table, if_exists, change })
    }

    /// `RENAME TABLE [IF EXISTS] a TO b`.
    pub(super) fn rename_table(&mut self) -> Result<Statement> {
        self.pos += 2;
        let if_exists = self.if_exists();
        let table = self.object_ref("the name of a table")?;
        self.expect_kw("TO")?;
        let to = self.object_ref("the new name of the table")?;
        Ok(Statement::RenameTable { table, if_exists, to })
    }

    /// `OPTIMIZE [TABLE] t [COMPACT | PURGE | ALL | REWRITE] [DRY RUN]`.
    pub(super) fn optimize_table(&mut self) -> Result<Statement> {
        self.pos += 1;
        self.eat_kw("TABLE");
        let table = self.object_ref("the name of a table")?;
        if self.eat_kw("REWRITE") {
            return Ok(Statement::RewriteTable { table, dry_run: self.eat_dry_run()? });
        }
        let what = if self.eat_kw("PURGE") {
            OptimizeWhat::Purge
        } else if self.eat_kw("COMPACT") {
            OptimizeWhat::Compact
        } else {
            self.eat_kw("ALL");
            OptimizeWhat::All
        };
        Ok(Statement::OptimizeTable { table, what, dry_run: self.eat_dry_run()? })
    }

    fn eat_dry_run(&mut self) -> Result<bool> {
        let dry_run = self.eat_kw("DRY");
        if dry_run {
            self.expect_kw("RUN")?;
        }
        Ok(dry_run)
    }
}

/// Returns the number of tokens in a DEFAULT expression.
fn default_extent(tokens: &[Token]) -> usize {
    let mut depth = 0usize;
    for (i, token) in tokens.iter().enumerate() {
        match &token.tok {
            Tok::Sym("(" | "[" | "{") => depth += 1,
            Tok::Sym(")" | "]" | "}") if depth == 0 => return i,
            Tok::Sym(")" | "]" | "}") => depth -= 1,
            Tok::Sym(",") if depth == 0 => return i,
            Tok::Word(word) if depth == 0 && i > 0 => {
                let next_is_null = tokens.get(i + 1).is_some_and(|next| next.is_word("NULL"));
                if word.eq_ignore_ascii_case("COMMENT")
                    || word.eq_ignore_ascii_case("NULL")
                    || (word.eq_ignore_ascii_case("NOT") && next_is_null)
                    || word.eq_ignore_ascii_case("CHECK")
                    || word.eq_ignore_ascii_case("ALIASES")
                    || word.eq_ignore_ascii_case("NULL_IF")
                    || word.eq_ignore_ascii_case("PROVISIONAL")
                    || word.eq_ignore_ascii_case("CONSTRAINT")
                    || word.eq_ignore_ascii_case("FIRST")
                    || word.eq_ignore_ascii_case("AFTER")
                {
                    return i;
                }
            }
            _ => {}
        }
    }
    tokens.len()
}

/// The value of a table option as it is stored. The coordinator checks its range.
fn stored_value(spec: &OptionSpec, value: &OptionValue) -> Result<String> {
    Ok(match spec.value_type {
        ValueType::Bool => value.as_bool(spec.name)?.to_string(),
        ValueType::Number { .. } | ValueType::Size { .. } => value.as_u64(spec.name)?.to_string(),
        ValueType::Keyword(_) => value.as_text(spec.name)?.to_ascii_lowercase().replace('-', "_"),
        _ => value.as_text(spec.name)?.to_owned(),
    })
}
