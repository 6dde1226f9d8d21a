//! The tabs of a table or view.

use maud::{Html, html};
use stevedore_engine::monitor::Statement;
use stevedore_engine::monitor::files::FileFilter;
use stevedore_engine::monitor::loads::LoadSearch;
use stevedore_engine::monitor::schemas::SchemaVersion;
use stevedore_problems::ObjectType;
use stevedore_types::Result;

use super::files::file_search;
use super::keyed_tables::{list_card, status_card};
use super::loads::load_table;
use super::pipeline::pipeline_button;
use super::problems::own_problems_card;
use super::table_list::MAX_TABLES;
use super::{PAGE_SIZE, PageResult};
use super::{connect, verify};
use crate::html::format::{bytes, count, label};
use crate::html::layout::{Page, Section};
use crate::html::url::{Url, url};
use crate::html::widgets::{
    badge, code_card, deferred, figures, load_link, number_cell, or_dash, or_error, result_table, table,
    tabs, time,
};
use crate::request::Path;
use crate::resources::tables::TableName;
use crate::resources::tables::{self, Health, MAX_SNAPSHOTS, Snapshot, TableColumn};
use crate::resources::{keyed_tables, problems};
use crate::user::User;

const PREVIEW_ROWS: usize = 50;
const TABS: [(&str, &str); 9] = [
    ("", "Columns"),
    ("rows", "Preview"),
    ("schemas", "Schema history"),
    ("files", "Source files"),
    ("loads", "Loads"),
    ("snapshots", "Snapshots"),
    ("health", "Health"),
    ("verify", "Verify"),
    ("connect", "Connect"),
];

pub(super) async fn show(user: User, here: Url, Path(name): Path<TableName>) -> PageResult {
    let (details, mut all_keyed, problems) = tokio::try_join!(
        tables::get(&user, &name),
        keyed_tables::around(&user, &name),
        problems::around(&user, ObjectType::Table, Some(&name.database), &name.table)
    )?;
    let own_problems = problems::of_object(&problems, ObjectType::Table, Some(&name.database), &name.table);
    let position = all_keyed.iter().position(|keyed| keyed.is_named(&name.database, &name.table));
    let keyed = position.map(|index| all_keyed.remove(index));
    let followers: Vec<_> =
        all_keyed.into_iter().filter(|keyed| keyed.follows(&name.database, &name.table)).collect();
    let view = tables::view_query(&user, &name).await?;
    let tab = tab(&user, &here, &name, &details.columns).await;
    // An external catalog maintains and serves its own tables.
    let choices = TABS
        .into_iter()
        .filter(|(tab, _)| details.summary.is_some() || !matches!(*tab, "health" | "connect"))
        .filter(|(tab, _)| view.is_none() || matches!(*tab, "" | "rows"))
        // Files are loaded into the change table.
        .filter(|(tab, _)| keyed.is_none() || !matches!(*tab, "files" | "loads"));
    let content = html! {
        (own_problems_card(&own_problems))
        @if let Some(summary) = &details.summary {
            @if !summary.comment.is_empty() { p.muted { (summary.comment) } }
            (figures(&[
                ("Rows", count(summary.num_rows.unwrap_or(0))),
                ("Size", bytes(summary.data_size.unwrap_or(0))),
                ("Columns", count(details.columns.len() as u64)),
            ]))
        }
        @if let Some(query) = &view { (code_card("View definition", query)) }
        @if let Some(keyed) = &keyed { (status_card(keyed, &own_problems)) }
        (list_card(followers, &problems, MAX_TABLES))
        (tabs("Table", &url(&["tables", &name.database, &name.table]), "tab", here.get("tab"), &choices.collect::<Vec<_>>()))
        (or_error(tab, |tab| tab))
    };
    let query = url(&["sql"]).with("sql", &format!("SELECT * FROM {} LIMIT 100", name.sql()));
    let is_external = details.summary.is_none() && view.is_none();
    let catalog = name.database.split('.').next().filter(|_| is_external).unwrap_or_default();
    let page = Page::within(Section::TABLES, &name.table).parent(
        &name.database,
        url(&["tables"]).with("catalog", catalog).with("name", &format!("{}.", name.database)),
    );
    Ok(page
        .actions(html! { (pipeline_button(&name.table)) a.button href=(query) { "Query" } })
        .render(&user, content))
}

