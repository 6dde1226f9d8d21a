//! Uploads the bytes of one file to the object store.
//!
//! Encoding threads write to a [`PartSink`]. Full parts pass through a bounded channel to a task that uploads several
//! concurrently. A small file is a single put. The file exists only after [`PartSink::complete`] and the task's successful
//! result; dropping the sink earlier aborts the upload. For a local file, the thread that fills a part also writes it.
//! A lane's helper sends its parts to the holder instead.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt, PutPayload};
use stevedore_proto::v1::{EncodedBytes, LaneOutput, lane_output};
use stevedore_storage::buffers::{BufferPool, PooledBuffer};
use stevedore_types::diagnostic::{Code, Diagnostic};
use stevedore_types::{Error, Result};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, JoinSet};

use super::local_file::LocalFile;

/// The part size. All parts but the last have exactly this size, as some stores require.
const PART_BYTES: usize = 8 << 20;
/// The part size for the local file system, which has no cost per request. It is small enough to be written while it is still
/// in the CPU caches.
const LOCAL_PART_BYTES: usize = 256 << 10;
/// The number of parts that may wait for the upload.
const WAITING_PARTS: usize = 2;
/// The number of parts uploaded concurrently.
const PARTS_IN_FLIGHT: usize = 4;

/// Where a writer's files go.
pub(super) enum Output {
    /// A directory of an object store.
    Store(Arc<dyn ObjectStore>, Path),
    /// A directory of the local file system.
    Local(Arc<dyn ObjectStore>, Path),
    /// The holder of a lane.
    Lane(mpsc::Sender<LaneOutput>),
}

pub async fn send_to_holder(out: &mpsc::Sender<LaneOutput>, output: lane_output::Output) -> Result<()> {
    let sent = out.send(LaneOutput { output: Some(output) }).await;
    sent.map_err(|_| Error::cancelled("the holder of the lane has stopped"))
}

impl Output {
    /// The buffer pool for the parts of a writer's files.
    pub(super) fn part_buffers(&self) -> BufferPool {
        let part_bytes = if matches!(self, Self::Store(..)) { PART_BYTES } else { LOCAL_PART_BYTES };
        BufferPool::new(part_bytes, WAITING_PARTS + PARTS_IN_FLIGHT)
    }
}

enum Piece {
    Part(Bytes),
    Last(Bytes),
}

/// The synchronous end of an upload. It blocks its thread while the upload is behind, so never write to it on a core thread,
/// unless writing less than a part.
pub(super) struct PartSink {
    buffer: PooledBuffer,
    part_bytes: usize,
    buffers: BufferPool,
    destination: Destination,
}

enum Destination {
    Store(mpsc::Sender<Piece>),
    Local(LocalUpload),
    Lane { file: String, out: mpsc::Sender<LaneOutput> },
}

impl Destination {
    /// On failure, the upload's result has the reason.
    fn send(&mut self, piece: Piece) -> io::Result<()> {
        let is_taken = match self {
            Self::Store(pieces) => pieces.blocking_send(piece).is_ok(),
            Self::Local(upload) => upload.send(piece),
            Self::Lane { file, out } => {
                let data = match piece {
                    Piece::Part(data) => data,
                    // A copy, so that a tiny file does not keep a whole buffer while it waits for its turn.
                    Piece::Last(data) => Bytes::copy_from_slice(&data),
                };
                let bytes = lane_output::Output::Bytes(EncodedBytes { file: file.clone(), data });
                out.blocking_send(LaneOutput { output: Some(bytes) }).is_ok()
            }
        };
        is_taken
            .then_some(())
            .ok_or_else(|| io::Error::new(io::ErrorKind::BrokenPipe, "the upload ended early"))
    }
}

impl PartSink {
    /// Sends the remaining bytes. Blocks like a write.
    pub(super) fn complete(&mut self) -> Result<()> {
        let rest = self.next_part();
        self.destination.send(Piece::Last(rest)).map_err(|e| Error::storage(e.to_string()))
    }

    fn next_part(&mut self) -> Bytes {
        std::mem::replace(&mut self.buffer, self.buffers.take(self.part_bytes)).freeze()
    }
}

