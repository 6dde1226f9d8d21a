//! How SHOW CREATE TABLE writes an edition.
//!
//! Clients up to 0.6.0 parse that text to learn whether a table is strict, and refuse an option that they do not know. So the
//! edition is in a comment, and `strict = 'true'` follows it, unless the table states STRICT. The lexer reads both together as
//! `EDITION = 2`, so the text recreates the table with exactly its options.

use stevedore_types::edition::Edition;

const START: &str = "/*+ EDITION";
const END: &str = " */";
const IMPLIED: &str = " strict = 'true'";

pub fn write(edition: Edition, states_strict: bool) -> String {
    let implied = if states_strict { "" } else { IMPLIED };
    format!("{START} = {edition}{END}{implied}")
}

/// The parts of a text that [`write`] has produced. They have no line breaks and only ASCII characters.
pub(crate) struct EditionComment<'a> {
    pub(crate) number: &'a str,
    /// The lengths of the name, the equals sign and the value, each with the text that belongs to it.
    pub(crate) lengths: [usize; 3],
}

/// Reads the start of `text`.
pub(crate) fn read(text: &str) -> Option<EditionComment<'_>> {
    let value = text.strip_prefix(START)?.strip_prefix(" = ")?;
    let number = &value[..value.find(|c: char| !c.is_ascii_digit())?];
    let rest = value[number.len()..].strip_prefix(END)?;
    if number.is_empty() {
        return None;
    }
    let rest = rest.strip_prefix(IMPLIED).unwrap_or(rest);
    Some(EditionComment { number, lengths: [START.len(), " = ".len(), value.len() - rest.len()] })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;
    use crate::Statement;

    fn options(clauses: &str) -> String {
        let parsed = crate::parse(&format!("CREATE TABLE t (a INT) {clauses}")).unwrap();
        let Statement::CreateTable(create) = parsed else { panic!("{clauses}") };
        let options: Vec<_> = create.options.iter().map(|(name, value)| format!("{name}={value}")).collect();
        options.join(" ")
    }

    #[test]
    fn the_comment_recreates_exactly_the_stated_options() {
        let (implied, stated) = (write(Edition::Second, false), write(Edition::Second, true));
        assert_eq!(options(&implied), "edition=2");
        assert_eq!(options(&format!("{implied} recompress = FALSE")), "edition=2 recompress=false");
        assert_eq!(options(&format!("strict = 'true' {stated}")), "strict=true edition=2");
        assert_eq!(options(&implied.replace("true", "false")), "edition=2 strict=false");
    }

    #[test]
    fn other_comments_are_ignored() {
        assert_eq!(
            options("/* EDITION = 2 */ /*+ EDITION = x */ /*+ EDITION =  */ strict = 'true'"),
            "strict=true"
        );
    }
}
