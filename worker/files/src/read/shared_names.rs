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
use stevedore_proto::v1::FileTask;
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
        if !spec.format.kind.is_json() || !spec.must_share() {
            return Ok(());
        }
        let (rows, member) = (&batch.batch, batch.member());
        let first_row = member.as_ref().map_or(0, |member| member.first_row) + 1;
        if rows.num_rows() == 0 || self.shares.0.load(Ordering::Relaxed) == first_row {
            return Ok(());
        }
        let has_value = rows.columns().iter().any(|column| column.logical_null_count() < rows.num_rows());
        if !has_value {
            self.find_shared_name(member.as_ref().map(|member| &*member.label)).await?;
        }
        self.shares.0.store(first_row, Ordering::Relaxed);
        Ok(())
    }

    async fn find_shared_name(&self, member: Option<&str>) -> Result<()> {
        let spec = &self.spec;
        let key = |name: &str| if spec.case_sensitive { name.to_owned() } else { name.to_lowercase() };
        let wanted: HashSet<String> = spec
            .columns
            .iter()
            .filter_map(|column| match &column.source {
                ColumnSource::Name(name) => Some(key(name)),
                _ => None,
            })
            .collect();
        let mut raw = DecodeSpec::new(spec.format.clone(), Vec::new());
        raw.raw_records = true;
        // Scan the whole file: other parts may have fields that this one lacks.
        let whole = FileTask { range_start: 0, range_end: 0, ..self.task.clone() };
        let mut batches = read_file(whole, self.store.clone(), Arc::new(raw), self.resources.clone());
        let (mut names, mut seen) = (Vec::new(), HashSet::new());
        while let Some(batch) = batches.try_next().await? {
            if batch.member().as_ref().map(|member| &*member.label) != member {
                continue;
            }
            for record in batch.batch.column(0).as_list::<i32>().iter().flatten() {
                let text = record.as_string::<i32>().iter().flatten().next().unwrap_or_default();
                // A value that is not an object has no fields.
                let fields: BTreeMap<String, IgnoredAny> = serde_json::from_str(text).unwrap_or_default();
                for name in fields.into_keys() {
                    if wanted.contains(&key(&name)) {
                        return Ok(());
                    }
                    if names.len() < MAX_NAMES && seen.insert(name.clone()) {
                        names.push(name);
                    }
                }
            }
        }
        // Records without any field load as rows of defaults.
        if names.is_empty() {
            return Ok(());
        }
        Err(member.into_iter().fold(spec.nothing_shared(names.iter().map(String::as_str)), Error::context))
    }
}
