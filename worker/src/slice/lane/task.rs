//! Runs one task of a lane, on a helper or on the holder. A task has no effect other than its output and the rows it retains.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use stevedore_files::read::guess_start;
use stevedore_files::spool::{Spool, Spooled};
use stevedore_files::write::{BatchSink, TableLayout, TableWriter, send_to_holder};
use stevedore_iceberg::metrics_modes::MetricsModes;
use stevedore_iceberg::row_source;
use stevedore_proto::v1::lane_output::Output;
use stevedore_proto::v1::lane_task::Work;
use stevedore_proto::v1::slice_spec::Source;
use stevedore_proto::v1::{
    FetchRows, LaneOutput, LaneTask, MergeRows, ReadPortion, RetainedSource, SliceSpec, TaskEnd,
};
use stevedore_status::error_info;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::output::{IpcStream, TaskOutput, from_streams};
use super::portion_sink::PortionSink;
use super::retained::Retained;
use crate::slice::load_sink::LoadSink;
use crate::slice::{SliceCounters, SliceFailure, SliceRunner, attempt_of, missing, parse_target};

/// The number of messages that may wait to be sent.
pub(super) const OUTPUTS_READY: usize = 8;
const LAYOUTS_KEPT: usize = 4;
/// The number of workers from which a merge fetches at a time.
const SOURCES_AT_A_TIME: usize = 8;
/// Fetched rows are decoded in amounts of this size.
const DECODED_BYTES: usize = 1 << 20;

impl SliceRunner {
    pub(super) fn spool(&self) -> Spool {
        Spool::new(self.resources.memory.clone(), self.folder.path())
    }

    /// Runs a task and sends its output. Returns the guard of the rows that it retained.
    ///
    /// # Errors
    /// Failures that another worker might not have. Those caused by the data are part of the output.
    pub(super) async fn run_task(
        &self,
        task: LaneTask,
        out: &mpsc::Sender<LaneOutput>,
    ) -> Result<Option<Retained>> {
        let spec = task.slice.ok_or_else(|| missing("its spec"))?;
        let writer = self.sending_writer(&spec, task.has_sources, out)?;
        let ended = match task.work.ok_or_else(|| missing("its work"))? {
            Work::Read(read) => {
                self.read_portion(spec, read, task.has_sources, PortionSink::new(self, writer, out, read)?)
                    .await
            }
            Work::Merge(merge) => {
                self.merge(&spec, merge, writer).await.map(|end| (end, None)).map_err(Into::into)
            }
        };
        let (end, retained) = match ended {
            Ok(ended) => ended,
            Err(failure) if failure.file.is_some() || failure.error.kind() == ErrorKind::BadData => {
                (TaskEnd { error: Some(error_info(&failure.error)), ..TaskEnd::default() }, None)
            }
            Err(failure) => return Err(failure.error),
        };
        send_to_holder(out, Output::End(end)).await.map(|()| retained)
    }

    /// Runs a task on this worker and collects its output.
    pub(super) async fn run_here(&self, task: LaneTask) -> Result<TaskOutput> {
        let (out, messages) = mpsc::channel(OUTPUTS_READY);
        let mut messages = ReceiverStream::new(messages).map(Ok);
        let (retained, output) = tokio::try_join!(
            self.run_task(task, &out).boxed(),
            TaskOutput::collect(&mut messages, self.spool())
        )?;
        Ok(TaskOutput { retention: retained.map(|retained| Box::new(retained) as _), ..output })
    }

    fn sending_writer(
        &self,
        spec: &SliceSpec,
        has_sources: bool,
        out: &mpsc::Sender<LaneOutput>,
    ) -> Result<TableWriter> {
        let attempt = attempt_of(spec)?;
        let known = self.lanes.layouts.lock().iter().find(|(of, _)| *of == attempt).cloned();
        let layout = match known {
            Some((_, layout)) => layout,
            None => {
                let target = spec.target.as_ref().ok_or_else(|| missing("the target table"))?;
                let table = parse_target(target)?;
                let metrics = MetricsModes::new(&target.properties, &table.schema);
                let schema = if has_sources { row_source::with_source(&table.schema)? } else { table.schema };
                let layout = TableLayout::new(
                    schema,
                    table.spec,
                    spec.compatible_encodings,
                    spec.recompress,
                    metrics,
                )?;
                let (layout, mut layouts) = (Arc::new(layout), self.lanes.layouts.lock());
                layouts.push_front((attempt, layout.clone()));
                layouts.truncate(LAYOUTS_KEPT);
                layout
            }
        };
        TableWriter::sending(
            layout,
            out.clone(),
            attempt,
            self.folder.path().to_owned(),
            self.encoders.clone(),
        )
    }

