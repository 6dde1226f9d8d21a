//! What the user named, as a folder, a path in it and a pattern.
//!
//! Comes in: a local path, a glob or a URL. Goes out: the URL of a folder that a stage can have, the literal
//! beginning of the paths below it, and the PATTERN of what follows. Local paths become absolute. A local path
//! that exists is never taken for a glob, whatever its name holds. Does no I/O but looking whether it exists.

use std::path::{Path, PathBuf};

use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, Result};

/// Characters that begin a glob.
pub(crate) const GLOB: &[char] = &['*', '?', '[', '{'];

/// Files of a place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FileSource {
    /// The URL of the folder, with its slash (HTTP: the URL as it is).
    pub(crate) url: String,
    /// The literal beginning of the paths below the folder; maybe empty.
    pub(crate) path: String,
    /// A regular expression for what follows; `None` for everything.
    pub(crate) pattern: Option<String>,
    /// The folder, if it is a local one.
    pub(crate) local: Option<PathBuf>,
}

impl FileSource {
    /// Reads what the user wrote; local paths are relative to `current`.
    ///
    /// # Errors
    /// Invalid input for globs that do not end, and for `..` in a URL.
    pub(crate) fn parse(text: &str, current: &Path) -> Result<Self> {
        if let Some((scheme, rest)) = text.split_once("://") {
            if scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("https") {
                // The server expands the globs of such a URL itself; there is no folder to list.
                return Ok(Self { url: text.to_owned(), path: String::new(), pattern: None, local: None });
            }
            let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
            let is_local = scheme.eq_ignore_ascii_case("fs");
            let (folder, path, pattern) = match is_local && exists(path) {
                true => split_name(path),
                false => split(path)?,
            };
            let local = is_local.then(|| PathBuf::from(format!("/{folder}")));
            return Ok(Self { url: format!("{scheme}://{authority}/{folder}"), path, pattern, local });
        }
        if text.is_empty() {
            return Err(
                Error::invalid("no file specified").hint("for example: stevedore load 'orders/*.csv' --into orders")
            );
        }
        let mut whole = absolute(text, current)?;
        if whole.len() > 1 && (text.ends_with('/') || text.ends_with("/.") || Path::new(&whole).is_dir()) {
            whole.push('/');
        }
        let path = whole.trim_start_matches('/');
        let (folder, path, pattern) = if exists(path) { split_name(path) } else { split(path)? };
        let local = Some(PathBuf::from(format!("/{folder}")));
        Ok(Self { url: format!("fs:///{folder}"), path, pattern, local })
    }
}

/// A local path from the root on, without `.`, `..` and a slash at its end.
///
/// # Errors
/// Invalid input for a path that is no UTF-8.
pub(crate) fn absolute(text: &str, current: &Path) -> Result<String> {
    let joined = current.join(text);
    let mut parts: Vec<&str> = Vec::new();
    let whole = joined
        .to_str()
        .ok_or_else(|| Error::invalid(format!("the path '{}' is not valid UTF-8", joined.display())))?;
    for part in whole.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    Ok(format!("/{}", parts.join("/")))
}

/// Whether something has exactly this path from the root on.
fn exists(path: &str) -> bool {
    Path::new("/").join(path).symlink_metadata().is_ok()
}

