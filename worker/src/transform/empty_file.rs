//! The row that stands for a file without records, under EMPTY_FILE_COLUMN.

use std::sync::Arc;

use arrow::array::{BooleanArray, RecordBatch, RecordBatchOptions, new_null_array};
use arrow::datatypes::Schema;
use stevedore_decode::spec::DecodedBatch;
use stevedore_query::scans::stage_scan::StageFile;
use stevedore_types::{Error, Result};

use super::{TableRows, Transform};

const REMEDY: &str = "the table and the SELECT must accept a record in which every field is NULL";

impl Transform {
    /// Transforms a record that lacks every field, so that values from the path apply, and sets the column `flag_id` to TRUE.
    ///
    /// # Errors
    /// Bad data if that does not give a row.
    pub(crate) fn empty_file_row(&self, file: &StageFile, flag_id: i32) -> Result<TableRows> {
        let refusal = |reason: &str| {
            let message =
                format!("the file has no records, and its row for EMPTY_FILE_COLUMN is rejected: {reason}");
            Error::bad_data(message).hint(REMEDY)
        };
        if self.expands() {
            return Err(refusal("FLATTEN and unnest are not supported"));
        }
        let mut rows = self.table_rows(self.record_without_fields()?, file)?;
        if let Some(error) = rows.errors.first() {
            return Err(refusal(&error.message()));
        }
        if rows.batch.num_rows() == 0 {
            return Err(refusal("the WHERE excludes it"));
        }
        let mut columns = rows.batch.columns().to_vec();
        for (values, output) in columns.iter_mut().zip(&self.outputs) {
            if output.column.id == flag_id {
                *values = Arc::new(BooleanArray::from(vec![true]));
            }
        }
        rows.batch = RecordBatch::try_new(rows.batch.schema(), columns)?;
        Ok(rows)
    }

    fn record_without_fields(&self) -> Result<DecodedBatch> {
        let count = self.spec.columns.len();
        let fields: Vec<_> = self.input.fields().iter().take(count).cloned().collect();
        let nulls = fields.iter().map(|field| new_null_array(field.data_type(), 1)).collect();
        let options = RecordBatchOptions::new().with_row_count(Some(1));
        Ok(DecodedBatch {
            batch: RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), nulls, &options)?,
            row_numbers: vec![0],
            lines: vec![1],
            defaulted: vec![Some(BooleanArray::from(vec![true])); count],
            errors: Vec::new(),
            kept_faults: Vec::new(),
            member: None,
            input_bytes: 0,
        })
    }
}
