//! Lanes: several workers read the files of a slice, and one worker writes the result.
//!
//! A slice of very many small files is leased to one worker, which writes all its data files, so ten thousand small files
//! become a few well-sized ones. If other workers are idle, the spec names them as helpers. The files are then divided into
//! portions, which the slice's holder and its helpers take from the front until none is left. A helper reads, decodes and casts
//! a portion as the holder would, and streams the rows to the holder over Flight.
//!
//! Exactly once: the rows of a helper's portion are buffered until all of them and the end marker have arrived. Only then are
//! they passed to the writer, which completes the portion. If a portion fails for any reason, its rows are discarded, its
//! helper is not used again, and another reader restarts it from the beginning. All files of the lane are reported under the
//! holder's attempt and contain no rows from any other attempt. If the holder is lost, so is the attempt, and the slice runs
//! again.
//!
//! A helper's failure must never fail the slice. If a file is at fault, the holder will hit the same error itself.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use arrow_flight::encode::FlightDataEncoderBuilder;
use arrow_flight::error::FlightError;
use arrow_flight::flight_service_client::FlightServiceClient;
use arrow_flight::{FlightData, Ticket};
use async_trait::async_trait;
use futures::future::{BoxFuture, try_join_all};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use prost::Message;
use stevedore_decode::parquet::{EncodedRowGroup, ParquetLayout};
use stevedore_proto::MAX_MESSAGE_BYTES;
use stevedore_proto::v1::{
    CopySource, FileReport, FileTask, Portion, PortionEnd, QuerySpec, SliceSpec, StageScan, TableTarget,
};
use stevedore_server::tls::Role;
use stevedore_status::{BearerToken, error_of_status, status_of};
use stevedore_types::schema::TableSchema;
use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result};
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

use super::held_rows::HeldRows;
use super::{SliceCounters, SliceFailure, SliceRunner, missing, parse_target};
use crate::messages::{TARGET_MESSAGE_BYTES, batches, end_message, failure, owned};
use crate::write::{BatchSink, WrittenFile};

/// The maximum number of files in a portion.
const PORTION_FILES: usize = 256;
/// The number of portions that a worker reads concurrently, so that it can read one while waiting for the end of another.
const PORTIONS_AT_A_TIME: usize = 2;
/// The number of batches that may wait for the writer.
const ROWS_READY: usize = 4;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// A worker's resources for lanes.
#[derive(Debug)]
pub struct LaneResources {
    /// Limits how many portions this worker reads concurrently for other workers.
    pub helping: Arc<Semaphore>,
}

impl LaneResources {
    /// Sized for a worker with `threads` threads.
    pub fn new(threads: usize) -> Self {
        Self { helping: Arc::new(Semaphore::new(threads.max(1) + 1)) }
    }
}

/// The portions of a slice and their results.
struct Portions {
    files: Vec<Range<usize>>,
    state: Mutex<State>,
    changed: Notify,
}

struct State {
    waiting: VecDeque<usize>,
    done: Vec<Option<Vec<FileReport>>>,
    left: usize,
}

impl Portions {
    fn new(tasks: &[FileTask], portion_bytes: u64) -> Self {
        let files = portions_of(tasks, portion_bytes);
        let state =
            State { waiting: (0..files.len()).collect(), done: vec![None; files.len()], left: files.len() };
        Self { files, state: Mutex::new(state), changed: Notify::new() }
    }

    fn files(&self, portion: usize) -> Range<usize> {
        self.files.get(portion).cloned().unwrap_or_default()
    }

    /// Waits for the next portion to read. Returns `None` when all are done.
    async fn next(&self) -> Option<usize> {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            // From here on, no notification is missed.
            changed.as_mut().enable();
            {
                let mut state = self.state.lock();
                if let Some(portion) = state.waiting.pop_front() {
                    return Some(portion);
                }
                if state.left == 0 {
                    return None;
                }
            }
            changed.await;
        }
    }

    fn finish(&self, portion: usize, reports: Vec<FileReport>) {
        let mut state = self.state.lock();
        if let Some(done) = state.done.get_mut(portion) {
            *done = Some(reports);
            state.left -= 1;
        }
        self.changed.notify_waiters();
    }

    fn give_back(&self, portion: usize) {
        self.state.lock().waiting.push_front(portion);
        self.changed.notify_waiters();
    }

    /// The reports of all files, in order.
    fn reports(self) -> Vec<FileReport> {
        self.state.into_inner().done.into_iter().flatten().flatten().collect()
    }
}

