//! The names of the generated objects. Stages, pipes and alerts are global, so their names include the database.

use stevedore_parser::parse_table_name;
use stevedore_types::quote::{identifier, qualified};
use stevedore_types::{Error, Result};

use super::flags::Kind;
use crate::client::Client;
use crate::load::table_name;
use crate::load::tables::grouping::{TableFiles, normalize_name};
use crate::load::tables::pattern::PLACEHOLDER;
use crate::load::tables::target::{fill_template, table_template, template_database};

/// Leaves room for a suffix within the 255 bytes of an object's or a file's name.
const MAX_NAME_BYTES: usize = 240;

/// The value of `--into`.
pub(super) struct Target {
    /// `catalog.database` in an external catalog.
    database: String,
    /// Contains `{table}`, unless there is a single table.
    template: String,
}

/// The SQL names of one table's objects.
pub(super) struct Names {
    pub(super) table: String,
    /// Set if `table` is a keyed table or a follower.
    pub(super) change_table: Option<String>,
    pub(super) pipe: String,
    pub(super) check_task: String,
    /// Triggers `check_task`.
    pub(super) check_stream: String,
    pub(super) is_external: bool,
}

impl Target {
    pub(super) fn parse(into: &str, has_many_tables: bool) -> Result<Self> {
        if !has_many_tables && into.contains(PLACEHOLDER) {
            return Err(Error::invalid("{table} in --into needs --tables"));
        }
        let template = if has_many_tables { table_template(into) } else { into.to_owned() };
        let database = if has_many_tables {
            template_database(&template, None)?
        } else {
            let name = parse_table_name(&table_name(into, None)?);
            name.map_err(|error| error.without_position().context("--into"))?.database
        };
        let target = Self { database: database.unwrap_or_else(|| "default".to_owned()), template };
        if target.prefix().is_empty() || normalize_name(&target.table("t")?).is_empty() {
            return Err(Error::invalid(format!("--into '{into}' has a name without a letter or digit")));
        }
        Ok(target)
    }

    pub(super) fn catalog(&self) -> Option<&str> {
        self.database.split_once('.').map(|(catalog, _)| catalog)
    }

    pub(super) async fn require_catalog(&self, client: &Client) -> Result<()> {
        let Some(catalog) = self.catalog() else { return Ok(()) };
        let databases = client.query(&format!("SHOW DATABASES FROM {}", identifier(catalog))).await;
        databases.map(drop).map_err(|error| {
            error.without_position().context(format!("--into names the database '{}'", self.database))
        })
    }

    pub(super) fn database_in_sql(&self) -> String {
        qualified(self.database.splitn(2, '.'))
    }

    /// The database as part of another name.
    pub(super) fn prefix(&self) -> String {
        normalize_name(&self.database)
    }

    /// The unqualified name of the table for a group of files.
    pub(super) fn table(&self, group: &str) -> Result<String> {
        Ok(parse_table_name(&table_name(&fill_template(&self.template, group), None)?)?.name)
    }

    pub(super) fn names(&self, group: &str, kind: Kind) -> Result<Names> {
        let table = self.table(group)?;
        let global = format!("{}_{}", self.prefix(), normalize_name(&table));
        if global.len() > MAX_NAME_BYTES {
            return Err(Error::invalid(format!(
                "the names of the database and the table exceed {MAX_NAME_BYTES} bytes"
            ))
            .hint("give its files a command of their own, with a shorter name in --into"));
        }
        let in_database = |name: &str| format!("{}.{}", self.database_in_sql(), identifier(name));
        let is_external = self.catalog().is_some();
        // Only a table of the cluster's own can take corrections, so an external one follows it.
        let suffix = change_table_suffix(kind).or(is_external.then_some("_rows"));
        let change_table = suffix.map(|suffix| match is_external {
            true => qualified(["default", &format!("{global}{suffix}")]),
            false => in_database(&format!("{table}{suffix}")),
        });
        Ok(Names {
            table: in_database(&table),
            change_table,
            pipe: identifier(&global),
            check_task: identifier(&format!("{global}_key_check")),
            check_stream: in_database(&format!("{table}_unchecked")),
            is_external,
        })
    }

    /// Refuses `orders` if its change table has the name of another table, and that table if `orders` has a script.
    pub(super) fn refuse_collision(
        &self,
        group: &str,
        kind: Kind,
        groups: &[TableFiles],
        has_script: &dyn Fn(&str) -> bool,
    ) -> Result<()> {
        let Some(suffix) = change_table_suffix(kind).filter(|_| self.catalog().is_none()) else {
            return Ok(());
        };
        let table = self.table(group)?;
        let has_files = groups.iter().any(|other| other.name.strip_suffix(suffix) == Some(group));
        let keyed = if has_files && self.table(&format!("{group}{suffix}"))? == format!("{table}{suffix}") {
            Some(table.as_str())
        } else {
            table.strip_suffix(suffix).filter(|keyed| has_script(keyed))
        };
        let Some(keyed) = keyed else { return Ok(()) };
        Err(Error::invalid(format!(
            "{keyed}{suffix} would be both a table of its own and the change table of {keyed}"
        ))
        .hint("skip one of them with --exclude, and give it a command of its own with another --into"))
    }
}

fn change_table_suffix(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::Append => None,
        Kind::Changes => Some("_changes"),
        Kind::Snapshots => Some("_snapshots"),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn into_names_a_database_or_a_single_table() {
        for (into, has_many_tables, expected) in [
            ("Shop", true, r#"shop."2fa" shop."2fa_changes" shop_2fa"#),
            ("shop.raw_{table}", true, "shop.raw_2fa shop.raw_2fa_changes shop_raw_2fa"),
            ("lake.shop", true, r#"lake.shop."2fa" default.lake_shop_2fa_changes lake_shop_2fa"#),
            ("orders", false, "default.orders default.orders_changes default_orders"),
            (r#""A b"."../c""#, false, r#""A b"."../c" "A b"."../c_changes" a_b_c"#),
        ] {
            let names = Target::parse(into, has_many_tables).unwrap().names("2fa", Kind::Changes).unwrap();
            assert_eq!([names.table, names.change_table.unwrap(), names.pipe].join(" "), expected);
        }
        for (into, has_many_tables) in [("a.{table}", false), ("a.b.c", true), ("--", true), ("", false)] {
            assert!(Target::parse(into, has_many_tables).is_err(), "{into}");
        }
    }
}
