//! A field takes precedence over a select alias of the same name. Text files do not declare their fields, so each file's
//! header or first records decide. Files are examined only if the SELECT refers to an alias.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt};
use stevedore_files::infer::{Sample, columns_in_order};
use stevedore_files::read::{FileEvent, ReadOptions, WorkerResources};
use stevedore_proto::v1::FileTask;
use stevedore_query::QueryEngine;
use stevedore_query::planning::{aliases, parse};
use stevedore_storage::Store;
use stevedore_types::file_format::FileFormat;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{ErrorKind, Result};

use super::{Columns, Input, Ready, Transforms};

const SAMPLE: Sample = Sample { records_per_file: 1000, records: 1000 };
/// The number of files that are examined concurrently.
const CONCURRENCY: usize = 8;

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
    let fields = columns_in_order(&whole, store, &transforms.format, false, SAMPLE, resources).await?;
    let fields: HashSet<String> = fields.iter().map(|(name, _)| name.to_lowercase()).collect();
    let is_field = |alias: &&String| fields.contains(*alias);
    Ok(transforms.aliases.iter().filter(is_field).map(|name| (name.clone(), SqlType::String)).collect())
}

/// Reads each run of files with the same fields together.
pub(super) fn read(
    input: &Input,
    transforms: &Arc<Transforms>,
    files: Range<usize>,
) -> BoxStream<'static, (usize, Result<Ready>)> {
    let (input, transforms) = (input.clone(), Arc::clone(transforms));
    let runs = async move {
        let examine =
            |index: usize| of_file(&transforms, &input.files[index], &input.store, &input.resources);
        let fields: Vec<_> = stream::iter(files.clone()).map(examine).buffered(CONCURRENCY).collect().await;
        let (mut runs, mut start) = (Vec::new(), files.start);
        for run in Vec::from_iter(fields.chunk_by(|a, b| a == b)) {
            let transform = match &run[0] {
                Ok(columns) => transforms.of_file(columns).await,
                Err(error) => Err(error.clone()),
            };
            runs.push((start..start + run.len(), transform));
            start += run.len();
        }
        stream::iter(runs).flat_map(move |(files, transform)| match transform {
            Ok(transform) => input.read_as(&transform, files, ReadOptions::default()),
            Err(error) if error.kind() == ErrorKind::BadData => stream::iter(files)
                .map(move |index| (index, Ok(Ready::Other(FileEvent::Failed(error.clone())))))
                .boxed(),
            Err(error) => stream::iter([(files.start, Err(error))]).boxed(),
        })
    };
    stream::once(runs).flatten().boxed()
}
