//! SHOW CREATE of everything but tables.

use stevedore_bind::columns::statements::show_create_columns;
use stevedore_bind::columns::system::is_virtual_database;
use stevedore_bind::execution::Execution;
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_definitions::{Definition, Target};
use stevedore_parser::ast::{ObjectKind, ObjectRef};
use stevedore_state::accounts::{BUILT_IN_ROLES, Object, Rights};
use stevedore_state::external_catalogs;
use stevedore_types::file_format::FormatKind;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result, quote};

use super::Listings;

impl Listings {
    pub(crate) async fn show_create(
        &self,
        handle: &StatementHandle,
        kind: ObjectKind,
        name: ObjectRef,
    ) -> Result<Execution> {
        let rights = self.access.rights(&handle.who).await?;
        let (view, mut target) = (&**rights.view(), Target::new(kind, name, &handle.database));
        if kind == ObjectKind::Token {
            target.name.database.get_or_insert_with(|| handle.user.clone());
        }
        check_shown(&rights, &target)?;
        let mut row = vec![Value::from(target.name.name.as_str())];
        if kind == ObjectKind::Database
            && let Some((catalog, database)) = external_catalogs::split(view, &target.name.name)?
        {
            self.tables.require_external_database(&catalog.name, database).await?;
            row.push(
                format!("CREATE DATABASE {}", quote::qualified([catalog.name.as_str(), database])).into(),
            );
        } else {
            let stored = target.require(view)?;
            row.push(Definition::of(view, &target, &stored)?.to_string().into());
            row.extend(stored.default_database().map(Value::from));
        }
        Execution::rows(show_create_columns(kind), &[row])
    }
}

/// Accounts are visible as in SHOW USERS and SHOW ROLES. Authorization has checked the other kinds.
fn check_shown(rights: &Rights, target: &Target) -> Result<()> {
    let name = target.name.name.as_str();
    let may = |privilege| rights.may(privilege, &Object::Everything);
    let built_in = |what: &str| {
        Err(Error::invalid(format!(
            "{what} is built in and has no CREATE {} statement",
            target.kind.keyword()
        )))
    };
    match target.kind {
        ObjectKind::Stage if name == "~" => built_in("the user stage @~"),
        ObjectKind::Database if is_virtual_database(name) => built_in(&target.to_string()),
        ObjectKind::FileFormat if FormatKind::is_reserved_name(name) => built_in(&target.to_string()),
        ObjectKind::Role if BUILT_IN_ROLES.contains(&name) => built_in(&target.to_string()),
        ObjectKind::Role if !(rights.has_role(name) || may(Privilege::Grant)?) => Err(target.missing()),
        ObjectKind::User
            if !(name == rights.name() || may(Privilege::Grant)? || may(Privilege::CreateUser)?) =>
        {
            Err(target.missing())
        }
        _ => Ok(()),
    }
}
