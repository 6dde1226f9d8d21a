//! Finds paths in a table's ledger, and reads all that it records of one.

use std::collections::{BTreeMap, BTreeSet};

use stevedore_types::Result;

use super::past_loads::KEY_SUFFIX_BYTES;
use super::{Claim, LedgerEntry, LoadOutcome, LoadedBy, PastLoad, TableLedger, resolve_with_past};
use crate::view::ReadView;
use crate::{jobs, keys};

/// Keys examined in one step of a search.
const SEARCH_STEP: usize = 8_000;

/// Which paths a search finds among those with one load and nothing else. Nearly all paths are of that kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LatestLoads {
    All,
    WithErrors,
    /// Includes other loads of the same jobs.
    Removed,
    None,
}

#[derive(Debug)]
pub struct PathHistory {
    /// The claims of jobs that are still loading.
    pub claims: Vec<Claim>,
    /// Loads and attempts, including removed ones, in no order. A restored load may appear twice.
    pub loads: Vec<(LoadedBy, LoadOutcome)>,
}

/// Tests the JSON of a [`LedgerEntry`]: decoding it would cost several times as much as the rest of a search.
fn has_claims(entry: &[u8]) -> bool {
    entry.ends_with(b"]}")
}

/// Like [`has_claims`]. No string can contain this text, because its quotes would be escaped.
fn has_no_errors(entry: &[u8]) -> bool {
    const FIELD: &[u8] = br#""errors":0,"#;
    entry.windows(FIELD.len()).rev().any(|text| text == FIELD)
}

impl TableLedger {
    pub fn history(self, view: &dyn ReadView, store: u32, path: &str) -> Result<PathHistory> {
        let stored = keys::read(view, &self.entry_key(store, path))?.unwrap_or_default();
        let (entry, mut past) = resolve_with_past(view, stored, &mut |job| jobs::job(view, job))?;
        past.extend(keys::read_all::<PastLoad>(view, &self.past_key(store, path).end())?);
        let latest = entry.loaded_by.map(|by| (by, LoadOutcome::Loaded));
        let loads = past.into_iter().map(|past| (past.by, past.outcome)).chain(latest).collect();
        Ok(PathHistory { claims: entry.claims, loads })
    }

    /// Examines some of a store's paths that follow `after`. Returns those that match, and the next `after` unless none is left.
    pub fn search(
        self,
        view: &dyn ReadView,
        store: u32,
        after: &str,
        latest: LatestLoads,
        matches: impl Fn(&[u8]) -> bool,
    ) -> Result<(BTreeSet<String>, Option<String>)> {
        let (mut paths, mut last) = self.search_entries(view, store, after, latest, &matches)?;

        let prefix = self.past_key(store, "");
        let path_in = |key: &[u8]| prefix.len()..key.len().saturating_sub(KEY_SUFFIX_BYTES).max(prefix.len());
        let path_of = |key: &[u8]| String::from_utf8_lossy(&key[path_in(key)]).into_owned();
        let beyond = |path: &str| self.past_key(store, path).u8(1);
        let (low, high) = (beyond(after), last.as_deref().map_or_else(|| prefix.clone().u8(0xFF), beyond));
        let (past, last_past) =
            view.search(&*low..&*high, SEARCH_STEP, &|key, _| matches(&key[path_in(key)]))?;
        paths.extend(past.iter().map(|(key, _)| path_of(key)));
        if let Some(key) = last_past {
            let last = last.insert(path_of(&key));
            paths.retain(|path| *path <= *last);
        }
        Ok((paths, last))
    }

