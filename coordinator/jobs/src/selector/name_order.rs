//! Makes the paths of a load comparable with those of earlier loads, for the keyed tables that follow the table.
//!
//! Without SEQUENCE BY, it refuses files whose names cannot order them. Two deliveries with one name would be mixed record by
//! record, and names below different directories of different stores are not comparable.
//!
//! It also warns about names that sort against time within one load, in which a refresh cannot tell new changes from old ones.

use stevedore_cluster::supervisor::blocking;
use stevedore_state::jobs::{JobFile, LoadOptions};
use stevedore_state::keyed::{self, BaseFolder};
use stevedore_state::ledger::{FileLoad, StoreLedger};
use stevedore_state::view::ReadView;
use stevedore_tables::file_versions::display_name;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_identity::{OnChange, StoreIdentity};
use stevedore_types::uploaded_file::{local_part_of_upload, split_upload_path};
use stevedore_types::{Error, Result, remedy};

use super::moved_folder::FormerFeed;
use super::{Load, SelectedFiles, Selector};

const PAGE: usize = 1_000;
/// Bounds the search for the folders of earlier loads.
const MAX_SEARCHED_LOADS: usize = 10_000;
const REASON: &str = "a keyed table without SEQUENCE BY orders changes by file name";

/// The error names the file, so a pipe continues with the others.
pub(super) async fn check(selector: &mut Selector<'_>, files: &SelectedFiles) -> Result<()> {
    let load = selector.load;
    let view = load.replica.local();
    let mut by_name = keyed::ranking_tables_of(&*view, load.table.id)?;
    by_name.retain(|keyed| keyed.definition.sequence.is_empty() || !keyed.definition.with_ties);
    if by_name.is_empty() {
        return Ok(());
    }
    let store = load.source.identity.clone();
    let recorded = keyed::base_folders(&*view, &load.table)?;
    let mut base = recorded.iter().find(|base| base.store == store).cloned();
    if base.is_none() {
        base = new_base_folder(load, files, recorded).await?;
        selector.base_folder.clone_from(&base);
    }
    if selector.base_folder.as_ref().is_some_and(|base| base.folder.is_none()) {
        let text = "earlier files were loaded from several directories, so changes with equal sequences are ordered by file \
                    name without the directory; to order them by path, truncate the change table and load them again";
        selector.notes.push(Note::new(Code::CHANGE_TABLE, text));
    }
    by_name.retain(|keyed| keyed.definition.sequence.is_empty());
    if by_name.is_empty() {
        return Ok(());
    }
    let with_ties = by_name.iter().any(|keyed| keyed.definition.with_ties);
    let has_base_folder = base.is_some_and(|base| base.folder.is_some());
    let ledgers = StoreLedger::all(&*view, &load.table)?;
    let files = files.clone();
    let options = load.options.clone();
    let misleading = blocking(move || {
        EarlierLoads { view: &*view, ledgers, with_ties, has_base_folder }.check(&files, &options, &store)?;
        misleading_name_note(&*view, &files)
    });
    selector.notes.extend(misleading.await??);
    Ok(())
}

/// The base folder for a store that is not among the `recorded` ones. `None` if the load gives no order names.
async fn new_base_folder(
    load: &Load,
    files: &SelectedFiles,
    recorded: Vec<BaseFolder>,
) -> Result<Option<BaseFolder>> {
    let view = load.replica.local();
    let reads_in_place = files.page(&*view, None, 1)?.first().is_some_and(|(_, file)| !is_upload(&file.path));
    if !reads_in_place {
        return Ok(None);
    }
    let store = load.source.identity.clone();
    let own = load.options.naming.folder.clone();
    let ledger = StoreLedger::open(&*view, &load.table, std::slice::from_ref(&store))?;
    let folder = blocking(move || choose_base_folder(&*view, &ledger, recorded, own)).await??;
    Ok(Some(BaseFolder { store, folder }))
}

