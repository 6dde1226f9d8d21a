//! Replaces `${name}` in a script. The SQL lexer decides where each placeholder is, and the value is escaped or restricted so
//! that it stays within that token. Line numbers do not change.

use std::collections::BTreeMap;
use std::ops::Range;

use stevedore_parser::script::token_ranges;
use stevedore_types::secret::{MASK, Secret};
use stevedore_types::{Error, Result};

use crate::load::environment::{ConnectionOption, credential};

/// The environment variable with the URL of an alert.
pub(crate) const WEBHOOK_VARIABLE: &str = "STEVEDORE_WEBHOOK_URL";

/// Replaces secrets in the text that is checked for leaks.
pub(super) const SECRET_MARKER: &str = "stevedore_secret_value";

#[derive(Debug, Clone)]
pub(crate) enum Value {
    Plain(String),
    Secret(Secret<String>),
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Variables {
    values: BTreeMap<String, Value>,
    /// For each variable from the environment, the only option that it may set.
    options: BTreeMap<String, &'static str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Context {
    Comment,
    Literal,
    QuotedName(char),
    /// Any other place: no escaping is possible.
    Word,
}

fn is_word(text: &str) -> bool {
    text.chars().all(|c| c.is_alphanumeric() || c == '_')
}

impl Variables {
    pub(crate) fn define(&mut self, name: &str, value: Value) -> Result<()> {
        if !name.starts_with(char::is_alphabetic) || !is_word(name) {
            return Err(Error::invalid(
                "a variable's name must be a letter followed by letters, digits and _",
            ));
        }
        match self.values.insert(name.to_owned(), value) {
            Some(_) => Err(Error::invalid(format!("variable '{name}' is set twice"))),
            None => Ok(()),
        }
    }

