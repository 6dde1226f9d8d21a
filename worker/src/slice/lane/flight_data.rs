//! The messages of a lane's DoExchange calls, as `worker/README.md` describes them.
//!
//! Workers keep rows as Arrow IPC streams, whose messages are those of Flight. So bodies are passed on as they are:
//! `arrow_flight`'s encoder and decoder would each copy them, on the async threads.

use arrow::datatypes::{DataType, Field, Schema};
use arrow::ipc::writer::IpcWriteOptions;
use arrow::ipc::{self, MessageHeader};
use arrow_flight::{FlightData, FlightDescriptor, SchemaAsIpc};
use bytes::{Buf, Bytes};
use flatbuffers::FlatBufferBuilder;
use prost::Message;
use stevedore_proto::v1::lane_output::Output;
use stevedore_proto::v1::{ArrowRows, LaneOutput};
use stevedore_types::{Error, Result};

use super::output::IpcStream;

/// The descriptor path for a `LaneTask`.
pub(super) const RUN: [&str; 2] = ["lane", "run"];
/// The descriptor path for a `FetchRows`.
pub(super) const FETCH: [&str; 2] = ["lane", "fetch"];
/// Precedes the length of each header in an IPC stream.
const CONTINUATION: [u8; 4] = [0xff; 4];

/// The only message that the caller sends.
pub(super) fn request(path: [&str; 2], request: &impl Message) -> FlightData {
    FlightData::new()
        .with_descriptor(FlightDescriptor::new_path(path.map(str::to_owned).into()))
        .with_app_metadata(request.encode_to_vec())
}

pub(super) fn metadata<M: Message + Default>(message: &FlightData) -> Result<M> {
    M::decode(message.app_metadata.as_ref()).map_err(|_| malformed("metadata"))
}

/// Encodes one response.
#[derive(Default)]
pub(super) struct Encoder {
    /// The header of the last schema that was sent.
    schema: Vec<u8>,
}

impl Encoder {
    pub(super) fn output(&mut self, mut output: LaneOutput) -> Result<Vec<FlightData>> {
        let (schema, message) = match &mut output.output {
            Some(Output::Rows(rows)) => return self.rows(std::mem::take(&mut rows.stream)),
            Some(Output::Bytes(bytes)) => {
                (self.if_changed(binary_schema()), binary_batch(std::mem::take(&mut bytes.data)))
            }
            _ => (None, FlightData::new()),
        };
        Ok(schema.into_iter().chain([message.with_app_metadata(output.encode_to_vec())]).collect())
    }

    /// Splits an IPC stream into its messages.
    pub(super) fn rows(&mut self, mut stream: Bytes) -> Result<Vec<FlightData>> {
        let schema = next_message(&mut stream)?.ok_or_else(|| malformed("schema"))?;
        let mut messages = Vec::from_iter(self.if_changed(schema));
        while let Some(message) = next_message(&mut stream)? {
            messages.push(message);
        }
        Ok(messages)
    }

    fn if_changed(&mut self, schema: FlightData) -> Option<FlightData> {
        (schema.data_header != self.schema).then(|| {
            self.schema = schema.data_header.to_vec();
            schema
        })
    }
}

/// Decodes one response. Schemas and dictionaries yield nothing until their batch arrives.
#[derive(Default)]
pub(super) struct Decoder {
    schema: Option<Bytes>,
    /// The messages since the last batch.
    pending: Vec<Bytes>,
}

impl Decoder {
    pub(super) fn output(&mut self, message: FlightData) -> Result<Option<LaneOutput>> {
        if message.app_metadata.is_empty() {
            // The holder spools these rows in one piece. They are less than a row group.
            let rows = self.rows(message)?.map(|pieces| ArrowRows { stream: pieces.concat().into() });
            return Ok(rows.map(|rows| LaneOutput { output: Some(Output::Rows(rows)) }));
        }
        let mut output: LaneOutput = metadata(&message)?;
        if let Some(Output::Bytes(bytes)) = &mut output.output {
            bytes.data = message.data_body;
        }
        Ok(Some(output))
    }

    /// Returns each batch as a stream of its own.
    pub(super) fn rows(&mut self, message: FlightData) -> Result<Option<IpcStream>> {
        let (kind, header) =
            (parse_header(&message.data_header)?.header_type(), framed(&message.data_header));
        if kind == MessageHeader::Schema {
            self.schema = Some(header);
            return Ok(None);
        }
        self.pending.extend([header, message.data_body]);
        if kind != MessageHeader::RecordBatch {
            return Ok(None);
        }
        let (schema, end) = (self.schema.clone().ok_or_else(|| malformed("schema"))?, framed(&[]));
        Ok(Some([schema].into_iter().chain(self.pending.drain(..)).chain([end]).collect()))
    }
}

/// One byte per row. Unlike `Binary`, that needs no offsets, so the bytes are the whole body of their batch.
fn binary_schema() -> FlightData {
    let schema = Schema::new(vec![Field::new("parquet", DataType::FixedSizeBinary(1), false)]);
    SchemaAsIpc::new(&schema, &IpcWriteOptions::default()).into()
}

