//! CREATE STREAM, DROP STREAM and CONSUME STREAM.

use stevedore_bind::execution::Execution;
use stevedore_bind::names::{
    existing_database, existing_table, full_name, mode_flags, qualified, require_stream,
};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::planner::plan::RelationPlan;
use stevedore_parser::ast::{CreateStream, ObjectRef, StreamOptions, StreamStart, TimeTravel};
use stevedore_state::command::Command;
use stevedore_state::streams::{self, NewStream, StreamCommand};
use stevedore_types::quote::identifier;
use stevedore_types::schema::TableSchema;
use stevedore_types::{Error, Result};

use crate::core::Engine;
use crate::history::snapshots::{AT_TIME, shown};
use crate::history::streams::between;
use crate::query::streams::{consumed, consumption};

/// How far ahead the clock of the worker that evaluates a timestamp may be.
const MAX_CLOCK_SKEW_MS: i64 = 60_000;

/// Rejects a stream on a table that has a column with the name of a stream column, since that column could not be read.
fn check_hides_nothing(schema: &TableSchema, database: &str, stream: &str, table: &ObjectRef) -> Result<()> {
    let Some(hidden) = schema.columns.iter().find(|column| streams::is_change_column(&column.name)) else {
        return Ok(());
    };
    let error = Error::invalid(format!(
        "stream '{database}.{stream}' cannot be created on table '{table}': the table's column '{}' has a \
         name that is reserved for stream columns",
        hidden.name
    ));
    Err(error.about(&hidden.name).hint(format!(
        "rename it: ALTER TABLE {} RENAME COLUMN {} TO …",
        table.in_sql(),
        identifier(&hidden.name)
    )))
}

impl Engine {
    /// Rejects a future timestamp, because the table's state at that time is not known yet.
    async fn check_not_future(&self, handle: &StatementHandle, time: &str) -> Result<()> {
        let at_us = self.history.instant(handle, time, AT_TIME).await?;
        if at_us.div_euclid(1_000) <= self.replica.now_ms().saturating_add(MAX_CLOCK_SKEW_MS) {
            return Ok(());
        }
        Err(Error::invalid(format!("{AT_TIME} of CREATE STREAM is {}, which is in the future", shown(at_us)))
            .hint("without AT, a stream starts at the current time"))
    }

    pub(crate) async fn bind_stream(
        &self,
        handle: &StatementHandle,
        create: &CreateStream,
    ) -> Result<Command> {
        let view = self.replica.read().await?;
        let (database, name) = qualified(handle, &create.stream);
        existing_database(&*view, &database)?;
        let table = existing_table(&*view, handle, &create.table)?;
        let metadata = self.committer.load(&table.metadata_location).await?;
        check_hides_nothing(&TableSchema::from_metadata(&metadata)?, &database, &name, &create.table)?;
        let offset = match &create.at {
            None => table.snapshot_id,
            Some(StreamStart::Table(at)) => {
                let full_name = full_name(handle, &create.table);
                if let TimeTravel::Timestamp(time) = at {
                    self.check_not_future(handle, time).await?;
                }
                self.history.offset_at(handle, &metadata, (&table, &full_name), at).await?
            }
            Some(StreamStart::Stream(other)) => {
                let (of, other) = require_stream(&*view, handle, other)?;
                if other.table != table.id {
                    return Err(Error::invalid(format!(
                        "stream '{of}.{}' is not on table '{}'",
                        other.name, create.table
                    ))
                    .hint("AT (STREAM => …) requires a stream on the same table"));
                }
                other.offset
            }
        };
        // Reject a stream that could never be read now, rather than at its first use.
        between(&metadata, offset, table.snapshot_id, create.append_only).map_err(|why| {
            Error::invalid(format!("stream '{database}.{name}' cannot start at that point: {why}"))
                .about(name.clone())
        })?;
        let (if_not_exists, or_replace) = mode_flags(create.mode);
        let stream = NewStream {
            database,
            name,
            table: table.id,
            append_only: create.append_only,
            offset,
            comment: create.comment.clone().unwrap_or_default(),
            owner: handle.user.clone(),
        };
        let command = StreamCommand::Create { stream, if_not_exists, or_replace };
        Ok(Command::Stream(command))
    }

    pub(crate) async fn drop_stream(
        &self,
        handle: &StatementHandle,
        stream: &ObjectRef,
        if_exists: bool,
    ) -> Result<Execution> {
        let (database, name) = qualified(handle, stream);
        let command = StreamCommand::Drop { database, name, if_exists };
        self.proposer.command(handle, Command::Stream(command)).await
    }

    /// CONSUME STREAM: advances the stream's offset to now.
    pub(crate) async fn consume_stream(
        &self,
        handle: &StatementHandle,
        stream: &ObjectRef,
    ) -> Result<Execution> {
        let view = self.replica.read().await?;
        let stream = require_stream(&*view, handle, stream)?;
        let target = self.plan_stream(&*view, handle, stream, StreamOptions::default()).await?;
        let relation = RelationPlan { name: String::new(), target };
        self.proposer.command(handle, consumption(handle, consumed(&[relation]))).await
    }
}
