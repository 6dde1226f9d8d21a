//! Reads small files in groups: they are fetched together, decoded in one CPU job, and yielded in order.
//!
//! Opening, reading and decoding a small file costs less than the thread handoffs between those steps, so a group shares the
//! handoffs. Takes the jobs of consecutive files, and yields the same events as reading each file alone. The first file
//! reserves memory once for the whole group, so no file in a group waits for another. If a file turns out to be unsuitable (too
//! large after decompression, changed, or hit by a storage error), it and the files after it are read individually.

use std::sync::Arc;

use bytes::Bytes;
use stevedore_decode::decompress::StoredFile;
use stevedore_decode::parquet::PassthroughTarget;
use stevedore_decode::spec::{DecodeSpec, DecodedBatch};
use stevedore_decode::text::{BlockDecoder, MemberBlock, TextInput, text_decoder};
use stevedore_proto::v1::FileTask;
use stevedore_types::file_format::{ChangeFormat, FormatKind};
use stevedore_types::{Error, Result};

use super::open::{part_of, version_of};
use super::pieces::Decoder;
use super::text::{DECODED_FACTOR, whole_input};
use super::text_totals::{BlockInfo, TextTotals};
use super::{FileJob, FileTotals, Item, Reservation, avro, columnar, findings_key, joined, orc};

/// The maximum stored size of a small file.
const SMALL_BYTES: u64 = 256 << 10;
/// The maximum number of files in a group.
pub(super) const GROUP_FILES: usize = 32;
/// A group ends with the file that brings it to this size.
pub(super) const GROUP_BYTES: u64 = 512 << 10;
/// The memory limit for a group's text and rows. Files beyond it are read individually.
const GROUP_MEMORY: usize = 16 << 20;
/// The memory limit for binary formats, which are usually compressed, as a multiple of the group's size.
const BINARY_FACTOR: u64 = 16;

/// Whether a file may be part of a group. A filtered Parquet file is read individually, because the filter may skip most of it.
pub(super) fn is_small(task: &FileTask, spec: &DecodeSpec, is_filtered: bool) -> bool {
    let is_read_whole = match spec.format.kind {
        FormatKind::Parquet => !is_filtered,
        FormatKind::Arrow | FormatKind::ArrowStream | FormatKind::Xlsx => false,
        _ => true,
    };
    is_read_whole && task.size > 0 && task.size <= SMALL_BYTES && part_of(task).is_none()
}

/// The result of decoding one file.
struct Decoded {
    batches: Vec<DecodedBatch>,
    /// If the file is corrupt, the rows before the damage are still delivered, as for a large file.
    end: Result<FileTotals>,
}

/// Reads the files of a group and sends their events to the channel, in order.
pub(super) async fn read_group(jobs: Vec<FileJob>) {
    let mut jobs = jobs.into_iter();
    if let Some(Fetched { held, text, room }) = fetch_group(jobs.as_mut_slice()).await {
        if let Some(files) = joined::decode(jobs.as_slice(), text.as_ref(), room).await
            && let Some(first) = jobs.next()
        {
            // Ignore the error if the consumer is gone.
            let _ = first.send(Item::Joined(files, held)).await;
            return;
        }
        let held = Arc::new(held);
        for decoded in decode_each(jobs.as_slice(), text, room).await {
            let Some(job) = jobs.next() else { return };
            if send_decoded(&job, decoded, &held).await.is_err() {
                // The consumer is gone.
                return;
            }
        }
    }
    for job in jobs {
        job.run().await;
    }
}

async fn send_decoded(job: &FileJob, decoded: Decoded, held: &Arc<Reservation>) -> Result<()> {
    for batch in decoded.batches {
        if let Err(error) = job.check_names(&batch).await {
            return job.send(Item::Failed(error)).await;
        }
        job.emit(batch, held).await?;
    }
    if job.spec.format.change_format == Some(ChangeFormat::Dms) {
        // Its batches are examined as they are sent.
        job.spec.end_files(&[findings_key(&job.task)]);
    }
    job.send(match decoded.end {
        Ok(totals) => Item::Finished(totals),
        Err(error) => Item::Failed(job.explained(error).await),
    })
    .await
}

/// A group whose jobs contain their bytes, except those whose fetch failed.
struct Fetched {
    held: Reservation,
    text: Option<Arc<dyn BlockDecoder>>,
    /// The memory limit for its text and rows.
    room: usize,
}

