//! Sums up the recent warnings of loads, by table and code.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use stevedore_state::view::ReadView;
use stevedore_state::warnings::{Warning, after, last_number};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;

/// The warnings of one table with one code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) count: u64,
    pub(crate) first_ms: UnixMillis,
    /// The highest [`Warning::occurrence`].
    pub(crate) occurrence: u64,
    /// The newest one, unless it only stands for omitted ones.
    pub(crate) last: Warning,
    /// The same for each pipe and task.
    pub(crate) last_by_loader: Vec<Warning>,
}

/// Newest first. Reads every warning since that time, so it must not run on an async thread.
pub(crate) fn recent(
    view: &dyn ReadView,
    since_ms: UnixMillis,
    is_wanted: impl Fn(&Warning) -> Result<bool>,
) -> Result<Vec<Summary>> {
    const PAGE: usize = 1_000;
    let mut summaries = BTreeMap::new();
    let mut page = after(view, last_before(view, since_ms)?, PAGE)?;
    while let Some(last) = page.last().map(|last| last.number) {
        for warning in page {
            if !is_wanted(&warning)? {
                continue;
            }
            let summary =
                summaries.entry((warning.table, warning.code.as_str().to_owned())).or_insert_with(|| {
                    Summary {
                        count: 0,
                        first_ms: warning.time_ms,
                        occurrence: 0,
                        last: warning.clone(),
                        last_by_loader: Vec::new(),
                    }
                });
            summary.occurrence = summary.occurrence.max(warning.occurrence());
            summary.count += warning.count();
            if warning.omitted == 0 {
                summary
                    .last_by_loader
                    .retain(|known| (&known.pipe, &known.task) != (&warning.pipe, &warning.task));
                summary.last_by_loader.push(warning.clone());
                summary.last = warning;
            }
        }
        page = after(view, last, PAGE)?;
    }
    let mut summaries: Vec<Summary> = summaries.into_values().collect();
    summaries.sort_by_key(|summary| Reverse(summary.last.number));
    Ok(summaries)
}

/// The number of the last warning before a time, or 0.
fn last_before(view: &dyn ReadView, time_ms: UnixMillis) -> Result<u64> {
    let (mut low, mut high) = (0, last_number(view)?);
    while low < high {
        let middle = u64::midpoint(low, high);
        match after(view, middle, 1)?.pop() {
            Some(next) if next.time_ms < time_ms => low = next.number,
            _ => high = middle,
        }
    }
    Ok(low)
}
