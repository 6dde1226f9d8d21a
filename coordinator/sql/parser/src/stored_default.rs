//! A column's default is stored as [rendered](crate::render) SQL, which statements may not contain.

use serde_json::Value;
use stevedore_types::schema::Column;
use stevedore_walk::value_facts::ValueFacts;

use crate::lexer::{Tok, Token, tokenize};
use crate::query::render_default;
use crate::quote::literal;
use crate::statement_text::with_stack;

/// Internal functions whose last argument is a string, and what precedes their parenthesis in a statement.
const CALLS: [(&str, &str); 3] = [("__cast", "CAST"), ("__try_cast", "TRY_CAST"), ("__variant_get", "")];

/// What the default of a column depends on.
pub fn facts(column: &Column) -> ValueFacts {
    column
        .default
        .as_deref()
        .map_or_else(ValueFacts::default, |sql| with_stack(|| ValueFacts::of_expression(sql)))
}

/// The default as a statement can write it.
pub fn in_dialect(stored: &str) -> String {
    let text = stored.replace('\\', "\\\\");
    let Ok(tokens) = tokenize(&text) else { return text };
    let keyword =
        |token: &Token| CALLS.iter().find(|(name, _)| token.is_word(name)).map(|(_, keyword)| *keyword);
    // For each open parenthesis, the keyword of its internal function.
    let mut open: Vec<Option<&str>> = Vec::new();
    let (mut written, mut copied) = (String::new(), 0);
    for (index, token) in tokens.iter().enumerate() {
        let before = &tokens[..index];
        if token.is_sym("(") {
            open.push(before.last().and_then(keyword));
        } else if let Some(keyword) = keyword(token) {
            written.extend([&text[copied..token.start], keyword]);
            copied = token.end;
        } else if token.is_sym(")")
            && let Some(keyword) = open.pop().flatten()
            && let [.., comma, Token { tok: Tok::Str(argument), .. }] = before
            && comma.is_sym(",")
        {
            let end =
                if keyword.is_empty() { format!("){}", path(argument)) } else { format!(" AS {argument})") };
            written.extend([&text[copied..comma.start], end.as_str()]);
            copied = token.end;
        }
    }
    written + &text[copied..]
}

fn path(json: &str) -> String {
    let step = |step: &Value| match step {
        Value::String(name) => format!("[{}]", literal(name)),
        Value::Object(_) => format!(".{}", step["field"]),
        index => format!("[{index}]"),
    };
    serde_json::from_str::<Vec<Value>>(json).unwrap_or_default().iter().map(step).collect()
}

/// Whether `declared` was rendered from the text that `stored` was, or from [`in_dialect`] of it.
pub fn is_same(stored: &str, declared: &str) -> bool {
    let rendered = |text: &str| with_stack(|| render_default(text, &tokenize(text).ok()?, "").ok());
    stored == declared || rendered(&in_dialect(stored)).is_some_and(|again| again == declared)
}
