//! The status of keyed tables: in their list, on the overview and on the pages of tables.

use maud::{Html, html};
use stevedore_problems::{ObjectType, Problem};

use super::{PageResult, REFRESH_SECONDS};
use crate::html::format::{count, qualified_name, seconds};
use crate::html::layout::{Page, Section};
use crate::html::list::{List, Row, Sort};
use crate::html::url::Url;
use crate::html::widgets::{
    card_with, causes, number_cell, or_dash, status_badges, table_link, time, view_all,
};
use crate::resources::keyed_tables::{self, KeyedTable};
use crate::resources::problems::{self, Status};
use crate::user::User;

const LIST: List<KeyedTable> = List {
    noun: "keyed table",
    columns: &[
        ("Table", Sort::Name),
        ("Status", Sort::Status),
        ("Change table", Sort::Text(|keyed| keyed.change_table.as_str())),
        ("#Lag", Sort::Number(|keyed| keyed.lag_seconds)),
        ("#Rows", Sort::Number(|keyed| keyed.num_rows.unwrap_or(0))),
        ("#Last refresh", Sort::Time(|keyed| keyed.last_refresh_on)),
    ],
};

pub(super) async fn list(user: User, here: Url) -> PageResult {
    let (tables, problems) = tokio::try_join!(keyed_tables::list(&user), problems::list(&user))?;
    let if_empty = "No keyed tables. CREATE TABLE … FROM CHANGES keeps the latest row of each key.";
    let content = LIST.render(&here, rows(tables, &problems), if_empty, cells);
    Ok(Page::within(Section::TABLES, "Keyed tables").refresh(REFRESH_SECONDS).render(&user, content))
}

/// Lists at most `limit` tables, those with problems first. Renders nothing if there are none.
pub(super) fn list_card(tables: Vec<KeyedTable>, problems: &[Problem], limit: usize) -> Html {
    if tables.is_empty() {
        return html! {};
    }
    let link = view_all("/keyed-tables", limit, tables.len());
    card_with("Keyed tables", link, LIST.render_first(limit, rows(tables, problems), "", cells))
}

fn rows(tables: Vec<KeyedTable>, problems: &[Problem]) -> Vec<Row<KeyedTable>> {
    let mut rows = Vec::new();
    for keyed in tables {
        let database = Some(keyed.database.as_str());
        let own_problems = problems::of_object(problems, ObjectType::Table, database, &keyed.name);
        let status = Status::new(&keyed.state, &own_problems);
        let name = qualified_name(database, &keyed.name);
        let keywords = keyed.change_table.clone();
        rows.push(Row { keywords, ..Row::new(name, status, keyed) });
    }
    rows
}

fn cells(row: &Row<KeyedTable>) -> Html {
    let keyed = &row.item;
    html! {
        td.text { (table_link(Some(&keyed.database), Some(&keyed.name))) (causes(&row.status)) }
        td { (status_badges(&row.status)) }
        td { (change_table_link(keyed)) }
        td.number { (lag(keyed)) }
        (number_cell(keyed.num_rows))
        td.number { (time(keyed.last_refresh_on)) }
    }
}

pub(super) fn status_card(keyed: &KeyedTable, own_problems: &[&Problem]) -> Html {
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
    card_with("Keyed table", status_badges(&Status::new(&keyed.state, own_problems)), facts)
}

fn change_table_link(keyed: &KeyedTable) -> Html {
    table_link(keyed.change_database.as_deref(), Some(&keyed.change_table))
}

fn lag(keyed: &KeyedTable) -> Html {
    or_dash((keyed.lag_seconds > 0).then(|| seconds(keyed.lag_seconds)))
}
