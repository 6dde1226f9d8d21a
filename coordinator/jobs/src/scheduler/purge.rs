//! PURGE and PURGE_TO: removes the files of a committed job from their location, by deleting or moving them.

use std::collections::HashSet;

use futures::StreamExt;
use stevedore_state::command::Command;
use stevedore_state::copied_directory::{CopiedDirectory, copied_directory};
use stevedore_state::jobs::{self, FileStatus, Job, PurgeOutcome};
use stevedore_state::pipes;
use stevedore_tables::context::Context;
use stevedore_tables::stores::{LocationPlan, ResolvedSource};
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_identity::FileEntry;
use stevedore_types::ids::FileIndex;
use stevedore_types::plan_options::{PlanOptions, PurgeTo};
use stevedore_types::{Error, Result};

use super::archive::Archive;
use super::unread_files;
use crate::planner::plan::CopyPlan;

/// Files removed between two progress records.
const CHUNK: usize = 1_000;
/// At 30 ms per request, this reaches the request rate that object stores allow.
const BUCKET_CONCURRENCY: usize = 128;
/// A local file needs a thread, and an SFTP connection runs no more operations at once.
const CONCURRENCY: usize = 32;

pub(super) struct Purge<'a> {
    context: &'a Context,
    job: &'a Job,
    source: ResolvedSource,
    to: Option<PurgeTo>,
    /// The files whose bad values or rows were accepted. The table lacks those, so they are kept.
    accepted_paths: HashSet<String>,
    /// Set if the original of this data directory may load the same files.
    copy: Option<CopiedDirectory>,
    is_last_try: bool,
}

/// What became of the files of a chunk.
#[derive(Default)]
struct Progress {
    outcomes: Vec<(FileIndex, PurgeOutcome)>,
    refused_files: usize,
    first_refusal: Option<Error>,
}

impl Progress {
    fn refuse(&mut self, file: &FileStatus, cause: Error) {
        self.outcomes.push((file.file, PurgeOutcome::Kept));
        self.refused_files += 1;
        self.first_refusal.get_or_insert(cause);
    }
}

impl<'a> Purge<'a> {
    pub(super) fn new(
        context: &'a Context,
        job: &'a Job,
        plan: &CopyPlan,
        is_last_try: bool,
    ) -> Result<Self> {
        let view = context.replica.local();
        let options = PlanOptions::from_settings(&plan.settings)?;
        Ok(Self {
            context,
            job,
            source: context.stores.resolve(&*view, &plan.source)?,
            to: options.purge_to,
            accepted_paths: options.load_rules.accepted.into_keys().collect(),
            copy: copied_directory(&*view)?.filter(|copy| is_shared(&plan.source.place, copy)),
            is_last_try,
        })
    }

    pub(super) async fn run(&self) -> Result<()> {
        let replica = &self.context.replica;
        let mut after = None;
        loop {
            let (page, next) = jobs::purgeable_files(&*replica.local(), self.job, after, CHUNK)?;
            let (mut files, unread) = unread_files::split_off_unread(&*replica.local(), self.job, page)?;
            let mut progress = Progress::default();
            progress.outcomes.extend(unread.iter().map(|file| (file.file, PurgeOutcome::Kept)));
            let accepted = files.extract_if(.., |file| self.accepted_paths.contains(&file.path));
            progress.outcomes.extend(accepted.map(|file| (file.file, PurgeOutcome::Kept)));
            let result = self.remove_all(files, &mut progress).await;
            self.record(progress, &unread).await?;
            result?;
            match next {
                Some(next) => after = Some(next),
                None => return Ok(()),
            }
        }
    }

    /// Stops at the first failure that another attempt may not have.
    async fn remove_all(&self, files: Vec<FileStatus>, progress: &mut Progress) -> Result<()> {
        let Some(first) = files.first() else { return Ok(()) };
        if let Some(cause) = self.reason_to_keep(&first.name).await? {
            files.iter().for_each(|file| progress.refuse(file, cause.clone()));
            return Ok(());
        }
        let is_bucket = self.source.store.root().kind().traits().has_keys;
        let mut removals = futures::stream::iter(files)
            .map(|file| async move {
                let removed = self.remove(&file).await;
                (file, removed)
            })
            .buffer_unordered(if is_bucket { BUCKET_CONCURRENCY } else { CONCURRENCY });
        while let Some((file, removed)) = removals.next().await {
            match removed {
                Ok(true) => progress.outcomes.push((file.file, PurgeOutcome::Deleted)),
                Ok(false) => {
                    tracing::warn!(job = %self.job.id, file = file.name, "not purged: the file changed after it was loaded");
                    progress.outcomes.push((file.file, PurgeOutcome::Changed));
                }
                Err(error) if self.is_last_try || !error.is_retryable() => {
                    tracing::warn!(job = %self.job.id, file = file.name, %error, "not purged");
                    progress.refuse(&file, error);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Why no file may be removed, with the name of one as an example.
    async fn reason_to_keep(&self, name: &str) -> Result<Option<Error>> {
        if let Some(copy) = &self.copy {
            let cause = format!("this data directory is a copy, and its original may still need '{name}'");
            return Ok(Some(Error::conflict(cause).hint(copy.hint())));
        }
        let Some(to) = &self.to else { return Ok(None) };
        // Since the statement was bound, a pipe may have been created, or the URL of its stage changed.
        let pipes = pipes::pipes(&*self.context.replica.local())?;
        let pipe = Archive::new(&self.source, to.directory.clone()).find_loading_pipe(pipes).await?;
        Ok(pipe.map(|_| {
            Error::conflict(format!("a pipe would load '{name}' again from the directory of PURGE_TO"))
        }))
    }

    /// Returns false if the file has changed, and is kept.
    async fn remove(&self, file: &FileStatus) -> Result<bool> {
        let store = &self.source.store;
        let Some(PurgeTo { base, directory }) = &self.to else {
            return store.delete_if_unchanged(&file.path, &file.version).await;
        };
        // A manifest may name files outside the location.
        let name = file.path.strip_prefix(base).unwrap_or(&file.name);
        let loaded = FileEntry { path: file.path.clone(), version: file.version.clone() };
        store.move_if_unchanged(&loaded, &format!("{directory}{name}")).await
    }

    async fn record(&self, progress: Progress, unread: &[FileStatus]) -> Result<()> {
        let Progress { outcomes: files, refused_files, first_refusal } = progress;
        if files.is_empty() {
            return Ok(());
        }
        let mut notes = Vec::new();
        if let Some(cause) = first_refusal {
            let verb = if self.to.is_some() { "move" } else { "delete" };
            let text = match refused_files {
                1 => format!(
                    "PURGE could not {verb} a file: {cause}; no later load will, so {verb} it yourself"
                ),
                count => format!(
                    "PURGE could not {verb} {count} files: {cause}; no later load will, so {verb} them yourself"
                ),
            };
            notes.push(Note::new(Code::PURGE_REFUSED, text));
        }
        notes.extend(unread_files::purge_note(unread));
        let job = self.job.id;
        let command = Command::with_notes(job, notes, |notes| Command::RecordPurged { job, files, notes });
        self.context.replica.propose(command).await.map(drop)
    }
}

/// Whether the original of a copied data directory may load the same files. Personal stages hold the uploads of clients.
fn is_shared(place: &LocationPlan, copy: &CopiedDirectory) -> bool {
    match place {
        LocationPlan::Connection { .. } | LocationPlan::Inline { .. } => true,
        LocationPlan::Internal(_) => copy.shares_warehouse,
        LocationPlan::User(_) | LocationPlan::LaterUser { .. } => false,
    }
}
