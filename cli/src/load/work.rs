//! Runs one load, from its arguments to its report.
//!
//! The steps are: find the files, upload them if the server cannot read them, plan the load, create the table, and run the job.
//! This module also decides what to undo. A table that was created for the load is dropped only if the server reports that the
//! job ended without committing and nothing else has written to the table.

use std::io::Write;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use stevedore_proto::v1;
use stevedore_status::error_of_status;
use stevedore_types::error::ResultExt;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::time::sleep;
use uuid::Uuid;

use super::changes::note_with_flag;
use super::detect::Detector;
use super::dry_run::DryRun;
use super::environment::Connection;
use super::files::{Choice, Files};
use super::format::FormatOptions;
use super::input::Input;
use super::interrupt::Interrupt;
use super::plan::{Depth, Plan, plan};
use super::rejects::Rejects;
use super::report::{Report, print_all};
use super::scratch::Scratch;
use super::sources::{LocalSources, Sources, StageFiles};
use super::upload::{Ready, Sending, Uploads};
use super::{Load, blocking, job, known_columns, print_message, rejects_file, rows_of, without_position};
use crate::client::Client;
use crate::local_files::LocalFile;
use crate::shell::Options;
use crate::source::{FileSource, format_of};
use crate::sql_text::literal;
use crate::transfer::Progress;

/// Maximum number of attempts when another load keeps removing the uploaded files.
const ATTEMPTS: u32 = 10;
/// Delay before the second attempt. It grows with each further attempt.
const PAUSE: Duration = Duration::from_millis(100);

/// A load in progress.
pub(super) struct Work<'a> {
    pub(super) client: &'a Client,
    pub(super) load: &'a Load,
    /// The table, as a SQL name.
    pub(super) table: &'a str,
    options: &'a Options,
    scratch: &'a Scratch<'a>,
    uploads: &'a Uploads<'a>,
    pub(super) interrupt: &'a Interrupt,
    started: Instant,
    /// Whether the table was created for this load.
    created: AtomicBool,
    /// Whether to upload local files that the coordinator can see, because its workers cannot.
    sends: AtomicBool,
    /// The files of a batch of `--watch`. Only these versions are known to be complete.
    settled: &'a [LocalFile],
    /// The job, once it has committed.
    pub(super) committed: OnceLock<v1::Job>,
}

/// The outcome of an attempt.
enum Tried {
    Done,
    /// Nothing was loaded: another load removed files that both had uploaded, or the workers cannot see the files that the
    /// coordinator sees.
    Gone(Error),
}

impl<'a> Work<'a> {
    pub(super) fn new(
        client: &'a Client,
        load: &'a Load,
        table: &'a str,
        options: &'a Options,
        scratch: &'a Scratch<'a>,
        uploads: &'a Uploads<'a>,
        interrupt: &'a Interrupt,
    ) -> Self {
        Self {
            client,
            load,
            table,
            options,
            scratch,
            uploads,
            interrupt,
            started: Instant::now(),
            created: AtomicBool::new(false),
            sends: AtomicBool::new(false),
            settled: &[],
            committed: OnceLock::new(),
        }
    }

    /// A new load with the same settings, for [`Self::run_batch`].
    pub(super) fn for_batch(&self, settled: &'a [LocalFile]) -> Self {
        let Self { client, load, table, options, scratch, uploads, interrupt, .. } = *self;
        Self { settled, ..Self::new(client, load, table, options, scratch, uploads, interrupt) }
    }

    /// Loads the files that the arguments name.
    pub(super) async fn run(&self, out: &mut (dyn Write + Send)) -> Result<()> {
        self.undo_if_failed(self.load_sources(out).await).await
    }

    /// Loads the settled files of a watched source.
    pub(super) async fn run_batch(&self, source: &FileSource, out: &mut (dyn Write + Send)) -> Result<()> {
        let sources = Sources::Local(LocalSources::of_settled(source, self.settled)?);
        self.undo_if_failed(self.attempts(&sources, None, out).await).await
    }

    async fn undo_if_failed(&self, result: Result<()>) -> Result<()> {
        match result {
            Err(error)
                if self.created.load(Ordering::Relaxed) && error.kind() != ErrorKind::OutcomeUnknown =>
            {
                Err(self.drop_created(error).await)
            }
            other => other,
        }
    }

