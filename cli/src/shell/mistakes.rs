//! Shows where an error is in the SQL: the line, with a caret under the position.

use stevedore_types::Error;
use stevedore_types::error::Position;

/// Number of characters shown around the position.
const SHOWN: usize = 100;

/// Returns the error's line with a caret under its column, or `None` if the error has no position.
pub(super) fn excerpt(text: &str, error: &Error) -> Option<String> {
    let Position { line, column } = error.position()?;
    let chars: Vec<char> = text.lines().nth(line.checked_sub(1)? as usize)?.chars().collect();
    let column = (column.max(1) as usize - 1).min(chars.len());
    let start = if column > SHOWN * 3 / 4 { column - SHOWN / 2 } else { 0 };
    let shown: String =
        chars.iter().skip(start).take(SHOWN).map(|c| if c.is_control() { ' ' } else { *c }).collect();
    let (before, after) =
        (if start > 0 { "…" } else { "" }, if chars.len() > start + SHOWN { "…" } else { "" });
    let margin = format!("{line} | ");
    let indent = margin.chars().count() + before.chars().count() + column - start;
    Some(format!("{margin}{before}{shown}{after}\n{:indent$}^\n", ""))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_caret_stands_under_the_place() {
        let error = Error::invalid("unknown column").at(2, 8);
        assert_eq!(excerpt("SELECT 1;\nSELECT\tnope", &error).unwrap(), "2 | SELECT nope\n           ^\n");
        assert_eq!(excerpt("SELECT 1", &Error::invalid("nowhere")), None);
        assert_eq!(excerpt("SELECT 1", &error), None);
    }

    #[test]
    fn a_long_line_is_cut_around_the_place() {
        let text = format!("SELECT {} nope {}", "x, ".repeat(100), ", y".repeat(100));
        let column = text.find("nope").unwrap() as u32 + 1;
        let shown = excerpt(&text, &Error::invalid("unknown").at(1, column)).unwrap();
        let (line, caret) = shown.split_once('\n').unwrap();
        let under = caret.find('^').unwrap();
        assert_eq!(line.chars().skip(under).take(4).collect::<String>(), "nope");
        assert!(line.chars().count() < 120);
    }
}
