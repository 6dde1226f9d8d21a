//! Masks secrets in statement text for logs, job records and histories.
//!
//! Works in one pass on any text, even if it is not a valid statement. Text that cannot be tokenised is truncated.

use stevedore_types::location::signatures;
use stevedore_types::secret::MASK;

use crate::MAX_STATEMENT_BYTES;
use crate::connection::is_secret_option;
use crate::lexer::{Tok, Token, tokenize};
use crate::variables::text_literal;
use stevedore_types::location::azure::AzureUri;

/// Scripts that are nested more deeply are masked as a whole.
const MAX_SCRIPT_DEPTH: usize = 4;

/// What the masked text is used for. Each purpose hides everything that the previous one does, except column values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Purpose {
    /// Masks the value of any name that looks like a secret, including column names.
    Request,
    /// Masks options but not columns.
    Options,
    Job,
    Record,
}

/// Replaces the value of every option that is, or looks like, a secret with `******`. Also masks the user info in URLs
/// (`scheme://user:password@host`). Digests of stored requests depend on this exact output.
pub fn mask_secrets(sql: &str) -> String {
    mask(sql, Purpose::Request)
}

/// Whether an option or URL in the text contains a secret. A column named `token_count` does not count.
pub fn has_secret(sql: &str) -> bool {
    mask(sql, Purpose::Options) != sql
}

/// Masks the statement of a job. Also hides URL query strings, which carry the signatures of presigned URLs, and comments that
/// may contain a secret.
pub fn mask_for_job(sql: &str) -> String {
    mask(sql, Purpose::Job)
}

/// Masks a statement for the debug log and the audit log. Also hides all comments and the strings in SET VARIABLE.
pub fn mask_for_record(sql: &str) -> String {
    mask(sql, Purpose::Record)
}

/// Masks a statement for the default log, which has no literals.
pub fn mask_for_log(sql: &str) -> String {
    let sql = mask_for_record(sql);
    let (tokens, readable) =
        tokenize(&sql).map_or_else(|failed| (failed.tokens, failed.offset), |tokens| (tokens, sql.len()));
    mask_literals(sql.get(..readable).unwrap_or(""), &tokens)
}

/// Masks only URL signatures. For the text of a task, which is displayed as written.
pub fn mask_signatures(sql: &str) -> String {
    rewrite_urls(sql, signatures::masked, 0)
}

/// Replaces URL signatures with placeholders.
pub fn without_signatures(sql: &str) -> String {
    rewrite_urls(sql, |url| signatures::extract(url).0, 0)
}

fn rewrite_urls(sql: &str, rewrite: fn(&str) -> String, depth: usize) -> String {
    let (mut masked, mut copied) = (String::with_capacity(sql.len()), 0);
    let tokens = tokenize(sql).unwrap_or_else(|failed| failed.tokens);
    for (index, token) in tokens.iter().enumerate() {
        let (Tok::Str(url) | Tok::Uri(url)) = &token.tok else { continue };
        let shown = if depth < MAX_SCRIPT_DEPTH && is_script(&tokens, index, true) {
            rewrite_urls(url, rewrite, depth + 1)
        } else {
            rewrite(url)
        };
        if shown != *url {
            masked.extend([sql.get(copied..token.start).unwrap_or(""), &text_literal(&shown)]);
            copied = token.end;
        }
    }
    masked + sql.get(copied..).unwrap_or("")
}

/// Masks the literals of a statement that writes them to a table or variable, returns them, or compares rows with them.
pub fn mask_row_values(sql: &str) -> String {
    let (tokens, readable) =
        tokenize(sql).map_or_else(|failed| (failed.tokens, failed.offset), |tokens| (tokens, sql.len()));
    let has = |word: &str| tokens.iter().position(|token| token.is_word(word));
    let writes = ["INSERT", "UPDATE", "DELETE", "MERGE"].into_iter().filter_map(has).min();
    let replaces = tokens.windows(2).position(|pair| pair[0].is_word("REPLACE") && pair[1].is_word("INTO"));
    let calls = has("CALL").or(has("IMMEDIATE"));
    let creates = has("CREATE").and(has("TABLE")).and(has("AS"));
    // These words name a privilege in GRANT and REVOKE, and filter names in SHOW.
    let is_about_objects = ["GRANT", "REVOKE", "SHOW"].into_iter().any(|verb| has(verb) == Some(0));
    let reads = match is_about_objects {
        true => None,
        false => ["SELECT", "VALUES", "WHERE", "VARIABLE"].into_iter().filter_map(has).min(),
    };
    let Some(first) = [writes, replaces, creates, calls, reads].into_iter().flatten().min() else {
        return sql.to_owned();
    };
    mask_literals(sql.get(..readable).unwrap_or(""), &tokens[first..])
}

