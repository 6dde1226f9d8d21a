//! Streams of Flight messages with an explicit end marker.
//!
//! A truncated stream can look like a complete one. The sender therefore appends a message without a header, which carries no
//! Arrow data. Only the messages before this marker count, and only if the marker arrives.

use std::sync::{Arc, OnceLock};

use arrow::array::{Array, ArrayRef, MutableArrayData, RecordBatch, RecordBatchOptions, make_array};
use arrow_flight::FlightData;
use arrow_flight::decode::FlightRecordBatchStream;
use arrow_flight::error::FlightError;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use stevedore_status::{error_of_status, status_of};
use stevedore_types::{Error, Result};

/// Batches are split into messages of about this size. A larger row is sent in its own message.
pub const TARGET_MESSAGE_BYTES: usize = 2 << 20;

/// Whether a stream was complete, known once it has ended.
#[derive(Debug, Clone, Default)]
pub struct Completion(Arc<OnceLock<Bytes>>);

impl Completion {
    /// The metadata of the end marker; `None` if the stream was truncated.
    pub fn metadata(&self) -> Option<Bytes> {
        self.0.get().cloned()
    }
}

/// Decodes the batches of a stream, up to its end marker.
pub fn batches(messages: BoxStream<'static, Result<FlightData>>) -> (FlightRecordBatchStream, Completion) {
    let completion = Completion::default();
    let end = completion.clone();
    let data = messages.try_take_while(move |message| {
        let has_more = !message.data_header.is_empty();
        if !has_more {
            // Only the first end marker counts.
            let _ = end.0.set(message.app_metadata.clone());
        }
        futures::future::ready(Ok(has_more))
    });
    let data = data.map_err(|e| FlightError::Tonic(Box::new(status_of(e)))).boxed();
    (FlightRecordBatchStream::new_from_flight_data(data), completion)
}

/// Returns a copy that shares no memory. Every array of a message keeps the whole message alive, so each would be accounted at
/// the message's full size.
pub fn owned(batch: &RecordBatch) -> Result<RecordBatch> {
    let copy = |column: &ArrayRef| {
        let data = column.to_data();
        let mut copy = MutableArrayData::new(vec![&data], false, data.len());
        copy.try_extend(0, 0, data.len())?;
        Ok(make_array(copy.freeze()))
    };
    let columns = batch.columns().iter().map(copy).collect::<Result<_>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(batch.schema(), columns, &options)?)
}

/// Converts a stream error. `what` names the stream.
pub fn failure(error: FlightError, what: &str) -> Error {
    match error {
        FlightError::Tonic(status) => error_of_status(&status),
        other => Error::invalid(format!("{what} cannot be read: {other}")),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::array::{Int64Array, StringArray};
    use arrow_flight::encode::FlightDataEncoderBuilder;

    use super::*;

    fn batch() -> RecordBatch {
        let ids: ArrayRef = Arc::new(Int64Array::from_iter((0..1000).map(|n| (n % 3 > 0).then_some(n))));
        let names: ArrayRef = Arc::new(StringArray::from_iter_values((0..1000).map(|n| n.to_string())));
        RecordBatch::try_from_iter_with_nullable([("id", ids, true), ("name", names, false)]).unwrap()
    }

    async fn messages() -> Vec<FlightData> {
        let rows = futures::stream::iter([Ok(batch())]);
        FlightDataEncoderBuilder::new().with_schema(batch().schema()).build(rows).try_collect().await.unwrap()
    }

    async fn read(messages: Vec<FlightData>) -> (Vec<RecordBatch>, Completion) {
        let (rows, completion) = batches(futures::stream::iter(messages.into_iter().map(Ok)).boxed());
        (rows.try_collect().await.unwrap(), completion)
    }

    #[tokio::test]
    async fn a_stream_that_just_stops_is_not_complete() {
        let (rows, completion) = read(messages().await).await;
        assert_eq!((rows, completion.metadata()), (vec![batch()], None));
        let mut complete = messages().await;
        complete.push(FlightData::new().with_app_metadata(b"told".to_vec()));
        // Messages after the end marker are ignored.
        complete.extend(messages().await);
        let (rows, completion) = read(complete).await;
        assert_eq!((rows, completion.metadata().unwrap().as_ref()), (vec![batch()], b"told".as_slice()));
    }

    #[tokio::test]
    async fn a_copy_holds_on_to_nothing_but_its_own_rows() {
        let (rows, _) = read(messages().await).await;
        let piece = rows[0].slice(100, 10);
        let copy = owned(&piece).unwrap();
        assert_eq!(copy, piece);
        assert!(copy.get_array_memory_size() < 2_000 && piece.get_array_memory_size() > 10_000);
    }
}
