//! Recognizes, from its text alone, a line that a report or an SQL client adds to a table: a rule, a row count, a total or a
//! trailer. Detection and error hints share these rules.

use std::sync::LazyLock;

use regex::Regex;

/// What sqlcmd, psql, SQL*Plus, Db2 and mysql print below a result.
const ROW_COUNT: &str =
    "^ *([(][0-9]+ rows?[ ()]|[0-9]+ (rows?|records?|record[(]s[)]) (selected|exported|in set))";

/// Labels of rows that add up the rows above.
const TOTALS: &[&str] = &[
    "total",
    "totals",
    "grand total",
    "subtotal",
    "sum",
    "summe",
    "gesamt",
    "gesamtsumme",
    "gesamtergebnis",
    "totaal",
    "totale",
    "total general",
    "total général",
    "итого",
    "合计",
    "合計",
];

/// The first words of other footer lines.
const TRAILERS: &[&str] = &[
    "trailer",
    "trl",
    "trlr",
    "footer",
    "eof",
    "end",
    "count",
    "rows",
    "records",
    "rowcount",
    "row count",
    "record count",
    "number of",
    "balance",
    "opening balance",
    "closing balance",
    "ending balance",
    "saldo",
    "anfangssaldo",
    "endsaldo",
    "kontostand",
    "generated",
    "exported",
    "printed",
    "report",
    "source",
    "copyright",
    "completion time",
];

/// Labels of lines that state the number of rows.
const COUNTS: &[&str] = &[
    "t",
    "trailer",
    "trl",
    "trlr",
    "footer",
    "eof",
    "count",
    "rows",
    "records",
    "rowcount",
    "row count",
    "record count",
    "total rows",
    "total records",
    "number of rows",
    "number of records",
];

/// Whether the line is a rule such as `--,----` or `----+---`.
pub(crate) fn is_rule(line: &[u8], delimiter: &[u8]) -> bool {
    line.iter().all(|byte| b"-=+ \r\n".contains(byte) || delimiter.contains(byte))
        && line.windows(2).any(|pair| pair == b"--" || pair == b"==")
}

/// Whether the line is a message such as `(3 rows affected)`.
pub(crate) fn is_row_count(line: &str) -> bool {
    static PATTERN: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(ROW_COUNT).ok());
    line.trim_start_matches(|c: char| matches!(c, ' ' | '(' | '0'..='9')).starts_with('r')
        && PATTERN.as_ref().is_some_and(|pattern| pattern.is_match(line))
}

/// Splits a line into leading punctuation, its label (the words before any digit, punctuation or padding) and the rest.
fn split_label(line: &str) -> (&str, &str, &str) {
    let (lead, text) = line.split_at(line.find(char::is_alphanumeric).unwrap_or(line.len()));
    let words = text.split(|c: char| !c.is_alphabetic() && c != ' ').next().unwrap_or_default();
    let label = words.split("  ").next().unwrap_or_default().trim_end();
    (lead, label, &text[label.len()..])
}

fn starts_with_any(line: &str, phrases: &[&str]) -> bool {
    let label = split_label(line).1.to_lowercase();
    let first = label.bytes().next();
    let candidates = phrases.iter().filter(|phrase| Some(phrase.as_bytes()[0]) == first);
    let mut rests = candidates.filter_map(|phrase| label.strip_prefix(phrase));
    rests.any(|rest| rest.is_empty() || rest.starts_with(' '))
}

fn is_any(field: &str, phrases: &[&str]) -> bool {
    phrases.contains(&field.trim_matches(|c: char| !c.is_alphanumeric()).to_lowercase().as_str())
}

/// Whether the line starts like a footer. It may still be data: `Total Care Ltd`.
pub(crate) fn starts_like_footer(line: &str) -> bool {
    let may_have_label = !line.starts_with(|c: char| c.is_ascii_digit());
    may_have_label && (starts_with_any(line, TOTALS) || starts_with_any(line, TRAILERS)) || is_row_count(line)
}

/// Whether the whole field is a label such as `Total:`.
pub(crate) fn is_total_label(field: &str) -> bool {
    is_any(field, TOTALS)
}

/// Whether the field is like `Total: Account` or `Total (net)`.
pub(crate) fn is_qualified_total(field: &str) -> bool {
    field.split_once([':', '(']).is_some_and(|(label, _)| is_total_label(label))
}

/// Whether the field is like `Total sales` or `North total`. It may still be data.
pub(crate) fn mentions_total(field: &str) -> bool {
    field.split(|c: char| !c.is_alphabetic()).any(is_total_label)
}

/// Whether the line's label is that of a total, without further words.
pub(crate) fn starts_with_total_label(line: &str) -> bool {
    is_total_label(split_label(line).1)
}

/// The integers of a trailer or a row count, one of which is usually the number of rows. Dates and amounts are omitted.
pub(crate) fn stated_counts(line: &str) -> Vec<u64> {
    let label = split_label(line).1;
    if !is_row_count(line) && !is_any(label, COUNTS) {
        return Vec::new();
    }
    let words = line.split(|c: char| !c.is_ascii_digit() && !".-/:".contains(c));
    let integers = words.filter_map(|word| word.trim_matches([':', '.']).parse().ok());
    integers.filter(|number| !matches!(number, 19_000_101..=21_001_231 | 10_000_000_000..)).collect()
}

/// Whether the whole field is a label such as `TRAILER`, or the record type `T`.
pub(crate) fn is_trailer_label(field: &str) -> bool {
    field == "T" || is_any(field, TRAILERS)
}

/// Returns a FOOTER_PATTERN for this line and for the same line with other numbers. `None` if it starts with a number.
pub(crate) fn footer_pattern(line: &str) -> Option<String> {
    if is_row_count(line) {
        return Some(ROW_COUNT.to_owned());
    }
    let (lead, label, rest) = split_label(line);
    let end = match rest.chars().next() {
        Some(' ') if rest == " " => " $".to_owned(),
        None => "$".to_owned(),
        Some(_) if label.is_empty() => return None,
        Some('0'..='9') => "[0-9]".to_owned(),
        // A row may start with the same word: `TOTAL TOOLS`.
        Some(' ') => " [^A-Za-z]".to_owned(),
        Some(next) => literal(next),
    };
    Some(format!("^{}{label}{end}", lead.chars().map(literal).collect::<String>()))
}

/// Returns a FOOTER_PATTERN for the lines that differ from this one only in their numbers and padding.
pub(crate) fn exact_footer_pattern(line: &str) -> String {
    const NUMBER: &str = "[-0-9. ]+";
    let part = |c: char| if c.is_ascii_digit() || "-. ".contains(c) { NUMBER.to_owned() } else { literal(c) };
    let mut parts: Vec<String> = line.chars().map(part).collect();
    parts.dedup_by(|a, b| a == NUMBER && b == NUMBER);
    format!("^{}$", parts.concat())
}

/// Avoids backslashes where possible, because SQL and shells each need them doubled.
fn literal(c: char) -> String {
    match c {
        '\\' | '^' | '[' | ']' => format!("\\{c}"),
        '.' | '+' | '*' | '?' | '(' | ')' | '|' | '{' | '}' | '$' => format!("[{c}]"),
        c => c.to_string(),
    }
}
