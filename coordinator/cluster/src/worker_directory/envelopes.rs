//! Passes a worker's Flight messages to a client without decoding them.
//!
//! Between the two, the engine treats a result as a stream of batches: it cancels it, audits it, and consumes streams at its
//! end. None of that reads a row. So a message travels as an *envelope*, a batch whose only row holds its header and its body.

use std::sync::{Arc, LazyLock};

use arrow::array::{ArrayRef, AsArray, LargeBinaryArray, RecordBatch};
use arrow::buffer::{Buffer, OffsetBuffer};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow_flight::FlightData;
use arrow_flight::decode::FlightRecordBatchStream;
use arrow_flight::error::FlightError;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};

/// What the batches of a query's result are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResultForm {
    Rows,
    /// The reader must try [`open`] on each batch.
    Envelopes,
}

/// Its address identifies an envelope, so no result can be mistaken for one.
static SCHEMA: LazyLock<SchemaRef> = LazyLock::new(|| {
    Arc::new(Schema::new(
        ["header", "body"].map(|name| Field::new(name, DataType::LargeBinary, false)).to_vec(),
    ))
});

fn seal(message: FlightData) -> Result<RecordBatch, FlightError> {
    let column = |bytes: Bytes| -> ArrayRef {
        Arc::new(LargeBinaryArray::new(OffsetBuffer::from_lengths([bytes.len()]), Buffer::from(bytes), None))
    };
    Ok(RecordBatch::try_new(
        Arc::clone(&SCHEMA),
        vec![column(message.data_header), column(message.data_body)],
    )?)
}

/// Returns `None` if the batch holds rows.
pub fn open(batch: &RecordBatch) -> Option<FlightData> {
    struct Owner(Buffer);
    impl AsRef<[u8]> for Owner {
        fn as_ref(&self) -> &[u8] {
            &self.0
        }
    }
    let bytes =
        |column: usize| Bytes::from_owner(Owner(batch.column(column).as_binary::<i64>().values().clone()));
    Arc::ptr_eq(batch.schema_ref(), &SCHEMA)
        .then(|| FlightData::new().with_data_header(bytes(0)).with_data_body(bytes(1)))
}

pub(super) type Batches = BoxStream<'static, Result<RecordBatch, FlightError>>;

/// Reads the schema of a result, if it has one, and returns its batches.
pub(super) async fn read(
    mut messages: BoxStream<'static, Result<FlightData, FlightError>>,
    form: ResultForm,
) -> Result<Option<(SchemaRef, Batches)>, FlightError> {
    let Some(first) = messages.try_next().await? else { return Ok(None) };
    let schema = Arc::new(Schema::try_from(&first)?);
    let batches = match form {
        ResultForm::Rows => {
            let messages = futures::stream::iter([Ok(first)]).chain(messages);
            FlightRecordBatchStream::new_from_flight_data(messages).boxed()
        }
        ResultForm::Envelopes => messages.map(|message| seal(message?)).boxed(),
    };
    Ok(Some((schema, batches)))
}
