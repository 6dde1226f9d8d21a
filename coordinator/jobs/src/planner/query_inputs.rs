//! What the query of an INSERT or CREATE TABLE AS reads, so that its table remembers where its rows are from.

use stevedore_state::command::Command;
use stevedore_state::jobs::JobSpec;
use stevedore_state::rebuilds::{FileSet, QueryInputs, RebuildCommand};
use stevedore_tables::context::Context;
use stevedore_tables::stores::{ResolvedSource, SourcePlan};
use stevedore_types::Result;
use stevedore_types::ids::JobId;

use super::plan::{JobPlan, QueryPlan, RelationTarget};

/// These limits keep the command small. Inputs beyond them are not recorded.
const MAX_TABLES: usize = 16;
const MAX_FILE_SETS: usize = 4;
const MAX_FILE_SET_BYTES: usize = 2_048;

/// The command that creates the job of such a statement.
pub async fn create_job_command(context: &Context, job: JobId, spec: JobSpec) -> Result<Command> {
    let mut inputs = QueryInputs::default();
    if let JobPlan::Query(plan) = JobPlan::of(context, &spec).await? {
        inputs = read_inputs(context, &spec, &plan).await?;
    }
    if inputs == QueryInputs::default() {
        return Ok(Command::CreateQueryJob { job, spec });
    }
    Ok(Command::Rebuild(RebuildCommand::CreateCopyingJob { job, spec: Box::new(spec), inputs }))
}

pub fn file_set(plan: &SourcePlan, source: &ResolvedSource) -> FileSet {
    FileSet {
        store: source.identity.clone(),
        prefix: source.prefix.clone(),
        pattern: plan.pattern.clone(),
        names: plan.files.clone(),
    }
}

async fn read_inputs(context: &Context, spec: &JobSpec, plan: &QueryPlan) -> Result<QueryInputs> {
    let mut inputs = QueryInputs { replaces_rows: plan.overwrite, ..QueryInputs::default() };
    let mut versions = Vec::new();
    let mut reads_only_current_tables = true;
    for relation in &plan.relations {
        match &relation.target {
            RelationTarget::Table { table, .. } if Some(*table) == spec.table => inputs.replaces_rows = false,
            RelationTarget::Table { table, metadata_location, snapshot_id, .. } => {
                if !inputs.tables.contains(table) && inputs.tables.len() < MAX_TABLES {
                    inputs.tables.push(*table);
                }
                versions.push(metadata_location);
                reads_only_current_tables &= snapshot_id.is_none();
            }
            RelationTarget::Stage { source, .. } => {
                let files = file_set(source, &context.stores.resolve(&*context.replica.local(), source)?);
                if inputs.files.len() < MAX_FILE_SETS && text_bytes(&files) <= MAX_FILE_SET_BYTES {
                    inputs.files.push(files);
                }
                reads_only_current_tables = false;
            }
            RelationTarget::ExternalTable { .. }
            | RelationTarget::Stream { .. }
            | RelationTarget::Schema { .. }
            | RelationTarget::Rows(_) => reads_only_current_tables = false,
        }
    }
    versions.dedup();
    if reads_only_current_tables && let [location] = versions.as_slice() {
        inputs.sole_snapshot = context.committer.head(location).await?.current_snapshot_id();
    }
    Ok(inputs)
}

fn text_bytes(files: &FileSet) -> usize {
    let texts = files.names.iter().flatten().chain(&files.pattern).chain([&files.prefix]);
    texts.map(|text| text.len() + 3).sum()
}
