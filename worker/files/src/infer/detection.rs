//! Format detection for stage files: fetches their first bytes and runs [`stevedore_decode::sniff`] on them.

use futures::{StreamExt, TryStreamExt};
use stevedore_decode::sniff::{Detection, HEAD_BYTES, SniffResult, TAIL_BYTES, dialect_of, encoding_of};
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;

use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result};

use super::heads::{Examined, Extent, SMALL_BYTES, examine, examine_small};
use super::member_name;
use crate::read::{WorkerResources, version_of, xlsx};

/// The first group is examined in full. Later files are only checked against the format that is given, if one is.
const GROUP_FILES: usize = 16;
/// The number of groups whose first bytes are fetched concurrently.
const GROUP_CONCURRENCY: usize = 4;
/// The same for checking small remote files, which take little memory. Their store limits the connections.
const SMALL_GROUP_CONCURRENCY: usize = 16;
/// The number of members examined in each file of the first group.
const MAX_MEMBERS: usize = 100;

/// The detected format of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FormatDetection {
    /// The user-facing file name.
    pub name: String,
    pub look: SniffResult,
}

/// A [`FormatDetection`], with what is needed to compare the file with others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileDetection {
    /// The user-facing file name.
    pub name: String,
    pub detection: Detection,
}

impl FileDetection {
    /// The values of `infer_format`, in the order of its columns.
    pub fn row(&self) -> [String; 10] {
        let Self { name, detection } = self;
        [
            name.clone(),
            detection.look.format.to_string(),
            detection.look.confidence.as_str().to_owned(),
            detection.look.header.as_str().to_owned(),
            detection.look.reasons.join("; "),
            detection.look.notes.join("\n"),
            serde_json::json!(detection.first_record).to_string(),
            detection.fields.to_string(),
            detection.unfit.map(|unfit| unfit.to_string()).unwrap_or_default(),
            serde_json::json!(detection.diagnostics()).to_string(),
        ]
    }
}

impl From<FileDetection> for FormatDetection {
    fn from(file: FileDetection) -> Self {
        Self { name: file.name, look: file.detection.look }
    }
}

/// Like [`detect_format_of`], for many files. The results are in input order, followed by those for the further members of
/// archives.
pub async fn detect_all(
    tasks: Vec<FileTask>,
    store: Store,
    asked: Option<FileFormat>,
    resources: WorkerResources,
) -> Result<Vec<FileDetection>> {
    let groups: Vec<_> = tasks
        .chunks(GROUP_FILES)
        .enumerate()
        .map(|(index, group)| detect_group(group, index == 0, &store, asked.as_ref(), &resources))
        .collect();
    let checks_small_remote_files = asked.is_some()
        && store.root().kind() != StoreKind::Fs
        && tasks.iter().all(|task| task.size <= SMALL_BYTES);
    let concurrency = if checks_small_remote_files { SMALL_GROUP_CONCURRENCY } else { GROUP_CONCURRENCY };
    let mut results = futures::stream::iter(groups).buffered(concurrency);
    let (mut files, mut further) = (Vec::new(), Vec::new());
    while let Some(group) = results.try_next().await? {
        for mut members in group.into_iter().map(Vec::into_iter) {
            files.extend(members.next());
            further.extend(members);
        }
    }
    files.append(&mut further);
    Ok(files)
}

/// Returns the results for the members of each file, or the error of the first file that has one.
async fn detect_group(
    tasks: &[FileTask],
    is_first: bool,
    store: &Store,
    asked: Option<&FileFormat>,
    resources: &WorkerResources,
) -> Result<Vec<Vec<FileDetection>>> {
    let small = tasks.iter().filter(|task| task.size <= SMALL_BYTES);
    let store = &store.prefetch(small.map(|task| (task.path.clone(), version_of(task))).collect()).await;
    let mut small = match asked {
        Some(asked) if !is_first => examine_small(tasks, store, asked, resources).await,
        _ => Vec::new(),
    };
    small.resize(tasks.len(), None);
    let files = tasks.iter().zip(small).map(|(task, small)| async move {
        let mut found =
            Vec::from_iter(small.map(|detection| FileDetection { name: task.name.clone(), detection }));
        if found.is_empty() && asked.is_some() && !is_first {
            found = Box::pin(detect_members(task, store, asked, Extent::Brief, resources)).await?;
        }
        if found.is_empty() {
            let extent = Extent::Members(if is_first { MAX_MEMBERS } else { 1 });
            found = Box::pin(detect_members(task, store, asked, extent, resources)).await?;
        }
        found.into_iter().map(|file| accepted(file, asked)).collect::<Result<Vec<_>>>()
    });
    futures::future::join_all(files).await.into_iter().collect()
}

