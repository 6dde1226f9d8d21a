//! Which statements an external catalog supports.

use stevedore_parser::ast::Statement;
use stevedore_state::external_catalogs;
use stevedore_state::view::ReadView;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};

use super::needs::{Need, Needs, On};
use stevedore_bind::session::handle::StatementHandle;

/// Rejects a statement that would change something in an external catalog in an unsupported way. Any statement but CREATE
/// STREAM may read there.
pub(crate) fn check_supported<'a>(
    view: &dyn ReadView,
    handle: &'a StatementHandle,
    statement: &Statement,
    needs: &'a Needs,
) -> Result<()> {
    let is_supported = match statement {
        Statement::Insert(insert) => !insert.overwrite,
        Statement::CopyIntoTable(_)
        | Statement::ExplainCopy { .. }
        | Statement::CreateDatabase { .. }
        | Statement::CreateTable(_)
        | Statement::DropTable { .. }
        | Statement::AlterTableConstraints { .. }
        | Statement::AlterTableAddColumn { .. }
        | Statement::AlterTableAddField { .. }
        | Statement::AlterTableDropColumn { .. }
        | Statement::AlterTableRenameColumn { .. }
        | Statement::AlterTableModifyColumns { .. }
        | Statement::AlterTableComment { .. }
        | Statement::AlterTableSetOptions { .. }
        | Statement::Keyed(_)
        | Statement::Pipe(_)
        | Statement::Catalog(_) => true,
        _ => false,
    };
    if is_supported {
        return Ok(());
    }
    let of_need = |need: &'a Need| match need {
        Need::Privilege { privilege: Privilege::Select, .. }
            if !matches!(statement, Statement::CreateStream(_)) =>
        {
            None
        }
        Need::Privilege { on: On::Database(name), .. } => Some(name),
        Need::Privilege { on: On::Relation(name) | On::DatabaseOf(name), .. } => {
            Some(name.database.as_ref().unwrap_or(&handle.database))
        }
        _ => None,
    };
    let listed = match statement {
        Statement::ShowViews { database, .. } | Statement::ShowStreams { database, .. } => {
            Some(database.as_ref().unwrap_or(&handle.database))
        }
        _ => None,
    };
    for database in needs.0.iter().filter_map(of_need).chain(listed) {
        if let Some((catalog, _)) = external_catalogs::split(view, database)? {
            return Err(Error::not_supported(format!(
                "{} in the external catalog '{}'",
                statement.name(),
                catalog.name
            ))
            .about(catalog.name)
            .hint("if SHOW CREATE TABLE has FROM CHANGES, run this on the table that it names; otherwise use another engine, or \
                 load a table of Stevedore's own, which an external table follows FROM CHANGES"));
        }
    }
    Ok(())
}
