//! The partition specs of a table while updates are applied.

use std::collections::HashSet;

use iceberg::spec::{
    PartitionField, PartitionSpec, Schema, StructType, TableMetadata, TableMetadataBuilder, Transform, Type,
    UnboundPartitionField,
};
use iceberg::{Error, Result, TableUpdate};

use crate::{invalid, partitioning};

const FIRST_FIELD_ID: i32 = 1000;
const MAX_FIELDS: usize = 1000;

pub(super) struct Specs {
    /// Ordered by id.
    specs: Vec<PartitionSpec>,
    default_id: i32,
    last_added_id: Option<i32>,
    last_field_id: i32,
}

impl Specs {
    pub(super) fn first(fields: &[UnboundPartitionField]) -> Result<Self> {
        let mut specs =
            Self { specs: Vec::new(), default_id: 0, last_added_id: None, last_field_id: FIRST_FIELD_ID - 1 };
        specs.add(fields)?;
        Ok(specs)
    }

    pub(super) fn of(table: &TableMetadata) -> Self {
        Self {
            specs: partitioning::stored_specs(table),
            default_id: table.default_partition_spec_id(),
            last_added_id: None,
            last_field_id: table.last_partition_id(),
        }
    }

    /// Returns whether the update changed anything.
    pub(super) fn apply(&mut self, update: &TableUpdate) -> Result<bool> {
        let before = (self.specs.len(), self.default_id);
        match update {
            TableUpdate::AddSpec { spec } => self.last_added_id = Some(self.add(spec.fields())?),
            TableUpdate::SetDefaultSpec { spec_id: TableMetadataBuilder::LAST_ADDED } => {
                self.default_id =
                    self.last_added_id.ok_or_else(|| invalid("no partition spec has been added"))?;
            }
            TableUpdate::SetDefaultSpec { spec_id } => self.default_id = *spec_id,
            TableUpdate::RemovePartitionSpecs { spec_ids } => {
                self.specs.retain(|spec| !spec_ids.contains(&spec.spec_id()))
            }
            _ => {}
        }
        if self.specs.iter().all(|spec| spec.spec_id() != self.default_id) {
            return Err(invalid(format!("the default partition spec {} must exist", self.default_id)));
        }
        Ok(before != (self.specs.len(), self.default_id))
    }

    /// Returns the id of the new spec, or of an equal one.
    fn add(&mut self, fields: &[UnboundPartitionField]) -> Result<i32> {
        if fields.len() > MAX_FIELDS {
            return Err(invalid(format!("a partition spec may have at most {MAX_FIELDS} fields")));
        }
        let mut last_id = fields.iter().filter_map(|field| field.field_id).fold(self.last_field_id, i32::max);
        let mut bound = Vec::new();
        for UnboundPartitionField { source_id, field_id, name, transform } in fields.iter().cloned() {
            let field_id = match field_id.or_else(|| self.known_field_id(source_id, transform)) {
                Some(id) => id,
                None => next_id(last_id)?,
            };
            last_id = last_id.max(field_id);
            bound.push(PartitionField { source_id, field_id, name, transform });
        }
        let id = self.specs.last().map_or(Ok(0), |last| next_id(last.spec_id()))?;
        let spec = partitioning::spec(id, bound)?;
        if let Some(known) = self.specs.iter().find(|known| known.is_compatible_with(&spec)) {
            return Ok(known.spec_id());
        }
        check_fields(&spec)?;
        self.specs.push(spec);
        self.last_field_id = last_id;
        Ok(id)
    }

    fn known_field_id(&self, source_id: i32, transform: Transform) -> Option<i32> {
        let mut known =
            self.specs.iter().flat_map(PartitionSpec::fields).filter(|_| transform != Transform::Void);
        Some(known.find(|field| field.source_id == source_id && field.transform == transform)?.field_id)
    }

    /// Checks the specs against the table's new schema. Names that `base` has already are not checked again.
    pub(super) fn check(&self, base: Option<&TableMetadata>, schema: &Schema) -> Result<()> {
        for spec in &self.specs {
            let base = base.filter(|base| base.partition_spec_by_id(spec.spec_id()).is_some());
            for field in spec.fields() {
                if base.is_none() || spec.spec_id() == self.default_id {
                    check_source(field, schema)?;
                }
                let namesake = schema.field_id_by_name(&field.name);
                if namesake.is_some_and(|id| id != field.source_id)
                    && schema.field_by_id(field.source_id).is_some()
                    && base.is_none_or(|base| base.current_schema().field_id_by_name(&field.name) != namesake)
                {
                    return Err(invalid(format!(
                        "partition field '{}' has the name of a column that is not its source",
                        field.name
                    )));
                }
            }
        }
        Ok(())
    }

    /// Returns the table with these specs.
    pub(super) fn attach(self, table: &TableMetadata) -> Result<TableMetadata> {
        let mut json = serde_json::to_value(table)?;
        let specs = partitioning::in_memory(self.specs, self.default_id, table.current_schema())?;
        json["partition-specs"] = serde_json::to_value(specs)?;
        json["default-spec-id"] = self.default_id.into();
        json["last-partition-id"] = self.last_field_id.into();
        crate::table_metadata::put_in_order(&mut json);
        Ok(serde_json::from_value(json)?)
    }
}

fn next_id(last: i32) -> Result<i32> {
    last.checked_add(1).ok_or_else(|| invalid("the table has run out of partition ids"))
}

fn check_fields(spec: &PartitionSpec) -> Result<()> {
    let (mut names, mut ids, mut values) = (HashSet::new(), HashSet::new(), HashSet::new());
    for PartitionField { source_id, field_id, name, transform } in spec.fields() {
        partitioning::check_transform(*transform, name).map_err(|e| invalid(e.message()))?;
        if name.is_empty() || !names.insert(name) || !ids.insert(field_id) {
            return Err(invalid(format!("partition field '{name}' needs a name and an id of its own")));
        }
        if *transform != Transform::Void && !values.insert((source_id, transform)) {
            return Err(invalid(format!(
                "partition field '{name}' is a duplicate: another has the same source and transform"
            )));
        }
    }
    Ok(())
}

fn check_source(field: &PartitionField, schema: &Schema) -> Result<()> {
    let PartitionField { source_id, name, transform, .. } = field;
    if *transform == Transform::Void {
        return Ok(());
    }
    let source = schema.field_by_id(*source_id).ok_or_else(|| no_source(name))?;
    if !is_in_structs(schema.as_struct(), *source_id) {
        return Err(invalid(format!("the source of partition field '{name}' is in a list or a map")));
    }
    match transform.result_type(&source.field_type) {
        Ok(_) => Ok(()),
        Err(_) => Err(invalid(format!(
            "the transform {transform} of '{name}' is invalid for the type {}",
            source.field_type
        ))),
    }
}

fn is_in_structs(parent: &StructType, id: i32) -> bool {
    parent.fields().iter().any(|field| {
        field.id == id || matches!(&*field.field_type, Type::Struct(nested) if is_in_structs(nested, id))
    })
}

pub(super) fn no_source(name: &str) -> Error {
    invalid(format!("the source column of partition field '{name}' does not exist"))
}
