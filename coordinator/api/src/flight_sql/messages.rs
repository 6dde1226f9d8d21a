//! Turns a result into Flight messages. Those that a worker has encoded are forwarded as they are.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use arrow_flight::encode::FlightDataEncoderBuilder;
use futures::{StreamExt, TryStreamExt, stream};
use stevedore_cluster::worker_directory::result_parts::{ResultPart, ResultParts};
use stevedore_status::status_of;
use stevedore_types::Error;

use super::DoGetStream;

/// Many clients accept at most 4 MiB. A worker's message can be larger if its rows differ in size, and is then split again.
const MAX_FORWARDED_BYTES: usize = 3 << 20;

/// Encodes a result as Flight data, schema first, with every message well under the gRPC limit.
pub(super) fn encode(schema: SchemaRef, parts: ResultParts) -> DoGetStream {
    let first = with_schema(&schema, None);
    let messages = parts.map(move |part| match part? {
        ResultPart::Encoded(message) if message.data_body.len() <= MAX_FORWARDED_BYTES => {
            // The metadata of a worker is meant for the coordinator.
            Ok(stream::iter([Ok(message.with_app_metadata(Vec::new()))]).boxed())
        }
        part => Ok(with_schema(&schema, Some(part.into_rows(&schema)?)).skip(1).boxed()),
    });
    Box::pin(first.chain(messages.map_err(status_of).try_flatten()))
}

/// The message of the schema, and then those of the rows.
fn with_schema(schema: &SchemaRef, rows: Option<RecordBatch>) -> DoGetStream {
    let messages =
        FlightDataEncoderBuilder::new().with_schema(Arc::clone(schema)).build(stream::iter(rows.map(Ok)));
    Box::pin(messages.map_err(|error| status_of(Error::internal(format!("encoding a result: {error}")))))
}
