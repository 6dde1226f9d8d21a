//! The name by which keyed tables order a loaded file: its path relative to the *base folder* of its table and store.
//!
//! Order names sort like whole paths. Below the base folder they are plain names, and so remain comparable with those of rows
//! that have none. Elsewhere they start with a marker for each `../`, which sorts before or after all names.

const UP_BEFORE: char = '\0';
const UP_AFTER: char = char::MAX;

/// `base` is empty or ends with a slash.
pub fn from_path(base: &str, path: &str) -> String {
    let marker = if path < base { UP_BEFORE } else { UP_AFTER };
    let mut name = String::new();
    let mut rest = path;
    for folder in base.split_inclusive('/') {
        match rest.strip_prefix(folder) {
            Some(below) if name.is_empty() => rest = below,
            _ => name.push(marker),
        }
    }
    name + rest
}

/// As a relative path, for messages.
pub fn format(name: &str) -> String {
    name.replace([UP_BEFORE, UP_AFTER], "../")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_names_sort_like_paths_whatever_the_base() {
        let mut paths = [
            "a.csv",
            "in.csv",
            "in/07/z.csv",
            "in/08.csv",
            "in/08/a.csv",
            "in/08/b/a.csv",
            "in/080/a.csv",
            "in/09/0.csv",
            "in/z.csv",
            "in0/08/a.csv",
            "out/08/a.csv",
            "z.csv",
        ];
        paths.sort_unstable();
        for base in ["", "in/", "in/08/", "in/08/b/", "out/08/", "other/"] {
            let names = paths.map(|path| from_path(base, path));
            assert!(names.is_sorted_by(|a, b| a < b), "{base}: {names:?}");
        }
    }

    #[test]
    fn an_order_name_is_a_relative_path() {
        assert_eq!(from_path("in/08/", "in/08/a.csv"), "a.csv");
        assert_eq!(format(&from_path("in/08/", "in/09/a.csv")), "../09/a.csv");
        assert_eq!(format(&from_path("in/08/", "a/08/a.csv")), "../../a/08/a.csv");
    }
}
