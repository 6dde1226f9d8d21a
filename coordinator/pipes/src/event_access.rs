//! Whether a pipe may receive events now. They reveal the names of files without any request to the store.

use std::sync::Arc;

use stevedore_parser::ast::{ConnectionRef, LocationRef, Statement};
use stevedore_parser::session::Session;
use stevedore_parser::variables::Variables;
use stevedore_state::accounts::sponsors::{self, Access, ReferenceKind};
use stevedore_state::accounts::{self, Identity, Object, Rights};
use stevedore_state::pipes::Pipe;
use stevedore_state::view::ReadView;
use stevedore_tables::stores::Stores;
use stevedore_types::Result;
use stevedore_types::privilege::Privilege;
use stevedore_types::storage_type::StorageType;

/// An error, such as a dropped stage or a disabled owner, also means that it may not.
pub(crate) fn may_receive(
    view: &Arc<dyn ReadView>,
    stores: &Stores,
    pipe: &Pipe,
    integration: &str,
) -> Result<bool> {
    let owner = Identity::of_owner(accounts::owner(&**view, &Object::Pipe(pipe.id))?);
    let rights = Rights::of(view.clone(), &owner)?;
    if rights.is_unlimited() {
        return Ok(true);
    }
    let events = Access::Events(integration.to_owned());
    Ok(sponsors::is_allowed(&**view, &ReferenceKind::PipeEvents.of(&pipe.name), &events)?
        && may_read_scope(&rights, stores, pipe)?)
}

fn may_read_scope(rights: &Rights, stores: &Stores, pipe: &Pipe) -> Result<bool> {
    let (view, allows_ambient) = (&**rights.view(), stores.allows_ambient_credentials());
    let session =
        Session { user: &pipe.user, database: &pipe.definition.database, catalog: "", version: None };
    // Only the location matters here. Without the marker, some SQL of 0.3.0 no longer parses.
    let sql = stevedore_parser::legacy::mark(&pipe.definition.statement);
    let statement = stevedore_parser::parse_in(&sql, &Variables::new(), &session)?;
    let Statement::CopyIntoTable(copy) = statement else { return Ok(false) };
    if let LocationRef::Uri { connection, .. } = copy.location() {
        let wants_identity = match connection {
            Some(ConnectionRef::Named { name, .. }) => {
                return Access::Connection(name.clone()).is_held_by(rights);
            }
            Some(ConnectionRef::Inline(options)) => options.wants_machine_identity(),
            None => pipe.scope.store.kind == StorageType::S3.as_str(),
        };
        return Ok(!(wants_identity && allows_ambient) || rights.may(Privilege::Read, &Object::Everything)?);
    }
    let (plan, Some(stage)) = stores.plan(view, &pipe.user, copy.location(), None, None)? else {
        return Ok(false);
    };
    sponsors::require_for_stage(rights, &stage, Privilege::Read, allows_ambient)?;
    // A stalled pipe keeps its scope, also when its stage has been replaced.
    let source = stores.resolve(view, &plan)?;
    let is_current = source.identity == pipe.scope.store && source.prefix == pipe.scope.prefix;
    Ok(is_current && rights.may(Privilege::Read, &Object::Stage(stage.id))?)
}