fn binary_batch(data: Bytes) -> FlightData {
    let (mut builder, length) = (FlatBufferBuilder::new(), data.len() as i64);
    let (validity, values) = (ipc::Buffer::new(0, 0), ipc::Buffer::new(0, length));
    let batch = ipc::RecordBatchArgs {
        length,
        nodes: Some(builder.create_vector(&[ipc::FieldNode::new(length, 0)])),
        buffers: Some(builder.create_vector(&[validity, values])),
        ..Default::default()
    };
    let header = ipc::MessageArgs {
        version: ipc::MetadataVersion::V5,
        header_type: MessageHeader::RecordBatch,
        header: Some(ipc::RecordBatch::create(&mut builder, &batch).as_union_value()),
        bodyLength: length,
        custom_metadata: None,
    };
    let header = ipc::Message::create(&mut builder, &header);
    builder.finish(header, None);
    FlightData::new().with_data_header(builder.finished_data().to_vec()).with_data_body(data)
}

/// Takes the next message from a stream that this worker has written. An empty header ends the stream.
fn next_message(stream: &mut Bytes) -> Result<Option<FlightData>> {
    let mut take = |bytes: usize| {
        (bytes <= stream.len()).then(|| stream.split_to(bytes)).ok_or_else(|| malformed("length"))
    };
    take(CONTINUATION.len())?;
    let header_bytes = take(size_of::<u32>())?.get_u32_le();
    if header_bytes == 0 {
        return Ok(None);
    }
    let header = take(header_bytes as usize)?;
    let body = take(parse_header(&header)?.bodyLength() as usize)?;
    Ok(Some(FlightData::new().with_data_header(header).with_data_body(body)))
}

fn framed(header: &[u8]) -> Bytes {
    [&CONTINUATION, &(header.len() as u32).to_le_bytes(), header].concat().into()
}

fn parse_header(header: &[u8]) -> Result<ipc::Message<'_>> {
    ipc::root_as_message(header).map_err(|_| malformed("header"))
}

fn malformed(part: &str) -> Error {
    Error::internal(format!("the {part} of a message between workers is missing or invalid"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::Arc;

    use arrow::array::{ArrayRef, AsArray, DictionaryArray, Int64Array, NullArray, RecordBatch};
    use arrow::datatypes::Int8Type;
    use arrow_flight::decode::FlightRecordBatchStream;
    use futures::TryStreamExt;
    use stevedore_proto::v1::EncodedBytes;

    use super::super::output::{from_streams, to_stream};
    use super::*;

    async fn read_with_arrow(messages: &[FlightData]) -> Vec<RecordBatch> {
        let messages = futures::stream::iter(Vec::from(messages).into_iter().map(Ok));
        FlightRecordBatchStream::new_from_flight_data(messages).try_collect().await.unwrap()
    }

    fn batches() -> [RecordBatch; 3] {
        let columns: [ArrayRef; 3] = [
            Arc::new(Int64Array::from(vec![Some(1), None, Some(3)])),
            Arc::new(DictionaryArray::<Int8Type>::from_iter(["a", "b", "a"])),
            Arc::new(NullArray::new(3)),
        ];
        columns.map(|column| RecordBatch::try_from_iter([("c", column)]).unwrap())
    }

    #[tokio::test]
    async fn rows_are_standard_record_batches_under_one_schema() {
        for batch in batches() {
            let (mut encoder, sent) = (Encoder::default(), [batch.slice(0, 2), batch.slice(2, 1)]);
            let messages = sent.each_ref().map(|rows| encoder.rows(to_stream(rows).unwrap()).unwrap());
            assert_eq!(read_with_arrow(&messages.concat()).await, sent);
        }
    }

    #[test]
    fn rows_round_trip_without_a_copy_even_if_the_schema_changes() {
        let (mut encoder, mut decoder) = (Encoder::default(), Decoder::default());
        for batch in batches().into_iter().flat_map(|batch| [batch.slice(1, 1), batch]) {
            let stream = to_stream(&batch).unwrap();
            let messages = encoder.rows(stream.clone()).unwrap().into_iter();
            let received: Vec<_> = messages.filter_map(|message| decoder.rows(message).unwrap()).collect();
            let body = received[0].iter().nth_back(1).unwrap();
            assert!(body.is_empty() || stream.as_ptr_range().contains(&body.as_ptr()));
            assert_eq!(from_streams(received).unwrap(), Some(batch));
        }
    }

    #[tokio::test]
    async fn row_groups_are_binary_record_batches_without_a_copy() {
        for data in ["", "PAR1 and more"].map(Bytes::from) {
            let bytes = EncodedBytes { file: "f".to_owned(), data: data.clone() };
            let output = LaneOutput { output: Some(Output::Bytes(bytes)) };
            let messages = Encoder::default().output(output.clone()).unwrap();
            assert_eq!(messages[1].data_body.as_ptr(), data.as_ptr());
            assert_eq!(
                read_with_arrow(&messages).await[0]["parquet"].as_fixed_size_binary().value_data(),
                data
            );
            let mut decoder = Decoder::default();
            assert!(messages.into_iter().filter_map(|message| decoder.output(message).unwrap()).eq([output]));
        }
    }

    #[test]
    fn incomplete_streams_are_errors() {
        let stream = to_stream(&batches()[0]).unwrap();
        for length in 0..stream.len() {
            assert!(Encoder::default().rows(stream.slice(..length)).is_err(), "{length}");
        }
        let without_schema = Encoder::default().rows(stream).unwrap().remove(1);
        assert!(Decoder::default().rows(without_schema).is_err());
        assert!(Decoder::default().output(FlightData::new()).is_err());
    }
}
