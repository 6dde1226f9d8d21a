//! Schema evolution as statements see it: whether a COPY brings columns, and which, before it runs.

use stevedore_sql::ast::{CopyInto, CopyOptions, CopySource};
use stevedore_state::catalog::Table;
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, Result};

use crate::jobs::planner::plan::EvolutionPlan;
use crate::tables::committer::options::takes_new_columns;

/// How the columns are found that a COPY brings; `None`: it takes the table as it is.
///
/// # Errors
/// Invalid input for SCHEMA_EVOLUTION in a statement that brings none, or finds them otherwise.
pub(crate) fn evolution_plan(
    table: &Table,
    copy: &CopyInto,
    format: &FileFormat,
    options: &CopyOptions,
) -> Result<Option<EvolutionPlan>> {
    let by_place = format.kind.is_delimited() && !format.parse_header;
    let obstacle = if matches!(copy.source, CopySource::Transform(_)) {
        Some(("a transform says itself which columns it loads".to_owned(), "load the files without a SELECT"))
    } else if copy.columns.is_some() {
        Some((
            "the statement names the columns that it loads".to_owned(),
            "leave the list of columns out to load all of them",
        ))
    } else if by_place {
        Some((
            format!("the columns of {} files have no names", format.kind),
            "PARSE_HEADER = TRUE in the file format takes them from the first line",
        ))
    } else if !takes_new_columns(&table.options) {
        Some((
            format!("table '{}' takes no new columns", table.name),
            "ALTER TABLE … SET OPTIONS (ENABLE_SCHEMA_EVOLUTION = true) lets it",
        ))
    } else {
        None
    };
    let is_said = copy.options.schema_evolution.is_some();
    if let Some((obstacle, hint)) = obstacle {
        return match is_said {
            true => Err(Error::invalid(format!("the option SCHEMA_EVOLUTION does not go here: {obstacle}"))
                .hint(hint)),
            false => Ok(None),
        };
    }
    if is_said && !format.kind.is_json() {
        return Err(Error::invalid(format!(
            "the option SCHEMA_EVOLUTION says how much of NDJSON and JSON files is looked at; all {} files are",
            format.kind
        ))
        .hint("leave the option out"));
    }
    let sample = options.schema_evolution();
    Ok(Some(EvolutionPlan {
        sample_files: sample.files(),
        sample_records_per_file: sample.records_per_file(),
        sample_total_records: sample.total_records(),
    }))
}
