//! Starts the job that builds a keyed table before it exists.

use futures::future::BoxFuture;
use stevedore_cluster::proposal::Proposal;
use stevedore_state::accounts::Requester;
use stevedore_state::command::{Command, NewTable};
use stevedore_state::jobs::JobSpec;
use stevedore_state::keyed::{self, KeyedBuild, KeyedCommand};
use stevedore_tables::committer::{Following, Retyping};
use stevedore_tables::context::Context;
use stevedore_tables::new_table::NewTablePlan;
use stevedore_types::Result;
use stevedore_types::diagnostic::Note;
use stevedore_types::ids::JobId;

use super::field_ids::with_current_ids;
use super::refresher::rules_of;
use super::resync::Resync;
use crate::refresh::build_job;

pub struct BuildRequest {
    pub job: JobId,
    /// Its first metadata file is written.
    pub table: NewTable,
    /// Gets its offset here.
    pub build: KeyedBuild,
    /// With secrets masked.
    pub statement: String,
    pub asked_by: Option<Requester>,
}

impl BuildRequest {
    /// Deletes the table's metadata if the job certainly was not created. Otherwise that is left to the cleanup after the job.
    pub fn start(self, context: &Context) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let mut written = vec![self.table.metadata_location.clone()];
            let job = self.job;
            let mut notes = Vec::new();
            let proposal = match self.plan(context, &mut written, &mut notes).await {
                Ok(command) => context.replica.submit(command).await,
                Err(error) => Proposal::NotApplied(Err(error)),
            };
            if let Proposal::NotApplied(Err(_)) = proposal {
                context.committer.discard_files(&written).await;
            }
            proposal.into_result()?;
            if !notes.is_empty() {
                context.replica.propose(Command::add_notes(job, notes)).await?;
            }
            Ok(())
        })
    }

    async fn plan(
        self,
        context: &Context,
        written: &mut Vec<String>,
        notes: &mut Vec<Note>,
    ) -> Result<Command> {
        let Self { job, table, mut build, statement, asked_by } = self;
        let committer = &context.committer;
        let changes = keyed::record(&*context.replica.local(), build.definition.change_table)?;
        build.offset = changes.snapshot_id;

        // Without the record of its fields' sources, the next refresh would rebuild the table.
        let source = committer.load(&changes.metadata_location).await?;
        let empty = committer.load(&table.metadata_location).await?;
        let mut metadata_location = table.metadata_location.clone();
        let definition = with_current_ids(&build.definition, &source);
        if let Some(following) = Following::of(&source, &empty, &definition, Retyping::Converted)? {
            let pending = following.plan(committer, &empty).await?;
            let prepared = committer.write_version(&metadata_location, &pending).await?;
            written.extend(prepared.written);
            metadata_location = prepared.metadata_location;
        }

        let plan = NewTablePlan {
            database: table.database.clone(),
            name: table.name.clone(),
            metadata_location,
            comment: table.comment.clone(),
            transient: table.transient,
            options: table.options.clone(),
            if_not_exists: table.if_not_exists,
            or_replace: table.or_replace,
        };
        let mut rules = rules_of(&build.definition, &source);
        if let Some(resync) =
            Resync::open(context, &build.definition, &changes, &build.options.warehouse).await?
        {
            let is_void = resync.void_condition(build.offset).await?;
            rules.delete_also_when(&is_void);
            notes.extend(resync.late_change_note(&is_void, None).await?);
        }
        let spec = build_job(context, job, rules, &changes, plan, build.options.warehouse.clone()).await?;
        Ok(Command::Keyed(KeyedCommand::Build {
            job,
            spec: Box::new(JobSpec { statement, asked_by, ..spec }),
            table: Box::new(table),
            build: Box::new(build),
        }))
    }
}
