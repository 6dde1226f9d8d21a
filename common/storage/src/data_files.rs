//! Lists the files of a location that its [`FileSelector`] selects, and produces notes about those that it skips.

use futures::StreamExt;
use futures::stream::BoxStream;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::error::Result;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::file_selector::{Exclusion, FileSelector};
use stevedore_types::location::{Location, is_temporary};
use stevedore_types::quote::literal;

use super::manifests::{ManifestFault, Manifests, MayBeMissing};
use super::{FileTally, ListOptions, ListPlan, Store};

/// The data files under a prefix, in the order in which the store lists them.
pub struct DataFiles {
    listing: BoxStream<'static, Result<FileEntry>>,
    rule: Rule,
    /// Set if the listed files are manifests.
    manifests: Option<Manifests>,
}

/// Decides which listed files are selected.
#[derive(Debug)]
struct Rule {
    selector: FileSelector,
    /// Every file was named explicitly.
    explicit: bool,
    /// Files with temporary names that were skipped, and that were selected.
    temporary: FileTally,
    taken_temporary: FileTally,
    hidden: FileTally,
    /// Files whose names cannot be used in a request.
    unnameable: FileTally,
    /// The prefix is the path of a file.
    is_file: bool,
    /// Selected files other than the one that the prefix names exactly.
    others: FileTally,
}

impl Rule {
    fn new(selector: FileSelector) -> Self {
        Self {
            selector,
            explicit: false,
            temporary: FileTally::default(),
            taken_temporary: FileTally::default(),
            hidden: FileTally::default(),
            unnameable: FileTally::default(),
            is_file: false,
            others: FileTally::default(),
        }
    }

    /// An export has its manifest among its data files, so the name decides unless the statement selects the file.
    fn is_manifest(&self, path: &str) -> bool {
        let name = path.rsplit('/').next().unwrap_or(path);
        self.explicit
            || self.selector.has_pattern()
            || path == self.selector.prefix()
            || name.to_ascii_lowercase().contains("manifest")
    }

    fn takes(&mut self, path: &str) -> bool {
        if self.explicit {
            return true;
        }
        if let Some(exclusion) = self.selector.exclusion_of_match(path) {
            match exclusion {
                Exclusion::Unnameable => self.unnameable.add(path),
                Exclusion::Hidden => self.hidden.add(path),
                Exclusion::Temporary => self.temporary.add(path),
                Exclusion::Unmatched => {}
            }
            return false;
        }
        if is_temporary(path) {
            self.taken_temporary.add(path);
        }
        if path == self.selector.prefix() {
            self.is_file = true;
        } else {
            self.others.add(path);
        }
        true
    }

    fn notes(&self, name_of: impl Fn(&str) -> String) -> Vec<Note> {
        let mut notes = Vec::new();
        if self.is_file && self.others.count() > 0 && !self.selector.has_pattern() {
            let name = self.selector.prefix().rsplit('/').next().unwrap_or_default();
            let others = self.others.examples(&name_of);
            let more = self.others.count();
            notes.push(Note::new(self.others.diagnostic(Code::PREFIX_MATCH, &name_of), format!(
                "the path is a prefix: besides '{name}' it matches {more} more {}, {others}; to select only \
                 that file, use its directory with FILES = ({})",
                self.others.noun(),
                literal(name)
            )));
        }
        if self.unnameable.count() > 0 {
            notes.push(Note::new(
                self.unnameable.diagnostic(Code::UNREADABLE_NAME, &name_of),
                format!(
                    "{} {} skipped, {}: names that begin or end with '/', or contain '.' or '..' between \
                 slashes, cannot be read; rename them",
                    self.unnameable.count(),
                    self.unnameable.noun(),
                    self.unnameable.examples(&name_of)
                ),
            ));
        }
        if self.hidden.count() > 0 {
            notes.push(Note::new(
                self.hidden.diagnostic(Code::SKIPPED_NAME, &name_of),
                format!(
                    "{} marker or hidden {} skipped, {}: names that begin with '_' or '.' are ignored unless \
                 FILES or the path names them",
                    self.hidden.count(),
                    self.hidden.noun(),
                    self.hidden.examples(&name_of)
                ),
            ));
        }
        let skipped = "skipped because the name is temporary (FILES or PATTERN can select it)";
        let taken = "selected although the name seems temporary (if it is renamed, it loads again)";
        for (files, what) in [(&self.temporary, skipped), (&self.taken_temporary, taken)] {
            notes.extend(files.noted(Code::TEMPORARY_NAME, what, &name_of));
        }
        notes
    }
}

impl DataFiles {
    /// Returns the next file.
    ///
    /// # Errors
    /// Store errors; not supported for the directory of a table, unless FILES or PATTERN selects the files.
    pub async fn next(&mut self) -> Result<Option<FileEntry>> {
        if let Some(manifests) = &mut self.manifests {
            loop {
                if let Some(file) = manifests.next().await? {
                    return Ok(Some(file));
                }
                let Some(file) = self.listing.next().await.transpose()? else { return Ok(None) };
                if self.rule.is_manifest(&file.path) && self.rule.takes(&file.path) {
                    manifests.open(&file).await?;
                }
            }
        }
        while let Some(file) = self.listing.next().await.transpose()? {
            if !self.rule.explicit {
                self.rule.selector.refuse_table_directory(&file.path)?;
            }
            if self.rule.takes(&file.path) {
                return Ok(Some(file));
            }
        }
        Ok(None)
    }

