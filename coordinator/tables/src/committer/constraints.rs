//! CHECK constraints in a table's metadata.
//!
//! Workers evaluate them, and report with each data file which ones they have enforced. A commit accepts only files that list all
//! of the table's constraints, so no writer can miss one that was added while it ran.

use std::collections::{HashMap, HashSet};

use iceberg::spec::{TableMetadata, TableMetadataRef};
use stevedore_iceberg::data_file_json;
use stevedore_parser::ast::ConstraintChange;
use stevedore_parser::quote::identifier;
use stevedore_state::catalog::quoted_name;
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::schema::TableSchema;
use stevedore_types::schema::checks::{self, Check, CheckColumn, Piece, drop_hint};
use stevedore_types::{Error, Result};

use super::redefine::TableEdits;
use super::{Committer, NewTable, PendingCommit, new_metadata};

const MAX_CHECKS: usize = 256;
const MAX_NAME_BYTES: usize = 200;
const MAX_TOTAL_BYTES: usize = 512 << 10;

/// The constraints of a table, without those whose columns another engine has all dropped.
///
/// # Errors
/// Invalid input for one that is damaged, or has lost only some of its columns.
pub(super) fn in_force(metadata: &TableMetadata) -> Result<Vec<Check>> {
    let exists =
        |column: &CheckColumn| metadata.current_schema().as_struct().field_by_id(column.id).is_some();
    let mut all = checks::stored(metadata.properties())?;
    all.retain(|check| check.columns.iter().any(exists));
    for check in &all {
        if let Some(column) = check.columns.iter().find(|column| !exists(column)) {
            let message =
                format!("CHECK constraint '{}' needs the dropped column '{}'", check.name, column.name);
            return Err(Error::invalid(message).hint(drop_hint(&check.name)));
        }
    }
    Ok(all)
}

/// The table's columns, where `CHECK (column IS NOT NULL)` counts as NOT NULL.
pub fn effective_schema(metadata: &TableMetadata) -> Result<TableSchema> {
    let not_null = |check: &Check| match (&check.text[..], &check.columns[..]) {
        ([Piece::Text(before), Piece::Column(..), Piece::Text(after)], [column]) => {
            (before.is_empty() && after.trim().eq_ignore_ascii_case("IS NOT NULL")).then_some(column.id)
        }
        _ => None,
    };
    let ids: Vec<i32> = checks::stored(metadata.properties()).iter().flatten().filter_map(not_null).collect();
    let mut schema = TableSchema::from_metadata(metadata)?;
    schema.columns.iter_mut().for_each(|column| column.nullable &= !ids.contains(&column.id));
    Ok(schema)
}

/// Rejects data files, in their reported form, whose writer did not know one of the constraints.
pub(super) fn require_enforced<'a>(checks: &[Check], files: impl Iterator<Item = &'a str>) -> Result<()> {
    if checks.is_empty() {
        return Ok(());
    }
    for enforced in files.map(data_file_json::enforced_checks).collect::<HashSet<_>>() {
        if let Some(Check { name, .. }) = checks.iter().find(|check| !enforced.contains(&check.digest())) {
            return Err(Error::conflict(format!(
                "CHECK constraint '{name}' was added while the rows were written"
            ))
            .diagnosed(Code::CONSTRAINT_ADDED)
            .hint("nothing was changed; write the rows again"));
        }
    }
    Ok(())
}

/// The properties of the constraints that are dropped with a column.
///
/// # Errors
/// Invalid input if one also restricts another column.
pub(super) fn dropped_with(metadata: &TableMetadata, id: i32, column: &str) -> Result<Vec<String>> {
    let key = |Check { name, columns, .. }| match columns.len() {
        1 => Ok(checks::key(&name)),
        _ => Err(Error::invalid(format!(
            "CHECK constraint '{name}' uses column '{column}', so it cannot be dropped"
        ))
        .hint(drop_hint(&name))),
    };
    let all = checks::stored(metadata.properties())?.into_iter();
    all.filter(|check| check.columns.iter().any(|column| column.id == id)).map(key).collect()
}

/// The constraints for CREATE TABLE … LIKE, whose columns get the ids 1…n.
pub fn for_copy_of(metadata: &TableMetadata) -> Result<Vec<Check>> {
    let fields = metadata.current_schema().as_struct().fields();
    let ids: HashMap<i32, i32> = fields.iter().map(|field| field.id).zip(1..).collect();
    Ok(in_force(metadata)?.into_iter().map(|check| check.with_ids(|id| ids.get(&id).copied())).collect())
}

/// The clauses that follow the columns in SHOW CREATE TABLE.
pub fn clauses(metadata: &TableMetadata, table: &TableSchema) -> Result<String> {
    let clause = |check: &Check| {
        format!(",\n  CONSTRAINT {} CHECK ({})", quoted_name(&check.name), check.condition(table, identifier))
    };
    Ok(checks::applicable(metadata.properties(), table)?.iter().map(clause).collect())
}

/// Adds constraints to the definition of the table `name`, and returns its metadata.
pub fn add_to_new(table: &mut NewTable, name: &str, new: Vec<Check>) -> Result<TableMetadata> {
    let metadata =
        |table: &NewTable| new_metadata(&NewTable { location: "unused".to_owned(), ..table.clone() });
    let properties = bind(&metadata(table)?, name, new)?;
    table.properties.extend(properties);
    metadata(table)
}

