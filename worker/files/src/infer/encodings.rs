//! An encoding detected for one file must not be applied to UTF-8 files in the same set. Most legacy encodings accept any
//! bytes, and would garble them without an error.

use std::sync::Arc;

use arrow::array::AsArray;
use futures::StreamExt;
use stevedore_decode::spec::DecodeSpec;
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;
use stevedore_types::file_format::FileFormat;

use crate::read::{WorkerResources, read_file};

/// Whether the first records of a text file are valid UTF-8 with characters outside of ASCII.
pub async fn is_utf8_beyond_ascii(
    task: &FileTask,
    store: &Store,
    format: &FileFormat,
    resources: &WorkerResources,
) -> bool {
    let format = FileFormat { encoding: "UTF-8".to_owned(), ..format.clone() };
    let mut spec = DecodeSpec::new(format, Vec::new());
    spec.raw_records = true;
    let mut batches = read_file(task.clone(), store.clone(), Arc::new(spec), resources.clone());
    let Some(Ok(first)) = batches.next().await else { return false };
    let fields = first.batch.column(0).as_list::<i32>().values().as_string::<i32>();
    let is_damaged = fields.iter().flatten().any(|field| field.contains(char::REPLACEMENT_CHARACTER));
    !is_damaged && !fields.value_data().is_ascii()
}
