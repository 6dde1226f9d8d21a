//! A page as an Arrow IPC stream, for clients that ask for it.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{Fields, Schema};
use arrow::ipc::writer::StreamWriter;
use serde_json::Value;
use stevedore_types::Result;

use super::types::sent_columns;

pub(super) const ARROW: &str = "application/vnd.apache.arrow.stream";
/// From this version on, a VARIANT is JSON text. Clients that support only older versions get JSON pages.
pub(super) const ARROW_RESULT_VERSION: u64 = 2;

/// Encodes a page, with the rest of the response in the schema's metadata.
pub(super) fn encode(head: &Value, fields: &Fields, batches: &[RecordBatch]) -> Result<Vec<u8>> {
    let metadata = [("response_header".to_owned(), head.to_string())];
    let schema = Arc::new(Schema::new_with_metadata(fields.clone(), metadata));
    let mut writer = StreamWriter::try_new(Vec::new(), &schema)?;
    for batch in batches {
        writer.write(&RecordBatch::try_new(schema.clone(), sent_columns(fields, batch)?)?)?;
    }
    Ok(writer.into_inner()?)
}
