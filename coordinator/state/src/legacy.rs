//! Remembers the objects that 0.3.0 or an earlier version created, because 0.4.0 changed the meaning of some SQL.
//!
//! When the state passes [`CHANGED_AT_LEVEL`], a copy of each definition is recorded.
//! A cluster that 0.4.0 raised has no copies: its objects already run with the new meaning.

use serde::de::DeserializeOwned;
use stevedore_types::Result;

use crate::accounts::Object;
use crate::keys;
use crate::view::ReadView;

/// The feature level of 0.4.0.
pub(crate) const CHANGED_AT_LEVEL: u32 = 3;

/// The recorded copy: a `Pipe`, a `TaskDefinition`, a `ViewDefinition`, or `()` for a table.
pub fn recorded<T: DeserializeOwned>(view: &dyn ReadView, object: &Object) -> Result<Option<T>> {
    keys::read(view, &keys::legacy(object))
}
