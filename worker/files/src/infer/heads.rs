//! Fetches as much of a file as format detection needs: its first bytes, those of its decompressed content, or those of each
//! member of an archive.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use stevedore_decode::decompress::{ContentHead, HeadLimits, StoredFile, is_packed, read_heads};
use stevedore_decode::sniff::{
    BRIEF_HEAD_BYTES, Detection, ENCODING_OPTIONS, HEAD_BYTES, Head, detect, detect_briefly,
    detect_in_encoding,
};
use stevedore_proto::v1::FileTask;
use stevedore_storage::{PinnedFile, Store};
use stevedore_types::file_format::{Compression, FileFormat, FormatKind};
use stevedore_types::{Error, ErrorKind, Result};

use crate::read::{WorkerResources, on_demand, spawn_unpacking, stored_file, version_of};

/// Up to this size, reading a whole file costs about as much as reading its brief head.
pub(super) const SMALL_BYTES: u64 = 64 << 10;
/// The options that select the content, and do not apply to it again.
const UNPACKING_OPTIONS: [&str; 2] = ["COMPRESSION", "MEMBER_PATTERN"];

/// How much of a file is examined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    /// A few records, which may allow no conclusion. Needs a format to check them against.
    Brief,
    /// The whole head, of up to this many members.
    Members(usize),
}

/// The results for one file.
#[derive(Default)]
pub(super) struct Examined {
    /// With the path of each member.
    pub(super) found: Vec<(Option<Arc<str>>, Detection)>,
    /// Whether the file is neither compressed nor an archive.
    pub(super) is_plain: bool,
}

#[derive(Clone)]
struct Examiner {
    path: String,
    asked: Option<FileFormat>,
    extent: Extent,
    limits: HeadLimits,
    spill_dir: Arc<Path>,
}

impl Examiner {
    fn new(path: &str, asked: Option<&FileFormat>, extent: Extent, resources: &WorkerResources) -> Self {
        let (max_bytes, max_members) = match extent {
            Extent::Brief => (BRIEF_HEAD_BYTES, 1),
            Extent::Members(members) => (HEAD_BYTES, members),
        };
        let limits =
            HeadLimits { decompress: resources.settings.limits.decompress(), max_bytes, max_members };
        Self {
            path: path.to_owned(),
            asked: asked.cloned(),
            extent,
            limits,
            spill_dir: Arc::clone(&resources.spill_dir),
        }
    }

    /// Returns `None` if the first bytes of the file are not enough. CPU-bound.
    fn examine_head(&self, bytes: &Bytes, size: u64) -> Result<Option<Examined>> {
        let head = Head { name: &self.path, bytes, is_whole: bytes.len() as u64 == size };
        if !is_packed(head, self.asked.as_ref())? {
            let found = self.detect(Head { name: "", ..head })?;
            return Ok(Some(Examined {
                found: found.into_iter().map(|found| (None, found)).collect(),
                is_plain: true,
            }));
        }
        // Detection takes longer than unpacking, so it waits until the bytes have proved to be enough.
        let mut heads = Vec::new();
        let file = StoredFile::from_head(bytes, size, &self.spill_dir);
        match read_heads(file, &self.path, self.asked.as_ref(), self.limits, &mut |head| heads.push(head)) {
            Err(error) if error.kind() == ErrorKind::Cancelled => Ok(None),
            read => read.and_then(|()| self.examine_members(heads)).map(Some),
        }
    }

    fn examine_members(&self, heads: Vec<ContentHead>) -> Result<Examined> {
        let mut examined = Examined::default();
        for ContentHead { member, bytes, is_whole } in heads {
            let label = member.as_deref().map(stevedore_decode::errors::member);
            let found = self.detect(Head { name: "", bytes: &bytes, is_whole });
            let found = found.map_err(|error| label.into_iter().fold(error, Error::context))?;
            examined.found.extend(found.map(|found| (member, found)));
        }
        Ok(examined)
    }

