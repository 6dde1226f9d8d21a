//! `stevedore load --watch`: loads the files that arrive in a local directory, until Ctrl-C.
//!
//! Each batch of settled files is an ordinary load. A batch that fails is split until the bad files are found. Nothing is stored
//! locally, because the table's ledger knows which files are loaded. While no file is due, the server receives no statement.
//! Only the checks at the start can fail the command.

mod directory;
mod tracker;

use std::collections::BTreeSet;
use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use stevedore_detect::FormatOptions;
use stevedore_parser::quote::literal;
use stevedore_proto::v1::{self, LocalFileStatus};
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, ErrorKind, Result};

use super::changes::ChangeRule;
use super::interrupt::Interrupt;
use super::loaded_files::LoadedFiles;
use super::scratch::Scratch;
use super::selection::Exclusions;
use super::sources::Sources;
use super::upload::Uploads;
use super::work::Work;
use super::{Load, blocking, counted, job, print_note, rejects_file, table_name};
use crate::client::Client;
use crate::local_files::LocalFile;
use crate::shell::{Options, print_message};
use directory::{Directory, Scan};
use tracker::Tracker;

/// The maximum number of files in a load, which is also the limit of a ledger lookup.
const BATCH_SIZE: usize = 1_000;
const MIN_SCAN_INTERVAL: Duration = Duration::from_millis(100);
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a scan is at least this many times as long as the scan.
const PAUSE_FACTOR: u32 = 20;
/// The longest delay before a retry, while nothing can be loaded.
const MAX_STALL_DELAY: Duration = Duration::from_secs(30);
/// The longest delay before a retry of one file.
const MAX_FILE_DELAY: Duration = Duration::from_secs(3_600);

#[derive(Debug, Clone)]
pub(crate) struct Watch {
    /// How long a file's size and modification time must stay the same.
    pub(crate) settle_time: Duration,
    pub(crate) marker_file: Option<String>,
    /// Files and directories that the command writes, and must not load.
    pub(crate) outputs: Vec<PathBuf>,
}

/// Prints the report of each batch to `out`, and problems to standard error.
pub(crate) async fn run(
    client: &Client,
    load: &Load,
    watch: Watch,
    options: &Options,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    check_options(load)?;
    let super::Target { load, keyed, .. } = &super::resolve_target(client, load).await?;
    let table = table_name(&load.table, load.database.as_deref())?;
    let (settle_time, arguments, rejects) = (watch.settle_time, load.sources.clone(), load.rejects.clone());
    let exclusions = Exclusions::parse(&load.exclude)?;
    let directory = blocking(move || {
        // Scans skip this file, so there are no sources to compare it with.
        rejects.map_or(Ok(()), |path| rejects_file::check(&path, &Sources::Input))?;
        let directory = Directory::open(&arguments, &watch, exclusions)?;
        directory.scan().map(|_| directory)
    })
    .await?;
    // Only the table can be created, not its database.
    match client.describe_table(&table).await {
        Err(error) if !error.has_code(&Code::MISSING_TABLE) => return Err(error),
        Err(_) if !load.create => return Err(load.missing_table()),
        Ok(_) if let Some(keyed) = keyed => keyed.create().await?,
        _ => {}
    }
    let (scratch, uploads) = (Scratch::new(client), Uploads::new(client, ChangeRule::of(load)));
    let interrupt = Interrupt::listen_for_stop()?;
    let work =
        Work::new(client, load, &table, options, &scratch, &uploads, &interrupt).feeding(keyed.as_ref());
    let mut watcher = Watcher {
        work,
        directory,
        tracker: Tracker::new(settle_time),
        notes: BTreeSet::new(),
        stalled_by: None,
    };
    print_message(&format!(
        "watching {} for files to load into {}; press Ctrl-C to stop",
        load.display_sources(),
        load.table
    ));
    while !interrupt.is_asked() {
        let started = Instant::now();
        let due = watcher.due_deliveries().await;
        let pause = settle_time.clamp(MIN_SCAN_INTERVAL, SCAN_INTERVAL).max(started.elapsed() * PAUSE_FACTOR);
        watcher.load(&due, out).await;
        let _ = tokio::time::timeout(pause, interrupt.asked()).await;
    }
    watcher.work.clean_up().await;
    Ok(())
}