fn mask_literals(sql: &str, tokens: &[Token]) -> String {
    let (mut masked, mut copied) = (String::with_capacity(sql.len()), 0);
    for token in tokens {
        if let Tok::Str(_) | Tok::Hex(_) | Tok::Number(_) = token.tok {
            masked.extend([sql.get(copied..token.start).unwrap_or(""), MASK]);
            copied = token.end;
        }
    }
    masked + sql.get(copied..).unwrap_or("")
}

/// Whether a string is the script of EXECUTE IMMEDIATE or CREATE PROCEDURE.
fn is_script(tokens: &[Token], index: usize, has_procedure: bool) -> bool {
    matches!(tokens[index].tok, Tok::Str(_))
        && tokens[..index]
            .last()
            .is_some_and(|before| before.is_word("IMMEDIATE") || (has_procedure && before.is_word("AS")))
}

fn mask(whole: &str, purpose: Purpose) -> String {
    mask_nested(whole, purpose, 0)
}

fn mask_nested(whole: &str, purpose: Purpose, depth: usize) -> String {
    if depth > MAX_SCRIPT_DEPTH {
        return MASK.to_owned();
    }
    let sql = &whole[..whole.floor_char_boundary(MAX_STATEMENT_BYTES)];
    let (tokens, readable) = match tokenize(sql) {
        Ok(tokens) => (tokens, sql.len()),
        // After a lexer error, a secret could appear in any form, so drop the rest.
        Err(failed) => (failed.tokens, failed.offset),
    };
    let mut masked = String::with_capacity(sql.len());
    // The text between tokens is white space and comments.
    let between = |from: usize, to: usize| match sql.get(from..to).unwrap_or("") {
        text if text.trim().is_empty() => text,
        _ if purpose == Purpose::Record => " ",
        text if purpose == Purpose::Job && may_hold_secret(text) => " ",
        text => text,
    };
    let secrets = find_secrets(&tokens, purpose, depth > 0);
    let has_procedure = tokens.iter().any(|token| token.is_word("PROCEDURE"));
    let mut copied = 0;
    for (index, token) in tokens.iter().enumerate() {
        masked.push_str(between(copied, token.start));
        copied = token.end;
        let text = sql.get(token.start..token.end).unwrap_or("");
        match (&token.tok, secrets[index]) {
            (Tok::Str(_), true) => masked.extend(["'", MASK, "'"]),
            (_, true) => masked.push_str(MASK),
            (Tok::Str(script), false) if is_script(&tokens, index, has_procedure) => {
                match mask_nested(script, purpose, depth + 1) {
                    inner if inner == *script => masked.push_str(text),
                    inner => masked.push_str(&text_literal(&inner)),
                }
            }
            (Tok::Str(value) | Tok::Uri(value), false) if value.contains("://") => {
                let text = if user_part(value).is_some() { mask_user_parts(text) } else { text.to_owned() };
                masked.push_str(if purpose >= Purpose::Job { without_query(&text) } else { text }.as_str());
            }
            _ => masked.push_str(text),
        }
    }
    masked.push_str(between(copied, readable));
    if readable < whole.len() {
        masked.push_str(MASK);
    }
    masked
}

/// Whether each token is a secret. If a script takes a secret from a variable, any of its strings can be the source.
fn find_secrets(tokens: &[Token], purpose: Purpose, is_script: bool) -> Vec<bool> {
    let mut secrets = Secrets::new(tokens, purpose);
    let mut found = Vec::with_capacity(tokens.len());
    for (index, token) in tokens.iter().enumerate() {
        if is_script
            && index > 0
            && (tokens[index - 1].is_sym(";") || token.is_word("CREATE") || token.is_word("ALTER"))
        {
            secrets.begin_statement(index);
        }
        found.push(secrets.is_secret(index));
    }
    let has_secret_variable =
        tokens.iter().zip(&found).any(|(token, is_secret)| *is_secret && token.is_sym(":"));
    if has_secret_variable && purpose >= Purpose::Job {
        for (token, is_secret) in tokens.iter().zip(&mut found) {
            *is_secret |= matches!(token.tok, Tok::Str(_));
        }
    }
    found
}