    /// Makes the listing continue after a malformed manifest, and after an entry that is missing or has another size.
    #[must_use]
    pub fn collecting_faults(mut self, may_be_missing: MayBeMissing) -> Self {
        if let Some(manifests) = &mut self.manifests {
            manifests.may_be_missing = Some(may_be_missing);
        }
        self
    }

    pub fn manifest_faults(&self) -> &[ManifestFault] {
        self.manifests.as_ref().map_or(&[], |manifests| &manifests.faults)
    }

    /// The path of the manifest that lists the last file.
    pub fn manifest(&self) -> Option<&str> {
        self.manifests.as_ref().map(|manifests| manifests.current.as_str())
    }

    /// Returns notes for the user about the files listed so far. `name_of` maps a path to the name that the user knows.
    pub fn notes(&self, name_of: impl Fn(&str) -> String) -> Vec<String> {
        Note::texts(self.typed_notes(name_of))
    }

    pub fn typed_notes(&self, name_of: impl Fn(&str) -> String) -> Vec<Note> {
        let of_manifests = self.manifests.iter().flat_map(|manifests| manifests.notes(&name_of));
        of_manifests.chain(self.rule.notes(&name_of)).collect()
    }
}

impl Store {
    /// Lists the data files under a raw prefix. Like [`Store::list`], but skips marker and hidden files unless they are named.
    pub fn list_data(&self, prefix: &str, options: ListOptions) -> DataFiles {
        self.list_data_with(prefix, options, ListPlan::default())
    }

    pub fn list_data_with(&self, prefix: &str, options: ListOptions, plan: ListPlan) -> DataFiles {
        let store_kind = self.root().kind();
        let rule = Rule {
            // Globs in a URL also count as explicit names.
            explicit: options.files.is_some() || store_kind.is_http(),
            ..Rule::new(FileSelector::new(store_kind, prefix, options.pattern.clone()))
        };
        DataFiles { listing: self.list_with(prefix, options, plan), rule, manifests: None }
    }

    /// Lists the files that the Redshift manifests under a prefix name. Their URLs must be in `scope`, which is `None` for an
    /// internal stage.
    pub fn list_manifest_entries(
        &self,
        prefix: &str,
        options: ListOptions,
        scope: Option<Location>,
    ) -> DataFiles {
        DataFiles { manifests: Some(Manifests::new(self.clone(), scope)), ..self.list_data(prefix, options) }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use stevedore_types::file_selector::StagePattern;
    use stevedore_types::store_kind::StoreKind;

    use super::*;

    fn taken(mut rule: Rule, paths: &[&str]) -> (Vec<String>, Vec<String>) {
        let taken = paths.iter().filter(|path| rule.takes(path)).map(|path| (*path).to_owned()).collect();
        (taken, Note::texts(rule.notes(|path| path.trim_start_matches("in/").to_owned())))
    }

    fn prefix(prefix: &str) -> Rule {
        Rule::new(FileSelector::new(StoreKind::S3, prefix, None))
    }

    #[test]
    fn names_that_no_request_can_have_are_told() {
        let (names, notes) = taken(prefix(""), &["a//b.csv", "/a.csv", "a/../b.csv", "a/", "b.csv"]);
        assert_eq!(names, ["a//b.csv", "b.csv"]);
        assert!(notes[0].starts_with("3 files skipped, '/a.csv', 'a/../b.csv', 'a/': "), "{notes:?}");
    }

    #[test]
    fn markers_are_left_out_and_told() {
        let paths = ["in/_SUCCESS", "in/a.csv", "in/.a.crc", "in/_log/0", "in/_log/1"];
        let (names, notes) = taken(prefix("in/"), &paths);
        assert_eq!(names, ["in/a.csv"]);
        assert_eq!(notes.len(), 1);
        assert!(
            notes[0].starts_with("4 marker or hidden files skipped, '_SUCCESS', '.a.crc', '_log/0', …: ")
        );
        let (names, notes) = taken(Rule { explicit: true, ..prefix("in/") }, &paths);
        assert_eq!((names.len(), notes.len()), (5, 0));
    }

    #[test]
    fn a_path_that_is_a_file_and_a_prefix_is_told() {
        let paths = ["in/o.csv", "in/o.csv.bak"];
        let (names, notes) = taken(prefix("in/o.csv"), &paths);
        assert_eq!(names, paths);
        assert_eq!(
            notes,
            ["the path is a prefix: besides 'o.csv' it matches 1 more file, 'o.csv.bak'; to select only \
              that file, use its directory with FILES = ('o.csv')"]
        );
        assert!(taken(prefix("in/o.csv"), &paths[..1]).1.is_empty());
        assert!(taken(prefix("in/o"), &paths).1.is_empty());
        assert!(
            taken(
                Rule::new(FileSelector::new(StoreKind::S3, "in/o.csv", StagePattern::new(".*").ok())),
                &paths
            )
            .1
            .is_empty()
        );
    }

    #[test]
    fn notes_are_short_whatever_the_names() {
        let long = "x".repeat(900);
        let paths = [format!("_{long}"), format!("_1{long}"), format!("_2{long}")];
        let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
        let (_, notes) = taken(prefix(""), &paths);
        assert!(notes[0].chars().count() <= 300, "{}", notes[0]);
    }
}
