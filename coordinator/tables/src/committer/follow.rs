//! Gives a keyed table the columns of its change table.
//!
//! The same commit records in a property which fields of the change table they are. So a renamed column is never confused with a
//! dropped and a new one, however many changes lie between two refreshes.

use std::collections::{BTreeMap, HashMap};

use iceberg::spec::{NestedField, NestedFieldRef, Schema, TableMetadata};
use serde::{Deserialize, Serialize};
use stevedore_iceberg::converted_fields::{filled_property, predecessors};
use stevedore_iceberg::name_mapping::after_adding;
use stevedore_state::keyed::KeyedDefinition;
use stevedore_types::schema::evolution::{extends_to, field_position};
use stevedore_types::schema::special_names::origin_column;
use stevedore_types::schema::{
    Column, ColumnChange, TableSchema, converts_to, new_iceberg_field, type_property,
};
use stevedore_types::sql_type::SqlType::{self, Array, Map, Tuple};
use stevedore_types::{Error, Result};

use super::alter::check_partition_names;
use super::alter::widening::{check_widening, widened};
use super::column_uses::{check_unused, moved_properties};
use super::constraints::effective_schema;
use super::{Committer, PendingCommit, promotions};

/// Another cluster's catalog accepts this prefix together with a schema.
const SOURCES: &str = "stevedore.field.sources";

/// A schema of the change table. It refers to the keyed table's fields by name, since a catalog may assign other ids.
#[derive(PartialEq, Serialize, Deserialize)]
struct Sources {
    /// Also of nested fields.
    names: BTreeMap<i32, String>,
    last_id: i32,
}

impl Sources {
    fn of(changes: &TableMetadata) -> Self {
        let names = changes.current_schema().field_id_to_name_map().clone().into_iter().collect();
        Self { names, last_id: changes.last_column_id() }
    }

    /// The schema that a keyed table follows.
    fn stored(keyed: &TableMetadata) -> Option<Self> {
        keyed.properties().get(SOURCES).and_then(|json| serde_json::from_str(json).ok())
    }

    /// The name that a column of the change table has in this schema, even if it was converted since.
    fn name_of(&self, changes: &TableMetadata, id: i32) -> Option<&String> {
        let earlier = predecessors(changes.properties(), id).map(|old| old.id);
        std::iter::once(id).chain(earlier).find_map(|id| self.names.get(&id))
    }

    /// Whether rows that were applied under this schema are still right. A dropped or converted field may have decided a tie,
    /// except under WITH TIES and in a follower.
    fn is_extended_by(&self, changes: &TableMetadata, definition: &KeyedDefinition) -> bool {
        let new = changes.current_schema();
        let keeps_ties = definition.with_ties || definition.follows_all_rows();
        let ignores_values = keeps_ties && definition.fields().all(|id| self.names.contains_key(&id));
        let is_kept = |(id, name): (&i32, &String)| {
            let is_nested = name.contains('.');
            new.as_struct().field_by_id(*id).is_some()
                || new.name_by_field_id(*id) == Some(name)
                || (ignores_values && !is_nested)
        };
        let was_null = |id: i32| {
            id > self.last_id
                && !changes.properties().contains_key(&filled_property(id))
                && new.field_by_id(id).is_some_and(|field| field.initial_default.is_none())
        };
        self.names.iter().all(is_kept)
            && new.field_id_to_name_map().keys().all(|id| self.names.contains_key(id) || was_null(*id))
    }
}

/// How a keyed table gets the values of a column that its change table has converted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retyping {
    /// A job has converted the keyed table's own column before.
    Converted,
    /// The column gets a new field, which a rebuild fills in the same commit. For tables of external catalogs.
    Rebuilt,
}

/// A change of a keyed table's columns.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Following {
    schema: Schema,
    set: HashMap<String, String>,
    remove: Vec<String>,
    /// The table's rows are wrong after the change.
    pub needs_rebuild: bool,
    /// A column that was followed before has become a new, empty field.
    pub has_lost_values: bool,
}

