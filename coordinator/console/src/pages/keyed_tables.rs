//! The status of keyed tables, on the overview and on the pages of tables.

use std::cmp::Reverse;

use maud::{Markup, html};

use crate::html::format::{count, seconds};
use crate::html::widgets::{badge, card_with, number_cell, or_dash, table, table_link, time, warnings};
use crate::resources::keyed_tables::KeyedTable;

/// Lists at most `limit` tables, those that need attention first. Renders nothing if there are none.
pub(super) fn list_card<'a>(tables: impl IntoIterator<Item = &'a KeyedTable>, limit: usize) -> Markup {
    let mut tables = Vec::from_iter(tables);
    let total = tables.len();
    // By minutes, so that the rows do not move with every refresh.
    tables.sort_by_key(|keyed| Reverse((keyed.error.is_some(), keyed.lag_seconds / 60)));
    tables.truncate(limit);
    let rows =
        table(&["Table", "Status", "Change table", "#Lag", "#Rows", "#Last refresh"], tables, "", |keyed| {
            html! {
                td { (table_link(Some(&keyed.database), Some(&keyed.name))) }
                td { (badge(&keyed.state)) }
                td { (change_table_link(keyed)) }
                td.number { (lag(keyed)) }
                (number_cell(keyed.num_rows))
                td.number { (time(keyed.last_refresh_on)) }
            }
        });
    let tools = html! { @if total > limit { a href="/sql?sql=SELECT+*+FROM+system.keyed_tables" { "View all " (total) } } };
    html! { @if total > 0 { (card_with("Keyed tables", tools, rows)) } }
}

pub(super) fn status_card(keyed: &KeyedTable) -> Markup {
    let facts = html! {
        dl.facts {
            dt { "Change table" } dd { (change_table_link(keyed)) }
            dt { "Lag" } dd { (lag(keyed)) }
            dt { "Maximum delay" } dd { (keyed.max_delay) }
            dt { "Last refresh" } dd { (time(keyed.last_refresh_on)) }
            dt { "Refreshes" } dd { (count(keyed.refreshes)) " committed, " (count(keyed.failed_refreshes)) " failed" }
            dt { "Rows changed" } dd {
                (count(keyed.rows_inserted)) " inserted, " (count(keyed.rows_updated)) " updated, "
                (count(keyed.rows_deleted)) " deleted"
            }
            @if let Some(retention) = &keyed.change_retention { dt { "Change retention" } dd { (retention) } }
            @if let Some(sealed) = keyed.sealed_through { dt { "Sealed through" } dd { (time(sealed)) } }
        }
    };
    html! {
        (warnings(keyed.error.iter().map(|error| format!("The table cannot be refreshed: {error}"))))
        (warnings(keyed.retention_error.iter().map(|error| format!("CHANGE_RETENTION deletes no rows: {error}"))))
        (card_with("Keyed table", badge(&keyed.state), facts))
    }
}

fn change_table_link(keyed: &KeyedTable) -> Markup {
    table_link(keyed.change_database.as_deref(), Some(&keyed.change_table))
}

fn lag(keyed: &KeyedTable) -> Markup {
    or_dash((keyed.lag_seconds > 0).then(|| seconds(keyed.lag_seconds)))
}
