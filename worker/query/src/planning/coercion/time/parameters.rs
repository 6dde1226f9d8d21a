//! Timestamps that clients bind as parameters.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Schema};
use stevedore_compute::functions::dates::local_instants;
use stevedore_decode::parse::datetime::Zone;
use stevedore_decode::spec::CastOptions;
use stevedore_types::Result;
use stevedore_types::sql_type::SqlType;

/// Converts timestamps of any unit and zone to TIMESTAMP. One without a zone is local time, as in bulk ingestion.
pub(crate) fn with_instants(rows: RecordBatch, options: &CastOptions) -> Result<RecordBatch> {
    let (mut fields, mut columns) = (rows.schema().fields().to_vec(), rows.columns().to_vec());
    for (field, column) in fields.iter_mut().zip(&mut columns) {
        if let DataType::Timestamp(_, zone) = field.data_type() {
            let zone = if zone.is_some() { Zone::Utc } else { Zone::parse(&options.timezone)? };
            *column = local_instants(column, zone)?;
            *field = Arc::new(SqlType::Timestamp.to_field(field.name(), field.is_nullable()));
        }
    }
    Ok(if columns.is_empty() { rows } else { RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)? })
}