async fn tab(user: &User, here: &Url, name: &TableName, columns: &[TableColumn]) -> Result<Html> {
    let (database, table) = (Some(name.database.clone()), Some(name.table.clone()));
    let content = match here.get("tab") {
        "files" => {
            let filter = FileFilter { database, table, limit: PAGE_SIZE, ..here.parameters()? };
            return file_search(user, &filter, here).await;
        }
        "rows" => return Ok(deferred(here, "Reading rows…", preview(user, name)).await),
        "schemas" => {
            schema_table(&user.monitor().schema_history(&user.who(), &name.database, &name.table).await?)
        }
        "verify" => return verify::tab(user, name).await,
        "connect" => return Ok(connect::tab(user, name)),
        "loads" => {
            let filter = LoadSearch { database, table, limit: PAGE_SIZE, ..here.parameters()? };
            load_table(&user.monitor().search_loads(&user.who(), filter).await?, here)
        }
        "snapshots" => snapshot_table(&tables::snapshots(user, name).await?),
        "health" => health_facts(&tables::health(user, name).await?),
        _ => column_table(columns),
    };
    Ok(html! { div.card { (content) } })
}

async fn preview(user: &User, name: &TableName) -> Result<Html> {
    let query = Statement::new(format!("SELECT * FROM {} LIMIT {}", name.sql(), PREVIEW_ROWS + 1));
    let rows = user.query(&query, PREVIEW_ROWS).await?;
    Ok(html! { div.card { (result_table(&rows)) } })
}

fn schema_table(versions: &[SchemaVersion]) -> Html {
    table(
        &["Schema", "Changes", "#Oldest snapshot"],
        versions.iter().enumerate(),
        "No schemas.",
        |(index, version)| {
            html! {
                td { "Schema " (version.schema_id) @if index == 0 { " " (badge("current")) } }
                td.text {
                    dl.changes {
                        @for change in &version.changes {
                            dt { @if change.before.is_none() { "Added" } @else if change.after.is_none() { "Dropped" } @else { "Changed" } }
                            dd { code { (change.before.iter().chain(&change.after).cloned().collect::<Vec<_>>().join(" → ")) } }
                        }
                    }
                }
                td.number { (time(version.oldest_snapshot_on)) }
            }
        },
    )
}

fn column_table(columns: &[TableColumn]) -> Html {
    table(&["Column", "Type", "Nullable", "Default", "Comment"], columns, "No columns.", |column| {
        html! {
            td { (column.name) }
            td.text { code { (column.data_type) } }
            td { (label(&column.is_nullable)) }
            td { code { (or_dash(Some(&column.default).filter(|value| *value != "NULL"))) } }
            td.text { (column.comment) }
        }
    })
}

fn health_facts(health: &Health) -> Html {
    html! {
        dl.facts {
            dt { "Maintenance" } dd { @match &health.due { Some(due) => (due), None => { (badge("ok")) " Nothing is due." } } }
            dt { "Data files" } dd { (count(health.files)) }
            dt { "Small files" } dd { (count(health.small_files)) }
            dt { "Delete files" } dd { (count(health.delete_files)) }
            dt { "Snapshots" } dd { (count(health.snapshots)) }
            dt { "Metadata size" } dd { (bytes(health.metadata_bytes)) }
            dt { "Last compaction" } dd { (time(health.last_compacted_on)) }
        }
    }
}

fn snapshot_table(snapshots: &[Snapshot]) -> Html {
    let headings =
        ["Snapshot", "Committed", "Operation", "#Added", "#Deleted", "#Rows", "#Data files", "#Size", "Job"];
    let rows = table(&headings, snapshots, "No snapshots.", |snapshot| {
        html! {
            td { code { (snapshot.snapshot_id) } @if snapshot.is_current { " " (badge("current")) } }
            td { (time(snapshot.timestamp)) }
            td { (label(&snapshot.operation)) }
            @for number in [snapshot.added_rows, snapshot.deleted_rows, snapshot.row_count, snapshot.file_count] {
                (number_cell(number))
            }
            td.number { (or_dash(snapshot.bytes.map(bytes))) }
            td { @for id in snapshot.job_id.iter().flat_map(|ids| ids.split(',')) { div { (load_link(id.trim())) } } }
        }
    });
    html! { (rows) @if snapshots.len() == MAX_SNAPSHOTS { footer { "The newest " (MAX_SNAPSHOTS) " snapshots" } } }
}
