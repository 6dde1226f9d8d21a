//! Reads the hint `/*+ EDITION = 2 */ strict = 'true'` as `EDITION = 2`.
//!
//! SHOW CREATE TABLE of 0.7.0 wrote it, and in a saved statement it is the only record that the table evolves.

const START: &str = "/*+ EDITION";
const END: &str = " */";
const IMPLIED: &str = " strict = 'true'";

/// The parts of the hint. They have no line breaks and only ASCII characters.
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
    use crate::Statement;

    fn options(clauses: &str) -> String {
        let parsed = crate::parse(&format!("CREATE TABLE t (a INT) {clauses}")).unwrap();
        let Statement::CreateTable(create) = parsed else { panic!("{clauses}") };
        let options: Vec<_> = create.options.iter().map(|(name, value)| format!("{name}={value}")).collect();
        options.join(" ")
    }

    #[test]
    fn the_comment_recreates_exactly_the_stated_options() {
        let (implied, stated) = ("/*+ EDITION = 2 */ strict = 'true'", "/*+ EDITION = 2 */");
        assert_eq!(options(implied), "edition=2");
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
