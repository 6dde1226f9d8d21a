//! The output of a task, collected until it is complete.

use std::any::Any;
use std::collections::HashMap;

use arrow::array::RecordBatch;
use arrow::buffer::Buffer;
use arrow::compute::concat_batches;
use arrow::ipc::reader::StreamDecoder;
use arrow::ipc::writer::StreamWriter;
use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use prost::Message;
use stevedore_files::messages::owned;
use stevedore_files::spool::{Spool, Spooled};
use stevedore_files::write::EncodedFile;
use stevedore_proto::v1::lane_output::Output;
use stevedore_proto::v1::{LaneOutput, TaskEnd, WorkerPeer};
use stevedore_types::{Error, Result};

/// An Arrow IPC stream, in consecutive pieces.
pub(super) type IpcStream = Vec<Bytes>;

#[derive(Default)]
pub(super) struct TaskOutput {
    pub(super) files: Vec<EncodedFile>,
    /// Arrow IPC streams.
    pub(super) rows: Vec<Spooled>,
    /// Encoded `RejectedRows` messages.
    pub(super) rejects: Vec<Spooled>,

    pub(super) end: TaskEnd,
    /// The helper that ran the task; `None` for the holder.
    pub(super) worker: Option<WorkerPeer>,
    /// Dropping this frees the rows that the task retained.
    pub(super) retention: Option<Box<dyn Any + Send>>,
}

impl TaskOutput {
    /// Reads messages up to the task's end.
    ///
    /// # Errors
    /// The messages fail or end early, or the spool cannot be written.
    pub(super) async fn collect(
        messages: &mut (impl Stream<Item = Result<LaneOutput>> + Unpin),
        mut spool: Spool,
    ) -> Result<Self> {
        let (mut output, mut open) = (Self::default(), HashMap::<String, Vec<Spooled>>::new());
        while let Some(message) = messages.try_next().await? {
            match message.output {
                Some(Output::Bytes(bytes)) => {
                    let piece = spool.push(bytes.data).await?;
                    open.entry(bytes.file).or_default().push(piece);
                }
                Some(Output::File(end)) => {
                    output.files.push(EncodedFile::new(open.remove(&end.file).unwrap_or_default(), end));
                }
                Some(Output::Rows(rows)) => output.rows.push(spool.push(rows.stream).await?),
                Some(Output::Rejects(rejects)) => {
                    output.rejects.push(spool.push(rejects.encode_to_vec().into()).await?);
                }
                Some(Output::End(end)) if end.error.is_some() => return Ok(Self { end, ..Self::default() }),
                Some(Output::End(end)) if open.is_empty() => return Ok(Self { end, ..output }),
                Some(Output::End(_)) | None => break,
            }
        }
        Err(Error::unavailable("the output of a task is incomplete"))
    }
}

/// Encodes rows as an Arrow IPC stream. CPU-bound.
pub(super) fn to_stream(batch: &RecordBatch) -> Result<Bytes> {
    let room = batch.get_array_memory_size() + 512 * batch.num_columns();
    let mut writer = StreamWriter::try_new(Vec::with_capacity(room), batch.schema_ref())?;
    writer.write(batch)?;
    Ok(writer.into_inner()?.into())
}

/// Decodes streams into one batch that shares no memory with them. CPU-bound.
pub(super) fn from_streams(streams: Vec<IpcStream>) -> Result<Option<RecordBatch>> {
    let mut batches = Vec::new();
    for stream in streams {
        let mut decoder = StreamDecoder::new();
        for mut buffer in stream.into_iter().map(Buffer::from) {
            while let Some(batch) = decoder.decode(&mut buffer)? {
                batches.push(batch);
            }
        }
        decoder.finish()?;
    }
    Ok(match batches.as_slice() {
        [] => None,
        [only] => Some(owned(only)?),
        [first, ..] => Some(concat_batches(first.schema_ref(), &batches)?),
    })
}
