//! Read-only requests to workers about the files of a COPY.

use iceberg::spec::TableMetadata;
use stevedore_proto::v1;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::Result;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::schema::Column;

use super::copy_files::{copy_files, file_task};
use super::plan::{CopyPlan, EvolutionPlan};
use super::relations::INFERRED_RECORDS;
use super::spec::table_target;

/// What to report about the files of a COPY that is not executed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyQuestion {
    /// The rows that it would reject.
    Errors,
    /// The rows that it would load, with an optional limit.
    Rows(Option<u64>),
    /// Where its columns come from.
    Columns,
    /// The rows that it would reject, as a rejects table would receive them.
    Rejects,
    /// The files whose paths its WHERE excludes.
    UnwantedFiles,
}

/// Builds a read-only worker request about the files of a COPY. `columns` are the new columns that the COPY would add.
///
/// # Errors
/// The table has a schema that the SQL dialect cannot represent.
pub fn copy_check(
    source: &ResolvedSource,
    metadata: &TableMetadata,
    table_name: &str,
    plan: &CopyPlan,
    files: &[FileEntry],
    columns: &[Column],
    question: CopyQuestion,
) -> Result<v1::QuerySpec> {
    let field_ids = if plan.evolution.is_some() { &Vec::new() } else { &plan.field_ids };
    let schema = metadata.current_schema();
    let (kind, rows) = match question {
        CopyQuestion::Errors | CopyQuestion::Rejects => (v1::CopyCheckKind::CheckErrors, 0),
        CopyQuestion::Rows(max) => (v1::CopyCheckKind::CheckRows, max.unwrap_or(0)),
        CopyQuestion::UnwantedFiles => (v1::CopyCheckKind::CheckUnwantedFiles, 0),
        CopyQuestion::Columns => (v1::CopyCheckKind::CheckColumns, 0),
    };
    let rejects = (question == CopyQuestion::Rejects).then(v1::Rejects::default);
    let check = v1::CopyCheck {
        copy: Some(v1::CopySource { rejects, ..copy_files(source, plan, tasks_of(source, files))? }),
        target: Some(table_target(metadata, schema, columns, table_name, field_ids)?),
        kind: kind.into(),
        rows,
        max_records_per_file: INFERRED_RECORDS,
        max_records: 0,
    };
    Ok(check_spec(plan, check))
}

/// Builds the request for the [profile](stevedore_types::drift::Profile) of a file. Its other arguments are those of [`copy_check`].
pub fn file_profile(
    source: &ResolvedSource,
    metadata: &TableMetadata,
    table_name: &str,
    plan: &CopyPlan,
    file: &FileEntry,
    columns: &[Column],
    with_fields: bool,
) -> Result<v1::QuerySpec> {
    // Only then is every bad row described.
    let question = CopyQuestion::Rejects;
    let mut spec =
        copy_check(source, metadata, table_name, plan, std::slice::from_ref(file), columns, question)?;
    PlanOptions { wants_profile: true, ..PlanOptions::default() }.add_to(&mut spec.settings);
    if let Some(check) = &mut spec.check {
        check.max_records_per_file = if with_fields { u64::MAX } else { 0 };
        check.copy.iter_mut().for_each(|copy| copy.skips_unreadable = true);
    }
    Ok(spec)
}

/// Builds the request for the columns of some files.
///
/// # Errors
/// Internal if the format cannot be encoded.
pub fn file_columns(
    source: &ResolvedSource,
    plan: &CopyPlan,
    evolution: &EvolutionPlan,
    files: &[FileEntry],
) -> Result<v1::QuerySpec> {
    let check = v1::CopyCheck {
        copy: Some(copy_files(source, plan, tasks_of(source, files))?),
        target: None,
        kind: v1::CopyCheckKind::CheckFileColumns.into(),
        rows: 0,
        max_records_per_file: evolution.sample_records_per_file,
        max_records: evolution.sample_total_records,
    };
    Ok(check_spec(plan, check))
}

fn tasks_of(source: &ResolvedSource, files: &[FileEntry]) -> Vec<v1::FileTask> {
    let task = |(file, index): (&FileEntry, u32)| {
        file_task(index, &file.path, source.name_of(&file.path), &file.version)
    };
    files.iter().zip(0..).map(task).collect()
}

fn check_spec(plan: &CopyPlan, check: v1::CopyCheck) -> v1::QuerySpec {
    v1::QuerySpec {
        settings: plan.settings.clone().into_iter().collect(),
        traceparent: plan.traceparent.clone().unwrap_or_default(),
        check: Some(check),
        ..v1::QuerySpec::default()
    }
}
