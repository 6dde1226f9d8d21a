//! Converts a table's sort order to the keys by which compaction sorts rows.

use std::sync::Arc;

use arrow::array::{ArrayRef, new_empty_array};
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::{ColumnarValue, Expr, SortExpr, Volatility, create_udf};
use iceberg::spec::{NullOrder, SortDirection, TableMetadata, Transform};
use stevedore_compute::error::to_datafusion;
use stevedore_files::write::{TransformedField, arrow_schema_of, to_storage};
use stevedore_types::Result;

/// The id that marks data files as sorted. `None` if the table has no sort order.
pub(super) fn id(table: &TableMetadata) -> Option<i32> {
    let order = table.default_sort_order();
    i32::try_from(order.order_id).ok().filter(|_| !order.is_unsorted())
}

/// The sort keys for rows that start with the table's columns. Empty if the table has no sort order.
///
/// # Errors
/// Unsupported, for a transform that this version does not know.
pub(super) fn keys(table: &TableMetadata, rows: &DFSchema) -> Result<Vec<SortExpr>> {
    let schema = table.current_schema();
    let fields = table.default_sort_order().fields.iter().filter(|field| field.transform != Transform::Void);
    fields
        .enumerate()
        .map(|(place, order)| {
            let field = TransformedField::new(schema, order.source_id, order.transform)?;
            let (qualifier, column) = rows.qualified_field(field.column());
            let stored = arrow_schema_of(schema)?.field(field.column()).data_type().clone();
            let key = move |column: &ArrayRef| field.of(&to_storage(column, &stored)?);
            let key_type = key(&new_empty_array(column.data_type()))?.data_type().clone();
            let evaluate = move |arguments: &[ColumnarValue]| {
                let columns = ColumnarValue::values_to_arrays(arguments)?;
                key(&columns[0]).map(ColumnarValue::Array).map_err(to_datafusion)
            };
            let (name, takes) = (format!("sort_key_{place}"), vec![column.data_type().clone()]);
            let function = create_udf(&name, takes, key_type, Volatility::Immutable, Arc::new(evaluate));
            let key = function.call(vec![Expr::Column(Column::from((qualifier, column)))]);
            Ok(key.sort(order.direction == SortDirection::Ascending, order.null_order == NullOrder::First))
        })
        .collect()
}
