//! The feature level that each command requires, and how commands are downgraded for lower levels.
//!
//! Everything is destructured exhaustively, so a new command, field or variant does not compile until it is given a level here.

use stevedore_types::diagnostic;
use stevedore_types::drift;
use stevedore_types::file_format::FileFormat;

use super::Command;
use crate::accounts::{AccountCommand, NewToken, Object, UserChange, sponsors};
use crate::alerts::AlertOptions;
use crate::catalog::StageFormat;
use crate::catalog::external::ExternalCommand;
use crate::catalog::imports::ImportCommand;
use crate::catalog::vacuum::VacuumCommand;
use crate::catalog::views::{ViewChange, ViewCommand, ViewDefinition};
use crate::changes::{
    GroupCommit, JobCommit, ListedFile, NewSlice, NewTable, StageChange, TableChange, TableChangeKind,
    TableCommit, TableContents, WantedColumn,
};
use crate::jobs::{FileReport, JobKind, JobSpec, PurgeOutcome, SkipReason, SliceTotals};
use crate::ledger::LoadStep;
use crate::members::{Description, MemberCommand};
use crate::pipes::{DISMISSAL_LEVEL, FORMAT_ANSWER_LEVEL, LISTING_PACE_LEVEL, PipeStep};
use crate::sealing::{SealingCommand, SecretLocation};
use crate::statements::{self, StatementCommand};
use crate::streams::{NewStream, StreamCommand};
use crate::tasks::{Schedule, TaskCommand, TaskDefinition, Tick};
use crate::transactions::{JobPreparation, TransactionCommand};

/// The level of features that level 0 members lack.
const NEW_IN_1: u32 = 1;
const NEW_IN_2: u32 = 2;
const NEW_IN_3: u32 = 3;

fn highest(levels: impl IntoIterator<Item = u32>) -> u32 {
    levels.into_iter().max().unwrap_or_default()
}

/// The level of an optional field: 0 if it has its default value, otherwise `level`.
fn unless(says_nothing: bool, level: u32) -> u32 {
    if says_nothing { 0 } else { level }
}