/// Fails for text that is not a table, unless a format is `asked` for.
fn accepted(file: FileDetection, asked: Option<&FileFormat>) -> Result<FileDetection> {
    match &file.detection.unfit {
        Some(unfit) if asked.is_none() => Err(unfit.error().in_file(&file.name)),
        _ => Ok(file),
    }
}

/// Detects the format of a file, or of the first member of an archive.
pub(crate) async fn detect_file(
    task: &FileTask,
    store: &Store,
    asked: Option<FileFormat>,
    resources: &WorkerResources,
) -> Result<Detection> {
    let found = detect_members(task, store, asked.as_ref(), Extent::Members(1), resources).await?.pop();
    found.map(|file| file.detection).ok_or_else(|| Error::internal("format detection returned no result"))
}

/// Detects the format of a file that has failed to load as `used`. Detection only proposes unusual symbols, so where it has
/// such a doubt, those of `used` stand if they settle it.
pub async fn detect_failed_file(
    task: &FileTask,
    store: &Store,
    used: &FileFormat,
    resources: &WorkerResources,
) -> Result<Detection> {
    let encoded = Some(encoding_of(used)).filter(|encoded| !encoded.explicit.is_empty());
    let unaided = detect_file(task, store, encoded, resources).await?;
    if used.kind != FormatKind::Csv || !unaided.doubts_dialect() {
        return Ok(unaided);
    }
    let aided = detect_file(task, store, Some(dialect_of(used)), resources).await?;
    let is_settled = aided.fields > 1 && aided.unfit.is_none() && !aided.doubts_dialect();
    Ok(if is_settled { aided } else { unaided })
}

/// Returns one result for a file, or one for each of the first members of an archive.
async fn detect_members(
    task: &FileTask,
    store: &Store,
    asked: Option<&FileFormat>,
    extent: Extent,
    resources: &WorkerResources,
) -> Result<Vec<FileDetection>> {
    let named = |error: stevedore_types::Error| error.in_file(&task.name);
    let file = store.open(&task.path, &version_of(task)).await.map_err(named)?;
    let Examined { found, is_plain } =
        examine(&file, &task.path, asked, extent, resources).await.map_err(named)?;
    let has_tail = is_plain && extent != Extent::Brief && task.size > HEAD_BYTES as u64;
    let (has_several, mut results) = (found.len() > 1, Vec::new());
    for (member, mut detection) in found {
        let kind = detection.look.format.kind;
        if kind == FormatKind::Xlsx {
            let max_sheets = if let Extent::Members(members) = extent { members } else { 1 };
            let sheets =
                xlsx::detect(task, store, asked.cloned(), max_sheets, resources).await.map_err(named)?;
            let has_several = sheets.len() > 1;
            results.extend(sheets.into_iter().map(|(sheet, detection)| FileDetection {
                name: member_name(&task.name, has_several.then_some(&sheet)),
                detection,
            }));
            continue;
        }
        if has_tail && kind.is_delimited() {
            let tail = file
                .read_range(task.size.saturating_sub(TAIL_BYTES as u64)..task.size)
                .await
                .map_err(named)?;
            let with_footer = move || {
                detection.add_footer(&tail);
                Ok(detection)
            };
            detection = resources.cpu.run(with_footer).await.map_err(named)?;
        }
        let name = member_name(&task.name, member.as_deref().filter(|_| has_several));
        results.push(FileDetection { name, detection });
    }
    Ok(results)
}
