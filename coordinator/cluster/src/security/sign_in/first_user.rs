//! Creates the first administrator. Either the operator provides the password, or a new cluster that other hosts can reach
//! generates one and prints it once.
//!
//! Never enables authentication on a cluster that was bootstrapped without accounts, because its clients have no passwords.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use stevedore_raft::{Start, stored_identity};
use stevedore_state::accounts::{self, ACCOUNT_ADMIN, AccountCommand, PasswordHash};
use stevedore_state::command::Command;
use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result};
use tokio_util::sync::CancellationToken;

use super::passwords;
use crate::config::CoordinatorConfig;
use crate::replica::Replica;

/// The first administrator's name.
pub(crate) const FIRST_USER: &str = "admin";
/// The retry delay while the catalog is not initialized, or not all coordinators support accounts.
const TRY_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// A marker file in the founder's data directory. It exists until there is a user, so that a restart in between does not
/// leave the cluster open.
const OWED_FILE: &str = "first-user-owed";

/// The administrator that this coordinator creates if there are no users.
pub struct FirstUser {
    hash: PasswordHash,
    /// The password, if it was generated and the operator does not know it.
    to_print: Option<Secret<String>>,
}

/// Decides whether this coordinator should create the administrator. `given` is the hash of the operator's password. Call
/// this before the Raft store is created.
pub async fn plan(
    config: &CoordinatorConfig,
    given: Option<PasswordHash>,
    start: Start,
) -> Result<Option<FirstUser>> {
    if let Some(hash) = given {
        return Ok(Some(FirstUser { hash, to_print: None }));
    }
    if config.insecure || config.sql_port_for_others().is_none() {
        return Ok(None);
    }
    let data_dir = config.data_dir.clone();
    let owed = tokio::task::spawn_blocking(move || note_if_owed(&data_dir, start)).await;
    if !owed.map_err(|e| Error::internal(format!("inspecting the data directory: {e}")))?? {
        return Ok(None);
    }
    let password = Secret::new(hex::encode(rand::random::<[u8; 16]>()));
    Ok(Some(FirstUser { hash: passwords::hash(&password).await?, to_print: Some(password) }))
}

/// Whether this start bootstraps a cluster, or an earlier one did and stopped before there was a user. Blocks.
fn note_if_owed(data_dir: &Path, start: Start) -> Result<bool> {
    let owed = data_dir.join(OWED_FILE);
    let may_found = matches!(start, Start::Bootstrap | Start::OpenOrBootstrap);
    if may_found && stored_identity(&data_dir.join("raft"))?.is_none() {
        File::create(&owed)?.sync_all()?;
        File::open(data_dir)?.sync_all()?;
    }
    Ok(owed.try_exists()?)
}

/// Creates the first administrator, or warns that the cluster is open to other hosts. Then waits for shutdown.
///
/// # Errors
/// None: failures are transient, and are retried.
pub async fn settle(
    replica: Replica,
    first: Option<FirstUser>,
    config: Arc<CoordinatorConfig>,
    shutdown: CancellationToken,
) -> Result<()> {
    let settled = async {
        while let Err(error) = create_or_warn(&replica, first.as_ref(), &config).await {
            tracing::debug!(%error, "could not determine yet whether the cluster has users");
            tokio::time::sleep(TRY_AGAIN_AFTER).await;
        }
        // Most data directories have no such file, and a leftover one has no effect once there are users.
        let _ = tokio::fs::remove_file(config.data_dir.join(OWED_FILE)).await;
    };
    tokio::select! {
        () = shutdown.cancelled() => return Ok(()),
        () = settled => {}
    }
    shutdown.cancelled().await;
    Ok(())
}

async fn create_or_warn(
    replica: &Replica,
    first: Option<&FirstUser>,
    config: &CoordinatorConfig,
) -> Result<()> {
    let Some(first) = first else {
        if let Some(listen) = config.sql_port_for_others()
            && !accounts::has_users(&*replica.read().await?)?
        {
            tracing::warn!(
                %listen,
                "the cluster has no users: anyone who can reach this port has full access until CREATE USER \
                 creates the first one"
            );
        }
        return Ok(());
    };
    create_once(replica, &first.hash).await?;
    let Some(password) = &first.to_print else { return Ok(()) };
    // Each founder generates its own password, and a proposal's result may be lost, so check in the state which password won.
    let user = accounts::user(&*replica.read().await?, FIRST_USER)?;
    if user.is_some_and(|user| user.password == first.hash) {
        // Printed rather than logged, because the log may be filtered or forwarded.
        println!("The password of user '{FIRST_USER}', shown only this once: {}", password.expose());
    }
    Ok(())
}

async fn create_once(replica: &Replica, password: &PasswordHash) -> Result<()> {
    let view = replica.read().await?;
    if accounts::has_users(&*view)? {
        return Ok(());
    }
    if stevedore_state::catalog::cluster(&*view)?.is_none() {
        return Err(Error::unavailable("the catalog is not initialized yet"));
    }
    drop(view);
    let command = AccountCommand::CreateUser {
        name: FIRST_USER.to_owned(),
        password: password.clone(),
        default_role: Some(ACCOUNT_ADMIN.to_owned()),
        disabled: false,
        // Another coordinator may create it at the same time.
        if_not_exists: true,
        or_replace: false,
    };
    let command = Command::Account(command);
    replica.propose(command).await?;
    tracing::info!(user = FIRST_USER, "the first administrator was created");
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_the_bootstrap_node_must_create_the_first_user_even_after_restart() {
        let folder = tempfile::tempdir().unwrap();
        assert!(!note_if_owed(folder.path(), Start::Join).unwrap());
        assert!(!note_if_owed(folder.path(), Start::Open).unwrap());
        assert!(note_if_owed(folder.path(), Start::Bootstrap).unwrap());
        assert!(note_if_owed(folder.path(), Start::Open).unwrap());
    }
}
