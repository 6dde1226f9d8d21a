//! Streams and their lag.

use maud::{Html, html};
use stevedore_problems::ObjectType;

use super::pipeline::pipeline_button;
use super::problems::own_problems_card;
use super::{PageResult, REFRESH_SECONDS};
use crate::html::format::{count, label, qualified_name};
use crate::html::layout::{Page, Section};
use crate::html::list::{List, Row, Sort};
use crate::html::url::{Url, url};
use crate::html::widgets::{card, causes, figures, number_cell, status_badges, table_link, time};
use crate::request::Path;
use crate::resources::problems::{self, Status};
use crate::resources::streams::{self, Stream};
use crate::user::User;

const LIST: List<Stream> = List {
    noun: "stream",
    columns: &[
        ("Stream", Sort::Name),
        ("State", Sort::Status),
        ("Table", Sort::Text(|stream| stream.table_name.as_deref().unwrap_or_default())),
        ("Mode", Sort::Text(|stream| stream.mode.as_str())),
        ("#Rows behind", Sort::Number(|stream| stream.lag_rows)),
        ("#Snapshots behind", Sort::Number(|stream| stream.lag_snapshots)),
        ("Offset moved", Sort::Time(|stream| Some(stream.updated_on))),
    ],
};

pub(super) async fn list(user: User, here: Url) -> PageResult {
    let (streams, problems) = tokio::try_join!(streams::list(&user), problems::list(&user))?;
    let mut rows = Vec::new();
    for stream in streams {
        let database = Some(stream.database.as_str());
        let own_problems = problems::of_object(&problems, ObjectType::Stream, database, &stream.name);
        let status = Status::new(stream.state(), &own_problems);
        let name = qualified_name(database, &stream.name);
        let keywords = stream.table_name.clone().unwrap_or_default();
        rows.push(Row { keywords, ..Row::new(name, status, stream) });
    }
    let content =
        LIST.render(&here, rows, "No streams. CREATE STREAM tracks the new rows of a table.", cells);
    Ok(Page::of(Section::STREAMS).refresh(REFRESH_SECONDS).render(&user, content))
}

fn cells(row: &Row<Stream>) -> Html {
    let stream = &row.item;
    html! {
        td.text { a href=(url(&["streams", &stream.database, &stream.name])) { (row.name) } (causes(&row.status)) }
        td { (status_badges(&row.status)) }
        td { (source_link(stream)) }
        td { (label(&stream.mode)) }
        (number_cell(stream.lag_rows))
        (number_cell(stream.lag_snapshots))
        td { (time(stream.updated_on)) }
    }
}

fn source_link(stream: &Stream) -> Html {
    let (database, name) = stream.table_name.as_deref().and_then(|name| name.split_once('.')).unzip();
    table_link(database, name)
}

pub(super) async fn show(user: User, Path((database, name)): Path<(String, String)>) -> PageResult {
    let (stream, problems) = tokio::try_join!(
        streams::get(&user, &database, &name),
        problems::around(&user, ObjectType::Stream, Some(&database), &name)
    )?;
    let own_problems = problems::of_object(&problems, ObjectType::Stream, Some(&database), &name);
    let lags = [("Rows behind", count(stream.lag_rows)), ("Snapshots behind", count(stream.lag_snapshots))];
    let facts = html! {
        dl.facts {
            dt { "Table" } dd { (source_link(&stream)) }
            dt { "Mode" } dd { (label(&stream.mode)) }
            dt { "Offset moved" } dd { (time(stream.updated_on)) }
        }
    };
    let content = html! { (own_problems_card(&own_problems)) (figures(&lags)) (card("Details", facts)) };
    let title = qualified_name(Some(&database), &name);
    Ok(Page::within(Section::STREAMS, &title)
        .status(status_badges(&Status::new(stream.state(), &own_problems)))
        .actions(pipeline_button(&title))
        .refresh(REFRESH_SECONDS)
        .render(&user, content))
}
