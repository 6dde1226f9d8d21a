//! The messages that `stevedore load` can show name options and flags only as the settings of a remedy, which a client can render.

use std::path::{Path, PathBuf};

use regex::Regex;
use stevedore_types::file_format::FormatKind;

/// The code whose messages a load shows.
const SOURCES: [&str; 8] = [
    "cli/src/load",
    "coordinator/jobs/src/loads/corrections.rs",
    "coordinator/jobs/src/planner/screening",
    "coordinator/jobs/src/scheduler/removal.rs",
    "coordinator/jobs/src/selector",
    "coordinator/sql/detect/src",
    "worker/decode/src",
    "worker/src/slice",
];

/// Python has no such mode, and the definitions of feeds are SQL.
const OTHER_SOURCES: [&str; 2] = ["cli/src/load/watch", "coordinator/sql/detect/src/feed"];

/// Parts of the strings that may name an option or a flag as text.
const EXCEPTIONS: &[&str] = &[
    // They state it, and do not suggest it.
    "as its values require",
    "CHANGE_FORMAT = DEBEZIUM does not support",
    "files have field names only with",
    "has TYPE = {}, but",
    // It belongs to another command, or to a mode that `load` or Python lacks.
    "(--allow-fs)",
    "(stevedore init",
    "cat PARTS | stevedore load",
    "gpg --decrypt",
    "zstd --long",
    "part of a delivery could replace",
    "set ON_ERROR = SKIP_DELIVERY",
    "so the pipes cannot use them",
    "the pipes stall when they expire",
    // The findings about a file's header and fields keep SQL's wording.
    "PARSE_HEADER = FALSE",
    "PARSE_HEADER = TRUE instead of",
    "set FIELD_COUNT",
    "or set MISSING_FIELD_AS",
    "to drop such fields",
    // `Remedy::from_constant` marks it.
    "(QUOTE = NONE separates them)",
    // The renderer's own spelling.
    "\"--header=no\"",
    // Debezium's reasons for an unavailable value keep SQL's wording.
    "it is a placeholder",
];

fn product_files(path: &Path, found: &mut Vec<PathBuf>) {
    if path.file_stem().unwrap() == "tests" || OTHER_SOURCES.iter().any(|other| path.ends_with(other)) {
        return;
    }
    if path.is_dir() {
        path.read_dir().unwrap().for_each(|entry| product_files(&entry.unwrap().path(), found));
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        found.push(path.to_owned());
    }
}

struct Checker {
    /// A comment, a character, or a string with the macro that it starts.
    token: Regex,
    setting: Regex,
    enclosed: Regex,
    value: Regex,
    word: Regex,
}

impl Checker {
    fn new() -> Self {
        let names: Vec<&str> =
            FormatKind::ALL.iter().flat_map(|kind| kind.traits().options).copied().collect();
        let option =
            format!(r"\b(TYPE|ON_CHANGE|ON_ERROR|FORCE|ALLOW_UNRELATED_FILES|{}) = ", names.join("|"));
        let string = r##"(?<string>r#".*?"#|r"[^"]*"|"(\\.|[^"\\])*")"##;
        Self {
            token: Regex::new(&format!(r"(?s)//[^\n]*|'(\\.|[^'\\])'|((?<macro>\w+)!\(\s*)?{string}"))
                .unwrap(),
            setting: Regex::new(&format!(r"{option}|\b(use|set|with) \{{options?\}}|\B--[a-z]{{3}}"))
                .unwrap(),
            enclosed: Regex::new("`[^`]*`|--watch").unwrap(),
            value: Regex::new(r"\{[^}]*\}|'[^']*'|--[a-z-]+").unwrap(),
            word: Regex::new(r"\b[a-z]{2,}\b").unwrap(),
        }
    }

    /// The strings that have both a setting as plain text and a word of English.
    fn untyped<'a>(&self, source: &'a str) -> Vec<&'a str> {
        let mut found = Vec::new();
        for token in self.token.captures_iter(source) {
            let Some(string) = token.name("string").map(|string| string.as_str()) else { continue };
            let is_template =
                token.name("macro").is_some_and(|name| matches!(name.as_str(), "remedy" | "client_text"));
            let text = if is_template { self.enclosed.replace_all(string, "") } else { string.into() };
            if self.setting.is_match(&text) && self.word.is_match(&self.value.replace_all(&text, "")) {
                found.push(string);
            }
        }
        found
    }
}

#[test]
fn the_check_finds_settings_in_plain_text() {
    let source = r#"
        // use SKIP_HEADER = 1
        f('"', "SKIP_HEADER = 1", remedy!("use `SKIP_HEADER = {}`", n), client_text!("add `--force`"));
        f(remedy!("use QUOTE = NONE"), format!("use `TYPE = CSV`"), format!("use {option}"), "add --force");
    "#;
    assert_eq!(
        Checker::new().untyped(source),
        [r#""use QUOTE = NONE""#, r#""use `TYPE = CSV`""#, r#""use {option}""#, r#""add --force""#]
    );
}

#[test]
fn no_message_of_a_load_names_an_option_only_as_text() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut files = Vec::new();
    for source in SOURCES {
        assert!(root.join(source).exists(), "{source}");
        product_files(&root.join(source), &mut files);
    }
    // A parser's reason is a constant, whose options `fault.rs` lists.
    let reasons = std::fs::read_to_string(root.join("worker/decode/src/fault.rs")).unwrap();
    let constant = Regex::new(r"const (\w+): Reason =\s*$").unwrap();
    let checker = Checker::new();
    let mut untyped = Vec::new();
    for file in files {
        let source = std::fs::read_to_string(&file).unwrap();
        let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
        for string in checker.untyped(product) {
            let (before, _) = product.split_once(string).unwrap();
            let is_listed =
                constant.captures(before).is_some_and(|name| reasons.contains(&format!("({},", &name[1])));
            if !is_listed && !EXCEPTIONS.iter().any(|exception| string.contains(exception)) {
                untyped.push(format!("{}: {string}", file.display()));
            }
        }
    }
    assert!(
        untyped.is_empty(),
        "write these with `remedy!`, and enclose the settings in backticks: {untyped:#?}"
    );
}
