//! The keys of all records. A key is a tag followed by big-endian numbers and names, so that a prefix scan returns records in
//! the order in which they are needed.
//!
//! Records whose number grows with files or jobs belong under the tags `J`, `j`, `L` and `i`, which the state store compresses.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use stevedore_types::ids::{
    DatabaseId, FileIndex, JobId, NodeId, SliceIndex, StreamId, TableId, TaskId, TaskRun, TransactionId,
    WorkerId,
};
use stevedore_types::{Error, Result};
use uuid::Uuid;

use crate::view::{KeyValue, ReadView};

/// A key under construction.
#[derive(Debug, Clone)]
pub struct Key(Vec<u8>);

impl Key {
    pub fn new(tag: &'static [u8]) -> Self {
        Self(tag.to_vec())
    }

    pub fn u8(mut self, number: u8) -> Self {
        self.0.push(number);
        self
    }

    pub fn u32(mut self, number: u32) -> Self {
        self.0.extend_from_slice(&number.to_be_bytes());
        self
    }

    pub fn u64(mut self, number: u64) -> Self {
        self.0.extend_from_slice(&number.to_be_bytes());
        self
    }

    /// Appends a number so that higher (newer) ones sort first.
    pub fn descending(self, number: u64) -> Self {
        self.u64(u64::MAX - number)
    }

    pub fn job(self, job: JobId) -> Self {
        self.uuid(job.0)
    }

    pub fn uuid(mut self, id: Uuid) -> Self {
        self.0.extend_from_slice(id.as_bytes());
        self
    }

    /// Appends a name. Nothing may follow it unless it is terminated with [`Key::end`].
    pub fn text(mut self, text: &str) -> Self {
        self.0.extend_from_slice(text.as_bytes());
        self
    }

    /// Terminates a name so that more can follow. Names contain no NUL.
    pub fn end(self) -> Self {
        self.u8(0)
    }

    pub fn bytes(self) -> Vec<u8> {
        self.0
    }
}

