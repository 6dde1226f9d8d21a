//! Resolves the name of a keyed table to its change table, in the statements that are about loaded files.
//!
//! This precedes authorization, so privileges are checked on the table that is read or changed.

use stevedore_cluster::replica::Replica;
use stevedore_parser::ast::{CreateTable, ObjectRef, Statement};
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::keyed::{self, KeyedTable};
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, external_catalogs};
use stevedore_tables::committer::options::is_load_option;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};

use crate::names::qualified;
use crate::session::handle::StatementHandle;

/// What the name of a keyed table stands for.
pub struct ChangeTable {
    pub keyed: KeyedTable,
    /// With its database.
    pub name: ObjectRef,
}

impl ChangeTable {
    /// Returns `None` unless `name` is a keyed table that the user can see.
    ///
    /// # Errors
    /// Permission denied if the user lacks `privilege` on the change table; conflict if that was dropped.
    pub fn find(
        rights: &Rights,
        handle: &StatementHandle,
        name: &ObjectRef,
        privilege: Privilege,
    ) -> Result<Option<Self>> {
        let Some(keyed) = visible_keyed_table(rights, handle, name)? else { return Ok(None) };
        let view = &**rights.view();
        let changes = keyed::record(view, keyed.definition.change_table)?;
        let database = catalog::databases(view)?.into_iter().find(|database| database.id == changes.database);
        // Another table may have taken the name of a dropped one.
        let Some(database) = database.filter(|_| changes.dropped_on_ms.is_none()) else {
            return Err(Error::conflict(format!("the change table of '{name}' was dropped"))
                .hint(format!("UNDROP TABLE {}", keyed::sql_name(view, changes.id)?)));
        };
        let name = ObjectRef { database: Some(database.name), name: changes.name };
        // Authorization would report a table that the user cannot see as missing.
        if !rights.may(privilege, &Object::Table(changes.id))? {
            let user = rights.shown();
            return Err(Error::denied(format!("{user} has no {privilege} on the change table '{name}'"))
                .hint(format!(
                    "its owner or an administrator can run GRANT {privilege} ON TABLE {} TO ROLE …",
                    name.in_sql()
                )));
        }
        Ok(Some(Self { keyed, name }))
    }
}

fn visible_keyed_table(
    rights: &Rights,
    handle: &StatementHandle,
    name: &ObjectRef,
) -> Result<Option<KeyedTable>> {
    let view = &**rights.view();
    let (database, table) = qualified(handle, name);
    let Some((external, database)) = external_catalogs::split(view, &database)? else {
        return match catalog::table(view, &database, &table)? {
            Some(found) if rights.sees(&Object::Table(found.id))? => keyed::keyed_table(view, found.id),
            _ => Ok(None),
        };
    };
    if !rights.sees(&external.object(Some(database), Some(table.as_str())))? {
        return Ok(None);
    }
    for keyed in keyed::keyed_tables(view)? {
        if let Some(link) = external_catalogs::link(view, keyed.table)?
            && link.name.catalog == external.name
            && link.name.database == database
            && link.name.table == table
        {
            return Ok(Some(keyed));
        }
    }
    Ok(None)
}

/// Whether [`redirect`] can apply to a statement.
pub fn can_redirect(statement: &Statement) -> bool {
    match statement {
        Statement::Verify { .. } | Statement::Revert(_) | Statement::RevertDeliveries(..) => true,
        Statement::AlterTableSetOptions { options, .. } => {
            !options.is_empty() && options.iter().all(|(name, _)| is_load_option(name))
        }
        _ => false,
    }
}

/// Replaces the name of a keyed table with that of its change table.
pub fn redirect(
    rights: &Rights,
    handle: &StatementHandle,
    statement: &mut Statement,
) -> Result<Option<ChangeTable>> {
    if !can_redirect(statement) {
        return Ok(None);
    }
    let (name, privilege, options) = match statement {
        Statement::Verify { table, .. } => (table, Privilege::Select, Vec::new()),
        Statement::Revert(revert) | Statement::RevertDeliveries(revert, _) => {
            (&mut revert.table, Privilege::Delete, Vec::new())
        }
        Statement::AlterTableSetOptions { table, options, .. } => (table, Privilege::Alter, options.clone()),
        _ => return Ok(None),
    };
    let Some(changes) = ChangeTable::find(rights, handle, name, privilege)? else { return Ok(None) };
    // An option that the keyed table's definition states must change there too.
    let stated = keyed::record(&**rights.view(), changes.keyed.table)?.options;
    if options.iter().any(|(option, _)| stated.contains_key(option)) {
        return Ok(None);
    }
    name.clone_from(&changes.name);
    Ok(Some(changes))
}

/// Prepares any statement for authorization.
pub async fn resolve(replica: &Replica, handle: &StatementHandle, statement: &mut Statement) -> Result<()> {
    if can_redirect(statement) {
        let rights = Rights::of(handle.state(replica).await?, &handle.who)?;
        redirect(&rights, handle, statement)?;
    } else if let Statement::CreateOrAlter { create, .. } = statement
        && let Statement::CreateTable(create) = &mut **create
    {
        let view = handle.state(replica).await?;
        keep_options_of_keyed_tables(&*view, handle, create)?;
    }
    Ok(())
}

/// Otherwise a script that defines both tables would unset and set these options each time it runs.
fn keep_options_of_keyed_tables(
    view: &dyn ReadView,
    handle: &StatementHandle,
    create: &mut CreateTable,
) -> Result<()> {
    let (database, name) = qualified(handle, &create.table);
    let Some(changes) = catalog::table(view, &database, &name)? else { return Ok(()) };
    for keyed in keyed::keyed_tables_of(view, changes.id)? {
        for (option, value) in keyed::record(view, keyed.table)?.options {
            let is_stated = create.options.iter().any(|(stated, _)| *stated == option);
            if is_load_option(&option) && !is_stated && changes.options.get(&option) == Some(&value) {
                create.options.push((option, value));
            }
        }
    }
    Ok(())
}
