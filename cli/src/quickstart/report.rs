//! The tour's closing text: what to try next.

use std::path::Path;

use super::folder::TourFolder;

/// Formats a size in megabytes.
pub(super) fn size(bytes: u64) -> String {
    format!("{:.1} MB", bytes as f64 / 1e6)
}

/// Quotes a path for a shell, if necessary.
fn shell_word(path: &Path) -> String {
    let text = path.display().to_string();
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '/' | '.' | '_' | '-');
    if text.chars().all(plain) { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

pub(super) fn farewell(folder: &TourFolder) -> String {
    let instance = shell_word(&folder.instance());
    let files = shell_word(&folder.files());
    // Use the path that the program was started with, because after `cargo run` it is not on the PATH.
    let program = shell_word(std::env::args_os().next().unwrap_or_else(|| "stevedore".into()).as_ref());
    format!(
        "
── Next steps
Start a server on the same data. Its web console shows this pipeline at http://127.0.0.1:8902/
  {program} local --data-dir {instance} --allow-fs {files}
In another terminal, load more samples or your own files, and open the SQL shell:
  {program} load {files}/frame-events-csv --into csv_events
  {program} load {files}/frame-events-ndjson --into json_events
  {program} load {files}/embeddings --into embeddings
  {program} sql
Other engines use the tables through the server's Iceberg REST catalog. In DuckDB:
  ATTACH 'stevedore' AS lake (TYPE iceberg, ENDPOINT 'http://127.0.0.1:8902/iceberg', AUTHORIZATION_TYPE 'none');
"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_words_of_a_shell() {
        assert_eq!(shell_word(Path::new("/tmp/qs-1/files")), "/tmp/qs-1/files");
        assert_eq!(shell_word(Path::new("/tmp/it's here")), r"'/tmp/it'\''s here'");
    }

    #[test]
    fn sizes_are_in_megabytes() {
        assert_eq!(size(12_345_678), "12.3 MB");
    }
}
