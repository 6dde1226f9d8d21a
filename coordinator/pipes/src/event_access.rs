//! Whether a pipe may receive events now. They reveal the names of files without any request to the store.

use std::sync::Arc;

use stevedore_parser::ast::{ConnectionRef, CopyInto, LocationRef, Statement};
use stevedore_parser::session::Session;
use stevedore_parser::variables::Variables;
use stevedore_state::accounts::sponsors::{self, Access, ReferenceKind};
use stevedore_state::accounts::{self, Identity, Object, Rights};
use stevedore_state::pipes::Pipe;
use stevedore_state::view::ReadView;
use stevedore_tables::stores::{ResolvedSource, Stores};
use stevedore_types::Result;
use stevedore_types::privilege::Privilege;
use stevedore_types::store_kind::StoreKind;

pub(crate) enum EventAccess {
    Denied,
    Granted,
    /// The owner of a stage can point it at any bucket, so its store must confirm the access.
    IfStoreAllows(Box<ResolvedSource>),
}

impl EventAccess {
    fn granted_if(condition: bool) -> Self {
        if condition { Self::Granted } else { Self::Denied }
    }
}

/// An error, such as a dropped stage or a disabled owner, also means that access is denied.
pub(crate) fn event_access(
    view: &Arc<dyn ReadView>,
    stores: &Stores,
    pipe: &Pipe,
    integration: &str,
) -> Result<EventAccess> {
    let owner = Identity::of_owner(accounts::owner(&**view, &Object::Pipe(pipe.id))?);
    let rights = Rights::of(view.clone(), &owner)?;
    if rights.is_unlimited() {
        return Ok(EventAccess::Granted);
    }
    let events = Access::Events(integration.to_owned());
    if !sponsors::is_allowed(&**view, &ReferenceKind::PipeEvents.of(&pipe.name), &events)? {
        return Ok(EventAccess::Denied);
    }
    scope_access(&rights, stores, pipe)
}

fn copy_of(pipe: &Pipe) -> Result<Option<CopyInto>> {
    let session =
        Session { user: &pipe.user, database: &pipe.definition.database, catalog: "", version: None };
    // The events of a suspended pipe are kept, and only the location matters here.
    let sql = pipe.definition.statement.replace(stevedore_parser::legacy::MARKER, "");
    match stevedore_parser::parse_in(&sql, &Variables::new(), &session)? {
        Statement::CopyIntoTable(copy) => Ok(Some(CopyInto::clone(&copy))),
        _ => Ok(None),
    }
}

/// The location that a pipe reads, without a check of privileges. `None` if its stage has been replaced since it was bound.
pub(crate) fn source_of(view: &dyn ReadView, stores: &Stores, pipe: &Pipe) -> Result<Option<ResolvedSource>> {
    let Some(copy) = copy_of(pipe)? else { return Ok(None) };
    let (plan, _) = stores.plan(view, &pipe.user, copy.location(), None, None)?;
    let source = stores.resolve(view, &plan)?;
    Ok((source.identity == pipe.scope.store).then_some(source))
}

fn scope_access(rights: &Rights, stores: &Stores, pipe: &Pipe) -> Result<EventAccess> {
    let (view, allows_ambient) = (&**rights.view(), stores.allows_ambient_credentials());
    let Some(copy) = copy_of(pipe)? else { return Ok(EventAccess::Denied) };
    if let LocationRef::Uri { connection, .. } = copy.location() {
        let wants_identity = match connection {
            Some(ConnectionRef::Named { name, .. }) => {
                return Access::Connection(name.clone()).is_held_by(rights).map(EventAccess::granted_if);
            }
            Some(ConnectionRef::Inline(options)) => options.wants_machine_identity(),
            None => pipe.scope.store.kind == StoreKind::S3.as_str(),
        };
        let may_read =
            !(wants_identity && allows_ambient) || rights.may(Privilege::Read, &Object::Everything)?;
        return Ok(EventAccess::granted_if(may_read));
    }
    let (plan, Some(stage)) = stores.plan(view, &pipe.user, copy.location(), None, None)? else {
        return Ok(EventAccess::Denied);
    };
    sponsors::require_for_stage(rights, &stage, Privilege::Read, allows_ambient)?;
    // A stalled pipe keeps its scope, also when its stage has been replaced.
    let source = stores.resolve(view, &plan)?;
    let is_current = source.identity == pipe.scope.store && source.prefix == pipe.scope.prefix;
    if !is_current || !rights.may(Privilege::Read, &Object::Stage(stage.id))? {
        return Ok(EventAccess::Denied);
    }
    Ok(EventAccess::IfStoreAllows(Box::new(source)))
}