impl Command {
    /// The feature level that every coordinator must support before this command is proposed.
    pub fn level(&self) -> u32 {
        match self {
            Self::Noop | Self::Bootstrap { cluster_id: _ } => 0,
            // Members that do not support the new level must read this command, so that they stop at it.
            Self::RaiseLevel { level: _, version: _ } => 0,
            Self::RecordRejectedPassword { id: _ } => stevedore_types::sftp::LEVEL,
            Self::RaiseWorkerLevel { level: _ } => NEW_IN_3,
            Self::RelocateWarehouse { from: _, to: _ } => crate::relocation::LEVEL,
            Self::RecordCopiedDirectory { copy: _ } => crate::copied_directory::LEVEL,
            Self::ProtectPaths { paths: _ } => crate::protected_paths::LEVEL,
            Self::CreateDatabase { name: _, if_not_exists: _, or_replace: _, comment: _ }
            | Self::DropDatabase { name: _, if_exists: _ }
            | Self::DropTable { database: _, name: _, if_exists: _ }
            | Self::UndropTable { database: _, name: _ }
            | Self::RenameTable { database: _, name: _, new_database: _, new_name: _ } => 0,
            Self::CreateTable(table) => of_new_table(table),
            Self::Imports(ImportCommand::Register { table, paths: _ }) => of_new_table(table).max(NEW_IN_3),
            Self::Vacuum(
                VacuumCommand::Begin { table: _, directory: _ } | VacuumCommand::Finish { table: _ },
            ) => NEW_IN_3,
            Self::Imports(ImportCommand::Record { table: _, paths: _ }) => NEW_IN_3,
            Self::CommitTable(change) => of_table_change(change),
            Self::CreateConnection {
                name: _,
                storage_type: _,
                params: _,
                secrets: _,
                if_not_exists: _,
                or_replace: _,
            }
            | Self::DropConnection { name: _, if_exists: _ } => 0,
            Self::AlterConnection { name: _, id: _, version: _, params: _, secrets: _ } => NEW_IN_2,
            Self::CreateStage {
                name: _,
                kind: _,
                file_format,
                copy_options: _,
                comment: _,
                creator: _,
                if_not_exists: _,
                or_replace: _,
            } => highest(file_format.iter().map(of_stage_format)),
            Self::AlterStage { name: _, if_exists: _, changes } => {
                highest(changes.iter().map(of_stage_change))
            }
            Self::DropStage { name: _, if_exists: _ } => 0,
            Self::CreateFileFormat { name: _, format, if_not_exists: _, or_replace: _ } => format.level(),
            Self::DropFileFormat { name: _, if_exists: _ } => 0,
            Self::CreateJob { job: _, spec } => of_job(spec),
            Self::CreateQueryJob { job: _, spec } => of_job(spec).max(NEW_IN_1),
            Self::ClaimFiles { job: _, chunk: _, files } => highest(files.iter().map(of_listed_file)),
            Self::SkipFiles { job: _, chunk: _, skipped } => {
                let is_new = |reason| matches!(reason, SkipReason::Rejected | SkipReason::Reverted);
                unless(!skipped.iter().any(|group| is_new(group.reason)), NEW_IN_2)
            }
            Self::CreateLoadJob { job: _, spec, options: _ } => of_job(spec).max(NEW_IN_2),
            Self::Pipe(_) | Self::EventSource(_) | Self::ForgetJobs { jobs: _ } => NEW_IN_2,
            Self::ChangeLedger { job: _, change: _ } | Self::RemoveLoads { job: _, round: _, step: _ } => {
                NEW_IN_2
            }
            Self::PipeStep { step: PipeStep::RecordFix { fix, .. }, .. } if fix.fix.is_new_in_level_6() => {
                drift::ACCEPTANCE_LEVEL
            }
            Self::PipeStep { step: PipeStep::Accept { .. }, .. } => drift::ACCEPTANCE_LEVEL,
            Self::Keyed(crate::keyed::KeyedCommand::AddDeleteWhen { .. }) => drift::ACCEPTANCE_LEVEL,
            Self::PipeStep {
                step: PipeStep::RecordFix { .. } | PipeStep::RecordStrictDigest { .. }, ..
            } => drift::LEVEL,
            Self::RecordDefinition { object, sql: _ } => object.level(),
            Self::PipeStep { step: PipeStep::RecordFormatAnswer(_), .. } => FORMAT_ANSWER_LEVEL,
            Self::PipeStep { step: PipeStep::RecordListing { .. }, .. } => LISTING_PACE_LEVEL,
            Self::PipeStep { step: PipeStep::Dismiss(_) | PipeStep::RetryDismissed(_), .. } => {
                DISMISSAL_LEVEL
            }
            Self::LoadStep { job: _, step: LoadStep::CreateAdoption { facts, .. } }
                if facts.adoption.as_ref().is_some_and(|adoption| adoption.pipe.is_none()) =>
            {
                crate::rebuilds::LEVEL
            }
            Self::LoadStep {
                job: _,
                step:
                    LoadStep::RecordPartialChecksums(_)
                    | LoadStep::GuardAgainstCopies
                    | LoadStep::ConfirmNoCopies { .. },
            } => crate::ledger::contents::CHECKSUM_LEVEL,
            Self::LoadStep { job: _, step: _ } | Self::PipeStep { name: _, id: _, step: _ } => NEW_IN_3,
            Self::Keyed(command) if command.is_new_in_level_5() => crate::keyed::FOLLOWER_LEVEL,
            Self::Keyed(command) if command.is_new_in_level_4() => crate::keyed::BUILD_LEVEL,
            Self::Keyed(_) | Self::Procedure(_) => NEW_IN_3,
            Self::PlanSlices { job: _, first: _, slices } => highest(slices.iter().map(of_slice)),
            Self::ReserveColumns { job: _, schema_id: _, last_column_id: _, columns } => {
                highest(columns.iter().map(of_column))
            }
            Self::ReopenSlices { job: _, limit: _ } => 0,
            Self::SealJob { job: _, files: _, slices: _, notes } => unless(notes.is_empty(), NEW_IN_1),
            Self::LeaseSlice { job: _, slice: _, worker: _, incarnation: _, steal: _ }
            | Self::ReleaseSlice { attempt: _, reason: _, failure: _ } => 0,
            Self::StageReport {
                attempt: _,
                sequence: _,
                files,
                data_files: _,
                removed_files,
                last: _,
                totals,
            } => highest(files.iter().map(of_file_report).chain(totals.iter().map(of_totals)))
                .max(unless(removed_files.is_empty(), NEW_IN_1)),
            Self::FailSlice { attempt: _, error: _, permanent: _, file } => {
                highest(file.iter().map(of_file_report))
            }
            Self::BeginCommit { job: _ } => 0,
            Self::CommitJob(JobCommit { job: _, tables, new_table }) => {
                highest(tables.iter().map(of_table_commit).chain(new_table.iter().map(of_new_table)))
            }
            Self::CommitJobs(GroupCommit { jobs: _, table }) => of_table_commit(table).max(NEW_IN_1),
            Self::RecordPurged { job: _, files, notes } => {
                let of_file = |outcome| match outcome {
                    PurgeOutcome::Deleted | PurgeOutcome::Gone | PurgeOutcome::Changed => 0,
                    PurgeOutcome::Kept => NEW_IN_1,
                };
                let files = files.iter().map(|(_, outcome)| of_file(*outcome));
                highest(files.chain([unless(notes.is_empty(), NEW_IN_1)]))
            }
            Self::EndPurge { job: _ }
            | Self::EndJob { job: _, end: _ }
            | Self::SettleLedger { job: _, limit: _ }
            | Self::SweepLedger { table: _, limit: _ }
            | Self::TrimJobs { before_ms: _, limit: _ } => 0,
            Self::View(ViewCommand { database: _, name: _, change }) => match change {
                ViewChange::Create {
                    definition: ViewDefinition { query: _, columns: _, comment: _ },
                    if_not_exists: _,
                    or_replace: _,
                }
                | ViewChange::Rename { to: _ }
                | ViewChange::Drop { if_exists: _ } => NEW_IN_1,
            },
            Self::External(command) => match command {
                ExternalCommand::CreateDatabase { name: _, properties: _ }
                | ExternalCommand::SetDatabaseProperties { name: _, updates: _, removals: _ }
                | ExternalCommand::DropEmptyDatabase { name: _ }
                | ExternalCommand::Purge { table: _ } => NEW_IN_2,
                ExternalCommand::Commit { created, changed } => {
                    highest(created.iter().map(of_new_table).chain(changed.iter().map(of_table_change)))
                        .max(NEW_IN_2)
                }
                ExternalCommand::Register(table) => of_new_table(table).max(NEW_IN_2),
            },
            Self::CommitWithWarnings { created, changed, warnings: _ } => {
                highest(created.iter().map(of_new_table).chain(changed.iter().map(of_table_change)))
                    .max(crate::catalog::external::WARNINGS_LEVEL)
            }
            Self::Catalog(_) => NEW_IN_2,
            Self::Redefine(change) if change.sets_keyed_layout() => crate::redefine::LAYOUT_LEVEL,
            Self::Redefine(_) => NEW_IN_3,
            Self::Stream(command) => of_stream_command(command),
            Self::Task(command) => of_task_command(command),
            Self::Transaction(command) => of_transaction_command(command),
            Self::AdmitTable { transaction: _, table: _ }
            | Self::NoteOutsideJob { transaction: _, job: _, truncated: _ } => NEW_IN_3,
            Self::Session(_) => crate::sessions::LEVEL,
            Self::Problem(crate::problems::ProblemCommand::RecordStageSurvey { .. }) => drift::LEVEL,
            Self::Problem(_) => crate::problems::LEVEL,
            Self::Rebuild(_) => crate::rebuilds::LEVEL,
            Self::Member(command) => of_member_command(command),
            Self::Account(command) => of_account_command(command),
            Self::Sealing(command) => of_sealing_command(command),
            Self::Statement(command) => match command {
                StatementCommand::Run { statement: _, command } => command.level().max(statements::LEVEL),
                StatementCommand::Record { statement: _, result: _ }
                | StatementCommand::Trim { before_ms: _, limit: _ } => statements::LEVEL,
            },
            Self::Owned { owner: _, command } => command.level().max(NEW_IN_1),
            Self::Sponsored { changes: _, command } => command.level().max(sponsors::LEVEL),
            Self::Diagnosed { diagnostics: _, command } => command.level().max(diagnostic::LEVEL),
            Self::NoteWorkerGroup { group: _ } | Self::ForgetWorkerGroup { group: _, unseen_since_ms: _ } => {
                0
            }
        }
    }

