//! Restores keyed tables from the checkpoint. One whose rows may not be those of its offset is rebuilt by its next refresh.

use std::collections::HashMap;

use stevedore_raft::seed::Seed;
use stevedore_state::keyed::{self, KeyedDefinition, KeyedOptions, KeyedTable};
use stevedore_state::{external_catalogs, restore};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TableId;
use uuid::Uuid;

use crate::backup::checkpoint::KeyedState;

/// `ids` has the restored tables of the built-in catalog.
pub(super) fn restore(
    seed: &Seed,
    latest: &[KeyedState],
    ids: &HashMap<Uuid, TableId>,
    now_ms: UnixMillis,
    warnings: &mut Vec<String>,
) -> Result<()> {
    let mut detached = keyed::keyed_tables(&seed.view())?;
    for state in latest {
        let name = &state.name;
        if let Some(change_table) = ids.get(&state.change_uuid) {
            for base in &state.base_folders {
                seed.write(&restore::put_base_folder(&seed.view(), now_ms, *change_table, base)?)?;
            }
        }
        let Some(keyed) = with_restored_ids(seed, state, ids)? else {
            warnings.push(format!(
                "table '{name}': no longer refreshed, because it or its change table was not restored; create it again"
            ));
            continue;
        };
        if keyed.options != state.keyed.options {
            warnings.push(format!(
                "table '{name}': its ERROR_INTEGRATION changed after the backup; set it again"
            ));
        }
        let table = keyed::record(&seed.view(), keyed.table)?;
        let is_unchanged = !table.is_external() && (table.snapshot_id, table.schema_id) == state.version;
        seed.write(&restore::put_keyed(
            &seed.view(),
            now_ms,
            &keyed,
            state.offset.filter(|_| is_unchanged),
        )?)?;
        detached.retain(|other| other.table != keyed.table);
    }
    detached.iter().try_for_each(|keyed| seed.write(&restore::detach_keyed(&seed.view(), now_ms, keyed)?))
}

/// A warning for each keyed table of the warehouse that the checkpoint lacks.
pub(super) fn without_definitions(tables: &[(Uuid, String)], latest: &[KeyedState]) -> Vec<String> {
    let lost = tables.iter().filter(|(uuid, _)| latest.iter().all(|state| state.uuid != *uuid));
    lost.map(|(_, name)| {
        format!(
            "table '{name}': no longer refreshed, because no backup or checkpoint has its definition; run CREATE OR REPLACE \
             TABLE … FROM CHANGES"
        )
    })
    .collect()
}

/// Integrations, and who may use them, are as in the backup.
fn with_restored_ids(
    seed: &Seed,
    state: &KeyedState,
    ids: &HashMap<Uuid, TableId>,
) -> Result<Option<KeyedTable>> {
    let linked = external_catalogs::link_by_uuid(&seed.view(), state.uuid)?.map(|link| link.table);
    let Some(table) = ids.get(&state.uuid).copied().or(linked) else { return Ok(None) };
    let (definition, error_integration) =
        match (keyed::keyed_table(&seed.view(), table)?, ids.get(&state.change_uuid)) {
            (Some(known), _) => (known.definition, known.options.error_integration),
            (None, Some(id)) => {
                (KeyedDefinition { change_table: *id, ..state.keyed.definition.clone() }, None)
            }
            (None, None) => return Ok(None),
        };
    let options = KeyedOptions { error_integration, ..state.keyed.options.clone() };
    Ok(Some(KeyedTable { table, definition, options, ..state.keyed }))
}
