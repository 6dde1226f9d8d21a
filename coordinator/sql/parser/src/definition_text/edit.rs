//! Applies edits to the text of a statement.

use std::ops::Range;

use stevedore_types::Result;

use super::outline::Outline;
use super::{Edit, Key};
use crate::lexer::Token;

/// An edit that removes what the statement lacks, or that concerns a column that it lacks, does nothing.
///
/// # Errors
/// The text cannot be split into tokens.
pub fn edited(sql: &str, edits: &[Edit]) -> Result<String> {
    let mut text = sql.to_owned();
    for edit in edits {
        let outline = Outline::new(&text)?;
        match (outline.find(&edit.key), &edit.text) {
            (Some(old), Some(new)) => text.replace_range(old.span.clone(), new),
            (Some(old), None) if outline.list_items.contains(&old.span) => {
                remove_item(&mut text, &outline, &old.span)
            }
            (Some(old), None) => remove_option(&mut text, &outline, &old.span),
            (None, Some(new)) => insert(&mut text, &outline, edit, new),
            (None, None) => {}
        }
    }
    Ok(text)
}

fn insert(text: &mut String, outline: &Outline, edit: &Edit, new: &str) {
    let column = |name: &String| outline.find(&Key::Column(name.clone())).map(|element| &element.span);
    let end = outline.tokens.iter().rfind(|token| !token.is_sym(";")).map_or(0, |token| token.end);
    match (&edit.key, &edit.after) {
        (Key::Column(_), None) => {
            if let Some(first) = outline.list_items.first() {
                let separator = indent_of(text, first.start)
                    .map_or_else(|| " ".to_owned(), |indent| format!("\n{indent}"));
                text.insert_str(first.start, &format!("{new},{separator}"));
            }
        }
        (Key::Column(_) | Key::Check(_), after) => {
            let previous = after.as_ref().filter(|_| edit.adds_column()).and_then(column);
            if let Some(previous) = previous.or(outline.list_items.last()) {
                insert_item(text, outline, previous, new);
            }
        }
        (Key::Attribute(name, attribute), _) => {
            let Some(span) = column(name) else { return };
            let ty = outline.find(&Key::Attribute(name.clone(), "TYPE")).map_or(span.end, |ty| ty.span.end);
            if *attribute != "NOT NULL" {
                text.insert_str(span.end, &format!(" {new}"));
            } else if let Some(null) = token_after(outline, ty).filter(|token| token.is_word("NULL")) {
                text.replace_range(null.start..null.end, new);
            } else {
                text.insert_str(ty, &format!(" {new}"));
            }
        }
        (Key::Option(_), _) => text.insert_str(outline.options_end, &format!(" {new}")),
        (Key::FormatOption(_), _) => match &outline.format_list {
            Some(list) => {
                let last = outline
                    .tokens
                    .iter()
                    .rfind(|token| token.end <= list.end)
                    .map_or(list.start, |token| token.end);
                let space = if last == list.start { "" } else { " " };
                text.insert_str(last, &format!("{space}{new}"));
            }
            None => text.insert_str(end, &format!(" FILE_FORMAT = ({new})")),
        },
        (Key::CopyOption(_) | Key::CopySource, _) => text.insert_str(end, &format!(" {new}")),
    }
}

/// In a list with one item on each line, the new one gets its own line, after any comment on the `previous` one.
fn insert_item(text: &mut String, outline: &Outline, previous: &Range<usize>, new: &str) {
    let comma = token_after(outline, previous.end).filter(|token| token.is_sym(","));
    let end = comma.map_or(previous.end, |comma| comma.end);
    let gap = &text[end..token_after(outline, end).map_or(text.len(), |next| next.start)];
    let line_end = gap.find(['\r', '\n']).filter(|length| !gap[..*length].contains("/*"));
    let (Some(indent), Some(length)) = (indent_of(text, previous.start), line_end) else {
        return text.insert_str(previous.end, &format!(", {new}"));
    };
    let line_break = if gap[length..].starts_with('\r') { "\r\n" } else { "\n" };
    let line = format!("{line_break}{indent}{new}{}", if comma.is_some() { "," } else { "" });
    text.insert_str(end + length, &line);
    if comma.is_none() {
        text.insert(previous.end, ',');
    }
}

fn remove_item(text: &mut String, outline: &Outline, item: &Range<usize>) {
    if let Some(comma) = token_after(outline, item.end).filter(|token| token.is_sym(",")) {
        return remove(text, item.start..comma.end);
    }
    remove(text, item.clone());
    let before = outline.tokens.iter().rfind(|token| token.end <= item.start);
    if let Some(comma) = before.filter(|token| token.is_sym(",")) {
        text.replace_range(comma.start..comma.end, "");
    }
}

/// Options may be separated by commas, but the comma after an attribute ends its column.
fn remove_option(text: &mut String, outline: &Outline, option: &Range<usize>) {
    let is_in_list = outline.list_items.iter().any(|item| item.contains(&option.start));
    let comma = token_after(outline, option.end).filter(|token| token.is_sym(",") && !is_in_list);
    remove(text, option.start..comma.map_or(option.end, |comma| comma.end));
}

/// Also removes the space before the range, and its line if nothing else is on it.
fn remove(text: &mut String, range: Range<usize>) {
    let start = text[..range.start].trim_end_matches([' ', '\t']).len();
    let rest = &text[range.end..];
    let spaces = rest.len() - rest.trim_start_matches([' ', '\t', '\r']).len();
    let starts_line = text[..start].ends_with('\n');
    let range = if starts_line && rest[spaces..].starts_with('\n') {
        start..range.end + spaces + 1
    } else if starts_line || text[..start].ends_with('(') {
        range.start..range.end + spaces
    } else {
        start..range.end
    };
    text.replace_range(range, "");
}

fn token_after(outline: &Outline, position: usize) -> Option<&Token> {
    outline.tokens.iter().find(|token| token.start >= position)
}

/// `None` unless only whitespace precedes the position on its line.
fn indent_of(text: &str, position: usize) -> Option<&str> {
    let line = &text[text[..position].rfind('\n')? + 1..position];
    line.trim().is_empty().then_some(line)
}
