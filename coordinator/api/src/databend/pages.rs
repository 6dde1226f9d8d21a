//! One statement and its result, page by page.
//!
//! Rows are pulled from the engine only while the client requests a page. So a result holds only the rest of one batch and its
//! last page, which the client may request again. A result must never end early without an error.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arrow::array::{Array, RecordBatch};
use arrow::datatypes::{Fields, SchemaRef};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use serde_json::{Value, json};
use stevedore_bind::execution::Execution;
use stevedore_engine::Engine;
use stevedore_types::{Error, Result};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::arrow_body::{self, ARROW, ARROW_RESULT_VERSION};
use super::errors::ApiError;
use super::statement::Statement;
use super::texts::TextStyle;
use super::types::{sent_field, type_name};
use crate::http::{Call, JSON, task_failed};

/// A page is full once its values take this many bytes as Arrow arrays.
const PAGE_BYTES: usize = 4 << 20;

/// The client's paging options.
pub(super) struct Paging {
    /// After this time, a page is sent with the rows available so far.
    pub(super) wait: Duration,
    pub(super) rows: usize,
    pub(super) as_arrow: bool,
}

#[derive(Clone)]
pub(super) struct Page {
    pub(super) content_type: &'static str,
    pub(super) body: Bytes,
}

pub(super) struct Query {
    id: String,
    node_id: String,
    session_id: String,
    /// The engine's id for the statement. The same statement under the same query id gets the same one.
    pub(super) run: Uuid,
    pub(super) timeout: Duration,
    paging: Paging,
    style: TextStyle,
    started: Instant,
    columns_ahead: Arc<OnceLock<SchemaRef>>,
    killed: CancellationToken,
    pub(super) abandoned: CancellationToken,
    /// Readable while a page is being built.
    progress: parking_lot::Mutex<Progress>,
    reader: tokio::sync::Mutex<Reader>,
}

#[derive(Default)]
struct Progress {
    columns: Fields,
    affected: Option<i64>,
    rows: usize,
    bytes: usize,
    end: Option<Result<()>>,
    /// The size of the final page, once it is built.
    final_page_bytes: Option<usize>,
}

struct Reader {
    source: PageSource,
    next_number: u64,
    last_page: Option<Page>,
}

enum PageSource {
    Starting(JoinHandle<(Statement, Result<Execution>)>),
    Reading(Box<PageRows>),
    Ended,
}

struct PageRows {
    statement: Statement,
    batches: BoxStream<'static, Result<RecordBatch>>,
    /// The rows that did not fit in the last page, and their mean size in bytes.
    rest: Option<(RecordBatch, usize)>,
}

/// The contents of a page.
#[derive(Default)]
struct Content {
    batches: Vec<RecordBatch>,
    rows: usize,
    bytes: usize,
    session: Option<Value>,
    warnings: Vec<String>,
}

impl PageRows {
    /// Adds rows until the page is full or the deadline passes. Returns true if there are no more rows.
    async fn fill(&mut self, content: &mut Content, most_rows: usize, deadline: Instant) -> Result<bool> {
        while content.rows < most_rows && content.bytes < PAGE_BYTES {
            let (batch, row_bytes) = match self.rest.take() {
                Some(rest) => rest,
                None => match timeout_at(deadline, self.batches.next()).await {
                    Ok(Some(batch)) => with_row_size(batch?)?,
                    Ok(None) => return Ok(true),
                    Err(_) => break,
                },
            };
            let room = (most_rows - content.rows).min((PAGE_BYTES - content.bytes).div_ceil(row_bytes));
            let taken = room.min(batch.num_rows());
            if taken < batch.num_rows() {
                self.rest = Some((batch.slice(taken, batch.num_rows() - taken), row_bytes));
            }
            content.batches.push(batch.slice(0, taken));
            content.rows += taken;
            content.bytes += taken * row_bytes;
        }
        Ok(false)
    }
}

fn with_row_size(batch: RecordBatch) -> Result<(RecordBatch, usize)> {
    let mut bytes = 0;
    for column in batch.columns() {
        bytes += column.to_data().get_slice_memory_size()?;
    }
    // NULLs and booleans take almost no space in Arrow, but several bytes as text.
    let row_bytes = (bytes / batch.num_rows().max(1)).max(batch.num_columns()).max(1);
    Ok((batch, row_bytes))
}

