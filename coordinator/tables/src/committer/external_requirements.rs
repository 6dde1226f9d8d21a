//! Checks the requirements of another engine's commit. Clients and their tests match on the wording of Iceberg's Java library.

use std::fmt::Display;

use iceberg::spec::{MAIN_BRANCH, TableMetadata};
use iceberg::{TableRequirement as Requirement, TableUpdate as Update};
use stevedore_types::{Error, Result};

use super::refs::refs_of;

/// `last_reserved` is the highest field id that a load has reserved. The catalog reports it as assigned.
pub(super) fn check(requirement: &Requirement, base: &TableMetadata, last_reserved: i32) -> Result<()> {
    let failure = match *requirement {
        Requirement::NotExist => None,
        Requirement::UuidMatch { uuid } => {
            (uuid != base.uuid()).then(|| format!("UUID does not match: expected {uuid} != {}", base.uuid()))
        }
        Requirement::RefSnapshotIdMatch { ref r#ref, snapshot_id } => moved(base, r#ref, snapshot_id),
        Requirement::LastAssignedFieldIdMatch { last_assigned_field_id: id } => {
            changed("last assigned field id", id, base.last_column_id().max(last_reserved))
                .filter(|_| id != base.last_column_id())
        }
        Requirement::CurrentSchemaIdMatch { current_schema_id: id } => {
            changed("current schema", id, base.current_schema_id())
        }
        Requirement::LastAssignedPartitionIdMatch { last_assigned_partition_id: id } => {
            changed("last assigned partition id", id, base.last_partition_id())
        }
        Requirement::DefaultSpecIdMatch { default_spec_id: id } => {
            changed("default partition spec", id, base.default_partition_spec_id())
        }
        Requirement::DefaultSortOrderIdMatch { default_sort_order_id: id } => {
            changed("default sort order", id, base.default_sort_order_id())
        }
    };
    failure.map_or(Ok(()), |failure| Err(Error::conflict(format!("Requirement failed: {failure}"))))
}

fn changed<T: PartialEq + Display>(what: &str, expected: T, found: T) -> Option<String> {
    (expected != found).then(|| format!("{what} changed: expected id {expected} != {found}"))
}

fn moved(base: &TableMetadata, name: &str, expected: Option<i64>) -> Option<String> {
    let is_tag = || refs_of(base).is_ok_and(|refs| refs.get(name).is_some_and(|own| !own.is_branch()));
    let kind = || if name != MAIN_BRANCH && is_tag() { "tag" } else { "branch" };
    match (expected, base.snapshot_for_ref(name).map(|snapshot| snapshot.snapshot_id())) {
        (None, Some(_)) => Some(format!("{} {name} was created concurrently", kind())),
        (Some(id), None) => Some(format!("branch or tag {name} is missing, expected {id}")),
        (Some(id), Some(found)) if id != found => changed(&format!("{} {name} has", kind()), id, found),
        _ => None,
    }
}

/// Whether a requirement may have held until this very update was applied. It then fails for a repeated request.
pub(super) fn is_outdated_by(requirement: &Requirement, update: &Update, base: &TableMetadata) -> bool {
    match (requirement, update) {
        (
            Requirement::RefSnapshotIdMatch { r#ref, snapshot_id },
            Update::SetSnapshotRef { ref_name, .. } | Update::RemoveSnapshotRef { ref_name },
        ) => r#ref == ref_name && snapshot_id.is_none_or(|id| base.snapshot_by_id(id).is_some()),
        (
            Requirement::LastAssignedFieldIdMatch { last_assigned_field_id: id },
            Update::AddSchema { schema },
        ) => *id < schema.highest_field_id(),
        (Requirement::CurrentSchemaIdMatch { current_schema_id: id }, Update::SetCurrentSchema { .. }) => {
            base.schema_by_id(*id).is_some()
        }
        (
            Requirement::LastAssignedPartitionIdMatch { last_assigned_partition_id: id },
            Update::AddSpec { .. },
        ) => *id < base.last_partition_id(),
        (Requirement::DefaultSpecIdMatch { default_spec_id: id }, Update::SetDefaultSpec { .. }) => {
            base.partition_spec_by_id(*id).is_some()
        }
        (
            Requirement::DefaultSortOrderIdMatch { default_sort_order_id: id },
            Update::SetDefaultSortOrder { .. },
        ) => base.sort_order_by_id(*id).is_some(),
        _ => false,
    }
}
