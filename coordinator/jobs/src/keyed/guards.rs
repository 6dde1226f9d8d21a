//! What a keyed table needs of its change table and its owner. Statements that would break this are refused, and each refresh
//! checks it again.

use std::sync::Arc;

use iceberg::spec::TableMetadata;
use stevedore_iceberg::converted_fields::current_id;
use stevedore_state::accounts::{Grantee, Identity, Object, Requester, Rights};
use stevedore_state::keyed::{self, KeyedDefinition, KeyedOptions, KeyedTable};
use stevedore_state::view::ReadView;
use stevedore_tables::committer::constraints::effective_schema;
use stevedore_tables::committer::{ExternalPlan, PendingCommit};
use stevedore_types::file_format::{ChangeFormat, FileFormat};
use stevedore_types::ids::TableId;
use stevedore_types::privilege::Privilege;
use stevedore_types::schema::aliases::Aliases;
use stevedore_types::schema::evolution::extends_to;
use stevedore_types::schema::{CHANGE_COLUMNS, Column, SOURCE_COLUMNS, TableSchema, special_names};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result, quote};

use super::field_ids::with_current_ids;

const REDEFINE_HINT: &str = "system.keyed_tables lists the keyed table; first define it without the column, with CREATE OR REPLACE TABLE";

fn by_id(schema: &TableSchema, id: i32) -> Option<&Column> {
    schema.columns.iter().find(|column| column.id == id)
}

pub(super) fn check_columns(definition: &KeyedDefinition, changes: &TableSchema) -> Result<()> {
    let origin = definition.follows_all_rows().then_some(special_names::ORIGIN);
    let mut reserved = CHANGE_COLUMNS.into_iter().chain(SOURCE_COLUMNS).chain(origin);
    if let Some(Column { name, .. }) = reserved.find_map(|name| changes.column(name)) {
        let error = Error::invalid(format!("a change table cannot have a column named '{name}'"));
        return Err(error.about(name).hint("give the column another name"));
    }
    if definition.fields().any(|id| by_id(changes, id).is_none()) {
        return Err(Error::invalid(
            "the change table has lost a column that the keyed table's definition uses",
        )
        .hint("define the keyed table again with CREATE OR REPLACE TABLE … FROM CHANGES"));
    }
    for (role, ids) in [
        ("key", &definition.key[..]),
        ("sequence", &definition.sequence),
        ("FOR EACH", definition.resync_scope.as_slice()),
    ] {
        ids.iter()
            .filter_map(|id| by_id(changes, *id))
            .try_for_each(|column| check_comparable(role, column))?;
    }
    resync_columns(definition, changes).map(drop)
}

/// The RESYNC BY column, and the sequence column that it is compared with.
pub(super) fn resync_columns<'a>(
    definition: &KeyedDefinition,
    changes: &'a TableSchema,
) -> Result<Option<[&'a Column; 2]>> {
    let Some(resync) = definition.resync_by.and_then(|id| by_id(changes, id)) else { return Ok(None) };
    let Some(sequence) = definition.sequence.first().and_then(|id| by_id(changes, *id)) else {
        return Err(
            Error::invalid("RESYNC BY needs SEQUENCE BY").hint("name the column that orders the changes")
        );
    };
    let is_exact_number = |ty: &SqlType| ty.is_integer() || matches!(ty, SqlType::Decimal(..));
    let are_comparable = match &sequence.ty {
        SqlType::String | SqlType::Date | SqlType::Timestamp => resync.ty == sequence.ty,
        other => is_exact_number(other) && is_exact_number(&resync.ty),
    };
    if !are_comparable {
        let message = format!(
            "the RESYNC BY column '{}' ({}) cannot be compared with the sequence column '{}' ({})",
            resync.name, resync.ty, sequence.name, sequence.ty
        );
        return Err(Error::invalid(message)
            .about(&resync.name)
            .hint("give both the same type: an integer, DECIMAL, VARCHAR, DATE or TIMESTAMP"));
    }
    Ok(Some([resync, sequence]))
}