/// Resolves the columns of new constraints, names the unnamed ones, and returns their properties.
pub(super) fn bind(
    metadata: &TableMetadata,
    table: &str,
    mut new: Vec<Check>,
) -> Result<HashMap<String, String>> {
    let mut all = in_force(metadata)?;
    let existing = all.len();
    check_size(all.iter().chain(&new))?;
    let fields = metadata.current_schema().as_struct().fields();
    let ids: HashMap<String, i32> =
        fields.iter().map(|field| (field.name.to_lowercase(), field.id)).collect();
    // A generated name must not take one that is given later.
    new.sort_by_key(|check| check.name.is_empty());
    for mut check in new {
        for CheckColumn { id, name } in check.columns.iter_mut().filter(|column| column.id == 0) {
            let unknown = || Error::invalid(format!("the CHECK constraint uses the unknown column '{name}'"));
            *id = *ids.get(name).ok_or_else(|| unknown().about(&*name))?;
        }
        check.name = name_of(&check, table, &all)?;
        all.push(check);
    }
    Ok(all.iter().skip(existing).map(Check::property).collect())
}

fn check_size<'a>(all: impl Iterator<Item = &'a Check>) -> Result<()> {
    let sizes: Vec<usize> = all.map(|check| check.property().1.len()).collect();
    if sizes.len() <= MAX_CHECKS && sizes.iter().sum::<usize>() <= MAX_TOTAL_BYTES {
        return Ok(());
    }
    let limit = format!("{MAX_CHECKS} CHECK constraints, of {} KiB in total", MAX_TOTAL_BYTES >> 10);
    Err(Error::exhausted(format!("a table can have at most {limit}")))
}

fn name_of(check: &Check, table: &str, others: &[Check]) -> Result<String> {
    let is_free = |name: &String| others.iter().all(|other| other.name != *name);
    match &check.name {
        name if name.is_empty() => {
            let stem = check.columns.iter().fold(table.to_owned(), |stem, column| stem + "_" + &column.name);
            let stem = &stem[..stem.floor_char_boundary(MAX_NAME_BYTES / 2)];
            let numbers = std::iter::once(String::new()).chain((1..=others.len()).map(|n| n.to_string()));
            Ok(numbers.map(|number| format!("{stem}_check{number}")).find(is_free).unwrap_or_default())
        }
        name if name.len() > MAX_NAME_BYTES => {
            Err(Error::invalid(format!("the name of a constraint is longer than {MAX_NAME_BYTES} bytes")))
        }
        name if is_free(name) => Ok(name.clone()),
        // Not "already exists", which CREATE TABLE IF NOT EXISTS would take for the table.
        name => Err(Error::invalid(format!("constraint '{name}' already exists")).about(name)),
    }
}

impl Committer {
    /// Plans a change of the constraints of `table`, without looking at its rows. `None` if there is nothing to change.
    pub async fn plan_constraints(
        &self,
        base: &TableMetadata,
        table: &str,
        change: &ConstraintChange,
        last_reserved_id: i32,
    ) -> Result<Option<PendingCommit>> {
        let pending = match change {
            ConstraintChange::Add(check) => {
                self.plan_set_properties(base, bind(base, table, vec![check.clone()])?, &[]).await?
            }
            ConstraintChange::AddColumn { column, if_not_exists, checks, field_options } => {
                if *if_not_exists && TableSchema::from_metadata(base)?.column(&column.name).is_some() {
                    return Ok(None);
                }
                let edits = TableEdits {
                    added: vec![column.clone()],
                    checks: checks.clone(),
                    field_options: field_options.clone(),
                    ..TableEdits::default()
                };
                self.plan_edits(base, table, edits, last_reserved_id).await?
            }
            ConstraintChange::ModifyColumns { changes, field_options, .. } => {
                if !super::converted_columns(base, changes)?.is_empty() {
                    let attribute = field_options.first_attribute().unwrap_or("ALIASES");
                    return Err(Error::not_supported(format!(
                        "{attribute} in a statement that rewrites a column"
                    ))
                    .hint("change the type in a separate statement"));
                }
                let edits = TableEdits {
                    modified: changes.clone(),
                    field_options: field_options.clone(),
                    ..TableEdits::default()
                };
                self.plan_edits(base, table, edits, last_reserved_id).await?
            }
            ConstraintChange::Drop { name, .. } if base.properties().contains_key(&checks::key(name)) => {
                self.plan_set_properties(base, HashMap::new(), &[checks::key(name)]).await?
            }
            ConstraintChange::Drop { if_exists: true, .. } => return Ok(None),
            ConstraintChange::Drop { name, .. } => {
                let error = Error::not_found(format!("constraint '{name}' does not exist"));
                return Err(error.about(name).hint("SHOW CREATE TABLE lists the constraints"));
            }
        };
        Ok(Some(pending))
    }

    /// Adds an empty snapshot to a change, so that an external catalog rejects the appends that were planned before it. No
    /// requirement covers properties.
    pub async fn with_fence(
        &self,
        base: &TableMetadataRef,
        change: PendingCommit,
        now_ms: UnixMillis,
    ) -> Result<PendingCommit> {
        let mut fence = self.plan_fence(base, String::new(), now_ms).await?;
        fence.updates.extend(change.updates);
        Ok(PendingCommit { requirements: change.requirements, ..fence })
    }
}