impl Query {
    pub(super) fn start(
        call: &Call,
        id: String,
        node_id: String,
        mut statement: Statement,
        paging: Paging,
    ) -> Self {
        let (killed, abandoned) = (CancellationToken::new(), CancellationToken::new());
        let session = &statement.session;
        Self {
            id,
            node_id,
            session_id: session.id.clone(),
            run: statement.handle.id,
            timeout: session.result_timeout,
            paging,
            style: TextStyle { timezone: session.timezone(), null_as_text: session.null_as_text },
            started: Instant::now(),
            columns_ahead: statement.columns_ahead.clone(),
            killed: killed.clone(),
            abandoned: abandoned.clone(),
            progress: parking_lot::Mutex::default(),
            reader: tokio::sync::Mutex::new(Reader {
                source: PageSource::Starting(call.spawn(async move {
                    let execution = statement.run(&killed, &abandoned).await;
                    (statement, execution)
                })),
                next_number: 0,
                last_page: None,
            }),
        }
    }

    /// The bytes still retained for a finished result.
    pub(super) fn final_page_bytes(&self) -> Option<usize> {
        self.progress.lock().final_page_bytes
    }

    /// Whether the query failed in a way that a retry may fix.
    pub(super) fn may_run_again(&self) -> bool {
        matches!(&self.progress.lock().end, Some(Err(error)) if error.is_transient())
    }

    pub(super) fn is_being_read(&self) -> bool {
        self.reader.try_lock().is_err()
    }

    /// Returns the next page, or the last one again. Run it as a task: it would lose rows if dropped halfway.
    pub(super) async fn page(self: Arc<Self>, number: u64) -> Result<Page> {
        let mut reader = self.reader.lock().await;
        if let Some(page) = reader.last_page.as_ref().filter(|_| reader.next_number - 1 == number) {
            return Ok(page.clone());
        }
        if number != reader.next_number || matches!(reader.source, PageSource::Ended) {
            return Err(Error::not_found(format!("page {number} of query {} is not available", self.id))
                .hint("follow next_uri; only the latest page can be fetched again"));
        }
        reader.last_page = None;
        let mut content = Content::default();
        let end = match self.read(&mut reader.source, &mut content).await {
            Ok(is_last) => is_last.then_some(Ok(())),
            Err(error) => Some(Err(error)),
        };
        {
            let mut progress = self.progress.lock();
            progress.rows += content.rows;
            progress.bytes += content.bytes;
            progress.end = end;
        }
        let query = self.clone();
        let encoded = spawn_blocking(move || query.encode(number, content)).await.map_err(task_failed);
        let page = encoded.flatten().unwrap_or_else(|error| {
            self.progress.lock().end = Some(Err(error));
            Page { content_type: JSON, body: self.summary().to_string().into() }
        });
        reader.next_number += 1;
        reader.last_page = Some(page.clone());
        let mut progress = self.progress.lock();
        if progress.end.is_some() {
            progress.final_page_bytes = Some(page.body.len());
            reader.source = PageSource::Ended;
        }
        Ok(page)
    }

