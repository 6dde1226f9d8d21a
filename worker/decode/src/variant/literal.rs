//! Converts nested literals, as Databend writes them in CSV and TSV, to JSON: `[['a', NULL], ['it\'s']]`, `{'k': 7}`, `(1,
//! 'a')`.
//!
//! Takes text that is not JSON and the target type, and returns JSON for the nested column builders. Lists use `[]`, maps `{}`,
//! and tuples `()`. Strings, dates and times are in single quotes. An inner quote is doubled or escaped with a backslash, and
//! control characters may be written as `\t`, `\n` and so on. Numbers, booleans and NULL are unquoted. A nested VARIANT is a
//! string that contains its JSON. Element values are not validated here.

use stevedore_types::sql_type::SqlType;

use crate::parse::Reason;
use crate::parse::decimal::Digits;
use crate::variant::{canonical_into, push_escaped};

/// Appends the JSON of a literal. On an error, the output may contain partial text.
///
/// # Errors
/// The text is not a valid literal.
pub(crate) fn literal_to_json(
    text: &str,
    ty: &SqlType,
    max_nesting: usize,
    json: &mut String,
) -> Result<(), Reason> {
    let mut reader = Reader { text, at: 0, json, scratch: String::new() };
    reader.value(ty, max_nesting)?;
    reader.skip_space();
    if reader.at == text.len() { Ok(()) } else { Err("unexpected text after the value") }
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
    json: &'a mut String,
    scratch: String,
}

impl<'a> Reader<'a> {
    fn rest(&self) -> &'a str {
        self.text.get(self.at..).unwrap_or_default()
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn skip_space(&mut self) {
        self.at = self.text.len() - self.rest().trim_ascii_start().len();
    }

    fn value(&mut self, ty: &SqlType, depth: usize) -> Result<(), Reason> {
        self.skip_space();
        let depth = match self.peek() {
            Some(b'[' | b'{' | b'(') => depth.checked_sub(1).ok_or("nested too deeply")?,
            Some(b'\'' | b'"') => return self.quoted(ty),
            Some(_) => return self.bare(ty),
            None => return Err("unexpected end of the value"),
        };
        match (self.peek(), ty) {
            (Some(b'['), SqlType::Array(element)) => self.list(b']', |_| Some(element.as_ref()), depth),
            (Some(b'['), SqlType::Vector(_)) => self.list(b']', |_| Some(&SqlType::Float32), depth),
            (Some(open @ (b'[' | b'(')), SqlType::Tuple(fields)) => {
                let close = if open == b'(' { b')' } else { b']' };
                self.list(close, |place| fields.get(place).map(|(_, ty)| ty), depth)
            }
            (Some(open @ (b'[' | b'(')), SqlType::Variant) => {
                self.list(if open == b'(' { b')' } else { b']' }, |_| Some(&SqlType::Variant), depth)
            }
            (Some(b'{'), SqlType::Map(_, value)) => self.map(|_| Some(value.as_ref()), depth),
            (Some(b'{'), SqlType::Tuple(fields)) => {
                let of = |name: &str| fields.iter().find(|(field, _)| field.eq_ignore_ascii_case(name));
                self.map(|name| of(name).map(|(_, ty)| ty), depth)
            }
            (Some(b'{'), SqlType::Variant) => self.map(|_| Some(&SqlType::Variant), depth),
            (_, SqlType::Array(_) | SqlType::Vector(_)) => Err("expected an array, as in [1, 2]"),
            (_, SqlType::Map(..)) => Err("expected a map, as in {'k': 7}"),
            _ => Err("unexpected brackets for a type that is not nested"),
        }
    }