    /// Defines the standard credential variables that `text` uses and no flag sets. A script can read no other part of the
    /// environment.
    pub(super) fn import_credentials(
        &mut self,
        text: &str,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<()> {
        for range in placeholders(text) {
            let Some(name) = variable_name(&text[range]).filter(|name| !self.values.contains_key(*name))
            else {
                continue;
            };
            let option = if name == WEBHOOK_VARIABLE {
                let url = environment(name).filter(|url| !url.is_empty());
                url.map(|value| ConnectionOption { name: "URL", value, is_secret: true, variable: None })
            } else {
                credential(name, environment)?
            };
            if let Some(ConnectionOption { name: option, value, is_secret, .. }) = option {
                self.define(
                    name,
                    if is_secret { Value::Secret(Secret::new(value)) } else { Value::Plain(value) },
                )?;
                self.options.insert(name.to_owned(), option);
            }
        }
        Ok(())
    }

    /// The user has not passed an imported variable, so a script must not be able to put a store's key into a webhook's URL.
    fn check_imported(
        &self,
        text: &str,
        placeholder: &Range<usize>,
        tokens: &[(Range<usize>, Context)],
    ) -> Result<()> {
        let placeholder = &text[placeholder.clone()];
        let Some(option) = variable_name(placeholder).and_then(|name| self.options.get(name)) else {
            return Ok(());
        };
        let expected = format!("{option} = '{placeholder}'");
        let found: Vec<&str> =
            tokens[tokens.len().saturating_sub(3)..].iter().map(|(token, _)| &text[token.clone()]).collect();
        if found.join(" ").eq_ignore_ascii_case(&expected) {
            return Ok(());
        }
        Err(Error::invalid(format!("{placeholder} is read from the environment only in {expected}"))
            .hint("set it with --var or --secret"))
    }

    pub(super) fn with_marked_secrets(&self) -> Self {
        let mut marked = self.clone();
        for value in marked.values.values_mut() {
            if let Value::Secret(secret) = value {
                *secret = Secret::new(SECRET_MARKER.to_owned());
            }
        }
        marked
    }

    /// Masks the secrets in a message.
    pub(super) fn redact(&self, text: &str) -> String {
        let mut forms: Vec<String> = Vec::new();
        for value in self.values.values() {
            if let Value::Secret(secret) = value {
                let secret = secret.expose();
                forms.extend([secret.clone(), escape(secret), secret.escape_debug().to_string()]);
            }
        }
        // One secret may contain another.
        forms.sort_by_key(|form| std::cmp::Reverse(form.len()));
        forms.iter().fold(text.to_owned(), |text, form| text.replace(form.as_str(), MASK))
    }

    pub(super) fn expand(&self, text: &str) -> Result<String> {
        let placeholders = placeholders(text);
        let mut blanked = text.to_owned();
        for range in &placeholders {
            blanked.replace_range(range.clone(), &"_".repeat(range.len()));
        }
        let mut tokens = Vec::new();
        collect_tokens(&blanked, 0, &mut tokens)?;
        let (mut expanded, mut copied) = (String::new(), 0);
        for range in placeholders {
            let index = tokens.partition_point(|(token, _)| token.end <= range.start);
            let context = tokens
                .get(index)
                .filter(|(token, _)| token.start <= range.start)
                .map_or(Context::Comment, |token| token.1);
            let locate = |error: Error| error.at(text[..range.start].matches('\n').count() as u32 + 1, 1);
            if context != Context::Comment {
                self.check_imported(text, &range, &tokens[..=index]).map_err(locate)?;
            }
            let replacement = self.replacement(&text[range.clone()], context).map_err(locate)?;
            expanded.push_str(&text[copied..range.start]);
            expanded.push_str(&replacement);
            copied = range.end;
        }
        expanded.push_str(&text[copied..]);
        Ok(expanded)
    }

    fn replacement(&self, placeholder: &str, context: Context) -> Result<String> {
        if context == Context::Comment {
            return Ok(placeholder.to_owned());
        }
        if let Some(escaped) = placeholder.strip_prefix('\\') {
            return Ok(escaped.to_owned());
        }
        let name = &placeholder[2..placeholder.len() - 1];
        let value = self.values.get(name).ok_or_else(|| {
            Error::invalid(format!("variable '{name}' is not set"))
                .hint(format!("set it with --var or --secret, or write \\{placeholder} to keep the text"))
        })?;
        match (value, context) {
            (Value::Secret(secret), Context::Literal) => Ok(escape(secret.expose())),
            (Value::Secret(_), _) => {
                Err(Error::invalid(format!("secret '{name}' must be in a string literal"))
                    .hint(format!("write '{placeholder}'")))
            }
            (Value::Plain(text), Context::Literal) => Ok(escape(text)),
            (Value::Plain(text), Context::QuotedName(quote)) => {
                if text.contains(|c: char| c == '$' || c.is_control()) {
                    return Err(Error::invalid(format!(
                        "variable '{name}' is part of a name, so it cannot contain $ or control characters"
                    )));
                }
                Ok(text.replace(quote, &format!("{quote}{quote}")))
            }
            // An unset shell variable must not turn `orders${env}` into the name of another environment.
            (Value::Plain(text), _) if !text.is_empty() && is_word(text) => Ok(text.clone()),
            (Value::Plain(_), _) => Err(Error::invalid(format!(
                "variable '{name}' must be one or more letters, digits and _ here"
            ))
            .hint("put other values in a 'string' or a \"quoted name\"")),
        }
    }
}

/// `None` for an escaped placeholder.
fn variable_name(placeholder: &str) -> Option<&str> {
    placeholder.strip_circumfix("${", '}')
}

/// The script that expands to exactly this SQL, which must have no comments.
pub(crate) fn escape_placeholders(sql: &str) -> Result<String> {
    let mut script = sql.to_owned();
    for range in placeholders(sql).into_iter().rev() {
        let placeholder = &sql[range.clone()];
        // Strings double their backslashes, so this is in a quoted name.
        if variable_name(placeholder).is_none() {
            return Err(Error::not_supported(format!("a name that contains {placeholder} in a script")));
        }
        script.insert(range.start, '\\');
    }
    Ok(script)
}

/// `$` is escaped too, because the literal may be inside `$$ … $$`.
fn escape(value: &str) -> String {
    value.replace('\\', r"\\").replace('\'', "''").replace('\n', r"\n").replace('$', r"\x24")
}

/// The byte ranges of each `${name}` and `\${name}`. Near misses such as `${env:KEY}` count, so that they are reported.
fn placeholders(text: &str) -> Vec<Range<usize>> {
    let length = |rest: &str| {
        let name = rest.strip_prefix('\\').unwrap_or(rest).strip_prefix("${")?;
        let after = name.trim_start_matches(|c: char| c.is_alphanumeric() || "_-:./".contains(c));
        (name.starts_with(char::is_alphabetic) && after.starts_with('}'))
            .then(|| rest.len() - after.len() + 1)
    };
    let (mut found, mut at) = (Vec::new(), 0);
    while let Some(skipped) = text[at..].find(['\\', '$']) {
        at += skipped;
        let rest = &text[at..];
        if let Some(length) = length(rest) {
            found.push(at..at + length);
            at += length;
        } else {
            at += if rest.starts_with(r"\\") || rest.starts_with("$$") { 2 } else { 1 };
        }
    }
    found
}

/// Appends the tokens of `text`, which starts at `offset`, including those of `$$` bodies. These cannot nest.
fn collect_tokens(text: &str, offset: usize, tokens: &mut Vec<(Range<usize>, Context)>) -> Result<()> {
    let mut is_code = false;
    for range in token_ranges(text)? {
        let (start, end, token) = (offset + range.start, offset + range.end, &text[range]);
        let body = token.strip_circumfix("$$", "$$").filter(|_| is_code);
        // The parser reports an invalid body, with the right position.
        if body.is_none_or(|body| collect_tokens(body, start + 2, tokens).is_err()) {
            let context = match token.chars().next() {
                Some('\'') if !is_code => Context::Literal,
                Some(quote @ ('"' | '`')) => Context::QuotedName(quote),
                _ => Context::Word,
            };
            tokens.push((start..end, context));
        }
        is_code = token.eq_ignore_ascii_case("AS") || token.eq_ignore_ascii_case("IMMEDIATE");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;
    use stevedore_parser::Statement;

    use super::*;

    fn expand(text: &str, value: &str) -> Result<String> {
        let mut variables = Variables::default();
        variables.define("v", Value::Plain(value.to_owned()))?;
        variables.expand(text)
    }

    fn hostile_text() -> impl Strategy<Value = String> {
        let parts = vec![
            "'", "\"", "`", "\\", "$", "$$", "${v}", "${", "}", ";", "--", "/*", "*/", "\n", "\r", " AS ",
            "x27", "n", "é",
        ];
        prop::collection::vec(prop::sample::select(parts), 0..9).prop_map(|parts| parts.concat())
    }

    #[test]
    fn each_context_has_its_own_rule() {
        assert_eq!(expand("t_${v} @s_${v}/${v} -- ${other}", "dev").unwrap(), "t_dev @s_dev/dev -- ${other}");
        assert_eq!(expand(r"'\${v} \\${v} ${1}'", "a").unwrap(), r"'${v} \\a ${1}'");
        for text in
            ["t_${v}", "COMMENT = $$ ${v} $$", "AS $$ ${v} $$", "EXECUTE IMMEDIATE '${v}'", "'${env:V}'"]
        {
            assert!(expand(text, "a b").is_err() && expand(text, "").is_err(), "{text}");
        }
    }

    #[test]
    fn the_environment_supplies_only_credentials_and_only_to_their_options() {
        let expand = |text: &str| {
            let mut variables = Variables::default();
            variables.define("HF_TOKEN", Value::Plain("flag".to_owned()))?;
            variables.import_credentials(text, &|_| Some("environment".to_owned()))?;
            variables.expand(text).map(|sql| variables.redact(&sql))
        };
        assert_eq!(expand("access_key_id='${AWS_ACCESS_KEY_ID}'").unwrap(), "access_key_id='environment'");
        assert_eq!(
            expand("ACCOUNT_KEY = '${AZURE_STORAGE_KEY}'").unwrap(),
            format!("ACCOUNT_KEY = '{MASK}'")
        );
        assert_eq!(expand("TOKEN = '${HF_TOKEN}'").unwrap(), "TOKEN = 'flag'");
        for text in
            ["URL = '${HOME}'", "URL = '${AWS_SECRET_ACCESS_KEY}'", "URL = 'a${STEVEDORE_WEBHOOK_URL}'"]
        {
            assert!(expand(text).is_err(), "{text}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn a_literal_has_exactly_the_value(value in hostile_text()) {
            let text = "CREATE ROLE r /* ' */ COMMENT = '${v}''${v}'";
            let sql = expand(text, &value).unwrap();
            let Statement::CreateRole { comment, .. } = stevedore_parser::parse(&sql).unwrap() else { panic!("{sql}") };
            assert_eq!(comment, format!("{value}'{value}"));
            assert_eq!(sql.lines().count(), 1);
            let body = expand(&format!("AS $${text}$$"), &value).unwrap();
            assert_eq!(body, format!("AS $${sql}$$"));
            assert_eq!(token_ranges(&body).unwrap().len(), 2);
        }

        #[test]
        fn an_escaped_literal_expands_to_itself(value in hostile_text()) {
            let sql = stevedore_parser::quote::literal(&value);
            assert_eq!(expand(&escape_placeholders(&sql).unwrap(), "a").unwrap(), sql);
        }

        #[test]
        fn a_value_adds_no_token(before in hostile_text(), after in hostile_text(), value in hostile_text()) {
            for quote in ["", "'", "\"", "`", "$$"] {
                let text = [quote, before.as_str(), "${v}", after.as_str(), quote].concat();
                let count = |sql: &str| token_ranges(sql).map(|tokens| tokens.len()).ok();
                if let Ok(sql) = expand(&text, &value) && !value.is_empty() {
                    assert_eq!(count(&sql), count(&expand(&text, "a").unwrap()), "{sql}");
                }
            }
        }
    }
}
