//! Maps a table's columns to the columns of its files.
//!
//! Takes an expression on the table's columns and the schema of one file. Returns the expression on the file's columns,
//! converted to their SQL types. Columns are matched by field id at every depth, because they may have been renamed, added,
//! dropped or reordered. Pruning can see through conversions that are plain casts.

use std::collections::HashMap;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, FieldRef, Schema, SchemaRef};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::{DataFusionError, Result as DfResult};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{CastExpr, Column as ColumnExpr, lit};
use datafusion::physical_expr_adapter::{PhysicalExprAdapter, PhysicalExprAdapterFactory};
use iceberg::spec::NestedFieldRef;
use stevedore_compute::error::to_datafusion;
use stevedore_compute::storage_types;
use stevedore_iceberg::row_lineage::is_reserved;
use stevedore_types::{Error, Result};

use super::converted::TypeChange;
use super::literals::initial_value;
use super::stored_fields::{Names, Parts, arranged, field_id, file_field_index, parts_of};
use super::table_files::file_column_index;

/// The index of the column with this field id in a file's schema.
pub(crate) fn field_of_id(schema: &Schema, id: i32) -> Option<usize> {
    schema.fields().iter().position(|field| field_id(field) == Some(id))
}

/// Constant values for columns that files lack, by file index and field id.
pub(crate) type Constants = HashMap<usize, HashMap<i32, ScalarValue>>;

/// Finds a table's columns in its files and converts storage types to SQL types. A column that a file lacks gets the file's
/// partition value, or else the column's initial default, which is usually NULL.
#[derive(Debug)]
pub(crate) struct FieldIdAdapterFactory {
    /// Keyed by planned name.
    pub(crate) columns: HashMap<String, NestedFieldRef>,
    pub(crate) names: Arc<Names>,
    /// By field id, for the columns that have any.
    pub(crate) type_changes: Arc<HashMap<i32, Vec<TypeChange>>>,
    /// If any file has constants, the files carry their indexes in their metadata.
    pub(crate) constants: Constants,
}

impl PhysicalExprAdapterFactory for FieldIdAdapterFactory {
    fn create(
        &self,
        logical_file_schema: SchemaRef,
        physical_file_schema: SchemaRef,
    ) -> DfResult<Arc<dyn PhysicalExprAdapter>> {
        let constants = match self.constants.is_empty() {
            true => None,
            false => {
                file_column_index(&physical_file_schema).and_then(|position| self.constants.get(&position))
            }
        };
        let source = |field: &FieldRef| -> Result<FieldSource> {
            let column = self
                .columns
                .get(field.name())
                .ok_or_else(|| Error::internal(format!("cannot read unknown column '{}'", field.name())))?;
            let changes = self.type_changes.get(&column.id).map(Vec::as_slice).unwrap_or_default();
            for (index, change) in changes.iter().enumerate() {
                if let Some(position) =
                    file_field_index(&change.field, physical_file_schema.fields(), &self.names)?
                {
                    return Ok(FieldSource::Converted(position, changes[..=index].to_vec()));
                }
            }
            let position = match is_reserved(column.id) {
                true => field_of_id(&physical_file_schema, column.id),
                false => file_field_index(column, physical_file_schema.fields(), &self.names)?,
            };
            let Some(position) = position else {
                let constant = constants.and_then(|constants| constants.get(&column.id)).cloned();
                return Ok(FieldSource::Missing(match constant {
                    Some(value) => value,
                    None => initial_value(column, field.data_type())?,
                }));
            };
            let stored = physical_file_schema.field(position).data_type();
            Ok(FieldSource::Stored(
                position,
                parts_of(&column.field_type, stored, field.data_type(), &self.names)?,
            ))
        };
        let columns = logical_file_schema
            .fields()
            .iter()
            .map(|field| {
                Ok((field.name().clone(), (Arc::clone(field), source(field).map_err(to_datafusion)?)))
            })
            .collect::<DfResult<_>>()?;
        Ok(Arc::new(FieldIdAdapter { columns, physical: physical_file_schema }))
    }
}

