//! Reads a byte range of an uncompressed text file: the records that start in it.
//!
//! A part needs the file's head, for the header and to know where records begin. If the head shows that the file cannot be
//! divided (it is UTF-16, for example), the first part reads the whole file and the others are empty.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use stevedore_decode::blocks::{
    BlockSplitter, FileHead, ParsedHead, TextBlock, guess_record_start, has_quoted_line_breaks,
};
use stevedore_decode::limits::TextLimits;
use stevedore_decode::spec::DecodeSpec;
use stevedore_decode::text::footer_check::FooterCheck;
use stevedore_proto::v1::FileTask;
use stevedore_storage::{PinnedFile, Store};
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, Result};
use tokio::runtime::Handle;

use super::open::version_of;
use super::{FileEvent, FileJob, WorkerResources, read_files};

/// The size of the first request for a head, for the bytes on each side of a guess, and for a part's last record.
pub(super) const WINDOW_BYTES: u64 = 32 << 10;
/// Each further request is this many times larger, up to `LARGEST_WINDOW`.
const GROWTH: u64 = 8;
const LARGEST_WINDOW: u64 = 2 << 20;

/// Splits a part into blocks.
pub(super) struct PartSplitter {
    splitter: BlockSplitter,
    /// The part's input bytes that have not been attributed to a block.
    uncounted: u64,
    /// Where the next part starts, unless it must start exactly at a record.
    next_start: Option<u64>,
    /// For the last part of a file.
    footer: Option<FooterCheck>,
}

impl PartSplitter {
    /// Returns `None` if the file must be read as a whole.
    pub(super) async fn open(
        file: &PinnedFile,
        job: &FileJob,
        format: &Arc<FileFormat>,
        limits: TextLimits,
    ) -> Result<Option<Self>> {
        let FileJob { task, resources, spec, .. } = job;
        let has_footer = format.has_footer() && task.range_end >= task.size;
        let range = task.range_start..task.range_end;
        // Such a part counts only if it starts where the previous one ended, so the first part has checked the head.
        let may_have_header = format.parse_header || spec.by_position.is_some();
        let head = if range.start > 0 && has_quoted_line_breaks(format) && !may_have_header && !has_footer {
            Some(FileHead::default())
        } else {
            read_head(file, spec, resources).await?
        };
        let Some(head) = head else { return Ok(None) };
        let splitter = BlockSplitter::for_part(format, limits, &head, range.clone(), task.lines_before);
        Ok(Some(Self {
            footer: FooterCheck::new(spec).filter(|_| task.range_end >= task.size),
            uncounted: range.end.min(task.size).saturating_sub(range.start),
            next_start: (!has_quoted_line_breaks(format)).then_some(range.end.min(task.size)),
            splitter: match has_footer {
                true => splitter.reporting_footer(&head, spec.findings.clone()),
                false => splitter.without_footer(),
            },
        }))
    }

    /// The offset of the first byte to push.
    pub(super) fn offset(&self) -> u64 {
        self.splitter.read_from()
    }

    /// Once the part is finished, the offset at which the next part starts.
    pub(super) fn next_start(&self) -> u64 {
        self.next_start.unwrap_or_else(|| self.splitter.read_from())
    }

    pub(super) fn is_done(&self) -> bool {
        self.splitter.is_done()
    }

    pub(super) fn push(
        &mut self,
        bytes: &Bytes,
        each: &mut dyn FnMut(TextBlock) -> Result<()>,
    ) -> Result<()> {
        let counted = self.uncounted.min(bytes.len() as u64);
        self.uncounted -= counted;
        self.splitter.count_input(counted);
        self.splitter.push_shared(bytes, &mut |block| {
            self.footer.iter_mut().for_each(|footer| footer.push(&block));
            each(block)
        })
    }

    pub(super) fn finish(&mut self, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        self.splitter.finish(&mut |block| {
            self.footer.iter_mut().for_each(|footer| footer.push(&block));
            each(block)
        })?;
        self.footer.take().into_iter().for_each(FooterCheck::finish);
        Ok(())
    }
}

async fn read_head(
    file: &PinnedFile,
    spec: &Arc<DecodeSpec>,
    resources: &WorkerResources,
) -> Result<Option<FileHead>> {
    let mut window = WINDOW_BYTES;
    loop {
        let bytes = file.read_range(0..window.min(file.size())).await?;
        let spec = Arc::clone(spec);
        match resources.cpu.run_opening(move || Ok(FileHead::parse(&spec, &bytes))).await? {
            ParsedHead::Complete(head) => return Ok(Some(head)),
            ParsedHead::Incomplete if window < file.size().min(LARGEST_WINDOW) => window *= GROWTH,
            ParsedHead::Incomplete | ParsedHead::Indivisible => return Ok(None),
        }
    }
}

/// The rest of a file from `start`, fetched only as it is consumed. Blocks, so it must not run on a core thread.
pub(crate) fn on_demand(file: PinnedFile, start: u64) -> impl Iterator<Item = Result<Bytes>> + Send {
    let (runtime, size) = (Handle::current(), file.size());
    let from = move |start: u64, bytes: u64| (start < size).then(|| start..size.min(start + bytes));
    let next =
        move |last: &Range<u64>| from(last.end, ((last.end - last.start) * GROWTH).min(LARGEST_WINDOW));
    std::iter::successors(from(start, WINDOW_BYTES * GROWTH), next)
        .map(move |range| runtime.block_on(file.read_range(range)))
}

/// Guesses where the first record of a CSV part starts.
///
/// # Errors
/// The file cannot be read.
pub async fn guess_start(
    task: &FileTask,
    store: &Store,
    format: FileFormat,
    resources: &WorkerResources,
) -> Result<u64> {
    let file = store.open(&task.path, &version_of(task)).await?;
    let (position, format) = (task.range_start, Arc::new(format));
    let mut window = WINDOW_BYTES;
    loop {
        let range = position.saturating_sub(window)..task.size.min(position + window);
        let (text, format) = (file.read_range(range.clone()).await?, Arc::clone(&format));
        let guess = move || Ok(guess_record_start(&format, &text, (position - range.start) as usize));
        match resources.cpu.run_opening(guess).await? {
            Some(start) => return Ok(range.start + start as u64),
            None if range.end == task.size || window >= LARGEST_WINDOW => return Ok(range.end),
            None => window *= GROWTH,
        }
    }
}

/// Counts the physical lines of a text file or part.
///
/// # Errors
/// The file cannot be read.
pub async fn count_lines(
    task: FileTask,
    store: Store,
    format: FileFormat,
    resources: WorkerResources,
) -> Result<u64> {
    let mut spec = DecodeSpec::new(format, Vec::new());
    spec.raw_records = true;
    let mut reads = read_files(vec![task], store, Arc::new(spec), resources);
    while let Some(read) = reads.next().await {
        match read.event {
            FileEvent::Finished(totals) => return Ok(totals.lines),
            FileEvent::Failed(error) => return Err(error),
            _ => {}
        }
    }
    Err(Error::internal("a file did not end"))
}
