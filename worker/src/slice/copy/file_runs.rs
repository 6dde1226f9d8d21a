//! Reads files that may each need a transform of their own. Neighbors that need the same one are read together.

use std::ops::Range;
use std::sync::Arc;

use futures::stream::{self, StreamExt};
use stevedore_files::read::{FileEvent, ReadOptions};
use stevedore_types::{Error, Result};

use super::{Columns, Events, Input, Ready, Transforms, partition_fields};
use crate::slice::errors::ErrorPolicy;

/// The number of files that are examined concurrently.
const CONCURRENCY: usize = 8;

/// Groups the files from index `start` on into runs with equal values.
pub(super) fn split<T: Clone + PartialEq>(
    mut start: usize,
    values: &[T],
) -> impl Iterator<Item = (Range<usize>, T)> {
    values.chunk_by(|a, b| a == b).map(move |run| {
        start += run.len();
        (start - run.len()..start, run[0].clone())
    })
}

pub(super) fn read(input: &Input, transforms: &Arc<Transforms>, files: Range<usize>) -> Events {
    let input = Input { transforms: Some(Arc::clone(transforms)), ..input.clone() };
    let transforms = Arc::clone(transforms);
    let runs = async move {
        let columns: Vec<Result<Columns>> = stream::iter(files.clone())
            .map(|index| transforms.columns_of(&input.files[index], &input.store, &input.resources))
            .buffered(CONCURRENCY)
            .collect()
            .await;
        let mut runs = Vec::new();
        for (files, columns) in Vec::from_iter(split(files.start, &columns)) {
            let transform = match columns {
                Ok(columns) => transforms.of_file(&columns).await,
                Err(error) => Err(error),
            };
            runs.push((files, transform));
        }
        stream::iter(runs).flat_map(move |(files, transform)| match transform {
            Ok(transform) => {
                partition_fields::read(&Input { transform, ..input.clone() }, files, ReadOptions::default())
            }
            Err(error) => failed(&input, files, error),
        })
    };
    stream::once(runs).flatten().boxed()
}

fn failed(input: &Input, files: Range<usize>, error: Error) -> Events {
    if !ErrorPolicy::is_of_file(input.skips_unreadable(), &error) {
        return stream::iter([(files.start, Err(error))]).boxed();
    }
    stream::iter(files).map(move |index| (index, Ok(Ready::Other(FileEvent::Failed(error.clone()))))).boxed()
}
