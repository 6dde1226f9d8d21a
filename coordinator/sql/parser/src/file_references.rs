//! Finds the strings that stand for tables in a statement, as in `SELECT * FROM 'orders.csv'`.
//!
//! The server takes them for names of tables. A client that has the files may replace them.

use std::ops::Range;

use crate::lexer::{Tok, Token, tokenize};

/// The statements that only read their relations, or write to one that a string cannot name.
const READERS: [&str; 12] = [
    "SELECT", "WITH", "FROM", "DESC", "DESCRIBE", "EXPLAIN", "INSERT", "MERGE", "REPLACE", "CREATE",
    "DELETE", "UPDATE",
];
/// Other programs read a path with these.
const READ_FUNCTIONS: [&str; 6] =
    ["read_csv", "read_csv_auto", "read_json", "read_json_auto", "read_ndjson", "read_parquet"];
const CLAUSES_AFTER_FROM: [&str; 10] =
    ["SELECT", "WHERE", "GROUP", "HAVING", "WINDOW", "QUALIFY", "ORDER", "LIMIT", "WHEN", "VALUES"];

/// A path or glob in the place of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileReference {
    pub path: String,
    /// The further arguments of a function such as `read_csv`.
    pub arguments: Vec<Argument>,
    /// Whether the function is for CSV, whatever the name of the file.
    pub is_csv: bool,
    /// The bytes of the statement, with the quotes or the call.
    pub range: Range<usize>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Argument {
    /// In lower case.
    pub name: String,
    /// As it is written.
    pub value: String,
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
    // The first FROM of these is followed by their own table or query.
    let mut scope = Scope { is_query: !is_word(tokens.first(), &["COPY", "DELETE"]), is_in_from: false };
    let mut expects_table = false;
    for (index, token) in tokens.iter().enumerate() {
        let previous = index.checked_sub(1).and_then(|index| tokens.get(index));
        let is_table = std::mem::take(&mut expects_table) || describes && index <= 2;
        let begins_subquery =
            matches!(&tokens[..index], [.., before, open] if open.is_sym("(") && !before.is_word("TRIM"));
        let is = |words: &[&str]| is_word(Some(token), words);
        match &token.tok {
            Tok::Str(text) if is_table && text.contains(['.', '/', '*']) => found.extend(local_file(token)),
            _ if is_table && is(&READ_FUNCTIONS) => found.extend(read_call(sql, &tokens[index..])),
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

/// The path in `COPY INTO t FROM 'orders.csv'`, which a server refuses.
pub fn copied_path(sql: &str) -> Option<FileReference> {
    let tokens = tokenize(sql).ok()?;
    let [copy, _, Token { tok: target, .. }, rest @ ..] = &tokens[..] else { return None };
    if !copy.is_word("COPY") || matches!(target, Tok::Str(_) | Tok::At(_) | Tok::Uri(_)) {
        return None;
    }
    let from = rest.iter().position(|token| token.is_word("FROM"))?;
    local_file(rest.get(from + 1)?)
}

/// How many rows a statement takes from the start of its file, if it reads nothing else: `FROM 'orders.csv' LIMIT 5`.
pub fn previewed_rows(sql: &str, file: &FileReference) -> Option<u64> {
    let before = tokenize(&sql[..file.range.start]).ok()?;
    let after = tokenize(sql[file.range.end..].trim_end().trim_end_matches(';')).ok()?;
    let selects_all = match &before[..] {
        [from] => from.is_word("FROM"),
        [select, star, from] => select.is_word("SELECT") && star.is_sym("*") && from.is_word("FROM"),
        _ => false,
    };
    match &after[..] {
        [] if before.len() == 1 && is_word(before.first(), &["DESC", "DESCRIBE"]) => Some(0),
        [limit, Token { tok: Tok::Number(rows), .. }] if selects_all && limit.is_word("LIMIT") => {
            rows.parse().ok()
        }
        _ => None,
    }
}

/// A statement such as `COPY orders TO 'orders.csv' (HEADER)`, which a server refuses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyTo {
    pub query: String,
    pub path: String,
    /// A value has no quotes, and is empty if the option has none.
    pub options: Vec<Argument>,
}

pub fn copy_to(sql: &str) -> Option<CopyTo> {
    let tokens = tokenize(sql.trim_end().trim_end_matches(';')).ok()?;
    let (_, rest) = tokens.split_first().filter(|(copy, _)| copy.is_word("COPY"))?;
    let (query, rest) = match rest {
        [open, inner @ ..] if open.is_sym("(") => {
            let close = closing_parenthesis(inner)?;
            (sql[open.end..inner[close].start].to_owned(), &inner[close + 1..])
        }
        _ => table_query(sql, rest)?,
    };
    let [to, path, options @ ..] = rest else { return None };
    let path = local_file(path).filter(|_| to.is_word("TO"))?.path;
    Some(CopyTo { query, path, options: copy_options(sql, options)? })
}

/// Reads `db.t` or `t (a, b)`. Returns the query of those columns, and the remaining tokens.
fn table_query<'t>(sql: &str, tokens: &'t [Token]) -> Option<(String, &'t [Token])> {
    let is_qualified = tokens.get(1).is_some_and(|dot| dot.is_sym("."));
    let (name, rest) = tokens.split_at_checked(if is_qualified { 3 } else { 1 })?;
    let table = &sql[name.first()?.start..name.last()?.end];
    match rest {
        [open, inner @ ..] if open.is_sym("(") => {
            let close = closing_parenthesis(inner)?;
            Some((format!("SELECT {} FROM {table}", &sql[open.end..inner[close].start]), &inner[close + 1..]))
        }
        _ => Some((format!("FROM {table}"), rest)),
    }
}

fn closing_parenthesis(tokens: &[Token]) -> Option<usize> {
    let mut depth = 1;
    tokens.iter().position(|token| {
        depth += i32::from(token.is_sym("(")) - i32::from(token.is_sym(")"));
        depth == 0
    })
}

/// Reads `[WITH] (FORMAT csv, HEADER)`.
fn copy_options(sql: &str, tokens: &[Token]) -> Option<Vec<Argument>> {
    let mut rest = match &tokens[usize::from(is_word(tokens.first(), &["WITH"]))..] {
        [] => return Some(Vec::new()),
        [open, list @ ..] if open.is_sym("(") => list,
        _ => return None,
    };
    let mut options = Vec::new();
    while let [Token { tok: Tok::Word(name), .. }, after @ ..] = rest {
        let (value, following) = after.split_at(end_of_argument(after)?);
        let value = match value {
            [] => "",
            [Token { tok: Tok::Str(text), .. }] => text,
            [first, ..] => &sql[first.start..value.last()?.end],
        };
        options.push(Argument { name: name.to_lowercase(), value: value.to_owned() });
        rest = &following[1..];
        if following[0].is_sym(")") {
            return rest.is_empty().then_some(options);
        }
    }
    None
}

/// Reads a call such as `read_csv('a.csv', header = true)` at the start of `tokens`.
fn read_call(sql: &str, tokens: &[Token]) -> Option<FileReference> {
    let [function, open, path, rest @ ..] = tokens else { return None };
    let path = local_file(path).filter(|_| open.is_sym("("))?.path;
    let mut arguments = Vec::new();
    let mut rest = rest;
    while let [comma, Token { tok: Tok::Word(name), .. }, equals, after @ ..] = rest
        && comma.is_sym(",")
        && ["=", "=>", ":="].iter().any(|sign| equals.is_sym(sign))
    {
        let (value, following) = after.split_at(end_of_argument(after)?);
        let value = sql[value.first()?.start..value.last()?.end].to_owned();
        arguments.push(Argument { name: name.to_lowercase(), value });
        rest = following;
    }
    let close = rest.first().filter(|token| token.is_sym(")"))?;
    let is_csv = is_word(Some(function), &["read_csv", "read_csv_auto"]);
    Some(FileReference { path, arguments, is_csv, range: function.start..close.end })
}

fn end_of_argument(tokens: &[Token]) -> Option<usize> {
    let mut depth = 0;
    tokens.iter().position(|token| {
        let is_end = depth == 0 && (token.is_sym(",") || token.is_sym(")"));
        match token.tok {
            Tok::Sym("(" | "[" | "{") => depth += 1,
            Tok::Sym(")" | "]" | "}") => depth -= 1,
            _ => {}
        }
        is_end
    })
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

fn local_file(token: &Token) -> Option<FileReference> {
    let Tok::Str(text) = &token.tok else { return None };
    let path = text.strip_prefix("file://").unwrap_or(text);
    let is_local = !path.is_empty() && !path.contains("://") && !path.starts_with('@');
    is_local.then(|| FileReference {
        is_csv: false,
        path: path.to_owned(),
        arguments: Vec::new(),
        range: token.start..token.end,
    })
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
            (
                "DELETE FROM 'a.csv' WHERE id IN (SELECT id FROM 'b.csv') OR id IN (FROM 'c.csv')",
                "b.csv c.csv",
            ),
            ("UPDATE 'a.csv' SET a = 'b.c', b = 'd.e' FROM 'f.csv' WHERE a IN (FROM 'g.csv')", "f.csv g.csv"),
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

    #[test]
    fn only_the_source_of_a_load_is_a_copied_path() {
        for (sql, expected) in [
            ("COPY INTO db.t (a, b) FROM 'a.csv' FORCE = TRUE", Some("a.csv")),
            ("copy into t from 'file:///data/'", Some("/data/")),
            ("COPY INTO t FROM 'fs:///data/'", None),
            ("COPY INTO t FROM '@s/a.csv'", None),
            ("COPY INTO t FROM (SELECT * FROM 'a.csv')", None),
            ("COPY INTO @s FROM 'a.b'", None),
            ("CREATE PIPE p AS COPY INTO t FROM 'a.csv'", None),
        ] {
            assert_eq!(copied_path(sql).map(|file| file.path).as_deref(), expected, "{sql}");
        }
    }

    #[test]
    fn a_preview_reads_only_the_first_rows_of_one_file() {
        for (sql, expected) in [
            ("FROM 'a.csv' LIMIT 5", Some(5)),
            ("select * from read_csv('a', header = false) limit 10;", Some(10)),
            ("DESCRIBE 'a.csv'", Some(0)),
            ("FROM 'a.csv'", None),
            ("FROM 'a.csv' LIMIT 5 OFFSET 5", None),
            ("FROM 'a.csv' WHERE n > 1 LIMIT 5", None),
            ("SELECT count(*) FROM 'a.csv' LIMIT 5", None),
            ("SELECT DISTINCT * FROM 'a.csv' LIMIT 5", None),
            ("INSERT INTO t FROM 'a.csv' LIMIT 5", None),
        ] {
            assert_eq!(previewed_rows(sql, &file_references(sql)[0]), expected, "{sql}");
        }
    }

    #[test]
    fn a_copy_to_a_path_has_a_query_and_options() {
        let summary = |sql| {
            let CopyTo { query, path, options } = copy_to(sql)?;
            let options = options.iter().map(|Argument { name, value }| format!(" {name}:{value}"));
            Some(format!("{query} > {path}{}", String::from_iter(options)))
        };
        for (sql, expected) in [
            ("COPY db.t TO 'a.csv';", Some("FROM db.t > a.csv")),
            (
                "copy (SELECT f(a), ')') to 'a' WITH (FORMAT 'csv', Header)",
                Some("SELECT f(a), ')' > a format:csv header:"),
            ),
            (
                "COPY t (a, b) TO 'd' (PARTITION_BY (a, b))",
                Some("SELECT a, b FROM t > d partition_by:(a, b)"),
            ),
            ("COPY t TO 'a' (HEADER) 1", None),
            ("COPY t TO 's3://b/a.csv'", None),
            ("COPY t FROM 'a.csv'", None),
            ("COPY INTO t FROM 'a.csv'", None),
            ("COPY (SELECT 1 TO 'a.csv'", None),
        ] {
            assert_eq!(summary(sql).as_deref(), expected, "{sql}");
        }
    }

    #[test]
    fn a_call_that_reads_a_path_is_a_file_with_its_arguments() {
        let call = "READ_CSV('file:///a', Delim = ';', types = {'a': ['b', 'c']}, header => true)";
        let sql = format!("SELECT read_csv('x.csv') FROM {call} a, read_json('s3://b/c'), read_csv(path)");
        let [file] = &file_references(&sql)[..] else { panic!("expected one file") };
        assert_eq!((file.path.as_str(), &sql[file.range.clone()]), ("/a", call));
        let arguments = file.arguments.iter().map(|Argument { name, value }| format!("{name}:{value}"));
        assert_eq!(Vec::from_iter(arguments), ["delim:';'", "types:{'a': ['b', 'c']}", "header:true"]);
    }
}
