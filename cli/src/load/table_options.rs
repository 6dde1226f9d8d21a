//! `--edition`, `--strict` and `--evolve` for a table that exists. The planner gives them to a new one.

use stevedore_sql::load::plan::TableDescription;
use stevedore_types::options::table::{self, EDITION};
use stevedore_types::{Error, Result};

use super::{Load, older_servers, print_message, print_note};
use crate::client::Client;

const STRICT: &str = "strict";

/// Sets the options that the table lacks, and returns whether it is strict. `table` is a SQL name.
pub(super) async fn apply(
    client: &Client,
    load: &Load,
    table: &str,
    existing: Option<&TableDescription>,
    watches_markers: bool,
) -> Result<bool> {
    if load.asks_for_strict() && watches_markers {
        return Err(marker_error());
    }
    let Some(existing) = existing else { return Ok(load.asks_for_strict()) };
    let mut options = existing.options.clone();
    if existing.is_strict() && watches_markers {
        return Err(marker_error());
    }
    let current = existing.edition();
    let wanted = load.edition.unwrap_or(current);
    if wanted < current {
        return Err(Error::invalid(format!("table {} is in edition {current}, not {wanted}", load.table))
            .hint(format!("omit the edition, or first run ALTER TABLE {table} SET EDITION = {wanted}")));
    }
    if wanted > current {
        set(client, load, table, &format!("EDITION = {wanted}")).await.map_err(|error| {
            if older_servers::lacks_edition(&error, wanted) {
                older_servers::edition_error(wanted)
            } else {
                error
            }
        })?;
        options.insert(EDITION.to_owned(), wanted.to_string());
    }
    for (option, is_wanted) in [(STRICT, load.strict), ("enable_schema_evolution", load.evolve)] {
        if is_wanted && !table::is_enabled(&options, option) {
            set(client, load, table, &format!("{} = TRUE", option.to_uppercase())).await?;
        }
    }
    Ok(load.strict || table::is_enabled(&options, STRICT))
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

fn marker_error() -> Error {
    Error::not_supported("--marker-file for a strict table, because --watch can load part of a delivery")
        .hint("use a pipe with MARKER_FILE")
}