fn portions_of(tasks: &[FileTask], portion_bytes: u64) -> Vec<Range<usize>> {
    let mut portions = Vec::new();
    let (mut start, mut bytes) = (0, 0);
    for (index, task) in tasks.iter().enumerate() {
        let full = bytes + task.size > portion_bytes || index - start >= PORTION_FILES;
        if index > start && full {
            portions.push(start..index);
            (start, bytes) = (index, 0);
        }
        bytes += task.size;
    }
    if start < tasks.len() {
        portions.push(start..tasks.len());
    }
    portions
}

/// Rows sent to the writer of a lane.
enum LaneRows {
    Batch(RecordBatch),
    Stored(Box<EncodedRowGroup>),
}

/// The sink into which the reader of a portion writes.
struct LaneEnd {
    rows: mpsc::Sender<LaneRows>,
    layout: Option<Arc<ParquetLayout>>,
}

impl LaneEnd {
    async fn send(&self, rows: LaneRows) -> Result<()> {
        self.rows.send(rows).await.map_err(|_| Error::cancelled("the receiver of these rows has stopped"))
    }
}

#[async_trait]
impl BatchSink for LaneEnd {
    async fn write(&mut self, batch: RecordBatch) -> Result<()> {
        self.send(LaneRows::Batch(batch)).await
    }

    fn stored_layout(&self) -> Option<Arc<ParquetLayout>> {
        self.layout.clone()
    }

    async fn write_stored(&mut self, group: EncodedRowGroup) -> Result<()> {
        self.send(LaneRows::Stored(Box::new(group))).await
    }

    /// The data files belong to the lane's writer.
    async fn finish(&mut self) -> Result<Vec<WrittenFile>> {
        Ok(Vec::new())
    }

    async fn abort(&mut self) {}
}

/// A slice whose files are read in portions.
struct Lane<'a> {
    runner: &'a SliceRunner,
    spec: &'a SliceSpec,
    source: &'a CopySource,
    target: &'a TableTarget,
    table: &'a TableSchema,
    counters: &'a SliceCounters,
    portions: Portions,
}

impl SliceRunner {
    /// Loads the files of a slice into the sink, with other workers as helpers. Returns a report for each file, in order.
    pub(super) async fn copy_with_helpers(
        &self,
        spec: &SliceSpec,
        source: &CopySource,
        target: &TableTarget,
        table: &TableSchema,
        sink: &mut dyn BatchSink,
        counters: &SliceCounters,
    ) -> Result<Vec<FileReport>, SliceFailure> {
        let scan = source.scan.as_ref().ok_or_else(|| missing("its files"))?;
        let portions = Portions::new(&scan.files, spec.portion_bytes);
        if portions.files.len() < 2 {
            return self.copy(source, target, table, &spec.settings, sink, counters).await;
        }
        let lane = Lane { runner: self, spec, source, target, table, counters, portions };
        let (rows, mut coming) = mpsc::channel(ROWS_READY);
        let layout = sink.stored_layout();
        let write = async {
            while let Some(rows) = coming.recv().await {
                match rows {
                    LaneRows::Batch(batch) => sink.write(batch).await?,
                    LaneRows::Stored(group) => sink.write_stored(*group).await?,
                }
            }
            Ok::<_, SliceFailure>(())
        };
        let read = async {
            let mut readers: Vec<BoxFuture<'_, Result<(), SliceFailure>>> = Vec::new();
            for _ in 0..PORTIONS_AT_A_TIME {
                readers.push(lane.read_here(LaneEnd { rows: rows.clone(), layout: layout.clone() }).boxed());
                for (number, helper) in spec.helpers.iter().enumerate() {
                    let token = spec.helper_tokens.get(number).map(String::as_str);
                    readers.push(lane.read_there(helper, token, rows.clone()).boxed());
                }
            }
            drop(rows);
            try_join_all(readers).await
        };
        tokio::try_join!(read, write)?;
        Ok(lane.portions.reports())
    }

