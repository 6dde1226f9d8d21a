//! Users, roles, GRANT and REVOKE.

use stevedore_types::privilege::Privilege;
use stevedore_types::secret::{MASK, Secret};
use stevedore_types::{Error, Result};

use crate::ast::{
    AlterUser, CreateMode, CreateUser, Grant, Granted, GrantedOn, Grantee, GrantsFilter, Identified,
    IntegrationAccess, IntegrationGrant, ObjectRef, ProcedureStatement, Statement,
};
use crate::catalog_names::marked;
use crate::lexer::Tok;
use crate::syntax::Parser;
use crate::syntax::options::masked_secret;

/// Databend's names for password hashing methods. Stevedore stores all passwords with a single, stronger method.
const PASSWORD_KINDS: [&str; 3] = ["double_sha1_password", "sha256_password", "argon2id"];
/// The authentication method of users without a password.
const TOKEN_KIND: &str = "jwt";

/// The `WITH …` options of CREATE USER and ALTER USER.
#[derive(Default)]
struct UserOptions {
    default_role: Option<String>,
    disabled: Option<bool>,
}

impl Parser<'_> {
    /// Parses a user or role name: an identifier or a single-quoted string.
    pub(super) fn account_name(&mut self, what: &str) -> Result<String> {
        if let Some(Tok::Str(name)) = self.peek().map(|token| &token.tok) {
            self.pos += 1;
            return Ok(name.clone());
        }
        self.object_name(what)
    }

    /// `'name'[@'%']`. Users are not tied to a host.
    pub(super) fn user_name(&mut self) -> Result<String> {
        let name = self.account_name("the name of a user")?;
        if let Some(token) = self.peek()
            && let Tok::At(host) = &token.tok
        {
            if host.name != "%" {
                let error =
                    Error::not_supported("a user restricted to one host").hint("omit @'host', or write @'%'");
                return Err(self.at_token(error, Some(token)));
            }
            self.pos += 1;
        }
        Ok(name)
    }

    /// `IDENTIFIED [WITH kind] BY 'password'`, or `IDENTIFIED WITH jwt`.
    fn identified(&mut self) -> Result<Identified> {
        self.expect_kw("IDENTIFIED")?;
        if self.eat_kw("WITH") {
            let token = self.peek();
            let kind = self.account_name("an authentication method")?.to_lowercase();
            if kind == TOKEN_KIND {
                return Ok(Identified::WithJwt);
            }
            if !PASSWORD_KINDS.contains(&kind.as_str()) {
                let error = Error::not_supported(format!("IDENTIFIED WITH {kind}"))
                    .hint("IDENTIFIED BY '…' sets a password, IDENTIFIED WITH jwt is for single sign-on");
                return Err(self.at_token(error, token));
            }
        }
        self.expect_kw("BY")?;
        let token = self.peek();
        let password = self.string("the password, in single quotes")?;
        if password == MASK {
            return Err(self.at_token(masked_secret(), token));
        }
        Ok(Identified::By(Secret::new(password)))
    }

    /// `[WITH option = value, …] …`.
    fn user_options(&mut self) -> Result<UserOptions> {
        let mut options = UserOptions::default();
        while !self.at_end() {
            if !self.eat_sym(",") {
                self.eat_kw("WITH");
            }
            let token = self.peek();
            let name = self.name("DEFAULT_ROLE or DISABLED")?.text.to_ascii_uppercase();
            match name.as_str() {
                "DEFAULT_ROLE" => {
                    self.expect_equals()?;
                    options.default_role = Some(self.account_name("the name of a role")?);
                }
                "DISABLED" => {
                    self.expect_equals()?;
                    options.disabled = match self.name("TRUE or FALSE")?.text.to_ascii_uppercase().as_str() {
                        "TRUE" => Some(true),
                        "FALSE" => Some(false),
                        _ => return Err(self.expected_at("TRUE or FALSE", token)),
                    };
                }
                "MUST_CHANGE_PASSWORD" | "SET" | "UNSET" => {
                    let what = match name.as_str() {
                        "MUST_CHANGE_PASSWORD" => "MUST_CHANGE_PASSWORD",
                        _ => "password and network policies",
                    };
                    return Err(self.at_token(Error::not_supported_yet(what), token));
                }
                _ => {
                    let error = Error::invalid(format!("unknown user option {name}"))
                        .hint("options are DEFAULT_ROLE = 'role' and DISABLED = TRUE | FALSE");
                    return Err(self.at_token(error, token));
                }
            }
        }
        Ok(options)
    }

    /// After CREATE [OR REPLACE] USER.
    pub(super) fn create_user(&mut self, or_replace: bool) -> Result<Statement> {
        let mode = self.create_mode(or_replace)?;
        let name = self.user_name()?;
        let identified = self.identified()?;
        let UserOptions { default_role, disabled } = self.user_options()?;
        let disabled = disabled.unwrap_or(false);
        Ok(Statement::CreateUser(Box::new(CreateUser { name, mode, identified, default_role, disabled })))
    }

    /// After ALTER USER.
    pub(super) fn alter_user(&mut self) -> Result<Statement> {
        let if_exists = self.if_exists();
        let name = match self.is_kw("USER") && self.peek_at(1).is_some_and(|token| token.is_sym("(")) {
            true => {
                self.pos += 2;
                self.expect_sym(")")?;
                None
            }
            false => Some(self.user_name()?),
        };
        let identified = if self.is_kw("IDENTIFIED") { Some(self.identified()?) } else { None };
        if ["ADD", "REMOVE", "MODIFY", "ROTATE"].iter().any(|word| self.is_kw(word)) {
            let error = Error::not_supported("ALTER USER … PROGRAMMATIC ACCESS TOKEN").hint(
                "use CREATE [OR REPLACE] TOKEN name [FOR USER …] to create a token and DROP TOKEN to \
                     revoke it",
            );
            return Err(self.at_token(error, self.peek()));
        }
        if identified.is_none() && self.at_end() {
            return Err(self.expected("IDENTIFIED BY '…', or WITH DEFAULT_ROLE or DISABLED"));
        }
        let UserOptions { default_role, disabled } = self.user_options()?;
        Ok(Statement::AlterUser(Box::new(AlterUser { name, if_exists, identified, default_role, disabled })))
    }

    /// After DROP USER.
    pub(super) fn drop_user(&mut self) -> Result<Statement> {
        let if_exists = self.if_exists();
        Ok(Statement::DropUser { name: self.user_name()?, if_exists })
    }

    /// After CREATE [OR REPLACE] ROLE.
    pub(super) fn create_role(&mut self, or_replace: bool) -> Result<Statement> {
        if or_replace {
            let error = Error::not_supported("CREATE OR REPLACE ROLE")
                .hint("DROP ROLE removes the role's grants; CREATE ROLE IF NOT EXISTS keeps them");
            return Err(self.at_token(error, self.peek()));
        }
        let mode = self.create_mode(or_replace)?;
        let name = self.account_name("the name of a role")?;
        let mut comment = String::new();
        if self.eat_kw("COMMENT") {
            self.expect_equals()?;
            comment = self.string("a comment, in single quotes")?;
        }
        Ok(Statement::CreateRole { name, if_not_exists: mode == CreateMode::IfNotExists, comment })
    }

    /// After DROP ROLE.
    pub(super) fn drop_role(&mut self) -> Result<Statement> {
        let if_exists = self.if_exists();
        Ok(Statement::DropRole { name: self.account_name("the name of a role")?, if_exists })
    }

    /// `SET ROLE name`, `SET SECONDARY ROLES ALL | NONE`, after SET.
    pub(super) fn set_role(&mut self) -> Result<Statement> {
        if self.eat_kw("SECONDARY") {
            self.expect_kw("ROLES")?;
            return match (self.eat_kw("ALL"), self.eat_kw("NONE")) {
                (true, false) => Ok(Statement::SetSecondaryRoles { all: true }),
                (false, true) => Ok(Statement::SetSecondaryRoles { all: false }),
                _ => Err(self.expected("ALL or NONE")),
            };
        }
        self.expect_kw("ROLE")?;
        Ok(Statement::SetRole { role: self.account_name("the name of a role")? })
    }

    /// `[ROLE | USER] name`.
    fn grantee(&mut self) -> Result<Grantee> {
        if self.rest().len() > 1 && self.eat_kw("ROLE") {
            return Ok(Grantee::Role(self.account_name("the name of a role")?));
        }
        if self.rest().len() > 1 {
            self.eat_kw("USER");
        }
        Ok(Grantee::User(self.user_name()?))
    }

    /// GRANT and REVOKE.
    pub(super) fn grant(&mut self) -> Result<Statement> {
        let revokes = self.is_kw("REVOKE");
        self.pos += 1;
        if let Some(access) = self.access_on(revokes, &[&["PROCEDURE"]]) {
            let name = self.procedure_ref()?.name;
            self.expect_kw(if revokes { "FROM" } else { "TO" })?;
            let grant = IntegrationGrant { name, access, grantee: self.grantee()? };
            return Ok(Statement::Procedure(ProcedureStatement::Grant(grant)));
        }
        if let Some(access) = self.access_on(revokes, &[&["INTEGRATION"], &["NOTIFICATION", "INTEGRATION"]]) {
            let name = self.object_name("the name of a notification integration")?;
            self.expect_kw(if revokes { "FROM" } else { "TO" })?;
            return Ok(Statement::IntegrationGrant(IntegrationGrant {
                name,
                access,
                grantee: self.grantee()?,
            }));
        }
        let what_token = self.peek();
        let what = self.granted()?;
        self.expect_kw(if revokes { "FROM" } else { "TO" })?;
        let grant = Box::new(Grant { what, grantee: self.grantee()? });
        if !revokes {
            return Ok(Statement::Grant(grant));
        }
        if let Granted::Ownership(_) = grant.what {
            let error = Error::not_supported("REVOKE OWNERSHIP: an object always has an owner")
                .hint("use GRANT OWNERSHIP ON … TO ROLE … to transfer it to another role");
            return Err(self.at_token(error, what_token));
        }
        Ok(Statement::Revoke(grant))
    }

    /// Consumes `privilege ON kind`, if it comes next, for the kinds whose only privilege is USAGE.
    fn access_on(&mut self, revokes: bool, kinds: &[&[&str]]) -> Option<IntegrationAccess> {
        let start = self.pos;
        let access = if self.eat_kw("USAGE")
            || (self.is_kw_at(3, "PROCEDURE") && self.eat_kws(&["ACCESS", "PROCEDURE"]))
            || self.eat_kws(&["ALL", "PRIVILEGES"])
            || self.eat_kw("ALL")
        {
            Some(if revokes { IntegrationAccess::RevokeUsage } else { IntegrationAccess::GrantUsage })
        } else {
            (!revokes && self.eat_kw("OWNERSHIP")).then_some(IntegrationAccess::GrantOwnership)
        };
        let has_kind = self.eat_kw("ON") && kinds.iter().any(|kind| self.eat_kws(kind));
        // A table or database may be named `integration`.
        let has_name =
            self.peek().is_some_and(|next| !next.is_sym(".") && !next.is_word("TO") && !next.is_word("FROM"));
        let access = access.filter(|_| has_kind && has_name);
        if access.is_none() {
            self.pos = start;
        }
        access
    }

    fn granted(&mut self) -> Result<Granted> {
        if self.is_kw("ROLE") {
            self.pos += 1;
            return Ok(Granted::Role(self.account_name("the name of a role")?));
        }
        if self.eat_kw("OWNERSHIP") {
            self.expect_kw("ON")?;
            return Ok(Granted::Ownership(self.granted_on()?));
        }
        let mut privileges = Vec::new();
        if self.eat_kw("ALL") {
            self.eat_kw("PRIVILEGES");
        } else {
            privileges.push(self.privilege()?);
            while self.eat_sym(",") {
                privileges.push(self.privilege()?);
            }
        }
        self.expect_kw("ON")?;
        Ok(Granted::Privileges { privileges, on: self.granted_on()? })
    }

    fn privilege(&mut self) -> Result<Privilege> {
        if self.is_kw_at(1, "PROCEDURE") {
            let error = Error::not_supported("cluster-wide privileges for procedures")
                .hint("CREATE TASK allows creating them, and USAGE ON PROCEDURE name calling one");
            return Err(self.at_token(error, self.peek()));
        }
        let grantable =
            || Privilege::KNOWN.iter().copied().filter(|privilege| *privilege != Privilege::Ownership);
        // Try longer names first, so that CREATE DATABASE is matched before CREATE.
        let mut known: Vec<Privilege> = grantable().collect();
        known.sort_by_key(|privilege| std::cmp::Reverse(privilege.as_str().len()));
        for privilege in known {
            let words: Vec<&str> = privilege.as_str().split(' ').collect();
            if self.eat_kws(&words) {
                return Ok(privilege);
            }
        }
        let names: Vec<&str> = grantable().map(Privilege::as_str).collect();
        Err(self.expected(&format!("ROLE, OWNERSHIP, ALL or a privilege ({})", names.join(", "))))
    }

    /// Parses the object after ON.
    fn granted_on(&mut self) -> Result<GrantedOn> {
        if self.eat_sym("*") {
            return Ok(match self.eat_sym(".") {
                true => {
                    self.expect_sym("*")?;
                    GrantedOn::Everything
                }
                false => GrantedOn::Database(None),
            });
        }
        // A table may have the same name as one of the keywords below.
        let is_kind = self.peek_at(1).is_some_and(|next| {
            !next.is_sym(".") && !next.is_word("TO") && !next.is_word("FROM") && !next.is_word("LIKE")
        });
        if is_kind {
            if self.eat_kw("DATABASE") || self.eat_kw("SCHEMA") {
                return Ok(GrantedOn::Database(Some(self.database_name()?)));
            }
            if self.eat_kw("TABLE") || self.eat_kw("VIEW") || self.eat_kw("STREAM") {
                return Ok(GrantedOn::Relation(self.object_ref("the name of a table, a view or a stream")?));
            }
            if self.eat_kw("CATALOG") {
                return Ok(GrantedOn::Catalog(self.external_catalog_name()?));
            }
            if self.eat_kw("STAGE") {
                return Ok(GrantedOn::Stage(self.object_name("the name of a stage")?));
            }
            if self.eat_kws(&["FILE", "FORMAT"]) {
                return Ok(GrantedOn::FileFormat(self.object_name("the name of a file format")?));
            }
            if self.eat_kw("CONNECTION") {
                return Ok(GrantedOn::Connection(self.object_name("the name of a connection")?));
            }
            if self.eat_kw("WAREHOUSE") {
                return Ok(GrantedOn::Warehouse(self.warehouse_name()?));
            }
            if self.eat_kw("PIPE") {
                return Ok(GrantedOn::Pipe(self.pipe_name()?));
            }
            if self.eat_kw("TASK") {
                return Ok(GrantedOn::Task(self.object_name("the name of a task")?));
            }
        }
        let token = self.peek();
        let mut parts = vec![self.object_name(
            "*.*, database.*, a table, or TABLE, VIEW, STREAM, DATABASE, STAGE, FILE FORMAT, CONNECTION, WAREHOUSE, PIPE or TASK",
        )?];
        while self.eat_sym(".") {
            if self.eat_sym("*") {
                let database = parts.pop().unwrap_or_default();
                let database = marked(parts.pop(), database);
                if !parts.is_empty() {
                    return Err(self.expected_at("catalog.database.*", token));
                }
                return Ok(GrantedOn::Database(Some(database)));
            }
            parts.push(self.object_name("the name of a table")?);
        }
        ObjectRef::of_parts(parts).map(GrantedOn::Relation).map_err(|error| self.at_token(error, token))
    }

    /// `[FOR [ROLE | USER] name | ON object | OF ROLE name]`, after SHOW GRANTS.
    pub(super) fn grants_filter(&mut self) -> Result<GrantsFilter> {
        if self.eat_kw("FOR") {
            return self.grantee().map(GrantsFilter::Of);
        }
        if self.eat_kw("ON") {
            return self.granted_on().map(GrantsFilter::On);
        }
        if self.eat_kw("OF") {
            self.expect_kw("ROLE")?;
            return self.account_name("the name of a role").map(GrantsFilter::Holders);
        }
        Ok(GrantsFilter::Own)
    }
}
