//! Deletes one version of a file, and never a later one.
//!
//! SFTP has no conditional delete. As with a local file, the file is renamed to a hidden name, where no delivery can replace it,
//! and then deleted or moved back. The hidden name depends only on the path and version, so the next attempt finds it after a crash.

use sha2::{Digest, Sha256};
use stevedore_types::Result;
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::location::split_directory;
use uuid::Uuid;

use super::session::{Session, if_exists};
use crate::list::UNFINISHED;

/// Returns false if the file has another version, and is kept.
pub(super) async fn delete(session: &Session, file: &FileEntry) -> Result<bool> {
    match session.rename(&file.path, &hidden_path(file)).await {
        Ok(()) => delete_or_move_back(session, file).await,
        Err(error) if error.is_retryable() => Err(error),
        // An earlier attempt has renamed it, or the account may not rename files.
        Err(error) => {
            resume(session, file).await?;
            match if_exists(session.version(&file.path).await)? {
                Some(current) if current.same_content(&file.version) => Err(error.hint(
                    "allow the user to rename files, so that PURGE cannot delete a new file of the same name",
                )),
                Some(_) => Ok(false),
                None => Ok(true),
            }
        }
    }
}

/// Finishes a [`delete`] that was interrupted, if there was one.
pub(super) async fn resume(session: &Session, file: &FileEntry) -> Result<()> {
    match session.attributes(&hidden_path(file)).await {
        Ok(_) => delete_or_move_back(session, file).await.map(drop),
        Err(error) if error.is_retryable() => Err(error),
        // It does not exist, or the server forbids hidden names.
        Err(_) => Ok(()),
    }
}

fn hidden_path(file: &FileEntry) -> String {
    let (directory, name) = split_directory(&file.path);
    let digest = Sha256::digest(format!("{name}/{}/{}", file.version.size, file.version.last_modified_ms));
    format!("{directory}{UNFINISHED}purge-{}", hex::encode(&digest[..16]))
}

async fn check_and_delete(session: &Session, path: &str, version: &FileVersion) -> Result<bool> {
    match if_exists(session.version(path).await)? {
        Some(current) if current.same_content(version) => session.remove(path).await.map(|()| true),
        Some(_) => Ok(false),
        None => Ok(true),
    }
}

async fn delete_or_move_back(session: &Session, file: &FileEntry) -> Result<bool> {
    let hidden = hidden_path(file);
    let deleted = check_and_delete(session, &hidden, &file.version).await;
    if matches!(deleted, Ok(true)) {
        return deleted;
    }
    // The protocol forbids a rename to replace a file, but not all servers comply.
    if if_exists(session.attributes(&file.path).await)?.is_none() {
        session.rename(&hidden, &file.path).await?;
    } else if deleted.is_ok() {
        let (directory, name) = split_directory(&file.path);
        let (stem, extensions) = name.split_at(name.find('.').unwrap_or(name.len()));
        let kept = format!("{directory}{stem}-{:08x}{extensions}", Uuid::new_v4().as_fields().0);
        tracing::warn!(
            file = session.url(&kept),
            "two files of one name arrived during PURGE; the first was renamed"
        );
        session.rename(&hidden, &kept).await?;
    }
    deleted
}
