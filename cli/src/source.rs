//! Splits a user's file argument into a directory, a path prefix and a pattern.
//!
//! Takes a local path, a glob or a URL. Returns a directory URL that is valid for a stage, the literal path prefix under it,
//! and a PATTERN for the rest. Local paths become absolute. An existing local path is never treated as a glob, whatever
//! characters it contains. The only I/O is checking whether a path exists.

use std::path::{Path, PathBuf};

use stevedore_types::file_format::FormatKind;
use stevedore_types::location::split_directory;
use stevedore_types::{Error, Result};

/// Characters that begin a glob.
pub(crate) const GLOB: &[char] = &['*', '?', '[', '{'];

/// A set of files in one location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FileSource {
    /// The directory's URL, with a trailing slash. For HTTP, the URL as given.
    pub(crate) url: String,
    /// The literal path prefix under the directory, which may be empty.
    pub(crate) path: String,
    /// A regular expression for the rest of the path. `None` matches everything.
    pub(crate) pattern: Option<String>,
    /// The directory, if it is local.
    pub(crate) local: Option<PathBuf>,
}

impl FileSource {
    /// Parses a user's argument. Local paths are relative to `current`.
    ///
    /// # Errors
    /// Invalid input for an unclosed glob or a path that is not valid UTF-8.
    pub(crate) fn parse(text: &str, current: &Path) -> Result<Self> {
        if let Some((scheme, rest)) = text.split_once("://") {
            if scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("https") {
                // The server expands the globs of such a URL itself, because there is no directory to list.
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
            return Err(Error::invalid("no file specified")
                .hint("for example: stevedore load 'orders/*.csv' --into orders"));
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

/// Makes a local path absolute, without `.`, `..` or a trailing slash.
///
/// # Errors
/// Invalid input if the path is not valid UTF-8.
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

/// Whether exactly this path exists, relative to the root.
fn exists(path: &str) -> bool {
    Path::new("/").join(path).symlink_metadata().is_ok()
}

/// Like [`split`], but treats all characters literally.
fn split_name(path: &str) -> (String, String, Option<String>) {
    let (folder, name) = split_directory(path);
    // The empty pattern matches only this file, not others with the same prefix.
    (folder.to_owned(), name.to_owned(), (!name.is_empty()).then(String::new))
}

/// Returns the directory (empty or with a trailing slash), the literal prefix after it, and a pattern for the rest.
pub(crate) fn split(path: &str) -> Result<(String, String, Option<String>)> {
    let Some(glob) = path.find(GLOB) else { return Ok(split_name(path)) };
    let (literal, rest) = path.split_at(glob);
    let (folder, name) = split_directory(literal);
    Ok((folder.to_owned(), name.to_owned(), Some(expression(rest)?)))
}

/// Converts a glob to a regular expression. `*` and `?` match within one directory, and `**` across directories.
pub(crate) fn expression(glob: &str) -> Result<String> {
    let mut expression = String::new();
    let mut chars = glob.chars().peekable();
    let mut depth = 0;
    while let Some(c) = chars.next() {
        match c {
            '*' if chars.peek() == Some(&'*') => {
                chars.next();
                // `**/` also matches zero directories.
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

/// Converts a class such as `[abc]`, `[a-z]` or `[!a]`. `chars` starts after the opening bracket.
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

/// Appends a literal character, escaped if necessary.
fn literal(c: char, expression: &mut String) {
    if r"\.+*?()|[]{}^$#&-~".contains(c) {
        expression.push('\\');
    }
    expression.push(c);
}

/// Returns the format that the file extension indicates, ignoring any compression extension.
pub(crate) fn format_of(text: &str) -> Option<FormatKind> {
    // These characters are special only in a URL. Local file names may contain them.
    let path = if text.contains("://") { text.split(['?', '#']).next().unwrap_or(text) } else { text };
    let name = path.rsplit('/').next()?;
    // For globs such as `{csv,csv.gz}` and `csv*`, use the last extension.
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
