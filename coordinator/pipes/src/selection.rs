//! Decides from a path alone whether a file belongs to a pipe.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use stevedore_state::pipes::Scope;
use stevedore_types::Result;
use stevedore_types::file_selector::{FileSelector, StagePattern};
use stevedore_types::location::directory_of;
use stevedore_types::location::{can_be_named, check_store_path};
use stevedore_types::store_kind::StoreKind;

/// No store has longer paths.
pub(crate) const MAX_PATH_BYTES: usize = 4_096;
/// How long a compiled pattern is kept without being used.
const PATTERN_LIFETIME: Duration = Duration::from_secs(600);

/// Compiling can take milliseconds, and every listing and batch needs the pattern.
pub(crate) fn compiled(text: &str) -> Result<StagePattern> {
    static PATTERNS: Mutex<BTreeMap<String, (StagePattern, Instant)>> = Mutex::new(BTreeMap::new());
    if let Some((pattern, used)) = PATTERNS.lock().get_mut(text) {
        *used = Instant::now();
        return Ok(pattern.clone());
    }
    let pattern = StagePattern::new(text)?;
    let mut patterns = PATTERNS.lock();
    patterns.retain(|_, (_, used)| used.elapsed() < PATTERN_LIFETIME);
    patterns.insert(text.to_owned(), (pattern.clone(), Instant::now()));
    Ok(pattern)
}

pub(crate) struct Selection {
    scope: Scope,
    store_kind: StoreKind,
    pub(crate) selector: FileSelector,
}

impl Selection {
    pub(crate) fn of(scope: &Scope) -> Result<Self> {
        // Internal stages have no storage type of their own.
        let store_kind = StoreKind::parse(&scope.store.kind).unwrap_or(StoreKind::Fs);
        let pattern = scope.pattern.as_deref().map(compiled).transpose()?;
        Ok(Self {
            scope: scope.clone(),
            store_kind,
            selector: FileSelector::new(store_kind, &scope.prefix, pattern).continuous(),
        })
    }

    pub(crate) fn is_data_file(&self, path: &str) -> bool {
        path.len() <= MAX_PATH_BYTES && self.selector.selects(path) && self.marked_directory(path).is_none()
    }

    /// The directory of a path that is one of the pipe's marker files.
    pub(crate) fn marked_directory<'p>(&self, path: &'p str) -> Option<&'p str> {
        let directory = directory_of(path);
        let is_marker = self.scope.marker_file.as_deref() == Some(&path[directory.len()..]);
        (is_marker && self.is_valid(path) && directory.starts_with(directory_of(&self.scope.prefix)))
            .then_some(directory)
    }

    /// Whether the pipe needs to know that this file has arrived.
    pub(crate) fn is_relevant(&self, path: &str) -> bool {
        self.is_data_file(path) || self.marked_directory(path).is_some()
    }

    fn is_valid(&self, path: &str) -> bool {
        path.len() <= MAX_PATH_BYTES && can_be_named(self.store_kind, path)
    }

    /// The path for a file name that a user gives.
    ///
    /// # Errors
    /// Invalid input for a name that would leave the location.
    pub(crate) fn path_of_file(&self, name: &str) -> Result<String> {
        check_store_path(self.store_kind, name.strip_prefix('/').unwrap_or(name))?;
        Ok(self.path_of(name))
    }

    /// Like [`Self::path_of_file`], for a name that ends in `/`.
    pub(crate) fn path_of_directory(&self, name: &str) -> Result<String> {
        self.path_of_file(&format!("{name}file"))?;
        Ok(self.path_of(name))
    }

    /// A name is relative to the stage, as in all results, if that puts it into the pipe's location. Otherwise it is relative
    /// to that location, as in Snowflake.
    pub(crate) fn path_of(&self, name: &str) -> String {
        let Scope { folder, prefix, .. } = &self.scope;
        let name = name.strip_prefix('/').unwrap_or(name);
        let in_stage = format!("{folder}{name}");
        if name.is_empty() {
            prefix.clone()
        } else if in_stage.starts_with(prefix) {
            in_stage
        } else {
            format!("{}/{name}", prefix.trim_end_matches('/'))
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use stevedore_types::file_identity::StoreIdentity;

    use super::*;

    fn scope(pattern: Option<&str>) -> Scope {
        Scope {
            ledger: Default::default(),
            store: StoreIdentity { kind: "s3".into(), endpoint: String::new(), container: "lake".into() },
            folder: "landing/".into(),
            prefix: "landing/orders/".into(),
            pattern: pattern.map(str::to_owned),
            marker_file: Some("DONE".into()),
        }
    }

    #[test]
    fn only_finished_data_files_in_the_location_are_selected() {
        let scope = scope(None);
        let selection = Selection::of(&scope).unwrap();
        assert!(selection.is_data_file("landing/orders/day=1/a b+c%.csv"));
        for name in
            ["a.csv.part", "a.TMP", "_SUCCESS", "_temporary/a.csv", "day=1/DONE", "day=1/", "x/../../a.csv"]
        {
            assert!(!selection.is_data_file(&format!("landing/orders/{name}")), "{name}");
        }
        assert!(!selection.is_data_file("landing/returns/a.csv"));
    }

    #[test]
    fn a_marker_is_relevant_regardless_of_the_pattern() {
        let scope = scope(Some(".*[.]csv"));
        let selection = Selection::of(&scope).unwrap();
        assert!(!selection.is_relevant("landing/orders/a.json"));
        assert!(!selection.is_relevant("landing/DONE"));
        assert_eq!(selection.marked_directory("landing/orders/day=1/DONE"), Some("landing/orders/day=1/"));
    }

    #[test]
    fn names_are_relative_to_the_stage_or_to_the_location() {
        let scope = scope(None);
        let selection = Selection::of(&scope).unwrap();
        for name in ["orders/a.csv", "a.csv", "/a.csv"] {
            assert_eq!(selection.path_of_file(name).unwrap(), "landing/orders/a.csv");
        }
        assert!(selection.path_of_file("../secret.csv").is_err());
    }
}
