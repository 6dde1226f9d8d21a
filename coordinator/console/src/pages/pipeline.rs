//! The drawing of the pipeline.

use maud::{Html, html};
use stevedore_engine::monitor::data_flow::{ObjectKind, ObjectName};

use super::{PageResult, REFRESH_SECONDS};
use crate::html::format::{counted, qualified_name, seconds};
use crate::html::graph::{Flow, Graph, Nodes};
use crate::html::layout::{Page, Section};
use crate::html::list::{STATUS, TEXT, WITH_PROBLEMS};
use crate::html::paging::{Paging, match_count};
use crate::html::url::{Url, url};
use crate::html::widgets::{badge, empty, icon, select_field, text_field, time};
use crate::resources::pipeline::{self, Part};
use crate::user::User;

const FLOWS_PER_PAGE: usize = 10;
/// Limits a page whose flows are very large.
const MAX_PARTS: usize = 200;
const STATUS_CHOICES: [(&str, &str); 2] = [("", "Any"), (WITH_PROBLEMS, "With problems")];

pub(super) async fn show(user: User, here: Url) -> PageResult {
    let parts = pipeline::get(&user).await?.parts;
    let content = html! {
        form.fields role="search" data-instant {
            (text_field("Object name", TEXT, here.get(TEXT), "Shows what is upstream and downstream"))
            (select_field("Status", STATUS, here.get(STATUS), STATUS_CHOICES))
            noscript { button { "Apply" } }
        }
        div #result.sections {
            @if parts.is_empty() {
                div.card { (empty("Nothing to draw. Pipes, keyed tables, streams, tasks and views appear here, with what they read and write.")) }
            } @else {
                (drawing(&parts, &here))
            }
        }
    };
    Ok(Page::of(Section::PIPELINE).refresh(2 * REFRESH_SECONDS).render(&user, content))
}

/// One page of the flows that match the filters. Those that share an object are drawn together.
fn drawing(parts: &[Part], here: &Url) -> Html {
    let graph = Graph::new(parts.iter().map(|part| part.sources.clone()).collect());
    let is_healthy = |index: &usize| parts[*index].status.problem.is_none();
    let total = flows_through(parts, &graph, "").len();
    let mut flows = flows_through(parts, &graph, &here.get(TEXT).to_lowercase());
    if here.get(STATUS) == WITH_PROBLEMS {
        flows.retain(|flow| !flow.nodes.iter().all(is_healthy));
    }
    // One warning on a table concerns the flows of all its pipes. They must not push a failing task off the first page.
    let has_no_error =
        |index: &usize| is_healthy(index) || parts[*index].status.state.as_deref() == Some("warning");
    flows.sort_by_key(|flow| {
        (is_healthy(&flow.start), flow.nodes.iter().all(has_no_error), flow.nodes.iter().all(is_healthy))
    });
    let paging = Paging::new(here, flows.len(), FLOWS_PER_PAGE);

    let on_page: Nodes = paging.slice(&flows).iter().flat_map(|flow| &flow.nodes).copied().collect();
    let mut drawn = Vec::from_iter(on_page);
    let is_truncated = drawn.len() > MAX_PARTS;
    drawn.sort_by_key(is_healthy);
    drawn.truncate(MAX_PARTS);
    let mut groups = graph.components(drawn.into_iter().collect());
    groups.sort_by_key(|group| group.iter().all(is_healthy));
    html! {
        div.summary { span role="status" { (match_count(flows.len(), total, "flow")) } (paging.links(here)) }
        @if is_truncated { p.muted { "Only " (MAX_PARTS) " objects are drawn. Enter a name to see others." } }
        @for group in &groups {
            div.card { div.scroll tabindex="0" { (graph.draw(group, |index| node(parts, index, group))) } }
        }
        (paging.links(here))
    }
}

