//! One lane of an unload, which writes batches to files.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::RecordBatch;
use stevedore_types::Result;
use tokio::sync::mpsc;

use super::file::OpenFile;
use super::{UnloadTarget, UnloadedFile, batch_bytes, partition};

/// The maximum number of partitions with an open file. The largest file is closed to open another.
const MAX_OPEN: usize = 16;

/// Runs until its input ends.
pub(super) async fn run(
    target: Arc<UnloadTarget>,
    lane: usize,
    mut batches: mpsc::Receiver<RecordBatch>,
) -> Result<Vec<UnloadedFile>> {
    let mut open: HashMap<String, OpenFile> = HashMap::new();
    let mut done = Vec::new();
    let mut next = 0u32;
    while let Some(batch) = batches.recv().await {
        for (path, rows) in partition::split(&target, &batch)? {
            for rows in pieces(&target, &rows) {
                let mut file = match open.remove(&path) {
                    Some(file) => file,
                    None => {
                        if open.len() >= MAX_OPEN
                            && let Some(largest) = largest(&open)
                            && let Some(file) = open.remove(&largest)
                        {
                            done.push(file.close().await?);
                        }
                        next += 1;
                        let n = next - 1;
                        OpenFile::create(&target, target.hidden(lane, n), target.name(&path, lane, n)).await?
                    }
                };
                file.write(rows).await?;
                if !target.single && file.bytes() >= target.max_file_bytes {
                    done.push(file.close().await?);
                } else {
                    open.insert(path.clone(), file);
                }
            }
        }
    }
    for file in open.into_values() {
        done.push(file.close().await?);
    }
    Ok(done)
}

fn largest(open: &HashMap<String, OpenFile>) -> Option<String> {
    open.iter().max_by_key(|(_, file)| file.bytes()).map(|(path, _)| path.clone())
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