/// Whether a comment contains a URL or a word that is, or introduces, a secret.
fn may_hold_secret(comment: &str) -> bool {
    let mut words = comment.split(|c: char| !c.is_alphanumeric() && c != '_');
    comment.contains("://")
        || words.any(|word| is_secret_option(word) || word.eq_ignore_ascii_case("IDENTIFIED"))
}

/// Masks the query string of a URL in a literal.
fn without_query(literal: &str) -> String {
    let lower = literal.to_ascii_lowercase();
    let address = ["http://", "https://"].iter().filter_map(|scheme| lower.find(scheme)).min();
    let query = address.and_then(|address| Some(address + lower.get(address..)?.find('?')? + 1));
    let Some((before, rest)) = query.and_then(|query| literal.split_at_checked(query)) else {
        return literal.to_owned();
    };
    let closing = rest.chars().next_back().filter(|last| *last == '\'').map_or("", |_| "'");
    format!("{before}{MASK}{closing}")
}

/// Keywords after which names are columns, and those after which they are not.
const STARTS_EXPRESSIONS: [&str; 7] = ["SELECT", "WHERE", "ON", "HAVING", "WHEN", "QUALIFY", "VALUES"];
const ENDS_EXPRESSIONS: [&str; 4] = ["FROM", "JOIN", "CREATE", "ALTER"];
/// Clauses with options in parentheses.
const OPTION_LISTS: [&str; 3] = ["CONNECTION", "CREDENTIALS", "WEBHOOK"];

/// Finds secret values among tokens. The tokens must be checked in order.
struct Secrets<'t> {
    tokens: &'t [Token],
    purpose: Purpose,
    /// Many services embed the credential in the webhook URL.
    is_webhook: bool,
    is_set_variable: bool,
    previous_is_secret: bool,
    is_update: bool,
    in_expression: bool,
    /// The saved `in_expression` for each open parenthesis.
    outer: Vec<bool>,
}

impl<'t> Secrets<'t> {
    fn new(tokens: &'t [Token], purpose: Purpose) -> Self {
        let starts_with = |first: &str, second: &str| {
            tokens.windows(2).take(5).any(|pair| pair[0].is_word(first) && pair[1].is_word(second))
        };
        Self {
            tokens,
            purpose,
            is_webhook: starts_with("NOTIFICATION", "INTEGRATION"),
            is_set_variable: purpose == Purpose::Record && starts_with("SET", "VARIABLE"),
            previous_is_secret: false,
            is_update: false,
            in_expression: false,
            outer: Vec::new(),
        }
    }

    fn begin_statement(&mut self, index: usize) {
        *self = Self { tokens: self.tokens, ..Self::new(&self.tokens[index..], self.purpose) };
    }

    fn is_secret(&mut self, index: usize) -> bool {
        let is_variable = self.is_set_variable && matches!(self.tokens[index].tok, Tok::Str(_));
        self.previous_is_secret = self.is_secret_value(index);
        if self.purpose != Purpose::Request {
            self.follow_clauses(index);
        }
        self.previous_is_secret || is_variable
    }

    fn follow_clauses(&mut self, index: usize) {
        let token = &self.tokens[index];
        let is_any = |token: &Token, words: &[&str]| words.iter().any(|word| token.is_word(word));
        if token.is_sym("(") {
            self.outer.push(self.in_expression);
            let before = &self.tokens[index.saturating_sub(2)..index];
            self.in_expression &= !before.iter().any(|token| is_any(token, &OPTION_LISTS));
        } else if token.is_sym(")") {
            self.in_expression = self.outer.pop().unwrap_or_default();
        } else if token.is_sym(";") || is_any(token, &ENDS_EXPRESSIONS) {
            (self.in_expression, self.is_update) = (false, false);
        } else if token.is_word("UPDATE") {
            self.is_update = true;
        } else if is_any(token, &STARTS_EXPRESSIONS) || self.is_update && token.is_word("SET") {
            self.in_expression = true;
        }
    }

