//! ALTER TABLE ADD COLUMN for a field of a tuple.

use iceberg::spec::TableMetadata;
use stevedore_parser::ast::NewField;
use stevedore_types::schema::{Column, ColumnChange, TableSchema};
use stevedore_types::sql_type::SqlType::{self, Array, Map, Tuple};
use stevedore_types::{Error, Result};

use super::position;
use crate::committer::{Committer, PendingCommit};

impl Committer {
    /// # Errors
    /// Already exists if the name is taken; invalid input if the path does not lead to a tuple.
    pub async fn plan_add_field(
        &self,
        metadata: &TableMetadata,
        field: &NewField,
        last_reserved_id: i32,
    ) -> Result<PendingCommit> {
        let index = position(metadata.current_schema().as_struct().fields(), &field.column)?;
        let Column { name, mut ty, .. } = TableSchema::from_metadata(metadata)?.columns.swap_remove(index);
        add(&mut ty, field)?;
        // The type is stored as text, and the parser limits its depth.
        SqlType::parse(&ty.to_string())?;
        let change = ColumnChange { name, ty: Some(ty), nullable: None, default: None, comment: None };
        self.plan_modify_columns(metadata, &[change], last_reserved_id).await
    }
}

fn add(ty: &mut SqlType, NewField { column, parents, name, ty: new }: &NewField) -> Result<()> {
    let path = parents.iter().fold(column.clone(), |path, parent| path + "." + parent);
    let Some(Tuple(fields)) = parents.iter().try_fold(ty, |ty, parent| child(ty, parent)) else {
        return Err(Error::invalid(format!("the table has no tuple '{path}'"))
            .hint("a path continues with 'element' in an ARRAY and with 'value' in a MAP, as in items.element.price"));
    };
    if fields.iter().any(|(known, _)| known.eq_ignore_ascii_case(name)) {
        return Err(Error::already_exists(format!("field '{path}.{name}' already exists")));
    }
    fields.push((name.clone(), new.clone()));
    Ok(())
}

fn child<'a>(ty: &'a mut SqlType, name: &str) -> Option<&'a mut SqlType> {
    match ty {
        Array(element) if name.eq_ignore_ascii_case("element") => Some(element),
        Map(_, value) if name.eq_ignore_ascii_case("value") => Some(value),
        Tuple(fields) => {
            let similar = fields.iter_mut().filter(|(known, _)| known.eq_ignore_ascii_case(name));
            similar.min_by_key(|(known, _)| known != name).map(|(_, ty)| ty)
        }
        _ => None,
    }
}