impl Following {
    /// The type changes that must rewrite the keyed table first, each with the id of its column in the change table.
    pub fn conversions(changes: &TableMetadata, keyed: &TableMetadata) -> Result<Vec<(i32, ColumnChange)>> {
        let sources = Sources::stored(keyed).unwrap_or_else(|| Sources::of(changes));
        let table = TableSchema::from_metadata(keyed)?;
        let conversion = |source: Column| {
            let name = sources.name_of(changes, source.id)?.clone();
            if !converts_to(&table.column(&name)?.ty, &source.ty) {
                return None;
            }
            let change =
                ColumnChange { name, ty: Some(source.ty), nullable: None, default: None, comment: None };
            Some((source.id, change))
        };
        Ok(TableSchema::from_metadata(changes)?.columns.into_iter().filter_map(conversion).collect())
    }

    /// `definition` has the current field ids of the change table. Returns `None` if there is nothing to change.
    pub fn of(
        changes: &TableMetadata,
        keyed: &TableMetadata,
        definition: &KeyedDefinition,
        retyping: Retyping,
    ) -> Result<Option<Self>> {
        let identifiers = if definition.with_ties { &[][..] } else { &definition.key };
        let new = Sources::of(changes);
        let old = Sources::stored(keyed);
        let followed = old.as_ref().unwrap_or(&new);
        let mut fields = Fields::of(keyed, retyping)?;
        let (mut wanted, mut identifier_ids) = (Vec::new(), Vec::new());
        for column in effective_schema(changes)?.columns {
            let former_name = followed.name_of(changes, column.id);
            let is_converted = former_name.is_some() && !followed.names.contains_key(&column.id);
            let field = match is_converted && retyping == Retyping::Rebuilt {
                true => fields.replace(&column)?,
                false => fields.follow(&column, former_name)?,
            };
            identifier_ids.extend(identifiers.contains(&column.id).then_some(field.id));
            wanted.push(field);
        }
        if definition.follows_all_rows() {
            let origin = origin_column();
            wanted.push(fields.follow(&origin, Some(&origin.name))?);
        }
        let Fields { unused, mut set, mut remove, has_lost_values, .. } = fields;
        if old.as_ref() == Some(&new)
            && set.is_empty()
            && wanted == keyed.current_schema().as_struct().fields()
        {
            return Ok(None);
        }
        for (_, field) in unused.values() {
            check_unused(keyed, field, "it cannot be dropped")?;
            remove.extend(moved_properties(keyed, field, None).1);
        }
        set.insert(SOURCES.to_owned(), serde_json::json!(new).to_string());
        set.extend(after_adding(keyed.properties(), &wanted)?);
        remove.retain(|key| !set.contains_key(key));
        let schema = schema_of(wanted, identifier_ids)?;
        let is_extended = old.is_some_and(|old| old.is_extended_by(changes, definition));
        let needs_rebuild = has_lost_values || !is_extended;
        Ok(Some(Self { schema, set, remove, needs_rebuild, has_lost_values }))
    }

    /// The schema and the new properties, for rows that are written before the change is committed.
    pub fn preview(&self) -> (&Schema, &HashMap<String, String>) {
        (&self.schema, &self.set)
    }

    pub async fn plan(self, committer: &Committer, keyed: &TableMetadata) -> Result<PendingCommit> {
        committer.change_schema(keyed, self.schema, self.set, &self.remove).await
    }
}

impl Committer {
    /// Also removes what [`is_following`] tests. Returns `None` if the table has neither.
    pub async fn plan_drop_identifiers(&self, table: &TableMetadata) -> Result<Option<PendingCommit>> {
        if table.current_schema().identifier_field_ids().count() == 0 && !is_following(table) {
            return Ok(None);
        }
        let schema = schema_of(table.current_schema().as_struct().fields().to_vec(), Vec::new())?;
        self.change_schema(table, schema, HashMap::new(), &[SOURCES.to_owned()]).await.map(Some)
    }
}

/// Whether this is a version of a keyed table.
pub fn is_following(table: &TableMetadata) -> bool {
    table.properties().contains_key(SOURCES)
}

fn schema_of(fields: Vec<NestedFieldRef>, identifiers: Vec<i32>) -> Result<Schema> {
    let schema = Schema::builder().with_fields(fields).with_identifier_field_ids(identifiers).build();
    schema.map_err(|e| Error::invalid(format!("the columns are not valid: {}", e.message())))
}