    /// Downgrades the command for members at `level`, where that only loses information. Fields that the level lacks are
    /// omitted, and a combined step falls back to the separate steps.
    #[must_use]
    pub fn at_level(self, level: u32) -> Self {
        if level < diagnostic::LEVEL
            && let Self::Diagnosed { diagnostics: _, command } = self
        {
            return command.at_level(level);
        }
        if level >= NEW_IN_1 {
            return self;
        }
        let unremarked = |file: FileReport| FileReport { note: String::new(), ..file };
        match self {
            Self::CreateQueryJob { job, spec } => Self::CreateJob { job, spec },
            Self::SealJob { job, files, slices, notes: _ } => {
                Self::SealJob { job, files, slices, notes: Vec::new() }
            }
            // Workers know the level, and already report removed files in its format.
            Self::StageReport { attempt, sequence, files, data_files, removed_files, last, totals } => {
                let files = files.into_iter().map(unremarked).collect();
                Self::StageReport { attempt, sequence, files, data_files, removed_files, last, totals }
            }
            Self::FailSlice { attempt, error, permanent, file } => {
                Self::FailSlice { attempt, error, permanent, file: file.map(unremarked) }
            }
            Self::RecordPurged { job, files, notes: _ } => {
                let known = |outcome| match outcome {
                    PurgeOutcome::Kept => PurgeOutcome::Changed,
                    known => known,
                };
                let files = files.into_iter().map(|(file, outcome)| (file, known(outcome))).collect();
                Self::RecordPurged { job, files, notes: Vec::new() }
            }
            other => other,
        }
    }
}

