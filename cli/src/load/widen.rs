//! Suggests the ALTER TABLE that makes a table's columns fit the files of a failed load. Changes nothing.

use stevedore_sql::Statement;
use stevedore_sql::load::FormatOptions;
use stevedore_sql::load::plan::{Depth, Files, Server, infer_columns, modify_statement, table_definition};
use stevedore_sql::quote;
use stevedore_types::Error;
use stevedore_types::diagnostic::Code;
use stevedore_types::merged_type::{MAX_DIGITS, merged};
use stevedore_types::schema::{converts_to, widens_to};
use stevedore_types::sql_type::SqlType;

use super::Column;
use super::remote::Remote;

/// DOUBLE holds every integer up to this magnitude.
const MAX_EXACT_INTEGER: u64 = 1 << 53;
/// The scale for fractions of unknown length. It leaves room for any BIGINT.
const WIDE_SCALE: u8 = 18;

pub(super) struct Widening<'a> {
    pub(super) server: &'a Remote<'a>,
    /// The table, as a SQL name.
    pub(super) table: &'a str,
    pub(super) known: &'a [Column],
    pub(super) files: &'a Files,
    pub(super) format: &'a FormatOptions,
}

impl Widening<'_> {
    /// Returns `None` unless `error` is about a value that a wider type would hold, and names no other remedy.
    pub(super) async fn hint(&self, error: &Error) -> Option<String> {
        let found =
            error.diagnostic().filter(|found| found.code == Code::INVALID_VALUE && found.option.is_none())?;
        let failed = self.known.iter().find(|column| Some(&column.name) == found.column.as_ref())?;
        let file = error.file()?;
        let files = self.server.scratch.reopen(self.files).await.ok()?;
        // Reading every file to its end would delay the error too much.
        let whole = infer_columns(self.server, &files.only([file]), self.format, Depth::Whole).await;
        let sampled = infer_columns(self.server, &files, self.format, Depth::Quick).await;
        let (whole, sampled) = (whole.unwrap_or_default(), sampled.unwrap_or_default());
        let definition = table_definition(self.server, self.table).await;
        let partitions = match definition.and_then(|sql| stevedore_sql::parse(&sql)) {
            Ok(Statement::CreateTable(table)) => table.partition_by,
            _ => Vec::new(),
        };
        let mut changed = Vec::new();
        for (position, column) in self.known.iter().enumerate() {
            let inferred = |columns: &[Column]| {
                let found = match self.format.kind.is_delimited() && !self.format.has_header() {
                    true => columns.get(position),
                    false => columns.iter().find(|other| other.has_name(&column.name)),
                };
                SqlType::parse(&found?.ty).ok()
            };
            // Inference also returns VARCHAR for a column without values.
            let whole = match inferred(&whole) {
                Some(SqlType::String) if column != failed => None,
                ty => ty,
            };
            let sampled = inferred(&sampled).filter(|ty| *ty != SqlType::String);
            let new = merged(whole.clone(), sampled).filter(|ty| *ty != SqlType::String).or(whole);
            let (Ok(old), Some(new)) = (SqlType::parse(&column.ty), new) else { continue };
            if old == new || (column != failed && !truncates(&old, &new)) {
                continue;
            }
            let mut ty = wider(&old, &new);
            if ty == SqlType::Float64 && old.is_integer() && self.has_large_integers(column).await {
                ty = SqlType::Decimal(MAX_DIGITS, WIDE_SCALE);
            }
            if !widens_to(&old, &ty) && partitions.iter().any(|field| field.column == column.name) {
                return Some(format!(
                    "column '{}' would need the type {ty}, but the table is partitioned by it; if the value is \
                     correct, load all files into a new table",
                    column.name
                ));
            }
            let is_possible = ty != old && (widens_to(&old, &ty) || converts_to(&old, &ty));
            changed.extend(is_possible.then(|| Column { name: column.name.clone(), ty: ty.to_string() }));
        }
        let statement = modify_statement(self.table, &changed);
        changed
            .iter()
            .any(|column| column.name == failed.name)
            .then(|| format!("if the value is correct, run this statement and load again: {statement}"))
    }

    async fn has_large_integers(&self, column: &Column) -> bool {
        let (name, table) = (quote::name(&column.name), self.table);
        let sql = format!(
            "SELECT 1 FROM {table} WHERE {name} > {MAX_EXACT_INTEGER} OR {name} < -{MAX_EXACT_INTEGER} LIMIT 1"
        );
        self.server.query(sql).await.is_ok_and(|rows| !rows.is_empty())
    }
}

/// Whether `old` has no place for the fractions or times of day of `new`.
fn truncates(old: &SqlType, new: &SqlType) -> bool {
    match (old, new) {
        (SqlType::Date, SqlType::Timestamp) => true,
        _ => old.is_integer() && new.is_numeric() && !new.is_integer(),
    }
}

/// A type for the values of both, given that some values of `new` do not fit `old`.
fn wider(old: &SqlType, new: &SqlType) -> SqlType {
    let both = match (old, new) {
        // An exact column stays exact.
        (SqlType::Decimal(..), SqlType::Float64) => {
            merged(Some(old.clone()), Some(SqlType::Decimal(MAX_DIGITS, WIDE_SCALE)))
        }
        _ => merged(Some(old.clone()), Some(new.clone())),
    };
    both.filter(|both| both != old).unwrap_or(SqlType::String)
}
