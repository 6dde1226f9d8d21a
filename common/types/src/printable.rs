//! Escapes user input for a terminal or a log.

use std::borrow::Cow;

/// Escapes control characters, except those in `kept`, so that the string cannot control a terminal or forge a log line.
pub fn printable<'t>(text: &'t str, kept: &[char]) -> Cow<'t, str> {
    let is_harmless = |c: char| !c.is_control() || kept.contains(&c);
    if text.chars().all(is_harmless) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        if is_harmless(c) { shown.push(c) } else { shown.extend(c.escape_default()) }
    }
    Cow::Owned(shown)
}