    /// Whether the token is the value of a secret option: `NAME = value`, `NAME => value`, `NAME 'value'`.
    fn is_secret_value(&self, index: usize) -> bool {
        let names_secret = |token: Option<&Token>| match token.map(|token| &token.tok) {
            Some(Tok::Word(name) | Tok::Quoted(name) | Tok::Str(name)) => {
                is_secret_option(name) || (self.is_webhook && name.eq_ignore_ascii_case("URL"))
            }
            _ => false,
        };
        let token = &self.tokens[index];
        let back = |n: usize| index.checked_sub(n).and_then(|i| self.tokens.get(i));
        let Some(before) = back(1) else { return false };
        if before.is_sym("=") || before.is_sym("=>") || before.is_sym(":=") || before.is_sym(":") {
            return (!self.in_expression || before.is_sym("=>")) && names_secret(back(2));
        }
        // `IDENTIFIED BY 'password'`, `IDENTIFIED WITH kind BY 'password'`.
        let is_word = |n: usize, word: &str| back(n).is_some_and(|token| token.is_word(word));
        if is_word(1, "BY") && (is_word(2, "IDENTIFIED") || is_word(4, "IDENTIFIED")) {
            return true;
        }
        // The rest of an unquoted value: `KEY = a/b+c`.
        if before.end == token.start && !before.is_sym("(") && !before.is_sym(",") {
            return self.previous_is_secret && !matches!(token.tok, Tok::Sym(")" | "," | ";"));
        }
        matches!(token.tok, Tok::Str(_)) && !self.in_expression && names_secret(Some(before))
    }
}

/// The `user:password@` of a URL, as a byte range.
fn user_part(text: &str) -> Option<std::ops::Range<usize>> {
    let start = text.find("://")? + 3;
    let rest = text.get(start..)?;
    let authority = rest.split(['/', '?', '#']).next()?;
    let at = authority.rfind('@').filter(|_| AzureUri::parse(text).is_none())?;
    Some(start..start + at)
}

