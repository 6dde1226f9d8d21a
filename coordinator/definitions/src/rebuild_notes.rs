//! Warns about what a rebuilt table lacks, and about what stays with the table whose name it has taken.

use iceberg::spec::{Operation, Summary, TableMetadata};
use stevedore_parser::ast::{CreateKeyed, ObjectRef};
use stevedore_state::accounts::{Object, Rights, Seen, whole};
use stevedore_state::catalog::{self, Table};
use stevedore_state::keyed::KeyedOptions;
use stevedore_state::ledger::TableLedger;
use stevedore_state::rebuilds::{Baseline, CopiedTable, origins};
use stevedore_state::view::ReadView;
use stevedore_state::{keyed, problems, streams};
use stevedore_tables::committer::options::LOAD_FORMAT;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::options::table;
use stevedore_types::quote::identifier;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::schema::{TableSchema, checks};

/// A table with its current metadata.
#[derive(Clone, Copy)]
pub struct Described<'a> {
    pub table: &'a Table,
    pub metadata: &'a TableMetadata,
    pub keyed_options: Option<&'a KeyedOptions>,
}

/// For a table that has taken the name of `old`, by OR REPLACE or a swap. `name` is that name.
pub fn lost_properties(name: &str, old: Described<'_>, new: Described<'_>) -> Result<Option<Note>> {
    let mut lost = match old.keyed_options.zip(new.keyed_options) {
        // Their columns follow the change table.
        Some((old, new)) => lost_keyed_options(old, new),
        None => lost_column_rules(old.metadata, new.metadata)?,
    };
    let is_partitioned = |metadata: &TableMetadata| !metadata.default_partition_spec().is_unpartitioned();
    if is_partitioned(old.metadata) && !is_partitioned(new.metadata) {
        lost.push("PARTITION BY".to_owned());
    }
    if !old.metadata.default_sort_order().is_unsorted() && new.metadata.default_sort_order().is_unsorted() {
        lost.push("CLUSTER BY".to_owned());
    }
    for (option, value) in &old.table.options {
        let is_implied =
            table::value(&new.table.options, option).is_some_and(|new| new.eq_ignore_ascii_case(value));
        if option == LOAD_FORMAT || new.table.options.contains_key(option) || is_implied {
            continue;
        }
        lost.push(format!("{} = {}", option.to_uppercase(), value.to_uppercase()));
    }
    if lost.is_empty() {
        return Ok(None);
    }
    let text = format!(
        "the table that is now '{name}' lacks these constraints and properties of the earlier one: {}",
        lost.join(", ")
    );
    Ok(Some(Note::new(Code::DISCARDED_STATE, text)))
}

fn lost_keyed_options(old: &KeyedOptions, new: &KeyedOptions) -> Vec<String> {
    let options = [
        ("MAX_DELAY", old.max_delay_ms.is_some() && new.max_delay_ms.is_none()),
        ("CHANGE_RETENTION", old.change_retention_ms.is_some() && new.change_retention_ms.is_none()),
        ("ERROR_INTEGRATION", old.error_integration.is_some() && new.error_integration.is_none()),
        ("WAREHOUSE", !old.warehouse.is_default() && new.warehouse.is_default()),
    ];
    options.into_iter().filter(|(_, is_lost)| *is_lost).map(|(name, _)| name.to_owned()).collect()
}

/// Ignores the rules of columns that the new table does not have.
fn lost_column_rules(old: &TableMetadata, new: &TableMetadata) -> Result<Vec<String>> {
    let old_schema = TableSchema::from_metadata(old)?;
    let new_schema = TableSchema::from_metadata(new)?;
    let mut lost = Vec::new();
    for before in &old_schema.columns {
        let after = new_schema.columns.iter().find(|column| column.name.eq_ignore_ascii_case(&before.name));
        let Some(after) = after else { continue };
        if !before.nullable && after.nullable {
            lost.push(format!("NOT NULL on {}", identifier(&before.name)));
        }
        if before.default.is_some() && after.default.is_none() {
            lost.push(format!("DEFAULT on {}", identifier(&before.name)));
        }
    }
    let new_checks = checks::stored(new.properties())?;
    for check in checks::stored(old.properties())? {
        if !new_checks.iter().any(|kept| kept.sql == check.sql) {
            lost.push(format!("CHECK {}", identifier(&check.name)));
        }
    }
    let old_options = FieldOptions::from_properties(old.properties(), &old_schema);
    let new_options = FieldOptions::from_properties(new.properties(), &new_schema);
    if !old_options.aliases.is_empty() && new_options.aliases.is_empty() {
        lost.push("ALIASES".to_owned());
    }
    if !old_options.null_markers.is_empty() && new_options.null_markers.is_empty() {
        lost.push("NULL_IF".to_owned());
    }
    Ok(lost)
}

