//! Statements on external catalogs.

use stevedore_types::{Error, Result};

use crate::ast::{CatalogStatement, Statement};
use crate::catalog_names::external;
use crate::catalog_options::{CONNECTION_NAME, CatalogOptions};
use crate::syntax::Parser;

const NAME: &str = "the name of a catalog";

impl From<CatalogStatement> for Statement {
    fn from(statement: CatalogStatement) -> Self {
        Self::Catalog(Box::new(statement))
    }
}

impl Parser<'_> {
    /// `None` means the cluster's own catalog.
    pub(super) fn catalog_name(&mut self) -> Result<Option<String>> {
        self.object_name(NAME).map(external)
    }

    pub(super) fn external_catalog_name(&mut self) -> Result<String> {
        let token = self.peek();
        let error = match self.catalog_name()? {
            Some(name) if !name.contains('.') => return Ok(name),
            Some(_) => Error::invalid("the name of a catalog cannot contain a dot"),
            None => {
                Error::invalid("this is the name of the built-in catalog").hint("name an external catalog")
            }
        };
        Err(self.at_token(error, token))
    }

    /// `CATALOG [IF NOT EXISTS] name TYPE = ICEBERG CONNECTION = (…)`.
    pub(super) fn create_catalog(&mut self, or_replace: bool) -> Result<Statement> {
        self.pos += 1;
        let mode = self.create_mode(or_replace)?;
        let name = self.external_catalog_name()?;
        self.expect_kw("TYPE")?;
        self.expect_equals()?;
        let token = self.peek();
        let kind = self.option_value()?.0;
        let kind = kind.as_text("TYPE").map_err(|error| self.at_token(error, token))?;
        if !kind.eq_ignore_ascii_case("ICEBERG") {
            let error = Error::not_supported(format!("catalogs of type {}", kind.to_uppercase()));
            return Err(self.at_token(error.hint("use TYPE = ICEBERG"), token));
        }
        let token = self.peek();
        self.expect_kw("CONNECTION")?;
        self.expect_equals()?;
        let pairs = self.option_list()?;
        let mut options = CatalogOptions::default();
        for (pair, (key, value)) in pairs.iter().zip(self.secret_pairs(&pairs)?) {
            let is_folded = key.eq_ignore_ascii_case(CONNECTION_NAME) && !pair.exact;
            let value = if is_folded { value.expose().to_lowercase() } else { value.expose().clone() };
            options.add(&key, &value).map_err(|error| self.at_token(error, Some(pair.token)))?;
        }
        options.check().map_err(|error| self.at_token(error, token))?;
        Ok(CatalogStatement::Create { name, mode, options }.into())
    }

    pub(super) fn drop_catalog(&mut self) -> Result<Statement> {
        self.pos += 1;
        let if_exists = self.if_exists();
        Ok(CatalogStatement::Drop { name: self.external_catalog_name()?, if_exists }.into())
    }

    /// Whether the statement is `USE CATALOG name` or `SET CATALOG name`.
    pub(super) fn is_use_catalog(&self) -> bool {
        self.rest().len() == 3 && self.is_kw_at(1, "CATALOG")
    }

    pub(super) fn use_catalog(&mut self) -> Result<Statement> {
        self.pos += 2;
        Ok(CatalogStatement::Use { name: self.catalog_name()? }.into())
    }

    /// `RESOLVE JOB 'id' AS { COMMITTED | ABORTED }` and `RESOLVE TABLE name`.
    pub(super) fn resolve(&mut self) -> Result<Statement> {
        self.pos += 1;
        if self.eat_kw("TABLE") {
            return Ok(
                CatalogStatement::ResolveTable { table: self.object_ref("the name of a table")? }.into()
            );
        }
        if !self.eat_kw("JOB") {
            return Err(self.expected("JOB or TABLE"));
        }
        let id = self.job_id()?;
        self.expect_kw("AS")?;
        let is_committed = self.eat_kw("COMMITTED");
        if !is_committed && !self.eat_kw("ABORTED") {
            return Err(self.expected("COMMITTED or ABORTED"));
        }
        Ok(CatalogStatement::ResolveJob { id, is_committed }.into())
    }
}
