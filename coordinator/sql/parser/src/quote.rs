//! Quotes user input for generated statements.

pub use stevedore_types::quote::{literal, name};

use crate::keywords::is_keyword;

fn is_plain(text: &str) -> bool {
    stevedore_types::quote::is_plain(text) && !text.starts_with('_')
}

/// Like [`name`], but omits the quotes where no statement needs them.
pub fn identifier(text: &str) -> String {
    if is_plain(text) && !is_keyword(&text.to_ascii_uppercase()) { text.to_owned() } else { name(text) }
}

/// Quotes `database` or `catalog.database` as one name, because a database of the cluster can also contain a dot.
pub fn database_name(database: &str) -> String {
    if database == "default" { database.to_owned() } else { identifier(database) }
}

/// The qualified name of a table. `database` is as for [`database_name`].
pub fn table_name(database: &str, table: &str) -> String {
    format!("{}.{}", database_name(database), identifier(table))
}

/// The text `@stage/path`, for a [`literal`]. The stage `~` is the user's own.
pub fn stage_path(stage: &str, path: &str) -> String {
    let stage = if stage == "~" || is_plain(stage) { stage.to_owned() } else { name(stage) };
    format!("@{stage}/{path}")
}

/// Splits `@"stage"[/path]`. Returns `None` for any other text.
pub fn split_quoted_stage(text: &str) -> Option<(String, &str)> {
    let (mut stage, mut rest) = (String::new(), text.strip_prefix("@\"")?);
    loop {
        let (part, after) = rest.split_once('"')?;
        stage.push_str(part);
        let Some(more) = after.strip_prefix('"') else {
            return Some((stage, if after.is_empty() { after } else { after.strip_prefix('/')? }));
        };
        stage.push('"');
        rest = more;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::Statement;
    use crate::ast::LocationRef;

    #[test]
    fn only_released_keywords_are_quoted() {
        // Completion offers both words.
        assert_eq!(identifier("pipes"), "\"pipes\"");
        assert_eq!(identifier("test"), "test");
    }

    #[test]
    fn quoted_names_and_paths_parse_to_the_original() {
        for text in ["orders", "Orders", "select", "1st", "a/b \"c\"", "it's \\n <b>"] {
            let table = table_name("default", text);
            assert_eq!(crate::parse_table_name(&table).unwrap().name, text);
            crate::parse(&format!("SELECT {} FROM {table}", identifier(text))).unwrap();
            let list = crate::parse(&format!("LIST {}", literal(&stage_path(text, text)))).unwrap();
            let expected = LocationRef::Stage { name: text.to_owned(), path: text.to_owned() };
            assert!(matches!(list, Statement::List(list) if list.location == expected), "{text}");
        }
        assert_eq!(table_name("lake.Sales", "orders"), "\"lake.Sales\".orders");
    }
}
