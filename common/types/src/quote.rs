//! Quotes names and strings for SQL, shells, globs and spreadsheets. Users run the statements and commands in hints and notes, so a
//! name must not be able to extend one.

use std::borrow::Cow;

/// The characters that can start a spreadsheet formula, including full-width forms.
const FORMULA_STARTS: [char; 11] = ['=', '+', '-', '@', '\t', '\r', '\n', '＝', '＋', '－', '＠'];

/// Words that GRANT, ALTER, DROP, SHOW or USE would take for a keyword where a name may follow.
const AMBIGUOUS: [&str; 11] =
    ["catalog", "column", "database", "from", "if", "in", "like", "role", "table", "to", "user"];

/// Quotes `text` as a string literal.
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

/// Quotes `text` as a string literal in the SQL that workers run, which has no backslash escapes.
pub fn worker_literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Quotes `text` as an identifier.
pub fn name(text: &str) -> String {
    format!("\"{}\"", text.replace('"', "\"\""))
}

/// Quotes the name of a column or an alias in the SQL that workers run, where these are in lower case.
pub fn worker_name(text: &str) -> String {
    name(&text.to_lowercase())
}

/// Whether `text` is one word, which case folding does not change.
pub fn is_plain(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_lowercase() || c == '_')
        && text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_')
}

/// The name of an object, quoted only if necessary. Expressions reserve more words, which the parser's `identifier` knows.
pub fn identifier(text: &str) -> String {
    if is_plain(text) && !AMBIGUOUS.contains(&text) { text.to_owned() } else { name(text) }
}

/// The hint for a name that does not exist, if its case may be the reason.
pub fn case_hint(name: &str) -> Option<String> {
    let folded = name.to_lowercase();
    (folded != name)
        .then(|| format!("names in quotes and in a client's options are case-sensitive: try '{folded}'"))
}

/// Quotes `text` as one word of a shell, if necessary.
pub fn shell_word(text: &str) -> String {
    // The library also quotes `key=value`, which is special only in place of a command.
    if text.split('=').all(|part| shlex::try_quote(part).is_ok_and(|word| word == part)) {
        return text.to_owned();
    }
    // No argument of a program can have a NUL, which is all that the library refuses.
    shlex::try_quote(&text.replace('\0', "")).unwrap_or_default().into_owned()
}

/// A glob for this name, which is also safe as the value of a flag. A terminal cannot show control characters, so any matches them.
pub fn glob(name: &str) -> String {
    let escaped = name.char_indices().map(|(at, c)| match c {
        '*' | '?' | '[' | '{' => format!("[{c}]"),
        '-' if at == 0 => "[-]".to_owned(),
        _ if c.is_control() => "?".to_owned(),
        _ => c.to_string(),
    });
    escaped.collect()
}

/// A leading `'` makes a spreadsheet show a cell instead of running it.
pub fn spreadsheet_text(text: &str) -> Cow<'_, str> {
    match text.trim_start_matches(' ').starts_with(FORMULA_STARTS) {
        true => Cow::Owned(format!("'{text}")),
        false => Cow::Borrowed(text),
    }
}

/// A name of several parts, such as `catalog.database.table`.
pub fn qualified<'a>(parts: impl IntoIterator<Item = &'a str>) -> String {
    parts.into_iter().map(identifier).collect::<Vec<_>>().join(".")
}

/// `database` is quoted as one name, also if it is `catalog.database`.
pub fn table_name(database: &str, table: &str) -> String {
    qualified([database, table])
}