    fn search_entries(
        self,
        view: &dyn ReadView,
        store: u32,
        after: &str,
        latest: LatestLoads,
        matches: impl Fn(&[u8]) -> bool,
    ) -> Result<(BTreeSet<String>, Option<String>)> {
        let prefix = self.entry_key(store, "");
        let path_of = |key: &[u8]| String::from_utf8_lossy(&key[prefix.len()..]).into_owned();
        let has_marks = latest == LatestLoads::Removed && self.has_marks(view)?;
        let is_candidate = |entry: &[u8]| match latest {
            LatestLoads::All => true,
            _ if has_claims(entry) => true,
            LatestLoads::WithErrors => !has_no_errors(entry),
            LatestLoads::Removed => has_marks,
            LatestLoads::None => false,
        };
        // No path contains the byte 0xFF.
        let (low, high) = (self.entry_key(store, after), prefix.clone().u8(0xFF));
        let (entries, last) = view.search(&*low..&*high, SEARCH_STEP, &|key, entry| {
            matches(&key[prefix.len()..]) && is_candidate(entry)
        })?;
        let (mut paths, mut marked_jobs) = (BTreeSet::new(), BTreeMap::new());
        for (key, entry) in entries {
            if has_marks
                && !has_claims(&entry)
                && let Some(by) = keys::decode::<LedgerEntry>(&key, &entry)?.loaded_by
            {
                let is_marked = match marked_jobs.get(&by.job) {
                    Some(is_marked) => *is_marked,
                    None => !view
                        .scan(&keys::load_marks(self.table, self.generation).job(by.job), None, 1)?
                        .is_empty(),
                };
                marked_jobs.insert(by.job, is_marked);
                if !is_marked {
                    continue;
                }
            }
            paths.insert(path_of(&key));
        }
        Ok((paths, last.as_deref().map(path_of)))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use stevedore_types::file_identity::FileVersion;
    use stevedore_types::ids::{FileIndex, JobId, TableId};

    use super::*;
    use crate::{MemoryState, Overlay};

    const LEDGER: TableLedger = TableLedger { table: TableId(1), generation: 0 };

    fn find(view: &dyn ReadView, latest: LatestLoads, suffix: &str) -> Vec<String> {
        let (mut found, mut next) = (Vec::new(), Some(String::new()));
        while let Some(after) = next {
            let (paths, last) =
                LEDGER.search(view, 1, &after, latest, |path| path.ends_with(suffix.as_bytes())).unwrap();
            found.extend(paths);
            next = last;
        }
        found
    }

    #[test]
    fn each_path_is_found_once_whether_it_has_an_entry_past_loads_or_both() {
        let empty = MemoryState::default();
        let mut view = Overlay::new(&empty);
        let paths: Vec<String> = (0..2 * SEARCH_STEP).map(|number| format!("{number:05}")).collect();
        for (number, path) in paths.iter().enumerate() {
            let past_loads = if number < SEARCH_STEP / 2 { 3 } else { number % 2 };
            for _ in 0..past_loads {
                view.put(LEDGER.past_key(1, path).end().job(JobId::generate()), "not decoded");
            }
            view.put(LEDGER.entry_key(if number % 4 == 1 { 2 } else { 1 }, path), "not decoded");
        }
        assert!(find(&view, LatestLoads::All, "") == paths);
        assert_eq!(find(&view, LatestLoads::All, "5001"), ["05001", "15001"]);
    }

    #[test]
    fn entries_are_selected_by_their_latest_load() {
        let empty = MemoryState::default();
        let mut view = Overlay::new(&empty);
        for path in ["claimed", "clean", "errors", "marked"] {
            let (job, file) = (JobId::generate(), FileIndex(0));
            let etag = Some(r#""errors":0,]}"#.to_owned());
            let version = FileVersion { size: 1, etag, version: None, last_modified_ms: 0 };
            let errors = u64::from(path == "errors");
            let by = LoadedBy {
                job,
                file,
                version,
                rows: 1,
                errors,
                loaded_on_ms: 0,
                commit_number: 1,
                purged: false,
            };
            let claims = (path == "claimed").then_some(Claim { job, file }).into_iter().collect();
            view.put(
                LEDGER.entry_key(1, path),
                keys::encode(b"", &LedgerEntry { loaded_by: Some(by), claims }).unwrap(),
            );
            if path == "marked" {
                view.put(keys::load_marks(LEDGER.table, 0).job(job).u32(0), "{}");
            }
        }
        assert_eq!(find(&view, LatestLoads::None, ""), ["claimed"]);
        assert_eq!(find(&view, LatestLoads::WithErrors, ""), ["claimed", "errors"]);
        assert_eq!(find(&view, LatestLoads::Removed, ""), ["claimed", "marked"]);
    }
}
