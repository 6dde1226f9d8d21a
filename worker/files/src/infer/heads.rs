//! Fetches as much of a file as format detection needs: its first bytes, those of its decompressed content, or those of each
//! member of an archive.

use std::sync::Arc;

use bytes::Bytes;
use stevedore_decode::decompress::{ContentHead, HeadReader};
use stevedore_decode::limits::DecompressLimits;
use stevedore_decode::sniff::{
    BRIEF_HEAD_BYTES, Detection, ENCODING_OPTIONS, HEAD_BYTES, Head, detect, detect_briefly,
    detect_in_encoding,
};
use stevedore_proto::v1::FileTask;
use stevedore_storage::{PinnedFile, Store};
use stevedore_types::file_format::{Compression, FileFormat, FormatKind};
use stevedore_types::{Error, Result};

use crate::read::{WorkerResources, version_of};

/// The size of each request after the first.
const REQUEST_BYTES: u64 = 1 << 20;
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

struct Examiner {
    path: String,
    asked: Option<FileFormat>,
    max_bytes: usize,
    extent: Extent,
    limits: DecompressLimits,
    reader: Option<HeadReader>,
    examined: Examined,
}

impl Examiner {
    fn new(path: &str, asked: Option<&FileFormat>, extent: Extent, limits: DecompressLimits) -> Self {
        let max_bytes = if extent == Extent::Brief { BRIEF_HEAD_BYTES } else { HEAD_BYTES };
        Self {
            path: path.to_owned(),
            asked: asked.cloned(),
            max_bytes,
            extent,
            limits,
            reader: None,
            examined: Examined::default(),
        }
    }

    /// Takes the next bytes of the file, and returns whether more are wanted. CPU-bound.
    fn push(&mut self, bytes: &Bytes, is_last: bool) -> Result<bool> {
        let head = Head { name: &self.path, bytes, is_whole: is_last };
        let members = if let Extent::Members(members) = self.extent { members } else { 1 };
        let reader = match self.reader.take() {
            None => HeadReader::open(head, self.asked.as_ref(), self.limits, self.max_bytes, members)?,
            reader => reader,
        };
        let Some(mut reader) = reader else {
            let found = self.detect(Head { name: "", ..head })?;
            self.examined =
                Examined { found: found.into_iter().map(|found| (None, found)).collect(), is_plain: true };
            return Ok(false);
        };
        let mut result = Ok(());
        let wants_more = reader.push(bytes, is_last, &mut |head| {
            if result.is_ok() {
                result = self.add(head);
            }
        })?;
        self.reader = Some(reader);
        result.map(|()| wants_more)
    }

    fn add(&mut self, ContentHead { member, bytes, is_whole }: ContentHead) -> Result<()> {
        let label = member.as_deref().map(stevedore_decode::errors::member);
        let found = self.detect(Head { name: "", bytes: &bytes, is_whole });
        let found = found.map_err(|error| label.into_iter().fold(error, Error::context))?;
        self.examined.found.extend(found.map(|found| (member, found)));
        Ok(())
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
    let mut examiner = Examiner::new(path, asked, extent, resources.settings.limits.decompress());
    let mut range = 0..file.size().min(examiner.max_bytes as u64);
    loop {
        let (bytes, is_last) = (file.read_range(range.clone()).await?, range.end == file.size());
        let wants_more;
        (wants_more, examiner) =
            resources.cpu.run(move || Ok((examiner.push(&bytes, is_last)?, examiner))).await?;
        if !wants_more {
            return Ok(examiner.examined);
        }
        range = range.end..file.size().min(range.end + REQUEST_BYTES);
    }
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
    let (tasks, asked, limits) = (tasks.to_vec(), asked.clone(), resources.settings.limits.decompress());
    let examine = move |task: &FileTask| {
        let bytes = is_small(&task).then(|| contents.next()?.ok())??;
        let head = bytes.slice(..bytes.len().min(BRIEF_HEAD_BYTES));
        let mut examiner = Examiner::new(&task.path, Some(&asked), Extent::Brief, limits);
        examiner.push(&head, head.len() as u64 == task.size).ok().filter(|wants_more| !wants_more)?;
        let (_, found) = examiner.examined.found.pop()?;
        (found.look.format.kind != FormatKind::Xlsx).then_some(found)
    };
    resources.cpu.run(move || Ok(tasks.iter().map(examine).collect())).await.unwrap_or_default()
}
