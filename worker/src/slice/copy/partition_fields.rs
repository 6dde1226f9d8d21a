//! Positional records may contain or omit the columns of Hive partitions. Each file's own first record decides.
//!
//! Files are read like the first one. A file is examined, and read again, only if it may differ.

use std::ops::Range;
use std::sync::Arc;

use futures::stream::{self, StreamExt};
use stevedore_files::infer::first_record_fields;
use stevedore_files::read::ReadOptions;
use stevedore_types::Result;
use stevedore_types::rejects::RejectCode;

use super::{Events, Input, Ready, Transforms};
use crate::transform::Transform;

pub(super) fn read(input: &Input, files: Range<usize>, consumer: ReadOptions) -> Events {
    if input.transforms.as_ref().is_none_or(|transforms| transforms.own_fields.is_none()) {
        return input.read_as(&input.transform, files, consumer);
    }
    let counts_fields = input.transform.spec().format.error_on_column_count_mismatch;
    let consumer = ReadOptions { joining: consumer.joining.filter(|_| counts_fields), ..consumer };
    let events = input.read_as(&input.transform, files, consumer);
    let reading = Reading { input: input.clone(), events, counts_fields, examined: None, replaced: None };
    stream::unfold(reading, |mut reading| async move { Some((reading.next().await?, reading)) })
        .flatten()
        .boxed()
}

struct Reading {
    input: Input,
    events: Events,
    /// If so, the other layout shows as an error in the first record.
    counts_fields: bool,
    examined: Option<usize>,
    /// The last file that was read again.
    replaced: Option<usize>,
}

impl Reading {
    async fn next(&mut self) -> Option<Events> {
        let (index, mut event) = self.events.next().await?;
        if self.replaced == Some(index) {
            return Some(stream::empty().boxed());
        }
        if let Ok(Ready::Rows(rows)) = &event
            && (rows.batch.num_rows() > 0 || !rows.errors.is_empty())
            && self.examined.replace(index) != Some(index)
            && (!self.counts_fields
                || rows.errors.iter().any(|error| error.fault.code() == RejectCode::ColumnCount))
        {
            match other_transform(&self.input, index).await {
                Ok(Some(transform)) => {
                    self.replaced = Some(index);
                    return Some(self.input.read_as(&transform, index..index + 1, ReadOptions::default()));
                }
                Ok(None) => {}
                Err(error) => event = Err(error),
            }
        }
        Some(stream::iter([(index, event)]).boxed())
    }
}

async fn other_transform(input: &Input, index: usize) -> Result<Option<Arc<Transform>>> {
    let Some(transforms) = &input.transforms else { return Ok(None) };
    let fields =
        first_record_fields(&input.files[index..=index], &input.store, &transforms.format, &input.resources)
            .await;
    match fields.zip(transforms.own_fields).map(|(fields, own)| fields <= own) {
        Some(lacks) if lacks != transforms.folders.records_lack_them => {
            let mut other = Transforms::clone(transforms);
            other.folders.records_lack_them = lacks;
            Arc::new(other).of(&Vec::new()).await.map(Some)
        }
        _ => Ok(None),
    }
}
