//! Makes a symbolic link and its target one file when they are uploaded, as they are when the server reads them in place.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use stevedore_storage::FileTally;

use super::print_note;
use super::upload::Sending;

/// Keeps one path of each file, preferably not a link, and gives it the others to look up in the ledger. Blocks.
///
/// A link keeps its own identity, so that pointing it at another file is a change.
pub(super) fn merge(mut files: Vec<Sending>) -> Vec<Sending> {
    files.sort_by_cached_key(|sending| sending.file.path.is_symlink());
    let (mut kept, mut positions, mut skipped) =
        (Vec::<Sending>::new(), HashMap::<String, usize>::new(), FileTally::default());
    for mut sending in files {
        let target = sending.file.path.canonicalize();
        let target =
            target.map_or_else(|_| sending.known_as.clone(), |path| path.to_string_lossy().into_owned());
        match positions.entry(target) {
            Entry::Occupied(position) => {
                skipped.add(&sending.shown);
                kept[*position.get()].other_paths.push(sending.known_as);
            }
            Entry::Vacant(position) => {
                sending
                    .other_paths
                    .extend(Some(position.key().clone()).filter(|target| *target != sending.known_as));
                position.insert(kept.len());
                kept.push(sending);
            }
        }
    }
    skipped
        .note("skipped because a symbolic link and its target are one file", str::to_owned)
        .inspect(|note| print_note(note));
    kept
}