fn of_new_table(table: &NewTable) -> u32 {
    let NewTable {
        database: _,
        name: _,
        uuid: _,
        metadata_location: _,
        schema_id: _,
        spec_id: _,
        comment: _,
        transient: _,
        options: _,
        if_not_exists: _,
        or_replace: _,
        contents,
    } = table;
    of_contents(contents)
}

fn of_contents(contents: &TableContents) -> u32 {
    let TableContents { snapshot_id: _, num_rows: _, data_size: _ } = contents;
    0
}

fn of_table_change(change: &TableChange) -> u32 {
    let TableChange {
        table: _,
        uuid: _,
        epoch: _,
        expected_location: _,
        new_location: _,
        kind,
        schema_id: _,
        spec_id: _,
        contents,
        new_field_ids: _,
    } = change;
    let kind = match kind {
        TableChangeKind::Alter { comment: _ }
        | TableChangeKind::Truncate
        | TableChangeKind::Options(_)
        | TableChangeKind::Maintenance => 0,
    };
    kind.max(of_contents(contents))
}

fn of_table_commit(commit: &TableCommit) -> u32 {
    let TableCommit {
        table: _,
        uuid: _,
        epoch: _,
        expected_location: _,
        new_location: _,
        schema_id: _,
        spec_id: _,
        new_schema_id: _,
        overwrite: _,
        contents,
    } = commit;
    of_contents(contents)
}

fn of_stage_format(format: &StageFormat) -> u32 {
    match format {
        StageFormat::Named(_) => 0,
        StageFormat::Inline(format) => FileFormat::level(format),
    }
}

fn of_stage_change(change: &StageChange) -> u32 {
    match change {
        StageChange::SetFileFormat(format) => of_stage_format(format),
        StageChange::SetUrl(_)
        | StageChange::SetSource(_)
        | StageChange::UnsetFileFormat
        | StageChange::SetCopyOptions(_)
        | StageChange::SetComment(_)
        | StageChange::UnsetComment => 0,
    }
}

fn of_job(spec: &JobSpec) -> u32 {
    let JobSpec {
        kind,
        statement: _,
        table: _,
        table_name: _,
        epoch: _,
        schema_id: _,
        spec_id: _,
        store: _,
        on_error: _,
        force: _,
        purge: _,
        max_files: _,
        idempotency_key: _,
        request: _,
        consumes: _,
        // The planner checks that all coordinators support the plan's contents.
        plan: _,
        transaction: _,
        group: _,
        asked_by,
    } = spec;
    let kind = match kind {
        JobKind::Copy
        | JobKind::Insert
        | JobKind::CreateTableAs
        | JobKind::Unload
        | JobKind::Delete
        | JobKind::Update
        | JobKind::Merge => 0,
        JobKind::Compact => NEW_IN_1,
        JobKind::Revert | JobKind::AlterTable => NEW_IN_2,
    };
    kind.max(unless(asked_by.is_none(), NEW_IN_1))
}

