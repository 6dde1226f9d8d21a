//! Finds the field that each expression of a COPY's SELECT reads.
//!
//! Takes the SELECT as it is rendered for workers: all names are quoted, the outputs are named `__col_<n>`, and JSON paths are
//! calls of `__variant_get`.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

/// A string literal, a `*` item, or a name with its optional qualifier and path.
#[expect(clippy::expect_used, reason = "the pattern is a constant")]
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    let name =
        r#"(?<get>__variant_get\()?(?:(?:"[^"]*")+\.)?(?<name>(?:"[^"]*")+)(?:, '(?<path>\[[^']*\])'\))?"#;
    Regex::new(&format!(r"'[^']*'|(?<star>(?:^SELECT |, |\.)\*)|{name}")).expect("a valid pattern")
});

/// The only field that an expression reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Input {
    /// A field name, or `$n`.
    pub(super) name: String,
    /// Keys and 0-based indexes within the field.
    pub(super) path: Vec<Value>,
    /// Whether the expression does more than cast the field.
    pub(super) is_computed: bool,
}

#[derive(Debug, Default)]
pub(super) struct Transform {
    /// For each expression before any `*`. `None` if it reads no field, or several.
    pub(super) inputs: Vec<Option<Input>>,
    /// Whether the remaining columns are the fields of a `*`, or do not depend on the record.
    pub(super) ends_with_star: bool,
}

impl Transform {
    pub(super) fn parse(sql: &str) -> Self {
        let mut transform = Self::default();
        let (mut fields, mut is_computed, mut end) = (Vec::new(), false, 0);
        for token in TOKEN.captures_iter(sql) {
            let Some(whole) = token.get(0) else { continue };
            let mut words = sql[end..whole.start()].split([' ', ',', '(', ')']);
            is_computed |= words.any(|word| !matches!(word, "" | "SELECT" | "AS" | "__cast"));
            end = whole.end();
            if token.name("star").is_some() {
                transform.ends_with_star = true;
                fields.clear();
            }
            let Some(quoted) = token.name("name") else { continue };
            let name = sql[quoted.start() + 1..quoted.end() - 1].replace("\"\"", "\"");
            if name.starts_with("__col_") {
                if !transform.ends_with_star {
                    fields.dedup();
                    let only = fields.pop().filter(|_| fields.is_empty());
                    transform.inputs.push(only.map(|(name, path)| Input { name, path, is_computed }));
                } else if !fields.is_empty() {
                    return Self { ends_with_star: false, ..transform };
                }
                (fields, is_computed) = (Vec::new(), false);
            } else if !(transform.ends_with_star && name.starts_with("metadata$")) {
                let path = token.name("get").and(token.name("path"));
                let path = path.and_then(|path| serde_json::from_str::<Vec<Value>>(path.as_str()).ok());
                is_computed |= token.name("get").is_some();
                fields.push((name, path.unwrap_or_default()));
            }
        }
        transform
    }
}
