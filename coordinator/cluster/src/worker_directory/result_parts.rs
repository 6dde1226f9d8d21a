//! The parts of a result. Those from a worker stay encoded until their rows are read, so Flight clients get them as they are.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use arrow_flight::FlightData;
use arrow_flight::utils::flight_data_to_arrow_batch;
use futures::StreamExt;
use futures::stream::BoxStream;
use stevedore_types::{Error, Result};

pub enum ResultPart {
    Rows(RecordBatch),
    /// A worker's message with one batch. Workers send no dictionaries, so the schema suffices to decode it.
    Encoded(FlightData),
}

pub type ResultParts = BoxStream<'static, Result<ResultPart>>;

impl ResultPart {
    pub fn into_rows(self, schema: &SchemaRef) -> Result<RecordBatch> {
        match self {
            Self::Rows(batch) => Ok(batch),
            Self::Encoded(message) => {
                flight_data_to_arrow_batch(&message, Arc::clone(schema), &HashMap::new())
                    .map_err(|e| Error::internal(format!("a worker returned invalid rows: {e}")))
            }
        }
    }
}

pub fn decode(schema: SchemaRef, parts: ResultParts) -> BoxStream<'static, Result<RecordBatch>> {
    parts.map(move |part| part?.into_rows(&schema)).boxed()
}
