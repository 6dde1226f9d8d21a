//! Opens the file of a task, pinned to the version that was listed.

use stevedore_proto::v1::FileTask;
use stevedore_storage::PinnedFile;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::{Error, Result};

use super::FileJob;

/// The file version recorded when the task's file was listed.
pub fn version_of(task: &FileTask) -> FileVersion {
    let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    FileVersion {
        size: task.size,
        etag: given(&task.etag),
        version: given(&task.version),
        last_modified_ms: task.last_modified_ms,
    }
}

/// The byte range of a task, unless it covers the whole file.
pub(super) fn part_of(task: &FileTask) -> Option<(u64, u64)> {
    (task.range_end > 0).then_some((task.range_start, task.range_end))
}

pub(super) async fn open(job: &FileJob) -> Result<PinnedFile> {
    let file = job.store.open(&job.task.path, &version_of(&job.task)).await?;
    if part_of(&job.task).is_some() && !file.can_split() {
        return Err(Error::internal(format!(
            "'{}' was split although its store reports neither an etag nor a version",
            job.task.name
        )));
    }
    Ok(file)
}
