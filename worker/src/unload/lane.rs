//! One lane of an unload, which writes batches to files.
//!
//! A few partitions have an open file. The rows of the others wait in memory or on disk, and their files are written at the end.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::RecordBatch;
use futures::TryStreamExt;
use stevedore_files::write::{Drained, PartitionBuffer};
use stevedore_types::{Error, Result};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::file::OpenFile;
use super::{UnloadTarget, UnloadedFile, batch_bytes};

/// The maximum number of partitions with an open file.
const MAX_OPEN: usize = 16;
/// The memory that is reserved for an open file: a row group and parts of its upload.
const OPEN_FILE_BYTES: u64 = 48 << 20;

/// A lane's rows of one batch, by partition path.
pub(super) type LaneRows = Vec<(String, RecordBatch)>;

struct Lane {
    target: Arc<UnloadTarget>,
    number: usize,
    open: HashMap<String, OpenFile>,
    /// How many files may be open. Memory is reserved for each increase.
    max_open: usize,
    waiting: PartitionBuffer<String>,
    created_files: usize,
    /// A full file becomes durable while the next one is written.
    closing: Option<AbortOnDropHandle<Result<UnloadedFile>>>,
    done: Vec<UnloadedFile>,
}

/// Runs until its input ends.
pub(super) async fn run(
    target: Arc<UnloadTarget>,
    number: usize,
    mut input: mpsc::Receiver<LaneRows>,
) -> Result<Vec<UnloadedFile>> {
    let mut lane = Lane {
        waiting: PartitionBuffer::new(target.encoders.clone(), target.spill_folder.clone()),
        max_open: 1,
        target,
        number,
        open: HashMap::new(),
        created_files: 0,
        closing: None,
        done: Vec::new(),
    };
    while let Some(partitions) = input.recv().await {
        for (path, rows) in partitions {
            if lane.open.contains_key(&path) || (!lane.waiting.has(&path) && lane.try_reserve_file()) {
                lane.write(&path, &rows).await?;
            } else {
                lane.waiting.push(path, rows);
            }
        }
        if !lane.waiting.make_room().await {
            lane.finish_files().await?;
        }
    }
    lane.finish_files().await?;
    lane.wait_until_closed().await?;
    Ok(lane.done)
}

impl Lane {
    fn try_reserve_file(&mut self) -> bool {
        let is_full = self.open.len() == self.max_open;
        if is_full && self.max_open < MAX_OPEN && self.waiting.try_reserve_file(OPEN_FILE_BYTES) {
            self.max_open += 1;
        }
        self.open.len() < self.max_open
    }

    async fn close(&mut self, file: OpenFile) -> Result<()> {
        let durable = file.close().await?;
        self.wait_until_closed().await?;
        self.closing = Some(AbortOnDropHandle::new(tokio::spawn(durable)));
        Ok(())
    }

    async fn wait_until_closed(&mut self) -> Result<()> {
        if let Some(closing) = self.closing.take() {
            let file = closing.await.map_err(|e| Error::internal(format!("closing a file failed: {e}")))?;
            self.done.push(file?);
        }
        Ok(())
    }

    async fn create_file(&mut self, path: &str) -> Result<OpenFile> {
        let number = self.created_files;
        self.created_files += 1;
        let name = self.target.name(path, self.number, number);
        let hidden = self.target.hidden(self.number, number);
        OpenFile::create(&self.target, hidden, name).await
    }

    async fn write(&mut self, path: &str, rows: &RecordBatch) -> Result<()> {
        for rows in pieces(&self.target, rows) {
            let mut file = match self.open.remove(path) {
                Some(file) => file,
                None => self.create_file(path).await?,
            };
            file.write(rows).await?;
            if !self.target.single && file.bytes() >= self.target.max_file_bytes {
                self.close(file).await?;
            } else {
                self.open.insert(path.to_owned(), file);
            }
        }
        Ok(())
    }

    async fn close_open_files(&mut self) -> Result<()> {
        for file in std::mem::take(&mut self.open).into_values() {
            self.close(file).await?;
        }
        Ok(())
    }

    /// Writes all waiting rows, and leaves no file open.
    async fn finish_files(&mut self) -> Result<()> {
        self.close_open_files().await?;
        let mut waiting = self.waiting.drain();
        while let Some(Drained { partition, batches, is_last }) = waiting.try_next().await? {
            for rows in batches {
                self.write(&partition, &rows).await?;
            }
            if is_last {
                self.close_open_files().await?;
            }
        }
        Ok(())
    }
}

/// Splits a batch into pieces of at most about a quarter of a file, so that files do not exceed MAX_FILE_SIZE by much.
fn pieces(target: &UnloadTarget, batch: &RecordBatch) -> Vec<RecordBatch> {
    let rows = batch.num_rows();
    if target.single || rows == 0 {
        return vec![batch.clone()];
    }
    let row_bytes = (batch_bytes(batch) / rows as u64).max(1);
    let step = usize::try_from(target.max_file_bytes / 4 / row_bytes).unwrap_or(rows).clamp(1, rows);
    (0..rows).step_by(step).map(|first| batch.slice(first, step.min(rows - first))).collect()
}
