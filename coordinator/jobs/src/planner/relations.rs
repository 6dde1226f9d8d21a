//! Builds the worker messages for queries and the relations that they refer to.

use stevedore_proto::v1;
use stevedore_state::catalog;
use stevedore_state::view::ReadView;
use stevedore_tables::external::{self, ExternalTable};
use stevedore_tables::stores::{LocationPlan, ResolvedSource, SourcePlan, Stores, access_of};
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, ErrorKind, Result};

use super::copy_files::{file_task, format_json};
use super::plan::{QueryPlan, RelationPlan, RelationTarget, SchemaQuestion};
use super::shared_listing::first_files;

/// The maximum number of files that one query may read from stages.
pub(crate) const MAX_QUERY_FILES: usize = 100_000;

/// The default number of text files that infer_schema inspects.
const INFERRED_TEXT_FILES: usize = 64;
/// The default number of records per text file that infer_schema inspects.
pub(super) const INFERRED_RECORDS: u64 = 1_000;
/// The default number of files whose format is detected.
const SAMPLED_FILES: usize = 4;

/// Builds the worker message for a query.
pub(crate) async fn query_source(
    view: &dyn ReadView,
    stores: &Stores,
    plan: &QueryPlan,
) -> Result<v1::QuerySpec> {
    let mut relations = Vec::with_capacity(plan.relations.len());
    for planned in &plan.relations {
        relations.push(relation(view, stores, planned).await?);
    }
    Ok(v1::QuerySpec {
        sql: plan.sql.clone(),
        relations,
        settings: plan.settings.clone().into_iter().collect(),
        traceparent: plan.traceparent.clone().unwrap_or_default(),
        parameters: plan.parameters.as_deref().map(decode_base64).transpose()?.into_iter().collect(),
        check: None,
        started_on_ms: plan.started_on_ms,
        tell_progress: false,
        keyed: None,
        unchanged_value: String::new(),
    })
}

fn decode_base64(text: &str) -> Result<Vec<u8>> {
    use base64::Engine as _;
    base64::engine::general_purpose::STANDARD
        .decode(text)
        .map_err(|_| Error::internal("the encoded plan is corrupt"))
}

/// Builds the worker message for a relation. Its files are listed now.
///
/// # Errors
/// Listing errors; resource exhausted if there are more files than a query may read.
pub async fn relation(view: &dyn ReadView, stores: &Stores, plan: &RelationPlan) -> Result<v1::Relation> {
    let relation = match &plan.target {
        RelationTarget::Table { table, metadata_location, empty, snapshot_id } => {
            v1::relation::Relation::Table(v1::TableScan {
                metadata_location: metadata_location.clone(),
                warehouse: Some(stores.table_access(view, metadata_location)?),
                snapshot_id: snapshot_id.unwrap_or(0),
                empty: *empty,
                is_of_files: catalog::is_scratch_table(view, *table)?,
                ..v1::TableScan::default()
            })
        }
        RelationTarget::ExternalTable { name, uuid, metadata, snapshot_id } => {
            let table =
                ExternalTable::recent(external::client(stores, view, &name.catalog)?, name, *uuid, 0).await?;
            v1::relation::Relation::Table(v1::TableScan {
                metadata_json: metadata.clone(),
                warehouse: Some(access_of(&table.storage(stores, table.location()).await?.0)),
                snapshot_id: snapshot_id.unwrap_or(0),
                ..v1::TableScan::default()
            })
        }
        RelationTarget::Stream { metadata_location, from, to, append_only, .. } => {
            v1::relation::Relation::Stream(v1::StreamScan {
                metadata_location: metadata_location.clone(),
                warehouse: Some(stores.table_access(view, metadata_location)?),
                from_snapshot: from.unwrap_or(0),
                to_snapshot: to.unwrap_or(0),
                append_only: *append_only,
                order_names: false,
            })
        }
        RelationTarget::Stage { source: plan, format } => {
            let source = stores.resolve(view, plan)?;
            v1::relation::Relation::Stage(v1::StageScan {
                storage: Some(source.access()),
                file_format: format.as_deref().map(format_json).transpose()?.unwrap_or_default(),
                files: list_for_query(plan, &source).await?,
                case_sensitive: false,
                folders_from: source.folders_from,
            })
        }
        RelationTarget::Schema { source, format, question } => v1::relation::Relation::Schema(
            schema_scan(&stores.resolve(view, source)?, source, format.as_deref(), question).await?,
        ),
        RelationTarget::Rows(base64) => v1::relation::Relation::Rows(decode_base64(base64)?),
    };
    Ok(v1::Relation { name: plan.name.clone(), relation: Some(relation) })
}

