//! Turns a result into Flight messages. Those that a worker has encoded are forwarded as they are.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use arrow_flight::encode::FlightDataEncoderBuilder;
use arrow_flight::error::FlightError;
use arrow_flight::utils::flight_data_to_arrow_batch;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use stevedore_cluster::worker_directory::envelopes;
use stevedore_status::status_of;
use stevedore_types::{Error, Result};

use super::DoGetStream;

/// Many clients accept at most 4 MiB. A worker's message can be larger if its rows differ in size, and is then split again.
const MAX_FORWARDED_BYTES: usize = 3 << 20;

/// Encodes batches or envelopes as Flight data, schema first, with every message well under the gRPC limit.
pub(super) fn encode(schema: SchemaRef, batches: BoxStream<'static, Result<RecordBatch>>) -> DoGetStream {
    let first = with_schema(&schema, None);
    let messages = batches.map_err(status_of).map_ok(move |batch| {
        let rows = match envelopes::open(&batch) {
            Some(message) if message.data_body.len() <= MAX_FORWARDED_BYTES => {
                return stream::iter([Ok(message)]).boxed();
            }
            Some(message) => flight_data_to_arrow_batch(&message, Arc::clone(&schema), &HashMap::new())
                .map_err(FlightError::from),
            None => Ok(batch),
        };
        with_schema(&schema, Some(rows)).skip(1).boxed()
    });
    Box::pin(first.chain(messages.try_flatten()))
}

/// The message of the schema, and then those of the rows.
fn with_schema(
    schema: &SchemaRef,
    rows: Option<std::result::Result<RecordBatch, FlightError>>,
) -> DoGetStream {
    let messages = FlightDataEncoderBuilder::new().with_schema(Arc::clone(schema)).build(stream::iter(rows));
    Box::pin(messages.map_err(|error| status_of(Error::internal(format!("encoding a result: {error}")))))
}
