//! Splits rows by partition. CPU-bound.
//!
//! An array has a fixed cost, however few values it holds. So if many partitions get only a few rows each, those rows are
//! packed.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use iceberg::spec::Struct;
use stevedore_encode::{Packer, scatter};
use stevedore_types::{Error, Result};

use super::memory::bytes_of;
use super::partition_key::PartitionKey;
use super::partition_values::PartitionValues;
use super::{TableLayout, column};

/// A partition has few rows if it gets fewer bytes than this per column.
pub(super) const FEW_BYTES: usize = 512;

/// Some rows of one partition.
#[derive(Clone)]
pub(super) enum PartitionRows {
    Batch(RecordBatch),
    Packed(Arc<Vec<u8>>),
}

impl PartitionRows {
    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Self::Batch(batch) => bytes_of(batch),
            Self::Packed(bytes) => bytes.capacity() + size_of::<Self>() + size_of::<Vec<u8>>(),
        }
    }
}

/// Rows in their storage types, with their partitions.
pub struct Partitions {
    pub batches: Vec<RecordBatch>,
    /// The distinct partition values.
    pub values: Vec<Struct>,
    /// For each row of each batch, its index into `values`.
    pub part_of: Vec<Vec<u32>>,
}

pub struct Splitter {
    values: PartitionValues,
    schema: SchemaRef,
    leaves: usize,
    pub(super) packer: Arc<Packer>,
}

impl Splitter {
    pub fn new(table: &TableLayout) -> Result<Self> {
        let schema = table.file_layout.schema().clone();
        Ok(Self {
            values: PartitionValues::new(&table.schema, &table.spec)?,
            packer: Arc::new(Packer::new(schema.clone())?),
            schema,
            leaves: table.leaves(),
        })
    }

    /// Finds the partition of each row.
    ///
    /// # Errors
    /// Bad data, for a value that cannot be stored or has no partition.
    pub fn partitions(&self, batches: &[RecordBatch]) -> Result<Partitions> {
        let batches = batches.iter().map(|batch| self.as_stored(batch)).collect::<Result<Vec<_>>>()?;
        let (values, part_of) = self.values.of(&batches)?;
        Ok(Partitions { batches, values, part_of })
    }

    /// Returns the rows of each partition, in input order and in their storage types. Rows are packed only if more than `many`
    /// partitions get few rows.
    ///
    /// # Errors
    /// Bad data, for a value that cannot be stored or has no partition.
    pub(super) fn split(
        &self,
        batches: &[RecordBatch],
        many: usize,
    ) -> Result<Vec<(PartitionKey, PartitionRows)>> {
        let Partitions { batches, values, part_of } = self.partitions(batches)?;
        let partitions: Vec<_> = values.into_iter().map(PartitionKey).collect();
        if let [partition] = partitions.as_slice() {
            return Ok(batches
                .into_iter()
                .map(|batch| (partition.clone(), PartitionRows::Batch(batch)))
                .collect());
        }
        let gets_few = self.gets_few(&batches, &part_of, partitions.len());
        let rows = if gets_few.iter().filter(|few| **few).count() > many {
            self.pack_few(&batches, &part_of, &gets_few)?
        } else {
            scatter(&batches, &part_of, partitions.len())?.into_iter().map(PartitionRows::Batch).collect()
        };
        Ok(partitions.into_iter().zip(rows).collect())
    }

    /// Whether each partition gets few rows, assuming that all rows have the same size.
    fn gets_few(&self, batches: &[RecordBatch], part_of: &[Vec<u32>], partitions: usize) -> Vec<bool> {
        let mut rows = vec![0; partitions];
        part_of.iter().flatten().for_each(|part| rows[*part as usize] += 1);
        let bytes: usize = batches.iter().map(RecordBatch::get_array_memory_size).sum();
        let few_rows = FEW_BYTES * self.leaves * rows.iter().sum::<usize>() / bytes.max(1);
        rows.into_iter().map(|rows| rows < few_rows).collect()
    }

    fn pack_few(
        &self,
        batches: &[RecordBatch],
        part_of: &[Vec<u32>],
        gets_few: &[bool],
    ) -> Result<Vec<PartitionRows>> {
        let packed = |bytes| PartitionRows::Packed(Arc::new(bytes));
        let large: Vec<usize> = (0..gets_few.len()).filter(|part| !gets_few[*part]).collect();
        if large.is_empty() {
            return Ok(self.packer.deal(batches, part_of, gets_few.len())?.into_iter().map(packed).collect());
        }
        // First separate the large partitions. All other rows go to one last group.
        let mut indexes = vec![large.len() as u32; gets_few.len()];
        (0..).zip(&large).for_each(|(index, part)| indexes[*part] = index);
        let place_of = |parts: &Vec<u32>| parts.iter().map(|part| indexes[*part as usize]).collect();
        let mut scattered =
            scatter(batches, &part_of.iter().map(place_of).collect::<Vec<_>>(), large.len() + 1)?;
        let others = scattered.split_off(large.len());
        let part_of = part_of.iter().flatten().copied().filter(|part| gets_few[*part as usize]).collect();
        let mut rows: Vec<PartitionRows> =
            self.packer.deal(&others, &[part_of], gets_few.len())?.into_iter().map(packed).collect();
        large.into_iter().zip(scattered).for_each(|(part, batch)| rows[part] = PartitionRows::Batch(batch));
        Ok(rows)
    }

    fn as_stored(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let columns = batch
            .columns()
            .iter()
            .zip(self.schema.fields())
            .map(|(array, field)| column::in_storage_type(array, field));
        RecordBatch::try_new(self.schema.clone(), columns.collect::<Result<_>>()?)
            .map_err(|e| Error::bad_data(format!("rows do not match the table schema: {e}")))
    }
}
