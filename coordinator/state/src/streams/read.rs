//! Read access to streams.

use stevedore_types::ids::{DatabaseId, StreamId, TableId};
use stevedore_types::schema::CHANGE_COLUMNS;
use stevedore_types::{Error, Result};

use super::{Stream, StreamMove};
use crate::accounts::whole;
use crate::view::ReadView;
use crate::{catalog, keys};

/// Looks up a stream by database and name.
pub fn stream(view: &dyn ReadView, database: &str, name: &str) -> Result<Option<Stream>> {
    let Some(database) = catalog::database(view, database)? else { return Ok(None) };
    let id: Option<StreamId> = keys::read(view, &keys::stream_name(database.id, name))?;
    id.map_or(Ok(None), |id| stream_by_id(view, id))
}

pub fn stream_by_id(view: &dyn ReadView, id: StreamId) -> Result<Option<Stream>> {
    keys::read(view, &keys::stream(id))
}

/// The streams of a database, sorted by name.
pub fn streams_of(view: &dyn ReadView, database: DatabaseId) -> Result<Vec<Stream>> {
    let mut streams = Vec::new();
    for (key, value) in keys::scan_all(view, &keys::stream_names(database))? {
        streams.extend(stream_by_id(view, keys::decode(&key, &value)?)?);
    }
    Ok(streams)
}

/// The streams on a table, each with the name of its database.
pub fn streams_on(view: &dyn ReadView, table: TableId) -> Result<Vec<(String, Stream)>> {
    let mut found = Vec::new();
    for database in catalog::databases(view)? {
        let streams = streams_of(view, database.id)?.into_iter().filter(|stream| stream.table == table);
        found.extend(streams.map(|stream| (database.name.clone(), stream)));
    }
    Ok(found)
}

/// Whether this is the name of a stream's metadata column, which would hide a table column of the same name.
pub fn is_change_column(name: &str) -> bool {
    CHANGE_COLUMNS.iter().any(|own| own.eq_ignore_ascii_case(name))
}

/// Returns an error if a stream on the table would hide a column of this name.
pub fn hides_column(view: &dyn ReadView, table: TableId, name: &str) -> Result<Option<Error>> {
    if !is_change_column(name) {
        return Ok(None);
    }
    let Some((database, stream)) = streams_on(whole(view), table)?.into_iter().next() else {
        return Ok(None);
    };
    Ok(Some(hidden_column(name, &mention(view, &database, &stream)?)))
}

pub(crate) fn hidden_column(name: &str, stream: &str) -> Error {
    Error::invalid(format!(
        "the table cannot have a column '{name}': {stream} on it has a column of that name"
    ))
    .about(name)
    .hint("give the column another name, or drop the stream")
}

/// Refers to a stream in an error. It is named only if it exists in `seen`, the state as the user sees it.
pub fn mention(seen: &dyn ReadView, database: &str, found: &Stream) -> Result<String> {
    Ok(match stream(seen, database, &found.name)? {
        Some(_) => format!("stream '{database}.{}'", found.name),
        None => "another user's stream".to_owned(),
    })
}

/// Returns the streams that `moves` refer to. The inner error means that one of them was consumed or dropped in the meantime.
pub fn unmoved(view: &dyn ReadView, moves: &[StreamMove]) -> Result<std::result::Result<Vec<Stream>, Error>> {
    let mut streams = Vec::with_capacity(moves.len());
    for wanted in moves {
        let lost = match stream_by_id(view, wanted.stream)? {
            Some(stream) if stream.offset == wanted.from => {
                streams.push(stream);
                continue;
            }
            Some(stream) => format!("stream '{}' was consumed by another statement meanwhile", stream.name),
            None => "a stream that was to be consumed was dropped meanwhile".to_owned(),
        };
        // The caller may be a statement or the COMMIT of a transaction.
        let error = Error::conflict(lost)
            .hint("nothing was changed; run the statement again, in a transaction all of its statements");
        return Ok(Err(error.retryable(true)));
    }
    Ok(Ok(streams))
}
