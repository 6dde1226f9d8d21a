//! Opens a Parquet file. One that was compressed as a whole, such as `a.parquet.gz`, is first decompressed into memory.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use parquet::file::metadata::ParquetMetaData;
use stevedore_decode::decompress::{PIECE, StoredFile, decompress, parquet_codec};
use stevedore_decode::parquet::{Footer, TAIL_BYTES, read_footer};
use stevedore_decode::sniff::HEAD_BYTES;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::Compression;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::runtime::Handle;

use super::columnar::{Ranges, max_held_bytes};
use super::resources::ReadPriority;
use super::{Reservation, WorkerResources, spawn_unpacking};

/// The memory reserved for each compressed byte. A file that needs more is decompressed twice.
const EXPECTED_RATIO: u64 = 8;

pub(super) struct ParquetSource {
    pub(super) ranges: Ranges,
    /// After decompression.
    pub(super) size: u64,
    pub(super) metadata: Arc<ParquetMetaData>,
    /// Set if the file was decompressed.
    pub(super) content_memory: Option<Reservation>,
}

impl ParquetSource {
    pub(super) async fn open(
        ranges: Ranges,
        size: u64,
        resources: &WorkerResources,
        priority: &Arc<ReadPriority>,
    ) -> Result<Self> {
        match detect_storage(&ranges, size, resources).await? {
            Storage::Plain(metadata) => Ok(Self { ranges, size, metadata, content_memory: None }),
            Storage::Compressed(codec) => {
                let file = CompressedFile { ranges, size, codec };
                Box::pin(file.read_content(resources, priority)).await
            }
        }
    }
}

/// The footer alone. Reading it never waits for memory, which the caller's own reads may hold.
pub(super) struct ParquetFooter {
    pub(super) metadata: Arc<ParquetMetaData>,
    /// Has `size` bytes, and ends like the content.
    ranges: Ranges,
    size: u64,
}

impl ParquetFooter {
    pub(super) async fn open(ranges: Ranges, size: u64, resources: &WorkerResources) -> Result<Self> {
        match detect_storage(&ranges, size, resources).await? {
            Storage::Plain(metadata) => Ok(Self { metadata, ranges, size }),
            Storage::Compressed(codec) => {
                let file = CompressedFile { ranges, size, codec };
                Box::pin(file.read_footer(resources)).await
            }
        }
    }

    /// The size of the encoded metadata in bytes.
    pub(super) async fn read_length(&self) -> Result<u64> {
        // The file ends with the footer length and the magic number.
        let length = self.ranges.read_one(self.size.saturating_sub(8)..self.size.saturating_sub(4)).await?;
        let length = <[u8; 4]>::try_from(length.as_ref()).map_err(|_| unknown_footer_size())?;
        Ok(u64::from(u32::from_le_bytes(length)))
    }
}

pub(super) fn unknown_footer_size() -> Error {
    Error::bad_data("not a Parquet file: cannot determine the footer size")
}

enum Storage {
    Plain(Arc<ParquetMetaData>),
    Compressed(Compression),
}

/// The name says nothing: pandas' users often call an ordinary file `a.parquet.gz`.
async fn detect_storage(ranges: &Ranges, size: u64, resources: &WorkerResources) -> Result<Storage> {
    let error = match ranges.footer(size, &resources.cpu).await {
        Err(error) if error.kind() == ErrorKind::BadData => error,
        metadata => return metadata.map(Storage::Plain),
    };
    let head = ranges.read_one(0..size.min(HEAD_BYTES as u64)).await?;
    let codec = resources.cpu.run(move || Ok(parquet_codec(&head))).await?;
    codec.map(Storage::Compressed).ok_or(error)
}

struct CompressedFile {
    ranges: Ranges,
    size: u64,
    codec: Compression,
}

/// The last bytes of a file's content.
struct Tail {
    bytes: Bytes,
    content_size: u64,
}

impl CompressedFile {
    async fn read_content(
        &self,
        resources: &WorkerResources,
        priority: &Arc<ReadPriority>,
    ) -> Result<ParquetSource> {
        let mut reserved_bytes = self.size.saturating_mul(EXPECTED_RATIO).min(max_held_bytes(resources));
        loop {
            let memory = resources.memory.reserve_base(reserved_bytes, priority).await;
            let Tail { bytes, content_size } = self.decompress(reserved_bytes, resources).await?;
            if content_size <= reserved_bytes {
                let ranges = Ranges::Memory(bytes);
                let metadata = ranges.footer(content_size, &resources.cpu).await?;
                let content_memory = Some(memory);
                return Ok(ParquetSource { ranges, size: content_size, metadata, content_memory });
            }
            reserved_bytes = content_size;
        }
    }

    async fn read_footer(&self, resources: &WorkerResources) -> Result<ParquetFooter> {
        let mut kept_bytes = TAIL_BYTES;
        // The second pass keeps as much as the first showed to be needed.
        for _ in 0..2 {
            let Tail { bytes, content_size } = self.decompress(kept_bytes, resources).await?;
            let size = bytes.len() as u64;
            let ranges = Ranges::Memory(bytes.clone());
            match resources.cpu.run_opening(move || read_footer(content_size, &bytes)).await? {
                Footer::Ready(metadata) => return Ok(ParquetFooter { metadata, ranges, size }),
                Footer::Need(needed_bytes) => kept_bytes = needed_bytes,
            }
        }
        Err(unknown_footer_size())
    }

    /// Decompresses the whole file, but holds only the last `kept_bytes` of its content.
    async fn decompress(&self, kept_bytes: u64, resources: &WorkerResources) -> Result<Tail> {
        let (ranges, size, codec) = (self.ranges.clone(), self.size, self.codec);
        let resources = resources.clone();
        spawn_unpacking(move || {
            let step = resources.settings.chunk_bytes.max(1);
            let chunks = (0..size)
                .step_by(step as usize)
                .map(|start| Handle::current().block_on(ranges.read_one(start..size.min(start + step))));
            let file = StoredFile::new(size, chunks, &resources.spill_dir);
            let mut buffer = TailBuffer::new(kept_bytes as usize, max_held_bytes(&resources));
            decompress(file, codec, resources.settings.limits.decompress(), &mut |piece| {
                buffer.append(piece)
            })?;
            Ok(Tail { bytes: Bytes::from(Vec::from(buffer.kept)), content_size: buffer.content_size })
        })
        .await
    }
}

struct TailBuffer {
    kept: VecDeque<u8>,
    max_kept_bytes: usize,
    content_size: u64,
    max_content_size: u64,
}

impl TailBuffer {
    fn new(max_kept_bytes: usize, max_content_size: u64) -> Self {
        let kept = VecDeque::with_capacity(max_kept_bytes + PIECE);
        Self { kept, max_kept_bytes, content_size: 0, max_content_size }
    }

    fn append(&mut self, piece: &[u8]) -> Result<()> {
        self.content_size += piece.len() as u64;
        if self.content_size > self.max_content_size {
            return Err(too_large(self.max_content_size));
        }
        self.kept.extend(piece);
        let excess = self.kept.len().saturating_sub(self.max_kept_bytes);
        self.kept.drain(..excess);
        Ok(())
    }
}

fn too_large(limit: u64) -> Error {
    Error::exhausted(format!(
        "a compressed Parquet file is held in memory, and its content exceeds {limit} bytes"
    ))
    .hint("decompress it first, or give the workers more memory")
    .diagnosed(Code::CONTAINER_ERROR)
}
