//! The marker files with which a producer says that a directory is complete.

use std::collections::HashSet;

use stevedore_types::location::split_directory;

pub const MARKER: &str = "_SUCCESS";

/// The directories that have a marker.
pub struct Markers(HashSet<String>);

impl Markers {
    pub fn among<'p>(paths: impl Iterator<Item = &'p str>) -> Self {
        let markers = paths.map(split_directory).filter(|(_, name)| *name == MARKER);
        Self(markers.map(|(directory, _)| directory.to_owned()).collect())
    }

    /// The directory whose marker releases a file. Both are relative to `root`.
    pub fn delivery_of<'p>(&self, root: &str, path: &'p str) -> Option<&'p str> {
        let ends = [0].into_iter().chain(path.match_indices('/').map(|(slash, _)| slash + 1));
        ends.map(|end| &path[..end]).find(|directory| self.0.contains(&format!("{root}{directory}")))
    }
}