/// The folder of the earlier loads, whose rows have only a name. If they have several, no order name is comparable with all of
/// those names: a folder's new files could lose to its old ones.
fn choose_base_folder(
    view: &dyn ReadView,
    ledger: &StoreLedger,
    recorded: Vec<BaseFolder>,
    own: String,
) -> Result<Option<String>> {
    // An alias of the store may have one.
    for base in recorded {
        if ledger.covers(view, &base.store)? {
            return Ok(base.folder);
        }
    }
    let mut earlier = loaded_folders(view, ledger, None, MAX_SEARCHED_LOADS)?;
    let folder = earlier.first().cloned().unwrap_or(own);
    let end_of_folder = format!("{folder}{}", char::MAX);
    earlier.extend(loaded_folders(view, ledger, Some(end_of_folder.as_str()), 1)?);
    let is_shared = earlier.iter().all(|other| *other == folder);
    Ok(is_shared.then_some(folder))
}

/// What the names are relative to for up to `limit` files that were read in place, in the order of their paths.
fn loaded_folders(
    view: &dyn ReadView,
    ledger: &StoreLedger,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<String>> {
    let mut found = Vec::new();
    let mut paths = ledger.paths(view, "", after, PAGE)?;
    while let Some(last) = paths.last().cloned() {
        for path in paths.iter().filter(|path| !is_upload(path)) {
            for load in ledger.loads(view, path)?.into_iter().filter(FileLoad::is_live) {
                if ledger.has_read(view, path, load.by.job)?
                    && let Some(details) = ledger.table().details(view, load.by.job)?
                {
                    found.push(details.naming.folder);
                }
                if found.len() >= limit {
                    return Ok(found);
                }
            }
        }
        paths = ledger.paths(view, "", Some(last.as_str()), PAGE)?;
    }
    Ok(found)
}

/// A file as a keyed table orders it.
struct OrderedFile {
    name: String,
    /// Unknown for an upload.
    modified_ms: Option<i64>,
}

impl OrderedFile {
    fn from_job_file(file: JobFile) -> Self {
        match local_part_of_upload(&file.path) {
            Some(name) => Self { name, modified_ms: None },
            None => Self { name: file.name, modified_ms: Some(file.version.last_modified_ms) },
        }
    }

    /// Whether it is probably newer than a file whose name sorts later. Times alone prove nothing, because a backfill is copied
    /// in any order. So it must also have the longer number where the names differ, as 10 has against 9, or a date against LOAD.
    fn is_newer_than(&self, last: &Self) -> bool {
        let common = self.name.bytes().zip(last.name.bytes()).take_while(|(own, other)| own == other).count();
        let count_digits = |name: &str| name.bytes().skip(common).take_while(u8::is_ascii_digit).count();
        self.modified_ms >= last.modified_ms && count_digits(&self.name) > count_digits(&last.name)
    }
}

/// The greatest name among the files that are wanted.
fn last_file(
    view: &dyn ReadView,
    files: &SelectedFiles,
    is_wanted: impl Fn(&OrderedFile) -> bool,
) -> Result<Option<OrderedFile>> {
    let mut last: Option<OrderedFile> = None;
    let mut page = files.page(view, None, PAGE)?;
    while let Some(after) = page.last().map(|(index, _)| *index) {
        let ordered = page.into_iter().map(|(_, file)| OrderedFile::from_job_file(file));
        last = ordered.filter(&is_wanted).chain(last).max_by(|a, b| a.name.cmp(&b.name));
        page = files.page(view, Some(after), PAGE)?;
    }
    Ok(last)
}

fn misleading_name_note(view: &dyn ReadView, files: &SelectedFiles) -> Result<Option<Note>> {
    let Some(last) = last_file(view, files, |_| true)? else { return Ok(None) };
    let Some(newer) = last_file(view, files, |file| file.is_newer_than(&last))? else { return Ok(None) };
    let text = format!(
        "changes from '{}' lose to those from '{}', which seems older but sorts later; use names that sort by time, or define the keyed table with SEQUENCE BY",
        newer.name, last.name
    );
    Ok(Some(Note::new(Diagnostic::from(Code::OUTDATED_CHANGES).with_file(newer.name), text)))
}

struct EarlierLoads<'a> {
    view: &'a dyn ReadView,
    ledgers: Vec<StoreLedger>,
    /// Even the same content must not be loaded twice.
    with_ties: bool,
    /// Whether the job's files are compared by path with the others of their store.
    has_base_folder: bool,
}