    /// Reads a portion for the holder of its slice. Streams the rows, followed by the file reports.
    ///
    /// # Errors
    /// Fails if the message names no table. Later failures are items of the stream.
    pub(crate) fn portion(
        self: Arc<Self>,
        portion: Portion,
        settings: HashMap<String, String>,
    ) -> Result<BoxStream<'static, Result<FlightData, tonic::Status>>> {
        let target = portion.target.ok_or_else(|| missing("the target table"))?;
        let source = portion.copy.ok_or_else(|| missing("its files"))?;
        let table = parse_target(&target)?.table;
        let schema: SchemaRef = table.to_arrow();
        let (rows, coming) = mpsc::channel(ROWS_READY);
        let helping = self.lanes.helping.clone();
        if let (Some(slice), Some(scan)) = (&portion.slice, &source.scan) {
            let (job, files) = (&slice.job_id, scan.files.len());
            tracing::info!(job, slice = slice.slice, files, "reading a portion for another worker");
        }
        let read = tokio::spawn(async move {
            // The semaphore is never closed.
            let _slot = helping.acquire().await;
            let mut sink = LaneEnd { rows, layout: None };
            let counters = SliceCounters::default();
            let files = self.copy(&source, &target, &table, &settings, &mut sink, &counters).await;
            let files = files.map_err(|failure| failure.error)?;
            Ok::<_, Error>(PortionEnd { files, bytes: counters.bytes.load(Ordering::Relaxed) })
        });
        let read = AbortOnDropHandle::new(read);
        let batches = ReceiverStream::new(coming).map(|rows| match rows {
            LaneRows::Batch(batch) => Ok(batch),
            LaneRows::Stored(_) => Err(FlightError::from_external_error(Box::new(Error::internal(
                "a portion of a lane cannot contain encoded row groups",
            )))),
        });
        let data = FlightDataEncoderBuilder::new()
            .with_schema(schema)
            .with_max_flight_data_size(TARGET_MESSAGE_BYTES)
            .build(batches)
            .map_err(|e| status_of(Error::internal(format!("a portion could not be encoded: {e}"))));
        let end = async move {
            match read.await {
                Ok(Ok(end)) => Ok(end_message(end.encode_to_vec())),
                Ok(Err(error)) => Err(status_of(error)),
                Err(e) => Err(status_of(Error::internal(format!("reading a portion failed: {e}")))),
            }
        };
        Ok(data.chain(futures::stream::once(end)).boxed())
    }
}

