//! The user name and password of a command. The password is never an argument, because other users of the machine could read it
//! there.

use std::path::{Path, PathBuf};

use clap::Args;
use console::Term;
use stevedore_storage::protect_local_path;
use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result};

use crate::client::Client;

const PASSWORD_VARIABLE: &str = "STEVEDORE_PASSWORD";

#[derive(Debug, Args)]
pub(super) struct AccountArgs {
    /// Sign in as this user. The password comes from --password-file, then STEVEDORE_PASSWORD, then a prompt.
    #[arg(long, env = "STEVEDORE_USER")]
    user: Option<String>,
    /// Read the password from this file.
    #[arg(long, env = "STEVEDORE_PASSWORD_FILE", requires = "user")]
    password_file: Option<PathBuf>,
}

/// Reads a password from a file, without the trailing line break.
pub(super) fn password_in(file: &Path) -> Result<Secret<String>> {
    protect_local_path(file);
    secret_in(file, "password file")
}

/// Reads a secret from a file, without the trailing line break. `what` describes the file in errors.
pub(super) fn secret_in(file: &Path, what: &str) -> Result<Secret<String>> {
    let text = std::fs::read_to_string(file)
        .map_err(|e| Error::from(e).context(format!("{what} '{}'", file.display())))?;
    let text = text.strip_suffix('\n').unwrap_or(&text);
    Ok(Secret::new(text.strip_suffix('\r').unwrap_or(text).to_owned()))
}

impl AccountArgs {
    fn password(&self, user: &str) -> Result<Secret<String>> {
        if let Some(file) = &self.password_file {
            return password_in(file);
        }
        if let Ok(password) = std::env::var(PASSWORD_VARIABLE) {
            return Ok(Secret::new(password));
        }
        let terminal = Term::stderr();
        if !terminal.is_term() {
            return Err(Error::invalid(format!(
                "no password for user '{user}', and no terminal to prompt for one"
            ))
            .hint(format!("set {PASSWORD_VARIABLE} or use --password-file")));
        }
        terminal.write_str(&format!("Password for {user}: "))?;
        Ok(Secret::new(terminal.read_secure_line()?))
    }

    pub(super) fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// Returns the user name and password, and prompts for whichever is missing.
    pub(super) fn asked(&self) -> Result<(String, Secret<String>)> {
        let user = match &self.user {
            Some(user) => user.clone(),
            None => {
                let terminal = Term::stderr();
                if !terminal.is_term() {
                    return Err(Error::invalid("no user specified, and no terminal to prompt for one")
                        .hint("use --user or set STEVEDORE_USER"));
                }
                terminal.write_str("User: ")?;
                terminal.read_line()?.trim().to_owned()
            }
        };
        let password = self.password(&user)?;
        Ok((user, password))
    }

    /// Signs the client in if a user was specified.
    pub(super) async fn sign_in(&self, client: Client) -> Result<Client> {
        match &self.user {
            Some(user) => client.sign_in(user, &self.password(user)?).await,
            None => Ok(client),
        }
    }
}
