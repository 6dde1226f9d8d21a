//! The tour's closing text: where the tables are, how other programs can read them, and what to try next.

use std::path::Path;

use stevedore_types::Result;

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

/// Returns the closing text.
///
/// # Errors
/// Fails if the table's metadata file is missing.
pub(super) fn farewell(folder: &TourFolder) -> Result<String> {
    let metadata = folder.newest_metadata("default", "frame_events")?;
    let quoted = metadata.display().to_string().replace('\\', "\\\\").replace('"', "\\\"");
    let sql_quoted = metadata.display().to_string().replace('\'', "''");
    let instance = shell_word(&folder.instance());
    let files = shell_word(&folder.files());
    // Use the path that the program was started with, because after `cargo run` it is not on the PATH.
    let program = shell_word(std::env::args_os().next().unwrap_or_else(|| "stevedore".into()).as_ref());
    Ok(format!(
        r#"── Where the tables are, and what to do next

The latest Iceberg metadata file of frame_events is
  {metadata}
Other engines can read the table from that file:
  PyIceberg   from pyiceberg.table import StaticTable
              StaticTable.from_metadata("{quoted}").scan().to_arrow()
  DuckDB      INSTALL iceberg; LOAD iceberg;
              SELECT count(*) FROM iceberg_scan('{sql_quoted}');

Start a server on the same data, and connect a shell to it:
  {program} local --data-dir {instance} --allow-fs {files}
  {program} sql
The server's web console shows the loads of this tour: http://127.0.0.1:8902/
Or run the shell without a server:
  {program} sql --data-dir {instance} --allow-fs {files}
From Python, with the server running (pip install adbc-driver-flightsql pyarrow):
  import adbc_driver_flightsql.dbapi as flightsql
  with flightsql.connect("grpc://127.0.0.1:8900") as connection, connection.cursor() as cursor:
      cursor.execute("SELECT event_type, count(*) FROM frame_events GROUP BY 1")
      print(cursor.fetch_arrow_table())

Try next:
  SHOW CREATE TABLE frame_payloads;
  SELECT payload:detections[0].box FROM frame_payloads LIMIT 5;
  SHOW TASKS;      -- collect_risky_frames runs every minute while a server is up
  CREATE TABLE near_misses AS SELECT * FROM frame_events WHERE event_type = 'near_miss';
  For your own files: CREATE STAGE mine URL = 's3://bucket/path/' CONNECTION = (…);
"#,
        metadata = metadata.display(),
    ))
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
