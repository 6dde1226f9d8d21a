//! Translates the field ids in the definition of a keyed table.
//!
//! A conversion gives a column of the change table a new id. Definitions keep the old one, so that they stay comparable with each
//! other and with the seal of CHANGE_RETENTION.

use iceberg::spec::TableMetadata;
use stevedore_iceberg::converted_fields::current_id;
use stevedore_state::keyed::{self, KeyedDefinition};
use stevedore_state::view::ReadView;
use stevedore_tables::committer::seals::Seals;
use stevedore_types::Result;

use super::condition::with_current_names;

/// The definition with the ids that its columns have in this version of the change table.
pub(super) fn with_current_ids(definition: &KeyedDefinition, changes: &TableMetadata) -> KeyedDefinition {
    renumbered(definition, |id| current_id(changes, id))
}

/// A new definition with the ids that other definitions or the seal have for its columns, and with their form of its DELETE WHEN.
pub(super) fn with_known_ids(
    view: &dyn ReadView,
    definition: &KeyedDefinition,
    changes: &TableMetadata,
) -> Result<KeyedDefinition> {
    let mut known: Vec<i32> = Seals::of(changes)?.fields().collect();
    let mut definition = definition.clone();
    for other in keyed::keyed_tables_of(view, definition.change_table)? {
        known.extend(other.definition.fields());
        if let (Some(own), Some(others)) = (&mut definition.delete_when, other.definition.delete_when)
            && own.sql != others.sql
            && own.sql == with_current_names(&others, changes).sql
        {
            *own = others;
        }
    }
    let known_id = |id: i32| known.iter().copied().find(|old| current_id(changes, *old) == id).unwrap_or(id);
    Ok(renumbered(&definition, known_id))
}

fn renumbered(definition: &KeyedDefinition, new_id: impl Fn(i32) -> i32) -> KeyedDefinition {
    let mut new = definition.clone();
    let tested = new.delete_when.iter_mut().flat_map(|condition| &mut condition.fields);
    for id in new
        .key
        .iter_mut()
        .chain(&mut new.sequence)
        .chain(&mut new.partition)
        .chain(tested)
        .chain(&mut new.resync_by)
        .chain(&mut new.resync_scope)
    {
        *id = new_id(*id);
    }
    new
}