/// Returns `ty` with the letter case that its nested fields have in `stored`.
fn with_spelling_of(stored: &SqlType, ty: &SqlType) -> SqlType {
    match (stored, ty) {
        (Array(stored), Array(element)) => Array(Box::new(with_spelling_of(stored, element))),
        (Map(stored_key, stored_value), Map(key, value)) => {
            Map(Box::new(with_spelling_of(stored_key, key)), Box::new(with_spelling_of(stored_value, value)))
        }
        (Tuple(stored), Tuple(fields)) => {
            let mut spelled = fields.clone();
            for (name, stored) in stored {
                if let Some(position) = field_position(fields, name) {
                    spelled[position] = (name.clone(), with_spelling_of(stored, &fields[position].1));
                }
            }
            Tuple(spelled)
        }
        _ => ty.clone(),
    }
}

/// Builds the new fields of a keyed table from its current ones.
struct Fields<'a> {
    keyed: &'a TableMetadata,
    retyping: Retyping,
    /// The current columns that no new field continues, by name.
    unused: BTreeMap<String, (Column, &'a NestedFieldRef)>,
    last_id: i32,
    set: HashMap<String, String>,
    remove: Vec<String>,
    has_lost_values: bool,
}

impl<'a> Fields<'a> {
    fn of(keyed: &'a TableMetadata, retyping: Retyping) -> Result<Self> {
        let columns = TableSchema::from_metadata(keyed)?.columns.into_iter();
        let pairs = columns.zip(keyed.current_schema().as_struct().fields());
        Ok(Self {
            keyed,
            retyping,
            unused: pairs.map(|pair| (pair.0.name.clone(), pair)).collect(),
            last_id: keyed.last_column_id(),
            set: HashMap::new(),
            remove: Vec::new(),
            has_lost_values: false,
        })
    }

    fn follow(&mut self, source: &Column, former_name: Option<&String>) -> Result<NestedFieldRef> {
        let Some(former_name) = former_name else { return self.add(source, true) };
        let Some((old, field)) = self.take_unused(former_name, &source.ty) else {
            return self.replace(source);
        };
        let name = if source.name == *former_name {
            old.name.clone()
        } else if old.name == *former_name {
            source.name.clone()
        } else {
            // The catalog would convert it too, and may then refuse a schema that it already has.
            source.name.to_lowercase()
        };
        let source = &Column { name, ty: with_spelling_of(&old.ty, &source.ty), ..source.clone() };
        if old.ty != source.ty {
            check_widening(self.keyed, &old, &source.ty)?;
            self.set.insert(type_property(old.id), source.ty.to_string());
            self.set.extend(promotions::property(self.keyed, &old.ty, &source.ty));
        }
        if old.name != source.name {
            check_partition_names(self.keyed, Some(old.id), &source.name)?;
            let (set, remove) = moved_properties(self.keyed, field, Some(&source.name));
            self.set.extend(set);
            self.remove.extend(remove);
        }
        Ok(NestedFieldRef::new(NestedField {
            name: source.name.clone(),
            required: field.required && !source.nullable,
            doc: source.comment.clone(),
            ..widened(field, &old.ty, &source.ty, &mut self.last_id)?
        }))
    }

    /// Removes the column with this name, if its type extends to `ty`. AWS Glue returns all names in lower case.
    fn take_unused(&mut self, name: &str, ty: &SqlType) -> Option<(Column, &'a NestedFieldRef)> {
        let lower_case = name.to_lowercase();
        let in_any_case = || self.unused.iter().find(|(other, _)| other.to_lowercase() == lower_case);
        let (name, (old, _)) = self.unused.get_key_value(name).or_else(in_any_case)?;
        if !extends_to(&old.ty, &with_spelling_of(&old.ty, ty)) {
            return None;
        }
        let name = name.clone();
        self.unused.remove(&name)
    }

    /// A new field for a column that the table has had.
    fn replace(&mut self, source: &Column) -> Result<NestedFieldRef> {
        self.has_lost_values = true;
        self.add(source, source.nullable || self.retyping == Retyping::Converted)
    }

    fn add(&mut self, source: &Column, nullable: bool) -> Result<NestedFieldRef> {
        check_partition_names(self.keyed, None, &source.name)?;
        self.last_id += 1;
        self.set.insert(type_property(self.last_id), source.ty.to_string());
        Ok(new_iceberg_field(&Column { nullable, ..source.clone() }, self.last_id, &mut self.last_id))
    }
}
