//! The list of stages, and the directories of one.

use maud::{Html, html};
use stevedore_engine::monitor::directory::{Directory, DirectoryFilter};
use stevedore_types::location::directory_of;

use super::{ActionResult, PageResult};
use crate::html::format::bytes;
use crate::html::layout::{Page, Section};
use crate::html::list::{List, Row, Sort};
use crate::html::url::{Url, url};
use crate::html::widgets::{
    card, hidden_fields, icon, or_dash, pager, select_field, table, text_field, time,
};
use crate::request::{Form, Path, Query};
use crate::resources::problems::Status;
use crate::resources::stages::{self, NewStage, Stage};
use crate::user::User;

const FILE_ICON: &str = "M5 3h6l4 4v10H5zM11 3v4h4";
const UPLOAD_ICON: &str = "M10 12V3M6 7l4-4 4 4M3 13v4h14v-4";
/// `None` is the user's personal stage.
const LIST: List<Option<Stage>> = List {
    noun: "stage",
    columns: &[
        ("Stage", Sort::Name),
        (
            "Location",
            Sort::Text(|stage| stage.as_ref().and_then(|stage| stage.url.as_deref()).unwrap_or_default()),
        ),
        ("File format", Sort::Never),
        ("Created", Sort::Time(|stage| stage.as_ref().map(|stage| stage.created_on))),
    ],
};

pub(super) async fn list(user: User, here: Url) -> PageResult {
    let (stages, connections) = tokio::try_join!(stages::list(&user), stages::connection_names(&user))?;
    let personal = Row::new("@~".to_owned(), Status::new("internal", &[]), None);
    let mut rows = vec![Row { rank: 0, ..personal }];
    for stage in stages {
        let kind = if stage.url.is_some() { "external" } else { "internal" };
        let name = format!("@{}", stage.name);
        let keywords = stage.url.clone().unwrap_or_default();
        rows.push(Row { keywords, ..Row::new(name, Status::new(kind, &[]), Some(stage)) });
    }
    let list = LIST.render(&here, rows, "", cells);
    let connections =
        [("", "None")].into_iter().chain(connections.iter().map(|name| (name.as_str(), name.as_str())));
    let example = "CREATE CONNECTION lake STORAGE_TYPE = 's3'\n  ACCESS_KEY_ID = '<key id>' SECRET_ACCESS_KEY = '<secret>'";
    let form = html! {
        form.fields method="post" action="/stages" {
            div.field.narrow { label for="name" { "Name" } input #name name="name" required autocomplete="off"; }
            (text_field("URL", "url", "", "s3://bucket/path/, or empty for an internal stage"))
            (select_field("Connection", "connection", "", connections))
            button.primary { "Create stage" }
        }
        footer { "For a private bucket, first " a href=(url(&["sql"]).with("sql", example)) { "create a connection" } "." }
    };
    Ok(Page::of(Section::STAGES).render(&user, html! { (list) (card("New stage", form)) }))
}

fn cells(row: &Row<Option<Stage>>) -> Html {
    let Some(stage) = &row.item else {
        return html! { td { a href="/stages/~" { (row.name) } } td.muted colspan="3" { "Your personal stage" } };
    };
    html! {
        td { a href=(url(&["stages", &stage.name])) { (row.name) } small { (stage.comment) } }
        td.text { @match &stage.url { Some(location) => code { (location) }, None => span.muted { "Internal" } } }
        td.text { code { (or_dash(stage.file_format_options.as_ref().filter(|text| !text.is_empty()))) } }
        td { (time(stage.created_on)) }
    }
}

pub(super) async fn create(user: User, Form(stage): Form<NewStage>) -> ActionResult {
    Ok(url(&["stages", &stages::create(&user, &stage).await?]).redirect())
}

/// A page whose breadcrumb leads through the directories of `path`.
pub(super) fn page_in_stage(stage: &str, path: &str, title: &str) -> Page {
    let root = url(&["stages", stage]);
    let mut page = Page::within(Section::STAGES, title).parent(&format!("@{stage}"), root.clone());
    let mut end = 0;
    for name in directory_of(path).split_inclusive('/') {
        end += name.len();
        page = page.parent(name.trim_end_matches('/'), root.with("path", &path[..end]));
    }
    page
}

pub(super) async fn browse(
    user: User,
    here: Url,
    Path(stage): Path<String>,
    Query(filter): Query<DirectoryFilter>,
) -> PageResult {
    let (root, path) = (url(&["stages", &stage]), directory_of(here.get("path")));
    let filter = DirectoryFilter { path: filter.path + here.get("prefix"), ..filter };
    let directory = user.monitor().list_directory(user.name(), &user.who(), &stage, &filter).await?;
    let content = html! {
        @if directory.writable {
            div #upload data-url=(url(&["api", "v1", "stages", &stage, "files"])) data-directory=(path) {
                label.drop-zone {
                    (icon(UPLOAD_ICON)) "Drop files here, or " span { "choose files" }
                    input type="file" multiple;
                }
                div.card hidden {
                    header { strong role="status" {} button type="button" hidden { "Replace all" } }
                    ul.scroll aria-label="Uploads" tabindex="0" {}
                }
            }
        }
        form.fields role="search" data-instant {
            (hidden_fields(&here, &["path"]))
            (text_field("Name starts with", "prefix", here.get("prefix"), ""))
        }
        div #result.card { (entries(&root, &directory)) (pager(&here, "page_token", directory.next_page_token.as_deref())) }
    };
    let title = format!("@{stage}/{path}");
    let page = match path.strip_suffix('/') {
        Some(path) => page_in_stage(&stage, path, &title),
        None => Page::within(Section::STAGES, &title),
    };
    let preview = html! { a.button href=(root.join("preview").with("path", path)) { "Preview directory" } };
    Ok(page.actions(preview).render(&user, content))
}

fn entries(root: &Url, directory: &Directory) -> Html {
    let directories = directory.directories.iter().map(|entry| {
        html! { td.text colspan="3" { a href=(root.with("path", &entry.path)) { (icon(Section::STAGES.icon)) (entry.name) } } }
    });
    let files = directory.files.iter().map(|file| {
        html! {
            td.text { a href=(root.join("preview").with("path", &file.path)) { (icon(FILE_ICON)) (file.name) } }
            td.number { (bytes(file.size)) }
            td.number { (time(file.modified_on)) }
        }
    });
    table(&["Name", "#Size", "#Modified"], directories.chain(files), "No files.", |cells| cells)
}
