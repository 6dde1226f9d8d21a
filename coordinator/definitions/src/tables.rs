//! Compares a table with the statement that defines it.

use std::collections::{BTreeMap, HashMap};

use iceberg::spec::{TableMetadata, Transform};
use stevedore_iceberg::converted_fields::predecessors;
use stevedore_parser::ast::{CreateTable, LayoutChange, PartitionField, PartitionTransform};
use stevedore_parser::stored_default;
use stevedore_parser::stored_text::normalized;
use stevedore_state::catalog::external::COMMENT;
use stevedore_state::catalog::{Table, quoted_name};
use stevedore_state::keyed::{KeyedDefinition, KeyedOptions};
use stevedore_tables::committer::layout::cluster_key;
use stevedore_tables::committer::options::{self, LOAD_FORMAT, as_properties};
use stevedore_tables::committer::redefine::TableEdits;
use stevedore_types::options::table::{EDITION, EVOLUTION_REWRITE_LIMIT, expanded};
use stevedore_types::quote::{identifier, literal};
use stevedore_types::schema::checks::{self, Check};
use stevedore_types::schema::evolution::extends_to;
use stevedore_types::schema::field_options::{FieldOptions, aliases_clause, is_provisional, null_if_clause};
use stevedore_types::schema::{
    Column, ColumnChange, TableSchema, converts_to, default_property, inferred_type_property,
};
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::may_result_from_rewrite;
use stevedore_types::{Error, Result};

use crate::stored::STREAMS_END;
use crate::{Definition, Target};

/// What a statement says about a table.
pub struct Declared<'a> {
    pub target: &'a Target,
    pub create: &'a CreateTable,
    /// The validated options of `create`.
    pub options: BTreeMap<String, String>,
    /// Its columns follow its change table.
    pub is_keyed: bool,
}

#[derive(Default)]
pub struct Difference {
    pub edits: TableEdits,
    /// Descriptions for the user. Empty if the table is as declared.
    pub changes: Vec<String>,
}

