//! Makes invisible characters in a page's text visible, so that one file name cannot pass for another.

fn is_invisible(c: char) -> bool {
    let changes_direction = matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    changes_direction || (c.is_control() && !matches!(c, '\n' | '\r' | '\t'))
}

/// Escapes them in text, but not in attributes and text areas, which are sent back. In rendered markup, `<` and `>` only
/// delimit tags.
pub(super) fn reveal(markup: &str) -> String {
    let mut shown = String::with_capacity(markup.len());
    for piece in markup.split_inclusive('<') {
        let (tag, text) = piece.split_at(piece.find('>').unwrap_or(0));
        shown.push_str(tag);
        for c in text.chars() {
            if is_invisible(c) && !tag.starts_with("textarea") {
                shown.extend(c.escape_unicode())
            } else {
                shown.push(c)
            }
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_displayed_text_is_changed() {
        let name = "<\u{1b}\u{202e}";
        let markup = maud::html! { p title=(name) { (name) } textarea { (name) } };
        let kept = "&lt;\u{1b}\u{202e}";
        assert_eq!(
            reveal(&markup.into_string()),
            format!(r#"<p title="{kept}">&lt;\u{{1b}}\u{{202e}}</p><textarea>{kept}</textarea>"#)
        );
    }
}
