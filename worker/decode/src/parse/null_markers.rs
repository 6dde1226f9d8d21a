//! The NULL_IF that errors and notes suggest for missing values, including the zero dates of some databases.

use stevedore_types::file_format::quoted;

/// Whether the text is MySQL's `0000-00-00` or SAP's `00.00.0000`, with or without a time.
pub(crate) fn is_zero_date(text: &str) -> bool {
    ["0000-00-00", "0000/00/00", "00.00.0000", "00/00/0000", "00-00-0000"]
        .iter()
        .filter_map(|date| text.strip_prefix(date))
        .any(|time| time.len() <= 24 && time.bytes().all(|byte| b"0:. TZ+".contains(&byte)))
}

/// Returns the options that read the markers as NULL.
pub(crate) fn null_if_option<'a>(markers: impl IntoIterator<Item = &'a str>, are_quoted: bool) -> String {
    let mut list: Vec<&str> = markers.into_iter().collect();
    // A MySQL export that has one of these usually has the other in another column.
    if list.iter().any(|marker| marker.starts_with("0000-00-00")) {
        list.extend(["0000-00-00", "0000-00-00 00:00:00"]);
    }
    list.sort_unstable();
    list.dedup();
    let list: Vec<String> = list.into_iter().map(quoted).collect();
    format!("NULL_IF = ({}){}", list.join(", "), if are_quoted { " ALLOW_QUOTED_NULLS = TRUE" } else { "" })
}
