//! Finds the strings that stand for tables in a statement, as in `SELECT * FROM 'orders.csv'`.
//!
//! The server takes them for names of tables. A client that has the files may replace them.

use std::ops::Range;

use crate::lexer::{Tok, Token, tokenize};

/// The statements that only read their relations, or write to one that a string cannot name.
const READERS: [&str; 10] =
    ["SELECT", "WITH", "FROM", "DESC", "DESCRIBE", "EXPLAIN", "INSERT", "MERGE", "REPLACE", "CREATE"];
const CLAUSES_AFTER_FROM: [&str; 10] =
    ["SELECT", "WHERE", "GROUP", "HAVING", "WINDOW", "QUALIFY", "ORDER", "LIMIT", "WHEN", "VALUES"];

/// A path or glob in the place of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileReference {
    pub path: String,
    /// The bytes of the statement, with the quotes.
    pub range: Range<usize>,
}

/// The state within one pair of parentheses.
#[derive(Debug, Clone, Copy, Default)]
struct Scope {
    /// FROM also occurs in calls such as `trim` and `extract`.
    is_query: bool,
    is_in_from: bool,
}

/// Returns them in the order of the text. A stored definition, such as a view, has none, because it outlives the client.
pub fn file_references(sql: &str) -> Vec<FileReference> {
    let tokens = tokenize(sql).unwrap_or_default();
    if !may_read_files(&tokens) {
        return Vec::new();
    }
    let describes = is_word(tokens.first(), &["DESC", "DESCRIBE"]);
    let mut found = Vec::new();
    let mut outer = Vec::new();
    // The FROM of COPY itself is followed by a table or a query.
    let mut scope = Scope { is_query: !is_word(tokens.first(), &["COPY"]), is_in_from: false };
    let mut expects_table = false;
    for (index, token) in tokens.iter().enumerate() {
        let previous = index.checked_sub(1).and_then(|index| tokens.get(index));
        let is_table = std::mem::take(&mut expects_table) || describes && index <= 2;
        let begins_subquery =
            matches!(&tokens[..index], [.., before, open] if open.is_sym("(") && !before.is_word("TRIM"));
        let is = |words: &[&str]| is_word(Some(token), words);
        match &token.tok {
            Tok::Str(path) if is_table && is_local_path(path) => {
                found.push(FileReference { path: path.clone(), range: token.start..token.end });
            }
            Tok::Sym("(" | "[") => {
                outer.push(scope);
                scope = Scope { is_query: is_table, is_in_from: is_table };
                expects_table = is_table;
            }
            Tok::Sym(")" | "]") => scope = outer.pop().unwrap_or_default(),
            Tok::Sym(",") => expects_table = scope.is_in_from,
            _ if is(&["FROM"])
                && (scope.is_query || begins_subquery)
                && !is_word(previous, &["DISTINCT"]) =>
            {
                scope.is_in_from = true;
                expects_table = true;
            }
            _ if is(&["JOIN", "USING"]) => expects_table = true,
            _ if is(&CLAUSES_AFTER_FROM) => {
                scope = Scope { is_query: scope.is_query || is(&["SELECT"]), is_in_from: false };
            }
            _ => {}
        }
    }
    found
}

fn may_read_files(tokens: &[Token]) -> bool {
    let mut created = tokens.iter().skip(1).map(Some);
    let kind = created.find(|token| !is_word(*token, &["OR", "REPLACE", "TRANSIENT"])).flatten();
    let is_unload = matches!(tokens, [copy, _, Token { tok: Tok::Str(_) | Tok::At(_) | Tok::Uri(_), .. }, ..] if copy.is_word("COPY"));
    is_unload
        || is_word(tokens.first(), &READERS)
            && (!is_word(tokens.first(), &["CREATE"]) || is_word(kind, &["TABLE"]))
}

fn is_word(token: Option<&Token>, words: &[&str]) -> bool {
    let is_listed = |word: &str| words.iter().any(|listed| word.eq_ignore_ascii_case(listed));
    matches!(token, Some(Token { tok: Tok::Word(word), .. }) if is_listed(word))
}

fn is_local_path(text: &str) -> bool {
    text.contains(['.', '/', '*']) && !text.contains("://") && !text.starts_with('@')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_string_in_the_place_of_a_table_is_a_file() {
        for (sql, expected) in [
            (
                "SELECT 'a.csv', x FROM 'a.csv' a, 'b/' JOIN '*.json' ON a.n = 'c.csv' ORDER BY 1, 'd.e'",
                "a.csv b/ *.json",
            ),
            ("from 'a.csv' where n in (select n from 'b.csv') or n in (1, 'c.csv')", "a.csv b.csv"),
            (
                "SELECT * FROM ('a.csv' JOIN 'b.csv' USING (id)), (VALUES ('c.d'), ('e.f')), f(1, 'g.h')",
                "a.csv b.csv",
            ),
            ("SELECT trim('x' FROM 'a.b'), n IS DISTINCT FROM 'c.d' FROM t -- FROM 'e.f'", ""),
            ("DESCRIBE TABLE 'it''s.csv'", "it's.csv"),
            ("CREATE OR REPLACE TABLE t AS SELECT * FROM 'a.csv'", "a.csv"),
            (
                "MERGE INTO t USING 'a.csv' s ON t.n = s.n WHEN MATCHED THEN UPDATE SET a = 1, b = 'c.d'",
                "a.csv",
            ),
            ("COPY INTO @s FROM (WITH w AS (FROM 'a.csv') FROM w)", "a.csv"),
            ("COPY INTO t FROM (SELECT * FROM 'a.csv')", ""),
            ("CREATE VIEW v AS SELECT * FROM 'a.csv'", ""),
            ("DELETE FROM 'a.csv'", ""),
            ("SELECT * FROM 's3://b/a.csv', '@s/a.csv', 'orders'", ""),
        ] {
            let found = file_references(sql);
            assert_eq!(
                Vec::from_iter(found.iter().map(|file| file.path.as_str())).join(" "),
                expected,
                "{sql}"
            );
            assert!(found.iter().all(|file| sql[file.range.clone()].starts_with('\'')), "{sql}");
        }
    }
}
