//! Views as rows.

use stevedore_bind::columns::statements::VIEWS;
use stevedore_bind::execution::Execution;
use stevedore_bind::names::existing_database;
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_state::accounts::{self, Object};
use stevedore_state::catalog::views::{View, ViewColumn, ViewDefinition};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::schema::{Column, TableSchema};

use super::Listings;
use super::like::Like;
use super::lookup::Lookup;

pub(super) fn schema_of_view(view: &View) -> TableSchema {
    let column = |(id, ViewColumn { name, source: _, ty })| Column {
        id,
        name,
        ty,
        nullable: true,
        default: None,
        comment: None,
    };
    TableSchema { columns: (1..).zip(view.definition.columns.iter().cloned()).map(column).collect() }
}

pub(super) fn view_row(state: &dyn ReadView, (database, view): (String, View)) -> Result<Vec<Value>> {
    let owner = accounts::owner(state, &Object::View(view.id))?.map(|owner| owner.name().to_owned());
    let ViewDefinition { query, columns: _, comment } = view.definition;
    Ok(vec![
        view.name.into(),
        database.into(),
        view.created_on_ms.into(),
        owner.into(),
        comment.into(),
        query.into(),
    ])
}

impl Listings {
    pub(crate) async fn show_views(
        &self,
        handle: &StatementHandle,
        database: Option<&str>,
        like: Option<&str>,
    ) -> Result<Execution> {
        let state = self.access.seen(&handle.who).await?;
        let database = database.unwrap_or(&handle.database);
        existing_database(&*state, database)?;
        let like = Like::new(like)?;
        let shown = Lookup::default()
            .views(&*state)?
            .into_iter()
            .filter(|(of, view)| of == database && like.matches(&view.name));
        Execution::rows(VIEWS, &shown.map(|view| view_row(&*state, view)).collect::<Result<Vec<_>>>()?)
    }
}
