//! CREATE, RENAME and DROP of views. A worker plans the query before the view is added to the catalog.

use arrow::datatypes::Schema;
use stevedore_bind::columns::system::is_virtual_database;
use stevedore_bind::execution::Execution;
use stevedore_bind::names::{existing_database, mode_flags, qualified, view_of_name};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{CreateMode, CreateView, ObjectRef};
use stevedore_parser::view::select_all;
use stevedore_state::MAX_COMMAND_BYTES;
use stevedore_state::catalog::views::{ViewChange, ViewColumn, ViewCommand, ViewDefinition};
use stevedore_state::command::Command;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::schema::special_names::readable_names;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use crate::core::Engine;

/// A view must fit in one command, together with its names.
const MAX_BYTES: usize = MAX_COMMAND_BYTES - 4096;

impl Engine {
    pub(crate) async fn create_view(
        &self,
        handle: &StatementHandle,
        create: &CreateView,
    ) -> Result<Execution> {
        if create.mode == CreateMode::IfNotExists
            && view_of_name(&*handle.state(&self.replica).await?, handle, &create.view)?.is_some()
        {
            return Ok(Execution::nothing());
        }
        self.change_view(handle, &create.view, self.bind_view(handle, create).await?).await
    }

    pub(super) async fn bind_view(
        &self,
        handle: &StatementHandle,
        create: &CreateView,
    ) -> Result<ViewChange> {
        let (database, name) = qualified(handle, &create.view);
        if is_virtual_database(&database) {
            return Err(Error::denied(format!("database '{database}' is read-only")).about(database));
        }
        let (if_not_exists, or_replace) = mode_flags(create.mode);
        let view = ObjectRef { database: Some(database.clone()), name };
        let query = {
            let state = handle.state(&self.replica).await?;
            existing_database(&*state, &database)?;
            let owner = handle.asked_by.as_ref().map(|asked| asked.owner.clone());
            let own = self.access.query_of_owner(&state, handle, owner, &database, &create.text)?;
            // Resolve the view as if it already existed, to detect cycles.
            select_all(view.clone(), &|name| {
                if *name == view {
                    Ok(Some(own.clone()))
                } else {
                    self.access.query_of_view(&state, handle, name)
                }
            })?
        };
        let mut describing = handle.clone();
        PlanOptions { keeps_planned_names: true, ..PlanOptions::default() }.add_to(&mut describing.settings);
        let (schema, _, _) = self.query_schema(&describing, &query).await?;
        let columns = columns_of(&schema, create.columns.as_deref())
            .map_err(|error| error.context(format!("view '{view}'")))?;
        let definition =
            ViewDefinition { query: create.text.clone(), columns, comment: create.comment.clone() };
        if serde_json::to_vec(&definition).is_ok_and(|bytes| bytes.len() > MAX_BYTES) {
            return Err(Error::exhausted(format!(
                "the query and the columns of view '{view}' take more than {MAX_BYTES} bytes"
            ))
            .hint("split the query into several views"));
        }
        Ok(ViewChange::Create { definition, if_not_exists, or_replace })
    }

    pub(crate) async fn rename_view(
        &self,
        handle: &StatementHandle,
        view: &ObjectRef,
        to: ObjectRef,
    ) -> Result<Execution> {
        let (database, name) = qualified(handle, view);
        if let Some(other) = to.database.filter(|other| *other != database) {
            return Err(Error::not_supported(format!("moving view '{database}.{name}' to another database"))
                .about(other)
                .hint("its table names would resolve differently there: CREATE VIEW there, then DROP VIEW"));
        }
        self.change_view(handle, view, ViewChange::Rename { to: to.name }).await
    }

    pub(crate) async fn change_view(
        &self,
        handle: &StatementHandle,
        view: &ObjectRef,
        change: ViewChange,
    ) -> Result<Execution> {
        let (database, name) = qualified(handle, view);
        let command = Command::View(ViewCommand { database, name, change });
        self.proposer.command(handle, command).await
    }
}

/// The columns of a view whose query has this schema, under the names that CREATE VIEW lists.
fn columns_of(schema: &Schema, names: Option<&[String]>) -> Result<Vec<ViewColumn>> {
    let given = schema.fields().len();
    if let Some(names) = names.filter(|names| names.len() != given) {
        return Err(Error::invalid(format!(
            "{} columns are listed, but the query returns {given}",
            names.len()
        ))
        .hint("list all columns or none"));
    }
    let mut columns = Vec::with_capacity(given);
    let readable = readable_names(schema.fields().iter().map(|field| field.name().as_str()));
    for (index, (field, name)) in schema.fields().iter().zip(readable).enumerate() {
        let own = field.name().clone();
        if own != name {
            return Err(Error::invalid(format!("the nested field '{name}' has the name of another column"))
                .hint("give it a distinct name with AS"));
        }
        let ty =
            SqlType::from_arrow_field(field).map_err(|error| error.context(format!("column '{own}'")))?;
        if let Some(name) = names.and_then(|names| names.get(index)) {
            columns.push(ViewColumn { name: name.to_lowercase(), source: Some(own), ty });
            continue;
        }
        // The worker adds this suffix to the second column with the same name.
        let first = own.strip_suffix(":1").unwrap_or(&own);
        if columns.iter().any(|column| column.name.eq_ignore_ascii_case(first)) {
            return Err(Error::invalid(format!("the query returns two columns named '{first}'"))
                .hint("give them distinct names with AS"));
        }
        columns.push(ViewColumn { name, source: None, ty });
    }
    Ok(columns)
}