    /// Returns true if the result has ended.
    async fn read(&self, source: &mut PageSource, content: &mut Content) -> Result<bool> {
        let deadline = Instant::now() + self.paging.wait;
        if let PageSource::Starting(task) = source {
            let sent = |schema: &SchemaRef| {
                schema.fields().iter().map(|field| sent_field(field)).collect::<Fields>()
            };
            let Ok(started) = timeout_at(deadline, task).await else {
                self.progress.lock().columns = self.columns_ahead.get().map(sent).unwrap_or_default();
                return Ok(false);
            };
            let (mut statement, execution) = started.map_err(task_failed)?;
            let has_columns = execution.as_ref().is_ok_and(|execution| !execution.schema.fields().is_empty());
            // Later pages carry no session, since it would undo statements that the client has run in the meantime.
            content.session = statement.session_to_send(has_columns).await;
            content.warnings = std::mem::take(&mut statement.warnings);
            let Execution { schema, batches, affected, session_change: _ } = execution?;
            let mut progress = self.progress.lock();
            let announced = std::mem::replace(&mut progress.columns, sent(&schema));
            // Drivers would decode the rows with the types that were reported first.
            let types =
                |fields: &Fields| fields.iter().map(|field| field.data_type().clone()).collect::<Vec<_>>();
            if affected.is_none() && !announced.is_empty() && types(&announced) != types(&progress.columns) {
                return Err(
                    Error::conflict("the columns of the query changed while it ran").hint("run it again")
                );
            }
            progress.affected = affected;
            *source = PageSource::Reading(Box::new(PageRows { statement, batches, rest: None }));
        }
        let PageSource::Reading(rows) = source else { return Ok(true) };
        let filled = rows.fill(content, self.paging.rows, deadline).await;
        if filled == Ok(true) {
            content.warnings.extend(rows.statement.notes().await);
        }
        if filled.is_err() && rows.statement.handle.transaction.is_some() {
            content.session = rows.statement.session_to_send(false).await;
        }
        filled
    }

    fn encode(&self, number: u64, content: Content) -> Result<Page> {
        let mut head = self.summary();
        let (columns, is_change, is_last) = {
            let progress = self.progress.lock();
            (progress.columns.clone(), progress.affected.is_some(), progress.end.is_some())
        };
        head["session"] = content.session.into();
        head["warnings"] = content.warnings.into();
        if !is_last {
            head["next_uri"] = format!("/v1/query/{}/page/{}", self.id, number + 1).into();
        }
        // Drivers read the count of changed rows only from pages whose `data` has rows.
        if self.paging.as_arrow && !is_change && content.rows > 0 {
            let body = arrow_body::encode(&head, &columns, &content.batches)?;
            return Ok(Page { content_type: ARROW, body: body.into() });
        }
        Ok(Page { content_type: JSON, body: self.style.encode(head, &columns, &content.batches)?.into() })
    }

    /// A response without rows and without a next page.
    pub(super) fn summary(&self) -> Value {
        let progress = self.progress.lock();
        let (state, error) = match &progress.end {
            None => ("Running", None),
            Some(Ok(())) => ("Succeeded", None),
            Some(Err(error)) => ("Failed", Some(ApiError::from(error.clone()).field())),
        };
        let schema =
            progress.columns.iter().map(|field| json!({"name": field.name(), "type": type_name(field)}));
        let mut settings = json!({"timezone": self.style.timezone.to_string()});
        if self.paging.as_arrow {
            settings["arrow_result_version"] = ARROW_RESULT_VERSION.into();
        }
        let uri = format!("/v1/query/{}", self.id);
        json!({
            "id": self.id,
            "node_id": self.node_id,
            "session_id": self.session_id,
            "schema": Value::from_iter(schema),
            "data": [],
            "state": state,
            "error": error,
            "affect": null,
            "settings": settings,
            "stats": {
                "running_time_ms": self.started.elapsed().as_secs_f64() * 1e3,
                "scan_progress": {"rows": 0, "bytes": 0},
                "write_progress": {"rows": progress.affected.unwrap_or(0), "bytes": 0},
                "result_progress": {"rows": progress.rows, "bytes": progress.bytes},
            },
            "result_timeout_secs": self.timeout.as_secs(),
            "next_uri": null,
            "stats_uri": uri,
            "final_uri": format!("{uri}/final"),
            "kill_uri": format!("{uri}/kill"),
        })
    }

    /// Cancels the query unless it has finished; the next page reports the outcome. Run it as a task.
    pub(super) async fn kill(self: Arc<Self>, engine: Arc<Engine>, call: Call) -> Result<()> {
        if !engine.cancel(self.run, &call.caller.who()).await? {
            self.killed.cancel();
            return Ok(());
        }
        // The worker is released only after the engine's error has been read.
        if let PageSource::Reading(rows) = &mut self.reader.lock().await.source {
            let error = rows.batches.next().await.and_then(Result::err);
            let error = error.unwrap_or_else(|| Error::cancelled("the query was cancelled"));
            rows.batches = futures::stream::iter([Err(error)]).boxed();
            rows.rest = None;
        }
        Ok(())
    }
}
