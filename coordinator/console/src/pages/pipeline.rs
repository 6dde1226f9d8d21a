//! The drawing of the pipeline.

use maud::{Markup, html};
use stevedore_coordinator::engine::monitor::data_flow::{ObjectKind, ObjectName};

use super::{PageResult, REFRESH_SECONDS};
use crate::html::format::{counted, seconds};
use crate::html::graph::{Graph, Nodes};
use crate::html::layout::{Page, Section};
use crate::html::url::{Url, url};
use crate::html::widgets::{badge, empty, icon, text_field, time};
use crate::resources::pipeline::{self, Part};
use crate::user::User;

const MAX_PARTS: usize = 200;

pub(super) async fn show(user: User, here: Url) -> PageResult {
    let parts = pipeline::get(&user).await?.parts;
    let graph = Graph::new(parts.iter().map(|part| part.sources.clone()).collect());
    let is_healthy = |index: &usize| parts[*index].status.problem.is_none();
    let wanted = here.get("name").to_lowercase();
    let mut matching: Vec<usize> = (0..parts.len())
        .filter(|index| display_name(&parts[*index].object).to_lowercase().contains(&wanted))
        .collect();
    matching.sort_by_key(is_healthy);
    let (mut shown, mut is_truncated) = (Nodes::new(), false);
    for index in matching.into_iter().flat_map(|index| [index].into_iter().chain(graph.lineage(index))) {
        if shown.len() == MAX_PARTS && !shown.contains(&index) {
            is_truncated = true;
            break;
        }
        shown.insert(index);
    }
    let mut groups = graph.components(shown);
    groups.sort_by_key(|group| group.iter().all(is_healthy));
    let content = html! {
        form.fields role="search" data-instant {
            (text_field("Object name", "name", here.get("name"), "Shows what is upstream and downstream"))
        }
        div #result.sections {
            @if is_truncated { p.muted { "Only " (MAX_PARTS) " objects are drawn. Enter a name to see others." } }
            @for group in &groups {
                div.card { div.scroll tabindex="0" { (graph.draw(group, |index| node(&parts, index, group))) } }
            }
            @if groups.is_empty() {
                div.card { (empty("Nothing to draw. Pipes, keyed tables, streams, tasks and views appear here, with what they read and write.")) }
            }
        }
    };
    Ok(Page::of(Section::PIPELINE).refresh(2 * REFRESH_SECONDS).render(&user, content))
}

fn node(parts: &[Part], index: usize, shown: &Nodes) -> Markup {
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
    html! {
        article.node aria-label={ (kind) " " (display_name(object)) } {
            small.kind { (icon(section.icon)) (kind) }
            h2 { (object_link(object)) }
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

fn display_name(ObjectName { kind, database, name }: &ObjectName) -> String {
    match database.as_deref() {
        None if *kind == ObjectKind::Stage => format!("@{name}"),
        None | Some("default") => name.clone(),
        Some(database) => format!("{database}.{name}"),
    }
}

pub(super) fn object_link(object: &ObjectName) -> Markup {
    let (database, name) = (object.database.as_deref().unwrap_or_default(), object.name.as_str());
    let address = match object.kind {
        ObjectKind::Stage => url(&["stages", name]),
        ObjectKind::Location => url(&["loads"]).with("source", name),
        ObjectKind::Pipe => url(&["pipes", name]),
        ObjectKind::Table | ObjectKind::View => url(&["tables", database, name]),
        ObjectKind::Stream => url(&["streams"]),
        ObjectKind::Task => url(&["tasks", name]),
    };
    html! { a href=(address) { (display_name(object)) } }
}

pub(super) fn pipeline_button(name: &str) -> Markup {
    html! { a.button href=(url(&["pipeline"]).with("name", name)) { "Show in pipeline" } }
}
