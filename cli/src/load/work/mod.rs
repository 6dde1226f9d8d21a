//! Runs one load, from its arguments to its report.
//!
//! The steps are: find the files, upload them if the server cannot read them, plan the load, create the table, and run the job.
//! This module also decides what to undo. A table that was created for the load is dropped only if the server reports that the
//! job ended without committing and nothing else has written to the table.

mod fixes;
mod preview;
mod staging;
mod stored_notes;

use std::io::Write;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use stevedore_detect::dialect::{Settled, grade_doubt};
use stevedore_detect::join_options;
use stevedore_detect::plan::{Files, Layout, LoadRequest, Plan};
use stevedore_proto::v1;
use stevedore_status::error_of_status;
use stevedore_types::backoff::Backoff;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::error::ResultExt;
use stevedore_types::schema::special_names::reserved_name_note;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, ErrorKind, Result, flattening};
use tokio::time::sleep;
use uuid::Uuid;

use super::dry_run::DryRun;
use super::input::Input;
use super::interrupt::Interrupt;
use super::keyed::Keyed;
use super::rejects::Rejects;
use super::replacement::Replacement;
use super::report::{Report, print_all};
use super::scratch::Scratch;
use super::selection::has_side_file;
use super::sources::{LocalSources, Sources};
use super::tables::empty;
use super::upload::{Ready, Uploads};
use super::{
    Load, blocking, client_facts, database, is_external, job, manifest, mark, plan, print_diagnosed,
    print_message, print_note, rejects_file, remedies, rows_of,
};
use crate::client::Client;
use crate::json_output;
use crate::load::remedies::{Scope, client_text};
use crate::local_files::LocalFile;
use crate::shell::Options;
use crate::source::FileSource;
use staging::{is_unseen, nothing_found};

/// Maximum number of attempts when another load keeps removing the uploaded files.
const ATTEMPTS: u32 = 10;
const BACKOFF: Backoff = Backoff::unbounded(Duration::from_millis(100));

/// How much a load prints besides its warnings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    Full,
    /// For one of many tables, whose details would hide the results.
    Brief,
    /// Like `Brief`, for one of the tables of a workbook.
    Sheet,
    /// For a temporary table, which the user does not know of.
    Hidden,
    /// Like `Hidden`, for a statement that reads only this many rows from the start.
    Preview(u64),
}

impl Detail {
    fn is_hidden(self) -> bool {
        matches!(self, Self::Hidden | Self::Preview(_))
    }

    /// What follows a note with flags, which `stevedore sql` does not have.
    pub(super) fn addition_to(self, note: &Note) -> &'static str {
        let has_flags = !note.diagnostic.remedies.is_empty();
        if self.is_hidden() && has_flags { "; for such options, load it into a table" } else { "" }
    }
}

/// One of the tables of `--tables`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Member<'a> {
    /// What the other tables settle for it, if it is new.
    pub(super) dialect: &'a Settled,
    pub(super) scope: Scope<'a>,
}

/// A load in progress.
pub(super) struct Work<'a> {
    pub(super) client: &'a Client,
    pub(super) load: &'a Load,
    /// The table, as a SQL name.
    pub(super) table: &'a str,
    /// The keyed table whose change table `table` is.
    keyed: Option<&'a Keyed<'a>>,
    options: &'a Options,
    detail: Detail,
    scratch: &'a Scratch<'a>,
    uploads: &'a Uploads<'a>,
    pub(super) interrupt: &'a Interrupt,
    started: Instant,
    /// Whether the table was created for this load.
    created: AtomicBool,
    /// Whether to upload local files that the coordinator can see, because its workers cannot.
    sends: AtomicBool,
    /// Whether an attempt has met a file that may be a manifest or a lock file.
    has_seen_side_file: AtomicBool,
    /// Whether a job of this load is part of [`Load::transaction`].
    has_joined: AtomicBool,
    /// The files of a batch of `--watch`. Only these versions are known to be complete.
    settled: &'a [LocalFile],
    /// The files of one table of `--tables`. They replace [`Load::sources`], which then serves only for messages.
    export_sources: Option<&'a Sources>,
    /// Whether the table exists, if the caller has just looked it up.
    table_exists: Option<bool>,
    member: Option<Member<'a>>,
    /// The job, once it has committed.
    pub(super) committed: OnceLock<v1::Job>,
}

