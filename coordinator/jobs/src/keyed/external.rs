//! Checks a keyed table of an external catalog before a refresh, since nothing keeps other engines from changing it.

use iceberg::spec::FormatVersion;
use stevedore_state::catalog::Table;
use stevedore_state::copied_directory::copied_directory;
use stevedore_state::keyed;
use stevedore_state::view::ReadView;
use stevedore_tables::catalog::{Observed, RestCatalog, TableCatalog};
use stevedore_tables::context::Context;
use stevedore_tables::external::{Drift, ExternalTable, LastRefresh};
use stevedore_types::ids::TableId;
use stevedore_types::{Error, ErrorKind, Result};

/// Why a keyed table must not be written: it is external, and belongs to the original of this data directory.
pub(super) fn refusal_in_copy(view: &dyn ReadView, table: TableId) -> Result<Option<Error>> {
    let Some(copy) = copied_directory(view)? else { return Ok(None) };
    if !keyed::record(view, table)?.is_external() {
        return Ok(None);
    }
    let name = keyed::full_name(view, table)?;
    let cause =
        format!("the external table '{name}' is not refreshed, because this data directory is a copy");
    Ok(Some(Error::conflict(cause).hint(copy.hint())))
}

/// The version with the last settled commit.
pub(super) async fn observe(context: &Context, table: &Table, sql_name: &str) -> Result<Observed> {
    let catalog = RestCatalog::new(context);
    match catalog.load(table).await {
        Ok(_) => catalog.observed(),
        Err(error) if error.kind() == ErrorKind::NotFound => Err(error.hint(format!(
            "run ALTER TABLE … REFRESH with its new name, or stop its refreshes with ALTER TABLE {sql_name} DETACH CHANGES"
        ))),
        Err(error) => Err(error),
    }
}

/// Version 3 forbids position delete files, and requires a rewrite to preserve row ids.
pub(super) fn check_writable(table: &ExternalTable) -> Result<()> {
    if table.metadata().format_version() == FormatVersion::V3 {
        return Err(Error::not_supported(format!(
            "Iceberg format version 3 for the keyed table '{}'",
            table.name
        ))
        .hint("stop its refreshes with ALTER TABLE … DETACH CHANGES, and create a new table in version 2"));
    }
    table.check_writable()
}

/// Whether the rows may not be those of the stream's offset.
///
/// # Errors
/// Conflict if a rebuild would undo another engine's commit.
pub(super) fn needs_rebuild(table: &ExternalTable, offset: Option<i64>, sql_name: &str) -> Result<bool> {
    let last = LastRefresh::of(table.metadata());
    match last.drift(table.metadata()) {
        Drift::None => Ok(last.offset != offset),
        Drift::Unknown => Ok(true),
        Drift::RowsChanged => Err(Error::conflict(format!(
            "the keyed table '{}' is not refreshed, because another engine has changed its rows or rolled it back",
            table.name
        ))
        .hint(format!("ALTER TABLE {sql_name} REFRESH FULL undoes that change, and resumes the refreshes"))),
    }
}
