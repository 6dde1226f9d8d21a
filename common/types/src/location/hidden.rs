//! Marker and hidden files that writers and operating systems leave next to data, such as `_SUCCESS`, `_delta_log/`,
//! `.part.crc` and `.DS_Store`, and files that are still being written.

/// The directory where COPY INTO a location writes rows whose PARTITION BY value is NULL.
const NULL_FOLDER: &str = "_NULL_/";

/// Whether a file is skipped unless it is named explicitly. That is the case if its name or one of its directories starts with
/// `_` or `.` after `prefix`, the part of the path that the statement specifies. Directories of the form `_name=value` and an
/// unload's NULL partition are not hidden.
///
/// If the prefix ends inside a name, that name counts as explicit.
pub fn is_hidden(prefix: &str, path: &str) -> bool {
    let mut begin = 0;
    path.split_inclusive('/').any(|segment| {
        let is_named = begin < prefix.len();
        begin += segment.len();
        let is_partition = || segment.ends_with('/') && (segment.contains('=') || segment == NULL_FOLDER);
        !is_named && (segment.starts_with('.') || (segment.starts_with('_') && !is_partition()))
    })
}

/// Endings that browsers, editors, SFTP clients, rclone, Hadoop and Flink give to a file that they will rename or delete.
const TEMPORARY_ENDINGS: [&str; 10] = [
    ".part",
    ".partial",
    ".filepart",
    ".tmp",
    ".temp",
    ".crdownload",
    ".inprogress",
    "._copying_",
    ".swp",
    "~",
];

/// Whether the name of a file shows that it is still being written, as in `a.csv.part`. Ignores case.
pub fn is_temporary(path: &str) -> bool {
    TEMPORARY_ENDINGS.iter().any(|ending| {
        path.get(path.len().saturating_sub(ending.len())..)
            .is_some_and(|end| end.eq_ignore_ascii_case(ending))
    })
}

/// Whether a marker file can have this name in any directory of any store.
pub fn is_marker_name(name: &str) -> bool {
    !matches!(name, "" | "." | "..")
        && name.len() <= 255
        && !name.contains(|c: char| c.is_control() || "/\\*?#[{".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_files_are_recognized_by_their_ending() {
        for path in ["a.csv.part", "in/A.TMP", "é.FilePart", "a.csv._COPYING_", "a.csv~"] {
            assert!(is_temporary(path), "{path}");
        }
        for path in ["", "tmp", "a.part.csv", "a.tmp/b.csv", "part-0", "counterpart", "ééééé"] {
            assert!(!is_temporary(path), "{path}");
        }
    }

    #[test]
    fn markers_and_hidden_files_are_no_data() {
        let hidden = [
            "_SUCCESS",
            "_committed_123",
            ".part-0.crc",
            "a/.DS_Store",
            "t/_delta_log/0.json",
            ".hive-staging_1/-ext-1/000000_0",
            "._x=1/a.csv",
        ];
        for path in hidden {
            assert!(is_hidden("", path), "{path}");
        }
        for path in ["a.csv", "a_b/c.d.csv", "x=_1/y=.5/a.csv", "_x=1/a.csv", "a/_x=1/b", "_NULL_/a"] {
            assert!(!is_hidden("", path), "{path}");
        }
        assert!(is_hidden("", "_x=1"), "a file, not a folder");
    }

    #[test]
    fn only_what_follows_the_prefix_counts() {
        for prefix in ["_raw/", "_raw", "_", "_raw/a.csv"] {
            assert!(!is_hidden(prefix, "_raw/a.csv"), "{prefix}");
        }
        assert!(is_hidden("_raw/", "_raw/_SUCCESS"));
        assert!(is_hidden("_raw", "_raw/_SUCCESS"));
        assert!(!is_hidden("data", "data_1.csv") && !is_hidden("data", "data.csv"));
        assert!(!is_hidden("a/_SUCCESS", "a/_SUCCESS"));
        assert!(is_hidden("a/", "a/_SUCCESS"));
    }
}
