//! Creates the database of a new table.

use std::io::Write;

use stevedore_parser::quote;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, Result};

use super::Load;
use crate::client::Client;
use crate::shell::print_message;

/// A dry run writes the statement to `out` instead.
pub(super) async fn ensure(
    client: &Client,
    load: &Load,
    database: &str,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    // CREATE DATABASE needs a privilege, so it runs only if the database is missing.
    let missing = match client.describe_table(&quote::table_name(database, "t")).await {
        Err(error) if error.has_code(&Code::MISSING_DATABASE) => error,
        _ => return Ok(()),
    };
    if !load.create {
        return Err(missing);
    }
    let sql = format!(
        "CREATE DATABASE IF NOT EXISTS {}",
        stevedore_types::quote::qualified(database.splitn(2, '.'))
    );
    if load.dry_run {
        writeln!(out, "{sql};")?;
    } else {
        client.query(&sql).await.map_err(Error::without_position)?;
        print_message(&format!("created database {database}"));
    }
    Ok(())
}
