//! Plans a load from the files and their format: the table to create and the COPY to run.
//!
//! Takes the user's options, the files and the table's current columns. Returns the columns of the new table, if one is needed,
//! and the COPY INTO statement. Changes nothing except [`Scratch`].
//!
//! The server reads the files with `infer_schema`. Types are inferred from the first records of each file, so the COPY uses
//! LOSSLESS. If a cast would alter a later value, the COPY fails and the types are inferred from all records
//! ([`Depth::Whole`]).

use stevedore_sql::load::{FormatOptions, check_new_columns};
use stevedore_sql::quote;
use stevedore_types::Result;

use super::changes::ChangeRule;
use super::column_types::ColumnTypes;
use super::files::Files;
use super::scratch::Scratch;
use super::{Column, Load, rows_of};

/// A limit on records and files that is never reached.
const ALL: u64 = 1 << 40;

/// How much of each text file is read to infer the types of a new table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    /// The first records.
    Sample,
    /// All records.
    Whole,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Plan {
    /// The column list for CREATE TABLE, or `None` if the table exists.
    pub(super) new_columns: Option<String>,
    /// Whether the types in `new_columns` were inferred from a sample.
    pub(super) is_sampled: bool,
    /// The complete COPY INTO statement.
    pub(super) copy: String,
    pub(super) files: Files,
    /// The options of `copy` that determine which rows it rejects.
    pub(super) read_options: String,
}

/// Plans the load of `files` into `table`, which is a SQL name. `known` holds the table's columns, or `None` if it does not
/// exist.
pub(super) async fn plan(
    scratch: &Scratch<'_>,
    load: &Load,
    (files, format): (&Files, &FormatOptions),
    table: &str,
    (known, mut depth): (Option<&[Column]>, Depth),
) -> Result<Plan> {
    let kind = format.kind;
    let new_columns = match known {
        None => {
            let types = ColumnTypes::parse(&load.types)?;
            let mut columns = infer_columns(scratch, files, format, depth).await?;
            // A field may first appear beyond the sample.
            if depth == Depth::Sample && kind.is_json() && !types.are_all_in(&columns) {
                depth = Depth::Whole;
                columns = infer_columns(scratch, files, format, depth).await?;
            }
            let columns = types.apply(columns)?;
            check_new_columns(&columns, &files.shown)?;
            Some(Column::in_sql(&columns))
        }
        Some(_) => None,
    };
    let on_error = match &load.on_error {
        Some(mode) => format!(" ON_ERROR = {}", quote::literal(mode)),
        None => String::new(),
    };
    // For self-describing files, a new table has exactly their types, so LOSSLESS is not needed.
    let lossless =
        if kind.is_text() || known.is_some() || !load.types.is_empty() { " LOSSLESS = TRUE" } else { "" };
    let late_fields = super::late_fields::option(format, new_columns.is_some() && depth == Depth::Sample);
    let read_options = format!("FILE_FORMAT = ({}{late_fields}){on_error}{lossless}", format.in_sql());
    let copy =
        format!("COPY INTO {table} FROM {} {read_options}{}", files.in_copy(), ChangeRule::of(load).in_sql());
    Ok(Plan {
        is_sampled: new_columns.is_some() && kind.is_text() && depth == Depth::Sample,
        new_columns,
        copy,
        files: files.clone(),
        read_options,
    })
}

/// Infers the columns of the files in the given format.
pub(super) async fn infer_columns(
    scratch: &Scratch<'_>,
    files: &Files,
    format: &FormatOptions,
    depth: Depth,
) -> Result<Vec<Column>> {
    let mut arguments = files.in_function();
    if depth == Depth::Whole {
        arguments.push_str(&format!(", max_records_per_file => {ALL}, max_file_count => {ALL}"));
    }
    let sql = |format: &str| {
        format!(
            "SELECT column_name, type FROM infer_schema({arguments}, file_format => {format}) ORDER BY order_id"
        )
    };
    let batches = scratch.query_with_format(&format.in_sql(), sql).await;
    rows_of(&batches.map_err(|error| files.query_error(error))?).map(Column::list)
}