impl Declared<'_> {
    /// # Errors
    /// A refusal, for a change that could lose values or needs a rewrite.
    pub fn compare(&self, table: &Table, metadata: &TableMetadata) -> Result<Difference> {
        let (schema, mut difference) = (TableSchema::from_metadata(metadata)?, Difference::default());
        if table.transient != self.create.transient {
            return Err(self.needs_rebuild("TRANSIENT differs"));
        }
        if !self.is_keyed {
            self.compare_columns(metadata, &schema, &mut difference)?;
            self.compare_field_options(
                &FieldOptions::from_properties(metadata.properties(), &schema),
                &mut difference,
            )?;
            self.compare_checks(metadata, &schema, &mut difference)?;
        }
        difference.changes.extend(describe_layout(&self.layout_change(metadata)?));
        self.compare_attributes(table, &mut difference);
        Ok(difference)
    }

    /// The parts of the declared partitioning and cluster key that the table does not have.
    pub fn layout_change(&self, metadata: &TableMetadata) -> Result<LayoutChange> {
        let mut change = LayoutChange::default();
        let partitions = partition_fields(metadata, &TableSchema::from_metadata(metadata)?.columns);
        let folded = |field: &PartitionField| (field.column.to_lowercase(), field.transform);
        if !partitions.iter().map(folded).eq(self.create.partition_by.iter().map(folded)) {
            change.partition_by = Some(self.create.partition_by.clone());
        }
        let declared = self.create.cluster_key()?;
        let folded = |name: &String| name.to_lowercase();
        if !cluster_key(metadata).iter().map(folded).eq(declared.iter().map(folded)) {
            change.cluster_by = Some(declared);
        }
        Ok(change)
    }

    pub fn comment(&self) -> &str {
        self.create.comment.as_deref().unwrap_or_default()
    }

    /// The table's options afterwards. The format that loads have remembered stays, and so does a rewrite limit of 0, which an
    /// upgrade may have set.
    pub fn options_of(&self, table: &Table) -> BTreeMap<String, String> {
        let mut options = table.options.clone();
        let keeps_limit = !self.options.contains_key(EDITION);
        options.retain(|name, value| {
            name == LOAD_FORMAT || (keeps_limit && name == EVOLUTION_REWRITE_LIMIT && value == "0")
        });
        options.extend(self.options.clone());
        if expanded(&options) == expanded(&table.options) { table.options.clone() } else { options }
    }

    fn needs_rebuild(&self, reason: &str) -> Error {
        if self.is_keyed {
            return self.target.needs_replacement(reason);
        }
        let name = self.target.name.in_sql();
        self.target.refusal(
            reason,
            &format!(
                "CREATE OR REPLACE TABLE {name} … AS SELECT … FROM {name}, which starts a new load history{STREAMS_END}"
            ),
        )
    }

    fn compare_columns(
        &self,
        metadata: &TableMetadata,
        schema: &TableSchema,
        difference: &mut Difference,
    ) -> Result<()> {
        let mut undeclared: HashMap<String, (usize, &Column)> = schema
            .columns
            .iter()
            .enumerate()
            .map(|(position, column)| (column.name.to_ascii_lowercase(), (position, column)))
            .collect();
        let (mut previous, mut misplaced) = (0, None);
        let declared = &self.create.field_options;
        for new in &self.create.columns {
            let position = match undeclared.remove(&new.name.to_ascii_lowercase()) {
                Some((position, old)) => {
                    let is_inferred = is_inferred(metadata, old);
                    let mut new = new.clone();
                    // Its first values may have given it a type since.
                    if declared.is_provisional(&new.name) {
                        new.ty = old.ty.clone();
                    }
                    let ends_waiting =
                        is_provisional(metadata.properties(), old.id) && !declared.is_provisional(&new.name);
                    self.compare_column(old, &new, is_inferred, ends_waiting, difference)?;
                    // Files have decided the position of an inferred column.
                    if is_inferred { previous } else { position }
                }
                None => {
                    difference.changes.push(format!("add column {} {}", identifier(&new.name), new.ty));
                    difference.edits.added.push(new.clone());
                    if declared.is_provisional(&new.name) {
                        difference.edits.field_options.provisional.insert(new.name.to_lowercase());
                    }
                    usize::MAX
                }
            };
            if position < previous {
                misplaced.get_or_insert(&new.name);
            }
            previous = position;
        }
        let dropped = undeclared.into_values().filter(|(_, column)| !is_inferred(metadata, column));
        if let Some((_, Column { name, .. })) = dropped.min_by_key(|(position, _)| *position) {
            let (table, column) = (self.target.in_sql(), identifier(name));
            let refusal = self.target.refusal(
                &format!("the statement lacks column '{name}', whose values would be lost"),
                &format!("ALTER {table} DROP COLUMN {column}, or ALTER {table} RENAME COLUMN {column} TO …"),
            );
            let hint = format!(
                "to keep the column, write it as SHOW CREATE TABLE does; otherwise, {}",
                refusal.hint_text().unwrap_or_default()
            );
            return Err(refusal.hint(hint));
        }
        let Some(name) = misplaced else { return Ok(()) };
        Err(self
            .needs_rebuild(&format!(
                "column '{name}' would move, and loads by position would fill the wrong columns"
            ))
            .hint("keep the order that SHOW CREATE TABLE shows, and write new columns last"))
    }

    fn compare_column(
        &self,
        old: &Column,
        new: &Column,
        is_inferred: bool,
        ends_waiting: bool,
        difference: &mut Difference,
    ) -> Result<()> {
        let name = identifier(&old.name);
        let mut change =
            ColumnChange { name: old.name.clone(), ty: None, nullable: None, default: None, comment: None };
        let mut parts = Vec::new();
        if old.ty != new.ty && !self.may_have_evolved(&new.ty, &old.ty, is_inferred) {
            let from_to = format!("column '{}' from {} to {}", old.name, old.ty, new.ty);
            if !extends_to(&old.ty, &new.ty) && !converts_to(&old.ty, &new.ty) {
                let refusal = self.needs_rebuild(&format!("changing {from_to} could lose values"));
                let hint = format!(
                    "to keep the table as it is, write {name} {} in the statement; the change needs a rebuild: {}",
                    old.ty,
                    refusal.hint_text().unwrap_or_default()
                );
                return Err(refusal.hint(hint));
            }
            parts.push(new.ty.to_string());
            change.ty = Some(new.ty.clone());
        } else if ends_waiting {
            parts.push(new.ty.to_string());
            change.ty = Some(new.ty.clone());
        }
        if old.nullable != new.nullable {
            parts.push(if new.nullable { "NULL" } else { "NOT NULL" }.to_owned());
            change.nullable = Some(new.nullable);
        }
        let has_same_default = match (&old.default, &new.default) {
            // Either may come from the output of SHOW CREATE.
            (Some(old), Some(new)) => stored_default::is_same(old, new) || stored_default::is_same(new, old),
            (old, new) => old == new,
        };
        if !has_same_default {
            parts.push(new.default.as_ref().map_or_else(
                || "without DEFAULT".to_owned(),
                |sql| format!("DEFAULT {}", stored_default::in_dialect(sql)),
            ));
            difference.edits.removed_properties.push(default_property(old.id));
            change.default.clone_from(&new.default);
        }
        let comment = new.comment.as_deref().unwrap_or_default();
        if old.comment.as_deref().unwrap_or_default() != comment {
            parts.push(format!("COMMENT {}", literal(comment)));
            change.comment = Some(comment.to_owned());
        }
        if change.ty.is_some() && converts_to(&old.ty, &new.ty) && !ends_waiting {
            parts.push("(rewrites the table)".to_owned());
        }
        if !parts.is_empty() {
            difference.changes.push(format!("modify column {name} {}", parts.join(" ")));
            difference.edits.modified.push(change);
        }
        Ok(())
    }

    /// Whether schema evolution can turn the `declared` type into the `current` one.
    fn may_have_evolved(&self, declared: &SqlType, current: &SqlType, is_inferred: bool) -> bool {
        let evolves = options::takes_new_columns(&self.options);
        if extends_to(declared, current) {
            return is_inferred || evolves;
        }
        let may_rewrite = evolves && options::evolution_rewrite_limit(&self.options) > 0;
        may_rewrite && may_result_from_rewrite(declared, current)
    }

    fn compare_field_options(&self, current: &FieldOptions, difference: &mut Difference) -> Result<()> {
        let declared = &self.create.field_options;
        let edits = &mut difference.edits.field_options;
        for Column { name, .. } in &self.create.columns {
            let names = declared.aliases.of_column(name);
            if names != current.aliases.of_column(name) {
                difference.changes.push(format!(
                    "modify column {} {}",
                    identifier(name),
                    aliases_clause(names)
                ));
                edits.aliases.set(name, names.to_vec());
            }
            let markers = declared.null_markers.of_column(name);
            if markers != current.null_markers.of_column(name) {
                difference.changes.push(format!(
                    "modify column {} {}",
                    identifier(name),
                    null_if_clause(markers)
                ));
                edits.null_markers.set(name, markers.to_vec());
            }
        }
        Ok(())
    }

    fn compare_checks(
        &self,
        metadata: &TableMetadata,
        schema: &TableSchema,
        difference: &mut Difference,
    ) -> Result<()> {
        let (mut undeclared, mut declared) =
            (checks::stored(metadata.properties())?, self.create.checks.clone());
        let condition = |check: &Check| check.condition(schema, stevedore_parser::quote::identifier);
        let names: Vec<String> = declared.iter().map(|check| check.name.clone()).collect();
        declared.retain(|new| {
            let text = normalized(&condition(new));
            let is_same = |old: &Check| {
                let has_name =
                    if new.name.is_empty() { !names.contains(&old.name) } else { old.name == new.name };
                has_name && normalized(&condition(old)) == text
            };
            let found = undeclared.iter().position(is_same);
            found.map(|position| undeclared.remove(position)).is_none()
        });
        for old in undeclared {
            difference.changes.push(format!("drop constraint {}", identifier(&old.name)));
            difference.edits.removed_properties.push(checks::key(&old.name));
        }
        difference.changes.extend(declared.iter().map(|new| format!("add CHECK ({})", condition(new))));
        difference.edits.checks = declared;
        Ok(())
    }

    fn compare_attributes(&self, table: &Table, Difference { edits, changes }: &mut Difference) {
        let clauses = |options: &BTreeMap<String, String>, comment: &str| {
            let mut sql = Definition::default();
            for (name, value) in options {
                sql.option(&name.to_uppercase(), Some(literal(value)));
            }
            sql.string("COMMENT", comment);
            sql
        };
        let options = self.options_of(table);
        changes
            .extend(clauses(&options, self.comment()).changes_from(&clauses(&table.options, &table.comment)));
        if options != table.options {
            edits.removed_properties.extend(as_properties(&table.options).into_keys());
            edits.properties = as_properties(&options);
        }
        if table.comment != self.comment() {
            edits.properties.insert(COMMENT.to_owned(), self.comment().to_owned());
        }
    }
}

