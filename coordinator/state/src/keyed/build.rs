//! Builds a keyed table before it exists. Feature level 4.
//!
//! The build is a job like CREATE TABLE AS. Its commit creates the table with its definition and offset, and replaces its
//! predecessor. Until then, nothing but the job refers to it.

use serde::{Deserialize, Serialize};
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::{Error, Result};

use super::command::{changed_concurrently, put_stream, require};
use super::status::update;
use super::{KeyedCommand, KeyedDefinition, KeyedOptions, KeyedTarget, keys, record};
use crate::accounts::sponsors::{self, AccessChange};
use crate::changes::NewTable;
use crate::command::Command;
use crate::jobs::{self, JobKind, JobSpec};
use crate::keys::{read, read_all};
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};

pub const BUILD_LEVEL: u32 = 4;

/// The keyed table that a live job will create.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyedBuild {
    pub definition: KeyedDefinition,
    pub options: KeyedOptions,
    /// The schema of the change table that the definition was checked against.
    pub schema_id: i32,
    /// The snapshot of the change table that the job reads.
    pub offset: Option<i64>,
    /// Of the table's ERROR_INTEGRATION.
    pub sponsors: Vec<AccessChange>,
}

impl KeyedBuild {
    /// The command that would create the table without a build.
    pub fn create_command(&self, table: &NewTable) -> Command {
        Command::Keyed(KeyedCommand::Create {
            target: KeyedTarget::New(Box::new(table.clone())),
            definition: Box::new(self.definition.clone()),
            options: self.options.clone(),
            schema_id: self.schema_id,
        })
    }

    /// Why the commit must abort the job. Nothing protects the columns of the change table during the build.
    pub(crate) fn conflict(&self, writes: &WriteSet<'_>) -> Outcome<Option<Error>> {
        let changes = record(writes.view(), self.definition.change_table)?;
        if changes.dropped_on_ms.is_none() && changes.schema_id == self.schema_id {
            return Ok(None);
        }
        changed_concurrently(writes, changes.id).map(Some)
    }

    /// Creates the table, with the job as its running refresh. Returns its id and whether it is new.
    pub(crate) fn create_table(
        &self,
        writes: &mut WriteSet<'_>,
        job: JobId,
        new: &NewTable,
    ) -> Outcome<(TableId, bool)> {
        let result = sponsors::run(writes, &self.sponsors, &self.create_command(new))?;
        let CommandResult::Table { table, created } = result else {
            return Err(Error::internal("the creation of a keyed table returned no table").into());
        };
        if created {
            let keyed = require(writes, table)?;
            put_stream(writes, &keyed, self.offset)?;
            update(writes, table, |status, _| status.running = Some(job))?;
        }
        Ok((table, created))
    }
}

pub(crate) fn build_of_job(view: &dyn ReadView, job: JobId) -> Result<Option<KeyedBuild>> {
    read(view, &keys::build(job))
}

/// The builds that read a change table.
pub fn builds_of(view: &dyn ReadView, change_table: TableId) -> Result<Vec<KeyedBuild>> {
    let mut builds: Vec<KeyedBuild> = read_all(view, &keys::all_builds())?;
    builds.retain(|build| build.definition.change_table == change_table);
    Ok(builds)
}

pub(super) fn start(
    writes: &mut WriteSet<'_>,
    job: JobId,
    spec: &JobSpec,
    table: &NewTable,
    build: &KeyedBuild,
) -> Outcome<CommandResult> {
    if spec.kind != JobKind::CreateTableAs {
        return refuse(Error::invalid(format!("job {job} creates no table")));
    }
    if jobs::job(writes.view(), job)?.is_none() {
        // A trial, whose writes are discarded, refuses now what the commit would refuse after all the work.
        build.create_table(&mut WriteSet::new(writes.view(), writes.now_ms), job, table)?;
        writes.put(keys::build(job), build)?;
    }
    jobs::create::create(writes, job, spec)
}

/// Called when any job commits or fails.
pub(super) fn forget(writes: &mut WriteSet<'_>, job: JobId) -> Result<()> {
    if build_of_job(writes.view(), job)?.is_some() {
        writes.delete(keys::build(job));
    }
    Ok(())
}
