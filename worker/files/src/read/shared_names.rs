//! Detects NDJSON and JSON files that share no field with the target table. This means wrong files or wrong names, so such
//! files must never load as rows without values.
//!
//! Other formats declare their columns before any row is read; here only the rows reveal them. If the first rows have no values
//! at all, the file's field names are scanned once, up to the first record that has one of the table's. For files with values,
//! only the first batch is checked.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arrow::array::{Array, AsArray};
use futures::TryStreamExt;
use serde::de::IgnoredAny;
use stevedore_decode::spec::{ColumnSource, DecodeSpec, DecodedBatch};
use stevedore_decode::variant::scan::replace_surrogates;
use stevedore_proto::v1::FileTask;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, Result};

use super::{FileJob, read_file};

/// The maximum number of field names kept for the error message.
const MAX_NAMES: usize = 1000;

/// The 1-based first row of the last file or archive member that is known to share a field with its table.
#[derive(Debug, Clone, Default)]
pub(super) struct Shares(Arc<AtomicU64>);

impl FileJob {
    /// Checks the next batch of a file.
    ///
    /// # Errors
    /// Bad data if no record of the file has a field of the table.
    pub(super) async fn check_names(&self, batch: &DecodedBatch) -> Result<()> {
        let spec = &self.spec;
        if !spec.format.kind.is_json() {
            return Ok(());
        }
        let (rows, member) = (&batch.batch, batch.member.clone());
        let first_row = member.as_ref().map_or(0, |member| member.first_row) + 1;
        if rows.num_rows() == 0 || self.shares.0.load(Ordering::Relaxed) == first_row {
            return Ok(());
        }
        if spec.is_unrelated(|column| rows.column(column).logical_null_count() < rows.num_rows()) {
            self.find_shared_name(member.as_ref().map(|member| &*member.label)).await?;
        }
        self.shares.0.store(first_row, Ordering::Relaxed);
        Ok(())
    }

    /// Schema evolution does not add the fields of an unrelated file. Then the file is at fault for them, not the sample.
    pub(super) async fn explained(&self, error: Error) -> Error {
        if !error.has_code(&Code::UNKNOWN_FIELD) || self.spec.relating_columns().is_empty() {
            return error;
        }
        self.find_shared_name(None).await.err().unwrap_or(error)
    }

    /// Without `member`, checks every member of an archive.
    async fn find_shared_name(&self, member: Option<&str>) -> Result<()> {
        let spec = &self.spec;
        let key = |name: &str| if spec.case_sensitive { name.to_owned() } else { name.to_lowercase() };
        let wanted: HashSet<String> = spec
            .relating_columns()
            .into_iter()
            .map(|index| &spec.columns[index])
            .filter_map(|column| match &column.source {
                ColumnSource::Name(name) => Some(spec.contract.names_of(name).map(key)),
                _ => None,
            })
            .flatten()
            .collect();
        let mut raw = DecodeSpec::new(spec.format.clone(), Vec::new());
        raw.raw_records = true;
        // Scan the whole file: other parts may have fields that this one lacks.
        let whole = FileTask { range_start: 0, range_end: 0, ..self.task.clone() };
        let mut batches = read_file(whole, self.store.clone(), Arc::new(raw), self.resources.clone());
        let mut scan = NameScan::default();
        while let Some(batch) = batches.try_next().await? {
            let label = batch.member.as_ref().map(|member| member.label.to_string());
            if member.is_some() && label.as_deref() != member {
                continue;
            }
            if label != scan.member {
                std::mem::replace(&mut scan, NameScan { member: label, ..NameScan::default() })
                    .finish(spec)?;
            }
            scan.is_shared = scan.is_shared || scan.add(&batch, |name| wanted.contains(&key(name)));
            if scan.is_shared && scan.member.as_deref() == member {
                break;
            }
        }
        scan.finish(spec)
    }
}

/// The field names of one file or archive member so far.
#[derive(Default)]
struct NameScan {
    member: Option<String>,
    is_shared: bool,
    names: Vec<String>,
    seen: HashSet<String>,
}

impl NameScan {
    /// Returns whether one of the raw records has a wanted field.
    fn add(&mut self, batch: &DecodedBatch, is_wanted: impl Fn(&str) -> bool) -> bool {
        for record in batch.batch.column(0).as_list::<i32>().iter().flatten() {
            let text = record.as_string::<i32>().iter().flatten().next().unwrap_or_default();
            // A value that is not an object has no fields.
            let fields: BTreeMap<String, IgnoredAny> =
                serde_json::from_str(&replace_surrogates(text)).unwrap_or_default();
            for name in fields.into_keys() {
                if is_wanted(&name) {
                    return true;
                }
                if self.names.len() < MAX_NAMES && self.seen.insert(name.clone()) {
                    self.names.push(name);
                }
            }
        }
        false
    }

    fn finish(self, spec: &DecodeSpec) -> Result<()> {
        // Records without any field load as rows of defaults.
        if self.is_shared || self.names.is_empty() {
            return Ok(());
        }
        Err(self
            .member
            .into_iter()
            .fold(spec.nothing_shared(self.names.iter().map(String::as_str)), Error::context))
    }
}
