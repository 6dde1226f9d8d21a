//! Selects the files of a statement by applying PATTERN and FILES to a store's raw listing.

use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use stevedore_types::diagnostic::Code;
use stevedore_types::error::{Error, ErrorKind, Result};
use stevedore_types::file_identity::FileEntry;
use stevedore_types::file_selector::StagePattern;

use super::{ListPlan, Store};

/// The name prefix of files that are still being written. Listings include them only if the last segment of the requested
/// prefix also starts with it.
pub const UNFINISHED: &str = ".stevedore-";

pub(crate) const HEAD_CONCURRENCY: usize = 16;

/// Selects which files under a prefix are listed.
#[derive(Debug, Clone, Default)]
pub struct ListOptions {
    /// FILES: explicit names relative to the prefix; each must exist.
    pub files: Option<Vec<String>>,
    pub pattern: Option<StagePattern>,
}

fn last_segment(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Applies the rule of [`UNFINISHED`].
pub(crate) fn is_listed(prefix: &str, path: &str) -> bool {
    !last_segment(path).starts_with(UNFINISHED) || last_segment(prefix).starts_with(UNFINISHED)
}

impl Store {
    /// Streams the files under a raw prefix (relative to the root), in the order of the store or of FILES. HTTP prefixes may
    /// contain globs. If nothing matches, the stream is empty, but a name in FILES that does not exist is an error.
    pub fn list(&self, prefix: &str, options: ListOptions) -> BoxStream<'static, Result<FileEntry>> {
        self.list_with(prefix, options, ListPlan::default())
    }

    pub(crate) fn list_with(
        &self,
        prefix: &str,
        options: ListOptions,
        plan: ListPlan,
    ) -> BoxStream<'static, Result<FileEntry>> {
        let ListOptions { files, pattern } = options;
        let prefix_len = prefix.len();
        let listed = match files {
            Some(files) => self.explicit(prefix, files),
            None => {
                let asked = prefix.to_owned();
                let after = plan.after.clone();
                let listed = self.or_single_object(self.list_raw(prefix, plan), prefix, pattern.as_ref());
                let listed = listed.try_filter(move |entry| {
                    let is_wanted = after.as_ref().is_none_or(|after| entry.path > *after);
                    std::future::ready(is_wanted && is_listed(&asked, &entry.path))
                });
                listed.boxed()
            }
        };
        match pattern {
            Some(pattern) => {
                // Globs expand to names that do not start with the literal prefix, so match the part after the directory.
                let folder = self
                    .root()
                    .join(prefix)
                    .ok()
                    .filter(|location| location.has_globs())
                    .map(|location| location.folder_path()[self.root().path().len()..].to_owned());
                listed
                    .try_filter(move |entry| {
                        let rest = entry.path.get(prefix_len..).unwrap_or_default();
                        let rest = match &folder {
                            Some(folder) => entry.path.strip_prefix(folder.as_str()).unwrap_or(&entry.path),
                            None => rest,
                        };
                        std::future::ready(pattern.matches(rest))
                    })
                    .boxed()
            }
            None => listed,
        }
    }

    fn explicit(&self, prefix: &str, files: Vec<String>) -> BoxStream<'static, Result<FileEntry>> {
        let mut seen = std::collections::HashSet::new();
        let mut paths = Vec::with_capacity(files.len());
        for file in files {
            match self.join_file(prefix, &file) {
                Ok(path) if seen.insert(path.clone()) => paths.push((path, file)),
                Ok(_) => {}
                Err(e) => return futures::stream::once(async move { Err(e.context("FILES")) }).boxed(),
            }
        }
        let store = self.clone();
        let prefix = prefix.to_owned();
        futures::stream::iter(paths)
            .map(move |(path, file)| {
                let (store, prefix) = (store.clone(), prefix.clone());
                async move {
                    store.head(&path).await.map_err(|e| match e.kind() {
                        ErrorKind::NotFound => Error::not_found(format!(
                            "the file '{file}' named in FILES does not exist in '{}{prefix}'",
                            store.root()
                        ))
                        .diagnosed(Code::MISSING_FILE)
                        .with_file(&file)
                        .hint("names in FILES are relative to the location"),
                        _ => e,
                    })
                }
            })
            .buffered(HEAD_CONCURRENCY)
            .boxed()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn a_pattern_matches_the_whole_path() {
        let pattern = StagePattern::new(".*[.]csv").unwrap();
        assert!(pattern.matches("a/b.csv") && pattern.matches("/b.csv"));
        assert!(!pattern.matches("b.csv.gz"));
        let pattern = StagePattern::new("a|b").unwrap();
        assert!(pattern.matches("a") && pattern.matches("/b") && !pattern.matches("ab"));
    }

    #[test]
    fn a_wrong_pattern_is_explained() {
        let error = StagePattern::new("*.csv").unwrap_err().to_string();
        assert!(error.contains("invalid PATTERN '*.csv'") && error.contains("repetition"), "{error}");
        assert!(StagePattern::new("(a{1000}){1000}").is_err());
    }
}