    async fn load_sources(&self, out: &mut (dyn Write + Send)) -> Result<()> {
        if let Some(job) = self.known_job().await? {
            print_message(&format!(
                "note: the idempotency key belongs to job {}, which is not run again",
                job.job_id
            ));
            return self.finish(&job.job_id, &Ready::default(), out).await.map(drop);
        }
        let arguments = self.load.sources.clone();
        let current = std::env::current_dir().context(|| "the current directory".to_owned())?;
        let sources = blocking(move || Sources::parse(&arguments, &current)).await?;
        if let Some(path) = self.load.rejects.clone() {
            let sources = sources.clone();
            blocking(move || rejects_file::check(&path, &sources)).await?;
        }
        let input = match &sources {
            Sources::Input => Some(self.unless_interrupted(Input::read(self.load.name.as_deref())).await?),
            _ => None,
        };
        self.attempts(&sources, input.as_ref(), out).await
    }

    async fn attempts(
        &self,
        sources: &Sources,
        input: Option<&Input>,
        out: &mut (dyn Write + Send),
    ) -> Result<()> {
        let mut attempt = 1;
        loop {
            match self.attempt(sources, input, out).await? {
                Tried::Done => return Ok(()),
                Tried::Gone(_) if attempt < ATTEMPTS => {
                    self.check_settled().await?;
                    sleep(PAUSE * attempt).await;
                    attempt += 1;
                }
                Tried::Gone(error) => return Err(error),
            }
        }
    }

    /// Fails if a writer has continued a file that seemed complete.
    async fn check_settled(&self) -> Result<()> {
        let files = self.settled.to_vec();
        blocking(move || match files.iter().find(|file| !file.is_unchanged()) {
            Some(file) => Err(Error::conflict(format!("'{}' has changed", file.path.display()))),
            None => Ok(()),
        })
        .await
    }