/// What is upstream and downstream of the objects whose names contain `wanted`, as one flow for each pipe or other start.
fn flows_through(parts: &[Part], graph: &Graph, wanted: &str) -> Vec<Flow> {
    let mut selected = Nodes::new();
    for (index, part) in parts.iter().enumerate() {
        if wanted.is_empty() {
            selected.insert(index);
        } else if display_name(&part.object).to_lowercase().contains(wanted) {
            selected.extend(graph.lineage(index));
        }
    }
    // Parts are sorted by kind, so pipes now come first. A stage would make one flow of all the pipes that read it.
    let mut starts: Vec<usize> = (0..parts.len()).collect();
    starts.sort_by_key(|index| matches!(parts[*index].object.kind, ObjectKind::Stage | ObjectKind::Location));
    graph.flows(&selected, &starts)
}

fn node(parts: &[Part], index: usize, shown: &Nodes) -> Html {
    let Part { object, sources, status } = &parts[index];
    let (kind, section, activity) = match object.kind {
        ObjectKind::Stage => ("Stage", Section::STAGES, ""),
        ObjectKind::Location => ("Location", Section::STAGES, ""),
        ObjectKind::Pipe => ("Pipe", Section::PIPES, "Loaded"),
        ObjectKind::Table if status.is_keyed => ("Keyed table", Section::TABLES, "Changed"),
        ObjectKind::Table => ("Table", Section::TABLES, "Changed"),
        ObjectKind::View => ("View", Section::SQL, ""),
        ObjectKind::Stream => ("Stream", Section::STREAMS, "Offset moved"),
        ObjectKind::Task => ("Task", Section::TASKS, "Last run"),
    };
    let unit = if object.kind == ObjectKind::Pipe { "file" } else { "row" };
    let sources = sources.iter().filter(|source| shown.contains(*source));
    let sources: Vec<String> = sources.map(|source| display_name(&parts[*source].object)).collect();
    let database = object.database.as_deref().filter(|database| *database != "default");
    html! {
        article.node aria-label={ (kind) " " (display_name(object)) } {
            small.kind { (icon(section.icon)) (kind) }
            @if let Some(database) = database { small.name { (database) } }
            h2.name { a href=(object_address(object)) title=(display_name(object)) { (short_name(object)) } }
            @if let Some(state) = &status.state { (badge(state)) }
            @if let Some(problem) = &status.problem { p.cause title=(problem) { (problem) } }
            @if let Some(lag) = status.lag_seconds { p { "Lag " (seconds(lag)) } }
            @if let Some(pending) = status.pending.filter(|pending| *pending > 0) { p { (counted(pending, unit)) " pending" } }
            @if let Some(rows) = status.num_rows { p { (counted(rows, "row")) } }
            @if let Some(active_on) = status.active_on { small { (activity) " " (time(active_on)) } }
            @if !sources.is_empty() { small.sources { "From " (sources.join(", ")) } }
        }
    }
}

/// The name without the database.
fn short_name(object: &ObjectName) -> String {
    if object.kind == ObjectKind::Stage { format!("@{}", object.name) } else { object.name.clone() }
}

pub(super) fn display_name(object: &ObjectName) -> String {
    qualified_name(object.database.as_deref(), &short_name(object))
}

fn object_address(object: &ObjectName) -> Url {
    let (database, name) = (object.database.as_deref().unwrap_or_default(), object.name.as_str());
    match object.kind {
        ObjectKind::Stage => url(&["stages", name]),
        ObjectKind::Location => url(&["loads"]).with("source", name),
        ObjectKind::Pipe => url(&["pipes", name]),
        ObjectKind::Table | ObjectKind::View => url(&["tables", database, name]),
        ObjectKind::Stream => url(&["streams", database, name]),
        ObjectKind::Task => url(&["tasks", name]),
    }
}

pub(super) fn object_link(object: &ObjectName) -> Html {
    html! { a href=(object_address(object)) { (display_name(object)) } }
}

pub(super) fn pipeline_button(name: &str) -> Html {
    html! { a.button href=(url(&["pipeline"]).with("name", name)) { "Show in pipeline" } }
}