impl std::ops::Deref for Key {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl From<Key> for Bytes {
    fn from(key: Key) -> Self {
        Self::from(key.0)
    }
}

// Cluster.
pub fn cluster() -> Key {
    Key::new(b"Mc")
}
pub fn counters() -> Key {
    Key::new(b"Mn")
}

/// Absent at level 0.
pub fn feature_level() -> Key {
    Key::new(b"Ml")
}

pub fn rules_upgrade() -> Key {
    Key::new(b"Mr")
}

pub fn worker_level() -> Key {
    Key::new(b"Mv")
}

pub fn rejected_passwords() -> Key {
    Key::new(b"Mp")
}

/// The sealing keys in use.
pub fn sealing_keys() -> Key {
    Key::new(b"Ms")
}

/// Worker groups by name.
pub fn worker_groups() -> Key {
    Key::new(b"Mw")
}
pub fn worker_group(name: &str) -> Key {
    worker_groups().text(name)
}

/// Coordinators by id, including removed ones.
pub fn members() -> Key {
    Key::new(b"Mm")
}
pub fn member(id: NodeId) -> Key {
    members().u64(id.0)
}
/// Names under which no coordinator may join.
pub fn barred_members() -> Key {
    Key::new(b"Mx")
}
pub fn barred_member(name: &str) -> Key {
    barred_members().text(name)
}

// Proposal dedup.
pub fn proposers() -> Key {
    Key::new(b"Pm")
}
pub fn proposer(name: &str) -> Key {
    proposers().text(name)
}
pub fn proposal_results(proposer: &str) -> Key {
    Key::new(b"Pr").text(proposer).end()
}
pub fn proposal_result(proposer: &str, sequence: u64) -> Key {
    proposal_results(proposer).u64(sequence)
}

// Results of statements.
pub fn statement_result(id: Uuid, user: &str) -> Key {
    Key::new(b"Ps").uuid(id).text(user)
}
/// Results of statements, indexed by the time at which they were recorded.
pub fn statements_by_time() -> Key {
    Key::new(b"Pt")
}
pub fn statement_by_time(recorded_on_ms: i64, id: Uuid, user: &str) -> Key {
    statements_by_time().u64(recorded_on_ms.max(0).unsigned_abs()).uuid(id).text(user)
}

// Catalog.
pub fn databases() -> Key {
    Key::new(b"Cd")
}
pub fn database(name: &str) -> Key {
    databases().text(name)
}
pub fn tables() -> Key {
    Key::new(b"Ct")
}
pub fn table(id: TableId) -> Key {
    tables().u64(id.0)
}
pub fn database_properties(database: DatabaseId) -> Key {
    Key::new(b"Cp").u64(database.0)
}
pub fn imports(directory: &str) -> Key {
    Key::new(b"Co").text(directory)
}
/// The id of the last database whose directory has this name without a suffix.
pub fn plain_directory(name: &str) -> Key {
    Key::new(b"CD").text(name)
}
pub fn vacuumed(table: TableId) -> Key {
    Key::new(b"CV").u64(table.0)
}
/// The directories that are being deleted, by table id.
pub fn unfinished_vacuums() -> Key {
    Key::new(b"CU")
}
pub fn all_table_names() -> Key {
    Key::new(b"Cn")
}
pub fn all_dropped_tables() -> Key {
    Key::new(b"Cx")
}
pub fn table_names(database: DatabaseId) -> Key {
    all_table_names().u64(database.0)
}
pub fn table_name(database: DatabaseId, name: &str) -> Key {
    table_names(database).text(name)
}
/// Dropped tables with a given name, most recently created first.
pub fn dropped_tables(database: DatabaseId, name: &str) -> Key {
    all_dropped_tables().u64(database.0).text(name).end()
}
pub fn view_names(database: DatabaseId) -> Key {
    Key::new(b"Cw").u64(database.0)
}
pub fn view_name(database: DatabaseId, name: &str) -> Key {
    view_names(database).text(name)
}
pub fn connections() -> Key {
    Key::new(b"Cc")
}
pub fn connection(name: &str) -> Key {
    connections().text(name)
}
pub fn stages() -> Key {
    Key::new(b"Cs")
}
pub fn stage(name: &str) -> Key {
    stages().text(name)
}
pub fn file_formats() -> Key {
    Key::new(b"Cf")
}
pub fn file_format(name: &str) -> Key {
    file_formats().text(name)
}

// External catalogs.

pub fn external_catalogs() -> Key {
    Key::new(b"Ec")
}
pub fn external_catalog(name: &str) -> Key {
    external_catalogs().text(name)
}
pub fn dropped_catalog(name: &str) -> Key {
    Key::new(b"Ed").text(name)
}
pub fn external_writer() -> Key {
    Key::new(b"Ew")
}
pub fn links() -> Key {
    Key::new(b"El")
}
pub fn link(table: TableId) -> Key {
    links().u64(table.0)
}
pub fn link_by_uuid(uuid: Uuid) -> Key {
    Key::new(b"Eu").uuid(uuid)
}
pub fn sent_job(job: JobId) -> Key {
    job_details(job).u8(b'E')
}

// Jobs: records and indexes.
pub fn all_jobs() -> Key {
    Key::new(b"Ji")
}
pub fn job(job: JobId) -> Key {
    all_jobs().job(job)
}
pub fn job_spec(job: JobId) -> Key {
    Key::new(b"Js").job(job)
}
pub fn job_key(idempotency_key: &str) -> Key {
    Key::new(b"Jk").text(idempotency_key)
}
pub fn live_jobs() -> Key {
    Key::new(b"Jl")
}
pub fn live_job(number: u64) -> Key {
    live_jobs().u64(number)
}
pub fn jobs_by_number() -> Key {
    Key::new(b"Jn")
}
pub fn job_by_number(number: u64) -> Key {
    jobs_by_number().descending(number)
}
/// Live loads of a table.
pub fn loads(table: TableId) -> Key {
    Key::new(b"Jt").u64(table.0)
}
pub fn load(table: TableId, number: u64) -> Key {
    loads(table).u64(number)
}
/// Ended loads of a generation of a table, newest first.
pub fn histories(table: TableId, generation: u64) -> Key {
    Key::new(b"Jh").u64(table.0).u64(generation)
}
pub fn history(table: TableId, generation: u64, number: u64) -> Key {
    histories(table, generation).descending(number)
}
/// Ended jobs whose ledger entries are not finalized yet.
pub fn unsettled_jobs() -> Key {
    Key::new(b"Ju")
}
pub fn unsettled_job(number: u64) -> Key {
    unsettled_jobs().u64(number)
}
/// Finalized jobs by end time.
pub fn ended_jobs() -> Key {
    Key::new(b"Je")
}
pub fn ended_job(ended_on_ms: i64, number: u64) -> Key {
    ended_jobs().u64(ended_on_ms.max(0).unsigned_abs()).u64(number)
}
/// The compactions of a table that have not expired, newest first.
pub fn compactions(table: TableId) -> Key {
    Key::new(b"Jc").u64(table.0)
}
pub fn compaction(table: TableId, number: u64) -> Key {
    compactions(table).descending(number)
}
/// Jobs that are not retained once they are finalized.
pub fn expired_jobs() -> Key {
    Key::new(b"Jy")
}
pub fn expired_job(number: u64) -> Key {
    expired_jobs().u64(number)
}
/// Jobs whose records are deleted and whose details are still being deleted.
pub fn trimmed_jobs() -> Key {
    Key::new(b"Jx")
}
pub fn trimmed_job(job: JobId) -> Key {
    trimmed_jobs().job(job)
}

// Jobs: the details, all under one prefix.
pub fn all_job_details() -> Key {
    Key::new(b"j")
}
pub fn job_details(job: JobId) -> Key {
    all_job_details().job(job)
}
pub fn job_files(job: JobId) -> Key {
    job_details(job).u8(b'f')
}
pub fn job_file(job: JobId, file: FileIndex) -> Key {
    job_files(job).u32(file.0)
}
/// Why ON_WARNING skips files without reading them, by path.
pub fn listing_notes(job: JobId) -> Key {
    job_details(job).u8(b'G')
}
/// The number of files that ON_WARNING has skipped. Their indexes follow.
pub fn skipped_for_warnings(job: JobId) -> Key {
    job_details(job).u8(b'K')
}
pub fn file_parts(job: JobId, file: FileIndex) -> Key {
    job_details(job).u8(b'o').u32(file.0)
}
pub fn file_part(job: JobId, file: FileIndex, part: u32) -> Key {
    file_parts(job, file).u32(part)
}
pub fn purged_files(job: JobId) -> Key {
    job_details(job).u8(b'w')
}
pub fn purged_file(job: JobId, file: FileIndex) -> Key {
    purged_files(job).u32(file.0)
}
pub fn skipped_chunks(job: JobId) -> Key {
    job_details(job).u8(b'x')
}
pub fn skipped_chunk(job: JobId, chunk: u32) -> Key {
    skipped_chunks(job).u32(chunk)
}
/// The diagnostic of the note with this text.
pub fn job_note(job: JobId, text: &str) -> Key {
    job_details(job).u8(b'N').text(text)
}
/// The columns that a load adds.
pub fn job_columns(job: JobId) -> Key {
    job_details(job).u8(b'c')
}
pub fn load_options(job: JobId) -> Key {
    job_details(job).u8(b'O')
}

pub fn query_inputs(job: JobId) -> Key {
    job_details(job).u8(b'Q')
}

pub fn drops_sources(job: JobId) -> Key {
    job_details(job).u8(b'U')
}

pub fn job_removal(job: JobId) -> Key {
    job_details(job).u8(b'R')
}

/// The loads that one round of a job removes.
pub fn removed_loads(job: JobId, round: u32) -> Key {
    job_details(job).u8(b'L').u32(round)
}

pub fn slices(job: JobId) -> Key {
    job_details(job).u8(b's')
}
pub fn slice(job: JobId, slice: SliceIndex) -> Key {
    slices(job).u32(slice.0)
}
pub fn slice_files(job: JobId, slice: SliceIndex) -> Key {
    job_details(job).u8(b'd').u32(slice.0)
}
pub fn pending_slices(job: JobId) -> Key {
    job_details(job).u8(b'p')
}
pub fn pending_slice(job: JobId, slice: SliceIndex) -> Key {
    pending_slices(job).u32(slice.0)
}
pub fn leased_slices(job: JobId) -> Key {
    job_details(job).u8(b'l')
}
pub fn leased_slice(job: JobId, slice: SliceIndex) -> Key {
    leased_slices(job).u32(slice.0)
}
/// Data files by slice; only those of accepted slices count.
pub fn data_files(job: JobId) -> Key {
    job_details(job).u8(b'a')
}
pub fn data_file(job: JobId, slice: SliceIndex, number: u32) -> Key {
    data_files(job).u32(slice.0).u32(number)
}
/// Data files that a slice's files replace.
pub fn removed_files(job: JobId) -> Key {
    job_details(job).u8(b'r')
}
pub fn removed_file(job: JobId, slice: SliceIndex, number: u32) -> Key {
    removed_files(job).u32(slice.0).u32(number)
}

pub fn job_statistics(job: JobId) -> Key {
    job_details(job).u8(b't')
}

pub fn worker_shares(job: JobId) -> Key {
    job_details(job).u8(b'v')
}

pub fn worker_share(job: JobId, worker: &WorkerId) -> Key {
    worker_shares(job).text(&worker.0)
}

pub fn files_with_errors(job: JobId) -> Key {
    job_details(job).u8(b'e')
}

pub fn file_with_errors(job: JobId, file: FileIndex) -> Key {
    files_with_errors(job).u32(file.0)
}

// Activity.

/// The buckets of one length, by start time and table.
pub fn activity(minutes: u32) -> Key {
    Key::new(b"A").u32(minutes)
}

pub fn activity_bucket(minutes: u32, start_ms: i64) -> Key {
    activity(minutes).u64(start_ms.max(0).unsigned_abs())
}

// Ledger.
pub fn stores() -> Key {
    Key::new(b"Ls")
}
pub fn ledger_of_table(table: TableId) -> Key {
    Key::new(b"Le").u64(table.0)
}
pub fn ledger_of_generation(table: TableId, generation: u64) -> Key {
    ledger_of_table(table).u64(generation)
}
pub fn ledger_entry(table: TableId, generation: u64, store: u32, path: &str) -> Key {
    ledger_of_generation(table, generation).u32(store).text(path)
}
/// Auxiliary ledger data. It is stored under the unused store number 0, so that it is swept with its generation.
fn ledger_annex(table: TableId, generation: u64) -> Key {
    ledger_of_generation(table, generation).u32(0)
}
/// The aliases of a store.
pub fn linked_stores(table: TableId, generation: u64, store: u32) -> Key {
    ledger_annex(table, generation).u8(b'a').u32(store)
}
/// Symbolic links and their targets, by path.
pub fn file_links(table: TableId, generation: u64, store: u32) -> Key {
    ledger_annex(table, generation).u8(b'l').u32(store)
}
/// Files whose rows were all rejected.
pub fn rejections(table: TableId, generation: u64) -> Key {
    ledger_annex(table, generation).u8(b'r')
}
pub fn rejection(table: TableId, generation: u64, store: u32, path: &str) -> Key {
    rejections(table, generation).u32(store).text(path)
}
/// Superseded loads and failed attempts, by store, path and job.
pub fn past_loads(table: TableId, generation: u64) -> Key {
    ledger_annex(table, generation).u8(b'h')
}

/// Loads that were copied from another path of the same file, by store, path and job.
pub fn adopted_loads(table: TableId, generation: u64) -> Key {
    ledger_annex(table, generation).u8(b'd')
}

/// What became of loads, by job and file index.
pub fn load_marks(table: TableId, generation: u64) -> Key {
    ledger_annex(table, generation).u8(b'm')
}

/// The round in which a job has committed its removal of loads.
pub fn committed_removal(table: TableId, generation: u64, job: JobId) -> Key {
    committed_removals(table, generation).job(job)
}
pub fn committed_removals(table: TableId, generation: u64) -> Key {
    ledger_annex(table, generation).u8(b'x')
}

/// The commit number of the last job that may have dropped the sources of rows.
pub fn sources_dropped(table: TableId, generation: u64) -> Key {
    ledger_annex(table, generation).u8(b'u')
}

pub fn load_details(table: TableId, generation: u64, job: JobId) -> Key {
    ledger_annex(table, generation).u8(b'j').job(job)
}

pub fn field_layout(table: TableId, generation: u64, location: &str) -> Key {
    ledger_annex(table, generation).u8(b'y').text(location)
}

pub fn job_facts(table: TableId, generation: u64, job: JobId) -> Key {
    ledger_annex(table, generation).u8(b'f').job(job)
}
/// Files that were not read in full, by job and file index.
pub fn unread_files(table: TableId, generation: u64) -> Key {
    ledger_annex(table, generation).u8(b'g')
}
/// A restore has dropped the table, whose ledger is therefore as old as the backup.
pub fn outdated_ledger(table: TableId, generation: u64) -> Key {
    ledger_annex(table, generation).u8(b'o')
}
pub fn first_query_job(table: TableId, generation: u64) -> Key {
    ledger_annex(table, generation).u8(b'q')
}
/// The tables and files from which queries have filled the table.
pub fn origins(table: TableId, generation: u64) -> Key {
    ledger_annex(table, generation).u8(b'n')
}
/// Exists while all rows of the table are from the locations of pipes.
pub fn filled_by_pipes(table: TableId, generation: u64) -> Key {
    ledger_annex(table, generation).u8(b'p')
}
/// Paths by the size and digest of their content, and their store.
pub fn contents(table: TableId, generation: u64) -> Key {
    ledger_annex(table, generation).u8(b'i')
}
/// Takes the place of [`contents`] from feature level 6 on. A file has an entry for each of its digests.
pub fn digests(table: TableId, generation: u64) -> Key {
    ledger_annex(table, generation).u8(b'I')
}
/// The checksums that cover only some ranges of their files, by job and file index.
pub fn partial_checksums(table: TableId, generation: u64) -> Key {
    ledger_annex(table, generation).u8(b'C')
}
/// The checksums of a job's files, in pages.
pub fn checksums(table: TableId, generation: u64, job: JobId) -> Key {
    ledger_annex(table, generation).u8(b'c').job(job)
}

pub fn recent_loads(table: TableId) -> Key {
    Key::new(b"Lr").u64(table.0)
}

/// Tables that have ledger entries of obsolete generations.
pub fn sweepable_ledgers() -> Key {
    Key::new(b"Lw")
}
pub fn sweepable_ledger(table: TableId) -> Key {
    sweepable_ledgers().u64(table.0)
}

// Streams.
pub fn stream(id: StreamId) -> Key {
    Key::new(b"Sr").u64(id.0)
}
pub fn stream_names(database: DatabaseId) -> Key {
    Key::new(b"Sn").u64(database.0)
}
pub fn stream_name(database: DatabaseId, name: &str) -> Key {
    stream_names(database).text(name)
}

// Scheduled tasks.
pub fn tasks() -> Key {
    Key::new(b"Tt")
}
pub fn task(name: &str) -> Key {
    tasks().text(name)
}
pub fn procedures() -> Key {
    Key::new(b"Tp")
}
/// Followed by the id of each.
pub fn overloads(name: &str) -> Key {
    procedures().text(name).end()
}
pub fn submission(run: Uuid) -> Key {
    Key::new(b"Ts").uuid(run)
}
pub fn task_interruption(name: &str) -> Key {
    Key::new(b"Qt").text(name)
}
/// Runs, newest first.
pub fn task_runs() -> Key {
    Key::new(b"Tr")
}
pub fn task_run(run: TaskRun) -> Key {
    task_runs().descending(run.0)
}
pub fn live_task_runs() -> Key {
    Key::new(b"Tl")
}
pub fn live_task_run(run: TaskRun) -> Key {
    live_task_runs().u64(run.0)
}
/// Runs of all tasks with a given name, newest first.
pub fn runs_of_name(name: &str) -> Key {
    Key::new(b"Th").text(name).end()
}
pub fn run_of_name(name: &str, run: TaskRun) -> Key {
    runs_of_name(name).descending(run.0)
}
/// Runs by end time.
pub fn ended_task_runs() -> Key {
    Key::new(b"Te")
}
pub fn ended_task_run(ended_on_ms: i64, run: TaskRun) -> Key {
    ended_task_runs().u64(ended_on_ms.max(0).unsigned_abs()).u64(run.0)
}
/// An unfinished graph, keyed by the run that started it.
pub fn task_graph(graph: TaskRun) -> Key {
    Key::new(b"Tg").u64(graph.0)
}
/// The run of a task within a graph.
pub fn graph_member(graph: TaskRun, task: TaskId) -> Key {
    Key::new(b"Tm").u64(graph.0).u64(task.0)
}
pub fn notifications() -> Key {
    Key::new(b"To")
}
pub fn notification(run: TaskRun) -> Key {
    notifications().u64(run.0)
}
pub fn integrations() -> Key {
    Key::new(b"Ti")
}
pub fn integration(name: &str) -> Key {
    integrations().text(name)
}

// Transactions.
pub fn transactions() -> Key {
    Key::new(b"Xi")
}
pub fn transaction(id: TransactionId) -> Key {
    transactions().uuid(id.0)
}
pub fn open_transactions() -> Key {
    Key::new(b"Xo")
}
pub fn open_transaction(number: u64) -> Key {
    open_transactions().u64(number)
}
/// The transaction that a client's session is in.
pub fn session_transaction(session: &str) -> Key {
    Key::new(b"Xs").text(session)
}
/// Ended transactions whose files have not been cleaned up yet.
pub fn unswept_transactions() -> Key {
    Key::new(b"Xu")
}
pub fn unswept_transaction(number: u64) -> Key {
    unswept_transactions().u64(number)
}
/// Swept transactions by end time.
pub fn ended_transactions() -> Key {
    Key::new(b"Xe")
}
pub fn ended_transaction(ended_on_ms: i64, number: u64) -> Key {
    ended_transactions().u64(ended_on_ms.max(0).unsigned_abs()).u64(number)
}
/// A transaction's jobs, in creation order.
pub fn transaction_jobs(id: TransactionId) -> Key {
    Key::new(b"Xj").uuid(id.0)
}
pub fn transaction_job(id: TransactionId, index: u32) -> Key {
    transaction_jobs(id).u32(index)
}
/// A transaction's private table versions.
pub fn transaction_tables(id: TransactionId) -> Key {
    Key::new(b"Xt").uuid(id.0)
}
pub fn transaction_table(id: TransactionId, table: TableId) -> Key {
    transaction_tables(id).u64(table.0)
}
/// The versions that tables had when a transaction began, for tables that others have changed since.
pub fn kept_versions(id: TransactionId) -> Key {
    Key::new(b"Xp").uuid(id.0)
}
pub fn kept_version(id: TransactionId, table: TableId) -> Key {
    kept_versions(id).u64(table.0)
}
/// Marks a newer table that a transaction may use. It is deleted with the kept versions.
pub fn admitted_table(id: TransactionId, table: TableId) -> Key {
    kept_version(id, table).u8(0)
}
pub fn all_outside_jobs() -> Key {
    Key::new(b"Xc")
}
/// The jobs that a transaction's client ran beside it.
pub fn outside_jobs(id: TransactionId) -> Key {
    all_outside_jobs().uuid(id.0)
}

// Sessions of clients.
pub fn saved_session(session: Uuid) -> Key {
    Key::new(b"Ys").uuid(session)
}
/// Indexed by the time at which they were saved, like [`sessions_without_content`].
pub fn sessions_with_content() -> Key {
    Key::new(b"Yc")
}
pub fn sessions_without_content() -> Key {
    Key::new(b"Ye")
}
pub fn session_usage() -> Key {
    Key::new(b"Yu")
}

// Accounts.
pub fn users() -> Key {
    Key::new(b"Uu")
}
pub fn user(name: &str) -> Key {
    users().text(name)
}
pub fn roles() -> Key {
    Key::new(b"Ur")
}
pub fn role(name: &str) -> Key {
    roles().text(name)
}
/// The last stamp assigned to a user.
pub fn account_stamp() -> Key {
    Key::new(b"Un")
}
pub fn owners() -> Key {
    Key::new(b"Uo")
}
pub fn grants() -> Key {
    Key::new(b"Ug")
}
/// Access tokens by id.
pub fn access_tokens() -> Key {
    Key::new(b"Ut")
}
pub fn access_token(id: u64) -> Key {
    access_tokens().u64(id)
}
/// Names of users that were dropped.
pub fn former_user(name: &str) -> Key {
    Key::new(b"Uf").text(name)
}
pub fn sponsors(kind: u8, name: &str) -> Key {
    Key::new(b"Us").u8(kind).text(name)
}
/// Closed sessions, kept until their tokens expire.
pub fn closed_sessions() -> Key {
    Key::new(b"Ue")
}
pub fn closed_session(session: Uuid) -> Key {
    closed_sessions().uuid(session)
}

/// Decodes the last four bytes of a key as a number.
pub fn last_u32(key: &[u8]) -> Result<u32> {
    key.last_chunk::<4>()
        .map(|bytes| u32::from_be_bytes(*bytes))
        .ok_or_else(|| Error::internal("a key of the state is too short"))
}

/// Decodes the last eight bytes of a key as a number.
pub fn last_u64(key: &[u8]) -> Result<u64> {
    key.last_chunk::<8>()
        .map(|bytes| u64::from_be_bytes(*bytes))
        .ok_or_else(|| Error::internal("a key of the state is too short"))
}

/// Reads a record.
pub fn read<T: DeserializeOwned>(view: &dyn ReadView, key: &[u8]) -> Result<Option<T>> {
    view.get(key)?.map(|value| decode(key, &value)).transpose()
}

/// Decodes a record.
pub fn decode<T: DeserializeOwned>(key: &[u8], value: &[u8]) -> Result<T> {
    serde_json::from_slice(value).map_err(|e| {
        Error::internal(format!("the record at '{}' of the state cannot be read: {e}", key.escape_ascii()))
    })
}

/// Encodes a record.
pub fn encode<T: Serialize>(key: &[u8], record: &T) -> Result<Vec<u8>> {
    serde_json::to_vec(record).map_err(|e| {
        Error::internal(format!("the record at '{}' of the state cannot be encoded: {e}", key.escape_ascii()))
    })
}

/// Returns all pairs under a prefix, reading in pages. Use only for ranges that are known to be short.
pub fn scan_all(view: &dyn ReadView, prefix: &[u8]) -> Result<Vec<KeyValue>> {
    const PAGE: usize = 1000;
    let mut pairs: Vec<KeyValue> = Vec::new();
    loop {
        let after = pairs.last().map(|(key, _)| key.clone());
        let page = view.scan(prefix, after.as_deref(), PAGE)?;
        let end = page.len() < PAGE;
        pairs.extend(page);
        if end {
            return Ok(pairs);
        }
    }
}

/// Returns all records under a prefix. Use only for ranges that are known to be short.
pub fn read_all<T: DeserializeOwned>(view: &dyn ReadView, prefix: &[u8]) -> Result<Vec<T>> {
    scan_all(view, prefix)?.iter().map(|(key, value)| decode(key, value)).collect()
}
