//! Format detection for stage files: fetches their first bytes and runs [`stevedore_decode::sniff`] on them.

use futures::{StreamExt, TryStreamExt};
use stevedore_decode::sniff::{
    BRIEF_HEAD_BYTES, Detection, HEAD_BYTES, Head, SniffResult, detect, detect_briefly,
};
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;
use stevedore_types::Result;
use stevedore_types::error::ResultExt;
use stevedore_types::file_format::FileFormat;

use crate::read::{WorkerResources, version_of};

/// The number of files whose first bytes are fetched concurrently.
const FILE_CONCURRENCY: usize = 32;
/// Files that are examined in full. Later ones are only checked against the format that is given, if one is.
const FULLY_EXAMINED_FILES: usize = 16;

/// The detected format of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FormatDetection {
    /// The user-facing file name.
    pub name: String,
    pub look: SniffResult,
}

/// Detects a file's format from its first bytes. Options set in `asked` are kept.
///
/// # Errors
/// Fails, naming the file, if it cannot be read or is not tabular.
pub async fn detect_format_of(
    task: &FileTask,
    store: &Store,
    asked: Option<&FileFormat>,
    resources: &WorkerResources,
) -> Result<FormatDetection> {
    Ok(detect_accepted(task, store, asked, resources).await?.into())
}

/// A [`FormatDetection`], with what is needed to compare the file with others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileDetection {
    /// The user-facing file name.
    pub name: String,
    pub detection: Detection,
}

impl From<FileDetection> for FormatDetection {
    fn from(file: FileDetection) -> Self {
        Self { name: file.name, look: file.detection.look }
    }
}

/// Like [`detect_format_of`], for many files. The results are in input order.
pub(crate) async fn detect_all(
    tasks: Vec<FileTask>,
    store: Store,
    asked: Option<FileFormat>,
    resources: WorkerResources,
) -> Result<Vec<FileDetection>> {
    let detect = move |(position, task): (usize, FileTask)| {
        let (store, asked, resources) = (store.clone(), asked.clone(), resources.clone());
        async move {
            if let Some(asked) = asked.clone().filter(|_| position >= FULLY_EXAMINED_FILES) {
                let briefly = move |head: Head<'_>| Ok(detect_briefly(head, &asked));
                if let Some(detection) =
                    with_head(&task, &store, BRIEF_HEAD_BYTES, &resources, briefly).await?
                {
                    return Ok(FileDetection { name: task.name, detection });
                }
            }
            detect_accepted(&task, &store, asked.as_ref(), &resources).await
        }
    };
    futures::stream::iter(tasks).enumerate().map(detect).buffered(FILE_CONCURRENCY).try_collect().await
}

/// Fails for text that is not a table, unless a format is `asked` for.
async fn detect_accepted(
    task: &FileTask,
    store: &Store,
    asked: Option<&FileFormat>,
    resources: &WorkerResources,
) -> Result<FileDetection> {
    let detection = detect_file(task, store, asked.cloned(), resources).await?;
    match detection.unfit {
        Some(unfit) if asked.is_none() => Err(unfit.error().context(context_of(task))),
        _ => Ok(FileDetection { name: task.name.clone(), detection }),
    }
}

/// Runs [`detect`] on a file.
pub(crate) async fn detect_file(
    task: &FileTask,
    store: &Store,
    asked: Option<FileFormat>,
    resources: &WorkerResources,
) -> Result<Detection> {
    with_head(task, store, HEAD_BYTES, resources, move |head| detect(head, asked.as_ref())).await
}

/// Fetches the first bytes of a file, and examines them on the CPU pool.
async fn with_head<T: Send + 'static>(
    task: &FileTask,
    store: &Store,
    max_bytes: usize,
    resources: &WorkerResources,
    examine: impl FnOnce(Head<'_>) -> Result<T> + Send + 'static,
) -> Result<T> {
    let named = || context_of(task);
    let end = task.size.min(max_bytes as u64);
    let file = store.open(&task.path, &version_of(task)).await.context(named)?;
    let bytes = file.read_range(0..end).await.context(named)?;
    let (name, is_whole) = (task.path.clone(), end == task.size);
    resources.cpu.run(move || examine(Head { name: &name, bytes: &bytes, is_whole })).await.context(named)
}

fn context_of(task: &FileTask) -> String {
    format!("file '{}'", task.name)
}
