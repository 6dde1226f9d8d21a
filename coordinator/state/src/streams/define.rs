//! CREATE and DROP STREAM, and advancing offsets.

use stevedore_types::Error;
use stevedore_types::ids::{DatabaseId, StreamId};

use super::{NewStream, Stream, StreamMove, stream, streams_of, unmoved};
use crate::accounts::{self, Object};
use crate::catalog::objects::{check_name, missing};
use crate::catalog::{self, tables};
use crate::keys;
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet, next, refuse};

pub(crate) fn put(writes: &mut WriteSet<'_>, stream: &Stream) -> Outcome<()> {
    writes.put(keys::stream(stream.id), stream)?;
    Ok(())
}

pub(crate) fn remove(writes: &mut WriteSet<'_>, stream: &Stream) {
    writes.delete(keys::stream(stream.id));
    writes.delete(keys::stream_name(stream.database, &stream.name));
}

pub(crate) fn create(
    writes: &mut WriteSet<'_>,
    new: &NewStream,
    if_not_exists: bool,
    or_replace: bool,
) -> Outcome<CommandResult> {
    check_name("stream", &new.name)?;
    let database = tables::require_database(writes, &new.database)?;
    if let Some(existing) = stream(writes.view(), &new.database, &new.name)? {
        if if_not_exists {
            return Ok(CommandResult::Created { id: existing.id.0, created: false });
        }
        if !or_replace {
            let error =
                Error::already_exists(format!("stream '{}.{}' exists already", new.database, new.name));
            return refuse(error.about(&new.name));
        }
        remove(writes, &existing);
    }
    if catalog::table(writes.view(), &new.database, &new.name)?.is_some() {
        let error = Error::already_exists(format!(
            "'{}.{}' is a table: a stream has a name of its own",
            new.database, new.name
        ));
        return refuse(error.about(&new.name));
    }
    catalog::views::check_no_view(writes, &new.database, &new.name)?;
    if catalog::table_by_id(writes.view(), new.table)?.is_none_or(|table| table.dropped_on_ms.is_some()) {
        return refuse(Error::not_found(format!(
            "the table of stream '{}' does not exist any more",
            new.name
        )));
    }
    let id = StreamId(writes.count(|counters| next(&mut counters.streams))?);
    let stream = Stream {
        id,
        database: database.id,
        name: new.name.clone(),
        table: new.table,
        append_only: new.append_only,
        offset: new.offset,
        created_on_ms: writes.now_ms,
        updated_on_ms: writes.now_ms,
        comment: new.comment.clone(),
        owner: new.owner.clone(),
    };
    writes.put(keys::stream_name(database.id, &new.name), &id)?;
    put(writes, &stream)?;
    accounts::own(writes, Object::Stream(id))?;
    Ok(CommandResult::Created { id: id.0, created: true })
}

pub(crate) fn drop(
    writes: &mut WriteSet<'_>,
    database: &str,
    name: &str,
    if_exists: bool,
) -> Outcome<CommandResult> {
    let Some(stream) = stream(writes.view(), database, name)? else {
        return if if_exists {
            Ok(CommandResult::Dropped { existed: false })
        } else {
            refuse(missing("stream", name))
        };
    };
    remove(writes, &stream);
    Ok(CommandResult::Dropped { existed: true })
}

/// Drops every stream of a database that is being dropped.
pub(crate) fn drop_all(writes: &mut WriteSet<'_>, database: DatabaseId) -> Outcome<()> {
    for stream in streams_of(writes.view(), database)? {
        remove(writes, &stream);
    }
    Ok(())
}

/// Refuses the command if the database has a stream of this name.
pub(crate) fn check_no_stream(writes: &WriteSet<'_>, database: &str, name: &str) -> Outcome<()> {
    if stream(writes.view(), database, name)?.is_none() {
        return Ok(());
    }
    let error =
        Error::already_exists(format!("'{database}.{name}' is a stream: a table has a name of its own"));
    refuse(error.about(name))
}

/// Advances the offsets of the streams returned by [`unmoved`].
pub(crate) fn advance(writes: &mut WriteSet<'_>, streams: Vec<Stream>, moves: &[StreamMove]) -> Outcome<()> {
    for (mut stream, wanted) in streams.into_iter().zip(moves) {
        stream.offset = wanted.to;
        stream.updated_on_ms = writes.now_ms;
        put(writes, &stream)?;
    }
    Ok(())
}

pub(crate) fn consume(writes: &mut WriteSet<'_>, moves: &[StreamMove]) -> Outcome<CommandResult> {
    match unmoved(writes.view(), moves)? {
        Ok(streams) => {
            advance(writes, streams, moves)?;
            Ok(CommandResult::Done)
        }
        Err(error) => refuse(error),
    }
}
