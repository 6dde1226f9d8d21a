//! The rows of a system table or history function, which are built only as far as they are read.

use arrow::array::RecordBatch;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use stevedore_bind::results::{ColumnKind, Columns, Value};
use stevedore_bind::rows::{MAX_BYTES, MAX_ROWS, RowBuffer};
use stevedore_parser::ColumnValues;
use stevedore_types::{Error, Result};

pub(crate) type Row = Vec<Value>;
pub(crate) type RowStream<'a> = BoxStream<'a, Result<Row>>;

/// A limit that the user has not asked for. It counts only the rows that meet the query's conditions, and reaching it is reported.
#[derive(Clone, Copy)]
pub(crate) struct DefaultLimit {
    pub(crate) rows: usize,
    /// What the rows are, such as `100 runs`.
    pub(crate) description: &'static str,
    pub(crate) remedy: &'static str,
}

pub(crate) struct Scan<'a> {
    name: String,
    pub(crate) columns: Columns,
    pub(crate) default_limit: Option<DefaultLimit>,
    rows: RowStream<'a>,
    /// The row that did not fit in the last page.
    next_row: Option<Row>,
}

impl<'a> Scan<'a> {
    /// Skips the rows that lack the `wanted` values, so a source needs to apply these only where that saves work.
    pub(crate) fn new(name: &str, columns: Columns, wanted: &'a ColumnValues, rows: RowStream<'a>) -> Self {
        let mut checks = Vec::new();
        for (index, (column, kind)) in columns.iter().enumerate() {
            if let (ColumnKind::Text, Some(values)) = (kind, wanted.get(column)) {
                checks.push((index, values));
            }
        }
        let rows = rows.try_filter(move |row| {
            let is_wanted = checks.iter().all(
                |(index, values)| matches!(row.get(*index), Some(Value::Text(text)) if values.contains(text)),
            );
            std::future::ready(is_wanted)
        });
        Self {
            name: name.to_owned(),
            columns,
            default_limit: None,
            rows: rows.fuse().boxed(),
            next_row: None,
        }
    }

    /// Returns at most `max_rows` rows, and no more than one statement may read.
    pub(crate) async fn next_page(&mut self, max_rows: usize) -> Result<Vec<RecordBatch>> {
        let mut page = RowBuffer::new(self.columns, max_rows.min(MAX_ROWS));
        if let Some(row) = self.next_row.take()
            && !page.push(row)?
        {
            return Err(self.too_long());
        }
        while let Some(row) = self.rows.try_next().await? {
            if !page.has_room_for(&row) {
                self.next_row = Some(row);
                break;
            }
            page.push(row)?;
        }
        page.finish()
    }

    /// Whether rows follow the page that was returned last.
    pub(crate) fn has_more(&self) -> bool {
        self.next_row.is_some()
    }

    /// All rows up to the default limit, for a reader that has no worker.
    pub(crate) async fn read_all(mut self) -> Result<Vec<RecordBatch>> {
        let page = self.next_page(self.default_limit.map_or(MAX_ROWS, |limit| limit.rows)).await?;
        if self.has_more() && self.default_limit.is_none() {
            return Err(self.too_long());
        }
        Ok(page)
    }

    pub(crate) fn too_long(&self) -> Error {
        let mib = MAX_BYTES >> 20;
        Error::exhausted(format!("the query reads more than {MAX_ROWS} rows or {mib} MiB of {}", self.name))
            .hint("add WHERE or LIMIT to each SELECT that reads it; in a join, compare its own columns with constants")
    }
}

pub(super) fn stream_of(rows: Vec<Row>) -> RowStream<'static> {
    futures::stream::iter(rows.into_iter().map(Ok)).boxed()
}

/// The items of successive steps, until one returns `None`. Other tasks run between steps.
pub(super) fn stepwise<'a, T: Send + 'a>(
    step: impl FnMut() -> Result<Option<Vec<T>>> + Send + 'a,
) -> BoxStream<'a, Result<T>> {
    let steps = futures::stream::try_unfold(step, |mut step| async move {
        tokio::task::yield_now().await;
        let items = step()?;
        Ok::<_, Error>(items.map(|items| (items, step)))
    });
    steps.map_ok(|items| futures::stream::iter(items.into_iter().map(Ok::<T, Error>))).try_flatten().boxed()
}
