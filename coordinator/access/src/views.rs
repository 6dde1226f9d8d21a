//! A view reads with its owner's privileges. Its reader needs SELECT only on the view.

use std::sync::Arc;

use stevedore_bind::legacy;
use stevedore_parser::ast::{ObjectRef, RelationTarget};
use stevedore_parser::view::{ViewQuery, not_in_a_view};
use stevedore_state::accounts::{self, ACCOUNT_ADMIN, Grantee, Identity, Object, Principal, Rights};
use stevedore_state::view::ReadView;
use stevedore_types::Result;

use super::{Authorizer, Needs};
use stevedore_bind::names::{qualified, stream_of_name, view_of_name};
use stevedore_bind::session::handle::StatementHandle;

impl Authorizer {
    /// If the name is a view, returns its query, provided that the view's owner may still run it.
    pub fn query_of_view(
        &self,
        state: &Arc<dyn ReadView>,
        handle: &StatementHandle,
        name: &ObjectRef,
    ) -> Result<Option<ViewQuery>> {
        let Some(view) = view_of_name(&**state, handle, name)? else { return Ok(None) };
        let (database, name) = qualified(handle, name);
        let owner = accounts::owner(&**state, &Object::View(view.id))?;
        let definition = legacy::view_definition(&**state, &view)?;
        let query = self
            .query_of_owner(state, handle, owner, &database, &definition.query)
            .map_err(|error| error.context(format!("view '{database}.{name}'")))?;
        let columns = definition.columns.iter();
        Ok(Some(query.with_columns(
            columns.map(|column| (column.source.as_deref().unwrap_or(&column.name), &*column.name)),
        )))
    }

    /// Parses the text of a view in a database into a query that its owner may run. A view without an owner belongs to the
    /// administrators.
    pub fn query_of_owner(
        &self,
        state: &Arc<dyn ReadView>,
        handle: &StatementHandle,
        owner: Option<Grantee>,
        database: &str,
        text: &str,
    ) -> Result<ViewQuery> {
        let query = ViewQuery::parse(text, database, &handle.facts())?;
        let principal = Principal::Owner(owner.unwrap_or_else(|| Grantee::Role(ACCOUNT_ADMIN.to_owned())));
        let rights = Rights::of(state.clone(), &Identity { principal, ..Identity::default() })?;
        let mut needs = Needs::default();
        needs.relations(&query.relations);
        self.check(&rights, handle).needs(&needs).map_err(|error| {
            if rights.is_unlimited() {
                error
            } else {
                error.context(format!("with the privileges of the view's owner, {}", rights.shown()))
            }
        })?;
        // A statement that reads a stream consumes it, which the reader of a view could not know.
        for relation in &query.relations {
            if let RelationTarget::Table(name) = &relation.target
                && stream_of_name(&**state, handle, name)?.is_some()
            {
                return Err(not_in_a_view(&format!("stream '{name}'")).about(&name.name));
            }
        }
        Ok(query)
    }
}