    async fn read_portion(
        &self,
        spec: SliceSpec,
        read: ReadPortion,
        has_sources: bool,
        mut output: PortionSink<'_>,
    ) -> Result<(TaskEnd, Option<Retained>), SliceFailure> {
        let target = spec.target.as_ref().ok_or_else(|| missing("the target table"))?;
        let Some(Source::Copy(mut source)) = spec.source else { return Err(missing("its files").into()) };
        if let Some(scan) = source.scan.as_mut().filter(|_| read.guess_start) {
            let (store, format) = self.source_of(scan)?;
            let part = scan.files.first_mut().ok_or_else(|| missing("its files"))?;
            part.range_start = guess_start(part, &store, format, &self.resources).await?;
        }
        let (table, counters) = (parse_target(target)?.table, SliceCounters::default());
        let mut sink = LoadSink::new(&mut output, &source, has_sources.then_some(read.first_segment));
        let end = self.copy(&source, target, &table, &spec.settings, &mut sink, &counters).await?;
        let (retained, guard) = output.finish().await?.unzip();
        Ok((TaskEnd { bytes: counters.bytes.load(Ordering::Relaxed), retained, ..end }, guard))
    }

    async fn merge(&self, spec: &SliceSpec, merge: MergeRows, mut writer: TableWriter) -> Result<TaskEnd> {
        let (bucket, lease_ms) = (merge.bucket, spec.lease_ms);
        let fetches: Vec<_> =
            merge.sources.into_iter().map(|source| self.fetch(source, bucket, lease_ms)).collect();
        // Responses are read one after another. Meanwhile, flow control bounds those that have started.
        let mut sources = stream::iter(fetches).buffer_unordered(SOURCES_AT_A_TIME);
        let (mut streams, mut bytes) = (Vec::new(), 0);
        while let Some((ids, mut rows)) = sources.next().await {
            while let Some(stream) = rows.next().await {
                let stream = match stream {
                    Ok(stream) => stream,
                    Err(error) => {
                        return Ok(TaskEnd {
                            error: Some(error_info(&error)),
                            lost: ids,
                            ..TaskEnd::default()
                        });
                    }
                };
                bytes += stream.iter().map(Bytes::len).sum::<usize>();
                streams.push(stream);
                if bytes >= DECODED_BYTES {
                    bytes = 0;
                    self.write_streams(std::mem::take(&mut streams), &mut writer).await?;
                }
            }
        }
        self.write_streams(streams, &mut writer).await?;
        writer.finish().await.map(|_| TaskEnd::default())
    }

    /// Decodes Arrow IPC streams and writes their rows.
    pub(super) async fn write_streams(
        &self,
        streams: Vec<IpcStream>,
        writer: &mut TableWriter,
    ) -> Result<()> {
        match self.resources.cpu.run_writing(move || from_streams(streams)).await? {
            Some(rows) => writer.write(rows).await,
            None => Ok(()),
        }
    }

    /// Starts fetching a bucket from one worker. Returns the ids, and the Arrow IPC streams or the failure.
    async fn fetch(
        &self,
        source: RetainedSource,
        bucket: u32,
        lease_ms: u64,
    ) -> (Vec<String>, BoxStream<'static, Result<IpcStream>>) {
        let request = FetchRows { bucket, ids: source.ids };
        let fetched = async {
            if let Ok(streams) = self.retained_rows(&request) {
                return Ok(streams.map_ok(|stream| vec![stream]).boxed());
            }
            let worker = source.worker.as_ref().ok_or_else(|| missing("the place of its rows"))?;
            self.lanes.peers.get(&self.dialer, worker, lease_ms)?.fetch(&request).await
        };
        let rows = fetched.await.unwrap_or_else(|error: Error| stream::iter([Err(error)]).boxed());
        (request.ids, rows)
    }

    pub(super) fn read_spooled(&self, pieces: Vec<Spooled>) -> BoxStream<'static, Result<Bytes>> {
        let folder = self.folder.clone();
        let read = move |piece: Spooled| {
            let folder = folder.clone();
            async move { piece.read(folder.path()).await }
        };
        stream::iter(pieces).then(read).boxed()
    }
}
