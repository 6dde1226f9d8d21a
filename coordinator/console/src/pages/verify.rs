//! A table's tab that compares it with a stage.

use maud::{Html, html};
use stevedore_engine::monitor::loads::LoadSearch;
use stevedore_parser::quote::split_quoted_stage;
use stevedore_types::Result;

use crate::html::format::counted;
use crate::html::layout::{Document, Page, Section};
use crate::html::url::url;
use crate::html::widgets::{badge, card_with, number_cell, or_error, select_field, table, text_field};
use crate::request::{Form, Path};
use crate::resources::corrections::{Verification, Verify, is_difference};
use crate::resources::tables::TableName;
use crate::resources::{keyed_tables, stages};
use crate::user::User;

pub(super) async fn tab(user: &User, name: &TableName) -> Result<Html> {
    let changes = change_table(user, name).await?;
    let (stage, path) = last_source(user, changes.as_ref().unwrap_or(name)).await?.unwrap_or_default();
    let stages = stages::list(user).await?;
    let stages =
        stages.iter().map(|stage| stage.name.as_str()).chain(["~"]).map(|name| (name, format!("@{name}")));
    Ok(html! {
        @if let Some(changes) = &changes {
            p.muted { "The files are compared with the change table " (changes.database) "." (changes.table) "." }
        }
        form.fields method="post" action=(url(&["tables", &name.database, &name.table, "verify"])) {
            (select_field("Stage", "stage", &stage, stages))
            (text_field("Path", "path", &path, "The whole stage"))
            (text_field("Pattern", "pattern", "", "All files"))
            button.primary { "Verify" }
        }
        div #result aria-live="polite" {
            p.muted { "VERIFY compares the files of a stage with the table's rows. It changes nothing." }
        }
    })
}

/// `None` unless the table is keyed.
async fn change_table(user: &User, name: &TableName) -> Result<Option<TableName>> {
    let all = keyed_tables::around(user, name).await?;
    let keyed = all.into_iter().find(|keyed| keyed.is_named(&name.database, &name.table));
    Ok(keyed
        .and_then(|keyed| Some(TableName { database: keyed.change_database?, table: keyed.change_table })))
}

/// The stage and the path from which the table was last loaded.
async fn last_source(user: &User, name: &TableName) -> Result<Option<(String, String)>> {
    let (database, table) = (Some(name.database.clone()), Some(name.table.clone()));
    let filter = LoadSearch { database, table, limit: Some(10), ..LoadSearch::default() };
    let loads = user.monitor().search_loads(&user.who(), filter).await?.loads;
    Ok(loads.iter().find_map(|load| {
        let source = load.source.as_deref()?;
        let plain = source.strip_prefix('@')?;
        let (stage, path) = plain.split_once('/').unwrap_or((plain, ""));
        let (stage, path) = split_quoted_stage(source).unwrap_or_else(|| (stage.to_lowercase(), path));
        Some((stage, path.to_owned()))
    }))
}

/// This is a POST although it changes nothing, because it can read every file of a stage.
pub(super) async fn run(user: User, Path(name): Path<TableName>, Form(verify): Form<Verify>) -> Document {
    let result = or_error(verify.run(&user, &name).await, |verification| summary(&verification));
    Page::within(Section::TABLES, &name.table)
        .render(&user, html! { div #result aria-live="polite" { (result) } })
}

fn summary(Verification { counts, differences }: &Verification) -> Html {
    let totals =
        html! { @for (status, files) in counts { span { (badge(status)) " " (counted(*files, "file")) } } };
    let different: u64 =
        counts.iter().filter(|(status, _)| is_difference(status)).map(|(_, files)| files).sum();
    let if_empty = if counts.is_empty() {
        "There are no files at this location."
    } else {
        "The table has the rows of every file."
    };
    let rows = table(
        &["File", "Finding", "#Loaded", "#Rejected", "#In the table"],
        differences,
        if_empty,
        |file| {
            html! {
                td.text { (file.file) }
                td { (badge(&file.status)) }
                @for number in [file.rows_loaded, file.rows_rejected, file.rows_in_table] { (number_cell(number)) }
            }
        },
    );
    let content = html! {
        (rows)
        @if different > differences.len() as u64 { footer { "The first " (differences.len()) " differences" } }
    };
    card_with("Verification", totals, content)
}
