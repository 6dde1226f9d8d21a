//! Detects logs with a known layout: W3C logs with `#Fields` (CloudFront, IIS), access logs (S3, load balancers, Apache) and VPC
//! flow logs. They are recognized by their first entry, so a file with a single entry gets the same format as the others.

use std::sync::LazyLock;

use regex::RegexSet;
use stevedore_types::diagnostic::Note;
use stevedore_types::file_format::FileFormat;
use stevedore_types::remedy;

use super::reports::{assume, assume_null};
use crate::sniff::guesses::guess;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Log {
    S3,
    WebServer,
    LoadBalancer,
    Flow,
}

/// How the first line of each log starts.
const FIRST_LINES: [(Log, &str); 5] = [
    (Log::S3, r"^[0-9A-Za-z-]+ [!-~]+ \[[0-9]{2}/[A-Za-z]{3}/[0-9:]{13} [+-][0-9]{4}\] "),
    (Log::WebServer, r#"^([0-9A-Za-z.:_-]+ ){2,3}[!-~]+ \[[0-9]{2}/[A-Za-z]{3}/[0-9:]{13} [+-][0-9]{4}\] ""#),
    (
        Log::LoadBalancer,
        r"^([a-z0-9.]+ ){0,2}[0-9-]{10}T[0-9:.]+Z? ([!-~]+ ){1,2}[!-~]+:[0-9]+ [!-~]+ ([0-9.-]+ ){4}",
    ),
    (Log::Flow, r"^([a-z-]+ )+(interface-id|srcaddr|dstaddr|log-status)( [a-z-]+)*$"),
    (Log::Flow, r"^[0-9] [0-9a-z]+ eni-[0-9a-z]+ .* (OK|NODATA|SKIPDATA)$"),
];

/// Sets the options of a known log, and returns whether the text is one.
pub(super) fn detect(format: &mut FileFormat, text: &str, notes: &mut Vec<Note>) -> bool {
    if !format.has_fields() {
        return false;
    }
    let is_log = w3c_log(format, text) || space_separated_log(format, text, notes);
    if is_log {
        assume_null(format, "-", notes);
    }
    is_log
}

/// Whether a directive at the top names the fields.
fn w3c_log(format: &mut FileFormat, text: &str) -> bool {
    let mut directives = text.lines().take_while(|line| line.starts_with('#'));
    let Some(names) = directives.find_map(|line| line.strip_prefix("#Fields:")) else { return false };
    if format.parse_header || !format.is_explicit("PARSE_HEADER") {
        assume(format, "HEADER_PREFIX", |format| format.header_prefix = "#Fields:".to_owned());
    }
    let entry = text.lines().find(|line| !line.starts_with('#') && !line.is_empty());
    let delimiter = match entry {
        Some(entry) if entry.contains('\t') => "\t",
        None if names.contains("x-edge-") => "\t",
        _ if names.contains(',') => ",",
        _ => " ",
    };
    assume(format, "FIELD_DELIMITER", |format| format.field_delimiter = delimiter.to_owned());
    assume(format, "COMMENT_PREFIX", |format| format.comment_prefix = "#".to_owned());
    // CloudFront and IIS encode spaces instead of quoting, and a client can send any quote.
    if names.contains("x-edge-") || text.starts_with("#Software: Microsoft Internet") {
        assume(format, "QUOTE", |format| format.quoting_disabled = true);
    }
    true
}

fn space_separated_log(format: &mut FileFormat, text: &str, notes: &mut Vec<Note>) -> bool {
    static PATTERNS: LazyLock<Option<RegexSet>> =
        LazyLock::new(|| RegexSet::new(FIRST_LINES.map(|(_, pattern)| pattern)).ok());
    let first = text.lines().next().filter(|line| line.matches(' ').count() > 1);
    let Some(index) = first.and_then(|line| PATTERNS.as_ref()?.matches(line).into_iter().next()) else {
        return false;
    };
    let log = FIRST_LINES[index].0;
    assume(format, "FIELD_DELIMITER", |format| format.field_delimiter = " ".to_owned());
    if format.field_delimiter != " " {
        return false;
    }
    if matches!(log, Log::S3 | Log::WebServer) {
        assume(format, "BRACKET_QUOTES", |format| format.bracket_quotes = true);
    }
    if log != Log::Flow {
        assume(format, "ALLOW_QUOTED_NULLS", |format| format.allow_quoted_nulls = true);
    }
    if matches!(log, Log::S3 | Log::LoadBalancer)
        && assume(format, "ERROR_ON_COLUMN_COUNT_MISMATCH", |format| {
            format.error_on_column_count_mismatch = false
        })
    {
        notes.push(guess(remedy!(
            "AWS adds fields to this log over time, so shorter lines are padded with NULLs; use \
             `ERROR_ON_COLUMN_COUNT_MISMATCH = TRUE` to reject them"
        )));
    }
    true
}

/// Makes the detected format of a log read its fields as they are written: by position, with `-` and with brackets.
pub fn keep_log_fields(detected: &mut FileFormat) {
    detected.bracket_quotes = false;
    detected.null_if.retain(|marker| marker != "-");
    if !std::mem::take(&mut detected.header_prefix).is_empty() {
        detected.parse_header = false;
    }
}
