//! Returns notes in the `app_metadata` of a `FlightInfo`, or of an empty last batch if they arise while rows are read. Drivers
//! hide both, so the session also has them as an option.

use std::future::ready;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use arrow_flight::FlightData;
use arrow_flight::utils::batches_to_flight_data;
use futures::StreamExt;
use stevedore_bind::execution::Reply;
use stevedore_bind::session::handle::{Description, StatementHandle, StatementKind};
use stevedore_parser::ast::{CreateMode, Statement};

use super::{DoGetStream, FlightSql, encode};
use crate::notes;

/// A read-only session option: a JSON array, which is absent if the last statement had no notes.
pub(super) const LAST_NOTES: &str = "last_notes";

/// The note for a statement that discards tables immediately, although its driver has autocommit off.
pub(super) fn irreversible_note(handle: &StatementHandle) -> Option<String> {
    handle
        .transaction
        .filter(|transaction| transaction.named && handle.sql.len() <= notes::MAX_PARSED_BYTES)?;
    let action = match stevedore_parser::parse_with(&handle.sql, &handle.variables).ok()? {
        Statement::CreateTable(create) if create.mode == CreateMode::OrReplace => "CREATE OR REPLACE TABLE",
        Statement::DropTable { .. } => "DROP TABLE",
        Statement::DropDatabase { .. } => "DROP DATABASE",
        _ => return None,
    };
    Some(format!(
        "{action} takes effect immediately, and rollback() cannot undo it; in a transaction, use DELETE or INSERT OVERWRITE"
    ))
}

impl FlightSql {
    /// Adds the notes that arise when the statement runs, if it has.
    pub(super) fn noted(
        &self,
        handle: &StatementHandle,
        description: &Description,
        has_run: bool,
    ) -> Description {
        let mut description = description.clone();
        if description.kind != StatementKind::Query {
            description.notes.extend(irreversible_note(handle));
        }
        if has_run {
            description.notes.extend(notes::of_job(&self.engine, handle));
            description.notes.extend(notes::of_query(&self.engine, handle));
        }
        self.sessions.update_notes(handle, |last| last.clone_from(&description.notes));
        description
    }

    pub(super) fn rows_and_notes(&self, handle: &StatementHandle, reply: Reply) -> DoGetStream {
        let end = futures::stream::iter([(self.clone(), handle.clone(), reply.schema.clone())]);
        let notes = end.filter_map(|(sql, handle, schema)| ready(sql.last_batch(&handle, &schema).map(Ok)));
        encode(reply.schema, reply.parts).chain(notes).boxed()
    }

    /// A message without a batch would break some drivers.
    fn last_batch(&self, handle: &StatementHandle, schema: &SchemaRef) -> Option<FlightData> {
        let notes = Some(notes::of_query(&self.engine, handle)).filter(|notes| !notes.is_empty())?;
        self.sessions.update_notes(handle, |last| {
            // A ticket can be redeemed any number of times.
            last.retain(|known| !notes.contains(known));
            last.truncate(stevedore_state::jobs::MAX_NOTES);
            last.extend(notes.clone());
        });
        let empty = batches_to_flight_data(schema, [&RecordBatch::new_empty(schema.clone())]).ok()?.pop()?;
        Some(empty.with_app_metadata(serde_json::json!({ "notes": notes }).to_string()))
    }
}
