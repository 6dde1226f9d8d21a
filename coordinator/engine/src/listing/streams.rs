//! Streams as rows, and `stream_status('s')`.

use arrow::array::RecordBatch;
use stevedore_parser::ast::{FunctionArg, ObjectRef, TableFunction};
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, streams};
use stevedore_types::Result;

use super::Listings;
use super::like::Like;
use crate::columns::statements::SHOW_STREAMS;
use crate::columns::system::{CATALOG, STATUS};
use crate::execution::Execution;
use crate::history::streams::{StreamStatus, unreadable};
use crate::names::{existing_database, require_stream};
use crate::results::Value;
use crate::rows::RowBuffer;
use crate::session::handle::StatementHandle;

impl StreamStatus {
    fn display_row(&self, database: &str) -> Vec<Value> {
        let stream = &self.stream;
        vec![
            stream.created_on_ms.into(),
            stream.name.as_str().into(),
            database.into(),
            CATALOG.into(),
            self.table_on.clone().into(),
            stream.owner.as_str().into(),
            stream.comment.as_str().into(),
            self.mode().into(),
            self.invalid_reason().into(),
            (self.lag().rows > 0).into(),
        ]
    }

    fn system_row(&self, database: &str) -> Vec<Value> {
        let stream = &self.stream;
        let offset = stream.offset.zip(self.metadata.as_ref());
        let offset = offset.and_then(|(id, metadata)| metadata.snapshot_by_id(id));
        let version = offset.and_then(|snapshot| u64::try_from(snapshot.sequence_number()).ok());
        let lag = self.lag();
        vec![
            CATALOG.into(),
            database.into(),
            stream.name.as_str().into(),
            stream.id.0.into(),
            stream.created_on_ms.into(),
            stream.updated_on_ms.into(),
            self.mode().into(),
            stream.comment.as_str().into(),
            self.table_on.clone().into(),
            stream.table.0.into(),
            version.into(),
            offset.map(|snapshot| snapshot.manifest_list().to_owned()).into(),
            self.invalid_reason().into(),
            (lag.rows > 0).into(),
            stream.owner.as_str().into(),
            lag.snapshots.into(),
            lag.files.into(),
            lag.rows.into(),
        ]
    }
}

impl Listings {
    pub(crate) async fn stream_status(
        &self,
        view: &dyn ReadView,
        handle: &StatementHandle,
        function: &TableFunction,
    ) -> Result<Vec<RecordBatch>> {
        let name =
            function.arguments.first().and_then(|(_, name)| FunctionArg::text(name)).unwrap_or_default();
        let stream = stevedore_parser::parse_table_name(name)?;
        let (database, stream) = require_stream(view, handle, &stream)?;
        let standing = self.history.status_of_stream(view, stream, handle.transaction_id()).await?;
        let has_data = standing.lag().rows > 0;
        if let Err(why) = &standing.behind {
            return Err(unreadable(&database, &standing.stream.name, why));
        }
        let mut rows = RowBuffer::new(STATUS, 1);
        rows.push(vec![has_data.into()])?;
        rows.finish()
    }

    pub(crate) async fn show_streams(
        &self,
        handle: &StatementHandle,
        database: Option<&str>,
        like: Option<&str>,
    ) -> Result<Execution> {
        let view = self.access.seen(&handle.who).await?;
        let name = database.unwrap_or(&handle.database);
        existing_database(&*view, name)?;
        let like = Like::new(like)?;
        let rows = self.stream_listing(&*view, name, |stream| like.matches(stream)).await?;
        Execution::rows(SHOW_STREAMS, &rows)
    }

    pub(crate) async fn desc_stream(
        &self,
        handle: &StatementHandle,
        stream: &ObjectRef,
    ) -> Result<Execution> {
        let view = self.context.replica.read().await?;
        let (database, stream) = require_stream(&*view, handle, stream)?;
        let rows = self.stream_listing(&*view, &database, |name| name == stream.name).await?;
        Execution::rows(SHOW_STREAMS, &rows)
    }

    async fn listed_status(&self, view: &dyn ReadView, stream: streams::Stream) -> Result<StreamStatus> {
        let status = self.read_isolated(|| self.history.status_of_stream(view, stream.clone(), None)).await?;
        status.or_else(|_| StreamStatus::of_damaged_table(view, stream))
    }

    /// The rows of SHOW STREAMS and DESC STREAM.
    async fn stream_listing(
        &self,
        view: &dyn ReadView,
        database: &str,
        matches: impl Fn(&str) -> bool,
    ) -> Result<Vec<Vec<Value>>> {
        let Some(found) = catalog::database(view, database)? else { return Ok(Vec::new()) };
        let mut rows = Vec::new();
        for stream in streams::streams_of(view, found.id)? {
            if matches(&stream.name) {
                rows.push(self.listed_status(view, stream).await?.display_row(database));
            }
        }
        Ok(rows)
    }

    /// The rows of `system.streams`.
    pub(crate) async fn stream_rows(&self, view: &dyn ReadView) -> Result<Vec<Vec<Value>>> {
        let mut rows = Vec::new();
        for database in catalog::databases(view)? {
            for stream in streams::streams_of(view, database.id)? {
                rows.push(self.listed_status(view, stream).await?.system_row(&database.name));
            }
        }
        Ok(rows)
    }
}
