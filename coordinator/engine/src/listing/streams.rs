//! Streams as rows, and `stream_status('s')`.

use arrow::array::RecordBatch;
use stevedore_bind::columns::statements::SHOW_STREAMS;
use stevedore_bind::columns::system::{CATALOG, STATUS};
use stevedore_bind::execution::Execution;
use stevedore_bind::names::{existing_database, require_stream};
use stevedore_bind::results::Value;
use stevedore_bind::rows::RowBuffer;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{FunctionArg, ObjectRef, TableFunction};
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, streams};
use stevedore_types::Result;

use super::Listings;
use super::like::Like;
use super::lookup::Lookup;
use crate::history::stream_summaries::{StreamSummary, SummaryDetail};
use crate::history::streams::unreadable;

struct ListedStream {
    stream: streams::Stream,
    /// `database.table`; `None` if the table no longer exists.
    table_on: Option<String>,
    summary: StreamSummary,
    /// Empty if the stream can be read.
    invalid_reason: String,
}

impl ListedStream {
    fn mode(&self) -> &'static str {
        if self.stream.append_only { "append_only" } else { "standard" }
    }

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
            self.invalid_reason.as_str().into(),
            (self.summary.lag.rows > 0).into(),
        ]
    }

    fn system_row(&self, database: &str) -> Vec<Value> {
        let stream = &self.stream;
        let lag = self.summary.lag;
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
            self.summary.offset_sequence_number.into(),
            self.summary.offset_manifest_list.clone().into(),
            self.invalid_reason.as_str().into(),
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

    /// `databases` are those that the user can see.
    async fn listed_stream(
        &self,
        view: &dyn ReadView,
        databases: &[catalog::Database],
        stream: streams::Stream,
        detail: SummaryDetail,
    ) -> Result<ListedStream> {
        let summary = self.read_isolated(|| self.history.stream_summary(view, &stream, detail)).await?;
        let summary = summary.unwrap_or_else(|_| {
            StreamSummary::unreadable("its table cannot be read; see system.table_health")
        });
        let invalid_reason =
            summary.invalid_reason(self.context.replica.now_ms()).unwrap_or_default().to_owned();
        let table = catalog::table_by_id(view, stream.table)?.filter(|table| table.dropped_on_ms.is_none());
        let table_on = table.and_then(|table| {
            let database = databases.iter().find(|database| database.id == table.database)?;
            Some(format!("{}.{}", database.name, table.name))
        });
        Ok(ListedStream { stream, table_on, summary, invalid_reason })
    }

    /// The rows of SHOW STREAMS and DESC STREAM.
    async fn stream_listing(
        &self,
        view: &dyn ReadView,
        database: &str,
        matches: impl Fn(&str) -> bool,
    ) -> Result<Vec<Vec<Value>>> {
        let Some(found) = catalog::database(view, database)? else { return Ok(Vec::new()) };
        let databases = catalog::databases(view)?;
        let mut rows = Vec::new();
        for stream in streams::streams_of(view, found.id)? {
            if matches(&stream.name) {
                let listed = self.listed_stream(view, &databases, stream, SummaryDetail::WithOffset).await?;
                rows.push(listed.display_row(database));
            }
        }
        Ok(rows)
    }

    /// The rows of `system.streams`.
    pub(crate) async fn stream_rows(
        &self,
        view: &dyn ReadView,
        lookup: Lookup<'_>,
        detail: SummaryDetail,
    ) -> Result<Vec<Vec<Value>>> {
        let databases = catalog::databases(view)?;
        let mut rows = Vec::new();
        for (database, stream) in lookup.streams(view)? {
            rows.push(self.listed_stream(view, &databases, stream, detail).await?.system_row(&database));
        }
        Ok(rows)
    }
}