/// For the name that `new` has taken from `old`. `rights` has the state after the swap, and `baseline` is the state of `old`
/// whose rows `new` has.
pub fn of_swap(
    rights: &Rights,
    old: Described<'_>,
    new: Described<'_>,
    baseline: Option<Baseline>,
) -> Result<Vec<Note>> {
    let view = &**rights.view();
    let name = keyed::full_name(view, new.table.id)?;
    let old_name = keyed::full_name(view, old.table.id)?;
    let mut notes = Vec::from_iter(lost_properties(&name, old, new)?);
    if baseline.is_some_and(|baseline| has_changed_since(old.metadata, baseline.snapshot_id)) {
        let text = format!(
            "'{name}' may lack the latest changes of the earlier table, which is now '{old_name}': its latest files load again \
             only if a pipe or COPY still finds them unchanged, and other changes are not repeated; compare the two tables before \
             you drop '{old_name}', and repeat what is missing, or swap back"
        );
        notes.push(Note::new(Code::OUTDATED_COPY, text));
    }
    if new.table.num_rows > 0
        && origins(view, new.table)?.copy_of(old.table).is_some()
        && !TableLedger::of(old.table).store_numbers(view)?.is_empty()
    {
        let text = format!(
            "the load history was not carried over, because it is not known which loads' rows '{name}' has; pipes stop and COPY \
             warns until you run ALTER TABLE {} ADOPT HISTORY, or ADOPT NOTHING to load the files again",
            keyed::sql_name(view, new.table.id)?
        );
        notes.push(Note::new(Code::COPIED_ROWS, text));
    }
    let followers = visible_followers(rights, old.table)?;
    if !followers.is_empty() {
        let text = format!(
            "these stay on the earlier table, which is now '{old_name}', and miss the changes of '{name}' until they are created \
             again: {}",
            followers.join(", ")
        );
        notes.push(Note::new(Code::BROKEN_DEPENDENT, text));
    }
    Ok(notes)
}

/// For a table that takes the name that another one had when streams or keyed tables followed it.
pub(crate) fn of_rename(
    seen: &dyn ReadView,
    table: &ObjectRef,
    to: &ObjectRef,
    database: &str,
) -> Result<Option<Note>> {
    let database = table.database.as_deref().unwrap_or(database);
    let Some(renamed) = catalog::table(seen, database, &table.name)? else { return Ok(None) };
    let Some(target) = catalog::database(seen, to.database.as_deref().unwrap_or(database))? else {
        return Ok(None);
    };
    for earlier in catalog::tables(seen, target.id)? {
        let former = problems::former_name(seen, earlier.id)?;
        let had_name = former.is_some_and(|former| former.database == target.id && former.name == to.name);
        if earlier.id == renamed.id || !had_name {
            continue;
        }
        if streams::streams_on(seen, earlier.id)?.is_empty()
            && keyed::keyed_tables_of(seen, earlier.id)?.is_empty()
        {
            continue;
        }
        let text = format!(
            "streams and keyed tables stay on the earlier table, which is now '{}', and miss the changes of '{}' until they are \
             created again; SHOW PROBLEMS names them",
            earlier.name, to.name
        );
        return Ok(Some(Note::new(Code::BROKEN_DEPENDENT, text)));
    }
    Ok(None)
}

