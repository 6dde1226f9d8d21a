//! Decodes small files with the same columns as if they were row groups of one file. Matching columns and setting up readers
//! and casts is a per-file cost, which dominates for a file of a hundred rows.

use std::sync::Arc;

use ::parquet::file::metadata::ParquetMetaData;
use arrow::datatypes::DataType;
use bytes::Bytes;

use super::batch_memory::BatchMeter;
use super::chunks::GroupBytes;
use super::columns::resolve;
use super::file::ParquetFile;
use super::footer::{Footer, read_footer};
use super::reader::Group;
use super::writer::{PageQuirks, calendars};
use crate::columnar::guarded;
use crate::spec::{DecodeSpec, JoinedRows};

/// Decodes whole files into at most `most_bytes` of memory. Returns `None` if they must be decoded one by one, which also
/// reports the error in a bad file. That includes the cases where one file has more rows than a batch, or where together they
/// exceed a batch's memory limit.
pub fn decode_joined(files: &[Bytes], spec: &DecodeSpec, most_bytes: usize) -> Option<JoinedRows> {
    let (mut footers, mut rows) = (Vec::with_capacity(files.len()), Vec::with_capacity(files.len()));
    for bytes in files {
        let Footer::Ready(footer) = read_footer(bytes.len() as u64, bytes).ok()? else { return None };
        let of_file: u64 = footer.row_groups().iter().map(|group| group.num_rows().unsigned_abs()).sum();
        rows.push(Some(of_file).filter(|rows| *rows <= spec.batch_rows as u64)?);
        footers.push(footer);
    }
    let first = ParquetFile::open(Arc::clone(footers.first()?), spec).ok()?;
    if first.columns.read.is_empty()
        || first.columns.has_changes()
        || first.has_short_keys()
        || !footers.iter().all(|footer| first.is_read_like(footer))
    {
        return None;
    }
    let mut groups = Vec::with_capacity(files.len());
    for (footer, bytes) in footers.iter().zip(files) {
        let bytes = GroupBytes::fetched(vec![(0..bytes.len() as u64, bytes.clone())]);
        let with_rows = footer.row_groups().iter().filter(|group| group.num_rows() > 0);
        groups.extend(with_rows.map(|metadata| Group { metadata, bytes: bytes.clone(), index: None }));
    }
    let decode = || {
        let all = rows.iter().sum::<u64>() as usize;
        let batch_rows = spec.batch_rows.min(all).max(1);
        let meter = BatchMeter::new(batch_rows, first.leaves_read().count());
        let (mut batches, mut done, mut room) = (Vec::new(), 0, most_bytes);
        for batch in first.reader_of(&groups, &first.columns.read, batch_rows, None, &meter).ok()? {
            let decoded = first.columns.decode(&batch.ok()?, done as u64, 0).ok()?;
            room = room.checked_sub(decoded.memory_bytes()).filter(|_| decoded.errors.is_empty())?;
            done += decoded.batch.num_rows();
            batches.push(decoded);
        }
        (done == all).then_some(batches)
    };
    let batches = guarded(String::new, || Ok(decode())).ok()??;
    Some(JoinedRows { batches, rows })
}

impl ParquetFile {
    /// Whether any column is a dictionary with 8- or 16-bit keys, which is how pandas writes categories. The library would
    /// merge the entries of all files into one dictionary and panic when the keys overflow.
    fn has_short_keys(&self) -> bool {
        self.reader.schema().flattened_fields().iter().any(|field| {
            matches!(field.data_type(), DataType::Dictionary(keys, _) if keys.primitive_width() < Some(4))
        })
    }

    /// Whether another file's pages decode to the same values as they would in this file.
    fn is_read_like(&self, other: &Arc<ParquetMetaData>) -> bool {
        let (ours, theirs) = (self.metadata.file_metadata(), other.file_metadata());
        // The key-value metadata may hold an Arrow schema, but also per-file details: pandas records the row count.
        let means_the_same = || {
            calendars(ours) == calendars(theirs)
                && resolve(other, &self.columns.spec.format)
                    .is_ok_and(|(reader, _)| reader.schema().fields() == self.reader.schema().fields())
        };
        PageQuirks::of(theirs) == PageQuirks::default()
            && ours.schema() == theirs.schema()
            && (ours.key_value_metadata() == theirs.key_value_metadata() || means_the_same())
    }
}