fn of_listed_file(file: &ListedFile) -> u32 {
    let ListedFile { path: _, name: _, version: _ } = file;
    0
}

fn of_slice(slice: &NewSlice) -> u32 {
    let NewSlice { files: _, bytes: _ } = slice;
    0
}

fn of_column(column: &WantedColumn) -> u32 {
    let WantedColumn { name: _, ty: _, exists: _ } = column;
    0
}

fn of_file_report(report: &FileReport) -> u32 {
    let FileReport {
        file: _,
        part: _,
        outcome: _,
        rows: _,
        errors: _,
        first_error: _,
        first_error_line: _,
        lines: _,
        note,
    } = report;
    unless(note.is_empty(), NEW_IN_1)
}

fn of_totals(totals: &SliceTotals) -> u32 {
    let SliceTotals {
        files: _,
        rows: _,
        data_files: _,
        input_bytes: _,
        output_bytes: _,
        errors: _,
        rows_updated: _,
        rows_deleted: _,
        removed_files,
    } = totals;
    unless(*removed_files == 0, NEW_IN_1)
}

fn of_stream_command(command: &StreamCommand) -> u32 {
    match command {
        StreamCommand::Create { stream, if_not_exists: _, or_replace: _ } => {
            let NewStream { database: _, name: _, table: _, append_only: _, offset: _, comment: _, owner: _ } =
                stream;
            0
        }
        StreamCommand::Drop { database: _, name: _, if_exists: _ } | StreamCommand::Consume { moves: _ } => 0,
    }
}

fn of_task_command(command: &TaskCommand) -> u32 {
    match command {
        TaskCommand::Create { name: _, owner: _, definition, if_not_exists: _, or_replace: _ }
        | TaskCommand::Alter { name: _, version: _, definition, started: _, next_tick_ms: _ } => {
            of_task(definition)
        }
        TaskCommand::AlterAs { owner: _, name: _, version: _, definition, started: _, next_tick_ms: _ } => {
            of_task(definition).max(2)
        }
        TaskCommand::TakeTick(tick) => {
            let Tick { name: _, task: _, version: _, first_ms: _, last_ms: _, due: _, next_ms: _, run: _ } =
                tick;
            0
        }
        TaskCommand::Drop { name: _, if_exists: _ }
        | TaskCommand::Execute { name: _, run: _ }
        | TaskCommand::BeginRun { run: _ }
        | TaskCommand::AdvanceRun { run: _, step: _, query: _ }
        | TaskCommand::EndRun { run: _, end: _, query: _ }
        | TaskCommand::TrimRuns { before_ms: _, limit: _ }
        | TaskCommand::CreateIntegration {
            name: _,
            enabled: _,
            webhook: _,
            comment: _,
            if_not_exists: _,
            or_replace: _,
        }
        | TaskCommand::AlterIntegration { name: _, version: _, enabled: _, webhook: _, comment: _ }
        | TaskCommand::DropIntegration { name: _, if_exists: _ }
        | TaskCommand::EndNotification { run: _ } => 0,
        TaskCommand::WithAlertOptions { options, command: _ } => {
            let AlertOptions { events: _, group_interval_ms: _, body_template: _, watch, secret } = options;
            if watch.is_none() && secret.is_none() { NEW_IN_3 } else { crate::problems::LEVEL }
        }
        TaskCommand::Submit { run: _, by: _, definition: _ }
        | TaskCommand::CancelSubmitted { run: _ }
        | TaskCommand::SealAlerts { sender: _, group: _ }
        | TaskCommand::EndAlerts { sender: _, group: _ } => NEW_IN_3,
    }
}

fn of_task(definition: &TaskDefinition) -> u32 {
    let TaskDefinition {
        database: _,
        warehouse: _,
        schedule,
        after: _,
        condition: _,
        suspend_after: _,
        error_integration: _,
        comment: _,
        settings: _,
        body: _,
        sealed,
    } = definition;
    match schedule {
        _ if !sealed.is_empty() => crate::rules_upgrade::LEVEL,
        // Older leaders do not support the year field.
        Some(Schedule::Cron { expression, timezone: _ }) => {
            unless(expression.split_whitespace().count() <= 6, NEW_IN_1)
        }
        Some(Schedule::Interval { ms: _ }) | None => 0,
    }
}

