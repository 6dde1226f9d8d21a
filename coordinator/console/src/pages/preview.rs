//! The preview of staged files, and the statements that are proposed to load them.

use maud::{Html, html};

use super::PageResult;
use super::sql::editor;
use super::stages::page_in_stage;
use crate::html::url::{Url, url};
use crate::html::widgets::{
    card, code_card, error_message, hidden_fields, or_error, result_table, select_field, table_link,
    text_field, warnings,
};
use crate::request::{Path, Query};
use crate::resources::preview::{Confidence, Preview, Selection, preview};
use crate::resources::proposal::{Proposal, ProposalRequest, propose};
use crate::user::User;

/// The name of the selected file, or `None` for a directory.
fn file_name(path: &str) -> Option<&str> {
    path.rsplit('/').next().filter(|name| !name.is_empty())
}

pub(super) async fn show(
    user: User,
    here: Url,
    Path(stage): Path<String>,
    Query(selection): Query<Selection>,
) -> PageResult {
    let name = file_name(&selection.path);
    let found = preview(&user, &stage, &selection).await;
    let load = html! {
        @if found.is_ok() { a.button.primary href=(here.moved_to(url(&["stages", &stage, "load"]))) { "Load this…" } }
    };
    let content = html! {
        form.fields {
            (hidden_fields(&here, &["path"]))
            @if name.is_none() { (text_field("Pattern", "pattern", here.get("pattern"), "All files, or for example .*[.]csv")) }
            (text_field("Format options", "file_format", here.get("file_format"), "Detected, or for example TYPE = CSV SKIP_HEADER = 2"))
            button { "Apply" }
        }
        (or_error(found, detected))
    };
    Ok(page_in_stage(&stage, &selection.path, name.unwrap_or("Directory preview"))
        .actions(load)
        .render(&user, content))
}

fn detected(mut preview: Preview) -> Html {
    // A query reads the fields of text files as strings.
    for column in &mut preview.rows.columns {
        if let Some(inferred) = preview.columns.iter().find(|inferred| inferred.name == column.name) {
            column.data_type.clone_from(&inferred.data_type);
        }
    }
    if preview.error.is_some() {
        preview.rows.columns = preview.columns;
    }
    html! {
        @if matches!(preview.confidence, Confidence::Unsure) {
            (warnings(["The format is a guess. Check the rows before you load them."]))
        }
        (warnings(&preview.notes))
        (code_card("File format", &preview.file_format))
        @if let Some(error) = &preview.error { (error_message(error)) }
        (card("First rows", result_table(&preview.rows)))
    }
}

pub(super) async fn show_proposal(
    user: User,
    here: Url,
    Path(stage): Path<String>,
    Query(request): Query<ProposalRequest>,
) -> PageResult {
    let proposal = propose(&user, &stage, &request).await;
    let (database, name) = match &proposal {
        Ok(proposal) => (proposal.database.as_str(), proposal.table.as_str()),
        Err(_) => (here.get("database"), here.get("table")),
    };
    let modes = [("once", "Once"), ("continuous", "Continuously, with a pipe")];
    let changes = [("skip", "Fail (a pipe holds the file)"), ("replace", "Replace their rows")];
    let policies = [("abort", "Fail (a pipe skips the file)"), ("keep", "Keep them in a rejects table")];
    let content = html! {
        form.fields data-instant="proposal" {
            (hidden_fields(&here, &["path", "pattern", "file_format"]))
            (text_field("Database", "database", database, "default"))
            (text_field("Table", "table", name, ""))
            (select_field("Mode", "mode", here.get("mode"), modes))
            (select_field("Bad rows", "on_error", here.get("on_error"), policies))
            (select_field("Changed files", "on_change", here.get("on_change"), changes))
            noscript { button { "Apply" } }
        }
        div #proposal.sections { (or_error(proposal, |proposal| statements(&proposal, &stage))) }
        div #result.sections aria-live="polite" {}
    };
    let title = format!("Load {}", file_name(&request.path).unwrap_or("directory"));
    Ok(page_in_stage(&stage, &request.path, &title).render(&user, content))
}

fn statements(proposal: &Proposal, stage: &str) -> Html {
    let script: Vec<_> = proposal.setup.iter().chain([&proposal.load]).map(|sql| format!("{sql};")).collect();
    let plan = (!proposal.plan_notes.is_empty())
        .then(|| serde_json::json!([proposal.load, proposal.plan_notes]).to_string());
    html! {
        @if proposal.table_exists {
            div.message.active {
                p { "The table " (table_link(Some(&proposal.database), Some(&proposal.table))) " exists. Files that it has not loaded yet are added to it." }
            }
        }
        (warnings(&proposal.notes))
        (editor(url(&["stages", stage, "load"]), &script.join("\n\n"), plan))
    }
}
