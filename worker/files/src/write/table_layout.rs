//! How a table's rows are stored in data files. A layout also remembers the encodings that it has chosen, so writers that share
//! one sample less.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use iceberg::arrow::schema_to_arrow_schema;
use iceberg::spec::{PartitionField, PartitionSpec, Schema, Struct, StructType};
use stevedore_decode::arrow_border::schema_from_older;
use stevedore_decode::parquet::ParquetLayout;
use stevedore_encode::{FileLayout, PageOptions};
use stevedore_iceberg::metrics_modes::{MetricsMode, MetricsModes};
use stevedore_iceberg::{row_lineage, row_source};
use stevedore_types::Result;

use super::column::TableEncoders;
use super::parquet_schema::{first_columns, parquet_schema};
use super::stats::{MeasuredLeaf, measured_leaves};

/// The Arrow types in which the columns of a table are stored, with their field ids.
pub fn arrow_schema_of(schema: &Schema) -> Result<SchemaRef> {
    schema_from_older(&schema_to_arrow_schema(schema)?)
}

#[derive(Debug)]
pub struct TableLayout {
    pub(super) schema: Schema,
    pub(super) spec: PartitionSpec,
    pub(super) partition_type: StructType,
    pub(super) file_layout: Arc<FileLayout>,
    pub(super) measured: Vec<MeasuredLeaf>,
    pub(super) source_metrics: MetricsMode,
    /// Whether the last column is the source column.
    pub(super) has_sources: bool,
    /// It does not list the source column.
    copied: Arc<ParquetLayout>,
    /// Set if row groups can be copied whatever their values, because the table has no partitions.
    pub(crate) passthrough: Option<Arc<ParquetLayout>>,
}

impl TableLayout {
    /// The options are those of [`super::WriteTarget`]. The schema may end with the source column.
    ///
    /// # Errors
    /// Unsupported for a table that cannot be written.
    pub fn new(
        schema: Schema,
        spec: PartitionSpec,
        compatible_encodings: bool,
        recompress: bool,
        metrics: MetricsModes,
    ) -> Result<Self> {
        let options = PageOptions { compatible: compatible_encodings, compressed: true };
        let arrow_schema = arrow_schema_of(&schema)?;
        let parquet_schema = parquet_schema(&schema, &arrow_schema)?;
        let has_sources = schema.field_by_id(row_source::FIELD_ID).is_some();
        let columns = arrow_schema.fields().len() - usize::from(has_sources);
        let copied = first_columns(&parquet_schema, columns);
        let measured = measured_leaves(&parquet_schema, &metrics);
        let long_bounds = measured.iter().filter(|leaf| leaf.has_long_bounds()).map(|leaf| leaf.index);
        let file_layout = FileLayout::with_parquet_schema(arrow_schema, parquet_schema, options)?
            .with_long_bounds(long_bounds);
        let file_layout = Arc::new(if has_sources { file_layout.with_counter(columns) } else { file_layout });
        let encoders = TableEncoders { layout: file_layout.clone(), recompress, compatible_encodings };
        let copied = Arc::new(ParquetLayout::new(&copied, Arc::new(encoders)));
        let passthrough = spec.is_unpartitioned().then(|| copied.clone());
        let partition_type = spec.partition_type(&schema)?;
        let source_metrics = metrics.of_sources();
        Ok(Self {
            partition_type,
            schema,
            spec,
            file_layout,
            measured,
            source_metrics,
            has_sources,
            copied,
            passthrough,
        })
    }

    /// The layout for row groups that are copied into a known partition.
    pub fn copied(&self) -> &Arc<ParquetLayout> {
        &self.copied
    }

    /// The partition for all rows of another table's data file, which has these partition `values`. `None` if they may belong
    /// to several. Columns match by name.
    pub fn partition_for(&self, schema: &Schema, spec: &PartitionSpec, values: &Struct) -> Option<Struct> {
        if !self.is_partitioned() {
            return Some(Struct::empty());
        }
        let fields = |schema: &Schema, spec: &PartitionSpec| {
            let described = |field: &PartitionField| {
                let column = schema.field_by_id(field.source_id)?;
                Some((column.name.clone(), column.field_type.clone(), field.transform))
            };
            spec.fields().iter().map(described).collect::<Option<Vec<_>>>()
        };
        (fields(schema, spec)? == fields(&self.schema, &self.spec)?).then(|| values.clone())
    }

    pub fn has_lineage(&self) -> bool {
        row_lineage::COLUMNS.iter().all(|(_, id, _)| self.schema.field_by_id(*id).is_some())
    }

    pub fn is_partitioned(&self) -> bool {
        !self.spec.is_unpartitioned()
    }

    /// The number of column chunks in a row group.
    pub fn leaves(&self) -> usize {
        self.file_layout.parquet_schema().num_columns()
    }
}
