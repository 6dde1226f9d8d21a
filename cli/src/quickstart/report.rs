//! The tour's closing text: what to try next.

use std::path::Path;

use stevedore_types::quote::shell_word;

use super::folder::TourFolder;

/// Relative to the current directory, if the path is in it.
pub(super) fn shortened(path: &Path) -> &Path {
    std::env::current_dir().ok().and_then(|current| path.strip_prefix(current).ok()).unwrap_or(path)
}

pub(super) fn farewell(folder: &TourFolder) -> String {
    let word = |path: &Path| shell_word(&shortened(path).to_string_lossy());
    let (instance, files) = (word(&folder.instance()), word(&folder.files()));
    // Use the path that the program was started with, because after `cargo run` it is not on the PATH.
    let program =
        shell_word(&std::env::args_os().next().unwrap_or_else(|| "stevedore".into()).to_string_lossy());
    format!(
        "
── Next steps
See these pipes in the web console, at http://127.0.0.1:8902/
  {program} local --data-dir {instance} --allow-fs {files}
Load your own files once, without a server:
  {program} load orders.csv --into orders --data-dir stevedore-data
Or keep loading them. Start a server, and run the other commands in a second terminal:
  {program} local --data-dir stevedore-data --allow-fs export
  {program} init export/ --tables '{{table}}/' --into shop --kind append
  {program} apply feeds
A URL such as s3://acme/export/ works in place of a path. There are more samples in {files}.
"
    )
}
