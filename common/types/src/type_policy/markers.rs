//! What other programs write for a missing value. Only NULL_IF makes such a word NULL.

/// Databases and statistical programs write these, so inference may declare them by itself.
pub const COMMON_MARKERS: [&str; 3] = ["NA", "NULL", "null"];
/// A number among numbers, and otherwise the missing value of pandas.
pub const NAN: &str = "NaN";
/// These are data often enough that errors, notes and questions only suggest them.
const DOUBTFUL_MARKERS: [&str; 17] = [
    "N/A", "n/a", "#N/A", "<NA>", "nan", "NAN", "Null", "#NULL!", "none", "None", "NONE", "nil", "-", "--",
    "?", ".", "\\N",
];
const MAX_MARKER_BYTES: usize = 6;

/// Case matters, because `Na` is sodium.
pub fn is_marker(text: &str) -> bool {
    text.len() <= MAX_MARKER_BYTES
        && (text == NAN || COMMON_MARKERS.contains(&text) || DOUBTFUL_MARKERS.contains(&text))
}
