//! The tables and views of the cluster, and the tables of external catalogs.

use maud::{Markup, html};
use stevedore_coordinator::engine::VIEW;
use stevedore_types::Result;

use super::PageResult;
use crate::html::format::bytes;
use crate::html::layout::{Page, Section};
use crate::html::url::{Url, url};
use crate::html::widgets::{
    badge, deferred, hidden_fields, number_cell, or_dash, table, tabs, text_field, time, warnings,
};
use crate::resources::{keyed_tables, tables};
use crate::user::User;

pub(super) const MAX_TABLES: usize = 200;

pub(super) async fn show(user: User, here: Url) -> PageResult {
    let catalogs = user.monitor().catalog_names(&user.who()).await?;
    let wanted = here.get("name").to_lowercase();
    let result = match here.get("catalog") {
        "" => html! { div #result.card { (own_tables(&user, &wanted).await?) } },
        catalog => deferred(&here, "Listing the catalog…", external_tables(&user, catalog, &wanted)).await,
    };
    let content = html! {
        form.fields role="search" data-instant {
            (hidden_fields(&here, &["catalog"]))
            (text_field("Table name", "name", here.get("name"), "Any part of a name"))
        }
        (result)
    };
    let mut choices = vec![("", "This cluster")];
    choices.extend(catalogs.iter().map(|name| (name.as_str(), name.as_str())));
    let actions = html! { @if !catalogs.is_empty() { (tabs("Catalog", &url(&["tables"]), "catalog", here.get("catalog"), &choices)) } };
    Ok(Page::of(Section::TABLES).actions(actions).render(&user, content))
}

fn is_wanted(database: &str, name: &str, wanted: &str) -> bool {
    format!("{database}.{name}").to_lowercase().contains(wanted)
}

fn truncation_note(found: usize) -> Markup {
    html! { @if found > MAX_TABLES { footer { "The first " (MAX_TABLES) " tables. Enter a name to find others." } } }
}

async fn own_tables(user: &User, wanted: &str) -> Result<Markup> {
    let (mut tables, keyed) = tokio::try_join!(tables::list_with_views(user), keyed_tables::list(user))?;
    tables.retain(|table| is_wanted(&table.database, &table.name, wanted));
    tables.sort_by(|a, b| (&a.database, &a.name).cmp(&(&b.database, &b.name)));
    let if_empty = html! { "No tables. To create one, " a href="/stages" { "load a file" } "." };
    let headings = ["Table", "Database", "#Rows", "#Size", "#Changed"];
    let rows = table(&headings, tables.iter().take(MAX_TABLES), if_empty, |entry| {
        html! {
            td.text {
                a href=(url(&["tables", &entry.database, &entry.name])) { (entry.name) }
                @if entry.kind == VIEW { " " (badge("view")) }
                @if let Some(keyed) = keyed.iter().find(|keyed| keyed.is_named(&entry.database, &entry.name)) {
                    " " (badge("keyed")) " " (badge(&keyed.state))
                }
                small { (entry.comment) }
            }
            td { (entry.database) }
            (number_cell(entry.num_rows))
            td.number { (or_dash(entry.data_size.map(bytes))) }
            td.number { (time(entry.updated_on)) }
        }
    });
    Ok(html! { (rows) (truncation_note(tables.len())) })
}

async fn external_tables(user: &User, catalog: &str, wanted: &str) -> Result<Markup> {
    let (mut found, mut errors) = (Vec::new(), Vec::new());
    for database in tables::external_databases(user, catalog).await? {
        // A catalog may list a database that it does not let us read.
        match tables::names_in(user, &database).await {
            Ok(mut names) => {
                names.retain(|name| is_wanted(&database, name, wanted));
                found.extend(names.into_iter().map(|name| (database.clone(), name)));
            }
            Err(error) => errors.push(format!("Database '{database}' cannot be listed: {error}")),
        }
        if found.len() > MAX_TABLES {
            break;
        }
    }
    let rows =
        table(&["Table", "Database"], found.iter().take(MAX_TABLES), "No tables.", |(database, name)| {
            html! { td.text { a href=(url(&["tables", database, name])) { (name) } } td { (database) } }
        });
    Ok(html! { div.card { (rows) (truncation_note(found.len())) } (warnings(errors)) })
}
