//! Schema evolution for statements: whether a COPY adds columns, and which ones, before it runs.

use stevedore_detect::remembered::has_header;
use stevedore_jobs::planner::plan::EvolutionPlan;
use stevedore_parser::ast::{CopyInto, CopyOptions, CopySource, TransformItem};
use stevedore_state::catalog::Table;
use stevedore_tables::committer::options::{LOAD_FORMAT, takes_new_columns};
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::FileFormat;
use stevedore_types::schema::TableSchema;
use stevedore_types::{Error, Result};

/// Whether a column that is appended to the table is loaded from the field of its name.
pub(super) fn takes_appended_columns(copy: &CopyInto) -> bool {
    let ends_with_star = match &copy.source {
        CopySource::Location(_) => true,
        CopySource::Transform(transform) => {
            transform.items.as_ref().is_none_or(|items| items.last().is_some_and(TransformItem::is_star))
        }
    };
    ends_with_star && copy.columns.is_none()
}

/// Whether a COPY has a SELECT that holds a file for a new field, and would load that field into a new column.
pub(super) fn has_open_select(copy: &CopyInto, schema: &TableSchema, options: &CopyOptions) -> bool {
    let CopySource::Transform(transform) = &copy.source else { return false };
    let on_warning = options.rules().on_warning;
    // A field that only an expression reads is not meant to become a column.
    let is_known = |name: &String| name.starts_with("metadata$") || schema.column(name).is_some();
    on_warning.applies_to(&Code::UNMATCHED_FIELDS)
        && takes_appended_columns(copy)
        && transform.positions.is_empty()
        && transform.columns.iter().all(is_known)
}

/// Whether only the lack of a stated header keeps a COPY from adding columns.
pub(super) fn awaits_header(table: &Table, copy: &CopyInto, format: &FileFormat) -> bool {
    takes_new_columns(&table.options)
        && format.is_positional()
        && copy.columns.is_none()
        && !table.options.get(LOAD_FORMAT).is_some_and(|remembered| has_header(remembered))
}

/// How a COPY finds the columns to add; `None` if it does not change the table's schema.
///
/// # Errors
/// Invalid input for SCHEMA_EVOLUTION in a statement that adds no columns.
pub(crate) fn evolution_plan(
    table: &Table,
    copy: &CopyInto,
    format: &FileFormat,
    has_open_select: bool,
) -> Result<Option<EvolutionPlan>> {
    let obstacle = if matches!(copy.source, CopySource::Transform(_)) && !has_open_select {
        Some((
            "a transform already determines which columns are loaded".to_owned(),
            "load the files without a SELECT",
        ))
    } else if copy.columns.is_some() {
        Some(("the statement has a column list".to_owned(), "omit the column list to load all columns"))
    } else if format.is_positional() {
        Some((
            format!("the columns of {} files have no names", format.kind),
            "PARSE_HEADER = TRUE in the file format reads them from the first line",
        ))
    } else if !takes_new_columns(&table.options) {
        Some((
            format!("schema evolution is not enabled for table '{}'", table.name),
            "ALTER TABLE … SET OPTIONS (ENABLE_SCHEMA_EVOLUTION = true) enables it",
        ))
    } else {
        None
    };
    let is_said = copy.options.schema_evolution.is_some();
    if let Some((obstacle, hint)) = obstacle {
        return match is_said {
            true => {
                Err(Error::invalid(format!("the option SCHEMA_EVOLUTION is not allowed here: {obstacle}"))
                    .hint(hint))
            }
            false => Ok(None),
        };
    }
    Ok(Some(EvolutionPlan::ALL_RECORDS))
}
