//! Loads whole JSON or XML records into a statement's only column, if it is a VARIANT that matches no field.
//!
//! The first records of a file decide for all of its rows and parts, so a column never gets a mix of records and fields from
//! one file. Loads into any other columns pass through unchanged.

use std::sync::Arc;

use stevedore_decode::spec::{ColumnSource, DecodeSpec, DecodedBatch, OutputColumn};
use stevedore_proto::v1::FileTask;
use stevedore_types::Result;
use stevedore_types::file_format::{MissingFieldAs, NullFieldAs};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::{Checksums, FileJob, Item, findings_key, is_fault_of_file, read_jobs};

/// The number of records that are searched for a required field. An optional one may first appear anywhere.
const REQUIRED_SAMPLE: u64 = 1000;

/// Reads a file, or a group of small files.
pub(super) async fn read(jobs: Vec<FileJob>) {
    let Some(spec) =
        jobs.first().map(|job| Arc::clone(&job.spec)).filter(|spec| spec.may_take_whole_records())
    else {
        return read_jobs(jobs).await;
    };
    let whole = OutputColumn { source: ColumnSource::WholeRow, ..spec.columns[0].clone() };
    let whole =
        Arc::new(DecodeSpec { columns: vec![whole], of_table: false, table: None, ..(*spec).clone() });
    let spec = spec.for_reader();
    let found = find_field(&jobs, &spec).await;
    // The files of a group share a decoder.
    let mut group: Vec<FileJob> = Vec::new();
    for (mut job, has_field) in jobs.into_iter().zip(found) {
        if matches!(has_field, Ok(false)) {
            job.spec = Arc::clone(&whole);
            if let Some(findings) = &spec.findings {
                findings.add_whole_records(&job.task.name);
                spec.end_files(&[findings_key(&job.task)]);
            }
        }
        if has_field.is_err() || group.last().is_some_and(|last| !Arc::ptr_eq(&last.spec, &job.spec)) {
            read_jobs(std::mem::take(&mut group)).await;
        }
        match has_field {
            Ok(_) => group.push(job),
            Err(error) => drop(job.send(Item::Failed(error)).await),
        }
    }
    read_jobs(group).await;
}

/// Returns for each file whether one of its first records has the column's field, or there are no records. A fault of the
/// file ends its sample, and is left for the load to report.
async fn find_field(jobs: &[FileJob], spec: &DecodeSpec) -> Vec<Result<bool>> {
    let sample =
        if spec.format.missing_field_as == MissingFieldAs::Error { REQUIRED_SAMPLE } else { u64::MAX };
    let column = OutputColumn { nullable: true, has_default: true, ..spec.columns[0].clone() };
    let mut probe = DecodeSpec {
        case_sensitive: spec.case_sensitive,
        ..DecodeSpec::new(spec.format.clone(), vec![column])
    };
    (probe.format.missing_field_as, probe.format.null_field_as) =
        (MissingFieldAs::FieldDefault, NullFieldAs::Null);
    let (probe, (out, mut items)) = (Arc::new(probe), mpsc::channel(1));
    let probes = jobs.iter().map(move |job| FileJob {
        task: FileTask { range_start: 0, range_end: 0, lines_before: 0, ..job.task.clone() },
        spec: Arc::clone(&probe),
        joining: None,
        checksums: Checksums::Never,
        hasher: None,
        out: out.clone(),
        ..job.clone()
    });
    let _reading = AbortOnDropHandle::new(tokio::spawn(read_jobs(probes.collect())));
    let (mut found, mut has_field, mut has_rows) = (Vec::new(), false, false);
    while found.len() < jobs.len()
        && let Some(item) = items.recv().await
    {
        match item {
            Item::Batch(batch, ..) => {
                has_field |= has_value(&batch, sample);
                has_rows |= batch.batch.num_rows() > 0;
                // Only the last file can be abandoned.
                if found.len() + 1 == jobs.len() && (has_field || batch.row_numbers.last() >= Some(&sample)) {
                    found.push(Ok(has_field));
                }
                continue;
            }
            Item::Failed(error) if !is_fault_of_file(&error) => found.push(Err(error)),
            Item::Failed(_) | Item::Finished(_) => found.push(Ok(has_field || !has_rows)),
            _ => continue,
        }
        (has_field, has_rows) = (false, false);
    }
    found
}

/// Whether a row within the sample does not need the column's default.
fn has_value(batch: &DecodedBatch, sample: u64) -> bool {
    let defaulted = batch.defaulted.first().and_then(Option::as_ref);
    (0..batch.row_numbers.partition_point(|row| *row < sample))
        .any(|row| defaulted.is_none_or(|rows| !rows.value(row)))
}
