//! The flags that state an option of a table that exists. The planner gives the options to a new one.

use stevedore_detect::plan::{TableDescription, TableOption};
use stevedore_types::options::table::SCHEMA_EVOLUTION;
use stevedore_types::{Error, Result};

use super::{Load, print_message, print_note};
use crate::client::Client;

/// Sets the options that the table lacks. `table` is a SQL name.
pub(super) async fn apply(
    client: &Client,
    load: &Load,
    table: &str,
    existing: &TableDescription,
) -> Result<()> {
    let mut wanted = load.shorthands.options();
    if load.evolve {
        wanted.push(TableOption::enabled(SCHEMA_EVOLUTION));
    }
    let mut options = existing.options.clone();
    for option in wanted {
        if option.changes(&options) {
            set(client, load, table, &option.in_sql()).await?;
            options.insert(option.name.to_owned(), option.value);
        }
    }
    Ok(())
}

async fn set(client: &Client, load: &Load, table: &str, setting: &str) -> Result<()> {
    if load.dry_run {
        print_note(&format!("the load would first set {setting}; this dry run uses the table as it is"));
        return Ok(());
    }
    let statement = format!("ALTER TABLE {table} SET OPTIONS ({setting})");
    client.query(&statement).await.map_err(Error::without_position)?;
    print_message(&format!("set {setting} on table {}", load.table));
    Ok(())
}