/// Refuses a load whose placeholders would overwrite the values of a keyed table.
pub fn check_placeholders(view: &dyn ReadView, table: TableId, format: &FileFormat) -> Result<()> {
    const PLACEHOLDER: &str = "__debezium_unavailable_value";
    if format.change_format != Some(ChangeFormat::Debezium) {
        return Ok(());
    }
    let followers = keyed::ranking_tables_of(view, table)?;
    if followers.iter().all(|keyed| keyed.definition.unchanged_value.as_deref() == Some(PLACEHOLDER)) {
        return Ok(());
    }
    let hint =
        format!("add UNCHANGED VALUE '{PLACEHOLDER}' to it with CREATE OR REPLACE TABLE … FROM CHANGES");
    Err(Error::invalid("Debezium's placeholder for unchanged values could overwrite values in a keyed table")
        .hint(hint))
}

fn check_comparable(role: &str, Column { name, ty, nullable, .. }: &Column) -> Result<()> {
    use SqlType::{Array, Float32, Float64, Map, Tuple, Variant, Vector};
    if matches!(ty, Float32 | Float64 | Variant | Array(_) | Map(..) | Tuple(_) | Vector(_)) {
        return Err(Error::invalid(format!("the {role} column '{name}' cannot be of type {ty}"))
            .about(name)
            .hint("use an integer, DECIMAL, VARCHAR, BINARY, BOOLEAN, DATE or TIMESTAMP column"));
    }
    if *nullable {
        return Err(Error::invalid(format!("the {role} column '{name}' must be NOT NULL")).about(name).hint(
            format!("declare it NOT NULL in the change table, or run ALTER TABLE … MODIFY COLUMN {} NOT NULL on that table", quote::identifier(name)),
        ));
    }
    Ok(())
}

fn in_use(column: &str) -> Error {
    Error::invalid(format!(
        "a keyed table's definition uses column '{column}', so it cannot be dropped or renamed"
    ))
    .about(column)
    .hint(REDEFINE_HINT)
}

fn made_nullable(column: &str) -> Error {
    Error::invalid(format!("column '{column}' is a key or sequence of a keyed table, so it must be NOT NULL"))
        .about(column)
        .hint(REDEFINE_HINT)
}

/// The keyed table would need a new field, which readers would see as NULL until a rebuild has filled it.
fn not_widened(column: &str) -> Error {
    Error::invalid(format!(
        "a keyed table follows column '{column}', so its type can only be widened in place"
    ))
    .about(column)
    .hint("change the type with Stevedore's ALTER TABLE … MODIFY COLUMN")
}

/// The condition could select other rows, or become invalid.
fn tested_by_condition(column: &str) -> Error {
    Error::invalid(format!(
        "a keyed table's DELETE WHEN uses column '{column}', so its type can only be widened in place"
    ))
    .about(column)
    .hint(REDEFINE_HINT)
}

/// Loads recognize the other columns of a definition by their names, so those are renamed only out of necessity.
fn can_rename(definition: &KeyedDefinition, column: &Column) -> bool {
    let without_condition = KeyedDefinition { delete_when: None, ..definition.clone() };
    special_names::is_reserved(&column.name) || without_condition.fields().all(|id| id != column.id)
}

/// Whether a keyed table's definition uses this column of any table. After a rename it must keep its name as an alias: if files
/// filled it no longer, their deletes would become updates.
pub fn is_in_definition(
    view: &dyn ReadView,
    table: TableId,
    metadata: &TableMetadata,
    name: &str,
) -> Result<bool> {
    let Some(field) = metadata.current_schema().field_by_name_case_insensitive(name) else {
        return Ok(false);
    };
    let uses_it =
        |keyed: &KeyedTable| keyed.definition.fields().any(|id| current_id(metadata, id) == field.id);
    Ok(keyed::keyed_tables_of(view, table)?.iter().any(uses_it))
}

