//! CREATE TOKEN and DROP TOKEN.

use std::time::Duration;

use stevedore_bind::columns::statements::NEW_TOKEN;
use stevedore_bind::execution::Execution;
use stevedore_bind::names::mode_flags;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::sign_in::access_tokens;
use stevedore_parser::ast::CreateToken;
use stevedore_state::accounts::{self, AccountCommand, NewToken};
use stevedore_state::command::Command;
use stevedore_state::result::CommandResult;
use stevedore_types::{Error, Result};

use super::AccountStatements;

/// The lifetime of a token whose statement specifies none.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(90 * 24 * 3_600);

fn secret_already_returned(create: &CreateToken) -> Error {
    Error::conflict(format!(
        "token '{}' was created, and its secret was returned to an earlier call",
        create.name
    ))
    .about(&create.name)
    .hint("if the secret was lost, create another: CREATE OR REPLACE TOKEN")
}

/// What a retry of CREATE TOKEN returns. The secret is not stored, so it cannot be returned again.
pub(crate) fn repeated_token(create: &CreateToken, first: &CommandResult) -> Result<Execution> {
    match first {
        CommandResult::Created { created: true, .. } => Err(secret_already_returned(create)),
        _ => Execution::rows(NEW_TOKEN, &[]),
    }
}

impl AccountStatements {
    /// The user whose token a statement refers to.
    async fn token_user(&self, handle: &StatementHandle, named: Option<String>) -> Result<String> {
        let rights = self.access.rights(&handle.who).await?;
        if !rights.has_accounts() {
            return Err(Error::invalid("the cluster has no users, and tokens belong to users")
                .hint("CREATE USER creates the first one"));
        }
        Ok(named.unwrap_or_else(|| rights.name().to_owned()))
    }

    pub(crate) async fn create_token(
        &self,
        handle: &StatementHandle,
        create: &CreateToken,
    ) -> Result<Execution> {
        let user = self.token_user(handle, create.user.clone()).await?;
        let (if_not_exists, or_replace) = mode_flags(create.mode);
        let (secret, hash) = access_tokens::new_secret();
        let token = NewToken {
            user,
            name: create.name.clone(),
            hash: hash.clone(),
            comment: create.comment.clone(),
            lives_ms: create.lives_for.unwrap_or(DEFAULT_LIFETIME).as_millis().try_into().unwrap_or(i64::MAX),
        };
        let command = AccountCommand::CreateToken { token, if_not_exists, or_replace };
        let id = match self.proposer.propose_once(handle, Command::Account(command)).await? {
            CommandResult::Created { id, created: true } => id,
            _ => return Execution::rows(NEW_TOKEN, &[]),
        };
        // A statement that runs twice creates one token, which has the first run's secret.
        let made = accounts::access_token(&*self.replica.read().await?, id)?;
        let made = made.filter(|made| made.hash == hash).ok_or_else(|| secret_already_returned(create))?;
        let text = access_tokens::text_of(id, &secret);
        let row = vec![
            made.name.into(),
            made.user.into(),
            text.expose().as_str().into(),
            stevedore_bind::results::Value::Int(made.ends_on_ms),
        ];
        Execution::rows(NEW_TOKEN, &[row])
    }

    pub(crate) async fn drop_token(
        &self,
        handle: &StatementHandle,
        name: String,
        user: Option<String>,
        if_exists: bool,
    ) -> Result<Execution> {
        let user = self.token_user(handle, user).await?;
        self.proposer
            .command(handle, Command::Account(AccountCommand::DropToken { user, name, if_exists }))
            .await
    }
}
