//! Receives the bad rows of the expression that this thread is evaluating.
//!
//! It is thread-local because DataFusion passes no context to a function. An evaluation never yields or leaves its thread.

use std::cell::RefCell;

use arrow::buffer::ScalarBuffer;
use stevedore_decode::fault::Fault;
use stevedore_types::{Error, Result};

use super::{Cause, is_fatal};

thread_local! {
    static CURRENT: RefCell<Option<Collector>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct Collector {
    batch_rows: usize,
    /// Within a branch, the rows of the batch that take it.
    selection: Option<ScalarBuffer<u32>>,
    /// For each row of the batch. Empty until one fails.
    has_failed: Vec<bool>,
    errors: Vec<(usize, Cause)>,
}

/// Reports that a function fails for `row` of its `rows` rows. The function then continues, with NULL for that row.
///
/// `row` must index an argument, and not the elements or the dictionary of one.
///
/// # Errors
/// Returns the error if it must fail the whole call, as in a query or for a constant.
pub fn report(row: usize, rows: usize, error: impl FnOnce() -> Error) -> Result<()> {
    match error() {
        error if is_fatal(&error) => Err(error),
        error => record(row, rows, Cause::Other(error)),
    }
}

/// Like [`report`], for the rejects of a cast.
pub(crate) fn report_casts(rejects: Vec<(usize, Fault)>, rows: usize) -> Result<()> {
    rejects.into_iter().try_for_each(|(row, fault)| record(row, rows, Cause::Cast(fault)))
}

fn record(row: usize, rows: usize, cause: Cause) -> Result<()> {
    CURRENT.with_borrow_mut(|current| match current {
        Some(collector) if row < rows && rows == collector.selected_rows() => {
            collector.add(row, cause);
            Ok(())
        }
        _ => Err(cause.into_error()),
    })
}

impl Collector {
    fn selected_rows(&self) -> usize {
        self.selection.as_ref().map_or(self.batch_rows, |selection| selection.len())
    }

    fn add(&mut self, row: usize, cause: Cause) {
        let row = self.selection.as_ref().map_or(row, |selection| selection[row] as usize);
        self.has_failed.resize(self.batch_rows, false);
        if !std::mem::replace(&mut self.has_failed[row], true) {
            self.errors.push((row, cause));
        }
    }
}

/// Restores the previous collector, even after a panic. A stale one would swallow the errors of a later query.
struct Restore(Option<Collector>);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

/// Also returns the first error that was reported for each row, ordered by row.
pub(super) fn collect<T>(batch_rows: usize, evaluate: impl FnOnce() -> T) -> (T, Vec<(usize, Cause)>) {
    let _outer = Restore(CURRENT.replace(Some(Collector { batch_rows, ..Collector::default() })));
    let result = evaluate();
    let mut errors = CURRENT.take().unwrap_or_default().errors;
    errors.sort_by_key(|(row, _)| *row);
    (result, errors)
}

/// Makes every report fail its call.
pub fn without_reports<T>(evaluate: impl FnOnce() -> T) -> T {
    let _outer = Restore(CURRENT.take());
    evaluate()
}

/// Attributes reports to these rows of the batch.
pub(super) fn selecting<T>(rows: ScalarBuffer<u32>, evaluate: impl FnOnce() -> T) -> T {
    let select =
        |rows| CURRENT.with_borrow_mut(|current| std::mem::replace(&mut current.as_mut()?.selection, rows));
    let outer = select(Some(rows));
    let result = evaluate();
    select(outer);
    result
}