fn changes_rows(summary: &Summary) -> bool {
    match summary.operation {
        Operation::Replace => false,
        // A statement that matches no row commits an empty append.
        Operation::Append => {
            summary.additional_properties.get("changed-partition-count").is_none_or(|count| count != "0")
        }
        _ => true,
    }
}

/// An expired snapshot counts as a change.
fn has_changed_since(metadata: &TableMetadata, snapshot_id: Option<i64>) -> bool {
    let mut current = metadata.current_snapshot_id();
    // Bounded, because another engine may have written a cycle.
    for _ in metadata.snapshots() {
        if current == snapshot_id {
            break;
        }
        match current.and_then(|id| metadata.snapshot_by_id(id)) {
            Some(snapshot) if !changes_rows(snapshot.summary()) => {
                current = snapshot.parent_snapshot_id();
            }
            _ => return true,
        }
    }
    current != snapshot_id
}

fn visible_followers(rights: &Rights, table: &Table) -> Result<Vec<String>> {
    let view = &**rights.view();
    let mut followers = Vec::new();
    for (database, stream) in streams::streams_on(&*Seen::by(rights), table.id)? {
        followers.push(format!("stream '{database}.{}'", stream.name));
    }
    for follower in keyed::keyed_tables_of(view, table.id)? {
        if rights.sees(&Object::Table(follower.table))? {
            followers.push(format!("keyed table '{}'", keyed::full_name(view, follower.table)?));
        }
    }
    Ok(followers)
}

/// For a statement that leaves an existing keyed table on a change table whose name another table has taken.
pub(crate) fn left_behind(seen: &dyn ReadView, create: &CreateKeyed, database: &str) -> Result<Option<Note>> {
    let name = &create.table.table;
    let database = name.database.as_deref().unwrap_or(database);
    let Some(table) = catalog::table(seen, database, &name.name)? else { return Ok(None) };
    let view = whole(seen);
    let Some(existing) = keyed::keyed_table(view, table.id)? else { return Ok(None) };
    let takeover = problems::change_table_takeover(view, &existing)?;
    if takeover.is_none_or(|takeover| !takeover.is_in_use) {
        return Ok(None);
    }
    let text = format!(
        "keyed table '{database}.{}' still follows its earlier change table, and misses the changes of the table that has taken \
         that name; SHOW PROBLEMS has the statement that creates it again",
        table.name
    );
    Ok(Some(Note::new(Code::BROKEN_DEPENDENT, text)))
}

/// For an INSERT that returns rows which were copied out of `target` before it was truncated, after it has loaded files again.
pub fn reinserted_rows(view: &dyn ReadView, target: &Table, source: &Table) -> Result<Option<Note>> {
    let is_of_earlier_generation = |copied: &CopiedTable| copied.table == target.id && !copied.is_of(target);
    if target.num_rows == 0
        || !origins(view, source)?.tables.iter().any(is_of_earlier_generation)
        || TableLedger::of(target).store_numbers(view)?.is_empty()
    {
        return Ok(None);
    }
    let text = format!(
        "'{}' may now have rows twice: those of '{}' were copied from it before TRUNCATE, and it has loaded files since; the \
         inserted rows have NULL as their source$file",
        target.name, source.name
    );
    Ok(Some(Note::new(Code::COPIED_ROWS, text)))
}

/// Without SEQUENCE BY, file names order the changes of a key, and copied rows have none.
pub(crate) fn unordered_changes(
    seen: &dyn ReadView,
    create: &CreateKeyed,
    database: &str,
) -> Result<Option<Note>> {
    let database = create.changes.database.as_deref().unwrap_or(database);
    let Some(changes) = catalog::table(seen, database, &create.changes.name)? else { return Ok(None) };
    if !create.sequence.is_empty() || changes.num_rows == 0 || !origins(seen, &changes)?.has_copied_rows {
        return Ok(None);
    }
    let text = format!(
        "a query has copied rows into '{}' without the names of their files, so an older change of a key may win over a newer \
         one; use SEQUENCE BY, or TRUNCATE that table and load its files again",
        changes.name
    );
    Ok(Some(Note::new(Code::OUTDATED_CHANGES, text)))
}