fn mask_user_parts(text: &str) -> String {
    match user_part(text) {
        Some(range) => {
            let mut masked = text.to_owned();
            masked.replace_range(range, MASK);
            masked
        }
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_option_values_are_masked_everywhere() {
        for (sql, expected) in [
            (
                "CREATE CONNECTION c STORAGE_TYPE='s3' ACCESS_KEY_ID = 'AKIA' secret_access_key='s3''cr\\'et'",
                "CREATE CONNECTION c STORAGE_TYPE='s3' ACCESS_KEY_ID = 'AKIA' secret_access_key='******'",
            ),
            (
                "COPY INTO t FROM 's3://b/' CONNECTION = (AWS_KEY_ID='a', AWS_SECRET_KEY=abc SESSION_TOKEN = \"x\")",
                "COPY INTO t FROM 's3://b/' CONNECTION = (AWS_KEY_ID='a', AWS_SECRET_KEY=****** SESSION_TOKEN = ******)",
            ),
            (
                "SELECT * FROM 's3://b/' (CONNECTION => (SECRET_ACCESS_KEY => 'x'))",
                "SELECT * FROM 's3://b/' (CONNECTION => (SECRET_ACCESS_KEY => '******'))",
            ),
            (
                "ALTER STAGE s SET CONNECTION = (token='hf_x')",
                "ALTER STAGE s SET CONNECTION = (token='******')",
            ),
            (
                "CREATE NOTIFICATION INTEGRATION n WEBHOOK = (url = 'https://x/T0/B1', authorization_header = 'Bearer x')",
                "CREATE NOTIFICATION INTEGRATION n WEBHOOK = (url = '******', authorization_header = '******')",
            ),
            (
                "ALTER NOTIFICATION INTEGRATION n SET WEBHOOK_SECRET = 'key' WATCH = CLUSTER",
                "ALTER NOTIFICATION INTEGRATION n SET WEBHOOK_SECRET = '******' WATCH = CLUSTER",
            ),
            (
                "CREATE USER a IDENTIFIED BY 'pw' WITH DISABLED = TRUE",
                "CREATE USER a IDENTIFIED BY '******' WITH DISABLED = TRUE",
            ),
            (
                "ALTER USER a IDENTIFIED WITH sha256_password BY \"pw\"",
                "ALTER USER a IDENTIFIED WITH sha256_password BY ******",
            ),
            ("CREDENTIAL 'eyJ'", "CREDENTIAL '******'"),
            ("SELECT 'https://me:pw@host/x'", "SELECT 'https://******@host/x'"),
            ("SELECT token FROM t WHERE a = 'b'", "SELECT token FROM t WHERE a = 'b'"),
        ] {
            assert_eq!(mask_secrets(sql), expected);
        }
    }

    #[test]
    fn a_record_has_no_comments_and_no_signatures() {
        for (sql, expected) in [
            (
                "COPY INTO t FROM 'https://b.example.com/a.csv?X-Amz-Signature=abc&x=1' FILE_FORMAT = (TYPE = CSV)",
                "COPY INTO t FROM 'https://b.example.com/a.csv?******' FILE_FORMAT = (TYPE = CSV)",
            ),
            (
                "COPY INTO t FROM HTTPS://h/a.csv?sig=abc PURGE = TRUE",
                "COPY INTO t FROM HTTPS://h/a.csv?****** PURGE = TRUE",
            ),
            ("SELECT 1 -- SECRET_ACCESS_KEY = 'old'\n, 2 /* pw */", "SELECT 1 , 2 "),
            ("COPY INTO t FROM 'fs:///data/a?.csv'", "COPY INTO t FROM 'fs:///data/a?.csv'"),
            ("CREATE USER a IDENTIFIED BY 'pw'", "CREATE USER a IDENTIFIED BY '******'"),
        ] {
            assert_eq!(mask_for_record(sql), expected);
        }
        // The text that identifies a request stays as the client wrote it.
        let sql = "COPY INTO t FROM 'https://h/a.csv?year=2024' -- all";
        assert_eq!(mask_secrets(sql), sql);
    }

    #[test]
    fn columns_are_not_secrets_but_options_beside_them_are() {
        for sql in [
            "DELETE FROM u WHERE token_count = 0 AND (token = 'a')",
            "UPDATE u SET password_changed = true, secret = 'no'",
            "MERGE INTO a USING b ON a.token_id = b.token_id WHEN MATCHED THEN UPDATE SET token = b.token",
            "SELECT v:token:id, token_count = 0 FROM u",
        ] {
            assert!(!has_secret(sql), "{sql}");
            assert_eq!(mask_for_record(sql), sql);
        }
        for sql in [
            "COPY INTO 's3://b/' FROM (SELECT 1 WHERE true) CONNECTION = (SECRET_ACCESS_KEY = 'hush')",
            "SELECT (SELECT 1 FROM 's3://b/' (CONECTION => (SECRET_ACCESS_KEY = 'hush')))",
            "SELECT 1 FROM a JOIN b ON true, 's3://b/' (CONNECTION => (SECRET_ACCESS_KEY = 'hush'))",
            "CREATE TASK t WHEN true AS CREATE CONNECTION c SECRET_ACCESS_KEY = 'hush'",
            "BEGIN UPDATE u SET a = 1; ALTER STAGE s SET TOKEN = 'hush'; END",
        ] {
            assert!(has_secret(sql) && !mask_for_job(sql).contains("hush"), "{sql}");
        }
        assert_eq!(mask_for_record("SET VARIABLE k = 'hush'"), "SET VARIABLE k = '******'");
    }

    #[test]
    fn a_job_keeps_its_harmless_comments() {
        let sql =
            "/* nightly */ COPY INTO t FROM 'https://h/a?sig=1' /* SECRET_ACCESS_KEY = 'old' */ FORCE = TRUE";
        assert_eq!(mask_for_job(sql), "/* nightly */ COPY INTO t FROM 'https://h/a?******' FORCE = TRUE");
    }

    #[test]
    fn long_runs_of_adjacent_tokens_need_no_stack_and_huge_texts_are_cut() {
        let sql = format!("SELECT 1{}", "+1".repeat(400_000));
        assert_eq!(mask_secrets(&sql), sql);
        let huge = mask_for_record(&"1,".repeat(MAX_STATEMENT_BYTES));
        assert_eq!(huge.len(), MAX_STATEMENT_BYTES + MASK.len());
    }

    #[test]
    fn unparsable_text_is_truncated() {
        assert_eq!(mask_secrets("x SECRET_KEY = 'abc"), "x SECRET_KEY = ******");
        let masked =
            mask_secrets("CREATE CONNECTION c SECRET_ACCESS_KEY = 'a' \u{1} SECRET_ACCESS_KEY = 'hush'");
        assert!(!masked.contains("hush") && masked.contains("= '******'"), "{masked}");
    }
}
