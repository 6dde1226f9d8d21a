//! Chooses where the next poll begins, from the paths of a listing. Pure logic.
//!
//! It begins a few hundred paths before the pipe's last file, which costs no further request, and finds the files of concurrent
//! writers. It also covers the whole directory of that place, because names in a partition are often random.

use stevedore_state::pipes::PollStart;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::location::directory_of;

/// A poll repeats between one and two times this many paths.
const MARGIN: usize = 250;
/// A poll may begin within a directory that has more files.
const MAX_DIRECTORY_FILES: usize = 5_000;

pub(crate) struct PollStartSearch {
    /// `None` at the start of a complete listing.
    previous_path: Option<String>,
    files: usize,
    /// The number of files before the current directory. `None` if its start was not listed, or is that of the location.
    directory_start: Option<usize>,
    /// The places of the last two multiples of [`MARGIN`].
    older: Option<PollStart>,
    newer: Option<PollStart>,
    found: Option<PollStart>,
}

impl PollStartSearch {
    /// `start` is that of the listing, unless it is complete.
    pub(crate) fn new(start: Option<&PollStart>) -> Self {
        Self {
            previous_path: start.map(|start| start.after.clone()),
            files: 0,
            directory_start: start.filter(|start| start.first_file.is_none()).map(|_| 0),
            older: start.cloned(),
            newer: start.cloned(),
            found: start.cloned(),
        }
    }

    pub(crate) fn add_page(&mut self, page: &[FileEntry], is_selected: impl Fn(&str) -> bool) {
        let last_selected = page.iter().rposition(|file| is_selected(&file.path));
        for (index, file) in page.iter().enumerate() {
            self.add(file);
            if Some(index) == last_selected {
                self.found.clone_from(&self.older);
            }
        }
    }

    fn add(&mut self, file: &FileEntry) {
        let directory = directory_of(&file.path);
        if let Some(previous) = &self.previous_path {
            if directory_of(previous) != directory {
                // A directory continues after its subdirectories.
                self.directory_start = (previous.as_str() < directory).then_some(self.files);
            }
            if self.files > 0 && self.files.is_multiple_of(MARGIN) {
                let place = match self.directory_start {
                    Some(start) if self.files - start <= MAX_DIRECTORY_FILES => {
                        PollStart { after: directory.to_owned(), first_file: None }
                    }
                    _ => PollStart { after: previous.clone(), first_file: Some(file.clone()) },
                };
                self.older = self.newer.replace(place);
            }
        }
        self.previous_path.get_or_insert_default().clone_from(&file.path);
        self.files += 1;
    }

    pub(crate) fn finish(self) -> Option<PollStart> {
        self.found
    }
}

#[cfg(test)]
mod tests {
    use stevedore_types::file_identity::FileVersion;

    use super::*;

    /// Each group is the start of its paths, and their number. The pipe selects all but those in `other/`.
    fn search(start: Option<&PollStart>, groups: &[(&str, usize)]) -> Option<PollStart> {
        let version = FileVersion { size: 1, etag: None, version: None, last_modified_ms: 0 };
        let files: Vec<FileEntry> = groups
            .iter()
            .flat_map(|(prefix, count)| (0..*count).map(move |number| format!("{prefix}{number:04}")))
            .filter(|path| start.is_none_or(|start| *path > start.after))
            .map(|path| FileEntry { path, version: version.clone() })
            .collect();
        let mut search = PollStartSearch::new(start);
        for page in files.chunks(1_000) {
            search.add_page(page, |path| !path.starts_with("other/"));
        }
        search.finish()
    }

    #[test]
    fn a_poll_begins_well_before_the_last_file_and_at_a_directory_if_that_is_near() {
        for (groups, expected) in [
            (&[("", 500)][..], None),
            (&[("", 1_200)], Some("0749")),
            (&[("only/", 1_200)], Some("only/0749")),
            (&[("d1/", 1_000), ("d2/", 3_000)], Some("d2/")),
            (&[("d1/", 1_000), ("d2/", 1_000), ("d3/", 10)], Some("d2/")),
            (&[("d1/", 1_000), ("d2/", 7_000)], Some("d2/6499")),
            (&[("d1/a/", 1_000), ("d1/b", 1_000)], Some("d1/b0499")),
            (&[("2026", 1_200), ("LOAD", 20)], Some("20260749")),
            (&[("d1/", 1_200), ("other/", 3_000)], Some("d1/0749")),
        ] {
            let start = search(None, groups);
            assert_eq!(start.as_ref().map(|start| start.after.as_str()), expected, "{groups:?}");
            assert_eq!(search(start.as_ref(), groups), start, "a poll without news keeps it: {groups:?}");
        }
    }

    #[test]
    fn polls_advance_with_new_files() {
        let start = search(None, &[("d1/", 1_000), ("d2/", 1_000)]);
        let later = search(start.as_ref(), &[("d2/", 1_000), ("d3/", 600)]);
        assert_eq!(later, Some(PollStart { after: "d3/".into(), first_file: None }));
    }
}
