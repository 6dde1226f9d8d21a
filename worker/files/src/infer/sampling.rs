//! Infers the columns of a text file from its first records. Each member of an archive is sampled like a file.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::AsArray;
use futures::TryStreamExt;
use stevedore_decode::charset::encoding_advice;
use stevedore_decode::sniff::ENCODING_OPTIONS;
use stevedore_decode::spec::{DecodeSpec, DecodedBatch, Member};
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::{Error, ErrorKind, Result};
use tokio_util::task::AbortOnDropHandle;

use super::columns::FileColumn;
use super::evidence::Evidence;
use super::text::{self, Matching};
use super::wider_types::WiderTypes;
use super::{BATCH_RECORDS, Depth, FileSample, field_strings};
use crate::read::{CpuPool, WorkerResources, is_fault_of_file, read_file};

/// The maximum number of members sampled per archive.
const MAX_MEMBERS: usize = 1000;

/// Whether one line is skipped. It then provides the column names, unless it is empty.
fn skips_one_line(format: &FileFormat) -> bool {
    format.is_positional() && format.skip_header == 1
}

/// The records seen so far in one file or member.
struct Sampler {
    format: Arc<FileFormat>,
    case_sensitive: bool,
    member: Option<Member>,
    names: Arc<[String]>,
    records: usize,
    is_at_header: bool,
    /// What each batch starts with.
    blank: Arc<Evidence>,
    /// The batches that are being examined, in order.
    examining: VecDeque<AbortOnDropHandle<Result<Evidence>>>,
    evidence: Evidence,
}

impl Sampler {
    fn new(format: &FileFormat, case_sensitive: bool, depth: Depth<'_>, member: Option<Member>) -> Self {
        let evidence = Evidence::new(format, case_sensitive, depth);
        Self {
            format: Arc::new(format.clone()),
            case_sensitive,
            member,
            names: Arc::default(),
            records: 0,
            is_at_header: !format.kind.is_json() && (format.parse_header || skips_one_line(format)),
            blank: Arc::new(evidence.clone()),
            examining: VecDeque::new(),
            evidence,
        }
    }

    async fn add(&mut self, batch: DecodedBatch, max_records: usize, cpu: &CpuPool) -> Result<()> {
        let mut rows = 0..batch.batch.num_rows();
        if !rows.is_empty()
            && std::mem::take(&mut self.is_at_header)
            && (!skips_one_line(&self.format) || batch.lines.first() == Some(&1))
        {
            self.names = field_strings(batch.batch.column(0).as_list::<i32>().value(0)).into();
            rows.start = 1;
        }
        rows.end = rows.start + rows.len().min(max_records - self.records);
        self.records += rows.len();
        let (blank, names, format) =
            (Arc::clone(&self.blank), Arc::clone(&self.names), Arc::clone(&self.format));
        let examine = move || {
            let mut evidence = Evidence::clone(&blank);
            evidence.examine(&batch, rows, &names, &format);
            Ok(evidence)
        };
        let pool = cpu.clone();
        let examining = tokio::spawn(async move { pool.run_opening(examine).await });
        self.examining.push_back(AbortOnDropHandle::new(examining));
        self.merge_all_but(cpu.jobs_ahead()).await
    }

    async fn merge_all_but(&mut self, rest: usize) -> Result<()> {
        while self.examining.len() > rest {
            let Some(examining) = self.examining.pop_front() else { break };
            let ended =
                examining.await.map_err(|e| Error::internal(format!("examining records failed: {e}")))?;
            self.evidence.merge(ended?);
        }
        Ok(())
    }

    async fn finish(mut self) -> Result<FileSample> {
        self.merge_all_but(0).await?;
        let Evidence { objects, declared, mut fields, unread, wider, .. } = self.evidence;
        // A record with more fields than the header is malformed, and adds no column.
        if self.format.parse_header && !self.names.is_empty() {
            fields.truncate(self.names.len());
        }
        let matching = match self.format.is_positional() {
            true => Matching::ByPosition,
            false => Matching::ByName { case_sensitive: self.case_sensitive },
        };
        let mut columns = match self.format.kind.is_json() {
            true => objects.finish()?,
            false => text::columns(&self.names, &fields, matching),
        };
        if self.format.kind.is_json() {
            refuse_invalid_keys(&columns, &self.format)?;
        }
        if self.format.change_format.is_some() {
            declared.apply(&self.format, &self.names, &mut columns)?;
        }
        let member = self.member.map(|member| member.label.to_string());
        match unread {
            Some(reason) if columns.is_empty() => {
                let error = Error::bad_data(format!("no record can be read; {reason}"));
                Err(member.into_iter().fold(error, Error::context))
            }
            _ => Ok(FileSample { columns, member, wider: wider.map_or_else(Vec::new, WiderTypes::finish) }),
        }
    }
}

/// Raw records have U+FFFD in place of invalid bytes, which must not become the name of a column.
fn refuse_invalid_keys(columns: &[FileColumn], format: &FileFormat) -> Result<()> {
    if ENCODING_OPTIONS.iter().any(|option| format.is_explicit(option)) {
        return Ok(());
    }
    let Some(column) = columns.iter().find(|column| column.name.contains(char::REPLACEMENT_CHARACTER)) else {
        return Ok(());
    };
    let advice = encoding_advice();
    Err(Error::bad_data(format!("the key '{}' is not valid UTF-8; {advice}", column.name))
        .diagnosed(advice.diagnostic))
}

/// The member of an archive, or one of several sheets, that a batch comes from.
pub(super) fn member_of(batch: &DecodedBatch, format: &FileFormat) -> Option<Member> {
    batch.member.clone().filter(|_| format.kind != FormatKind::Xlsx || !format.sheet_pattern.is_empty())
}

/// Returns one sample for a file, or one for each of the first members of an archive.
pub(super) async fn text_columns(
    task: &FileTask,
    store: &Store,
    format: &FileFormat,
    case_sensitive: bool,
    depth: Depth<'_>,
    resources: &WorkerResources,
) -> Result<Vec<FileSample>> {
    let mut spec = DecodeSpec::new(format.clone(), Vec::new());
    if skips_one_line(format) {
        (spec.format.skip_header, spec.format.parse_header) = (0, true);
    }
    (spec.raw_records, spec.records_per_member) = (true, Some(depth.records));
    spec.batch_rows = depth.records.saturating_add(1).min(BATCH_RECORDS);
    let mut batches = read_file(task.clone(), store.clone(), Arc::new(spec), resources.clone());
    let (mut samples, mut sampler) = (Vec::new(), Sampler::new(format, case_sensitive, depth, None));
    // Dropping the stream stops the read.
    while samples.len() < MAX_MEMBERS && (sampler.records < depth.records || sampler.member.is_some()) {
        let batch = match batches.try_next().await {
            Ok(Some(batch)) => batch,
            // The load needs the columns of the records before the damage, and reports it.
            Err(error)
                if depth.table.is_some()
                    && is_fault_of_file(&error)
                    && error.kind() != ErrorKind::Unsupported =>
            {
                break;
            }
            // Damage beyond a full sample is left to the load.
            Err(error) if sampler.records < depth.records || !is_fault_of_file(&error) => return Err(error),
            _ => break,
        };
        let member = member_of(&batch, format);
        if member.is_some() && member != sampler.member {
            let previous =
                std::mem::replace(&mut sampler, Sampler::new(format, case_sensitive, depth, member));
            if previous.member.is_some() {
                samples.push(previous.finish().await?);
            }
        }
        sampler.add(batch, depth.records, &resources.cpu).await?;
    }
    samples.push(sampler.finish().await?);
    Ok(samples)
}