/// Returns `None` if all files must be read individually.
async fn fetch_group(jobs: &mut [FileJob]) -> Option<Fetched> {
    let spec = jobs.first()?.spec.for_reader();
    jobs.iter_mut().for_each(|job| job.spec = Arc::clone(&spec));
    let first = jobs.first()?;
    let text = if spec.format.kind.is_text() { Some(text_decoder(spec).ok()?.into()) } else { None };
    let bytes: u64 = jobs.iter().map(|job| job.task.size).sum();
    let (decoded_bytes, room) = match text {
        Some(_) => (bytes * DECODED_FACTOR, GROUP_MEMORY),
        None => (bytes * BINARY_FACTOR, (bytes * BINARY_FACTOR) as usize),
    };
    let held = first.resources.memory.reserve(bytes + decoded_bytes, &first.priority).await;
    let files = jobs.iter().map(|job| (job.task.path.clone(), version_of(&job.task))).collect();
    let contents = first.store.read_small(files).await;
    for (job, bytes) in jobs.iter_mut().zip(contents) {
        job.fetched = bytes.ok().filter(|bytes| bytes.len() as u64 == job.task.size);
    }
    Some(Fetched { held, text, room })
}

/// Decodes a prefix of the group's files. The rest must be read individually.
async fn decode_each(jobs: &[FileJob], text: Option<Arc<dyn BlockDecoder>>, mut room: usize) -> Vec<Decoded> {
    let Some(first) = jobs.first() else { return Vec::new() };
    let spec = Arc::clone(&first.spec);
    let input = |job: &FileJob| {
        let front = text.as_ref().map(|_| whole_input(job)).transpose().ok()?;
        Some((front, job.stored.clone(), job.fetched.clone()?, findings_key(&job.task)))
    };
    let inputs: Vec<_> = jobs.iter().map_while(input).collect();
    let checksums = first.checksums;
    let spill_dir = Arc::clone(&first.resources.spill_dir);
    let decode = move || {
        let decoded = inputs.into_iter().map_while(|(front, stored, bytes, key)| {
            let Decoded { batches, end } = match front.zip(text.as_deref()) {
                Some((front, decoder)) => {
                    decode_text(front, StoredFile::from_bytes(&bytes, &spill_dir), decoder, &mut room)
                }
                None => decode_binary(&spec, stored.as_ref(), &bytes, &mut room),
            }?;
            spec.end_files(&[key]);
            let end = end.map(|totals| FileTotals {
                bytes: bytes.len() as u64,
                checksum: checksums.of(&bytes),
                ..totals
            });
            Some(Decoded { batches, end })
        });
        Ok(decoded.collect())
    };
    // A decoder failure is the fault of one file. Reading the files individually shows which.
    first.resources.cpu.run(decode).await.unwrap_or_default()
}

/// Decodes a whole binary file. Returns `None` if it exceeds the remaining `room` or has an error, which reading the file
/// individually will report.
fn decode_binary(
    spec: &DecodeSpec,
    stored: Option<&PassthroughTarget>,
    bytes: &Bytes,
    room: &mut usize,
) -> Option<Decoded> {
    let decoded: Decoder = match spec.format.kind {
        FormatKind::Parquet => columnar::decode_whole(bytes, spec, stored),
        FormatKind::Orc => orc::decode_whole(bytes, spec),
        FormatKind::Avro => avro::decode_whole(bytes, spec),
        _ => None,
    }?;
    let (mut batches, mut rows) = (Vec::new(), 0);
    for batch in decoded {
        let batch = batch.ok()?;
        *room = room.checked_sub(batch.memory_bytes())?;
        rows += (batch.batch.num_rows() + batch.errors.len()) as u64;
        batches.push(batch);
    }
    Some(Decoded { batches, end: Ok(FileTotals::of_binary(bytes, rows)) })
}

/// Decodes a whole text file. Returns `None` if it exceeds the remaining `room`.
fn decode_text(
    front: TextInput,
    file: StoredFile<'_>,
    decoder: &dyn BlockDecoder,
    room: &mut usize,
) -> Option<Decoded> {
    let (mut batches, mut totals, mut is_too_large) = (Vec::new(), TextTotals::default(), false);
    let mut each = |block: MemberBlock| {
        let (info, block) = (BlockInfo::of(&block), block.block);
        let left = room.checked_sub(block.bytes.len());
        let decoded = left.map(|left| decoder.decode_some(block, left)).transpose()?;
        let decoded = decoded.filter(|(_, rest)| rest.is_none());
        let bytes: usize =
            decoded.iter().flat_map(|(batches, _)| batches).map(DecodedBatch::memory_bytes).sum();
        match (decoded, left.and_then(|left| left.checked_sub(bytes))) {
            (Some((mut decoded, _)), Some(left)) => {
                *room = left;
                totals.add(&info, &mut decoded);
                batches.append(&mut decoded);
                Ok(())
            }
            _ => {
                is_too_large = true;
                Err(Error::cancelled("the file is larger than expected"))
            }
        }
    };
    let end = front.read(file, &mut each).map(|note| totals.finish().with_note(note));
    (!is_too_large).then_some(Decoded { batches, end })
}