/// The outcome of an attempt.
enum Tried {
    Done,
    /// Nothing was loaded: another load removed files that both had uploaded, the workers cannot see the files that the
    /// coordinator sees, or there is a manifest to skip.
    Retry(Error),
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
            keyed: None,
            options,
            detail: Detail::Full,
            scratch,
            uploads,
            interrupt,
            started: Instant::now(),
            created: AtomicBool::new(false),
            sends: AtomicBool::new(false),
            // A failed job would fail the transaction, so the files are examined first.
            has_seen_side_file: AtomicBool::new(load.transaction.is_some() && load.is_listable()),
            has_joined: AtomicBool::new(false),
            settled: &[],
            export_sources: None,
            table_exists: None,
            member: None,
            committed: OnceLock::new(),
        }
    }

    pub(super) fn feeding(self, keyed: Option<&'a Keyed<'a>>) -> Self {
        Self { keyed, ..self }
    }

    pub(super) fn for_export(self, sources: &'a Sources, table_exists: bool) -> Self {
        Self {
            export_sources: Some(sources),
            table_exists: Some(table_exists),
            detail: Detail::Brief,
            ..self
        }
    }

    pub(super) fn among_tables(self, member: Option<Member<'a>>) -> Self {
        Self { member, ..self }
    }

    fn scope(&self) -> Scope<'a> {
        self.member.map(|member| member.scope).unwrap_or_default()
    }

    pub(super) fn showing(self, detail: Detail) -> Self {
        Self { detail, ..self }
    }

    fn is_brief(&self) -> bool {
        self.detail != Detail::Full && !self.load.dry_run
    }

    /// A new load with the same settings, for [`Self::run_batch`].
    pub(super) fn for_batch(&self, settled: &'a [LocalFile]) -> Self {
        let Self { client, load, table, keyed, options, scratch, uploads, interrupt, .. } = *self;
        Self { settled, keyed, ..Self::new(client, load, table, options, scratch, uploads, interrupt) }
    }

    /// Loads the files that the arguments name.
    pub(super) async fn run(&self, out: &mut (dyn Write + Send)) -> Result<()> {
        self.undo_if_failed(self.load_sources(out).await).await?;
        self.refresh(out).await
    }

    /// Loads the settled files of a watched source.
    pub(super) async fn run_batch(&self, source: &FileSource, out: &mut (dyn Write + Send)) -> Result<()> {
        let sources = Sources::Local(LocalSources::of_settled(source, self.settled)?);
        self.undo_if_failed(self.attempts(&sources, None, out).await).await?;
        if self.committed.get().is_some() { self.refresh(out).await } else { Ok(()) }
    }

    async fn refresh(&self, out: &mut (dyn Write + Send)) -> Result<()> {
        match self.keyed {
            Some(_) if self.has_joined.load(Ordering::Relaxed) => {
                print_note("the keyed table is refreshed automatically after COMMIT");
                Ok(())
            }
            Some(keyed) if !self.load.dry_run => keyed.refresh(self.interrupt, self.options, out).await,
            _ => Ok(()),
        }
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
            print_note(&format!("the idempotency key belongs to job {}, which is not run again", job.job_id));
            let job = self.wait(&job.job_id, self.load.transaction.as_deref()).await?;
            self.report(&job, &Ready::default(), out).await;
            return Ok(());
        }
        let sources = self.sources().await?;
        if let Some(path) = self.load.rejects.clone() {
            let sources = sources.clone();
            blocking(move || rejects_file::check(&path, &sources)).await?;
        }
        let input = match &sources {
            Sources::Input => Some(self.unless_interrupted(Input::read(self.load)).await?),
            _ => None,
        };
        self.attempts(&sources, input.as_ref(), out).await.map_err(|error| self.scope().render_error(error))
    }

    async fn sources(&self) -> Result<Sources> {
        if let Some(sources) = self.export_sources {
            return Ok(sources.clone());
        }
        let arguments = self.load.sources.clone();
        let current = std::env::current_dir().context(|| "the current directory".to_owned())?;
        let sources = blocking(move || Sources::parse(&arguments, &current)).await?;
        self.unless_interrupted(manifest::expand(self.client, self.scratch, self.load, sources)).await
    }

    async fn attempts(
        &self,
        sources: &Sources,
        input: Option<&Input>,
        out: &mut (dyn Write + Send),
    ) -> Result<()> {
        let mut attempt = 1;
        loop {
            let table_exists = match self.table_exists {
                Some(exists) if attempt == 1 => exists,
                _ => self.client.find_table(self.table).await?.is_some(),
            };
            match self.attempt(sources, input, table_exists, out).await? {
                Tried::Done => return Ok(()),
                Tried::Retry(_) if attempt < ATTEMPTS => {
                    self.check_settled().await?;
                    sleep(BACKOFF.linear(attempt)).await;
                    attempt += 1;
                }
                Tried::Retry(error) => return Err(error),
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
        table_exists: bool,
        out: &mut (dyn Write + Send),
    ) -> Result<Tried> {
        if !table_exists && !self.load.create {
            return Err(self.load.missing_table());
        }
        let (files, ready) = self.unless_interrupted(self.files(sources, input, table_exists)).await?;
        if let Some(on_warning) = &self.load.on_warning {
            on_warning.check(&stored_notes::of_upload(&ready))?;
        }
        if ready.is_all_skipped() {
            let job = v1::Job::default();
            self.report(&job, &ready, out).await;
            return Ok(Tried::Done);
        }
        let ended = self.load_files(&files, table_exists, &ready, out).await;
        let Err(error) = ended else { return Ok(Tried::Done) };
        if error.kind() == ErrorKind::BadData
            && self.may_have_side_files(&files)
            && self.known_job().await?.is_none()
            && self.finds_side_file(&files).await
        {
            self.has_seen_side_file.store(true, Ordering::Relaxed);
            return Ok(Tried::Retry(error));
        }
        // An idempotency key covers exactly one job, whatever its outcome, and a failed job ends its transaction.
        if self.load.idempotency_key.is_some() || self.has_joined.load(Ordering::Relaxed) {
            return Err(error_with_display_names(error, &ready));
        }
        if let Sources::Local(local) = sources
            && ready.names.is_empty()
            && is_unseen(&error)
        {
            self.check_fallback(local)?;
            self.sends.store(true, Ordering::Relaxed);
            return Ok(Tried::Retry(error));
        }
        let may_be_gone = matches!(error.kind(), ErrorKind::NotFound | ErrorKind::Conflict);
        let error = error_with_display_names(error, &ready);
        if may_be_gone && !ready.names.is_empty() { Ok(Tried::Retry(error)) } else { Err(error) }
    }

    /// Plans the load, creates the table and runs the job. An error means that nothing was loaded, that the outcome is
    /// unknown, or that the rejected rows were not saved.
    async fn load_files(
        &self,
        files: &Files,
        table_exists: bool,
        ready: &Ready,
        out: &mut (dyn Write + Send),
    ) -> Result<()> {
        // A load that tolerates bad rows or has an idempotency key or a transaction runs only once, and an external table cannot
        // be dropped and created again. So the types must fit all rows.
        let is_external = is_external(self.table)?;
        let has_one_try = self.load.tolerates_errors()
            || self.load.idempotency_key.is_some()
            || self.load.transaction.is_some()
            || is_external
            || self.keyed.is_some_and(Keyed::is_external);
        let mut request = LoadRequest {
            new_table: !table_exists,
            all_records: has_one_try && !self.load.dry_run,
            ..plan::request(self.load, files, self.table)
        };
        if self.load.replace && !table_exists {
            // A new table has nothing to replace, and FORCE would let copies in.
            request.force = false;
        }
        let mut plan = self.plan(&request).await?;
        if plan.may_have_manifest && self.may_have_side_files(files) && self.finds_side_file(files).await {
            return Err(Error::bad_data("one of the files may be a manifest"));
        }
        self.print_plan(&plan, ready);
        // Provisional columns wait for their types.
        let needs_rows = !plan.format.has_header();
        if self.export_sources.is_some() && needs_rows && empty::lacks_rows(self.client, files, &plan).await {
            return Err(empty::no_rows_error(&self.load.display_sources()));
        }
        let create_table = plan.create_table(Layout::OneLine);
        if create_table.is_some() && self.detail == Detail::Full {
            self.ensure_database(out).await?;
        }
        if self.load.dry_run {
            for sql in create_table.into_iter().chain(self.keyed.and_then(Keyed::pending_statement)) {
                writeln!(out, "{sql};")?;
            }
            let dry_run = DryRun {
                client: self.client,
                load: self.load,
                plan: &plan,
                files,
                ready,
                options: self.options,
            };
            return self.unless_interrupted(dry_run.print(out)).await.map_err(Error::without_position);
        }
        if let Some(sql) = create_table {
            // The table may have been dropped during the upload.
            if !self.load.create {
                return Err(self.load.missing_table());
            }
            if self.create_table(&sql).await? {
                if !self.is_brief() {
                    print_message(&format!("created table {} ({})", self.load.table, column_list(&plan)));
                }
                self.note_reserved_names(&plan);
                self.created.store(true, Ordering::Relaxed);
            } else {
                plan = self
                    .plan(&LoadRequest { new_table: false, force: self.load.force, ..request.clone() })
                    .await?;
                self.print_plan(&plan, ready);
            }
        } else if self.load.partition_by.is_some() && !self.created.load(Ordering::Relaxed) {
            print_note(&client_text!(
                "table {} already exists; `--partition-by` applies only to a new table",
                self.load.table
            ));
        }
        if self.load.replace && table_exists && self.load.format_options.is_some() {
            print_note(&client_text!(
                "`--replace` keeps the column types; to infer them with these options, drop the table first"
            ));
        }
        if let Detail::Preview(rows) = self.detail
            && self.unless_interrupted(preview::store_first_rows(self.client, &plan, files, rows)).await?
        {
            return Ok(());
        }
        let ended = match self.run_job(&plan, files, ready, out).await {
            Err(error) if plan.is_sampled && error.kind() == ErrorKind::BadData => {
                self.load_by_all_records(request, &plan, ready, out, error).await
            }
            ended => ended,
        };
        let ended = self.fix_and_load_again(ended, &plan, files, ready, out).await;
        // Saving it is a commit, with which the transaction could conflict.
        if self.load.transaction.is_none() && self.committed.get().is_some_and(|job| job.rows_loaded > 0) {
            plan::save_format(self.client, &plan).await;
        }
        ended
    }

    async fn ensure_database(&self, out: &mut (dyn Write + Send)) -> Result<()> {
        match stevedore_parser::parse_table_name(self.table)?.database {
            Some(name) => database::ensure(self.client, self.load, &name, out).await,
            None => Ok(()),
        }
    }

    fn note_reserved_names(&self, plan: &Plan) {
        let columns = plan.new_columns.iter().flatten().filter(|_| !self.detail.is_hidden());
        for note in columns.filter_map(|column| reserved_name_note(self.table, &column.name)) {
            print_diagnosed(note.diagnostic, &note.text);
        }
    }

    fn print_plan(&self, plan: &Plan, ready: &Ready) {
        plan::print_notes(plan, ready, self.load.dry_run, self.detail, self.scope());
        if plan.is_detected && !self.is_brief() {
            print_message(&format!("format: {}", plan.format.shown()));
        }
    }

    /// Returns `false` if another load has created the table first.
    async fn create_table(&self, sql: &str) -> Result<bool> {
        // That load may also have dropped it again.
        for _ in 0..ATTEMPTS {
            match self.client.query(sql).await {
                Ok(_) => return Ok(true),
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error.without_position()),
            }
            if self.client.find_table(self.table).await?.is_some() {
                return Ok(false);
            }
        }
        Err(self.load.hidden_table())
    }

    /// Retries with types inferred from all records, if they differ from those of the sample.
    async fn load_by_all_records(
        &self,
        request: LoadRequest,
        sampled: &Plan,
        ready: &Ready,
        out: &mut (dyn Write + Send),
        error: Error,
    ) -> Result<()> {
        let request = LoadRequest { new_table: true, all_records: true, ..request };
        let plan = match self.plan(&request).await {
            Ok(plan) => plan,
            Err(cause)
                if cause.has_code(&Code::AMBIGUOUS_NUMBERS) || cause.has_code(&Code::WARNING_ABORT) =>
            {
                return Err(cause);
            }
            Err(_) => return Err(error),
        };
        for note in plan.notes.iter().filter(|note| !sampled.notes.contains(note)) {
            print_diagnosed(ready.shown_in(&note.diagnostic), &note.text);
        }
        let has_same_columns = plan.column_definitions() == sampled.column_definitions();
        if plan.format != sampled.format && has_same_columns {
            return self.run_job(&plan, &request.files, ready, out).await;
        }
        if has_same_columns {
            return Err(error);
        }
        let Some(sql) = plan.create_table(Layout::OneLine) else { return Err(error) };
        let error = self.drop_created(error).await;
        if self.client.query(&sql).await.is_err() {
            return Err(error);
        }
        if !self.detail.is_hidden() {
            print_note(&format!(
                "later records have different types or fields, so table {} was recreated as ({}){}",
                self.load.table,
                column_list(&plan),
                describe_late_value(&error, &plan)
            ));
        }
        self.run_job(&plan, &request.files, ready, out).await
    }

    /// Its errors name the user's arguments, not the temporary stage.
    async fn plan(&self, request: &LoadRequest) -> Result<Plan> {
        let dialect = self.member.map(|member| member.dialect).filter(|_| request.new_table);
        let mut request = request.clone();
        let settled = dialect.map(|dialect| dialect.apply(&mut request)).unwrap_or_default();
        let (files, shown) = (&request.files, self.load.display_sources());
        let mut plan =
            self.unless_interrupted(self.fetch_plan(&request, &settled)).await.map_err(|error| {
                if error.kind() == ErrorKind::NotFound
                    && !error.has_code(&Code::MISSING_BUCKET)
                    && !error.has_code(&Code::MISSING_TABLE)
                    && !error.has_code(&Code::MISSING_STAGE)
                {
                    return nothing_found(&files.choice, &shown);
                }
                self.scope()
                    .render_error(error)
                    .reworded(|text| text.replace(&format!("'{}'", files.location), &format!("'{shown}'")))
            })?;
        if let Some(keyed) = self.keyed {
            keyed.require_columns(&mut plan)?;
        }
        if let Some(dialect) = dialect.filter(|_| self.detail != Detail::Sheet) {
            plan.notes.iter_mut().for_each(grade_doubt);
            if let Some(on_warning) = &self.load.on_warning {
                on_warning.check(&plan.notes)?;
            }
            if dialect.format.is_some() && !is_external(self.table)? {
                plan.remember_dialect();
            }
        }
        Ok(plan)
    }

    async fn fetch_plan(&self, request: &LoadRequest, settled: &[Note]) -> Result<Plan> {
        let plan = plan::fetch(self.client, self.load, request, settled).await?;
        if !self.detail.is_hidden() || !plan.format.flattens_objects() {
            return Ok(plan);
        }
        // A query on files keeps objects whole, unless its own options, which come last, say otherwise.
        let whole = format!("TYPE = {} {} = FALSE", plan.format.kind, flattening::OPTION);
        let request =
            LoadRequest { format_options: join_options(&whole, &request.format_options), ..request.clone() };
        plan::fetch(self.client, self.load, &request, settled).await
    }

    fn may_have_side_files(&self, files: &Files) -> bool {
        !self.filters(files) && self.load.is_listable()
    }

    async fn finds_side_file(&self, files: &Files) -> bool {
        let search = async { has_side_file(self.client, &self.scratch.reopen(files).await?).await };
        self.unless_interrupted(search).await.unwrap_or(false)
    }

    async fn run_job(
        &self,
        plan: &Plan,
        files: &Files,
        ready: &Ready,
        out: &mut (dyn Write + Send),
    ) -> Result<()> {
        let rejects = self.load.rejects.as_deref().map(|path| Rejects {
            client: self.client,
            files,
            is_listable: self.load.is_listable(),
            plan,
            ready,
            path,
        });
        if let Some(rejects) = &rejects {
            rejects.check_server().await?;
        }
        if let Some(keyed) = self.keyed {
            keyed.create().await?;
        }
        self.uploads.confirm(ready, self.table).await?;
        self.check_settled().await?;
        let facts = client_facts::setting(self.load, ready).await?;
        let replacement = match self.load.replace && !self.created.load(Ordering::Relaxed) {
            true => Some(Replacement::begin(self.client, self.table).await?),
            false => None,
        };
        let transaction =
            replacement.as_ref().map(Replacement::transaction).or_else(|| self.load.transaction.clone());
        let (job_id, has_joined) =
            match (self.submit(plan, files, facts, transaction.as_deref()).await, &replacement) {
                (Err(error), Some(replacement)) => return Err(replacement.roll_back(error).await),
                (submitted, _) => submitted?,
            };
        self.interrupt.begins(&job_id);
        let is_pending = has_joined && replacement.is_none();
        self.has_joined.store(is_pending, Ordering::Relaxed);
        if self.load.transaction.is_some() && !has_joined {
            print_diagnosed(
                Code::OUTSIDE_TRANSACTION,
                "this load cannot run in a transaction, so it commits immediately, and ROLLBACK cannot undo it",
            );
        }
        // The job has copied what it needs from the temporary objects, including credentials. Only a retry and the
        // query for rejected rows need them again.
        if !plan.is_sampled && rejects.is_none() {
            self.clear_scratch().await;
        }
        let mut job = self.wait(&job_id, transaction.as_deref()).await;
        if let Some(replacement) = replacement {
            job = replacement.end(job, has_joined).await;
        }
        let job = job?;
        self.report(&job, ready, out).await;
        let job = self.committed.get_or_init(|| job);
        // After the commit, no error may drop the table.
        self.created.store(false, Ordering::Relaxed);
        stored_notes::send(self.client, &job_id, plan, &stored_notes::of_upload(ready)).await;
        match rejects {
            // Ctrl-C is the normal end of a watch, so it must not lose rejected rows.
            Some(rejects) => {
                rejects.save(job, self.settled.is_empty().then_some(self.interrupt), !is_pending).await
            }
            None => Ok(()),
        }
    }

    /// Returns the job's id, and whether it has joined the transaction.
    async fn submit(
        &self,
        plan: &Plan,
        files: &Files,
        facts: Option<String>,
        transaction: Option<&str>,
    ) -> Result<(String, bool)> {
        let own_key = Uuid::new_v4().to_string();
        let (key, mark) = match &self.load.idempotency_key {
            Some(key) => (key, mark::of_load(self.load)),
            None => (&own_key, String::new()),
        };
        let sql = format!("{mark}{}", plan.copy(files, Layout::OneLine));
        match job::submit(self.client, &job::Request { sql: &sql, key, transaction, facts }).await {
            // Another load with this key submitted its job first.
            Err(error) if error.kind() == ErrorKind::Conflict => match self.known_job().await? {
                Some(job) => Ok((job.job_id, false)),
                None => Err(error.without_position()),
            },
            submitted => submitted.map_err(Error::without_position),
        }
    }

    /// Removes the temporary objects and the uploads.
    pub(super) async fn clean_up(&self) {
        self.clear_scratch().await;
        if let Err(error) = self.uploads.clear().await {
            print_note(&format!("failed to remove the uploaded files from your stage: {error}"));
        }
    }

    async fn clear_scratch(&self) {
        if let Err(error) = self.scratch.clear().await {
            print_note(&error.to_string());
        }
    }

    /// Waits for the job to end, and fails unless it has committed.
    async fn wait(&self, job_id: &str, transaction: Option<&str>) -> Result<v1::Job> {
        json_output::set("job_id", job_id);
        let job = job::end(self.client, job_id, transaction, self.interrupt, self.options.progress).await?;
        if !job::is_committed(&job) {
            return Err(remedies::with_code_hint(job::failure(self.client, &job).await, self.load));
        }
        let listed = job.progress.unwrap_or_default().files_total + job.skipped.values().sum::<u64>();
        if listed == 0 {
            let notes = self.client.job_diagnostics(&job).await.notes;
            let message = match notes.into_iter().find(|note| note.diagnostic.code == Code::NOT_READY) {
                Some(note) => note.text,
                None => format!("no file matches '{}'", self.load.display_sources()),
            };
            return Err(Error::not_found(message).diagnosed(Code::NO_MATCHING_FILE));
        }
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
        let job_remedies = remedies::of_job(self.client, &job).await;
        let report = Report {
            remedies: &job_remedies,
            job: &job,
            table: &self.load.table,
            known: ready.known,
            shown: &shown,
            took: self.started.elapsed(),
            is_brief: self.is_brief(),
        };
        print_all(out, async |out| report.print(self.client, self.options, out).await).await;
        let mut notes = self.client.job_diagnostics(&job).await.notes;
        for note in &mut notes {
            note.diagnostic.remedies = job_remedies.within(&note.text);
        }
        notes.extend(ready.notes(self.load));
        notes.retain(|note| !(self.load.replace && note.diagnostic.code == Code::RELOADED_FILE));
        notes.retain(|note| !(self.detail.is_hidden() && note.diagnostic.code == Code::UNMATCHED_DIRECTORY));
        for note in notes {
            let text = ready.shown(&note.text) + self.detail.addition_to(&note);
            let text = text + &remedies::for_code(note.diagnostic.code.as_str(), self.load);
            print_diagnosed(ready.shown_in(&note.diagnostic), &text);
            if let Some(keyed) = self.keyed {
                keyed.after_note(&note.diagnostic.code);
            }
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
        if let Some(keyed) = self.keyed
            && keyed.drop_table().await.is_err()
        {
            return error.context("both tables were created and are empty");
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
        if mark::matches(&job.statement, self.load, self.keyed.is_some()) {
            return Ok(Some(job));
        }
        Err(Error::conflict(format!(
            "the idempotency key '{key}' belongs to job {}, which is a different load",
            job.job_id
        ))
        .hint("use a unique key for each load"))
    }
}

/// Replaces upload paths in an error with the names that the user knows.
fn error_with_display_names(error: Error, ready: &Ready) -> Error {
    if ready.names.is_empty() {
        return error;
    }
    let diagnostic = error.diagnostic().map(|found| ready.shown_in(found));
    diagnostic.into_iter().fold(error.reworded(|text| ready.shown(text)), Error::diagnosed)
}

/// The value that did not fit the types of the sample, and the option under which it would.
fn describe_late_value(error: &Error, plan: &Plan) -> String {
    let Some(Diagnostic { column: Some(column), value: Some(value), option, .. }) = error.diagnostic() else {
        return String::new();
    };
    let mut text = format!("; column '{column}' has the value '{value}'");
    let is_text =
        plan.new_columns.iter().flatten().any(|new| new.has_name(column) && new.ty == SqlType::String);
    if is_text && let Some(option) = option {
        text += &client_text!("; to keep its type, drop the table and load again with `{}`", option);
    }
    text
}

fn column_list(plan: &Plan) -> String {
    plan.column_definitions().unwrap_or_default().join(", ")
}
