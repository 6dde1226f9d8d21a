//! The tables and views of the cluster, and the tables of external catalogs.

use maud::{Html, html};
use stevedore_engine::VIEW;
use stevedore_problems::ObjectType;
use stevedore_types::Result;

use super::PageResult;
use crate::html::format::bytes;
use crate::html::layout::{Page, Section};
use crate::html::list::{List, Row, Sort};
use crate::html::url::{Url, url};
use crate::html::widgets::{
    badge, causes, deferred, hidden_fields, number_cell, or_dash, status_badges, table, tabs, text_field,
    time, warnings,
};
use crate::resources::keyed_tables;
use crate::resources::problems::{self, Status};
use crate::resources::tables::{self, Table};
use crate::user::User;

/// The limit of the lists that have no pages.
pub(super) const MAX_TABLES: usize = 200;
const LIST: List<Table> = List {
    noun: "table",
    columns: &[
        ("Table", Sort::Text(|entry| entry.name.as_str())),
        ("Database", Sort::Name),
        ("#Rows", Sort::Number(|entry| entry.num_rows.unwrap_or(0))),
        ("#Size", Sort::Number(|entry| entry.data_size.unwrap_or(0))),
        ("#Changed", Sort::Time(|entry| Some(entry.updated_on))),
    ],
};

pub(super) async fn show(user: User, here: Url) -> PageResult {
    let catalogs = user.monitor().catalog_names(&user.who()).await?;
    let content = match here.get("catalog") {
        "" => own_tables(&user, &here).await?,
        catalog => external_search(&user, &here, catalog).await,
    };
    let mut choices = vec![("", "This cluster")];
    choices.extend(catalogs.iter().map(|name| (name.as_str(), name.as_str())));
    let actions = html! {
        a.button href="/keyed-tables" { "Keyed tables" }
        @if !catalogs.is_empty() { (tabs("Catalog", &url(&["tables"]), "catalog", here.get("catalog"), &choices)) }
    };
    Ok(Page::of(Section::TABLES).actions(actions).render(&user, content))
}

fn is_wanted(database: &str, name: &str, wanted: &str) -> bool {
    format!("{database}.{name}").to_lowercase().contains(wanted)
}

fn truncation_note(found: usize) -> Html {
    html! { @if found > MAX_TABLES { footer { "The first " (MAX_TABLES) " tables. Enter a name to find others." } } }
}

async fn own_tables(user: &User, here: &Url) -> Result<Html> {
    let (tables, all_keyed, problems) =
        tokio::try_join!(tables::list_with_views(user), keyed_tables::list(user), problems::list(user))?;
    let find_keyed =
        |entry: &Table| all_keyed.iter().find(|keyed| keyed.is_named(&entry.database, &entry.name));
    let mut rows = Vec::new();
    for entry in tables {
        let own_state = match find_keyed(&entry) {
            Some(keyed) => keyed.state.as_str(),
            None if entry.kind == VIEW => "view",
            None => "",
        };
        let own_problems =
            problems::of_object(&problems, ObjectType::Table, Some(&entry.database), &entry.name);
        let name = format!("{}.{}", entry.database, entry.name);
        rows.push(Row::new(name, Status::new(own_state, &own_problems), entry));
    }
    let if_empty = html! { "No tables. To create one, " a href="/stages" { "load a file" } "." };
    Ok(LIST.render(here, rows, if_empty, |row| cells(row, find_keyed(&row.item).is_some())))
}

fn cells(row: &Row<Table>, is_keyed: bool) -> Html {
    let entry = &row.item;
    html! {
        td.text {
            a href=(url(&["tables", &entry.database, &entry.name])) { (entry.name) }
            " "
            @if is_keyed { (badge("keyed")) " " }
            (status_badges(&row.status))
            small { (entry.comment) }
            (causes(&row.status))
        }
        td { (entry.database) }
        (number_cell(entry.num_rows))
        td.number { (or_dash(entry.data_size.map(bytes))) }
        td.number { (time(entry.updated_on)) }
    }
}

/// A catalog is listed only until enough tables match, so its tables cannot be counted, sorted or paged.
async fn external_search(user: &User, here: &Url, catalog: &str) -> Html {
    let wanted = here.get("name").to_lowercase();
    let result = deferred(here, "Listing the catalog…", external_tables(user, catalog, &wanted)).await;
    html! {
        form.fields role="search" data-instant {
            (hidden_fields(here, &["catalog"]))
            (text_field("Table name", "name", here.get("name"), "Any part of a name"))
        }
        (result)
    }
}

async fn external_tables(user: &User, catalog: &str, wanted: &str) -> Result<Html> {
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
