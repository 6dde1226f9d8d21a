//! The open problems: all of them, the most urgent ones, and those of one object.

use http::HeaderMap;
use maud::{Html, html};
use stevedore_problems::{ObjectType, Problem};

use super::{ActionResult, PageResult, REFRESH_SECONDS};
use crate::html::format::{label, qualified_name};
use crate::html::layout::{Page, Section};
use crate::html::list::{List, Row, Sort};
use crate::html::url::{Url, url};
use crate::html::widgets::{badge, card, card_with, confirmed_button, load_link, table, time, view_all};
use crate::request::Query;
use crate::resources::problems::{self, ProblemName, Status, problem_state};
use crate::user::User;

const LIST: List<Problem> = List {
    noun: "problem",
    columns: &[
        ("Object", Sort::Name),
        ("Status", Sort::Status),
        ("Since", Sort::Time(|problem| problem.since)),
        ("Cause", Sort::Never),
        ("#Actions", Sort::Never),
    ],
};

pub(super) async fn list(user: User, here: Url) -> PageResult {
    let problems = problems::list(&user).await?;
    let content = LIST.render(&here, rows(problems), "Nothing needs attention.", cells);
    Ok(Page::of(Section::PROBLEMS).refresh(REFRESH_SECONDS).render(&user, content))
}

pub(super) async fn acknowledge(
    user: User,
    headers: HeaderMap,
    Query(name): Query<ProblemName>,
) -> ActionResult {
    problems::acknowledge(&user, &name).await?;
    Ok(Url::previous(&headers).redirect())
}

/// Renders nothing if there are no problems.
pub(super) fn most_urgent_card(problems: &[Problem], limit: usize) -> Html {
    if problems.is_empty() {
        return html! {};
    }
    let first = LIST.render_first(limit, rows(problems.to_vec()), "", cells);
    card_with("Needs attention", view_all("/problems", limit, problems.len()), first)
}

/// The problems of the object whose page this is. Renders nothing if it has none.
pub(super) fn own_problems_card(problems: &[&Problem]) -> Html {
    if problems.is_empty() {
        return html! {};
    }
    let headings = ["Status", "Since", "Cause", "#Actions"];
    card("Problems", table(&headings, problems.iter().copied(), "", detail_cells))
}

/// They keep the order of urgency.
fn rows(problems: Vec<Problem>) -> Vec<Row<Problem>> {
    let mut rows = Vec::new();
    for (rank, problem) in problems.into_iter().enumerate() {
        let name = qualified_name(problem.database.as_deref(), &problem.name);
        let keywords = format!("{} {}", problem.object_type.as_str(), problem.code);
        let status = Status::new("", &[&problem]);
        rows.push(Row { item: problem, name, status, keywords, rank });
    }
    rows
}

fn cells(row: &Row<Problem>) -> Html {
    let problem = &row.item;
    html! {
        td {
            @if let Some(address) = object_address(problem) { a href=(address) { (row.name) } } @else { (row.name) }
            " " span.muted { (label(problem.object_type.as_str())) }
        }
        (detail_cells(problem))
    }
}

fn detail_cells(problem: &Problem) -> Html {
    html! {
        td { (badge(problem_state(problem))) }
        td { (time(problem.since)) }
        td.line {
            details {
                summary { (problem.cause) }
                small { "Code " (problem.code) @if let Some(id) = &problem.load { ", load " (load_link(id)) } }
                @if let Some(remedy) = &problem.remedy {
                    small {
                        "Remedy: "
                        a href=(url(&["sql"]).with("sql", remedy)) title="Open in the SQL editor" { code { (remedy) } }
                    }
                }
            }
        }
        td.number {
            @if problem.acknowledge.is_some() { (acknowledge_button(problem)) }
            @if problem.has_fix { a.button href=(url(&["problems", "fixes"]).with("pipe", &problem.name)) { "Fix" } }
        }
    }
}

/// Integrations and views have no page.
fn object_address(problem: &Problem) -> Option<Url> {
    let database = problem.database.as_deref().unwrap_or_default();
    let name = problem.name.as_str();
    match problem.object_type {
        ObjectType::Coordinator | ObjectType::Worker | ObjectType::Warehouse => Some(url(&["cluster"])),
        ObjectType::Integration | ObjectType::View => None,
        ObjectType::Stage => Some(url(&["stages", name])),
        ObjectType::Pipe => Some(url(&["pipes", name])),
        ObjectType::Task => Some(url(&["tasks", name])),
        ObjectType::Stream => Some(url(&["streams", database, name])),
        ObjectType::Table => Some(url(&["tables", database, name])),
    }
}

fn acknowledge_button(problem: &Problem) -> Html {
    let action = url(&["problems", "acknowledge"])
        .with("object_type", problem.object_type.as_str())
        .with("database", problem.database.as_deref().unwrap_or_default())
        .with("name", &problem.name)
        .with("code", &problem.code);
    let question =
        format!("Acknowledge {} of {}? This closes the problem for all users.", problem.code, problem.name);
    confirmed_button(action, "Acknowledge", &question)
}
