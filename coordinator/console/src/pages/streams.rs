//! Streams and their lag.

use maud::html;

use super::{PageResult, REFRESH_SECONDS};
use crate::html::format::label;
use crate::html::layout::{Page, Section};
use crate::html::widgets::{badge, number_cell, table, table_link, time};
use crate::resources::streams;
use crate::user::User;

pub(super) async fn list(user: User) -> PageResult {
    let streams = streams::list(&user).await?;
    let headings = ["Stream", "State", "Table", "Mode", "#Rows behind", "#Snapshots behind", "Offset moved"];
    let rows = table(
        &headings,
        &streams,
        "No streams. CREATE STREAM tracks the new rows of a table.",
        |stream| {
            let reason = stream.invalid_reason.as_deref().unwrap_or_default();
            let (database, name) = stream.table_name.as_deref().and_then(|name| name.split_once('.')).unzip();
            html! {
                td.text { @if stream.database != "default" { (stream.database) "." } (stream.name) small { (reason) } }
                td { (badge(stream.state())) }
                td { (table_link(database, name)) }
                td { (label(&stream.mode)) }
                (number_cell(stream.lag_rows))
                (number_cell(stream.lag_snapshots))
                td { (time(stream.updated_on)) }
            }
        },
    );
    Ok(Page::of(Section::STREAMS).refresh(REFRESH_SECONDS).render(&user, html! { div.card { (rows) } }))
}