fn describe_layout(change: &LayoutChange) -> Vec<String> {
    let mut changes = Vec::new();
    if let Some(fields) = &change.partition_by {
        changes.push(format!("set {}", partition_clause(fields)));
    }
    match change.cluster_by.as_deref() {
        Some([]) => changes.push("drop CLUSTER KEY".to_owned()),
        Some(columns) => changes.push(format!("set {}", cluster_clause(columns))),
        None => {}
    }
    changes
}

fn partition_clause(fields: &[PartitionField]) -> String {
    let quoted = |field: &PartitionField| {
        PartitionField { column: quoted_name(&field.column), transform: field.transform }.to_string()
    };
    format!("PARTITION BY ({})", fields.iter().map(quoted).collect::<Vec<_>>().join(", "))
}

fn cluster_clause(columns: &[String]) -> String {
    let names: Vec<String> = columns.iter().map(String::as_str).map(quoted_name).collect();
    format!("CLUSTER BY ({})", names.join(", "))
}

/// PARTITION BY and CLUSTER BY of a table with these columns, each after a space.
pub fn layout_clauses(metadata: &TableMetadata, columns: &[Column]) -> String {
    let mut text = String::new();
    let partitions = partition_fields(metadata, columns);
    if !partitions.is_empty() {
        text += &format!(" {}", partition_clause(&partitions));
    }
    let key = cluster_key(metadata);
    if !key.is_empty() {
        text += &format!(" {}", cluster_clause(&key));
    }
    text
}