pub(super) fn check_new_version(
    view: &dyn ReadView,
    table: TableId,
    old_version: &TableMetadata,
    new_version: &TableMetadata,
) -> Result<()> {
    let old = effective_schema(old_version)?;
    let new = effective_schema(new_version)?;
    let aliases = Aliases::from_properties(new_version.properties(), &new);
    let followers = keyed::keyed_tables_of(view, table)?;
    let definitions = followers.iter().map(|keyed| with_current_ids(&keyed.definition, old_version));
    // A keyed table that is broken already must not block its change table.
    for definition in definitions.filter(|definition| check_columns(definition, &old).is_ok()) {
        for column in &old.columns {
            let changed = by_id(&new, current_id(new_version, column.id));
            let is_converted = changed.is_some_and(|changed| changed.id != column.id);
            if is_converted && definition.delete_when.iter().any(|when| when.fields.contains(&column.id)) {
                return Err(tested_by_condition(&column.name));
            }
            if !is_converted && changed.is_some_and(|changed| !extends_to(&column.ty, &changed.ty)) {
                return Err(not_widened(&column.name));
            }
            let is_found = |changed: &Column| {
                let has_alias = || {
                    aliases
                        .of_column(&changed.name)
                        .iter()
                        .any(|alias| alias.eq_ignore_ascii_case(&column.name))
                };
                changed.name == column.name || can_rename(&definition, column) && has_alias()
            };
            if !changed.is_some_and(is_found) && definition.fields().any(|id| id == column.id) {
                return Err(in_use(&column.name));
            }
            if changed.is_some_and(|changed| changed.nullable)
                && definition.key.iter().chain(&definition.sequence).any(|id| *id == column.id)
            {
                return Err(made_nullable(&column.name));
            }
        }
        check_columns(&with_current_ids(&definition, new_version), &new)?;
    }
    Ok(())
}

/// Checks an ALTER TABLE on any table.
pub fn check_alter(
    view: &dyn ReadView,
    table: TableId,
    base: &TableMetadata,
    change: &PendingCommit,
) -> Result<()> {
    if keyed::keyed_tables_of(view, table)?.is_empty() {
        return Ok(());
    }
    check_new_version(view, table, base, &change.apply(base, None)?.metadata)
}

/// Checks another engine's commit to any table. Tags, statistics, properties and snapshot expiry are always allowed.
pub fn check_foreign_commit(
    view: &dyn ReadView,
    table: TableId,
    base: &TableMetadata,
    plan: &ExternalPlan,
) -> Result<()> {
    let contents = |of: &TableMetadata| {
        let layout = (of.format_version(), of.current_schema_id(), of.default_partition_spec_id());
        (layout, of.current_snapshot_id(), of.last_sequence_number())
    };
    if plan.replaces || contents(base) != contents(&plan.metadata) {
        keyed::check_writable(view, table)?;
    }
    if keyed::keyed_tables_of(view, table)?.is_empty() {
        return Ok(());
    }
    // A rewrite drops the sources of rows, which decide ties. A follower is just rebuilt.
    let rewrites = plan.replaces || plan.privileges.contains(&Privilege::Delete);
    if rewrites && !keyed::ranking_tables_of(view, table)?.is_empty() {
        return Err(Error::invalid("other engines can only append to the change table of a keyed table")
            .hint("delete, update and compact its rows with Stevedore"));
    }
    check_new_version(view, table, base, &plan.metadata)
}

/// Checks that the owner may read the changes and use the workers, and returns the requester of the table's jobs.
pub fn check_owner(
    view: Arc<dyn ReadView>,
    owner: Option<Grantee>,
    change_table: TableId,
    options: &KeyedOptions,
) -> Result<Option<Requester>> {
    let name = keyed::full_name(&*view, change_table)?;
    let rights = Rights::of(view, &Identity::of_owner(owner))?;
    for (privilege, object, name) in [
        (Privilege::Select, Object::Table(change_table), name.as_str()),
        (Privilege::Usage, Object::Warehouse(options.warehouse.clone()), options.warehouse.as_str()),
    ] {
        if !rights.may(privilege, &object)? {
            let (owner, kind) = (rights.shown(), object.kind().as_str());
            return Err(Error::denied(format!(
                "the keyed table's owner, {owner}, has no {privilege} on {kind} '{name}'"
            ))
            .hint("grant the privilege, or transfer the keyed table with GRANT OWNERSHIP"));
        }
    }
    Ok(rights.asked_by())
}
