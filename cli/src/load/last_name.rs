//! Names an unnamed data frame so that a keyed table orders it after the files that it has loaded.
//!
//! The name follows the greatest one closely, so the next file of a dated series still wins over the frame.

use stevedore_types::uploaded_file::local_part_of_upload;
use stevedore_types::{ErrorKind, Result};

use super::rows_of;
use crate::client::Client;

/// Sorts after `/`, `.` and all other characters of plain names.
const SEPARATOR: char = '~';
/// The name of an upload has limited room.
const MAX_PREFIX_BYTES: usize = 80;

/// `changes` is the SQL name of the change table. Frames of later calls have a greater `name`.
pub(super) async fn after_loaded_files(client: &Client, changes: &str, name: &str) -> Result<String> {
    let sql = format!("SELECT DISTINCT source$file FROM {changes} WHERE source$file IS NOT NULL");
    let files = match client.query(&sql).await {
        Ok(batches) => rows_of(&batches)?.concat(),
        // Without SELECT, the refresh still warns of changes that lose.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => Vec::new(),
        Err(error) => return Err(error.without_position()),
    };
    let greatest = files.into_iter().map(|file| local_part_of_upload(&file).unwrap_or(file)).max();
    Ok(after(&greatest.unwrap_or_default(), name))
}

fn after(greatest: &str, name: &str) -> String {
    if name > greatest {
        return name.to_owned();
    }
    let (kind, _) = name.split_once('-').unwrap_or_default();
    let file = greatest.split(&format!("{SEPARATOR}{kind}-")).next().unwrap_or_default();
    let first_part = file.split('/').next().unwrap_or_default();
    let fitting = first_part.char_indices().take_while(|(at, _)| *at < MAX_PREFIX_BYTES);
    format!("{}{SEPARATOR}{name}", fitting.map(|(_, letter)| letter).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_sorts_between_the_loaded_files_and_the_next_one() {
        for (loaded, next) in [
            ("a.csv", "g.csv"),
            ("t-01.csv", "t-02.csv"),
            ("y=1/a.csv", "y=2/a.csv"),
            ("订单1.csv", "订单2.csv"),
        ] {
            let first = after(loaded, "frame-1");
            let second = after(&first, "frame-2");
            assert!([loaded, &first, &second, next].is_sorted_by(|a, b| a < b), "{first} {second}");
            assert_eq!(first.len(), second.len());
        }
    }
}