/// The source of a column's values in a file.
#[derive(Debug)]
enum FieldSource {
    Stored(usize, Parts),
    /// Stored with an earlier type.
    Converted(usize, Vec<TypeChange>),
    Missing(ScalarValue),
}

#[derive(Debug)]
struct FieldIdAdapter {
    columns: HashMap<String, (FieldRef, FieldSource)>,
    physical: SchemaRef,
}

impl PhysicalExprAdapter for FieldIdAdapter {
    fn rewrite(&self, expr: Arc<dyn PhysicalExpr>) -> DfResult<Arc<dyn PhysicalExpr>> {
        // Traverse top-down and never into a replacement, because a file's column may have the name of another table column.
        expr.transform_down(|expr| {
            let Some(column) = expr.downcast_ref::<ColumnExpr>() else {
                return Ok(Transformed::no(expr));
            };
            let Some((field, source)) = self.columns.get(column.name()) else {
                return Ok(Transformed::no(expr));
            };
            let (index, parts, changes) = match source {
                FieldSource::Stored(index, parts) => (*index, parts, Vec::new()),
                FieldSource::Converted(index, changes) => (*index, &Parts::None, changes.clone()),
                FieldSource::Missing(value) => {
                    return Ok(Transformed::new(lit(value.clone()), true, TreeNodeRecursion::Jump));
                }
            };
            let source = self.physical.field(index);
            let column: Arc<dyn PhysicalExpr> = Arc::new(ColumnExpr::new(source.name(), index));
            let adapted: Arc<dyn PhysicalExpr> = if changes.is_empty()
                && source.data_type() == field.data_type()
                && !field.data_type().is_nested()
            {
                column
            } else if changes.is_empty()
                && storage_types::is_plain_cast(source.data_type(), field.data_type())
            {
                Arc::new(CastExpr::new(column, field.data_type().clone(), None))
            } else {
                Arc::new(StorageCast {
                    input: column,
                    parts: parts.clone(),
                    changes,
                    field: Arc::clone(field),
                })
            };
            Ok(Transformed::new(adapted, true, TreeNodeRecursion::Jump))
        })
        .data()
    }
}

/// A conversion that Arrow's cast does not perform as needed (vectors, structs matched by field id).
#[derive(Debug)]
struct StorageCast {
    input: Arc<dyn PhysicalExpr>,
    parts: Parts,
    /// Latest first. They follow from `input` and `field`.
    changes: Vec<TypeChange>,
    field: FieldRef,
}

// Implemented manually, because the derived code would move the trait object.
impl PartialEq for StorageCast {
    fn eq(&self, other: &Self) -> bool {
        self.input.eq(&other.input) && self.parts == other.parts && self.field == other.field
    }
}

impl Eq for StorageCast {}

impl Hash for StorageCast {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.input.hash(state);
        self.parts.hash(state);
        self.field.hash(state);
    }
}

impl fmt::Display for StorageCast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "stored({})", self.input)
    }
}

impl PhysicalExpr for StorageCast {
    fn data_type(&self, _: &Schema) -> DfResult<DataType> {
        Ok(self.field.data_type().clone())
    }

    fn nullable(&self, _: &Schema) -> DfResult<bool> {
        Ok(true)
    }

    fn return_field(&self, _: &Schema) -> DfResult<FieldRef> {
        Ok(Arc::clone(&self.field))
    }

    fn evaluate(&self, batch: &RecordBatch) -> DfResult<ColumnarValue> {
        let array = self.input.evaluate(batch)?.into_array(batch.num_rows())?;
        let converted = arranged(&array, &self.parts, self.field.data_type())
            .and_then(|array| self.changes.iter().try_rfold(array, |array, change| change.apply(&array)))
            .and_then(|array| storage_types::convert(&array, self.field.data_type()));
        Ok(ColumnarValue::Array(converted.map_err(to_datafusion)?))
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.input]
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn PhysicalExpr>>,
    ) -> DfResult<Arc<dyn PhysicalExpr>> {
        match children.pop() {
            Some(input) => Ok(Arc::new(Self {
                input,
                parts: self.parts.clone(),
                changes: self.changes.clone(),
                field: Arc::clone(&self.field),
            })),
            None => Err(DataFusionError::Internal("a stored column takes one input".into())),
        }
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