/// Whether schema evolution has added the column, or fields of it.
fn is_inferred(metadata: &TableMetadata, column: &Column) -> bool {
    let properties = metadata.properties();
    let mut ids = predecessors(properties, column.id).map(|earlier| earlier.id).chain([column.id]);
    ids.any(|id| properties.contains_key(&inferred_type_property(id)))
}

/// Refuses a change of the rows that a table holds. `None` stands for an ordinary table.
pub fn check_keyed(
    target: &Target,
    old: Option<&KeyedDefinition>,
    new: Option<&KeyedDefinition>,
) -> Result<()> {
    let (old, new) = match (old, new) {
        (None, None) => return Ok(()),
        (None, Some(_)) => return Err(target.needs_replacement("it would lose its rows as a keyed table")),
        (Some(_), None) => {
            return Err(target.refusal(
                "it would no longer follow its change table",
                &format!("ALTER {} DETACH CHANGES", target.in_sql()),
            ));
        }
        (Some(old), Some(new)) => (old, new),
    };
    let condition = |of: &KeyedDefinition| of.delete_when.as_ref().map(|condition| condition.sql.clone());
    let clauses = [
        ("FROM CHANGES", old.change_table != new.change_table),
        ("ON", old.key != new.key),
        ("SEQUENCE BY", old.sequence != new.sequence),
        ("WITH TIES", old.with_ties != new.with_ties),
        ("DELETE WHEN", condition(old) != condition(new)),
        ("RESYNC BY", old.resync_by != new.resync_by || old.resync_scope != new.resync_scope),
        ("UNCHANGED VALUE", old.unchanged_value != new.unchanged_value),
    ];
    match clauses.into_iter().find(|(_, differs)| *differs) {
        Some((clause, _)) => {
            Err(target.needs_replacement(&format!("{clause} differs, which selects other rows")))
        }
        None => Ok(()),
    }
}

pub fn keyed_changes(old: &KeyedOptions, new: &KeyedOptions) -> Vec<String> {
    let clauses = |options: &KeyedOptions| {
        let KeyedOptions { max_delay_ms, change_retention_ms, error_integration, warehouse } = options;
        let mut sql = Definition::default();
        sql.duration("MAX_DELAY", *max_delay_ms);
        sql.duration("CHANGE_RETENTION", *change_retention_ms);
        sql.option("ERROR_INTEGRATION", error_integration.as_deref().map(literal));
        sql.warehouse(warehouse);
        sql
    };
    clauses(new).changes_from(&clauses(old))
}

/// A transform as written in PARTITION BY; `None` for one that no longer partitions.
fn transform_in_sql(transform: Transform) -> Option<PartitionTransform> {
    Some(match transform {
        Transform::Identity => PartitionTransform::Identity,
        Transform::Year => PartitionTransform::Year,
        Transform::Month => PartitionTransform::Month,
        Transform::Day => PartitionTransform::Day,
        Transform::Hour => PartitionTransform::Hour,
        Transform::Bucket(n) => PartitionTransform::Bucket(n),
        Transform::Truncate(n) => PartitionTransform::Truncate(n),
        Transform::Void | Transform::Unknown => return None,
    })
}

/// PARTITION BY of a table with these columns.
pub fn partition_fields(metadata: &TableMetadata, columns: &[Column]) -> Vec<PartitionField> {
    let fields = metadata.default_partition_spec().fields().iter().filter_map(|field| {
        let column = columns.iter().find(|column| column.id == field.source_id)?.name.clone();
        Some(PartitionField { column, transform: transform_in_sql(field.transform)? })
    });
    fields.collect()
}