/// Finds the mistakes that would otherwise be reported only when a file arrives, or once for each table.
pub(super) fn check_options(load: &Load) -> Result<()> {
    load.check()?;
    if let Some(mode) = &load.on_error {
        stevedore_parser::parse(&format!("COPY INTO t FROM @s ON_ERROR = {}", literal(mode)))
            .map_err(|error| error.without_position().context("--on-error"))?;
    }
    let Some(text) = &load.format_options else { return Ok(()) };
    let check_as = |kind| match FormatOptions::parse(text, load.format.or(Some(kind)))? {
        Some(format) => format.check().map_err(|error| error.without_position().context("--format-options")),
        None => Ok(()),
    };
    // Without --format, the files decide the type.
    match FormatKind::ALL.iter().any(|kind| check_as(*kind).is_ok()) {
        true => Ok(()),
        false => check_as(FormatKind::Csv),
    }
}

struct Watcher<'a> {
    /// The settings that all batches share.
    work: Work<'a>,
    directory: Directory,
    tracker: Tracker,
    /// The notes of the previous scan, which are not repeated.
    notes: BTreeSet<String>,
    /// The kind of error that has been reported to prevent all loading.
    stalled_by: Option<ErrorKind>,
}

impl Watcher<'_> {
    async fn due_deliveries(&mut self) -> Vec<Vec<LocalFile>> {
        let directory = self.directory.clone();
        let (due, notes) = match blocking(move || directory.scan()).await {
            Ok(Scan { deliveries, notes }) => {
                (self.tracker.observe_deliveries(deliveries, Instant::now()), notes)
            }
            Err(error) => (Vec::new(), vec![format!("loading is delayed: {error}")]),
        };
        let earlier = std::mem::replace(&mut self.notes, notes.into_iter().collect());
        for note in self.notes.difference(&earlier) {
            print_note(note);
        }
        due
    }

    async fn load(&mut self, due: &[Vec<LocalFile>], out: &mut (dyn Write + Send)) {
        let mut batches = batches_of(self.without_loaded_files(due).await);
        batches.reverse();
        while let Some(batch) = batches.pop().filter(|_| !self.work.interrupt.is_asked()) {
            let mut deliveries = self.loadable(batch).await;
            let files = deliveries.concat();
            let Err(error) = self.load_batch(&files, out).await else { continue };
            if affects_all_files(&error) {
                self.stall(&[files, batches.concat().concat()].concat(), &error);
                return;
            }
            if deliveries.len() > 1 {
                batches.extend([deliveries.split_off(deliveries.len() / 2), deliveries]);
            } else if let [delivery] = self.loadable(deliveries).await.as_slice() {
                self.fail(delivery, &error);
            }
        }
    }

    /// Also omits the deliveries whose files cannot be looked up.
    async fn without_loaded_files(&mut self, due: &[Vec<LocalFile>]) -> Vec<Vec<LocalFile>> {
        let mut new = Vec::new();
        let mut loaded = 0;
        for batch in batches_of(due.to_vec()) {
            let files = batch.concat();
            let mut statuses = match self.work.unless_interrupted(self.statuses(&files)).await {
                Ok(statuses) => statuses.into_iter(),
                Err(error) => {
                    self.stall(&files, &error);
                    continue;
                }
            };
            for mut delivery in batch {
                let is_loaded = |_: &mut LocalFile| {
                    matches!(
                        statuses.next(),
                        Some(LocalFileStatus::Loaded | LocalFileStatus::PartiallyLoaded)
                    )
                };
                let finished: Vec<LocalFile> = delivery.extract_if(.., is_loaded).collect();
                self.tracker.finish(&finished);
                loaded += finished.len() as u64;
                if !delivery.is_empty() {
                    new.push(delivery);
                }
            }
        }
        if loaded > 0 {
            self.stalled_by = None;
            print_message(&format!("skipped: {} already loaded", counted(loaded, "file")));
        }
        new
    }

    /// Looks files up without reading them, which recognizes those that the server has read in place.
    async fn statuses(&self, files: &[LocalFile]) -> Result<Vec<LocalFileStatus>> {
        let described = |file: &LocalFile| v1::LocalFile {
            path: file.path.to_string_lossy().into_owned(),
            size: file.size,
            last_modified_ms: file.modified_ms,
            sha256: vec![0; 32],
            ..Default::default()
        };
        let files: Vec<_> = files.iter().map(described).collect();
        match LoadedFiles::new(self.work.client, Some(self.work.table)).statuses(&files).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(vec![LocalFileStatus::New; files.len()]),
            statuses => statuses,
        }
    }

    /// Drops the deliveries in which a file has changed or vanished since the scan, and reports those that cannot be opened.
    async fn loadable(&mut self, deliveries: Vec<Vec<LocalFile>>) -> Vec<Vec<LocalFile>> {
        let opened = blocking(move || {
            let opened = deliveries.into_iter().map(|files| {
                (files.iter().try_for_each(|file| std::fs::File::open(&file.path).map(drop)), files)
            });
            Ok(opened.filter(|(_, files)| files.iter().all(LocalFile::is_unchanged)).collect::<Vec<_>>())
        });
        let mut loadable = Vec::new();
        for (opened, files) in opened.await.unwrap_or_default() {
            match opened {
                Ok(()) => loadable.push(files),
                Err(error) => self.fail(&files, &error.into()),
            }
        }
        loadable
    }

    async fn load_batch(&mut self, files: &[LocalFile], out: &mut (dyn Write + Send)) -> Result<()> {
        if files.is_empty() {
            return Ok(());
        }
        let work = self.work.for_batch(files);
        let result = work.run_batch(&self.directory.source, out).await;
        work.clean_up().await;
        let job = work.committed.get();
        match result {
            Err(error) if job.is_some() => print_message(&format!("error: {error}")),
            result => result?,
        }
        self.stalled_by = None;
        // The other job that is loading some of the files may still fail.
        match job.and_then(|job| job.skipped.get("claimed")) {
            Some(1..) => self.tracker.retry(files, MAX_STALL_DELAY, Instant::now()),
            _ => self.tracker.finish(files),
        }
        Ok(())
    }

    fn stall(&mut self, files: &[LocalFile], error: &Error) {
        self.tracker.retry(files, MAX_STALL_DELAY, Instant::now());
        if self.stalled_by.replace(error.kind()) != Some(error.kind()) {
            let state = if self.work.interrupt.is_asked() { "" } else { "loading is delayed: " };
            print_note(&format!("{state}{}", error.message_with_context()));
        }
    }

    fn fail(&mut self, files: &[LocalFile], error: &Error) {
        use ErrorKind::{BadData, InvalidInput, NotFound, Unsupported};
        let Some(first) = files.first() else { return };
        // A delivery is also fixed by removing its bad file, which changes none of the others.
        let when = if files.len() == 1
            && matches!(error.kind(), BadData | InvalidInput | NotFound | Unsupported)
            && !error.is_retryable()
        {
            self.tracker.finish(files);
            "when it changes"
        } else {
            self.tracker.retry(files, MAX_FILE_DELAY, Instant::now());
            "later"
        };
        let name = self.directory.name_of(first);
        let subject =
            if files.len() == 1 { format!("'{name}'") } else { format!("the delivery of '{name}'") };
        print_message(&format!("error: {subject} was not loaded, and is tried again {when}: {error}"));
    }
}

/// Groups deliveries into batches of up to [`BATCH_SIZE`] files. A larger delivery is a batch of its own.
fn batches_of(deliveries: Vec<Vec<LocalFile>>) -> Vec<Vec<Vec<LocalFile>>> {
    let mut batches: Vec<Vec<Vec<LocalFile>>> = Vec::new();
    let mut files = 0;
    for delivery in deliveries {
        files += delivery.len();
        match batches.last_mut() {
            Some(batch) if files <= BATCH_SIZE => batch.push(delivery),
            _ => {
                files = delivery.len();
                batches.push(vec![delivery]);
            }
        }
    }
    batches
}

/// Whether any other batch would have failed in the same way.
fn affects_all_files(error: &Error) -> bool {
    job::is_lost(error)
        || matches!(error.kind(), ErrorKind::Unauthenticated | ErrorKind::PermissionDenied)
        || [Code::MISSING_TABLE, Code::MISSING_DATABASE, Code::MISSING_CATALOG]
            .iter()
            .any(|code| error.has_code(code))
}
