//! Names an unnamed data frame so that a keyed table orders it after the files that it has loaded.
//!
//! The name follows the greatest one closely, so the next file of a dated series still wins over the frame.

use stevedore_types::uploaded_file::{FRAME_SEPARATOR, order_name_of_upload, substitute_for};
use stevedore_types::{ErrorKind, Result};

use super::rows_of;
use crate::client::Client;

/// Starts the name that the Python module gives to an unnamed frame.
const FRAME_PREFIX: &str = "frame-";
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
    let greatest = files.into_iter().map(|file| order_name_of_upload(&file).unwrap_or(file)).max();
    Ok(after(&greatest.unwrap_or_default(), name))
}

fn after(greatest: &str, name: &str) -> String {
    if name > greatest {
        return name.to_owned();
    }
    let file = greatest.split(FRAME_SEPARATOR).next().unwrap_or_default();
    let mut prefix = String::new();
    for letter in file.chars().map(substitute_for) {
        if prefix.len() >= MAX_PREFIX_BYTES {
            break;
        }
        prefix.push(letter);
    }
    format!("{prefix}{FRAME_SEPARATOR}{}", name.strip_prefix(FRAME_PREFIX).unwrap_or(name))
}

#[cfg(test)]
mod tests {
    use stevedore_types::uploaded_file::upload_path;

    use super::*;

    /// As the worker ranks the upload of standard input with this name.
    fn ranked(name: &str) -> String {
        order_name_of_upload(&upload_path(&format!("-/{name}"), &[0; 32])).unwrap_or_default()
    }

    #[test]
    fn a_frame_sorts_between_the_loaded_files_and_the_next_one() {
        let frame = |number: u64| format!("frame-{number:019}-{}", uuid::Uuid::nil());
        let long = |day: u32| {
            format!("year=2026/month=01/day={day:02}/part-00000-{}.snappy.parquet", "c".repeat(60))
        };
        for (loaded, next) in [
            ("a.csv", "g.csv"),
            ("t-01.csv", "t-02.csv"),
            ("y=1/a.csv", "y=2/a.csv"),
            ("year=2026/01.csv", "year=2026/02.csv"),
            ("y/m/01.csv", "y/m/02.csv"),
            ("time=08%3A00/a.csv", "time=08%3A30/a.csv"),
            (long(1).as_str(), long(2).as_str()),
            ("订单1.csv", "订单2.csv"),
        ] {
            let first = ranked(&after(loaded, &frame(1)));
            let second = ranked(&after(&first, &frame(2)));
            assert!([loaded, &first, &second, next].is_sorted_by(|a, b| a < b), "{first} {second}");
            assert_eq!(first.len(), second.len());
        }
    }
}
