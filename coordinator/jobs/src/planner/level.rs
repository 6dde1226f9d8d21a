//! The feature level that coordinators must support so that any leader can execute a job's plan.

use stevedore_cluster::null_order;
use stevedore_tables::stores::SourcePlan;
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::{plan_options, scan_optimizations};

use super::plan::{CopyPlan, JobPlan, MutationPlan, QueryPlan, RelationTarget, SchemaQuestion};

pub fn of_plan(plan: &JobPlan) -> u32 {
    of_options(plan)
        .max(plan_options::level(plan.settings()))
        .max(scan_optimizations::level(plan.settings().get(scan_optimizations::SETTING)))
        .max(null_order::level(plan.settings().get(null_order::SETTING)))
}

fn of_options(plan: &JobPlan) -> u32 {
    match plan {
        JobPlan::Copy(plan) => {
            let CopyPlan { source, format, lossless, .. } = &**plan;
            of_source(source).max(format.level()).max(u32::from(*lossless))
        }
        JobPlan::Query(plan) => of_query(plan),
        JobPlan::Unload(plan) => of_query(&plan.query).max(plan.format.unload_level()),
        JobPlan::Mutation(plan) => {
            let MutationPlan { query, rewritten, .. } = &**plan;
            of_query(query).max(u32::from(!rewritten.is_empty()))
        }
        JobPlan::Ingest(_) => 0,
        JobPlan::ColumnRewrite(plan) if !plan.added.is_empty() => 7,
        JobPlan::Revert(_) | JobPlan::ColumnRewrite(_) => 2,
        JobPlan::Keyed(_, keyed) if keyed.follows_all_rows() || keyed.new_columns.is_some() => 5,
        JobPlan::Keyed(_, keyed) if keyed.unchanged_value.is_some() => 4,
        JobPlan::RevertDeliveries(..) | JobPlan::Keyed(..) => 3,
    }
}

fn of_source(source: &SourcePlan) -> u32 {
    u32::from(source.folder_columns.is_some())
}

fn of_query(plan: &QueryPlan) -> u32 {
    let of_format = |format: &Option<Box<FileFormat>>| format.as_ref().map_or(1, |format| format.level());
    let of_target = |target: &RelationTarget| match target {
        RelationTarget::Stage { source, format } => of_source(source).max(of_format(format)),
        RelationTarget::Schema { source, format, question } => {
            let question = match question {
                SchemaQuestion::InferSchema { .. } | SchemaQuestion::InspectParquet => 0,
                SchemaQuestion::InferFormat { .. } => 1,
            };
            question.max(of_source(source)).max(of_format(format))
        }
        RelationTarget::ExternalTable { .. } => 2,
        RelationTarget::Table { .. } | RelationTarget::Stream { .. } | RelationTarget::Rows(_) => 0,
    };
    plan.relations.iter().map(|relation| of_target(&relation.target)).max().unwrap_or_default()
}

/// Gives a plan the level 0 defaults, unless the statement overrides them: directories do not become columns, and files
/// without a format are read as Parquet.
pub fn downgrade_to_level_0(plan: &mut JobPlan) {
    let query = match plan {
        JobPlan::Copy(plan) => {
            plan.source.folder_columns = None;
            return;
        }
        JobPlan::Query(plan) => plan,
        JobPlan::Unload(plan) => &mut plan.query,
        JobPlan::Mutation(plan) | JobPlan::Keyed(plan, _) => &mut plan.query,
        JobPlan::Ingest(_)
        | JobPlan::Revert(_)
        | JobPlan::RevertDeliveries(..)
        | JobPlan::ColumnRewrite(_) => return,
    };
    for relation in &mut query.relations {
        if let RelationTarget::Stage { source, format } | RelationTarget::Schema { source, format, .. } =
            &mut relation.target
        {
            source.folder_columns = None;
            format.get_or_insert_with(|| Box::new(FileFormat::defaults(FormatKind::Parquet)));
        }
    }
}
