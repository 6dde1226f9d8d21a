//! Streams in queries: the two snapshots between which a worker finds changes, and the offset moves that reading causes.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::worker_directory::result_parts::ResultParts;
use stevedore_jobs::planner::plan::{RelationPlan, RelationTarget};
use stevedore_parser::ast::StreamOptions;
use stevedore_state::command::Command;
use stevedore_state::streams::{Stream, StreamCommand, StreamMove};
use stevedore_state::transactions::TransactionCommand;
use stevedore_state::view::ReadView;
use stevedore_tables::committer::options::retention;
use stevedore_types::ids::StreamId;
use stevedore_types::{Error, Result};

use crate::core::Engine;
use crate::history::snapshots::pinned_metadata;
use crate::history::streams::{read_up_to, unreadable};
use crate::statement_results;

/// The pin key for a stream's range, which is pinned in addition to its table's metadata.
fn pin_of(stream: StreamId) -> String {
    format!("stream-{stream}")
}

/// The command that moves offsets, either now or when the transaction commits.
pub(crate) fn consumption(handle: &StatementHandle, moves: Vec<StreamMove>) -> Command {
    match handle.transaction_id() {
        Some(id) => Command::Transaction(TransactionCommand::Consume { id, moves }),
        None => Command::Stream(StreamCommand::Consume { moves }),
    }
}

/// The offset moves of the streams that the relations read.
pub(crate) fn consumed(relations: &[RelationPlan]) -> Vec<StreamMove> {
    moves(relations, |_| true)
}

/// The offset moves of the streams that are read WITH CONSUME.
pub(crate) fn consumed_by_query(relations: &[RelationPlan]) -> Vec<StreamMove> {
    moves(relations, |consume| consume)
}

fn moves(relations: &[RelationPlan], which: impl Fn(bool) -> bool) -> Vec<StreamMove> {
    let mut by_stream = BTreeMap::new();
    for relation in relations {
        if let RelationTarget::Stream { stream, from, to, consume, .. } = relation.target
            && which(consume)
        {
            by_stream.insert(stream, StreamMove { stream, from, to });
        }
    }
    by_stream.into_values().collect()
}

impl Engine {
    /// Plans the range of a stream that a query reads: the pinned range, or else up to now.
    pub(crate) async fn plan_stream(
        &self,
        view: &dyn ReadView,
        handle: &StatementHandle,
        (database, stream): (String, Stream),
        options: StreamOptions,
    ) -> Result<RelationTarget> {
        let full_name = format!("{database}.{}", stream.name);
        let pinned = handle.pin(&pin_of(stream.id)).map(|pin| serde_json::from_str(pin)).transpose();
        let pinned: Option<(Option<i64>, Option<i64>)> = pinned
            .map_err(|_| Error::invalid(format!("the pinned version of stream '{full_name}' is corrupt")))?;
        let append_only = stream.append_only;
        let standing = self.history.status_of_stream(view, stream, handle.transaction_id()).await?;
        let (id, offset) = (standing.stream.id, standing.stream.offset);
        let behind = standing.behind.map_err(|why| unreadable(&database, &standing.stream.name, &why))?;
        let Some(table) = standing.table else {
            return Err(Error::internal(format!("the table of stream '{full_name}' is missing")));
        };
        let location = pinned_metadata(handle, &table)?.unwrap_or(table.metadata_location);
        let (from, to) = match pinned {
            Some(range) => range,
            None => (
                offset,
                read_up_to(&behind, retention(&table.options), offset, append_only, options.max_batch_size),
            ),
        };
        Ok(RelationTarget::Stream {
            stream: id,
            table: table.id,
            metadata_location: location,
            from,
            to,
            append_only,
            consume: options.consume,
        })
    }

    /// Returns the rows of a query, and after the last one moves the offsets of the streams that they came from.
    pub(crate) fn consuming(
        &self,
        handle: &StatementHandle,
        moves: Vec<StreamMove>,
        parts: ResultParts,
    ) -> ResultParts {
        let replica = self.replica.clone();
        let statement = statement_results::key_of(handle);
        let command = consumption(handle, moves);
        let moved = async move { replica.submit_statement(statement, command).await.into_result() };
        // A failed query consumes nothing: its error ends the result.
        futures::stream::try_unfold((parts, moved), |(mut parts, moved)| async move {
            match parts.try_next().await? {
                Some(part) => Ok(Some((part, (parts, moved)))),
                None => moved.await.map(|_| None),
            }
        })
        .boxed()
    }
}

/// Adds the pin of a planned relation, if it is a stream.
pub(crate) fn pin_stream(pins: &mut BTreeMap<String, String>, target: &RelationTarget) {
    if let RelationTarget::Stream { stream, table, metadata_location, from, to, .. } = target {
        pins.insert(table.to_string(), metadata_location.clone());
        // Serializing a pair of numbers cannot fail.
        pins.insert(pin_of(*stream), serde_json::to_string(&(from, to)).unwrap_or_default());
    }
}
