//! CREATE OR ALTER and SHOW CREATE.

use stevedore_types::{Error, Result};

use crate::ast::{CatalogStatement, CreateMode, ObjectKind, ObjectRef, ProcedureStatement, Statement};
use crate::syntax::Parser;

/// The kinds for SHOW CREATE.
const KINDS: &[ObjectKind] = &[
    ObjectKind::Catalog,
    ObjectKind::Connection,
    ObjectKind::Database,
    ObjectKind::FileFormat,
    ObjectKind::Integration,
    ObjectKind::Pipe,
    ObjectKind::Procedure,
    ObjectKind::Role,
    ObjectKind::Stage,
    ObjectKind::Stream,
    ObjectKind::Table,
    ObjectKind::Task,
    ObjectKind::Token,
    ObjectKind::User,
    ObjectKind::View,
];

impl Parser<'_> {
    /// After CREATE OR ALTER.
    pub(super) fn create_or_alter(&mut self, is_dry_run: bool) -> Result<Statement> {
        let token = self.peek();
        let create = self.create_object(false)?;
        let Some((kind, _, mode)) = create.defined() else {
            return Ok(match create.unsupported() {
                Some(_) => create,
                None => Statement::NotSupported(format!("OR ALTER in {}", create.name())),
            });
        };
        let keyword = kind.keyword();
        let unsupported = |form: &str| {
            Error::not_supported(format!("CREATE OR ALTER {keyword}{form}"))
                .hint(format!("use CREATE {keyword} IF NOT EXISTS"))
        };
        let error = match &create {
            _ if mode != CreateMode::Create => {
                Error::invalid("OR ALTER and IF NOT EXISTS are mutually exclusive")
            }
            Statement::CreateTable(table) if table.as_query.is_some() => unsupported(" … AS"),
            Statement::CreateTable(table) if table.like.is_some() => unsupported(" … LIKE"),
            Statement::RegisterTable { .. } => unsupported(" … FROM ICEBERG"),
            Statement::Catalog(_) | Statement::CreateUser(_) | Statement::CreateToken(_) => unsupported(""),
            _ => return Ok(Statement::CreateOrAlter { create: Box::new(create), is_dry_run }),
        };
        Err(self.at_token(error, token))
    }

    /// After SHOW CREATE.
    pub(super) fn show_create(&mut self) -> Result<Statement> {
        use ObjectKind as K;
        let kind = self.object_kind()?;
        let what = &format!("the name of a {kind}");
        let name = match kind {
            K::Table | K::View => return Ok(Statement::ShowCreateTable { table: self.object_ref(what)? }),
            K::Stage => return Ok(Statement::ShowCreateStage { name: self.stage_name()? }),
            K::Task => return Ok(Statement::ShowCreateTask { name: self.object_name(what)? }),
            K::Stream => return Ok(Statement::ShowCreate { kind, name: self.object_ref(what)? }),
            K::Procedure => {
                return Ok(Statement::Procedure(ProcedureStatement::ShowCreate(self.procedure_ref()?)));
            }
            K::Catalog => self.external_catalog_name()?,
            K::Database => self.database_name()?,
            K::Pipe => self.pipe_name()?,
            K::User => self.user_name()?,
            K::Role | K::Token => self.account_name(what)?,
            _ => self.object_name(what)?,
        };
        if kind == K::Catalog && !self.eat_kws(&["AS", "SQL"]) {
            return Ok(CatalogStatement::ShowCreate { name }.into());
        }
        let database = if kind == K::Token { self.for_user()? } else { None };
        Ok(Statement::ShowCreate { kind, name: ObjectRef { database, name } })
    }

    fn object_kind(&mut self) -> Result<ObjectKind> {
        if self.eat_kw("SCHEMA") {
            return Ok(ObjectKind::Database);
        }
        let found = KINDS.iter().find(|kind| self.eat_kws(&kind.as_str().split(' ').collect::<Vec<_>>()));
        found.copied().ok_or_else(|| {
            let keywords: Vec<String> = KINDS.iter().map(|kind| kind.keyword()).collect();
            self.expected(&format!("one of {}", keywords.join(", ")))
        })
    }
}
