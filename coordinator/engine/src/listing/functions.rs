//! The rows of `system.functions`: those that a worker has, and those that the dialect rewrites before a worker sees them.

use std::collections::BTreeMap;

use arrow::array::AsArray;
use futures::TryStreamExt;
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_proto::v1::QuerySpec;
use stevedore_types::{Error, Result};

use super::Listings;

impl Listings {
    pub(super) async fn function_rows(&self, handle: &StatementHandle) -> Result<Vec<Vec<Value>>> {
        let all = self.functions(handle).await?;
        Ok(all.into_iter().map(|(name, is_aggregate)| vec![name.into(), is_aggregate.into()]).collect())
    }

    /// Whether each function is an aggregate, by name.
    pub(crate) async fn functions(&self, handle: &StatementHandle) -> Result<BTreeMap<String, bool>> {
        let own = stevedore_parser::own_functions().into_iter();
        let mut all: BTreeMap<String, bool> =
            own.map(|(name, is_aggregate)| (name.to_owned(), is_aggregate)).collect();
        let spec = QuerySpec {
            sql: "SELECT name, is_aggregate FROM __functions()".to_owned(),
            ..QuerySpec::default()
        };
        let response = self.context.directory.run(&handle.group()?, &spec).await;
        let (_, mut batches) =
            response.map_err(|error| error.context("asking a worker for system.functions"))?;
        while let Some(batch) = batches.try_next().await? {
            let columns = match batch.columns() {
                [names, kinds] => names.as_string_opt::<i32>().zip(kinds.as_boolean_opt()),
                _ => None,
            };
            let (names, kinds) = columns.ok_or_else(|| {
                Error::internal("a worker returned its function list with unexpected columns")
            })?;
            all.extend(names.iter().zip(kinds).filter_map(|(name, kind)| Some((name?.to_owned(), kind?))));
        }
        Ok(all)
    }
}