impl Lane<'_> {
    /// The COPY source restricted to one portion.
    fn source(&self, portion: usize) -> CopySource {
        let scan = self.source.scan.as_ref();
        let files = scan.and_then(|scan| scan.files.get(self.portions.files(portion)));
        let scan = scan.map(|scan| StageScan {
            storage: scan.storage.clone(),
            file_format: scan.file_format.clone(),
            files: files.unwrap_or_default().to_vec(),
            case_sensitive: scan.case_sensitive,
            folders_from: scan.folders_from,
        });
        CopySource {
            scan,
            transform: self.source.transform.clone(),
            relation: self.source.relation.clone(),
            on_error: self.source.on_error,
            disable_variant_check: self.source.disable_variant_check,
            lossless: self.source.lossless,
            evolves: self.source.evolves,
            takes_all: self.source.takes_all,
        }
    }

    /// Reads portions on this worker until all are done.
    async fn read_here(&self, mut end: LaneEnd) -> Result<(), SliceFailure> {
        while let Some(portion) = self.portions.next().await {
            let source = self.source(portion);
            let settings = &self.spec.settings;
            let reports =
                self.runner.copy(&source, self.target, self.table, settings, &mut end, self.counters).await?;
            self.portions.finish(portion, reports);
        }
        Ok(())
    }

    /// Sends portions to a helper until all are done or the helper fails.
    async fn read_there(
        &self,
        helper: &str,
        token: Option<&str>,
        rows: mpsc::Sender<LaneRows>,
    ) -> Result<(), SliceFailure> {
        let mut client = match self.client(helper, token) {
            Ok(client) => client,
            Err(error) => {
                tracing::warn!(helper, %error, "cannot contact a helper");
                return Ok(());
            }
        };
        while let Some(portion) = self.portions.next().await {
            let (held, end) = match self.fetch(&mut client, portion).await {
                Ok(fetched) => fetched,
                Err(error) => {
                    tracing::info!(helper, portion, %error, "a helper failed; reading its portion again");
                    self.portions.give_back(portion);
                    return Ok(());
                }
            };
            let mut held = held.release().await?;
            while let Some(batch) = held.next().await? {
                SliceCounters::add(&self.counters.rows, batch.num_rows() as u64);
                // The writer failed, and reports the error itself.
                if rows.send(LaneRows::Batch(batch)).await.is_err() {
                    return Ok(());
                }
            }
            SliceCounters::add(&self.counters.bytes, end.bytes);
            SliceCounters::add(&self.counters.files_done, end.files.len() as u64);
            SliceCounters::add(&self.counters.errors, end.files.iter().map(|file| file.errors).sum());
            self.portions.finish(portion, end.files);
        }
        Ok(())
    }

    /// Fetches all rows of a portion from a helper.
    async fn fetch(
        &self,
        client: &mut FlightServiceClient<InterceptedService<Channel, BearerToken>>,
        portion: usize,
    ) -> Result<(HeldRows, PortionEnd)> {
        let target = TableTarget { warehouse: None, ..self.target.clone() };
        let wanted = Portion {
            slice: self.spec.slice.clone(),
            copy: Some(self.source(portion)),
            target: Some(target),
        };
        let spec = QuerySpec {
            settings: self.spec.settings.clone(),
            traceparent: self.spec.traceparent.clone(),
            portion: Some(wanted),
            ..QuerySpec::default()
        };
        let answer = client.do_get(Ticket::new(spec.encode_to_vec())).await;
        let messages = answer.map_err(|status| error_of_status(&status))?.into_inner();
        let messages = messages.map_err(|status| error_of_status(&status)).boxed();
        let (mut rows, completion) = batches(messages);
        let mut held = HeldRows::new(self.runner.resources.memory.clone(), self.runner.folder.path());
        while let Some(batch) = rows.try_next().await.map_err(|e| failure(e, "a portion's rows"))? {
            held.push(self.runner.resources.cpu.run(move || owned(&batch)).await?).await?;
        }
        let end =
            completion.metadata().ok_or_else(|| Error::unavailable("the helper's stream ended early"))?;
        let end = PortionEnd::decode(end)
            .map_err(|e| Error::internal(format!("cannot parse the final message of a portion: {e}")))?;
        let files = self.portions.files(portion);
        if end.files.len() != files.len() {
            return Err(Error::internal(format!(
                "a helper reported {} files, expected {}",
                end.files.len(),
                files.len()
            )));
        }
        Ok((held, end))
    }

    fn client(
        &self,
        helper: &str,
        token: Option<&str>,
    ) -> Result<FlightServiceClient<InterceptedService<Channel, BearerToken>>> {
        // A stalled helper must not delay the slice for longer than if it held the slice itself.
        let silence = Duration::from_millis((self.spec.lease_ms / 2).max(500));
        let endpoint = self
            .runner
            .dialer
            .endpoint(helper)?
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(silence)
            .keep_alive_timeout(silence)
            .keep_alive_while_idle(true);
        let channel = self.runner.dialer.channel(Role::Worker, &endpoint);
        let token = match token {
            Some(token) => BearerToken::new(&Secret::new(token.to_owned()))?,
            None => self.runner.token.shown()?,
        };
        Ok(FlightServiceClient::with_interceptor(channel, token)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn tasks(sizes: &[u64]) -> Vec<FileTask> {
        sizes.iter().map(|size| FileTask { size: *size, ..FileTask::default() }).collect()
    }

    #[test]
    fn portions_hold_every_file_once_within_bytes_and_number() {
        assert_eq!(portions_of(&tasks(&[4, 4, 4, 9, 1, 1]), 8), [0..2, 2..3, 3..4, 4..6]);
        assert_eq!(portions_of(&tasks(&[1; 300]), 1 << 20), [0..256, 256..300]);
        assert!(portions_of(&[], 8).is_empty());
    }

    #[tokio::test]
    async fn a_portion_that_was_given_back_is_read_by_somebody_else() {
        let portions = Portions::new(&tasks(&[9, 9]), 8);
        assert_eq!(portions.next().await, Some(0));
        assert_eq!(portions.next().await, Some(1));
        let report = |file| vec![FileReport { file, ..FileReport::default() }];
        let waiting = async {
            // No portion is available, but not all are done.
            let again = portions.next().await;
            assert_eq!(again, Some(0));
            portions.finish(0, report(0));
            portions.next().await
        };
        let failing = async {
            portions.finish(1, report(1));
            tokio::task::yield_now().await;
            portions.give_back(0);
        };
        let (end, ()) = tokio::join!(waiting, failing);
        assert_eq!(end, None);
        let files: Vec<u32> = portions.reports().iter().map(|report| report.file).collect();
        assert_eq!(files, [0, 1]);
    }
}