async fn list_for_query(plan: &SourcePlan, source: &ResolvedSource) -> Result<Vec<v1::FileTask>> {
    let files = list_first(plan, source, MAX_QUERY_FILES + 1).await?;
    if files.len() > MAX_QUERY_FILES {
        return Err(Error::exhausted(format!("more than {MAX_QUERY_FILES} files match"))
            .hint("narrow the path, or add PATTERN or FILES"));
    }
    Ok(files)
}

/// Lists the first non-empty files.
async fn list_first(plan: &SourcePlan, source: &ResolvedSource, max: usize) -> Result<Vec<v1::FileTask>> {
    let files = first_files(plan, source, max).await?.into_iter().zip(0..);
    Ok(files
        .map(|(file, index)| file_task(index, &file.path, source.name_of(&file.path), &file.version))
        .collect())
}

/// Builds the scan for a request about files. Fails if there are none.
async fn schema_scan(
    source: &ResolvedSource,
    plan: &SourcePlan,
    format: Option<&FileFormat>,
    question: &SchemaQuestion,
) -> Result<v1::SchemaScan> {
    let mut max_records_per_file = INFERRED_RECORDS;
    let (files, question) = match question {
        SchemaQuestion::InferSchema { max_files, max_records } => {
            max_records_per_file = max_records.unwrap_or(INFERRED_RECORDS);
            let files = match max_files {
                Some(max) => {
                    let max = usize::try_from(*max).unwrap_or(usize::MAX);
                    list_first(plan, source, max.min(MAX_QUERY_FILES)).await?
                }
                None if format.is_none_or(|format| format.kind.is_text()) => {
                    list_first(plan, source, INFERRED_TEXT_FILES).await?
                }
                None => list_for_query(plan, source).await?,
            };
            (files, v1::SchemaQuestion::InferSchema)
        }
        SchemaQuestion::InspectParquet => {
            let path = &source.prefix;
            let files = match source.store.head(path).await {
                Ok(file) => vec![file_task(0, &file.path, source.name_of(&file.path), &file.version)],
                Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
                Err(error) => return Err(error),
            };
            (files, v1::SchemaQuestion::InspectParquet)
        }
        SchemaQuestion::InferFormat { max_files } => {
            let max = max_files.map_or(SAMPLED_FILES, |max| usize::try_from(max).unwrap_or(usize::MAX));
            (list_first(plan, source, max.clamp(1, MAX_QUERY_FILES)).await?, v1::SchemaQuestion::InferFormat)
        }
    };
    if files.is_empty() {
        return Err(no_files(plan));
    }
    Ok(v1::SchemaScan {
        scan: Some(v1::StageScan {
            storage: Some(source.access()),
            file_format: format.map(format_json).transpose()?.unwrap_or_default(),
            files,
            case_sensitive: false,
            folders_from: source.folders_from,
        }),
        question: question.into(),
        max_records_per_file,
    })
}

fn no_files(plan: &SourcePlan) -> Error {
    let url = match &plan.place {
        LocationPlan::Internal(_) | LocationPlan::User(_) | LocationPlan::LaterUser { .. } => "the stage's ",
        LocationPlan::Connection { url, .. } | LocationPlan::Inline { url, .. } => url,
    };
    let pattern = plan.pattern.as_ref().map(|text| format!(" with PATTERN '{text}'")).unwrap_or_default();
    Error::not_found(format!("no file matches '{url}{}'{pattern} (empty files are ignored)", plan.path))
        .diagnosed(Code::NO_MATCHING_FILE)
        .hint("LIST shows the files of a stage")
}
