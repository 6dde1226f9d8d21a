//! The screened files that get a note.

use std::collections::BTreeMap;

use stevedore_state::jobs::LoadOptions;
use stevedore_storage::{FileTally, SKIPPED_CHANGED, SKIPPED_PARTIAL, SKIPPED_REVERTED, skipped_changed};
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_identity::OnChange;
use stevedore_types::remedy;

use super::{CHANGED_UNDER_PURGE, NOW_EMPTY};

pub(super) const SIGNED_AGAIN: &str =
    "counted as new, although loaded before with another signature or query in the URL";
pub(super) const FORCED: &str =
    "loaded again because of FORCE, the default of INSERT from files (the earlier rows stay)";
pub(super) const OF_REPLACED_TABLE: &str = "counted as new, although loaded into the table that this one replaced (if its rows were copied, \
                                 REVERT JOB removes the duplicates, and ALTER TABLE … ADOPT HISTORY prevents them)";
pub(super) const DELIVERED_AGAIN: &str = "counted as a new delivery, although PURGE had not deleted the previous one (if it is a correction, \
                               REVERT FILE … OF JOB removes the earlier rows)";

#[derive(Default)]
pub(super) struct Tallies {
    pub(super) partial: FileTally,
    pub(super) changed: FileTally,
    pub(super) changed_under_purge: FileTally,
    pub(super) rejected: FileTally,
    pub(super) reverted: FileTally,
    pub(super) empty: FileTally,
    pub(super) emptied: FileTally,
    pub(super) of_replaced_table: FileTally,
    /// Other files whose rows a query may have copied, by the text of their warning.
    pub(super) copied: BTreeMap<String, FileTally>,
    pub(super) forced: FileTally,
    pub(super) delivered_again: FileTally,
    pub(super) unread_parts: FileTally,
    /// New URLs whose file was loaded with a different query string.
    pub(super) signed_again: FileTally,
}

impl Tallies {
    pub(super) fn notes(&self, options: &LoadOptions, name_of: impl Fn(&str) -> String) -> Vec<Note> {
        let rejected = "skipped because an earlier COPY rejected every row (retried when the file, format, transform or \
                        table changes)";
        let rejected = match options.rejects {
            Some(_) => {
                "skipped after failing in an earlier COPY (see the rejects table; retried when the file, options or table change)"
            }
            None => rejected,
        };
        let changed = match options.on_change {
            Some(OnChange::Skip) => Code::SKIPPED_CHANGE,
            _ => Code::CHANGED_FILE,
        };
        let changed = Diagnostic::from(changed).with_option("ON_CHANGE = REPLACE");
        let reload = remedy!(
            "skipped, although the earlier load did not read all members, sheets or arrays (`FORCE = TRUE ON_CHANGE = REPLACE` loads \
             another selection in its place)"
        );
        let unread =
            Diagnostic::from(Code::UNSELECTED_PARTS).with_option("FORCE = TRUE").with_remedy(&reload);
        let all = [
            (&self.signed_again, Code::POSSIBLE_DUPLICATE.into(), SIGNED_AGAIN),
            (&self.partial, Code::SKIPPED_PARTIAL.into(), SKIPPED_PARTIAL),
            (&self.changed, changed.with_remedy(&skipped_changed()), SKIPPED_CHANGED),
            (&self.changed_under_purge, Code::CHANGED_FILE.into(), CHANGED_UNDER_PURGE),
            (&self.rejected, Code::SKIPPED_REJECTED.into(), rejected),
            (&self.reverted, Code::SKIPPED_REVERTED.into(), SKIPPED_REVERTED),
            (&self.empty, Code::EMPTY_FILE.into(), "with no content (0 bytes)"),
            (&self.emptied, Code::NOW_EMPTY.into(), NOW_EMPTY),
            (&self.of_replaced_table, Code::POSSIBLE_DUPLICATE.into(), OF_REPLACED_TABLE),
            (&self.forced, Code::RELOADED_FILE.into(), FORCED),
            (&self.delivered_again, Code::REUSED_NAME.into(), DELIVERED_AGAIN),
            (&self.unread_parts, unread, reload.text()),
        ];
        let copied = self
            .copied
            .iter()
            .map(|(what, files)| (files, Diagnostic::from(Code::COPIED_ROWS), what.as_str()));
        all.into_iter()
            .chain(copied)
            .filter_map(|(files, diagnostic, what)| files.noted(diagnostic, what, &name_of))
            .collect()
    }
}
