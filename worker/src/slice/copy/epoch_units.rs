//! Decides a column's epoch unit when its first numbers appear, before any row that contains them is passed on.
//!
//! All slices take the unit from the same [sample](super::epoch_sample), so they agree however the load was split. Loads without
//! such numbers read nothing twice.

use std::ops::Range;

use futures::stream::{self, StreamExt};
use stevedore_files::read::{FileEvent, ReadOptions};
use stevedore_types::{Error, Result};

use super::{Events, Input, Ready, directory_keys, epoch_sample};

/// Reads some files, using a single epoch unit for each column.
pub(super) fn read(input: &Input, files: Range<usize>, consumer: ReadOptions) -> Events {
    let events = directory_keys::read(input, files.clone(), consumer);
    let reading = Reading { input: input.clone(), end: files.end, events, delivered: None };
    stream::unfold(reading, |mut reading| async move { Some((reading.next().await?, reading)) }).boxed()
}

struct Reading {
    input: Input,
    end: usize,
    events: Events,
    /// The last file whose rows were passed on.
    delivered: Option<usize>,
}

impl Reading {
    async fn next(&mut self) -> Option<(usize, Result<Ready>)> {
        loop {
            let (index, event) = self.events.next().await?;
            if matches!(event, Ok(Ready::Other(FileEvent::Started))) {
                return Some((index, event));
            }
            match decide(&self.input, index).await {
                Err(error) => return Some((index, Err(error))),
                Ok(None) => {
                    self.delivered = Some(index);
                    return Some((index, event));
                }
                Ok(Some(column)) if self.delivered == Some(index) => {
                    let error = Error::invalid(format!(
                        "the numbers for column '{column}' suggest different epoch units"
                    ))
                    .hint("set EPOCH_UNIT in the file format");
                    return Some((index, Ok(Ready::Other(FileEvent::Failed(error)))));
                }
                // Decode again, so that rows in other units are rejected.
                Ok(Some(_)) => {
                    self.events = directory_keys::read(&self.input, index..self.end, ReadOptions::default())
                }
            }
        }
    }
}

/// Decides the pending units while `file` is being read. Returns a column for which numbers in another unit have already been
/// accepted, if any.
async fn decide(input: &Input, file: usize) -> Result<Option<String>> {
    let Some(transforms) = &input.transforms else { return Ok(None) };
    let mut mixed = None;
    let pending: Vec<_> = transforms.rules.pending_units().collect();
    for (name, unit) in pending {
        let sample = Box::pin(epoch_sample::count(input, transforms, name, file)).await?;
        if !unit.decide(&sample) {
            mixed = Some(name.to_owned());
        }
    }
    Ok(mixed)
}
