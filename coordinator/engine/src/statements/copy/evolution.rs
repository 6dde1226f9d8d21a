//! Schema evolution for statements: whether a COPY adds columns, and which ones, before it runs.

use stevedore_jobs::planner::plan::EvolutionPlan;
use stevedore_parser::ast::{CopyInto, CopyOptions, CopySource};
use stevedore_state::catalog::Table;
use stevedore_tables::committer::options::takes_new_columns;
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, Result};

/// How a COPY finds the columns to add; `None` if it does not change the table's schema.
///
/// # Errors
/// Invalid input for SCHEMA_EVOLUTION in a statement that adds no columns, or finds them without sampling.
pub(crate) fn evolution_plan(
    table: &Table,
    copy: &CopyInto,
    format: &FileFormat,
    options: &CopyOptions,
) -> Result<Option<EvolutionPlan>> {
    let by_place = format.kind.is_delimited() && !format.parse_header;
    let obstacle = if matches!(copy.source, CopySource::Transform(_)) {
        Some((
            "a transform already determines which columns are loaded".to_owned(),
            "load the files without a SELECT",
        ))
    } else if copy.columns.is_some() {
        Some(("the statement has a column list".to_owned(), "omit the column list to load all columns"))
    } else if by_place {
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
    if is_said && !format.kind.is_json() {
        return Err(Error::invalid(format!(
            "the option SCHEMA_EVOLUTION controls the sampling of NDJSON and JSON files; all {} files are examined",
            format.kind
        ))
        .hint("omit the option"));
    }
    // A type that fits only a sample would hold the file that has brought the column.
    if options.rules().is_strict() && options.schema_evolution.is_none() {
        return Ok(Some(EvolutionPlan::ALL_RECORDS));
    }
    let sample = options.schema_evolution();
    Ok(Some(EvolutionPlan {
        sample_files: sample.files(),
        sample_records_per_file: sample.records_per_file(),
        sample_total_records: sample.total_records(),
    }))
}