impl EarlierLoads<'_> {
    fn check(&self, files: &SelectedFiles, options: &LoadOptions, store: &StoreIdentity) -> Result<()> {
        let replaces = options.on_change == Some(OnChange::Replace);
        let mut page = files.page(self.view, None, PAGE)?;
        // Only the client knows the directory of an upload.
        if let Some((_, file)) = page.first().filter(|(_, file)| !is_upload(&file.path))
            && !self.allows_folder(store, &options.naming.folder)?
        {
            return Err(other_folder(&file.name));
        }
        let former = self.former_feed(store, &options.naming.folder)?;
        while let Some(last) = page.last().map(|(index, _)| *index) {
            for ledger in &self.ledgers {
                let is_own = ledger.covers(self.view, store)?;
                for (_, file) in &page {
                    if let Some(former) = former.as_ref().filter(|_| !is_upload(&file.path)) {
                        former.check(file)?;
                    }
                    let is_replaced = replaces && (is_own || is_upload(&file.path));
                    if !is_replaced && self.has_namesake(ledger, file)? {
                        return Err(reused_name(&file.name));
                    }
                }
            }
            page = files.page(self.view, Some(last), PAGE)?;
        }
        Ok(())
    }

    fn former_feed(&self, store: &StoreIdentity, folder: &str) -> Result<Option<FormerFeed>> {
        for ledger in &self.ledgers {
            if self.has_base_folder && ledger.covers(self.view, store)? {
                return FormerFeed::find(self.view, ledger, folder);
            }
        }
        Ok(None)
    }

    fn has_namesake(&self, ledger: &StoreLedger, file: &JobFile) -> Result<bool> {
        let own = ledger.loads(self.view, &file.path)?;
        let Some((prefix, _)) = split_upload_path(&file.path) else {
            let conflicts =
                |load: &FileLoad| self.with_ties || load.has_content_of(&file.version) != Some(true);
            return Ok(own.iter().any(|load| load.is_live() && conflicts(load)));
        };
        // Each content of an upload has its own path.
        let conflicts = |load: &FileLoad| self.with_ties || !own.contains(load);
        Ok(ledger.loads_under(self.view, prefix)?.iter().any(|load| load.is_live() && conflicts(load)))
    }

    fn allows_folder(&self, store: &StoreIdentity, folder: &str) -> Result<bool> {
        let mut are_comparable = true;
        for ledger in &self.ledgers {
            let Some(known) = loaded_folders(self.view, ledger, None, 1)?.pop() else { continue };
            if known == folder {
                return Ok(true);
            }
            are_comparable &= self.has_base_folder && ledger.covers(self.view, store)?;
        }
        Ok(are_comparable)
    }
}

fn is_upload(path: &str) -> bool {
    split_upload_path(path).is_some()
}

fn reused_name(name: &str) -> Error {
    Error::invalid(format!("a file named '{}' is already loaded, and {REASON}", display_name(name)))
        .diagnosed(Code::REUSED_NAME)
        .with_file(name)
        .suggest(remedy!(
            "give the file a name that sorts later, or replace the earlier rows with `ON_CHANGE = REPLACE`"
        ))
}

fn other_folder(name: &str) -> Error {
    Error::invalid(format!("'{name}' is named relative to another directory than the loaded files, and {REASON}"))
        .with_file(name)
        .hint("always load from the same stage or directory; to switch to one that contains all files, truncate the change table first")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_misleads_if_it_has_the_longer_number_and_is_not_older() {
        // A name and its time, the name that sorts last, whose time is 5, and the result.
        let cases = [
            ("20260302-1.csv", 6, "LOAD00000001.csv", true),
            ("export_10.csv", 5, "export_9.csv", true),
            ("day=10/a.csv", 6, "day=9/a.csv", true),
            ("2026-03-01.csv", 6, "2026-03-02.csv", false),
            ("2026-03-01.csv", 4, "latest.csv", false),
            ("0_initial.csv", 6, "20260302.csv", false),
            ("export_9.csv", 5, "export_9.csv", false),
        ];
        for (name, modified_ms, last, expected) in cases {
            let file = OrderedFile { name: name.to_owned(), modified_ms: Some(modified_ms) };
            let last = OrderedFile { name: last.to_owned(), modified_ms: Some(5) };
            assert_eq!(file.is_newer_than(&last), expected, "{name}");
        }
    }
}
