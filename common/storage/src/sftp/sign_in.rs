//! Authenticates with a key, a password, or both in the order that the server requires. Sends the password at most once.

use std::sync::Arc;

use russh::client::{AuthResult, Handle, KeyboardInteractiveAuthResponse as Interactive};
use russh::keys::{HashAlg, PrivateKey, PrivateKeyWithHashAlg};
use russh::{MethodKind, MethodSet};
use stevedore_types::Error;

use super::account::Account;
use super::transport::HostKeyCheck;

type Ssh = Handle<HostKeyCheck>;

pub(super) enum SignInError {
    PasswordRejected,
    Other(Error),
}

impl From<Error> for SignInError {
    fn from(error: Error) -> Self {
        Self::Other(error)
    }
}

pub(super) async fn sign_in(ssh: &mut Ssh, account: &Account) -> Result<(), SignInError> {
    let Account { endpoint, user, .. } = account;
    let broken = |error: russh::Error| account.connection_error(error);
    let key = account.private_key().await?;
    let first_step = match key.clone() {
        Some(key) => offer_key(ssh, user, key).await,
        // The response lists the server's methods.
        None => ssh.authenticate_none(user).await,
    };
    let AuthResult::Failure { remaining_methods: methods, partial_success } = first_step.map_err(broken)?
    else {
        return Ok(());
    };
    // The library reports a closed connection as a failure without methods.
    if methods.is_empty() {
        return Err(account
            .connection_error("the server closed the connection during authentication")
            .into());
    }
    // Some servers reject a password by disconnecting, so only a success counts as acceptance.
    let second_step = match account.password.as_ref().map(|password| password.expose()) {
        Some(password) if methods.contains(&MethodKind::Password) => {
            ssh.authenticate_password(user, password).await.map_err(broken)?
        }
        Some(password) if methods.contains(&MethodKind::KeyboardInteractive) => {
            answer_prompt(ssh, user, password).await.map_err(broken)?
        }
        _ => {
            let (finding, hint) = match key {
                None => ("accepts no password for", "set PRIVATE_KEY"),
                Some(_) if partial_success => ("requires more than the key of", "set PASSWORD too"),
                Some(_) => ("rejected the key of", "check USER, and that the server has the public key"),
            };
            return Err(Error::storage(format!("{endpoint} {finding} user '{user}'")).hint(hint).into());
        }
    };
    match second_step {
        AuthResult::Success => return Ok(()),
        AuthResult::Failure { partial_success: false, .. } => return Err(SignInError::PasswordRejected),
        AuthResult::Failure { partial_success: true, .. } => {}
    }
    let (finding, hint) = match key {
        Some(key) if offer_key(ssh, user, Arc::clone(&key)).await.map_err(broken)?.success() => return Ok(()),
        Some(_) => {
            ("accepted the password, but rejected the key of", "check that the server has the public key")
        }
        None => ("requires more than the password of", "set PRIVATE_KEY too"),
    };
    Err(Error::storage(format!("{endpoint} {finding} user '{user}'")).hint(hint).into())
}

async fn offer_key(ssh: &mut Ssh, user: &str, key: Arc<PrivateKey>) -> Result<AuthResult, russh::Error> {
    let mut hash = None;
    if key.algorithm().is_rsa() {
        hash = ssh.best_supported_rsa_hash().await?.unwrap_or(Some(HashAlg::Sha256));
    }
    ssh.authenticate_publickey(user, PrivateKeyWithHashAlg::new(key, hash)).await
}

/// Sends the password as the answer to the server's only question.
async fn answer_prompt(ssh: &mut Ssh, user: &str, password: &str) -> Result<AuthResult, russh::Error> {
    let rejected = AuthResult::Failure { remaining_methods: MethodSet::empty(), partial_success: false };
    let mut response = ssh.authenticate_keyboard_interactive_start(user, None).await?;
    let mut is_sent = false;
    loop {
        let answers = match response {
            Interactive::Success => return Ok(AuthResult::Success),
            Interactive::Failure { remaining_methods, partial_success } => {
                return Ok(AuthResult::Failure { remaining_methods, partial_success });
            }
            Interactive::InfoRequest { prompts, .. } if prompts.is_empty() => Vec::new(),
            Interactive::InfoRequest { prompts, .. } if prompts.len() == 1 && !is_sent => {
                vec![password.to_owned()]
            }
            Interactive::InfoRequest { .. } => return Ok(rejected),
        };
        is_sent |= !answers.is_empty();
        response = match ssh.authenticate_keyboard_interactive_respond(answers).await {
            Err(_) if is_sent => return Ok(rejected),
            next => next?,
        };
    }
}
