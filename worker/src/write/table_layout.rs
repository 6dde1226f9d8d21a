//! How a table's rows are stored in data files. A layout also remembers the encodings that it has chosen, so writers that share
//! one sample less.

use std::sync::Arc;

use iceberg::arrow::schema_to_arrow_schema;
use iceberg::spec::{PartitionSpec, Schema, StructType};
use stevedore_decode::parquet::ParquetLayout;
use stevedore_encode::{FileLayout, PageOptions};
use stevedore_types::Result;

use super::column::TableEncoders;
use super::parquet_schema::parquet_schema;

#[derive(Debug)]
pub(crate) struct TableLayout {
    pub(super) schema: Schema,
    pub(super) spec: PartitionSpec,
    pub(super) partition_type: StructType,
    pub(super) file_layout: Arc<FileLayout>,
    /// Set if row groups of source files can be copied.
    pub(crate) passthrough: Option<Arc<ParquetLayout>>,
}

impl TableLayout {
    /// The options are those of [`super::WriteTarget`].
    ///
    /// # Errors
    /// Unsupported for a table that cannot be written.
    pub(crate) fn new(
        schema: Schema,
        spec: PartitionSpec,
        compatible_encodings: bool,
        recompress: bool,
    ) -> Result<Self> {
        let options = PageOptions { compatible: compatible_encodings, compressed: true };
        let arrow_schema = Arc::new(schema_to_arrow_schema(&schema)?);
        let parquet_schema = parquet_schema(&schema, &arrow_schema)?;
        let file_layout = Arc::new(FileLayout::with_parquet_schema(arrow_schema, parquet_schema, options)?);
        let passthrough = spec.is_unpartitioned().then(|| {
            let encoders = TableEncoders { layout: file_layout.clone(), recompress, compatible_encodings };
            Arc::new(ParquetLayout::new(file_layout.parquet_schema(), Arc::new(encoders)))
        });
        Ok(Self { partition_type: spec.partition_type(&schema)?, schema, spec, file_layout, passthrough })
    }

    pub(crate) fn is_partitioned(&self) -> bool {
        !self.spec.is_unpartitioned()
    }

    /// The number of column chunks in a row group.
    pub(crate) fn leaves(&self) -> usize {
        self.file_layout.parquet_schema().num_columns()
    }
}
