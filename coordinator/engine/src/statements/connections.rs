//! CREATE and ALTER CONNECTION.

use stevedore_access::{Needs, On};
use stevedore_bind::execution::Execution;
use stevedore_bind::names::mode_flags;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_parser::ast::{AlterConnection, CreateMode};
use stevedore_parser::connection::StoreOptions;
use stevedore_state::catalog;
use stevedore_state::command::Command;
use stevedore_state::sealing::connection_owner;
use stevedore_types::Result;
use stevedore_types::privilege::Privilege;

use crate::core::Engine;

impl Engine {
    pub(crate) fn bind_connection(
        &self,
        name: String,
        mode: CreateMode,
        options: StoreOptions,
    ) -> Result<Command> {
        let (if_not_exists, or_replace) = mode_flags(mode);
        let secrets = self.stores.seal_all(&connection_owner(&name), &options.secrets)?;
        Ok(Command::CreateConnection {
            storage_type: options.kind.as_str().to_owned(),
            name,
            params: options.params,
            secrets,
            if_not_exists,
            or_replace,
        })
    }

    pub(crate) async fn alter_connection(
        &self,
        handle: &StatementHandle,
        alter: AlterConnection,
    ) -> Result<Execution> {
        let view = self.replica.read().await?;
        if alter.if_exists && catalog::connection(&*view, &alter.name)?.is_none() {
            return Ok(Execution::nothing());
        }
        let current = catalog::require_connection(&*view, &alter.name)?;
        let owner = connection_owner(&current.name);
        let options = self.stores.open_connection(&current)?.altered(alter.set, &alter.unset)?;
        // Owning a connection does not include the right to use the machine's identity.
        if options.wants_machine_identity() && self.stores.allows_ambient_credentials() {
            let mut needs = Needs::default();
            needs.on(Privilege::CreateConnection, On::Everything);
            self.access.require(handle, &needs, &mut Entry::default()).await?;
        }
        let command = Command::AlterConnection {
            name: alter.name,
            id: current.id,
            version: current.version,
            secrets: self.stores.seal_all(&owner, &options.secrets)?,
            params: options.params,
        };
        self.proposer.command(handle, command).await
    }
}
