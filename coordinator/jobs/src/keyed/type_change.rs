//! What a MODIFY COLUMN that rewrites a table must do for its keyed tables.

use iceberg::spec::TableMetadata;
use stevedore_state::keyed;
use stevedore_tables::committer::{Following, Retyping};
use stevedore_tables::context::Context;
use stevedore_types::ids::TableId;
use stevedore_types::{Error, Result};

use super::catch_up::refresh_or_fail;
use super::field_ids::with_current_ids;
use super::guards::check_new_version;
use super::refresher::refresh;
use super::{conversion, external};

/// Checks that the keyed tables of any table can follow it from `base` to `new`.
pub async fn check_followers(
    context: &Context,
    table: TableId,
    base: &TableMetadata,
    new: &TableMetadata,
) -> Result<()> {
    let followers = keyed::keyed_tables_of(&*context.replica.local(), table)?;
    if followers.is_empty() {
        return Ok(());
    }
    check_new_version(&*context.replica.local(), table, base, new)?;
    let in_follower = |error: Error| error.context("a keyed table of this table");
    for follower in followers {
        let record = keyed::record(&*context.replica.local(), follower.table)?;
        if record.is_external() {
            // While its catalog is unreachable, only its refreshes should wait.
            if let Ok(observed) = external::observe(context, &record, &record.name).await {
                let definition = with_current_ids(&follower.definition, new);
                Following::of(new, observed.table.metadata(), &definition, Retyping::Rebuilt)
                    .map_err(in_follower)?;
            }
            continue;
        }
        let metadata = context.committer.load(&record.metadata_location).await?;
        conversion::plan(context, record.id, &metadata, new).map_err(in_follower)?;
    }
    Ok(())
}

/// Applies the pending changes, so that no keyed table has an old value that the new type cannot hold.
pub async fn refresh_followers(context: &Context, table: TableId) -> Result<()> {
    let followers = keyed::keyed_tables_of(&*context.replica.local(), table)?;
    for follower in followers {
        // It is rebuilt, and converts no values itself.
        if keyed::record(&*context.replica.local(), follower.table)?.is_external() {
            continue;
        }
        // The user may not be allowed to see the keyed table, or its error.
        if refresh(context, follower.table, false).await.is_err() {
            return Err(Error::conflict(
                "a keyed table of this table must be current first, but its refresh fails",
            )
            .hint("system.keyed_tables shows the error"));
        }
    }
    Ok(())
}

/// Gives a keyed table the columns of its change table before it gets a layout, because the columns of a layout cannot be
/// converted. Does nothing for other tables.
pub async fn follow_before_layout(context: &Context, table: TableId) -> Result<()> {
    let view = context.replica.read().await?;
    let Some(keyed) = keyed::keyed_table(&*view, table)? else { return Ok(()) };
    let changes = keyed::record(&*view, keyed.definition.change_table)?;
    if keyed.followed_schema_id == changes.schema_id {
        return Ok(());
    }
    let Err(error) = refresh_or_fail(context, &keyed).await else { return Ok(()) };
    let record = keyed::record(&*context.replica.read().await?, table)?;
    let metadata = context.committer.load(&record.metadata_location).await?;
    let changes = context.committer.load(&changes.metadata_location).await?;
    if Following::conversions(&changes, &metadata)?.is_empty() {
        return Ok(());
    }
    Err(error.context("the keyed table must first get the new column types of its change table"))
}
