//! Samples the values of some fields, so that they can be compared with those of other columns.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{AsArray, RecordBatch};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use futures::StreamExt;
use stevedore_decode::spec::{ColumnSource, DecodeSpec, OutputColumn};
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;
use stevedore_types::Result;
use stevedore_types::drift::{Field, SampleProfile, ValueSample, ValueSampler};
use stevedore_types::file_format::{FileFormat, MissingFieldAs};
use stevedore_types::sql_type::SqlType;

use super::columns::FieldSpan;
use crate::read::{WorkerResources, is_fault_of_file, read_file};

/// These bound the size of a profile, and the time to read it.
const MAX_FIELDS: usize = 200;
const MAX_HASHES: usize = 256;
const MAX_ROWS: usize = 20_000;
const MAX_FILES: usize = 32;

/// The samples of the first rows, by the names of the fields. Nested fields have none.
///
/// # Errors
/// The store does not deliver the file.
pub async fn sample_values(
    task: &FileTask,
    store: &Store,
    format: &FileFormat,
    fields: &[&Field],
    resources: &WorkerResources,
) -> Result<BTreeMap<String, ValueSample>> {
    let spec = Arc::new(spec_of_fields(fields, format));
    let mut samplers: Vec<ValueSampler> = spec.columns.iter().map(|_| ValueSampler::default()).collect();
    let mut batches = read_file(task.clone(), store.clone(), Arc::clone(&spec), resources.clone());
    let mut rows = 0;
    while rows < MAX_ROWS && !samplers.is_empty() {
        let batch = match batches.next().await {
            Some(Ok(decoded)) => decoded.batch,
            Some(Err(error)) if !is_fault_of_file(&error) => return Err(error),
            _ => break,
        };
        rows += batch.num_rows();
        samplers = resources.cpu.run(move || add_batch(samplers, &batch)).await?;
    }
    let names = spec.columns.iter().map(|column| column.name.clone());
    Ok(names.zip(samplers.into_iter().map(|sampler| sampler.finish(MAX_HASHES))).collect())
}

fn spec_of_fields(fields: &[&Field], format: &FileFormat) -> DecodeSpec {
    let mut format = FileFormat { missing_field_as: MissingFieldAs::Null, ..format.clone() };
    let mut columns = Vec::new();
    for field in fields.iter().take(MAX_FIELDS) {
        let ty = field.values.lasting_type.clone().unwrap_or(SqlType::String);
        if ty.to_arrow().is_nested() {
            continue;
        }
        format.null_if.extend(field.values.markers.iter().cloned());
        let source = ColumnSource::Name(field.name.clone());
        columns.push(OutputColumn {
            name: field.name.clone(),
            ty: Some(ty),
            source,
            nullable: true,
            has_default: false,
        });
    }
    DecodeSpec::new(format, columns)
}

fn add_batch(mut samplers: Vec<ValueSampler>, batch: &RecordBatch) -> Result<Vec<ValueSampler>> {
    for (sampler, values) in samplers.iter_mut().zip(batch.columns()) {
        cast(values, &DataType::Utf8)?.as_string::<i32>().iter().flatten().for_each(|text| sampler.add(text));
    }
    Ok(samplers)
}

/// Adds the values of the fields that end or begin within the sample, if there are both. `spans` has one entry for each field.
pub(super) async fn add_changing_values(
    profile: &mut SampleProfile,
    spans: &[FieldSpan],
    files: &[FileTask],
    store: &Store,
    format: &FileFormat,
    resources: &WorkerResources,
) -> Result<()> {
    let (Some(oldest), Some(newest)) = (profile.layouts.first(), profile.layouts.last()) else {
        return Ok(());
    };
    let mut ending: BTreeMap<usize, Vec<&Field>> = BTreeMap::new();
    let mut beginning: BTreeMap<usize, Vec<&Field>> = BTreeMap::new();
    for (field, span) in profile.fields.iter().zip(spans) {
        if !newest.contains(&field.name) {
            ending.entry(span.last_file).or_default().push(field);
        }
        if !oldest.contains(&field.name) {
            beginning.entry(span.first_file).or_default().push(field);
        }
    }
    if ending.is_empty() || beginning.is_empty() {
        return Ok(());
    }
    for (fields_by_file, samples) in
        [(ending, &mut profile.last_values), (beginning, &mut profile.first_values)]
    {
        for (file, fields) in fields_by_file.into_iter().take(MAX_FILES) {
            if samples.len() < MAX_FIELDS {
                samples.extend(sample_values(&files[file], store, format, &fields, resources).await?);
            }
        }
    }
    Ok(())
}
