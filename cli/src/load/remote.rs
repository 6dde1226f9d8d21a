//! The planner's queries over the client's connection.

use futures::future::BoxFuture;
use stevedore_sql::load::plan::{Files, Listing, Rows, Server, Settings, TableDescription};
use stevedore_types::diagnostic::Code;
use stevedore_types::drift::SampleProfile;
use stevedore_types::{Error, Result};

use super::scratch::Scratch;
use super::{Load, is_external, rows_of};
use crate::client::Client;
use crate::source::format_of;

pub(super) struct Remote<'a> {
    pub(super) client: &'a Client,
    pub(super) scratch: &'a Scratch<'a>,
    pub(super) load: &'a Load,
}

impl Server for Remote<'_> {
    fn query(&self, sql: String) -> BoxFuture<'_, Result<Rows>> {
        Box::pin(async move { rows_of(&self.client.query(&sql).await.map_err(Error::without_position)?) })
    }

    /// This client plans only for servers that are older than editions.
    fn query_profile(&self, _: String) -> BoxFuture<'_, Result<SampleProfile>> {
        Box::pin(async {
            Err(Error::not_supported("editions on this server").diagnosed(Code::FEATURE_LEVEL))
        })
    }

    fn query_with_format<'a>(
        &'a self,
        options: &'a str,
        sql: &'a (dyn Fn(&str) -> String + Sync),
    ) -> BoxFuture<'a, Result<Rows>> {
        Box::pin(async move {
            rows_of(&self.scratch.query_with_format(options, sql).await.map_err(Error::without_position)?)
        })
    }

    fn find_table<'a>(&'a self, table: &'a str) -> BoxFuture<'a, Result<Option<TableDescription>>> {
        Box::pin(self.client.find_table(table))
    }

    /// The stages of a load declare no options.
    fn settings<'a>(&'a self, _: &'a Files, table: Option<&'a str>) -> BoxFuture<'a, Result<Settings>> {
        Box::pin(async move {
            Ok(Settings {
                is_external: table.map_or(Ok(false), is_external)?,
                kind_by_name: format_of(&self.load.display_sources()),
                ..Settings::default()
            })
        })
    }

    /// A client cannot limit a listing, so it plans as for files of any size.
    fn list<'a>(&'a self, _: &'a Files, _: usize) -> BoxFuture<'a, Result<Listing>> {
        Box::pin(async { Ok(Listing::default()) })
    }
}
