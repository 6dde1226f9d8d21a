//! Finds the streams that a type change could make unreadable.
//!
//! The rewrite checks only the current rows. A stream also converts the old values of the updates and deletes that it has yet to return.

use iceberg::spec::TableMetadata;
use stevedore_bind::external::ResolvedTable;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_iceberg::ancestry::{Ancestry, Step};
use stevedore_state::keyed::keyed_tables_of;
use stevedore_state::streams::{Stream, streams_on};
use stevedore_state::view::ReadView;
use stevedore_tables::committer::converted_columns;
use stevedore_types::ids::TableId;
use stevedore_types::schema::field_options::is_provisional;
use stevedore_types::schema::{Column, ColumnChange};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use crate::core::Engine;

/// The table's keyed tables must be current.
///
/// # Errors
/// Conflict if there is such a stream.
pub(super) async fn check_streams(
    engine: &Engine,
    handle: &StatementHandle,
    table: &ResolvedTable,
    changes: &[ColumnChange],
) -> Result<()> {
    let metadata = engine.tables.metadata_of(table).await?;
    let holds_any_value = |column: &Column| {
        matches!(column.ty, SqlType::String | SqlType::Binary)
            || is_provisional(metadata.properties(), column.id)
    };
    // A keyed table has only values that its change table has had.
    if converted_columns(&metadata, changes)?.iter().all(holds_any_value) || !has_removed_rows(&metadata) {
        return Ok(());
    }
    let view = engine.replica.read().await?;
    let seen = engine.access.seen(&handle.who).await?;
    let streams = streams_with_old_values(&*view, table.id)?;
    for (database, stream) in streams {
        let status = engine.history.status_of_stream(&*view, stream, None).await?;
        if !status.behind.iter().flatten().any(removes_rows) {
            continue;
        }
        let visible = streams_on(&*seen, status.stream.table)?;
        let subject = if visible.iter().any(|(_, known)| known.id == status.stream.id) {
            format!("stream '{database}.{}'", status.stream.name)
        } else {
            "a stream that you cannot see".to_owned()
        };
        let risk =
            format!("{subject} has unconsumed updates or deletes, whose old values may not fit the new type");
        return Err(Error::conflict(risk)
            .hint("consume the stream, and change the type before more rows are updated or deleted"));
    }
    Ok(())
}

/// The streams on a table or its keyed tables that return the old values of changed rows, with their databases.
fn streams_with_old_values(view: &dyn ReadView, table: TableId) -> Result<Vec<(String, Stream)>> {
    let mut streams = streams_on(view, table)?;
    for follower in keyed_tables_of(view, table)? {
        streams.extend(streams_on(view, follower.table)?);
    }
    // A stream without an offset started before the first row.
    streams.retain(|(_, stream)| !stream.append_only && stream.offset.is_some());
    Ok(streams)
}

fn has_removed_rows(metadata: &TableMetadata) -> bool {
    Ancestry::of(metadata).steps_to(metadata.current_snapshot_id()).any(|step| removes_rows(&step))
}

fn removes_rows(step: &Step) -> bool {
    step.changes().removes_rows
}