    /// Runs `work` unless Ctrl-C interrupts it. `work` may have side effects only in [`Scratch`] and [`Uploads`].
    pub(super) async fn unless_interrupted<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            result = work => result,
            () = self.interrupt.asked() => {
                Err(Error::cancelled("interrupted before the load started; nothing was loaded"))
            }
        }
    }

    async fn attempt(
        &self,
        sources: &Sources,
        input: Option<&Input>,
        out: &mut (dyn Write + Send),
    ) -> Result<Tried> {
        let known = known_columns(self.client, self.table).await?;
        if known.is_none() && !self.load.create {
            return Err(self.load.missing_table());
        }
        let (files, ready) = self.unless_interrupted(self.files(sources, input, known.is_some())).await?;
        if ready.is_all_skipped() {
            let job = v1::Job::default();
            self.report(&job, &ready, out).await;
            return Ok(Tried::Done);
        }
        let ended = self.load_files(&files, known.as_deref(), &ready, out).await;
        let Err(error) = ended else { return Ok(Tried::Done) };
        // An idempotency key covers exactly one job, whatever its outcome, so there is no retry.
        if self.load.idempotency_key.is_some() {
            return Err(error_with_display_names(error, &ready));
        }
        if let Sources::Local(local) = sources
            && ready.names.is_empty()
            && is_unseen(&error, local)
        {
            self.check_fallback(local)?;
            self.sends.store(true, Ordering::Relaxed);
            return Ok(Tried::Gone(error));
        }
        let may_be_gone = matches!(error.kind(), ErrorKind::NotFound | ErrorKind::Conflict);
        let error = error_with_display_names(error, &ready);
        if may_be_gone && !ready.names.is_empty() { Ok(Tried::Gone(error)) } else { Err(error) }
    }

    /// Makes the files available to the server, and returns them for use in statements.
    async fn files(&self, sources: &Sources, input: Option<&Input>, exists: bool) -> Result<(Files, Ready)> {
        let shown = self.load.display_sources();
        match (sources, input) {
            (Sources::Server(target), _) => {
                let connection = Connection::choose(self.load.connection.as_deref(), &target.url)?;
                let stage = match self.stage(target, &connection).await {
                    Ok(stage) => stage,
                    // The path does not exist on this machine, and the server is not allowed to read it.
                    Err(error) if error.kind() == ErrorKind::PermissionDenied && !shown.contains("://") => {
                        return Err(nothing_found(&files_of(target, None, "", shown)));
                    }
                    Err(error) => return Err(connection.masked(error)),
                };
                let spelled = self.spelled(target, &stage).await;
                let files = files_of(target, spelled, &stage, shown);
                Ok((files, Ready::default()))
            }
            (Sources::Local(local), _) => {
                if !self.sends.load(Ordering::Relaxed)
                    && let Some(stage) = self.common_stage(local).await?
                {
                    return Ok((files_of(&local.target, None, &stage, shown), Ready::default()));
                }
                let local = local.clone();
                let sending = blocking(move || sending_of(&local)).await?;
                self.send(&sending, exists, shown).await
            }
            (Sources::Input, Some(input)) => {
                self.send(std::slice::from_ref(input.sending()), exists, shown).await
            }
            (Sources::Input, None) => Err(Error::internal("standard input was not read")),
        }
    }

    async fn stage(&self, target: &StageFiles, connection: &Connection) -> Result<String> {
        self.scratch.stage(&format!("URL = {}{}", literal(&target.url), connection.in_sql())).await
    }

    /// Returns the argument's path if it was parsed as a glob but a file has exactly that name.
    async fn spelled(&self, target: &StageFiles, stage: &str) -> Option<String> {
        let path = target.spelled.clone()?;
        let file = Some(v1::StagePath { stage: stage.to_owned(), path: path.clone() });
        let request = v1::DescribeStageFileRequest { file, with_sha256: false };
        self.client.stages().describe_stage_file(request).await.is_ok().then_some(path)
    }

    /// Returns a stage through which the server sees these same local files. Returns `None` if it has no access or sees
    /// different files.
    async fn common_stage(&self, local: &LocalSources) -> Result<Option<String>> {
        // An outage says nothing about what the server can see.
        let unseen = |error| if job::is_lost(&error) { Err(error) } else { Ok(None) };
        let stage = match self.stage(&local.target, &Connection::default()).await {
            Ok(stage) => stage,
            Err(error) => return unseen(error),
        };
        let folder = local.target.url.trim_start_matches("fs://");
        for file in &local.sample {
            let Some(path) = file.path.strip_prefix(folder).ok().and_then(Path::to_str) else {
                return Ok(None);
            };
            let file_there = Some(v1::StagePath { stage: stage.clone(), path: path.to_owned() });
            let request = v1::DescribeStageFileRequest { file: file_there, with_sha256: false };
            match self.client.stages().describe_stage_file(request).await.map(tonic::Response::into_inner) {
                Ok(there) if (there.size, there.last_modified_ms) == (file.size, file.modified_ms) => {}
                Ok(_) => return self.check_fallback(local).map(|()| None),
                Err(status) => {
                    unseen(error_of_status(&status))?;
                    return self.check_fallback(local).map(|()| None);
                }
            }
        }
        Ok(Some(stage))
    }

    /// Uploads have no partition columns. So that one file that the server cannot read does not cost the others theirs, such a
    /// batch fails, and the watch splits it.
    fn check_fallback(&self, local: &LocalSources) -> Result<()> {
        let is_partitioned =
            |name: &String| name.rsplit_once('/').is_some_and(|(folder, _)| folder.contains('='));
        match &local.target.choice {
            Choice::Named(names) if self.settled.len() > 1 && names.iter().any(is_partitioned) => {
                Err(Error::conflict("the server cannot read some of the files in place"))
            }
            _ => Ok(()),
        }
    }

    async fn send(&self, files: &[Sending], exists: bool, shown: String) -> Result<(Files, Ready)> {
        if files.iter().all(|sending| sending.file.size == 0) {
            return Err(Error::not_found(format!("no file matches '{shown}' (empty files are ignored)")));
        }
        self.check_formats(files)?;
        let bar = Progress::new(self.options.progress);
        let ready = self.uploads.send(files, exists.then_some(self.table), &bar).await;
        bar.finish();
        let ready = ready?;
        Ok((ready.files(shown), ready))
    }

    /// Rejects files of mixed formats before they are uploaded.
    fn check_formats(&self, files: &[Sending]) -> Result<()> {
        let says_type = |options: &String| options.to_ascii_uppercase().contains("TYPE");
        if self.load.format.is_some() || self.load.format_options.as_ref().is_some_and(says_type) {
            return Ok(());
        }
        let mut formats = files.iter().filter_map(|file| Some((format_of(&file.shown)?, &file.shown)));
        let Some((first, name)) = formats.next() else { return Ok(()) };
        match formats.find(|(format, _)| *format != first) {
            Some((other, other_name)) => Err(Error::invalid(format!(
                "'{name}' is {first} and '{other_name}' is {other}: the extensions indicate different formats"
            ))
            .hint("load them with separate commands, or specify the format with --format")),
            None => Ok(()),
        }
    }

    /// Plans the load, creates the table and runs the job. An error means that nothing was loaded, that the outcome is
    /// unknown, or that the rejected rows were not saved.
    async fn load_files(
        &self,
        files: &Files,
        known: Option<&[String]>,
        ready: &Ready,
        out: &mut (dyn Write + Send),
    ) -> Result<()> {
        // A load that tolerates bad rows or has an idempotency key runs only once, and a table of an external catalog cannot be
        // dropped and created again. So the types must fit all rows.
        let is_external =
            stevedore_sql::parse_table_name(self.table)?.database.is_some_and(|name| name.contains('.'));
        let has_one_try = self.load.tolerates_errors() || self.load.idempotency_key.is_some() || is_external;
        let depth =
            if known.is_none() && has_one_try && !self.load.dry_run { Depth::Whole } else { Depth::Sample };
        let mut format = self.format(files, known).await?;
        let mut plan = self.plan((files, &format), known, depth).await?;
        if self.load.dry_run {
            if let Some(columns) = &plan.new_columns {
                writeln!(out, "{};", self.create_table(columns))?;
            }
            let dry_run =
                DryRun { client: self.client, load: self.load, plan: &plan, ready, options: self.options };
            return self.unless_interrupted(dry_run.print(out)).await.map_err(without_position);
        }
        if let Some(columns) = &plan.new_columns {
            match self.client.query(&self.create_table(columns)).await {
                Ok(_) => {
                    print_message(&format!("created table {} ({columns})", self.load.table));
                    self.created.store(true, Ordering::Relaxed);
                }
                // Another load created the table first.
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                    let known = known_columns(self.client, self.table).await?;
                    format = self.format(files, known.as_deref()).await?;
                    plan = self.plan((files, &format), known.as_deref(), Depth::Sample).await?;
                }
                Err(error) => return Err(without_position(error)),
            }
        } else if self.load.partition_by.is_some() && !self.created.load(Ordering::Relaxed) {
            print_message(&format!(
                "note: table {} already exists; --partition-by applies only to a new table",
                self.load.table
            ));
        }
        let mut ended = self.run_job(&plan, ready, out).await;
        if let Some(copy) = super::late_fields::for_older_cluster(&plan.copy, &ended) {
            plan.copy = copy;
            ended = self.run_job(&plan, ready, out).await;
        }
        match ended {
            Err(error) if plan.is_sampled && error.kind() == ErrorKind::BadData => {
                self.load_by_all_records((files, &format), &plan, ready, out, error).await
            }
            ended => ended,
        }
    }

    /// Retries with types inferred from all records, if they differ from those of the sample.
    async fn load_by_all_records(
        &self,
        files: (&Files, &FormatOptions),
        sampled: &Plan,
        ready: &Ready,
        out: &mut (dyn Write + Send),
        error: Error,
    ) -> Result<()> {
        let Ok(plan) = self.plan(files, None, Depth::Whole).await else { return Err(error) };
        let Some(columns) = plan.new_columns.as_ref().filter(|_| plan.new_columns != sampled.new_columns)
        else {
            return Err(error);
        };
        let error = self.drop_created(error).await;
        if self.client.query(&self.create_table(columns)).await.is_err() {
            return Err(error);
        }
        print_message(&format!(
            "note: later records have different types or fields, so table {} was recreated as ({columns})",
            self.load.table
        ));
        self.run_job(&plan, ready, out).await
    }

    async fn format(&self, files: &Files, known: Option<&[String]>) -> Result<FormatOptions> {
        let detector = Detector { client: self.client, scratch: self.scratch, load: self.load, files, known };
        self.examine(files, detector.format()).await
    }

    async fn plan(
        &self,
        files: (&Files, &FormatOptions),
        known: Option<&[String]>,
        depth: Depth,
    ) -> Result<Plan> {
        self.examine(files.0, plan(self.scratch, self.load, files, self.table, (known, depth))).await
    }

    /// Runs a step that reads the files and changes nothing.
    async fn examine<T>(&self, files: &Files, step: impl Future<Output = Result<T>>) -> Result<T> {
        self.unless_interrupted(step).await.map_err(|error| match error.kind() {
            ErrorKind::NotFound if error.message().contains(&files.shown) => nothing_found(files),
            _ => error,
        })
    }

    fn create_table(&self, columns: &str) -> String {
        let partition = self.load.partition_by.as_ref();
        let partition = partition.map(|by| format!(" PARTITION BY ({by})")).unwrap_or_default();
        format!("CREATE TABLE {} ({columns}){partition}", self.table)
    }

    async fn run_job(&self, plan: &Plan, ready: &Ready, out: &mut (dyn Write + Send)) -> Result<()> {
        let rejects = self.load.rejects.as_deref().map(|path| Rejects {
            client: self.client,
            load: self.load,
            table: self.table,
            plan,
            ready,
            path,
        });
        if let Some(rejects) = &rejects {
            rejects.check_server().await?;
        }
        self.uploads.confirm(ready, self.table).await?;
        self.check_settled().await?;
        let own_key = Uuid::new_v4().to_string();
        let (key, mark) = match &self.load.idempotency_key {
            Some(key) => (key, self.load.mark()),
            None => (&own_key, String::new()),
        };
        let sql = format!("{mark}{}", plan.copy);
        let job_id = match job::submit(self.client, &job::Request { sql: &sql, key }).await {
            Ok(job_id) => job_id,
            // Another load with this key submitted its job first.
            Err(error) if error.kind() == ErrorKind::Conflict => match self.known_job().await? {
                Some(job) => job.job_id,
                None => return Err(without_position(error)),
            },
            Err(error) => return Err(without_position(error)),
        };
        self.interrupt.begins(&job_id);
        // The job has copied what it needs from the temporary objects, including credentials. Only a retry and the
        // query for rejected rows need them again.
        if !plan.is_sampled && rejects.is_none() {
            self.clear_scratch().await;
        }
        let job = self.finish(&job_id, ready, out).await?;
        let job = self.committed.get_or_init(|| job);
        // After the commit, no error may drop the table.
        self.created.store(false, Ordering::Relaxed);
        match rejects {
            // Ctrl-C is the normal end of a watch, so it must not lose rejected rows.
            Some(rejects) => rejects.save(job, self.settled.is_empty().then_some(self.interrupt)).await,
            None => Ok(()),
        }
    }

    /// Removes the temporary objects and the uploads.
    pub(super) async fn clean_up(&self) {
        self.clear_scratch().await;
        if let Err(error) = self.uploads.clear().await {
            print_message(&format!("note: failed to remove the uploaded files from your stage: {error}"));
        }
    }

    async fn clear_scratch(&self) {
        if let Err(error) = self.scratch.clear().await {
            print_message(&format!("note: {error}"));
        }
    }

    /// Waits for the job to end and prints its report.
    async fn finish(&self, job_id: &str, ready: &Ready, out: &mut (dyn Write + Send)) -> Result<v1::Job> {
        let job = job::end(self.client, job_id, self.interrupt, self.options.progress).await?;
        if !job::is_committed(&job) {
            return Err(job::failure(&job));
        }
        let listed = job.progress.unwrap_or_default().files_total + job.skipped.values().sum::<u64>();
        if listed == 0 {
            return Err(Error::not_found(format!("no file matches '{}'", self.load.display_sources())));
        }
        self.report(&job, ready, out).await;
        Ok(job)
    }

    async fn report(&self, job: &v1::Job, ready: &Ready, out: &mut (dyn Write + Send)) {
        let mut job = job.clone();
        // An upload's name includes its content hash, so "changed" in the ledger means only that it was uploaded again.
        if !ready.names.is_empty()
            && let Some(changed) = job.skipped.remove("changed")
        {
            *job.skipped.entry("already_loaded".to_owned()).or_default() += changed;
        }
        *job.skipped.entry("changed".to_owned()).or_default() += ready.skipped_changed.count() as u64;
        *job.skipped.entry("reverted".to_owned()).or_default() += ready.skipped_reverted.count() as u64;
        let shown = |name: &str| ready.shown(name);
        let report = Report {
            job: &job,
            table: &self.load.table,
            known: ready.known,
            shown: &shown,
            tolerated: self
                .load
                .on_error
                .as_ref()
                .is_some_and(|mode| mode.to_ascii_lowercase().starts_with("abort_")),
            took: self.started.elapsed(),
        };
        print_all(out, async |out| report.print(self.client, self.options, out).await).await;
        for note in job.notes.iter().map(|note| ready.shown(note)).chain(ready.notes(self.load.dry_run)) {
            print_message(&format!("note: {}", note_with_flag(&note)));
        }
    }

    /// Drops the created table after a job that did not commit, so that the next load infers its columns again.
    async fn drop_created(&self, error: Error) -> Error {
        let is_untouched = async {
            let live = v1::ListJobsRequest { only_live: true, ..Default::default() };
            let live =
                self.client.jobs().list_jobs(live).await.map_err(|s| error_of_status(&s))?.into_inner();
            let count = self.client.query(&format!("SELECT count(*) FROM {}", self.table)).await?;
            let is_empty =
                rows_of(&count)?.first().and_then(|row| row.first()).is_some_and(|count| count == "0");
            let name = self.table.replace('"', "");
            let name = if name.contains('.') { name } else { format!("default.{name}") };
            Ok::<_, Error>(is_empty && !live.jobs.iter().any(|job| job.table == name))
        };
        match is_untouched.await {
            Ok(true) => {}
            // Another load has started to use the table.
            Ok(false) => return error,
            Err(_) => {
                return error
                    .context(format!("table {} was created and has not been dropped", self.load.table));
            }
        }
        match self.client.query(&format!("DROP TABLE {}", self.table)).await {
            Ok(_) => error,
            Err(_) => error.context(format!("table {} was created and is empty", self.load.table)),
        }
    }

    /// Returns the job with the user's idempotency key, if there is one.
    async fn known_job(&self) -> Result<Option<v1::Job>> {
        let Some(key) = &self.load.idempotency_key else { return Ok(None) };
        let Some(job) = job::of_key(self.client, key).await? else { return Ok(None) };
        if job.statement.starts_with(self.load.mark().trim_end()) {
            return Ok(Some(job));
        }
        Err(Error::conflict(format!(
            "the idempotency key '{key}' belongs to job {}, which is a different load",
            job.job_id
        ))
        .hint("use a unique key for each load"))
    }
}

