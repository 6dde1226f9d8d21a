//! Reads Excel workbooks. A file is fetched whole, one thread turns its sheets into blocks of text, and the blocks are decoded like
//! those of a CSV file.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use stevedore_decode::limits::{DecompressLimits, TextLimits};
use stevedore_decode::sniff::Detection;
use stevedore_decode::text::{MemberBlock, text_decoder};
use stevedore_decode::xlsx::{self, Package, Validation, WorkbookLimits};
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, Result};
use tokio::sync::{Mutex, mpsc};

use super::resources::{ReadPriority, ReadSettings, Reservation, WorkerResources};
use super::text::{decode_blocks, gone};
use super::{Checksums, FileJob, FileTotals, version_of};

/// Workbooks up to this size are fetched concurrently for detection.
const SMALL_BYTES: u64 = 1 << 20;

/// The number of workbooks whose validation is remembered.
const REMEMBERED_WORKBOOKS: usize = 16;

/// A hash of a workbook with a secret key, and the limits that it was checked against.
type WorkbookIdentity = (u64, u64, DecompressLimits, TextLimits);

/// A load opens a workbook several times: to detect its format, to infer its columns and to read it. It is parsed for
/// validation only the first time.
fn validate(file: &[u8], limits: WorkbookLimits) -> Result<Arc<Validation>> {
    static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    static LATEST: parking_lot::Mutex<VecDeque<(WorkbookIdentity, Arc<Validation>)>> =
        parking_lot::Mutex::new(VecDeque::new());
    let identity = (HASHER.hash_one(file), limits.memory_bytes, limits.decompress, limits.text);
    if let Some((_, validation)) = LATEST.lock().iter().find(|(known, _)| *known == identity) {
        return Ok(Arc::clone(validation));
    }
    let validation = Arc::new(Validation::of(file, limits)?);
    let mut latest = LATEST.lock();
    latest.truncate(REMEMBERED_WORKBOOKS - 1);
    latest.push_front((identity, Arc::clone(&validation)));
    Ok(validation)
}

/// A validated workbook, with the memory to read it.
struct Fetched {
    package: Package,
    checksum: Option<u64>,
    memory: [Reservation; 2],
}

fn limits_of(settings: &ReadSettings, memory_bytes: u64) -> WorkbookLimits {
    WorkbookLimits {
        memory_bytes,
        decompress: settings.limits.decompress(),
        text: TextLimits {
            block_bytes: settings.block_bytes,
            max_record_bytes: settings.limits.max_record_bytes,
        },
    }
}

async fn fetch(
    task: &FileTask,
    store: &Store,
    resources: &WorkerResources,
    priority: &Arc<ReadPriority>,
    checksums: Checksums,
    open: impl FnOnce(&Validation, &Bytes) -> Result<Package> + Send + 'static,
) -> Result<Fetched> {
    let WorkerResources { cpu, memory, settings, .. } = resources;
    let limits = limits_of(settings, memory.bytes());
    // Validation copies the file.
    let file_bytes = task.size.saturating_mul(2);
    limits.check_memory(file_bytes)?;
    let for_file = memory.reserve_base(file_bytes, priority).await;
    let file = store.open(&task.path, &version_of(task)).await?.read_all(task.size).await?;
    let opening = move || Ok((open(&*validate(&file, limits)?, &file)?, checksums.of(&file)));
    let (package, checksum) = cpu.run(opening).await?;
    let for_strings = memory.reserve_base(package.memory_bytes().saturating_sub(file_bytes), priority).await;
    Ok(Fetched { package, checksum, memory: [for_file, for_strings] })
}

pub(super) async fn read(job: &FileJob) -> Result<FileTotals> {
    let decoder = text_decoder(Arc::clone(&job.spec))?;
    let open = |validation: &Validation, file: &Bytes| validation.open(file);
    let Fetched { package, checksum, memory } =
        fetch(&job.task, &job.store, &job.resources, &job.priority, job.checksums, open).await?;
    let (sender, blocks) = mpsc::channel::<MemberBlock>(1);
    let spec = Arc::clone(&job.spec);
    let splitting = tokio::task::spawn_blocking(move || {
        let _memory = memory;
        xlsx::split(package, &spec, &mut |block| sender.blocking_send(block).map_err(|_| gone()))
    });
    let totals = decode_blocks(job, decoder.into(), blocks).await?;
    let notes = splitting.await.map_err(|e| match e.is_panic() {
        true => Error::bad_data("the workbook is damaged: the decoder cannot read it"),
        false => gone(),
    })??;
    let totals = notes.into_iter().map(Some).fold(totals, FileTotals::with_note);
    Ok(FileTotals { bytes: job.task.size, checksum, ..totals })
}

/// The visible sheets that have values, for a client that has the file. Blocks.
///
/// # Errors
/// The file is no workbook, is damaged, or needs more than `memory_bytes`.
pub fn sheet_names(file: &[u8], memory_bytes: u64) -> Result<Vec<String>> {
    let settings = ReadSettings::default();
    xlsx::sheet_names(Package::new(file, limits_of(&settings, memory_bytes))?)
}

/// Detects the options that are not set in `asked`, for each of the first `max_sheets` selected sheets.
pub(crate) async fn detect(
    task: &FileTask,
    store: &Store,
    asked: Option<FileFormat>,
    max_sheets: usize,
    resources: &WorkerResources,
) -> Result<Vec<(String, Detection)>> {
    // Detection must not wait for memory, because the load that asks for it may hold all of it. Taking turns bounds the excess.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::const_new(());
    let _guard = if task.size > SMALL_BYTES { Some(ONE_AT_A_TIME.lock().await) } else { None };
    let priority = Arc::new(ReadPriority::default());
    priority.prioritize();
    let format = asked.clone();
    let open =
        move |validation: &Validation, file: &Bytes| validation.open_for_detection(file, format.as_ref());
    let Fetched { package, memory: _memory, .. } =
        fetch(task, store, resources, &priority, Checksums::Never, open).await?;
    resources.cpu.run(move || xlsx::detect_sheets(package, asked.as_ref(), max_sheets)).await
}