/// [`split`] for a path whose characters stand for themselves.
fn split_name(path: &str) -> (String, String, Option<String>) {
    let (folder, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
    // One file and nothing whose name only begins like it.
    (folder.to_owned(), name.to_owned(), (!name.is_empty()).then(String::new))
}

/// The folder (with its slash, or empty), the literal beginning after it, the pattern of the rest.
fn split(path: &str) -> Result<(String, String, Option<String>)> {
    let Some(glob) = path.find(GLOB) else { return Ok(split_name(path)) };
    let (literal, rest) = path.split_at(glob);
    let (folder, name) = literal.split_at(literal.rfind('/').map_or(0, |slash| slash + 1));
    Ok((folder.to_owned(), name.to_owned(), Some(expression(rest)?)))
}

/// A glob as a regular expression: `*` and `?` stay within a folder, `**` does not.
fn expression(glob: &str) -> Result<String> {
    let mut expression = String::new();
    let mut chars = glob.chars().peekable();
    let mut depth = 0;
    while let Some(c) = chars.next() {
        match c {
            '*' if chars.peek() == Some(&'*') => {
                chars.next();
                // `**/` also stands for no folder at all.
                if chars.peek() == Some(&'/') {
                    chars.next();
                    expression.push_str("(?:.*/)?");
                } else {
                    expression.push_str(".*");
                }
            }
            '*' => expression.push_str("[^/]*"),
            '?' => expression.push_str("[^/]"),
            '{' => {
                depth += 1;
                expression.push_str("(?:");
            }
            '}' if depth > 0 => {
                depth -= 1;
                expression.push(')');
            }
            ',' if depth > 0 => expression.push('|'),
            '[' => expression.push_str(&class(&mut chars, glob)?),
            c => literal(c, &mut expression),
        }
    }
    if depth > 0 {
        return Err(Error::invalid(format!("unclosed {{ in glob '{glob}'")));
    }
    Ok(expression)
}

/// `[abc]`, `[a-z]` or `[!a]`, after its bracket.
fn class(chars: &mut impl Iterator<Item = char>, glob: &str) -> Result<String> {
    let mut members = String::new();
    for c in chars {
        match c {
            ']' if !members.is_empty() && members != "^" => return Ok(format!("[{members}]")),
            '!' | '^' if members.is_empty() => members.push('^'),
            '-' => members.push('-'),
            c => literal(c, &mut members),
        }
    }
    Err(Error::invalid(format!("unclosed [ in glob '{glob}'")))
}

/// A character that stands for itself.
fn literal(c: char, expression: &mut String) {
    if r"\.+*?()|[]{}^$#&-~".contains(c) {
        expression.push('\\');
    }
    expression.push(c);
}

/// The format of files by their extension, an extension of compression left out.
pub(crate) fn format_of(text: &str) -> Option<FormatKind> {
    // Only the query of a URL begins with these; files may have them in their names.
    let path = if text.contains("://") { text.split(['?', '#']).next().unwrap_or(text) } else { text };
    let name = path.rsplit('/').next()?;
    // Of `{csv,csv.gz}` and `csv*` the last extension counts.
    let last =
        |part: &str| part.trim_end_matches(['}', '*', ']']).rsplit([',', '{']).next().map(str::to_owned);
    let parts: Vec<String> = name.split('.').filter_map(last).collect();
    FormatKind::of_path(&parts.join("."))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn parse(text: &str) -> (String, String, Option<String>) {
        let source = FileSource::parse(text, Path::new("/home/ada/work")).unwrap();
        (source.url, source.path, source.pattern)
    }

    fn parts(url: &str, path: &str, pattern: Option<&str>) -> (String, String, Option<String>) {
        (url.to_owned(), path.to_owned(), pattern.map(str::to_owned))
    }

    #[test]
    fn a_path_becomes_a_folder_a_prefix_and_a_pattern() {
        assert_eq!(parse("a.csv"), parts("fs:///home/ada/work/", "a.csv", Some("")));
        assert_eq!(parse("../x/./a.csv"), parts("fs:///home/ada/x/", "a.csv", Some("")));
        assert_eq!(parse("in/a*.csv"), parts("fs:///home/ada/work/in/", "a", Some("[^/]*\\.csv")));
        assert_eq!(parse("/data/**/?.csv"), parts("fs:///data/", "", Some("(?:.*/)?[^/]\\.csv")));
        assert_eq!(parse("/data/"), parts("fs:///data/", "", None));
        assert_eq!(parse("s3://b/p/{a,b}-[0-9].csv"), parts("s3://b/p/", "", Some("(?:a|b)\\-[0-9]\\.csv")));
        assert_eq!(parse("s3://b/p/"), parts("s3://b/p/", "", None));
        assert_eq!(parse("fs:///d/a b.csv"), parts("fs:///d/", "a b.csv", Some("")));
        let https = "https://host/x{1,2}.csv";
        assert_eq!(parse(https), parts(https, "", None));
    }

    #[test]
    fn a_path_that_exists_is_no_glob() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("orders [2024].csv"), "").unwrap();
        std::fs::create_dir(folder.path().join("{x}")).unwrap();
        let parse = |text: &str| {
            let source = FileSource::parse(text, folder.path()).unwrap();
            (source.path, source.pattern)
        };
        assert_eq!(parse("orders [2024].csv"), ("orders [2024].csv".to_owned(), Some(String::new())));
        assert_eq!(parse("orders [2025].csv"), ("orders ".to_owned(), Some("[2025]\\.csv".to_owned())));
        assert_eq!(parse("{x}"), (String::new(), None));
        let url = format!("fs://{}/orders [2024].csv", folder.path().display());
        assert_eq!(parse(&url), ("orders [2024].csv".to_owned(), Some(String::new())));
    }

    #[test]
    fn globs_that_do_not_end_are_refused() {
        for text in ["a{b", "a[b", ""] {
            assert!(FileSource::parse(text, Path::new("/d")).is_err(), "{text}");
        }
        assert_eq!(expression("[!a-c]x").unwrap(), "[^a-c]x");
    }

    #[test]
    fn the_extension_tells_the_format() {
        for (name, kind) in [
            ("a.csv", Some(FormatKind::Csv)),
            ("in/*.CSV.gz", Some(FormatKind::Csv)),
            ("a.jsonl.zst", Some(FormatKind::Ndjson)),
            ("a.json.gz", Some(FormatKind::Json)),
            ("a.arrow", Some(FormatKind::Arrow)),
            ("https://h/a.tsv?x=1", Some(FormatKind::Tsv)),
            ("s3://b/p/*.parquet", Some(FormatKind::Parquet)),
            ("in/o*.{csv,csv.gz}", Some(FormatKind::Csv)),
            ("in/part-?.csv", Some(FormatKind::Csv)),
            ("s3://b/p/", None),
            ("a.gz", None),
            ("a.txt", None),
        ] {
            assert_eq!(format_of(name), kind, "{name}");
        }
    }
}
