//! A field takes precedence over a select alias of the same name. Text files do not declare their fields, so each file's
//! header or first records decide. Files are examined only if the SELECT refers to an alias.

use std::collections::HashSet;

use stevedore_files::infer::columns_in_order;
use stevedore_files::read::WorkerResources;
use stevedore_proto::v1::FileTask;
use stevedore_query::QueryEngine;
use stevedore_query::planning::{aliases, parse};
use stevedore_storage::Store;
use stevedore_types::Result;
use stevedore_types::file_format::FileFormat;
use stevedore_types::sql_type::SqlType;

use super::{Columns, Transforms};

const SAMPLE_RECORDS: usize = 1000;

/// The aliases of a transform that the files must be examined for.
pub(super) async fn names(engine: &QueryEngine, sql: &str, format: &FileFormat) -> Result<Vec<String>> {
    let has_fields = format.kind.is_text() && !format.is_positional();
    if sql.is_empty() || !has_fields {
        return Ok(Vec::new());
    }
    let sql = sql.to_owned();
    engine.planning(Box::pin(async move { Ok(aliases::of_transform(&parse(&sql)?)) })).await
}

/// The fields of a file that are named like aliases. All parts of a file get the same result.
pub(super) async fn of_file(
    transforms: &Transforms,
    task: &FileTask,
    store: &Store,
    resources: &WorkerResources,
) -> Result<Columns> {
    let whole =
        [FileTask { range_start: 0, range_end: 0, part: 0, parts: 1, lines_before: 0, ..task.clone() }];
    let fields =
        columns_in_order(&whole, store, &transforms.format, false, SAMPLE_RECORDS, resources).await?;
    let fields: HashSet<String> = fields.iter().map(|(name, _)| name.to_lowercase()).collect();
    let is_field = |alias: &&String| fields.contains(*alias);
    Ok(transforms.aliases.iter().filter(is_field).map(|name| (name.clone(), SqlType::String)).collect())
}
