//! Reverts a file or a load, after showing what that removes.

use maud::{Html, html};
use stevedore_engine::monitor::Statement;
use stevedore_types::Result;

use super::{ActionResult, PageResult};
use crate::html::format::counted;
use crate::html::layout::{Page, Section};
use crate::html::url::{Url, url};
use crate::html::widgets::{WAIT, card, deferred, number_cell, problem_cell, short_id, table};
use crate::request::{Form, Path, Query};
use crate::resources::corrections::{DryRun, Revert};
use crate::resources::tables::TableName;
use crate::user::User;

pub(super) async fn dry_run(user: User, here: Url, Path(name): Path<TableName>) -> PageResult {
    let (action, table_url) = (here.with(WAIT, ""), url(&["tables", &name.database, &name.table]));
    let revert: Revert = action.parameters()?;
    let confirmation = confirmation(&user, &name, &revert, &action);
    let content =
        deferred(&here, "Counting the rows to delete. Nothing is being changed.", confirmation).await;
    let title = revert
        .load
        .as_deref()
        .map_or("Revert a file".to_owned(), |id| format!("Revert load {}", short_id(id)));
    Ok(Page::within(Section::TABLES, &title).parent(&name.table, table_url).render(&user, content))
}

async fn confirmation(user: &User, name: &TableName, revert: &Revert, action: &Url) -> Result<Html> {
    let result = revert.dry_run(user, name).await?;
    let (total, table_url) = (&result.total, url(&["tables", &name.database, &name.table]));
    Ok(html! {
        div.message.active {
            p {
                "Nothing has changed yet. Reverting deletes " strong { (counted(total.rows_deleted, "row")) } " of "
                (counted(result.file_count, "file")) " from " (name.table) " in one commit. "
                "It does not restore replaced rows or purged files."
            }
        }
        (card("Dry run", file_table(&result)))
        form.card.stack method="post" action=(action) {
            @if total.rows_updated > 0 {
                fieldset {
                    legend { "Updated since the load: " (counted(total.rows_updated, "row")) }
                    label { input type="radio" name="on_updated" value="keep" required; "Keep them" }
                    label { input type="radio" name="on_updated" value="delete"; "Delete them" }
                }
            }
            @if total.rows_unknown > 0 {
                label {
                    input type="checkbox" name="keep_unknown" value="true" required;
                    "Keep " (counted(total.rows_unknown, "row")) " whose source is unknown"
                }
            }
            label {
                input type="checkbox" name="forget" value="true" checked[revert.forget];
                "Allow the unchanged files to be loaded again"
            }
            div.actions { button.danger { "Revert" } a.button href=(table_url.with("tab", "files")) { "Back to the table" } }
        }
    })
}

/// The target is in the address, because a form would change the line breaks in a file's name.
pub(super) async fn run(
    user: User,
    Path(name): Path<TableName>,
    Query(Revert { file, load, .. }): Query<Revert>,
    Form(options): Form<Revert>,
) -> ActionResult {
    let statement = Statement::new(Revert { file, load, ..options }.sql(&name)?);
    Ok(url(&["loads", &user.submit(&statement).await?.job.to_string()]).redirect())
}

fn file_table(result: &DryRun) -> Html {
    let headings = ["File", "#Rows to delete", "#Updated rows", "#Unknown rows", "#Rejected rows to delete"];
    let rows = table(&headings, &result.files, "There is nothing to revert.", |file| {
        html! {
            td.text { (file.file) }
            (number_cell(file.counts.rows_deleted))
            (problem_cell(file.counts.rows_updated))
            (problem_cell(file.counts.rows_unknown))
            (number_cell(file.counts.rejects_deleted))
        }
    });
    html! { (rows) @if result.file_count > result.files.len() as u64 { footer { "The first " (result.files.len()) " files" } } }
}