    /// Detects the format of content that needs no unpacking.
    fn detect(&self, head: Head<'_>) -> Result<Option<Detection>> {
        let Some(asked) = &self.asked else { return detect(head, None).map(Some) };
        let inner = FileFormat { compression: Compression::Auto, ..asked.clone() };
        let is_unpacking = |option: &&String| UNPACKING_OPTIONS.contains(&option.as_str());
        let mut found = match self.extent {
            // A brief check needs a format to compare the file with.
            Extent::Brief if is_type_open(asked) => None,
            Extent::Brief => detect_briefly(head, &inner),
            Extent::Members(_) if is_type_open(asked) => Some(detect_in_encoding(head, asked)?),
            Extent::Members(_) => Some(detect(head, Some(&inner))?),
        };
        if let Some(format) = found.as_mut().map(|found| &mut found.look.format)
            && format.kind.is_text()
            && format.kind != FormatKind::Xlsx
        {
            (format.compression, format.member_pattern) = (asked.compression, asked.member_pattern.clone());
            for option in asked.explicit.iter().filter(is_unpacking) {
                if !format.explicit.contains(option) {
                    format.explicit.push(option.clone());
                }
            }
        }
        Ok(found)
    }
}

/// CSV is the default type, so it says nothing about a file of which only the members or the encoding are stated.
fn is_type_open(asked: &FileFormat) -> bool {
    let leaves_open =
        |option: &String| option == "MEMBER_PATTERN" || ENCODING_OPTIONS.contains(&option.as_str());
    asked.kind == FormatKind::Csv && !asked.explicit.is_empty() && asked.explicit.iter().all(leaves_open)
}

/// Examines a file on the CPU pool. One request is enough, except for archives and codecs with large blocks.
pub(super) async fn examine(
    file: &PinnedFile,
    path: &str,
    asked: Option<&FileFormat>,
    extent: Extent,
    resources: &WorkerResources,
) -> Result<Examined> {
    let examiner = Examiner::new(path, asked, extent, resources);
    let (size, head) =
        (file.size(), file.read_range(0..file.size().min(examiner.limits.max_bytes as u64)).await?);
    let (first, bytes) = (examiner.clone(), head.clone());
    if let Some(examined) = resources.cpu.run(move || first.examine_head(&bytes, size)).await? {
        return Ok(examined);
    }
    let (file, reader) = (file.clone(), examiner.clone());
    let heads = spawn_unpacking(move || {
        let rest = on_demand(file.clone(), head.len() as u64);
        let stored = stored_file(&file, [Ok(head)].into_iter().chain(rest), &reader.spill_dir);
        let mut heads = Vec::new();
        read_heads(stored, &reader.path, reader.asked.as_ref(), reader.limits, &mut |head| heads.push(head))?;
        Ok(heads)
    })
    .await?;
    resources.cpu.run(move || examiner.examine_members(heads)).await
}

/// Examines the small ones of some files briefly, with one read and one CPU job, because the handoffs between threads cost more
/// than the work. A file has no result if it is large, fails or allows no conclusion; it then needs [`examine`].
pub(super) async fn examine_small(
    tasks: &[FileTask],
    store: &Store,
    asked: &FileFormat,
    resources: &WorkerResources,
) -> Vec<Option<Detection>> {
    let is_small = |task: &&FileTask| task.size <= SMALL_BYTES;
    let files = tasks.iter().filter(is_small).map(|task| (task.path.clone(), version_of(task))).collect();
    let mut contents = store.read_small(files).await.into_iter();
    let (tasks, asked, shared) = (tasks.to_vec(), asked.clone(), resources.clone());
    let examine = move |task: &FileTask| {
        let bytes = is_small(&task).then(|| contents.next()?.ok())??;
        let head = bytes.slice(..bytes.len().min(BRIEF_HEAD_BYTES));
        let examiner = Examiner::new(&task.path, Some(&asked), Extent::Brief, &shared);
        let (_, found) = examiner.examine_head(&head, task.size).ok()??.found.pop()?;
        (found.look.format.kind != FormatKind::Xlsx).then_some(found)
    };
    resources.cpu.run(move || Ok(tasks.iter().map(examine).collect())).await.unwrap_or_default()
}