fn files_of(target: &StageFiles, spelled: Option<String>, stage: &str, shown: String) -> Files {
    match spelled {
        Some(path) => Files { shown, location: format!("@{stage}/"), choice: Choice::Named(vec![path]) },
        None => Files { shown, location: format!("@{stage}/{}", target.path), choice: target.choice.clone() },
    }
}

/// Whether a load that reads local files in place failed because the server cannot see them.
fn is_unseen(error: &Error, local: &LocalSources) -> bool {
    let folder = local.target.url.trim_start_matches("fs://");
    let text = error.message_with_context();
    match error.kind() {
        ErrorKind::PermissionDenied => true,
        ErrorKind::NotFound => text.contains(folder) || text.starts_with("no file"),
        _ => false,
    }
}

/// Lists the files with their display names and their ledger identities.
fn sending_of(local: &LocalSources) -> Result<Vec<Sending>> {
    let current = std::env::current_dir().unwrap_or_default();
    let name = |path: &Path| path.to_string_lossy().into_owned();
    let sending = |file: LocalFile| {
        let shown = name(file.path.strip_prefix(&current).unwrap_or(&file.path));
        // A file has one identity, whichever symbolic links lead to its directory.
        let folder = file.path.parent().and_then(|folder| folder.canonicalize().ok());
        let whole = folder.zip(file.path.file_name()).map(|(folder, own)| folder.join(own));
        Sending { known_as: name(whole.as_deref().unwrap_or(&file.path)), file, shown }
    };
    Ok(local.files()?.into_iter().map(sending).collect())
}

/// Builds a not-found error that explains how the argument was interpreted.
fn nothing_found(files: &Files) -> Error {
    let shown = &files.shown;
    match &files.choice {
        Choice::Pattern(_) => {
            Error::not_found(format!("no file matches the glob '{shown}' (empty files are ignored)"))
                .hint("*, ?, [ ] and { } are wildcards, unless a file has exactly this name")
        }
        Choice::Named(_) => {
            let error = Error::not_found(format!("no file named '{shown}' was found, or it is empty"));
            match shown.contains("://") {
                true => error.hint(format!("to load a directory, end the URL with a slash: '{shown}/'")),
                false => error.hint("check the path; a relative path starts at the current directory"),
            }
        }
        Choice::All => Error::not_found(format!("no file found in '{shown}' (empty files are ignored)")),
    }
}

/// Replaces upload paths in an error with the names that the user knows.
fn error_with_display_names(error: Error, ready: &Ready) -> Error {
    if ready.names.is_empty() {
        return error;
    }
    let shown = Error::new(error.kind(), ready.shown(&error.message_with_context()));
    let shown = shown.retryable(error.is_retryable());
    match error.hint_text() {
        Some(hint) => shown.hint(ready.shown(hint)),
        None => shown,
    }
}
