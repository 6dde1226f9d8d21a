//! DROP TABLE, in the cluster's own catalog and in external ones.

use stevedore_bind::execution::Execution;
use stevedore_bind::external::external_name;
use stevedore_bind::names::qualified;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::keyed::stop_refreshes;
use stevedore_parser::ast::ObjectRef;
use stevedore_state::keyed::{self, KeyedCommand, KeyedTable};
use stevedore_state::view::ReadView;
use stevedore_state::{Command, external_catalogs, jobs};
use stevedore_tables::external::ExternalTable;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::{Error, ErrorKind, Result};

use super::keyed::KeyedStatements;
use crate::core::Engine;

pub(crate) async fn run(
    engine: &Engine,
    handle: &StatementHandle,
    table: &ObjectRef,
    if_exists: bool,
) -> Result<Execution> {
    if external_name(&*engine.replica.local(), handle, table)?.is_none() {
        let (database, name) = qualified(handle, table);
        return engine.proposer.command(handle, Command::DropTable { database, name, if_exists }).await;
    }
    let found = engine.tables.external_table(&*engine.replica.read().await?, handle, table).await;
    match found {
        Ok(Some(external)) => drop_external(engine, handle, &external).await,
        Ok(None) => Err(Error::conflict(format!("the catalog of table '{table}' was dropped"))),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            // Another engine or an interrupted DROP TABLE may have left the definition of a keyed table.
            match (KeyedStatements { engine, handle }).last_known_as(table).await? {
                Some(keyed) => {
                    let _lock = stop_refreshes(&engine.context(), &keyed).await?;
                    detach(engine, handle, &keyed).await
                }
                None if if_exists => Ok(Execution::nothing()),
                None => Err(error),
            }
        }
        Err(error) => Err(error),
    }
}

/// The definition of a keyed table goes last, so that its refreshes continue if the catalog refuses.
async fn drop_external(
    engine: &Engine,
    handle: &StatementHandle,
    table: &ExternalTable,
) -> Result<Execution> {
    let keyed = idle_keyed_table(&*engine.replica.read().await?, table)?;
    let _lock = match &keyed {
        Some(keyed) => Some(stop_refreshes(&engine.context(), keyed).await?),
        None => None,
    };
    table.drop_from_catalog().await?;
    if let Some(keyed) = &keyed {
        detach(engine, handle, keyed).await?;
    }
    let text = match table.drop_purges() {
        true => "the catalog deletes the files of the dropped table".to_owned(),
        false => format!(
            "the files of the dropped table stay in '{}' until you or the catalog's owner delete them",
            table.location()
        ),
    };
    engine.workers.put_notes(handle.id, &handle.user, vec![Note::new(Code::DROPPED_FILES, text)]);
    Ok(Execution::nothing())
}

/// The table's definition, if it is keyed.
///
/// # Errors
/// Conflict if dropping the table could leave a job in doubt. A refresh that is not in doubt can be awaited.
fn idle_keyed_table(view: &dyn ReadView, table: &ExternalTable) -> Result<Option<KeyedTable>> {
    let Some(link) = external_catalogs::link_by_uuid(view, table.metadata().uuid())? else { return Ok(None) };
    let keyed = keyed::keyed_table(view, link.table)?;
    let is_in_doubt = link.open.is_some_and(|open| open.doubt.is_some());
    match jobs::live_jobs_of_table(view, link.table)?.first() {
        Some(job) if keyed.is_none() || is_in_doubt => {
            Err(Error::conflict(format!("table '{}' cannot be dropped while job {job} writes to it", table.name))
                .hint("pause its pipes, and wait for the job or end it with KILL; one that is in doubt needs RESOLVE JOB"))
        }
        _ => Ok(keyed),
    }
}

async fn detach(engine: &Engine, handle: &StatementHandle, keyed: &KeyedTable) -> Result<Execution> {
    engine.proposer.command(handle, Command::Keyed(KeyedCommand::Detach { table: keyed.table })).await
}
