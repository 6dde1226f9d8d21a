//! Points out `^` between integers, which is the exclusive or in other systems and in 0.3.0.

use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{InsertSource, RelationRef, RelationTarget, Statement};
use stevedore_parser::legacy::integer_powers;

use crate::core::Engine;

const NOTE: &str = "^ is a power and returns a DOUBLE, also between integers; write a XOR b for the exclusive or, \
                    or power(a, b) to avoid this note";

/// An operand of unknown type, such as a file's field, counts as an integer.
pub(super) async fn note(engine: &Engine, handle: &StatementHandle, statement: &Statement) -> Option<String> {
    let mut powers = integer_powers(&handle.sql);
    for relation in relations(statement) {
        if !powers.is_empty()
            && let RelationTarget::Table(name) | RelationTarget::Target(name) = &relation.target
            && let Ok(table) = engine.tables.resolve_table(&*engine.replica.local(), handle, name).await
            && let Ok(schema) = engine.tables.schema_of(&table).await
        {
            for column in
                schema.columns.iter().filter(|column| column.ty.is_numeric() && !column.ty.is_integer())
            {
                powers.retain(|names| !names.contains(&column.name.to_lowercase()));
            }
        }
    }
    (!powers.is_empty()).then(|| NOTE.to_owned())
}

fn relations(statement: &Statement) -> &[RelationRef] {
    match statement {
        Statement::Query(query) => &query.relations,
        Statement::CreateView(view) => &view.relations,
        Statement::Unload(unload) => &unload.query.relations,
        Statement::Mutation(mutation) => &mutation.relations,
        Statement::CreateTable(create) => create.as_query.as_ref().map_or(&[], |query| &query.relations),
        Statement::Insert(insert) => {
            let (InsertSource::Values { query, .. } | InsertSource::Select(query)) = &insert.source;
            &query.relations
        }
        _ => &[],
    }
}
