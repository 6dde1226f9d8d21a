//! The `--into` of a load with `--tables`: a database, or a table name that contains `{table}`.

use stevedore_parser::{parse_table_name, quote};
use stevedore_types::{Error, Result};

use super::pattern::PLACEHOLDER;
use crate::load::remedies::client_text;
use crate::load::table_name;

/// Without `{table}`, `into` names the database.
pub(crate) fn table_template(into: &str) -> String {
    if into.contains(PLACEHOLDER) { into.to_owned() } else { format!("{into}.{PLACEHOLDER}") }
}

/// The `--into` for one table. `name` is normalized, so it has no dots or quotes.
pub(crate) fn fill_template(into: &str, name: &str) -> String {
    let filled = into.replace(PLACEHOLDER, name);
    match filled.rsplit_once('.') {
        // An argument with quotes is used as SQL, where a name such as `2fa` needs them too.
        Some((database, table)) if database.contains('"') && !table.contains('"') => {
            format!("{database}.{}", quote::identifier(&table.to_lowercase()))
        }
        _ => filled,
    }
}

/// Checks the template, and returns the database of all tables, if one is specified.
pub(crate) fn template_database(into: &str, database: Option<&str>) -> Result<Option<String>> {
    let parse = |name| {
        let sql = table_name(&fill_template(into, name), database)?;
        parse_table_name(&sql).map_err(|error| error.without_position().context(client_text!("`--into`")))
    };
    let first = parse("t1")?;
    let second = parse("t2")?;
    if first.name == second.name || first.database != second.database {
        return Err(Error::invalid(client_text!(
            "with `--tables`, `--into '{}'` must have {{table}} in its last part only",
            into
        ))
        .hint(client_text!("for example: `--into 'shop.{{table}}'`")));
    }
    Ok(first.database)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_table_varies() {
        assert_eq!(fill_template("shop.raw_{table}", "a"), "shop.raw_a");
        assert_eq!(fill_template("\"Shop\".{table}", "2fa"), "\"Shop\".\"2fa\"");
        assert_eq!(fill_template("\"A.{table}\"", "b"), "\"A.b\"");
        assert_eq!(template_database("{table}", Some("Shop")).ok(), Some(Some("shop".to_owned())));
        for into in ["shop", "{table}.orders", "{table}.{table}"] {
            assert!(template_database(into, None).is_err(), "{into}");
        }
    }
}
