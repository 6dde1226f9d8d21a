//! Marker and hidden files: what writers and systems leave beside data (`_SUCCESS`, `_delta_log/`, `.part.crc`,
//! `.DS_Store`).

/// Where COPY INTO a location puts the rows whose PARTITION BY is NULL.
const NULL_FOLDER: &str = "_NULL_/";

/// Whether a file is no data unless it is named: its name, or a folder of its path, begins with `_` or `.` behind
/// `prefix`, the part of the path that the statement names. A folder `_name=value` holds data, and so does the one that
/// an unload has for the partition of NULL.
///
/// A prefix may end within a name, which is named by it then.
pub fn is_hidden(prefix: &str, path: &str) -> bool {
    let mut begin = 0;
    path.split_inclusive('/').any(|segment| {
        let is_named = begin < prefix.len();
        begin += segment.len();
        let is_partition = || segment.ends_with('/') && (segment.contains('=') || segment == NULL_FOLDER);
        !is_named && (segment.starts_with('.') || (segment.starts_with('_') && !is_partition()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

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
