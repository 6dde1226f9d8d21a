//! Runs the loads of several tables at the same time, so that planning and committing one leaves no core idle. They start, and
//! are reported, in order.

use std::collections::BTreeMap;
use std::io::Write;

use futures::future::LocalBoxFuture;
use futures::{StreamExt, stream};
use stevedore_types::Result;

use super::summary::Summary;
use crate::json_output;
use crate::load::{Load, json_fields};
use crate::transcript::Transcript;

const TABLES_AT_ONCE: usize = 4;

/// The name of a table, and its load, which returns the report.
pub(super) type TableLoad<'a> = (String, LocalBoxFuture<'a, Result<String>>);

/// `shared` has the options of all tables.
pub(super) async fn load(
    tables: Vec<TableLoad<'_>>,
    shared: &Load,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    // All tables append their rejected rows to one file.
    let at_once = if shared.rejects.is_some() { 1 } else { TABLES_AT_ONCE };
    let transcripts = Vec::from_iter(tables.iter().map(|_| Transcript::default()));
    let mut loads = Vec::new();
    for (index, ((table, load), transcript)) in tables.into_iter().zip(transcripts.clone()).enumerate() {
        loads.push(async move {
            (index, table, transcript.record(json_output::capture(json_fields(), load)).await)
        });
    }
    let mut loads = stream::iter(loads).buffer_unordered(at_once);
    let (mut summary, mut ended) = (Summary::default(), BTreeMap::new());
    for (next, transcript) in transcripts.iter().enumerate() {
        transcript.release();
        while !ended.contains_key(&next)
            && let Some((index, table, outcome)) = loads.next().await
        {
            ended.insert(index, (table, outcome));
        }
        if let Some((table, (result, fields))) = ended.remove(&next) {
            summary.add(&table, result, fields, out);
        }
    }
    summary.into_result(shared.force)
}