    /// Parses a list from its opening bracket through its closing one.
    fn list<'t>(
        &mut self,
        close: u8,
        ty: impl Fn(usize) -> Option<&'t SqlType>,
        depth: usize,
    ) -> Result<(), Reason> {
        self.at += 1;
        self.json.push('[');
        let mut place = 0;
        while !self.closes(close, place)? {
            self.value(ty(place).ok_or("more elements than the tuple has fields")?, depth)?;
            place += 1;
        }
        self.json.push(']');
        Ok(())
    }

    fn map<'t>(&mut self, ty: impl Fn(&str) -> Option<&'t SqlType>, depth: usize) -> Result<(), Reason> {
        self.at += 1;
        self.json.push('{');
        let mut place = 0;
        while !self.closes(b'}', place)? {
            self.skip_space();
            let key = match self.peek() {
                Some(b'\'' | b'"') => self.unquoted()?,
                _ => match self.word() {
                    "" => return Err("expected a key"),
                    word => word.to_owned(),
                },
            };
            push_escaped(&key, self.json);
            self.skip_space();
            if self.peek() != Some(b':') {
                return Err("expected ':' after a key");
            }
            self.at += 1;
            self.json.push(':');
            // Fields that the tuple lacks are handled by the code that reads the JSON.
            self.value(ty(&key).unwrap_or(&SqlType::String), depth)?;
            place += 1;
        }
        self.json.push('}');
        Ok(())
    }

    /// Consumes the separator between elements. Returns whether the closing bracket was reached.
    fn closes(&mut self, close: u8, place: usize) -> Result<bool, Reason> {
        self.skip_space();
        if place > 0 && self.peek() == Some(b',') {
            self.at += 1;
            self.skip_space();
            // Allow one trailing comma, as in a one-element tuple.
            if self.peek() != Some(close) {
                self.json.push(',');
                return Ok(false);
            }
        }
        match self.peek() {
            Some(byte) if byte == close => {
                self.at += 1;
                Ok(true)
            }
            None => Err("unclosed bracket"),
            Some(_) if place > 0 => Err("expected ',' or a closing bracket"),
            Some(_) => Ok(false),
        }
    }

    /// Reads a word up to a bracket, comma, colon or whitespace.
    fn word(&mut self) -> &'a str {
        let rest = self.rest();
        let ends = |c: char| {
            c.is_ascii_whitespace() || matches!(c, ',' | ':' | '[' | ']' | '{' | '}' | '(' | ')' | '\'' | '"')
        };
        let word = rest.split(ends).next().unwrap_or_default();
        self.at += word.len();
        word
    }

    fn bare(&mut self, ty: &SqlType) -> Result<(), Reason> {
        let word = self.word();
        let is = |other: &str| word.eq_ignore_ascii_case(other);
        if is("NULL") || word == "None" {
            self.json.push_str("null");
        } else if is("true") || is("false") {
            self.json.push_str(if is("true") { "true" } else { "false" });
        } else if *ty == SqlType::Variant {
            canonical_into(word, 0, self.json).map_err(|_| "expected a value")?;
        } else if word.is_empty() {
            return Err("expected a value");
        } else if *ty == SqlType::String && Digits::parse(word.as_bytes()).is_err() {
            return Err("unquoted string");
        } else {
            push_escaped(word, self.json);
        }
        Ok(())
    }

    fn quoted(&mut self, ty: &SqlType) -> Result<(), Reason> {
        let text = self.unquoted()?;
        if *ty != SqlType::Variant || canonical_into(&text, crate::variant::MAX_NESTING, self.json).is_err() {
            push_escaped(&text, self.json);
        }
        self.scratch = text;
        Ok(())
    }

    /// Reads the quoted string at the current position and resolves its escapes.
    fn unquoted(&mut self) -> Result<String, Reason> {
        let mut out = std::mem::take(&mut self.scratch);
        out.clear();
        let mut chars = self.rest().char_indices().peekable();
        let Some((_, quote)) = chars.next() else { return Err("expected a value") };
        while let Some((at, c)) = chars.next() {
            if c == quote {
                if chars.next_if(|(_, next)| *next == quote).is_some() {
                    out.push(quote);
                    continue;
                }
                self.at += at + quote.len_utf8();
                return Ok(out);
            }
            let Some((_, escaped)) = chars.next_if(|_| c == '\\') else {
                out.push(c);
                continue;
            };
            match escaped {
                't' => out.push('\t'),
                'n' => out.push('\n'),
                'r' => out.push('\r'),
                'b' => out.push('\u{8}'),
                'f' => out.push('\u{c}'),
                '0' => out.push('\0'),
                '\\' | '\'' | '"' => out.push(escaped),
                _ => out.extend(['\\', escaped]),
            }
        }
        Err("unclosed quote")
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn json(text: &str, ty: &str) -> String {
        let mut out = String::new();
        match literal_to_json(text, &SqlType::parse(ty).unwrap(), 8, &mut out) {
            Ok(()) => out,
            Err(reason) => format!("!{reason}"),
        }
    }

    #[test]
    fn values_of_databend_become_json() {
        for (text, ty, expected) in [
            (r"[['c\td', 'it''s'], []]", "ARRAY(ARRAY(VARCHAR))", r#"[["c\td","it's"],[]]"#),
            (r"{'k': 7, 'x' :NULL}", "MAP(VARCHAR, INT)", r#"{"k":"7","x":null}"#),
            ("{1:'x'}", "MAP(INT, VARCHAR)", r#"{"1":"x"}"#),
            (r"(1,'a\'b\q')", "TUPLE(a INT, b VARCHAR)", r#"["1","a'b\\q"]"#),
            ("(1,)", "TUPLE(a INT)", r#"["1"]"#),
            ("{'b': 'x', 'A': 1}", "TUPLE(a INT, b VARCHAR)", r#"{"b":"x","A":"1"}"#),
            (r#"['{"a": 1}', '"s"', 'text', NULL, 7]"#, "ARRAY(VARIANT)", r#"[{"a":1},"s","text",null,7]"#),
            (r#"[['c\td','{"a": 1}'], {1:'x'}]"#, "ARRAY(VARIANT)", r#"[["c\td",{"a":1}],{"1":"x"}]"#),
            ("['2024-01-01', NULL]", "ARRAY(DATE)", r#"["2024-01-01",null]"#),
            ("[nan, -inf, 1e5]", "ARRAY(DOUBLE)", r#"["nan","-inf","1e5"]"#),
            ("[DEADBEEF]", "ARRAY(BINARY)", r#"["DEADBEEF"]"#),
            ("[True, None]", "ARRAY(BOOLEAN)", "[true,null]"),
            ("[1, x]", "ARRAY(VARCHAR)", "!unquoted string"),
            ("['a", "ARRAY(VARCHAR)", "!unclosed quote"),
            ("['a'", "ARRAY(VARCHAR)", "!unclosed bracket"),
            ("['a' 'b']", "ARRAY(VARCHAR)", "!expected ',' or a closing bracket"),
            ("['a'] x", "ARRAY(VARCHAR)", "!unexpected text after the value"),
            ("(1, 2)", "ARRAY(INT)", "!expected an array, as in [1, 2]"),
            ("(1, 2)", "TUPLE(a INT)", "!more elements than the tuple has fields"),
            ("{:1}", "MAP(VARCHAR, INT)", "!expected a key"),
            ("[,]", "ARRAY(INT)", "!expected a value"),
        ] {
            assert_eq!(json(text, ty), expected, "{text}");
        }
        assert_eq!(json(&"[".repeat(100), "ARRAY(VARIANT)"), "!nested too deeply");
    }
}