impl io::Write for PartSink {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let part = self.buffer.vec();
        let taken = data.len().min(self.part_bytes - part.len());
        part.extend_from_slice(&data[..taken]);
        if part.len() == self.part_bytes {
            let part = self.next_part();
            self.destination.send(Piece::Part(part))?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A handle to the upload's result.
pub(super) struct Upload(JoinHandle<Result<()>>);

impl Upload {
    /// Waits until the file is durable, or returns the upload's error.
    pub(super) async fn finished(mut self) -> Result<()> {
        self.ended().await
    }

    /// The error of an upload whose sink has been dropped.
    pub(super) async fn failure(&mut self) -> Option<Error> {
        self.ended().await.err()
    }

    async fn ended(&mut self) -> Result<()> {
        (&mut self.0).await.map_err(|e| Error::internal(format!("an upload failed: {e}")))?
    }
}

/// The maximum memory held by an upload after `written` bytes: the part being filled, the waiting parts and those in flight.
/// Buffers are kept for later parts.
pub(super) fn held_by(written: usize, part_bytes: usize) -> usize {
    written.min((1 + WAITING_PARTS + PARTS_IN_FLIGHT) * part_bytes)
}

/// Starts the upload of a file.
pub(super) fn start(output: &Output, name: &str, buffers: &BufferPool) -> (PartSink, Upload) {
    let (path, destination, durable) = match output {
        Output::Store(store, folder) => {
            let (store, path) = (store.clone(), folder.clone().join(name));
            let (pieces, received) = mpsc::channel(WAITING_PARTS);
            let shown = path.to_string();
            (shown, Destination::Store(pieces), async move { upload(&*store, &path, received).await }.boxed())
        }
        Output::Local(_, folder) => {
            let (path, (reply, replied)) = (folder.clone().join(name), oneshot::channel());
            let target = std::path::Path::new("/").join(path.as_ref());
            let upload = LocalUpload { target, file: None, reply: Some(reply), runtime: Handle::current() };
            let durable = async { replied.await.map_err(|_| abandoned_error())? };
            (path.to_string(), Destination::Local(upload), durable.boxed())
        }
        Output::Lane(out) => {
            let destination = Destination::Lane { file: name.to_owned(), out: out.clone() };
            (name.to_owned(), destination, std::future::ready(Ok(())).boxed())
        }
    };
    let diagnostic = Diagnostic::from(Code::UPLOAD_FAILURE).with_value(path.to_string());
    let context = format!("writing data file '{path}'");
    let upload = tokio::spawn(async { durable.await.map_err(|e| e.context(context).diagnosed(diagnostic)) });
    let (buffers, part_bytes) = (buffers.clone(), buffers.buffer_bytes());
    (PartSink { buffer: buffers.take(part_bytes), part_bytes, buffers, destination }, Upload(upload))
}

struct LocalUpload {
    target: PathBuf,
    /// Present from the first part to the last.
    file: Option<LocalFile>,
    /// Present until the file is durable or has failed.
    reply: Option<oneshot::Sender<Result<()>>>,
    runtime: Handle,
}

impl LocalUpload {
    /// Returns whether the piece was written.
    fn send(&mut self, piece: Piece) -> bool {
        let Some(reply) = self.reply.take() else { return false };
        let file = self.file.take().map_or_else(|| LocalFile::create(self.target.clone()), Ok);
        let written = file.and_then(|mut file| match piece {
            Piece::Part(part) => file.write(&part).map(|()| Some(file)),
            Piece::Last(part) => file.finish(&part).map(|()| None),
        });
        let is_written = written.is_ok();
        match written {
            Ok(Some(file)) => (self.file, self.reply) = (Some(file), Some(reply)),
            // Retryable, because another worker may have the disk space or the permission.
            ended => {
                _ = reply.send(ended.map(drop).map_err(|e| Error::storage(e.to_string()).retryable(true)))
            }
        }
        is_written
    }
}

impl Drop for LocalUpload {
    fn drop(&mut self) {
        if let Some(unfinished) = self.file.take() {
            self.runtime.spawn_blocking(move || drop(unfinished));
        }
    }
}

async fn upload(store: &dyn ObjectStore, path: &Path, mut pieces: mpsc::Receiver<Piece>) -> Result<()> {
    let first = match pieces.recv().await {
        None => return Err(abandoned_error()),
        Some(Piece::Last(whole)) => {
            store.put(path, PutPayload::from_bytes(whole)).await?;
            return Ok(());
        }
        Some(Piece::Part(part)) => part,
    };
    let mut multipart = store.put_multipart(path).await?;
    let uploaded = upload_parts(multipart.as_mut(), first, &mut pieces).await;
    if uploaded.is_err() {
        // Abort, because uploaded parts cost money until they are deleted. The original error is the one to report.
        if let Err(error) = multipart.abort().await {
            tracing::debug!(%path, %error, "an unfinished upload was left behind");
        }
    }
    uploaded
}

async fn upload_parts(
    multipart: &mut dyn MultipartUpload,
    first: Bytes,
    pieces: &mut mpsc::Receiver<Piece>,
) -> Result<()> {
    let mut in_flight = JoinSet::new();
    in_flight.spawn(multipart.put_part(PutPayload::from_bytes(first)));
    let mut last = false;
    while !last {
        let part = match pieces.recv().await {
            None => return Err(abandoned_error()),
            Some(Piece::Part(part)) => part,
            Some(Piece::Last(part)) => {
                last = true;
                part
            }
        };
        while in_flight.len() >= PARTS_IN_FLIGHT {
            part_done(in_flight.join_next().await)?;
        }
        if !part.is_empty() {
            in_flight.spawn(multipart.put_part(PutPayload::from_bytes(part)));
        }
    }
    while let Some(result) = in_flight.join_next().await {
        part_done(Some(result))?;
    }
    multipart.complete().await?;
    Ok(())
}

type PartResult = Option<Result<object_store::Result<()>, tokio::task::JoinError>>;

fn part_done(result: PartResult) -> Result<()> {
    match result {
        Some(Ok(result)) => Ok(result?),
        Some(Err(e)) => Err(Error::internal(format!("an upload failed: {e}"))),
        None => Ok(()),
    }
}

fn abandoned_error() -> Error {
    Error::cancelled("the file was abandoned")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use std::io::Write as _;

    use object_store::memory::InMemory;

    use super::*;

    #[tokio::test]
    async fn files_of_one_and_of_many_parts_arrive_whole() {
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let output = Output::Store(store.clone(), Path::default());
        let buffers = output.part_buffers();
        for size in [0, 10, PART_BYTES, 2 * PART_BYTES, 6 * PART_BYTES + 5] {
            let path = Path::from(format!("f{size}"));
            let (mut sink, upload) = start(&output, path.as_ref(), &buffers);
            let data: Vec<u8> = (0..size).map(|n| (n / 1000) as u8).collect();
            let written = data.clone();
            tokio::task::spawn_blocking(move || {
                for piece in written.chunks(1 << 20) {
                    sink.write_all(piece).unwrap();
                }
                sink.complete().unwrap();
            })
            .await
            .unwrap();
            upload.finished().await.unwrap();
            let stored = store.get(&path).await.unwrap().bytes().await.unwrap();
            assert!(stored == data, "{size}");
        }
    }

    #[tokio::test]
    async fn a_local_file_that_lost_a_part_is_never_completed() {
        let folder = tempfile::tempdir().unwrap();
        let in_the_way = folder.path().join("data");
        std::fs::write(&in_the_way, "").unwrap();
        let output = Output::Local(Arc::new(InMemory::new()), Path::from_absolute_path(&in_the_way).unwrap());
        let (mut sink, upload) = start(&output, "f.parquet", &output.part_buffers());
        assert!(sink.write_all(&vec![1; LOCAL_PART_BYTES]).is_err());
        std::fs::remove_file(&in_the_way).unwrap();
        assert!(sink.complete().is_err() && !in_the_way.exists());
        let error = upload.finished().await.unwrap_err();
        assert!(error.is_retryable() && error.message_with_context().contains("f.parquet"), "{error}");
    }

    #[tokio::test]
    async fn a_dropped_sink_leaves_no_file() {
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let path = Path::from("f");
        let output = Output::Store(store.clone(), Path::default());
        let (mut sink, upload) = start(&output, "f", &output.part_buffers());
        tokio::task::spawn_blocking(move || sink.write_all(&vec![1; PART_BYTES + 1]).unwrap()).await.unwrap();
        assert_eq!(upload.finished().await.unwrap_err().kind(), stevedore_types::ErrorKind::Cancelled);
        assert!(store.head(&path).await.is_err());
    }
}
