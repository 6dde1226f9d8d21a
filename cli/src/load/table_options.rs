//! `--edition`, `--strict` and `--evolve` for a table that exists. The planner gives them to a new one.

use std::collections::BTreeMap;

use stevedore_sql::Statement;
use stevedore_types::options::table::{self, EDITION};
use stevedore_types::{Error, ErrorKind, Result};

use super::keyed::show_create;
use super::{Load, older_servers, print_message, print_note};
use crate::client::Client;

const STRICT: &str = "strict";

/// Sets the options that the table lacks, and returns whether it is strict. `table` is a SQL name.
pub(super) async fn apply(client: &Client, load: &Load, table: &str, watches_markers: bool) -> Result<bool> {
    if load.asks_for_strict() && watches_markers {
        return Err(marker_error());
    }
    let definition = match show_create(client, table).await {
        Ok(definition) => definition,
        // The load creates the table, or finds and reports the error itself.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(load.asks_for_strict()),
        // Taking a strict table for an ordinary one would append the rows of changed files.
        Err(error) => return Err(error),
    };
    let Ok(Statement::CreateTable(create)) = stevedore_sql::parse(&definition) else {
        return Ok(load.asks_for_strict());
    };
    let mut options: BTreeMap<String, String> = create.table_options().into_iter().collect();
    if table::is_enabled(&options, STRICT) && watches_markers {
        return Err(marker_error());
    }
    let current = table::edition(&options);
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
