//! The changes of CREATE OR ALTER that no ALTER command can make. Objects keep their ids and owners. Feature level 3.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stevedore_types::Error;
use stevedore_types::ids::StreamId;

use crate::accounts::{self, Role};
use crate::apply;
use crate::catalog::views::{self, View, ViewDefinition, ViewId};
use crate::catalog::{self, Table, tables};
use crate::command::{Command, TableChange};
use crate::pipes::{self, Pipe, PipeCommand};
use crate::result::{CommandResult, TableCommitOutcome};
use crate::streams::{self, Stream};
use crate::write_set::{Outcome, WriteSet, refuse};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Redefinition {
    /// Like OR REPLACE, provided that the pipe still has this id and version.
    Pipe(Box<Pipe>),
    Role {
        name: String,
        comment: String,
    },
    Stream {
        id: StreamId,
        append_only: bool,
        comment: String,
    },
    Table {
        change: Box<TableChange>,
        attributes: Box<TableAttributes>,
    },
    View {
        id: ViewId,
        definition: ViewDefinition,
    },
}

/// The parts of a table's definition that are not in its metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableAttributes {
    pub comment: String,
    /// They replace all earlier options.
    pub options: BTreeMap<String, String>,
    /// Sets the options of a keyed table.
    pub keyed: Option<Command>,
    /// The fields of its change table that a keyed table is now partitioned or clustered by. Needs [`LAYOUT_LEVEL`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyed_layout: Option<Vec<i32>>,
}

pub(crate) fn run(writes: &mut WriteSet<'_>, redefinition: &Redefinition) -> Outcome<CommandResult> {
    match redefinition.clone() {
        Redefinition::Pipe(pipe) => {
            let Pipe { id, name, user, definition, scope, version, .. } = *pipe;
            let old = require(
                pipes::pipe(writes.view(), &name)?.filter(|old| (old.id, old.version) == (id, version)),
            )?;
            let definition = Box::new(definition);
            let replace =
                PipeCommand::Create { name, user, definition, scope, if_not_exists: false, or_replace: true };
            let result = pipes::run(writes, &replace)?;
            pipes::keep_rules_of(writes, &old)?;
            return Ok(result);
        }
        Redefinition::Role { name, comment } => {
            let role = require(accounts::role(writes.view(), &name)?)?;
            accounts::put_role(writes, &Role { comment, ..role })?;
        }
        Redefinition::Stream { id, append_only, comment } => {
            let stream = require(streams::stream_by_id(writes.view(), id)?)?;
            streams::define::put(writes, &Stream { append_only, comment, ..stream })?;
        }
        Redefinition::Table { change, attributes } => return commit(writes, &change, *attributes),
        Redefinition::View { id, definition } => {
            let view = require(views::by_id(writes.view(), id)?)?;
            views::put(writes, &View { definition, ..view })?;
        }
    }
    Ok(CommandResult::Done)
}

fn commit(
    writes: &mut WriteSet<'_>,
    change: &TableChange,
    attributes: TableAttributes,
) -> Outcome<CommandResult> {
    let TableAttributes { comment, options, keyed, keyed_layout } = attributes;
    let result = tables::commit(writes, change)?;
    if let CommandResult::TableCommit(TableCommitOutcome::Committed { .. }) = result {
        let table = require(catalog::table_by_id(writes.view(), change.table)?)?;
        tables::put(writes, &Table { comment, options, ..table })?;
        if let Some(command) = keyed {
            apply::run(writes, &command)?;
        }
        if let Some(fields) = keyed_layout {
            crate::keyed::set_layout(writes, change.table, fields)?;
        }
    }
    Ok(result)
}

fn require<T>(found: Option<T>) -> Outcome<T> {
    match found {
        Some(found) => Ok(found),
        None => refuse(
            Error::conflict("the object was changed concurrently")
                .retryable(true)
                .hint("run the statement again"),
        ),
    }
}
