//! Applies ON_WARNING to the selected files that are copies of others, or rewrite a delivery.

use std::collections::HashSet;

use stevedore_state::jobs::{self, JobFile, JobKind};
use stevedore_state::transactions;
use stevedore_storage::FileTally;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_identity::{FileEntry, OnChange};

use super::duplicates::Duplicates;
use super::other_routes::COPY_NOTE;
use super::reruns::Reruns;
use super::{Load, SelectedFiles, Selector};

const PAGE: usize = 1_000;

/// `of_other_routes` are known to be copies. The load removes the rows of the `superseded` paths, so those are no originals.
pub(super) async fn check(
    selector: &mut Selector<'_>,
    files: &SelectedFiles,
    reruns: &Reruns,
    of_other_routes: &HashSet<String>,
    superseded: HashSet<String>,
) -> Result<()> {
    let load = selector.load;
    if load.rule.force && !replaces_all_rows(load)? {
        return Ok(());
    }
    let mut duplicates = Duplicates::open(load, files, superseded)?;
    let mut copies = FileTally::default();
    let mut of_reruns = None;
    let mut after = None;
    loop {
        let page = files.page(&*load.replica.local(), after, PAGE)?;
        let Some((last, _)) = page.last() else { break };
        after = Some(*last);
        for (index, JobFile { path, name, version }) in page {
            if load.rules.skips_deliveries && files.is_withheld(&*load.replica.local(), index)? {
                continue;
            }
            let file = FileEntry { path, version };
            let mut notes = Vec::new();
            if let Some(note) = reruns.note_for(&file.path) {
                of_reruns.get_or_insert_with(|| {
                    Note::new(note.diagnostic.clone().with_file(&name), &note.text).naming_file(&name)
                });
                notes.push(note);
            }
            if of_other_routes.contains(&file.path) {
                copies.add(&file.path);
                notes.push(Note::new(Code::DUPLICATE_CONTENT, COPY_NOTE));
            } else if load.rules.on_warning.reports(&Code::DUPLICATE_CONTENT) {
                notes.extend(duplicates.check(index, &file).await?);
            }
            selector.apply(&file.path, &notes)?;
        }
        tokio::task::yield_now().await;
    }
    selector.moves = std::mem::take(&mut duplicates.moves);
    selector.undecided_copies = std::mem::take(&mut duplicates.undecided);
    let of_copies =
        copies.noted(Code::DUPLICATE_CONTENT, COPY_NOTE, |path| load.source.name_of(path).to_owned());
    selector.notes.extend(of_copies.into_iter().chain(of_reruns).chain(duplicates.notes()));
    Ok(())
}

/// Whether a load with FORCE appends to a table whose rows its transaction has deleted, as in `stevedore load --replace`. FORCE
/// then only brings back files whose rows are gone, and does not ask for two copies of them.
fn replaces_all_rows(load: &Load) -> Result<bool> {
    // A dry run deletes nothing, and a released client states no facts.
    if load.client_facts()?.replaces_all_rows {
        return Ok(true);
    }
    let (Some(transaction), Some(OnChange::Append)) = (load.transaction, load.options.on_change) else {
        return Ok(false);
    };
    let view = &*load.replica.local();
    for entry in transactions::transaction_jobs(view, transaction)? {
        let other = jobs::job(view, entry.job)?;
        if other.is_some_and(|other| other.kind == JobKind::Delete && other.table == Some(load.table.id)) {
            return Ok(true);
        }
    }
    Ok(false)
}
