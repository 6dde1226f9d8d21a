//! ALTER TABLE … ALTER COLUMN, the standard spelling of MODIFY COLUMN.

use stevedore_types::schema::ColumnChange;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use crate::ast::{ConstraintChange, ObjectRef, Statement};
use crate::syntax::{Parser, read_type};

const ACTIONS: &str = "SET DATA TYPE, SET NOT NULL, DROP NOT NULL, SET DEFAULT or COMMENT";

impl Parser<'_> {
    /// `ALTER [COLUMN] name action, …`. Several actions may name the same column.
    pub(super) fn alter_columns(&mut self, table: ObjectRef, if_exists: bool) -> Result<Statement> {
        let mut changes: Vec<ColumnChange> = Vec::new();
        let mut lossy_columns = Vec::new();
        loop {
            self.eat_kw("ALTER");
            self.eat_kw("COLUMN");
            let name = self.name("the name of a column")?.text;
            let mut change = match changes.iter().position(|known| known.name.eq_ignore_ascii_case(&name)) {
                Some(index) => changes.remove(index),
                None => ColumnChange { name, ty: None, nullable: None, default: None, comment: None },
            };
            self.column_action(&mut change, &mut lossy_columns)?;
            changes.push(change);
            if !self.eat_sym(",") {
                break;
            }
        }
        if lossy_columns.is_empty() {
            return Ok(Statement::AlterTableModifyColumns { table, if_exists, changes });
        }
        let change = ConstraintChange::ModifyColumns {
            changes,
            field_options: FieldOptions::default(),
            lossy_columns,
        };
        Ok(Statement::AlterTableConstraints { table, if_exists, change: Box::new(change) })
    }

    fn column_action(&mut self, change: &mut ColumnChange, lossy_columns: &mut Vec<String>) -> Result<()> {
        let token = self.peek();
        if self.eat_kws(&["SET", "DATA", "TYPE"]) || self.eat_kw("TYPE") {
            let ty = self.altered_type()?;
            if self.eat_kw("USING") {
                self.expect_plain_cast(&change.name, &ty)?;
                lossy_columns.push(change.name.clone());
            }
            self.once(&mut change.ty, ty, "TYPE", token)
        } else if self.eat_kws(&["SET", "NOT", "NULL"]) {
            self.once(&mut change.nullable, false, "NOT NULL", token)
        } else if self.eat_kws(&["DROP", "NOT", "NULL"]) {
            self.once(&mut change.nullable, true, "NOT NULL", token)
        } else if self.eat_kws(&["SET", "DEFAULT"]) {
            let default = self.column_default(&change.name)?;
            self.once(&mut change.default, default, "DEFAULT", token)
        } else if self.eat_kw("COMMENT") {
            let comment = self.string("a comment in quotes")?;
            self.once(&mut change.comment, comment, "COMMENT", token)
        } else {
            Err(self.expected(ACTIONS))
        }
    }

    fn altered_type(&mut self) -> Result<SqlType> {
        let (ty, length) = read_type(self.text, self.rest()).map_err(|error| self.at_token(error, None))?;
        self.pos += length;
        Ok(ty)
    }

    /// `column::type` or `CAST(column AS type)`, up to the end of the action.
    fn expect_plain_cast(&mut self, column: &str, ty: &SqlType) -> Result<()> {
        let token = self.peek();
        let is_call = self.is_kw("CAST") && self.peek_at(1).is_some_and(|next| next.is_sym("("));
        if is_call {
            self.pos += 2;
        }
        let is_column = self.name("a column").is_ok_and(|name| name.text.eq_ignore_ascii_case(column));
        let has_operator = if is_call { self.eat_kw("AS") } else { self.eat_sym("::") };
        let is_cast = is_column && has_operator && self.altered_type().is_ok_and(|target| target == *ty);
        let is_closed = !is_call || self.eat_sym(")");
        if is_cast && is_closed && (self.at_end() || self.is_sym(",")) {
            return Ok(());
        }
        let error = Error::not_supported("USING with anything but a cast of the column to its new type")
            .hint("correct the values with UPDATE, consume the table's streams, and then change the type");
        Err(self.at_token(error, token))
    }
}