fn of_transaction_command(command: &TransactionCommand) -> u32 {
    match command {
        TransactionCommand::Prepare(preparation) => {
            let JobPreparation {
                job: _,
                table: _,
                expected_location: _,
                new_location: _,
                new_schema_id: _,
                contents,
                shape: _,
                written: _,
            } = preparation;
            of_contents(contents)
        }
        TransactionCommand::Commit { id: _, tables } => highest(tables.iter().map(of_table_commit)),
        TransactionCommand::Begin { id: _, session: _, user: _, idle_limit_ms: _ }
        | TransactionCommand::Touch { id: _ }
        | TransactionCommand::Consume { id: _, moves: _ }
        | TransactionCommand::Fail { id: _, error: _, told: _, idle_since_ms: _ }
        | TransactionCommand::RollBack { id: _ }
        | TransactionCommand::Renew { id: _ }
        | TransactionCommand::Swept { id: _ }
        | TransactionCommand::Trim { before_ms: _, limit: _ } => 0,
    }
}

fn of_member_command(command: &MemberCommand) -> u32 {
    let described = |description: &Description| {
        let Description { name: _, incarnation: _, cluster_address: _, client_address: _ } = description;
        NEW_IN_1
    };
    match command {
        MemberCommand::Join { description, taken: _ } | MemberCommand::Describe { id: _, description } => {
            described(description)
        }
        MemberCommand::Remove { id: _ } | MemberCommand::Allow { name: _ } => NEW_IN_1,
    }
}

fn of_sealing_command(command: &SealingCommand) -> u32 {
    match command {
        SealingCommand::Reseal { place: SecretLocation::Task { .. }, .. } => crate::rules_upgrade::LEVEL,
        SealingCommand::Reseal { place: SecretLocation::WebhookSecret { .. }, .. } => crate::problems::LEVEL,
        SealingCommand::Reseal {
            place: SecretLocation::Catalog { .. } | SecretLocation::EventToken { .. },
            ..
        } => NEW_IN_2,
        SealingCommand::Use { key_id: _ }
        | SealingCommand::Reseal { place: _, nonce: _, sealed: _ }
        | SealingCommand::Retire { key_id: _, older: _ } => NEW_IN_1,
    }
}

fn of_account_command(command: &AccountCommand) -> u32 {
    match command {
        AccountCommand::Grant { object: Object::Integration(_) | Object::Procedure(_), .. }
        | AccountCommand::Revoke { object: Object::Integration(_) | Object::Procedure(_), .. }
        | AccountCommand::GiveOwnership { object: Object::Integration(_) | Object::Procedure(_), .. } => {
            sponsors::LEVEL
        }
        AccountCommand::Grant { object: Object::External(_) | Object::Pipe(_), .. }
        | AccountCommand::Revoke { object: Object::External(_) | Object::Pipe(_), .. }
        | AccountCommand::GiveOwnership { object: Object::External(_) | Object::Pipe(_), .. } => NEW_IN_2,
        AccountCommand::Grant { object: _, privileges, to: _ }
        | AccountCommand::Revoke { object: _, privileges, from: _ } => {
            highest(privileges.iter().map(|privilege| privilege.level())).max(NEW_IN_1)
        }
        AccountCommand::CreateUser {
            name: _,
            password: _,
            default_role: _,
            disabled: _,
            if_not_exists: _,
            or_replace: _,
        }
        | AccountCommand::DropUser { name: _, if_exists: _ }
        | AccountCommand::CreateRole { name: _, comment: _, if_not_exists: _ }
        | AccountCommand::DropRole { name: _, if_exists: _ }
        | AccountCommand::GrantRole { role: _, to: _ }
        | AccountCommand::RevokeRole { role: _, from: _ }
        | AccountCommand::GiveOwnership { object: _, to: _ }
        | AccountCommand::DropToken { user: _, name: _, if_exists: _ }
        | AccountCommand::CloseSession { session: _, ends_on_ms: _ } => NEW_IN_1,
        AccountCommand::CreateToken { token, if_not_exists: _, or_replace: _ } => {
            let NewToken { user: _, name: _, hash: _, comment: _, lives_ms: _ } = token;
            NEW_IN_1
        }
        AccountCommand::AlterUser { name: _, if_exists: _, changes } => {
            highest(changes.iter().map(|change| match change {
                UserChange::Password(_) | UserChange::DefaultRole(_) | UserChange::Disabled(_) => NEW_IN_1,
            }))
            .max(NEW_IN_1)
        }
    }
}
