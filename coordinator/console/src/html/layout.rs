//! The frame around every page: head, navigation and heading.

use maud::{DOCTYPE, Html, html};

use super::control_characters::reveal;
use super::url::{Url, url};
use super::widgets::icon;
use crate::assets;
use crate::user::User;

/// A whole page, as a response.
pub(crate) type Document = axum::response::Html<String>;

/// An entry of the navigation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Section {
    path: &'static str,
    name: &'static str,
    pub(crate) icon: &'static str,
}

impl Section {
    pub(crate) const OVERVIEW: Self = Self::new("", "Overview", "M3 3v14h14M7 13V9m4 4V5m4 8V8");
    pub(crate) const PROBLEMS: Self = Self::new("problems", "Problems", "M10 3l8 14H2zM10 8v4m0 2.5v.1");
    pub(crate) const PIPELINE: Self =
        Self::new("pipeline", "Pipeline", "M2 8h4v4H2zM14 3h4v4h-4zM14 13h4v4h-4zM6 10h4m4-5h-4v10h4");
    pub(crate) const FILES: Self =
        Self::new("files", "Find a file", "M9 3a6 6 0 1 0 0 12A6 6 0 0 0 9 3m4.5 10.5L17 17");
    pub(crate) const LOADS: Self = Self::new("loads", "Loads", "M10 3v9M6 8l4 4 4-4M3 13v4h14v-4");
    pub(crate) const STAGES: Self = Self::new("stages", "Stages", "M3 4h5l2 2.5h7V16H3z");
    pub(crate) const TABLES: Self = Self::new("tables", "Tables", "M3 4h14v12H3zM3 8h14M3 12h14M8 8v8");
    pub(crate) const PIPES: Self =
        Self::new("pipes", "Pipes", "M3 5h4q2 0 2 2v5q0 2 2 2h6m-3-3 3 3-3 3M3 3v4");
    pub(crate) const TASKS: Self =
        Self::new("tasks", "Tasks", "M10 3a7 7 0 1 0 0 14 7 7 0 0 0 0-14m0 3v4l3 2");
    pub(crate) const STREAMS: Self = Self::new("streams", "Streams", "M2 7q4-4 8 0t8 0M2 13q4-4 8 0t8 0");
    pub(crate) const CLUSTER: Self =
        Self::new("cluster", "Cluster", "M3 3h14v6H3zM3 11h14v6H3zM6 6h1M6 14h1");
    pub(crate) const SQL: Self = Self::new("sql", "SQL", "M3 5l5 5-5 5M10 15h7");

    const fn new(path: &'static str, name: &'static str, icon: &'static str) -> Self {
        Self { path, name, icon }
    }
}

const NAVIGATION: [&[Section]; 4] = [
    &[Section::OVERVIEW, Section::PROBLEMS, Section::PIPELINE, Section::FILES, Section::LOADS],
    &[Section::STAGES, Section::TABLES],
    &[Section::PIPES, Section::TASKS, Section::STREAMS],
    &[Section::CLUSTER, Section::SQL],
];
const THEME_ICON: &str = "M17 12A7 7 0 1 1 8 3a7 7 0 0 0 9 9";

#[derive(Default)]
pub(crate) struct Page {
    title: String,
    section: Option<Section>,
    parents: Vec<(String, Url)>,
    status: Html,
    actions: Html,
    refresh_seconds: Option<u32>,
}

impl Page {
    /// A page that belongs to no section.
    pub(crate) fn new(title: &str) -> Self {
        Self { title: title.to_owned(), ..Self::default() }
    }

    /// The first page of a section.
    pub(crate) fn of(section: Section) -> Self {
        Self { section: Some(section), ..Self::new(section.name) }
    }

    /// A page below that one.
    pub(crate) fn within(section: Section, title: &str) -> Self {
        Self { section: Some(section), ..Self::new(title) }.parent(section.name, url(&[section.path]))
    }

    pub(crate) fn parent(mut self, name: &str, url: Url) -> Self {
        self.parents.push((name.to_owned(), url));
        self
    }

    pub(crate) fn status(self, status: Html) -> Self {
        Self { status, ..self }
    }

    pub(crate) fn actions(self, actions: Html) -> Self {
        Self { actions, ..self }
    }

    /// Makes the browser update the page while it is visible.
    pub(crate) fn refresh(self, seconds: impl Into<Option<u32>>) -> Self {
        Self { refresh_seconds: seconds.into(), ..self }
    }

    pub(crate) fn render(self, user: &User, content: Html) -> Document {
        let body = html! {
            body {
                a.skip href="#content" { "Skip to content" }
                header.sidebar { (brand()) (navigation(self.section)) (account(user)) }
                (self.main(content))
            }
        };
        self.document(body)
    }

    /// Renders the page without navigation, for a visitor who is not signed in.
    pub(crate) fn render_alone(self, content: Html) -> Document {
        self.document(html! { body.alone { header { (brand()) } (self.main(content)) } })
    }

    fn main(&self, content: Html) -> Html {
        html! {
            main {
                div #outage role="status" {}
                div #messages role="alert" {}
                div #content tabindex="-1" data-refresh=[self.refresh_seconds] {
                    div.heading {
                        @if !self.parents.is_empty() {
                            nav.breadcrumb aria-label="Breadcrumb" {
                                @for (name, url) in &self.parents { span { a href=(url) { (name) } } }
                            }
                        }
                        h1 { (self.title) }
                        (self.status)
                        div.actions { (self.actions) }
                    }
                    (content)
                }
            }
        }
    }

    fn document(&self, body: Html) -> Document {
        let document = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (self.title) " · Stevedore" }
                    link rel="icon" href=(assets::url("logo.svg"));
                    @for name in ["theme.css", "layout.css", "components.css", "graph.css"] {
                        link rel="stylesheet" href=(assets::url(name));
                    }
                    script src=(assets::url("theme.js")) {}
                    script type="module" src=(assets::url("console.js")) {}
                }
                (body)
            }
        };
        axum::response::Html(reveal(&document.into_string()))
    }
}

fn brand() -> Html {
    html! { a.brand href="/" { img src=(assets::url("logo.svg")) alt="" width="28" height="28"; "Stevedore" } }
}

fn navigation(current: Option<Section>) -> Html {
    html! {
        nav aria-label="Main" {
            @for group in NAVIGATION {
                ul {
                    @for section in group {
                        li {
                            a href={ "/" (section.path) } aria-current=[(current == Some(*section)).then_some("page")] {
                                (icon(section.icon)) (section.name)
                            }
                        }
                    }
                }
            }
        }
    }
}

fn account(user: &User) -> Html {
    html! {
        div.account {
            div {
                strong { @if user.has_account() { (user.name()) } @else { "No accounts" } }
                small { "Version " (env!("CARGO_PKG_VERSION")) " · " a href="/api/v1/openapi.json" { "API" } }
            }
            button #theme type="button" aria-label="Switch theme" title="Switch theme" { (icon(THEME_ICON)) }
            @if user.session().is_some() {
                form method="post" action="/sign-out" { button { "Sign out" } }
            }
        }
    }
}
